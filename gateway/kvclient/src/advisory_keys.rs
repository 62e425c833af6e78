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

/// Formats a lock for messages.
pub fn described(lock: &[u8]) -> String {
    let number = |bytes: &[u8]| bytes.try_into().map(i32::from_be_bytes).unwrap_or_default();
    match lock {
        [TWO, halves @ ..] if halves.len() == 8 => {
            AdvisoryKey::Two(number(&halves[..4]), number(&halves[4..])).to_string()
        }
        [TABLE, table @ ..] if table.len() == 8 => {
            format!("of the table with oid {}", number(&table[4..]))
        }
        _ => match lock.try_into() {
            Ok(key) => AdvisoryKey::One(i64::from_be_bytes(key)).to_string(),
            Err(_) => hex::encode(lock),
        },
    }
}

/// The key of a table lock.
pub fn row_of_table(table: ObjectId) -> Bytes {
    keys::advisory_key(&[&[TABLE][..], &table.0.to_be_bytes()].concat())
}
