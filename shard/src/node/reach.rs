//! Tells a broken link from a node that is down, by the pings of this node and of its peers
//! (rule L10).

use std::collections::BTreeMap;

use quorate_proto::{NodeId, pb};

/// A node is down only after it has missed so many pings in a row.
const MISSES_MIN: u32 = 2;

/// The outcome of the last ping of each node.
#[derive(Debug, Default)]
pub(super) struct Reach(BTreeMap<NodeId, Peer>);

#[derive(Debug)]
enum Peer {
    /// With the pings that the peer has missed, if it has reported them.
    Answers(Option<pb::MissedPings>),
    Silent {
        misses: u32,
        /// The count has begun anew once, because the peer has sent a ping.
        has_called: bool,
    },
}

impl Reach {
    pub fn note_answer(&mut self, node: NodeId, missed: Option<pb::MissedPings>) {
        self.0.insert(node, Peer::Answers(missed));
    }

    /// A ping that may only be late, because a node is busy, does not count towards being down.
    pub fn note_miss(&mut self, node: NodeId, may_be_late: bool) {
        let more = u32::from(!may_be_late);
        match self.0.get_mut(&node) {
            Some(Peer::Silent { misses, .. }) => *misses = misses.saturating_add(more),
            _ => _ = self.0.insert(node, Peer::Silent { misses: more, has_called: false }),
        }
    }

    /// A node that is back pings its peers before they ping it. One that only sends stays down.
    pub fn note_ping_from(&mut self, node: NodeId) {
        if let Some(Peer::Silent { misses, has_called }) = self.0.get_mut(&node)
            && *misses >= MISSES_MIN
            && !std::mem::replace(has_called, true)
        {
            *misses = 0;
        }
    }

    pub fn has_missed_ping(&self, node: NodeId) -> bool {
        matches!(self.0.get(&node), Some(Peer::Silent { .. }))
    }

    /// This node's report to its peers.
    pub fn missed(&self) -> pb::MissedPings {
        let silent = self.0.keys().filter(|node| self.has_missed_ping(**node));
        pb::MissedPings { node_ids: silent.map(|node| node.0).collect() }
    }

    /// Whether a peer reaches a node; `None` if the peer is silent or has not reported.
    fn reaches(&self, peer: NodeId, node: NodeId) -> Option<bool> {
        match self.0.get(&peer)? {
            Peer::Answers(missed) => Some(!missed.as_ref()?.node_ids.contains(&node.0)),
            Peer::Silent { .. } => None,
        }
    }

    /// A peer that reaches a node which this one does not.
    pub fn relay_to(&self, node: NodeId) -> Option<NodeId> {
        if !self.has_missed_ping(node) {
            return None;
        }
        self.0.keys().copied().find(|peer| self.reaches(*peer, node) == Some(true))
    }

    /// Whether a majority of all nodes, this one included, misses a node that no peer reaches.
    pub fn is_down(&self, node: NodeId, all: &[NodeId]) -> bool {
        let Some(Peer::Silent { misses: MISSES_MIN.., .. }) = self.0.get(&node) else {
            return false;
        };
        let witnesses = all.iter().filter(|peer| self.reaches(**peer, node) == Some(false));
        self.relay_to(node).is_none() && 2 * (1 + witnesses.count()) > all.len()
    }

    /// Forgets the nodes that have left the cluster, which are not pinged any more.
    pub fn keep_only(&mut self, nodes: &[NodeId]) {
        self.0.retain(|node, _| nodes.contains(node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [NodeId; 5] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)];
    const ABSENT: NodeId = NodeId(2);

    fn missing(node_ids: &[u64]) -> Option<pb::MissedPings> {
        Some(pb::MissedPings { node_ids: node_ids.to_vec() })
    }

    /// The first node's view, after two pings that the second has missed.
    fn view() -> Reach {
        let mut reach = Reach::default();
        (0..MISSES_MIN).for_each(|_| reach.note_miss(ABSENT, false));
        reach
    }

    #[test]
    fn a_node_is_down_if_a_majority_misses_it_and_no_peer_reaches_it() {
        let mut reach = view();
        reach.note_answer(NodeId(3), missing(&[2]));
        reach.note_answer(NodeId(4), None);
        assert!(reach.is_down(ABSENT, &ALL[..3]));
        assert!(!reach.is_down(ABSENT, &ALL), "two of five");
        reach.note_answer(NodeId(4), missing(&[2]));
        assert_eq!((reach.is_down(ABSENT, &ALL), reach.relay_to(ABSENT)), (true, None));
        reach.note_answer(NodeId(5), missing(&[]));
        assert_eq!((reach.is_down(ABSENT, &ALL), reach.relay_to(ABSENT)), (false, Some(NodeId(5))));
        reach.keep_only(&ALL[..4]);
        assert_eq!(reach.relay_to(ABSENT), None);
        reach.note_answer(NodeId(5), missing(&[]));
        reach.note_answer(ABSENT, missing(&[]));
        assert_eq!((reach.is_down(ABSENT, &ALL), reach.relay_to(ABSENT)), (false, None));
    }

    #[test]
    fn a_busy_node_and_one_that_is_back_are_not_down() {
        let mut reach = view();
        reach.note_answer(NodeId(3), missing(&[2]));
        reach.note_ping_from(ABSENT);
        (0..10).for_each(|_| reach.note_miss(ABSENT, true));
        reach.note_miss(ABSENT, false);
        assert!(!reach.is_down(ABSENT, &ALL[..3]));
        reach.note_miss(ABSENT, false);
        reach.note_ping_from(ABSENT);
        assert!(reach.is_down(ABSENT, &ALL[..3]), "it sends, and receives nothing");
    }
}
