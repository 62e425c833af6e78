//! The running costs of a transaction.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

/// The most keys of a sample.
const SAMPLED_KEYS_MAX: usize = 32;

/// The first keys that a statement asks ranges for or writes, if it is sampled.
#[derive(Debug, Default)]
pub struct Sample {
    is_on: AtomicBool,
    keys: Mutex<Vec<Bytes>>,
}

impl Sample {
    /// Starts to collect keys.
    pub fn begin(&self) {
        self.is_on.store(true, Ordering::Relaxed);
    }

    pub(crate) fn note(&self, key: &Bytes) {
        if self.is_on.load(Ordering::Relaxed) {
            let mut keys = self.keys.lock();
            // A key may be a part of a large buffer.
            let has_room = keys.len() < SAMPLED_KEYS_MAX;
            keys.extend(has_room.then(|| Bytes::copy_from_slice(key)));
        }
    }

    /// Ends the sample, and returns its keys if there was one.
    pub fn take(&self) -> Option<Vec<Bytes>> {
        let was_on =
            self.is_on.load(Ordering::Relaxed) && self.is_on.swap(false, Ordering::Relaxed);
        was_on.then(|| std::mem::take(&mut *self.keys.lock()))
    }
}

/// Counters of a transaction.
#[derive(Debug, Default)]
pub struct Counters {
    /// The ranges contacted, each counted once per round.
    pub ranges: AtomicU64,
    /// Rounds of RPCs.
    pub rpc_rounds: AtomicU64,
    /// Rounds of consensus before a commit was answered.
    pub consensus_rounds: AtomicU64,
    /// Reads answered by this node's replica or another follower.
    pub follower_reads: AtomicU64,
    /// Rows read from storage.
    pub rows_read: AtomicU64,
    /// Microseconds spent acquiring row locks.
    pub locking_us: AtomicU64,
    /// Microseconds waited for the physical clock.
    pub clock_wait_us: AtomicU64,
    /// Moves of the read timestamp.
    pub moves: AtomicU64,
    /// Statement restarts.
    pub begun_again: AtomicU64,
    /// The keys of the running statement.
    pub sample: Sample,
}

/// The costs of a transaction so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Costs {
    /// The ranges contacted, each counted once per round.
    pub ranges: u64,
    /// Sequential rounds of RPCs.
    pub rpc_rounds: u64,
    /// Rounds of consensus that were waited for.
    pub consensus_rounds: u64,
    /// Reads that followers answered.
    pub follower_reads: u64,
    /// Rows read from storage.
    pub rows_read: u64,
    /// Time spent acquiring row locks.
    pub locking: Duration,
    /// Time waited for the physical clock (rule T4).
    pub clock_wait: Duration,
    /// Moves of the read timestamp.
    pub moves: u64,
    /// Statements restarted because a row they locked had changed.
    pub begun_again: u64,
}

impl Costs {
    /// The costs added since `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            ranges: self.ranges.saturating_sub(earlier.ranges),
            rpc_rounds: self.rpc_rounds.saturating_sub(earlier.rpc_rounds),
            consensus_rounds: self.consensus_rounds.saturating_sub(earlier.consensus_rounds),
            follower_reads: self.follower_reads.saturating_sub(earlier.follower_reads),
            rows_read: self.rows_read.saturating_sub(earlier.rows_read),
            locking: self.locking.saturating_sub(earlier.locking),
            clock_wait: self.clock_wait.saturating_sub(earlier.clock_wait),
            moves: self.moves.saturating_sub(earlier.moves),
            begun_again: self.begun_again.saturating_sub(earlier.begun_again),
        }
    }
}

impl Counters {
    /// The current values.
    pub fn costs(&self) -> Costs {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Costs {
            ranges: count(&self.ranges),
            rpc_rounds: count(&self.rpc_rounds),
            consensus_rounds: count(&self.consensus_rounds),
            follower_reads: count(&self.follower_reads),
            rows_read: count(&self.rows_read),
            locking: Duration::from_micros(count(&self.locking_us)),
            clock_wait: Duration::from_micros(count(&self.clock_wait_us)),
            moves: count(&self.moves),
            begun_again: count(&self.begun_again),
        }
    }
}

/// Adds a time to a counter of microseconds.
pub fn add_micros(counter: &AtomicU64, span: Duration) {
    counter.fetch_add(u64::try_from(span.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
}
