//! The catalog, commits and barriers of gateways that have liveness epochs.

use quorate_kvclient::claims::Claim;
use quorate_kvclient::statement_info::StatementInfo;
use quorate_kvclient::table_locks::TableLocks;
use quorate_kvclient::testing::FIRST_EPOCH as FIRST;
use quorate_services::tasks::{Place, Round, Task};

use super::*;

impl Cluster {
    /// Ends the first epoch of a node, whose last deadline is this one.
    fn end_epoch(&self, node_id: u64, deadline: Timestamp) {
        let row = self.nodes[&1].epochs.state(NodeId(node_id)).unwrap();
        let ended = pb::EpochState { ended: FIRST, admitted_until: deadline.0, ..row };
        self.nodes[&1].set_epoch_state(ended);
    }
}

async fn with_epochs(count: u64) -> Cluster {
    let cluster = cluster(count, &[1]);
    cluster.gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    cluster
}

/// Whether a gateway uses its catalog while its epoch has lapsed.
async fn serves_in_a_lapse() -> bool {
    let cluster = with_epochs(1).await;
    let store = cluster.gateway.catalog();
    let epochs = cluster.gateway.kv().epochs();
    let pin = cluster.writer_of("t");
    cluster.physical.advance(2 * CATALOG_LEASE);
    assert!(store.is_fresh(), "no time ends the lease");
    epochs.lapse();
    let serves = store.is_fresh() || store.pin().begin_commit().is_ok();
    epochs.renew(FIRST, Duration::MAX, Timestamp::MAX);
    assert_eq!(pin.begin_commit().unwrap().1.number, FIRST, "a lapse loses nothing");
    serves
}

/// E7
#[tokio::test]
async fn a_catalog_is_valid_only_with_its_epoch() {
    assert!(!serves_in_a_lapse().await);
    Bug::CopiesOutliveEpoch.inject();
    assert!(serves_in_a_lapse().await, "the planted mistake is found");
}

/// E7: barriers may have left the gateway out between two epochs.
#[tokio::test]
async fn a_pin_does_not_follow_the_catalog_into_another_epoch() {
    let cluster = with_epochs(1).await;
    let store = cluster.gateway.catalog();
    let pin = cluster.writer_of("t");
    cluster.change_and_die(&ddl("create table u (a int)")).await;
    cluster.begin_next_epoch(1);
    assert!(!store.is_fresh());
    store.refresh().await.unwrap();
    assert_eq!(pin.begin_commit().unwrap_err().sqlstate, SqlState::SERIALIZATION_FAILURE);
    assert_eq!(store.pin().begin_commit().unwrap().1.number, FIRST + 1);
}

/// E7: if the version is the same, there was no barrier to miss.
#[tokio::test]
async fn a_pin_outlasts_its_epoch_if_the_catalog_is_unchanged() {
    let cluster = with_epochs(1).await;
    let pin = cluster.writer_of("t");
    cluster.begin_next_epoch(1);
    cluster.gateway.catalog().refresh().await.unwrap();
    assert_eq!(pin.begin_commit().unwrap().1.number, FIRST + 1);
}

/// E7, D9: the change was acknowledged without this gateway, whose statement may have begun later.
#[tokio::test]
async fn a_delta_that_arrives_after_the_end_of_the_epoch_moves_no_pin() {
    let cluster = with_epochs(2).await;
    let late = gateway_of(2, &cluster.nodes, &[1], cluster.gateway.kv().clock().clone());
    let store = late.catalog();
    let table = store.refresh().await.unwrap().table(&QualifiedName::public("t")).unwrap().id;
    let pin = store.pin();
    assert!(pin.right().add_uses(&store.committed(), &[(table, TableMode::RowExclusive)]));
    cluster.gateway.schema.change(ddl("create table u (a int)")).await.unwrap();
    late.kv().epochs().lapse();
    store.adopt_delta(&cluster.nodes[&2].deltas.lock().pop().unwrap());
    cluster.begin_next_epoch(2);
    store.refresh().await.unwrap();
    assert_eq!(pin.begin_commit().unwrap_err().sqlstate, SqlState::SERIALIZATION_FAILURE);
}

/// Whether a pin moves to a catalog during whose read the epoch has lapsed, and perhaps ended.
async fn moves_after_a_slow_read(has_ended: bool) -> bool {
    let cluster = with_epochs(1).await;
    let store = cluster.gateway.catalog();
    let pin = cluster.writer_of("t");
    cluster.change_and_die(&ddl("create table u (a int)")).await;
    let node = &cluster.nodes[&1];
    node.hold_answers(Box::new(|_| true));
    let mut refresh = Box::pin(store.refresh());
    assert!(futures::poll!(refresh.as_mut()).is_pending());
    node.epochs.lapse();
    node.release();
    assert!(futures::poll!(refresh.as_mut()).is_pending(), "it waits for the epoch");
    match has_ended {
        true => cluster.begin_next_epoch(1),
        false => node.epochs.renew(FIRST, Duration::MAX, Timestamp::MAX),
    }
    refresh.await.unwrap();
    assert!(store.is_fresh());
    pin.begin_commit().is_ok()
}

/// E7
#[tokio::test]
async fn a_pin_moves_over_a_lapse_but_not_over_an_end() {
    assert!(moves_after_a_slow_read(false).await);
    assert!(!moves_after_a_slow_read(true).await);
}

/// E9, N12: the fence of its epoch answers for such a commit.
#[tokio::test]
async fn an_unsettled_commit_of_an_earlier_epoch_holds_up_no_barrier_and_no_stop() {
    let cluster = with_epochs(1).await;
    let store = cluster.gateway.catalog();
    let pin = cluster.writer_of("t");
    pin.begin_commit().unwrap();
    cluster.change_and_die(&ddl("alter table t add b int")).await;
    let version = store.refresh().await.unwrap().version();
    let mut barrier = Box::pin(store.barrier(version));
    assert!(futures::poll!(barrier.as_mut()).is_pending());
    cluster.begin_next_epoch(1);
    assert!(runtime::within(NOT_YET, barrier).await.is_none(), "it answers for the first epoch");
    assert_eq!(runtime::within(SOON, store.barrier(version)).await, Some(Ok(version)));
    runtime::within(SOON, store.give_up_lease()).await.unwrap();
}

/// Whether a gateway that stops has its epoch fenced while the outcome of a commit is open.
async fn stops_as_settled_beside_its_commit() -> bool {
    let cluster = with_epochs(1).await;
    let pin = cluster.writer_of("t");
    pin.begin_commit().unwrap();
    cluster.gateway.give_up_leases().await;
    assert!(cluster.gateway.catalog().pin().begin_commit().is_err());
    cluster.gateway.kv().epochs().retired().unwrap()
}

/// N12
#[tokio::test]
async fn a_stop_leaves_its_epoch_unfenced_while_a_commit_is_unsettled() {
    assert!(!stops_as_settled_beside_its_commit().await);
    Bug::FencedBeforeSettled.inject();
    assert!(stops_as_settled_beside_its_commit().await, "the planted mistake is found");
}

/// Commits while the epoch ends during the first attempt, which has this fault.
async fn commit_at_the_end(fault: FaultKind) -> Result<(), SqlState> {
    let cluster = with_epochs(1).await;
    let epochs = cluster.gateway.kv().epochs().clone();
    cluster.nodes[&1].set_fault(Some(Box::new(move |body| match body {
        Body::Commit(commit) if commit.writes[0].key == "\x03a" => {
            assert_eq!(commit.admit_until, Timestamp::MAX.0);
            assert!(epochs.current().is_some(), "nothing is sent after the end");
            epochs.give_up();
            fault
        }
        _ => FaultKind::Pass,
    })));
    let pin = cluster.gateway.catalog().pin();
    let done = cluster.gateway.commit(&cluster.writer("a"), &pin, None).await;
    done.map(drop).map_err(|error| error.sqlstate)
}

/// E8
#[tokio::test]
async fn the_end_of_an_epoch_proves_no_abort() {
    let aborted = Err(SqlState::SERIALIZATION_FAILURE);
    assert_eq!(commit_at_the_end(FaultKind::LoseRequest).await, aborted);
    assert_eq!(commit_at_the_end(FaultKind::LoseAnswer).await, Ok(()));
    Bug::RefusalTakenForAbort.inject();
    assert_eq!(commit_at_the_end(FaultKind::LoseAnswer).await, aborted, "the mistake is found");
}

/// Whether a change that a silent gateway holds up ends only after a fence beyond its deadlines.
async fn fences_the_silent_gateway() -> bool {
    let cluster = with_epochs(2).await;
    let kv = cluster.gateway.kv();
    cluster.nodes[&2].answers_barriers.store(false, Ordering::SeqCst);
    let mut change = Box::pin(cluster.gateway.schema.change(ddl("alter table t add b int")));
    let a_while = Duration::from_millis(200);
    assert!(runtime::within(a_while, &mut change).await.is_none(), "the epoch is live");
    let deadline = kv.clock().now().bound_after(a_while);
    cluster.end_epoch(2, deadline);
    change.await.unwrap();
    let fences = Vec::from_iter(cluster.nodes.values().flat_map(|at| at.fences.lock().clone()));
    let is_fenced = kv.epochs().state(NodeId(2)).is_some_and(|row| !row.needs_fence());
    is_fenced && !fences.is_empty() && fences.iter().all(|at| *at == deadline)
}

/// E9
#[tokio::test]
async fn a_barrier_needs_the_answer_of_an_epoch_or_its_fence() {
    assert!(fences_the_silent_gateway().await);
    Bug::EndedTakenForFenced.inject();
    assert!(!fences_the_silent_gateway().await, "the planted mistake is found");
}

/// E9
#[tokio::test]
async fn a_fence_before_the_last_deadline_is_found() {
    Bug::FenceTooEarly.inject();
    assert!(!fences_the_silent_gateway().await);
}

/// Whether a table's writers count as excluded although a fence has missed its range.
async fn locks_an_unfenced_table() -> bool {
    let cluster = with_epochs(2).await;
    let gateway = &cluster.gateway;
    let table = gateway.catalog().current().table(&QualifiedName::public("t")).unwrap().clone();
    let lost = table.spans().remove(0);
    let cover = |spans: Vec<pb::Span>| {
        cluster.nodes.values().for_each(|node| node.fenced_spans.lock().clone_from(&spans));
    };
    let before = pb::Span { end: lost.start, ..Default::default() };
    cover(vec![before, pb::Span { start: lost.end, ..Default::default() }]);
    cluster.end_epoch(2, Timestamp(1));
    gateway.schema.change(ddl("create table u (a int)")).await.unwrap();
    let lock = async || {
        let wanted = [(table.id, TableMode::AccessExclusive)];
        TableLocks::in_background(gateway.kv()).lock(&wanted, &StatementInfo::default()).await
    };
    let Err(error) = lock().await else { return true };
    assert_eq!(error.sqlstate, SqlState::CANNOT_CONNECT_NOW, "{error}");
    cover(vec![pb::Span::default()]);
    lock().await.unwrap();
    assert!(fencing::fences(gateway.kv()).await.unwrap().missed.is_empty());
    false
}

/// N9
#[tokio::test]
async fn a_range_that_a_fence_has_missed_holds_up_only_the_changes_of_its_tables() {
    assert!(!locks_an_unfenced_table().await);
    Bug::MissedFencesForgotten.inject();
    assert!(locks_an_unfenced_table().await, "the planted mistake is found");
}

/// Whether an index that blocks writers outlasts a check while the epoch of its builder is live.
async fn live_work_stays() -> bool {
    let cluster = with_epochs(2).await;
    let gateway = &cluster.gateway;
    let table = gateway.catalog().current().table(&QualifiedName::public("t")).unwrap().id;
    cluster.nodes[&2].building.lock().push(table.0);
    cluster.change_and_die(&ddl("create index on t (a)")).await;
    gateway.catalog().refresh().await.unwrap();
    let mut orphans = Orphans::new();
    gateway.schema.check_abandoned(&mut orphans).await;
    let stays = cluster.building() == 1;
    cluster.end_epoch(2, Timestamp::ZERO);
    gateway.schema.check_abandoned(&mut orphans).await;
    assert_eq!(cluster.building(), 0, "no time has to pass");
    stays
}

/// J1
#[tokio::test]
async fn a_change_is_abandoned_with_the_epoch_of_its_builder() {
    assert!(live_work_stays().await);
    Bug::LiveWorkAbandoned.inject();
    assert!(!live_work_stays().await, "the planted mistake is found");
}

/// J1
#[tokio::test]
async fn a_claim_names_its_epoch_and_is_taken_again_in_the_next() {
    let cluster = with_epochs(1).await;
    let gateway = &cluster.gateway;
    let task =
        Task { id: 2, name: "test", place: Place::OneNode, interval: Duration::from_secs(1) };
    let round: Round<Gateway, ()> = |_, ()| Box::pin(async { Ok(()) });
    let mut kept = Box::pin(gateway.tasks.keep(task, gateway, round));
    assert!(futures::poll!(kept.as_mut()).is_pending());
    let claimed = async || {
        gateway.tasks.claim().await.unwrap();
        let all = Claim::all(&Txn::begin(gateway.kv().clone(), true)).await.unwrap();
        (all["test"].epoch, all["test"].holder.number)
    };
    assert_eq!([claimed().await, claimed().await], [(1, FIRST); 2]);
    cluster.begin_next_epoch(1);
    assert_eq!(claimed().await, (2, FIRST + 1));
}
