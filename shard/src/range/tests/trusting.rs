//! Rule P15: commands that are applied without look-ups.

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
