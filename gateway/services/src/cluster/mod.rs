//! Requests to the cluster about its nodes and ranges.

mod constraints;
pub mod events;
mod features;
pub mod hearsay;
pub mod placement;
mod releases;
pub mod roll_call;
mod sizes;
mod splits;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use quorate_kvclient::KvClient;
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{self, node_request, node_response};
use quorate_proto::{Connector, NodeId, OLDEST_FORMAT};
use quorate_txn::keys::SHORT_KEYS;

use crate::config::{ADMIN_REQUEST_TIMEOUT, BARRIER_TIMEOUT};

/// The client for requests about the cluster as a whole: membership, format, ids and placement.
pub struct Cluster {
    kv: Arc<KvClient>,
    /// A format that the cluster is known to have. It only rises.
    format: AtomicU32,
    /// The format that the cluster has jumped from, or 0. It is stored before `format`.
    origin_format: AtomicU32,
    /// The changes of nodes that this gateway has observed.
    pub events: events::Events,
}

impl Cluster {
    /// Creates the client of one gateway.
    pub fn new(kv: &Arc<KvClient>) -> Arc<Self> {
        let events = events::Events::default();
        events.add(kv.clock().physical(), "", "the node has started");
        let format = AtomicU32::new(OLDEST_FORMAT);
        Arc::new(Self { kv: kv.clone(), format, origin_format: AtomicU32::new(0), events })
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

    /// Like [`Self::allocate_ids`], with the mark of short keys.
    pub async fn allocate_storage_ids(&self, count: u64) -> Result<u64, SqlError> {
        Ok(self.allocate_ids(count).await? | SHORT_KEYS)
    }

    /// The meta range's report on the cluster.
    pub async fn report(&self) -> Result<pb::ReportResponse, SqlError> {
        let body = node_request::Body::Report(pb::ReportRequest::default());
        match self.ask_any_node(body).await? {
            node_response::Body::Report(report) => {
                self.origin_format.fetch_max(report.origin_format, Ordering::SeqCst);
                self.format.fetch_max(report.format, Ordering::SeqCst);
                self.events.observe(
                    self.kv.clock().physical(),
                    self.connector().this_node(),
                    &report,
                );
                Ok(report)
            }
            _ => Err(SqlError::internal("a report was answered with something else")),
        }
    }

    /// All member nodes. The local address book may lack one that has just joined.
    pub async fn members(&self) -> Result<BTreeSet<NodeId>, SqlError> {
        Ok(self.adopt_members(&self.report().await?))
    }

    pub(crate) fn adopt_members(&self, report: &pb::ReportResponse) -> BTreeSet<NodeId> {
        self.connector().learn(&report.nodes);
        let registered = report.nodes.iter().map(|node| NodeId(node.node_id));
        let mut nodes: BTreeSet<_> = registered.chain(self.connector().nodes()).collect();
        nodes.retain(|node| !removed_nodes(report).contains(node));
        nodes
    }

    /// Sends a barrier request to a node's gateway; `None` if it does not answer.
    pub(crate) async fn ask_barrier(
        &self,
        node: NodeId,
        request: pb::BarrierRequest,
    ) -> Option<pb::BarrierResponse> {
        let body = node_request::Body::Barrier(request);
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
