//! Clusters whose replicas and leaders move: nodes are lost, leave, and join.

use super::*;
use crate::node::GatewayHook;
use quorate_proto::{PlacedSpan, Placement, Placements};
use quorate_txn::keys::DB_START;

/// Longer than a restart takes, and than a pause of a busy machine.
const REPLACE_AFTER: Duration = Duration::from_secs(4);

impl Cluster {
    /// A cluster that soon treats a silent node as lost.
    async fn impatient(count: usize) -> Self {
        let mut cluster = Self::empty(count + 1);
        for i in 0..count {
            let start = if i == 0 { Start::Bootstrap } else { Start::Join(Vec::new()) };
            cluster.open_impatient(i, start).await;
        }
        cluster.wait_for_replicas(3).await;
        cluster
    }

    async fn open_impatient(&mut self, i: usize, start: Start) {
        let config = NodeConfig { replace_after: REPLACE_AFTER, ..self.config(i, start) };
        self.nodes[i] = Some(Node::open(config).await.expect("it opens"));
    }

    /// Waits until every range has three voting replicas, all of them on these nodes.
    async fn wait_for_replicas_on(&self, nodes: &[u64]) {
        until("all replicas are where they shall be", || async {
            for range in [META_RANGE, FIRST_DB_RANGE] {
                let leader = self.leader_of(range)?;
                let replicas = leader.ranges().replica(range)?.descriptor().replicas;
                let fits = |r: &pb::Replica| {
                    r.role() == pb::ReplicaRole::Voter && nodes.contains(&r.node_id)
                };
                if replicas.len() != 3 || !replicas.iter().all(fits) {
                    return None;
                }
            }
            Some(())
        })
        .await;
    }

    async fn ask_to_be(&self, node: u64, standing: pb::NodeStanding) -> node_response::Body {
        let standing = standing as i32;
        let request = pb::StandingRequest { node_id: node, standing, ..Default::default() };
        let mut call = self.make_call(Vec::new());
        call.node = Some(pb::NodeRequest { body: Some(node_request::Body::Standing(request)) });
        let any = self.any().clone();
        self.call(&any, call).await.node.and_then(|node| node.body).expect("an answer")
    }

    async fn set_moves(&self, pause: pb::moves_request::Pause) {
        until("the meta range takes the setting", || async {
            let request = pb::MovesRequest { pause: pause.into(), ..Default::default() };
            let mut call = self.make_call(Vec::new());
            call.node = Some(pb::NodeRequest { body: Some(node_request::Body::Moves(request)) });
            let answer = self.call(self.any(), call).await.node?.body?;
            matches!(answer, node_response::Body::Moves(_)).then_some(())
        })
        .await;
    }

    async fn finished_moves(&self) -> Option<Vec<pb::RangeMove>> {
        let mut call = self.make_call(Vec::new());
        let request = node_request::Body::Moves(pb::MovesRequest::default());
        call.node = Some(pb::NodeRequest { body: Some(request) });
        let node_response::Body::Moves(mut answer) = self.call(self.any(), call).await.node?.body?
        else {
            return None;
        };
        answer.moves.retain(|moved| moved.state() == pb::range_move::State::Done);
        Some(answer.moves)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_of_the_meta_range_lists_the_past_moves() {
    let cluster = Cluster::start(3).await;
    cluster.set_moves(pb::moves_request::Pause::Pause).await;
    let before = until("the first replicas are listed", || async {
        cluster.finished_moves().await.filter(|moves| !moves.is_empty())
    })
    .await;
    let former = cluster.serving(META_RANGE).await;
    let next = cluster.live().find(|node| node.id() != former.id()).expect("three nodes").id();
    until("another node leads", || async {
        former.move_lead(META_RANGE, next).await;
        (cluster.leader_of(META_RANGE)?.id() == next).then_some(())
    })
    .await;
    until("it lists each of them once", || async {
        let after = cluster.finished_moves().await?;
        let count = |moved| after.iter().filter(|listed| *listed == moved).count();
        before.iter().all(|moved| count(moved) == 1).then_some(())
    })
    .await;
    drop(former);
    cluster.stop().await;
}

/// The others may not reach a new node at once, for instance because its name does not resolve yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_silence_of_a_new_node_counts_from_its_admission() {
    let cluster = Cluster::start(1).await;
    let leader = cluster.serving(META_RANGE).await;
    let unknown = NodeId(99);
    let has_led = || async { Some(()).filter(|()| !leader.silent_for(unknown).is_zero()) };
    until("the node has led for some time", has_led).await;
    let asked_at = leader.ranges().clock.monotonic();
    let node = pb::NodeInfo { rpc_addr: String::from("unreachable"), ..Default::default() };
    let newest_format = leader.config.accepted_format();
    let request = pb::JoinRequest { node: Some(node), newest_format, ..Default::default() };
    let mut call = cluster.make_call(Vec::new());
    call.node = Some(pb::NodeRequest { body: Some(node_request::Body::Join(request)) });
    let answer = cluster.call(&leader, call).await.node.and_then(|node| node.body);
    let Some(node_response::Body::Join(joined)) = answer else { panic!("{answer:?}") };
    let silence = leader.silent_for(NodeId(joined.node_id));
    assert!(silence <= leader.ranges().clock.monotonic() - asked_at, "{silence:?}");
    drop(leader);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_of_a_lost_node_are_made_elsewhere_and_it_may_come_back() {
    let mut cluster = Cluster::impatient(4).await;
    cluster.commit(&key("a"), b"1").await.expect("committed");
    let (descriptor, _) = cluster.locate(&key("a")).await.expect("it is known");
    let lost = descriptor.replicas[0].node_id;
    let index = usize::try_from(lost).expect("few") - 1;
    let peers_at =
        |node: &Node| Vec::from_iter(node.ranges().replicas().iter().map(|replica| replica.peer()));
    let old_peers = peers_at(cluster.nodes[index].as_ref().expect("it runs"));
    cluster.kill(index).await;
    let left: Vec<u64> = (1..=4).filter(|node| *node != lost).collect();
    cluster.wait_for_replicas_on(&left).await;
    assert_eq!(cluster.read(&key("a")).await, Ok(Some(Bytes::from_static(b"1"))));
    // The returning node's replicas are obsolete (rule L7).
    cluster.open_impatient(index, Start::Restart).await;
    cluster.commit(&key("b"), b"2").await.expect("committed");
    let back = cluster.nodes[index].clone().expect("it runs");
    until("old replicas are gone", || async {
        // Balancing may give the node new ones meanwhile.
        peers_at(&back).iter().all(|peer| !old_peers.contains(peer)).then_some(())
    })
    .await;
    drop(back);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_leaves_gives_all_away_and_ends() {
    let mut cluster = Cluster::impatient(4).await;
    cluster.commit(&key("a"), b"1").await.expect("committed");
    let leader = cluster.serving(META_RANGE).await;
    let leaving = leader.id().0;
    let answer = cluster.ask_to_be(leaving, pb::NodeStanding::Leaving).await;
    let node_response::Body::Standing(answer) = answer else { panic!("{answer:?}") };
    assert!(answer.obstacles.is_empty(), "{answer:?}");
    tokio::time::timeout(LIMIT, leader.emptied()).await.expect("its replicas move");
    assert_eq!(tokio::time::timeout(LIMIT, leader.allow_removal()).await, Ok(true));
    until("the others refuse its gateway", || async {
        let call = pb::Call { from_node: leaving, ..cluster.make_call(Vec::new()) };
        let other = cluster.live().find(|node| node.id().0 != leaving)?.clone();
        cluster.call(&other, call).await.error.filter(|why| why.message.contains("has left"))
    })
    .await;
    drop(leader);
    cluster.kill(usize::try_from(leaving).expect("few") - 1).await;
    let left: Vec<u64> = (1..=4).filter(|node| *node != leaving).collect();
    cluster.wait_for_replicas_on(&left).await;
    assert_eq!(cluster.read(&key("a")).await, Ok(Some(Bytes::from_static(b"1"))));

    // None of three nodes can leave until there is a fourth, which gets a new id.
    let answer = cluster.ask_to_be(left[0], pb::NodeStanding::Leaving).await;
    let node_response::Body::Standing(answer) = answer else { panic!("{answer:?}") };
    assert_eq!(answer.obstacles.len(), 1, "{answer:?}");
    cluster.open_impatient(4, Start::Join(Vec::new())).await;
    assert_eq!(cluster.nodes[4].as_ref().expect("it runs").id(), NodeId(5));
    until("it can go now", || async {
        match cluster.ask_to_be(left[0], pb::NodeStanding::Leaving).await {
            node_response::Body::Standing(answer) => answer.obstacles.is_empty().then_some(()),
            _ => None,
        }
    })
    .await;
    cluster.wait_for_replicas_on(&[left[1], left[2], 5]).await;
    cluster.stop().await;
}

/// Leaders do not stay where the cluster began, unless moves are paused.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_spread_over_the_nodes() {
    let cluster = Cluster::start(3).await;
    cluster.set_moves(pb::moves_request::Pause::Pause).await;
    cluster.split(&key("m")).await;
    let first = cluster.nodes[0].clone().expect("it runs");
    until("one node leads all ranges", || async {
        for node in cluster.live().filter(|node| node.id() != first.id()) {
            for replica in node.led() {
                node.move_lead(replica.range, first.id()).await;
            }
        }
        let has_loads = first.loads.lock().iter().any(|load| load.leaders == 3);
        (has_loads && first.led().len() == 3).then_some(())
    })
    .await;
    let mut leads = crate::node::leads::Leads::default();
    for _ in 0..crate::node::config::LEAD_SETTLES {
        first.place_leads(&mut leads).await;
    }
    assert!(!first.place_leads(&mut leads).await, "a leader has moved during the pause");
    drop(first);

    cluster.set_moves(pb::moves_request::Pause::Resume).await;
    until("one leader a node", || async {
        let mut led = cluster.live().map(|node| node.led().len());
        led.all(|count| count == 1).then_some(())
    })
    .await;
    cluster.stop().await;
}

/// Moves are asked of the leader that the meta range knows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_report_of_a_leader_that_was_is_put_right() {
    use crate::range::Cluster as _;
    let cluster = Cluster::start(1).await;
    let node = cluster.serving(FIRST_DB_RANGE).await;
    let known = || async {
        node.owner(&key("a").into()).await.ok().filter(|route| route.leader_node_id == 1)
    };
    let route = until("the leader is known", known).await;
    let late = pb::RangeRoute { leader_node_id: 2, ..route };
    crate::range::Cluster::report(&*node, late).await.expect("it is taken");
    until("the leader is known again", known).await;
    drop(node);
    cluster.stop().await;
}

/// A gateway with one table, which asks for a number of replicas.
struct Asking(parking_lot::Mutex<Arc<Placements>>);

impl Asking {
    /// The table has all keys but those of the meta range.
    fn for_copies(copies: usize) -> Arc<Placements> {
        let start = Bytes::from_static(DB_START);
        let placement = Placement { copies: Some(copies), ..Placement::default() };
        Arc::new(Placements {
            system: Vec::from([Bytes::new()..start.clone()]),
            spans: vec![PlacedSpan { start, end: Bytes::new(), placement }],
            copies_max: copies,
            ..Placements::default()
        })
    }
}

#[async_trait::async_trait]
impl GatewayHook for Asking {
    async fn barrier(&self, catalog_version: u64) -> u64 {
        catalog_version
    }

    fn placements(&self) -> Option<Arc<Placements>> {
        Some(self.0.lock().clone())
    }
}

/// An operator alerted by the metric must find something to repair.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_lacks_only_the_replicas_that_a_table_asks_for() {
    let cluster = Cluster::start(1).await;
    let node = cluster.any();
    let gateway = Arc::new(Asking(Asking::for_copies(2).into()));
    node.set_gateway(gateway.clone());
    let short = async |wanted: f64| {
        let short = node.status(false).await.metrics["ranges_short"];
        ((short - wanted).abs() < 0.5).then_some(())
    };
    until("the table's range lacks a replica", || short(1.0)).await;
    *gateway.0.lock() = Asking::for_copies(1);
    until("no range does", || short(0.0)).await;
    cluster.stop().await;
}

/// Rule N11.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_meta_range_has_as_many_replicas_as_a_table_for_as_long_as_it_asks() {
    let cluster = Cluster::start(5).await;
    let gateway = Arc::new(Asking(Asking::for_copies(5).into()));
    cluster.live().for_each(|node| node.set_gateway(gateway.clone()));
    cluster.wait_for_replicas(5).await;
    *gateway.0.lock() = Arc::default();
    cluster.wait_for_replicas(3).await;
    cluster.stop().await;
}
