//! The epochs of whole nodes (rules E1 to E3).

use std::sync::Weak;

use quorate_proto::epochs::Silence;
use quorate_proto::{Epochs, Feature, NodeEpoch};

use super::*;
use crate::node::connector::Fabric;
use crate::transport::RaftTransport;

async fn valid_epoch(epochs: &Epochs) -> NodeEpoch {
    until("an epoch is valid", || async { epochs.current().filter(|epoch| !epoch.is_none()) }).await
}

impl Cluster {
    async fn wait_until_all_know(&self, what: &str, holds: impl Fn(&Epochs) -> bool) {
        until(what, || async { self.live().all(|node| holds(node.epochs())).then_some(()) }).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_epoch_of_a_killed_grantor_ends_and_its_node_begins_another() {
    let mut cluster = Cluster::start(3).await;
    let grantor = cluster.serving(META_RANGE).await;
    let i = cluster.index_of(&grantor);
    let first = valid_epoch(grantor.epochs()).await;
    drop(grantor);
    cluster.kill(i).await;
    cluster.wait_until_all_know("it is silent", |epochs| epochs.is_silent(first.node)).await;
    cluster.wait_until_all_know("its epoch ends", |epochs| epochs.has_ended(first)).await;
    assert!(cluster.any().epochs().state(first.node).expect("a row").needs_fence());
    cluster.open(i, Start::Restart).await;
    let second = valid_epoch(cluster.nodes[i].as_ref().expect("it runs").epochs()).await;
    assert!(second > first);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_grantor_ends_a_silent_epoch_before_it_hands_over() {
    let mut cluster = Cluster::start(3).await;
    let i = (cluster.index_of(cluster.serving(META_RANGE).await.as_ref()) + 1) % 3;
    let dead = valid_epoch(cluster.nodes[i].as_ref().expect("it runs").epochs()).await;
    cluster.kill(i).await;
    let is_down = |epochs: &Epochs| epochs.silence(dead.node) == Some(Silence::Down);
    cluster.wait_until_all_know("it is down", is_down).await;
    let former = until("the lead moves", || async {
        let former = cluster.leader_of(META_RANGE)?;
        let next = cluster.live().find(|node| node.id() != former.id())?.id();
        former.move_lead(META_RANGE, next).await.then_some(former)
    })
    .await;
    assert!(former.epochs().has_ended(dead));
    drop(former);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grantor_that_has_pinged_itself_begins_an_epoch_after_its_restart() {
    let mut cluster = Cluster::start(1).await;
    let node = cluster.nodes[0].take().expect("it runs");
    let first = valid_epoch(node.epochs()).await;
    node.ping(node.id()).await.expect("it answers");
    node.shutdown().await;
    drop(node);
    cluster.open(0, Start::Restart).await;
    assert!(valid_epoch(cluster.any().epochs()).await > first);
    cluster.stop().await;
}

/// E8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rounds_bring_later_deadlines_to_every_node() {
    let cluster = Cluster::start(3).await;
    for holder in cluster.live().map(|node| node.epochs()) {
        let sent = holder.latest_deadline(valid_epoch(holder).await);
        let is_later = |epochs: &Epochs| epochs.latest_deadline(holder.newest()) > sent;
        cluster.wait_until_all_know("the deadline is later", is_later).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clean_stop_leaves_a_fenced_epoch() {
    let mut cluster = Cluster::start(1).await;
    let first = valid_epoch(cluster.any().epochs()).await;
    assert!(!cluster.any().epochs().has_old_holders());
    cluster.any().epochs().retire(true);
    assert_eq!(cluster.any().epochs().current(), None);
    until("it is fenced", || async {
        cluster.any().end_epoch().await;
        cluster.any().epochs().state(first.node).filter(|row| row.fenced == first.number)
    })
    .await;
    cluster.kill(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_time_before_epochs_ends_like_an_epoch() {
    let mut cluster = Cluster::empty(1);
    let format_max = Some(Feature::Epochs.format() - 1);
    let held = NodeConfig { format_max, ..cluster.config(0, Start::Bootstrap) };
    cluster.nodes[0] = Some(Node::open(held).await.expect("it opens"));
    cluster.serving(META_RANGE).await;
    assert_eq!(cluster.any().epochs().current(), Some(NodeEpoch::NONE));
    cluster.nodes[0].take().expect("it runs").shutdown().await;

    cluster.open(0, Start::Restart).await;
    let first = valid_epoch(cluster.any().epochs()).await;
    assert!(!cluster.any().epochs().is_valid(NodeEpoch::NONE));
    assert!(cluster.any().epochs().state(first.node).expect("a row").needs_fence());
    cluster.wait_until_all_know("it has switched", |epochs| !epochs.has_old_holders()).await;
    cluster.stop().await;
}

/// One node's view of a network in which the first and the third node may lose their link.
struct Links {
    network: Arc<LocalNetwork>,
    this_node: u64,
    is_broken: Arc<AtomicBool>,
}

impl Fabric for Links {
    fn transport(&self, this_node: NodeId) -> Arc<dyn RaftTransport> {
        self.network.router.transport(this_node)
    }

    fn node(&self, node: NodeId) -> Option<Arc<dyn NodeService>> {
        let is_cut = self.this_node.abs_diff(node.0) == 2 && self.is_broken.load(Ordering::SeqCst);
        self.network.node(node).filter(|_| !is_cut)
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.network.nodes()
    }

    fn add(&self, this_node: NodeId, service: Weak<dyn NodeService>) {
        Fabric::add(&*self.network, this_node, service);
    }

    fn remove(&self, this_node: NodeId) {
        Fabric::remove(&*self.network, this_node);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_restarts_without_a_link_to_the_grantor_begins_an_epoch() {
    let mut cluster = Cluster::empty(3);
    let network = cluster.network.clone().expect("in process");
    let is_broken = Arc::new(AtomicBool::new(false));
    let config = |cluster: &Cluster, i: usize, start: Start| {
        let this_node = i as u64 + 1;
        let links = Links { network: network.clone(), this_node, is_broken: is_broken.clone() };
        NodeConfig { network: Network::InProcess(Arc::new(links)), ..cluster.config(i, start) }
    };
    for i in 0..3 {
        let start = if i == 0 { Start::Bootstrap } else { Start::Join(Vec::new()) };
        let node = Node::open(config(&cluster, i, start)).await.expect("it opens");
        cluster.nodes[i] = Some(node);
    }
    cluster.wait_for_replicas(3).await;
    cluster.wait_until_followers_agree().await;
    let first = valid_epoch(cluster.nodes[2].as_ref().expect("it runs").epochs()).await;
    cluster.kill(2).await;
    is_broken.store(true, Ordering::SeqCst);
    network.router.cut(NodeId(1), NodeId(3));
    let node = Node::open(config(&cluster, 2, Start::Restart)).await.expect("it opens");
    assert!(valid_epoch(node.epochs()).await > first);
    cluster.nodes[2] = Some(node);
    cluster.stop().await;
}
