//! Handles messages from other nodes: messages of groups, messages for replicas that are not (or no
//! longer) here.

use std::time::Duration;

use quorate_proto::{NodeId, RangeId, pb};
use quorate_txn::injected_bugs::Bug;
use raft::eraftpb::{Message, MessageType};

use super::config::*;
use super::encoding::parse;
use super::group::{Arrived, Group};
use super::handle::Input;
use super::shared::RaftMetrics;
use super::snapshot::hull;
use super::start::Tombstone;
use super::storage::GroupLog;
use super::worker::Worker;
use crate::engine::KeySpan;
use crate::transport::{SnapshotFile, remove_files};

/// An incoming message, its envelope checked.
struct Incoming {
    envelope: pb::RaftMessage,
    to: pb::Replica,
    from: pb::Replica,
    message: Message,
}

impl Worker {
    /// A message of a group; with `files` it is a snapshot.
    pub(super) fn on_message(
        &mut self,
        envelope: pb::RaftMessage,
        files: Option<Vec<SnapshotFile>>,
        now: Duration,
    ) {
        if let Err(files) = self.handle(envelope, files, now) {
            RaftMetrics::inc(&self.node.metrics.messages_ignored);
            remove_files(&files.unwrap_or_default());
        }
    }

    /// Returns the files if the message is not wanted.
    fn handle(
        &mut self,
        envelope: pb::RaftMessage,
        files: Option<Vec<SnapshotFile>>,
        now: Duration,
    ) -> Result<(), Option<Vec<SnapshotFile>>> {
        let (Some(to), Some(from)) = (envelope.to, envelope.from) else { return Err(files) };
        if to.node_id != self.node.config.node.0 || to.peer_id == 0 || from.peer_id == 0 {
            return Err(files);
        }
        if envelope.tombstone {
            self.on_tombstone(&envelope, to.peer_id, now);
            return Ok(());
        }
        if envelope.asks_release {
            self.answer_stranger(&envelope);
            self.on_question(&envelope, now);
            return Ok(());
        }
        if envelope.released_term != 0 {
            self.on_release(&envelope, now);
            return Ok(());
        }
        let Some(message) = parse(&envelope) else { return Err(files) };
        if message.to != to.peer_id || message.from != from.peer_id {
            return Err(files);
        }
        if !acceptable(message.get_msg_type(), files.is_some()) {
            return Err(files);
        }
        if !self.has_room_for(&message) {
            RaftMetrics::inc(&self.node.metrics.appends_dropped);
            return Err(files);
        }
        let incoming = Incoming { envelope, to, from, message };
        if !self.find_or_make(&incoming, now) {
            return Err(files);
        }
        self.step(incoming, files, now)
    }

    /// Rule S5: a follower drops entries that would fill its disk. The leader sends them again.
    fn has_room_for(&self, message: &Message) -> bool {
        let Some(disk) = self.node.disk.get().filter(|_| !message.entries.is_empty()) else {
            return true;
        };
        let bytes = message.entries.iter().map(|entry| entry.data.len() as u64).sum();
        disk.accepts_entries(bytes, || self.node.deps.engine.metrics().unflushed_bytes)
    }

    /// Whether there is a replica here that this message is for; makes one if it may be made.
    fn find_or_make(&mut self, incoming: &Incoming, now: Duration) -> bool {
        let range = RangeId(incoming.envelope.range_id);
        let peer = incoming.to.peer_id;
        let epoch_conf = incoming.envelope.epoch.map_or(0, |epoch| epoch.conf);
        if let Some(group) = self.groups.get(&range) {
            if peer == group.peer.0 {
                return true;
            }
            if peer < group.peer.0 {
                self.answer_stranger(&incoming.envelope);
                return false;
            }
            if group.initialised() && epoch_conf <= group.epoch_conf() {
                return false;
            }
            if !group.shared.has_replayed() {
                return false;
            }
            // A newer replica of the range was placed here: the one that is here was removed.
            self.destroy(range, now);
        }
        if let Some(tombstone) = self.tombstones.get(&range)
            && tombstone.peer >= peer
            && !Bug::TombstoneForgotten.is_injected()
        {
            return false;
        }
        let votes = matches!(
            incoming.message.get_msg_type(),
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote
        );
        let from_leader = matches!(
            incoming.message.get_msg_type(),
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
        );
        let (start, end) = (&incoming.envelope.start, &incoming.envelope.end);
        let bounds = self.node.bounds.lock();
        let awaited = bounds.has(range) || bounds.overlapping(start, end, range).is_some();
        drop(bounds);
        if awaited {
            // A replica that would overlap another one waits: the split of that one creates it.
            if votes {
                self.keep_vote(incoming, now);
            }
            return false;
        }
        // With no local replica to split off from, the replica starts empty and votes: other nodes
        // may lack it too.
        if !from_leader && !votes {
            return false;
        }
        self.make_empty(incoming)
    }

    /// The leader's half of a split may ask for votes before the split is applied here.
    fn keep_vote(&mut self, incoming: &Incoming, now: Duration) {
        if self.early_votes.len() == EARLY_VOTES_MAX {
            self.early_votes.pop_front();
        }
        self.early_votes.push_back((now, incoming.envelope.clone()));
    }

    /// Once the right half of a split exists, answers the vote requests that came earlier.
    pub(super) fn replay_votes(&mut self, range: RangeId) {
        let now = self.now();
        let (for_it, others) = std::mem::take(&mut self.early_votes)
            .into_iter()
            .filter(|(at, _)| now.saturating_sub(*at) < EARLY_VOTE_KEPT)
            .partition(|(_, envelope)| envelope.range_id == range.0);
        self.early_votes = others;
        let for_it: std::collections::VecDeque<_> = for_it;
        for (_, envelope) in for_it {
            self.on_message(envelope, None, now);
        }
    }

    fn make_empty(&mut self, incoming: &Incoming) -> bool {
        let range = RangeId(incoming.envelope.range_id);
        let state = pb::RangeState::default();
        let peer = quorate_proto::PeerId(incoming.to.peer_id);
        let opened = GroupLog::open(self.node.deps.log.clone(), range, &state)
            .and_then(|log| Group::open(&self.node, log, peer, state, ELECTION_TICKS));
        match opened {
            Ok(mut group) => {
                group.learn(&incoming.to);
                self.groups.insert(range, group);
                self.awake.insert(range);
                true
            }
            Err(why) => {
                tracing::error!(%range, why, "a replica could not be made");
                false
            }
        }
    }

    fn step(
        &mut self,
        incoming: Incoming,
        files: Option<Vec<SnapshotFile>>,
        now: Duration,
    ) -> Result<(), Option<Vec<SnapshotFile>>> {
        let range = RangeId(incoming.envelope.range_id);
        let Some(group) = self.groups.get_mut(&range) else { return Err(files) };
        if !group.shared.takes_part() {
            return Err(files);
        }
        let epoch_conf = incoming.envelope.epoch.map_or(0, |epoch| epoch.conf);
        let stranger = group.initialised() && !group.is_member(incoming.from.peer_id);
        if stranger && epoch_conf < group.epoch_conf() {
            self.answer_stranger(&incoming.envelope);
            return Err(files);
        }
        group.learn(&incoming.from);
        group.learn(&incoming.to);
        let leaves_quiet = group.leaves_quiet(&incoming.message);
        if !leaves_quiet {
            self.wake(range, now);
        }
        let Some(group) = self.groups.get_mut(&range) else { return Err(files) };
        self.dirty.insert(range);
        if let Some(files) = files {
            return self.step_snapshot(incoming.message, files);
        }
        let mut message = incoming.message;
        if !group.admits(&message, &self.node, now, &mut self.rng) {
            return Err(None);
        }
        let kind = message.get_msg_type();
        let mut quiet_at = None;
        if matches!(kind, MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse) {
            group.note_answer(&message, incoming.envelope.support, &self.node, now);
        }
        match kind {
            MessageType::MsgHeartbeatResponse => {
                group.note_heartbeat_answer(&mut message);
                if leaves_quiet {
                    group.publish(now);
                    return Ok(());
                }
            }
            MessageType::MsgHeartbeat => quiet_at = group.note_heartbeat(&message, now),
            MessageType::MsgAppend if !message.entries.is_empty() => group.touch(),
            _ => {}
        }
        let (from, term) = (message.from, message.term);
        if let Err(error) = group.raw.step(message) {
            tracing::debug!(%range, %error, "a message did nothing");
        }
        match kind {
            MessageType::MsgAppend | MessageType::MsgHeartbeat => {
                group.follow(&incoming.from, term, &self.node, now);
            }
            MessageType::MsgRequestPreVote if group.election_ticks == 0 => {
                group.campaign_if_due(&self.node, now, &mut self.rng);
            }
            _ => {}
        }
        if let Some(index) = quiet_at {
            self.become_quiet_follower(range, from, term, index, now);
        }
        Ok(())
    }

    /// Rule S4 begins: Raft decides whether the snapshot is wanted; the bounds are reserved.
    fn step_snapshot(
        &mut self,
        message: Message,
        files: Vec<SnapshotFile>,
    ) -> Result<(), Option<Vec<SnapshotFile>>> {
        use prost::Message as _;
        let snapshot = message.get_snapshot();
        let index = snapshot.get_metadata().index;
        let Ok(state) = pb::RangeState::decode(&snapshot.data[..]) else { return Err(Some(files)) };
        let descriptor = state.descriptor.unwrap_or_default();
        let range = RangeId(descriptor.range_id);
        let Some(group) = self.groups.get_mut(&range) else { return Err(Some(files)) };
        // The old bounds stay reserved until their rows are gone.
        let reserved = match group.initialised() {
            true => hull(&group.descriptor(), &descriptor),
            false => KeySpan::new(descriptor.start.clone(), descriptor.end.clone()),
        };
        let mut bounds = self.node.bounds.lock();
        if let Some(other) = bounds.overlapping(&reserved.start, &reserved.end, range) {
            // A replica that a merge has absorbed is removed first; the leader sends another
            // snapshot.
            let newer = Box::new(descriptor);
            self.node.post(other, Input::RemoveIfEnded { range: other, newer });
            return Err(Some(files));
        }
        if group.arrived.is_some() {
            return Err(Some(files));
        }
        if let Err(error) = group.raw.step(message) {
            tracing::debug!(%range, %error, "a snapshot did nothing");
        }
        let taken = group.raw.snap().is_some_and(|taken| taken.get_metadata().index == index);
        if !taken {
            return Err(Some(files));
        }
        bounds.set(range, &reserved.start, &reserved.end);
        group.arrived = Some(Arrived { index, files });
        Ok(())
    }

    /// Notifies a sender that it was removed. Only a member can know that: the tombstone of a
    /// removed replica proves nothing about the sender, which may just not know of the removal yet.
    fn answer_stranger(&mut self, envelope: &pb::RaftMessage) {
        let from = envelope.from.unwrap_or_default();
        let group = self.groups.get(&RangeId(envelope.range_id));
        let member = |group: &&Group| group.is_member(from.peer_id);
        let Some(group) = group.filter(|group| group.initialised() && !member(group)) else {
            return;
        };
        let epoch = group.state.descriptor.as_ref().and_then(|descriptor| descriptor.epoch);
        let reply = pb::RaftMessage {
            range_id: envelope.range_id,
            epoch,
            to: envelope.from,
            from: envelope.to,
            tombstone: true,
            ..pb::RaftMessage::default()
        };
        self.outbox.push(NodeId(from.node_id), reply);
    }

    /// The sender knows a newer configuration without this replica.
    fn on_tombstone(&mut self, envelope: &pb::RaftMessage, peer: u64, now: Duration) {
        let range = RangeId(envelope.range_id);
        let conf = envelope.epoch.map_or(0, |epoch| epoch.conf);
        let Some(group) = self.groups.get(&range) else { return };
        if group.peer.0 == peer && conf > group.epoch_conf() && group.shared.has_replayed() {
            self.tombstones.insert(range, Tombstone { peer, conf });
            self.destroy(range, now);
        }
    }

    pub(super) fn on_unreachable(&mut self, node: NodeId, now: Duration) {
        self.contacts.of(node).lost_at = Some(now);
        for range in &self.awake {
            let Some(group) = self.groups.get_mut(range).filter(|group| group.leading()) else {
                continue;
            };
            let replicas = group.state.descriptor.iter().flat_map(|d| &d.replicas);
            let peers: Vec<u64> = replicas
                .into_iter()
                .filter(|replica| replica.node_id == node.0)
                .map(|replica| replica.peer_id)
                .collect();
            for peer in peers {
                group.raw.report_unreachable(peer);
            }
        }
    }
}

/// Message types that may come from another node. Proposals and requests to a leader on behalf of
/// others are never accepted (rule L4); a snapshot only with its files.
fn acceptable(kind: MessageType, with_files: bool) -> bool {
    match kind {
        MessageType::MsgSnapshot => with_files,
        MessageType::MsgAppend
        | MessageType::MsgAppendResponse
        | MessageType::MsgRequestVote
        | MessageType::MsgRequestVoteResponse
        | MessageType::MsgRequestPreVote
        | MessageType::MsgRequestPreVoteResponse
        | MessageType::MsgHeartbeat
        | MessageType::MsgHeartbeatResponse
        | MessageType::MsgTimeoutNow => !with_files,
        MessageType::MsgHup
        | MessageType::MsgBeat
        | MessageType::MsgPropose
        | MessageType::MsgUnreachable
        | MessageType::MsgSnapStatus
        | MessageType::MsgCheckQuorum
        | MessageType::MsgTransferLeader
        | MessageType::MsgReadIndex
        | MessageType::MsgReadIndexResp => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// L4: nothing that runs on behalf of another node's request comes in by a Raft message.
    #[test]
    fn proposals_of_others_are_not_accepted() {
        let refused = [
            MessageType::MsgPropose,
            MessageType::MsgTransferLeader,
            MessageType::MsgReadIndex,
            MessageType::MsgHup,
        ];
        for kind in refused {
            assert!(!acceptable(kind, false) && !acceptable(kind, true), "{kind:?}");
        }
        assert!(acceptable(MessageType::MsgAppend, false));
        assert!(acceptable(MessageType::MsgSnapshot, true));
        assert!(!acceptable(MessageType::MsgSnapshot, false), "without its files");
    }
}
