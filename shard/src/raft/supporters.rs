//! A leader's side of its lease (rules E5 and L6). The lease holds while a majority of the voters
//! is bound and their nodes answer this node's rounds. A follower gets a heartbeat only while it
//! lacks something: a binding, an entry, or the commit index.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::NodeId;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::liveness::Rounds;
use raft::eraftpb::{Message, MessageType};

use super::config::{BUSY_MAX, ELECTION_TICKS, HEARTBEAT_TICKS, LEASE, TICK};
use super::group::Group;
use super::handle::NodeShared;
use super::lease::lease_length;

/// Until when one node's promise under one support number is trusted. Requests read it without a
/// lock, and the rounds renew it without a worker.
#[derive(Debug, Default)]
struct Promise(AtomicU64);

impl Promise {
    fn until(&self) -> Duration {
        Duration::from_nanos(self.0.load(Ordering::SeqCst))
    }

    fn renew(&self, rounds: &Rounds, voter: NodeId, support: u64) {
        let is_unnumbered = Bug::SupportUnnumbered.is_injected();
        let support = rounds.support_from(voter).filter(|_| is_unnumbered).unwrap_or(support);
        let until = rounds.trusted_until(voter, support);
        let until = if until.is_zero() { until } else { until + lease_length() - LEASE };
        self.0.store(u64::try_from(until.as_nanos()).unwrap_or(0), Ordering::SeqCst);
    }
}

/// The promises that the leases of a node rest on, by node and support number.
#[derive(Debug, Default)]
pub(crate) struct Promises(Mutex<BTreeMap<(NodeId, u64), Arc<Promise>>>);

impl NodeShared {
    /// Brings the leases up to date with the rounds.
    pub(super) fn renew_promises(&self) {
        let mut promises = self.promises.0.lock();
        promises.retain(|_, promise| Arc::strong_count(promise) > 1);
        let rounds = self.rounds.lock();
        for ((voter, support), promise) in promises.iter() {
            promise.renew(&rounds, *voter, *support);
        }
    }

    fn promise(&self, voter: NodeId, support: u64) -> Arc<Promise> {
        let mut promises = self.promises.0.lock();
        let promise = promises.entry((voter, support)).or_default();
        promise.renew(&self.rounds.lock(), voter, support);
        promise.clone()
    }

    /// A node's support number, and when the newest round that it has answered was sent.
    pub(super) fn last_answer(&self, peer: NodeId) -> Option<(u64, Duration)> {
        let rounds = self.rounds.lock();
        let support = rounds.support_from(peer)?;
        Some((support, rounds.trusted_until(peer, support).saturating_sub(LEASE)))
    }
}

/// The promises of one set of voters, and how many of them make a majority with the leader.
#[derive(Debug)]
struct Quorum {
    promises: Vec<Arc<Promise>>,
    needed: usize,
}

impl Quorum {
    fn end(&self) -> Duration {
        let ends = || self.promises.iter().map(|promise| promise.until());
        let is_shared = |end: &Duration| ends().filter(|other| other >= end).count() >= self.needed;
        match self.needed {
            0 => Duration::MAX,
            _ => ends().filter(is_shared).max().unwrap_or_default(),
        }
    }
}

/// What a lease rests on: one quorum, or two in a joint state.
#[derive(Debug)]
pub(crate) struct Supporters(Vec<Quorum>);

impl Supporters {
    /// When the lease ends: exclusive.
    pub fn end(&self) -> Duration {
        self.0.iter().map(Quorum::end).min().unwrap_or_default()
    }
}

#[derive(Debug, Default)]
struct Follower {
    /// The support number of its binding, and that promise.
    bound: Option<(u64, Arc<Promise>)>,
    /// The ticks for which it has lacked something without an acknowledgement or a heartbeat.
    stalled_ticks: u32,
    needs_reminder: bool,
}

/// What a leader knows of its followers in one term.
#[derive(Debug, Default)]
pub(crate) struct Followers {
    by_peer: BTreeMap<u64, Follower>,
    /// The supporters, and the version of the configuration that they are of.
    supporters: Option<(u64, Arc<Supporters>)>,
    ticks_without_lease: u32,
}

impl Followers {
    /// Has a follower get a heartbeat, because it does not seem to know its leader.
    pub fn remind(&mut self, peer: u64) {
        self.by_peer.entry(peer).or_default().needs_reminder = true;
    }

    fn bound(&self, peer: u64) -> Option<&(u64, Arc<Promise>)> {
        self.by_peer.get(&peer)?.bound.as_ref()
    }

    /// The support number of a follower's binding.
    pub fn support_of(&self, peer: u64) -> Option<u64> {
        self.bound(peer).map(|(support, _)| *support)
    }

    /// When the lease ends by the bindings.
    pub fn lease_end(&self) -> Duration {
        self.supporters.as_ref().map_or(Duration::ZERO, |(_, supporters)| supporters.end())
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
        follower.bound = Some((support, node.promise(voter, support)));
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
        promised.max(self.rounds.answered_at(peer))
    }

    /// Whether a follower lacks something; `None` while its node answers no rounds.
    fn lacks_something(&self, peer: u64, node: &NodeShared, now: Duration) -> Option<bool> {
        let (support, sent_at) = node.last_answer(self.node_of(peer)?)?;
        let follower = self.lead.as_ref()?.followers.by_peer.get(&peer);
        let progress = self.raw.raft.prs().get(peer).filter(|_| now < sent_at + LEASE)?;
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
            let (Some(lead), raft) = (&mut self.lead, &mut self.raw.raft) else { return };
            let follower = lead.followers.by_peer.entry(*peer).or_default();
            follower.stalled_ticks =
                if lacks == Some(true) { follower.stalled_ticks + 1 } else { 0 };
            let (from, term, committed) = (raft.id, raft.term, raft.raft_log.committed);
            let Some(progress) = raft.mut_prs().get_mut(*peer) else { continue };
            // Raft builds no snapshot for a follower that is not active.
            progress.recent_active &= lacks.is_some();
            let commit = progress.matched.min(committed);
            if follower.stalled_ticks >= HEARTBEAT_TICKS {
                (follower.stalled_ticks, follower.needs_reminder) = (0, false);
                let msg_type = MessageType::MsgHeartbeat;
                let to = *peer;
                raft.msgs.push(Message { msg_type, to, from, term, commit, ..Message::default() });
            }
        }
        let has_lease = now < self.lease_end(now);
        let patience = match has_lease || self.hears_majority(node) {
            true => (BUSY_MAX.as_millis() / TICK.as_millis()) as u32,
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
