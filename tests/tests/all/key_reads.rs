//! Lone queries by key, which run without a transaction (rule R11).

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::process::wait_until_async;
use quorate_tests::{drivers, permit};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio_postgres::types::{FromSql, Type};
use tokio_postgres::{Client, SimpleQueryMessage, Statement};

use crate::groups::{PATIENCE, refusal, text};

const TABLES: &str = "
    CREATE TABLE t (k int PRIMARY KEY, n int, s text, d numeric(8,2), at timestamptz, p uuid);
    INSERT INTO t SELECT g, nullif(g % 4, 3), repeat('é', g), g / 3.0,
        to_timestamp(g * 1e8), md5('')::uuid FROM generate_series(1, 9) g;
    CREATE TABLE sharded (LIKE t INCLUDING ALL) WITH (shard_key = k);
    CREATE TABLE parted (LIKE t INCLUDING ALL) PARTITION BY RANGE (k);
    CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (5);
    CREATE TABLE high PARTITION OF parted DEFAULT;
    CREATE TABLE exact (k numeric PRIMARY KEY, n int, s text, d numeric, at timestamptz, p uuid);
    CREATE SCHEMA other; CREATE TABLE other.t (LIKE t INCLUDING ALL);
    CREATE VIEW shown AS SELECT k, n + 1 AS n, s, d, at, p FROM t WHERE k <> 2;
    INSERT INTO sharded TABLE t; INSERT INTO parted TABLE t; INSERT INTO exact TABLE t;
    INSERT INTO other.t SELECT k, -n FROM t;
    CREATE ROLE app; GRANT USAGE ON SCHEMA other TO app; GRANT SELECT ON shown, exact TO app;
    CREATE POLICY odd ON t USING (n % 2 = 1)";
const RELATIONS: [&str; 8] = ["t", "t", "t", "sharded", "parted", "low", "exact", "shown"];
const OUTPUTS: [&str; 14] = [
    "k, repeat(s, 20000)",
    "*",
    "k",
    "n, n",
    "",
    "10 / n",
    "s || k, length(s)",
    "at, at::text, d * 2",
    "n IN (1, $1::int), CASE WHEN n > 1 THEN s END",
    "p, '(1,2)'::tid",
    "ctid, xmin",
    "tableoid::regclass, ROW(k, s)",
    "current_user",
    "(SELECT max(k) FROM exact)",
];
const ENDINGS: [&str; 9] = [
    "",
    "",
    "AND n > 0",
    "AND 4 / n = ANY (ARRAY[2, $1::int])",
    "LIMIT 1",
    "LIMIT $1::int - 2",
    "ORDER BY k LIMIT NULL",
    "OFFSET 1",
    "FOR SHARE",
];
/// What another session does between the queries. `#` is a key.
const CHANGES: [&str; 10] = [
    "UPDATE t SET n = # % 3, s = 'new' WHERE k = #",
    "DELETE FROM t WHERE k = #",
    "INSERT INTO t (k, n) VALUES (#, 1) ON CONFLICT DO NOTHING",
    "GRANT SELECT ON t TO app",
    "REVOKE SELECT ON t FROM app",
    "GRANT SELECT (k, n) ON t TO app",
    "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
    "ALTER TABLE t DISABLE ROW LEVEL SECURITY",
    "ALTER TABLE exact ADD COLUMN IF NOT EXISTS added int DEFAULT #",
    "ALTER TABLE exact DROP COLUMN IF EXISTS added",
];
const SETTINGS: [&str; 7] = [
    "SET ROLE app",
    "RESET ROLE",
    "RESET ROLE",
    "SET search_path = other, public",
    "SET timezone = 'Asia/Tokyo'",
    "SET row_security = off",
    "RESET ALL",
];

/// The bytes of a value of any type.
pub struct Raw(pub Vec<u8>);

impl FromSql<'_> for Raw {
    fn from_sql(_: &Type, raw: &[u8]) -> Result<Self, Box<dyn std::error::Error + Sync + Send>> {
        Ok(Self(raw.to_vec()))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

/// The values of a result, or its SQLSTATE.
pub type Outcome = Result<Vec<Vec<Option<Vec<u8>>>>, String>;

/// Runs a query as a prepared statement, or else as a text.
pub async fn outcome(
    client: &Client,
    query: (&str, Option<&Statement>),
    key: Option<i32>,
) -> Outcome {
    if let Some(prepared) = query.1 {
        let rows = client.query(prepared, &[&key]).await.map_err(|error| sqlstate(&error))?;
        let values = |row: &tokio_postgres::Row| {
            (0..row.len()).map(|at| row.get::<_, Option<Raw>>(at).map(|raw| raw.0)).collect()
        };
        return Ok(rows.iter().map(values).collect());
    }
    let sql = query.0.replace("$1", &key.map_or(String::from("NULL"), |key| key.to_string()));
    let answer = client.simple_query(&sql).await.map_err(|error| sqlstate(&error))?;
    let values = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => {
            (0..row.len()).map(|at| row.get(at).map(Vec::from)).collect()
        }
        other => vec![Some(format!("{other:?}").into_bytes())],
    };
    Ok(answer.iter().map(values).collect())
}

pub async fn one_node() -> (Cluster, Client, Client) {
    let args = ["--replicas", "1", "--http-addr", "127.0.0.1:0"].map(String::from).into();
    let cluster = Cluster::start(Options { args, ..Options::replicated(1, 1) }.steady()).await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let other = bank::connect(&cluster.url(0)).await.expect("it answers");
    (cluster, client, other)
}

pub async fn key_reads(cluster: &Cluster) -> u64 {
    crate::metrics::value_of(cluster, 0, "quorate_key_reads_total").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_query_answers_as_it_does_in_a_block() {
    let _permit = permit::light().await;
    let (cluster, client, other) = one_node().await;
    for sql in TABLES.split(';') {
        text(&client, sql).await;
    }
    let mut random = StdRng::seed_from_u64(11);
    let mut pick = |all: &[&'static str]| all[random.random_range(0..all.len())];
    let keys = ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "NULL"];
    for _ in 0..200 {
        let (outputs, relation) = (pick(&OUTPUTS), pick(&RELATIONS));
        let sql = format!("SELECT {outputs} FROM {relation} WHERE k = $1::int {}", pick(&ENDINGS));
        let prepared = client.prepare(&sql).await.ok();
        for round in 0..6 {
            let key = pick(&keys).parse().ok();
            // The statement stays prepared across a change.
            let changed = match (round, pick(&["data", "settings"])) {
                (3, "data") => text(&other, &pick(&CHANGES).replace('#', pick(&keys[..10]))).await,
                (3, _) => text(&client, pick(&SETTINGS)).await,
                _ => String::new(),
            };
            assert_eq!(changed, "");
            let query = (&*sql, prepared.as_ref().filter(|_| round % 3 != 2));
            let alone = outcome(&client, query, key).await;
            text(&client, "BEGIN").await;
            assert_eq!(alone, outcome(&client, query, key).await, "{sql} for {key:?}");
            text(&client, "ROLLBACK").await;
        }
    }
    let count = key_reads(&cluster).await;
    assert!(count >= 150, "only {count} queries ran without a transaction");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_query_is_counted_and_heeds_locks_and_schema_changes() {
    let _permit = permit::light().await;
    let (cluster, client, other) = one_node().await;
    text(&client, "CREATE TABLE t (k int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 7)").await;
    let query = "SELECT v FROM t WHERE k = 1";
    let mut runs = 0;
    wait_until_async("queries run without a transaction", PATIENCE, async || {
        assert_eq!(text(&client, query).await, "7");
        runs += 1;
        key_reads(&cluster).await >= 3
    })
    .await;
    let timeline = text(&client, "SHOW LAST TRANSACTION").await;
    assert!(timeline.contains(query) && timeline.contains("COMMIT"), "{timeline}");
    let counts = "SELECT calls, rows, idx_scan, idx_tup_fetch \
                  FROM pg_stat_statements, pg_stat_user_tables \
                  WHERE query LIKE 'SELECT v FROM t%' AND relname = 't'";
    assert_eq!(text(&other, counts).await, format!("{runs}|{runs}|{runs}|{runs}"));

    let prepared = client.prepare(query).await.expect("it is planned");
    text(&client, "SET lock_timeout = '50ms'").await;
    text(&other, "BEGIN; LOCK TABLE t").await;
    assert_eq!(refusal(&client, query).await, "55P03");
    let error = client.query(&prepared, &[]).await.expect_err("the table is locked");
    assert_eq!(sqlstate(&error), "55P03");
    text(&other, "COMMIT").await;
    text(&client, "RESET lock_timeout").await;

    // With the definition before a change, the changed row would have a NULL.
    let is_done = AtomicBool::new(false);
    let changing = async {
        for _ in 0..20 {
            let change = "BEGIN; ALTER TABLE t DROP COLUMN v; ALTER TABLE t ADD COLUMN v int; \
                          UPDATE t SET v = 7; COMMIT";
            text(&other, change).await;
        }
        is_done.store(true, Ordering::Relaxed);
    };
    let reading = async {
        while !is_done.load(Ordering::Relaxed) {
            let row = client.query_one(&prepared, &[]).await.expect("the row is there");
            assert_eq!(row.get::<_, Option<i32>>(0), Some(7));
        }
    };
    tokio::join!(changing, reading);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bound_values_keep_their_meaning_across_schema_changes() {
    let _permit = permit::light().await;
    let (_cluster, client, other) = one_node().await;
    text(&other, "CREATE TYPE mood AS ENUM ('a', 'b')").await;
    text(&other, "CREATE TYPE pair AS (x int)").await;
    text(&other, "CREATE TABLE t (k int PRIMARY KEY, m mood, r real, p pair)").await;
    let insert = "INSERT INTO t (k, m, r) VALUES ($1, $2, $3)";
    let inferred = client.prepare(insert).await.expect("it is planned");
    let with_row = client.prepare("UPDATE t SET p = $1").await.expect("it is planned");
    text(&other, "BEGIN; ALTER TYPE mood RENAME VALUE 'a' TO 'undone'; ROLLBACK").await;
    let declared = client.prepare_typed(insert, inferred.params()).await.expect("it is planned");
    let changes = [
        ("ALTER TYPE mood ADD VALUE 'c'", "c"),
        ("ALTER TYPE mood RENAME VALUE 'a' TO 'z'", "z"),
        ("ALTER TYPE mood RENAME VALUE 'b' TO 'a'", "a"),
        ("ALTER TABLE t ALTER r TYPE float8", "a"),
        ("ALTER TABLE t ALTER m TYPE text", "c"),
    ];
    for (change, label) in changes {
        text(&other, change).await;
        for prepared in [&inferred, &declared] {
            let value = drivers::Raw(label.as_bytes().to_vec());
            client.execute(prepared, &[&1_i32, &value, &0.5_f32]).await.expect(change);
            assert_eq!(text(&other, "DELETE FROM t RETURNING m, r").await, format!("{label}|0.5"));
        }
    }
    text(&other, "ALTER TYPE pair ADD ATTRIBUTE y text").await;
    let error =
        client.execute(&with_row, &[&None::<drivers::Raw>]).await.expect_err("it has other fields");
    assert_eq!(sqlstate(&error), "0A000");
}
