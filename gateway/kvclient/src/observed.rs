//! The clock readings that a transaction has received from nodes since it chose its read timestamp.
//! An event on a node after such a reading cannot precede the transaction (rule R3).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_proto::pb::range_request::Body;
use quorate_proto::{NodeId, Timestamp};

/// The first reading received from each node's clock.
///
/// # Invariants
/// * Every reading was taken after the transaction chose its first read timestamp. (Moving that
///   forward makes no reading wrong.)
#[derive(Debug, Default)]
pub struct Observed {
    this_node: Option<(NodeId, Timestamp)>,
    others: Mutex<BTreeMap<NodeId, Timestamp>>,
    /// No reading counts as lower than this (rule R7).
    floor: AtomicU64,
}

impl Observed {
    /// The observations of a transaction that has just chosen its read timestamp from the clock of
    /// node `own`.
    pub fn since(this_node: Option<NodeId>, read_ts: Timestamp) -> Self {
        Self { this_node: this_node.map(|node| (node, read_ts)), ..Self::default() }
    }

    /// The reading of this node's clock; zero if there is none.
    pub fn of_this_node(&self) -> Timestamp {
        self.this_node.map_or(Timestamp::ZERO, |(_, clock)| self.raised(clock))
    }

    /// Keeps the readings from ruling out an event at or below a timestamp.
    pub fn raise_to(&self, floor: Timestamp) {
        self.floor.fetch_max(floor.0, Ordering::Relaxed);
    }

    /// The timestamp below which no reading counts.
    pub fn floor(&self) -> Timestamp {
        Timestamp(self.floor.load(Ordering::Relaxed))
    }

    fn raised(&self, clock: Timestamp) -> Timestamp {
        clock.max(self.floor())
    }

    /// The reading of a node's clock, if there is one.
    pub fn of(&self, node: NodeId) -> Option<Timestamp> {
        let local = self.this_node.filter(|(this, _)| *this == node).map(|(_, clock)| clock);
        local.or_else(|| self.others.lock().get(&node).copied()).map(|clock| self.raised(clock))
    }

    /// Records the clock in a reply. `node` is the node that the reply names, which may differ from
    /// the one addressed.
    pub fn note(&self, node: NodeId, clock: Timestamp) {
        self.others.lock().entry(node).or_insert(clock);
    }

    /// Adds the observed reading of a node's clock to a read request for that node.
    pub fn put_into(&self, node: NodeId, request: &mut Body) {
        let Some(clock) = self.of(node) else { return };
        match request {
            Body::Read(read) => (read.observed, read.observed_node) = (clock.0, node.0),
            Body::Scan(scan) => (scan.observed, scan.observed_node) = (clock.0, node.0),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb;

    use super::*;

    #[test]
    fn the_first_reading_of_a_clock_is_kept() {
        let observed = Observed::since(Some(NodeId(1)), Timestamp(10));
        observed.note(NodeId(1), Timestamp(20));
        observed.note(NodeId(2), Timestamp(30));
        observed.note(NodeId(2), Timestamp(40));
        let sent = |node| {
            let mut request = Body::Read(pb::ReadRequest::default());
            observed.put_into(NodeId(node), &mut request);
            match request {
                Body::Read(read) => read.observed,
                _ => unreachable!("it was a read"),
            }
        };
        assert_eq!((sent(1), sent(2), sent(3)), (10, 30, 0));
    }
}
