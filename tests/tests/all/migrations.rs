//! Migrations, locks and sequences of sessions at several nodes, with default settings.

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::Cluster;
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use quorate_tests::shared::Database;
use tokio_postgres::Client;

use crate::groups::{PATIENCE, refusal, text};

async fn sessions(database: &Database) -> (Client, Client) {
    let connect = async |node| bank::connect(&database.url(node)).await.expect("it answers");
    (connect(0).await, connect(1).await)
}

/// W1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_a_unique_key_outside_a_block_waits_for_key_share() {
    let database = Database::alone().await;
    let (one, other) = sessions(&database).await;
    text(&one, "CREATE TABLE p (id int PRIMARY KEY, code int UNIQUE)").await;
    text(&one, "INSERT INTO p VALUES (1, 1)").await;
    text(&other, "BEGIN; TABLE p FOR KEY SHARE").await;
    text(&one, "SET lock_timeout = '300ms'").await;
    assert_eq!(refusal(&one, "UPDATE p SET code = 2 WHERE id = 1").await, "55P03");
}

const MIGRATIONS: [&str; 3] = [
    "LOCK TABLE t; CREATE TABLE next AS TABLE t; DROP TABLE t; ALTER TABLE next RENAME TO t",
    "ALTER TABLE t ADD w int; UPDATE t SET w = v; ALTER TABLE t DROP v; \
     ALTER TABLE t RENAME w TO v",
    "LOCK TABLE t; INSERT INTO archive TABLE t; TRUNCATE t",
];

/// R7
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_routine_sees_the_schema_that_the_previous_holder_left() {
    let database = Database::alone().await;
    let (one, other) = sessions(&database).await;
    let seed = "DO $$ BEGIN PERFORM pg_advisory_xact_lock(1); IF to_regclass('z') IS NULL THEN \
        CREATE TABLE IF NOT EXISTS z (n int); INSERT INTO z VALUES (1); END IF; END $$";
    for begin in ["BEGIN", "BEGIN ISOLATION LEVEL READ COMMITTED"] {
        text(&other, &format!("BEGIN; {seed}")).await;
        let second = format!("{begin}; {seed}; COMMIT");
        tokio::join!(text(&one, &second), text(&other, "SELECT pg_sleep(0.5); COMMIT"));
        assert_eq!(text(&one, "SELECT count(*) FROM z").await, "1", "{begin}");
        text(&one, "DROP TABLE z").await;
    }
}

/// D7 and R7: at the default level the snapshot moves. At a chosen one the block may fail instead.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_keeps_the_rows_that_came_after_its_snapshot() {
    let database = Database::create().await;
    let (migrator, writer) = sessions(&database).await;
    text(&migrator, "CREATE TABLE t (v int); CREATE TABLE archive (v int)").await;
    text(&migrator, "CREATE TABLE version (n int)").await;
    let mut written = 0;
    for begin in ["BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ"] {
        for migration in MIGRATIONS {
            text(&migrator, &format!("{begin}; TABLE version")).await;
            // The write lies beyond the snapshot's uncertainty window.
            text(&writer, "SELECT pg_sleep(0.3); INSERT INTO t VALUES (1)").await;
            written += 1;
            if let Err(error) = migrator.batch_execute(&format!("{migration}; COMMIT")).await {
                assert!(sqlstate(&error) == "40001" && begin != "BEGIN", "{migration}: {error:?}");
                text(&migrator, "ROLLBACK").await;
            }
            let sum = text(&writer, "SELECT sum(v) FROM (TABLE t UNION ALL TABLE archive) a").await;
            assert_eq!(sum, written.to_string(), "{begin}; {migration}");
        }
    }
    text(&migrator, "CREATE TABLE whole (v int) PARTITION BY LIST (v)").await;
    for (table, write) in [
        ("t", "INSERT INTO t VALUES (1)"),
        ("whole", "CREATE TABLE part PARTITION OF whole DEFAULT; INSERT INTO whole VALUES (1)"),
    ] {
        text(&migrator, &format!("BEGIN; INSERT INTO archive TABLE {table}")).await;
        text(&writer, write).await;
        let end = format!("LOCK {table}; TRUNCATE {table}; COMMIT");
        assert_eq!(refusal(&migrator, &end).await, "40001", "{table}");
        text(&migrator, "ROLLBACK").await;
    }
}

/// The trigger must not look for seats before the delete has its lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trigger_outside_a_block_runs_under_the_lock_of_its_row() {
    let database = Database::alone().await;
    let (one, other) = sessions(&database).await;
    let schema = "CREATE TABLE show AS SELECT 1 AS id; CREATE TABLE seat (n int); \
        CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
        IF EXISTS (TABLE seat) THEN RAISE 'in use'; END IF; \
        PERFORM pg_sleep(1); RETURN old; END $$; \
        CREATE TRIGGER guard BEFORE DELETE ON show FOR EACH ROW EXECUTE FUNCTION guard()";
    text(&one, schema).await;
    text(&one, "SET default_transaction_isolation = 'read committed'").await;
    text(&other, "BEGIN; TABLE show FOR SHARE; INSERT INTO seat VALUES (1)").await;
    let commit = text(&other, "SELECT pg_sleep(0.3); COMMIT");
    let (state, _) = tokio::join!(refusal(&one, "DELETE FROM show"), commit);
    assert_eq!(state, "P0001");
}

/// R7
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_holder_of_a_lock_sees_what_the_previous_one_wrote() {
    let database = Database::alone().await;
    let (one, other) = sessions(&database).await;
    text(&one, "CREATE TABLE show AS SELECT 1 AS id; CREATE TABLE seat (n int)").await;
    for lock in ["SELECT pg_advisory_xact_lock(1)", "LOCK TABLE show", "TABLE show FOR UPDATE"] {
        for (begin, seen) in [("BEGIN", "1"), ("BEGIN ISOLATION LEVEL REPEATABLE READ", "0")] {
            text(&one, "DELETE FROM seat").await;
            text(&one, &format!("{begin}; SELECT count(*) FROM generate_series(1, 1)")).await;
            // The write lies beyond the snapshot's uncertainty window.
            text(&other, "SELECT pg_sleep(0.3)").await;
            text(&other, &format!("BEGIN; {lock}; INSERT INTO seat VALUES (1); COMMIT")).await;
            text(&one, lock).await;
            assert_eq!(text(&one, "SELECT count(*) FROM seat").await, seen, "{begin}; {lock}");
            text(&one, "COMMIT").await;
        }
    }
}

/// R7
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_handler_of_a_duplicate_key_finds_its_row() {
    let database = Database::alone().await;
    let (one, other) = sessions(&database).await;
    let schema = "CREATE TABLE hits (k int PRIMARY KEY, n int); \
        CREATE FUNCTION hit() RETURNS void LANGUAGE plpgsql AS $$ BEGIN \
        INSERT INTO hits VALUES (1, 1); \
        EXCEPTION WHEN unique_violation THEN UPDATE hits SET n = n + 1 WHERE k = 1; END $$";
    text(&one, schema).await;
    text(&one, "BEGIN; SELECT count(*) FROM hits WHERE k = 0").await;
    // The write lies beyond the snapshot's uncertainty window.
    text(&other, "SELECT pg_sleep(0.3)").await;
    text(&other, "SELECT hit()").await;
    text(&one, "SELECT hit()").await;
    text(&one, "COMMIT").await;
    assert_eq!(text(&one, "SELECT n FROM hits").await, "2");
}

/// R7
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trigger_sees_what_the_previous_holder_of_its_row_wrote() {
    let database = Database::alone().await;
    let (one, other) = sessions(&database).await;
    let schema = "CREATE TABLE show AS SELECT 1 AS id; CREATE TABLE seat (n int); \
        CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
        IF EXISTS (TABLE seat) THEN RAISE 'in use'; END IF; RETURN old; END $$; \
        CREATE TRIGGER guard BEFORE DELETE ON show FOR EACH ROW EXECUTE FUNCTION guard()";
    text(&one, schema).await;
    text(&one, "BEGIN; TABLE show").await;
    // The write lies beyond the snapshot's uncertainty window.
    text(&other, "SELECT pg_sleep(0.3)").await;
    text(&other, "BEGIN; TABLE show FOR SHARE; INSERT INTO seat VALUES (1); COMMIT").await;
    assert_eq!(refusal(&one, "DELETE FROM show").await, "P0001");
}

/// Q1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_values_of_a_sequence_ascend_across_nodes() {
    let database = Database::create().await;
    let (one, other) = sessions(&database).await;
    text(&one, "CREATE SEQUENCE s; CREATE SEQUENCE cached CACHE 10").await;
    // A change of the range's leader leaves a gap, so only one of some runs must have none.
    let mut has_gaps = true;
    for _ in 0..5 {
        text(&one, "SELECT setval('s', 1, false)").await;
        let mut values = Vec::new();
        for session in [&other, &one].into_iter().cycle().take(70) {
            values.push(text(session, "SELECT nextval('s')").await.parse().expect("a number"));
        }
        assert!(values.is_sorted_by(|earlier: &i64, later| earlier < later), "{values:?}");
        has_gaps &= !values.into_iter().eq(1..=70);
    }
    assert!(!has_gaps, "every run has left a gap");
    for session in [&one, &other] {
        text(session, "SELECT setval('s', 100)").await;
        let many = "SELECT min(n), count(DISTINCT n) FROM (SELECT nextval('s') n \
                    FROM generate_series(1, 5000)) drawn";
        assert_eq!(text(session, many).await, "101|5000");
        assert_eq!(text(session, "SELECT nextval('s')").await, "5101");
    }
    assert_eq!(text(&one, "SELECT last_value FROM s").await, "5101");
    assert_eq!(text(&one, "SELECT nextval('cached')").await, "1");
    assert_eq!(text(&other, "SELECT nextval('cached')").await, "11");
    assert_eq!(text(&one, "SELECT nextval('cached')").await, "2");
    // A dump must not set the sequence back below the other node's values.
    assert_eq!(text(&one, "SELECT last_value FROM cached").await, "20");
}

/// Q1. Another session may have had the row's lock, and a greater value, just before.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_lock_ends_the_values_that_were_fetched_ahead() {
    let database = Database::create().await;
    let (one, other) = sessions(&database).await;
    let made = "CREATE SEQUENCE s; CREATE TABLE counter AS SELECT 0 AS n;
                CREATE TABLE drawn (n int, id bigint)";
    text(&one, made).await;
    let draw =
        "UPDATE counter SET n = n + 1; INSERT INTO drawn SELECT n, nextval('s') FROM counter";
    let after_many = format!(
        "DO $$ BEGIN PERFORM nextval('s') FROM generate_series(1, 17); PERFORM pg_sleep(0.02); \
         {draw}; END $$"
    );
    let repeat = async |session, sql| {
        text(session, "SET default_transaction_isolation = 'read committed'").await;
        for _ in 0..20 {
            text(session, sql).await;
        }
    };
    tokio::join!(repeat(&one, after_many.as_str()), repeat(&other, draw));
    let descents = "SELECT count(*) FROM (SELECT id < lag(id) OVER (ORDER BY n) AS descends \
                    FROM drawn) pairs WHERE descends";
    assert_eq!(text(&one, descents).await, "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_user_in_the_search_path_is_the_current_role() {
    let database = Database::create().await;
    let (client, _) = sessions(&database).await;
    let made = "CREATE ROLE path_owner; CREATE SCHEMA AUTHORIZATION path_owner;
                CREATE TABLE public.t AS SELECT 'public'; GRANT ALL ON t TO path_owner";
    text(&client, made).await;
    text(&client, "SET ROLE path_owner").await;
    text(&client, "CREATE TABLE t AS SELECT 'private'").await;
    assert_eq!(text(&client, "TABLE t").await, "private");
    text(&client, "RESET ROLE").await;
    assert_eq!(text(&client, "TABLE t").await, "public");
}

/// W5, W6 and W7, while the process of a node is suspended.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_pauses_neither_uses_lost_locks_nor_grants_any() {
    let _permit = permit::busy().await;
    let cluster = Cluster::three().await;
    cluster.wait_until_replicated(PATIENCE).await;
    let connect = async |node| bank::connect(&cluster.url(node)).await.expect("it answers");
    let (other, archiver) = (connect(0).await, connect(1).await);
    let (migrator, holder, writer) = (connect(2).await, connect(2).await, connect(2).await);
    for table in ["t", "queue", "archive", "seat"] {
        text(&other, &format!("CREATE TABLE {table} (v int)")).await;
    }
    let begin = "BEGIN ISOLATION LEVEL READ COMMITTED";
    text(&migrator, &format!("{begin}; {}", MIGRATIONS[1])).await;
    // A replay would take the lock again.
    text(&holder, "SET quorate.repeat_transactions = off").await;
    text(
        &holder,
        &format!("{begin}; SELECT pg_advisory_xact_lock(1); INSERT INTO seat VALUES (1)"),
    )
    .await;
    text(&writer, "BEGIN; INSERT INTO queue VALUES (1)").await;
    cluster.freeze(2);
    let archive =
        format!("{begin}; LOCK queue; INSERT INTO archive TABLE queue; TRUNCATE queue; COMMIT");
    let meanwhile = async {
        for sql in ["SELECT pg_advisory_xact_lock(1)", "INSERT INTO t VALUES (1)"] {
            wait_until_async(sql, PATIENCE, async || other.batch_execute(sql).await.is_ok()).await;
        }
        cluster.thaw(2);
        let [migration, booking, row] =
            [&migrator, &holder, &writer].map(|client| client.batch_execute("COMMIT"));
        let (migration, booking, row) = tokio::join!(migration, booking, row);
        assert!(migration.is_err() && booking.is_err(), "{migration:?} {booking:?}");
        row.is_ok()
    };
    let (_, is_written) = tokio::join!(archiver.batch_execute(&archive), meanwhile);
    let rows = text(&other, "SELECT count(*) FROM (TABLE queue UNION ALL TABLE archive) a").await;
    assert_eq!(rows, u8::from(is_written).to_string());
    assert_eq!(text(&other, "SELECT v, (SELECT count(*) FROM seat) FROM t").await, "1|0");
}
