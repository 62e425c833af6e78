//! Rule L9: a long pass is no reason for an election, but a stuck disk is.

use super::*;

/// Lets time pass while the workers of some nodes are in the middle of a pass.
fn stall(cluster: &mut Cluster, stalled: &[u64], in_sync: bool, lasts: Duration) {
    for id in stalled {
        let shared = cluster.nodes[id].handle().shared;
        let now = shared.deps.clock.monotonic();
        for worker in &shared.watched {
            worker.begin_pass(now);
            if in_sync {
                worker.begin_sync(now, 1_000);
            }
        }
    }
    for _ in 0..lasts.as_millis() / TICK.as_millis() {
        cluster.advance(TICK);
        if cluster.format == BEFORE_EPOCHS {
            stalled.iter().for_each(|id| cluster.nodes[id].handle().shared.send_busy_notices());
        }
        for _ in 0..4 {
            (1..=3).filter(|id| !stalled.contains(id)).for_each(|id| cluster.pass(id));
        }
    }
}

/// Whether the range has its leader and its term after a stall of the leader or of its followers.
fn survives(format: u32, of_leader: bool, in_sync: bool, lasts: Duration, is_quiet: bool) -> bool {
    let mut cluster = Cluster::of_format(3, 5, format);
    cluster.run(SECOND);
    cluster.write(RANGE, "k", "v");
    let leader = cluster.leader(RANGE).unwrap();
    if is_quiet {
        cluster.wait("the group is quiet", |c| (1..=3).all(|id| c.quiet(id, RANGE)));
    }
    let term = cluster.nodes[&leader].handle().lease(RANGE).unwrap().term;
    let stalled = Vec::from_iter((1..=3).filter(|id| (*id == leader) == of_leader));
    stall(&mut cluster, &stalled, in_sync, lasts);
    cluster.write(RANGE, "k", "later");
    cluster.leader(RANGE) == Some(leader)
        && cluster.nodes[&leader].handle().lease(RANGE).unwrap().term == term
}

#[test]
fn a_long_pass_causes_no_election() {
    for (of_leader, is_quiet) in [(true, false), (true, true), (false, false), (false, true)] {
        for format in FORMATS {
            let has_survived = survives(format, of_leader, false, 5 * SECOND, is_quiet);
            assert!(has_survived, "{format}, {of_leader}, {is_quiet}");
        }
    }
}

#[test]
fn a_leader_with_a_stuck_disk_or_an_endless_pass_is_replaced() {
    for format in FORMATS {
        assert!(!survives(format, true, true, 5 * SECOND, false));
        assert!(!survives(format, true, false, BUSY_MAX + 5 * SECOND, false));
    }
}

#[test]
fn a_leader_keeps_its_lease_while_all_disks_are_slow() {
    let mut cluster = Cluster::new(3, 5);
    cluster.write(RANGE, "k", "v");
    let leader = cluster.leader(RANGE).unwrap();
    let campaigns = cluster.sum("campaigns");
    stall(&mut cluster, &[1, 2, 3], true, 2 * SECOND);
    // The leader's sync has waited behind another one, and ends last.
    for node in cluster.nodes.values().filter(|node| node.id.0 != leader) {
        let shared = node.handle().shared;
        shared.watched.iter().for_each(|worker| worker.end_sync(shared.deps.clock.monotonic()));
    }
    stall(&mut cluster, &[leader], true, 3 * SECOND);
    assert_eq!(cluster.leader(RANGE), Some(leader));
    cluster.write(RANGE, "k", "later");
    cluster.run(3 * SECOND);
    assert_eq!((cluster.leader(RANGE), cluster.sum("campaigns")), (Some(leader), campaigns));
}

/// The follower that waits for a busy leader is held up too, and then ticks before it reads.
#[test]
fn a_notice_outlasts_a_stall_of_its_receiver() {
    let mut cluster = Cluster::before_epochs(3, 5);
    cluster.run(SECOND);
    cluster.write(RANGE, "k", "v");
    let leader = cluster.leader(RANGE).unwrap();
    stall(&mut cluster, &[leader], false, 3 * SECOND);
    cluster.advance(2 * SECOND);
    for _ in 0..8 {
        (1..=3).filter(|id| *id != leader).for_each(|id| cluster.pass(id));
    }
    cluster.write(RANGE, "k", "later");
    assert_eq!(cluster.leader(RANGE), Some(leader));
}

#[test]
fn a_large_sync_explains_a_slow_one_after_it() {
    let mut cluster = Cluster::new(3, 5);
    cluster.run(SECOND);
    cluster.write(RANGE, "k", "v");
    let leader = cluster.leader(RANGE).unwrap();
    let shared = cluster.nodes[&leader].handle().shared;
    let now = shared.deps.clock.monotonic();
    shared.watched.iter().for_each(|worker| worker.begin_sync(now, 32 << 20));
    stall(&mut cluster, &[leader], true, 5 * SECOND);
    cluster.write(RANGE, "k", "later");
    assert_eq!(cluster.leader(RANGE), Some(leader));
}

#[test]
fn a_node_expects_late_messages_for_a_while_after_a_stall() {
    let busy = crate::raft::before_epochs::notices::BusyNotices::default();
    busy.note_tick(SECOND);
    assert!(!busy.is_anyone_late(SECOND + TICK) && busy.is_anyone_late(4 * SECOND));
    let after = |ticks| 4 * SECOND + TICK * ticks;
    for ticks in 0..=BUSY_NOTICE_TICKS {
        assert_eq!(busy.is_anyone_late(after(ticks)), ticks < BUSY_NOTICE_TICKS);
        busy.note_tick(after(ticks));
    }
}
