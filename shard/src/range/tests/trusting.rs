//! Rule P15: commands that are applied without look-ups.

use quorate_txn::state::Verdict;

use super::*;

/// Whether a commit succeeds although a recovery has closed its transaction earlier in the log.
async fn commits_behind_its_close() -> bool {
    let mut bench = Bench::new(None).await;
    let Ask::Commit(commit) = bench.commit(1, "a") else { panic!("a commit") };
    let close = pb::CloseRequest { txn: commit.txn.clone(), key: key("a"), record: true };
    let closed = bench.begin(Ask::Close(close)).await;
    // The close is not applied yet, so the leader's test finds nothing of it.
    let committed = bench.begin(Ask::Commit(commit)).await;
    while !closed.is_finished() || !committed.is_finished() {
        tokio::task::yield_now().await;
        pass(&mut bench.driver);
    }
    let read = bench.send(bench.read("a", bench.now()), CALL_TIMEOUT).await;
    matches!(read, Answer::Read(read) if read.values[0].present)
}

#[tokio::test]
async fn a_tested_commit_heeds_a_close_that_came_after_its_test() {
    assert!(!commits_behind_its_close().await);
    quorate_txn::injected_bugs::Bug::DecisionsOverlooked.inject();
    assert!(commits_behind_its_close().await, "the planted bug shows");
}

/// The answer to a verdict of commit that follows one of abort in the log.
async fn verdict_behind_an_abort() -> Option<Verdict> {
    let mut bench = Bench::new(None).await;
    let txn = Some(meta(1, "a", bench.now()));
    let prepare = pb::PrepareRequest {
        txn: txn.clone(),
        writes: vec![put("a", bench.now())],
        record: i32::from(pb::RecordKind::Staging),
        keys: vec![key("a")],
        ..Default::default()
    };
    assert!(matches!(bench.carry_out(Ask::Prepare(prepare)).await, Answer::Prepare(_)));
    let decide = |verdict: Verdict| {
        let verdict = Some(verdict.to_pb());
        Ask::Verdict(pb::VerdictRequest { txn: txn.clone(), verdict, resolve: vec![] })
    };
    let aborted = bench.begin(decide(Verdict::Aborted)).await;
    let committed = bench.begin(decide(Verdict::Committed(bench.now()))).await;
    while !aborted.is_finished() || !committed.is_finished() {
        tokio::task::yield_now().await;
        pass(&mut bench.driver);
    }
    let Ok(Answer::Verdict(answer)) = committed.await else { return None };
    answer.verdict.as_ref().map(Verdict::from_pb)
}

#[tokio::test]
async fn a_remembered_record_follows_its_verdict() {
    assert_eq!(verdict_behind_an_abort().await, Some(Verdict::Aborted));
    quorate_txn::injected_bugs::Bug::StaleRecordRemembered.inject();
    let verdict = verdict_behind_an_abort().await;
    assert!(matches!(verdict, Some(Verdict::Committed(_))), "the planted bug shows: {verdict:?}");
}
