//! Rule S12: followers that commits do not wait for cost neither a frame nor a sync.

use super::*;

/// Three ranges of one worker, each led by another node, with a key of each.
fn with_three_leaders() -> (Cluster, [(RangeId, &'static str); 3]) {
    let mut cluster = Cluster::new(3, 54);
    let ranges =
        [(cluster.split_off("t", 18), "x"), (cluster.split_off("k", 34), "m"), (RANGE, "a")];
    for (node, (range, key)) in (1..).zip(ranges) {
        cluster.write(range, key, "first");
        cluster.run(SECOND / 2);
        let handle = cluster.nodes[&cluster.leader(range).unwrap()].handle();
        if cluster.leader(range) != Some(node) {
            cluster.drive(async move { handle.transfer(range, NodeId(node)).await }).unwrap();
        }
        assert_eq!(cluster.wait_writable(range), node);
    }
    cluster.run(SECOND / 2);
    (cluster, ranges)
}

fn write_in_turn(cluster: &mut Cluster, ranges: &[(RangeId, &str)], count: usize) {
    for (range, key) in ranges.iter().cycle().take(count) {
        cluster.write(*range, key, "v");
        cluster.advance(Duration::from_millis(1));
    }
}

#[test]
fn commits_in_turn_at_three_leaders_make_two_syncs_and_two_frames_each() {
    let (mut cluster, ranges) = with_three_leaders();
    write_in_turn(&mut cluster, &ranges, 12);
    let counts = |cluster: &Cluster| ["log_syncs", "frames_sent"].map(|name| cluster.sum(name));
    let before = counts(&cluster);
    write_in_turn(&mut cluster, &ranges, 100);
    assert_eq!(counts(&cluster), before.map(|count| count + 200));
    for node in 1..=3 {
        ranges.iter().for_each(|(_, key)| cluster.wait_value(node, key, "v"));
    }
}

/// Node 2 confirms the commits of node 1. An answer of node 1 carries the append for node 3.
#[test]
fn a_kept_append_is_answered_in_time_when_the_other_follower_has_failed() {
    let (mut cluster, ranges) = with_three_leaders();
    write_in_turn(&mut cluster, &ranges, 12);
    cluster.kill(2);
    let token = cluster.propose(1, ranges[0].0, "x=kept").unwrap();
    cluster.settle();
    cluster.write(ranges[2].0, "a", "carries it");
    let waited = cluster.wait("it is acknowledged", |c| c.acknowledged(1, ranges[0].0, token));
    assert!(!waited.is_zero() && waited <= 2 * SPARE_FOLLOWER_PERIOD, "{waited:?}");
}
