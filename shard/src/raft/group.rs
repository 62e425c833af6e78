//! One replica: Raft's state machine, the range's state and machine, role, lease and timers.
//! Everything here is driven by the worker that owns it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use protobuf::Message as _;
use quorate_proto::{NodeId, PeerId, RangeId, Timestamp, pb};
use quorate_txn::injected_bugs::Bug;
use raft::eraftpb::{ConfState, Entry};
use raft::{Config, RawNode, StateRole};
use rand::Rng as _;
use rand::rngs::StdRng;
use tokio::sync::oneshot;

use super::appends::LargeAppends;
use super::before_epochs::lease::Heartbeats;
use super::config::*;
use super::deferred::Deferred;
use super::followers::Followers;
use super::handle::{Answer, NodeShared};
use super::loyalty::Loyalty;
use super::machine::{Handover, LeaseState, RangeMachine, ReplicaChange, RoleEvent};
use super::shared::{GroupShared, RaftMetrics};
use super::storage::GroupLog;
use crate::transport::SnapshotFile;

/// Raft must never start an election by itself: its own timeout comes from a generator that no
/// seed reaches (rule X1). It is set out of reach; the driver draws and campaigns.
const NEVER_TICKS: usize = 1 << 30;

/// What a leader is doing with its term.
pub(crate) struct Lead {
    pub term: u64,
    /// Read after the election was noticed: never before it was won.
    pub won_at: Duration,
    /// The range had epochs then, so no earlier lease has outlasted the election (rule E6).
    pub won_with_epochs: bool,
    pub followers: Followers,
    pub caught_up: bool,
    pub serving: bool,
    pub surrendered: bool,
    pub propose_after: Timestamp,
    pub transfer: Option<Transfer>,
}

pub(crate) struct Transfer {
    pub to: u64,
    /// Where the hand-over is in the log.
    pub index: u64,
    pub asked: bool,
    pub ticks: u32,
    pub answer: Option<Answer<()>>,
}

/// A received snapshot that Raft has taken but the driver has not installed.
pub(crate) struct Arrived {
    pub index: u64,
    pub files: Vec<SnapshotFile>,
}

/// One replica.
///
/// # Invariants
/// * `lead` is set exactly while Raft's role is leader, after `notice_role`.
/// * A replica with a known leader campaigns only `ELECTION_TICKS` after the leader's last message.
/// * A bound replica neither campaigns nor votes.
/// * Without a machine the replica has no state: it is not a voter of anything it knows of.
pub(crate) struct Group {
    pub range: RangeId,
    pub peer: PeerId,
    pub raw: RawNode<GroupLog>,
    pub state: pb::RangeState,
    pub machine: Option<Box<dyn RangeMachine>>,
    pub shared: Arc<GroupShared>,
    pub lead: Option<Lead>,
    pub heartbeats: Heartbeats,
    pub loyalty: Loyalty,
    /// Releases and questions, which leave in the next round of the worker.
    pub notices: Vec<(NodeId, pb::RaftMessage)>,
    pub handover: Option<(u64, Handover)>,
    pub change: Option<(u64, Answer<pb::RangeDescriptor>)>,
    /// The group gets no ticks (rule L6).
    pub is_quiet: bool,
    pub idle_ticks: u32,
    pub arrived: Option<Arrived>,
    /// Committed entries that are held back: from the first that waits for keys of another range
    /// (rule L5), or all while the replica has no state.
    pub held: Vec<Entry>,
    /// The ticks for which the entries have been held.
    pub held_ticks: u32,
    pub deferred: Deferred,
    pub durable: u64,
    /// The commit indexes at the last two looks at the log, the older one first (rule N10).
    pub commit_marks: [u64; 2],
    /// While the group pins old log files: the index up to which its log must be cut (rule S6).
    pub pinned_upto: Option<u64>,
    /// The log's last index at the last two marks, the older one first. The worker sets a mark
    /// whenever the node has logged another `FOLLOWER_TAIL_BYTES`.
    pub tail_marks: [u64; 2],
    /// The bytes of the entries of loads that are still in the log, and the index of the last one.
    pub bulk_bytes: usize,
    pub bulk_upto: u64,
    pub large_appends: LargeAppends,
    /// When a node with a full disk may be offered a snapshot again.
    pub next_empty_snapshot: Duration,
    pub destroy: bool,
    learned: HashMap<u64, NodeId>,
    pub election_ticks: u32,
    term_seen: (u64, u64),
    committed_at_start: u64,
}

pub(crate) fn raft_config(peer: PeerId, applied: u64) -> Config {
    Config {
        id: peer.0,
        election_tick: ELECTION_TICKS as usize,
        heartbeat_tick: HEARTBEAT_TICKS as usize,
        min_election_tick: NEVER_TICKS,
        max_election_tick: NEVER_TICKS + 1,
        applied,
        max_size_per_msg: APPEND_BYTES_MAX,
        max_inflight_msgs: INFLIGHT_MESSAGES_MAX,
        check_quorum: true,
        pre_vote: true,
        // Appends are joined by ourselves: see `appends`.
        batch_append: false,
        // The commit index rides on the next append or heartbeat: one wake-up less per follower.
        skip_bcast_commit: true,
        max_uncommitted_size: UNCOMMITTED_BYTES_MAX,
        max_committed_size_per_ready: APPLY_BYTES_MAX,
        ..Config::default()
    }
}

/// A Raft configuration as `RangeState.conf_state` keeps it.
pub(crate) fn conf_state_of(state: &pb::RangeState) -> Result<ConfState, String> {
    ConfState::parse_from_bytes(&state.conf_state).map_err(|e| e.to_string())
}

/// The configuration of a new range, which is never joint, encoded.
pub(crate) fn conf_state_from(descriptor: &pb::RangeDescriptor) -> Bytes {
    let mut conf = ConfState::default();
    for replica in &descriptor.replicas {
        match replica.votes() {
            true => conf.voters.push(replica.peer_id),
            false => conf.learners.push(replica.peer_id),
        }
    }
    encode_conf_state(&conf)
}

pub(crate) fn encode_conf_state(conf: &ConfState) -> Bytes {
    conf.write_to_bytes().expect("a ConfState without required fields always encodes").into()
}

impl Group {
    /// Opens a replica over its log. `state` is default (but for the descriptor's range id) while
    /// nothing is known of the range.
    pub fn open(
        node: &NodeShared,
        log: GroupLog,
        peer: PeerId,
        state: pb::RangeState,
        first_ticks: u32,
    ) -> Result<Self, String> {
        let range = log.range();
        let raw = RawNode::new(&raft_config(peer, state.applied_index), log, &logger())
            .map_err(|e| e.to_string())?;
        let shared = Arc::new(GroupShared::new(range, peer));
        let initialised = !state.conf_state.is_empty();
        let machine = initialised.then(|| node.deps.factory.create(shared.clone(), &state));
        let durable = state.applied_index;
        let mut group = Self {
            range,
            peer,
            raw,
            state,
            machine,
            shared,
            lead: None,
            heartbeats: Heartbeats::default(),
            loyalty: Loyalty::default(),
            notices: Vec::new(),
            handover: None,
            change: None,
            is_quiet: false,
            idle_ticks: 0,
            arrived: None,
            held: Vec::new(),
            held_ticks: 0,
            deferred: Deferred::default(),
            durable,
            commit_marks: [durable; 2],
            pinned_upto: None,
            tail_marks: [0; 2],
            bulk_bytes: 0,
            bulk_upto: 0,
            large_appends: LargeAppends::default(),
            next_empty_snapshot: Duration::ZERO,
            destroy: false,
            learned: HashMap::new(),
            election_ticks: first_ticks,
            term_seen: (0, 0),
            committed_at_start: 0,
        };
        group.term_seen = (group.term(), 0);
        group.committed_at_start = group.raw.raft.raft_log.committed;
        group.notice_replayed();
        group.publish(Duration::ZERO);
        Ok(group)
    }

    /// After entries were applied.
    pub fn notice_replayed(&self) {
        if self.state.applied_index >= self.committed_at_start || !self.initialised() {
            self.shared.replayed();
        }
    }

    pub fn descriptor(&self) -> pb::RangeDescriptor {
        self.state.descriptor.clone().unwrap_or_default()
    }

    /// Rule S5: whether this peer gets no entries, because its disk is full and the others are a
    /// majority. To Raft the entries are lost on the way.
    pub fn withholds_from(&self, peer: u64, node: &NodeShared) -> bool {
        let disks = node.disks.read();
        let Some(range) = self.state.descriptor.as_ref().filter(|_| !disks.full.is_empty()) else {
            return false;
        };
        self.node_of(peer).is_some_and(|to| disks.withholds_from(to, range))
    }

    /// Whether the leader and the followers that are ahead of this peer are a majority without it.
    /// A follower that fails or is slow falls behind, and so the choice changes. Among equals, the
    /// nodes that come next after the leader's are preferred, which spreads the work.
    pub fn is_spare(&self, peer: u64) -> bool {
        let (raft, all) = (&self.raw.raft, self.raw.raft.prs());
        let voters = all.conf().voters();
        let node = |id: u64| self.node_of(id).map_or(0, |node| node.0);
        let rank = |id: u64| {
            let progress =
                all.get(id).filter(|progress| progress.state == raft::ProgressState::Replicate)?;
            voters.contains(id).then(|| (progress.matched, node(raft.id).wrapping_sub(node(id))))
        };
        let stays =
            self.lead.as_ref().is_none_or(|lead| lead.transfer.is_none()) && !self.is_joint();
        let Some(behind) = rank(peer).filter(|_| stays && raft.lead_transferee.is_none()) else {
            return false;
        };
        let (mut count, mut ahead) = (0, 0);
        for id in all.iter().map(|(id, _)| *id).filter(|id| voters.contains(*id)) {
            count += 1;
            ahead += usize::from(id == raft.id || rank(id).is_some_and(|rank| rank > behind));
        }
        ahead > count / 2
    }

    pub fn initialised(&self) -> bool {
        self.machine.is_some()
    }

    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    pub fn last_index(&self) -> u64 {
        self.raw.raft.raft_log.last_index()
    }

    /// Reports the applied index to Raft.
    pub fn advance_applied(&mut self) {
        let applied = self.state.applied_index;
        if applied > self.raw.raft.raft_log.applied {
            self.raw.advance_apply_to(applied);
        }
    }

    pub fn leading(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    pub fn epoch_conf(&self) -> u64 {
        self.state.descriptor.as_ref().and_then(|d| d.epoch).map_or(0, |epoch| epoch.conf)
    }

    pub fn is_member(&self, peer: u64) -> bool {
        let replicas = self.state.descriptor.iter().flat_map(|d| &d.replicas);
        replicas.into_iter().any(|replica| replica.peer_id == peer)
    }

    pub fn learn(&mut self, replica: &pb::Replica) {
        self.learned.insert(replica.peer_id, NodeId(replica.node_id));
    }

    pub fn node_of(&self, peer: u64) -> Option<NodeId> {
        let replicas = self.state.descriptor.iter().flat_map(|d| &d.replicas);
        let known = replicas.into_iter().find(|replica| replica.peer_id == peer);
        known.map(|r| NodeId(r.node_id)).or_else(|| self.learned.get(&peer).copied())
    }

    pub fn leader_node(&self) -> Option<NodeId> {
        match self.raw.raft.leader_id {
            0 => None,
            peer if peer == self.peer.0 => None,
            peer => self.node_of(peer),
        }
    }

    pub fn voters(&self) -> [Vec<u64>; 2] {
        let conf = self.raw.raft.prs().conf().to_conf_state();
        [conf.voters, conf.voters_outgoing]
    }

    /// When the lease ends by what was answered, whether or not it is served under.
    pub fn lease_end(&self, now: Duration) -> Duration {
        let by_bindings = self.lead.as_ref().map(|lead| lead.followers.lease_end());
        self.lease_end_by_heartbeats(now).max(by_bindings.unwrap_or_default())
    }

    /// Shows request tasks the current role and lease.
    pub fn publish(&mut self, now: Duration) {
        // Raft may have left the role or the term already, without `notice_role` having run.
        let term = self.term();
        let lead = self.lead.as_ref().filter(|lead| self.leading() && lead.term == term);
        let serving = lead.is_some_and(|lead| lead.serving);
        let leads = lead.is_some();
        let propose_after = lead.map_or(Timestamp::ZERO, |lead| lead.propose_after);
        let leader_node = match leads {
            true => self.own_node(),
            false => self.leader_node(),
        };
        self.shared.publish(LeaseState {
            term,
            leader: leads,
            serving,
            lease_end: if serving { self.lease_end_by_heartbeats(now) } else { Duration::ZERO },
            propose_after,
            leader_node,
            leader_peer: Some(PeerId(self.raw.raft.leader_id)).filter(|peer| peer.0 != 0),
        });
        if leads {
            self.publish_supporters();
        }
    }

    fn own_node(&self) -> Option<NodeId> {
        self.node_of(self.peer.0)
    }

    /// Checks whether Raft's role changed; must run before any message that Raft produced since is
    /// sent, so that a lease ends before any peer learns of a newer term.
    pub fn notice_role(&mut self, node: &NodeShared, now: Duration, rng: &mut StdRng) {
        let term = self.term();
        let leads = self.leading();
        if self.lead.as_ref().is_some_and(|lead| !leads || lead.term != term) {
            self.lost(node, now);
        }
        if leads && self.lead.is_none() {
            RaftMetrics::inc(&node.metrics.elections_won);
            tracing::info!(range = %self.range, term, "won an election");
            self.heartbeats.rounds.new_term();
            // A leader that is spared the wait lacks only the answers to its first round. It may
            // apply the hand-over after its election.
            self.raw.ping();
            self.lead = Some(Lead {
                term,
                won_at: now,
                won_with_epochs: self.has_epochs(),
                followers: Followers::default(),
                caught_up: false,
                serving: false,
                surrendered: false,
                propose_after: Timestamp::ZERO,
                transfer: None,
            });
            self.publish(now);
            self.notify_machine(RoleEvent::Elected { term });
        }
        let seen = (term, self.raw.raft.leader_id);
        if seen != self.term_seen {
            // A replica that has just voted leaves the winner time to announce itself.
            if seen.1 != 0 || term != self.term_seen.0 && self.has_epochs() {
                self.election_ticks = draw_election_ticks(rng);
            }
            self.term_seen = seen;
            self.publish(now);
        }
    }

    fn lost(&mut self, node: &NodeShared, now: Duration) {
        let Some(lead) = self.lead.take() else { return };
        RaftMetrics::inc(&node.metrics.terms_lost);
        self.heartbeats.rounds.new_term();
        self.publish(now);
        self.release_followers(lead.term);
        if let Some(Transfer { answer: Some(answer), .. }) = lead.transfer {
            RaftMetrics::inc(&node.metrics.transfers);
            // The caller may have stopped waiting.
            let _ = answer.send(Ok(()));
        }
        if let Some((_, answer)) = self.change.take() {
            let _ = answer.send(Err(super::machine::ChangeError::Unknown));
        }
        let leader = self.leader_node();
        tracing::info!(range = %self.range, term = lead.term, ?leader, "lost the lead");
        self.notify_machine(RoleEvent::Lost { term: lead.term, leader });
    }

    pub fn notify_machine(&mut self, event: RoleEvent) {
        if let Some(machine) = &mut self.machine {
            machine.role_changed(event, &self.state);
        }
    }

    /// Rules L2 and L3: begins to serve once the first entry of the term is applied, no earlier
    /// lease can hold, and a majority has answered in this term.
    pub fn serve_if_due(&mut self, node: &NodeShared, now: Duration) {
        if self.lead.as_ref().is_none_or(|lead| lead.caught_up && lead.serving) {
            return;
        }
        let end = self.lease_end(now);
        let applied_term = self.state.applied_term;
        let Some(lead) = self.lead.as_mut() else { return };
        let term = lead.term;
        if !lead.caught_up && applied_term == term {
            lead.caught_up = true;
            self.notify_machine(RoleEvent::CaughtUp { term });
        }
        let Some(lead) = self.lead.as_mut() else { return };
        if !lead.caught_up || lead.serving || lead.surrendered || end <= now {
            return;
        }
        let clock = &node.deps.clock;
        // A clock too far ahead to be observed does not waive the wait.
        let spared = self
            .handover
            .filter(|(of_term, _)| *of_term + 1 == term)
            .map(|(_, handover)| handover)
            .filter(|handover| clock.observe(handover.clock).is_ok());
        let has_waited = lead.won_with_epochs
            || now >= lead.won_at + LEADER_WAIT
            || Bug::LeaderWithoutWait.is_injected();
        let (max_read_ts, propose_after) = match spared {
            Some(handover) => (handover.max_read_ts, Timestamp::ZERO),
            None if has_waited && Bug::OffsetUnawaited.is_injected() => {
                (clock.physical(), Timestamp::ZERO)
            }
            None if has_waited => {
                let floor = clock.physical().bound_after(clock.max_offset());
                (floor, floor)
            }
            None => return,
        };
        lead.serving = true;
        lead.propose_after = propose_after;
        self.notify_machine(RoleEvent::Serving {
            term,
            max_read_ts,
            propose_after,
            handed_over: spared,
        });
        tracing::info!(range = %self.range, term, spared = spared.is_some(), "serves");
        self.publish(now);
    }

    /// One tick of an awake group.
    pub fn tick(&mut self, node: &NodeShared, now: Duration, rng: &mut StdRng) {
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        if self.leading() {
            if self.has_epochs() {
                self.tick_followers(node, now);
            } else {
                self.tick_heartbeats(node);
            }
            self.tick_lead(node, now);
        } else if self.is_bound() {
            // A late message may have bound it after the rounds had changed.
            if self.is_deserted(node) && self.unbind(node) {
                self.campaign_if_due(node, now, rng);
            } else if self.misses_leader() {
                self.ask_leader(now);
            }
        } else if now < self.loyalty.unbound_until || !self.may_have_promised(node, now) {
            // The timers of a node that starts stand still, or all would be due at the same time.
            self.raw.tick();
            self.campaign_if_due(node, now, rng);
        }
    }

    /// Campaigns if the replica is free, and its election timer has run out.
    pub fn campaign_if_due(&mut self, node: &NodeShared, now: Duration, rng: &mut StdRng) {
        let raft = &self.raw.raft;
        let due = match raft.leader_id {
            0 => self.election_ticks,
            _ if self.has_busy_leader(node) => BUSY_TICKS_MAX,
            _ => self.election_ticks.max(ELECTION_TICKS),
        };
        if raft.promotable()
            && self.held.is_empty()
            && raft.election_elapsed >= due as usize
            && !self.leading()
            && !self.is_bound()
            && !self.may_have_promised(node, now)
            && node.may_lead.load(std::sync::atomic::Ordering::SeqCst)
        {
            self.campaign(node, rng);
        }
    }

    /// Has a follower whose leader is silent campaign as soon as it may. The followers take turns,
    /// so that they do not split the vote.
    pub fn campaign_soon(&mut self) {
        let [mut successors, _] = self.voters();
        successors.retain(|peer| *peer != self.raw.raft.leader_id);
        successors.sort_unstable();
        if let Some(at) = successors.iter().position(|peer| *peer == self.peer.0) {
            // Ids of ranges often share their lowest bits.
            let first = (self.range.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize;
            let turn = (at + first) % successors.len();
            self.election_ticks = ELECTION_TICKS + SUCCESSOR_TICKS * turn as u32;
        }
    }

    /// Starts a pre-election.
    pub fn campaign(&mut self, node: &NodeShared, rng: &mut StdRng) {
        let raft = &self.raw.raft;
        assert!(
            raft.leader_id == 0 || raft.election_elapsed >= ELECTION_TICKS as usize,
            "a replica with a known leader campaigns only ELECTION_TICKS after it last heard of it"
        );
        assert!(!self.is_bound(), "a bound replica neither campaigns nor votes");
        RaftMetrics::inc(&node.metrics.campaigns);
        self.raw.raft.election_elapsed = 0;
        self.election_ticks = draw_election_ticks(rng);
        if let Err(error) = self.raw.campaign() {
            tracing::debug!(range = %self.range, %error, "no campaign");
        }
    }

    fn tick_lead(&mut self, node: &NodeShared, now: Duration) {
        // An outgoing voter may have been elected in the joint state, and is a learner after it.
        let may_lead = node.may_lead.load(std::sync::atomic::Ordering::SeqCst);
        if !(may_lead && self.raw.raft.promotable()) && self.leading() {
            let term = self.term();
            self.raw.raft.become_follower(term, 0);
            return;
        }
        let term = self.term();
        let overdue = self.lead.as_mut().and_then(|lead| lead.transfer.as_mut()).map(|transfer| {
            transfer.ticks += 1;
            transfer.ticks > TRANSFER_TICKS_MAX
        });
        if overdue == Some(true) && self.leading() {
            // The lease was given up for the rest of the term: only a new term serves again.
            let transfer = self.lead.as_mut().and_then(|lead| lead.transfer.take());
            if let Some(answer) = transfer.and_then(|transfer| transfer.answer) {
                let why = String::from("the other replica did not take the lead");
                let _ = answer.send(Err(super::machine::ChangeError::NotNow(why)));
            }
            self.raw.raft.become_follower(term, 0);
            return;
        }
        self.serve_if_due(node, now);
        if self.is_joint() {
            // Rule L8. The next tick tries again.
            let _ = self.propose_change(&ReplicaChange::LeaveJoint);
        }
    }

    /// Everything in the log is committed and applied here.
    pub fn settled(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        let last = log.last_index();
        log.committed == last && log.applied == last && self.state.applied_index == last
    }

    /// Something happened: the group has traffic.
    pub fn touch(&mut self) {
        self.idle_ticks = 0;
    }

    /// The envelope for a message to another replica.
    pub fn envelope(&self, to: u64, message: Vec<u8>) -> Option<(NodeId, pb::RaftMessage)> {
        let node = self.node_of(to)?;
        let descriptor = self.state.descriptor.as_ref();
        let from_node = self.own_node().or_else(|| self.learned.get(&self.peer.0).copied())?;
        let replica = |node: NodeId, peer: u64| pb::Replica {
            node_id: node.0,
            peer_id: peer,
            role: self.role_of(peer) as i32,
        };
        let envelope = pb::RaftMessage {
            range_id: self.range.0,
            epoch: descriptor.and_then(|d| d.epoch),
            to: Some(replica(node, to)),
            from: Some(replica(from_node, self.peer.0)),
            start: descriptor.map(|d| d.start.clone()).unwrap_or_default(),
            end: descriptor.map(|d| d.end.clone()).unwrap_or_default(),
            message: message.into(),
            tombstone: false,
            entry_data: Vec::new(),
            support: 0,
            released_term: 0,
            asks_release: false,
            is_spare: false,
        };
        Some((node, envelope))
    }

    fn role_of(&self, peer: u64) -> pb::ReplicaRole {
        let replicas = self.state.descriptor.iter().flat_map(|d| &d.replicas);
        let known = replicas.into_iter().find(|replica| replica.peer_id == peer);
        known.map_or(pb::ReplicaRole::Voter, |replica| replica.role())
    }

    /// The state as it is stored: applied index, term and configuration are the driver's.
    pub fn encoded_state(&self) -> Vec<u8> {
        self.state.encode_to_vec()
    }

    /// Answers the caller that waits for a change, if any.
    pub fn answer_change(&mut self, index: u64) {
        if self.change.as_ref().is_some_and(|(at, _)| *at == index)
            && let Some((_, answer)) = self.change.take()
        {
            let _ = answer.send(Ok(self.descriptor()));
        }
    }

    /// Drops the remaining waiters: the outcome is unknown.
    pub fn forget_waiters(&mut self) {
        self.change = None;
        if let Some(lead) = &mut self.lead {
            lead.transfer = None;
        }
    }
}

/// Ticks of silence before the next campaign.
pub(crate) fn draw_election_ticks(rng: &mut StdRng) -> u32 {
    rng.random_range(ELECTION_TICKS..=ELECTION_TICKS_MAX)
}

/// raft-rs logs through slog; what matters is logged by the driver.
fn logger() -> slog::Logger {
    slog::Logger::root(slog::Discard, slog::o!())
}

/// Sends an outcome to a waiter, which may be gone.
pub(crate) fn answer<T>(to: oneshot::Sender<T>, outcome: T) {
    let _ = to.send(outcome);
}
