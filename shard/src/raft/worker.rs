//! [`Worker`]: one loop of the driver, without the loop. It owns the groups of some buckets and
//! handles all that are ready in one [`pass`](Worker::pass): leaders' messages leave first, what is
//! committed is applied, one append with one sync persists all groups, then followers' answers
//! leave and what became committed is applied. The runtime decides which thread calls `pass`; tests
//! call it directly.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use protobuf::Message as _;
use quorate_proto::{RangeId, pb};
use raft::eraftpb::{Message, MessageType};
use raft::{Ready, SnapshotStatus};
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use super::appends;
use super::apply::Committed;
use super::before_epochs::quiet::QuietGroups;
use super::config::*;
use super::contacts::Contacts;
use super::encoding::take_entry_data;
use super::group::Group;
use super::handle::{Input, NodeShared};
use super::held::Proposal;
use super::machine::{ProposeError, RoleEvent};
use super::outbox::Outbox;
use super::postponed::SpareAppends;
use super::shared::RaftMetrics;
use super::start::Tombstone;
use crate::log::LogBatch;

/// Rounds of ready groups in one pass; what is left then is done by the next.
const ROUNDS_PER_PASS_MAX: usize = 8;

/// One worker.
///
/// # Invariants
/// * A message that depends on persisted state leaves after the synced append.
/// * Two ticks are never less than `TICK` apart.
pub(crate) struct Worker {
    pub node: Arc<NodeShared>,
    pub number: usize,
    pub groups: BTreeMap<RangeId, Group>,
    pub tombstones: HashMap<RangeId, Tombstone>,
    pub contacts: Contacts,
    pub quiet: QuietGroups,
    /// Quiet groups whose leader is silent, in the reverse order of their turn.
    pub deserted: Vec<RangeId>,
    /// The changes of the rounds, and whether the node may lead, when the groups were last checked.
    pub rounds_seen: (u64, bool),
    /// When the groups went quiet that did so recently.
    pub rested: BTreeMap<RangeId, Duration>,
    pub rng: StdRng,
    pub outbox: Outbox,
    pub spare_appends: SpareAppends,
    pub dirty: BTreeSet<RangeId>,
    /// The groups that are not quiet, and some that were not at the last tick.
    pub awake: BTreeSet<RangeId>,
    /// Groups that have applied their own removal.
    pub doomed: BTreeSet<RangeId>,
    /// No fewer than the bytes of the entries that its groups have deferred.
    pub deferred_bytes: usize,
    pub failed: Option<String>,
    pub next_look: Duration,
    /// The bytes that the node had logged when the groups' tails were last marked.
    pub tails_marked_at: u64,
    pub early_votes: VecDeque<(Duration, pb::RaftMessage)>,
    next_tick: Duration,
    pub ticks: u64,
    stopping: bool,
}

impl Worker {
    pub fn new(node: Arc<NodeShared>, number: usize) -> Self {
        let seed = node.config.seed ^ (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self {
            node,
            number,
            groups: BTreeMap::new(),
            tombstones: HashMap::new(),
            contacts: Contacts::default(),
            quiet: QuietGroups::default(),
            deserted: Vec::new(),
            rounds_seen: (0, true),
            rested: BTreeMap::new(),
            rng: StdRng::seed_from_u64(seed),
            outbox: Outbox::default(),
            spare_appends: SpareAppends::default(),
            dirty: BTreeSet::new(),
            awake: BTreeSet::new(),
            doomed: BTreeSet::new(),
            deferred_bytes: 0,
            failed: None,
            next_look: Duration::ZERO,
            tails_marked_at: 0,
            early_votes: VecDeque::new(),
            next_tick: Duration::ZERO,
            ticks: 0,
            stopping: false,
        }
    }

    pub fn now(&self) -> Duration {
        self.node.deps.clock.monotonic()
    }

    /// Takes the inputs and does everything that is ready. `false`: the worker has stopped and
    /// must not be called again.
    pub fn pass(&mut self, inputs: &mut Vec<Input>) -> bool {
        let now = self.now();
        self.node.watched[self.number].begin_pass(now);
        let goes_on = self.work(inputs, now);
        self.node.watched[self.number].end_pass();
        goes_on
    }

    fn work(&mut self, inputs: &mut Vec<Input>, now: Duration) -> bool {
        for input in inputs.drain(..) {
            self.take(input, now);
        }
        if self.stopping {
            self.apply_all_deferred();
            self.stop(now);
            return false;
        }
        self.follow_rounds(now);
        self.look_after_spare_appends(now);
        self.tick_if_due(now);
        for _ in 0..ROUNDS_PER_PASS_MAX {
            if self.dirty.is_empty() || self.failed.is_some() {
                break;
            }
            self.round();
        }
        self.remove_destroyed();
        self.outbox.flush(&self.node, self.number, now);
        if let Some(why) = &self.failed {
            self.node.deps.factory.fatal(None, why);
            let now = self.now();
            self.stop(now);
            return false;
        }
        true
    }

    /// More to do without a new input.
    pub fn busy(&self) -> bool {
        !self.dirty.is_empty()
    }

    fn take(&mut self, input: Input, now: Duration) {
        match input {
            Input::Tick => self.outbox.timer_fired(),
            Input::Propose(held, last) => {
                held.into_iter().chain(last).for_each(|proposal| self.propose(proposal, now));
            }
            Input::Frame { from, messages, heartbeat } => {
                self.contacts.of(from).heard_at = now;
                messages.into_iter().for_each(|message| self.receive(message, now));
                if let Some(heartbeat) = heartbeat {
                    self.on_heartbeat(from, heartbeat, now);
                }
            }
            Input::SnapshotArrived { message, files } => {
                self.on_message(*message, Some(files), now);
            }
            Input::SnapshotSent { range, peer, ok } => {
                if let Some(group) = self.groups.get_mut(&range) {
                    let status = match ok {
                        true => SnapshotStatus::Finish,
                        false => SnapshotStatus::Failure,
                    };
                    group.raw.report_snapshot(peer.0, status);
                    if let Some(to) = group.node_of(peer.0).filter(|_| ok) {
                        self.contacts.of(to).installs_until = now + INSTALL_TIMEOUT;
                    }
                    self.dirty.insert(range);
                }
            }
            Input::Wanted { range } => self.on_wanted(range, now),
            Input::Unreachable { node } => self.on_unreachable(node, now),
            Input::Transfer { range, to, answer } => self.transfer(range, to, answer, now),
            Input::Change { range, change, answer } => self.change(range, change, answer, now),
            Input::Create { state, answer } => self.create(*state, answer),
            Input::SplitOff { state, handover, campaign } => {
                self.split_off(*state, handover, campaign);
            }
            Input::Pinned { range } => {
                if let Some(group) = self.groups.get_mut(&range) {
                    group.pinned_upto.get_or_insert(group.state.applied_index);
                }
            }
            Input::Remove { range, peer } => self.remove_peer(range, peer, now),
            Input::RemoveMerged { range, awaited_by } => self.remove(range, Some(awaited_by), now),
            Input::RemoveIfEnded { range, newer } => self.remove_if_ended(range, &newer, now),
            Input::Resume { range } => self.resume(range),
            Input::CatchUp { range, index } => {
                self.hurry_spare_appends(range, now);
                self.catch_up(range, index);
            }
            Input::CommitLog { range } => self.commit_log(range, now),
            Input::Status { range, answer } => self.status(range, answer),
            Input::Stop => self.stopping = true,
        }
    }

    fn propose(&mut self, Proposal { range, term, token, data }: Proposal, now: Duration) {
        self.wake(range, now);
        let Some(group) = self.groups.get_mut(&range) else { return };
        group.shared.release(data.len() as u64);
        let serving = group.lead.as_ref().is_some_and(|l| l.term == term && l.serving);
        let outcome = if !group.leading() || group.term() != term {
            Err(ProposeError::NotLeader { leader: group.leader_node() })
        } else if !serving {
            Err(ProposeError::NotYet)
        } else {
            group.raw.propose(Vec::new(), data).map_err(|_| ProposeError::Busy)
        };
        let index = group.last_index();
        group.touch();
        let Some(machine) = &mut group.machine else { return };
        match outcome {
            Ok(()) => {
                RaftMetrics::inc(&self.node.metrics.proposals);
                machine.proposed(token, index, term);
                self.dirty.insert(range);
            }
            Err(why) => {
                RaftMetrics::inc(&self.node.metrics.proposals_rejected);
                machine.rejected(token, why);
            }
        }
    }

    fn tick_if_due(&mut self, now: Duration) {
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK;
        self.ticks += 1;
        self.contacts.note_rounds(&self.node, now);
        let (mut held, mut idle, mut is_due) = (Vec::new(), Vec::new(), false);
        self.awake.retain(|range| self.groups.get(range).is_some_and(|group| !group.is_quiet));
        for range in &self.awake {
            let Some(group) = self.groups.get_mut(range) else { continue };
            if !group.held.is_empty() {
                held.push(*range);
            }
            is_due |= group.deferred.is_due(now);
            if group.shared.takes_part() {
                group.tick(&self.node, now, &mut self.rng);
                group.publish(now);
                if group.has_epochs() {
                    idle.extend(group.may_rest(&self.node, now).then_some(*range));
                } else {
                    let is_absent = |peer| self.contacts.is_absent(peer, &self.node, now);
                    group.announce_if_quiet(is_absent, now);
                }
                self.dirty.insert(*range);
            }
        }
        if is_due {
            self.apply_all_deferred();
        }
        idle.into_iter().for_each(|range| self.rest(range, now));
        self.elect_some(now);
        self.resume_held(held);
        self.tick_pairs(now);
        if self.ticks.is_multiple_of(u64::from(ELECTION_TICKS / 2)) {
            self.publish_active(now);
        }
        self.look_after_logs(now);
    }

    /// One round over the groups that may be ready.
    pub(super) fn round(&mut self) {
        let now = self.now();
        let dirty = std::mem::take(&mut self.dirty);
        let mut readies: Vec<(RangeId, Ready)> = Vec::new();
        let mut committed = Vec::new();
        for range in dirty {
            let Some(group) = self.groups.get_mut(&range) else { continue };
            group.notice_role(&self.node, now, &mut self.rng);
            group.notices.drain(..).for_each(|(to, notice)| self.outbox.push_control(to, notice));
            if !group.raw.has_ready() {
                continue;
            }
            let mut ready = group.raw.ready();
            let messages = ready.take_messages();
            let entries = ready.take_committed_entries();
            readies.push((range, ready));
            if !entries.is_empty() {
                committed.push(Committed { range, entries });
            }
            self.send(range, messages, now);
        }
        if readies.is_empty() {
            return;
        }
        RaftMetrics::inc(&self.node.metrics.passes);
        RaftMetrics::add(&self.node.metrics.ready_groups, readies.len() as u64);
        // A leader's own append runs beside those of its followers (Raft thesis, 10.2.1).
        self.outbox.flush(&self.node, self.number, now);
        self.apply_or_defer(committed, now);
        self.persist_and_advance(readies, now);
    }

    fn persist_and_advance(&mut self, mut readies: Vec<(RangeId, Ready)>, now: Duration) {
        if self.failed.is_some() {
            return;
        }
        if let Err(why) = self.persist(&mut readies) {
            self.failed = Some(why);
            return;
        }
        let mut committed = Vec::new();
        let ranges: Vec<RangeId> = readies.iter().map(|(range, _)| *range).collect();
        for (range, mut ready) in readies {
            let messages = ready.take_persisted_messages();
            self.send(range, messages, now);
            let Some(group) = self.groups.get_mut(&range) else { continue };
            let mut light = group.raw.advance_append(ready);
            group.advance_applied();
            let messages = light.take_messages();
            let entries = light.take_committed_entries();
            if !entries.is_empty() {
                committed.push(Committed { range, entries });
            }
            self.send(range, messages, now);
        }
        self.outbox.flush(&self.node, self.number, now);
        self.apply_or_defer(committed, now);
        let now = self.now();
        for range in ranges {
            if let Some(group) = self.groups.get_mut(&range) {
                group.advance_applied();
                group.serve_if_due(&self.node, now);
                group.publish(now);
                group.go_on_with_transfer();
                if group.raw.has_ready() {
                    self.dirty.insert(range);
                }
            }
        }
    }

    /// One append for all ready groups, synced if any of them needs it.
    fn persist(&mut self, readies: &mut [(RangeId, Ready)]) -> Result<(), String> {
        let mut batch = LogBatch::new();
        let mut sync = false;
        let mut appended = Vec::new();
        let mut all_bytes = 0;
        for (range, ready) in readies.iter_mut() {
            if !ready.snapshot().is_empty() {
                let snapshot = ready.snapshot().clone();
                self.install_snapshot(*range, snapshot)?;
            }
            // A new commit index alone is not written: it is found again (rule S3).
            if !ready.must_sync() {
                continue;
            }
            let entries = ready.take_entries();
            if let Some(hard_state) = ready.hs() {
                batch.hard_state(*range, hard_state.clone());
                sync = true;
            }
            if !entries.is_empty() {
                RaftMetrics::add(&self.node.metrics.log_entries, entries.len() as u64);
                let bytes = entries.iter().map(|entry| entry.data.len() as u64).sum();
                RaftMetrics::add(&self.node.metrics.log_bytes, bytes);
                all_bytes += bytes;
                batch.append(*range, entries.clone());
                appended.push((*range, entries));
                sync = true;
            }
        }
        if sync {
            RaftMetrics::inc(&self.node.metrics.log_syncs);
            let incarnations = self.node.deps.incarnations.as_deref();
            let number =
                incarnations.map(|incarnations| incarnations.number(&mut batch, self.number));
            let began = self.now();
            let watched = &self.node.watched[self.number];
            watched.begin_sync(began, all_bytes);
            self.node.deps.log.append(&mut batch).map_err(|e| e.to_string())?;
            watched.end_sync(self.now());
            let took = self.now().saturating_sub(began);
            RaftMetrics::add(&self.node.metrics.log_sync_us, took.as_micros() as u64);
            RaftMetrics::add(&self.node.metrics.log_syncs_slow, u64::from(took >= SLOW_SYNC));
            if let (Some(incarnations), Some(number)) = (incarnations, number) {
                incarnations.synced(number);
            }
        }
        for (range, entries) in appended {
            if let Some(group) = self.groups.get_mut(&range) {
                group.raw.mut_store().appended(entries);
            }
        }
        Ok(())
    }

    /// Puts Raft's messages into this pass's frames.
    pub fn send(&mut self, range: RangeId, messages: Vec<Message>, now: Duration) {
        if messages.is_empty() {
            return;
        }
        let mut snapshots = Vec::new();
        let Some(group) = self.groups.get_mut(&range) else { return };
        let mut round = None;
        for mut message in appends::join(messages) {
            match message.get_msg_type() {
                // Rule L4: a follower's proposals would run in a term they were not chosen for.
                MessageType::MsgPropose | MessageType::MsgTransferLeader => continue,
                MessageType::MsgAppend if group.withholds_from(message.to, &self.node) => {
                    RaftMetrics::inc(&self.node.metrics.appends_withheld);
                    group.offer_empty_snapshot(message.to, &*self.node.deps.engine, now);
                    continue;
                }
                MessageType::MsgAppend if group.large_appends.is_repeated(&message, now) => {
                    continue;
                }
                MessageType::MsgSnapshot => {
                    snapshots.push(message);
                    continue;
                }
                MessageType::MsgHeartbeat => group.number_heartbeat(&mut message, &mut round, now),
                _ => {}
            }
            let support = group.support_in(&mut message);
            let entry_data = take_entry_data(&mut message);
            let Ok(bytes) = message.write_to_bytes() else { continue };
            let Some((node, envelope)) = group.envelope(message.to, bytes) else { continue };
            let envelope = pb::RaftMessage { entry_data, support, ..envelope };
            match message.get_msg_type() {
                MessageType::MsgAppend if group.is_spare(message.to) => {
                    let envelope = pb::RaftMessage { is_spare: true, ..envelope };
                    self.outbox.push_for_later(node, envelope);
                }
                MessageType::MsgAppendResponse
                    if !message.reject && self.spare_appends.unhurried.contains(&range) =>
                {
                    self.outbox.push_for_later(node, envelope);
                }
                MessageType::MsgAppend
                | MessageType::MsgAppendResponse
                | MessageType::MsgTimeoutNow => self.outbox.push(node, envelope),
                _ => self.outbox.push_control(node, envelope),
            }
        }
        if round.is_some() {
            self.become_quiet_leader(range, now);
        }
        for message in snapshots {
            self.start_snapshot(range, message);
        }
    }

    fn stop(&mut self, now: Duration) {
        for group in self.groups.values_mut() {
            if let Some(lead) = group.lead.take() {
                group.publish(now);
                group.notify_machine(RoleEvent::Lost { term: lead.term, leader: None });
            }
            group.forget_waiters();
        }
        self.node.groups.write().retain(|range, _| !self.groups.contains_key(range));
        self.groups.clear();
    }
}
