//! The recent events that a node has seen, for `SHOW EVENTS`. They are kept in memory only.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;
use quorate_proto::{NodeId, Timestamp, pb};

/// The number of newest events that are kept.
const EVENTS_MAX: usize = 256;
/// The most bytes of a description.
const DESCRIPTION_BYTES_MAX: usize = 512;

/// The events of one node.
#[derive(Debug, Default)]
pub struct Events {
    newest: Mutex<VecDeque<pb::Event>>,
    /// The state of each node in the last report.
    states: Mutex<BTreeMap<u64, &'static str>>,
}

fn state_of(node: &pb::NodeInfo, load: Option<&pb::NodeLoad>) -> &'static str {
    match (node.standing(), load) {
        (pb::NodeStanding::Removed, _) => "has left the cluster",
        (_, Some(load)) if load.disk_full => "has a full disk",
        (_, Some(load)) if load.up => "is up",
        (pb::NodeStanding::Member, _) => "is down",
        (pb::NodeStanding::Drained, _) => "is drained",
        (pb::NodeStanding::Leaving, _) => "is leaving",
    }
}

impl Events {
    /// Adds an event. `user` is empty if no statement has caused it.
    pub fn add(&self, at: Timestamp, user: &str, description: &str) {
        let description = &description[..description.floor_char_boundary(DESCRIPTION_BYTES_MAX)];
        let mut newest = self.newest.lock();
        if newest.len() == EVENTS_MAX {
            newest.pop_front();
        }
        newest.push_back(pb::Event {
            at: at.0,
            user: user.into(),
            description: description.into(),
        });
    }

    /// Follows the states of all nodes. Only the live node with the lowest id records a change, so
    /// that it is listed once.
    pub(super) fn observe(&self, at: Timestamp, here: Option<NodeId>, report: &pb::ReportResponse) {
        let first = report.loads.iter().filter(|load| load.up).map(|load| load.node_id).min();
        let mut states = self.states.lock();
        let records = !states.is_empty() && first.map(NodeId) == here;
        for node in &report.nodes {
            let state =
                state_of(node, report.loads.iter().find(|load| load.node_id == node.node_id));
            match states.insert(node.node_id, state) {
                None if records => self.add(at, "", &format!("node {} has joined", node.node_id)),
                Some(before) if records && before != state => {
                    self.add(at, "", &format!("node {} {state}", node.node_id));
                }
                _ => {}
            }
        }
    }

    /// The events, oldest first.
    pub fn all(&self) -> Vec<pb::Event> {
        self.newest.lock().iter().cloned().collect()
    }
}
