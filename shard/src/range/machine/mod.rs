//! [`Machine`]: the state machine of one replica, driven by the node's workers.
//!
//! `apply` is deterministic: it depends on the entry, the range's state and rows alone. It puts
//! changes into the batch of the pass; waiters are answered in `committed_visible`, when readers
//! can see them (rule P1). Only a commit of many rows is answered before that (P16).
//!
//! # Invariants
//! * A command changes nothing unless its term is the entry's and its version the range's (L4).
//! * `touched` holds every user key that the first `listed` entries of the unwritten batch may have
//!   changed. An entry that looks up a key of the batch is applied only after that was written.
//! * `refusals` holds every refusal and stored row lock of the range, also the unwritten ones (P5).

mod commands;
mod ingesting;
mod kind;
mod read_set;
mod stored;
mod trust;

use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use commands::{Change, command_of};
use ingesting::Unflushed;
use kind::is_of_transaction;
use prost::Message as _;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{RangeId, Timestamp, TxnId, pb};
use quorate_txn::apply::Mutation;
use quorate_txn::before_epochs::ADVISORY_LOCK_LIFETIME;
use quorate_txn::injected_bugs::{Bug, is_audited};
use quorate_txn::leader::{LeaderState, Ticket};
use read_set::reads_untouched;
use stored::{read_locks, read_refusals};
use trust::Trust;

use super::before_epochs::grace_to_pb;
use super::metrics::RangeMetrics;
use super::replica::{Core, Ranges, Replica, Waiter, span_of, version_of};
use super::{errors, merge};
use crate::engine::Batch;
use crate::raft::{
    Effect, GroupShared, LogEntry, MachineFactory, ProposeError, RangeMachine, RoleEvent, TakeOver,
};

/// The batch is written before a look-up that follows an entry with more changes than these.
const TOUCHED_MAX: usize = 256;
/// A commit with so many changes is answered before they are written.
const EARLY_ANSWER_CHANGES_MIN: usize = 16;

/// Makes the machines of a node. Weak: the ranges hold the driver, and the driver this.
pub struct Factory(pub Weak<Ranges>);

impl Factory {
    fn ranges(&self) -> Arc<Ranges> {
        self.0.upgrade().expect("a node stops its workers before it drops its ranges")
    }
}

impl MachineFactory for Factory {
    fn create(&self, shared: Arc<GroupShared>, state: &pb::RangeState) -> Box<dyn RangeMachine> {
        let replica = Replica::new(self.ranges(), shared, state);
        let mut machine = Machine {
            replica: replica.clone(),
            refusals: HashSet::new(),
            touched: BTreeSet::new(),
            listed: 0,
            all_touched: false,
            unflushed: Unflushed::unknown(),
            decoded: None,
            trust: Trust::after(state.applied_index),
            done: Vec::new(),
            row_locks: None,
            broken: None,
        };
        machine.count_refusals(state);
        self.ranges().add(&replica);
        self.ranges().events.routes_changed();
        Box::new(machine)
    }

    fn fatal(&self, range: Option<RangeId>, why: &str) {
        if let Some(ranges) = self.0.upgrade() {
            ranges.events.failed(range, why);
        }
    }
}

/// An applied entry whose batch is not visible yet.
struct Done {
    index: u64,
    term: u64,
    mutations: Vec<Mutation>,
    answer: Answer,
    /// The keys that the commit holds, if it has been answered early.
    ticket: Option<Ticket>,
    /// What else the leader's memory must follow.
    change: Option<Change>,
    /// Routes are to be reported.
    news: bool,
}

/// See the module.
pub struct Machine {
    replica: Arc<Replica>,
    refusals: HashSet<(Bytes, TxnId)>,
    touched: BTreeSet<Bytes>,
    listed: usize,
    /// The command of the next entry, if it was decoded before its turn.
    decoded: Option<(u64, pb::Command)>,
    trust: Trust,
    /// The unwritten batch has changed keys that `touched` does not list.
    all_touched: bool,
    unflushed: Unflushed,
    done: Vec<Done>,
    /// What the leader of this term has handed over, for its row locks.
    row_locks: Option<(u64, pb::LeaseHandoverCommand)>,
    /// The rows could not be read outside `apply`: reported at the next entry.
    broken: Option<String>,
}

impl Machine {
    fn node(&self) -> &Arc<Ranges> {
        &self.replica.node
    }

    /// Rule P5: reads the refusals of the range into memory.
    fn count_refusals(&mut self, state: &pb::RangeState) {
        if Bug::RefusalsUncounted.is_injected() {
            return;
        }
        let span = span_of(&state.descriptor.clone().unwrap_or_default());
        let snapshot = self.replica.node.engine.snapshot();
        match read_refusals(&*snapshot, &span) {
            Ok(refusals) => self.refusals = refusals,
            Err(why) => self.broken = Some(why),
        }
        drop(snapshot);
        self.publish_refusals();
    }

    /// Whether a command may look up something that the unwritten batch has changed.
    fn looks_into_batch(&mut self, command: &Command) -> bool {
        if (self.trust.holds_for(command) || self.trust.knows_all(command)) && !is_audited() {
            return false;
        }
        for done in &self.done[self.listed..] {
            self.all_touched |= done.mutations.len() > TOUCHED_MAX;
            let keys = done.mutations.iter().take(TOUCHED_MAX).filter_map(Mutation::key);
            self.touched.extend(keys.cloned());
        }
        self.listed = self.done.len();
        self.all_touched || !reads_untouched(command, &self.touched)
    }

    fn publish_refusals(&self) {
        self.replica.refusals.store(self.refusals.len(), Ordering::Release);
    }

    fn finish(&mut self, core: &mut Core, done: Done) -> Option<(Waiter, Answer)> {
        let waiter = claim(core, done.index, done.term);
        let ticket = waiter.as_ref().and_then(|waiter| waiter.ticket).or(done.ticket);
        let now = self.node().clock.monotonic();
        if let Some(leader) = core.leader.as_mut() {
            let woken = leader.applied(ticket, &done.mutations, now);
            core.parked.wake(&woken);
            let marked = matches!(done.change, Some(Change::Split(_) | Change::Frozen));
            match done.change {
                Some(Change::Split(Some(key))) => {
                    let locks = (leader.split_off(&key), leader.grace_left(now));
                    if !Bug::LocksLeftBehind.is_injected() {
                        self.node().split_locks.put(key, locks, now);
                    }
                    RangeMetrics::inc(&self.node().metrics.splits);
                }
                Some(Change::Merged(taken)) => {
                    leader.take_over(taken.locks, taken.read_upto, taken.clock);
                    if !Bug::LocksLeftBehind.is_injected() {
                        leader.rows.take_over(&taken.row_locks, now);
                    }
                    if !taken.grace.is_zero() {
                        leader.begin_grace(taken.grace, now);
                        self.node().grace_began.notify_one();
                    }
                }
                Some(Change::Split(None) | Change::Frozen) | None => {}
            }
            if marked {
                core.splitting = None;
                core.parked.wake_all();
            }
        }
        waiter.map(|waiter| (waiter, done.answer))
    }

    /// Answers every waiter whose entry is in the log with an unknown outcome.
    fn give_up_waiters(&self, core: &mut Core, why: &str) {
        for (_, (_, token)) in std::mem::take(&mut core.by_index) {
            if let Some(waiter) = core.waiters.remove(&token) {
                RangeMetrics::inc(&self.node().metrics.unknown);
                // The caller may have stopped waiting.
                let _ = waiter.answer.send(Answer::Error(errors::unknown(why)));
            }
        }
    }

    fn rebuild(&mut self, term: u64, state: &pb::RangeState) {
        let span = span_of(&state.descriptor.clone().unwrap_or_default());
        let node = self.replica.node.clone();
        let snapshot = node.engine.snapshot();
        match read_locks(&*snapshot, &span) {
            Ok((locks, part_bytes)) => {
                let mut leader = LeaderState::new(term, node.clock.monotonic());
                if !Bug::LocksNotRebuilt.is_injected() {
                    leader.rebuild(locks);
                }
                let has_parts = leader.has_parts();
                self.replica.core.lock().leader = Some(leader);
                if has_parts {
                    node.charges.inherit(self.replica.range, part_bytes, state.bytes);
                }
            }
            Err(why) => {
                node.events.failed(Some(self.replica.range), &why);
                self.broken = Some(why);
            }
        }
    }
}

/// Takes the waiter of an entry, if the entry is the one that it proposed.
fn claim(core: &mut Core, index: u64, term: u64) -> Option<Waiter> {
    let (proposed_in, token) = core.by_index.remove(&index)?;
    let waiter = core.waiters.remove(&token)?;
    if proposed_in == term {
        return Some(waiter);
    }
    let error = errors::unavailable("another leader's entry took the place of the command");
    // The caller may have stopped waiting.
    let _ = waiter.answer.send(Answer::Error(error));
    None
}

impl RangeMachine for Machine {
    fn apply(
        &mut self,
        entry: LogEntry<'_>,
        state: &mut pb::RangeState,
        batch: &mut Batch,
    ) -> Vec<Effect> {
        match self.run(entry, state, batch) {
            Err(why) => vec![Effect::Fatal(why)],
            Ok(work) => {
                self.done.push(Done {
                    index: entry.index,
                    term: entry.term,
                    mutations: work.mutations,
                    answer: work.answer,
                    ticket: None,
                    change: work.change,
                    news: work.news,
                });
                work.effect.into_iter().collect()
            }
        }
    }

    fn needs_written(&mut self, entry: LogEntry<'_>) -> bool {
        // What does not decode stops the node in `apply`.
        let Ok(command) = command_of(entry) else { return true };
        let waits = match command.checksum {
            Some(_) => !Bug::SummedUnwritten.is_injected(),
            None => command.body.as_ref().is_none_or(|body| self.looks_into_batch(body)),
        };
        self.decoded = Some((entry.index, command));
        waits
    }

    fn may_wait(&self, entry: LogEntry<'_>) -> bool {
        is_of_transaction(entry.data)
    }

    fn takes_over(&mut self, entry: LogEntry<'_>, state: &pb::RangeState) -> Option<TakeOver> {
        state.taking.as_ref()?;
        // What does not decode stops the node in `apply`.
        let command = command_of(entry).ok()?;
        let descriptor = state.descriptor.clone().unwrap_or_default();
        let Some(Command::Merge(merge)) = &command.body else { return None };
        if self.refuses(&command, entry.term, &descriptor).is_some() {
            return None;
        }
        let right = merge::apply::takes_over(merge, state)?;
        Some(TakeOver { range: RangeId(right.range_id), span: span_of(&right) })
    }

    fn before_write(&mut self) {
        let is_worth_it = |done: &&mut Done| {
            matches!(done.answer, Answer::Commit(_))
                && done.mutations.len() >= EARLY_ANSWER_CHANGES_MIN
        };
        for done in self.done.iter_mut().filter(is_worth_it) {
            let mut core = self.replica.core.lock();
            let Some(waiter) = claim(&mut core, done.index, done.term) else { continue };
            done.ticket = waiter.ticket;
            if let Some((leader, ticket)) = core.leader.as_mut().zip(waiter.ticket) {
                let woken = leader.answered(ticket, self.replica.node.clock.monotonic());
                core.parked.wake(&woken);
            }
            drop(core);
            // The caller may have stopped waiting.
            let _ = waiter.answer.send(done.answer.clone());
        }
    }

    fn committed_visible(&mut self, _applied: u64, state: &pb::RangeState) {
        self.touched.clear();
        (self.listed, self.all_touched) = (0, false);
        self.publish_refusals();
        let done = std::mem::take(&mut self.done);
        let mut news = false;
        let mut answers = Vec::with_capacity(done.len());
        let replica = self.replica.clone();
        {
            let mut core = replica.core.lock();
            replica.adopt(&mut core, state);
            for done in done {
                news |= done.news;
                answers.extend(self.finish(&mut core, done));
            }
            if news {
                replica.node.describe(replica.range, state.descriptor.clone());
            }
        }
        replica.rows_are_back();
        for (waiter, answer) in answers {
            // The caller may have stopped waiting.
            let _ = waiter.answer.send(answer);
        }
        replica.changed.notify_waiters();
        if news {
            replica.node.events.routes_changed();
        }
    }

    fn proposed(&mut self, token: u64, index: u64, term: u64) {
        let mut core = self.replica.core.lock();
        if core.waiters.contains_key(&token) {
            core.by_index.insert(index, (term, token));
        }
    }

    fn rejected(&mut self, token: u64, why: ProposeError) {
        let mut core = self.replica.core.lock();
        let Some(waiter) = core.waiters.remove(&token) else { return };
        if let (Some(leader), Some(ticket)) = (core.leader.as_mut(), waiter.ticket) {
            leader.release(ticket);
        }
        if waiter.split {
            core.splitting = None;
        }
        drop(core);
        let error = errors::not_proposed(self.replica.range, why);
        // The caller may have stopped waiting.
        let _ = waiter.answer.send(Answer::Error(error));
        self.replica.changed.notify_waiters();
    }

    fn role_changed(&mut self, event: RoleEvent, state: &pb::RangeState) {
        match event {
            RoleEvent::Elected { term } => {
                let began = self.node().clock.monotonic();
                let mut core = self.replica.core.lock();
                core.forget_leader();
                core.leader = Some(LeaderState::new(term, began));
            }
            RoleEvent::CaughtUp { term } => self.rebuild(term, state),
            RoleEvent::Serving { term, max_read_ts, handed_over, .. } => {
                // The hand-over does not cover all reads of merged ranges.
                let max_read_ts = max_read_ts.max(Timestamp(state.read_upto));
                let clock = handed_over.map(|handover| handover.clock);
                let now = self.node().clock.monotonic();
                let row_locks = self.row_locks.take().filter(|(of_term, _)| of_term + 1 == term);
                if let Some(leader) = self.replica.core.lock().leader.as_mut() {
                    let follows_split = row_locks.is_none() && clock.is_some();
                    let grace = match row_locks {
                        Some((_, handed)) => {
                            leader.rows.take_over(&handed.row_locks, now);
                            Duration::from_millis(handed.grace_ms.into())
                        }
                        None if clock.is_none() => ADVISORY_LOCK_LIFETIME,
                        None => Duration::ZERO,
                    };
                    let start = state
                        .descriptor
                        .as_ref()
                        .map(|descriptor| &descriptor.start[..])
                        .unwrap_or_default();
                    let (split_off, grace_of_left) = self.node().split_locks.take(start, now);
                    // After another leader's term, those locks may have been released or lost.
                    if follows_split {
                        leader.rows.take_over(&split_off, now);
                    }
                    self.replica.begin_grace(leader, state, grace.max(grace_of_left));
                    leader.ready(max_read_ts, clock);
                }
                self.node().events.routes_changed();
            }
            RoleEvent::Surrendered { .. } => {
                if let Some(leader) = self.replica.core.lock().leader.as_mut() {
                    leader.give_up();
                }
            }
            RoleEvent::Lost { .. } => {
                let mut core = self.replica.core.lock();
                core.forget_leader();
                core.splitting = None;
                self.give_up_waiters(&mut core, "the leader lost its term before it was applied");
            }
        }
        self.replica.changed.notify_waiters();
    }

    fn replicas_changed(&mut self, state: &pb::RangeState) {
        let replica = &self.replica;
        replica.adopt(&mut replica.core.lock(), state);
        replica.node.describe(replica.range, state.descriptor.clone());
        replica.changed.notify_waiters();
        replica.node.events.routes_changed();
    }

    fn rows_leave(&mut self) {
        self.replica.rows_leave();
    }

    fn snapshot_installed(&mut self, state: &pb::RangeState) {
        self.done.clear();
        self.touched.clear();
        (self.listed, self.all_touched) = (0, false);
        self.trust = Trust::after(state.applied_index);
        self.count_refusals(state);
        let replica = self.replica.clone();
        replica.note_foreign_rows(state);
        {
            let mut core = replica.core.lock();
            replica.adopt(&mut core, state);
            core.forget_leader();
            self.give_up_waiters(&mut core, "a snapshot took the place of the log");
        }
        replica.rows_are_back();
        replica.node.describe(replica.range, state.descriptor.clone());
        replica.changed.notify_waiters();
    }

    fn hand_over(&mut self, term: u64, state: &pb::RangeState) -> Vec<u8> {
        let mut core = self.replica.core.lock();
        let max_read_ts = core.leader.as_mut().map(LeaderState::give_up).unwrap_or_default();
        // A commit that is not in the log by now will be refused, and needs its locks.
        let tokens = core.by_index.values().filter(|(of_term, _)| *of_term == term);
        let logged = tokens.filter_map(|(_, token)| core.waiters.get(token)?.ticket);
        let now = self.node().clock.monotonic();
        let row_locks = core.leader.as_ref().map(|l| l.hand_over_row_locks(logged, now));
        let handover = pb::LeaseHandoverCommand {
            max_read_ts: max_read_ts.0,
            clock: self.node().clock.now().0,
            row_locks: row_locks.unwrap_or_default(),
            grace_ms: core.leader.as_ref().map_or(0, |leader| grace_to_pb(leader.grace_left(now))),
        };
        pb::Command {
            term,
            epoch_version: state.descriptor.as_ref().map_or(0, version_of),
            body: Some(Command::LeaseHandover(handover)),
            ..pb::Command::default()
        }
        .encode_to_vec()
    }

    fn destroyed(&mut self) {
        let replica = self.replica.clone();
        {
            let mut core = replica.core.lock();
            core.forget_leader();
            self.give_up_waiters(&mut core, "the replica was removed");
        }
        replica.node.remove(&replica);
        replica.changed.notify_waiters();
    }
}
