//! A follower's side of its leader's lease (rule E5). Its answers *bind* it: it neither votes nor
//! campaigns while its node keeps the short promise to the leader's node. So it needs no
//! heartbeats, and a leader that it helps to elect need not wait for the old lease.

use std::time::Duration;

use quorate_proto::{Feature, NodeId, RangeId, pb};
use quorate_txn::injected_bugs::Bug;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};
use rand::Rng as _;
use rand::rngs::StdRng;

use super::config::{
    ELECTION_TICKS, FIRST_ELECTION_TICKS_MAX, INITIAL_TERM, LEADER_WAIT, LEASE, SUCCESSOR_TICKS,
};
use super::group::Group;
use super::handle::NodeShared;
use super::loyalty::Binding;
use super::worker::Worker;

impl NodeShared {
    /// Whether a lease may still rest on the previous incarnation, as its leader or as a supporter.
    /// That may be a process that still runs (rule N2). Peers ignore it only once they have
    /// admitted this one, so the wait runs from there.
    fn is_starting(&self, now: Duration) -> bool {
        now < self.admitted_at.get() + LEADER_WAIT && !Bug::PromisesForgotten.is_injected()
    }
}

impl Group {
    /// Whether leases rest on bindings. Otherwise they rest on heartbeats.
    pub fn has_epochs(&self) -> bool {
        Feature::Epochs.is_in(self.state.format)
    }

    /// Whether the replica has a binding, which may have lapsed.
    pub fn is_bound(&self) -> bool {
        self.loyalty.binding.is_some()
    }

    /// After an append or a heartbeat: binds the replica if its leader has sent that.
    pub fn follow(&mut self, from: &pb::Replica, term: u64, node: &NodeShared, now: Duration) {
        if self.term() != term || self.raw.raft.leader_id != from.peer_id {
            return;
        }
        if !self.has_epochs() {
            self.loyalty.unbound_until = now + LEADER_WAIT;
            return;
        }
        let leader = NodeId(from.node_id);
        let support = node.rounds.lock().support_for(leader);
        self.loyalty.binding = Some(Binding { node: leader, peer: from.peer_id, term, support });
        self.loyalty.checked_at = now;
    }

    /// The support number that an answer carries, or 0. The binding may have ended since Raft made
    /// the answer, which then must not count as one to a heartbeat either.
    pub fn support_in(&self, message: &mut Message) -> u64 {
        let kind = message.get_msg_type();
        if !matches!(kind, MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse) {
            return 0;
        }
        if self.has_epochs() {
            message.context.clear();
        }
        let is_answered = |to: &Binding| (to.peer, to.term) == (message.to, message.term);
        self.loyalty.binding.filter(is_answered).map_or(0, |to| to.support)
    }

    /// Whether a promise that no binding records may still be trusted. The previous incarnation
    /// may have made one, unless the range has never had a leader.
    pub fn may_have_promised(&self, node: &NodeShared, now: Duration) -> bool {
        now < self.loyalty.unbound_until
            || (self.has_epochs() || node.folder_has_epochs())
                && self.term() > INITIAL_TERM
                && node.is_starting(now)
                && !(self.voter_count() == 1 && self.raw.raft.promotable())
    }

    /// The number of voters; 0 while the replica has no state.
    fn voter_count(&self) -> usize {
        self.state.descriptor.iter().flat_map(pb::RangeDescriptor::voters).count()
    }

    /// Whether the replica should give its leader up: a majority misses that node, or the node has
    /// got another support number, as after a restart. One broken link starts no election.
    pub fn is_deserted(&self, node: &NodeShared) -> bool {
        let (Some(to), Some(range)) = (self.loyalty.binding, &self.state.descriptor) else {
            return false;
        };
        let rounds = node.rounds.lock();
        !rounds.is_promised(to.node, to.support)
            && (!rounds.is_silent(to.node)
                || range.is_majority(|voter| rounds.misses(NodeId(voter.node_id), to.node)))
    }

    /// Ends the binding unless its promise holds, and has the replica campaign in its turn.
    /// Returns whether it is free.
    pub fn unbind(&mut self, node: &NodeShared) -> bool {
        let Some(to) = self.loyalty.binding else { return true };
        {
            let mut rounds = node.rounds.lock();
            let is_over = rounds.support_for(to.node) != to.support || rounds.revoke(to.node);
            if !is_over && !Bug::BoundReplicaVotes.is_injected() {
                return false;
            }
        }
        self.campaign_soon();
        self.forget_leader();
        self.raw.raft.election_elapsed = ELECTION_TICKS as usize;
        true
    }

    fn forget_leader(&mut self) {
        self.loyalty.binding = None;
        if self.raw.raft.state == StateRole::Follower {
            self.raw.raft.leader_id = 0;
        }
    }

    /// Ends a binding to a peer that leads no term up to this one any more.
    fn release(&mut self, peer: u64, term: u64, rng: &mut StdRng) {
        if self.is_released_by(peer, term) {
            self.forget_leader();
            self.raw.raft.election_elapsed = 0;
            self.election_ticks = rng.random_range(SUCCESSOR_TICKS..=FIRST_ELECTION_TICKS_MAX);
        }
    }

    fn release_upto(&mut self, term: u64, rng: &mut StdRng) {
        if let Some(to) = self.loyalty.binding {
            self.release(to.peer, term, rng);
        }
    }

    fn is_released_by(&self, peer: u64, term: u64) -> bool {
        self.loyalty.binding.is_some_and(|to| to.peer == peer && to.term <= term)
    }

    /// Whether Raft may see a message. A request for a vote needs a replica that is free.
    pub fn admits(
        &mut self,
        message: &Message,
        node: &NodeShared,
        now: Duration,
        rng: &mut StdRng,
    ) -> bool {
        let before = message.term.saturating_sub(1);
        match message.get_msg_type() {
            // The leader of that term has given up its lease, and outwaited the earlier ones (L2).
            MessageType::MsgTimeoutNow => self.release_upto(message.term, rng),
            MessageType::MsgRequestVote if message.context == raft::CAMPAIGN_TRANSFER => {
                self.release_upto(before, rng);
                return !self.is_bound();
            }
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                if let Some(lead) = &mut self.lead {
                    lead.followers.remind(message.from);
                    return true;
                }
                self.release(message.from, before, rng);
                if self.may_have_promised(node, now) || !self.unbind(node) {
                    self.ask_leader(now);
                    return false;
                }
                self.give_way(message);
            }
            _ => {}
        }
        true
    }

    /// A replica without a leader lets the candidate go first. If that lacks entries, and nobody
    /// else can win, the replica does not wait for its turn.
    fn give_way(&mut self, request: &Message) {
        let raft = &self.raw.raft;
        if !self.has_epochs() || raft.state != StateRole::Follower || raft.leader_id != 0 {
            return;
        }
        if raft.raft_log.is_up_to_date(request.index, request.log_term) {
            let elapsed = u32::try_from(raft.election_elapsed).unwrap_or(0);
            self.election_ticks = self.election_ticks.max(elapsed + SUCCESSOR_TICKS);
        } else if self.voter_count() == 3 {
            self.election_ticks = 0;
        }
    }

    /// Asks the leader whether it still leads, because its release may have been lost. Without a
    /// support number, the question also asks for a heartbeat.
    pub fn ask_leader(&mut self, now: Duration) {
        let Some(to) = self.loyalty.binding else { return };
        if now < self.loyalty.checked_at + LEASE {
            return;
        }
        self.loyalty.checked_at = now;
        let support = if self.misses_leader() { 0 } else { to.support };
        let question = |(node, envelope)| {
            let released_term = to.term;
            (node, pb::RaftMessage { asks_release: true, released_term, support, ..envelope })
        };
        self.notices.extend(self.envelope(to.peer, Vec::new()).map(question));
    }

    /// Whether Raft needs another message of the leader.
    pub fn misses_leader(&self) -> bool {
        let raft = &self.raw.raft;
        raft.leader_id == 0 || raft.pending_request_snapshot != raft::INVALID_INDEX
    }

    /// Releases the followers of a term that this replica has led.
    pub fn release_followers(&mut self, released_term: u64) {
        let replicas = self.state.descriptor.iter().flat_map(|range| &range.replicas);
        let others = replicas.filter(|other| self.has_epochs() && other.peer_id != self.peer.0);
        let envelopes = others.filter_map(|other| self.envelope(other.peer_id, Vec::new()));
        let releases = envelopes.map(|(to, of)| (to, pb::RaftMessage { released_term, ..of }));
        self.notices.extend(Vec::from_iter(releases));
    }
}

impl Worker {
    /// Handles a release.
    pub(super) fn on_release(&mut self, envelope: &pb::RaftMessage, now: Duration) {
        let range = RangeId(envelope.range_id);
        let term = envelope.released_term;
        let from = envelope.from.unwrap_or_default().peer_id;
        if self.groups.get(&range).is_some_and(|group| group.is_released_by(from, term)) {
            self.wake(range, now);
            if let Some(group) = self.groups.get_mut(&range) {
                group.release(from, term, &mut self.rng);
            }
            self.dirty.insert(range);
        }
    }

    /// Answers a follower's question. The receiver has led that term, so if it does not lead it
    /// now, it never will again. Another process of its node might, until this one is admitted.
    pub(super) fn on_question(&mut self, envelope: &pb::RaftMessage, now: Duration) {
        let range = RangeId(envelope.range_id);
        let term = envelope.released_term;
        let from = envelope.from.unwrap_or_default();
        let takes_part = self.groups.get(&range).is_none_or(|group| group.shared.takes_part());
        let lead = self.groups.get_mut(&range).and_then(|group| group.lead.as_mut());
        if let Some(lead) = lead.filter(|lead| lead.term == term) {
            if lead.followers.support_of(from.peer_id) != Some(envelope.support) {
                lead.followers.remind(from.peer_id);
                self.wake(range, now);
            }
        } else if takes_part && !self.node.is_starting(now) {
            let release = pb::RaftMessage {
                range_id: range.0,
                to: envelope.from,
                from: envelope.to,
                released_term: term,
                ..pb::RaftMessage::default()
            };
            self.outbox.push_control(NodeId(from.node_id), release);
        }
    }
}
