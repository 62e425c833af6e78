//! The deadlines of commits, and the fences that rely on them.

use quorate_proto::NodeEpoch;
use quorate_txn::injected_bugs::Bug;

use super::*;

const EPOCH: NodeEpoch = NodeEpoch { node: NodeId(7), number: 10 };

fn until(mut commit: Ask, deadline: Timestamp) -> Ask {
    if let Ask::Commit(request) = &mut commit {
        request.admit_until = deadline.0;
        request.txn.as_mut().expect("it has one").epoch = EPOCH.to_pb();
    }
    commit
}

/// Whether a leader admits a commit after its deadline.
async fn admits_a_late_commit() -> bool {
    let mut bench = Bench::new(None).await;
    let deadline = bench.now().bound_after(2 * STEP);
    let first = until(bench.commit(1, "a"), deadline);
    let late = until(bench.commit(2, "b"), deadline);
    let committed = bench.carry_out(first.clone()).await;
    assert!(matches!(committed, Answer::Commit(_)), "{committed:?}");
    bench.physical.advance(3 * STEP);
    assert_eq!(bench.carry_out(first).await, committed, "a late copy gets the verdict");
    let is_admitted = matches!(bench.carry_out(late).await, Answer::Commit(_));
    let next = bench.commit(3, "b");
    assert!(matches!(bench.carry_out(next).await, Answer::Commit(_)), "the key is free");
    is_admitted
}

/// E8
#[tokio::test]
async fn no_commit_is_admitted_after_its_deadline() {
    assert!(!admits_a_late_commit().await);
    Bug::LateCommitAdmitted.inject();
    assert!(admits_a_late_commit().await, "the planted mistake is found");
}

/// E8
#[tokio::test]
async fn a_slow_commit_is_admitted_while_the_rounds_of_its_epoch_bring_deadlines() {
    let mut bench = Bench::new(None).await;
    let epochs = bench.ranges.epochs.clone();
    let sent = bench.now();
    let [slow, too_slow] = [(1, "a"), (2, "b")].map(|(id, key)| until(bench.commit(id, key), sent));
    epochs.note_deadline(EPOCH, sent.bound_after(5 * STEP));
    epochs.note_deadline(EPOCH, sent);
    bench.physical.advance(3 * STEP);
    assert!(matches!(bench.carry_out(slow).await, Answer::Commit(_)));
    bench.physical.advance(3 * STEP);
    assert!(matches!(bench.carry_out(too_slow.clone()).await, Answer::Error(_)));
    epochs.note_deadline(NodeEpoch { number: 11, ..EPOCH }, Timestamp::MAX);
    assert!(matches!(bench.carry_out(too_slow).await, Answer::Error(_)), "that is another epoch");
}

/// Whether a fence is answered while an earlier proposal is not applied.
async fn overtakes_a_proposal() -> bool {
    let mut bench = Bench::new(None).await;
    let future = bench.now().bound_after(STEP);
    assert_eq!(bench.ranges.fence(future).await, [], "later commits may have that deadline");
    let commit = bench.begin(bench.commit(1, "a")).await;
    let replica = bench.replica.clone();
    let deadline = Instant::now() + Duration::from_secs(30);
    let fence = tokio::spawn(async move { replica.fence(deadline).await });
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    let is_early = fence.is_finished();
    while !fence.is_finished() || !commit.is_finished() {
        pass(&mut bench.driver);
        tokio::task::yield_now().await;
    }
    let all = pb::Span { start: Bytes::from_static(keys::DB_START), end: Bytes::new() };
    assert_eq!(fence.await.expect("no panic").as_ref(), Some(&all));
    assert_eq!(bench.ranges.fence(Timestamp(1)).await, [all]);
    is_early
}

/// E9
#[tokio::test]
async fn a_fence_waits_for_earlier_proposals() {
    assert!(!overtakes_a_proposal().await);
    Bug::FenceBeforeApply.inject();
    assert!(overtakes_a_proposal().await, "the planted mistake is found");
}
