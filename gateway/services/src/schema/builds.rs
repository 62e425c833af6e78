//! Long-running work on this gateway that other gateways would otherwise consider abandoned: index
//! builds, restores, scheduled backups and temporary schemas, each under the id of its object.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, join_all, select};
use parking_lot::Mutex;
use quorate_kvclient::KvClient;
use quorate_planner::catalog::ObjectId;
use quorate_proto::{NodeEpoch, NodeId, pb};
use quorate_txn::injected_bugs::Bug;

use super::fencing;
use crate::cluster::Cluster;
use crate::config::{ABANDONED_AFTER, BUILDER_TIMEOUT};

/// Marks work as in progress until dropped.
#[derive(Debug)]
pub struct BuildGuard {
    builds: Arc<Mutex<BTreeMap<ObjectId, usize>>>,
    table: ObjectId,
}

impl Drop for BuildGuard {
    fn drop(&mut self) {
        let mut builds = self.builds.lock();
        if let Some(count) = builds.get_mut(&self.table) {
            *count -= 1;
            if *count == 0 {
                builds.remove(&self.table);
            }
        }
    }
}

/// The work in progress here, and the means to ask other gateways about theirs.
pub struct Builds {
    kv: Arc<KvClient>,
    cluster: Arc<Cluster>,
    /// The number of live guards for each id.
    running: Arc<Mutex<BTreeMap<ObjectId, usize>>>,
}

impl Builds {
    /// An empty list of work in progress.
    pub fn new(kv: &Arc<KvClient>, cluster: &Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self { kv: kv.clone(), cluster: cluster.clone(), running: Arc::default() })
    }

    /// Registers work on a table until the guard is dropped.
    pub fn begin(&self, table: ObjectId) -> BuildGuard {
        *self.running.lock().entry(table).or_default() += 1;
        BuildGuard { builds: self.running.clone(), table }
    }

    /// The ids with work in progress on this gateway.
    pub fn tables(&self) -> Vec<ObjectId> {
        self.running.lock().keys().copied().collect()
    }

    /// Whether each live epoch denies that it works on a table, or ends first (rule J1). `None` if
    /// some member has no epochs yet, or the cluster does not answer.
    pub(crate) async fn is_denied(&self, table: ObjectId) -> Option<bool> {
        let report = self.cluster.report().await.ok()?;
        let is_old = |row: &pb::EpochState| row.is_before_epochs() && !row.has_switched;
        if report.epochs.is_empty() || report.epochs.iter().any(is_old) {
            return None;
        }
        self.cluster.adopt_members(&report);
        let denies = async |epoch: NodeEpoch| {
            let asked = pin!(self.cluster.ask_barrier(epoch.node, pb::BarrierRequest::default()));
            let ended = pin!(self.kv.epochs().ended(epoch));
            match select(asked, ended).await {
                Either::Left((answer, _)) => answer.is_some_and(|answer| {
                    answer.epoch == epoch.number && !answer.building_tables.contains(&table.0)
                }),
                Either::Right(_) => true,
            }
        };
        let live = Vec::from_iter(report.epochs.iter().filter_map(pb::EpochState::live));
        let denials = join_all(live.into_iter().map(denies)).await;
        let is_here = self.tables().contains(&table);
        Some(Bug::LiveWorkAbandoned.is_injected() || !is_here && !denials.contains(&false))
    }

    /// Whether no gateway works on this id any more. `since` is the time from which it has been
    /// seen without a builder. This outwaits a stalled node, because its sessions outlive its
    /// epoch, and nobody waits for their temporary tables, their restores or a backup.
    pub async fn is_abandoned(&self, table: ObjectId, since: &mut Duration) -> bool {
        let now = self.kv.clock().monotonic();
        let seen_for = now.saturating_sub(*since);
        if seen_for < ABANDONED_AFTER {
            return false;
        }
        match self.is_built(table).await {
            Some(true) => {
                *since = now;
                false
            }
            None => seen_for >= BUILDER_TIMEOUT,
            Some(false) => true,
        }
    }

    /// Whether any gateway works on this id; `None` if none reports it but some do not answer.
    pub(crate) async fn is_built(&self, table: ObjectId) -> Option<bool> {
        let nodes = self.cluster.members().await.ok()?;
        let asked = nodes
            .iter()
            .copied()
            .map(|node| self.cluster.ask_barrier(node, pb::BarrierRequest::default()));
        let answers = join_all(asked).await;
        let builds = |answer: &Option<pb::BarrierResponse>| {
            answer.as_ref().is_some_and(|answer| answer.building_tables.contains(&table.0))
        };
        if self.tables().contains(&table) || answers.iter().any(builds) {
            return Some(true);
        }
        if answers.iter().all(Option::is_some) {
            return Some(false);
        }
        let mut stopped = fencing::fences(&self.kv).await.ok()?.stopped;
        // Only a clean stop ends an epoch without a bound above its beginning (rule E3).
        let has_stopped =
            |row: &&pb::EpochState| row.has_ended(row.begun) && row.admitted_until < row.begun;
        let rows = self.cluster.report().await.ok()?.epochs;
        stopped.extend(rows.iter().filter(has_stopped).map(|row| NodeId(row.node_id)));
        let mut answers = nodes.iter().zip(answers);
        answers.all(|(node, answer)| answer.is_some() || stopped.contains(node)).then_some(false)
    }
}
