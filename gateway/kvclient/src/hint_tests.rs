//! Hints of verdicts (rule P10) over a cluster of fakes.

use bytes::Bytes;
use quorate_proto::pb::range_request::Body;
use quorate_txn::config::LEASE;

use super::tests::{cluster, cluster_of, node_clock, read, until, write};
use crate::testing::{FaultKind, TestClock};

/// Lets every request pass except those that replicate a verdict.
fn undecided(body: &Body) -> FaultKind {
    match body {
        Body::Verdict(_) | Body::Resolve(_) => FaultKind::LoseRequest,
        _ => FaultKind::Pass,
    }
}

#[tokio::test]
async fn a_reader_sees_through_a_lock_before_the_verdict_is_replicated() {
    let (node, kv) = cluster();
    node.split(b"m");
    write(&kv, &["a", "z"], "1").await.unwrap();
    until(|| node.locks() == 0).await;
    node.set_fault(Some(Box::new(undecided)));
    write(&kv, &["a", "z"], "2").await.unwrap();
    until(|| node.log.lock().iter().filter(|name| **name == "hint").count() >= 4).await;
    node.log.lock().clear();
    for key in ["a", "z"] {
        assert_eq!(read(&kv, key).await, Some(Bytes::from("2")));
    }
    assert!(!node.log.lock().contains(&"lookup"), "nobody had to ask: {:?}", node.log.lock());
    assert_eq!(node.locks(), 2, "what is replicated is as it was");
}

/// A recovery may have begun, and then a lock that was answered may be a late copy.
#[tokio::test]
async fn no_hint_is_sent_while_the_epoch_has_lapsed() {
    let (node, kv) = cluster();
    node.split(b"m");
    write(&kv, &["a", "z"], "1").await.unwrap();
    kv.settled().await;
    node.log.lock().clear();
    let epochs = node.epochs.clone();
    node.set_fault(Some(Box::new(move |_| {
        epochs.lapse();
        FaultKind::Pass
    })));
    write(&kv, &["a", "z"], "2").await.unwrap();
    until(|| node.locks() == 0).await;
    assert!(!node.log.lock().contains(&"hint"), "{:?}", node.log.lock());
}

/// The epoch is valid, but a recovery may have begun before the second copy of a prepare.
#[tokio::test]
async fn no_hint_is_sent_once_the_commit_is_overdue() {
    let leaders = TestClock::new();
    let (node, kv) = cluster_of(node_clock(leaders.clone()), node_clock(leaders.clone()));
    node.split(b"m");
    let mut is_first = true;
    node.set_fault(Some(Box::new(move |body| {
        if !matches!(body, Body::Prepare(_)) || !std::mem::take(&mut is_first) {
            return FaultKind::Pass;
        }
        leaders.advance(LEASE + LEASE / 10);
        FaultKind::LoseRequest
    })));
    write(&kv, &["a", "z"], "1").await.unwrap();
    kv.settled().await;
    assert!(kv.epochs().current().is_some());
    assert!(!node.log.lock().contains(&"hint"), "{:?}", node.log.lock());
}

/// A write on top of the lock waits until the anchor has the verdict.
#[tokio::test]
async fn a_writer_waits_for_the_resolve() {
    let (node, kv) = cluster();
    node.split(b"m");
    node.set_fault(Some(Box::new(undecided)));
    write(&kv, &["a", "z"], "1").await.unwrap();
    until(|| node.log.lock().iter().filter(|name| **name == "hint").count() == 2).await;
    node.log.lock().clear();
    let next = tokio::spawn({
        let kv = kv.clone();
        async move { write(&kv, &["z"], "2").await }
    });
    until(|| node.log.lock().contains(&"commit")).await;
    assert_eq!(node.locks(), 2);
    assert_eq!(read(&kv, "z").await, Some(Bytes::from("1")));
    assert!(!next.is_finished());
    node.set_fault(None);
    next.await.unwrap().unwrap();
    assert_eq!(read(&kv, "z").await, Some(Bytes::from("2")));
    until(|| node.locks() == 0).await;
}
