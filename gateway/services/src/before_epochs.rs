//! What the services need only for gateways that have no liveness epoch yet: those of a cluster
//! below format 49. It goes when no such release can be a peer any more (rule N6).

use std::time::Duration;

use quorate_proto::{NodeId, pb};
use quorate_txn::config::MAX_CLOCK_OFFSET_MAX;

use crate::config::{ANNOUNCE_TIMEOUT, CATALOG_REFRESH_INTERVAL};

/// Another node takes over from a subscription's worker that has been silent for so long.
pub(crate) const WORKER_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a node should take a task from its owner. A node with a full disk does not lead, but it
/// answers, and keeps its tasks from nodes that are no better off.
pub(crate) fn may_take_task(loads: &[pb::NodeLoad], node: NodeId, owner: NodeId) -> bool {
    let of = |node: NodeId| loads.iter().find(|load| load.node_id == node.0);
    let is_up = |node| of(node).is_some_and(|load| load.up);
    !is_up(owner) && (is_up(node) || of(owner).is_none_or(|load| !load.disk_full))
}

/// How long a catalog version permits commits after it was last read as the newest.
pub const CATALOG_LEASE: Duration = Duration::from_secs(6);
/// A node that has not answered for this long is fenced off.
pub const FENCE_AFTER: Duration = Duration::from_secs(5);
/// How often a roll call looks whether a silent node is fenced off.
pub const ROLL_CALL_FENCE_INTERVAL: Duration = Duration::from_secs(1);

const _: () = assert!(
    CATALOG_LEASE.as_millis() >= 3 * CATALOG_REFRESH_INTERVAL.as_millis(),
    "two refreshes may fail before a gateway loses the right to commit"
);
const _: () = assert!(
    ANNOUNCE_TIMEOUT.as_millis() > 2 * CATALOG_LEASE.as_millis() + MAX_CLOCK_OFFSET_MAX.as_millis(),
    "once a change is reported as committed, even after the timeout, no commit may begin without it"
);
