//! Which voters lack the data of their range, as its leader sees it (rule N10).
//!
//! The measure is the age of what a voter lacks. A count of entries would miss a load, which has
//! few, and would flag a sound follower of a busy range.

use std::time::Duration;

use quorate_proto::NodeId;
use quorate_txn::injected_bugs::Bug;
use raft::ProgressState;

use super::config::COMPACT_EVERY;
use super::group::Group;
use super::handle::Lagging;
use super::worker::Worker;

impl Group {
    /// Whether a follower needs a snapshot, or lacks an entry that was committed two looks ago.
    fn is_behind(&self, peer: u64) -> bool {
        if Bug::LaggingUnlisted.is_injected() {
            return false;
        }
        let due = self.commit_marks[0].max(self.raw.store().truncated().index);
        self.raw.raft.prs().get(peer).is_none_or(|progress| {
            progress.matched < due
                || progress.state == ProgressState::Snapshot
                || progress.pending_request_snapshot != raft::INVALID_INDEX
        })
    }
}

impl Worker {
    /// The nodes of the voters that are behind or silent, if the group is led here.
    pub(super) fn lagging_nodes(&self, group: &Group, now: Duration) -> Vec<NodeId> {
        let Some(range) = group.state.descriptor.as_ref().filter(|_| group.leading()) else {
            return Vec::new();
        };
        let is_silent = |peer| self.contacts.is_absent(peer, &self.node, now);
        let followers = range.voters().filter(|voter| voter.peer_id != group.peer.0);
        followers
            .filter(|voter| group.is_behind(voter.peer_id) || is_silent(NodeId(voter.node_id)))
            .map(|voter| NodeId(voter.node_id))
            .collect()
    }

    /// Advances the marks, and publishes the lagging voters for the metrics. They stay published
    /// until the next look, so a new leader is left out: its followers may not have answered yet.
    pub(super) fn look_after_followers(&mut self, now: Duration) {
        for group in self.groups.values_mut() {
            group.commit_marks = [group.commit_marks[1], group.raw.raft.raft_log.committed];
        }
        let lagging = |group: &Group| {
            group.lead.as_ref().filter(|lead| now >= lead.won_at + COMPACT_EVERY)?;
            let nodes = self.lagging_nodes(group, now);
            (!nodes.is_empty()).then_some((group.range, nodes))
        };
        let found: Vec<Lagging> = self.groups.values().filter_map(lagging).collect();
        self.node.lagging.lock().insert(self.number, found);
    }
}
