//! The barrier of a schema change. Once it completes, no transaction that uses an older catalog
//! commits on any gateway (rule E9).
//!
//! # Step by step
//! 1. After the change has committed, the epochs of all nodes are read from the meta range. An
//!    epoch that begins later reads a catalog that has the change.
//! 2. The holder of each live epoch is asked to adopt the newer catalog, and to answer when no
//!    older transaction can commit. That is repeated until it answers, or the epoch has ended. The
//!    nodes of the previous list are asked while the new one is read.
//! 3. The epochs that have ended are fenced (`floors`), once for the whole cluster.
//!
//! A gateway from before epochs is asked once, and else fenced off by time (`before_epochs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quorate_kvclient::prepared::Prepared;
use quorate_kvclient::table_locks::{Grantors, LockHost, MissedFence, TableLock};
use quorate_kvclient::{KvClient, runtime};
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::SqlError;
use quorate_proto::pb::epoch_request::Step;
use quorate_proto::pb::{node_request, node_response};
use quorate_proto::{NodeEpoch, NodeId, Timestamp, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::long_leases;

use super::before_epochs;
use super::catalog::CatalogStore;
use super::fencing::{self, Fences};
use super::floors::{self, Disturbed};
use crate::before_epochs::FENCE_AFTER;
use crate::cluster::{Cluster, removed_nodes};
use crate::config::{
    ANNOUNCE_RETRY_PAUSE, ANNOUNCE_TIMEOUT, BARRIER_POLL_INTERVAL, BARRIER_TIMEOUT,
};

/// Runs barriers on all gateways, and fences off those that do not answer.
pub struct Barrier {
    kv: Arc<KvClient>,
    catalog: Arc<CatalogStore>,
    cluster: Arc<Cluster>,
    /// Held while epochs are fenced: the ends that this gateway has fenced, by node.
    turn: tokio::sync::Mutex<BTreeMap<u64, u64>>,
    /// Removed nodes from before epochs whose last commits every range already refuses.
    fenced: Mutex<BTreeSet<NodeId>>,
    /// The nodes from before epochs that a table lock is having fenced off.
    fencing: Mutex<BTreeSet<NodeId>>,
    /// The members that were not fenced off when they were last listed.
    last_members: Mutex<BTreeSet<NodeId>>,
    /// Some range lacked its fence at the last look.
    has_missed: AtomicBool,
}

/// The outcome of steps 1 and 2.
struct Asked {
    /// The list of step 1.
    listed: Grantors,
    /// The gateways from before epochs that have left, or have not answered.
    silent: BTreeSet<NodeId>,
    /// An epoch of the list has ended without an answer.
    has_lost_epoch: bool,
}

/// Whether a node's gateway is judged in the old way. Once the cluster has epochs, a node without a
/// row holds nothing.
fn is_before_epochs(states: &[pb::EpochState], node: NodeId) -> bool {
    states.is_empty() || states.iter().any(|row| row.node_id == node.0 && row.is_before_epochs())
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
            turn: tokio::sync::Mutex::default(),
            fenced: Mutex::default(),
            fencing: Mutex::default(),
            last_members: Mutex::default(),
            has_missed: AtomicBool::default(),
        });
        kv.table_locks.set_host(Arc::<Self>::downgrade(&barrier));
        barrier
    }

    /// Lists the gateways that are not fenced off.
    async fn unfenced(&self) -> Result<Grantors, SqlError> {
        // Read first: a fence is confirmed after the spans that it has missed are stored.
        let fenced_here = self.fenced.lock().clone();
        let known = self.kv.epochs().states();
        let (report, mut fences) =
            futures::try_join!(self.cluster.report(), fencing::fences(&self.kv))?;
        self.kv.epochs().learn(&report.epochs);
        let was_known = |row: &pb::EpochState| {
            let is_same =
                |of: &pb::EpochState| of.node_id == row.node_id && of.fenced >= row.fenced;
            row.fenced == 0 || known.iter().any(is_same)
        };
        if !report.epochs.iter().all(was_known) {
            fences = Box::pin(fencing::fences(&self.kv)).await?;
        }
        let Fences { nodes: fenced, missed, .. } = fences;
        let mut removed = &(&removed_nodes(&report) - &fenced_here) - &fenced;
        let mut members = &self.cluster.adopt_members(&report) - &fenced;
        removed.retain(|node| is_before_epochs(&report.epochs, *node));
        members.retain(|node| is_before_epochs(&report.epochs, *node));
        members.extend(report.epochs.iter().filter_map(|row| Some(row.live()?.node)));
        self.last_members.lock().clone_from(&members);
        self.has_missed.store(!missed.is_empty(), Ordering::Relaxed);
        let all_time = report.nodes.len().max(members.len());
        Ok(Grantors { members, removed, epochs: report.epochs, all_time, missed })
    }

    /// Steps 1 and 2.
    async fn ask_all(&self, request: &pb::BarrierRequest) -> Result<Asked, SqlError> {
        let epochs = self.kv.epochs();
        let mut changes = epochs.changes();
        let mut overdue_at = self.kv.clock().monotonic() + BARRIER_TIMEOUT;
        // A gateway has read its own change.
        let excused = self.cluster.connector().this_node().filter(|_| request.reads_catalog);
        let mut pending = self.last_members();
        pending.retain(|node| Some(*node) != excused);
        let mut asked = FuturesUnordered::new();
        for node in &pending {
            asked.push(self.barrier_at(*node, request, false));
        }
        let mut answers = BTreeMap::new();
        let mut listing = Box::pin(self.unfenced());
        let listed = loop {
            tokio::select! {
                biased;
                listed = &mut listing => break listed?,
                Some((node, epoch)) = asked.next() => {
                    pending.remove(&node);
                    answers.insert(node, epoch);
                }
            }
        };
        let mut open = BTreeMap::from_iter(listed.members.iter().map(|at| (*at, NodeEpoch::NONE)));
        open.extend(listed.epochs.iter().filter_map(|row| row.live()).map(|of| (of.node, of)));
        open.retain(|node, _| Some(*node) != excused);
        let mut outcome = Asked { silent: listed.removed.clone(), listed, has_lost_epoch: false };
        loop {
            open.retain(|node, epoch| match answers.get(node) {
                Some(answered) if *answered == Some(epoch.number) => false,
                Some(_) if epoch.is_none() => {
                    outcome.silent.insert(*node);
                    false
                }
                _ if epochs.has_ended(*epoch) => {
                    outcome.has_lost_epoch = true;
                    false
                }
                _ => true,
            });
            if open.is_empty() {
                return Ok(outcome);
            }
            for node in open.keys() {
                if pending.insert(*node) {
                    asked.push(self.barrier_at(*node, request, answers.contains_key(node)));
                }
            }
            tokio::select! {
                biased;
                () = runtime::pause(overdue_at.saturating_sub(self.kv.clock().monotonic())) => {
                    Box::pin(self.have_ended(&open)).await?;
                    overdue_at = self.kv.clock().monotonic() + ANNOUNCE_RETRY_PAUSE;
                }
                Some((node, epoch)) = asked.next() => {
                    pending.remove(&node);
                    answers.insert(node, epoch);
                }
                Ok(()) = changes.changed() => {}
            }
        }
    }

    /// Asks a node once. Returns it with the number of the epoch that has answered, if any.
    async fn barrier_at(
        &self,
        node: NodeId,
        request: &pb::BarrierRequest,
        is_repeated: bool,
    ) -> (NodeId, Option<u64>) {
        if is_repeated {
            runtime::pause(BARRIER_POLL_INTERVAL).await;
        }
        let epochs = self.kv.epochs();
        let answer = self.cluster.ask_barrier(node, request.clone());
        let answer = match epochs.state(node).is_some_and(|row| !row.is_before_epochs()) {
            true => epochs.while_reached(node, answer).await.flatten(),
            false => answer.await,
        };
        let answer = answer.filter(|answer| answer.catalog_version >= request.catalog_version);
        (node, answer.map(|answer| answer.epoch))
    }

    /// Asks the meta range's leader not to renew the epochs of nodes that answer no barrier.
    async fn have_ended(&self, open: &BTreeMap<NodeId, NodeEpoch>) -> Result<(), SqlError> {
        for epoch in open.values() {
            if !epoch.is_none() {
                tracing::warn!(%epoch, "a gateway does not answer a barrier: its epoch is ended");
                self.take_step(epoch.node.0, Step::End(epoch.number)).await?;
            }
        }
        Ok(())
    }

    async fn take_step(&self, node_id: u64, step: Step) -> Result<(), SqlError> {
        let request = node_request::Body::Epoch(pb::EpochRequest { node_id, step: Some(step) });
        if let node_response::Body::Epoch(answer) = self.cluster.ask_any_node(request).await? {
            self.kv.epochs().learn(&answer.states);
        }
        Ok(())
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
        let delta = self.catalog.delta_of(version);
        let request = pb::BarrierRequest { catalog_version: version, delta, ..Default::default() };
        let is_old = self.kv.epochs().newest().is_none();
        let here =
            async { Ok(runtime::within(BARRIER_TIMEOUT, self.catalog.barrier(version)).await) };
        let (Asked { mut listed, mut silent, has_lost_epoch }, here) =
            futures::try_join!(Box::pin(self.ask_all(&request)), here)?;
        if has_lost_epoch || !silent.is_empty() {
            // A silent gateway may have stopped cleanly (rule N12), or have begun its first epoch.
            listed = Box::pin(self.unfenced()).await?;
            silent.retain(|node| {
                is_before_epochs(&listed.epochs, *node)
                    && (listed.members.contains(node) || listed.removed.contains(node))
            });
        }
        if listed.epochs.iter().any(|row| row.needs_fence())
            && !Bug::EndedTakenForFenced.is_injected()
        {
            Box::pin(self.fence_epochs(&listed.epochs)).await?;
            listed.missed = Box::pin(fencing::fences(&self.kv)).await?.missed;
        }
        let here = matches!(here, Some(Ok(adopted)) if adopted >= version);
        if is_old && !here || !silent.is_empty() {
            tracing::warn!(
                version,
                "a gateway does not answer: the change waits and fences it off"
            );
            listed.missed.extend(Box::pin(self.fence_off(&silent, &listed.removed)).await?);
        }
        let catalog = self.catalog.current();
        floors::make_up_for_needed((&self.kv, &catalog), &listed.missed, disturbed).await
    }

    /// Waits until every gateway has read a change that keeps the catalog's version, or cannot use
    /// its copy any more. Old transactions may go on, so none is fenced off.
    pub(crate) async fn wait_until_read(&self) {
        let request = pb::BarrierRequest { reads_catalog: true, ..Default::default() };
        let all_have_read = async {
            loop {
                match self.ask_all(&request).await {
                    Ok(asked) if asked.silent.is_empty() => return,
                    Ok(_) => return runtime::pause(before_epochs::longest_lease()).await,
                    Err(_) => runtime::pause(ANNOUNCE_RETRY_PAUSE).await,
                }
            }
        };
        let limit = match self.kv.epochs().states().is_empty() {
            true => before_epochs::longest_lease(),
            false => long_leases::lease(ANNOUNCE_TIMEOUT),
        };
        runtime::within(limit, Box::pin(all_have_read)).await;
    }

    /// Step 3, for these rows of a report.
    async fn fence_epochs(&self, states: &[pb::EpochState]) -> Result<(), SqlError> {
        let mut done = self.turn.lock().await;
        let mut ended = states.to_vec();
        // Not by the rows that rounds have brought, which may be from before a recovery (rule U1).
        ended.retain(|row| row.needs_fence() && done.get(&row.node_id) < Some(&row.ended));
        let Some(after) = ended.iter().map(|row| row.admitted_until).max() else { return Ok(()) };
        let all = floors::all_keys(Timestamp(after));
        let missed = floors::fence_by_deadline(&self.kv, all, |_: &MissedFence| true).await;
        let missed = fencing::note_missed(&self.kv, missed).await?;
        self.has_missed.fetch_or(!missed.is_empty(), Ordering::Relaxed);
        for row in ended {
            self.take_step(row.node_id, Step::Fenced(row.ended)).await?;
            done.insert(row.node_id, row.ended);
        }
        Ok(())
    }

    /// Fences off gateways from before epochs. Returns the spans that it has not reached.
    async fn fence_off(
        &self,
        silent: &BTreeSet<NodeId>,
        removed: &BTreeSet<NodeId>,
    ) -> Result<Vec<MissedFence>, SqlError> {
        self.last_members.lock().retain(|node| !silent.contains(node));
        let missed = before_epochs::fence_off(&self.kv, silent).await?;
        self.has_missed.fetch_or(!missed.is_empty(), Ordering::Relaxed);
        self.fenced.lock().extend(removed);
        Ok(missed)
    }

    /// Fences ended epochs, silent nodes and missed spans before a schema change has to do that.
    pub async fn fence_silent_nodes(&self) -> Result<(), SqlError> {
        let report = self.cluster.report().await?;
        self.fence_epochs(&report.epochs).await?;
        let limit = long_leases::lease(FENCE_AFTER);
        let removed = removed_nodes(&report);
        let silent =
            report.loads.iter().filter(|load| Duration::from_millis(load.silent_ms) >= limit);
        let mut silent = BTreeSet::from_iter(silent.map(|load| NodeId(load.node_id)));
        silent.extend(&removed);
        silent.retain(|node| is_before_epochs(&report.epochs, *node));
        if silent.is_empty() && !self.has_missed.load(Ordering::Relaxed) {
            return Ok(());
        }
        let Fences { nodes, missed, .. } = fencing::fences(&self.kv).await?;
        self.has_missed.store(!missed.is_empty(), Ordering::Relaxed);
        let silent = &silent - &nodes;
        if !silent.is_empty() {
            return self.fence_off(&silent, &removed).await.map(drop);
        }
        let attempts = missed.iter().map(|missed| floors::make_up_for(&self.kv, missed, &|_| true));
        futures::future::join_all(attempts).await.into_iter().collect()
    }
}

#[async_trait::async_trait]
impl LockHost for Barrier {
    async fn grantors(&self) -> Result<Grantors, SqlError> {
        let grantors = self.unfenced().await?;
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
            let fence = async {
                let report = self.cluster.report().await?;
                if !is_before_epochs(&report.epochs, node) {
                    return self.fence_epochs(&report.epochs).await;
                }
                self.fence_off(&[node].into(), &removed_nodes(&report)).await.map(drop)
            };
            if let Err(error) = fence.await {
                tracing::debug!(%error, "the gateway is fenced off later");
            }
            self.fencing.lock().remove(&node);
        });
    }

    async fn fence(&self, node: NodeId) -> Result<(), SqlError> {
        let mut states = self.cluster.report().await?.epochs;
        states.retain(|row| row.node_id == node.0);
        self.fence_epochs(&states).await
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
