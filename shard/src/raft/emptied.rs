//! A node with a full disk gets no entries (rule S5), so it would keep the rows of dropped tables
//! for ever. The leader of a range that has become empty sends it a snapshot instead.

use std::time::Duration;

use super::config::EMPTY_SNAPSHOT_PERIOD;
use super::group::Group;
use super::handle::NodeShared;
use crate::disk::DiskState;
use crate::engine::{Batch, Cf, Engine, KeySpan, local};

impl NodeShared {
    /// Has a span compacted whose rows were removed at a log index, if the disk is full. No writes
    /// arrive then that would cause a compaction.
    pub(super) fn compact_if_full(&self, span: &KeySpan, index: u64) -> Result<(), String> {
        if self.disk.get().is_none_or(|disk| disk.state() == DiskState::Ok) {
            return Ok(());
        }
        let mut mark = Batch::new();
        mark.put(Cf::Local, &local::cleared_key(&span.start, index), &span.end);
        self.deps.engine.write(&mark).map_err(|error| error.to_string())
    }
}

impl Group {
    /// Makes Raft send a snapshot to a peer that gets no entries, if the range has no versions.
    pub fn offer_empty_snapshot(&mut self, peer: u64, engine: &dyn Engine, now: Duration) {
        let applied = self.state.applied_index;
        let is_behind = self.raw.raft.prs().get(peer).is_some_and(|of| of.matched < applied);
        if !is_behind || self.state.bytes > 0 || now < self.next_empty_snapshot {
            return;
        }
        self.next_empty_snapshot = now + EMPTY_SNAPSHOT_PERIOD;
        let range = self.descriptor();
        let snapshot = engine.snapshot();
        let mut history = snapshot.iter(
            Cf::History,
            &Cf::History.bound(&range.start),
            &Cf::History.bound(&range.end),
        );
        history.seek_first();
        if history.item().is_none()
            && let Some(progress) = self.raw.raft.mut_prs().get_mut(peer)
        {
            progress.pending_request_snapshot = applied;
        }
    }
}
