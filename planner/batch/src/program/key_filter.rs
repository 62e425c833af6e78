//! The integer keys of a join's hash table, as a filter for the scan that feeds its other side.
//!
//! # Invariants
//! * A filter keeps every row whose key is in the hash table. It may keep others.

use std::sync::{Arc, OnceLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, BooleanArray, Int64Array};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type};
use quorate_types::error::{SqlError, SqlResult};
use serde::{Deserialize, Serialize};

/// The size of a filter's bits at most. They travel with the request for each page.
const BYTES_MAX: usize = 128 << 10;
/// Fewer bits suffice if they are so many for each key.
const BITS_PER_KEY: u64 = 16;

/// A filter that is set when the hash table is complete.
pub type SharedFilter = Arc<OnceLock<KeyFilter>>;

/// The least and the greatest key, and a bit for the low bits of each.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct KeyFilter {
    pub least: i64,
    pub greatest: i64,
    /// A power of two of bytes.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    bits: Vec<u8>,
}

fn to_base64<S: serde::Serializer>(bits: &[u8], to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&STANDARD.encode(bits))
}

fn from_base64<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    let bits = STANDARD.decode(<&str>::deserialize(from)?).ok();
    let bits = bits.filter(|bits| bits.len().is_power_of_two());
    bits.ok_or_else(|| serde::de::Error::custom("the bits of a key filter are damaged"))
}

fn keys_of(array: &ArrayRef) -> SqlResult<Int64Array> {
    if !array.data_type().is_signed_integer() {
        return Err(SqlError::corrupt("a key filter for a column without integers"));
    }
    Ok(cast(array, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
}

impl KeyFilter {
    /// A filter that keeps no row.
    pub fn empty() -> Self {
        Self { least: i64::MAX, greatest: i64::MIN, bits: vec![0; BYTES_MAX] }
    }

    /// The byte of a key, and its bit there.
    #[inline]
    fn place(&self, key: i64) -> (usize, u8) {
        ((key >> 3) as usize & (self.bits.len() - 1), 1 << (key & 7))
    }

    /// Keeps the rows of further keys.
    pub fn add(&mut self, array: &ArrayRef) -> SqlResult<()> {
        for key in keys_of(array)?.iter().flatten() {
            (self.least, self.greatest) = (self.least.min(key), self.greatest.max(key));
            let (byte, bit) = self.place(key);
            self.bits[byte] |= bit;
        }
        Ok(())
    }

    /// The filter with no more bits than are worth sending.
    #[must_use]
    pub fn compact(mut self) -> Self {
        let keys: u64 = self.bits.iter().map(|byte| u64::from(byte.count_ones())).sum();
        let span = self.greatest.abs_diff(self.least).saturating_add(1);
        if keys > span.min(8 * BYTES_MAX as u64) / 4 * 3 {
            return Self { bits: vec![u8::MAX], ..self };
        }
        let bytes = (span.min(keys * BITS_PER_KEY).div_ceil(8) as usize).next_power_of_two();
        for byte in bytes..self.bits.len() {
            self.bits[byte & (bytes - 1)] |= self.bits[byte];
        }
        self.bits.truncate(bytes);
        self.bits.shrink_to_fit();
        self
    }

    /// Whether each row is kept. The answer for a NULL is NULL.
    pub fn test(&self, array: &ArrayRef) -> SqlResult<BooleanArray> {
        let keys = keys_of(array)?;
        let is_kept = |row: usize| {
            let key = keys.values()[row];
            let (byte, bit) = self.place(key);
            (self.least <= key) & (key <= self.greatest) & (self.bits[byte] & bit != 0)
        };
        Ok(BooleanArray::new(
            BooleanBuffer::collect_bool(keys.len(), is_kept),
            keys.nulls().cloned(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn sent(keys: Vec<i64>) -> KeyFilter {
        let mut filter = KeyFilter::empty();
        filter.add(&array(keys)).expect("integers");
        serde_json::from_slice(&serde_json::to_vec(&filter.compact()).expect("text"))
            .expect("whole")
    }

    fn array(keys: Vec<i64>) -> ArrayRef {
        Arc::new(Int64Array::from(keys))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn every_key_is_kept(keys in vec(prop_oneof![-99..99_i64, any::<i64>()], 0..60)) {
            let kept = sent(keys.clone()).test(&array(keys.clone())).expect("integers");
            prop_assert_eq!(kept.true_count(), keys.len());
        }
    }

    #[test]
    fn keys_that_lie_close_together_are_exact() {
        let filter = sent(Vec::from_iter((-500..500).map(|key| key * 7)));
        let kept = filter.test(&array(Vec::from_iter(-9_000..9_000))).expect("integers");
        assert_eq!((kept.true_count(), filter.bits.len()), (1_000, 1_024));
    }
}
