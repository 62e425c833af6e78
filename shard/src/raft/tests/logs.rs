//! Rule S6: what a log keeps, and the flushes that cutting it takes.

use super::*;
use crate::log::LogStore as _;

#[test]
fn a_pin_causes_one_flush_although_the_range_is_written() {
    let mut cluster = Cluster::new(1, 52);
    cluster.write(RANGE, "k", "first");
    let pinned_at = cluster.state(1, RANGE).unwrap().applied_index;
    let flushes = cluster.sum("engine_flushes");
    cluster.nodes[&1].handle().shared.post(RANGE, Input::Pinned { range: RANGE });
    for _ in 0..20 {
        cluster.write(RANGE, "k", "again");
        cluster.run(COMPACT_EVERY / 4);
    }
    assert_eq!(cluster.sum("engine_flushes"), flushes + 1);
    assert!(cluster.nodes[&1].log.truncated(RANGE).unwrap().index >= pinned_at);
}

#[test]
fn the_tail_of_a_follower_shrinks_when_other_ranges_fill_the_log() {
    let mut cluster = Cluster::new(3, 53);
    let other = cluster.split_off("m", 18);
    (0..2 * PINNING_ENTRIES_MIN).for_each(|_| cluster.write(RANGE, "a", "older"));
    cluster.write(RANGE, "a", "old");
    let follower = 1 + cluster.leader(RANGE).unwrap() % 3;
    cluster.wait_value(follower, "a", "old");
    let written_at = cluster.state(follower, RANGE).unwrap().applied_index;
    let value = "v".repeat(FOLLOWER_TAIL_BYTES as usize / 8);
    for kept in [written_at - INITIAL_INDEX, PINNING_ENTRIES_MIN - 1] {
        (0..8).for_each(|_| cluster.write(other, "z", &value));
        cluster.flush(follower);
        cluster.run(COMPACT_EVERY + TICK);
        let begins = cluster.nodes[&follower].log.truncated(RANGE).unwrap().index;
        assert_eq!(written_at - begins, kept);
    }
}
