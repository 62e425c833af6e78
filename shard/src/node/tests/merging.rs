//! L5 over whole nodes: ranges take others over, and what is cut off in the middle ends by itself.

use quorate_proto::pb::command::Body as Command;

use super::*;
use crate::engine::Engine as _;
use crate::range::{Replica, version_of};

impl Cluster {
    /// The replica that leads the range of a key, and its node.
    async fn leads(&self, key: &[u8]) -> (Arc<Node>, Arc<Replica>) {
        until("somebody leads it", || async {
            let (descriptor, leader) = self.locate(key).await?;
            let node = self.live().find(|node| node.id() == leader)?.clone();
            let replica = node.ranges().replica(RangeId(descriptor.range_id))?;
            replica.lead().is_ok().then_some((node, replica))
        })
        .await
    }

    pub(super) async fn merge(&self, left: &[u8], right: u64) -> pb::RangeDescriptor {
        let request = Ask::Merge(pb::MergeRequest { right_range_id: right });
        match self.send(left, request).await {
            Ok(Answer::Merge(answer)) => answer.descriptor.expect("a descriptor"),
            other => panic!("a merge answered {other:?}"),
        }
    }

    /// What the leader of the left range does until the right one has stopped, and no more.
    async fn stop_range(&self, left: &Replica, right: &pb::RangeDescriptor) -> pb::FrozenRange {
        let known = left.descriptor();
        let taking = Some(pb::Taking { right_range_id: right.range_id, at: right.start.clone() });
        replicate(left, Command::BeginMerge(pb::BeginMergeCommand { taking })).await;
        let version = version_of(&known);
        let by = pb::Freezer { range_id: known.range_id, start: known.start, version };
        let freeze = pb::FreezeRequest { by: Some(by), safe_point_max: u64::MAX };
        match self.send(&right.start, Ask::Freeze(freeze)).await {
            Ok(Answer::Freeze(answer)) => answer.range.expect("all of it"),
            other => panic!("a freeze answered {other:?}"),
        }
    }

    /// No node has a replica of the range, and none waits for its end.
    async fn wait_for_the_end_of(&self, range: u64) {
        until("the range has ended everywhere", || async {
            let over = |replica: &Arc<Replica>| {
                replica.range != RangeId(range) && replica.state().taking.is_none()
            };
            self.live().all(|node| node.ranges().replicas().iter().all(over)).then_some(())
        })
        .await;
    }

    async fn holds(&self, keys: &[&str]) {
        for name in keys {
            let value = self.read(&key(name)).await;
            assert_eq!(value, Ok(Some(Bytes::copy_from_slice(name.as_bytes()))), "{name}");
        }
    }
}

async fn replicate(replica: &Replica, command: Command) -> Answer {
    let deadline = tokio::time::Instant::now() + LIMIT;
    replica.replicate_own(command, deadline).await.expect("it is applied")
}

/// Some have a replica of one range alone, some of both.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ranges_are_merged_wherever_their_replicas_are() {
    let mut cluster = Cluster::start(4).await;
    for name in ["a", "n", "z"] {
        cluster.commit(&key(name), name.as_bytes()).await.expect("committed");
    }
    let (left, right) = cluster.split(&key("m")).await;
    let on = |range: &pb::RangeDescriptor| -> Vec<u64> {
        range.replicas.iter().map(|replica| replica.node_id).collect()
    };
    let fourth = (1..=4).find(|node| !on(&left).contains(node)).expect("one has none");
    let node_ids = [&on(&left)[1..], &[fourth]].concat();
    let moved = Ask::ChangeReplicas(pb::ChangeReplicasRequest { node_ids, conf: 0 });
    cluster.send(&key("z"), moved).await.expect("it moves");
    cluster.commit(&key("y"), b"y").await.expect("committed");
    let merged = cluster.merge(&key("a"), right.range_id).await;
    assert!(merged.start == left.start && merged.end == right.end);
    cluster.commit(&key("x"), b"x").await.expect("committed");
    cluster.wait_for_the_end_of(right.range_id).await;
    cluster.holds(&["a", "n", "x", "y", "z"]).await;
    // And split again at the same key.
    let (_, right) = cluster.split(&key("m")).await;
    cluster.commit(&key("w"), b"w").await.expect("committed");
    for i in 0..4 {
        cluster.kill(i).await;
    }
    for i in 0..4 {
        cluster.open(i, Start::Restart).await;
    }
    cluster.holds(&["a", "n", "w", "x", "y", "z"]).await;
    cluster.merge(&key("a"), right.range_id).await;
    cluster.holds(&["a", "n", "w", "x", "y", "z"]).await;
    cluster.stop().await;
}

/// The left range's leader dies during the merge. Its successor abandons the merge, and the frozen
/// right range resumes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_merge_that_was_cut_off_is_given_up() {
    let cluster = Cluster::start(3).await;
    cluster.commit(&key("z"), b"z").await.expect("committed");
    let (_, right) = cluster.split(&key("m")).await;
    let (_, replica) = cluster.leads(&key("a")).await;
    let alone = replica.merging.lock().await;
    cluster.stop_range(&replica, &right).await;
    let (_, stopped) = cluster.leads(&key("z")).await;
    assert!(!stopped.serves());
    drop(alone);
    cluster.commit(&key("y"), b"y").await.expect("it goes on");
    cluster.wait_for_the_end_of(0).await;
    cluster.holds(&["y", "z"]).await;
    // The next attempt begins anew.
    cluster.merge(&key("a"), right.range_id).await;
    cluster.holds(&["y", "z"]).await;
    cluster.stop().await;
}

/// The leader completes the merge and dies before it reports it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_announces_an_unannounced_merge() {
    let mut cluster = Cluster::start(3).await;
    cluster.commit(&key("z"), b"z").await.expect("committed");
    let (_, right) = cluster.split(&key("m")).await;
    let (node, replica) = cluster.leads(&key("a")).await;
    let _alone = replica.merging.lock().await;
    let frozen = cluster.stop_range(&replica, &right).await;
    let merge = Command::Merge(pb::MergeCommand { right: Some(frozen) });
    let answer = replicate(&replica, merge).await;
    assert!(matches!(answer, Answer::Merge(_)), "{answer:?}");
    let lost = cluster.index_of(&node);
    drop((node, _alone));
    drop(replica);
    cluster.kill(lost).await;
    cluster.wait_for_the_end_of(right.range_id).await;
    cluster.holds(&["z"]).await;
    cluster.open(lost, Start::Restart).await;
    cluster.wait_for_the_end_of(right.range_id).await;
    cluster.commit(&key("y"), b"y").await.expect("committed");
    cluster.holds(&["y", "z"]).await;
    cluster.stop().await;
}

/// A replica that takes another range over and is cut off then learns that its own range has been
/// taken over meanwhile, by one that has no replica beside it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_range_that_took_another_over_ends_also_where_it_fell_behind() {
    let mut cluster = Cluster::start(4).await;
    cluster.commit(&key("n"), b"n").await.expect("committed");
    let (left, _) = cluster.split(&key("m")).await;
    let (middle, right) = cluster.split(&key("t")).await;
    let (node, replica) = cluster.leads(&key("n")).await;
    let (first, _) = cluster.leads(&key("a")).await;
    let leaders = [node.id().0, first.id().0];
    drop((node, first));
    let on: Vec<u64> = left.replicas.iter().map(|replica| replica.node_id).collect();
    let behind = *on.iter().find(|id| !leaders.contains(id)).expect("one of three leads neither");

    let alone = replica.merging.lock().await;
    let taking = Some(pb::Taking { right_range_id: right.range_id, at: right.start });
    replicate(&replica, Command::BeginMerge(pb::BeginMergeCommand { taking })).await;
    let index = until("it is applied there as well", || async {
        let node = cluster.live().find(|node| node.id().0 == behind)?.clone();
        let replica = node.ranges().replica(RangeId(middle.range_id))?;
        replica.state().taking.map(|_| cluster.index_of(&node))
    })
    .await;
    // After the crash the replica still knows that it is merging another range.
    cluster.disks[index].engine.flush().expect("in memory");
    cluster.kill(index).await;
    drop(alone);
    drop(replica);

    let fourth = (1..=4).find(|id| !on.contains(id)).expect("one has none");
    let node_ids = on.iter().map(|id| if *id == behind { fourth } else { *id }).collect();
    let moved = Ask::ChangeReplicas(pb::ChangeReplicasRequest { node_ids, conf: 0 });
    cluster.send(&key("a"), moved).await.expect("it moves");
    until("it has given up", || async {
        let (_, replica) = cluster.leads(&key("n")).await;
        replica.state().taking.is_none().then_some(())
    })
    .await;
    cluster.merge(&key("a"), middle.range_id).await;
    cluster.open(index, Start::Restart).await;
    cluster.wait_for_the_end_of(middle.range_id).await;
    cluster.holds(&["n"]).await;
    cluster.stop().await;
}
