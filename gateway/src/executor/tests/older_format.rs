//! Writes while a node runs an older release, one that cannot commit in parts (rule I1).

use std::sync::atomic::Ordering;

use quorate_proto::PARTS_FORMAT;

use super::*;
use crate::executor::copy::Copying;

const ROWS: usize = 500;
const WIDTH: usize = 110_000;

fn older_cluster() -> Arc<Gateway> {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    node.format.store(PARTS_FORMAT - 1, Ordering::Relaxed);
    gateway(&node, &clock)
}

/// Copies 55 MB into `t`, in a transaction that stays open.
async fn copy(client: &mut Executor) {
    let statement = client.split("COPY t FROM STDIN").unwrap().remove(0);
    let ready = client.prepare(statement, &[]).await.unwrap();
    let begun = client.run(&ready, Vec::new(), Situation::default()).await.unwrap();
    let Outcome::Copy(Copying::In(mut incoming)) = begun else { panic!("no COPY") };
    for id in 1..=ROWS {
        let line = format!("{id}\t{id}\t{}\n", "x".repeat(WIDTH));
        incoming.push(client, line.as_bytes(), id == ROWS).await.unwrap();
    }
    assert_eq!(incoming.finish(client).await, Ok(ROWS));
}

#[tokio::test]
async fn a_large_copy_keeps_the_stored_rows_and_finds_their_duplicates() {
    let gateway = older_cluster();
    let (mut client, mut other) = (session(&gateway), session(&gateway));
    run(&mut client, "CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE, v text)").await.unwrap();
    run(&mut client, "INSERT INTO t VALUES (0, 0, '')").await.unwrap();

    copy(&mut client).await;
    run(&mut other, "INSERT INTO t VALUES (7, -7, '')").await.unwrap();
    let refused = client.finish_implicit().await.unwrap_err();
    assert_eq!(refused.detail.as_deref(), Some("Key (id)=(7) already exists."), "{refused:?}");
    assert_eq!(run(&mut client, "DELETE FROM t WHERE id = 7; SELECT FROM t").await, Ok(1));

    copy(&mut client).await;
    run(&mut other, "INSERT INTO t VALUES (-1, -1, '')").await.unwrap();
    client.finish_implicit().await.unwrap();
    assert_eq!(run(&mut other, "SELECT FROM t").await, Ok(ROWS + 2));
    assert_eq!(run(&mut other, "SELECT id FROM t WHERE n IN (-1, 0, 500)").await, Ok(3));
}

#[tokio::test]
async fn new_storage_takes_any_size_and_other_transactions_keep_their_limit() {
    let mut client = session(&older_cluster());
    let rows = format!("SELECT g, repeat('x', {WIDTH}) v FROM generate_series(1, {ROWS}) g");
    run(&mut client, &format!("CREATE MATERIALIZED VIEW m AS {rows}")).await.unwrap();
    run(&mut client, "REFRESH MATERIALIZED VIEW m").await.unwrap();
    assert_eq!(run(&mut client, "SELECT FROM m").await, Ok(ROWS));
    run(&mut client, "BEGIN; CREATE TABLE t (id int, n int, v text)").await.unwrap();
    copy(&mut client).await;
    assert_eq!(run(&mut client, "DELETE FROM t WHERE id = 1; COMMIT; TABLE t").await, Ok(ROWS - 1));
    let refused = run(&mut client, "UPDATE t SET n = 0").await.unwrap_err();
    assert_eq!(refused.sqlstate, SqlState::PROGRAM_LIMIT_EXCEEDED);
}

#[tokio::test]
async fn values_and_views_that_an_older_node_cannot_read_are_refused() {
    let mut client = session(&older_cluster());
    run(&mut client, "CREATE TABLE t (n numeric, a numeric[])").await.unwrap();
    run(&mut client, "INSERT INTO t VALUES (1e75, '{-1e75}')").await.unwrap();
    for sql in [
        "INSERT INTO t VALUES (1e76)",
        "UPDATE t SET a[2] = n * 10",
        "CREATE TABLE c AS SELECT n * n FROM t",
        "CREATE VIEW v AS SELECT nlevel('a.b')",
    ] {
        let refused = run(&mut client, sql).await.unwrap_err();
        assert_eq!(refused.message, "the cluster does not have format 23 yet", "{sql}");
    }
}
