//! Clusters in which disks run full (rule S5).

use super::*;
use crate::disk::{RESERVE_BYTES_MIN, SetSpace};

/// Below the default reserve, with room for deletes.
const LOW: u64 = RESERVE_BYTES_MIN - 1;

/// Three nodes, and the free space of each.
async fn cluster() -> (Cluster, [Arc<SetSpace>; 3]) {
    let mut cluster = Cluster::empty(3);
    let spaces: [Arc<SetSpace>; 3] = Default::default();
    for (i, space) in spaces.iter().enumerate() {
        let start = if i == 0 { Start::Bootstrap } else { Start::Join(Vec::new()) };
        let config = NodeConfig { free_space: Some(space.clone()), ..cluster.config(i, start) };
        cluster.nodes[i] = Some(Node::open(config).await.expect("it opens"));
    }
    cluster.wait_for_replicas(3).await;
    (cluster, spaces)
}

impl Cluster {
    /// Waits until every node knows of `count` full disks, and a node with room leads the rows.
    async fn wait_for_full_disks(&self, count: usize) {
        until("all nodes know the full disks", || async {
            let known = self.live().all(|node| {
                let disks = node.raft().disks();
                (disks.full.len(), disks.with_room.len()) == (count, 3 - count)
            });
            (known && !self.leader_of(FIRST_DB_RANGE)?.disk_is_full()).then_some(())
        })
        .await;
    }

    /// Bytes of rows in the replica on a node.
    fn bytes_on(&self, i: usize) -> u64 {
        let replica = self.nodes[i].as_ref().and_then(|n| n.ranges().replica(FIRST_DB_RANGE));
        replica.map_or(0, |replica| replica.state().bytes)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_node_stores_nothing_new_while_the_others_go_on_and_then_catches_up() {
    let (cluster, spaces) = cluster().await;
    let full = cluster.index_of(&*cluster.serving(FIRST_DB_RANGE).await);
    spaces[full].set(LOW);
    cluster.wait_for_full_disks(1).await;
    for row in 0..20 {
        cluster.commit(&key(&format!("k{row}")), &[7; 1000]).await.expect("two nodes have room");
    }
    assert_eq!(cluster.bytes_on(full), 0);
    let node = cluster.nodes[full].clone().expect("it runs");
    assert!(node.status(false).await.metrics["disk_below_reserve"] > 0.5);
    let loads = cluster.serving(META_RANGE).await.node_loads().expect("they are read");
    assert!(loads.iter().all(|load| load.disk_full == (load.node_id == node.id().0)), "{loads:?}");
    spaces[full].set(SetSpace::TOTAL_BYTES);
    until("it catches up", || async { (cluster.bytes_on(full) >= 20_000).then_some(()) }).await;
    drop(node);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_room_admits_only_deletes_when_it_needs_a_full_follower() {
    let (cluster, spaces) = cluster().await;
    cluster.commit(&key("a"), b"1").await.expect("committed");
    spaces[1..].iter().for_each(|space| space.set(LOW));
    cluster.wait_for_full_disks(2).await;
    let refused = cluster.commit(&key("b"), b"2").await.expect_err("no majority has room");
    assert!(matches!(refused.kind, Some(Kind::DiskFull(full)) if full.node_id > 1), "{refused:?}");
    let delete = pb::CommitRequest {
        txn: Some(cluster.txn(&key("a"))),
        writes: vec![pb::Write { delete: true, ..cluster.put(&key("a"), b"") }],
        ..pb::CommitRequest::default()
    };
    cluster.send(&key("a"), Ask::Commit(delete)).await.expect("deletes go on");
    assert_eq!(cluster.read(&key("a")).await, Ok(None));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_node_gives_up_the_rows_of_a_cleared_range() {
    let (cluster, spaces) = cluster().await;
    cluster.split(&key("z")).await;
    let (_, dropped) = cluster.split(&key("a")).await;
    cluster.commit(&key("b"), &[7; 1000]).await.expect("committed");
    let bytes_on_last = || {
        let node = cluster.nodes[2].as_ref().expect("it runs");
        node.ranges().replica(RangeId(dropped.range_id)).map(|replica| replica.state().bytes)
    };
    until("it has the row", || async { bytes_on_last().filter(|bytes| *bytes > 0) }).await;
    spaces[2].set(LOW);
    cluster.wait_for_full_disks(1).await;
    until("another node leads", || async {
        cluster.leader_of(RangeId(dropped.range_id)).filter(|node| !node.disk_is_full())
    })
    .await;
    let clear = pb::ClearSpanRequest {
        start: dropped.start.clone(),
        end: dropped.end.clone(),
        unused_since: 1,
        at_once: true,
    };
    cluster.send(&key("a"), Ask::ClearSpan(clear)).await.expect("it is cleared");
    until("it has no row", || async { bytes_on_last().filter(|bytes| *bytes == 0) }).await;
    cluster.stop().await;
}

/// As under a leader that does not know yet of the follower's disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_room_drops_entries_by_itself() {
    let (cluster, spaces) = cluster().await;
    let leader = cluster.serving(META_RANGE).await;
    let full = (cluster.index_of(&leader) + 1) % 3;
    spaces[full].set(0);
    cluster.wait_for_full_disks(1).await;
    // The leader of the meta range withholds nothing, and a split writes to that range.
    cluster.split(&key("m")).await;
    let node = cluster.nodes[full].clone().expect("it runs");
    let dropped = || node.raft().metrics().appends_dropped.load(Ordering::Relaxed);
    until("it drops entries", || async { (dropped() > 0).then_some(()) }).await;
    assert!(!node.raft().has_room_for_snapshot(0, 0));
    spaces[full].set(SetSpace::TOTAL_BYTES);
    let replicas = || node.ranges().replicas().len();
    until("it applies the split", || async { (replicas() == 3).then_some(()) }).await;
    drop((leader, node));
    cluster.stop().await;
}
