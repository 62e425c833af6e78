//! Nodes whose wall clocks are wrong (rule T3), and the cluster's limit for that.

use quorate_txn::clock::{PhysicalClock, Standing};

use super::*;
use crate::node::OpenError;

/// The machine's clock, the wall clock shifted.
#[derive(Debug, Default)]
pub(super) struct ShiftedClock(std::sync::atomic::AtomicI64);

impl ShiftedClock {
    fn set(&self, ms: i64) {
        self.0.store(ms, Ordering::SeqCst);
    }
}

impl PhysicalClock for ShiftedClock {
    fn now(&self) -> Timestamp {
        let ms = self.0.load(Ordering::SeqCst);
        let by = Duration::from_millis(ms.unsigned_abs());
        let now = SystemClock.now();
        if ms < 0 { now.bound_before(by) } else { now.bound_after(by) }
    }

    fn monotonic(&self) -> Duration {
        SystemClock.monotonic()
    }
}

/// The node that goes wrong. Not the first, which asks on behalf of the tests.
const VICTIM: usize = 2;
const HOUR_MS: i64 = 3_600_000;

impl Cluster {
    fn node(&self, i: usize) -> Arc<Node> {
        self.nodes[i].clone().expect("it is open")
    }

    /// Moves the victim's wall clock in steps that are too small to count as jumps.
    fn drift(&self, to_ms: i64) {
        let wall = &self.clocks[VICTIM];
        while let ms = wall.0.load(Ordering::SeqCst)
            && ms != to_ms
        {
            wall.set(ms + (to_ms - ms).clamp(-100, 100));
            self.node(VICTIM).clock().physical();
        }
    }

    /// Asserts that the victim has stored no time from its wall clock's jump.
    fn assert_bound_is_near(&self) {
        let stored = crate::node::identity::load_clock_bound(&*self.disks[VICTIM].log);
        assert!(stored < SystemClock.now().bound_after(LIMIT), "{stored:?}");
    }

    /// Moves the leadership of the rows to the victim.
    async fn lead_at_the_victim(&self) {
        let victim = self.node(VICTIM);
        until("the victim leads", || async {
            let leader = self.leader_of(FIRST_DB_RANGE)?;
            if leader.id() == victim.id() {
                return Some(());
            }
            leader.move_lead(FIRST_DB_RANGE, victim.id()).await;
            None
        })
        .await;
    }

    /// Waits until both ranges are led by other nodes, which know that the victim's clock is off.
    async fn led_by_others(&self) {
        let victim = self.node(VICTIM).id();
        for range in [META_RANGE, FIRST_DB_RANGE] {
            until("another leads", || async {
                self.leader_of(range).filter(|leader| leader.id() != victim)
            })
            .await;
        }
        until("the victim gets no leads", || async {
            let trusts = |i: usize| self.node(i).live().contains(&victim);
            (!trusts(0) && !trusts(1)).then_some(())
        })
        .await;
    }
}

async fn clock_of(node: &Node) -> pb::ClockState {
    node.status(false).await.clock.expect("it says how its clock is")
}

/// The victim's clock drifts out of bounds and back, forwards and backwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_clock_is_off_gives_its_leads_up_says_so_and_leads_again_when_it_is_well() {
    let cluster = Cluster::start(3).await;
    let victim = cluster.node(VICTIM);
    for ms in [1000, -1000] {
        cluster.lead_at_the_victim().await;
        cluster.drift(ms);
        let says = until("the victim says that its clock is off", || async {
            Some(clock_of(&victim).await).filter(|clock| clock.refuses)
        })
        .await;
        assert!(says.off && (says.ahead_us - ms * 1000).abs() < 100_000, "{says:?}");
        assert_eq!(says.max_offset_us, 250_000);
        until("the victim leads nothing", || async { victim.led().is_empty().then_some(()) }).await;
        cluster.led_by_others().await;
        cluster.commit(&key("a"), b"1").await.expect("the others work on");
        assert_eq!(cluster.node(0).clock().standing(), Standing::Agrees);
        let status = cluster.node(0).status(false).await;
        let seen = status.clock_offsets.iter().find(|seen| seen.node_id == victim.id().0);
        let seen = seen.expect("it was asked");
        assert!(seen.refused && seen.measured, "{seen:?}");
        assert!((seen.offset_us - ms * 1000).abs() < 100_000, "{seen:?}");
        assert!(victim.led().is_empty(), "it got a lead while its clock is off");
        cluster.drift(0);
        until("the victim is well", || async {
            (victim.clock().standing() == Standing::Agrees).then_some(())
        })
        .await;
        assert!(!clock_of(&victim).await.off);
    }
    cluster.lead_at_the_victim().await;
    drop(victim);
    cluster.stop().await;
}

/// Rule T5.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_jump_of_one_wall_clock_is_neither_used_nor_stored() {
    let cluster = Cluster::start(3).await;
    let victim = cluster.node(VICTIM);
    cluster.lead_at_the_victim().await;
    for ms in [HOUR_MS, -HOUR_MS, 0] {
        cluster.clocks[VICTIM].set(ms);
        assert_eq!((victim.time.time().wall_ahead_us as f64 / 6e7).round(), (ms / 60_000) as f64);
        until("a commit", || async { cluster.commit(&key("a"), b"1").await.ok() }).await;
        victim.write_clock_bound().await;
        cluster.assert_bound_is_near();
        assert_eq!(victim.clock().times_off(), 0);
    }
    drop(victim);
    cluster.stop().await;
}

/// Rule T5.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_with_a_wrong_clock_comes_back() {
    let mut cluster = Cluster::start(3).await;
    cluster.kill(VICTIM).await;
    cluster.clocks[VICTIM].set(-HOUR_MS);
    cluster.open(VICTIM, Start::Restart).await;
    cluster.lead_at_the_victim().await;
    cluster.kill(VICTIM).await;

    cluster.clocks[VICTIM].set(HOUR_MS);
    cluster.open(VICTIM, Start::Restart).await;
    let victim = cluster.node(VICTIM);
    until("it says that its clock is off", || async {
        clock_of(&victim).await.refuses.then_some(())
    })
    .await;
    victim.write_clock_bound().await;
    cluster.clocks[VICTIM].set(0);
    tokio::time::timeout(LIMIT, victim.restarts()).await.expect("it asks for a restart");
    victim.shutdown().await;
    cluster.assert_bound_is_near();
    drop(victim);
    cluster.kill(VICTIM).await;
    cluster.open(VICTIM, Start::Restart).await;
    cluster.lead_at_the_victim().await;
    cluster.stop().await;
}

/// Rule T5: no other node can accept its time, as after a recovery.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_that_shares_no_range_serves_without_its_peers() {
    let mut cluster = Cluster::start(1).await;
    let node = cluster.node(0);
    let peer = pb::NodeInfo { node_id: 2, ..node.info() };
    node.learn(&[peer]).await;
    node.shutdown().await;
    drop(node);
    cluster.kill(0).await;
    cluster.open(0, Start::Restart).await;
    cluster.serving(FIRST_DB_RANGE).await;
    cluster.stop().await;
}

/// Rule T5: the nodes go on from the time of their data, and a new one adopts it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_whose_data_is_ahead_restarts_and_grows() {
    let mut cluster = Cluster::empty(3);
    cluster.clocks[0].set(HOUR_MS);
    cluster.open(0, Start::Bootstrap).await;
    until("the first node's time is confirmed", || async {
        (!cluster.node(0).time.time().is_unconfirmed).then_some(())
    })
    .await;
    cluster.clocks[0].set(0);
    for i in 1..3 {
        cluster.open(i, Start::Join(Vec::new())).await;
    }
    cluster.wait_for_replicas(3).await;
    cluster.wait_until_followers_agree().await;
    let commit = async |cluster: &Cluster| {
        until("a commit", || async { cluster.commit(&key("a"), b"1").await.ok() }).await
    };
    let before = commit(&cluster).await;
    for i in 0..3 {
        cluster.kill(i).await;
    }
    for i in 0..3 {
        cluster.open(i, Start::Restart).await;
    }
    assert!(commit(&cluster).await > before);
    cluster.stop().await;
}

/// Close to the limit the victim's messages are still accepted: leadership is transferred, no lease
/// has to expire, and statements continue.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_clock_is_almost_off_hands_its_leads_over() {
    let cluster = Cluster::start(3).await;
    let victim = cluster.node(VICTIM);
    cluster.lead_at_the_victim().await;
    let transfers = || {
        let counters = victim.raft().metrics().snapshot();
        counters.into_iter().find(|(name, ..)| *name == "transfers").map(|(_, count, _)| count)
    };
    let (before, led) = (transfers(), victim.led().len() as u64);
    cluster.clocks[VICTIM].set(237);
    cluster.led_by_others().await;
    until("the leads are handed over", || async {
        (transfers() >= before.map(|before| before + led)).then_some(())
    })
    .await;
    let clock = clock_of(&victim).await;
    assert!(clock.off && !clock.refuses && clock.ahead_us > 200_000, "{clock:?}");
    cluster.commit(&key("a"), b"1").await.expect("the others work on");
    assert!(victim.led().is_empty());
    drop(victim);
    cluster.stop().await;
}

/// The limit is the cluster's: a node that is started with another one is refused, with both named,
/// before it is given a number.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_another_clock_offset_than_its_cluster_is_refused() {
    let (asked, has) = (Duration::from_millis(250), Duration::from_millis(80));
    let mut cluster = Cluster::empty(2);
    let open = async |cluster: &mut Cluster, i, start, max_clock_offset| {
        let config = NodeConfig { max_clock_offset, ..cluster.config(i, start) };
        let node = Node::open(config).await;
        node.map(|node| cluster.nodes[i] = Some(node))
    };
    let unreal = open(&mut cluster, 0, Start::Bootstrap, Some(Duration::from_secs(1))).await;
    assert!(matches!(unreal, Err(OpenError::ClockOffset(_))), "{unreal:?}");
    open(&mut cluster, 0, Start::Bootstrap, Some(has)).await.expect("it begins");
    let refused = OpenError::OtherClockOffset { asked, cluster: has };
    let said = refused.to_string();
    assert!(said.contains("250ms") && said.contains("80ms"), "{said}");
    let joined = open(&mut cluster, 1, Start::Join(Vec::new()), Some(asked)).await;
    assert_eq!(joined, Err(refused.clone()));
    open(&mut cluster, 1, Start::Join(Vec::new()), None).await.expect("it joins");
    let node = cluster.node(1);
    assert_eq!((node.id(), node.clock().max_offset()), (NodeId(2), has));
    drop(node);
    cluster.kill(1).await;
    for start in [Start::Restart, Start::Join(Vec::new())] {
        assert_eq!(open(&mut cluster, 1, start, Some(asked)).await, Err(refused.clone()));
    }
    open(&mut cluster, 1, Start::Restart, Some(has)).await.expect("the same one");
    assert_eq!(cluster.node(1).clock().max_offset(), has);
    cluster.stop().await;
}
