//! Nodes without a cluster, on a network with delays and losses drawn from a seed (rule N7).

use std::sync::OnceLock;

use futures::future::join_all;
use parking_lot::Mutex;
use quorate_proto::CallError;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;
use crate::node::Newcomer;

/// The way to one node.
struct Way {
    node: OnceLock<Arc<dyn NodeService>>,
    rng: Mutex<StdRng>,
}

#[async_trait::async_trait]
impl NodeService for Way {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        let delay = || Duration::from_millis(self.rng.lock().random_range(0..100));
        tokio::time::sleep(delay()).await;
        let broken = || CallError::Broken { node: String::new() };
        let reply = self.node.get().ok_or_else(broken)?.call(call).await;
        tokio::time::sleep(delay()).await;
        if self.rng.lock().random_bool(0.1) { Err(broken()) } else { reply }
    }
}

/// Waiting nodes, and the ways to the three that are seeds. The first `absent` seeds do not run.
async fn newcomers(seed: u64, absent: usize) -> (Vec<Arc<Newcomer>>, Vec<Arc<Way>>) {
    let rng = |way| Mutex::new(StdRng::seed_from_u64(3 * seed + way));
    let ways = (0..3).map(|way| Arc::new(Way { node: OnceLock::new(), rng: rng(way) }));
    let ways = Vec::from_iter(ways);
    let seeds = || (0..).zip(&ways).map(|(at, way)| (format!("n{at}"), way.clone() as _)).collect();
    let mut nodes = Vec::new();
    for at in absent..5 {
        let node = Newcomer::among(at as u64, seeds());
        ways.get(at).inspect(|way| drop(way.node.set(node.clone())));
        assert!(tokio::time::timeout(Duration::from_millis(1), node.entry()).await.is_err());
        nodes.push(node);
    }
    (nodes, ways)
}

async fn init(node: &Newcomer) -> Option<String> {
    let body = Some(node_request::Body::Init(pb::InitRequest {}));
    let call = pb::Call { node: Some(pb::NodeRequest { body }), ..pb::Call::default() };
    node.call(call).await.expect("it answers").error.map(|error| error.message)
}

#[tokio::test]
async fn of_many_requests_at_many_nodes_one_creates_the_cluster() {
    let run = async |seed| {
        let (nodes, ways) = newcomers(seed, 0).await;
        let repeat = async |node: &Arc<Newcomer>| {
            for _ in (0..).take_while(|tries| *tries < 5 || !nodes.iter().any(|n| n.has_created()))
            {
                let pause = Duration::from_millis(ways[0].rng.lock().random_range(0..1_000));
                tokio::time::sleep(pause).await;
                init(node).await;
            }
        };
        join_all(nodes.iter().map(repeat)).await;
        assert_eq!(nodes.iter().filter(|node| node.has_created()).count(), 1, "seed {seed}");
    };
    join_all((0..200).map(run)).await;
}

#[tokio::test]
async fn no_cluster_is_created_beside_a_silent_seed_or_a_calling_member() {
    let (nodes, _) = newcomers(0, 1).await;
    assert!(init(&nodes[0]).await.is_some_and(|why| why.contains("n0 does not answer")));
    let (nodes, _) = newcomers(0, 0).await;
    for _ in 0..3 {
        let of_member = pb::Call { cluster_id: Bytes::from_static(&[7; 16]), ..Default::default() };
        nodes[2].call(of_member).await.expect("it answers");
        assert!(init(&nodes[0]).await.is_some());
    }
}
