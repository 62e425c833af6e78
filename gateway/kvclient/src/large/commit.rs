//! The coordinator of a commit in parts (rules B2 and B4).
//!
//! 1. The first part creates an *open* record. The others follow, a few at a time.
//! 2. The seal ends the pushes of readers, and the commit timestamp is chosen above them.
//! 3. The catalog pin, the clock and the reads are checked up to that timestamp.
//! 4. The verdict is replicated, and the parts are resolved.
//!
//! # Invariants
//! * Only the verdict of step 4 commits: a recovery aborts a preparing record (P9). Any earlier
//!   failure is therefore a definite abort (P8).
//! * The hold is kept until that verdict can no longer be admitted.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_proto::{Timestamp, pb};
use quorate_txn::config::{PARTS_AT_ONCE, SETTLE_PAUSE_MAX};
use quorate_txn::coordinator::{AbortReason, Outcome};
use quorate_txn::keys::{SystemClass, system_prefix};
use quorate_txn::state::{TxnMeta, Verdict};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

use super::parts::Parts;
use super::ranges::Requests;
use crate::buffer::SpilledWrites;
use crate::intent::{Hold, Intent};
use crate::snapshot::ReadRight;
use crate::written::rows_in;
use crate::{KvClient, errors, runtime};

/// The client's end of a commit. It gets an error for a definite abort that the gateway caused.
type Client = oneshot::Sender<SqlResult<Outcome>>;

/// Why a commit stops before its verdict.
enum Stop {
    Range(AbortReason),
    Gateway(SqlError),
}

impl From<AbortReason> for Stop {
    fn from(reason: AbortReason) -> Self {
        Self::Range(reason)
    }
}

impl From<SqlError> for Stop {
    fn from(error: SqlError) -> Self {
        Self::Gateway(error)
    }
}

struct Coordinator {
    requests: Arc<Requests>,
    right: Option<Arc<dyn ReadRight>>,
    times_off: u64,
    hold: Option<Hold>,
    /// The rows by storage, for statistics.
    rows: Vec<(u64, u64)>,
}

impl KvClient {
    /// Commits a large transaction. If the caller stops waiting while the parts are prepared, the
    /// transaction is aborted.
    pub(crate) async fn commit_in_parts(self: &Arc<Self>, intent: Intent) -> SqlResult<Outcome> {
        let Intent { id, writes, spilled, checks, start, lock_owner, who, .. } = intent;
        let writes = Box::new(SpilledWrites::merged(spilled, writes));
        let mut parts = Parts::new(writes, checks, self.large.limits());
        let first = parts.next()?;
        let anchor = first.first().ok_or_else(|| SqlError::internal("a commit without writes"))?;
        let commit_start = start.unwrap_or_else(|| self.clock().now());
        let txn = TxnMeta { id, anchor: Bytes::copy_from_slice(&anchor.key), commit_start };
        let requests =
            Requests { kv: self.clone(), txn, lock_owner, who, first_keys: Default::default() };
        let coordinator = Coordinator {
            requests: Arc::new(requests),
            right: intent.right,
            times_off: intent.times_off,
            hold: intent.hold,
            rows: Vec::new(),
        };
        // The parts, the seal, the verdict and the resolves.
        intent.counters.consensus_rounds.fetch_add(4, Ordering::Relaxed);
        intent.counters.rpc_rounds.fetch_add(4, Ordering::Relaxed);
        let (client, outcome) = oneshot::channel();
        runtime::spawn_in_trace(self.left_over.track_future(coordinator.run(first, parts, client)));
        outcome.await.unwrap_or(Ok(Outcome::Unknown))
    }
}

impl Coordinator {
    async fn run(mut self, first: Vec<pb::Write>, parts: Parts, client: Client) {
        let requests = self.requests.clone();
        let heartbeats = AbortOnDropHandle::new(runtime::spawn(requests.clone().send_heartbeats()));
        let decided = match self.prepare(first, parts, &client).await {
            Ok(ts) => Ok(requests.decide(Verdict::Committed(ts)).await),
            Err(stop) => Err(stop),
        };
        drop(heartbeats);
        let outcome = match decided {
            Ok(Ok(Verdict::Committed(ts))) => {
                self.hold = None;
                requests.kv.written.add(self.rows);
                // The client's next statements would only queue behind the resolves.
                requests.resolve(Verdict::Committed(ts)).await;
                let _ = client.send(Ok(Outcome::Committed(ts)));
                return;
            }
            Ok(Ok(Verdict::Aborted)) => Ok(Outcome::Aborted(AbortReason::Recovered)),
            Ok(Err(_)) => {
                let _ = client.send(Ok(Outcome::Unknown));
                return self.settle().await;
            }
            Err(Stop::Range(reason)) => Ok(Outcome::Aborted(reason)),
            Err(Stop::Gateway(error)) => Err(error),
        };
        self.hold = None;
        // The client may repeat the transaction at once, and should not meet these parts then.
        let is_unreachable = matches!(outcome, Ok(Outcome::Aborted(AbortReason::Deadline)));
        if !is_unreachable {
            self.abort().await;
        }
        let _ = client.send(outcome);
        if is_unreachable {
            self.abort().await;
        }
    }

    /// Removes the parts of a transaction for which no commit verdict was sent, or stands.
    async fn abort(&self) {
        if !matches!(self.requests.decide(Verdict::Aborted).await, Err(AbortReason::Deadline)) {
            self.requests.resolve(Verdict::Aborted).await;
        }
    }

    /// Asks the anchor until it has a verdict, or has dropped the record.
    async fn settle(mut self) {
        loop {
            match self.requests.decide(Verdict::Aborted).await {
                Ok(verdict) => {
                    self.hold = None;
                    return self.requests.resolve(verdict).await;
                }
                Err(AbortReason::Deadline) => runtime::pause(SETTLE_PAUSE_MAX).await,
                Err(AbortReason::Error(_) | AbortReason::Recovered) => return,
            }
        }
    }

    /// Steps 1 to 3. Returns the commit timestamp.
    async fn prepare(
        &mut self,
        first: Vec<pb::Write>,
        mut parts: Parts,
        client: &Client,
    ) -> Result<Timestamp, Stop> {
        self.rows.extend(rows_in(&first));
        let least = self.requests.prepare(first).await?;
        let least = least.max(self.prepare_rest(&mut parts, client).await?);
        let (requests, clock) = (&self.requests, self.requests.kv.clock());
        if let Some(right) = self.lapsed_right() {
            right.renew().await?;
        }
        let above = requests.seal().await?.max(least);
        while let wait = clock.wait_until_passed(above)
            && !wait.is_zero()
        {
            runtime::pause(wait).await;
        }
        let ts = clock.now();
        // A barrier that ends without this gateway ends after this check, so its readers meet a
        // sealed record.
        if let Some(right) = self.lapsed_right() {
            // A renewal reads the catalog, and would wait for this transaction's sealed part.
            let catalog = system_prefix(SystemClass::Catalog);
            if requests.first_keys.lock().iter().any(|key| key.starts_with(&catalog)) {
                let message = "the catalog could not be read in time while the change committed";
                return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message).into());
            }
            right.renew().await?;
        }
        errors::check_own_clock(clock)?;
        if clock.times_off() != self.times_off {
            return Err(errors::clock_was_off().into());
        }
        requests.check(parts.into_checks(), ts).await?;
        Ok(ts)
    }

    fn lapsed_right(&self) -> Option<&Arc<dyn ReadRight>> {
        self.right.as_ref().filter(|right| !right.is_valid())
    }

    async fn prepare_rest(
        &mut self,
        parts: &mut Parts,
        client: &Client,
    ) -> Result<Timestamp, Stop> {
        let (requests, split_bytes) =
            (&*self.requests, self.requests.kv.large.limits().split_bytes);
        let (mut sent, mut least) = (FuturesUnordered::new(), Timestamp::ZERO);
        // The range that gets the parts now, and what it has got.
        let (mut range, mut bytes) = (None, 0);
        loop {
            let part = parts.next()?;
            let route = match part.first() {
                Some(first) => requests.kv.sender().route(&first.key).await.ok(),
                None => None,
            };
            let start = route.map(|route| route.range.start.clone());
            if std::mem::replace(&mut range, start) != range {
                bytes = 0;
            }
            // A split would refuse the parts in flight, so they finish first.
            let room = if part.is_empty() || bytes >= split_bytes { 0 } else { PARTS_AT_ONCE - 1 };
            while sent.len() > room
                && let Some(prepared) = sent.next().await
            {
                least = least.max(prepared?);
            }
            let Some(first) = part.first() else { return Ok(least) };
            if client.is_closed() {
                return Err(AbortReason::Recovered.into());
            }
            if bytes >= split_bytes {
                requests.split(&first.key).await;
                bytes = 0;
            }
            bytes += part.iter().map(|write| write.key.len() + write.value.len()).sum::<usize>();
            self.rows.extend(rows_in(&part));
            sent.push(requests.prepare(part));
            // Starts the request, so that its range works while the next part is read.
            if let Some(Some(prepared)) = futures::FutureExt::now_or_never(sent.next()) {
                least = least.max(prepared?);
            }
        }
    }
}
