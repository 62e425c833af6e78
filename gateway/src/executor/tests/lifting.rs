//! The level of the catalog, and what gateways do until it is stored (rule D10).

use std::sync::atomic::Ordering;

use quorate_kvclient::Txn;
use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::catalog::store::codec::put_table;
use quorate_planner::upgrade::LEVEL;
use quorate_services::schema::reading::read_stored;

use super::earlier::{overwrite, table_named};
use super::implicit::cluster;
use super::*;

const TABLE: &str = "CREATE TABLE t (n int); CREATE UNIQUE INDEX halves ON t (gcd(n, 1024))";

async fn stored(gateway: &Gateway) -> CatalogSnapshot {
    read_stored(&Txn::begin(gateway.kv().clone(), true)).await.unwrap()
}

fn is_stale(catalog: &CatalogSnapshot) -> bool {
    table_named(catalog, "t").indexes.iter().any(|index| index.stale)
}

/// Gives a cluster a table whose index was computed before `gcd` was corrected, and no level.
async fn store_old_table(client: &mut Executor) {
    run(client, TABLE).await.unwrap();
    overwrite(&client.gateway, |catalog| {
        let mut table = table_named(catalog, "t");
        table.recorded_formats().for_each(|format| *format = 37);
        put_table(&table).unwrap()
    })
    .await;
}

#[tokio::test]
async fn the_first_change_stores_the_level_if_the_format_has_it() {
    for sql in ["CREATE TABLE t ()", "BEGIN; CREATE TABLE t (); CREATE TABLE u (); COMMIT"] {
        for format in [LEVEL - 1, LEVEL] {
            let (_, node, mut client) = cluster();
            node.format.store(format, Ordering::Relaxed);
            run(&mut client, sql).await.unwrap();
            let level = stored(&client.gateway).await.level();
            assert_eq!(level, (format == LEVEL).then_some(LEVEL), "{sql}");
        }
    }
}

#[tokio::test]
async fn beside_older_nodes_the_catalog_is_lifted_only_in_memory() {
    let (_, node, mut client) = cluster();
    node.format.store(45, Ordering::Relaxed);
    store_old_table(&mut client).await;
    run(&mut client, "CREATE TABLE u (n int); CREATE INDEX ON u ((n + 1))").await.unwrap();
    let error = run(&mut client, "INSERT INTO t VALUES (1)").await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
    // This releases the statement's table lock, for which the rebuild would wait.
    client.fail();
    let rows = stored(&client.gateway).await;
    assert!(rows.level().is_none() && !is_stale(&rows));
    assert!(table_named(&rows, "u").recorded_formats().all(|format| *format == 45));

    node.format.store(LEVEL, Ordering::Relaxed);
    client.gateway.schema.upgrade().await.unwrap();
    let rows = stored(&client.gateway).await;
    assert_eq!(rows.level(), Some(LEVEL));
    assert!(rows.tables().all(|table| !table.has_older_meanings()));
    run(&mut client, "INSERT INTO t VALUES (1)").await.unwrap();
}

#[tokio::test]
async fn after_a_jump_statements_wait_for_the_level() {
    let (clock, node, mut client) = cluster();
    store_old_table(&mut client).await;
    node.origin_format.store(37, Ordering::Relaxed);
    let started = gateway(&node, &clock);
    started.catalog().refresh().await.unwrap();
    let mut ready = Box::pin(started.ready());
    assert!(futures::poll!(ready.as_mut()).is_pending());
    let warnings = started.schema.upgrade().await.unwrap();
    assert!(warnings[0].message.contains("halves is rebuilt"), "{warnings:?}");
    ready.await.unwrap();
    assert_eq!(started.schema.upgrade().await, Ok(Vec::new()));
}

/// Whether the stored table is a lifted one once there is a level.
async fn level_has_its_rows() -> bool {
    let (_, _, mut client) = cluster();
    store_old_table(&mut client).await;
    client.gateway.schema.upgrade().await.unwrap();
    let rows = stored(&client.gateway).await;
    assert_eq!(rows.level(), Some(LEVEL));
    !table_named(&rows, "t").has_older_meanings()
}

#[tokio::test]
async fn a_level_without_its_rows_is_found() {
    assert!(level_has_its_rows().await);
    Bug::LevelWithoutRows.inject();
    assert!(!level_has_its_rows().await);
}

#[tokio::test]
async fn before_the_jump_the_origin_is_an_error_that_names_the_nodes() {
    let (clock, node, _client) = cluster();
    node.format.store(32, Ordering::Relaxed);
    let cluster = gateway(&node, &clock).cluster.clone();
    let error = cluster.origin_format().await.unwrap_err();
    assert!(error.sqlstate.code() == "57P03" && error.message.contains("Node 1 "), "{error:?}");
    node.origin_format.store(32, Ordering::Relaxed);
    node.format.store(LEVEL, Ordering::Relaxed);
    assert_eq!(cluster.origin_format().await.unwrap(), Some(32));
}

#[tokio::test]
async fn a_jump_is_awaited_unless_a_node_is_in_its_way() {
    let (clock, node, _client) = cluster();
    node.format.store(41, Ordering::Relaxed);
    let started = gateway(&node, &clock);
    let error = started.cluster.await_jump().await.unwrap_err();
    assert!(error.message.contains("Node 1 runs an older release"), "{error:?}");
    let mut ready = Box::pin(started.until_ready());
    assert!(futures::poll!(ready.as_mut()).is_pending());

    node.release_format.store(LEVEL, Ordering::Relaxed);
    let mut jumped = Box::pin(started.cluster.await_jump());
    assert!(futures::poll!(jumped.as_mut()).is_pending());
    node.origin_format.store(41, Ordering::Relaxed);
    node.format.store(LEVEL, Ordering::Relaxed);
    jumped.await.unwrap();
    ready.await.unwrap();
}

#[tokio::test]
async fn a_row_that_a_stale_index_refuses_can_be_updated_and_deleted() {
    let (_, _, mut client) = cluster();
    let sql = "CREATE TABLE t (n int, note text); INSERT INTO t VALUES (0), (1); \
        CREATE UNIQUE INDEX shares ON t ((n + 1))";
    run(&mut client, sql).await.unwrap();
    overwrite(&client.gateway, |catalog| {
        let mut table = table_named(catalog, "t");
        table.computed[0].generated = Some(String::from("(100 / n)"));
        table.indexes[1].stale = true;
        put_table(&table).unwrap()
    })
    .await;
    run(&mut client, "UPDATE t SET note = 'seen'").await.unwrap();
    let error = run(&mut client, "UPDATE t SET n = 1 WHERE n = 0").await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
    run(&mut client, "DELETE FROM t WHERE n = 0").await.unwrap();
    client.gateway.schema.upgrade().await.unwrap();
    let error = run(&mut client, "INSERT INTO t VALUES (0)").await.unwrap_err();
    assert_eq!(error.sqlstate.code(), "22012");
    assert_eq!(run(&mut client, "TABLE t").await, Ok(1));
}
