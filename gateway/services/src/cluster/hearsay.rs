//! The nodes and ranges as the nodes that still answer describe them. This needs no majority, and
//! may be stale.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_proto::NodeId;
use quorate_proto::health::{Census, Replication};
use quorate_proto::pb::{self, node_request, node_response};

use super::Cluster;
use super::placement::PlacedRange;
use crate::config::{BRIEF_STATUS_TIMEOUT, RANGE_STATUS_TIMEOUT};

/// The status of each node that has answered.
pub struct Hearsay(BTreeMap<u64, pb::StatusResponse>);

impl Cluster {
    /// The status of a node with its ranges; `None` if it does not answer.
    pub(crate) async fn status_of(&self, node: NodeId) -> Option<pb::StatusResponse> {
        self.ask_status(node, pb::StatusRequest { ranges: true }, RANGE_STATUS_TIMEOUT).await
    }

    /// The status of a node without its ranges; `None` unless it answers promptly.
    pub async fn brief_status_of(&self, node: NodeId) -> Option<pb::StatusResponse> {
        self.ask_status(node, pb::StatusRequest { ranges: false }, BRIEF_STATUS_TIMEOUT).await
    }

    pub(super) async fn ask_status(
        &self,
        node: NodeId,
        request: pb::StatusRequest,
        timeout: Duration,
    ) -> Option<pb::StatusResponse> {
        let body = node_request::Body::Status(request);
        match self.kv.sender().ask_unless_down(node, body, timeout).await? {
            node_response::Body::Status(status) => Some(status),
            _ => None,
        }
    }

    /// Asks every known node for its status.
    pub async fn hearsay(&self) -> Hearsay {
        let nodes = self.connector().nodes().into_iter();
        let answers = futures::future::join_all(nodes.map(|node| self.status_of(node))).await;
        let by_id = |status: pb::StatusResponse| Some((status.node.as_ref()?.node_id, status));
        Hearsay(answers.into_iter().flatten().filter_map(by_id).collect())
    }
}

impl Hearsay {
    /// Every known node, with its status if it has answered.
    pub fn nodes(&self) -> Vec<(&pb::NodeInfo, Option<&pb::StatusResponse>)> {
        let known = self.0.values().flat_map(|status| &status.nodes);
        let known: BTreeMap<_, _> = known.map(|node| (node.node_id, node)).collect();
        known.into_iter().map(|(id, node)| (node, self.0.get(&id))).collect()
    }

    /// The newest descriptor of each range that has a replica on these nodes, in key order.
    pub fn ranges(&self) -> Vec<PlacedRange> {
        let mut all = Vec::from_iter(self.0.values().flat_map(|status| &status.ranges));
        all.sort_by_key(|range| {
            let epoch = range
                .descriptor
                .as_ref()
                .and_then(|descriptor| descriptor.epoch)
                .unwrap_or_default();
            (epoch.version, epoch.conf, range.lease, range.applied)
        });
        let census = Census::of(self.0.values());
        let placed = all.into_iter().filter_map(|range| {
            let descriptor = range.descriptor.clone()?;
            let leader = if range.lease { range.leader_node_id } else { 0 };
            let replication =
                if range.lease { census.replication(range) } else { Replication::default() };
            let (start, bytes, requests) = (descriptor.start.clone(), range.bytes, range.requests);
            Some((
                start,
                PlacedRange {
                    is_outdated: false,
                    descriptor,
                    leader,
                    bytes,
                    requests,
                    apart: range.apart,
                    replication,
                },
            ))
        });
        placed.collect::<BTreeMap<_, _>>().into_values().collect()
    }
}
