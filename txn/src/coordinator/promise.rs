//! Prepares a transaction for its client (rules P17 and P18): a step machine like
//! [`super::Coordinator`] that stops before the verdict.
//!
//! 1. The lock at the anchor takes the transaction's name, and creates an open record.
//! 2. The writes get pushable locks, and the row locks are stored.
//! 3. What was read is validated.
//! 4. The promise turns the record into a prepared one.
//!
//! # Invariants
//! * Before a promise is sent, any failure is a definite abort: a recovery aborts an open record.
//! * After that, only the anchor's answer to a verdict of abort tells the outcome.
//! * No lock is resolved before the anchor has answered with that verdict (P4).

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_proto::pb::prepare_response::Outcome as Locked;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::range_request::Body as Request;
use quorate_proto::pb::range_response::Body as Reply;
use quorate_proto::{Timestamp, TxnId, pb};

use super::{AbortReason, Outcome, may_wait};
use crate::before_epochs::heartbeats;
use crate::config::{
    ABORT_RETRY_GRACE, FINISH_DEADLINE, LARGE_COMMIT_DEADLINE, PART_BYTES_MAX, PART_KEYS_MAX,
    SETTLE_PAUSE_MAX,
};
use crate::state::{TxnMeta, Verdict};
use crate::step::{Action, CallId, Calls, Group, Input, TimerId, repeat_after};

/// The requests of one transaction that are in flight at a time.
const REQUESTS_AT_ONCE: usize = 16;

/// What is to be prepared; never changes (P12).
#[derive(Debug, Clone)]
pub struct PromisePlan {
    /// The transaction. Its anchor is the key of its name, which no write has.
    pub txn: TxnMeta,
    /// Each key once, in ascending order.
    pub writes: Vec<pb::Write>,
    /// The rows that stay locked, in ascending order.
    pub row_locks: Vec<pb::StoredRowLock>,
    /// What was read and must not have changed (P9).
    pub checks: Vec<pb::ReadCheck>,
    /// What the record keeps for the gateways.
    pub description: Bytes,
    /// The owner of the transaction's row locks in memory, if it may have any.
    pub lock_owner: Option<TxnId>,
    /// The writer, for diagnostics.
    pub who: Option<pb::LockOwner>,
}

#[derive(Debug)]
enum Work {
    Open,
    Write(Vec<pb::Write>),
    StoreRowLocks(Vec<pb::StoredRowLock>),
    Check(Vec<pb::ReadCheck>),
    Promise,
    Abort,
    Resolve(Vec<Bytes>),
}

#[derive(Debug)]
struct Call {
    work: Work,
    /// The error that has named a lock in the way, while that is cleared.
    blocked_by: Option<pb::RangeError>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Opening,
    Locking,
    Checking,
    Promising,
    /// The anchor is asked to abort.
    Aborting,
    Resolving,
    Done,
}

/// The machine. See the module for its invariants.
#[derive(Debug)]
pub struct PromiseCoordinator {
    plan: PromisePlan,
    /// The keys of the anchor, the writes and the row locks, ascending.
    keys: Vec<Bytes>,
    phase: Phase,
    calls: Calls<Call>,
    least_commit_ts: Timestamp,
    has_promised: bool,
    /// Why the transaction is aborted, unless it turns out to be prepared.
    failure: Option<AbortReason>,
    is_answered: bool,
    /// The time of the current step, and its actions.
    now: Duration,
    actions: Vec<Action>,
}

/// Cuts items into those of single requests.
fn batches<T>(items: Vec<T>, bytes_of: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut all = Vec::<Vec<T>>::new();
    let mut bytes = 0;
    for item in items {
        let size = bytes_of(&item);
        match all.last_mut() {
            Some(batch) if batch.len() < PART_KEYS_MAX && bytes < PART_BYTES_MAX => {
                bytes += size;
                batch.push(item);
            }
            _ => {
                bytes = size;
                all.push(vec![item]);
            }
        }
    }
    all
}

impl Work {
    /// The share of the work that lies in one range.
    fn within(&self, group: Group) -> Option<Self> {
        let keys = BTreeSet::from_iter(&group.keys);
        Some(match self {
            Self::Write(writes) => Self::Write(
                writes.iter().filter(|write| keys.contains(&write.key)).cloned().collect(),
            ),
            Self::StoreRowLocks(locks) => Self::StoreRowLocks(
                locks.iter().filter(|lock| keys.contains(&lock.key)).cloned().collect(),
            ),
            Self::Check(_) => Self::Check(group.checks),
            Self::Resolve(_) => Self::Resolve(group.keys),
            Self::Open | Self::Promise | Self::Abort => return None,
        })
    }
}

impl PromiseCoordinator {
    /// A machine for this plan.
    pub fn new(plan: PromisePlan) -> Self {
        let written = plan.writes.iter().map(|write| &write.key);
        let locked = plan.row_locks.iter().map(|lock| &lock.key);
        let keys = BTreeSet::from_iter(written.chain(locked).chain([&plan.txn.anchor]));
        Self {
            keys: keys.into_iter().cloned().collect(),
            plan,
            phase: Phase::Opening,
            calls: Calls::default(),
            least_commit_ts: Timestamp::ZERO,
            has_promised: false,
            failure: None,
            is_answered: false,
            now: Duration::ZERO,
            actions: Vec::new(),
        }
    }

    /// The transaction.
    pub fn txn(&self) -> &TxnMeta {
        &self.plan.txn
    }

    /// Takes an input at monotonic time `now` and returns the next actions.
    pub fn step(&mut self, now: Duration, input: Input) -> Vec<Action> {
        self.now = now;
        match input {
            _ if self.phase == Phase::Done => return Vec::new(),
            Input::Start => {
                self.actions.extend(heartbeats::timer(&self.plan.txn, now));
                self.set_timer(TimerId::Deadline, LARGE_COMMIT_DEADLINE);
                self.queue(Work::Open);
            }
            Input::Routed(call, groups) => self.routed(call, groups),
            Input::Reply(call, Reply::Error(error)) => self.refused(call, error),
            Input::Reply(call, reply) => self.replied(call, reply),
            Input::Failed { call } => self.actions.extend(self.calls.pause(call, now)),
            Input::Cleared(call, verdict) => self.cleared(call, verdict),
            Input::Timer(TimerId::Retry(call)) => self.attempt(call),
            Input::Timer(TimerId::Heartbeat) if self.failure.is_none() => {
                heartbeats::send(&self.plan.txn, self.calls.id(), now, &mut self.actions);
            }
            Input::Timer(TimerId::Deadline) if self.failure.is_none() => {
                self.fail(AbortReason::Deadline);
            }
            Input::Timer(TimerId::GiveUp) => self.give_up(),
            Input::Timer(TimerId::Deadline | TimerId::Heartbeat) | Input::Gateway(_) => {}
        }
        while self.calls.is_empty() && self.phase != Phase::Done {
            self.begin_next_phase();
        }
        while let Some(call) = self.calls.turn(REQUESTS_AT_ONCE) {
            let call = self.calls.add(call);
            self.attempt(call);
        }
        std::mem::take(&mut self.actions)
    }

    fn set_timer(&mut self, timer: TimerId, after: Duration) {
        self.actions.push(Action::SetTimer { timer, at: self.now + after });
    }

    fn queue(&mut self, work: Work) {
        self.calls.wait(Call { work, blocked_by: None });
    }

    fn queue_all<T>(&mut self, all: Vec<Vec<T>>, work: fn(Vec<T>) -> Work) {
        all.into_iter().for_each(|batch| self.queue(work(batch)));
    }

    /// All requests of a phase have succeeded.
    fn begin_next_phase(&mut self) {
        self.phase = match self.phase {
            Phase::Opening => {
                let writes = std::mem::take(&mut self.plan.writes);
                let locks = std::mem::take(&mut self.plan.row_locks);
                self.queue_all(batches(writes, |of| of.key.len() + of.value.len()), Work::Write);
                self.queue_all(batches(locks, |of| of.key.len()), Work::StoreRowLocks);
                Phase::Locking
            }
            Phase::Locking => {
                let checks = std::mem::take(&mut self.plan.checks);
                self.queue_all(batches(checks, |of| of.start.len() + of.end.len()), Work::Check);
                Phase::Checking
            }
            Phase::Checking => {
                self.has_promised = true;
                self.queue(Work::Promise);
                Phase::Promising
            }
            Phase::Promising => return self.end(Outcome::Prepared),
            Phase::Aborting => {
                self.has_promised = false;
                self.queue_all(batches(self.keys.clone(), Bytes::len), Work::Resolve);
                Phase::Resolving
            }
            Phase::Resolving | Phase::Done => return self.end(self.failed_outcome()),
        };
    }

    fn attempt(&mut self, call: CallId) {
        let Some(Call { work, .. }) = self.calls.get(call) else { return };
        let (keys, checks) = match work {
            Work::Open | Work::Promise | Work::Abort => return self.send(call),
            Work::Write(writes) => (writes.iter().map(|of| of.key.clone()).collect(), Vec::new()),
            Work::StoreRowLocks(locks) => {
                (locks.iter().map(|of| of.key.clone()).collect(), Vec::new())
            }
            Work::Check(checks) => (Vec::new(), checks.clone()),
            Work::Resolve(keys) => (keys.clone(), Vec::new()),
        };
        self.actions.push(Action::Route { call, keys, checks });
    }

    fn routed(&mut self, call: CallId, groups: Vec<Group>) {
        match groups.len() {
            0 => self.actions.extend(self.calls.pause(call, self.now)),
            1 => self.send(call),
            _ => {
                let Some(Call { work, .. }) = self.calls.remove(call) else { return };
                let shares = groups.into_iter().filter_map(|group| work.within(group));
                shares.for_each(|share| self.queue(share));
            }
        }
    }

    fn prepare(&self, writes: Vec<pb::Write>, record: pb::RecordKind) -> Request {
        Request::Prepare(pb::PrepareRequest {
            txn: Some(self.plan.txn.to_pb()),
            writes,
            record: record.into(),
            lock_owner: self.plan.lock_owner.map(TxnId::to_bytes).unwrap_or_default(),
            who: self.plan.who.clone(),
            is_pushable: true,
            ..Default::default()
        })
    }

    fn send(&mut self, call: CallId) {
        let Some(Call { work, .. }) = self.calls.get(call) else { return };
        let TxnMeta { id, anchor, .. } = &self.plan.txn;
        let txn = Some(self.plan.txn.to_pb());
        let verdict = Some(Verdict::Aborted.to_pb());
        let (key, body) = match work {
            Work::Open => {
                // The delete of a key that never has a row leaves nothing behind.
                let name = pb::Write {
                    key: anchor.clone(),
                    delete: true,
                    must_be_absent: true,
                    ..Default::default()
                };
                (anchor, self.prepare(vec![name], pb::RecordKind::Preparing))
            }
            Work::Write(writes) => {
                (&writes[0].key, self.prepare(writes.clone(), pb::RecordKind::NoRecord))
            }
            Work::StoreRowLocks(locks) => {
                let request = pb::StoreRowLocksRequest { txn, locks: locks.clone() };
                (&locks[0].key, Request::StoreRowLocks(request))
            }
            Work::Check(checks) => {
                let request = pb::CheckRequest {
                    txn_id: id.to_bytes(),
                    upto: self.least_commit_ts.0,
                    checks: checks.clone(),
                    pushed: Vec::new(),
                    purpose: pb::CheckPurpose::Promise.into(),
                };
                (&checks[0].start, Request::Check(request))
            }
            Work::Promise => {
                let request = pb::PromiseRequest {
                    txn,
                    keys: self.keys.clone(),
                    least_commit_ts: self.least_commit_ts.0,
                    description: self.plan.description.clone(),
                    admit_until: 0,
                };
                (anchor, Request::Promise(request))
            }
            Work::Abort => {
                (anchor, Request::Verdict(pb::VerdictRequest { txn, verdict, resolve: Vec::new() }))
            }
            Work::Resolve(keys) => {
                let request = pb::ResolveRequest {
                    txn_id: id.to_bytes(),
                    keys: keys.clone(),
                    verdict,
                    ingests: false,
                };
                (&keys[0], Request::Resolve(request))
            }
        };
        self.actions.push(Action::Send { call, key: key.clone(), body });
    }

    fn replied(&mut self, call: CallId, reply: Reply) {
        let Some(Call { work, .. }) = self.calls.get(call) else { return };
        match (work, reply) {
            (Work::Open | Work::Write(_), Reply::Prepare(answer)) => match answer.outcome {
                Some(Locked::MinCommitTs(ts)) => {
                    self.least_commit_ts = self.least_commit_ts.max(Timestamp(ts));
                }
                // Nothing but an abort can have decided.
                _ => return self.fail(AbortReason::Recovered),
            },
            (Work::Abort, Reply::Verdict(answer)) => {
                if answer.verdict.as_ref().map(Verdict::from_pb) != Some(Verdict::Aborted) {
                    return self.end(Outcome::Prepared);
                }
            }
            (Work::StoreRowLocks(_), Reply::StoreRowLocks(_))
            | (Work::Check(_), Reply::Check(_))
            | (Work::Promise, Reply::Promise(_))
            | (Work::Resolve(_), Reply::Resolve(_)) => {}
            // A reply of another kind counts as no reply.
            _ => return self.actions.extend(self.calls.pause(call, self.now)),
        }
        self.calls.remove(call);
    }

    fn refused(&mut self, call: CallId, error: pb::RangeError) {
        let Some(open) = self.calls.get_mut(call) else { return };
        match (&open.work, &error.kind) {
            _ if repeat_after(&error).is_some() => {
                self.actions.extend(self.calls.pause(call, self.now));
            }
            (work @ (Work::Open | Work::Write(_) | Work::Check(_)), Some(Kind::Locked(lock))) => {
                // Without a lock of its own, the transaction is part of no cycle.
                let wait = match work {
                    Work::Write(_) => may_wait(&self.plan.txn, lock),
                    other => matches!(other, Work::Open),
                };
                self.actions.push(Action::Clear { call, lock: lock.clone(), wait });
                open.blocked_by = Some(error);
            }
            // The floor has passed the record, so no promise can follow. Sweeps do the rest.
            (Work::Abort | Work::Resolve(_), _) => self.end(self.failed_outcome()),
            (_, Some(Kind::Refused(_))) => self.fail(AbortReason::Recovered),
            _ => self.fail(AbortReason::Error(Box::new(error))),
        }
    }

    fn cleared(&mut self, call: CallId, verdict: Option<Verdict>) {
        let Some(error) = self.calls.get_mut(call).and_then(|open| open.blocked_by.take()) else {
            return;
        };
        match verdict {
            Some(_) => self.attempt(call),
            None => self.fail(AbortReason::Error(Box::new(error))),
        }
    }

    fn fail(&mut self, reason: AbortReason) {
        self.calls.clear();
        self.failure = Some(reason);
        self.phase = Phase::Aborting;
        self.set_timer(TimerId::GiveUp, ABORT_RETRY_GRACE);
        self.queue(Work::Abort);
    }

    fn failed_outcome(&self) -> Outcome {
        match &self.failure {
            Some(reason) if !self.has_promised => Outcome::Aborted(reason.clone()),
            _ => Outcome::Unknown,
        }
    }

    /// Answers the client before the locks are gone, and later leaves them to the sweeps. The
    /// anchor is asked for as long as a promise may still be admitted (P6).
    fn give_up(&mut self) {
        if self.is_answered && !self.has_promised {
            return self.end(Outcome::Unknown);
        }
        self.answer(self.failed_outcome());
        self.calls.pause_max = SETTLE_PAUSE_MAX;
        self.set_timer(TimerId::GiveUp, FINISH_DEADLINE);
    }

    fn answer(&mut self, outcome: Outcome) {
        if !std::mem::replace(&mut self.is_answered, true) {
            self.actions.push(Action::Answer(outcome));
        }
    }

    fn end(&mut self, outcome: Outcome) {
        self.answer(outcome);
        self.calls.clear();
        self.phase = Phase::Done;
        self.actions.push(Action::Done);
    }
}
