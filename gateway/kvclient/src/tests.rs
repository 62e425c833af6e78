//! Transactions over a cluster in memory: the real state machine and leader, without replication.

mod commits;
mod tickets;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn, LockStrength, LockWait, RowLock, ScanRequest, Span, WriteOp};
use quorate_proto::pb::range_request::Body;
use quorate_proto::{NodeId, Timestamp, TxnId, pb};
use quorate_syntax::locking::IsolationLevel;
use quorate_txn::before_epochs::TXN_TTL;
use quorate_txn::clock::{PhysicalClock as _, Standing};
use quorate_txn::config::{ATTEMPT_TIMEOUT, MAX_CLOCK_OFFSET};
use quorate_txn::recovery::AbandonedTxn;
use quorate_types::error::{SqlError, SqlState};

use super::commit::Committed;
use super::sender::Outgoing;
use super::statement_info::StatementInfo;
use super::{KvClient, Txn};
use crate::runtime;
use crate::testing::{FaultKind, TestClock};
pub(super) use crate::testing::{Names, cluster, cluster_of, node_clock};

/// The lock of a row that is not written.
fn for_update() -> RowLock {
    RowLock::of_query(LockStrength::Update, LockWait::Block)
}

pub(super) async fn write(
    kv: &Arc<KvClient>,
    keys: &[&'static str],
    value: &'static str,
) -> Result<(), SqlError> {
    let txn = Txn::begin(kv.clone(), true);
    for key in keys {
        txn.write(WriteOp::put(*key, value)).unwrap();
    }
    kv.clone().commit(txn.intent().unwrap()).await.map(drop)
}

pub(super) async fn read(kv: &Arc<KvClient>, key: &'static str) -> Option<Bytes> {
    let txn = Txn::begin(kv.clone(), true);
    txn.get(vec![Bytes::from(key)]).await.unwrap().pop().unwrap()
}

/// Lets background work finish, in the test's own time.
pub(super) async fn until(mut done: impl FnMut() -> bool) {
    for _ in 0..10_000 {
        if done() {
            return;
        }
        runtime::pause(Duration::from_millis(1)).await;
    }
    panic!("the condition did not come true");
}

#[tokio::test]
async fn a_read_moves_past_an_uncertain_event_when_earlier_reads_are_unchanged() {
    let (_, kv) = cluster();
    write(&kv, &["a", "b"], "0").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    let began = txn.read_ts();
    // Written before the node's clock is observed, so the write may precede the transaction.
    write(&kv, &["b"], "1").await.unwrap();
    txn.get(vec![Bytes::from("a")]).await.unwrap();
    let b = txn.get(vec![Bytes::from("b")]).await.unwrap().pop().unwrap();
    assert_eq!(b, Some(Bytes::from("1")));
    assert!(txn.read_ts() > began);
}

#[tokio::test]
async fn a_read_that_cannot_move_is_40001() {
    let (_, kv) = cluster();
    write(&kv, &["a", "b"], "0").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    write(&kv, &["b"], "1").await.unwrap();
    txn.get(vec![Bytes::from("a")]).await.unwrap();
    write(&kv, &["a"], "1").await.unwrap();
    let error = txn.get(vec![Bytes::from("b")]).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
}

/// Writes a row after locking it, so that the leader knows the writer.
async fn write_locked(kv: &Arc<KvClient>, key: &'static str, statement: &str) {
    let info = StatementInfo { statement: statement.into(), ..StatementInfo::default() };
    let txn = Txn::begin(kv.clone(), true).statement(info);
    txn.write(WriteOp::put(key, "x")).unwrap();
    txn.lock_written().await.unwrap();
    kv.clone().commit(txn.intent().unwrap()).await.unwrap();
}

#[tokio::test]
async fn who_cannot_read_at_a_later_time_is_told_what_was_changed_and_by_whom() {
    let (_, kv) = cluster();
    write(&kv, &["a", "b"], "0").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    write_locked(&kv, "b", "UPDATE the one").await;
    txn.get(vec![Bytes::from("a")]).await.unwrap();
    write_locked(&kv, "a", "UPDATE the other").await;
    let error = txn.get(vec![Bytes::from("b")]).await.unwrap_err();
    let detail = error.reveal(|_| true).detail.clone().unwrap();
    for part in ["(k)=(b)", "UPDATE the one", "(k)=(a)", "UPDATE the other"] {
        assert!(detail.contains(part), "{part}: {detail}");
    }
}

#[tokio::test]
async fn who_was_overtaken_before_its_lock_is_told_by_whom_and_how_long_it_waited() {
    let (_, kv) = cluster();
    write(&kv, &["a", "b"], "0").await.unwrap();
    let first = Txn::begin(kv.clone(), true).statement(StatementInfo::default());
    first.get(vec![Bytes::from("a")]).await.unwrap();
    let second = first.statement(StatementInfo::default());
    second.get(vec![Bytes::from("b")]).await.unwrap();
    write_locked(&kv, "a", "UPDATE the one").await;
    write_locked(&kv, "b", "UPDATE the other").await;
    let error = second.lock(vec![Bytes::from("b")], for_update()).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
    let detail = error.reveal(|_| true).detail.clone().unwrap();
    for part in ["(k)=(b)", "UPDATE the other", " ms", "(k)=(a)", "UPDATE the one"] {
        assert!(detail.contains(part), "{part}: {detail}");
    }
}

/// R3: the node's clock was observed before the rows changed.
#[tokio::test]
async fn what_changed_after_a_node_was_heard_of_is_not_uncertain() {
    let (_, kv) = cluster();
    write(&kv, &["a", "b"], "0").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    let began = txn.read_ts();
    txn.get(vec![Bytes::from("a")]).await.unwrap();
    write(&kv, &["a", "b"], "1").await.unwrap();
    let b = txn.get(vec![Bytes::from("b")]).await.unwrap().pop().unwrap();
    assert_eq!(b, Some(Bytes::from("0")));
    assert_eq!(txn.read_ts(), began);
    // A row that changed since it was read cannot be written, which is reported at once.
    let error = txn.write(WriteOp::put("b", "2")).unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
}

/// T3: a read that meets a lock on a node whose clock is off fails with that error instead of
/// retrying forever. (Found by the simulator, seed 17 with a clock ten seconds behind.)
#[tokio::test]
async fn a_lock_met_while_the_clock_is_off_is_not_asked_about_again_and_again() {
    let (_, kv) = cluster();
    let txn = pb::TxnMeta {
        txn_id: TxnId(7).to_bytes(),
        anchor: Bytes::from("a"),
        commit_start: kv.clock().now().0,
        epoch: None,
    };
    let lock = pb::Locked {
        is_part: false,
        is_pushable: false,
        is_reservation: false,
        key: Bytes::from("a"),
        txn: Some(txn),
        min_commit_ts: 1,
    };
    kv.clock().set_standing(Standing::Off { ahead_us: Some(-10_000_000) });
    let error = kv.clear_lock(&lock).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::CANNOT_CONNECT_NOW);
}

/// T3: a commit begun while the clock was off is not resent once the clock is right.
#[tokio::test]
async fn a_commit_that_outlives_its_clock_is_not_sent_again() {
    let (node, kv) = cluster();
    write(&kv, &["a"], "0").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    txn.write(WriteOp::put("a", "1")).unwrap();
    let clock = kv.clock().clone();
    node.set_fault(Some(Box::new(move |body| match body {
        Body::Commit(_) => {
            clock.set_standing(Standing::Off { ahead_us: Some(1_000_000) });
            clock.set_standing(Standing::Agrees);
            FaultKind::LoseRequest
        }
        _ => FaultKind::Pass,
    })));
    let error = kv.clone().commit(txn.intent().unwrap()).await.unwrap_err();
    assert_ne!(error.sqlstate, SqlState::CANNOT_CONNECT_NOW, "{error:?}");
    node.set_fault(None);
    assert_eq!(read(&kv, "a").await, Some(Bytes::from("0")));
    let commits = node.log.lock().iter().filter(|name| **name == "commit").count();
    assert_eq!(commits, 1, "that of the first value");
}

/// R3: an observation applies to the node that made it, whichever address was called.
#[tokio::test]
async fn what_was_heard_of_another_node_narrows_nothing() {
    let (_, kv) = cluster();
    write(&kv, &["a"], "0").await.unwrap();
    let read_ts = kv.clock().now();
    write(&kv, &["a"], "1").await.unwrap();
    let read = |observed_node| {
        let read = pb::ReadRequest {
            read_ts: read_ts.0,
            uncertain_upto: read_ts.bound_after(MAX_CLOCK_OFFSET).0,
            keys: vec![Bytes::from("a")],
            observed: read_ts.0,
            observed_node,
            ..pb::ReadRequest::default()
        };
        let request = Outgoing { key: Bytes::from("a"), body: Body::Read(read) };
        let kv = kv.clone();
        async move { kv.sender().round(vec![request], ATTEMPT_TIMEOUT).await.pop().unwrap() }
    };
    assert!(read(1).await.is_ok(), "the change was later");
    assert!(read(2).await.is_err(), "it may have been before");
}

/// P9 applied to all reads: each of two transactions wrote what the other had read.
#[tokio::test]
async fn of_two_serializable_transactions_that_skew_one_fails() {
    let (node, kv) = cluster();
    for (split, level) in [
        (false, IsolationLevel::Serializable),
        (true, IsolationLevel::Serializable),
        (true, IsolationLevel::RepeatableRead),
    ] {
        if split {
            node.split(b"m");
        }
        write(&kv, &["a", "z"], "0").await.unwrap();
        until(|| node.locks() == 0).await;
        let skewing = || async {
            let txn = Txn::begin_at(kv.clone(), true, level).statement(StatementInfo::default());
            let page = txn.scan(ScanRequest::all(Span::new("a", "zz"))).await.unwrap();
            if let Some(rest) = page.resume {
                txn.scan(ScanRequest::all(rest)).await.unwrap();
            }
            txn
        };
        let (first, second) = (skewing().await, skewing().await);
        first.write(WriteOp::put("a", "1")).unwrap();
        second.write(WriteOp::put("z", "1")).unwrap();
        kv.clone().commit(first.intent().unwrap()).await.unwrap();
        let outcome = kv.clone().commit(second.intent().unwrap()).await;
        match level {
            IsolationLevel::Serializable => {
                assert_eq!(outcome.unwrap_err().sqlstate, SqlState::SERIALIZATION_FAILURE);
            }
            _ => assert_eq!(outcome.unwrap(), Committed::InOneRange),
        }
    }
}

/// At commit, a span that was read must still hold no new row of another transaction.
#[tokio::test]
async fn a_phantom_fails_a_serializable_transaction() {
    let (_, kv) = cluster();
    let txn = Txn::begin_at(kv.clone(), true, IsolationLevel::Serializable)
        .statement(StatementInfo::default());
    txn.scan(ScanRequest::all(Span::new("p", "q"))).await.unwrap();
    write(&kv, &["pp"], "1").await.unwrap();
    txn.write(WriteOp::put("a", "1")).unwrap();
    let error = kv.clone().commit(txn.intent().unwrap()).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
    // A read-only transaction serializes at its snapshot.
    let reader = Txn::begin_at(kv.clone(), true, IsolationLevel::Serializable)
        .statement(StatementInfo::default());
    reader.get(vec![Bytes::from("pp")]).await.unwrap();
    assert!(reader.intent().is_none());
}

#[tokio::test]
async fn statements_of_read_committed_have_snapshots_of_their_own() {
    let (_, kv) = cluster();
    write(&kv, &["a"], "0").await.unwrap();
    for level in [IsolationLevel::ReadCommitted, IsolationLevel::RepeatableRead] {
        let first = Txn::begin_at(kv.clone(), true, level).statement(StatementInfo::default());
        let value =
            |txn: Txn| async move { txn.get(vec![Bytes::from("a")]).await.unwrap().pop().unwrap() };
        let before = value(first.statement(StatementInfo::default())).await;
        write(&kv, &["a"], if before == Some(Bytes::from("0")) { "1" } else { "2" }).await.unwrap();
        let after = value(first.statement(StatementInfo::default())).await;
        assert_eq!(before != after, level == IsolationLevel::ReadCommitted, "{level:?}");
    }
}

#[tokio::test]
async fn a_scan_goes_on_over_pages_ranges_and_own_writes_in_both_directions() {
    let (node, kv) = cluster();
    let keys: Vec<String> = (0..40).map(|n| format!("k{n:02}")).collect();
    let txn = Txn::begin(kv.clone(), true);
    for key in &keys {
        txn.write(WriteOp::put(key.clone(), "v")).unwrap();
    }
    kv.clone().commit(txn.intent().unwrap()).await.unwrap();
    // The route is cached by now, so the error must correct it after the split.
    node.split(b"k20");
    let txn = Txn::begin(kv.clone(), true);
    txn.write(WriteOp::delete("k05")).unwrap();
    txn.write(WriteOp::put("k25x", "own")).unwrap();
    for reverse in [false, true] {
        let mut found = Vec::new();
        let mut span = Some(Span::new("k00", "k99"));
        while let Some(next) = span {
            let request = ScanRequest { reverse, ..ScanRequest::all(next) };
            let page = txn.scan(request).await.unwrap();
            found.extend(
                page.rows.into_iter().map(|(key, _)| String::from_utf8(key.to_vec()).unwrap()),
            );
            span = page.resume;
        }
        let mut expected: Vec<String> = keys.iter().filter(|k| *k != "k05").cloned().collect();
        expected.push(String::from("k25x"));
        expected.sort();
        if reverse {
            expected.reverse();
        }
        assert_eq!(found, expected);
    }
}

#[tokio::test]
async fn a_locked_row_that_changed_fails_the_commit() {
    let (node, kv) = cluster();
    node.split(b"m");
    write(&kv, &["a", "z"], "0").await.unwrap();
    until(|| node.locks() == 0).await;
    let txn = Txn::begin(kv.clone(), true);
    txn.lock(vec![Bytes::from("z")], for_update()).await.unwrap();
    txn.write(WriteOp::put("a", "1")).unwrap();
    let refused = write(&kv, &["z"], "1").await.unwrap_err();
    assert_eq!(refused.sqlstate, SqlState::SERIALIZATION_FAILURE, "{refused}");
    // The lock is lost with its leader; the check at commit still ensures correctness.
    node.lose_row_locks();
    write(&kv, &["z"], "1").await.unwrap();
    let error = kv.clone().commit(txn.intent().unwrap()).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
    assert_eq!(read(&kv, "a").await, Some(Bytes::from("0")));
}

/// P14: under READ COMMITTED a key is tested from when it was first locked, not from the statement
/// that writes it: its lock may have been lost in between.
#[tokio::test]
async fn a_row_whose_lock_was_lost_is_not_written_over() {
    let (node, kv) = cluster();
    write(&kv, &["k"], "0").await.unwrap();
    let txn = Txn::begin_at(kv.clone(), true, IsolationLevel::ReadCommitted);
    let key = || vec![Bytes::from("k")];
    let first = txn.statement(StatementInfo::default());
    first.get(key()).await.unwrap();
    first.lock(key(), for_update()).await.unwrap();
    node.lose_row_locks();
    write(&kv, &["k"], "1").await.unwrap();
    let second = txn.statement(StatementInfo::default());
    second.get(key()).await.unwrap();
    second.lock(key(), RowLock::of_write(LockStrength::NoKeyUpdate)).await.unwrap();
    second.write(WriteOp::put("k", "0+1")).unwrap();
    let error = kv.clone().commit(second.intent().unwrap()).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
    assert_eq!(read(&kv, "k").await, Some(Bytes::from("1")));
}

/// T3: a reply whose clock is too far ahead of ours is rejected, whatever it contains.
#[tokio::test]
async fn a_gateway_whose_clock_lags_beyond_the_limit_answers_nothing() {
    let (physical, nodes) = (TestClock::new(), node_clock(TestClock::new()));
    let (_, kv) = cluster_of(node_clock(physical.clone()), nodes);
    write(&kv, &["a"], "1").await.unwrap();
    assert_eq!(read(&kv, "a").await, Some(Bytes::from("1")));
    let before = Txn::begin(kv.clone(), true);
    physical.shift_wall(-1000);
    let txn = Txn::begin(kv.clone(), true);
    // The first reading detects that the clock was set back, and earlier transactions fail.
    for outlived in [before, txn] {
        let error = outlived.get(vec![Bytes::from("a")]).await.unwrap_err();
        assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
    }
    let txn = Txn::begin(kv.clone(), true);
    let error = txn.get(vec![Bytes::from("a")]).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::CANNOT_CONNECT_NOW);
    assert!(error.message.contains("clocks"), "{error:?}");
    let key = Bytes::from("a");
    let read = pb::ReadRequest { keys: vec![key.clone()], ..Default::default() };
    let request = Outgoing { key, body: Body::Read(read) };
    let route = kv.sender().route(&request.key).await.unwrap();
    let (range_id, epoch) = (route.range.range_id, route.range.epoch);
    let range = Some(pb::RangeRef { range_id, epoch });
    let request = pb::RangeRequest { range, body: Some(request.body) };
    let reply = kv.sender().call(NodeId(1), vec![request], None, ATTEMPT_TIMEOUT).await.unwrap();
    assert!(reply.responses.is_empty() && reply.error.is_some(), "{reply:?}");
    // Back within the limit.
    physical.shift_wall(1000);
    assert_eq!(self::read(&kv, "a").await, Some(Bytes::from("1")));
}

fn clock_waits(kv: &KvClient) -> u64 {
    kv.commits.clock_waits.load(std::sync::atomic::Ordering::Relaxed)
}

/// T4: with agreeing clocks no commit waits. If the commit timestamp is above the gateway's
/// physical clock, the commit is acknowledged only after the clock has passed it, and the wait is
/// counted.
#[tokio::test]
async fn a_commit_waits_for_the_physical_clock_only_when_it_is_behind() {
    let (_, kv) = cluster();
    write(&kv, &["a"], "1").await.unwrap();
    assert_eq!(clock_waits(&kv), 0);
    for split in [false, true] {
        let physical = TestClock::new();
        let nodes = node_clock(physical.ahead(Duration::from_millis(100)));
        let (node, kv) = cluster_of(node_clock(physical.clone()), nodes);
        if split {
            node.split(b"m");
        }
        write(&kv, &["a", "z"], "1").await.unwrap();
        let told = physical.now();
        until(|| node.committed_at(b"z").is_some()).await;
        let committed = node.committed_at(b"z").unwrap();
        assert!(told > committed, "told at {told}, committed at {committed}");
        assert_eq!(clock_waits(&kv), 1);
    }
}

/// T4, for a read timestamp that moved.
#[tokio::test]
async fn a_read_that_moved_above_the_physical_clock_waits_for_it() {
    let physical = TestClock::new();
    let nodes = node_clock(physical.ahead(Duration::from_millis(100)));
    let (_, kv) = cluster_of(node_clock(physical.clone()), nodes);
    write(&kv, &["a"], "1").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    let began = txn.read_ts();
    write(&kv, &["a"], "2").await.unwrap();
    let waits = clock_waits(&kv);
    let value = txn.get(vec![Bytes::from("a")]).await.unwrap().pop().unwrap();
    assert_eq!(value, Some(Bytes::from("2")));
    assert!(txn.read_ts() > began, "the read moved");
    assert!(physical.now() > txn.read_ts(), "it was answered when the clock had passed");
    assert_eq!(clock_waits(&kv), waits + 1);
}

/// Parallel reads of one statement: if one advances the timestamp, another's earlier result must
/// not be kept.
#[tokio::test]
async fn a_read_that_comes_back_after_the_timestamp_moved_is_read_again() {
    let (node, kv) = cluster();
    write(&kv, &["a", "b"], "0").await.unwrap();
    let txn = Arc::new(Txn::begin(kv.clone(), true));
    node.hold_answers(Box::new(
        |body| matches!(body, Body::Read(read) if read.keys.contains(&Bytes::from("a"))),
    ));
    let of_a = tokio::spawn({
        let txn = txn.clone();
        async move { txn.get(vec![Bytes::from("a")]).await }
    });
    until(|| node.log.lock().contains(&"read")).await;
    write(&kv, &["a", "b"], "1").await.unwrap();
    let b = txn.get(vec![Bytes::from("b")]).await.unwrap().pop().unwrap();
    assert_eq!(b, Some(Bytes::from("1")), "it moved past the write");
    node.release();
    let a = of_a.await.unwrap().unwrap().pop().unwrap();
    assert_eq!(a, Some(Bytes::from("1")), "both rows are of one moment");
}

/// The previous test, for a page of a scan.
#[tokio::test]
async fn a_page_that_comes_back_after_the_timestamp_moved_is_read_again() {
    let (node, kv) = cluster();
    write(&kv, &["a", "b"], "0").await.unwrap();
    let txn = Arc::new(Txn::begin(kv.clone(), true));
    node.hold_answers(Box::new(|body| matches!(body, Body::Scan(_))));
    let of_a = tokio::spawn({
        let txn = txn.clone();
        async move { txn.scan(ScanRequest::all(Span::new("a", "aa"))).await }
    });
    until(|| node.log.lock().contains(&"scan")).await;
    write(&kv, &["a", "b"], "1").await.unwrap();
    let b = txn.get(vec![Bytes::from("b")]).await.unwrap().pop().unwrap();
    assert_eq!(b, Some(Bytes::from("1")), "it moved past the write");
    node.release();
    let page = of_a.await.unwrap().unwrap();
    assert_eq!(page.rows, [(Bytes::from("a"), Bytes::from("1"))], "both are of one moment");
}

/// The reverse order: a read that returns while earlier reads are being checked is checked too.
#[tokio::test]
async fn a_read_that_comes_back_while_others_are_checked_is_checked_too() {
    let (node, kv) = cluster();
    write(&kv, &["a", "b", "c"], "0").await.unwrap();
    let txn = Arc::new(Txn::begin(kv.clone(), true));
    // Written before the node's clock is observed, so the write is uncertain.
    write(&kv, &["b"], "1").await.unwrap();
    txn.get(vec![Bytes::from("c")]).await.unwrap();
    // `a` is read before it changes; its answer comes while `c` is being checked.
    node.hold_answers(Box::new(|body| match body {
        Body::Read(read) => read.keys.contains(&Bytes::from("a")),
        Body::Check(_) => true,
        _ => false,
    }));
    let get = |key: &'static str| {
        let txn = txn.clone();
        tokio::spawn(async move { txn.get(vec![Bytes::from(key)]).await })
    };
    let of_a = get("a");
    until(|| node.log.lock().iter().filter(|name| **name == "read").count() == 2).await;
    write(&kv, &["a"], "1").await.unwrap();
    let of_b = get("b");
    until(|| node.log.lock().contains(&"check")).await;
    // The answers for `a` and for the check arrive together. Whichever is handled first, the other
    // must be noticed.
    node.release();
    let (a, b) = (of_a.await.unwrap(), of_b.await.unwrap());
    match (a, b) {
        (Ok(a), Ok(b)) => assert_eq!(a, b, "both rows are of one moment"),
        (a, b) => {
            let error = a.and(b).unwrap_err();
            assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
        }
    }
}

#[tokio::test]
async fn large_rows_are_read_in_several_rounds() {
    let (_node, kv) = cluster();
    let keys = Vec::from_iter((b'a'..=b'f').map(|letter| Bytes::from(vec![b'a', letter])));
    for key in &keys {
        let txn = Txn::begin(kv.clone(), true);
        txn.write(WriteOp::put(key.clone(), vec![key[1]; 4 << 20])).unwrap();
        txn.commit_writes().await.unwrap();
    }
    let txn = Txn::begin(kv.clone(), true);
    let letters = |values: Vec<Option<Bytes>>| {
        Vec::from_iter(values.into_iter().map(|value| value.unwrap()[0]))
    };
    assert_eq!(letters(txn.get_first(keys.clone()).await.unwrap()), b"abcd");
    assert_eq!(letters(txn.get(keys.clone()).await.unwrap()), b"abcdef");

    // 1,200 MiB exceed the working memory, which is free again afterwards.
    let many = vec![keys[0].clone(); 300];
    let error = txn.get(many.clone()).await.map(drop).unwrap_err();
    assert_eq!(error.sqlstate, SqlState::OUT_OF_MEMORY);
    assert_eq!(letters(txn.get(keys.clone()).await.unwrap()), b"abcdef");

    txn.write(WriteOp::put(keys[0].clone(), vec![b'x'; 4 << 20])).unwrap();
    assert_eq!(letters(txn.get_first(many).await.unwrap()), b"xxxx");
}
