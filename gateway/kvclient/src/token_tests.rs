//! Commit tokens over a cluster of fakes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn as _, WriteOp};
use quorate_types::error::SqlState;

use super::tests::{cluster, read};
use super::tokens::TokenStatus;
use super::{KvClient, Txn};

async fn pay(kv: &Arc<KvClient>, token: &str, key: &'static str) -> Result<(), SqlState> {
    let txn = Txn::begin(kv.clone(), true);
    txn.open_token(token).await.map_err(|e| e.sqlstate)?;
    txn.write(WriteOp::put(key, "paid")).expect("there is room");
    txn.write_token(token).expect("there is room");
    let intent = txn.intent().expect("it writes");
    kv.clone().commit(intent).await.map(drop).map_err(|e| e.sqlstate)
}

#[tokio::test]
async fn a_token_commits_once() {
    let (node, kv) = cluster();
    // The token and the transaction's rows are in different ranges.
    node.split(b"m");
    pay(&kv, "p1", "x").await.expect("the first time");
    assert_eq!(kv.token_status("p1").await, Ok(TokenStatus::Committed));
    assert_eq!(pay(&kv, "p1", "y").await, Err(SqlState::UNIQUE_VIOLATION));
    assert_eq!(read(&kv, "y").await, None);
    assert_eq!(kv.token_status("p1").await, Ok(TokenStatus::Committed));
}

/// A client that got "aborted" may retry with another token. The first token is closed forever,
/// even for a transaction that stayed open and lost its lock.
#[tokio::test]
async fn nothing_is_committed_under_a_token_that_was_told_aborted() {
    let (node, kv) = cluster();
    let txn = Txn::begin(kv.clone(), true);
    txn.open_token("p2").await.expect("it is new");
    assert_eq!(kv.token_status("p2").await, Ok(TokenStatus::InProgress));
    node.lose_row_locks();
    assert_eq!(kv.token_status("p2").await, Ok(TokenStatus::Aborted));
    txn.write(WriteOp::put("x", "paid")).expect("there is room");
    txn.write_token("p2").expect("there is room");
    let error = kv.clone().commit(txn.intent().expect("it writes")).await;
    assert_eq!(error.expect_err("it is closed").sqlstate, SqlState::UNIQUE_VIOLATION);
    assert_eq!(read(&kv, "x").await, None);
}

#[tokio::test]
async fn old_tokens_are_forgotten_and_young_ones_are_not() {
    let (_node, kv) = cluster();
    pay(&kv, "p3", "x").await.expect("the first time");
    assert_eq!(kv.sweep_tokens(Duration::from_secs(3600)).await, Ok(0));
    assert_eq!(kv.sweep_tokens(Duration::ZERO).await, Ok(1));
    assert_eq!(read(&kv, "x").await, Some(Bytes::from("paid")));
}

#[tokio::test]
async fn a_token_has_a_length() {
    let (_node, kv) = cluster();
    let state = |token: String| {
        let kv = kv.clone();
        async move { kv.token_status(&token).await.expect_err("refused").sqlstate }
    };
    assert_eq!(state(String::new()).await, SqlState::INVALID_PARAMETER_VALUE);
    assert_eq!(state("x".repeat(201)).await, SqlState::INVALID_PARAMETER_VALUE);
}
