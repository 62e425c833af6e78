//! The requests of a commit in parts. Each is repeated until its range gives a final answer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{self, range_request, range_response};
use quorate_proto::{Timestamp, TxnId};
use quorate_txn::config::{
    ATTEMPT_TIMEOUT, HEARTBEAT_INTERVAL, LARGE_COMMIT_DEADLINE, PART_KEYS_MAX, PARTS_AT_ONCE,
    RETRY_PAUSE_MAX, RETRY_PAUSE_MIN,
};
use quorate_txn::coordinator::AbortReason;
use quorate_txn::keys::Bucket;
use quorate_txn::state::{TxnMeta, Verdict};

use crate::ranges::covers;
use crate::sender::{Failure, Outgoing};
use crate::{KvClient, runtime};

/// A transaction that commits in parts.
pub(super) struct Requests {
    pub kv: Arc<KvClient>,
    pub txn: TxnMeta,
    pub lock_owner: Option<TxnId>,
    pub who: Option<pb::LockOwner>,
    /// The first key of every part that was sent: the keys at which locks may stand.
    pub first_keys: Mutex<BTreeSet<Bytes>>,
}

/// Paces the attempts of one request.
struct Attempts {
    since: Duration,
    pause: Duration,
}

fn reason(failure: Failure) -> AbortReason {
    match failure {
        Failure::Range(pb::RangeError { kind: Some(Kind::Refused(_)), .. }) => {
            AbortReason::Recovered
        }
        Failure::Range(error) if !Failure::Range(error.clone()).curable() => {
            AbortReason::Error(Box::new(error))
        }
        Failure::Range(_) | Failure::Lost { .. } => AbortReason::Deadline,
    }
}

impl Requests {
    fn attempts(&self) -> Attempts {
        Attempts { since: self.kv.clock().monotonic(), pause: Duration::ZERO }
    }

    /// Waits for the next attempt, if the failure allows one.
    async fn after(&self, failure: Failure, attempts: &mut Attempts) -> Result<(), AbortReason> {
        let waited = self.kv.clock().monotonic().saturating_sub(attempts.since);
        let is_hopeless = self.kv.sender().health.missing_majority(waited).is_some();
        if !failure.curable() || waited > LARGE_COMMIT_DEADLINE || is_hopeless {
            return Err(reason(failure));
        }
        runtime::pause(attempts.pause).await;
        attempts.pause = (attempts.pause * 2).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
        Ok(())
    }

    async fn send(
        &self,
        key: &Bytes,
        body: range_request::Body,
    ) -> Result<range_response::Body, Failure> {
        let request = Outgoing { key: key.clone(), body };
        let answer = self.kv.sender().round(vec![request], ATTEMPT_TIMEOUT).await.pop();
        answer.unwrap_or_else(|| Err(Failure::Lost { sent: true, why: String::from("no answer") }))
    }

    /// Sends a request about one key until it is answered.
    async fn settle(
        &self,
        key: &Bytes,
        body: range_request::Body,
    ) -> Result<range_response::Body, AbortReason> {
        let mut attempts = self.attempts();
        loop {
            match self.send(key, body.clone()).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => self.after(failure, &mut attempts).await?,
            }
        }
    }

    /// Keeps the transaction alive (rule P11).
    pub async fn send_heartbeats(self: Arc<Self>) {
        let TxnMeta { id, anchor, .. } = &self.txn;
        let request = pb::HeartbeatRequest { txn_id: id.to_bytes(), anchor: anchor.clone() };
        let beats = stream::repeat(()).then(|()| runtime::pause(HEARTBEAT_INTERVAL));
        let beat = |()| async {
            // A heartbeat that is lost is followed by the next one.
            let _ = self.send(anchor, range_request::Body::Heartbeat(request.clone())).await;
        };
        beats.for_each_concurrent(None, beat).await;
    }

    /// Locks the writes of a part. Returns the least timestamp at which they may be committed.
    pub async fn prepare(&self, writes: Vec<pb::Write>) -> Result<Timestamp, AbortReason> {
        // A piece is cut at the bounds of ranges, and never joined again: see rule B2.
        let (mut pieces, mut least, mut attempts) =
            (vec![writes], Timestamp::ZERO, self.attempts());
        while let Some(mut piece) = pieces.pop() {
            let first_key = Bytes::copy_from_slice(&piece[0].key);
            let answer = match self.kv.sender().route(&first_key).await {
                Ok(route) => {
                    let inside = piece.partition_point(|write| covers(&route.range, &write.key));
                    pieces.extend(Some(piece.split_off(inside.max(1))).filter(|it| !it.is_empty()));
                    self.first_keys.lock().insert(first_key.clone());
                    self.send(&first_key, self.prepare_request(piece.clone())).await
                }
                Err(failure) => Err(failure),
            };
            match answer {
                Ok(range_response::Body::Prepare(pb::PrepareResponse {
                    outcome: Some(pb::prepare_response::Outcome::MinCommitTs(ts)),
                })) => {
                    (least, attempts) = (least.max(Timestamp(ts)), self.attempts());
                    continue;
                }
                // Nothing but an abort can have decided the transaction.
                Ok(_) => return Err(AbortReason::Recovered),
                Err(Failure::Range(ref error)) if let Some(Kind::Locked(lock)) = &error.kind => {
                    if !self.has_cleared(lock).await {
                        return Err(AbortReason::Error(Box::new(error.clone())));
                    }
                    attempts = self.attempts();
                }
                Err(failure) => self.after(failure, &mut attempts).await?,
            }
            pieces.push(piece);
        }
        Ok(least)
    }

    fn prepare_request(&self, writes: Vec<pb::Write>) -> range_request::Body {
        let has_record = writes[0].key == self.txn.anchor;
        let record = if has_record { pb::RecordKind::Preparing } else { pb::RecordKind::NoRecord };
        range_request::Body::Prepare(pb::PrepareRequest {
            txn: Some(self.txn.to_pb()),
            writes,
            record: i32::from(record),
            keys: Vec::new(),
            lock_owner: self.lock_owner.map(TxnId::to_bytes).unwrap_or_default(),
            who: self.who.clone(),
            is_part: true,
        })
    }

    /// Whether a request may be sent again after it met a lock. Only the older transaction waits
    /// (rule P13).
    async fn has_cleared(&self, lock: &pb::Locked) -> bool {
        let holder = lock.txn.as_ref().and_then(TxnMeta::from_pb);
        let may_wait = holder.is_some_and(|holder| self.txn.age() < holder.age());
        let is_decided = self.kv.clear_for_commit(lock, may_wait).await.is_some();
        if may_wait && !is_decided {
            runtime::pause(RETRY_PAUSE_MAX).await;
        }
        is_decided || may_wait
    }

    /// Starts a new range at a key, or at its bucket. If that fails, the range splits later by its
    /// size.
    pub async fn split(&self, key: &Bytes) {
        let key = &Bucket::of(key).map_or_else(|| key.clone(), Bucket::start);
        let split = pb::SplitRequest { key: Bytes::copy_from_slice(key), by_itself: true };
        if let Ok(range_response::Body::Split(halves)) =
            self.send(key, range_request::Body::Split(split)).await
        {
            halves
                .left
                .into_iter()
                .chain(halves.right)
                .for_each(|it| self.kv.sender().adopt(it, 0));
        }
    }

    /// Ends the pushes. Returns a timestamp that none of them exceeds.
    pub async fn seal(&self) -> Result<Timestamp, AbortReason> {
        let keys = self.first_keys.lock().iter().cloned().collect();
        let seal = pb::SealRequest { txn: Some(self.txn.to_pb()), keys };
        match self.settle(&self.txn.anchor, range_request::Body::Seal(seal)).await? {
            range_response::Body::Seal(sealed) => Ok(Timestamp(sealed.max_read_ts)),
            _ => Err(AbortReason::Recovered),
        }
    }

    /// Validates what was read (rule P9).
    pub async fn check(
        &self,
        checks: Vec<pb::ReadCheck>,
        upto: Timestamp,
    ) -> Result<(), AbortReason> {
        let starts = stream::iter((0..checks.len()).step_by(PART_KEYS_MAX)).map(Ok);
        let some = |start: usize| checks[start..].iter().take(PART_KEYS_MAX).cloned().collect();
        starts
            .try_for_each_concurrent(PARTS_AT_ONCE, |start| self.check_some(some(start), upto))
            .await
    }

    async fn check_some(
        &self,
        mut left: Vec<pb::ReadCheck>,
        upto: Timestamp,
    ) -> Result<(), AbortReason> {
        let mut attempts = self.attempts();
        while !left.is_empty() {
            let groups = self.kv.group_checks(std::mem::take(&mut left)).await;
            for (key, checks) in groups.map_err(|_| AbortReason::Deadline)? {
                let (txn_id, pushed) = (self.txn.id.to_bytes(), Vec::new());
                let request =
                    pb::CheckRequest { txn_id, upto: upto.0, checks: checks.clone(), pushed };
                match self.send(&key, range_request::Body::Check(request)).await {
                    Ok(_) => attempts = self.attempts(),
                    Err(failure) => {
                        self.after(failure, &mut attempts).await?;
                        left.extend(checks);
                    }
                }
            }
        }
        Ok(())
    }

    /// Proposes a verdict, and returns the one that stands.
    pub async fn decide(&self, verdict: Verdict) -> Result<Verdict, AbortReason> {
        let (txn, verdict) = (Some(self.txn.to_pb()), Some(verdict.to_pb()));
        let request = pb::VerdictRequest { txn, verdict, resolve: Vec::new() };
        match self.settle(&self.txn.anchor, range_request::Body::Verdict(request)).await? {
            range_response::Body::Verdict(pb::VerdictResponse {
                verdict: Some(stands), ..
            }) => Ok(Verdict::from_pb(&stands)),
            _ => Err(AbortReason::Deadline),
        }
    }

    /// Resolves all parts. What fails here is left to the sweeps of the ranges.
    pub async fn resolve(&self, verdict: Verdict) {
        let resolve = |key: Bytes| async move {
            let (txn_id, verdict) = (self.txn.id.to_bytes(), Some(verdict.to_pb()));
            let request = pb::ResolveRequest { txn_id, keys: vec![key.clone()], verdict };
            self.settle(&key, range_request::Body::Resolve(request)).await.map(drop)
        };
        let keys = stream::iter(std::mem::take(&mut *self.first_keys.lock())).map(Ok);
        let resolved = keys.try_for_each_concurrent(PARTS_AT_ONCE, resolve).await;
        if resolved.is_ok() && verdict != Verdict::Aborted {
            let (txn_id, anchor) = (self.txn.id.to_bytes(), self.txn.anchor.clone());
            self.kv.drop_later(pb::DropRecordRequest { txn_id, anchor });
        }
    }
}
