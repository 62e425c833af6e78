//! The catalog, commits and barriers of gateways that have liveness epochs.

use quorate_kvclient::claims::Claim;
use quorate_services::tasks::{Place, Round, Task};

use super::*;

const FIRST: u64 = 10;

impl Cluster {
    /// Replaces the row of a node at the meta range, and lets the gateway learn it.
    fn set_epoch(&self, state: pb::EpochState) {
        let mut states = self.nodes[&1].epoch_states.lock();
        states.retain(|row| row.node_id != state.node_id);
        states.push(state);
        self.gateway.kv().epochs().learn(&states);
    }

    /// Gives a node a new epoch, after all its earlier ones are fenced.
    fn begin_epoch(&self, node_id: u64, begun: u64) {
        self.set_epoch(pb::EpochState { node_id, begun, ..Default::default() });
        self.nodes[&node_id].epoch.store(begun, Ordering::SeqCst);
        if node_id == 1 {
            self.gateway.kv().epochs().begin(begun);
            self.gateway.kv().epochs().renew(begun, Duration::MAX, Timestamp::MAX);
        }
    }
}

async fn with_epochs(count: u64) -> Cluster {
    let cluster = cluster(count, &[1]);
    (1..=count).for_each(|node| cluster.begin_epoch(node, FIRST));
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
    cluster.begin_epoch(1, FIRST + 1);
    assert!(!store.is_fresh());
    store.refresh().await.unwrap();
    assert_eq!(pin.begin_commit().unwrap_err().sqlstate, SqlState::SERIALIZATION_FAILURE);
    assert_eq!(store.pin().begin_commit().unwrap().1.number, FIRST + 1);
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
    let state = pb::EpochState { node_id: 2, begun: FIRST, ended: FIRST, ..Default::default() };
    cluster.set_epoch(pb::EpochState { admitted_until: deadline.0, ..state });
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
    let state = pb::EpochState { node_id: 2, begun: FIRST, ended: FIRST, ..Default::default() };
    cluster.set_epoch(pb::EpochState { fenced: FIRST, ..state });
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
    cluster.begin_epoch(1, FIRST + 1);
    assert_eq!(claimed().await, (2, FIRST + 1));
}
