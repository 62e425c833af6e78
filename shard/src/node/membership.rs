//! The standings of the cluster's nodes, as far as this node knows (rule N4).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_proto::{NodeId, pb};
use tokio::sync::watch;

use super::Node;

/// How far a node is out of service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Phase {
    /// A member, or a drained node whose clients have no member to go to.
    #[default]
    Serving,
    Drained,
    Leaving,
    /// The node is leaving, and has no replica any more.
    Empty,
    Removed,
}

fn phase_of(this_node: NodeId, report: &pb::ReportResponse) -> Option<Phase> {
    let listed = report.nodes.iter().find(|node| node.node_id == this_node.0)?;
    let has_member = report.nodes.iter().any(|node| node.standing() == pb::NodeStanding::Member);
    let is_empty = report.loads.iter().any(|at| at.node_id == this_node.0 && at.replicas == 0);
    Some(match listed.standing() {
        pb::NodeStanding::Drained if has_member => Phase::Drained,
        pb::NodeStanding::Member | pb::NodeStanding::Drained => Phase::Serving,
        pb::NodeStanding::Leaving if is_empty => Phase::Empty,
        pb::NodeStanding::Leaving => Phase::Leaving,
        pb::NodeStanding::Removed => Phase::Removed,
    })
}

/// The membership as last reported by the leader of the meta range.
#[derive(Debug, Default)]
pub(super) struct Membership {
    drained: AtomicBool,
    /// Removed nodes; their gateways are refused.
    removed: Mutex<BTreeSet<NodeId>>,
    phase: watch::Sender<Phase>,
    /// This node wants to end its sessions before it is removed (rule N12).
    delays_removal: AtomicBool,
}

impl Membership {
    /// Adopts the reported standings of all nodes.
    pub fn update(&self, this_node: NodeId, report: &pb::ReportResponse) {
        let nodes = &report.nodes;
        let removed = nodes.iter().filter(|node| node.standing() == pb::NodeStanding::Removed);
        let removed: BTreeSet<_> = removed.map(|node| NodeId(node.node_id)).collect();
        if let Some(phase) = phase_of(this_node, report) {
            self.phase.send_replace(phase);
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

    /// Whether this node must not be removed yet.
    pub fn delays_removal(&self) -> bool {
        self.delays_removal.load(Ordering::SeqCst)
    }

    async fn until(&self, holds: impl Fn(Phase) -> bool) {
        // The sender lives as long as the node.
        let _ = self.phase.subscribe().wait_for(|phase| holds(*phase)).await;
    }
}

impl Node {
    /// Waits until the node is drained or decommissioned: its clients should go elsewhere.
    pub async fn withdrawn(&self) {
        self.membership.until(|phase| phase > Phase::Serving).await;
    }

    /// Waits until the node is neither of those.
    pub async fn reinstated(&self) {
        self.membership.until(|phase| phase == Phase::Serving).await;
    }

    /// Waits until the node is decommissioned and has no replica any more. From this call on, the
    /// cluster removes the node only after [`Self::allow_removal`], or once it is silent.
    pub async fn emptied(&self) {
        self.membership.delays_removal.store(true, Ordering::SeqCst);
        self.membership.until(|phase| phase >= Phase::Empty).await;
    }

    /// Lets the cluster remove the emptied node. Returns `false` if it is recommissioned instead.
    pub async fn allow_removal(&self) -> bool {
        self.membership.delays_removal.store(false, Ordering::SeqCst);
        self.membership.until(|phase| !matches!(phase, Phase::Leaving | Phase::Empty)).await;
        *self.membership.phase.borrow() == Phase::Removed
    }
}

#[cfg(test)]
mod tests {
    use pb::NodeStanding::{Drained, Leaving, Member};

    use super::*;

    #[test]
    fn a_node_sends_its_clients_away_only_if_another_takes_them() {
        for (standings, replicas, phase) in [
            ([Member, Drained], 0, Phase::Serving),
            ([Drained, Member], 1, Phase::Drained),
            ([Drained, Drained], 1, Phase::Serving),
            ([Leaving, Member], 1, Phase::Leaving),
            ([Leaving, Member], 0, Phase::Empty),
        ] {
            let node = |(node_id, standing): (u64, pb::NodeStanding)| pb::NodeInfo {
                node_id,
                standing: standing.into(),
                ..Default::default()
            };
            let nodes = (1..).zip(standings).map(node).collect();
            let loads = vec![pb::NodeLoad { node_id: 1, replicas, ..Default::default() }];
            let report = pb::ReportResponse { nodes, loads, ..Default::default() };
            assert_eq!(phase_of(NodeId(1), &report), Some(phase), "{standings:?}");
        }
    }
}
