//! What a node does for the locks from before epochs. It takes their keepalives. It ends a new
//! leader's wait for the holders of advisory locks (rule W9) once every gateway has reported its
//! locks and they are held here, and it ends the switch without the members that stay away.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join, try_join_all};
use quorate_proto::pb::epoch_request::Step;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::{NodeId, RangeId, TxnId, pb};
use quorate_txn::before_epochs::ADVISORY_LOCK_TTL;
use quorate_txn::keys::{KeySpan, SystemClass, system_prefix};
use tokio::time::Instant;

use super::Node;

/// The pause between two rounds of questions.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// How long an answer may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl Node {
    /// Renews owners of row locks.
    pub(super) fn keep_locks(&self, request: &pb::KeepLocksRequest) -> Answer {
        let owners = request.owner_ids.iter().filter_map(|id| TxnId::from_bytes(id));
        let owners: Vec<TxnId> = owners.collect();
        // Keepalives from or to a busy node are late (rule L9).
        let sweeps = !self.raft().is_any_node_busy();
        self.ranges.split_locks.keep(&owners, self.ranges.clock.monotonic());
        self.ranges.replicas().iter().for_each(|replica| replica.keep_locks(&owners, sweeps));
        Answer::KeepLocks(pb::KeepLocksResponse {})
    }

    /// Never returns.
    pub(super) async fn keep_old_locks(&self) {
        join(self.end_graces_on(), self.outwait_absent_members(ADVISORY_LOCK_TTL)).await;
    }

    /// A node that this leader reaches learns of epochs, and then renews no lock while it has none.
    /// So the locks of one that has had none for so long have expired.
    pub(super) async fn outwait_absent_members(&self, limit: Duration) {
        let mut absent_since = BTreeMap::new();
        while self.epochs().has_old_holders() {
            tokio::time::sleep(ANSWER_TIMEOUT).await;
            let mut absent = self.epochs().states();
            absent.retain(|row| !row.has_switched && row.live().is_none());
            if absent.is_empty() || !self.leads_advisory_locks() {
                absent_since.clear();
                continue;
            }
            let now = self.ranges.clock.monotonic();
            for pb::EpochState { node_id, begun, .. } in absent {
                if now >= *absent_since.entry((node_id, begun)).or_insert(now) + limit {
                    let request = pb::EpochRequest { node_id, step: Some(Step::Switched(true)) };
                    let deadline = Instant::now() + ANSWER_TIMEOUT;
                    // The next look repeats it.
                    let _ = self.at_meta(Ask::Epoch(request), false, deadline).await;
                }
            }
        }
    }

    fn leads_advisory_locks(&self) -> bool {
        let keys = advisory_keys();
        self.led().iter().map(|replica| replica.descriptor()).any(|range| {
            range.start <= keys.start && (range.end.is_empty() || range.end >= keys.end)
        })
    }

    async fn end_graces_on(&self) {
        loop {
            self.ranges.grace_began.notified().await;
            while self.try_to_end_graces().await {
                tokio::time::sleep(ASK_EVERY).await;
            }
        }
    }

    /// Returns whether a leader here had a grace.
    async fn try_to_end_graces(&self) -> bool {
        let keys = advisory_keys();
        let mut ranges = Vec::new();
        self.ranges.known(&keys.start, &keys.end, &mut ranges);
        let replicas = ranges.iter().filter_map(|d| self.ranges.replica(RangeId(d.range_id)));
        let graces = Vec::from_iter(replicas.filter_map(|at| Some((at.grace_end()?, at))));
        if graces.is_empty() {
            return false;
        }
        // The questions follow the beginning of these graces, so no earlier grant is left out.
        if let Some(held) = self.advisory_locks_of_all().await {
            graces.iter().for_each(|(end, replica)| replica.end_grace(*end, &held));
        }
        true
    }

    /// `None` unless every member answers, or none holds a lock that is not stored.
    async fn advisory_locks_of_all(&self) -> Option<Vec<pb::ClaimedLocks>> {
        if !self.epochs().has_old_holders() {
            return Some(Vec::new());
        }
        let list = Ask::Report(Default::default());
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let Ok(Answer::Report(report)) = self.at_meta(list, false, deadline).await else {
            return None;
        };
        let members = report.nodes.iter().filter(|n| n.standing() != pb::NodeStanding::Removed);
        let ask = async |node: &pb::NodeInfo| self.advisory_locks_of(NodeId(node.node_id)).await;
        Some(try_join_all(members.map(ask)).await.ok()?.concat())
    }

    async fn advisory_locks_of(&self, node: NodeId) -> Result<Vec<pb::ClaimedLocks>, ()> {
        if node == self.id() {
            return Ok(self.advisory_locks().owners);
        }
        let ask = Ask::AdvisoryLocks(pb::AdvisoryLocksRequest {});
        let reply = self.call_node(node, Some(ask), ANSWER_TIMEOUT).await.map_err(drop)?;
        match reply.node.and_then(|answer| answer.body) {
            Some(Answer::AdvisoryLocks(answer)) => Ok(answer.owners),
            _ => Err(()),
        }
    }

    /// The locks of this node's gateway. One that has not started has none.
    pub(super) fn advisory_locks(&self) -> pb::AdvisoryLocksResponse {
        let owners = self.gateway.get().map(|gateway| gateway.advisory_locks());
        pb::AdvisoryLocksResponse { owners: owners.unwrap_or_default() }
    }
}

fn advisory_keys() -> KeySpan {
    let start = system_prefix(SystemClass::AdvisoryLocks);
    KeySpan::new(start.clone(), quorate_txn::keys::prefix_end(&start))
}
