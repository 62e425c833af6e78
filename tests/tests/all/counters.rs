//! The counters of databases and indexes that monitoring tools read.

use quorate_tests::bank;
use quorate_tests::shared::Database;
use tokio_postgres::error::SqlState;

const OF_SHOP: &str =
    "SELECT xact_commit, xact_rollback, tup_inserted, numbackends::int8, deadlocks
    FROM pg_stat_database WHERE datname = 'shop'";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_and_database_see_what_a_session_has_done() {
    let database = Database::create().await;
    let watcher = bank::connect(&database.url(0)).await.unwrap();
    watcher.batch_execute("CREATE DATABASE shop").await.unwrap();
    let url = format!("{}/shop", database.url(1).rsplit_once('/').unwrap().0);
    let worker = bank::connect(&url).await.unwrap();
    worker.batch_execute("CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE)").await.unwrap();
    let counters = async || {
        let row = watcher.query_one(OF_SHOP, &[]).await.unwrap();
        assert_eq!(row.get::<_, Option<i64>>(4), None, "deadlocks are not counted");
        [0, 1, 2, 3].map(|place| row.get::<_, i64>(place))
    };
    let [commits, rollbacks, ..] = counters().await;

    worker.batch_execute("INSERT INTO t VALUES (1, 1), (2, 2)").await.unwrap();
    worker.batch_execute("BEGIN; SELECT 1; ROLLBACK").await.unwrap();
    worker.batch_execute("SELECT 1 / (id - 1) FROM t").await.unwrap_err();
    worker.batch_execute("SELECT id FROM t WHERE n = 2").await.unwrap();
    assert_eq!(counters().await, [commits + 2, rollbacks + 2, 2, 1]);

    let scans = "SELECT idx_scan FROM pg_stat_user_indexes WHERE indexrelname = 't_n_key'";
    assert_eq!(worker.query_one(scans, &[]).await.unwrap().get::<_, i64>(0), 1);

    let size = "SELECT pg_database_size('shop')";
    assert!(watcher.query_one(size, &[]).await.unwrap().get::<_, i64>(0) > 0);
    let closed = "CREATE ROLE guest; REVOKE CONNECT ON DATABASE shop FROM PUBLIC; SET ROLE guest";
    watcher.batch_execute(closed).await.unwrap();
    let refusal = watcher.query_one(size, &[]).await.unwrap_err();
    assert_eq!(refusal.code(), Some(&SqlState::INSUFFICIENT_PRIVILEGE));
}
