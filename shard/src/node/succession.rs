//! A node that joins with an empty folder at the address of a member replaces that member (rule
//! N8). It has a new id, so it never votes or acknowledges in the name of the old one.

use prost::Message as _;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::{NodeId, pb};
use tokio::time::Instant;

use super::config::{Network, SEEDS_ASKED_EVERY, STEP_TIMEOUT};
use super::{Node, doubles};
use crate::log::{LogBatch, LogError, LogStore};

const PREDECESSORS_KEY: &[u8] = b"node/predecessors";

/// The members that this node replaces, and that have not been removed yet.
pub(super) fn load(log: &dyn LogStore) -> Vec<u64> {
    pb::Ids::decode(log.meta(PREDECESSORS_KEY).unwrap_or_default()).unwrap_or_default().ids
}

pub(super) fn store(log: &dyn LogStore, ids: Vec<u64>) -> Result<(), LogError> {
    let mut batch = LogBatch::new();
    batch.put_meta(PREDECESSORS_KEY, pb::Ids { ids }.encode_to_vec());
    log.append(&mut batch)
}

/// The earlier members at the address of a node that has just joined.
pub(super) fn predecessors(joined: &pb::JoinResponse, addr: &str) -> Vec<u64> {
    let there = joined.nodes.iter().filter(|node| !addr.is_empty() && node.rpc_addr == addr);
    there.map(|node| node.node_id).filter(|id| *id < joined.node_id).collect()
}

impl Node {
    /// Has the predecessors leave, and ends when they are removed.
    pub(super) async fn replace_predecessors(&self) {
        let ids = load(&*self.log);
        if ids.is_empty() {
            return;
        }
        for node in ids.into_iter().map(NodeId) {
            let mut is_leaving = false;
            while !self.membership.is_removed(node) && self.ping(node).await.is_none() {
                is_leaving = is_leaving || self.has_its_address().await && self.dismiss(node).await;
                tokio::time::sleep(SEEDS_ASKED_EVERY).await;
            }
        }
        if let Err(error) = store(&*self.log, Vec::new()) {
            self.fail(&error.to_string());
        }
    }

    /// Whether the advertised address leads here, and not by mistake to a node that is only silent.
    async fn has_its_address(&self) -> bool {
        !matches!(self.config.network, Network::Tcp)
            || doubles::runs_at(&self.identity.cluster_id, self.id(), &self.config.rpc_addr).await
    }

    /// Returns whether the node is leaving now.
    async fn dismiss(&self, node: NodeId) -> bool {
        let standing = pb::NodeStanding::Leaving as i32;
        let request =
            pb::StandingRequest { node_id: node.0, standing, is_lost: true, dry_run: false };
        let asked = self.at_meta(Ask::Standing(request), false, Instant::now() + STEP_TIMEOUT);
        let is_done =
            matches!(asked.await, Ok(Answer::Standing(done)) if done.obstacles.is_empty());
        if is_done {
            tracing::warn!(%node, "this node replaces the one that had its address");
        }
        is_done
    }
}
