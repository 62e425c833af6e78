//! Routing around nodes that are down, cut off or have a wrong clock.

use std::sync::atomic::AtomicBool;

use async_trait::async_trait;
use quorate_proto::{NodeService, Timestamp, TxnId};
use quorate_txn::clock::ManualClock;
use quorate_txn::config::MAX_CLOCK_OFFSET;

use super::*;
use crate::config::{ANSWER_TTL, MAJORITY_TIMEOUT, SUSPECT_TTL};
use crate::testing::TestClock;

/// Two nodes and a range of the whole keyspace.
struct Pair {
    route: Mutex<pb::RangeRoute>,
    first_is_down: AtomicBool,
    first_is_ahead: AtomicBool,
    first_misses_pings: AtomicBool,
    /// The first node refuses every call with this.
    refusal_of_first: Mutex<Option<Kind>>,
    /// Whether the second node can relay a request to the first.
    reaches_first: AtomicBool,
    calls_to_first: AtomicU64,
    awaits_jump: AtomicBool,
    epochs: Arc<Epochs>,
}

struct Member(Arc<Pair>, NodeId);

#[async_trait]
impl NodeService for Member {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        let Self(pair, id) = self;
        if *id == NodeId(1) {
            pair.calls_to_first.fetch_add(1, Ordering::Relaxed);
        }
        if *id == NodeId(1) && pair.first_is_down.load(Ordering::Relaxed) {
            let why = String::from("it is down");
            return Err(CallError::Unreachable { node: id.to_string(), why });
        }
        if let Some(kind) = pair.refusal_of_first.lock().clone().filter(|_| *id == NodeId(1)) {
            let error = Some(pb::RangeError::new(kind, "refused"));
            return Ok(pb::Reply { error, clock: call.clock, ..pb::Reply::default() });
        }
        let route = pair.route.lock().clone();
        let node = call.node.map(|_| pb::NodeResponse {
            body: Some(node_response::Body::Locate(pb::LocateResponse {
                routes: vec![route.clone()],
                nodes: Vec::new(),
            })),
        });
        let passed_on = call.relay && pair.reaches_first.load(Ordering::Relaxed);
        let answer = |_| pb::RangeResponse {
            body: Some(if route.leader_node_id == id.0 || passed_on {
                range_response::Body::Heartbeat(pb::HeartbeatResponse {})
            } else {
                let hint = pb::NotLeader {
                    leader_node_id: route.leader_node_id,
                    descriptor: route.descriptor.clone(),
                };
                let mut replicas = route.descriptor.iter().flat_map(|range| &range.replicas);
                let knows = replicas.any(|replica| replica.node_id == id.0);
                let kind = Kind::NotLeader(if knows { hint } else { pb::NotLeader::default() });
                range_response::Body::Error(pb::RangeError::new(kind, "not the leader"))
            }),
        };
        let responses = call.requests.into_iter().map(answer).collect();
        let ahead = *id == NodeId(1) && pair.first_is_ahead.load(Ordering::Relaxed);
        let by = if ahead { Duration::from_secs(1) } else { Duration::ZERO };
        let clock = Timestamp(call.clock).bound_after(by).0;
        Ok(pb::Reply { node, responses, clock, ..pb::Reply::default() })
    }
}

struct Both(Arc<Pair>);

impl Connector for Both {
    fn node(&self, node: NodeId) -> Option<Arc<dyn NodeService>> {
        Some(Arc::new(Member(self.0.clone(), node)))
    }

    fn nodes(&self) -> Vec<NodeId> {
        vec![NodeId(2), NodeId(1)]
    }

    fn has_missed_ping(&self, node: NodeId) -> bool {
        node == NodeId(1) && self.0.first_misses_pings.load(Ordering::Relaxed)
    }

    fn are_ranges_open(&self) -> bool {
        !self.0.awaits_jump.load(Ordering::Relaxed)
    }

    fn epochs(&self) -> &Arc<Epochs> {
        &self.0.epochs
    }

    fn learn(&self, _nodes: &[pb::NodeInfo]) {}
}

fn route(nodes: &[u64], leader_node_id: u64) -> pb::RangeRoute {
    let replica = |id: &u64| pb::Replica { node_id: *id, peer_id: *id, role: 0 };
    let descriptor = pb::RangeDescriptor {
        range_id: 1,
        epoch: Some(pb::Epoch { conf: nodes.len() as u64, version: 1 }),
        replicas: nodes.iter().map(replica).collect(),
        ..pb::RangeDescriptor::default()
    };
    pb::RangeRoute { descriptor: Some(descriptor), leader_node_id }
}

fn pair_led_by_the_first(replicas: &[u64]) -> (Arc<Pair>, Sender, Outgoing) {
    let pair = Arc::new(Pair {
        route: Mutex::new(route(replicas, 1)),
        first_is_down: AtomicBool::default(),
        first_is_ahead: AtomicBool::default(),
        first_misses_pings: AtomicBool::default(),
        refusal_of_first: Mutex::default(),
        reaches_first: AtomicBool::default(),
        calls_to_first: AtomicU64::default(),
        awaits_jump: AtomicBool::default(),
        epochs: Epochs::new(NodeId(2), Duration::default),
    });
    let clock = NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
    let sender = Sender::new(Arc::new(Both(pair.clone())), Arc::new(clock), Bytes::new());
    let beat =
        pb::HeartbeatRequest { txn_id: TxnId(1).to_bytes(), ..pb::HeartbeatRequest::default() };
    let key = Bytes::from("k");
    (pair, sender, Outgoing { key, body: range_request::Body::Heartbeat(beat) })
}

/// Rule N6.
#[tokio::test]
async fn no_request_goes_to_a_range_before_the_jump() {
    let (pair, sender, request) = pair_led_by_the_first(&[1, 2]);
    pair.awaits_jump.store(true, Ordering::Relaxed);
    let answers = sender.round(vec![request.clone()], ATTEMPT_TIMEOUT).await;
    assert!(matches!(answers[..], [Err(_)]));
    pair.awaits_jump.store(false, Ordering::Relaxed);
    sender.settle(request, Duration::from_secs(5)).await.expect("the first node leads");
}

/// A call to a frozen node takes seconds to fail, so only one call probes it.
#[tokio::test]
async fn a_node_that_did_not_answer_is_not_asked_while_others_can_be() {
    let (pair, sender, request) = pair_led_by_the_first(&[1, 2]);
    let timeout = Duration::from_secs(5);
    sender.settle(request.clone(), timeout).await.expect("the first node leads");
    pair.first_is_down.store(true, Ordering::Relaxed);
    let before = pair.calls_to_first.load(Ordering::Relaxed);
    let asked = || pair.calls_to_first.load(Ordering::Relaxed) - before;
    for _ in 0..20 {
        // The second node still takes the first for the leader.
        sender.round(vec![request.clone()], ATTEMPT_TIMEOUT).await;
    }
    assert_eq!(asked(), 1);
    *pair.route.lock() = route(&[1, 2], 2);
    for _ in 0..20 {
        sender.settle(request.clone(), timeout).await.expect("the second node leads");
    }
    assert_eq!(asked(), 1);
}

#[tokio::test]
async fn a_leader_that_is_stopping_or_belongs_to_another_cluster_is_left() {
    let of_cluster = |id| Kind::WrongCluster(pb::WrongCluster { cluster_id: Bytes::from(id) });
    let stopping = Kind::Unavailable(pb::Unavailable::default());
    // A node of this cluster refuses a gateway that has been removed, and so would all others.
    for (refusal, is_left) in [(stopping, true), (of_cluster("x"), true), (of_cluster(""), false)] {
        let (pair, sender, request) = pair_led_by_the_first(&[1, 2]);
        sender.settle(request.clone(), Duration::ZERO).await.expect("the first node leads");
        *pair.refusal_of_first.lock() = Some(refusal.clone());
        *pair.route.lock() = route(&[1, 2], 2);
        sender.settle(request.clone(), Duration::ZERO).await.expect_err("it refuses");
        assert_eq!(sender.settle(request, Duration::ZERO).await.is_ok(), is_left, "{refusal:?}");
    }
}

/// Only a route with a leader lets that node's sessions read and lock without a call.
#[tokio::test]
async fn a_route_without_a_leader_gets_the_node_that_answers() {
    let (_, sender, request) = pair_led_by_the_first(&[1]);
    sender.adopt(route(&[1], 0).descriptor.expect("it has one"), 0);
    sender.settle(request, Duration::from_secs(5)).await.expect("the first node leads");
    assert_eq!(sender.cached_route(b"k").map(|route| route.leader_node_id), Some(1));
}

/// After the loss of a region, a statement would wait for each of its nodes in turn.
#[tokio::test]
async fn a_node_that_misses_pings_is_not_probed_by_a_request() {
    let (pair, _, request) = pair_led_by_the_first(&[1, 2]);
    let time = Arc::new(ManualClock::new(Timestamp::from_duration(Duration::from_secs(1))));
    let clock = NodeClock::new(time.clone(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
    let sender = Sender::new(Arc::new(Both(pair.clone())), Arc::new(clock), Bytes::new());
    let timeout = Duration::from_secs(5);
    let asked = || pair.calls_to_first.load(Ordering::Relaxed);
    pair.first_misses_pings.store(true, Ordering::Relaxed);
    pair.reaches_first.store(true, Ordering::Relaxed);
    sender.settle(request.clone(), timeout).await.expect("the second node passes it on");
    assert_eq!(asked(), 0);
    pair.first_misses_pings.store(false, Ordering::Relaxed);
    sender.settle(request.clone(), timeout).await.expect("the first node leads");
    assert_eq!(asked(), 1);
    // A busy node that answers calls stays in use.
    pair.first_misses_pings.store(true, Ordering::Relaxed);
    sender.settle(request.clone(), timeout).await.expect("the first node leads");
    assert_eq!(asked(), 2);
    time.advance(ANSWER_TTL);
    sender.settle(request, timeout).await.expect("the second node passes it on");
    assert_eq!(asked(), 2);
}

/// A node that starts again answers no call until its folder is open.
#[tokio::test]
async fn a_node_that_has_stopped_is_not_asked_until_it_has_another_epoch() {
    let (pair, sender, request) = pair_led_by_the_first(&[1, 2]);
    pair.reaches_first.store(true, Ordering::Relaxed);
    for (begun, ended, calls, gateways) in [(0, 0, 1, 2), (10, 10, 0, 1), (20, 10, 1, 2)] {
        pair.epochs.learn(&[pb::EpochState { node_id: 1, begun, ended, ..Default::default() }]);
        sender.settle(request.clone(), Duration::ZERO).await.expect("the first node leads");
        assert_eq!(pair.calls_to_first.swap(0, Ordering::Relaxed), calls);
        assert_eq!(sender.gateways().count(), gateways);
    }
}

/// The link to the leader is cut, but not the link between the other nodes.
#[tokio::test]
async fn a_leader_that_others_reach_answers_through_them() {
    let (pair, sender, request) = pair_led_by_the_first(&[1, 2]);
    let timeout = Duration::from_secs(5);
    sender.settle(request.clone(), timeout).await.expect("the first node leads");
    pair.first_is_down.store(true, Ordering::Relaxed);
    sender.settle(request.clone(), Duration::ZERO).await.expect_err("nobody passes it on");
    pair.reaches_first.store(true, Ordering::Relaxed);
    let before = pair.calls_to_first.load(Ordering::Relaxed);
    for _ in 0..20 {
        sender.settle(request.clone(), timeout).await.expect("the second node reaches it");
    }
    assert_eq!(pair.calls_to_first.load(Ordering::Relaxed), before);
}

/// A caller that has waited for a while gives up, until the other nodes answer again.
#[tokio::test]
async fn a_range_that_has_lost_its_majority_is_known_until_it_is_back() {
    let (pair, sender, request) = pair_led_by_the_first(&[1, 2]);
    sender.settle(request.clone(), Duration::ZERO).await.expect("the first node leads");
    assert_eq!(sender.health.missing_majority(MAJORITY_TIMEOUT), None);
    pair.first_is_down.store(true, Ordering::Relaxed);
    sender.settle(request.clone(), Duration::ZERO).await.expect_err("nobody leads");
    assert_eq!(sender.health.missing_majority(MAJORITY_TIMEOUT).as_deref(), Some("n1"));
    assert_eq!(sender.health.missing_majority(MAJORITY_TIMEOUT / 2), None, "it may come back");
    *pair.route.lock() = route(&[1, 2, 3], 2);
    sender.cache.lock().forget(&request.key);
    *sender.health.no_majority.lock() = None;
    sender.settle(request, Duration::ZERO).await.expect("two of three are a majority");
    assert_eq!(sender.health.missing_majority(MAJORITY_TIMEOUT), None);
}

/// The third node failed and came back, and no request has needed it since. Then the leader fails.
#[tokio::test]
async fn a_node_that_failed_before_a_statement_does_not_count_against_the_majority() {
    for pause in [Duration::from_millis(100), SUSPECT_TTL * 10] {
        let (pair, _, request) = pair_led_by_the_first(&[1, 2, 3]);
        let time = Arc::new(ManualClock::new(Timestamp::from_duration(Duration::from_secs(1))));
        let clock = NodeClock::new(time.clone(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
        let sender = Sender::new(Arc::new(Both(pair.clone())), Arc::new(clock), Bytes::new());
        sender.settle(request.clone(), Duration::ZERO).await.expect("the first node leads");
        sender.health.call_failed(NodeId(3));
        time.advance(pause);
        pair.first_is_down.store(true, Ordering::Relaxed);
        time.advance(MAJORITY_TIMEOUT);
        for _ in 0..8 {
            let answers = sender.round(vec![request.clone()], ATTEMPT_TIMEOUT).await;
            assert!(answers.iter().all(Result::is_err), "nobody leads");
            assert_eq!(sender.health.missing_majority(MAJORITY_TIMEOUT), None, "{pause:?}");
        }
        assert!(!sender.health.is_suspect(NodeId(3)), "the third node is not avoided");
    }
}

/// T3: the leader's clock jumps. A gateway that knows its own clock is right continues with the
/// next leader; one that does not know answers nothing; one whose clock is off sends nothing.
#[tokio::test]
async fn a_leader_whose_clock_is_off_is_left_by_who_agrees_with_the_others() {
    let (pair, sender, request) = pair_led_by_the_first(&[1, 2]);
    let timeout = Duration::from_secs(5);
    sender.settle(request.clone(), timeout).await.expect("the first node leads");
    pair.first_is_ahead.store(true, Ordering::Relaxed);
    let skewed = |answer: Result<_, Failure>| match answer {
        Err(Failure::Range(e)) => matches!(e.kind, Some(Kind::ClockSkew(_))),
        _ => false,
    };
    assert!(skewed(sender.settle(request.clone(), timeout).await));
    assert!(sender.clock.refusals() > 0);
    *pair.route.lock() = route(&[1, 2], 2);
    sender.clock.set_standing(Standing::Agrees);
    sender.settle(request.clone(), timeout).await.expect("the second node leads");
    sender.clock.set_standing(Standing::Off { ahead_us: Some(-812_000) });
    let before = sender.metrics.calls.load(Ordering::Relaxed);
    let refused = sender.settle(request.clone(), timeout).await;
    assert!(matches!(&refused, Err(e) if e.to_string().contains("-812 ms")), "{refused:?}");
    sender.cache.lock().forget(&request.key);
    assert!(skewed(sender.settle(request, timeout).await));
    assert_eq!(sender.metrics.calls.load(Ordering::Relaxed), before);
}

#[tokio::test]
async fn a_route_whose_replicas_have_all_moved_is_located_anew() {
    let (pair, sender, request) = pair_led_by_the_first(&[1]);
    sender.settle(request.clone(), Duration::ZERO).await.expect("the first node leads");
    *pair.route.lock() = route(&[2], 2);
    sender.settle(request.clone(), Duration::ZERO).await.expect_err("it knows of nothing");
    sender.settle(request, Duration::ZERO).await.expect("the second node leads");
}

/// The route was cached while the range had one replica, and that replica's node dies.
#[tokio::test]
async fn a_route_whose_replicas_are_all_silent_is_located_anew() {
    let (pair, sender, request) = pair_led_by_the_first(&[1]);
    let timeout = Duration::from_secs(5);
    sender.settle(request.clone(), timeout).await.expect("the first node leads");
    *pair.route.lock() = route(&[1, 2], 2);
    pair.first_is_down.store(true, Ordering::Relaxed);
    sender.settle(request, timeout).await.expect("the second node leads");
}
