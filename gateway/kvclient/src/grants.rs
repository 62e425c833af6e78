//! The last explicit lock that a session has got (rules R7 and Q1).

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_proto::Timestamp;
use quorate_txn::clock::NodeClock;

/// The clock when a session last got an explicit lock, or one that it had to wait for.
///
/// The previous holder's commit is below that reading: its clock came with the release, and then
/// with the grant.
#[derive(Debug, Default)]
pub struct Grants {
    last: AtomicU64,
    /// The clock when a write last got its row locks.
    last_write: AtomicU64,
    /// The number of grants, with those of the row locks that writes got without a wait.
    count: AtomicU64,
}

impl Grants {
    /// Records a grant that has just arrived.
    pub fn note(&self, clock: &NodeClock) {
        self.last.fetch_max(clock.now().0, Ordering::Relaxed);
        self.count_one();
    }

    /// Forgets the last grant, because a stand-in now serves another session.
    pub fn forget_last(&self) {
        self.last.store(0, Ordering::Relaxed);
        self.last_write.store(0, Ordering::Relaxed);
    }

    /// Records the row locks of a write.
    pub(crate) fn note_write(&self, clock: &NodeClock) {
        self.last_write.fetch_max(clock.now().0, Ordering::Relaxed);
        self.count_one();
    }

    /// Makes the row locks of writes count as grants, because a routine may check under them.
    pub(crate) fn include_writes(&self) {
        self.last.fetch_max(self.last_write.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    fn count_one(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    /// A number that grows with every lock that may order the session behind another (rule Q1).
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// The clock at the last grant.
    pub fn last(&self) -> Timestamp {
        Timestamp(self.last.load(Ordering::Relaxed))
    }
}
