//! [`Appends`]: decides when a look-up that has found no row searches for the next one, and caches
//! the empty span between them.
//!
//! Most inserts append to a prefix, such as the lines of an order, so that span answers the checks
//! of all later ones, and keeps their rows. A search costs several look-ups and is wasted on random
//! keys. So searches in an index become ever rarer until the cache answers for an append there.

use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicU32, Ordering};

use foldhash::fast::FixedState;
use quorate_txn::keys::before_columns;

const SLOTS: usize = 1 << 10;
/// The absent keys before the first search.
const MISSES_MIN: u32 = 8;
/// The most absent keys between two searches.
const MISSES_MAX: u32 = 4 << 10;

/// For each index, by its hash: the absent keys that RocksDB was asked for since the last append.
#[derive(Debug)]
pub(super) struct Appends(Box<[AtomicU32]>);

impl Default for Appends {
    fn default() -> Self {
        Self((0..SLOTS).map(|_| AtomicU32::new(0)).collect())
    }
}

impl Appends {
    fn misses(&self, key: &[u8]) -> &AtomicU32 {
        &self.0[FixedState::default().hash_one(before_columns(key)) as usize % SLOTS]
    }

    /// Notes that the cache has answered for a key that would be appended.
    pub fn note_answer(&self, key: &[u8]) {
        let misses = self.misses(key);
        if misses.load(Ordering::Relaxed) >= MISSES_MIN {
            misses.store(MISSES_MIN - 1, Ordering::Relaxed);
        }
    }

    /// Notes that RocksDB has no row of a key. Returns whether to search for the next row.
    pub fn note_miss(&self, key: &[u8]) -> bool {
        let misses = self.misses(key).fetch_add(1, Ordering::Relaxed).wrapping_add(1);
        misses >= MISSES_MIN && (misses.is_power_of_two() || misses.is_multiple_of(MISSES_MAX))
    }
}
