//! Transactions that clients prepare (rules P17 to P20), on three nodes.

use quorate_tests::bank;
use quorate_tests::cluster::{Cluster, Demo, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use quorate_tests::shared::Database;
use tokio_postgres::Client;

use crate::groups::{PATIENCE, refusal, text};

const TABLES: [&str; 4] = [
    "CREATE TABLE parent (id int PRIMARY KEY, code int UNIQUE, n int)",
    "CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent)",
    "INSERT INTO parent SELECT g, g, 0 FROM generate_series(1, 6) g",
    "ALTER TABLE parent SPLIT AT VALUES (3)",
];
const WORK: &str = "UPDATE parent SET n = 1 WHERE id = 1; INSERT INTO child VALUES (1, 2);
    DELETE FROM parent WHERE id = 3; SELECT FROM parent WHERE id = 4 FOR UPDATE;
    INSERT INTO parent VALUES (7, 7, 1)";
const STATE: &str = "SELECT sum(id), sum(n), (SELECT count(*) FROM child) FROM parent";
const BEFORE: &str = "21|0|0";
const AFTER: &str = "25|2|1";
/// Statements that have to wait for `WORK`.
const BLOCKED: [&str; 6] = [
    "UPDATE parent SET n = 9 WHERE id = 1",
    "DELETE FROM parent WHERE id = 2",
    "INSERT INTO child VALUES (2, 3)",
    "UPDATE parent SET n = 9 WHERE id = 4",
    "INSERT INTO parent VALUES (7, 8, 0)",
    "INSERT INTO parent VALUES (8, 7, 0)",
];
const MINE: &str = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()";

async fn connect(url: &str) -> Client {
    bank::connect(url).await.expect("it answers")
}

async fn with_tables(url: &str) -> Client {
    let client = connect(url).await;
    for sql in TABLES {
        text(&client, sql).await;
    }
    client
}

async fn prepare(client: &Client, work: &str, name: &str) {
    text(client, &format!("BEGIN; {work}; PREPARE TRANSACTION '{name}'")).await;
}

/// Checks that a statement waits for a prepared transaction until its lock timeout.
async fn assert_waits(client: &Client, sql: &str, name: &str) {
    text(client, "SET lock_timeout = 200").await;
    // On a busy machine, the time may pass before the statement meets the transaction.
    wait_until_async(&format!("{sql} names {name}"), PATIENCE, async || {
        let error = client.batch_execute(sql).await.expect_err(sql);
        let error = error.as_db_error().expect("an error of the server");
        assert_eq!(error.code().code(), "55P03", "{sql}: {error:?}");
        error.detail().is_some_and(|detail| detail.contains(&format!("transaction \"{name}\"")))
    })
    .await;
    text(client, "RESET lock_timeout").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_keeps_its_locks_and_holds_up_no_reader() {
    let database = Database::create().await;
    let first = with_tables(&database.url(0)).await;
    let second = connect(&database.url(1)).await;
    for (decision, state) in [("ROLLBACK", BEFORE), ("COMMIT", AFTER)] {
        prepare(&first, WORK, "locks").await;
        assert_eq!(text(&second, MINE).await, "locks");
        assert_eq!(text(&first, STATE).await, BEFORE);
        for sql in BLOCKED {
            assert_waits(&second, sql, "locks").await;
        }
        let free = "SELECT id FROM parent ORDER BY id FOR UPDATE SKIP LOCKED";
        assert_eq!(text(&second, free).await, "5\n6");
        let harmless =
            "UPDATE parent SET n = 5 WHERE id = 2; INSERT INTO child VALUES (2, 1), (3, 2)";
        prepare(&second, harmless, "locks too").await;
        text(&first, "ROLLBACK PREPARED 'locks too'").await;

        text(&second, &format!("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; {STATE}")).await;
        text(&first, &format!("{decision} PREPARED 'locks'")).await;
        assert_eq!(text(&second, STATE).await, BEFORE);
        text(&second, "COMMIT").await;
        assert_eq!(text(&second, STATE).await, state);
        text(&second, "SELECT FROM parent FOR UPDATE NOWAIT").await;
        assert_eq!(text(&second, MINE).await, "");
    }
    assert_eq!(text(&first, "CHECK TABLE parent").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_passes_many_in_few_rounds() {
    let database = Database::create().await;
    let client = with_tables(&database.url(0)).await;
    for id in 10..70 {
        let insert = format!("INSERT INTO parent VALUES ({id})");
        prepare(&client, &insert, &format!("many {id}")).await;
    }
    let plan = text(&client, "EXPLAIN ANALYZE SELECT sum(n) FROM parent").await;
    let rounds = plan.split("rpc_rounds=").nth(1).expect("the plan has its rounds");
    let rounds = rounds.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
    assert!(rounds.parse::<u32>().expect("a number") < 30, "{plan}");
    assert_eq!(text(&client, STATE).await, BEFORE);
    for id in 10..70 {
        text(&client, &format!("ROLLBACK PREPARED 'many {id}'")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_writers_go_on_after_the_decision() {
    let database = Database::create().await;
    let first = with_tables(&database.url(0)).await;
    let second = connect(&database.url(1)).await;
    for (number, (work, waiter, expected)) in [
        ("INSERT INTO child VALUES (1, 2)", "DELETE FROM parent WHERE id = 2", "23503"),
        ("DELETE FROM parent WHERE id = 3", "INSERT INTO child VALUES (2, 3)", "23503"),
        ("INSERT INTO parent VALUES (7, 7, 1)", "INSERT INTO parent VALUES (8, 7, 0)", "23505"),
    ]
    .into_iter()
    .enumerate()
    {
        let name = format!("waiter {number}");
        prepare(&first, work, &name).await;
        let commit = format!("COMMIT PREPARED '{name}'");
        assert_eq!(tokio::join!(refusal(&second, waiter), text(&first, &commit)).0, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schema_changes_wait_for_it_and_name_it() {
    let database = Database::create().await;
    let first = with_tables(&database.url(0)).await;
    let second = connect(&database.url(1)).await;
    prepare(&first, WORK, "schema").await;
    for sql in [
        "DROP TABLE child",
        "TRUNCATE parent, child",
        "ALTER TABLE parent ADD CHECK (n = 0)",
        "CREATE INDEX ON parent (n)",
        "CREATE INDEX CONCURRENTLY ON parent (n)",
    ] {
        assert_waits(&second, sql, "schema").await;
    }
    assert_eq!(refusal(&second, "BEGIN; LOCK parent IN SHARE MODE NOWAIT").await, "55P03");
    text(&second, "ROLLBACK").await;
    let locks = "SELECT mode FROM pg_locks JOIN pg_prepared_xacts
        ON virtualtransaction = '-1/' || transaction
        WHERE gid = 'schema' AND relation = 'child'::regclass AND pid IS NULL";
    assert!(text(&second, locks).await.contains("RowExclusiveLock"));
    assert!(text(&second, "SHOW LOCKS").await.contains("PREPARE TRANSACTION 'schema'"));

    let build = text(&second, "CREATE INDEX by_n ON parent (n)");
    tokio::join!(build, text(&first, "COMMIT PREPARED 'schema'"));
    assert_eq!(text(&second, "SELECT count(*) FROM parent WHERE n = 1").await, "2");
    assert_eq!(text(&first, "CHECK TABLE parent").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_cannot_be_prepared_is_rolled_back() {
    let database = Database::create().await;
    let client = with_tables(&database.url(0)).await;
    text(&client, "CREATE TEMP TABLE scratch (n int)").await;
    text(&client, "CREATE TABLE late (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)").await;
    text(&client, "CREATE TABLE wide (id text PRIMARY KEY)").await;
    prepare(&client, "SELECT 1", "taken").await;
    let long = "x".repeat(200);
    let many = "INSERT INTO wide SELECT g || repeat('x', 2000) FROM generate_series(1, 4500) g";
    for (work, name, expected) in [
        ("SELECT 1", "taken", "42710"),
        ("SELECT 1", &*long, "22023"),
        ("INSERT INTO late VALUES (1), (1)", "refused", "23505"),
        (many, "refused", "54000"),
        ("CREATE TABLE more (n int)", "refused", "0A000"),
        ("TABLE scratch", "refused", "0A000"),
        ("NOTIFY news", "refused", "0A000"),
        ("LOCK child", "refused", "0A000"),
        ("SELECT pg_advisory_xact_lock(1)", "refused", "0A000"),
        ("DECLARE c CURSOR WITH HOLD FOR SELECT 1", "refused", "0A000"),
        ("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", "refused", "0A000"),
    ] {
        text(&client, &format!("BEGIN; {work}; UPDATE parent SET n = 1")).await;
        assert_eq!(refusal(&client, &format!("PREPARE TRANSACTION '{name}'")).await, expected);
        assert_eq!(text(&client, STATE).await, BEFORE, "{work}");
    }
    assert_eq!(refusal(&client, "BEGIN; SELECT 1 / 0").await, "22012");
    text(&client, "PREPARE TRANSACTION 'refused'").await;
    text(&client, "PREPARE TRANSACTION 'refused'").await;
    assert_eq!(text(&client, MINE).await, "taken");
    assert_eq!(refusal(&client, "COMMIT PREPARED 'refused'").await, "42704");
    assert_eq!(refusal(&client, "BEGIN; COMMIT PREPARED 'taken'").await, "25001");
    text(&client, "ROLLBACK").await;
    text(&client, "COMMIT PREPARED 'taken'").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rights_databases_and_the_limit_are_postgresqls() {
    let _permit = permit::light().await;
    let cluster = Cluster::start(Options::replicated(1, 1).steady()).await;
    let client = connect(&cluster.url(0)).await;
    for sql in ["CREATE ROLE ann", "CREATE ROLE bob", "CREATE DATABASE other"] {
        text(&client, sql).await;
    }
    let other = connect(&cluster.database_url(0, "other")).await;
    text(&other, "SET ROLE ann").await;
    prepare(&other, "SELECT 1", "a").await;
    let listed = "SELECT gid, owner, database, prepared <= now() FROM pg_prepared_xacts";
    assert_eq!(text(&client, listed).await, "a|ann|other|t");
    assert_eq!(refusal(&client, "COMMIT PREPARED 'a'").await, "0A000");
    assert_eq!(refusal(&client, "DROP DATABASE other WITH (FORCE)").await, "55006");
    for (limit, expected) in [(1, "53200"), (0, "55000")] {
        text(&client, &format!("ALTER SYSTEM SET max_prepared_transactions = {limit}")).await;
        assert_eq!(refusal(&client, "BEGIN; PREPARE TRANSACTION 'b'").await, expected);
    }
    text(&other, "SET ROLE bob").await;
    assert_eq!(refusal(&other, "COMMIT PREPARED 'a'").await, "42501");
    text(&other, "SET ROLE ann").await;
    text(&other, "COMMIT PREPARED 'a'").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_commits_after_splits_a_backup_and_the_death_of_all_nodes() {
    let _permit = permit::busy().await;
    let mut cluster = Cluster::three().await;
    let client = with_tables(&cluster.url(0)).await;
    text(&client, "SELECT pg_create_logical_replication_slot('s', 'test_decoding')").await;
    let id = text(&client, "BEGIN; SELECT pg_current_xact_id()").await;
    text(&client, &format!("{WORK}; PREPARE TRANSACTION 'lasting'")).await;
    text(&client, "ALTER TABLE parent SPLIT AT VALUES (2), (4), (7)").await;
    (0..3).for_each(|node| cluster.kill(node));
    cluster.restart_together(&[0, 1, 2]);
    cluster.wait_until_replicated(PATIENCE).await;

    let client = connect(&cluster.url(1)).await;
    let status = format!("SELECT pg_xact_status('{id}')");
    let changes = "SELECT count(*) FROM pg_logical_slot_get_changes('s', NULL, NULL) \
        WHERE data LIKE 'table%'";
    assert_eq!(text(&client, STATE).await, BEFORE);
    assert_eq!(text(&client, &status).await, "in progress");
    assert_eq!(text(&client, changes).await, "0");
    for sql in BLOCKED {
        assert_waits(&client, sql, "lasting").await;
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    text(&client, &format!("BACKUP INTO 'file://{}'", folder.path().display())).await;
    text(&client, "COMMIT PREPARED 'lasting'").await;
    assert_eq!(text(&client, STATE).await, AFTER);
    assert_eq!(text(&client, &status).await, "committed");
    assert_eq!(text(&client, changes).await, "4");
    assert_eq!(text(&client, "CHECK TABLE parent").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_that_a_release_has_stored_keeps_its_locks_and_commits() {
    let _permit = permit::light().await;
    let archive = quorate_tests::root().join("tests/compat/format-41/data.tar.gz");
    let folder = crate::compat::unpacked(&archive);
    let data = folder.path().join("data").display().to_string();
    let demo = Demo::plain(&["--data-dir", &data]).expect("it opens");
    let client = connect(demo.url()).await;
    assert_waits(&client, "DELETE FROM parent WHERE id = 2", "kept").await;
    text(&client, "COMMIT PREPARED 'kept'").await;
    assert_eq!(text(&client, STATE).await, "3|1|1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: make soak runs it"]
async fn it_outlives_its_gateway_and_the_window_of_garbage_collection() {
    let _permit = permit::busy().await;
    let env = vec![("QUORATE_GC_WINDOW_S".to_owned(), "30".to_owned())];
    let cluster = Cluster::start(Options { env, ..Options::replicated(4, 3) }.balancing()).await;
    let client = with_tables(&cluster.url(0)).await;
    prepare(&connect(&cluster.url(1)).await, WORK, "old").await;
    let then = text(&client, "SELECT now()").await;
    text(&client, "DECOMMISSION NODE 2").await;
    let has_left = async || cluster.said(1).contains("node 2 has left the cluster");
    wait_until_async("its gateway is gone", PATIENCE, has_left).await;
    let old = format!("SELECT FROM parent AS OF SYSTEM TIME '{then}'");
    let is_too_old = async || {
        client.batch_execute(&old).await.is_err_and(|error| bank::sqlstate(&error) == "72000")
    };
    wait_until_async("the window has passed", PATIENCE, is_too_old).await;
    assert_eq!(text(&client, STATE).await, BEFORE);
    for sql in BLOCKED {
        assert_waits(&client, sql, "old").await;
    }
    text(&client, "COMMIT PREPARED 'old'").await;
    assert_eq!(text(&client, STATE).await, AFTER);
    assert_eq!(text(&client, "CHECK CLUSTER").await, "");
}
