//! The barrier of a schema change. Once it completes, no transaction that uses an older catalog
//! commits on any gateway.
//!
//! # Step by step
//! 1. After the change has committed, the list of nodes is read from the meta range. A node that
//!    joins later reads a catalog that has the change.
//! 2. Each node is asked to adopt the newer catalog and to answer when no older transaction can
//!    commit. The nodes of the previous list are asked while the new one is read.
//! 3. For nodes that do not answer: [`CATALOG_LEASE`] after the change, no commit begins with the
//!    older catalog. Commits that began earlier, and may still be in some log, started below the
//!    clock at that time. Every range refuses them once its transaction floor is raised to that
//!    reading (rule P6), which is done only after all other earlier commits are past their retry
//!    deadlines. A range that is not available then is left for later (`floors`).
//!
//! Step 3 runs once for a node that stays away or has left: the node is marked beforehand, and is
//! not asked while the mark exists (`fencing`). The cluster also takes that step on its own when a
//! node has been silent for a while. A node that stops cleanly needs no such step (rule N12).
//!
//! A pause alone would not suffice in step 3: an entry of a partitioned leader can be applied
//! whenever its range regains a majority, however late.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quorate_kvclient::prepared::Prepared;
use quorate_kvclient::table_locks::{Grantors, LockHost, MissedFence, TableLock};
use quorate_kvclient::{KvClient, runtime};
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::SqlError;
use quorate_proto::{NodeId, Timestamp, pb};
use quorate_txn::config::{ATTEMPT_TIMEOUT, TXN_FLOOR_LAG_MIN};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::{keys, long_leases};

use super::catalog::CatalogStore;
use super::fencing::{self, Fences};
use super::floors::{self, Disturbed};
use crate::cluster::{Cluster, removed_nodes};
use crate::config::{BARRIER_TIMEOUT, CATALOG_LEASE, FENCE_AFTER};

/// The assumed bound on the drift between monotonic clocks, in percent.
const DRIFT_PERCENT: u32 = 10;

/// Runs barriers on all gateways, and fences off those that do not answer.
pub struct Barrier {
    kv: Arc<KvClient>,
    catalog: Arc<CatalogStore>,
    cluster: Arc<Cluster>,
    /// Removed nodes whose last commits every range already refuses.
    fenced: Mutex<BTreeSet<NodeId>>,
    /// The nodes that a table lock is having fenced off.
    fencing: Mutex<BTreeSet<NodeId>>,
    /// The members that were not fenced off when they were last listed.
    last_members: Mutex<BTreeSet<NodeId>>,
    /// Some range lacked its fence at the last look.
    has_missed: AtomicBool,
}

impl Barrier {
    pub(crate) fn new(
        kv: &Arc<KvClient>,
        catalog: &Arc<CatalogStore>,
        cluster: &Arc<Cluster>,
    ) -> Arc<Self> {
        let barrier = Arc::new(Self {
            kv: kv.clone(),
            catalog: catalog.clone(),
            cluster: cluster.clone(),
            fenced: Mutex::default(),
            fencing: Mutex::default(),
            last_members: Mutex::default(),
            has_missed: AtomicBool::default(),
        });
        kv.table_locks.set_host(Arc::<Self>::downgrade(&barrier));
        barrier
    }

    /// Lists the gateways that are not fenced off.
    async fn unfenced(&self) -> Result<(Grantors, pb::ReportResponse), SqlError> {
        // Read first: a node joins these after the spans that its fence has missed are stored.
        let fenced_here = self.fenced.lock().clone();
        let (report, Fences { nodes: fenced, missed, .. }) =
            futures::try_join!(self.cluster.report(), fencing::fences(&self.kv))?;
        let removed = &(&removed_nodes(&report) - &fenced_here) - &fenced;
        let members = &self.cluster.adopt_members(&report) - &fenced;
        self.last_members.lock().clone_from(&members);
        self.has_missed.store(!missed.is_empty(), Ordering::Relaxed);
        let all_time = report.nodes.len().max(members.len());
        Ok((Grantors { members, removed, all_time, missed }, report))
    }

    /// Steps 1 and 2. Returns the gateways that have not answered, and what earlier fences missed.
    async fn ask_all(
        &self,
        version: u64,
    ) -> Result<(BTreeSet<NodeId>, Vec<MissedFence>, pb::ReportResponse), SqlError> {
        let (delta, expected) = (self.catalog.delta_of(version), self.last_members());
        let ask = |node: &NodeId| self.barrier_at(*node, version, delta.clone());
        let mut asked: FuturesUnordered<_> = expected.iter().map(ask).collect();
        let (mut answers, mut listing) = (BTreeMap::new(), Box::pin(self.unfenced()));
        let (Grantors { members, removed: mut silent, missed, .. }, report) = loop {
            tokio::select! {
                biased;
                listed = &mut listing => break listed?,
                Some((node, has_answered)) = asked.next() => answers.insert(node, has_answered),
            };
        };
        asked.extend(members.difference(&expected).map(ask));
        while members.iter().any(|node| !answers.contains_key(node)) {
            answers.extend(asked.next().await);
        }
        silent.extend(members.iter().filter(|node| !answers[node]));
        if silent.is_empty() {
            return Ok((silent, missed, report));
        }
        // Rule N12: a node may have stopped between the list and the question.
        let (Grantors { members, removed, missed, .. }, _) = Box::pin(self.unfenced()).await?;
        silent.retain(|node| members.contains(node) || removed.contains(node));
        Ok((silent, missed, report))
    }

    /// Waits until no gateway can commit a transaction that uses an older catalog.
    ///
    /// # Errors
    /// The nodes cannot be listed, or a range with `disturbed` keys cannot be fenced: older
    /// transactions may still commit there.
    pub(crate) async fn wait_for_all(
        &self,
        version: u64,
        disturbed: Disturbed<'_>,
    ) -> Result<(), SqlError> {
        let here =
            async { Ok(runtime::within(BARRIER_TIMEOUT, self.catalog.barrier(version)).await) };
        let ((silent, mut missed, report), here) = futures::try_join!(self.ask_all(version), here)?;
        let here = matches!(here, Some(Ok(adopted)) if adopted >= version);
        if !here || !silent.is_empty() {
            tracing::warn!(
                version,
                "a gateway does not answer: the change waits and fences it off"
            );
            missed.extend(self.fence_off(&silent, &report).await?);
        }
        floors::make_up_for_needed((&self.kv, &self.catalog.current()), &missed, disturbed).await
    }

    /// Waits until every gateway has read a change that keeps the catalog's version, or cannot use
    /// its copy any more. Old transactions may go on, so none is fenced off.
    pub(crate) async fn wait_until_read(&self) {
        let lease = long_leases::lease(CATALOG_LEASE + CATALOG_LEASE * DRIFT_PERCENT / 100);
        let ask = async |node: NodeId| {
            let request = pb::BarrierRequest { reads_catalog: true, ..Default::default() };
            self.cluster.ask_barrier(node, request).await.is_some()
        };
        let ask_all = async {
            let have_read = match self.unfenced().await {
                Ok((Grantors { members, removed, .. }, _)) if removed.is_empty() => {
                    let here = self.cluster.connector().this_node();
                    let others = members.into_iter().filter(|node| Some(*node) != here);
                    !futures::future::join_all(others.map(ask)).await.contains(&false)
                }
                _ => false,
            };
            if !have_read {
                std::future::pending::<()>().await;
            }
        };
        runtime::within(lease, ask_all).await;
    }

    /// Step 3. Marks only spare later changes the wait, so fencing proceeds even if they cannot be
    /// written. Returns the spans that it has not reached.
    async fn fence_off(
        &self,
        silent: &BTreeSet<NodeId>,
        report: &pb::ReportResponse,
    ) -> Result<Vec<MissedFence>, SqlError> {
        self.last_members.lock().retain(|node| !silent.contains(node));
        let marks = fencing::mark(&self.kv, silent).await.unwrap_or_default();
        let clock = self.kv.clock();
        let lease = long_leases::lease(CATALOG_LEASE + CATALOG_LEASE * DRIFT_PERCENT / 100);
        runtime::pause(lease + clock.max_offset()).await;
        let floor = clock.now();
        runtime::pause(TXN_FLOOR_LAG_MIN + clock.max_offset()).await;
        let missed = self.fence(floor).await?;
        self.fenced.lock().extend(removed_nodes(report));
        if let Err(error) = fencing::confirm(&self.kv, &marks).await {
            tracing::debug!(%error, "silent gateways will be fenced off once more");
        }
        Ok(missed)
    }

    /// Fences off silent nodes before a schema change has to wait for that.
    pub async fn fence_silent_nodes(&self) -> Result<(), SqlError> {
        let report = self.cluster.report().await?;
        let limit = long_leases::lease(FENCE_AFTER);
        let silent =
            report.loads.iter().filter(|load| Duration::from_millis(load.silent_ms) >= limit);
        let silent: BTreeSet<_> =
            silent.map(|load| NodeId(load.node_id)).chain(removed_nodes(&report)).collect();
        if silent.is_empty() && !self.has_missed.load(Ordering::Relaxed) {
            return Ok(());
        }
        let Fences { nodes, missed, .. } = fencing::fences(&self.kv).await?;
        self.has_missed.store(!missed.is_empty(), Ordering::Relaxed);
        let silent = &silent - &nodes;
        if !silent.is_empty() {
            return self.fence_off(&silent, &report).await.map(drop);
        }
        let attempts = missed.iter().map(|missed| floors::make_up_for(&self.kv, missed));
        futures::future::join_all(attempts).await.into_iter().collect()
    }

    /// Returns the node, and whether it has answered.
    async fn barrier_at(
        &self,
        node: NodeId,
        version: u64,
        delta: Option<pb::CatalogDelta>,
    ) -> (NodeId, bool) {
        let request = pb::BarrierRequest { catalog_version: version, delta, ..Default::default() };
        let answer = self.cluster.ask_barrier(node, request).await;
        (node, answer.is_some_and(|answer| answer.catalog_version >= version))
    }

    /// Makes every range of the database refuse commits that started below `floor`, or records the
    /// spans of those that are not available.
    async fn fence(&self, floor: Timestamp) -> Result<Vec<MissedFence>, SqlError> {
        let all =
            MissedFence { start: Bytes::from_static(keys::DB_START), end: Bytes::new(), floor };
        let missed = floors::raise(&self.kv, &all, ATTEMPT_TIMEOUT).await?;
        let missed = Vec::from_iter(missed.into_iter().map(|(fence, _)| fence));
        let missed = if Bug::MissedFencesForgotten.is_injected() { Vec::new() } else { missed };
        fencing::note_missed(&self.kv, &missed).await?;
        self.has_missed.fetch_or(!missed.is_empty(), Ordering::Relaxed);
        Ok(missed)
    }
}

#[async_trait::async_trait]
impl LockHost for Barrier {
    async fn grantors(&self) -> Result<Grantors, SqlError> {
        let (grantors, _) = self.unfenced().await?;
        if self
            .cluster
            .connector()
            .this_node()
            .is_some_and(|node| !grantors.members.contains(&node))
        {
            // This gateway was fenced off, and learns the locks of the others with the catalog.
            self.catalog.refresh().await?;
        }
        Ok(grantors)
    }

    fn last_members(&self) -> BTreeSet<NodeId> {
        self.last_members.lock().clone()
    }

    fn begin_fence(self: Arc<Self>, node: NodeId) {
        if !self.fencing.lock().insert(node) {
            return;
        }
        tracing::warn!(node = node.0, "a gateway does not answer: a table lock fences it off");
        runtime::spawn_if_running(async move {
            let fence =
                async { self.fence_off(&[node].into(), &self.cluster.report().await?).await };
            if let Err(error) = fence.await {
                tracing::debug!(%error, "the gateway is fenced off later");
            }
            self.fencing.lock().remove(&node);
        });
    }

    async fn fence_missed(
        &self,
        missed: &[MissedFence],
        tables: &[ObjectId],
    ) -> Result<(), SqlError> {
        let catalog = self.catalog.refresh().await?;
        floors::make_up_for_needed((&self.kv, &catalog), missed, Disturbed::Tables(tables)).await
    }

    fn catalog_version(&self) -> u64 {
        self.catalog.current().version()
    }

    async fn refresh_catalog(&self) -> Result<(), SqlError> {
        self.catalog.refresh().await.map(drop)
    }

    async fn prepared(&self) -> Result<Vec<Prepared>, SqlError> {
        self.kv.list_prepared().await
    }

    fn has_unsettled_commit(&self, lock: TableLock) -> bool {
        self.catalog.pins.lock().commits_against(lock)
    }
}
