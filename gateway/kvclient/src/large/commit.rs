//! The gateway's side of a commit in parts. [`PartsCoordinator`] decides; this module reads the
//! parts for it, and checks the catalog pin and the clock.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_proto::{Timestamp, pb};
use quorate_txn::coordinator::Outcome;
use quorate_txn::coordinator::parts::{PartsCoordinator, PartsPlan};
use quorate_txn::state::TxnMeta;
use quorate_txn::step::{Action, GatewayResult, GatewayTask, Input};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use tokio::sync::oneshot;

use super::parts::Parts;
use crate::buffer::SpilledWrites;
use crate::commit::{Driver, Machine, Reached};
use crate::intent::{Hold, Intent};
use crate::snapshot::ReadRight;
use crate::written::rows_in;
use crate::{KvClient, errors, runtime};

/// What the tasks of one commit share.
struct Commit {
    kv: Arc<KvClient>,
    right: Option<Arc<dyn ReadRight>>,
    times_off: u64,
    state: Mutex<State>,
}

struct State {
    parts: Parts,
    hold: Option<Hold>,
    /// The rows by storage, for statistics.
    rows: Vec<(u64, u64)>,
    /// Why a task has failed. The client gets it instead of the coordinator's reason.
    error: Option<SqlError>,
    client: Option<oneshot::Sender<SqlResult<Outcome>>>,
}

impl KvClient {
    /// Commits a large transaction. If the caller stops waiting while the parts are prepared, the
    /// transaction is aborted.
    pub(crate) async fn commit_in_parts(self: &Arc<Self>, intent: Intent) -> SqlResult<Outcome> {
        let Intent { id, writes, spilled, checks, start, lock_owner, who, .. } = intent;
        let limits = self.large.limits();
        let mut parts =
            Parts::new(Box::new(SpilledWrites::merged(spilled, writes)), checks, limits);
        let anchor = Bytes::copy_from_slice(parts.first_key()?);
        let txn = TxnMeta { id, anchor, commit_start: start.unwrap_or_else(|| self.clock().now()) };
        let plan = PartsPlan { txn, lock_owner, who, split_bytes: limits.split_bytes };
        let (client, outcome) = oneshot::channel();
        let state =
            State { parts, hold: intent.hold, rows: Vec::new(), error: None, client: Some(client) };
        let commit = Arc::new(Commit {
            kv: self.clone(),
            right: intent.right,
            times_off: intent.times_off,
            state: Mutex::new(state),
        });
        // The parts, the seal, the verdict and the resolves.
        intent.counters.consensus_rounds.fetch_add(4, Ordering::Relaxed);
        intent.counters.rpc_rounds.fetch_add(4, Ordering::Relaxed);
        let machine = InParts { coordinator: PartsCoordinator::new(plan), commit: commit.clone() };
        let mut driver = Driver::new(self.clone(), machine);
        runtime::spawn_in_trace(self.left_over.track_future(async move {
            if let Reached::Answer(outcome) = driver.run().await {
                commit.answer(outcome);
                driver.finish().await;
            }
        }));
        outcome.await.unwrap_or(Ok(Outcome::Unknown))
    }
}

struct InParts {
    coordinator: PartsCoordinator,
    commit: Arc<Commit>,
}

impl Machine for InParts {
    const SHARES_CALLS: bool = false;

    fn step(&mut self, now: Duration, input: Input) -> Vec<Action> {
        if let Input::Reply(_, pb::range_response::Body::Split(halves)) = &input {
            for half in halves.left.iter().chain(&halves.right) {
                self.commit.kv.sender().adopt(half.clone(), 0);
            }
        }
        self.coordinator.step(now, input)
    }

    fn waiting_since(&self) -> Option<Duration> {
        self.coordinator.waiting_since()
    }

    fn serve(&self, task: GatewayTask) -> Option<BoxFuture<'static, GatewayResult>> {
        let commit = self.commit.clone();
        let result: BoxFuture<'_, SqlResult<GatewayResult>> = match task {
            GatewayTask::NextPart => Box::pin(async move { commit.next_part() }),
            GatewayTask::CheckPin { may_renew } => Box::pin(commit.check_pin(may_renew)),
            GatewayTask::ReadClock { above } => Box::pin(commit.read_clock(above)),
            GatewayTask::ReleaseHold => {
                commit.state.lock().hold = None;
                return None;
            }
        };
        let commit = self.commit.clone();
        Some(Box::pin(async move {
            result.await.unwrap_or_else(|error| {
                commit.state.lock().error = Some(error);
                GatewayResult::Failed
            })
        }))
    }
}

impl Commit {
    fn next_part(&self) -> SqlResult<GatewayResult> {
        let mut state = self.state.lock();
        let part = state.parts.next()?;
        if part.is_empty() {
            return Ok(GatewayResult::NoMoreParts(state.parts.take_checks()));
        }
        if state.client.as_ref().is_none_or(oneshot::Sender::is_closed) {
            return Ok(GatewayResult::Failed);
        }
        state.rows.extend(rows_in(&part));
        Ok(GatewayResult::Part(part))
    }

    async fn check_pin(self: Arc<Self>, may_renew: bool) -> SqlResult<GatewayResult> {
        if let Some(right) = self.right.as_ref().filter(|right| !right.is_valid()) {
            if !may_renew {
                let message = "the catalog could not be read in time while the change committed";
                return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
            }
            right.renew().await?;
        }
        errors::check_own_clock(self.kv.clock())?;
        if self.kv.clock().times_off() != self.times_off {
            return Err(errors::clock_was_off());
        }
        Ok(GatewayResult::Pinned)
    }

    async fn read_clock(self: Arc<Self>, above: Timestamp) -> SqlResult<GatewayResult> {
        while let wait = self.kv.clock().wait_until_passed(above)
            && !wait.is_zero()
        {
            runtime::pause(wait).await;
        }
        Ok(GatewayResult::Time(self.kv.clock().now()))
    }

    fn answer(&self, outcome: Outcome) {
        let mut state = self.state.lock();
        if let Outcome::Committed(_) = outcome {
            self.kv.written.add(std::mem::take(&mut state.rows));
        }
        let answer = state.error.take().map_or(Ok(outcome), Err);
        if let Some(client) = state.client.take() {
            // The client may have stopped waiting.
            let _ = client.send(answer);
        }
    }
}
