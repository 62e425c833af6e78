//! The leases and marks of gateways that have no liveness epoch yet (rule N5).

use quorate_kvclient::sender::{Failure, Outgoing};
use quorate_proto::TxnId;
use quorate_proto::pb::range_error::Kind;
use quorate_services::schema::before_epochs::{confirm, fence_self, mark};
use quorate_txn::config::ATTEMPT_TIMEOUT;

use super::*;

/// A commit begun with an older catalog may still be in a log while its gateway is unreachable.
/// After the barrier the ranges refuse it (P6), but not commits that began later.
#[tokio::test]
async fn a_gateway_that_does_not_answer_is_fenced_off() {
    let cluster = cluster_before_epochs(2, &[1, 2]);
    cluster.nodes[&1].split(b"\x03m");
    cluster.nodes[&2].answers_barriers.store(false, Ordering::SeqCst);
    let start = cluster.gateway.kv().clock().now();
    cluster.gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    let away = [NodeId(2)].into();
    assert_eq!(fencing::fences(cluster.gateway.kv()).await.unwrap().nodes, away);
    for key in ["a", "z"] {
        let key = Bytes::from([b"\x03", key.as_bytes()].concat());
        let commit = pb::CommitRequest {
            txn: Some(pb::TxnMeta {
                txn_id: TxnId(77).to_bytes(),
                anchor: key.clone(),
                commit_start: start.0,
                epoch: None,
            }),
            writes: vec![pb::Write { key: key.clone(), read_at: start.0, ..Default::default() }],
            checks: Vec::new(),
            lock_owner: Bytes::new(),
            who: None,
            may_decline: false,
            admit_until: 0,
        };
        let request = Outgoing { key, body: Body::Commit(commit) };
        let answer = cluster.gateway.kv().sender().settle(request, ATTEMPT_TIMEOUT).await;
        let Err(Failure::Range(error)) = answer else { panic!("{answer:?}") };
        assert!(matches!(error.kind, Some(Kind::TooOld(_))), "{error:?}");
    }
    cluster.gateway.catalog().refresh().await.unwrap();
    let pin = cluster.gateway.catalog().pin();
    cluster.gateway.commit(&cluster.writer("a"), &pin, None).await.unwrap();
}

/// No range answers before all are asked, so a fence that takes them in turn has to ask again.
#[tokio::test]
async fn a_fence_raises_the_floors_of_many_ranges_side_by_side() {
    let cluster = cluster_before_epochs(2, &[1, 2]);
    let node = &cluster.nodes[&1];
    [b"\x03f", b"\x03m", b"\x03t"].into_iter().for_each(|key| node.split(key));
    cluster.nodes[&2].answers_barriers.store(false, Ordering::SeqCst);
    let asked = Arc::new(tokio::sync::Semaphore::new(0));
    let counted = asked.clone();
    node.hold_answers(Box::new(move |body| {
        let is_fence = matches!(body, Body::RaiseSafePoint(_));
        counted.add_permits(is_fence.into());
        is_fence
    }));
    let release = async {
        asked.acquire_many(4).await.unwrap().forget();
        node.release();
    };
    let change = cluster.gateway.schema.change(ddl("create table t (a int)"));
    let (changed, ()) = tokio::join!(change, release);
    changed.unwrap();
    assert_eq!(node.log.lock().iter().filter(|name| **name == "admin").count(), 4);
    assert!(fencing::fences(cluster.gateway.kv()).await.unwrap().missed.is_empty());
}

/// A node is fenced off after one change, misses the next, and then may commit again. Returns
/// whether it is asked for the third barrier.
async fn is_asked_after_its_absence() -> bool {
    let cluster = cluster_before_epochs(2, &[1, 2]);
    let away = &cluster.nodes[&2];
    cluster.gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    let marks = mark(cluster.gateway.kv(), &[NodeId(2)].into()).await.unwrap();
    confirm(cluster.gateway.kv(), &marks).await.unwrap();
    cluster.gateway.schema.change(ddl("create table u (a int)")).await.unwrap();
    assert!(!away.barriers.lock().contains(&2), "nobody waits for it a second time");
    let back = gateway_of(2, &cluster.nodes, &[1], cluster.gateway.kv().clock().clone());
    assert_eq!(back.catalog().refresh().await.unwrap().version(), 2);
    back.catalog().pin().begin_commit().unwrap();
    cluster.gateway.schema.change(ddl("create table v (a int)")).await.unwrap();
    away.barriers.lock().contains(&3)
}

/// N5
#[tokio::test]
async fn a_gateway_that_is_fenced_off_is_not_asked_until_it_is_back() {
    assert!(is_asked_after_its_absence().await);
    Bug::AbsenceUnheeded.inject();
    assert!(!is_asked_after_its_absence().await, "the planted mistake is found");
}

/// N12
#[tokio::test]
async fn a_gateway_that_has_stopped_commits_nothing_and_is_not_waited_for() {
    let cluster = cluster_before_epochs(2, &[1, 2]);
    let gateway = &cluster.gateway;
    let kv = gateway.kv();
    gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    let other = gateway_of(2, &cluster.nodes, &[1], kv.clock().clone());
    other.catalog().refresh().await.unwrap();
    let pin = other.catalog().pin();
    fence_self(other.catalog()).await.unwrap();
    other.catalog().refresh().await.unwrap();
    pin.begin_commit().unwrap_err();
    assert!(other.is_standby());
    assert_eq!(fencing::fences(kv).await.unwrap().stopped, [NodeId(2)].into());

    cluster.nodes[&2].answers_barriers.store(false, Ordering::SeqCst);
    let change = Box::pin(gateway.schema.change(ddl("alter table t add b int")));
    runtime::within(CATALOG_LEASE, change).await.expect("no lease is waited out").unwrap();

    let back = gateway_of(2, &cluster.nodes, &[1], kv.clock().clone());
    back.kv().table_locks.wait_for_earlier_commits(Duration::from_secs(500));
    back.catalog().refresh().await.unwrap();
    assert!(!back.kv().table_locks.awaits_earlier_commits() && !back.is_standby());
    let fences = fencing::fences(kv).await.unwrap();
    assert!(fences.nodes.is_empty() && fences.stopped.is_empty());
}

/// Whether a gateway that stops is fenced off while the outcome of its commit is open.
async fn is_fenced_beside_its_commit() -> bool {
    let cluster = cluster_before_epochs(1, &[1]);
    let store = cluster.gateway.catalog();
    store.refresh().await.unwrap();
    let pin = store.pin();
    let txn = cluster.writer("a");
    cluster.nodes[&1].hold_answers(Box::new(
        |body| matches!(body, Body::Commit(commit) if commit.writes[0].key == "\x03a"),
    ));
    let commit = cluster.gateway.commit(&txn, &pin, None);
    assert!(runtime::within(Duration::from_millis(200), commit).await.is_none());
    drop(pin);
    let mut stop = Box::pin(fence_self(store));
    let is_early = runtime::within(NOT_YET, &mut stop).await.is_some();
    cluster.nodes[&1].release();
    if !is_early {
        stop.await.unwrap();
    }
    assert_eq!(fencing::fences(cluster.gateway.kv()).await.unwrap().nodes, [NodeId(1)].into());
    is_early
}

/// N12
#[tokio::test]
async fn a_gateway_that_stops_is_fenced_off_only_when_its_commits_are_settled() {
    assert!(!is_fenced_beside_its_commit().await);
    Bug::FencedBeforeSettled.inject();
    assert!(is_fenced_beside_its_commit().await, "the planted mistake is found");
}

/// N5: the node got new leases after the first mark, which the fence for that mark does not end.
#[tokio::test]
async fn a_fence_does_not_count_for_a_later_mark() {
    let cluster = cluster_before_epochs(2, &[1, 2]);
    let (kv, nodes) = (cluster.gateway.kv(), [NodeId(2)].into());
    let first = mark(kv, &nodes).await.unwrap();
    gateway_of(2, &cluster.nodes, &[1], kv.clock().clone()).catalog().refresh().await.unwrap();
    let second = mark(kv, &nodes).await.unwrap();
    confirm(kv, &first).await.unwrap();
    assert!(fencing::fences(kv).await.unwrap().nodes.is_empty());
    confirm(kv, &second).await.unwrap();
    assert_eq!(fencing::fences(kv).await.unwrap().nodes, nodes);
}

/// D9: the lease of a version that was not read ends with that of its predecessor.
#[tokio::test]
async fn a_delta_gives_no_lease() {
    let cluster = cluster_before_epochs(1, &[1]);
    let (store, changer) = (cluster.gateway.catalog(), &cluster.gateway.schema);
    store.refresh().await.unwrap();
    cluster.physical.advance(CATALOG_LEASE * 2 / 3);
    changer.change(ddl("create table t (a int)")).await.unwrap();
    assert!(store.is_fresh() && store.current().table(&QualifiedName::public("t")).is_some());
    cluster.physical.advance(CATALOG_LEASE * 2 / 3);
    assert!(!store.is_fresh());
}

/// A gateway that no barrier reaches may still read the newest catalog, which must not extend the
/// rights of its older transactions.
#[tokio::test]
async fn a_newer_catalog_does_not_prolong_the_right_of_an_older_pin() {
    let cluster = cluster_before_epochs(1, &[1]);
    let store = cluster.gateway.catalog();
    cluster.gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    let pin = cluster.writer_of("t");
    cluster.change_and_die(&ddl("alter table t add b int")).await;
    pin.begin_commit().unwrap();
    store.refresh().await.unwrap();
    assert_eq!(store.current().version(), 2);
    cluster.physical.advance(CATALOG_LEASE + Duration::from_secs(1));
    store.refresh().await.unwrap();
    let error = pin.begin_commit().unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
    store.pin().begin_commit().unwrap();
}

/// D4: a gateway without a lease may have missed a change that was already acknowledged.
#[tokio::test]
async fn a_pin_does_not_move_over_a_gap_in_the_lease() {
    let cluster = cluster_before_epochs(1, &[1]);
    cluster.gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    let pin = cluster.writer_of("t");
    cluster.change_and_die(&ddl("create table u (a int)")).await;
    cluster.physical.advance(CATALOG_LEASE + Duration::from_secs(1));
    cluster.gateway.catalog().refresh().await.unwrap();
    assert!(!pin.forget_reads());
    assert_eq!(pin.begin_commit().unwrap_err().sqlstate, SqlState::SERIALIZATION_FAILURE);
}

/// An index whose builder is gone would block writers forever unless it is rolled back.
#[tokio::test]
async fn an_index_that_nobody_builds_is_taken_back() {
    let cluster = cluster_before_epochs(2, &[1, 2]);
    let gateway = &cluster.gateway;
    gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    let table = gateway.catalog().current().table(&QualifiedName::public("t")).unwrap().id;
    cluster.change_and_die(&ddl("create index on t (a)")).await;
    gateway.catalog().refresh().await.unwrap();
    let mut orphans = Orphans::new();
    gateway.schema.check_abandoned(&mut orphans).await;
    assert_eq!(cluster.building(), 1, "its builder may not have said so yet");
    let minute = Duration::from_secs(60);
    // The index stays while any gateway is building it.
    let here = gateway.builds.begin(table);
    cluster.physical.advance(minute);
    gateway.schema.check_abandoned(&mut orphans).await;
    drop(here);
    cluster.nodes[&2].building.lock().push(table.0);
    cluster.physical.advance(minute);
    gateway.schema.check_abandoned(&mut orphans).await;
    assert_eq!(cluster.building(), 1, "it is being built");
    cluster.nodes[&2].building.lock().clear();
    cluster.physical.advance(minute);
    gateway.schema.check_abandoned(&mut orphans).await;
    assert_eq!(cluster.building(), 0);
    gateway.schema.change(ddl("create index on t (a)")).await.unwrap();
    assert_eq!(cluster.building(), 0, "it is public");
    assert!(gateway.builds.tables().is_empty());
}
