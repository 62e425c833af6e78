//! The keys of advisory and table locks, and their names in messages.

use bytes::Bytes;
use quorate_catalog::ObjectId;
use quorate_functions::advisory::AdvisoryKey;
use quorate_txn::keys;

/// The first key byte of a lock identified by two numbers.
const TWO: u8 = 0;

/// The first key byte of a table lock.
const TABLE: u8 = 1;

/// The key of a lock.
pub fn row_of(key: AdvisoryKey) -> Bytes {
    match key {
        AdvisoryKey::One(key) => keys::advisory_key(&key.to_be_bytes()),
        AdvisoryKey::Two(first, second) => {
            let halves = [first.to_be_bytes(), second.to_be_bytes()].concat();
            keys::advisory_key(&[&[TWO][..], &halves].concat())
        }
    }
}

/// What a key without a row is locked for.
#[derive(Debug, Clone, Copy)]
pub enum Subject {
    /// An advisory lock.
    Advisory(AdvisoryKey),
    /// A table lock, with its tag.
    Table(ObjectId),
}

/// The subject of a lock, given without the prefix of its key.
pub fn subject_of(lock: &[u8]) -> Option<Subject> {
    let number = |bytes: &[u8]| bytes.try_into().map(i32::from_be_bytes).unwrap_or_default();
    Some(match lock {
        [TWO, halves @ ..] if halves.len() == 8 => {
            Subject::Advisory(AdvisoryKey::Two(number(&halves[..4]), number(&halves[4..])))
        }
        [TABLE, table @ ..] if let Ok(id) = table.try_into() => {
            Subject::Table(ObjectId(u64::from_be_bytes(id)))
        }
        _ => Subject::Advisory(AdvisoryKey::One(i64::from_be_bytes(lock.try_into().ok()?))),
    })
}

/// The key of a table lock.
pub fn row_of_table(table: ObjectId) -> Bytes {
    keys::advisory_key(&[&[TABLE][..], &table.0.to_be_bytes()].concat())
}
