//! Clusters whose nodes upgrade to a newer release one by one (rule N3).

use quorate_proto::{JUMP_FORMAT, NEWEST_FORMAT};
use quorate_txn::injected_bugs::{Bug, assert_found};

use super::*;
use crate::node::OpenError;
use crate::range::format_of;

/// A format that does not serve.
pub(super) const OLD: u32 = 32;

impl Cluster {
    pub(super) async fn open_knowing(&mut self, i: usize, start: Start, newest_format: u32) {
        let config = NodeConfig { newest_format, ..self.config(i, start) };
        self.nodes[i] = Some(Node::open(config).await.expect("it opens"));
    }

    /// Three nodes of a format, and room for a fourth.
    pub(super) async fn of_format(format: u32) -> Self {
        let mut cluster = Self::empty(4);
        cluster.open_knowing(0, Start::Bootstrap, format).await;
        for i in 1..3 {
            cluster.open_knowing(i, Start::Join(Vec::new()), format).await;
        }
        cluster.wait_for_replicas(3).await;
        cluster.wait_until_followers_agree().await;
        cluster
    }

    /// Whether every replica has recorded this origin.
    fn has_origin(&self, format: u32) -> bool {
        let mut replicas = self.live().flat_map(|node| node.ranges().replicas());
        replicas.all(|replica| replica.state().origin_format == format)
    }

    /// The answer of the meta range's leader to a decommission.
    async fn decommission(&self, node_id: u64) -> Result<(), String> {
        let standing = pb::NodeStanding::Leaving.into();
        let request = pb::StandingRequest { node_id, standing, ..Default::default() };
        let deadline = tokio::time::Instant::now() + LIMIT;
        let asked = self.any().at_meta(node_request::Body::Standing(request), false, deadline);
        asked.await.map(drop).map_err(|error| error.message)
    }

    /// The formats of all replicas, as they are applied.
    fn formats(&self) -> Vec<u32> {
        let replicas = self.live().flat_map(|node| node.ranges().replicas());
        let mut formats: Vec<u32> = replicas.map(|replica| format_of(&replica.state())).collect();
        formats.sort_unstable();
        formats.dedup();
        formats
    }

    pub(super) async fn wait_for_format(&self, format: u32) {
        until("all ranges have the format", || async {
            (self.formats() == [format]).then_some(())
        })
        .await;
    }
}

/// The releases change one by one, the format when the last has.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_takes_the_next_format_when_all_nodes_know_it() {
    let mut cluster = Cluster::empty(4);
    cluster.open_knowing(0, Start::Bootstrap, 45).await;
    cluster.open_knowing(1, Start::Join(Vec::new()), 45).await;
    cluster.open_knowing(2, Start::Join(Vec::new()), 46).await;
    cluster.wait_for_replicas(3).await;
    cluster.commit(&key("a"), b"1").await.expect("committed");
    cluster.split(&key("m")).await;
    cluster.kill(0).await;
    cluster.open_knowing(0, Start::Restart, 46).await;
    let two = cluster.nodes[1].clone().expect("it runs");
    until("all others have told it what they know", || async {
        let seen = two.seen.lock();
        (seen.len() == 2 && seen.values().all(|seen| seen.newest_format == 46)).then_some(())
    })
    .await;
    // Whichever node leads the meta range, one node knows only format 45.
    for node in cluster.live() {
        node.raise_formats(&mut 0).await;
    }
    assert_eq!(cluster.formats(), [45]);
    drop(two);

    cluster.kill(1).await;
    cluster.open_knowing(1, Start::Restart, 46).await;
    cluster.wait_for_format(46).await;
    assert_eq!(cluster.read(&key("a")).await, Ok(Some(Bytes::from_static(b"1"))));
    cluster.commit(&key("z"), b"2").await.expect("committed");
    let (_, right) = cluster.split(&key("t")).await;
    let new = cluster.serving(RangeId(right.range_id)).await;
    let replica = new.ranges().replica(RangeId(right.range_id)).expect("it leads it");
    assert_eq!(format_of(&replica.state()), 46);
    drop((new, replica));
    assert!(cluster.has_origin(0), "it has never jumped");

    // A node that does not know the format can neither restart nor join.
    cluster.kill(2).await;
    let config = NodeConfig { newest_format: 45, ..cluster.config(2, Start::Restart) };
    let refused = Node::open(config).await.expect_err("its folder is newer");
    assert_eq!(refused, OpenError::NewerFormat { found: 46, known: 45 });
    cluster.open_knowing(2, Start::Restart, 46).await;
    let service = cluster.any().connector().node(cluster.any().id()).expect("its own");
    let join = pb::JoinRequest {
        node: Some(pb::NodeInfo { rpc_addr: "n9".into(), ..Default::default() }),
        newest_format: 45,
        ..pb::JoinRequest::default()
    };
    until("an old release is refused", || async {
        let mut call = cluster.make_call(Vec::new());
        call.node = Some(pb::NodeRequest { body: Some(node_request::Body::Join(join.clone())) });
        let reply = service.call(call).await.expect("it answers");
        let Some(node_response::Body::Error(error)) = reply.node.and_then(|node| node.body) else {
            panic!("an old release joined")
        };
        // Until the meta range is led again, the answer is another one.
        error.message.contains("format 46").then_some(())
    })
    .await;
    cluster.open_knowing(3, Start::Join(Vec::new()), 46).await;
    cluster.stop().await;
}

/// One that joins after the others were asked has not written the format into its folder.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_format_is_not_raised_behind_the_back_of_a_node_that_has_just_joined() {
    let mut cluster = Cluster::empty(2);
    cluster.open_knowing(0, Start::Bootstrap, 45).await;
    cluster.open_knowing(1, Start::Join(Vec::new()), 45).await;
    cluster.wait_for_replicas(2).await;
    let leader = cluster.serving(META_RANGE).await;
    let meta = leader.ranges().replica(META_RANGE).expect("it leads it");
    let raise = |node_ids| {
        let command = pb::RaiseFormatCommand { format: 46, node_ids, origin_format: 0 };
        meta.replicate_own(
            pb::command::Body::RaiseFormat(command),
            tokio::time::Instant::now() + LIMIT,
        )
    };
    raise(vec![1]).await.expect_err("node 2 was not asked");
    assert_eq!(format_of(&meta.state()), 45);
    raise(vec![1, 2]).await.expect("it is applied");
    assert_eq!(format_of(&meta.state()), 46);
    drop((leader, meta));
    cluster.stop().await;
}

/// One node that holds the format is enough, and no folder is marked meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_that_is_tried_with_a_held_format_can_be_taken_back() {
    let (old, new) = (NEWEST_FORMAT, NEWEST_FORMAT + 1);
    let mut cluster = Cluster::start(3).await;
    let held = |cluster: &Cluster| NodeConfig {
        newest_format: new,
        format_max: Some(old),
        ..cluster.config(0, Start::Restart)
    };
    cluster.kill(0).await;
    cluster.nodes[0] = Some(Node::open(held(&cluster)).await.expect("it opens"));
    for i in 1..3 {
        cluster.kill(i).await;
        cluster.open_knowing(i, Start::Restart, new).await;
    }
    until("every node has heard the newest state of the others", || async {
        let knows = |node: &Arc<Node>| {
            let seen = node.seen.lock();
            let wanted = |id: &NodeId| if id.0 == 1 { old } else { new };
            seen.len() == 2 && seen.iter().all(|(id, seen)| seen.newest_format == wanted(id))
        };
        cluster.live().all(knows).then_some(())
    })
    .await;
    cluster.serving(META_RANGE).await.raise_formats(&mut 0).await;
    assert_eq!(cluster.formats(), [old]);
    cluster.kill(1).await;
    cluster.open_knowing(1, Start::Restart, old).await;

    for i in 0..2 {
        cluster.kill(i).await;
        cluster.open_knowing(i, Start::Restart, new).await;
    }
    cluster.wait_for_format(new).await;
    cluster.kill(0).await;
    let refused = Node::open(held(&cluster)).await.expect_err("it is too late");
    assert_eq!(refused, OpenError::FormatPassed { found: new, held: old });
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_cluster_jumps_in_one_step_and_every_range_keeps_the_origin() {
    let mut cluster = Cluster::of_format(OLD).await;
    let version = |cluster: &Cluster| {
        let meta = cluster.any().ranges().replica(META_RANGE).expect("every node has it");
        crate::range::version_of(&meta.descriptor())
    };
    let before = version(&cluster);
    assert!(!cluster.any().connector().are_ranges_open());
    for i in 0..3 {
        cluster.kill(i).await;
    }
    let held =
        NodeConfig { format_max: Some(JUMP_FORMAT - 1), ..cluster.config(0, Start::Restart) };
    let refused = Node::open(held).await.expect_err("it would never serve");
    assert_eq!(refused, OpenError::JumpHeld { found: OLD, held: JUMP_FORMAT - 1 });
    for i in 0..3 {
        cluster.open_knowing(i, Start::Restart, JUMP_FORMAT).await;
    }
    // The write is sent again until its range has risen.
    cluster.commit(&key("a"), b"1").await.expect("committed");
    cluster.split(&key("m")).await;
    cluster.wait_for_format(JUMP_FORMAT).await;
    assert_eq!(version(&cluster), before + 1, "one command has raised it");
    assert!(cluster.has_origin(OLD));
    until("all gateways may send requests", || async {
        cluster.live().all(|node| node.connector().are_ranges_open()).then_some(())
    })
    .await;

    let deadline = tokio::time::Instant::now() + LIMIT;
    let asked = node_request::Body::Report(pb::ReportRequest::default());
    let answer = cluster.any().at_meta(asked, false, deadline).await;
    let Ok(node_response::Body::Report(report)) = answer else { panic!("{answer:?}") };
    assert_eq!((report.format, report.origin_format), (JUMP_FORMAT, OLD));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_down_holds_the_jump_back_until_it_is_given_up() {
    let mut cluster = Cluster::of_format(OLD).await;
    for i in 0..3 {
        cluster.kill(i).await;
    }
    for i in 0..2 {
        cluster.open_knowing(i, Start::Restart, JUMP_FORMAT).await;
    }
    let leader = cluster.serving(META_RANGE).await;
    leader.raise_formats(&mut 0).await;
    assert_eq!(cluster.formats(), [OLD]);
    assert!(cluster.live().all(|node| node.raft.folder_format() == OLD));
    assert!(cluster.decommission(9).await.is_err_and(|why| why.contains("there is no")));
    let running = cluster.decommission(leader.id().0).await;
    assert!(running.is_err_and(|why| why.contains("answers")));
    drop(leader);

    cluster.decommission(3).await.expect("it is given up");
    cluster.wait_for_format(JUMP_FORMAT).await;
    cluster.commit(&key("a"), b"1").await.expect("committed");

    // If it returns after all, it catches up and marks its folder.
    cluster.open_knowing(2, Start::Restart, JUMP_FORMAT).await;
    cluster.wait_for_format(JUMP_FORMAT).await;
    until("all folders have the format", || async {
        cluster.live().all(|node| node.raft.folder_format() == JUMP_FORMAT).then_some(())
    })
    .await;
    assert!(cluster.has_origin(OLD));
    cluster.stop().await;
}

#[tokio::test]
async fn a_range_takes_no_write_before_it_has_risen() {
    let mut cluster = Cluster::empty(1);
    cluster.open_knowing(0, Start::Bootstrap, OLD).await;
    let outcome = until("the leader takes or refuses a command", || async {
        let replica = cluster.leader_of(FIRST_DB_RANGE)?.ranges().replica(FIRST_DB_RANGE)?;
        let deadline = tokio::time::Instant::now() + LIMIT;
        match replica.keep_apart(true, deadline).await {
            Ok(_) => Some("taken"),
            Err(error) => error.message.contains("has not risen").then_some("refused"),
        }
    })
    .await;
    cluster.stop().await;
    assert_eq!(outcome, "refused");
}

#[test]
fn a_range_that_writes_before_its_rise_is_found() {
    assert_found("N3", Bug::WrittenBeforeRise, a_range_takes_no_write_before_it_has_risen);
}
