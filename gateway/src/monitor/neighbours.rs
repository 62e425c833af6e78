//! Copies of the rates and events of two other nodes, so that a dead node's past can be shown.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_proto::{NodeId, Timestamp, pb};

/// The number of nodes that keep a node's history.
const KEEPERS: usize = 2;
/// For how many seconds rates are kept, and how many events.
const RATES_KEPT_S: u64 = 3_600;
const EVENTS_MAX: usize = 256;

/// The histories that this node keeps, by node.
#[derive(Debug, Default)]
pub struct Neighbours(Mutex<BTreeMap<u64, pb::SessionsResponse>>);

/// The second of an event.
pub(super) fn second_of(event: &pb::Event) -> u64 {
    Timestamp(event.at).to_duration().as_secs()
}

impl Neighbours {
    /// The nodes that follow this one in a ring, each with the second up to which its history is
    /// known here.
    pub(super) fn wanted(&self, mut nodes: Vec<NodeId>, here: NodeId) -> Vec<(NodeId, u64)> {
        nodes.retain(|node| *node != here);
        nodes.sort_by_key(|node| (*node < here, *node));
        let kept = self.0.lock();
        let known = |node: NodeId| kept.get(&node.0)?.rates.last().map(|rates| rates.second);
        nodes.into_iter().take(KEEPERS).map(|node| (node, known(node).unwrap_or(0))).collect()
    }

    /// Adds what the nodes have answered, and forgets what is old at second `now`.
    pub(super) fn add(&self, answers: Vec<pb::SessionsResponse>, now: u64) {
        let mut kept = self.0.lock();
        for mut answer in answers {
            let history = kept.entry(answer.node_id).or_default();
            answer.events.retain(|event| !history.events.contains(event));
            history.rates.extend(answer.rates);
            history.events.extend(answer.events);
            history.events.drain(..history.events.len().saturating_sub(EVENTS_MAX));
        }
        kept.retain(|_, history| {
            history.rates.retain(|rates| rates.second + RATES_KEPT_S > now);
            !history.rates.is_empty()
        });
    }

    /// The part of the histories that a request asks for.
    pub(super) fn answers(&self, request: &pb::SessionsRequest) -> Vec<pb::SessionsResponse> {
        let answer = |(node, history): (&u64, &pb::SessionsResponse)| pb::SessionsResponse {
            node_id: *node,
            rates: if request.rates { history.rates.clone() } else { Vec::new() },
            events: if request.events { history.events.clone() } else { Vec::new() },
            ..Default::default()
        };
        self.0.lock().iter().map(answer).collect()
    }
}
