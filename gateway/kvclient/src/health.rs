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

/// A node whose last call failed.
struct Suspect {
    failed_at: Duration,
    /// Other replicas are preferred until then. A probe extends it.
    avoided_until: Duration,
}

/// The finding that a range has no majority.
pub(super) struct NoMajority {
    expires_at: Duration,
    /// The time of the oldest failure among the silent nodes.
    since: Duration,
    /// The names of the silent nodes.
    silent: String,
}

/// What this gateway has observed about the availability of nodes.
pub(super) struct NodeHealth {
    clock: Arc<NodeClock>,
    connector: Arc<dyn Connector>,
    /// When each node last answered a call.
    answered_at: Mutex<BTreeMap<NodeId, Duration>>,
    suspects: Mutex<BTreeMap<NodeId, Suspect>>,
    /// The last range that was found without a majority.
    pub(super) no_majority: Mutex<Option<NoMajority>>,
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
        let failed_at = self.clock.monotonic();
        let suspect = Suspect { failed_at, avoided_until: failed_at + SUSPECT_TTL };
        self.suspects.lock().insert(node, suspect);
    }

    /// Records that the node answered.
    pub(super) fn answered(&self, node: NodeId) {
        self.suspects.lock().remove(&node);
        self.answered_at.lock().insert(node, self.clock.monotonic());
    }

    /// Whether a node is silent to all rounds, or answers neither pings nor calls. No statement
    /// needs to probe it: the rounds and the pings go on.
    fn is_unreachable(&self, node: NodeId, now: Duration) -> bool {
        if self.connector.epochs().is_unreached(node) {
            return true;
        }
        self.connector.has_missed_ping(node)
            && self.answered_at.lock().get(&node).is_none_or(|at| now >= *at + ANSWER_TTL)
    }

    /// Whether another node's epoch has ended, and it has begun no other. While it starts again,
    /// its port takes calls that nobody answers yet.
    pub(super) fn has_stopped(&self, node: NodeId) -> bool {
        let row = self.connector.epochs().state(node);
        row.is_some_and(|row| row.has_ended(row.begun) && row.begun != 0)
            && self.connector.this_node() != Some(node)
    }

    /// Whether a node is suspected to be down. Callers that will not call the node use this instead
    /// of [`Self::claim_probe`].
    pub(super) fn is_suspect(&self, node: NodeId) -> bool {
        let now = self.clock.monotonic();
        self.is_unreachable(node, now)
            || self.has_stopped(node)
            || self.suspects.lock().get(&node).is_some_and(|suspect| now < suspect.avoided_until)
    }

    /// After a failed request, records whether the range has lost its majority of responsive nodes.
    pub(super) fn count_silent(&self, route: &Route) {
        let now = self.clock.monotonic();
        let suspects = self.suspects.lock();
        let last_failure = |node: NodeId| match self.is_unreachable(node, now) {
            true => Some(now),
            false => suspects.get(&node).map(|suspect| suspect.failed_at),
        };
        let voters = route.range.voters().map(|replica| NodeId(replica.node_id));
        let failures = voters.filter_map(|node| Some((node, last_failure(node)?)));
        let silent = BTreeMap::from_iter(failures.filter(|(_, at)| now < *at + UNRESPONSIVE_TTL));
        let Some(&since) = silent.values().min() else { return };
        if route.range.is_majority(|voter| !silent.contains_key(&NodeId(voter.node_id))) {
            return;
        }
        let silent = Vec::from_iter(silent.keys().map(NodeId::to_string)).join(", ");
        let expires_at = now + NO_MAJORITY_TTL;
        *self.no_majority.lock() = Some(NoMajority { expires_at, since, silent });
    }

    /// Returns the silent nodes if some range currently lacks a majority and the caller has waited
    /// long enough to give up. Only failures during that wait count, because a node that failed
    /// earlier may be back.
    pub(super) fn missing_majority(&self, waited: Duration) -> Option<String> {
        if waited < MAJORITY_TIMEOUT {
            return None;
        }
        let now = self.clock.monotonic();
        let found = self.no_majority.lock();
        let found = found.as_ref()?;
        (now < found.expires_at && now <= found.since + waited).then(|| found.silent.clone())
    }

    /// Whether to avoid a node now: a call to a frozen node takes seconds to fail. When the
    /// suspicion expires, the first caller probes the node while the others keep avoiding it.
    pub(super) fn claim_probe(&self, node: NodeId) -> bool {
        let now = self.clock.monotonic();
        if self.is_unreachable(node, now) || self.has_stopped(node) {
            return true;
        }
        match self.suspects.lock().get_mut(&node) {
            None => false,
            Some(suspect) if now < suspect.avoided_until => true,
            Some(suspect) => {
                suspect.avoided_until = now + ATTEMPT_TIMEOUT;
                false
            }
        }
    }
}
