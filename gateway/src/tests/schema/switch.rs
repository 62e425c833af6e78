//! What a gateway keeps when it takes its first epoch (rule E11).

use quorate_kvclient::claims::{self, Claim};
use quorate_kvclient::internal::write_all;
use quorate_kvclient::statement_info::StatementInfo;
use quorate_kvclient::table_locks::TableLocks;
use quorate_proto::Epochs;
use quorate_services::tasks::{Place, Round, Task};

use super::*;

const FIRST: u64 = 10;
const LOST: Result<(), SqlState> = Err(SqlState::SERIALIZATION_FAILURE);

/// The row of the first node in its first epoch.
fn first_row(bound: Timestamp) -> pb::EpochState {
    pb::EpochState {
        node_id: 1,
        begun: FIRST,
        ended: pb::EpochState::BEFORE_EPOCHS,
        admitted_until: bound.0,
        ..Default::default()
    }
}

fn begin(epochs: &Epochs, row: pb::EpochState) {
    epochs.give_up();
    epochs.learn(&[row]);
    epochs.begin(row.begun);
    epochs.renew(row.begun, Duration::MAX, Timestamp::MAX);
}

/// Ends a transaction that has locked a table before epochs, and was silent for a while.
async fn keep_lock(silence: Duration, row: pb::EpochState) -> Result<(), SqlState> {
    let cluster = cluster_before_epochs(1, &[1]);
    let gateway = &cluster.gateway;
    gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    let table = gateway.catalog().current().table(&QualifiedName::public("t")).unwrap().id;
    let pin = cluster.writer_of("t");
    let locks = TableLocks::in_background(gateway.kv());
    locks.lock(&[(table, TableMode::Exclusive)], &StatementInfo::default()).await.unwrap();
    assert!(locks.has_lease());
    cluster.physical.advance(silence);
    begin(gateway.kv().epochs(), row);
    gateway.catalog().refresh().await.unwrap();
    locks.check_lease().await.map_err(|error| error.sqlstate)?;
    assert_eq!(pin.begin_commit().unwrap().1.number, FIRST);
    Ok(())
}

#[tokio::test]
async fn a_transaction_keeps_its_locks_unless_others_may_have_left_its_gateway_out() {
    let first = first_row(Timestamp::ZERO);
    assert_eq!(keep_lock(Duration::ZERO, first).await, Ok(()));
    let second = pb::EpochState { begun: FIRST + 1, ended: FIRST, ..first };
    assert_eq!(keep_lock(Duration::ZERO, second).await, LOST);
    assert_eq!(keep_lock(2 * CATALOG_LEASE, first).await, LOST);
    Bug::SwitchHidesGap.inject();
    assert_eq!(keep_lock(2 * CATALOG_LEASE, first).await, Ok(()), "the mistake is found");
}

/// Commits while the first attempt is lost, and the first epoch begins with this bound. Returns the
/// outcome, and the deadline of each attempt.
async fn commit_at_the_switch(bound: Timestamp) -> (Result<(), SqlState>, Vec<u64>) {
    let cluster = cluster_before_epochs(1, &[1]);
    cluster.gateway.catalog().refresh().await.unwrap();
    let epochs = cluster.gateway.kv().epochs().clone();
    let deadlines = Arc::new(Mutex::new(Vec::new()));
    let seen = deadlines.clone();
    cluster.nodes[&1].set_fault(Some(Box::new(move |body| {
        let Body::Commit(commit) = body else { return FaultKind::Pass };
        seen.lock().push(commit.admit_until);
        if !epochs.newest().is_none() {
            return FaultKind::Pass;
        }
        begin(&epochs, first_row(bound));
        FaultKind::LoseRequest
    })));
    let pin = cluster.gateway.catalog().pin();
    let done = cluster.gateway.commit(&cluster.writer("a"), &pin, None).await;
    let deadlines = deadlines.lock().clone();
    (done.map(drop).map_err(|error| error.sqlstate), deadlines)
}

#[tokio::test]
async fn a_running_commit_goes_on_up_to_the_bound_of_the_fence() {
    let ahead = Timestamp(Timestamp::MAX.0 - 1);
    assert_eq!(commit_at_the_switch(ahead).await, (Ok(()), vec![0, ahead.0]));
    assert_eq!(commit_at_the_switch(Timestamp(1)).await, (LOST, vec![0]));
    Bug::OldCommitsUnbounded.inject();
    let unbounded = (Ok(()), vec![0, 0]);
    assert_eq!(commit_at_the_switch(Timestamp(1)).await, unbounded, "the mistake is found");
}

#[tokio::test]
async fn the_round_of_a_task_keeps_its_claim() {
    let cluster = cluster_before_epochs(1, &[1]);
    let gateway = &cluster.gateway;
    let task = Task { id: 2, name: "test", place: Place::OneNode, interval: Duration::MAX };
    let round: Round<Gateway, ()> = |_, ()| Box::pin(async { Ok(()) });
    let mut kept = Box::pin(gateway.tasks.keep(task, gateway, round));
    assert!(futures::poll!(kept.as_mut()).is_pending());
    let claimed = async || {
        gateway.tasks.claim().await.unwrap();
        Claim::all(&Txn::begin(gateway.kv().clone(), true)).await.unwrap().remove("test")
    };
    let before = claimed().await;
    begin(gateway.kv().epochs(), first_row(Timestamp::ZERO));
    let after = claimed().await.unwrap();
    assert_eq!((after.epoch, after.holder.number), (1, FIRST));
    claims::under(before, write_all(gateway.kv(), vec![WriteOp::put("\x03a", "1")])).await.unwrap();
}
