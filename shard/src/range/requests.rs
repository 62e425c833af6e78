//! From a request to the handler of its range, and what handlers share: deadlines and waiting.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_proto::pb::range_request::Body as Ask;
use quorate_proto::{NodeId, RangeId, pb};
use quorate_txn::leader::{WaitOn, Waiting};
use quorate_txn::sorted_rows::Rows;
use tokio::time::Instant;

use super::config::LOCK_WAIT_MAX;
use super::errors::{self, Outcome};
use super::metrics::RangeMetrics;
use super::replica::{Ranges, Replica};

/// The result of one attempt.
pub(crate) enum Attempt {
    /// The answer.
    Done(quorate_proto::pb::range_response::Body),
    /// Another transaction's write or lock is in the way.
    Wait(Waiting),
    /// Something else is in the way: retry when anything changes, or return this error.
    Changed(pb::RangeError),
    /// The clock must pass something first.
    Pause(Duration),
}

/// A request that waits for another transaction.
pub(super) struct Waiter<'a>(&'a AtomicUsize);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Ranges {
    /// Answers one request before the deadline.
    pub async fn serve(&self, request: pb::RangeRequest, deadline: Instant) -> pb::RangeResponse {
        let outcome = self.route(request, deadline).await;
        if let Err(error) = &outcome {
            self.count(error);
        }
        errors::response(outcome)
    }

    /// Counts client requests by the gateway that sent them.
    pub(crate) fn note_uses(&self, requests: &[pb::RangeRequest], from_node: u64) {
        if from_node == 0 {
            return;
        }
        for request in requests {
            let of_client = matches!(
                request.body,
                Some(Ask::Read(_) | Ask::Scan(_) | Ask::Prepare(_) | Ask::Commit(_) | Ask::Lock(_))
            );
            let range = request.range.as_ref().map_or(0, |range| range.range_id);
            if of_client && let Some(replica) = self.replica(RangeId(range)) {
                replica.uses.note(NodeId(from_node));
                replica.load.note(|| first_key(request.body.as_ref()?));
            }
        }
    }

    async fn route(&self, request: pb::RangeRequest, deadline: Instant) -> Outcome {
        let Some(range) = request.range else {
            return Err(errors::invalid("a request without a range"));
        };
        let Some(body) = request.body else {
            return Err(errors::invalid("a request this release does not know"));
        };
        let id = RangeId(range.range_id);
        let Some(replica) = self.replica(id) else {
            return Err(self.no_replica(id, &body));
        };
        replica.answer(range.epoch, body, deadline).await
    }

    fn no_replica(&self, id: RangeId, body: &Ask) -> pb::RangeError {
        let mut known = Vec::new();
        if let Some(key) = first_key(body) {
            let end = quorate_txn::keys::next_key(&key);
            self.known(&key, &end, &mut known);
        }
        match known.is_empty() {
            true => errors::not_leader(id, None, None),
            false => errors::stale_route(id, known),
        }
    }

    fn count(&self, error: &pb::RangeError) {
        use quorate_proto::pb::range_error::Kind;
        let counter = match &error.kind {
            Some(Kind::Locked(_)) => &self.metrics.locked,
            Some(Kind::Conflict(_)) => &self.metrics.conflicts,
            Some(Kind::Uncertain(_)) => &self.metrics.uncertain,
            Some(Kind::Unknown(_)) => &self.metrics.unknown,
            Some(Kind::DiskFull(_)) => &self.metrics.disk_full,
            _ => return,
        };
        RangeMetrics::inc(counter);
    }
}

/// A key the request is about, where it names one.
pub(super) fn first_key(body: &Ask) -> Option<bytes::Bytes> {
    let anchor = |txn: &Option<pb::TxnMeta>| txn.as_ref().map(|txn| txn.anchor.clone());
    let first_row = |writes: &[pb::Write]| {
        writes
            .iter()
            .find(|write| !write.is_receipt())
            .or(writes.first())
            .map(|write| write.key.clone())
    };
    match body {
        Ask::Read(r) => r.keys.first().cloned(),
        Ask::Scan(r) => Some(r.start.clone()),
        Ask::Prepare(r) => first_row(&r.writes),
        Ask::Commit(r) => first_row(&r.writes),
        Ask::Seal(r) => anchor(&r.txn),
        Ask::StoreRowLocks(r) => r.locks.first().map(|lock| lock.key.clone()),
        Ask::Promise(r) => anchor(&r.txn),
        Ask::Finish(r) => anchor(&r.txn),
        Ask::ListPrepared(r) => Some(r.start.clone()),
        Ask::Verdict(r) => anchor(&r.txn),
        Ask::Close(r) => Some(r.key.clone()),
        Ask::Resolve(r) => r.keys.first().cloned(),
        Ask::Lookup(r) => anchor(&r.txn),
        Ask::Check(r) => r.checks.first().map(|c| c.start.clone()),
        Ask::DropRecord(r) => Some(r.anchor.clone()),
        Ask::Heartbeat(r) => Some(r.anchor.clone()),
        Ask::Hint(r) => r.keys.first().cloned(),
        Ask::Split(r) => Some(r.key.clone()),
        Ask::ClearSpan(r) => Some(r.start.clone()),
        Ask::Ingest(r) => Rows(&r.rows).next().map(|(key, _)| r.rows.slice_ref(key)),
        Ask::Checksum(r) => Some(r.start.clone()),
        Ask::Draw(r) => Some(r.key.clone()),
        Ask::Changes(r) => r.spans.first().map(|span| span.start.clone()),
        Ask::Lock(r) => r.keys.first().cloned(),
        Ask::Unlock(r) => r.keys.first().cloned(),
        Ask::TransferLeader(_)
        | Ask::Merge(_)
        | Ask::Freeze(_)
        | Ask::IsTaking(_)
        | Ask::KeepApart(_)
        | Ask::ChangeReplicas(_)
        | Ask::RaiseSafePoint(_)
        | Ask::CloseTimestamp(_) => None,
    }
}

impl Replica {
    async fn answer(
        self: &Arc<Self>,
        epoch: Option<pb::Epoch>,
        body: Ask,
        deadline: Instant,
    ) -> Outcome {
        let metrics = &self.node.metrics;
        // Rare cases are boxed, to keep the future of every request small.
        match body {
            Ask::Read(r) => {
                RangeMetrics::inc(&metrics.reads);
                self.retry(deadline, || self.read(epoch, &r)).await
            }
            Ask::Scan(r) => {
                RangeMetrics::inc(&metrics.scans);
                self.retry(deadline, || self.scan(epoch, &r)).await
            }
            Ask::Prepare(r) => {
                RangeMetrics::inc(&metrics.prepares);
                r.txn.iter().for_each(|txn| self.partners.note_prepare(&txn.anchor));
                self.prepare(epoch, r, deadline).await
            }
            Ask::Commit(r) => {
                RangeMetrics::inc(&metrics.commits);
                self.partners.note_commit();
                self.commit(epoch, r, deadline).await
            }
            Ask::Seal(r) => Box::pin(self.seal(epoch, r, deadline)).await,
            Ask::StoreRowLocks(r) => Box::pin(self.store_row_locks(epoch, r, deadline)).await,
            Ask::Promise(r) => Box::pin(self.promise(epoch, r, deadline)).await,
            Ask::Finish(r) => Box::pin(self.finish(epoch, r, deadline)).await,
            Ask::ListPrepared(r) => {
                Box::pin(self.retry(deadline, || self.list_prepared(epoch, &r))).await
            }
            Ask::Verdict(r) => {
                RangeMetrics::inc(&metrics.verdicts);
                Box::pin(self.verdict(epoch, r, deadline)).await
            }
            Ask::Close(r) => {
                RangeMetrics::inc(&metrics.closes);
                Box::pin(self.close(epoch, r, deadline)).await
            }
            Ask::Resolve(r) => {
                RangeMetrics::inc(&metrics.resolves);
                self.resolve(epoch, r, deadline).await
            }
            Ask::Lookup(r) => {
                RangeMetrics::inc(&metrics.lookups);
                Box::pin(self.lookup(epoch, &r, deadline)).await
            }
            Ask::Check(r) => Box::pin(self.check_in_pieces(epoch, r, deadline)).await,
            Ask::DropRecord(r) => Box::pin(self.drop_record(epoch, r, deadline)).await,
            Ask::Heartbeat(r) => self.heartbeat(epoch, &r),
            Ask::Hint(r) => self.hint(epoch, &r),
            Ask::Lock(r) => self.lock(epoch, &r, deadline).await,
            Ask::Unlock(r) => self.unlock(&r),
            Ask::Draw(r) => Box::pin(self.draw(epoch, &r, deadline)).await,
            Ask::Changes(r) => {
                RangeMetrics::inc(&metrics.polls);
                Box::pin(self.retry(deadline, || self.poll(epoch, &r))).await
            }
            Ask::Split(r) => Box::pin(self.split(epoch, r, deadline)).await,
            Ask::ClearSpan(r) => Box::pin(self.clear_span(epoch, r, deadline)).await,
            Ask::Ingest(r) => Box::pin(self.ingest(epoch, r, deadline)).await,
            Ask::Checksum(r) => Box::pin(self.request_checksums(epoch, r, deadline)).await,
            Ask::Merge(r) => Box::pin(self.merge(&r, deadline)).await,
            Ask::Freeze(r) => Box::pin(self.freeze(&r, deadline)).await,
            Ask::IsTaking(r) => self.is_taking(&r),
            Ask::KeepApart(r) => Box::pin(self.keep_apart(r.apart, deadline)).await,
            Ask::TransferLeader(r) => Box::pin(self.transfer(&r, deadline)).await,
            Ask::ChangeReplicas(r) => Box::pin(self.change_replicas(&r, deadline)).await,
            Ask::RaiseSafePoint(r) => Box::pin(self.raise_safe_point(epoch, &r, deadline)).await,
            Ask::CloseTimestamp(r) => {
                self.retry(deadline, || self.close_timestamp(epoch, &r)).await
            }
        }
    }

    /// Counts a request that waits, so that no resolve is held back meanwhile.
    pub(super) fn begin_wait(&self) -> Waiter<'_> {
        self.waiting.fetch_add(1, Ordering::SeqCst);
        self.hurry();
        Waiter(&self.waiting)
    }

    pub(super) fn hurry(&self) {
        self.node.raft().into_iter().for_each(|raft| raft.hurry(self.range));
    }

    /// Retries until an attempt is done, waiting between attempts for what is in the way. A waiting
    /// request holds nothing.
    pub(crate) async fn retry(
        &self,
        deadline: Instant,
        mut attempt: impl FnMut() -> Result<Attempt, pb::RangeError>,
    ) -> Outcome {
        let mut lock_wait_ends = None;
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            // Before the attempt: a change between it and the wait must not be missed.
            changed.as_mut().enable();
            let (until, give_up) = match attempt()? {
                Attempt::Done(answer) => return Ok(answer),
                Attempt::Pause(pause) => {
                    let until = now() + pause;
                    if until > deadline {
                        return Err(errors::unavailable("the clock is behind what was read"));
                    }
                    tokio::time::sleep_until(until).await;
                    continue;
                }
                Attempt::Changed(error) => (deadline, error),
                Attempt::Wait(waiting) => {
                    let until = match &waiting.on {
                        WaitOn::InFlight(_) => deadline,
                        WaitOn::Lock(txn, _) if self.has_coordinator_failed(txn.epoch) => {
                            return Err(waiting.give_up());
                        }
                        WaitOn::Lock(..)
                        | WaitOn::Part(..)
                        | WaitOn::Reservation(..)
                        | WaitOn::Pushable(..)
                        | WaitOn::Resolve(..) => *lock_wait_ends
                            .get_or_insert_with(|| deadline.min(now() + LOCK_WAIT_MAX)),
                    };
                    (until, waiting.give_up())
                }
            };
            RangeMetrics::inc(&self.node.metrics.waits);
            let _waiter = self.begin_wait();
            if tokio::time::timeout_at(until, changed).await.is_err() {
                return Err(give_up);
            }
        }
    }
}

/// The runtime's clock, for deadlines alone: no decision of the protocol is made by it.
pub(crate) fn now() -> Instant {
    Instant::now()
}
