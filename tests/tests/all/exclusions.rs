//! Exclusion constraints (rule K5) and policies on three nodes.

use quorate_tests::bank;
use quorate_tests::shared::Database;
use tokio_postgres::Client;

use crate::groups::{text, wait_for_plan};

const TABLE: &str = "CREATE TABLE booking (room int, stay int4range, name text,
    EXCLUDE USING gist (room WITH =, stay WITH &&), EXCLUDE (name WITH =)) WITH (shard_key = room)";
const ROUNDS: usize = 10;

/// The SQLSTATE of the first statement that fails.
async fn outcome(client: &Client, statements: &[String]) -> Option<String> {
    for sql in statements {
        if let Err(error) = client.batch_execute(sql).await {
            text(client, "ROLLBACK").await;
            return Some(error.code().expect("an error of the server").code().to_owned());
        }
    }
    None
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_overlapping_bookings_exactly_one_commits() {
    let database = Database::create().await;
    let first = bank::connect(&database.url(0)).await.expect("it answers");
    text(&first, TABLE).await;
    let second = bank::connect(&database.url(1)).await.expect("it answers");
    let levels = [None, Some("READ COMMITTED"), Some("REPEATABLE READ"), Some("SERIALIZABLE")];
    for (room, level) in levels.iter().flat_map(|level| [level; ROUNDS]).enumerate() {
        let booking = |values: String| {
            let insert = format!("INSERT INTO booking VALUES ({values})");
            match level {
                Some(level) => {
                    vec![format!("BEGIN ISOLATION LEVEL {level}"), insert, "COMMIT".into()]
                }
                None => vec![insert],
            }
        };
        let overlapping = ["[1,5)", "[4,9)"].map(|stay| format!("{room}, '{stay}'"));
        let named_alike = [1, 2].map(|other| format!("-{other}, NULL, 'n{room}'"));
        for [a, b] in [overlapping, named_alike].map(|pair| pair.map(booking)) {
            let outcomes = <[_; 2]>::from(tokio::join!(outcome(&first, &a), outcome(&second, &b)));
            let failures = Vec::from_iter(outcomes.into_iter().flatten());
            let may_retry = matches!(level, Some("REPEATABLE READ" | "SERIALIZABLE"));
            assert!(
                failures == ["23P01"] || may_retry && failures == ["40001"],
                "{a:?}: {failures:?}"
            );
        }
    }
    let count = levels.len() * ROUNDS;
    assert_eq!(
        text(&first, "SELECT count(stay), count(name) FROM booking").await,
        format!("{count}|{count}")
    );
    assert_eq!(text(&first, "CHECK TABLE booking").await, "");

    // The search reads the row and its two neighbors, however many there are.
    let rows = "SELECT 99, int4range(g * 2, g * 2 + 1) FROM generate_series(1, 300) g";
    text(&first, &format!("INSERT INTO booking {rows}")).await;
    let plan = text(&first, "EXPLAIN ANALYZE INSERT INTO booking VALUES (99, '[301,302)')").await;
    let read =
        plan.split("rows_read=").nth(1).and_then(|rest| rest.lines().next()?.parse::<u32>().ok());
    assert!(read.is_some_and(|rows| rows <= 3), "{plan}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_on_the_shard_key_reads_one_range_and_hides_values_in_errors() {
    let database = Database::create().await;
    let client = bank::connect(&database.url(0)).await.expect("it answers");
    for sql in [
        "CREATE TABLE sale (tenant int, id int, PRIMARY KEY (tenant, id))
         WITH (shard_key = tenant)",
        "INSERT INTO sale SELECT g % 50, g FROM generate_series(1, 500) g",
        "ALTER TABLE sale SPLIT INTO 4",
        "ALTER TABLE sale ENABLE ROW LEVEL SECURITY",
        "CREATE POLICY mine ON sale USING (tenant = current_setting('app.tenant')::int)",
        "CREATE ROLE app; GRANT ALL ON sale TO app",
        "SET ROLE app; SET app.tenant = 7",
    ] {
        text(&client, sql).await;
    }
    for (condition, rows) in [("id::text <> ''", 10), ("id = 57", 1)] {
        let query = format!("EXPLAIN ANALYZE SELECT * FROM sale WHERE {condition}");
        wait_for_plan(&client, &query, &["ranges=1,", &format!("rows_read={rows}\n")]).await;
    }
    let error =
        client.batch_execute("INSERT INTO sale VALUES (7, 57)").await.expect_err("a duplicate");
    assert_eq!(
        error.as_db_error().map(|error| (error.code().code(), error.detail())),
        Some(("23505", None))
    );
    let copied = client.copy_out("COPY sale TO STDOUT").await.expect("it begins");
    let lines: Vec<_> = futures::TryStreamExt::try_collect(copied).await.expect("it ends");
    assert_eq!(lines.concat().iter().filter(|byte| **byte == b'\n').count(), 10);
}
