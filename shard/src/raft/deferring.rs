//! A follower applies the commands of transactions late and many at once (rule S8). The engine then
//! gets one large batch, which it sorts and in which a hot key is written once.

use std::time::Duration;

use quorate_proto::RangeId;
use quorate_txn::injected_bugs::Bug;
use raft::StateRole;
use raft::eraftpb::{Entry, EntryType};

use super::apply::{Committed, log_entry};
use super::config::DEFERRED_BYTES_MAX;
use super::group::Group;
use super::handle::{Input, RaftHandle};
use super::worker::Worker;

impl Group {
    /// Takes newly committed entries, and returns those to apply now.
    fn defer(&mut self, entries: Vec<Entry>, now: Duration) -> Vec<Entry> {
        let (raft, deferred) = (&self.raw.raft, &mut self.deferred);
        let may_wait = |entry: &Entry| {
            entry.get_entry_type() == EntryType::EntryNormal
                && entry.term == raft.term
                && entry.index > deferred.awaited
                && self.machine.as_ref().is_some_and(|machine| machine.may_wait(log_entry(entry)))
        };
        let follows = raft.state == StateRole::Follower && raft.leader_id != 0;
        let waits = follows
            && self.held.is_empty()
            && self.shared.has_replayed()
            && entries.iter().all(may_wait);
        if !waits && !entries.is_empty() && Bug::DeferredOvertaken.is_injected() {
            deferred.entries.clear();
        }
        if !waits && deferred.entries.is_empty() {
            return entries;
        }
        if deferred.entries.is_empty() {
            deferred.since = now;
        }
        deferred.entries.extend(entries);
        if waits { Vec::new() } else { deferred.take() }
    }
}

impl Worker {
    /// Applies newly committed entries, except those that may wait.
    pub(super) fn apply_or_defer(&mut self, mut work: Vec<Committed>, now: Duration) {
        work.retain_mut(|Committed { range, entries }| {
            if let Some(group) = self.groups.get_mut(range) {
                let bytes: usize = entries.iter().map(|entry| entry.data.len()).sum();
                *entries = group.defer(std::mem::take(entries), now);
                self.deferred_bytes += if entries.is_empty() { bytes } else { 0 };
            }
            !entries.is_empty()
        });
        self.apply(work);
        if self.deferred_bytes >= DEFERRED_BYTES_MAX {
            self.apply_all_deferred();
        }
    }

    /// Applies the deferred entries of all ranges in one batch. A quiet range has none.
    pub(super) fn apply_all_deferred(&mut self) {
        let has_some = |range: &RangeId| {
            self.groups.get(range).is_some_and(|group| !group.deferred.entries.is_empty())
        };
        let ranges: Vec<RangeId> = self.awake.iter().copied().filter(has_some).collect();
        self.deferred_bytes = 0;
        self.apply_deferred(&ranges);
    }

    /// Applies the deferred entries of some ranges in one batch.
    pub(super) fn apply_deferred(&mut self, ranges: &[RangeId]) {
        let taken = |range: &RangeId| {
            let entries = self.groups.get_mut(range)?.deferred.take();
            (!entries.is_empty()).then_some(Committed { range: *range, entries })
        };
        let work = ranges.iter().filter_map(taken).collect();
        self.apply(work);
        for range in ranges {
            self.groups.get_mut(range).into_iter().for_each(Group::advance_applied);
        }
    }

    /// Applies the entries up to an index as soon as they are committed.
    pub(super) fn catch_up(&mut self, range: RangeId, index: u64) {
        let Some(group) = self.groups.get_mut(&range) else { return };
        group.deferred.awaited = group.deferred.awaited.max(index);
        self.apply_deferred(&[range]);
    }
}

impl RaftHandle {
    /// Tells a follower that a reader waits for the entries up to an index.
    pub fn catch_up(&self, range: RangeId, index: u64) {
        self.shared.post(range, Input::CatchUp { range, index });
    }
}
