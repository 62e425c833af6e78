//! `COPY` through a driver, in both directions and of any size.

use std::pin::pin;

use bytes::Bytes;
use futures::{SinkExt as _, TryStreamExt as _};
use quorate_tests::bank::{self, sqlstate};
use quorate_tests::shared::Database;
use tokio_postgres::SimpleQueryMessage::CommandComplete;
use tokio_postgres::binary_copy::BinaryCopyInWriter;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error};

/// Bytes of one row of the large table.
const WIDE: usize = 60_000;
/// Rows that exceed the size limit of a transaction.
const MANY: i64 = 1_100;

async fn copy(client: &Client, sql: &str, pieces: Vec<String>) -> Result<u64, Error> {
    let mut sink = pin!(client.copy_in::<_, Bytes>(sql).await?);
    for piece in pieces {
        sink.send(Bytes::from(piece)).await?;
    }
    sink.finish().await
}

async fn file(client: &Client, sql: &str) -> String {
    let stream = client.copy_out(sql).await.expect("it is given out");
    let pieces: Vec<Bytes> = stream.try_collect().await.expect("it is whole");
    String::from_utf8(pieces.concat()).expect("it is text")
}

fn place_of(error: &Error) -> &str {
    error.as_db_error().and_then(|error| error.where_()).unwrap_or_default()
}

async fn count(client: &Client, table: &str) -> i64 {
    let row = client.query_one(&format!("SELECT count(*) FROM {table}"), &[]).await;
    row.expect("it is counted").get(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_go_in_and_out() {
    let database = Database::alone().await;
    let client = bank::connect(&database.url(0)).await.expect("it answers");
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, v text)").await.expect("made");
    let lines = vec!["1\ta\n2\t\\".into(), "N\n3\tx\\ty".into()];
    assert_eq!(copy(&client, "COPY t FROM STDIN", lines).await.expect("copied"), 3);
    let csv = file(&client, "COPY (SELECT * FROM t ORDER BY id) TO STDOUT (FORMAT csv)").await;
    assert_eq!(csv, "1,a\n2,\n3,x\ty\n");
    assert_eq!(file(&client, "COPY t TO STDOUT").await, "1\ta\n2\t\\N\n3\tx\\ty\n");

    // After an invalid row nothing of the file stays, and the session goes on.
    for (lines, state) in [("4\tb\n1\tc\n", "23505"), ("4\tb\nx\tc\n", "22P02"), ("4\n", "22P04")] {
        let wrong = copy(&client, "COPY t FROM STDIN", vec![lines.into()]).await.expect_err(lines);
        assert_eq!(sqlstate(&wrong), state);
        assert_eq!(count(&client, "t").await, 3, "{lines}");
    }
    let place = copy(&client, "COPY t FROM STDIN", vec!["4\tb\n5\tc\nx\td".into()]).await;
    let place = place.expect_err("x is no number");
    let place = place.as_db_error().and_then(|error| error.where_()).map(str::to_owned);
    assert_eq!(place.as_deref(), Some("COPY t, line 3, column id: \"x\""));

    for (lines, hint) in [("4;b\n", "DELIMITER ';'"), ("\n", "empty"), ("1,000\tb\n", "thousands")]
    {
        let wrong = copy(&client, "COPY t FROM STDIN", vec![lines.into()]).await.expect_err(lines);
        assert!(wrong.as_db_error().and_then(|e| e.hint()).expect(lines).contains(hint));
    }

    // The client aborts the copy.
    {
        let sink = client.copy_in::<_, Bytes>("COPY t FROM STDIN").await.expect("begun");
        let mut sink = pin!(sink);
        sink.send(Bytes::from("7\tg\n")).await.expect("sent");
        let other = bank::connect(&database.url(0)).await.expect("it answers");
        let told = "pg_stat_progress_copy WHERE relid = 't'::regclass AND bytes_processed = 4";
        let seen = async { while count(&other, told).await == 0 {} };
        tokio::time::timeout(std::time::Duration::from_secs(60), seen).await.expect("it is shown");
    }
    assert_eq!(count(&client, "t").await, 3);

    assert_eq!(count(&client, "pg_stat_progress_copy").await, 0);

    let sink = client.copy_in("COPY t FROM STDIN BINARY").await.expect("begun");
    let mut writer = pin!(BinaryCopyInWriter::new(sink, &[Type::INT4, Type::TEXT]));
    writer.as_mut().write(&[&8i32, &"binary"]).await.expect("written");
    writer.as_mut().write(&[&9i32, &None::<String>]).await.expect("written");
    assert_eq!(writer.finish().await.expect("copied"), 2);
    assert_eq!(count(&client, "t").await, 5);

    client.batch_execute("BEGIN").await.expect("begun");
    copy(&client, "COPY t FROM STDIN", vec!["20\tb\n".into()]).await.expect("copied");
    assert_eq!(count(&client, "t").await, 6);
    client.batch_execute("ROLLBACK").await.expect("undone");
    assert_eq!(count(&client, "t").await, 5);
}

/// Rows with consecutive ids, starting at `from`.
fn wide(from: i64, rows: i64) -> Vec<String> {
    let row = |id| format!("{id}\t{}\n", "x".repeat(WIDE));
    (from..from + rows).map(row).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_than_a_transaction_can_have_is_copied_whole_or_not_at_all() {
    let database = Database::create().await;
    let client = bank::connect(&database.url(0)).await.expect("it answers");
    let other = bank::connect(&database.url(1)).await.expect("it answers");
    let table = "CREATE TABLE t (id int PRIMARY KEY, v text); CREATE INDEX ON t (id DESC)";
    client.batch_execute(table).await.expect("made");
    client.batch_execute("INSERT INTO t VALUES (0, 'before')").await.expect("written");
    let copied = copy(&client, "COPY t FROM STDIN", wide(1, MANY)).await.expect("copied");
    assert_eq!(i64::try_from(copied), Ok(MANY));
    for client in [&client, &other] {
        assert_eq!(count(client, "t").await, MANY + 1);
    }
    other.batch_execute("UPDATE t SET v = 'after' WHERE id = 5").await.expect("written");

    let mut again = wide(MANY + 1, MANY);
    again.push("0\ttwice\n".into());
    let wrong = copy(&client, "COPY t FROM STDIN", again).await.expect_err("0 is there");
    assert_eq!(sqlstate(&wrong), "23505");
    assert_eq!(count(&other, "t").await, MANY + 1);
    client.batch_execute("INSERT INTO t VALUES (-1, 'free again')").await.expect("written");

    // Into a table truncated in the same block; then `CREATE TABLE AS`.
    client.batch_execute("BEGIN; TRUNCATE t").await.expect("emptied");
    copy(&client, "COPY t FROM STDIN", wide(1, MANY)).await.expect("copied");
    assert_eq!(count(&client, "t").await, MANY);
    let waiting = other.batch_execute("SET LOCAL lock_timeout = 100; SELECT count(*) FROM t").await;
    assert_eq!(sqlstate(&waiting.expect_err("the table is locked")), "55P03");
    client.batch_execute("ROLLBACK").await.expect("undone");
    for client in [&client, &other] {
        assert_eq!(count(client, "t").await, MANY + 2);
    }
    client.batch_execute("CREATE TABLE u AS SELECT * FROM t").await.expect("made");
    assert_eq!(count(&other, "u").await, MANY + 2);

    // Into an empty table created before the block, as with drivers that always begin a
    // transaction.
    client.batch_execute("TRUNCATE t").await.expect("emptied");
    client.batch_execute("BEGIN; INSERT INTO t VALUES (0, 'own')").await.expect("written");
    copy(&client, "COPY t FROM STDIN", wide(1, MANY)).await.expect("copied");
    assert_eq!((count(&client, "t").await, count(&other, "t").await), (MANY + 1, 0));
    client.batch_execute("COMMIT").await.expect("committed");
    assert_eq!(count(&other, "t").await, MANY + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_chunks_of_a_long_file_keep_their_order_and_their_errors() {
    const LINES: i64 = 30_000;
    let database = Database::create().await;
    let client = bank::connect(&database.url(0)).await.expect("it answers");
    let tables = "CREATE TABLE heap (v int); CREATE TABLE keyed (v int PRIMARY KEY CHECK (v > 0));
        CREATE TABLE counted (id serial PRIMARY KEY, v int)";
    client.batch_execute(tables).await.expect("made");
    let lines = |wrong: &[(i64, &str)]| {
        let text = |n: i64| wrong.iter().find(|(at, _)| *at == n).map(|line| line.1.to_owned());
        vec![String::from_iter((1..=LINES).map(|n| text(n).unwrap_or(n.to_string()) + "\n"))]
    };
    // The ids ascend, but a new leader of the sequence's range skips some (rule Q1).
    for (table, query) in [("heap", "heap"), ("counted (v)", "(SELECT v FROM counted ORDER BY id)")]
    {
        copy(&client, &format!("COPY {table} FROM STDIN"), lines(&[])).await.expect("copied");
        assert!(
            file(&client, &format!("COPY {query} TO STDOUT")).await == lines(&[])[0],
            "{table}"
        );
    }
    for (wrong, code) in [
        ([(20_000, "x"), (25_000, "0")], "22P02"),
        ([(20_000, "0"), (25_000, "x")], "23514"),
        ([(20_000, "9000"), (25_000, "x")], "23505"),
        ([(20_000, "0"), (25_000, "1\r")], "23514"),
    ] {
        let error = copy(&client, "COPY keyed FROM STDIN", lines(&wrong)).await.expect_err(code);
        assert_eq!((sqlstate(&error), count(&client, "keyed").await), (code.to_owned(), 0));
        assert!(place_of(&error).starts_with("COPY keyed, line 20000"), "{error:?}");
    }
    let skipping = "COPY keyed FROM STDIN (ON_ERROR ignore)";
    let copied = copy(&client, skipping, lines(&[(5, "x"), (29_000, "y")])).await;
    assert_eq!(copied.expect("copied"), LINES as u64 - 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_has_one_time_in_all_its_chunks_and_routines() {
    let database = Database::create().await;
    let client = bank::connect(&database.url(0)).await.expect("it answers");
    let table = "CREATE TABLE stamped (v int, at timestamptz DEFAULT statement_timestamp())";
    client.batch_execute(table).await.expect("made");
    let times = "(SELECT DISTINCT at FROM stamped) t";
    copy(&client, "COPY stamped (v) FROM STDIN", vec!["1\n".repeat(30_000)]).await.expect("copied");
    assert_eq!(count(&client, times).await, 1);
    let routine = "DO $$ BEGIN FOR i IN 1..3 LOOP
        INSERT INTO stamped VALUES (i); PERFORM pg_sleep(0.002); COMMIT; END LOOP; END $$";
    client.batch_execute(routine).await.expect("it runs");
    assert_eq!(count(&client, times).await, 2);
    let first = client.simple_query("SELECT 1 WHERE statement_timestamp() = now()").await;
    assert!(matches!(first.expect("it answers").last(), Some(CommandComplete(1))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_that_does_not_fit_is_named_or_skipped() {
    let database = Database::create().await;
    let client = bank::connect(&database.url(0)).await.expect("it answers");
    let table = "CREATE DOMAIN positive AS int CHECK (VALUE > 0);
        CREATE TABLE t (id positive PRIMARY KEY, name varchar(3) NOT NULL, price numeric(3, 1));
        INSERT INTO t VALUES (9, 'old', 1)";
    client.batch_execute(table).await.expect("made");
    for (line, place) in [
        ("2,long,1", "COPY t, line 2, column name: \"long\""),
        ("2,b,99.99", "COPY t, line 2, column price: \"99.99\""),
        ("2,,1", "COPY t, line 2"),
        ("9,b,1", "COPY t, line 2"),
        ("2,b,1\r", "COPY t, line 2"),
    ] {
        let file = vec![format!("1,a,1\n{line}\n3,c,1\n")];
        let error = copy(&client, "COPY t FROM STDIN CSV", file).await.expect_err(line);
        assert_eq!(place_of(&error), place);
    }
    let file = vec![String::from("1,äöü,99.9\n2,long,1\n3,c,100\n0,d,1\n5,e,1\n")];
    let copied = copy(&client, "COPY t FROM STDIN (FORMAT csv, ON_ERROR ignore)", file).await;
    assert_eq!(copied.expect("copied"), 2);

    let wrong_default = "CREATE TABLE u (id int, amount positive DEFAULT 0)";
    client.batch_execute(wrong_default).await.expect("made");
    let copied =
        copy(&client, "COPY u (id) FROM STDIN (ON_ERROR ignore)", vec!["1\n".into()]).await;
    assert_eq!(sqlstate(&copied.expect_err("the input is not at fault")), "23514");
}
