//! Commits: their requests, their outcomes, and recovery after a coordinator dies.

use super::*;

#[tokio::test]
async fn a_commit_in_one_range_is_one_request_and_leaves_no_lock() {
    let (node, kv) = cluster();
    write(&kv, &["a", "b"], "1").await.unwrap();
    assert_eq!(*node.log.lock(), ["commit"]);
    assert_eq!(node.locks(), 0);
    assert_eq!(read(&kv, "b").await, Some(Bytes::from("1")));
}

#[tokio::test]
async fn a_commit_in_two_ranges_answers_after_the_prepares_and_resolves_behind() {
    let (node, kv) = cluster();
    node.split(b"m");
    write(&kv, &["a", "z"], "1").await.unwrap();
    let told_after: Vec<_> = node.log.lock().clone();
    assert_eq!(told_after.iter().filter(|name| **name == "prepare").count(), 2);
    until(|| node.locks() == 0).await;
    until(|| node.log.lock().contains(&"drop_record")).await;
    assert_eq!(read(&kv, "a").await, Some(Bytes::from("1")));
    assert_eq!(read(&kv, "z").await, Some(Bytes::from("1")));
}

#[tokio::test]
async fn no_long_key_is_stored_in_the_locks_of_the_others() {
    let (node, kv) = cluster();
    node.split(b"m");
    node.set_fault(Some(Box::new(|body| {
        if let Body::Prepare(prepare) = body {
            assert_eq!(prepare.txn.as_ref().unwrap().anchor, "z");
        }
        FaultKind::Pass
    })));
    let txn = Txn::begin(kv.clone(), true);
    txn.write(WriteOp::put(vec![b'a'; 1000], "1")).unwrap();
    txn.write(WriteOp::put("z", "1")).unwrap();
    txn.commit_writes().await.unwrap();
    assert!(node.log.lock().contains(&"prepare"));
}

#[tokio::test]
async fn commits_cost_one_consensus_round_and_reads_none() {
    let (node, kv) = cluster();
    let rounds = || kv.commits.consensus_rounds.load(std::sync::atomic::Ordering::Relaxed);
    write(&kv, &["a"], "0").await.unwrap();
    assert_eq!(rounds(), 1);
    read(&kv, "a").await;
    assert_eq!(rounds(), 1);
    node.split(b"m");
    // The first attempt is answered with the newer descriptors and proposes nothing.
    read(&kv, "z").await;
    write(&kv, &["b", "z"], "1").await.unwrap();
    assert_eq!(rounds(), 2);
    let txn = Txn::begin(kv.clone(), true);
    txn.lock(vec![Bytes::from("y")], for_update()).await.unwrap();
    txn.write(WriteOp::put("c", "1")).unwrap();
    kv.clone().commit(txn.intent().unwrap()).await.unwrap();
    // With a read left to check (rule P9), the verdict is replicated before the answer.
    assert_eq!(rounds(), 4);
}

#[tokio::test]
async fn a_lost_answer_is_asked_for_again_and_the_write_happens_once() {
    let (node, kv) = cluster();
    let mut lost = 0;
    node.set_fault(Some(Box::new(move |body| {
        if matches!(body, Body::Commit(_)) && lost < 3 {
            lost += 1;
            return FaultKind::LoseAnswer;
        }
        FaultKind::Pass
    })));
    let txn = Txn::begin(kv.clone(), true);
    txn.write(WriteOp::insert("a", "1")).unwrap();
    // A retry that met its own row would fail with 23505.
    kv.clone().commit(txn.intent().unwrap()).await.unwrap();
}

#[tokio::test]
async fn a_commit_nobody_answers_is_unknown_and_never_a_failure() {
    let (node, kv) = cluster();
    node.set_fault(Some(Box::new(|body| match body {
        Body::Read(_) => FaultKind::Pass,
        _ => FaultKind::LoseAnswer,
    })));
    let error = write(&kv, &["a"], "1").await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::STATEMENT_COMPLETION_UNKNOWN);
    node.set_fault(None);
    assert_eq!(read(&kv, "a").await, Some(Bytes::from("1")));
}

#[tokio::test]
async fn a_write_over_a_newer_version_is_40001_with_table_and_key() {
    let (_, kv) = cluster();
    write(&kv, &["a"], "0").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    txn.get(vec![Bytes::from("a")]).await.unwrap();
    txn.write(WriteOp::put("a", "mine")).unwrap();
    write(&kv, &["a"], "theirs").await.unwrap();
    let error = kv.clone().commit(txn.intent().unwrap()).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
    assert_eq!(error.table.as_deref(), Some("t"));
    assert!(!error.detail.as_ref().unwrap().contains("(k)=(a)"), "{error:?}");
    let error = error.reveal(|_| true);
    assert!(error.detail.as_ref().unwrap().contains("(k)=(a)"), "{error:?}");
    assert_eq!(read(&kv, "a").await, Some(Bytes::from("theirs")));
}

#[tokio::test]
async fn an_insert_over_a_row_is_23505() {
    let (_, kv) = cluster();
    write(&kv, &["a"], "0").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    txn.write(WriteOp::insert("a", "1")).unwrap();
    let error = kv.clone().commit(txn.intent().unwrap()).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::UNIQUE_VIOLATION);
    assert_eq!(error.detail.as_deref(), Some("Key (k)=(a) already exists."));
}

/// The order in which the two ranges are asked must not decide between 40001 and 23505.
#[tokio::test]
async fn a_row_inserted_since_its_absence_was_read_is_40001() {
    let (node, kv) = cluster();
    node.split(b"m");
    write(&kv, &["counter"], "1").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    // Takes the next number, sees that no row has it, and inserts one.
    txn.get(vec![Bytes::from("counter"), Bytes::from("row1")]).await.unwrap();
    txn.write(WriteOp::put("counter", "2")).unwrap();
    txn.write(WriteOp::insert("row1", "mine")).unwrap();
    write(&kv, &["row1"], "theirs").await.unwrap();
    let error = kv.clone().commit(txn.intent().unwrap()).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
    let error = error.reveal(|_| true);
    assert!(error.detail.as_ref().unwrap().contains("(k)=(row1)"), "{error:?}");
}

#[tokio::test]
async fn a_reader_finishes_the_commit_of_a_dead_coordinator() {
    let (node, kv) = cluster();
    node.split(b"m");
    // The transaction is prepared everywhere and acknowledged, and then its coordinator dies.
    node.set_fault(Some(Box::new(|body| match body {
        Body::Verdict(_) | Body::Resolve(_) | Body::Heartbeat(_) | Body::Hint(_) => {
            FaultKind::LoseRequest
        }
        _ => FaultKind::Pass,
    })));
    write(&kv, &["a", "z"], "1").await.unwrap();
    assert_eq!(node.locks(), 2);
    node.set_fault(None);
    assert_eq!(read(&kv, "z").await, Some(Bytes::from("1")));
    assert_eq!(read(&kv, "a").await, Some(Bytes::from("1")));
    until(|| node.locks() == 0).await;
}

#[tokio::test]
async fn a_half_prepared_transaction_of_a_dead_coordinator_is_aborted() {
    let (node, kv) = cluster();
    node.split(b"m");
    let mut prepares = 0;
    node.set_fault(Some(Box::new(move |body| {
        prepares += usize::from(matches!(body, Body::Prepare(_)));
        match body {
            Body::Prepare(p) if p.record == 0 => FaultKind::LoseRequest,
            Body::Prepare(_) if prepares <= 2 => FaultKind::Pass,
            Body::Read(_) => FaultKind::Pass,
            _ => FaultKind::LoseRequest,
        }
    })));
    let error = write(&kv, &["a", "z"], "1").await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::STATEMENT_COMPLETION_UNKNOWN);
    node.set_fault(None);
    assert_eq!(read(&kv, "a").await, None);
    assert_eq!(read(&kv, "z").await, None);
    until(|| node.locks() == 0).await;
}

/// Sends a prepare as a coordinator that dies right afterwards.
async fn prepare_by_hand(kv: &Arc<KvClient>, id: u128, keys: &[&'static str]) -> Timestamp {
    let all: Vec<Bytes> = keys.iter().map(|key| Bytes::from(*key)).collect();
    let meta = pb::TxnMeta {
        txn_id: TxnId(id).to_bytes(),
        anchor: all[0].clone(),
        commit_start: kv.clock().now().0,
        epoch: kv.epochs().newest().to_pb(),
    };
    let read_at = kv.clock().now().0;
    let mut greatest = Timestamp::ZERO;
    for key in &all {
        let write = pb::Write {
            key: key.clone(),
            value: Bytes::from("left"),
            read_at,
            ..Default::default()
        };
        let at_anchor = *key == all[0];
        let body = Body::Prepare(pb::PrepareRequest {
            is_part: false,
            is_pushable: false,
            reserved_bytes: 0,
            txn: Some(meta.clone()),
            writes: vec![write],
            record: i32::from(at_anchor),
            keys: if at_anchor { all.clone() } else { Vec::new() },
            lock_owner: Bytes::new(),
            who: None,
            admit_until: 0,
        });
        let request = Outgoing { key: key.clone(), body };
        match kv.sender().settle(request, ATTEMPT_TIMEOUT).await.unwrap() {
            pb::range_response::Body::Prepare(pb::PrepareResponse {
                outcome: Some(pb::prepare_response::Outcome::MinCommitTs(ts)),
            }) => greatest = greatest.max(Timestamp(ts)),
            other => panic!("{other:?}"),
        }
    }
    greatest
}

/// P10: prepares for ranges led by one node travel in one call.
#[tokio::test]
async fn prepares_for_one_node_share_a_call() {
    let (node, kv) = cluster();
    node.split(b"m");
    read(&kv, "a").await;
    read(&kv, "z").await;
    node.calls.lock().clear();
    write(&kv, &["a", "z"], "1").await.unwrap();
    assert_eq!(node.calls.lock()[0], 2);
}

/// P3, P4, P11: a sweep finishes the transactions of a dead coordinator, and not those of a live
/// one.
#[tokio::test]
async fn what_a_dead_coordinator_left_is_finished_by_a_sweep() {
    let (node, kv) = cluster();
    node.split(b"m");
    let coordinator = node.epochs.register(7);
    prepare_by_hand(&kv, 7, &["a", "z"]).await;
    assert_eq!(node.leftovers().len(), 3, "a record and two locks");
    kv.clean_up(node.leftovers()).await;
    assert_eq!(node.locks(), 2, "it may be alive");
    let asked = node.log.lock().iter().filter(|name| **name == "lookup").count();
    assert_eq!(asked, 1, "for all of its locks");
    drop(coordinator);
    kv.clean_up(node.leftovers()).await;
    assert_eq!((node.locks(), node.leftovers()), (0, Vec::new()));
    assert_eq!(read(&kv, "z").await, Some(Bytes::from("left")));
    // A decided transaction that was never resolved.
    let ts = prepare_by_hand(&kv, 8, &["b", "y"]).await;
    let meta = node.leftovers().into_iter().find_map(|left| match left {
        AbandonedTxn::Undecided { txn, .. } => Some(txn.to_pb()),
        AbandonedTxn::Unresolved { .. } => None,
    });
    let verdict = Some(pb::Verdict { committed_ts: ts.0 });
    let body = Body::Verdict(pb::VerdictRequest { txn: meta, verdict, resolve: Vec::new() });
    let request = Outgoing { key: Bytes::from("b"), body };
    kv.sender().settle(request, ATTEMPT_TIMEOUT).await.unwrap();
    let records = node.leftovers().into_iter();
    let records: Vec<_> =
        records.filter(|left| matches!(left, AbandonedTxn::Unresolved { .. })).collect();
    assert_eq!(records.len(), 1);
    kv.clean_up(records).await;
    assert_eq!((node.locks(), node.leftovers()), (0, Vec::new()));
    assert_eq!(read(&kv, "y").await, Some(Bytes::from("left")));
}

/// P11: however long a coordinator is silent, only the end of its epoch lets a sweep decide.
#[tokio::test]
async fn a_coordinator_lives_without_heartbeats_until_its_epoch_ends() {
    let physical = TestClock::new();
    let clock = node_clock(physical.clone());
    let (node, kv) = cluster_of(clock.clone(), clock);
    node.split(b"m");
    read(&kv, "a").await;
    read(&kv, "z").await;
    let is_last = |body: &Body| matches!(body, Body::Prepare(last) if last.writes[0].key == "z");
    node.hold_answers(Box::new(is_last));
    let mut commit = Box::pin(write(&kv, &["a", "z"], "1"));
    tokio::select! {
        _ = &mut commit => panic!("its answer is held"),
        () = until(|| node.locks() == 2) => {}
    }
    for _ in 0..2 {
        physical.advance(TXN_TTL);
        kv.clean_up(node.leftovers()).await;
        assert_eq!(node.locks(), 2);
    }
    node.begin_next_epoch();
    kv.clean_up(node.leftovers()).await;
    assert_eq!(node.locks(), 0);
    assert_eq!(read(&kv, "z").await, Some(Bytes::from("1")));
    assert!(!node.log.lock().contains(&"heartbeat"));
}
