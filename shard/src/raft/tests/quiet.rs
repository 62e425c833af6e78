//! Rule L6 with many quiet groups and a dead node.

use bytes::Bytes;
use quorate_proto::pb;

use super::*;

const GROUPS: u64 = 1_800;

fn ranges() -> impl DoubleEndedIterator<Item = RangeId> {
    (100..100 + GROUPS).map(RangeId)
}

/// Three nodes whose groups are all quiet.
fn quiet_cluster(format: u32) -> Cluster {
    let mut cluster = Cluster::empty_of_format(3, 5, format);
    for range in ranges() {
        let key = |id: u64| Bytes::copy_from_slice(&id.to_be_bytes());
        let whole = descriptor(range, &[1, 2, 3]);
        cluster.create(pb::RangeDescriptor { start: key(range.0), end: key(range.0 + 1), ..whole });
    }
    cluster.wait("all are quiet", |c| awake(c, 1..=3) == 0);
    cluster.run(ACTIVE_FOR + SECOND);
    cluster
}

fn awake(cluster: &Cluster, nodes: std::ops::RangeInclusive<u64>) -> u64 {
    let of = |node| {
        cluster.nodes[&node].metric("groups_woken") + GROUPS
            - cluster.nodes[&node].metric("groups_quieted")
    };
    nodes.map(of).sum()
}

#[test]
fn a_wanted_range_elects_first_and_all_rest_beside_a_dead_member() {
    elect_and_rest(FORMATS[0], LEADER_WAIT + TICK, 3 * TICK);
    elect_and_rest(BEFORE_EPOCHS, PAIR_SILENCE + 2 * TICK, 5 * TICK + LEADER_WAIT);
}

/// The death of a node is noticed after `silence`, and a wanted range serves `election` later.
fn elect_and_rest(format: u32, silence: Duration, election: Duration) {
    let mut cluster = quiet_cluster(format);
    let (orphans, others): (Vec<_>, Vec<_>) =
        ranges().partition(|range| cluster.leader(*range) == Some(3));
    let wanted = *orphans.last().unwrap();
    cluster.kill(3);
    cluster.run(silence);
    assert!(awake(&cluster, 1..=2) < orphans.len() as u64);
    cluster.nodes[&1].handle().want(wanted);
    cluster.nodes[&2].handle().want(wanted);
    let rest = cluster.wait("the wanted range serves", |c| c.leader(wanted).is_some());
    assert!(rest <= election, "{rest:?}");
    assert!(orphans.iter().any(|range| cluster.leader(*range).is_none()));
    // A dead follower wakes nothing, and its leader keeps the lease.
    for range in others {
        let leader = cluster.leader(range).unwrap();
        assert!(cluster.quiet(leader, range));
    }
    cluster.wait("all serve and rest", |c| {
        awake(c, 1..=2) == 0 && ranges().all(|range| c.leader(range).is_some())
    });
    cluster.start(3);
    let applied = |c: &Cluster, node| c.nodes[&node].handle().lease(wanted).map(|lease| lease.term);
    cluster.wait("the node has caught up", |c| applied(c, 3) == applied(c, 1));
    cluster.wait("it rests, too", |c| awake(c, 1..=3) == 0);
}
