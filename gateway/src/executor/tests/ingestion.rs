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

/// Rule I8: the files of a load have different timestamps, and those of an index may come first.
#[tokio::test]
async fn an_older_snapshot_sees_no_part_of_a_load() {
    let (_, gateway) = cluster();
    let (mut loader, mut reader) = (session(&gateway), session(&gateway));
    run(&mut loader, "CREATE TABLE other (k int)").await.unwrap();
    run(&mut loader, "BEGIN; CREATE TABLE t (k int PRIMARY KEY, v int UNIQUE)").await.unwrap();
    let name = quorate_planner::names::QualifiedName::public("t");
    let table = loader.txn.catalog().table(&name).cloned().expect("the block has it");
    let index = table.indexes.last().expect("it has a unique index").id;
    let entry = [&table.index_prefix(index)[..], b"early"].concat();
    quorate_kvclient::internal::write_all(gateway.kv(), vec![WriteOp::put(entry, vec![1])])
        .await
        .unwrap();
    run(&mut reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE other").await.unwrap();
    run(&mut loader, "INSERT INTO t VALUES (1, 1); COMMIT").await.unwrap();
    let refusal = run(&mut reader, "SELECT k FROM t").await.unwrap_err();
    assert_eq!(refusal.sqlstate, SqlState::SERIALIZATION_FAILURE);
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

#[tokio::test]
async fn the_statements_of_a_dump_store_each_row_once() {
    let (node, gateway) = cluster();
    let kv = gateway.kv();
    kv.large.set_limits(Limits { file_bytes: 2 << 10, ..kv.large.limits() });
    let mut client = session(&gateway);
    let tables = "CREATE TABLE parent (k int PRIMARY KEY); CREATE TABLE t (k int, v int)";
    run(&mut client, tables).await.unwrap();
    run(&mut client, "INSERT INTO parent VALUES (0), (1)").await.unwrap();
    let mut requests_of = async |text| {
        node.log.lock().clear();
        run(&mut client, text).await.expect(text);
        let count = |name| node.log.lock().iter().filter(|request| **request == name).count();
        ["ingest", "prepare", "read"].map(count)
    };
    let [files, locks, _] =
        requests_of("INSERT INTO t SELECT -g, g % 2 FROM generate_series(1, 190) g").await;
    assert!(files > 1 && locks <= files + 1, "{files} files, {locks} locks");
    kv.large.set_limits(Limits { file_bytes: 1 << 20, ..kv.large.limits() });
    assert_eq!(requests_of("ALTER TABLE t ADD PRIMARY KEY (k)").await[..2], [1, 0]);
    let [.., reads] = requests_of("ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES parent").await;
    assert!(reads < 40, "{reads} reads for 190 rows");
}

#[tokio::test]
async fn an_index_is_built_from_the_columns_that_it_needs() {
    let (_node, gateway) = cluster();
    let mut client = session(&gateway);
    let fill = "CREATE TABLE t (k numeric PRIMARY KEY, a int, wide text, b text, c int);
        INSERT INTO t SELECT g * 1.0, g % 7, repeat('x', 200), 'b' || g, nullif(g % 3, 0)
        FROM generate_series(1, 200) g";
    for text in [
        fill,
        "ALTER TABLE t ADD later int DEFAULT 5",
        "CREATE INDEX ON t (upper(b), later) WHERE c IS NOT NULL",
        "CREATE UNIQUE INDEX ON t (a, b)",
        "CREATE INDEX ON t (c)",
    ] {
        run(&mut client, text).await.expect(text);
    }
    for (condition, rows) in
        [("upper(b) = 'B199' AND later = 5 AND c IS NOT NULL", 1), ("a = 3", 29), ("c = 2", 67)]
    {
        let query = format!("SELECT 1 FROM t WHERE {condition}");
        assert_eq!(run(&mut client, &query).await, Ok(rows), "{condition}");
    }
    // Entries with other keys would stay behind.
    run(&mut client, "DELETE FROM t").await.unwrap();
    assert_eq!(run(&mut client, "SELECT k FROM t WHERE c = 2").await, Ok(0));
}
