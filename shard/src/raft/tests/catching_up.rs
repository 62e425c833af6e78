//! Rule S6: a log that pins old files keeps the entries of a follower that is catching up.

use super::*;

fn write_some(cluster: &mut Cluster, value: &str) {
    (0..30).for_each(|i| cluster.write(RANGE, &format!("k{i}"), value));
}

/// A cluster, and its follower that is down and needs a snapshot.
fn with_a_follower_behind_the_log() -> (Cluster, u64) {
    let mut cluster = Cluster::new(3, 50);
    let away = 1 + cluster.leader(RANGE).unwrap() % 3;
    cluster.kill(away);
    write_some(&mut cluster, "missed");
    cluster.cut_logs();
    (cluster, away)
}

#[test]
fn the_entries_behind_a_snapshot_are_kept_while_it_is_on_its_way() {
    let (mut cluster, away) = with_a_follower_behind_the_log();
    *cluster.delayed_snapshots.lock() = Some(Vec::new());
    cluster.start(away);
    cluster.wait("a snapshot leaves", |c| {
        c.delayed_snapshots.lock().as_ref().is_some_and(|delayed| !delayed.is_empty())
    });
    write_some(&mut cluster, "meanwhile");
    cluster.cut_logs();
    let delayed = cluster.delayed_snapshots.lock().take();
    delayed.into_iter().flatten().for_each(|deliver| deliver());
    cluster.wait_value(away, "k29", "meanwhile");
    assert_eq!(cluster.metric_of(away, "snapshots_installed"), 1);
}

/// A worker sends nothing while it installs a snapshot.
#[test]
fn a_follower_may_be_silent_after_a_snapshot_but_not_for_ever() {
    for (silence, snapshots) in [(10 * SECOND, 1), (INSTALL_TIMEOUT, 2)] {
        let (mut cluster, away) = with_a_follower_behind_the_log();
        cluster.start(away);
        cluster.wait_value(away, "k29", "missed");
        let others = (1..=3).filter(|other| *other != away);
        others.for_each(|other| cluster.router.cut(NodeId(away), NodeId(other)));
        write_some(&mut cluster, "meanwhile");
        cluster.run(silence);
        cluster.purge_logs();
        cluster.router.heal();
        cluster.wait_value(away, "k29", "meanwhile");
        assert_eq!(cluster.metric_of(away, "snapshots_installed"), snapshots, "{silence:?}");
    }
}

/// The nodes that the leader lists as lacking the range's data (rule N10).
fn lagging(cluster: &mut Cluster) -> Vec<NodeId> {
    let handle = cluster.nodes[&cluster.leader(RANGE).unwrap()].handle();
    cluster.drive(async move { handle.status(RANGE).await }).unwrap().lagging
}

#[test]
fn a_follower_lags_until_it_has_its_snapshot_however_few_entries_it_has_missed() {
    let (mut cluster, away) = with_a_follower_behind_the_log();
    *cluster.delayed_snapshots.lock() = Some(Vec::new());
    cluster.start(away);
    cluster.wait("a snapshot leaves", |c| {
        c.delayed_snapshots.lock().as_ref().is_some_and(|delayed| !delayed.is_empty())
    });
    assert_eq!(lagging(&mut cluster), [NodeId(away)]);
    let delayed = cluster.delayed_snapshots.lock().take();
    delayed.into_iter().flatten().for_each(|deliver| deliver());
    cluster.wait("it no longer lags", |c| lagging(c).is_empty());
    assert_eq!(cluster.metric_of(away, "snapshots_installed"), 1);
}

#[test]
fn a_follower_that_works_or_rests_does_not_lag_but_a_silent_one_does() {
    let mut cluster = Cluster::new(3, 51);
    cluster.write(RANGE, "k", "first");
    (1..=3).for_each(|node| cluster.wait_value(node, "k", "first"));
    for round in 0..100 {
        if round < 50 {
            cluster.write(RANGE, "k", "again");
        }
        assert_eq!(lagging(&mut cluster), [], "in round {round}");
        cluster.run(SECOND / 10);
    }
    let leader = cluster.leader(RANGE).unwrap();
    assert!(cluster.quiet(leader, RANGE));
    let away = 1 + leader % 3;
    cluster.kill(away);
    cluster.wait("the metrics list it", |c| !c.nodes[&leader].handle().lagging().is_empty());
    assert_eq!(lagging(&mut cluster), [NodeId(away)]);
}
