//! Commits in parts over a cluster of fakes.

use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn as _, ScanRequest, Span, WriteOp};
use quorate_proto::pb::range_request::Body;
use tokio::task::JoinHandle;

use super::*;
use crate::testing::{FakeNode, FaultKind};
use crate::tests::{cluster, read, until, write};
use crate::{KvClient, Txn};

const KEYS: [&str; 7] = ["a", "c", "e", "g", "n", "p", "r"];

/// Two ranges, and limits that make a transaction of three keys large.
fn small_limits() -> (Arc<FakeNode>, Arc<KvClient>) {
    let (node, kv) = cluster();
    node.split(b"m");
    kv.large.set_limits(Limits {
        buffer_bytes: 200,
        whole_keys: 2,
        part_keys: 3,
        ..Limits::default()
    });
    (node, kv)
}

pub(super) fn count(node: &FakeNode, request: &str) -> usize {
    node.log.lock().iter().filter(|name| **name == request).count()
}

/// Starts a commit of [`KEYS`] whose requests of one kind are lost, and waits for all its locks.
async fn stalled(
    node: &FakeNode,
    kv: &Arc<KvClient>,
    is_lost: fn(&Body) -> bool,
) -> JoinHandle<SqlResult<()>> {
    let fault =
        move |body: &Body| if is_lost(body) { FaultKind::LoseRequest } else { FaultKind::Pass };
    node.set_fault(Some(Box::new(fault)));
    let kv = kv.clone();
    let commit = tokio::spawn(async move { write(&kv, &KEYS, "new").await });
    // The second part is cut at the bound of the ranges.
    until(|| node.locks() == 4).await;
    commit
}

#[tokio::test]
async fn a_spilled_transaction_commits_with_one_lock_for_each_part() {
    let (node, kv) = small_limits();
    write(&kv, &KEYS, "new").await.unwrap();
    let counts = ["prepare", "seal", "verdict", "resolve"].map(|name| count(&node, name));
    assert_eq!((counts, node.locks()), ([4, 1, 1, 4], 0));
    for key in KEYS {
        assert_eq!(read(&kv, key).await, Some(Bytes::from("new")));
        assert_eq!(node.committed_at(key.as_bytes()), node.committed_at(b"a"));
    }
}

#[tokio::test]
async fn lost_answers_change_nothing() {
    let (node, kv) = small_limits();
    let mut requests = 0;
    node.set_fault(Some(Box::new(move |_| {
        requests += 1;
        if requests % 2 == 1 { FaultKind::LoseAnswer } else { FaultKind::Pass }
    })));
    write(&kv, &KEYS, "new").await.unwrap();
    node.set_fault(None);
    assert_eq!((node.locks(), read(&kv, "p").await), (0, Some(Bytes::from("new"))));
}

#[tokio::test]
async fn a_reader_pushes_an_open_transaction_and_keeps_its_snapshot() {
    let (node, kv) = small_limits();
    write(&kv, &["c"], "old").await.unwrap();
    let commit = stalled(&node, &kv, |body| matches!(body, Body::Seal(_))).await;
    let reader = Txn::begin_fixed(kv.clone());
    let values = async || reader.get(vec!["c".into(), "p".into()]).await.unwrap();
    assert_eq!(values().await, [Some(Bytes::from("old")), None]);
    node.set_fault(None);
    commit.await.unwrap().unwrap();
    assert_eq!(values().await, [Some(Bytes::from("old")), None]);
    assert!(node.committed_at(b"c").unwrap() > reader.read_ts());
}

#[tokio::test]
async fn a_reader_waits_for_a_sealed_transaction() {
    let (node, kv) = small_limits();
    let commit = stalled(&node, &kv, |body| matches!(body, Body::Verdict(_))).await;
    until(|| count(&node, "seal") == 1).await;
    let reader = tokio::spawn({
        let kv = kv.clone();
        async move { read(&kv, "p").await }
    });
    until(|| count(&node, "lookup") > 2).await;
    node.set_fault(None);
    commit.await.unwrap().unwrap();
    assert_eq!(reader.await.unwrap(), Some(Bytes::from("new")));
}

#[tokio::test]
async fn a_part_keeps_writers_from_its_keys_and_from_no_others() {
    let (node, kv) = small_limits();
    let commit = stalled(&node, &kv, |body| matches!(body, Body::Seal(_))).await;
    write(&kv, &["b"], "between").await.unwrap();
    let refused = write(&kv, &["c"], "inside").await.unwrap_err();
    assert_eq!(refused.sqlstate, SqlState::SERIALIZATION_FAILURE);
    node.set_fault(None);
    commit.await.unwrap().unwrap();
    assert_eq!(read(&kv, "b").await, Some(Bytes::from("between")));
    assert_eq!(read(&kv, "c").await, Some(Bytes::from("new")));
}

#[tokio::test]
async fn a_duplicate_in_a_late_part_leaves_nothing() {
    let (node, kv) = small_limits();
    write(&kv, &["p"], "old").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    for key in KEYS {
        txn.write(WriteOp { must_be_absent: true, ..WriteOp::put(key, "new") }).unwrap();
    }
    assert_eq!(txn.commit_writes().await.unwrap_err().sqlstate, SqlState::UNIQUE_VIOLATION);
    assert_eq!((node.locks(), read(&kv, "a").await), (0, None));
}

#[tokio::test]
async fn a_scan_with_a_limit_reads_only_that_much_of_the_buffer() {
    let (_, kv) = small_limits();
    write(&kv, &["b"], "old").await.unwrap();
    let txn = Txn::begin(kv.clone(), true);
    KEYS.iter().for_each(|key| txn.write(WriteOp::put(*key, "new")).unwrap());
    let (mut left, mut pages) = (Some(Span::new("a", "z")), Vec::new());
    while let Some(span) = left {
        let page =
            txn.scan(ScanRequest { rows_max: Some(2), ..ScanRequest::all(span) }).await.unwrap();
        left = page.resume;
        pages.push(page.rows.iter().map(|(key, _)| char::from(key[0])).collect::<String>());
    }
    assert_eq!(pages, ["ab", "ce", "g", "np", "r"]);
}

/// A right that lapses at the seal. Its renewal never ends, like one that meets a sealed part.
struct LapsesAtSeal(Arc<FakeNode>);

impl std::fmt::Debug for LapsesAtSeal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LapsesAtSeal")
    }
}

impl crate::snapshot::ReadRight for LapsesAtSeal {
    fn is_valid(&self) -> bool {
        count(&self.0, "seal") == 0
    }

    fn renew(&self) -> futures::future::BoxFuture<'_, SqlResult<()>> {
        Box::pin(std::future::pending())
    }
}

#[tokio::test]
async fn a_sealed_schema_change_does_not_wait_for_its_own_part() {
    use quorate_txn::keys::{SystemClass, system_key};
    let (node, kv) = small_limits();
    let txn = Txn::begin(kv.clone(), true);
    for key in KEYS.map(Bytes::from).into_iter().chain([system_key(SystemClass::Catalog, b"t")]) {
        txn.write(WriteOp::put(key, "new")).unwrap();
    }
    let mut intent = txn.intent().unwrap();
    intent.right = Some(Arc::new(LapsesAtSeal(node.clone())));
    let commit = crate::runtime::within(std::time::Duration::from_secs(60), kv.commit(intent));
    let error = commit.await.expect("it ends").unwrap_err();
    assert_eq!((error.sqlstate.to_string(), node.locks()), (String::from("40001"), 0));
}
