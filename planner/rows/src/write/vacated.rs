//! The primary keys that rows have lost since a transaction's first cursor. `WHERE CURRENT OF`
//! finds its row by the key, and must not take another row for it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

/// The most keys that are recorded, in 16 bytes each.
const KEYS_MAX: usize = 1 << 20;

/// What has become of the row that had a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// The row still has the key.
    Stayed,
    /// The row was deleted.
    Deleted,
    /// The row has another key, or too many rows have lost theirs to tell.
    Lost,
}

/// The hashes of the keys, in the order in which they were vacated.
#[derive(Debug, Default)]
pub struct Vacated {
    is_watched: AtomicBool,
    keys: Mutex<Vec<(u64, Fate)>>,
}

fn hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

impl Vacated {
    /// Records the keys from now on. Returns a mark for [`Self::fate`].
    pub fn watch(&self) -> usize {
        self.is_watched.store(true, Ordering::Relaxed);
        self.mark()
    }

    /// Whether the keys are recorded.
    pub fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::Relaxed)
    }

    pub(super) fn mark(&self) -> usize {
        if self.is_watched() { self.keys.lock().len() } else { 0 }
    }

    pub(super) fn roll_back(&self, mark: usize) {
        self.keys.lock().truncate(mark);
    }

    /// Notes that the row with a key gets a new one, which may be the same, or is deleted.
    pub(super) fn note(&self, key: &[u8], new: Option<&[u8]>) {
        if !self.is_watched() || new == Some(key) {
            return;
        }
        let mut keys = self.keys.lock();
        if keys.len() < KEYS_MAX {
            keys.push((hash(key), if new.is_some() { Fate::Lost } else { Fate::Deleted }));
        }
    }

    /// What has become of the row that had a key at a mark.
    pub fn fate(&self, key: &[u8], mark: usize) -> Fate {
        let wanted = hash(key);
        let keys = self.keys.lock();
        match keys.iter().skip(mark).find(|(known, _)| *known == wanted) {
            Some((_, fate)) => *fate,
            None if keys.len() == KEYS_MAX => Fate::Lost,
            None => Fate::Stayed,
        }
    }
}
