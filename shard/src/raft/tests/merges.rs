//! Replicas that lack what made them, and merges that come late: all found by the simulator.

use super::*;
use crate::engine::MemEngine;

const RIGHT: RangeId = RangeId(3);
const LATER: RangeId = RangeId(4);

impl Cluster {
    /// Splits the range, and waits until the right half serves.
    fn split(&mut self, at: &str, right: RangeId) {
        let leader = self.wait_writable(RANGE);
        let descriptor = self.state(leader, RANGE).unwrap().descriptor.unwrap();
        let peers = descriptor.replicas.iter().map(|r| (100 * right.0 + r.node_id).to_string());
        let peers = peers.collect::<Vec<_>>().join(",");
        let split = format!("split:{at}:{}:{peers}", right.0);
        let token = self.propose(leader, RANGE, &split).unwrap();
        self.wait("the split is applied", |c| c.acknowledged(leader, RANGE, token));
        self.wait("the right half serves", |c| c.leader(right).is_some());
    }

    fn end_of(&self, node: u64, range: RangeId) -> Option<Vec<u8>> {
        Some(self.state(node, range)?.descriptor?.end.to_vec())
    }
}

/// A crash took back the split that makes a range, and the replica that had to apply it again is
/// gone: what is left of the range is its log. It must neither be forgotten (it counts as a
/// majority's) nor be in the way.
#[test]
fn a_replica_without_its_state_goes_on_with_its_log() {
    let mut cluster = Cluster::new(3, 70);
    for i in 0..10 {
        cluster.write(RANGE, &format!("k{i}"), "v");
    }
    let lost = 1 + cluster.leader(RANGE).unwrap() % 3;
    cluster.kill(lost);
    cluster.nodes.get_mut(&lost).unwrap().engine = std::sync::Arc::new(MemEngine::new());
    cluster.start(lost);
    cluster.wait_value(lost, "k9", "v");
    // The replica is part of a majority again.
    let other = (1..=3).find(|node| *node != lost && Some(*node) != cluster.leader(RANGE));
    cluster.kill(other.unwrap());
    cluster.write(RANGE, "more", "1");
    cluster.wait_value(lost, "more", "1");
}

/// The range that they were to be split off from left two of three nodes before it came to that.
#[test]
fn replicas_that_were_never_made_vote() {
    let mut cluster = Cluster::empty(3, 71);
    let state = quorate_proto::pb::RangeState {
        descriptor: Some(descriptor(RANGE, &[1, 2, 3])),
        ..Default::default()
    };
    let handle = cluster.nodes[&1].handle();
    cluster.drive(async move { handle.create_group(state).await }).unwrap();
    cluster.write(RANGE, "a", "1");
    for node in 1..=3 {
        cluster.wait_value(node, "a", "1");
    }
}

/// L5: a replica of the range that is taken over goes first, on each node.
#[test]
fn a_merge_removes_the_other_range_wherever_it_is() {
    let mut cluster = Cluster::new(3, 72);
    cluster.split("m", RIGHT);
    cluster.write(RIGHT, "z", "1");
    let leader = cluster.wait_writable(RANGE);
    let token = cluster.propose(leader, RANGE, "take:3:").unwrap();
    cluster.wait("the merge is applied", |c| c.acknowledged(leader, RANGE, token));
    for node in 1..=3 {
        cluster.wait("all have merged", |c| c.end_of(node, RANGE) == Some(Vec::new()));
        assert!(cluster.state(node, RIGHT).is_none());
    }
    cluster.write(RANGE, "zz", "2");
}

/// A replica asks for the removal of the range that it merges, and is itself removed first.
#[test]
fn no_keys_are_reserved_for_a_replica_that_is_gone() {
    let mut cluster = Cluster::new(3, 74);
    cluster.split("m", RIGHT);
    cluster.write(RIGHT, "z", "1");
    cluster.wait_value(1, "z", "1");
    let left = cluster.state(1, RANGE).unwrap().descriptor.unwrap();
    let peer = crate::raft::start::peer_on(&left, NodeId(1)).unwrap();
    let handle = cluster.nodes[&1].handle();
    handle.remove(RANGE, peer);
    cluster.settle();
    let awaited_by = quorate_proto::pb::RangeDescriptor { end: bytes::Bytes::new(), ..left };
    handle.shared.post(RIGHT, Input::RemoveMerged { range: RIGHT, awaited_by });
    cluster.settle();
    assert!(handle.lease(RIGHT).is_none());
    assert_eq!(handle.shared.bounds.lock().overlapping(b"", b"", LATER), None);
}

/// A replica asks at each tick, so a request may arrive after its merge and a later split.
#[test]
fn a_late_request_for_a_removal_reserves_no_keys() {
    let mut cluster = Cluster::new(3, 75);
    cluster.split("m", RIGHT);
    cluster.write(RIGHT, "z", "1");
    cluster.wait_value(1, "z", "1");
    let [left, right] = [RANGE, RIGHT].map(|id| cluster.state(1, id).unwrap().descriptor.unwrap());
    let handle = cluster.nodes[&1].handle();
    handle.remove(RIGHT, crate::raft::start::peer_on(&right, NodeId(1)).unwrap());
    cluster.settle();
    let awaited_by = quorate_proto::pb::RangeDescriptor { end: bytes::Bytes::new(), ..left };
    handle.shared.post(RIGHT, Input::RemoveMerged { range: RIGHT, awaited_by });
    cluster.settle();
    assert_eq!(handle.shared.bounds.lock().overlapping(b"m", b"", LATER), None);
}

/// L5: a replica that was away finds a newer range where its own has grown and shrunk again.
#[test]
fn a_merge_that_comes_too_late_is_made_up_for_by_a_snapshot() {
    let mut cluster = Cluster::new(3, 73);
    cluster.split("m", RIGHT);
    let leads = [RANGE, RIGHT].map(|range| cluster.leader(range).unwrap());
    let away = (1..=3).find(|node| !leads.contains(node)).unwrap();
    for other in (1..=3).filter(|other| *other != away) {
        cluster.router.cut(NodeId(away), NodeId(other));
    }
    let leader = cluster.wait_writable(RANGE);
    let token = cluster.propose(leader, RANGE, "take:3:").unwrap();
    cluster.wait("the merge is applied", |c| c.acknowledged(leader, RANGE, token));
    cluster.split("t", LATER);
    let later = cluster.state(leader, LATER).unwrap().descriptor;
    let obsolete = cluster.state(away, RIGHT).unwrap().descriptor.unwrap();
    let peer = crate::raft::start::peer_on(&obsolete, NodeId(away)).unwrap();
    cluster.nodes[&away].handle().remove(RIGHT, peer);
    cluster.settle();
    let state = quorate_proto::pb::RangeState { descriptor: later, ..Default::default() };
    let handle = cluster.nodes[&away].handle();
    cluster.drive(async move { handle.create_group(state).await }).unwrap();
    cluster.router.heal();
    cluster.write(RANGE, "a", "1");
    cluster.wait_value(away, "a", "1");
    assert_eq!(cluster.end_of(away, RANGE).as_deref(), Some(&b"t"[..]));
    cluster.write(LATER, "z", "2");
    cluster.wait_value(away, "z", "2");
}
