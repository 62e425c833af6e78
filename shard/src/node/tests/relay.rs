//! Requests that reach their leader by way of another node.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_passes_on_what_it_is_asked_to() {
    let cluster = Cluster::start(3).await;
    cluster.commit(&key("a"), b"1").await.expect("committed");
    until("a follower has had the leader answer", || async {
        let (descriptor, leader) = cluster.locate(&key("a")).await?;
        let follower = cluster.live().find(|node| node.id() != leader)?.clone();
        let range = pb::RangeRef { range_id: descriptor.range_id, epoch: descriptor.epoch };
        let now = cluster.any().clock().now().0;
        let read = pb::ReadRequest {
            read_ts: now,
            uncertain_upto: now,
            keys: vec![Bytes::from(key("a"))],
            ..pb::ReadRequest::default()
        };
        let request = pb::RangeRequest { range: Some(range), body: Some(Ask::Read(read)) };
        let call = cluster.make_call(vec![request.clone()]);
        let plain = cluster.call(&follower, call).await.responses.pop()?.body?;
        let Answer::Error(refused) = plain else { panic!("a follower answered: {plain:?}") };
        assert!(matches!(refused.kind, Some(Kind::NotLeader(_))), "{refused:?}");
        let call = pb::Call { relay: true, ..cluster.make_call(vec![request]) };
        match cluster.call(&follower, call).await.responses.pop()?.body? {
            Answer::Read(read) => {
                assert_eq!(read.values[0].value, Bytes::from_static(b"1"));
                Some(())
            }
            // Leadership may move meanwhile.
            _ => None,
        }
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_back_is_pinged_without_waiting_for_its_turn() {
    let cluster = Cluster::start(2).await;
    let [first, second] = [0, 1].map(|i| cluster.nodes[i].clone().expect("it is open"));
    let tasks = std::mem::take(&mut *first.tasks.lock());
    tasks.iter().for_each(tokio::task::JoinHandle::abort);
    futures::future::join_all(tasks).await;
    first.connector.reach.write().note_miss(second.id(), false);
    let is_missed = || first.connector.reach.read().has_missed_ping(second.id());
    tokio::select! {
        () = first.ping_returned() => unreachable!("it runs as long as the node"),
        () = until("the first node has pinged", || async { (!is_missed()).then_some(()) }) => {}
    }
    cluster.stop().await;
}
