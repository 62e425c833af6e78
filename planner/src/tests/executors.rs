//! The row executor and the batch engine return the same results.

use futures::executor::block_on;
use proptest::prelude::*;
use quorate_rows::Placement;
use quorate_types::error::SqlState;

use crate::testing::MemDb;

type Rows = Vec<Vec<Option<String>>>;

fn filled(placement: Placement) -> MemDb {
    let db = MemDb::placing(placement);
    for sql in [
        "CREATE TABLE t (k int PRIMARY KEY, a int, b smallint, s text)",
        "CREATE INDEX by_a ON t (a)",
        "INSERT INTO t SELECT i, nullif(i % 5, 3), nullif(i * 7 % 11, 4), \
         nullif(repeat('x', i % 4), 'xx') FROM generate_series(1, 24) i",
    ] {
        answer(&db, sql).unwrap();
    }
    db
}

fn answer(db: &MemDb, sql: &str) -> Result<(String, Rows), SqlState> {
    block_on(db.run(sql)).map(|answer| (answer.tag, answer.rows)).map_err(|error| error.sqlstate)
}

fn number() -> impl Strategy<Value = String> {
    let column = prop::sample::select(&["k", "a", "b", "length(s)", "NULL::int"][..]);
    let leaf = prop_oneof![3 => column.prop_map(String::from), 1 => "[0-9]"];
    leaf.prop_recursive(2, 6, 2, |inner| {
        (inner.clone(), 0..6_usize, inner).prop_map(|(left, op, right)| match op {
            4 => format!("coalesce({left}, {right})"),
            5 => format!("CASE WHEN {left} > 1 THEN {right} END"),
            _ => format!("({left} {} {right})", ["+", "-", "*", "#"][op]),
        })
    })
}

fn condition() -> impl Strategy<Value = String> {
    let way = prop::sample::select(&["k =", "k <", "a =", "b >"][..]);
    (way, 0..12, number(), "<|=|<>|>=", number())
        .prop_map(|(way, at, left, op, right)| format!("{way} {at} AND {left} {op} {right}"))
}

fn statement() -> impl Strategy<Value = String> {
    let join = prop::sample::select(&["JOIN", "LEFT JOIN", "FULL JOIN"][..]);
    (0..9, number(), number(), condition(), join).prop_map(|(kind, value, key, condition, join)| {
        match kind {
            0 => format!("SELECT {value}, s FROM t WHERE {condition} ORDER BY 1 DESC, k"),
            1 => format!(
                "SELECT {key}, count(*), sum({value}), min(s), array_agg(k ORDER BY k) FROM \
            t GROUP BY 1 ORDER BY 1"
            ),
            2 => format!(
                "SELECT k, j FROM t {join} (SELECT k j, {key} v FROM t WHERE {condition}) u \
            ON v = {value} ORDER BY 1, 2"
            ),
            3 => format!("SELECT DISTINCT {value}, s FROM t ORDER BY 1, 2"),
            4 => format!(
                "SELECT k FROM t WHERE {value} IN (SELECT {key} FROM t WHERE {condition}) \
            ORDER BY 1"
            ),
            5 => format!(
                "SELECT count(b), avg({value}) FILTER (WHERE {condition}), max({key}) FROM t"
            ),
            6 => format!("SELECT count(DISTINCT {value}), sum(DISTINCT {value}) FROM t"),
            7 => format!(
                "SELECT ({key})::float8, avg(DISTINCT {value}) FROM t GROUP BY 1 ORDER BY 1"
            ),
            _ => format!(
                "UPDATE t SET a = u.v FROM (SELECT k j, max({value}) v FROM t GROUP BY k) u \
            WHERE j = k AND {condition}"
            ),
        }
    })
}

#[test]
fn partitions_share_the_pages_of_a_scan_and_give_one_answer() {
    let [rows, parallel] = [Placement::Rows, Placement::Parallel].map(filled);
    for sql in [
        "INSERT INTO t SELECT i, nullif(i % 700, 3), i % 11, 'x' || i % 5000 \
         FROM generate_series(25, 12000) i",
        "SELECT b, count(*), sum(k::numeric / 3), min(s) FROM t GROUP BY 1 ORDER BY 1",
        "ANALYZE t",
        "SELECT s, avg(a), count(DISTINCT b) FROM t GROUP BY 1 ORDER BY 1",
        "SELECT k, s FROM t ORDER BY s DESC, k LIMIT 30",
        "SELECT t.k, u.k FROM t FULL JOIN t u ON u.a = t.k + 600 AND u.b > 8 ORDER BY 1, 2",
        "SELECT count(*) FROM t JOIN generate_series(1, 9000) g ON g = a",
        "SELECT b, string_agg(s, ',') FROM t GROUP BY 1 ORDER BY 1",
        "SELECT sum(x) FROM (SELECT k x FROM t UNION ALL SELECT 1 UNION ALL SELECT a FROM t) u",
        "SELECT sum(k / (k - 11000)) FROM t",
    ] {
        assert_eq!(answer(&rows, sql), answer(&parallel, sql), "{sql}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn both_executors_give_one_answer(statements in prop::collection::vec(statement(), 6)) {
        let placements = [Placement::Rows, Placement::Batches, Placement::Parallel];
        let [rows, batches, parallel] = placements.map(filled);
        for sql in statements.iter().map(String::as_str).chain(["TABLE t"]) {
            let expected = answer(&rows, sql);
            prop_assert_eq!(&expected, &answer(&batches, sql), "{}", sql);
            prop_assert_eq!(&expected, &answer(&parallel, sql), "in parallel: {}", sql);
        }
    }
}
