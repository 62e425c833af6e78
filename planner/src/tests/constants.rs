//! Constants are computed when a statement is planned.

use futures::executor::block_on;
use quorate_types::error::SqlState;

use crate::testing::MemDb;

#[test]
fn constants_are_worked_out_though_no_row_gets_to_them() {
    let db = MemDb::new();
    block_on(db.run("create table t (a int primary key, b int)")).expect("a table");
    for sql in [
        "select 1/0 where false",
        "select 1/0 from t",
        "select a from t where b = 1/0",
        "select a from t where b > (7 - 7) / 0",
        "select case when a > 5 then 1/0 else 0 end from t",
        "select coalesce(b, 1/0) from t",
        "select a from t where 1/0 = 1 and false",
        "select x from (select 1/0 as x from t) s",
        "select (select 1/0) from t",
        "select sum(1/0) from t",
        "insert into t select 1/0, 2 where false",
        "update t set b = 1 % 0",
        "select 2147483647 + 1 from t",
    ] {
        let error = block_on(db.run(sql)).expect_err(sql);
        let expected = [SqlState::DIVISION_BY_ZERO, SqlState::NUMERIC_VALUE_OUT_OF_RANGE];
        assert!(expected.contains(&error.sqlstate), "{sql}: {error:?}");
    }
    for sql in [
        "select case when false then 1/0 else 0 end from t",
        "select case when true then 0 else 1/0 end from t",
        "select coalesce(1, 1/0) from t",
        "select a from t where false and 1/0 = 1",
        "select a from t where true or 1/0 = 1",
        "select a/0 from t",
        "select y from (select 1/0 as x, a as y from t) s",
        "select a from t where exists (select 1/0 from t u where u.a = t.b)",
    ] {
        block_on(db.run(sql)).expect(sql);
    }
}
