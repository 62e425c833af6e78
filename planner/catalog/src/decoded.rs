//! Definitions of tables and sequences that are decoded already.
//!
//! Every schema change makes every node read the whole catalog again, of which a few rows differ. A
//! definition follows from its row alone, so it is decoded once for as long as any catalog has it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quorate_types::error::SqlResult;

use crate::defs::ObjectId;

/// The least number of cached rows at which unused ones are swept.
const SWEPT_MIN: usize = 64;

/// Definitions of one kind.
pub(super) struct Decoded<T>(Mutex<Known<T>>);

struct Known<T> {
    /// The row that was decoded last for each id.
    rows: BTreeMap<ObjectId, (Box<[u8]>, Weak<T>)>,
    /// How many there may be before the unused ones are forgotten.
    limit: usize,
}

impl<T> Decoded<T> {
    pub const fn new() -> Self {
        Self(Mutex::new(Known { rows: BTreeMap::new(), limit: SWEPT_MIN }))
    }

    /// The definition in a row.
    pub fn of(
        &self,
        id: ObjectId,
        row: &[u8],
        decode: fn(&[u8]) -> SqlResult<T>,
    ) -> SqlResult<Arc<T>> {
        let mut known = self.0.lock();
        let same = known.rows.get(&id).filter(|(own, _)| **own == *row);
        if let Some(def) = same.and_then(|(_, def)| def.upgrade()) {
            return Ok(def);
        }
        let def = Arc::new(decode(row)?);
        known.rows.insert(id, (row.into(), Arc::downgrade(&def)));
        if known.rows.len() > known.limit {
            known.rows.retain(|_, (_, def)| def.strong_count() > 0);
            known.limit = (2 * known.rows.len()).max(SWEPT_MIN);
        }
        Ok(def)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_decoded_once_and_anew_when_it_differs() {
        let decoded = Decoded::new();
        let of = |row: &[u8]| decoded.of(ObjectId(1), row, |row| Ok(row.to_vec())).unwrap();
        let first = of(b"a");
        assert!(Arc::ptr_eq(&first, &of(b"a")));
        assert_eq!(*of(b"b"), b"b");
    }
}
