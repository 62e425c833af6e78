//! Commits that ingest their rows (rule I6) and check their parents early (B5), over fakes.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn as _, ScanRequest, Span, WriteOp};
use quorate_proto::pb::range_request::Body;
use quorate_txn::keys::index_prefix;
use tokio::task::JoinHandle;

use super::tests::count;
use super::*;
use crate::testing::{FakeNode, FaultKind};
use crate::tests::{cluster, until};
use crate::{KvClient, Txn};

const ROWS: u8 = 40;

fn key(number: u8) -> Bytes {
    [&index_prefix(7, 1)[..], &[number]].concat().into()
}

/// Two ranges, and files of ten rows. The second file crosses their bound.
fn small_files() -> (Arc<FakeNode>, Arc<KvClient>) {
    let (node, kv) = cluster();
    node.split(&key(30));
    let file_bytes = 10 * (key(0).len() + "loaded".len());
    let buffer_bytes = 1_000;
    let whole_keys = 2;
    let part_keys = 5;
    kv.large.set_limits(Limits {
        buffer_bytes,
        whole_keys,
        part_keys,
        file_bytes,
        ..Limits::default()
    });
    (node, kv)
}

/// Inserts rows with even keys, five at a time.
fn write_rows(txn: &Txn) {
    for first in (0..ROWS).step_by(5) {
        let mut rows = (first..first + 5).map(|row| WriteOp::insert(key(2 * row), "loaded"));
        txn.write_all(&mut rows).unwrap();
    }
}

fn load(kv: &Arc<KvClient>) -> JoinHandle<SqlResult<()>> {
    let txn = Txn::begin(kv.clone(), true);
    write_rows(&txn);
    let intent = txn.intent().unwrap();
    let kv = kv.clone();
    tokio::spawn(async move { kv.commit(intent).await.map(drop) })
}

async fn insert(kv: &Arc<KvClient>, number: u8) -> SqlResult<()> {
    let txn = Txn::begin(kv.clone(), true);
    txn.write(WriteOp::insert(key(number), "single"))?;
    txn.commit_writes().await
}

async fn rows_seen_by(reader: &Txn) -> usize {
    let mut left = Some(Span::new(key(0), key(u8::MAX)));
    let mut rows = 0;
    while let Some(span) = left {
        let page = reader.scan(ScanRequest::all(span)).await.unwrap();
        (left, rows) = (page.resume, rows + page.rows.len());
    }
    rows
}

async fn rows(kv: &Arc<KvClient>) -> usize {
    rows_seen_by(&Txn::begin_fixed(kv.clone())).await
}

/// Starts a load that stores its first file, and loses the others.
async fn stalled_load(node: &FakeNode, kv: &Arc<KvClient>) -> JoinHandle<SqlResult<()>> {
    let mut files = 0;
    node.set_fault(Some(Box::new(move |body| {
        files += usize::from(matches!(body, Body::Ingest(_)));
        let is_lost = matches!(body, Body::Ingest(_)) && files > 1;
        if is_lost { FaultKind::LoseRequest } else { FaultKind::Pass }
    })));
    let commit = load(kv);
    until(|| node.committed_at(&key(0)).is_some()).await;
    commit
}

#[tokio::test]
async fn new_rows_travel_once_and_commit_at_one_timestamp() {
    let (node, kv) = small_files();
    let before = Txn::begin_fixed(kv.clone());
    load(&kv).await.unwrap().unwrap();
    assert_eq!(["prepare", "ingest"].map(|name| count(&node, name)), [5, 5]);
    assert_eq!((node.locks(), rows(&kv).await, rows_seen_by(&before).await), (0, 40, 0));
    assert_eq!(node.committed_at(&key(0)), node.committed_at(&key(78)));
}

#[tokio::test]
async fn ascending_rows_pass_through_no_tree_and_are_reserved_unread() {
    let (_node, kv) = small_files();
    let txn = Txn::begin(kv.clone(), true);
    write_rows(&txn);
    let crate::intent::Intent { writes, spilled, .. } = txn.intent().unwrap();
    assert_eq!(writes.len(), 5);
    let source = parts::Source { spilled, later: writes.into() };
    let mut parts = parts::Parts::new(source, Vec::new(), (100, kv.large.limits().file_bytes));
    parts.leave_unread(1);
    assert_eq!((parts.skip_unread(), parts.next().unwrap().len()), (None, 5));
    let unread = Vec::from_iter(std::iter::from_fn(|| Some(parts.skip_unread()?.keys)));
    assert_eq!((unread, parts.next().unwrap().len()), (vec![10, 10, 10, 5], 0));
}

#[tokio::test]
async fn a_span_that_has_had_a_row_gets_parts() {
    let (node, kv) = small_files();
    insert(&kv, 3).await.unwrap();
    load(&kv).await.unwrap().unwrap();
    assert_eq!((count(&node, "ingest"), node.locks(), rows(&kv).await), (4, 0, 41));
}

#[tokio::test]
async fn a_duplicate_leaves_no_reservation() {
    let (node, kv) = small_files();
    insert(&kv, 78).await.unwrap();
    assert_eq!(load(&kv).await.unwrap().unwrap_err().sqlstate, SqlState::UNIQUE_VIOLATION);
    assert_eq!((count(&node, "ingest"), node.locks(), rows(&kv).await), (0, 0, 1));
}

#[tokio::test]
async fn lost_answers_change_nothing() {
    let (node, kv) = small_files();
    let mut requests = 0;
    node.set_fault(Some(Box::new(move |_| {
        requests += 1;
        if requests % 3 == 1 { FaultKind::LoseAnswer } else { FaultKind::Pass }
    })));
    load(&kv).await.unwrap().unwrap();
    node.set_fault(None);
    assert_eq!((node.locks(), rows(&kv).await), (0, 40));
}

#[tokio::test]
async fn a_reader_sees_no_uncommitted_file_and_makes_the_load_fall_back() {
    let (node, kv) = small_files();
    let commit = stalled_load(&node, &kv).await;
    let reader = Txn::begin_fixed(kv.clone());
    assert_eq!(rows_seen_by(&reader).await, 0);
    node.set_fault(None);
    commit.await.unwrap().unwrap();
    assert_eq!((node.locks(), rows_seen_by(&reader).await, rows(&kv).await), (0, 0, 40));
    assert_eq!(node.committed_at(&key(0)), node.committed_at(&key(78)));
}

#[tokio::test]
async fn a_reader_of_an_ordinary_part_does_not_wait_for_the_files_either() {
    let (node, kv) = small_files();
    insert(&kv, 77).await.unwrap();
    let commit = stalled_load(&node, &kv).await;
    assert_eq!(Txn::begin_fixed(kv.clone()).get(vec![key(76)]).await.unwrap(), [None]);
    node.set_fault(None);
    commit.await.unwrap().unwrap();
    assert_eq!((node.locks(), rows(&kv).await), (0, 41));
}

#[tokio::test]
async fn a_writer_between_the_keys_of_a_load_commits_and_so_does_the_load() {
    let (node, kv) = small_files();
    let commit = stalled_load(&node, &kv).await;
    insert(&kv, 3).await.unwrap();
    node.set_fault(None);
    commit.await.unwrap().unwrap();
    assert_eq!((node.locks(), rows(&kv).await), (0, 41));
}

#[tokio::test]
async fn an_uncommitted_row_is_no_parent() {
    let (node, kv) = small_files();
    let commit = stalled_load(&node, &kv).await;
    let child = Txn::begin(kv.clone(), true);
    child.keep_present(key(2)).unwrap();
    child.write(WriteOp::insert("child", "of an uncommitted row")).unwrap();
    // The load cannot commit again before the child has its answer.
    node.set_fault(Some(Box::new(|body| match body {
        Body::Ingest(_) | Body::Seal(_) => FaultKind::LoseRequest,
        _ => FaultKind::Pass,
    })));
    assert_eq!(child.commit_writes().await.unwrap_err().sqlstate, SqlState::SERIALIZATION_FAILURE);
    node.set_fault(None);
    commit.await.unwrap().unwrap();
}

/// Starts a commit of children whose parents are [`load`]ed, and which loses some requests.
async fn stalled_children(
    node: &FakeNode,
    kv: &Arc<KvClient>,
    is_lost: fn(&Body) -> bool,
) -> JoinHandle<SqlResult<()>> {
    load(kv).await.unwrap().unwrap();
    let txn = Txn::begin(kv.clone(), true);
    for row in 0..ROWS / 2 {
        txn.write(WriteOp::insert(vec![b'c', row], "child")).unwrap();
        txn.keep_present(key(4 * row)).unwrap();
    }
    let intent = txn.intent().unwrap();
    assert!(intent.parents.is_some() && intent.checks.len() < 3, "the parents have spilled");
    let has_stalled = Arc::new(std::sync::atomic::AtomicBool::new(false));
    node.set_fault(Some(Box::new({
        let has_stalled = has_stalled.clone();
        move |body| {
            has_stalled.fetch_or(is_lost(body), SeqCst);
            if is_lost(body) { FaultKind::LoseRequest } else { FaultKind::Pass }
        }
    })));
    let kv = kv.clone();
    let commit = tokio::spawn(async move { kv.commit(intent).await.map(drop) });
    until(|| has_stalled.load(SeqCst)).await;
    commit
}

#[tokio::test]
async fn a_reader_does_not_wait_while_parents_are_looked_up() {
    let (node, kv) = small_files();
    let commit = stalled_children(&node, &kv, |body| matches!(body, Body::Check(_))).await;
    let child =
        async || Txn::begin_fixed(kv.clone()).get(vec![vec![b'c', 0].into()]).await.unwrap();
    assert_eq!(child().await, [None]);
    node.set_fault(None);
    commit.await.unwrap().unwrap();
    assert_eq!(child().await, [Some(Bytes::from("child"))]);
}

/// Whether children commit if a row is deleted after their parents were looked up.
async fn commits_after_the_delete_of(number: u8) -> bool {
    let (node, kv) = small_files();
    let commit = stalled_children(&node, &kv, |body| matches!(body, Body::Seal(_))).await;
    let deleter = Txn::begin(kv.clone(), true);
    deleter.write(WriteOp::delete(key(number))).unwrap();
    deleter.commit_writes().await.unwrap();
    node.set_fault(None);
    commit.await.unwrap().is_ok()
}

#[tokio::test]
async fn only_the_late_delete_of_a_parent_fails_its_children() {
    assert!(commits_after_the_delete_of(6).await);
    assert!(!commits_after_the_delete_of(8).await);
    quorate_txn::injected_bugs::Bug::LateDeletesOverlooked.inject();
    assert!(commits_after_the_delete_of(8).await);
}
