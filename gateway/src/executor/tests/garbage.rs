//! The search for storage that no table uses (rule I3).

use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::Txn;
use quorate_kvclient::internal::write_all;
use quorate_kvclient::testing::{FakeNode, TestClock};
use quorate_planner::catalog::catalog_span;
use quorate_planner::kv::{KvTxn as _, WriteOp};
use quorate_planner::names::QualifiedName;
use quorate_proto::Timestamp;
use quorate_services::schema::key_names::CatalogNames;
use quorate_txn::clock::NodeClock;
use quorate_txn::config::{MAX_CLOCK_OFFSET, SAFE_POINT_LAG};
use quorate_txn::keys::{SystemClass, index_prefix, system_key, table_prefix};

use super::{gateway, run, session};

#[tokio::test]
async fn leaked_storage_is_freed_and_nothing_else() {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    let mut client = session(&gateway);
    for text in [
        "CREATE TABLE t (k serial PRIMARY KEY, a int UNIQUE, b int)",
        "CREATE INDEX gone ON t (b)",
        "CREATE INDEX kept ON t (b, a)",
        "INSERT INTO t (a, b) SELECT i, i FROM generate_series(1, 20) i",
    ] {
        run(&mut client, text).await.unwrap();
    }
    let catalog = gateway.catalog().current();
    let (table, gone) = catalog.index(&QualifiedName::public("gone")).unwrap();
    run(&mut client, "DROP INDEX gone").await.unwrap();

    let row = |prefix: Bytes, rest: &str| Bytes::from([&prefix[..], rest.as_bytes()].concat());
    let keys = vec![
        row(table.index_prefix(gone.id), "entry"),
        row(index_prefix(900_000, 1), "row"),
        row(index_prefix(900_000, 2), "entry"),
        row(index_prefix(900_002, 1), "row"),
        // The sequence of a block that has not committed.
        row(table_prefix(900_001), "value"),
    ];
    let puts = keys.iter().map(|key| WriteOp::put(key.clone(), vec![1]));
    write_all(gateway.kv(), puts.collect()).await.unwrap();
    // A large table whose gateway died between the drop and its record.
    let large = (0..2000).map(|n| WriteOp::put(row(index_prefix(900_003, 1), &n.to_string()), ""));
    write_all(gateway.kv(), large.collect()).await.unwrap();
    assert!(gateway.collect_garbage(true).await.unwrap());

    let record = system_key(SystemClass::Garbage, &table_prefix(900_003));
    assert!(Txn::begin(gateway.kv().clone(), true).get(vec![record]).await.unwrap()[0].is_some());
    let left = Txn::begin(gateway.kv().clone(), true).get(keys).await.unwrap();
    assert_eq!(
        Vec::from_iter(left.iter().map(Option::is_some)),
        [false, false, false, false, true]
    );
    run(&mut client, "INSERT INTO t (a, b) VALUES (21, 21)").await.unwrap();
    for rows in ["k > 0", "a = ANY (ARRAY(SELECT a FROM t))", "b = ANY (ARRAY(SELECT b FROM t))"] {
        assert_eq!(run(&mut client, &format!("SELECT k FROM t WHERE {rows}")).await, Ok(21));
    }
}

/// U1: the catalog has lost the definition of a table whose rows have survived.
#[tokio::test]
async fn rows_that_a_recovery_finds_without_a_table_are_kept_and_not_adopted() {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    let key = Bytes::from([&index_prefix(900, 1)[..], b"row"].concat());
    write_all(gateway.kv(), vec![WriteOp::put(key.clone(), vec![1])]).await.unwrap();
    gateway.finish_recovery(&[catalog_span()]).await.unwrap();
    assert!(gateway.collect_garbage(true).await.unwrap());
    assert!(Txn::begin(gateway.kv().clone(), true).get(vec![key]).await.unwrap()[0].is_some());
    run(&mut session(&gateway), "CREATE TABLE t (k int)").await.unwrap();
    assert!(gateway.catalog().current().table(&QualifiedName::public("t")).unwrap().id.0 > 900);
}
