//! Tracks the nodes that have stopped answering, so that requests avoid them and statements stop
//! waiting for a range that has lost its majority.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::{Connector, NodeId};
use quorate_txn::clock::NodeClock;
use quorate_txn::config::ATTEMPT_TIMEOUT;

use super::ranges::Route;
use crate::config::{ANSWER_TTL, MAJORITY_TIMEOUT, NO_MAJORITY_TTL, SUSPECT_TTL, UNRESPONSIVE_TTL};

/// What this gateway has observed about the availability of nodes.
pub(super) struct NodeHealth {
    clock: Arc<NodeClock>,
    connector: Arc<dyn Connector>,
    /// When each node last answered a call.
    answered_at: Mutex<BTreeMap<NodeId, Duration>>,
    /// Nodes whose last call failed, and the time until which other replicas are preferred.
    suspects: Mutex<BTreeMap<NodeId, Duration>>,
    /// For the last range found without a majority: when that finding expires, and the silent
    /// nodes.
    pub(super) no_majority: Mutex<Option<(Duration, String)>>,
}

impl NodeHealth {
    pub(super) fn new(clock: Arc<NodeClock>, connector: Arc<dyn Connector>) -> Self {
        Self {
            clock,
            connector,
            answered_at: Mutex::default(),
            suspects: Mutex::default(),
            no_majority: Mutex::default(),
        }
    }

    /// Records that a call to the node failed.
    pub(super) fn call_failed(&self, node: NodeId) {
        self.suspects.lock().insert(node, self.clock.monotonic() + SUSPECT_TTL);
    }

    /// Records that the node answered.
    pub(super) fn answered(&self, node: NodeId) {
        self.suspects.lock().remove(&node);
        self.answered_at.lock().insert(node, self.clock.monotonic());
    }

    /// Whether a node answers neither pings nor calls. No statement needs to probe it: the pings
    /// go on.
    fn is_unreachable(&self, node: NodeId, now: Duration) -> bool {
        self.connector.has_missed_ping(node)
            && self.answered_at.lock().get(&node).is_none_or(|at| now >= *at + ANSWER_TTL)
    }

    /// Whether a node is suspected to be down. Callers that will not call the node use this instead
    /// of [`Self::claim_probe`].
    pub(super) fn is_suspect(&self, node: NodeId) -> bool {
        let now = self.clock.monotonic();
        self.is_unreachable(node, now)
            || self.suspects.lock().get(&node).is_some_and(|until| now < *until)
    }

    /// After a failed request, records whether the range has lost its majority of responsive nodes.
    pub(super) fn count_silent(&self, route: &Route) {
        let now = self.clock.monotonic();
        let suspects = self.suspects.lock();
        let is_silent = |node: &u64| {
            self.is_unreachable(NodeId(*node), now)
                || suspects.get(&NodeId(*node)).is_some_and(|until| now < *until + UNRESPONSIVE_TTL)
        };
        let voters = route.range.voters().map(|replica| replica.node_id);
        let silent: Vec<u64> = voters.filter(is_silent).collect();
        if silent.is_empty() || route.range.is_majority(|voter| !silent.contains(&voter.node_id)) {
            return;
        }
        let names: Vec<String> = silent.iter().map(|node| NodeId(*node).to_string()).collect();
        *self.no_majority.lock() = Some((now + NO_MAJORITY_TTL, names.join(", ")));
    }

    /// Returns the silent nodes if some range currently lacks a majority and the caller has waited
    /// long enough to give up.
    pub(super) fn missing_majority(&self, waited: Duration) -> Option<String> {
        if waited < MAJORITY_TIMEOUT {
            return None;
        }
        let stuck = self.no_majority.lock().clone();
        stuck.filter(|(until, _)| self.clock.monotonic() < *until).map(|(_, silent)| silent)
    }

    /// Whether to avoid a node now: a call to a frozen node takes seconds to fail. When the
    /// suspicion expires, the first caller probes the node while the others keep avoiding it.
    pub(super) fn claim_probe(&self, node: NodeId) -> bool {
        let now = self.clock.monotonic();
        if self.is_unreachable(node, now) {
            return true;
        }
        match self.suspects.lock().get_mut(&node) {
            None => false,
            Some(until) if now < *until => true,
            Some(until) => {
                *until = now + ATTEMPT_TIMEOUT;
                false
            }
        }
    }
}
