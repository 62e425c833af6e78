//! A leader admits no commit after its deadline (rule E8), and so can tell that none with an
//! earlier deadline will be applied any more (rule E9).

use futures::future::join_all;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{NodeEpoch, Timestamp, pb};
use quorate_txn::config::LEASE;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::leader::{Admission, LeaderState};
use tokio::time::Instant;

use super::errors;
use super::replica::{Ranges, Replica};
use super::requests::{Attempt, now};

/// Until when a step of a commit may be admitted.
#[derive(Debug, Clone, Copy)]
pub(super) struct AdmitUntil {
    epoch: NodeEpoch,
    /// The deadline that the epoch had when the request was sent.
    sent: Timestamp,
}

impl AdmitUntil {
    /// For a request that has no deadline.
    pub const ANY_TIME: Self = Self { epoch: NodeEpoch::NONE, sent: Timestamp::ZERO };

    /// From the fields of a request.
    pub fn of(txn: Option<&pb::TxnMeta>, admit_until: u64) -> Self {
        let epoch = NodeEpoch::from_pb(txn.and_then(|txn| txn.epoch));
        Self { epoch, sent: Timestamp(admit_until) }
    }
}

impl Replica {
    /// Refuses a request after the latest deadline of its epoch. Call it under the range's mutex.
    /// The clock of a new leader may lag behind its predecessor's, but its `max_read_ts` does not
    /// (rule L3).
    pub(super) fn check_deadline(
        &self,
        leader: &LeaderState,
        AdmitUntil { epoch, sent }: AdmitUntil,
    ) -> Result<(), pb::RangeError> {
        let is_late = sent != Timestamp::ZERO && {
            let now = self.node.clock.now().max(leader.max_read_ts());
            now > sent && now > self.node.epochs.latest_deadline(epoch)
        };
        match is_late && !Bug::LateCommitAdmitted.is_injected() {
            true => Err(errors::unavailable("the deadline of the commit has passed")),
            false => Ok(()),
        }
    }

    /// Takes back an admission that is late. A stored lock or verdict is still reported (P2, P7).
    pub(super) fn unless_late(
        &self,
        admission: Admission,
        leader: &mut LeaderState,
        admit_until: AdmitUntil,
    ) -> Admission {
        if let Admission::Propose { ticket, .. } = &admission
            && let Err(late) = self.check_deadline(leader, admit_until)
        {
            leader.release(*ticket);
            return Admission::Answer(Answer::Error(late));
        }
        admission
    }

    /// Returns the range's keys once all that was proposed before the call is applied, under the
    /// lease of the same term.
    pub(super) async fn fence(&self, deadline: Instant) -> Option<pb::Span> {
        let term = self.lead().ok()?;
        let mut earlier = {
            let mut core = self.core.lock();
            self.leader(&mut core, term).ok().filter(|leader| leader.serves())?;
            Vec::from_iter(core.waiters.keys().copied())
        };
        if Bug::FenceBeforeApply.is_injected() {
            earlier.clear();
        }
        if !earlier.is_empty() {
            self.hurry();
            let is_applied = || {
                let core = self.core.lock();
                Ok(match earlier.iter().any(|token| core.waiters.contains_key(token)) {
                    true => Attempt::Changed(errors::unavailable("earlier entries are pending")),
                    false => Attempt::Done(Answer::Heartbeat(pb::HeartbeatResponse {})),
                })
            };
            self.retry(deadline, is_applied).await.ok()?;
        }
        let span = {
            let core = self.core.lock();
            core.state.frozen.is_none().then(|| core.span())?
        };
        self.still_leads(term).ok()?;
        Some(pb::Span { start: span.start, end: span.end })
    }
}

impl Ranges {
    /// The keys on which no commit with a deadline up to `after` will be applied any more, as far
    /// as the leaders here can tell, in their order.
    pub(crate) async fn fence(&self, after: Timestamp) -> Vec<pb::Span> {
        if self.clock.now() <= after {
            return Vec::new();
        }
        let mut replicas = self.replicas();
        // Asking a replica without a living leader wakes its range.
        replicas.retain(|replica| {
            let lease = replica.group.lease();
            lease.leader || lease.leader_node.is_none_or(|node| self.epochs.is_silent(node))
        });
        let deadline = now() + LEASE;
        let fences = Vec::from_iter(replicas.iter().map(|replica| replica.fence(deadline)));
        let mut spans = Vec::from_iter(join_all(fences).await.into_iter().flatten());
        spans.sort_by(|a, b| a.start.cmp(&b.start));
        spans.dedup_by(|next, last| {
            let adjoins = !last.end.is_empty() && last.end == next.start;
            if adjoins {
                last.end = next.end.clone();
            }
            adjoins
        });
        spans
    }
}
