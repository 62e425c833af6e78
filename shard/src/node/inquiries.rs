//! Frees the row locks of owners whose epoch has ended, or whose gateway denies that they run (rule
//! E10).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::{NodeEpoch, TxnId};
use quorate_txn::config::LOCK_WAIT;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::liveness::inquiry;
use tokio::time::Instant;

use super::Node;
use super::config::SWEEP_EVERY;
use super::maintenance::Every;

impl Node {
    /// Looks at the locks while there are any, and whenever an epoch changes. A sweep finds those
    /// that were handed over and that nobody has asked for since.
    pub(super) async fn free_locks_on(&self) {
        let mut changes = self.epochs().changes();
        let mut sweeps = Every::new(SWEEP_EVERY);
        let mut has_changed = false;
        loop {
            let may_have_locks = self.ranges.may_have_row_locks.swap(false, Ordering::Relaxed);
            let is_due = may_have_locks || has_changed || sweeps.due(Instant::now());
            let round = async {
                if is_due {
                    self.free_locks().await;
                }
                tokio::time::sleep(LOCK_WAIT).await;
            };
            has_changed = tokio::select! {
                biased;
                Ok(()) = changes.changed() => true,
                () = round => false,
            };
        }
    }

    async fn free_locks(&self) {
        let epochs = self.epochs();
        let asked_at = self.ranges.clock.monotonic();
        let has_ended = |_, epoch: NodeEpoch, _| {
            epochs.has_ended(epoch) && !Bug::DeadLocksKept.is_injected()
                || Bug::SilenceFreesLocks.is_injected() && epochs.is_silent(epoch.node)
        };
        let mut idle = BTreeMap::<NodeEpoch, BTreeSet<TxnId>>::new();
        for (id, epoch, last_seen) in self.drop_gone_owners(&has_ended) {
            self.ranges.may_have_row_locks.store(true, Ordering::Relaxed);
            if last_seen + LOCK_WAIT <= asked_at {
                idle.entry(epoch).or_default().insert(id);
            }
        }
        let inquire = async |(epoch, ids): (NodeEpoch, BTreeSet<TxnId>)| {
            let denied = self.denied_by(epoch, &Vec::from_iter(ids)).await;
            let denied = BTreeSet::from_iter(denied.unwrap_or_default());
            if !denied.is_empty() {
                // An owner may run again, and its later requests show that.
                self.drop_gone_owners(&|id, _, at| at < asked_at && denied.contains(&id));
            }
        };
        join_all(idle.into_iter().map(inquire)).await;
    }

    fn drop_gone_owners(
        &self,
        is_gone: &dyn Fn(TxnId, NodeEpoch, Duration) -> bool,
    ) -> Vec<(TxnId, NodeEpoch, Duration)> {
        let replicas = self.ranges.replicas();
        replicas.iter().flat_map(|replica| replica.drop_gone_owners(is_gone)).collect()
    }

    /// The ids that the holder of an epoch denies; `None` without an answer.
    pub(super) async fn denied_by(&self, epoch: NodeEpoch, ids: &[TxnId]) -> Option<Vec<TxnId>> {
        let request = inquiry::about(epoch, ids);
        if epoch.node == self.id() {
            return Some(inquiry::denied(ids, &self.epochs().answer(&request)));
        }
        if !inquiry::may_answer(self.epochs().silence(epoch.node)) {
            return None;
        }
        let call = self.ask(epoch.node, Some(Ask::Inquire(request)), LOCK_WAIT);
        match self.epochs().while_reached(epoch.node, call).await?.ok()?.node?.body? {
            Answer::Inquire(answer) => Some(inquiry::denied(ids, &answer)),
            _ => None,
        }
    }
}
