//! Commits a transaction in parts (rules B2 and B4): a step machine like [`super::Coordinator`],
//! which gets its writes from the gateway one part at a time.
//!
//! 1. The first part creates an *open* record. The others follow, a few at a time.
//!    The referenced rows are then looked up (B5).
//! 2. The seal ends the pushes of readers, and the commit timestamp is chosen above them.
//! 3. The gateway's catalog pin and clock are checked, and then the reads up to that timestamp.
//! 4. The rows of the reserved spans are ingested at that timestamp (I6).
//! 5. The verdict is replicated, and the parts are resolved.
//!
//! # Invariants
//! * Only the verdict of step 5 commits: a recovery aborts a preparing record (P9). Any earlier
//!   failure is therefore a definite abort (P8).
//! * The gateway keeps its hold until that verdict can no longer be admitted.
//! * A part is cut at the bounds of ranges, and never joined again.

mod calls;
mod checking;
mod plan;
mod preparing;
mod reserved;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_proto::{Timestamp, pb};

use self::calls::{Call, Work};
use self::checking::Checks;
pub use self::plan::PartsPlan;
use self::plan::Piece;
use self::preparing::Load;
use self::reserved::Reserved;
use super::{AbortReason, Outcome};
use crate::config::{FILES_AT_ONCE, LARGE_COMMIT_DEADLINE, PARTS_AT_ONCE, SETTLE_PAUSE_MAX};
use crate::injected_bugs::Bug;
use crate::keys::{SystemClass, system_prefix};
use crate::state::{TxnMeta, Verdict};
use crate::step::{Action, Calls, GatewayResult, GatewayTask, Input, TimerId};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Phase {
    Preparing,
    /// All parts have their locks. The referenced rows are looked up at this timestamp.
    Prechecking(Timestamp),
    /// A lapsed pin is renewed while readers can still push.
    Pinning,
    Sealing,
    /// The pin is checked again, now that the timestamp is chosen.
    Sealed(Timestamp),
    Checking(Timestamp),
    /// All checks have passed.
    Ingesting(Timestamp),
    /// The verdict of commit may have arrived.
    Committing,
    /// No verdict of commit was sent.
    Aborting,
    /// The client has received "unknown". The anchor is asked until it has a verdict, or has
    /// dropped the record.
    Settling,
    Resolving(Verdict),
    Done,
}

/// The machine. See the module for its invariants.
#[derive(Debug)]
pub struct PartsCoordinator {
    plan: PartsPlan,
    phase: Phase,
    calls: Calls<Call>,
    load: Load,
    /// The first key of every part that was sent: the keys at which locks may stand.
    first_keys: BTreeSet<Bytes>,
    reserved: Reserved,
    /// Whether a reservation was sent, and whether the transaction has lost one.
    has_reserved: bool,
    falls_back: bool,
    /// The least timestamp at which all parts may be committed.
    least_commit_ts: Timestamp,
    checks: Checks,
    /// The answer for the client, who gets it when the parts are gone and cannot be in its way.
    outcome: Option<Outcome>,
    /// The time of the current step, and its actions.
    now: Duration,
    actions: Vec<Action>,
}

impl PartsCoordinator {
    /// A machine for this plan.
    pub fn new(plan: PartsPlan) -> Self {
        Self {
            load: Load::new(plan.txn.anchor.clone()),
            plan,
            phase: Phase::Preparing,
            calls: Calls::default(),
            first_keys: BTreeSet::new(),
            reserved: Reserved::default(),
            has_reserved: false,
            falls_back: false,
            least_commit_ts: Timestamp::ZERO,
            checks: Checks::default(),
            outcome: None,
            now: Duration::ZERO,
            actions: Vec::new(),
        }
    }

    /// The transaction.
    pub fn txn(&self) -> &TxnMeta {
        &self.plan.txn
    }

    /// Whether the transaction tries to reserve spans.
    pub fn reserves(&self) -> bool {
        self.plan.reserved_bytes_min.is_some()
    }

    /// Whether the transaction was aborted because of its reservations. The gateway then keeps its
    /// hold, and commits the same writes without any, under a new id (P12).
    pub fn falls_back(&self) -> bool {
        self.falls_back
    }

    /// When the oldest unanswered request was first sent. A wait for a lock does not count. The
    /// commit has no overall deadline, so [`TimerId::Deadline`] means that this request has failed.
    pub fn waiting_since(&self) -> Option<Duration> {
        let sent = self.calls.works().filter(|(_, call)| call.blocked_by.is_none());
        sent.map(|(_, call)| call.since).min()
    }

    /// Takes an input at monotonic time `now` and returns the next actions.
    pub fn step(&mut self, now: Duration, input: Input) -> Vec<Action> {
        let waited_since = self.waiting_since();
        self.now = now;
        match input {
            _ if self.phase == Phase::Done => return Vec::new(),
            Input::Start => self.plan_heartbeat(),
            Input::Gateway(result) => self.gateway_answered(result),
            Input::Routed(call, groups) => self.routed(call, groups),
            Input::Reply(call, body) => self.replied(call, body),
            Input::Failed { call } => self.pause(call),
            Input::Cleared(call, verdict) => self.cleared(call, verdict),
            Input::Timer(TimerId::Retry(call)) => self.attempt(call),
            Input::Timer(TimerId::Heartbeat) => self.heartbeat(),
            Input::Timer(TimerId::Deadline) if waited_since.is_some() => {
                self.fail(AbortReason::Deadline);
            }
            Input::Timer(TimerId::Deadline | TimerId::GiveUp) => {}
        }
        let phase = self.phase;
        match phase {
            Phase::Preparing => self.go_on_preparing(),
            Phase::Prechecking(_) if self.go_on_checking() => self.pin(),
            Phase::Checking(commit_ts) if self.go_on_checking() => {
                self.phase = Phase::Ingesting(commit_ts);
                self.go_on_ingesting(commit_ts);
            }
            Phase::Ingesting(commit_ts) => self.go_on_ingesting(commit_ts),
            _ => {}
        }
        while let Some(call) = self.calls.turn(PARTS_AT_ONCE) {
            self.begin(call.work);
        }
        if let Some(since) = self.waiting_since().filter(|since| Some(*since) != waited_since) {
            self.set_timer(TimerId::Deadline, since + LARGE_COMMIT_DEADLINE);
        }
        std::mem::take(&mut self.actions)
    }

    fn set_timer(&mut self, timer: TimerId, at: Duration) {
        self.actions.push(Action::SetTimer { timer, at });
    }

    fn ask(&mut self, task: GatewayTask) {
        self.actions.push(Action::Gateway(task));
    }

    fn release_hold(&mut self) {
        if !self.falls_back {
            self.ask(GatewayTask::ReleaseHold);
        }
    }

    fn is_undecided(&self) -> bool {
        !matches!(self.phase, Phase::Aborting | Phase::Settling | Phase::Resolving(_) | Phase::Done)
    }

    fn gateway_answered(&mut self, result: GatewayResult) {
        match (result, self.phase) {
            (GatewayResult::Part(writes), Phase::Preparing) => self.got_part(Piece::of(writes)),
            (GatewayResult::Span { bounds, bytes }, Phase::Preparing) => {
                self.got_part(Piece { writes: bounds, reserves: true, unread_bytes: Some(bytes) });
            }
            (GatewayResult::Writes(call, writes), Phase::Preparing) => {
                self.got_writes(call, writes)
            }
            (GatewayResult::NoMoreParts { checks, has_parents }, Phase::Preparing) => {
                self.checks = Checks::new(checks, has_parents);
                self.load.end();
            }
            (GatewayResult::Time(now), Phase::Preparing) => {
                (self.phase, self.least_commit_ts) = (Phase::Prechecking(now), now);
            }
            (GatewayResult::Parents(checks), Phase::Prechecking(upto) | Phase::Checking(upto)) => {
                self.got_parents(checks, upto);
            }
            (GatewayResult::Pinned, Phase::Pinning) => {
                self.phase = Phase::Sealing;
                self.begin(Work::Seal);
            }
            (GatewayResult::Time(commit_ts), Phase::Sealing) => {
                self.phase = Phase::Sealed(commit_ts);
                // A barrier that ends without this gateway ends after this check, so its readers
                // meet a sealed record. A renewal would wait for a sealed part in the catalog.
                let catalog = system_prefix(SystemClass::Catalog);
                let may_renew = !self.first_keys.iter().any(|key| key.starts_with(&catalog));
                self.ask(GatewayTask::CheckPin { may_renew });
            }
            (GatewayResult::Pinned, Phase::Sealed(commit_ts)) => self.begin_checking(commit_ts),
            (GatewayResult::File(rows), Phase::Ingesting(commit_ts)) => {
                self.reserved.is_awaited = false;
                self.begin(Work::Ingest(rows, commit_ts));
            }
            (GatewayResult::Failed, _) if self.is_undecided() => {
                // Another attempt would fail in the same way.
                self.has_reserved = false;
                self.fail(AbortReason::Recovered);
            }
            _ => {}
        }
    }

    fn pin(&mut self) {
        self.phase = Phase::Pinning;
        self.ask(GatewayTask::CheckPin { may_renew: true });
    }

    fn sealed(&mut self, max_read_ts: Timestamp) {
        let pushed_to =
            if Bug::PushesForgotten.is_injected() { Timestamp::ZERO } else { max_read_ts };
        self.ask(GatewayTask::ReadClock { above: pushed_to.max(self.least_commit_ts) });
    }

    /// Sends the files a few at a time, and then the verdict (rule I6).
    fn go_on_ingesting(&mut self, commit_ts: Timestamp) {
        let in_flight = self.calls.works().count();
        if self.reserved.is_awaited || in_flight >= FILES_AT_ONCE {
            return;
        }
        if let Some(span) = self.reserved.take_first() {
            self.reserved.is_awaited = true;
            self.ask(GatewayTask::PackFile(span));
        } else if self.calls.is_empty() {
            self.phase = Phase::Committing;
            self.begin(Work::Verdict(Verdict::Committed(commit_ts)));
        }
    }

    /// A request was refused for good, or was not answered in time.
    fn fail(&mut self, reason: AbortReason) {
        self.calls.clear();
        let is_unreachable = reason == AbortReason::Deadline;
        match self.phase {
            Phase::Preparing
            | Phase::Prechecking(_)
            | Phase::Pinning
            | Phase::Sealing
            | Phase::Sealed(_)
            | Phase::Checking(_)
            | Phase::Ingesting(_) => {
                self.phase = Phase::Aborting;
                self.falls_back = self.has_reserved && reason == AbortReason::Recovered;
                self.outcome = Some(Outcome::Aborted(reason));
                self.release_hold();
                if is_unreachable {
                    self.answer();
                }
            }
            Phase::Committing => {
                self.phase = Phase::Settling;
                self.calls.pause_max = SETTLE_PAUSE_MAX;
                self.actions.push(Action::Answer(Outcome::Unknown));
            }
            Phase::Settling if is_unreachable => {}
            Phase::Aborting if !is_unreachable => return self.decided(Verdict::Aborted),
            // What is left is for the sweeps of the ranges.
            Phase::Aborting | Phase::Settling | Phase::Resolving(_) | Phase::Done => {
                return self.end();
            }
        }
        self.begin(Work::Verdict(Verdict::Aborted));
    }

    /// The verdict that stands at the anchor is known.
    fn decided(&mut self, verdict: Verdict) {
        if self.phase == Phase::Committing {
            self.falls_back = self.has_reserved && verdict == Verdict::Aborted;
            self.outcome = Some(match verdict {
                Verdict::Committed(commit_ts) => Outcome::Committed(commit_ts),
                Verdict::Aborted => Outcome::Aborted(AbortReason::Recovered),
            });
        }
        self.phase = Phase::Resolving(verdict);
        self.release_hold();
        let together = self.plan.parts_per_file.filter(|_| verdict != Verdict::Aborted);
        let keys = Vec::from_iter(std::mem::take(&mut self.first_keys));
        for keys in keys.chunks(together.unwrap_or(1)) {
            self.queue(Work::Resolve(keys.to_vec(), verdict));
        }
        self.end_if_resolved(verdict);
    }

    fn end_if_resolved(&mut self, verdict: Verdict) {
        if !self.calls.is_empty() {
            return;
        }
        if verdict != Verdict::Aborted {
            let TxnMeta { id, anchor, .. } = &self.plan.txn;
            let record = pb::DropRecordRequest { txn_id: id.to_bytes(), anchor: anchor.clone() };
            self.actions.push(Action::DropLater(record));
        }
        self.end();
    }

    fn answer(&mut self) {
        self.actions.extend(self.outcome.take().map(Action::Answer));
    }

    fn end(&mut self) {
        self.answer();
        self.phase = Phase::Done;
        self.actions.push(Action::Done);
    }
}
