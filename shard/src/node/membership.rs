//! What the cluster has decided of its nodes, as far as this one has heard (rule N4).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_proto::{NodeId, pb};
use tokio::sync::watch;

/// As the leader of the meta range told it last.
#[derive(Debug)]
pub(super) struct Membership {
    drained: AtomicBool,
    /// Their gateways are refused.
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
    /// Takes over what is said of all nodes; `own` is this one.
    pub fn update(&self, own: NodeId, nodes: &[pb::NodeInfo]) {
        let removed = nodes.iter().filter(|node| node.standing() == pb::NodeStanding::Removed);
        let removed: BTreeSet<_> = removed.map(|node| NodeId(node.node_id)).collect();
        if removed.contains(&own) {
            self.left.send_replace(true);
        }
        *self.removed.lock() = removed;
        if let Some(own) = nodes.iter().find(|node| node.node_id == own.0) {
            let drained = own.standing() != pb::NodeStanding::Member;
            self.drained.store(drained, Ordering::SeqCst);
        }
    }

    /// This node may be given leads.
    pub fn takes_leads(&self) -> bool {
        !self.drained.load(Ordering::SeqCst)
    }

    /// Whether a node is no member any more.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.lock().contains(&node)
    }

    /// Waits until this node is none.
    pub async fn left(&self) {
        // The sender lives as long as the node.
        let _ = self.left.subscribe().wait_for(|left| *left).await;
    }
}
