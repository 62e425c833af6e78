//! Rule P15: commands that are applied without look-ups.

use quorate_txn::state::Verdict;

use super::*;
use crate::engine::{Cf, Engine as _, RocksConfig, RocksEngine};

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

/// Rule S8.
#[test]
fn a_lock_that_one_batch_creates_and_removes_is_not_written() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let rocks = RocksEngine::open(dir.path(), RocksConfig::default()).expect("it opens");
    let prepare = |id| {
        let Command::Prepare(untested) = prepare_command(id, "a", "m") else { panic!("a prepare") };
        Command::Prepare(pb::PrepareCommand { tested_at: Some(10), ..untested })
    };
    let resolve = |id, verdict: Verdict| {
        Command::Resolve(pb::ResolveCommand {
            txn_id: TxnId(id).to_bytes(),
            keys: vec![key("m")],
            verdict: Some(verdict.to_pb()),
            ingests: false,
        })
    };
    let abort = |id| resolve(id, Verdict::Aborted);
    // The changes of RocksDB, and whether it has the lock afterwards.
    let apply = |alone: &mut Alone, commands: &[Command]| {
        let mut batch = Batch::new();
        for command in commands {
            drop(alone.apply(5, &command_at(1, command.clone()), None, &mut batch));
        }
        alone.make_visible(&batch);
        let before = rocks.metrics().changes;
        rocks.write(&batch).expect("it writes");
        let lock = rocks.snapshot().get(Cf::Locks, &key("m")).expect("it reads");
        (rocks.metrics().changes - before, lock.is_some())
    };
    let mut alone = Alone::new();
    assert_eq!(apply(&mut alone, &[prepare(1), abort(1)]), (0, false));
    assert_eq!(apply(&mut alone, &[prepare(2), abort(2), prepare(3)]), (1, true));
    assert_eq!(apply(&mut alone, &[abort(3), prepare(4), abort(4)]), (1, false));

    // After a restart, a prepare finds its stored lock, which its resolve must remove.
    assert_eq!(apply(&mut alone, &[prepare(5)]), (1, true));
    let state = pb::RangeState { applied_index: alone.index, ..first_state() };
    let mut restarted = Alone { index: alone.index, ..Alone::over(alone.ranges.clone(), state) };
    assert_eq!(apply(&mut restarted, &[prepare(5), abort(5)]), (1, false));

    let commit = resolve(6, Verdict::Committed(Timestamp(20)));
    assert_eq!(apply(&mut Alone::new(), &[prepare(6), commit]), (1, false), "only the row");
}
