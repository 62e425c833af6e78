//! The gateway's side of a commit in parts. [`PartsCoordinator`] decides; this module reads the
//! parts for it, and checks the catalog pin and the clock.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_proto::{NodeEpoch, Timestamp, TxnId, pb};
use quorate_txn::coordinator::Outcome;
use quorate_txn::coordinator::parts::{PartsCoordinator, PartsPlan};
use quorate_txn::keys::KeySpan;
use quorate_txn::state::TxnMeta;
use quorate_txn::step::{Action, GatewayResult, GatewayTask, Input};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use tokio::sync::oneshot;

use super::files::Files;
use super::parts::{Parts, Source};
use super::{Limits, Parents};
use crate::buffer::Stretch;
use crate::commit::{Driver, Machine, Reached};
use crate::intent::{Hold, Intent};
use crate::runtime::in_background;
use crate::snapshot::ReadRight;
use crate::written::rows_in;
use crate::{KvClient, errors, runtime};

/// A transaction ingests its rows if they fill so many files. Each replica has to flush for it.
const INGESTED_FILES_MIN: usize = 2;
/// Rows that fill less than this share of a file are not worth a reservation.
const FILE_SHARE_MIN: usize = 4;
/// The most rows of a file. A write takes more memory than a short row has bytes.
const FILE_KEYS_MAX: usize = 64 << 10;

/// What the tasks of one commit share.
struct Commit {
    kv: Arc<KvClient>,
    right: Option<Arc<dyn ReadRight>>,
    times_off: u64,
    limits: Limits,
    /// The writes and the checks, which each attempt reads anew.
    writes: Source,
    checks: Vec<pb::ReadCheck>,
    parents: Parents,
    state: Mutex<State>,
}

struct State {
    hold: Option<Hold>,
    /// Why a task has failed. The client gets it instead of the coordinator's reason.
    error: Option<SqlError>,
    client: Option<oneshot::Sender<SqlResult<Outcome>>>,
}

/// How far an attempt has read the writes.
struct Reading {
    parts: Parts,
    files: Option<Files>,
    parents: Parents,
    /// The rows by storage, for statistics.
    rows: Vec<(u64, u64)>,
}

impl KvClient {
    /// Commits a large transaction. If the caller stops waiting while the parts are prepared or the
    /// files are sent, the transaction is aborted.
    pub(crate) async fn commit_in_parts(
        self: &Arc<Self>,
        intent: Intent,
        epoch: NodeEpoch,
    ) -> SqlResult<Outcome> {
        let Intent { id, writes, spilled, checks, start, lock_owner, who, .. } = intent;
        let limits = self.large.limits();
        let ingests = intent.bytes >= INGESTED_FILES_MIN * limits.file_bytes;
        let (client, outcome) = oneshot::channel();
        let commit = Arc::new(Commit {
            kv: self.clone(),
            right: intent.right,
            times_off: intent.times_off,
            limits,
            writes: Source { spilled, later: writes.into() },
            checks,
            parents: intent.parents.map(|parents| *parents).unwrap_or_default(),
            state: Mutex::new(State { hold: intent.hold, error: None, client: Some(client) }),
        });
        let mut reading = commit.reading(ingests);
        let anchor = Bytes::copy_from_slice(reading.parts.first_key()?);
        let txn = TxnMeta {
            id,
            anchor,
            commit_start: start.unwrap_or_else(|| self.clock().now()),
            epoch,
        };
        let plan = PartsPlan {
            txn,
            lock_owner,
            who,
            split_bytes: limits.split_bytes,
            part_keys: limits.part_keys,
            part_bytes: limits.part_bytes,
            reserved_bytes_min: ingests.then_some(limits.file_bytes / FILE_SHARE_MIN),
            parts_per_file: ingests.then_some((limits.file_bytes / limits.part_bytes).max(2)),
        };
        // The parts, the seal, the verdict and the resolves.
        intent.counters.consensus_rounds.fetch_add(4, Ordering::Relaxed);
        intent.counters.rpc_rounds.fetch_add(4, Ordering::Relaxed);
        runtime::spawn_in_trace(self.left_over.track_future(commit.drive(plan, reading)));
        outcome.await.unwrap_or(Ok(Outcome::Unknown))
    }
}

struct InParts {
    coordinator: PartsCoordinator,
    commit: Arc<Commit>,
    reading: Arc<Mutex<Reading>>,
}

impl Machine for InParts {
    const SHARES_CALLS: bool = false;

    fn txn(&self) -> Option<&TxnMeta> {
        Some(self.coordinator.txn())
    }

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
        let reading = self.reading.clone();
        let result: BoxFuture<'_, SqlResult<GatewayResult>> = match task {
            GatewayTask::NextPart if self.coordinator.reserves() => {
                Box::pin(in_background(async move { commit.next_part(&mut reading.lock()) }))
            }
            GatewayTask::NextPart => {
                reading.lock().parts.read_all();
                Box::pin(async move { commit.next_part(&mut reading.lock()) })
            }
            GatewayTask::ReadSpan(call, span) => Box::pin(in_background(async move {
                let writes = commit.writes.within(&span.start, Some(&span.end));
                Ok(GatewayResult::Writes(call, writes.collect::<SqlResult<_>>()?))
            })),
            GatewayTask::ReadParents(span) => Box::pin(async move {
                let checks = reading.lock().parents.checks_in(&span, commit.limits.part_keys);
                checks.map(GatewayResult::Parents)
            }),
            GatewayTask::PackFile(span) => {
                Box::pin(in_background(async move { commit.pack_file(&mut reading.lock(), &span) }))
            }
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
    /// Begins to read the writes: a file at a time if spans are reserved, or else a part.
    fn reading(&self, reserves: bool) -> Reading {
        let Limits { part_keys, part_bytes, file_bytes, .. } = self.limits;
        let at_a_time =
            if reserves { (FILE_KEYS_MAX, file_bytes) } else { (part_keys, part_bytes) };
        let mut parts = Parts::new(self.writes.clone(), self.checks.clone(), at_a_time);
        if reserves {
            parts.leave_unread(file_bytes / FILE_SHARE_MIN);
        }
        Reading { parts, files: None, parents: self.parents.clone(), rows: Vec::new() }
    }

    /// Runs the commit, and once more without reservations if it has lost one (rule I6).
    async fn drive(self: Arc<Self>, mut plan: PartsPlan, mut reading: Reading) {
        loop {
            let coordinator = PartsCoordinator::new(plan.clone());
            let machine =
                InParts { coordinator, commit: self.clone(), reading: Arc::new(reading.into()) };
            let mut driver = Driver::new(self.kv.clone(), machine);
            let Reached::Answer(outcome) = driver.run().await else { return };
            let InParts { coordinator, reading: read, .. } = driver.machine();
            let falls_back = coordinator.falls_back();
            if let Outcome::Committed(_) = outcome {
                self.kv.written.add(std::mem::take(&mut read.lock().rows));
            }
            if !falls_back {
                self.answer(outcome);
                driver.finish().await;
                return;
            }
            driver.finish().await;
            tracing::info!(txn = %plan.txn.id, "a load was in the way, and commits again in parts");
            plan.txn.id = TxnId(runtime::random_u128());
            plan.txn.commit_start = self.kv.clock().now();
            plan.reserved_bytes_min = None;
            reading = self.reading(false);
        }
    }

    fn is_awaited(&self) -> bool {
        self.state.lock().client.as_ref().is_some_and(|client| !client.is_closed())
    }

    fn next_part(&self, reading: &mut Reading) -> SqlResult<GatewayResult> {
        if let Some(Stretch { first, last, keys, bytes, read_at, .. }) = reading.parts.skip_unread()
        {
            let read_at = read_at.unwrap_or_default().0;
            let mut bounds = Vec::from_iter([first, last].map(|key| pb::Write {
                key,
                read_at,
                ..pb::Write::default()
            }));
            bounds.dedup();
            let storages = rows_in(&bounds).into_iter();
            reading.rows.extend(storages.map(|(storage, _)| (storage, keys as u64)));
            let span = GatewayResult::Span { bounds, bytes };
            return Ok(if self.is_awaited() { span } else { GatewayResult::Failed });
        }
        let part = reading.parts.next()?;
        if part.is_empty() {
            let mut checks = reading.parts.take_checks();
            for parent in checks.extract_if(.., |check| check.present) {
                reading.parents.add(parent.start, 0, Timestamp(parent.read_at));
            }
            return Ok(GatewayResult::NoMoreParts {
                checks,
                has_parents: !reading.parents.is_empty(),
            });
        }
        reading.rows.extend(rows_in(&part));
        Ok(if self.is_awaited() { GatewayResult::Part(part) } else { GatewayResult::Failed })
    }

    fn pack_file(&self, reading: &mut Reading, span: &KeySpan) -> SqlResult<GatewayResult> {
        let new = || Files::new(self.writes.within(&[], None), self.limits.file_bytes);
        let rows = reading.files.get_or_insert_with(new).pack(span)?;
        Ok(if self.is_awaited() { GatewayResult::File(rows) } else { GatewayResult::Failed })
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
        let answer = state.error.take().map_or(Ok(outcome), Err);
        if let Some(client) = state.client.take() {
            // The client may have stopped waiting.
            let _ = client.send(answer);
        }
    }
}
