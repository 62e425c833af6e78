//! What a follower has put off applying (rule S8).

use std::time::Duration;

use raft::eraftpb::Entry;

use super::config::DEFERRED_FOR;

/// The committed entries that a follower has not applied yet, although it could.
///
/// # Invariants
/// * The entries follow the applied index without a hole, and none is held (rule L5).
#[derive(Debug, Default)]
pub(crate) struct Deferred {
    pub entries: Vec<Entry>,
    /// When the first entry was deferred.
    pub since: Duration,
    /// A reader waits for the entries up to this index.
    pub awaited: u64,
}

impl Deferred {
    /// Whether the first entry has waited long enough.
    pub fn is_due(&self, now: Duration) -> bool {
        !self.entries.is_empty() && now >= self.since + DEFERRED_FOR
    }

    pub fn take(&mut self) -> Vec<Entry> {
        std::mem::take(&mut self.entries)
    }
}
