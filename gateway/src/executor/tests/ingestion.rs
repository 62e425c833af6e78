//! New storage is filled with sorted files (rules I4 and I5).

use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::Txn;
use quorate_kvclient::large::Limits;
use quorate_kvclient::testing::{FakeNode, TestClock};
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::SqlState;
use quorate_planner::kv::{KvTxn as _, WriteOp};
use quorate_proto::Timestamp;
use quorate_services::schema::key_names::CatalogNames;
use quorate_txn::clock::NodeClock;
use quorate_txn::config::{MAX_CLOCK_OFFSET, SAFE_POINT_LAG};
use quorate_txn::keys::{SystemClass, index_prefix, system_key};

use super::{gateway, run, session};
use crate::Gateway;

fn cluster() -> (Arc<FakeNode>, Arc<Gateway>) {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    let limits = Limits { whole_keys: 40, buffer_bytes: 8 << 10, ..Limits::default() };
    gateway.kv().large.set_limits(limits);
    (node, gateway)
}

#[tokio::test]
async fn each_new_index_gets_its_rows_in_one_file() {
    let (node, gateway) = cluster();
    let mut client = session(&gateway);
    let fill = "CREATE TABLE t (k int PRIMARY KEY, v int); CREATE TABLE log (k int PRIMARY KEY);
        INSERT INTO t SELECT g, g FROM generate_series(1, 200) g";
    run(&mut client, fill).await.unwrap();
    for (text, files, table, rows) in [
        ("CREATE INDEX by_v ON t (v)", 1, "t WHERE v > 100", 100),
        ("ALTER TABLE t ALTER v TYPE text", 2, "t WHERE v = '7'", 1),
        ("BEGIN; ALTER TABLE t ALTER v TYPE int USING k; COMMIT", 2, "t WHERE v > 50", 150),
        ("CREATE TABLE copied AS TABLE t", 1, "copied", 200),
        ("CREATE MATERIALIZED VIEW m AS TABLE t", 1, "m", 200),
        ("REFRESH MATERIALIZED VIEW m", 1, "m", 200),
        (
            "BEGIN ISOLATION LEVEL SERIALIZABLE;
            CREATE TABLE tree (k int PRIMARY KEY, parent int REFERENCES tree);
            INSERT INTO tree SELECT k, 1 FROM t; SAVEPOINT s; DELETE FROM tree WHERE k > 9;
            ROLLBACK TO s; DELETE FROM tree WHERE k > 150; INSERT INTO log SELECT k FROM tree;
            COMMIT",
            1,
            "tree JOIN log USING (k)",
            150,
        ),
        ("BEGIN; TRUNCATE log; INSERT INTO log SELECT -k FROM t; COMMIT", 1, "log", 200),
    ] {
        node.log.lock().clear();
        run(&mut client, text).await.expect(text);
        let ingested = node.log.lock().iter().filter(|request| **request == "ingest").count();
        assert_eq!(ingested, files, "{text}");
        assert_eq!(run(&mut client, &format!("SELECT 1 FROM {table}")).await, Ok(rows), "{text}");
    }
}

#[tokio::test]
async fn the_search_for_leaks_spares_ingested_rows_or_fails_their_commit() {
    let (node, gateway) = cluster();
    run(&mut session(&gateway), "CREATE TABLE t (k int)").await.unwrap();
    let row = Bytes::from([&index_prefix(900_000, 1)[..], b"row"].concat());
    let is_stored = async || {
        Txn::begin(gateway.kv().clone(), true).get(vec![row.clone()]).await.unwrap()[0].is_some()
    };
    let txn = Txn::begin(gateway.kv().clone(), true);
    txn.has_created(ObjectId(900_000));
    txn.write(WriteOp::put(row.clone(), vec![1])).unwrap();
    txn.write(WriteOp::put(system_key(SystemClass::Statistics, b"published"), vec![1])).unwrap();
    txn.ingest_ahead().await.unwrap();
    let refusal = gateway.collect_garbage(true).await.unwrap_err();
    assert_eq!(refusal.sqlstate, SqlState::LOCK_NOT_AVAILABLE);
    assert!(is_stored().await);

    node.lose_row_locks();
    assert!(gateway.collect_garbage(true).await.unwrap());
    assert!(!is_stored().await);
    assert_eq!(txn.commit_writes().await.unwrap_err().sqlstate, SqlState::SERIALIZATION_FAILURE);
}
