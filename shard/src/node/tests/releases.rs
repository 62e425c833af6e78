//! Nodes beside releases that are too old for them (rule N6).

use quorate_proto::{CallError, JUMP_FORMAT, MIXED_FORMAT_MIN};

use super::formats::OLD;
use super::*;
use crate::node::{Fabric as _, OpenError};

/// Whether a refusal names both ways to upgrade.
fn names_both_ways(why: &str) -> bool {
    why.contains("stop all nodes") && why.contains("run 0.13.1 on every node")
}

/// A node as the caller sees one whose release knows this format.
struct Earlier(Arc<Node>, u32);

#[async_trait::async_trait]
impl NodeService for Earlier {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        Ok(pb::Reply { known_format: self.1, ..self.0.call(call).await? })
    }
}

impl Cluster {
    /// The node answers as the release of a format for as long as the result is kept.
    fn answer_as(&self, i: usize, known_format: u32) -> Arc<dyn NodeService> {
        let node = self.nodes[i].clone().expect("it runs");
        let (id, network) = (node.id(), self.network.as_ref().expect("in process"));
        let earlier: Arc<dyn NodeService> = Arc::new(Earlier(node, known_format));
        network.add(id, Arc::downgrade(&earlier));
        earlier
    }

    /// The error with which a node refuses a request from the release of a format.
    async fn refusal_of(&self, body: node_request::Body, known_format: u32) -> Option<String> {
        let node = Some(pb::NodeRequest { body: Some(body) });
        let call = pb::Call { known_format, node, ..self.make_call(Vec::new()) };
        self.call(self.any(), call).await.error.map(|error| error.message)
    }

    /// Whether a node takes the clock reading from a frame of the release of a format.
    fn takes_frame(&self, known_format: u32) -> bool {
        let node = self.any();
        let ahead = node.clock().now().bound_after(Duration::from_millis(200));
        node.raft().receive(pb::RaftFrame {
            clock: ahead.0,
            cluster_id: node.cluster_id(),
            from_node: 9,
            known_format,
            ..Default::default()
        });
        node.clock().last() >= ahead
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn before_the_jump_every_release_that_does_not_know_it_is_refused() {
    use node_request::Body::{Join, Ping, Status};
    let mut cluster = Cluster::of_format(OLD).await;
    for known in [0, OLD, MIXED_FORMAT_MIN, JUMP_FORMAT - 1] {
        for body in [Ping(Default::default()), Join(Default::default())] {
            assert!(cluster.refusal_of(body, known).await.is_some_and(|why| names_both_ways(&why)));
        }
        assert_eq!(cluster.refusal_of(Status(Default::default()), known).await, None);
        assert!(!cluster.takes_frame(known));
    }

    // Most nodes go on without one that runs such a release.
    let third = cluster.answer_as(2, MIXED_FORMAT_MIN);
    let has_refused = |node: &Arc<Node>| !node.rejoin.refused_releases.lock().is_empty();
    until("both have refused it", || async {
        cluster.live().take(2).all(has_refused).then_some(())
    })
    .await;
    // They can be restarted, too.
    cluster.kill(0).await;
    cluster.open(0, Start::Restart).await;
    until("it takes part again", || async {
        cluster.live().take(2).all(|node| has_refused(node) && node.takes_part()).then_some(())
    })
    .await;
    assert!(cluster.live().all(|node| node.events.failed.borrow().is_none()));

    // A node that is upgraded before the others stops, and leaves its folder to their release.
    let second = cluster.answer_as(1, OLD);
    cluster.kill(0).await;
    cluster.open(0, Start::Restart).await;
    let why = tokio::time::timeout(LIMIT, cluster.any().failed()).await.expect("it stops");
    assert!(names_both_ways(&why) && !cluster.any().takes_part(), "{why}");
    cluster.kill(0).await;
    // A new node does not become a member.
    let refused = Node::open(cluster.config(3, Start::Join(Vec::new()))).await;
    assert!(matches!(refused, Err(OpenError::NotJoined(why)) if names_both_ways(&why)));
    assert_eq!(cluster.any().stored_nodes().expect("they can be read").len(), 3);
    drop((second, third));

    // One restart of all nodes is the way out.
    for i in 1..3 {
        cluster.kill(i).await;
    }
    cluster.open_knowing(0, Start::Restart, OLD).await;
    cluster.kill(0).await;
    for i in 0..3 {
        cluster.open_knowing(i, Start::Restart, JUMP_FORMAT).await;
    }
    cluster.wait_for_format(JUMP_FORMAT).await;
    assert!(!cluster.takes_frame(JUMP_FORMAT - 1) && cluster.takes_frame(JUMP_FORMAT));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn from_format_45_on_its_releases_are_accepted() {
    let mut cluster = Cluster::of_format(MIXED_FORMAT_MIN).await;
    let ping = || node_request::Body::Ping(Default::default());
    assert!(cluster.refusal_of(ping(), MIXED_FORMAT_MIN - 1).await.is_some());
    assert_eq!(cluster.refusal_of(ping(), MIXED_FORMAT_MIN).await, None);
    assert!(!cluster.takes_frame(MIXED_FORMAT_MIN - 1) && cluster.takes_frame(MIXED_FORMAT_MIN));
    let others = [1, 2].map(|i| cluster.answer_as(i, MIXED_FORMAT_MIN));
    cluster.kill(0).await;
    // A node with an empty folder joins through them.
    cluster.open(3, Start::Join(Vec::new())).await;
    cluster.open(0, Start::Restart).await;
    until("it takes part again", || async { cluster.any().takes_part().then_some(()) }).await;
    assert!(cluster.live().all(|node| node.raft.folder_format() == MIXED_FORMAT_MIN));
    drop(others);
    cluster.stop().await;
}
