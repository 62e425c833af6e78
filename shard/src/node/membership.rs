//! The standings of the cluster's nodes, as far as this node knows (rule N4).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_proto::{NodeId, pb};
use tokio::sync::watch;

/// The membership as last reported by the leader of the meta range.
#[derive(Debug)]
pub(super) struct Membership {
    drained: AtomicBool,
    /// Removed nodes; their gateways are refused.
    removed: Mutex<BTreeSet<NodeId>>,
    left: watch::Sender<bool>,
}

impl Default for Membership {
    fn default() -> Self {
        let left = watch::Sender::new(false);
        Self { drained: AtomicBool::new(false), removed: Mutex::default(), left }
    }
}

impl Membership {
    /// Adopts the reported standings of all nodes; `own` is this node.
    pub fn update(&self, this_node: NodeId, nodes: &[pb::NodeInfo]) {
        let removed = nodes.iter().filter(|node| node.standing() == pb::NodeStanding::Removed);
        let removed: BTreeSet<_> = removed.map(|node| NodeId(node.node_id)).collect();
        if removed.contains(&this_node) {
            self.left.send_replace(true);
        }
        *self.removed.lock() = removed;
        if let Some(listed) = nodes.iter().find(|node| node.node_id == this_node.0) {
            let drained = listed.standing() != pb::NodeStanding::Member;
            self.drained.store(drained, Ordering::SeqCst);
        }
    }

    /// Whether this node may be given leadership.
    pub fn takes_leads(&self) -> bool {
        !self.drained.load(Ordering::SeqCst)
    }

    /// Whether a node was removed from the cluster.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.lock().contains(&node)
    }

    /// Waits until this node is removed.
    pub async fn left(&self) {
        // The sender lives as long as the node.
        let _ = self.left.subscribe().wait_for(|left| *left).await;
    }
}
