//! The time for which the index of changes is complete (rule O2).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_proto::Timestamp;
use quorate_txn::clock::NodeClock;
use quorate_txn::injected_bugs::Bug;

/// The state of a node's index of changes.
#[derive(Debug, Default)]
pub(crate) struct ChangeIndex {
    pub is_on: AtomicBool,
    /// The entries before this timestamp may be gone.
    pub trimmed: AtomicU64,
}

/// The events of a replica that its entries may lack.
#[derive(Debug, Default)]
pub(crate) struct Unindexed {
    /// None of them is later.
    newest: AtomicU64,
    /// How often the clock had been off when it gave that bound.
    times_off: AtomicU64,
}

impl Unindexed {
    /// For a replica whose rows are there already.
    pub fn of_stored_rows(clock: &NodeClock) -> Self {
        let unindexed = Self::default();
        unindexed.note_foreign_rows(clock);
        unindexed
    }

    /// Notes rows whose events are unknown. No clock was further ahead than the maximum offset.
    pub fn note_foreign_rows(&self, clock: &NodeClock) {
        let times_off = clock.times_off();
        if !Bug::ForeignRowsUnindexed.is_injected() {
            self.note(clock.last().max(clock.physical()).bound_after(clock.max_offset()));
        }
        self.times_off.store(times_off, Ordering::SeqCst);
    }

    pub fn note(&self, event: Timestamp) {
        self.newest.fetch_max(event.0, Ordering::SeqCst);
    }

    pub fn newest(&self, clock: &NodeClock) -> Timestamp {
        if self.times_off.load(Ordering::SeqCst) != clock.times_off() {
            self.note_foreign_rows(clock);
        }
        Timestamp(self.newest.load(Ordering::SeqCst))
    }
}
