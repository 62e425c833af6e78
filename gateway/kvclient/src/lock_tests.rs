//! Row locks over a cluster of fakes.

use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn as _, LockStrength, LockWait, RowLock, WriteOp};
use quorate_proto::pb::range_request::Body;
use quorate_proto::{Timestamp, pb};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_types::error::SqlState;

use super::Txn;
use super::large::Limits;
use super::locks::{Locks, ROWS_LOCKED_MAX, Wanted};
use super::sender::Outgoing;
use super::statement_info::StatementInfo;
use super::tests::{cluster, write};
use crate::runtime;
use crate::testing::{FaultKind, TestClock, cluster_of, node_clock};

fn nowait() -> RowLock {
    RowLock::of_query(LockStrength::Update, LockWait::NoWait)
}

#[tokio::test]
async fn nowait_meets_no_lock_of_a_transaction_that_has_ended_here() {
    let (_, kv) = cluster();
    write(&kv, &["a"], "0").await.unwrap();
    for _ in 0..20 {
        let txn = Txn::begin(kv.clone(), true).statement(StatementInfo::default());
        txn.lock(vec![Bytes::from("a")], nowait()).await.unwrap();
        txn.end();
    }
}

/// The leader may be handing the lock over, so the next leader must also receive the release.
#[tokio::test]
async fn a_lock_is_given_up_until_a_leader_has_heard_it() {
    let (node, kv) = cluster();
    write(&kv, &["a"], "0").await.unwrap();
    let txn = Txn::begin(kv.clone(), true).statement(StatementInfo::default());
    txn.lock(vec![Bytes::from("a")], nowait()).await.unwrap();
    let mut lost = 0;
    node.set_fault(Some(Box::new(move |body| match body {
        Body::Unlock(_) if lost < 3 => {
            lost += 1;
            FaultKind::LoseRequest
        }
        _ => FaultKind::Pass,
    })));
    txn.end();
    kv.releases.done().await;
    let next = Txn::begin(kv.clone(), true).statement(StatementInfo::default());
    next.lock(vec![Bytes::from("a")], nowait()).await.unwrap();
}

/// No inquiry would free the lock, because its owner still runs.
#[tokio::test]
async fn a_release_is_repeated_for_as_long_as_its_owner_lives() {
    let time = TestClock::new();
    let (node, kv) = cluster_of(node_clock(time.clone()), node_clock(TestClock::new()));
    let keys = [Bytes::from("a")];
    let wanted = Wanted {
        purpose: Default::default(),
        strength: LockStrength::Update,
        wait: LockWait::NoWait,
        timeout: None,
        read_at: Timestamp::MAX,
        who: pb::LockOwner::default(),
        held_before: false,
    };
    let held = Locks::new(&kv);
    held.lock_advisory(&keys[0], &wanted).await.unwrap();
    node.set_fault(Some(Box::new(move |_| {
        time.advance(ATTEMPT_TIMEOUT);
        FaultKind::LoseRequest
    })));
    held.release_keys(&keys);
    kv.settled().await;
    let (sender, mut repeated) = tokio::sync::mpsc::unbounded_channel();
    node.set_fault(Some(Box::new(move |body| {
        sender.send(matches!(body, Body::Unlock(_))).unwrap();
        FaultKind::Pass
    })));
    assert_eq!(runtime::within(Duration::from_secs(60), repeated.recv()).await, Some(Some(true)));
}

/// A lock that a leader has forgotten is reacquired; an owner that is too late learns of the loss.
#[tokio::test]
async fn a_lock_that_somebody_else_has_got_is_missed() {
    let (_, kv) = cluster();
    write(&kv, &["a"], "0").await.unwrap();
    let (held, other, keys) = (Locks::new(&kv), Locks::new(&kv), [Bytes::from("a")]);
    let wanted = Wanted {
        purpose: Default::default(),
        strength: LockStrength::Update,
        wait: LockWait::NoWait,
        timeout: None,
        read_at: Timestamp::MAX,
        who: pb::LockOwner::default(),
        held_before: false,
    };
    held.lock_advisory(&keys[0], &wanted).await.unwrap();
    let forget = async || {
        let owner_id = held.owner().unwrap().to_bytes();
        let unlock = pb::UnlockRequest {
            owner_id,
            keys: keys.to_vec(),
            sequence: u64::MAX,
            ..Default::default()
        };
        let request = Outgoing { key: keys[0].clone(), body: Body::Unlock(unlock) };
        assert!(kv.sender().round(vec![request], ATTEMPT_TIMEOUT).await[0].is_ok());
    };
    forget().await;
    assert_eq!(held.confirm(&wanted.who).await, None);
    other.lock(&keys, &wanted).await.unwrap_err();
    forget().await;
    other.lock(&keys, &wanted).await.unwrap();
    assert_eq!(held.confirm(&wanted.who).await, Some(keys[0].clone()));
    held.release_keys(&keys);
    assert_eq!(held.confirm(&wanted.who).await, None, "it has nothing to miss");
}

/// Another transaction may have used the lock meanwhile, without a change of the row (rule W7).
#[tokio::test]
async fn a_write_of_a_row_does_not_hide_the_loss_of_its_lock() {
    for for_write in [false, true] {
        commit_without_the_lock(RowLock { for_write, ..nowait() }).await;
    }
}

async fn commit_without_the_lock(how: RowLock) {
    let (_, kv) = cluster();
    write(&kv, &["a"], "0").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    txn.follow_grants(&std::sync::Arc::default());
    let txn = txn.statement(StatementInfo::default());
    let key = Bytes::from("a");
    txn.lock(vec![key.clone()], how).await.unwrap();
    txn.write(WriteOp::put("a", "1")).unwrap();
    let intent = txn.intent().unwrap();
    let unlock = pb::UnlockRequest {
        owner_id: intent.lock_owner.unwrap().to_bytes(),
        keys: vec![key.clone()],
        sequence: u64::MAX,
        ..Default::default()
    };
    let request = Outgoing { key, body: Body::Unlock(unlock) };
    assert!(kv.sender().round(vec![request], ATTEMPT_TIMEOUT).await[0].is_ok());
    let error = kv.clone().commit(intent).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
}

/// Rule W7
#[tokio::test]
async fn a_stronger_mode_does_not_hide_the_loss_of_a_lock() {
    let (_, kv) = cluster();
    let key = quorate_txn::keys::index_prefix(7, 1);
    let txn = Txn::begin(kv.clone(), true);
    txn.follow_grants(&std::sync::Arc::default());
    let txn = txn.statement(StatementInfo::default());
    let share = RowLock::of_query(LockStrength::Share, LockWait::NoWait);
    txn.lock(vec![key.clone()], share).await.unwrap();
    txn.write(WriteOp::put("a", "1")).unwrap();
    let unlock = pb::UnlockRequest {
        owner_id: txn.intent().unwrap().lock_owner.unwrap().to_bytes(),
        keys: vec![key.clone()],
        sequence: u64::MAX,
        ..Default::default()
    };
    let request = Outgoing { key: key.clone(), body: Body::Unlock(unlock) };
    assert!(kv.sender().round(vec![request], ATTEMPT_TIMEOUT).await[0].is_ok());
    txn.lock(vec![key], nowait()).await.unwrap();
    let error = kv.clone().commit(txn.intent().unwrap()).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
}

/// Updates a row, and may lose its lock. With `deletes`, a delete then asks for a stronger mode.
async fn update_among_others(limits: Limits, is_lost: bool, deletes: bool) -> Option<SqlState> {
    let (_, kv) = cluster();
    kv.large.set_limits(limits);
    let key = quorate_txn::keys::index_prefix(7, 1);
    let txn = Txn::begin(kv.clone(), true);
    txn.follow_grants(&std::sync::Arc::default());
    let txn = txn.statement(StatementInfo::default());
    txn.lock(vec![key.clone()], RowLock::of_write(LockStrength::NoKeyUpdate)).await.unwrap();
    txn.write(WriteOp::put(key.clone(), "1")).unwrap();
    for other in ["a", "b", "c", "d", "e", "f", "g"] {
        txn.write(WriteOp::put(other, "1")).unwrap();
    }
    if is_lost {
        let unlock = pb::UnlockRequest {
            owner_id: txn.intent().unwrap().lock_owner.unwrap().to_bytes(),
            keys: vec![key.clone()],
            sequence: u64::MAX,
            ..Default::default()
        };
        let request = Outgoing { key: key.clone(), body: Body::Unlock(unlock) };
        assert!(kv.sender().round(vec![request], ATTEMPT_TIMEOUT).await[0].is_ok());
    }
    if deletes {
        txn.lock(vec![key.clone()], RowLock::of_write(LockStrength::Update)).await.unwrap();
        txn.write(WriteOp::delete(key)).unwrap();
    }
    let intent = txn.intent().unwrap();
    assert_eq!(intent.spilled.is_some(), limits.buffer_bytes < Limits::default().buffer_bytes);
    kv.clone().commit(intent).await.err().map(|error| error.sqlstate)
}

/// Rule W7
#[tokio::test]
async fn no_kind_of_commit_hides_the_loss_of_the_lock_of_a_write() {
    let whole = Limits::default();
    let in_parts = Limits { whole_keys: 2, part_keys: 3, ..whole };
    for limits in [whole, in_parts, Limits { buffer_bytes: 200, ..in_parts }] {
        for (is_lost, deletes) in [(false, false), (false, true), (true, false), (true, true)] {
            let expected = is_lost.then_some(SqlState::SERIALIZATION_FAILURE);
            let error = update_among_others(limits, is_lost, deletes).await;
            assert_eq!(error, expected, "{limits:?}, deletes: {deletes}");
        }
    }
}

/// Locks a row after so many others that its lock is escalated, and may lose all locks.
async fn commit_after_escalation(
    (limits, how): (Limits, RowLock),
    is_lost: bool,
    locks_again: bool,
) -> Option<SqlState> {
    let (_, kv) = cluster();
    kv.large.set_limits(limits);
    let prefix = quorate_txn::keys::index_prefix(7, 1);
    let row = |number: usize| Bytes::from([&prefix[..], &number.to_be_bytes()[..]].concat());
    let txn = Txn::begin(kv.clone(), true);
    txn.follow_grants(&std::sync::Arc::default());
    let txn = txn.statement(StatementInfo::default());
    // These rows are not written, so the commit does not validate their locks.
    let many = (0..ROWS_LOCKED_MAX).map(row).collect();
    txn.lock(many, RowLock::of_write(LockStrength::Update)).await.unwrap();
    let key = row(ROWS_LOCKED_MAX);
    txn.lock(vec![key.clone()], how).await.unwrap();
    if how.for_write {
        txn.write(WriteOp::put(key.clone(), "1")).unwrap();
    }
    for other in ["a", "b", "c", "d", "e", "f", "g"] {
        txn.write(WriteOp::put(other, "1")).unwrap();
    }
    if is_lost {
        let unlock = pb::UnlockRequest {
            owner_id: txn.intent().unwrap().lock_owner.unwrap().to_bytes(),
            keys: vec![key.clone()],
            sequence: u64::MAX,
            all_upto: row(ROWS_LOCKED_MAX + 1),
        };
        let request = Outgoing { key: key.clone(), body: Body::Unlock(unlock) };
        assert!(kv.sender().round(vec![request], ATTEMPT_TIMEOUT).await[0].is_ok());
    }
    if locks_again {
        txn.lock(vec![key], how).await.unwrap();
    }
    kv.clone().commit(txn.intent().unwrap()).await.err().map(|error| error.sqlstate)
}

/// Rule W7. The row gets a stronger mode by joining a span that has begun after the loss.
#[tokio::test]
async fn a_later_span_does_not_hide_the_loss_of_a_single_lock() {
    for is_lost in [false, true] {
        let (node, kv) = cluster();
        let prefix = quorate_txn::keys::index_prefix(7, 1);
        let row = |number: usize| Bytes::from([&prefix[..], &number.to_be_bytes()[..]].concat());
        let txn = Txn::begin(kv.clone(), true);
        txn.follow_grants(&std::sync::Arc::default());
        let txn = txn.statement(StatementInfo::default());
        let of_write = RowLock::of_write(LockStrength::Update);
        let guard = RowLock::of_query(LockStrength::Share, LockWait::NoWait);
        txn.lock(vec![row(0)], guard).await.unwrap();
        txn.lock((1..ROWS_LOCKED_MAX).map(row).collect(), of_write).await.unwrap();
        if is_lost {
            node.lose_row_locks();
        }
        txn.lock(vec![row(ROWS_LOCKED_MAX)], of_write).await.unwrap();
        txn.lock(vec![row(0)], of_write).await.unwrap();
        txn.write(WriteOp::put("a", "1")).unwrap();
        let error = kv.clone().commit(txn.intent().unwrap()).await.err();
        let expected = is_lost.then_some(SqlState::SERIALIZATION_FAILURE);
        assert_eq!(error.map(|error| error.sqlstate), expected);
    }
}

/// Rule W7
#[tokio::test]
async fn a_commit_notices_the_loss_of_an_escalated_lock() {
    let whole = Limits::default();
    let spilled = Limits { whole_keys: 2, part_keys: 3, buffer_bytes: 200, ..whole };
    let of_write = RowLock::of_write(LockStrength::NoKeyUpdate);
    for case in [(whole, nowait()), (whole, of_write), (spilled, of_write)] {
        for (is_lost, locks_again) in [(false, true), (true, false), (true, true)] {
            let expected = is_lost.then_some(SqlState::SERIALIZATION_FAILURE);
            let error = commit_after_escalation(case, is_lost, locks_again).await;
            assert_eq!(error, expected, "{case:?}, again: {locks_again}");
        }
    }
}

/// Rule E10.
#[tokio::test]
async fn the_lock_of_a_forwarded_statement_names_its_session_and_is_answered_for_where_it_runs() {
    let (node, kv) = cluster();
    let (sender, mut owners) = tokio::sync::mpsc::unbounded_channel();
    node.set_fault(Some(Box::new(move |body| {
        if let Body::Lock(request) = body {
            sender.send(request.owner.clone().unwrap()).unwrap();
        }
        FaultKind::Pass
    })));
    let info = StatementInfo { origin: Some(quorate_proto::NodeId(9)), ..Default::default() };
    let txn = Txn::begin(kv.clone(), true).statement(info);
    txn.lock(vec![Bytes::from("a")], nowait()).await.unwrap();
    let owner = owners.try_recv().unwrap();
    assert_eq!((owner.node_id, owner.epoch), (9, node.epochs.newest().to_pb()));
    assert!(!kv.lock_owners.all().iter().any(|owner| owner.needs_keepalives()));
    let inquiry = pb::InquireRequest { epoch: owner.epoch, ids: vec![owner.id] };
    assert_eq!(node.epochs.answer(&inquiry).running, inquiry.ids);
    txn.end();
    assert!(node.epochs.answer(&inquiry).running.is_empty());
}
