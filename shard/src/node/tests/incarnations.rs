//! Folders that were put back from a copy (rule N1).

use super::*;
use crate::log::LogStore as _;

/// Waits until a node stops, and returns the reason.
async fn failed(node: &Node) -> String {
    tokio::time::timeout(LIMIT, node.failed()).await.expect("it stops")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_of_a_folder_is_refused_and_changes_nothing() {
    let mut cluster = Cluster::start(3).await;
    cluster.commit(&key("a"), b"1").await.expect("committed");
    let copy = cluster.disks[2].after_crash();
    for n in 0..20 {
        cluster.commit(&key(&format!("b{n}")), b"1").await.expect("committed");
    }
    // Commits do not wait for a spare follower, and the copy is older only once that has answered.
    let leader = cluster.serving(FIRST_DB_RANGE).await;
    until("all replicas acknowledge", || async {
        let status = leader.raft().status(FIRST_DB_RANGE).await?;
        status.progress.iter().all(|(_, index)| *index == status.last_index).then_some(())
    })
    .await;
    drop(leader);
    cluster.kill(2).await;
    let right = std::mem::replace(&mut cluster.disks[2], copy);
    cluster.open(2, Start::Restart).await;
    let node = cluster.nodes[2].clone().expect("it is there until it stops");
    let why = failed(&node).await;
    assert!(why.contains("is older than what"), "{why}");
    let replicas = node.ranges().replicas();
    assert!(replicas.iter().all(|replica| !node.raft().takes_part(replica.range)));
    drop((node, replicas));
    cluster.kill(2).await;
    // The original folder is admitted.
    cluster.disks[2] = right;
    cluster.open(2, Start::Restart).await;
    let node = cluster.nodes[2].clone().expect("it runs");
    until("it takes part", || async { node.raft().inside().then_some(()) }).await;
    assert_eq!(cluster.read(&key("b19")).await, Ok(Some(Bytes::from_static(b"1"))));
    drop(node);
    cluster.stop().await;
}

/// The other nodes admit the copy because they know no more; the node that does keeps its folder.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_knows_more_than_a_copy_that_was_let_in_stops_and_keeps_its_folder() {
    let mut cluster = Cluster::start(3).await;
    cluster.commit(&key("a"), b"1").await.expect("committed");
    cluster.kill(1).await;
    cluster.serving(FIRST_DB_RANGE).await;
    let copy = cluster.disks[2].after_crash();
    for n in 0..20 {
        cluster.commit(&key(&format!("b{n}")), b"1").await.expect("committed");
    }
    // As every few seconds.
    cluster.nodes[0].as_ref().expect("it runs").write_clock_bound().await;
    cluster.kill(0).await;
    cluster.kill(2).await;
    cluster.disks[2] = copy;
    cluster.open(2, Start::Restart).await;
    cluster.open(1, Start::Restart).await;
    cluster.serving(FIRST_DB_RANGE).await;
    assert_eq!(cluster.read(&key("b19")).await, Ok(None), "nobody there has heard of it");
    let log = cluster.disks[0].log.clone();
    let last = |range| log.last_index(range).expect("in memory");
    let before = [META_RANGE, FIRST_DB_RANGE].map(last);
    cluster.open(0, Start::Restart).await;
    let node = cluster.nodes[0].clone().expect("it is there until it stops");
    let why = failed(&node).await;
    assert!(why.contains("older copy") && why.contains("keeps its folder"), "{why}");
    drop(node);
    cluster.kill(0).await;
    assert_eq!([META_RANGE, FIRST_DB_RANGE].map(last), before);
    // The other nodes continue.
    cluster.commit(&key("c"), b"1").await.expect("committed");
    cluster.stop().await;
}
