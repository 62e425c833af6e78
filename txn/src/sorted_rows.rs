//! The rows of an ingestion, as a request and a log entry carry them (rule I4).
//!
//! Each row is the lengths of its key and its value, as varints, and then both. One buffer holds
//! them all, so that no row needs an allocation on its way.

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};

use crate::keys::{KeySpan, next_key};

/// Appends a row. Its key is above those of the earlier ones.
pub fn push(rows: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    encode_varint(key.len() as u64, rows);
    encode_varint(value.len() as u64, rows);
    rows.extend_from_slice(key);
    rows.extend_from_slice(value);
}

/// The keys and values of a buffer, up to the first malformed row.
#[derive(Debug, Clone)]
pub struct Rows<'a>(pub &'a [u8]);

impl<'a> Iterator for Rows<'a> {
    type Item = (&'a [u8], &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let mut rest = self.0;
        let key_length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        let value_length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        let (key, rest) = rest.split_at_checked(key_length)?;
        let (value, rest) = rest.split_at_checked(value_length)?;
        self.0 = rest;
        Some((key, value))
    }
}

/// The span from the first key to the last; `None` unless there are rows, and their keys ascend.
pub fn span_of(buffer: &[u8]) -> Option<KeySpan> {
    let mut rows = Rows(buffer);
    let (first, _) = rows.next()?;
    let last = rows.try_fold(first, |last, (key, _)| (last < key).then_some(key))?;
    rows.0.is_empty().then(|| KeySpan::new(Bytes::copy_from_slice(first), next_key(last)))
}

/// The length in bytes of the leading rows whose keys are below `end`.
pub fn length_below(buffer: &[u8], end: &[u8]) -> usize {
    let mut rows = Rows(buffer);
    let mut length = 0;
    while rows.next().is_some_and(|(key, _)| key < end) {
        length = buffer.len() - rows.0.len();
    }
    length
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn rows_are_read_and_cut_as_written(
            rows in btree_map(vec(any::<u8>(), 0..4), vec(any::<u8>(), 0..200), 1..20),
            end in vec(any::<u8>(), 0..4),
        ) {
            let mut buffer = Vec::new();
            rows.iter().for_each(|(key, value)| push(&mut buffer, key, value));
            prop_assert!(Rows(&buffer).eq(rows.iter().map(|(key, value)| (&key[..], &value[..]))));
            let span = span_of(&buffer).expect("they ascend");
            prop_assert!(rows.keys().all(|key| span.contains(key)));
            let below = &buffer[..length_below(&buffer, &end)];
            prop_assert_eq!(Rows(below).count(), rows.range(..end).count());
            prop_assert_eq!(span_of(&buffer[..buffer.len() - 1]), None);
            prop_assert_eq!(span_of(&buffer.repeat(2)), None);
        }

        #[test]
        fn any_bytes_are_judged_without_a_panic(buffer in vec(any::<u8>(), 0..40)) {
            prop_assert!(span_of(&buffer).is_none() || Rows(&buffer).count() > 0);
        }
    }
}
