//! The right side of a condition is computed only where it counts.

use futures::executor::block_on;
use quorate_types::error::SqlState;

use crate::testing::MemDb;

fn rows(db: &MemDb, sql: &str) -> Vec<String> {
    let answer = block_on(db.run(sql)).unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    let text = |cell: &Option<String>| cell.clone().unwrap_or_else(|| "NULL".into());
    answer.rows.iter().map(|row| row.iter().map(text).collect::<Vec<_>>().join("|")).collect()
}

#[test]
fn what_a_condition_has_decided_is_not_computed() {
    let db = MemDb::new();
    for sql in [
        "create table t (a int primary key, b int)",
        "insert into t values (1, 0), (2, 1), (3, 2), (4, 5), (5, null)",
    ] {
        block_on(db.run(sql)).expect(sql);
    }
    for (sql, expected) in [
        ("select a from t where b <> 0 and 10 / b > 4 order by a", vec!["2", "3"]),
        ("select a from t where b = 0 or 10 / b > 4 order by a", vec!["1", "2", "3"]),
        ("select a from t where not (b = 0 or 10 / b > 4) order by a", vec!["4"]),
        (
            "select a, b <> 0 and 10 / b > 4, b = 0 or 10 / b > 4 from t order by a",
            vec!["1|f|t", "2|t|t", "3|t|t", "4|f|f", "5|NULL|NULL"],
        ),
        (
            "select a from t where case when b <> 0 then 10 / b > 4 else false end order by a",
            vec!["2", "3"],
        ),
        (
            "select count(*) from t x join t y on x.a = y.a and y.b <> 0 and 10 / y.b > x.b",
            vec!["2"],
        ),
        ("select a from t where b > 0 and 9 / b > 1 and 8 / b > 5 order by a", vec!["2"]),
    ] {
        assert_eq!(rows(&db, sql), expected, "{sql}");
    }
    let error = block_on(db.run("select a from t where a > 0 and 10 / b > 4"));
    assert_eq!(error.expect_err("it divides").sqlstate, SqlState::DIVISION_BY_ZERO);
}
