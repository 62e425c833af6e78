//! Requests to the cluster about its nodes and ranges.

pub mod events;
pub mod hearsay;
pub mod placement;
mod sizes;
mod splits;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_kvclient::KvClient;
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::PARTS_FORMAT;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{self, node_request, node_response};
use quorate_proto::{COMPACT_FORMAT, Connector, NodeId};
use quorate_txn::keys::SHORT_KEYS;

use crate::config::{ADMIN_REQUEST_TIMEOUT, BARRIER_TIMEOUT, FORMAT_POLL_INTERVAL, FORMAT_TIMEOUT};

/// The client for requests about the cluster as a whole: membership, format, ids and placement.
pub struct Cluster {
    kv: Arc<KvClient>,
    has_short_keys: AtomicBool,
    /// The changes of nodes that this gateway has observed.
    pub events: events::Events,
}

impl Cluster {
    /// Creates the client of one gateway.
    pub fn new(kv: &Arc<KvClient>) -> Arc<Self> {
        let events = events::Events::default();
        events.add(kv.clock().physical(), "", "the node has started");
        Arc::new(Self { kv: kv.clone(), has_short_keys: AtomicBool::new(false), events })
    }

    /// The connections to the nodes.
    pub fn connector(&self) -> &Arc<dyn Connector> {
        self.kv.sender().connector()
    }

    /// Sends a request to this node, or to another one if it cannot answer.
    pub(crate) async fn ask_any_node(
        &self,
        body: node_request::Body,
    ) -> Result<node_response::Body, SqlError> {
        let mut why = String::from("no node is known");
        for node in self.connector().nodes() {
            let sender = self.kv.sender();
            match sender.call(node, Vec::new(), Some(body.clone()), ADMIN_REQUEST_TIMEOUT).await {
                Ok(reply) => match (reply.node.and_then(|n| n.body), reply.error) {
                    // Every node would give the same answer.
                    (Some(node_response::Body::Error(e)), _)
                        if matches!(e.kind, Some(Kind::Invalid(_))) =>
                    {
                        let state = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
                        return Err(SqlError::new(state, e.message));
                    }
                    (Some(node_response::Body::Error(e)), _) | (None, Some(e)) => why = e.message,
                    (Some(body), _) => return Ok(body),
                    (None, None) => why = String::from("an empty answer"),
                },
                Err(e) => why = e.to_string(),
            }
        }
        Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the cluster does not answer")
            .with_detail(why))
    }

    /// Allocates `count` cluster-wide unique ids, and returns the first.
    pub async fn allocate_ids(&self, count: u64) -> Result<u64, SqlError> {
        let body = node_request::Body::Allocate(pb::AllocateRequest { count });
        match self.ask_any_node(body).await? {
            node_response::Body::Allocate(ids) => Ok(ids.first),
            _ => Err(SqlError::internal("the allocator answered with something else")),
        }
    }

    /// Like [`Self::allocate_ids`], with the mark of short keys if the cluster has their format.
    pub async fn allocate_storage_ids(&self, count: u64) -> Result<u64, SqlError> {
        let is_short =
            self.has_short_keys.load(Ordering::Relaxed) || self.has_format(COMPACT_FORMAT).await?;
        self.has_short_keys.fetch_or(is_short, Ordering::Relaxed);
        Ok(self.allocate_ids(count).await? | if is_short { SHORT_KEYS } else { 0 })
    }

    /// The meta range's report on the cluster.
    pub async fn report(&self) -> Result<pb::ReportResponse, SqlError> {
        let body = node_request::Body::Report(pb::ReportRequest::default());
        match self.ask_any_node(body).await? {
            node_response::Body::Report(report) => {
                self.kv.large.note_format(report.format);
                self.events.observe(self.kv.clock().physical(), self.connector().own(), &report);
                Ok(report)
            }
            _ => Err(SqlError::internal("a report was answered with something else")),
        }
    }

    /// All member nodes. The local address book may lack one that has just joined.
    pub(crate) async fn members(&self) -> Result<BTreeSet<NodeId>, SqlError> {
        Ok(self.adopt_members(&self.report().await?))
    }

    pub(crate) fn adopt_members(&self, report: &pb::ReportResponse) -> BTreeSet<NodeId> {
        self.connector().learn(&report.nodes);
        let registered = report.nodes.iter().map(|node| NodeId(node.node_id));
        let mut nodes: BTreeSet<_> = registered.chain(self.connector().nodes()).collect();
        nodes.retain(|node| !removed_nodes(report).contains(node));
        nodes
    }

    /// Whether all nodes support a format (rule N3).
    pub async fn has_format(&self, format: u32) -> Result<bool, SqlError> {
        Ok(self.report().await?.format >= format)
    }

    /// Finds out whether transactions can commit in parts. For one of `bytes` that cannot commit
    /// otherwise, it waits briefly: a new cluster adopts the format within its first seconds.
    pub async fn learn_parts_format(&self, bytes: usize) -> Result<bool, SqlError> {
        if !self.kv.large.has_format()
            && !self.has_format(PARTS_FORMAT).await?
            && bytes > quorate_kvclient::large::ENTRY_BYTES_MAX
        {
            // The commit reports its own limit.
            let _ = self.check_format(PARTS_FORMAT).await;
        }
        Ok(self.kv.large.has_format())
    }

    /// Whether every node answers that its release knows a format.
    pub async fn will_have_format(&self, format: u32) -> bool {
        let Ok(nodes) = self.members().await else { return false };
        let knows = async |node| {
            let body = node_request::Body::Status(pb::StatusRequest::default());
            let reply = self.kv.sender().call(node, Vec::new(), Some(body), BARRIER_TIMEOUT).await;
            matches!(reply.ok().and_then(|reply| reply.node?.body),
                Some(node_response::Body::Status(status)) if status.newest_format >= format)
        };
        !futures::future::join_all(nodes.into_iter().map(knows)).await.contains(&false)
    }

    /// Waits briefly for a format: a new cluster adopts the newest one within its first seconds.
    ///
    /// # Errors
    /// `55000` if a node runs an older release.
    pub async fn check_format(&self, format: u32) -> Result<(), SqlError> {
        let clock = self.kv.clock();
        let ends = clock.monotonic() + FORMAT_TIMEOUT;
        while !self.has_format(format).await? {
            if clock.monotonic() >= ends {
                return Err(lacks_format(format));
            }
            runtime::pause(FORMAT_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Sends a barrier request to a node's gateway; `None` if it does not answer.
    pub(crate) async fn ask_barrier(
        &self,
        node: NodeId,
        catalog_version: u64,
    ) -> Option<pb::BarrierResponse> {
        let body = node_request::Body::Barrier(pb::BarrierRequest {
            catalog_version,
            ..Default::default()
        });
        let sender = self.kv.sender();
        let reply = sender.call(node, Vec::new(), Some(body), BARRIER_TIMEOUT).await;
        match reply.ok()?.node?.body? {
            node_response::Body::Barrier(answer) => Some(answer),
            _ => None,
        }
    }
}

/// The nodes that have left the cluster.
pub(crate) fn removed_nodes(report: &pb::ReportResponse) -> BTreeSet<NodeId> {
    let left = report.nodes.iter().filter(|node| node.standing() == pb::NodeStanding::Removed);
    left.map(|node| NodeId(node.node_id)).collect()
}

fn lacks_format(format: u32) -> SqlError {
    let message = format!("the cluster does not have format {format} yet");
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_hint("Bring all nodes to the newer release first.")
}
