//! The short path and DataFusion's own nodes return the same results.

use std::sync::Arc;

use futures::executor::block_on;
use proptest::prelude::*;
use quorate_batch::exec::steps::*;
use quorate_types::error::SqlState;

use crate::plan::Body;
use crate::testing::MemDb;

type Rows = Vec<Vec<Option<String>>>;

fn filled() -> MemDb {
    let db = MemDb::new();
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

fn by_the_long_path(db: &MemDb, sql: &str) -> Result<(String, Rows), SqlState> {
    let prepared = db.prepare(sql, &[]).map_err(|error| error.sqlstate)?;
    let template = match &prepared.body {
        Body::Query(template) => template,
        Body::Dml(dml) => &dml.source,
        other => panic!("{other:?}"),
    };
    template.change_plan(|plan| unfolded(plan).unwrap());
    let answer = answer(db, sql);
    assert!(Arc::ptr_eq(&prepared, &db.prepare(sql, &[]).unwrap()), "another plan has run");
    answer
}

fn number() -> impl Strategy<Value = String> {
    let column = prop::sample::select(&["k", "a", "b", "length(s)", "NULL::int"][..]);
    let leaf = prop_oneof![3 => column.prop_map(String::from), 1 => "[0-9]"];
    leaf.prop_recursive(2, 6, 2, |inner| {
        (inner.clone(), 0..6_usize, inner).prop_map(|(left, op, right)| match op {
            4 => format!("coalesce({left}, {right})"),
            5 => format!("CASE WHEN {left} > 1 THEN {right} END"),
            _ => format!("({left} {} {right})", ["+", "-", "*", "/"][op]),
        })
    })
}

fn condition() -> impl Strategy<Value = String> {
    let way = prop::sample::select(&["k =", "k <", "a =", "b >"][..]);
    (way, 0..12, number(), "<|=|<>|>=", number())
        .prop_map(|(way, at, left, op, right)| format!("{way} {at} AND {left} {op} {right}"))
}

fn statement() -> impl Strategy<Value = String> {
    (0..5, number(), condition()).prop_map(|(kind, value, condition)| match kind {
        0 => format!("SELECT {value}, s FROM t WHERE {condition}"),
        1 => format!("SELECT v + 1 FROM (SELECT {value} v FROM t WHERE {condition}) u WHERE v > 0"),
        2 => format!("UPDATE t SET a = {value} WHERE {condition} RETURNING k, a"),
        3 => format!("INSERT INTO t SELECT k + 100, {value}, b, s FROM t WHERE {condition}"),
        _ => format!("DELETE FROM t WHERE {condition} RETURNING {value}"),
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn both_paths_give_one_answer(statements in prop::collection::vec(statement(), 6)) {
        let (short, long) = (filled(), filled());
        for sql in &statements {
            prop_assert_eq!(answer(&short, sql), by_the_long_path(&long, sql), "{}", sql);
        }
        prop_assert_eq!(answer(&short, "TABLE t"), answer(&long, "TABLE t"));
    }
}

#[test]
fn explain_verbose_says_which_path_is_taken() {
    let db = filled();
    for (sql, path) in [
        ("VERBOSE SELECT a + 1 FROM t WHERE k = 3", "short"),
        ("(VERBOSE) SELECT s FROM t WHERE a = 1 AND b > 2", "short"),
        ("VERBOSE UPDATE t SET b = b + 1 WHERE k = 3", "short"),
        ("VERBOSE INSERT INTO t VALUES (30, 1, 2, 'x')", "short"),
        ("VERBOSE DELETE FROM t WHERE k IN (1, 2)", "short"),
        ("VERBOSE SELECT s, count(*) FROM t GROUP BY s", "long"),
    ] {
        let (_, lines) = answer(&db, &format!("EXPLAIN {sql}")).unwrap();
        assert_eq!(lines.last(), Some(&vec![Some(format!("Path: {path}"))]), "{lines:?}");
    }
}
