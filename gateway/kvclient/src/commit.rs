//! Commits and recoveries: the driver of `quorate-txn`'s step machines.
//!
//! The machines decide; this module executes their [`Action`]s and reports the results as
//! [`Input`]s. The caller drives a machine until it has an outcome. The remaining steps (the
//! verdict and the resolving of locks) continue in a background task, because no client waits for
//! them.
//!
//! # Invariants
//! * Actions are executed in order, and the requests of one step to one node share a call.
//! * A started commit is driven to its end even if the client disconnects; a node that shuts down
//!   waits for it (`Gateway::end_sessions`).
//! * A commit keeps its hold until no copy of the commit can be admitted any more (rule P6).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt};
use quorate_proto::epochs::Registered;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::{Timestamp, TxnId, pb};
use quorate_txn::config::{ATTEMPT_TIMEOUT, WHOLE_BYTES_MAX};
use quorate_txn::coordinator::{AbortReason, Coordinator, Outcome, Plan};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::recovery::{AbandonedTxn, Recovery};
use quorate_txn::state::{TxnMeta, Verdict};
use quorate_txn::step::{Action, CallId, GatewayResult, GatewayTask, Group, Input, TimerId};
use quorate_types::error::{SqlError, SqlState};

use super::costs::{Counters, add_micros};
use super::intent::{Hold, Intent, short_anchor, since_first_read};
use super::ranges::covers;
use super::sender::{Failure, Outgoing};
use super::{KvClient, errors};
use crate::config::{DECIDING_GRACE, DECIDING_POLL_INTERVAL, READ_TIMEOUT};
use crate::runtime;

/// The most transactions of dead coordinators that are recovered concurrently.
const CLEAN_UPS_MAX: usize = 16;

/// Counters of commits.
#[derive(Debug, Default)]
pub struct CommitMetrics {
    /// Transactions reported as committed.
    pub committed: AtomicU64,
    /// Committed transactions that took several commands.
    pub in_ranges: AtomicU64,
    /// Transactions reported as aborted.
    pub aborted: AtomicU64,
    /// Transactions reported with an unknown outcome.
    pub unknown: AtomicU64,
    /// Commits that waited for the physical clock (rule T4).
    pub clock_waits: AtomicU64,
    /// Consensus rounds that clients waited for: rounds of proposing requests before the answer.
    pub consensus_rounds: AtomicU64,
    /// Autocommit statements retried after `40001`.
    pub repeated: AtomicU64,
    /// Retries of blocks after `40001`.
    pub replayed: AtomicU64,
    /// Transactions of other coordinators that this gateway recovered.
    pub recoveries: AtomicU64,
}

/// How a transaction was committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Committed {
    /// Nothing was written.
    Nothing,
    /// A single command at one range committed everything.
    InOneRange,
    /// The commit took several commands.
    InRanges,
}

/// A step machine of `quorate-txn`.
pub(crate) trait Machine: Send + 'static {
    /// Whether the requests of one step to one node share a call.
    const SHARES_CALLS: bool = true;

    fn step(&mut self, now: Duration, input: Input) -> Vec<Action>;

    /// The transaction that it coordinates, if any.
    fn txn(&self) -> Option<&TxnMeta> {
        None
    }

    /// Since when it waits for an answer, if that is not since its start.
    fn waiting_since(&self) -> Option<Duration> {
        None
    }

    /// Begins a task of the gateway, and returns its result if it has one.
    fn serve(&self, _task: GatewayTask) -> Option<BoxFuture<'static, GatewayResult>> {
        None
    }
}

impl Machine for Coordinator {
    fn step(&mut self, now: Duration, input: Input) -> Vec<Action> {
        Coordinator::step(self, now, input)
    }

    fn txn(&self) -> Option<&TxnMeta> {
        Some(Coordinator::txn(self))
    }
}

impl Machine for Recovery {
    fn step(&mut self, now: Duration, input: Input) -> Vec<Action> {
        Recovery::step(self, now, input)
    }
}

/// The point at which driving a machine stopped.
pub(crate) enum Reached {
    Answer(Outcome),
    Recovered(Option<Verdict>),
    Done,
}

/// A machine with its pending calls and timers.
pub(crate) struct Driver<M> {
    kv: Arc<KvClient>,
    machine: M,
    pending: FuturesUnordered<BoxFuture<'static, Vec<Input>>>,
    timers: BTreeMap<TimerId, Duration>,
    todo: Vec<Action>,
    /// The rounds of requests that the caller has waited for.
    calls: u64,
    /// The ranges contacted, each counted once per round.
    ranges: u64,
    /// The rounds with requests that must be replicated.
    rounds: u64,
    /// How often the node's clock had been off when the transaction began.
    times_off: Option<u64>,
    /// The time at which the driver started.
    began: Duration,
    /// Inquiries find the coordinator running, until it gives up (rule P11).
    registered: Option<Registered>,
}

impl<M: Machine> Driver<M> {
    pub fn new(kv: Arc<KvClient>, mut machine: M) -> Self {
        let began = kv.clock().monotonic();
        let registered = machine.txn().map(|txn| kv.epochs().register(txn.id.0));
        let todo = machine.step(began, Input::Start);
        let pending = FuturesUnordered::new();
        let timers = BTreeMap::new();
        let calls = 0;
        let ranges = 0;
        let rounds = 0;
        let times_off = None;
        Self {
            kv,
            machine,
            pending,
            timers,
            todo,
            calls,
            ranges,
            rounds,
            times_off,
            began,
            registered,
        }
    }

    /// Makes the requests fail if the node's clock was off more often than this (rule T3).
    pub fn since(self, times_off: u64) -> Self {
        Self { times_off: Some(times_off), ..self }
    }

    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// Drives the machine until it has a result to report.
    pub async fn run(&mut self) -> Reached {
        loop {
            if let Some(reached) = self.carry_out() {
                return reached;
            }
            let inputs = self.next_inputs().await;
            for input in inputs {
                let now = self.kv.clock().monotonic();
                self.todo.extend(self.machine.step(now, input));
            }
        }
    }

    /// Executes pending actions, up to the first one that reports a result.
    fn carry_out(&mut self) -> Option<Reached> {
        let mut sends = Vec::new();
        let mut reached = None;
        let mut actions = std::mem::take(&mut self.todo).into_iter();
        for action in actions.by_ref() {
            match action {
                Action::Send { call, key, body } if M::SHARES_CALLS => {
                    sends.push((call, Outgoing { key, body }))
                }
                Action::Send { call, key, body } => self.send(vec![(call, Outgoing { key, body })]),
                Action::Gateway(task) => {
                    if let Some(result) = self.machine.serve(task) {
                        self.pending.push(Box::pin(async { vec![Input::Gateway(result.await)] }));
                    }
                }
                Action::SetTimer { timer, at } => {
                    self.timers.insert(timer, at);
                }
                Action::Route { call, keys, checks } => {
                    let kv = self.kv.clone();
                    self.pending.push(Box::pin(async move {
                        vec![Input::Routed(call, kv.groups(keys, checks).await.unwrap_or_default())]
                    }));
                }
                Action::Clear { call, lock, wait } => {
                    let kv = self.kv.clone();
                    self.pending.push(Box::pin(async move {
                        vec![Input::Cleared(call, kv.clear_for_commit(&lock, wait).await)]
                    }));
                }
                Action::DropLater(record) => self.kv.drop_later(record),
                Action::Answer(outcome) => {
                    self.registered.take_if(|_| !matches!(outcome, Outcome::Committed(_)));
                    reached = Some(Reached::Answer(outcome));
                }
                Action::Recovered(verdict) => reached = Some(Reached::Recovered(verdict)),
                Action::Done => reached = Some(Reached::Done),
            }
            if reached.is_some() {
                break;
            }
        }
        self.todo = actions.collect();
        self.send(sends);
        reached
    }

    /// Sends the requests of one step, in one call per node. Each node's answer is handled
    /// separately.
    fn send(&mut self, sends: Vec<(CallId, Outgoing)>) {
        let sends = self.refuse_if_outlived(sends);
        if sends.is_empty() {
            return;
        }
        let asked = sends.iter().filter(|(call, _)| *call != CallId::NOBODYS).count();
        self.calls += u64::from(asked > 0);
        self.ranges += asked as u64;
        self.rounds += u64::from(sends.iter().any(|(_, request)| replicates(&request.body)));
        let sends = self.attach_hints(sends);
        let kv = self.kv.clone();
        let began = self.machine.waiting_since().unwrap_or(self.began);
        let (calls, requests): (Vec<CallId>, Vec<Outgoing>) = sends.into_iter().unzip();
        self.pending.push(Box::pin(async move {
            let mut inputs = Vec::with_capacity(calls.len());
            let answers = kv.sender().round(requests, ATTEMPT_TIMEOUT).await;
            let waited = kv.clock().monotonic().saturating_sub(began);
            let failed = answers.iter().any(Result::is_err);
            let is_hopeless = failed && kv.sender().health.missing_majority(waited).is_some();
            for (call, answer) in calls.into_iter().zip(answers) {
                inputs.push(match answer {
                    Ok(body) => Input::Reply(call, body),
                    Err(Failure::Range(error)) => {
                        Input::Reply(call, pb::range_response::Body::Error(error))
                    }
                    Err(Failure::Lost { .. }) => Input::Failed { call },
                });
            }
            if is_hopeless {
                // Answer the client early; the rest continues in the background.
                inputs.push(Input::Timer(TimerId::Deadline));
            }
            inputs
        }));
    }

    /// Rule P10: hints for nodes that are called anyway join those calls. The others are sent
    /// separately without waiting, and only if the route is cached.
    fn attach_hints(&mut self, sends: Vec<(CallId, Outgoing)>) -> Vec<(CallId, Outgoing)> {
        if sends.iter().all(|(call, _)| *call != CallId::NOBODYS) {
            return sends;
        }
        let node_of = |request: &Outgoing| self.kv.sender().known_leader(&request.key);
        let (mut hints, sends): (Vec<_>, Vec<_>) =
            sends.into_iter().partition(|(call, _)| *call == CallId::NOBODYS);
        let may_have_expired = |txn: &TxnMeta| {
            !self.kv.epochs().is_valid(txn.epoch) || self.kv.clock().last() >= txn.overdue_at()
        };
        if self.machine.txn().filter(|txn| !txn.epoch.is_none()).is_some_and(may_have_expired) {
            hints.clear();
        }
        let called: Vec<_> = sends.iter().map(|(_, request)| node_of(request)).collect();
        let mut together = Vec::new();
        let mut alone = Vec::new();
        for (call, hint) in hints {
            match node_of(&hint) {
                Some(node) if called.contains(&Some(node)) => together.push((call, hint)),
                Some(_) => alone.push(hint),
                None => {}
            }
        }
        if !alone.is_empty() {
            let kv = self.kv.clone();
            self.pending.push(Box::pin(async move {
                // Hints are best effort.
                let _ = kv.sender().round(alone, ATTEMPT_TIMEOUT).await;
                Vec::new()
            }));
        }
        // Hints go before the requests that need a round of consensus.
        together.extend(sends);
        together
    }

    /// Requests are no longer sent whose epoch is over (rule E8), or whose timestamp is from a
    /// period when the node's clock was off (rule T3). The coordinator gets a refusal and
    /// determines the outcome of the earlier requests (rule P8).
    fn refuse_if_outlived(
        &mut self,
        mut sends: Vec<(CallId, Outgoing)>,
    ) -> Vec<(CallId, Outgoing)> {
        use pb::range_request::Body;
        let was_off = self.times_off.is_some_and(|begun| self.kv.clock().times_off() != begun);
        let mut refused = Vec::new();
        sends.retain_mut(|(call, Outgoing { body, .. })| {
            let error = match body {
                Body::Prepare(_) | Body::Commit(_) | Body::Check(_) if was_off => {
                    let kind = Kind::ClockSkew(pb::ClockSkew::default());
                    Some(pb::RangeError::new(kind, "this node's clock was off meanwhile"))
                }
                _ => crate::deadlines::refusal(
                    &**self.kv.sender().connector(),
                    self.kv.clock(),
                    body,
                ),
            };
            let Some(error) = error else { return true };
            refused.push(Input::Reply(*call, pb::range_response::Body::Error(error)));
            false
        });
        if !refused.is_empty() {
            self.pending.push(Box::pin(async move { refused }));
        }
        sends
    }

    async fn next_inputs(&mut self) -> Vec<Input> {
        let due = self.timers.iter().map(|(timer, at)| (*at, *timer)).min();
        let now = self.kv.clock().monotonic();
        let Some((at, timer)) = due else {
            return self.pending.next().await.unwrap_or_default();
        };
        // A local range answers without waiting, which must not hold up a heartbeat that is due.
        if self.timers.get(&TimerId::Heartbeat).is_some_and(|at| *at <= now) {
            self.timers.remove(&TimerId::Heartbeat);
            return vec![Input::Timer(TimerId::Heartbeat)];
        }
        let answered = async {
            match self.pending.next().await {
                Some(inputs) => inputs,
                None => std::future::pending().await,
            }
        };
        match runtime::within(at.saturating_sub(now), answered).await {
            Some(inputs) => inputs,
            None => {
                self.timers.remove(&timer);
                vec![Input::Timer(timer)]
            }
        }
    }

    /// Continues the remaining steps in a background task. Usually there are none, and a task would
    /// only wake another thread.
    fn leave(self) {
        if !self.has_ended() {
            let left_over = self.kv.left_over.clone();
            runtime::spawn_in_trace(left_over.track_future(self.finish()));
        }
    }

    fn has_ended(&self) -> bool {
        matches!(self.todo.first(), Some(Action::Done))
    }

    /// Drives the remaining steps. Returns whether the transaction turned out to be alive.
    pub async fn finish(mut self) -> bool {
        let mut is_alive = false;
        loop {
            match self.run().await {
                Reached::Done => return is_alive,
                Reached::Recovered(None) => is_alive = true,
                Reached::Recovered(Some(_)) | Reached::Answer(_) => {}
            }
        }
    }
}

/// A running commit. If dropped, it continues in the background without a waiting client.
struct Begun {
    driver: Option<Driver<Coordinator>>,
    hold: Option<Hold>,
}

impl Drop for Begun {
    fn drop(&mut self) {
        let hold = self.hold.take();
        if let Some(driver) = self.driver.take().filter(|driver| !driver.has_ended()) {
            let left_over = driver.kv.left_over.clone();
            runtime::spawn_if_running(left_over.track_future(async move {
                driver.finish().await;
                drop(hold);
            }));
        }
    }
}

/// Whether a range answers this only after a round of consensus.
fn replicates(body: &pb::range_request::Body) -> bool {
    use pb::range_request::Body;
    matches!(
        body,
        Body::Prepare(_)
            | Body::Commit(_)
            | Body::Seal(_)
            | Body::StoreRowLocks(_)
            | Body::Promise(_)
            | Body::Verdict(_)
            | Body::Close(_)
            | Body::Resolve(_)
            | Body::DropRecord(_)
    )
}

impl KvClient {
    /// Commits, and returns when the outcome may be reported to the client.
    ///
    /// # Errors
    /// `40001`, `23505`, `53100`, … when nothing was committed; `40003` when that is not known.
    pub fn commit(
        self: Arc<Self>,
        intent: Intent,
    ) -> impl Future<Output = Result<Committed, SqlError>> {
        self.commit_with_timestamp(intent).map_ok(|(how, _)| how)
    }

    /// Like [`Self::commit`], and also returns the timestamp of the commit.
    ///
    /// # Errors
    /// As for [`Self::commit`].
    pub async fn commit_with_timestamp(
        self: Arc<Self>,
        mut intent: Intent,
    ) -> Result<(Committed, Timestamp), SqlError> {
        let _waited_for = self.commits_waited_for.token();
        let epoch = match intent.epoch {
            Some(epoch) => epoch,
            None => self.valid_epoch().await?,
        };
        intent.checks.extend(crate::claims::check(|| self.clock().now()));
        // The anchor of a ticket is as long as the bound of its range, and every lock stores it.
        let of_ticket = intent.receipt.as_ref().map_or(0, |receipt| receipt.txn.anchor.len());
        if self.large.is_large(&intent) || of_ticket * intent.writes.len() > WHOLE_BYTES_MAX {
            if intent.receipt.is_some() {
                let message = "a large transaction has to commit in its own session";
                return Err(SqlError::new(SqlState::QUERY_CANCELED, message));
            }
            let counters = intent.counters.clone();
            let outcome = Box::pin(self.commit_in_parts(intent, epoch)).await?;
            let commit_ts = self.report(outcome, &counters).await?;
            self.commits.in_ranges.fetch_add(1, Ordering::Relaxed);
            return Ok((Committed::InRanges, commit_ts));
        }
        let Intent { id, anchor, mut writes, mut checks, start, lock_owner, who, .. } = intent;
        since_first_read(&mut writes, &mut checks);
        let anchor = short_anchor(anchor, &writes);
        let counters = intent.counters;
        let hold = intent.hold;
        let rows = super::written::rows_in(&writes);
        if let Some(at) = writes.iter().position(|w| w.key == anchor) {
            writes.swap(0, at);
        }
        let commit_start = start.unwrap_or_else(|| self.clock().now());
        let mut txn = TxnMeta { id, anchor, commit_start, epoch };
        if let Some(receipt) = intent.receipt.filter(|_| !Bug::TicketIgnored.is_injected()) {
            // The ticket's start precedes the intent's, so every fence still applies (rule P6).
            writes.insert(0, receipt.write());
            txn = TxnMeta { epoch, ..receipt.txn };
        }
        let machine =
            Coordinator::new(Plan { txn, writes, checks, lock_owner, who: who.map(Box::new) });
        let driver = Driver::new(self.clone(), machine).since(intent.times_off);
        let mut begun = Begun { driver: Some(driver), hold };
        let driver = begun.driver.as_mut().expect("it was just begun");
        let outcome = match driver.run().await {
            Reached::Answer(outcome) => outcome,
            // A coordinator reports an outcome before it is done; without one, the outcome is
            // unknown.
            Reached::Recovered(_) | Reached::Done => Outcome::Unknown,
        };
        self.commits.consensus_rounds.fetch_add(driver.rounds, Ordering::Relaxed);
        counters.consensus_rounds.fetch_add(driver.rounds, Ordering::Relaxed);
        counters.rpc_rounds.fetch_add(driver.calls, Ordering::Relaxed);
        counters.ranges.fetch_add(driver.ranges, Ordering::Relaxed);
        let one_range = driver.machine.in_one_range();
        if outcome != Outcome::Unknown {
            // The verdict is final, and any later copy of the commit runs into it.
            begun.hold = None;
        }
        drop(begun);
        let commit_ts = self.report(outcome, &counters).await?;
        self.written.add(rows);
        self.commits.in_ranges.fetch_add(u64::from(!one_range), Ordering::Relaxed);
        Ok((if one_range { Committed::InOneRange } else { Committed::InRanges }, commit_ts))
    }

    /// Converts an outcome for the client. Returns the commit's timestamp once it has passed.
    async fn report(&self, outcome: Outcome, counters: &Counters) -> Result<Timestamp, SqlError> {
        match outcome {
            Outcome::Committed(ts) => {
                self.commits.committed.fetch_add(1, Ordering::Relaxed);
                add_micros(&counters.clock_wait_us, self.commit_wait(ts).await);
                Ok(ts)
            }
            Outcome::Aborted(reason) => {
                self.commits.aborted.fetch_add(1, Ordering::Relaxed);
                Err(self.aborted(&reason))
            }
            Outcome::Prepared => Err(SqlError::internal("a commit has only prepared")),
            Outcome::Unknown => {
                self.commits.unknown.fetch_add(1, Ordering::Relaxed);
                Err(errors::unknown("no answer came in time from the ranges it wrote"))
            }
        }
    }

    /// Rule T4: a commit, or a read whose timestamp moved, is not reported before that timestamp
    /// has passed on this node. Returns the time waited.
    pub(super) async fn commit_wait(&self, ts: Timestamp) -> Duration {
        let wait = self.clock().wait_until_passed(ts);
        if !wait.is_zero() && !Bug::CommitWaitSkipped.is_injected() {
            self.commits.clock_waits.fetch_add(1, Ordering::Relaxed);
            runtime::pause(wait).await;
        }
        wait
    }

    pub(super) fn aborted(&self, reason: &AbortReason) -> SqlError {
        match reason {
            AbortReason::Error(error) if matches!(error.kind, Some(Kind::ClockSkew(_))) => {
                match errors::check_own_clock(self.clock()) {
                    Ok(()) => errors::clock_was_off(),
                    Err(off) => off,
                }
            }
            AbortReason::Error(error) if matches!(error.kind, Some(Kind::TooOld(_))) => {
                // Nothing was committed, and a retry gets a newer start.
                errors::retryable("the transaction is too old to commit")
                    .with_detail(error.message.clone())
            }
            AbortReason::Error(error) => errors::of_range(self, error),
            AbortReason::Recovered => errors::recovered(),
            AbortReason::Deadline => {
                errors::retryable("the transaction could not be committed in time and was aborted")
            }
        }
    }

    /// Groups keys and checks by range for a machine; `None` if the routes cannot be found now.
    async fn groups(
        &self,
        keys: Vec<bytes::Bytes>,
        checks: Vec<pb::ReadCheck>,
    ) -> Option<Vec<Group>> {
        let mut groups: BTreeMap<bytes::Bytes, Group> = BTreeMap::new();
        let mut keys = keys.into_iter().peekable();
        while let Some(key) = keys.next() {
            let route = self.sender().route(&key).await.ok()?;
            let following =
                std::iter::from_fn(|| keys.next_if(|next_key| covers(&route.range, next_key)));
            let group = groups.entry(route.range.start.clone()).or_default();
            group.keys.extend([key].into_iter().chain(following));
        }
        for (key, checks) in self.group_checks(checks).await.ok()? {
            let route = self.sender().route(&key).await.ok()?;
            let start = route.range.start.clone();
            groups.entry(start).or_default().checks.extend(checks);
        }
        Some(groups.into_values().collect())
    }

    /// Resolves a blocking lock and returns its verdict; `None` while it is undecided.
    async fn verdict_of(
        self: &Arc<Self>,
        lock: &pb::Locked,
        wait: bool,
    ) -> Result<Option<Verdict>, pb::DiskFull> {
        let Some(txn) = lock.txn.as_ref().and_then(TxnMeta::from_pb) else { return Ok(None) };
        let machine = match lock.is_reservation {
            true => Recovery::of_reservation(txn, lock.key.clone()),
            false => Recovery::new(txn, lock.key.clone(), wait),
        };
        let mut driver = Driver::new(self.clone(), machine);
        let verdict = match driver.run().await {
            Reached::Recovered(verdict) => verdict,
            Reached::Answer(_) | Reached::Done => None,
        };
        if verdict.is_some() {
            self.commits.recoveries.fetch_add(1, Ordering::Relaxed);
        }
        let full_disk = driver.machine.full_disk().filter(|_| verdict.is_none());
        driver.leave();
        full_disk.map_or(Ok(verdict), Err)
    }

    /// Recovers the transactions that dead coordinators left in a range led here, several at a
    /// time.
    pub async fn clean_up(self: &Arc<Self>, leftovers: Vec<AbandonedTxn>) {
        let finish = |leftover: AbandonedTxn| async {
            let id = leftover.id();
            let is_alive = Driver::new(self.clone(), leftover.recovery()).finish().await;
            is_alive.then_some(id)
        };
        // Check whether a transaction is alive through only one of its locks. A large live
        // transaction has thousands of old locks, and each check costs its leader time proportional
        // to the record.
        let mut asked = BTreeSet::new();
        let (first, others): (Vec<_>, Vec<_>) =
            leftovers.into_iter().partition(|leftover| asked.insert(leftover.id()));
        let first = futures::stream::iter(first).map(finish).buffer_unordered(CLEAN_UPS_MAX);
        let alive: BTreeSet<TxnId> = first.filter_map(async |alive| alive).collect().await;
        let others = others.into_iter().filter(|leftover| !alive.contains(&leftover.id()));
        let others = futures::stream::iter(others).map(finish).buffer_unordered(CLEAN_UPS_MAX);
        others.for_each(async |_| ()).await;
    }

    /// Clears a lock for a committer. A committer that may not wait (rule P13) still polls briefly,
    /// because most such locks belong to an acknowledged transaction whose verdict is in flight.
    /// The wait is bounded, so a cycle still ends in a refusal.
    pub(super) async fn clear_for_commit(
        self: &Arc<Self>,
        lock: &pb::Locked,
        wait: bool,
    ) -> Option<Verdict> {
        let started = self.clock().monotonic();
        loop {
            let verdict = self.verdict_of(lock, wait).await.ok()?;
            let waited = self.clock().monotonic() - started;
            if wait || verdict.is_some() || waited > DECIDING_GRACE {
                return verdict;
            }
            runtime::pause(DECIDING_POLL_INTERVAL).await;
        }
    }

    /// Waits until a lock that a read met is decided and gone. A prepared transaction gets only one
    /// look, because it may stay for long, and its record may go at any time.
    pub(super) async fn clear_lock(self: &Arc<Self>, lock: &pb::Locked) -> Result<(), SqlError> {
        let started = self.clock().monotonic();
        let full = |full| {
            errors::disk_full(&full).with_hint(
                "A prepared transaction has committed this row, and waits for room to write it. \
                 Add space, or drop or truncate tables.",
            )
        };
        while Box::pin(self.verdict_of(lock, true)).await.map_err(full)?.is_none() {
            // With a bad clock no request is sent, so the caller would retry without a pause.
            errors::check_own_clock(self.clock())?;
            runtime::pause(DECIDING_POLL_INTERVAL).await;
            if lock.is_pushable {
                return Ok(());
            }
            if self.clock().monotonic() - started > READ_TIMEOUT {
                if lock.is_part {
                    // A large commit has no deadline. The caller tries again, within its limits.
                    return Ok(());
                }
                return Err(errors::conflict(self, &lock.key)
                    .with_detail("A transaction on this row stays undecided."));
            }
        }
        Ok(())
    }
}
