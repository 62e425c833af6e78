//! Commit tokens over a cluster of fakes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::ObjectId;
use quorate_catalog::kv::{KvTxn as _, WriteOp};
use quorate_types::error::SqlState;

use super::tests::{cluster, read};
use super::tokens::{Token, TokenStatus, key_of};
use super::{KvClient, Txn};

/// A token in a database, at format 46 unless it `is_shared`.
fn token_in(database: u64, name: &str, is_shared: bool) -> Token {
    Token::new(name, ObjectId(database), is_shared).expect("its length is right")
}

fn named(name: &str) -> Token {
    token_in(0, name, false)
}

async fn pay(kv: &Arc<KvClient>, token: &Token, key: &'static str) -> Result<(), SqlState> {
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
    pay(&kv, &named("p1"), "x").await.expect("the first time");
    assert_eq!(kv.token_status(&named("p1")).await, Ok(TokenStatus::Committed));
    assert_eq!(pay(&kv, &named("p1"), "y").await, Err(SqlState::UNIQUE_VIOLATION));
    assert_eq!(read(&kv, "y").await, None);
    assert_eq!(kv.token_status(&named("p1")).await, Ok(TokenStatus::Committed));
}

/// A client that got "aborted" may retry with another token. The first token is closed forever,
/// even for a transaction that stayed open and lost its lock.
#[tokio::test]
async fn nothing_is_committed_under_a_token_that_was_told_aborted() {
    let (node, kv) = cluster();
    let txn = Txn::begin(kv.clone(), true);
    txn.open_token(&named("p2")).await.expect("it is new");
    assert_eq!(kv.token_status(&named("p2")).await, Ok(TokenStatus::InProgress));
    node.lose_row_locks();
    assert_eq!(kv.token_status(&named("p2")).await, Ok(TokenStatus::Aborted));
    txn.write(WriteOp::put("x", "paid")).expect("there is room");
    txn.write_token(&named("p2")).expect("there is room");
    let error = kv.clone().commit(txn.intent().expect("it writes")).await;
    assert_eq!(error.expect_err("it is closed").sqlstate, SqlState::UNIQUE_VIOLATION);
    assert_eq!(read(&kv, "x").await, None);
}

#[tokio::test]
async fn old_tokens_are_forgotten_and_young_ones_are_not() {
    let (_node, kv) = cluster();
    pay(&kv, &named("p3"), "x").await.expect("the first time");
    assert_eq!(kv.sweep_tokens(Duration::from_secs(3600)).await, Ok(0));
    assert_eq!(kv.sweep_tokens(Duration::ZERO).await, Ok(1));
    assert_eq!(read(&kv, "x").await, Some(Bytes::from("paid")));
}

#[test]
fn a_token_has_a_length() {
    for name in [String::new(), "x".repeat(201)] {
        let refusal = Token::new(&name, ObjectId(0), false).expect_err("refused");
        assert_eq!(refusal.sqlstate, SqlState::INVALID_PARAMETER_VALUE);
    }
}

#[tokio::test]
async fn a_token_belongs_to_its_database() {
    let (_node, kv) = cluster();
    let [here, there, third] = [0, 7, 8].map(|database| token_in(database, "p", false));
    let open = Txn::begin(kv.clone(), true);
    open.open_token(&here).await.expect("it is new");
    assert_eq!(kv.token_status(&third).await, Ok(TokenStatus::Aborted));
    pay(&kv, &there, "x").await.expect("it is new there");
    assert_eq!(kv.token_status(&here).await, Ok(TokenStatus::InProgress));
    open.write_token(&here).expect("there is room");
    kv.clone().commit(open.intent().expect("it writes")).await.expect("nobody has closed it");
}

/// Gateways learn of format 46 at different times, and until then have only the shared row.
#[tokio::test]
async fn a_token_commits_once_across_the_upgrade() {
    let (_node, kv) = cluster();
    for (name, is_first_shared) in [("up", true), ("down", false)] {
        pay(&kv, &token_in(7, name, is_first_shared), "x").await.expect("the first time");
        let again = token_in(7, name, !is_first_shared);
        assert_eq!(pay(&kv, &again, "y").await, Err(SqlState::UNIQUE_VIOLATION));
        assert_eq!(kv.token_status(&again).await, Ok(TokenStatus::Committed));
    }
    let txn = Txn::begin(kv.clone(), true);
    let rows = txn.get(vec![key_of(None, b"up"), key_of(None, b"down")]).await.expect("read");
    let [Some(row), None] = &rows[..] else { panic!("the shared rows are {rows:?}") };
    txn.write(WriteOp::put(key_of(None, b"old"), row.clone())).expect("there is room");
    kv.clone().commit(txn.intent().expect("it writes")).await.expect("committed");
    assert_eq!(kv.token_status(&named("old")).await, Ok(TokenStatus::Committed));
    assert_eq!(pay(&kv, &named("old"), "y").await, Err(SqlState::UNIQUE_VIOLATION));
}
