//! The barrier of a schema change: when it is over, no transaction that goes by an older catalog
//! commits any more, on any gateway.
//!
//! # Step by step
//! 1. Which nodes there are is read from the meta range, after the change was committed. A node
//!    that joins later reads a catalog that has the change.
//! 2. Each is asked to adopt the newer catalog and to answer when no older transaction can commit.
//! 3. For those that do not answer: [`CATALOG_LEASE`] after the change nobody begins a commit by
//!    the older catalog. What was begun before, and may still lie in some log, started below the
//!    clock then. Every range refuses it once its transaction floor is raised to that (rule P6),
//!    which waits until all other commits from before are past their retry deadlines.
//!
//! Step 3 is taken once for a node that stays away or has left: it is marked before, and not asked
//! while the mark is there ([`crate::fencing`]). The cluster takes that step by itself when a node
//! has been silent for a while.
//!
//! A pause alone would not do in step 3: an entry of a leader that was cut off can be applied when
//! its range has a majority again, however late.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::pb::{self, node_request, node_response, range_request};
use quorate_proto::{NodeId, Timestamp};
use quorate_txn::config::TXN_FLOOR_LAG_MIN;
use quorate_txn::keys;

use super::fencing::{self, FENCING_FORMAT};
use crate::config::{
    ADMIN_REQUEST_TIMEOUT, BARRIER_TIMEOUT, CATALOG_LEASE, FENCE_AFTER, FENCE_CHECK_INTERVAL,
    FORMAT_POLL_INTERVAL, FORMAT_TIMEOUT,
};
use crate::kvclient::sender::Outgoing;
use crate::{Gateway, runtime};

/// Clocks that count time may drift apart by so much, in percent.
const DRIFT_PERCENT: u32 = 10;

/// Who has left the cluster.
fn left(report: &pb::ReportResponse) -> BTreeSet<NodeId> {
    let left = report.nodes.iter().filter(|node| node.standing() == pb::NodeStanding::Removed);
    left.map(|node| NodeId(node.node_id)).collect()
}

fn lacks_format(format: u32) -> SqlError {
    let message = format!("the cluster does not have format {format} yet");
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_hint("Bring all nodes to the newer release first.")
}

impl Gateway {
    /// Waits until no gateway can commit a transaction that goes by an older catalog.
    ///
    /// # Errors
    /// The meta range does not say which nodes there are, or a range cannot be fenced: older
    /// transactions may still commit.
    pub(crate) async fn barrier_everywhere(&self, version: u64) -> Result<(), SqlError> {
        let report = self.report().await?;
        let mut silent = &left(&report) - &*self.fenced.lock();
        let mut nodes = self.adopt_members(&report);
        let fenced = fencing::fenced(self.kv(), &(&nodes | &silent)).await?;
        (nodes, silent) = (&nodes - &fenced, &silent - &fenced);
        let asked = nodes.iter().map(|node| self.barrier_at(*node, version));
        let here = runtime::within(BARRIER_TIMEOUT, self.catalog().barrier(version));
        let (there, here) = futures::join!(futures::future::join_all(asked), here);
        let here = matches!(here, Some(Ok(adopted)) if adopted >= version);
        silent.extend(nodes.iter().zip(there).filter(|(_, ok)| !ok).map(|(node, _)| *node));
        if here && silent.is_empty() {
            return Ok(());
        }
        tracing::warn!(version, "a gateway does not answer: the change waits and fences it off");
        self.fence_off(&silent, &report).await
    }

    /// Step 3. Marks only spare later changes the wait: it is done also if they cannot be written.
    async fn fence_off(
        &self,
        silent: &BTreeSet<NodeId>,
        report: &pb::ReportResponse,
    ) -> Result<(), SqlError> {
        let marks = match report.format >= FENCING_FORMAT {
            true => fencing::mark(self.kv(), silent).await.unwrap_or_default(),
            false => fencing::Marks::new(),
        };
        let clock = self.kv().clock();
        let lease = CATALOG_LEASE + CATALOG_LEASE * DRIFT_PERCENT / 100;
        runtime::pause(lease + clock.max_offset()).await;
        let floor = clock.now();
        runtime::pause(TXN_FLOOR_LAG_MIN + clock.max_offset()).await;
        self.fence(floor).await?;
        self.fenced.lock().extend(left(report));
        if let Err(error) = fencing::confirm(self.kv(), &marks).await {
            tracing::debug!(%error, "silent gateways will be fenced off once more");
        }
        Ok(())
    }

    /// Fences silent nodes off before a schema change has to wait for that. It does not return.
    pub async fn fence_silent_nodes(self: Arc<Self>) {
        loop {
            runtime::pause(FENCE_CHECK_INTERVAL).await;
            if let Err(error) = self.check_silent_nodes().await {
                tracing::debug!(%error, "silent nodes are fenced off later");
            }
        }
    }

    /// One look. The first node that is up does the work.
    async fn check_silent_nodes(&self) -> Result<(), SqlError> {
        let report = self.report().await?;
        let first = report.loads.iter().filter(|load| load.up).map(|load| load.node_id).min();
        let silent =
            report.loads.iter().filter(|load| Duration::from_millis(load.silent_ms) >= FENCE_AFTER);
        let silent: BTreeSet<_> =
            silent.map(|load| NodeId(load.node_id)).chain(left(&report)).collect();
        let is_own = first.map(NodeId) == self.connector().own();
        if silent.is_empty() || !is_own || report.format < FENCING_FORMAT {
            return Ok(());
        }
        let silent = &silent - &fencing::fenced(self.kv(), &silent).await?;
        if silent.is_empty() { Ok(()) } else { self.fence_off(&silent, &report).await }
    }

    /// Every node there is. The address book alone may not know yet of one that has just joined.
    pub(crate) async fn members(&self) -> Result<BTreeSet<NodeId>, SqlError> {
        Ok(self.adopt_members(&self.report().await?))
    }

    fn adopt_members(&self, report: &pb::ReportResponse) -> BTreeSet<NodeId> {
        self.connector().learn(&report.nodes);
        let registered = report.nodes.iter().map(|node| NodeId(node.node_id));
        let mut nodes: BTreeSet<_> = registered.chain(self.connector().nodes()).collect();
        nodes.retain(|node| !left(report).contains(node));
        nodes
    }

    /// What the meta range knows of the cluster.
    pub(crate) async fn report(&self) -> Result<pb::ReportResponse, SqlError> {
        let body = node_request::Body::Report(pb::ReportRequest::default());
        match self.ask_any_node(body).await? {
            node_response::Body::Report(report) => Ok(report),
            _ => Err(SqlError::internal("a report was answered with something else")),
        }
    }

    /// Whether all nodes know what a format brings (rule N3).
    pub(crate) async fn has_format(&self, format: u32) -> Result<bool, SqlError> {
        Ok(self.report().await?.format >= format)
    }

    /// Waits a little for a format: a new cluster takes the newest within its first seconds.
    ///
    /// # Errors
    /// `55000` if a node runs an older release.
    pub(crate) async fn check_format(&self, format: u32) -> Result<(), SqlError> {
        let clock = self.kv().clock();
        let ends = clock.monotonic() + FORMAT_TIMEOUT;
        while !self.has_format(format).await? {
            if clock.monotonic() >= ends {
                return Err(lacks_format(format));
            }
            runtime::pause(FORMAT_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// What a node's gateway says; `None` if it does not answer.
    pub(crate) async fn ask_barrier(
        &self,
        node: NodeId,
        catalog_version: u64,
    ) -> Option<pb::BarrierResponse> {
        let body = node_request::Body::Barrier(pb::BarrierRequest {
            catalog_version,
            ..Default::default()
        });
        let sender = self.kv().sender();
        let reply = sender.call(node, Vec::new(), Some(body), BARRIER_TIMEOUT).await;
        match reply.ok()?.node?.body? {
            node_response::Body::Barrier(answer) => Some(answer),
            _ => None,
        }
    }

    async fn barrier_at(&self, node: NodeId, version: u64) -> bool {
        let answer = self.ask_barrier(node, version).await;
        answer.is_some_and(|answer| answer.catalog_version >= version)
    }

    /// Has every range of the database refuse commits that started below `floor`.
    async fn fence(&self, floor: Timestamp) -> Result<(), SqlError> {
        let failed = |why: String| {
            SqlError::new(SqlState::CANNOT_CONNECT_NOW, "a range is not available")
                .with_detail(format!("Older transactions could not be fenced off: {why}."))
        };
        let sender = self.kv().sender();
        let mut key = Bytes::from_static(keys::DB_START);
        loop {
            let raise = pb::RaiseSafePointRequest { safe_point: 0, txn_floor: floor.0 };
            let body = range_request::Body::RaiseSafePoint(raise);
            let request = Outgoing { key: key.clone(), body };
            let raised = sender.settle(request, ADMIN_REQUEST_TIMEOUT).await;
            raised.map_err(|e| failed(e.to_string()))?;
            // A split meanwhile gave both halves the floor.
            let route = sender.route(&key).await.map_err(|e| failed(e.to_string()))?;
            let end = route.range.end.clone();
            if end.is_empty() {
                return Ok(());
            }
            key = end;
        }
    }
}
