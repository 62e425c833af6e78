//! A leader's side of its lease (rules E5 and L6). The lease holds while a majority of the voters
//! is bound and their nodes answer this node's rounds. A follower gets a heartbeat only while it
//! lacks something: a binding, an entry, or the commit index.

use std::sync::Arc;
use std::time::Duration;

use quorate_proto::NodeId;
use raft::eraftpb::{Message, MessageType};

use super::config::{BUSY_TICKS_MAX, ELECTION_TICKS, HEARTBEAT_TICKS, lease_length};
use super::followers::Follower;
use super::group::Group;
use super::handle::NodeShared;
use super::promises::{Quorum, Supporters};

impl NodeShared {
    /// Brings the leases up to date with the rounds.
    pub(super) fn renew_promises(&self) {
        self.promises.renew(&self.rounds);
    }

    /// A node's support number, and until when its promise is trusted.
    fn trust_in(&self, peer: NodeId) -> Option<(u64, Duration)> {
        let rounds = self.rounds.lock();
        let support = rounds.support_from(peer)?;
        Some((support, rounds.trusted_until(peer, support)))
    }
}

impl Group {
    /// Records a follower's answer to an append or a heartbeat; `support` is that of its envelope.
    pub fn note_answer(
        &mut self,
        answer: &Message,
        support: u64,
        node: &NodeShared,
        now: Duration,
    ) {
        let Some(voter) = self.node_of(answer.from).filter(|_| self.leading()) else { return };
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == answer.term) else { return };
        let follower = lead.followers.by_peer.entry(answer.from).or_default();
        if answer.get_msg_type() == MessageType::MsgAppendResponse && !answer.reject {
            follower.stalled_ticks = 0;
        }
        let known = follower.bound.as_ref().map(|(known, _)| *known);
        // An answer from before a change of the number may arrive last.
        if support == 0
            || known == Some(support)
            || known.is_some() && known == node.rounds.lock().support_from(voter)
        {
            return;
        }
        follower.bound = Some((support, node.promises.get(&node.rounds, voter, support)));
        lead.followers.supporters = None;
        self.publish(now);
        self.serve_if_due(node, now);
    }

    /// Shows request tasks what the lease rests on, if bindings or voters have changed.
    pub fn publish_supporters(&mut self) {
        let conf = self.epoch_conf();
        let Some(followers) = self.lead.as_ref().map(|lead| &lead.followers) else { return };
        if !self.has_epochs() || followers.supporters.as_ref().is_some_and(|(of, _)| *of == conf) {
            return;
        }
        let quorum = |voters: &Vec<u64>| {
            let bound = voters.iter().filter_map(|peer| followers.bound(*peer));
            let needed = voters.len() / 2 + 1 - usize::from(voters.contains(&self.peer.0));
            Quorum { promises: bound.map(|(_, promise)| promise.clone()).collect(), needed }
        };
        let sets = self.voters();
        let quorums = sets.iter().filter(|voters| !voters.is_empty()).map(quorum);
        let supporters = Arc::new(Supporters(quorums.collect()));
        self.shared.rest_lease_on(supporters.clone());
        if let Some(lead) = &mut self.lead {
            lead.followers.supporters = Some((conf, supporters));
        }
    }

    /// The sending time of the newest round or heartbeat that a follower has answered.
    pub fn answered_at(&self, peer: u64) -> Option<Duration> {
        let bound = self.lead.as_ref().and_then(|lead| lead.followers.bound(peer));
        let promised = bound.and_then(|(_, promise)| promise.until().checked_sub(lease_length()));
        promised.max(self.heartbeats.rounds.answered_at(peer))
    }

    /// Whether a follower lacks something; `None` while its node answers no rounds.
    fn lacks_something(&self, peer: u64, node: &NodeShared, now: Duration) -> Option<bool> {
        let (support, until) = node.trust_in(self.node_of(peer)?)?;
        let follower = self.lead.as_ref()?.followers.by_peer.get(&peer);
        let progress = self.raw.raft.prs().get(peer).filter(|_| now < until)?;
        let is_bound = |follower: &Follower| {
            !follower.needs_reminder && follower.bound.as_ref().is_some_and(|to| to.0 == support)
        };
        Some(
            !follower.is_some_and(is_bound)
                || progress.matched < self.last_index()
                || progress.committed_index < self.raw.raft.raft_log.committed
                || progress.pending_request_snapshot != raft::INVALID_INDEX,
        )
    }

    fn follower_peers(&self) -> Vec<u64> {
        let peers = self.raw.raft.prs().iter().map(|(peer, _)| *peer);
        let mut peers = Vec::from_iter(peers.filter(|peer| *peer != self.peer.0));
        peers.sort_unstable();
        peers
    }

    /// Whether the voters whose nodes are not silent are a majority.
    fn hears_majority(&self, node: &NodeShared) -> bool {
        let rounds = node.rounds.lock();
        let mut range = self.state.descriptor.iter();
        range.any(|range| range.is_majority(|voter| !rounds.is_silent(NodeId(voter.node_id))))
    }

    /// Whether a leader has its lease, and nothing to send to a follower that answers.
    pub fn has_served_followers(&self, node: &NodeShared, now: Duration) -> bool {
        let lacks = |peer: u64| self.lacks_something(peer, node, now) == Some(true);
        self.lead.as_ref().is_some_and(|lead| now < lead.followers.lease_end())
            && self.hears_majority(node)
            && !self.follower_peers().into_iter().any(lacks)
    }

    /// One tick of a leader: sends heartbeats to the followers that have stalled, and steps down if
    /// it has had no lease for long. Late answers of nodes that still send rounds get more time.
    pub fn tick_followers(&mut self, node: &NodeShared, now: Duration) {
        let peers = self.follower_peers();
        for peer in &peers {
            let lacks = self.lacks_something(*peer, node, now);
            let Some(lead) = &mut self.lead else { return };
            let raft = &mut self.raw.raft;
            let follower = lead.followers.by_peer.entry(*peer).or_default();
            follower.stalled_ticks =
                if lacks == Some(true) { follower.stalled_ticks + 1 } else { 0 };
            let committed = raft.raft_log.committed;
            let Some(progress) = raft.mut_prs().get_mut(*peer) else { continue };
            // Raft builds no snapshot for a follower that is not active.
            progress.recent_active &= lacks.is_some();
            let commit = progress.matched.min(committed);
            if follower.stalled_ticks >= HEARTBEAT_TICKS {
                (follower.stalled_ticks, follower.needs_reminder) = (0, false);
                raft.msgs.push(Message {
                    msg_type: MessageType::MsgHeartbeat,
                    to: *peer,
                    from: raft.id,
                    term: raft.term,
                    commit,
                    ..Message::default()
                });
            }
        }
        let has_lease = now < self.lease_end(now);
        let patience = match has_lease || self.hears_majority(node) {
            true => BUSY_TICKS_MAX,
            false => ELECTION_TICKS,
        };
        let Some(followers) = self.lead.as_mut().map(|lead| &mut lead.followers) else { return };
        followers.by_peer.retain(|peer, _| peers.contains(peer));
        followers.ticks_without_lease =
            if has_lease { 0 } else { followers.ticks_without_lease + 1 };
        if followers.ticks_without_lease > patience {
            let term = self.term();
            self.raw.raft.become_follower(term, 0);
        }
    }
}
