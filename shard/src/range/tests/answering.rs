//! Rule P16: commits that are answered before their batch is written.

use quorate_txn::injected_bugs::Bug;
use quorate_txn::leader::row_lock_requests::{Locking, Progress};

use super::*;

/// Asks for a row without waiting for other owners.
fn try_lock(alone: &Alone, owner: u128, name: &str) -> Locking {
    let request = pb::LockRequest {
        owner: Some(pb::LockOwner { id: TxnId(owner).to_bytes(), ..Default::default() }),
        keys: vec![key(name)],
        mode: pb::LockMode::Update.into(),
        wait: pb::LockWait::Nowait.into(),
        read_at: 30,
        sequence: 1,
        ..Default::default()
    };
    let snapshot = alone.ranges.engine.snapshot();
    let view = EngineView::new(&*snapshot, KeySpan::default());
    let mut core = alone.replica.core.lock();
    let leader = core.leader.as_mut().expect("set");
    let locking =
        leader.lock(&request, &mut Progress::default(), &view, Duration::ZERO, &mut Vec::new());
    locking.expect("it reads")
}

/// A range that is about to write a commit of many rows. Its owner has also locked row `locked`.
fn answered_commit() -> (Alone, Batch) {
    let mut alone = Alone::new();
    let mut leader = LeaderState::new(5, Duration::ZERO);
    leader.rebuild([]);
    leader.ready(Timestamp(1), None);
    alone.replica.core.lock().leader = Some(leader);
    assert!(matches!(try_lock(&alone, 7, "locked"), Locking::Done(_)));
    let request = pb::CommitRequest {
        txn: Some(meta(1, "a0", Timestamp(10))),
        writes: (0..20).map(|number| put(&format!("a{number}"), Timestamp(10))).collect(),
        lock_owner: TxnId(7).to_bytes(),
        ..Default::default()
    };
    let engine = alone.ranges.engine.clone();
    let (snapshot, floors) = (engine.snapshot(), floors_of(&alone.state));
    let view = EngineView::new(&*snapshot, KeySpan::default());
    let mut core = alone.replica.core.lock();
    let leader = core.leader.as_mut().expect("set");
    let admitted = leader.admit_commit(&request, &floors, &view, &mut || Timestamp(20));
    drop(core);
    let Ok(Admission::Propose { ticket, body }) = admitted else { panic!("it is proposed") };
    let mut batch = Batch::new();
    let mut answer = alone.apply(5, &command_at(1, body), Some(ticket), &mut batch);
    assert!(matches!(try_lock(&alone, 8, "locked"), Locking::Refuse(_)));
    alone.machine.before_write();
    assert!(matches!(answer.try_recv(), Ok(Answer::Commit(_))));
    (alone, batch)
}

#[test]
fn an_answered_commit_is_waited_for_and_holds_no_row_lock() {
    let (mut alone, batch) = answered_commit();
    let read = |alone: &Alone| {
        let mut core = alone.replica.core.lock();
        let leader = core.leader.as_mut().expect("set");
        leader.begin_read(ReadSet::Keys(&[key("a1")]), Window::exactly(Timestamp(30)), None)
    };
    assert!(matches!(read(&alone), ReadStart::Wait(_)));
    assert!(matches!(try_lock(&alone, 8, "locked"), Locking::Done(_)));
    assert!(matches!(try_lock(&alone, 8, "a1"), Locking::Wait(_)));
    alone.make_visible(&batch);
    assert_eq!(read(&alone), ReadStart::Clear(Vec::new()));
    assert!(matches!(try_lock(&alone, 8, "a1"), Locking::Done(_)));

    Bug::AnsweredLooksBusy.inject();
    let (alone, _) = answered_commit();
    assert!(matches!(try_lock(&alone, 8, "a1"), Locking::Refuse(_)), "the planted bug shows");
}

/// L3: after a refusal, the sender would pause for longer than the leader has to.
#[tokio::test]
async fn a_step_of_a_recovery_waits_until_a_new_leader_may_propose() {
    let mut bench = Bench::new(None).await;
    let propose_after = bench.now().bound_after(STEP);
    let group = &bench.replica.group;
    group.publish(crate::raft::LeaseState { propose_after, ..group.lease() });
    let txn = Some(meta(1, "a", bench.now()));
    let closed =
        bench.begin(Ask::Close(pb::CloseRequest { txn, key: key("a"), record: true })).await;
    bench.physical.advance(2 * STEP);
    while !closed.is_finished() {
        tokio::task::yield_now().await;
        pass(&mut bench.driver);
    }
    assert!(matches!(closed.await, Ok(Answer::Close(_))));
}
