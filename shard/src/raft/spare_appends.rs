//! Appends that no commit waits for share a sync that the worker makes anyway (rule S12).
//!
//! # Invariants
//! * Raft has not seen a kept append, so keeping it has the effect of a slow network.
//! * Any other message of a range in a frame follows the appends that are kept for it.
//! * While some are kept, a timer is set.

use std::time::Duration;

use quorate_proto::{RangeId, pb};

use super::config::{POSTPONED_BYTES_MAX, SPARE_FOLLOWER_PERIOD};
use super::worker::Worker;

impl Worker {
    /// Handles a message of a frame, or keeps it.
    pub(super) fn receive(&mut self, envelope: pb::RaftMessage, now: Duration) {
        let spare = &mut self.spare_appends;
        if envelope.is_spare {
            if spare.kept.messages.is_empty() {
                spare.since = now;
            }
            return spare.kept.push(envelope);
        }
        self.hurry_spare_appends(RangeId(envelope.range_id), now);
        self.on_message(envelope, None, now);
    }

    /// Releases the kept appends if this range has any.
    pub(super) fn hurry_spare_appends(&mut self, range: RangeId, now: Duration) {
        if self.spare_appends.kept.ranges.contains(&range.0) {
            self.release_spare_appends(now);
        }
    }

    /// Releases the kept appends if this pass syncs the log, or if they have waited long enough.
    pub(super) fn look_after_spare_appends(&mut self, now: Duration) {
        let spare = &mut self.spare_appends;
        spare.unhurried.clear();
        if spare.kept.messages.is_empty() {
            return;
        }
        let mut ready = self.dirty.iter().filter_map(|range| self.groups.get(range));
        if now >= spare.since + SPARE_FOLLOWER_PERIOD || spare.kept.bytes >= POSTPONED_BYTES_MAX {
            self.release_spare_appends(now);
        } else if ready.any(|group| !group.raw.raft.raft_log.unstable_entries().is_empty()) {
            let ranges = spare.kept.ranges.iter().copied().map(RangeId);
            spare.unhurried.extend(ranges.filter(|range| !self.dirty.contains(range)));
            self.release_spare_appends(now);
        } else {
            self.outbox.set_timer(&self.node, self.number);
        }
    }

    fn release_spare_appends(&mut self, now: Duration) {
        for envelope in std::mem::take(&mut self.spare_appends.kept).messages {
            self.on_message(envelope, None, now);
        }
    }
}
