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
    (0..7, number(), number(), condition(), join).prop_map(|(kind, value, key, condition, join)| {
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
            _ => format!(
                "UPDATE t SET a = u.v FROM (SELECT k j, max({value}) v FROM t GROUP BY k) u \
            WHERE j = k AND {condition}"
            ),
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn both_executors_give_one_answer(statements in prop::collection::vec(statement(), 6)) {
        let (rows, batches) = (filled(Placement::Rows), filled(Placement::Batches));
        for sql in &statements {
            prop_assert_eq!(answer(&rows, sql), answer(&batches, sql), "{}", sql);
        }
        prop_assert_eq!(answer(&rows, "TABLE t"), answer(&batches, "TABLE t"));
    }
}
