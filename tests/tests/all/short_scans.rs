//! Queries for a short span of a primary key, which run as flat programs (rule R11).

use quorate_tests::cluster::Cluster;
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio_postgres::{Client, Row};

use crate::flat::flat_statements;
use crate::groups::{PATIENCE, refusal, text};
use crate::key_reads::{key_reads, one_node, outcome};

/// The prefixes have no rows, few, more than a filtered first page, and more than a short scan.
const TABLES: &str = "
    CREATE TABLE t (a int, b int, n int, s text, at timestamptz, PRIMARY KEY (a, b));
    INSERT INTO t SELECT a, b, nullif(b % 7, 5), repeat('é', b % 4), to_timestamp(b * 1e6)
        FROM (VALUES (1, 5), (2, 12), (3, 130), (4, 1010)) v (a, rows), generate_series(1, rows) b;
    CREATE TABLE sharded (LIKE t INCLUDING ALL) WITH (shard_key = a);
    CREATE TABLE split (LIKE t INCLUDING ALL);
    CREATE TABLE exact (a int, b numeric, n int, s text, at timestamptz, PRIMARY KEY (a, b));
    CREATE INDEX ON exact (n);
    INSERT INTO sharded SELECT * FROM t WHERE a < 4;
    INSERT INTO split SELECT * FROM t WHERE a < 4;
    INSERT INTO exact SELECT * FROM t WHERE a < 4;
    ALTER TABLE split SPLIT AT VALUES (2, 6);
    ANALYZE t, sharded, split, exact";
const RELATIONS: [&str; 4] = ["t", "sharded", "split", "exact"];
const OUTPUTS: [&str; 9] = [
    "*",
    "b",
    "",
    "n, n, s",
    "10 / n",
    "s || b, CASE WHEN n > $1::int THEN length(s) END",
    "b, repeat(s, 2000)",
    "at::text",
    "ctid",
];
const SPANS: [&str; 8] = [
    "a = $1::int",
    "a = $1::int",
    "a = 2 AND b > $1::int",
    "a = 3 AND b BETWEEN $1::int * 9 AND $1::int * 9 + 99",
    "a = $1::int AND b > 1.5 AND b <= 9",
    "a = 2 AND b < $1::int",
    "a < $1::int",
    "a >= $1::int",
];
const FILTERS: [&str; 6] =
    ["", "", "", "AND n > 2", "AND b % 50 = $1::int", "AND 6 / (n - $1::int) > 0"];
const ORDERS: [&str; 2] = ["a, b", "a DESC, b DESC"];
const LIMITS: [&str; 8] = ["", "", "", "1", "3", "$1::int - 1", "200", "2 OFFSET 1"];
/// `@` is a table and `#` a small number.
const WRITES: [&str; 4] = [
    "DELETE FROM @ WHERE a = 2 AND b <= #",
    "INSERT INTO @ (a, b, n) VALUES (#, 0, 3), (2, #, 4), (3, 200, 6) ON CONFLICT DO NOTHING",
    "UPDATE @ SET n = #, s = 'new' WHERE a = # AND b < 9",
    "UPDATE @ SET n = NULL WHERE a = 3 AND b = # * 9",
];
const NUMBERS: [&str; 6] = ["0", "1", "2", "3", "4", "NULL"];
const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

fn pick(all: &[&'static str], random: &mut StdRng) -> &'static str {
    all[random.random_range(0..all.len())]
}

fn drawn_query(relation: &str, random: &mut StdRng) -> String {
    let [outputs, span, filter, order, limit] =
        [&OUTPUTS[..], &SPANS, &FILTERS, &ORDERS, &LIMITS].map(|all| pick(all, random));
    let limit = if limit.is_empty() { String::new() } else { format!("LIMIT {limit}") };
    format!("SELECT {outputs} FROM {relation} WHERE {span} {filter} ORDER BY {order} {limit}")
}

fn drawn_write(relation: &str, random: &mut StdRng) -> String {
    pick(&WRITES, random).replace('@', relation).replace('#', pick(&NUMBERS[..5], random))
}

/// Runs a query for some values as usual, and then with a setting that takes the general path.
async fn compare(client: &Client, sql: &str, is_in_block: bool, random: &mut StdRng) {
    let prepared = client.prepare(sql).await.expect(sql);
    let values = [(); 3].map(|()| pick(&NUMBERS, random).parse().ok());
    let mut outcomes = Vec::new();
    for restricted in ["", "view"] {
        text(client, &format!("SET restrict_nonsystem_relation_kind = '{restricted}'")).await;
        for (round, value) in values.into_iter().enumerate() {
            if is_in_block {
                text(client, "SAVEPOINT a").await;
            }
            let query = (sql, Some(&prepared).filter(|_| round < 2));
            outcomes.push(outcome(client, query, value).await);
            if is_in_block {
                text(client, "ROLLBACK TO a").await;
            }
        }
    }
    let (flat, general) = outcomes.split_at(values.len());
    assert!(flat == general, "{sql} for {values:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_short_scan_answers_as_the_operators_do() {
    let _permit = permit::light().await;
    let (cluster, client, other) = one_node().await;
    for sql in TABLES.split(';') {
        text(&client, sql).await;
    }
    let random = &mut StdRng::seed_from_u64(139);
    for _ in 0..40 {
        let relation = pick(&RELATIONS, random);
        for _ in 0..2 {
            compare(&client, &drawn_query(relation, random), false, random).await;
        }
        text(&client, &format!("BEGIN ISOLATION LEVEL {}; SELECT", pick(&LEVELS, random))).await;
        // The block sees its own write, and that of the other session only with a new snapshot.
        let writer = [&client, &client, &other][random.random_range(0..3)];
        text(writer, &drawn_write(relation, random)).await;
        for _ in 0..2 {
            compare(&client, &drawn_query(relation, random), true, random).await;
        }
        text(&client, "ROLLBACK").await;
    }
    let counts = [key_reads(&cluster).await, flat_statements(&cluster).await];
    assert!(counts.iter().all(|count| *count >= 20), "too few scans ran flat: {counts:?}");
}

/// Repeats some steps until they have run a query flat.
async fn until_flat(cluster: &Cluster, mut steps: impl AsyncFnMut()) {
    let count = async || key_reads(cluster).await + flat_statements(cluster).await;
    wait_until_async("a scan runs flat", PATIENCE, async || {
        let before = count().await;
        steps().await;
        count().await > before
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_short_scan_records_its_span_and_heeds_locks() {
    let _permit = permit::light().await;
    let (cluster, mut client, other) = one_node().await;
    text(&other, "CREATE TABLE t (k int PRIMARY KEY, v int); CREATE TABLE notes (k int)").await;
    text(&other, "INSERT INTO t SELECT g * 10, g FROM generate_series(1, 9) g").await;
    let first_two = "SELECT v FROM t WHERE k > 10 ORDER BY k LIMIT 2";
    until_flat(&cluster, async || assert_eq!(text(&client, first_two).await, "2\n3")).await;
    text(&other, "BEGIN; LOCK TABLE t").await;
    text(&client, "SET lock_timeout = '50ms'").await;
    assert_eq!(refusal(&client, first_two).await, "55P03");
    text(&other, "COMMIT").await;
    text(&client, "RESET lock_timeout").await;

    // A new row conflicts only if it lies before the last row that the limit has let pass.
    for (key, is_conflict) in [(35, false), (25, true)] {
        text(&client, "BEGIN").await;
        until_flat(&cluster, async || {
            text(&client, "ROLLBACK; BEGIN ISOLATION LEVEL SERIALIZABLE").await;
            assert_eq!(text(&client, first_two).await, "2\n3");
        })
        .await;
        text(&other, &format!("INSERT INTO t VALUES ({key}, 0)")).await;
        text(&client, "INSERT INTO notes VALUES (1)").await;
        match is_conflict {
            true => assert_eq!(refusal(&client, "COMMIT").await, "40001"),
            false => assert_eq!(text(&client, "COMMIT").await, ""),
        }
    }

    // A portal's later rows are those of its start, and an error comes with its row.
    let divided = client.prepare("SELECT 70 / (70 - k) FROM t WHERE k >= 50").await;
    let divided = divided.expect("it is planned");
    let numbers = |rows: Vec<Row>| Vec::from_iter(rows.iter().map(|row| row.get::<_, i32>(0)));
    until_flat(&cluster, async || {
        let block = client.transaction().await.expect("it begins");
        let portal = block.bind(&divided, &[]).await.expect("it is bound");
        assert_eq!(block.query_portal(&portal, 1).await.map(numbers).expect("a row"), [3]);
        let delete = "DELETE FROM t WHERE k >= (SELECT 60)";
        block.batch_execute(delete).await.expect(delete);
        block.query_portal(&portal, 5).await.expect_err("the third row divides by zero");
        block.rollback().await.expect("it ends");
    })
    .await;
}

/// `SPAN` finds the rows above `low`, and `@` is a suffix of the names.
const ROUTINES: &str = "
    CREATE FUNCTION above@(low int) RETURNS SETOF int STABLE LANGUAGE plpgsql
        AS $$ BEGIN RETURN QUERY SELECT v FROM t WHERE SPAN ORDER BY k; END $$;
    CREATE FUNCTION busy@(low int) RETURNS text LANGUAGE plpgsql AS $$
    DECLARE one int; counted int; seen text := '';
    BEGIN
        FOR one IN SELECT k FROM t WHERE SPAN ORDER BY k DESC LIMIT 3 LOOP
            DELETE FROM t WHERE k = one - 1;
            PERFORM v FROM t WHERE SPAN AND v % 2 = 0;
            GET DIAGNOSTICS counted = ROW_COUNT;
            seen := seen || one || ':' || counted || ' ';
        END LOOP;
        UPDATE t SET v = (SELECT sum(x) FROM above@(k - 3) x);
        SELECT v INTO one FROM t WHERE SPAN ORDER BY k;
        seen := concat(seen, one, FOUND);
        SELECT v INTO STRICT one FROM t WHERE SPAN ORDER BY k;
        RETURN seen;
    EXCEPTION WHEN too_many_rows OR no_data_found THEN RETURN seen || SQLSTATE;
    END $$";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_short_scan_in_a_routine_sees_the_rows_that_the_operators_see() {
    let _permit = permit::light().await;
    let (_cluster, client, _) = one_node().await;
    text(&client, "CREATE TABLE t (k int PRIMARY KEY, v int)").await;
    text(&client, "INSERT INTO t SELECT g, g FROM generate_series(1, 9) g").await;
    for (suffix, span) in [("_flat", "k > low"), ("_general", "k > (SELECT low)")] {
        text(&client, &ROUTINES.replace('@', suffix).replace("SPAN", span)).await;
    }
    for low in 0..10 {
        let mut seen = Vec::new();
        for suffix in ["_flat", "_general"] {
            let calls = format!("SELECT busy{suffix}({low}); SELECT above{suffix}(0)");
            seen.push(text(&client, &format!("BEGIN; {calls}; ROLLBACK")).await);
        }
        assert_eq!(seen[0], seen[1], "above {low}");
    }
}
