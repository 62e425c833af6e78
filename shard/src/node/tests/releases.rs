//! Nodes beside release 0.1.0 and earlier ones, which report no `known_format` (rule N6).

use quorate_proto::{CallError, MIXED_FORMAT_MIN};

use super::*;
use crate::node::{Fabric as _, OpenError};

const WAY_OUT: &str = "Run 0.1.0 on every node until it has, or stop all nodes";

/// A node as the caller sees one of an earlier release.
struct Earlier(Arc<Node>);

#[async_trait::async_trait]
impl NodeService for Earlier {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        Ok(pb::Reply { known_format: 0, ..self.0.call(call).await? })
    }
}

impl Cluster {
    /// Three nodes of a format, and room for a fourth.
    async fn of_format(format: u32) -> Self {
        let mut cluster = Self::empty(4);
        cluster.open_knowing(0, Start::Bootstrap, format).await;
        for i in 1..3 {
            cluster.open_knowing(i, Start::Join(Vec::new()), format).await;
        }
        cluster.wait_for_replicas(3).await;
        cluster.wait_until_followers_agree().await;
        cluster
    }

    /// The node answers as an earlier release for as long as the result is kept.
    fn answer_as_earlier(&self, i: usize) -> Arc<dyn NodeService> {
        let node = self.nodes[i].clone().expect("it runs");
        let (id, network) = (node.id(), self.network.as_ref().expect("in process"));
        let earlier: Arc<dyn NodeService> = Arc::new(Earlier(node));
        network.add(id, Arc::downgrade(&earlier));
        earlier
    }

    /// The error with which a node refuses an earlier release's request.
    async fn refusal_of(&self, body: node_request::Body) -> Option<String> {
        let node = Some(pb::NodeRequest { body: Some(body) });
        let call = pb::Call { known_format: 0, node, ..self.make_call(Vec::new()) };
        self.call(self.any(), call).await.error.map(|error| error.message)
    }

    /// Whether a node takes the clock reading from an earlier release's frame.
    fn takes_earlier_frame(&self) -> bool {
        let node = self.any();
        let ahead = node.clock().now().bound_after(Duration::from_millis(200));
        let (cluster_id, clock) = (node.cluster_id(), ahead.0);
        node.raft().receive(pb::RaftFrame {
            clock,
            cluster_id,
            from_node: 9,
            ..Default::default()
        });
        node.clock().last() >= ahead
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn below_the_format_of_0_1_0_earlier_releases_are_refused() {
    let mut cluster = Cluster::of_format(MIXED_FORMAT_MIN - 1).await;
    for body in
        [node_request::Body::Ping(Default::default()), node_request::Body::Join(Default::default())]
    {
        assert!(cluster.refusal_of(body).await.is_some_and(|why| why.contains(WAY_OUT)));
    }
    assert_eq!(cluster.refusal_of(node_request::Body::Status(Default::default())).await, None);
    assert!(!cluster.takes_earlier_frame());

    // The nodes that serve go on without one that runs an earlier release.
    let third = cluster.answer_as_earlier(2);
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

    // A node that is upgraded before the others stops, and a new one does not become a member.
    let second = cluster.answer_as_earlier(1);
    cluster.kill(0).await;
    cluster.open(0, Start::Restart).await;
    let why = tokio::time::timeout(LIMIT, cluster.any().failed()).await.expect("it stops");
    assert!(why.contains(WAY_OUT) && !cluster.any().takes_part(), "{why}");
    cluster.kill(0).await;
    let refused = Node::open(cluster.config(3, Start::Join(Vec::new()))).await;
    assert!(matches!(refused, Err(OpenError::NotJoined(why)) if why.contains(WAY_OUT)));
    assert_eq!(cluster.any().stored_nodes().expect("they can be read").len(), 3);
    drop((second, third));

    // One restart of all nodes is the way out, after which 0.1.0 is accepted.
    for i in 1..3 {
        cluster.kill(i).await;
    }
    for i in 0..3 {
        cluster.open(i, Start::Restart).await;
    }
    until("the format has risen", || async { cluster.takes_earlier_frame().then_some(()) }).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn at_its_own_format_0_1_0_is_accepted() {
    let mut cluster = Cluster::of_format(MIXED_FORMAT_MIN).await;
    assert_eq!(cluster.refusal_of(node_request::Body::Ping(Default::default())).await, None);
    assert!(cluster.takes_earlier_frame());
    let others = [1, 2].map(|i| cluster.answer_as_earlier(i));
    cluster.kill(0).await;
    cluster.open(0, Start::Restart).await;
    until("it takes part again", || async { cluster.any().takes_part().then_some(()) }).await;
    drop(others);
    cluster.stop().await;
}
