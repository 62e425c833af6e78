//! Errors and reports about conflicts name the row, the other transaction and the time waited.

use std::time::Duration;

use quorate_tests::bank;
use quorate_tests::cluster::Cluster;
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use quorate_tests::shared::Database;
use tokio_postgres::error::DbError;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage, SimpleQueryRow};

const PATIENCE: Duration = Duration::from_secs(60);

async fn session(urls: &[String], node: usize, name: &str) -> Client {
    let client = bank::connect(&urls[node]).await.expect("it answers");
    client.batch_execute(&format!("SET application_name = '{name}'")).await.expect("it is set");
    client
}

async fn refused(client: &Client, text: &str) -> DbError {
    let error = client.batch_execute(text).await.expect_err(text);
    error.as_db_error().expect("the server's").clone()
}

fn assert_told(error: &DbError, state: &str, parts: &[&str]) {
    assert_eq!(error.code().code(), state, "{error:?}");
    let detail = error.detail().unwrap_or_default();
    for part in parts {
        assert!(detail.contains(part), "{part} is not in: {detail}");
    }
}

async fn three_rows(urls: &[String]) {
    let client = session(urls, 0, "").await;
    let text =
        "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0), (3, 0), (4, 0)";
    client.batch_execute(text).await.expect("made");
}

/// The rows of a report.
async fn shown(client: &Client, report: &str) -> Vec<SimpleQueryRow> {
    let messages = client.simple_query(report).await.expect("shown");
    let rows = messages.into_iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    });
    rows.collect()
}

/// Whether any transaction waits for a row lock.
async fn somebody_waits(client: &Client) -> bool {
    shown(client, "SHOW LOCKS").await.iter().any(|row| row.get("state") == Some("waits"))
}

/// Whether `EXPLAIN ANALYZE` of a statement prints exactly this line.
async fn has_line(client: &Client, text: &str, expected: &str) -> bool {
    let rows = shown(client, &format!("EXPLAIN ANALYZE {text}")).await;
    let lines: Vec<&str> = rows.iter().filter_map(|row| row.get(0)).collect();
    let is_there = lines.contains(&expected);
    if !is_there {
        println!("expected {expected:?} among {lines:?}");
    }
    is_there
}

/// Repeats a statement until it has the expected counts. The cluster moves leaders at any time,
/// and the call that finds a former leader counts as a round too.
async fn wait_for_line(client: &Client, text: &str, expected: &str) {
    wait_until_async(expected, PATIENCE, async || has_line(client, text, expected).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn explain_analyze_tells_the_ranges_and_rounds_of_reads_and_commits() {
    let database = Database::alone().await;
    let urls = database.urls();
    three_rows(&urls).await;
    let client = session(&urls, 0, "").await;
    let read = "Actual: rows=3, ranges=1, rpc_rounds=1, consensus_rounds=0, rows_read=3";
    wait_for_line(&client, "SELECT * FROM t", read).await;
    let insert = "INSERT INTO t VALUES (5, 0), (6, 0)";
    let inserts_once = async || {
        client.batch_execute("DELETE FROM t WHERE id > 4").await.expect("deleted");
        has_line(&client, insert, "Commit: ranges=1, rpc_rounds=1, consensus_rounds=1").await
    };
    wait_until_async("an insert takes one round", PATIENCE, inserts_once).await;

    // The look-ups for all outer rows share one round, whichever ranges they go to.
    let fill = "CREATE TABLE c (t int, n int, PRIMARY KEY (t, n));
        INSERT INTO c SELECT g / 5, g % 5 FROM generate_series(0, 999) g; ANALYZE";
    for text in [fill, "ALTER TABLE c SPLIT AT VALUES (2), (4), (6)", "SELECT count(*) FROM c"] {
        client.batch_execute(text).await.expect(text);
    }
    let latest = "SELECT (SELECT n FROM c WHERE c.t = t.id ORDER BY n DESC LIMIT 1) FROM t";
    let joined = "Actual: rows=5, ranges=6, rpc_rounds=2, consensus_rounds=0, rows_read=10";
    wait_for_line(&client, latest, joined).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_lost_is_told_the_row_and_against_whom() {
    let database = Database::alone().await;
    let urls = database.urls();
    three_rows(&urls).await;
    let (one, other) = (session(&urls, 0, "one").await, session(&urls, 1, "other").await);
    let row = "Key (id)=(1) of table \"t\"";

    // A timeout ends the wait.
    one.batch_execute("BEGIN; UPDATE t SET v = 11 WHERE id = 1").await.expect("locked");
    other.batch_execute("SET statement_timeout = '3s'").await.expect("set");
    let error = refused(&other, "UPDATE t SET v = 12 WHERE id = 1").await;
    assert_told(&error, "57014", &[row, "\"one\" of node 1", "SET v = $1 WHERE", " ms"]);
    one.batch_execute("ROLLBACK").await.expect("over");
    other.batch_execute("RESET statement_timeout").await.expect("set");

    // The winner was a single statement that took no row lock.
    one.batch_execute("SET quorate.repeat_transactions = off").await.expect("set");
    one.batch_execute("BEGIN; SELECT * FROM t").await.expect("read");
    other.batch_execute("UPDATE t SET v = 21 WHERE id = 1").await.expect("written");
    let error = refused(&one, "UPDATE t SET v = 22 WHERE id = 1").await;
    assert_told(&error, "40001", &[row, "\"other\" of node 2", "SET v = $1 WHERE"]);
    one.batch_execute("ROLLBACK").await.expect("over");

    // The error names the statement that wrote the row, not the one that locked it.
    one.batch_execute("BEGIN; SELECT * FROM t").await.expect("read");
    for text in ["BEGIN", "SELECT * FROM t WHERE id = 1 FOR UPDATE", "DELETE FROM t WHERE id = 1"] {
        other.batch_execute(text).await.expect(text);
    }
    other.batch_execute("COMMIT").await.expect("written");
    let error = refused(&one, "UPDATE t SET v = 31 WHERE id = 1").await;
    assert_told(&error, "40001", &[row, "\"other\" of node 2", "DELETE FROM t"]);
    one.batch_execute("ROLLBACK").await.expect("over");

    // A change of the schema.
    one.batch_execute("BEGIN; UPDATE t SET v = 41 WHERE id = 3").await.expect("written");
    let error = refused(&other, "SET LOCAL lock_timeout = 100; TRUNCATE t").await;
    assert_told(&error, "55P03", &["Relation \"t\""]);
    one.batch_execute("ROLLBACK; CREATE TABLE u (a int)").await.expect("made");
    one.batch_execute("BEGIN; SELECT * FROM u").await.expect("read");
    other.batch_execute("TRUNCATE t; INSERT INTO u VALUES (1)").await.expect("changed");
    let error = refused(&one, "SELECT * FROM t").await;
    assert_told(&error, "40001", &["Table \"t\" was changed"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_waits_is_told_for_what_and_others_can_see_it() {
    let _permit = permit::light().await;
    let cluster = Cluster::steady().await;
    let urls = cluster.urls();
    three_rows(&urls).await;
    let (one, other) = (session(&urls, 0, "one").await, session(&urls, 1, "other").await);
    let onlooker = session(&urls, 2, "onlooker").await;
    let row = "Key (id)=(1) of table \"t\"";
    let holder = ["\"one\" of node 1", "SET v = $1 WHERE", " ms"];

    one.batch_execute("BEGIN; UPDATE t SET v = 11 WHERE id = 1").await.expect("locked");
    let nowait = refused(&other, "SELECT * FROM t WHERE id = 1 FOR UPDATE NOWAIT").await;
    assert_told(&nowait, "55P03", &[row, holder[0], holder[1]]);

    let waiting = tokio::spawn(async move {
        other.batch_execute("SET lock_timeout = '2s'").await.expect("set");
        let error = refused(&other, "UPDATE t SET v = 12 WHERE id = 1").await;
        (other, error)
    });
    let mut locks = Vec::new();
    wait_until_async("both are seen", PATIENCE, async || {
        locks = shown(&onlooker, "SHOW LOCKS").await;
        locks.len() == 2
    })
    .await;
    let of = |state: &str| {
        let found = locks.iter().find(|lock| lock.get("state") == Some(state));
        found.unwrap_or_else(|| panic!("nobody {state}"))
    };
    let columns =
        ["table", "key", "mode", "application", "statement", "node"].map(|c| of("held").get(c));
    let text = "UPDATE t SET v = $1 WHERE id = $2";
    let told = ["t", "(id)=(1)", "FOR NO KEY UPDATE", "one", text, "1"].map(Some);
    assert_eq!(columns, told);
    assert_eq!(of("held").get("blocked_by"), Some(""));
    assert_eq!(of("waits").get("application"), Some("other"));
    assert_eq!(of("waits").get("blocked_by"), of("held").get("transaction"));
    let age: u64 = of("held").get("age_ms").unwrap_or_default().parse().expect("a number");
    assert!(age < 60_000, "{age}");

    let (other, error) = waiting.await.expect("it ends");
    assert_told(&error, "55P03", &[row, holder[0], holder[1], holder[2]]);
    let last = shown(&other, "SHOW LAST TRANSACTION").await;
    // The first attempt locked nothing, and lost.
    let events: Vec<&str> = last.iter().filter_map(|event| event.get("event")).collect();
    let text = "UPDATE t SET v = 12 WHERE id = 1";
    assert_eq!([events[0], events[2], events[3]], [text, "run again: the statement", text]);
    assert!(events[1].starts_with("failed: ") && events[4].starts_with("failed: "), "{events:?}");
    let waited: f64 = last[3].get("lock_ms").unwrap_or_default().parse().expect("a number");
    assert!(waited >= 1_900.0, "waited {waited} ms");
    one.batch_execute("COMMIT").await.expect("written");
    let last = shown(&one, "SHOW LAST TRANSACTION").await;
    let commit = last.last().expect("a commit");
    assert_eq!(commit.get("event"), Some("COMMIT (one range)"));
    assert_eq!([commit.get("rpc_rounds"), commit.get("consensus_rounds")], [Some("1"); 2]);
}

/// Rule R10: it asks before the first statement, whichever that is. An ordinary block does not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_only_block_asks_for_the_clocks() {
    let database = Database::alone().await;
    let urls = database.urls();
    three_rows(&urls).await;
    let client = session(&urls, 0, "").await;
    client.batch_execute("PREPARE p (int) AS SELECT * FROM t WHERE id > $1").await.expect("made");
    let clock_wait_ms = async |begin: &str, first: &str| {
        client.batch_execute(&format!("{begin}; {first}; COMMIT")).await.expect("read");
        let last = shown(&client, "SHOW LAST TRANSACTION").await;
        let waits = last.iter().map(|row| row.get("clock_wait_ms").expect("a column"));
        waits.map(|ms| ms.parse::<f64>().expect("a number")).sum::<f64>()
    };
    let deferrable = "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE";
    for first in ["SELECT * FROM t", "EXECUTE p (1 + 1)"] {
        for begin in [deferrable, "BEGIN READ ONLY"] {
            assert!(clock_wait_ms(begin, first).await > 0.0, "{begin}; {first}");
        }
        let has_not_waited = async || clock_wait_ms("BEGIN", first).await <= 0.0;
        wait_until_async("an ordinary block does not wait", PATIENCE, has_not_waited).await;
    }
}

/// The younger transaction receives the error, which lists every wait of the cycle.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_victim_of_a_deadlock_is_told_the_circle() {
    let database = Database::alone().await;
    let urls = database.urls();
    three_rows(&urls).await;
    let (one, other) = (session(&urls, 0, "one").await, session(&urls, 1, "other").await);
    for (client, id) in [(&one, 1), (&other, 3)] {
        client.batch_execute("SET quorate.repeat_transactions = off").await.expect("set");
        let text = format!("BEGIN; UPDATE t SET v = 1 WHERE id = {id}");
        client.batch_execute(&text).await.expect("locked");
    }
    let first = tokio::spawn(async move {
        one.batch_execute("UPDATE t SET v = 2 WHERE id = 3").await.expect("it goes on");
        one.batch_execute("COMMIT").await.expect("written");
    });
    let error = refused(&other, "UPDATE t SET v = 2 WHERE id = 1").await;
    let (this_session, before) = ("\"other\" of node 2", "\"one\" of node 1");
    let rows = ["Key (id)=(1) of table \"t\"", "Key (id)=(3) of table \"t\""];
    assert_told(
        &error,
        "40P01",
        &[this_session, before, rows[0], rows[1], " waits since ", " ms for "],
    );
    other.batch_execute("ROLLBACK").await.expect("over");
    first.await.expect("it ends");
}

/// A disconnected client loses its locks, even while it waits for another lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_is_gone_holds_nothing_while_it_waits() {
    let database = Database::alone().await;
    let urls = database.urls();
    three_rows(&urls).await;
    let (one, other) = (session(&urls, 0, "one").await, session(&urls, 1, "other").await);
    one.batch_execute("BEGIN; UPDATE t SET v = 1 WHERE id = 4").await.expect("locked");
    let (gone, connection) = tokio_postgres::connect(&urls[2], NoTls).await.expect("it answers");
    let connection = tokio::spawn(connection);
    gone.batch_execute("BEGIN; UPDATE t SET v = 2 WHERE id = 3").await.expect("locked");
    let waiting =
        tokio::spawn(async move { gone.batch_execute("UPDATE t SET v = 2 WHERE id = 4").await });
    wait_until_async("it waits", PATIENCE, async || somebody_waits(&other).await).await;
    connection.abort();
    assert!(connection.await.is_err_and(|e| e.is_cancelled()), "its socket is closed");
    // The transaction of `one` is still open.
    other.batch_execute("UPDATE t SET v = 3 WHERE id = 3").await.expect("nobody holds it");
    assert!(waiting.await.expect("it ends").is_err());
    one.batch_execute("COMMIT").await.expect("written");
    let found = other.query("SELECT v FROM t WHERE id > 1 ORDER BY id", &[]).await.expect("read");
    let found: Vec<i32> = found.iter().map(|row| row.get(0)).collect();
    assert_eq!(found, [3, 1]);
}
