//! Look-ups at the anchor of a transaction, which say whether it has expired (rule P11).

use std::time::Duration;

use bytes::Bytes;
use futures::future::{Fuse, FusedFuture as _, FutureExt as _};
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{NodeEpoch, Timestamp, pb};
use quorate_txn::config::LOOKUP_WAIT;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys;
use quorate_txn::state::{Record, TxnMeta};
use tokio::time::Instant;

use super::errors::{self, Outcome};
use super::replica::{Replica, span_of};
use super::requests::now;
use crate::mvcc::EngineView;

/// One look at a record.
struct Look {
    answer: pb::LookupResponse,
    /// The epoch with which the transaction expires, if it has one.
    coordinator: Option<NodeEpoch>,
    /// The time after which the answer may differ although nothing has happened.
    holds_for: Duration,
}

impl Replica {
    /// Whether a coordinator's epoch has ended, or no peer reaches its node. It may still run.
    pub(super) fn has_coordinator_failed(&self, coordinator: NodeEpoch) -> bool {
        let epochs = &self.node.epochs;
        let is_unreached = !coordinator.is_none()
            && epochs.is_unreached(coordinator.node)
            && !Bug::DownCoordinatorAwaited.is_injected();
        is_unreached || epochs.has_ended(coordinator)
    }

    /// Returns when the transaction is decided or has expired, or after the time asked for.
    pub(crate) async fn lookup(
        &self,
        epoch: Option<pb::Epoch>,
        request: &pb::LookupRequest,
        deadline: Instant,
    ) -> Outcome {
        let Some(txn) = request.txn.as_ref().and_then(TxnMeta::from_pb) else {
            return Err(errors::invalid("it names no transaction"));
        };
        let wait = Duration::from_millis(u64::from(request.wait_ms));
        let until = deadline.min(now() + wait);
        let push_to = Timestamp(request.push_to);
        self.check_read_ts(push_to)?;
        let mut known = None;
        // Most commits take milliseconds, so only the gateway of an old one gets an inquiry.
        let mut may_inquire = txn.commit_start < self.node.clock.now().bound_before(LOOKUP_WAIT);
        let mut inquiry = std::pin::pin!(Fuse::terminated());
        let mut is_denied = false;
        let mut epoch_changes = None;
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            let Look { answer, coordinator, holds_for } =
                self.look(epoch, (&txn, push_to), is_denied, &mut known)?;
            let decided = matches!(
                answer.status.as_ref().and_then(|status| status.state.as_ref()),
                Some(pb::txn_status::State::Verdict(_))
            );
            if decided || answer.expired || answer.is_pushed {
                return Ok(Answer::Lookup(answer));
            }
            if let Some(coordinator) = coordinator.filter(|_| std::mem::take(&mut may_inquire)) {
                let (cluster, ids) = (self.cluster()?, [txn.id]);
                inquiry.set(async move { cluster.inquire(coordinator, &ids).await }.fuse());
            }
            // The inquiry has its own limit. The verdict or the epoch's end may come first.
            let is_inquiring = !inquiry.is_terminated();
            if !is_inquiring && now() >= until {
                return Ok(Answer::Lookup(answer));
            }
            // Most look-ups do not wait. This one looks again, so that it misses no change.
            let Some(epoch_changes) = &mut epoch_changes else {
                epoch_changes = Some(self.node.epochs.changes());
                continue;
            };
            // In any case the look-up is answered anew.
            tokio::select! {
                biased;
                denied = &mut inquiry => is_denied = !denied.is_empty(),
                () = changed => {}
                Ok(()) = epoch_changes.changed() => {}
                () = tokio::time::sleep_until(until.min(now() + holds_for)), if !is_inquiring => {}
            }
        }
    }

    fn look(
        &self,
        epoch: Option<pb::Epoch>,
        (txn, push_to): (&TxnMeta, Timestamp),
        is_denied: bool,
        known: &mut Option<(Bytes, Record)>,
    ) -> Result<Look, pb::RangeError> {
        let term = self.lead()?;
        let look = {
            let mut core = self.core.lock();
            let end = keys::next_key(&txn.anchor);
            self.check_route(&core, epoch, std::iter::once((&txn.anchor[..], &end[..])))?;
            if core.leaving(&txn.anchor) {
                return Err(errors::unavailable(format!("{} is being split", self.range)));
            }
            let bounds = span_of(&core.descriptor());
            let leader = self.leader(&mut core, term)?;
            let snapshot = self.node.engine.snapshot();
            let view = EngineView::new(&*snapshot, bounds);
            let record =
                view.record_again(&txn.anchor, txn.id, known).map_err(|e| self.broken(&e))?;
            let now = self.node.clock.monotonic();
            let clock = self.node.clock.now();
            let is_overdue = clock >= txn.overdue_at();
            // These commits take long by nature, and last as long as a row lock.
            let is_long = record.is_some_and(Record::is_open) || leader.has_part_at(&txn.anchor);
            let is_gone = |coordinator| match is_overdue && !is_long {
                true => is_denied || self.has_coordinator_failed(coordinator),
                false => is_denied || self.node.epochs.has_ended(coordinator),
            };
            let mut answer = leader.lookup(txn, record, now, is_gone)?;
            leader.push((txn, record), push_to, &mut answer);
            let (coordinator, holds_for) = match txn.coordinator(record) {
                _ if record.is_some_and(Record::is_prepared) => (None, LOOKUP_WAIT),
                NodeEpoch::NONE => (None, leader.expires_at(txn.id).saturating_sub(now)),
                coordinator if is_overdue => (Some(coordinator), LOOKUP_WAIT),
                coordinator => {
                    let left = txn.overdue_at().to_duration().saturating_sub(clock.to_duration());
                    (Some(coordinator), left.min(LOOKUP_WAIT))
                }
            };
            Look { answer, coordinator, holds_for }
        };
        self.still_leads(term)?;
        Ok(look)
    }

    pub(crate) fn heartbeat(
        &self,
        epoch: Option<pb::Epoch>,
        request: &pb::HeartbeatRequest,
    ) -> Outcome {
        let now = self.node.clock.monotonic();
        // Before the lease check: a heartbeat counts without a lease.
        let recorded = self.core.lock().leader.as_mut().map(|leader| leader.hear(request, now));
        self.lead()?;
        let end = keys::next_key(&request.anchor);
        let anchor = std::iter::once((&request.anchor[..], &end[..]));
        self.check_route(&self.core.lock(), epoch, anchor)?;
        recorded.unwrap_or_else(|| Err(errors::no_lease(self.range)))?;
        Ok(Answer::Heartbeat(pb::HeartbeatResponse {}))
    }
}
