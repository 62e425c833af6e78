//! The keys of advisory and table locks, and their names in messages.

use bytes::Bytes;
use quorate_catalog::ObjectId;
use quorate_functions::advisory::AdvisoryKey;
use quorate_txn::keys;

/// The first key byte of a lock identified by two numbers.
const TWO: u8 = 0;

/// The first key byte of a table lock.
const TABLE: u8 = 1;

/// The first key byte of a lock in a database other than the first. The database's id follows, and
/// then the key that the lock has in the first database.
const IN_DATABASE: u8 = 2;

/// The id of the first database.
pub const FIRST_DATABASE: ObjectId = ObjectId(0);

/// The key of a lock in a database.
pub fn row_of(database: ObjectId, key: AdvisoryKey) -> Bytes {
    let mut lock = Vec::new();
    if database != FIRST_DATABASE {
        lock.push(IN_DATABASE);
        lock.extend(database.0.to_be_bytes());
    }
    match key {
        AdvisoryKey::One(key) => lock.extend(key.to_be_bytes()),
        AdvisoryKey::Two(first, second) => {
            lock.push(TWO);
            lock.extend([first, second].into_iter().flat_map(i32::to_be_bytes));
        }
    }
    keys::advisory_key(&lock)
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
        [IN_DATABASE, rest @ ..] if rest.len() >= 16 => subject_of(&rest[8..])?,
        [TABLE, table @ ..] if let Ok(id) = table.try_into() => {
            Subject::Table(ObjectId(u64::from_be_bytes(id)))
        }
        _ => Subject::Advisory(AdvisoryKey::One(i64::from_be_bytes(lock.try_into().ok()?))),
    })
}

/// The database of an advisory lock, given without the prefix of its key.
pub fn database_of(lock: &[u8]) -> ObjectId {
    match lock {
        [IN_DATABASE, rest @ ..] if rest.len() >= 16 => {
            ObjectId(u64::from_be_bytes(rest[..8].try_into().unwrap_or_default()))
        }
        _ => FIRST_DATABASE,
    }
}

/// The key of a table lock.
pub fn row_of_table(table: ObjectId) -> Bytes {
    keys::advisory_key(&[&[TABLE][..], &table.0.to_be_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_lock_of_each_database_has_its_own_key() {
        // The first bytes of these numbers are those of the other kinds of key.
        let numbers = [0, -1, 1 << 56, 2 << 56].map(AdvisoryKey::One);
        let pairs = [(0, 0), (2 << 24, 0), (-1, -1)].map(|(a, b)| AdvisoryKey::Two(a, b));
        let mut seen = BTreeSet::from([row_of_table(ObjectId(0))]);
        for key in numbers.into_iter().chain(pairs) {
            for database in [FIRST_DATABASE, ObjectId(1), ObjectId(2 << 56)] {
                let row = row_of(database, key);
                let subject = keys::advisory_lock(&row).and_then(subject_of);
                assert!(matches!(subject, Some(Subject::Advisory(read)) if read == key), "{key}");
                assert_eq!(keys::advisory_lock(&row).map(database_of), Some(database));
                assert!(seen.insert(row), "{key} in {database}");
            }
        }
    }
}
