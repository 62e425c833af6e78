//! Names in queries mean what they mean to PostgreSQL 15, whose answers these are.

use futures::executor::block_on;

use crate::testing::MemDb;

fn db() -> MemDb {
    let db = MemDb::new();
    for sql in [
        "create table t (a int primary key, x int)",
        "insert into t values (1, 10), (2, 20)",
        "create table l (p int, a int primary key)",
        "insert into l values (10, 1), (30, 3)",
        "create table r (a int primary key, q int)",
        "insert into r values (1, 100), (2, 200)",
        "create table big (a bigint primary key, a2 int)",
        "insert into big values (1, 5)",
    ] {
        block_on(db.run(sql)).expect(sql);
    }
    db
}

/// `a,b: 1,2 3,4`, or the error.
fn answer(db: &MemDb, sql: &str) -> String {
    match block_on(db.run(sql)) {
        Ok(answer) => {
            let cell = |cell: &Option<String>| cell.clone().unwrap_or_else(|| "NULL".to_owned());
            let row = |row: &Vec<_>| row.iter().map(cell).collect::<Vec<_>>().join(",");
            let rows: Vec<_> = answer.rows.iter().map(row).collect();
            format!("{}: {}", answer.names.join(","), rows.join(" "))
        }
        Err(error) => error.to_string(),
    }
}

fn check(cases: &[(&str, &str)]) {
    let db = db();
    let differs = |(sql, wanted): &&(&str, &str)| answer(&db, sql) != *wanted;
    let wrong: Vec<_> = cases
        .iter()
        .filter(differs)
        .map(|(sql, wanted)| format!("{sql}\n  wanted {wanted}\n  got    {}", answer(&db, sql)))
        .collect();
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn merged_columns_come_first_and_are_the_ones_that_are_there() {
    check(&[
        ("select * from l join r using (a)", "a,p,q: 1,10,100"),
        ("select * from l natural join r", "a,p,q: 1,10,100"),
        ("select * from l left join r using (a) order by a", "a,p,q: 1,10,100 3,30,NULL"),
        ("select * from l right join r using (a) order by q", "a,p,q: 1,10,100 2,NULL,200"),
        ("select a from l full join r using (a) order by a", "a: 1 2 3"),
        ("select q from l right join r using (a) where a = 2", "q: 200"),
        ("select l.a, r.a from l full join r using (a) order by r.q, 1", "a,a: 1,1 NULL,2 3,NULL"),
        (
            "select a, count(*) from l right join r using (a) group by a order by a",
            "a,count: 1,1 2,1",
        ),
        ("select * from l x join l y using (a, p) order by a", "a,p: 1,10 3,30"),
        ("select * from l x cross join l y where x.a = 1 and y.a = 3", "p,a,p,a: 10,1,30,3"),
        ("select a from big join t using (a)", "a: 1"),
        ("select * from l join r using (a) join t using (a)", "a,p,q,x: 1,10,100,10"),
        (
            "select * from l join r using (p)",
            "42703: column \"p\" specified in USING clause does not exist in right table",
        ),
    ]);
}

#[test]
fn names_in_order_by_are_of_the_result_only_if_they_stand_alone() {
    check(&[
        ("select -a as a from t order by a", "a: -2 -1"),
        ("select -a as a from t order by a + 0", "a: -1 -2"),
        ("select -a as a from t order by t.a", "a: -1 -2"),
        ("select a as y from t order by y + 1", "42703: column \"y\" does not exist"),
        ("select a, x as a from t order by a", "42702: ORDER BY \"a\" is ambiguous"),
        ("select a, a from t order by a", "a,a: 1,1 2,2"),
        ("select a from t order by 'x'", "42601: non-integer constant in ORDER BY"),
        ("select a from t order by 2", "42P10: ORDER BY position 2 is not in select list"),
        (
            "select a from t union select 5 order by a + 1",
            "0A000: invalid UNION/INTERSECT/EXCEPT ORDER BY clause",
        ),
        ("select a from t union select 5 order by a desc", "a: 5 2 1"),
        ("(select a from t) order by x desc limit 1", "a: 2"),
        ("select distinct a + 1 as b from t order by a + 1", "b: 2 3"),
        (
            "select distinct a from t order by x",
            "42P10: for SELECT DISTINCT, ORDER BY expressions must appear in select list",
        ),
        (
            "select distinct a from t order by 1 + 1, 1",
            "42P10: for SELECT DISTINCT, ORDER BY expressions must appear in select list",
        ),
        ("select x as a, a as x from t order by a desc", "a,x: 20,2 10,1"),
    ]);
}

#[test]
fn group_by_prefers_columns_of_the_tables() {
    check(&[
        ("select x / 10 as g, count(*) from t group by g order by g", "g,count: 1,1 2,1"),
        ("select x / 10 as x, count(*) from t group by x order by 1", "x,count: 1,1 2,1"),
        ("select x % 10 as b, count(*) from t group by 1", "b,count: 0,2"),
        (
            "select x, count(*) as n from t group by x having n > 0",
            "42703: column \"n\" does not exist",
        ),
        ("select 1 as one having true", "one: 1"),
        ("select 1 as one from t having false", "one: "),
        ("select x from t group by 3", "42P10: GROUP BY position 3 is not in select list"),
    ]);
}

#[test]
fn ambiguous_and_missing_names_are_told_as_postgresql_tells_them() {
    check(&[
        ("select s.a from (select 1 as a, 2 as a) s", "42702: column reference \"a\" is ambiguous"),
        ("select * from (select 1 as a, 2 as a) s", "a,a: 1,2"),
        ("select a from l, r", "42702: column reference \"a\" is ambiguous"),
        ("select z from t", "42703: column \"z\" does not exist"),
        ("select t.z from t", "42703: column t.z does not exist"),
        ("select u.a from t", "42P01: missing FROM-clause entry for table \"u\""),
        ("select 1 from t, t", "42712: table name \"t\" specified more than once"),
        ("select t.a from t as z", "42P01: invalid reference to FROM-clause entry for table \"t\""),
        ("select public.t.a from t where public.t.a = 1", "a: 1"),
        ("select *", "42601: SELECT * with no tables specified is not valid"),
    ]);
}

#[test]
fn an_inner_query_sees_the_names_around_it() {
    check(&[
        ("select a from t where exists (select 1 from r where r.a = t.a) order by a", "a: 1 2"),
        ("select a from t where a = (select max(a) from t)", "a: 2"),
        ("select a, (select t.x from t where a = 1) as y from t order by a", "a,y: 1,10 2,10"),
        ("select (select x from r where r.a = t.a) from t order by a", "x: 10 20"),
        ("select s.b from t, lateral (select t.a + 1 as b) s order by b", "b: 2 3"),
        ("with t as (select 7 as a) select a from t", "a: 7"),
        ("with t as (select a + 1 as a from t) select a from t order by a", "a: 2 3"),
    ]);
}

#[test]
fn an_alias_may_name_fewer_columns() {
    check(&[
        ("select * from t as z(k) order by k", "k,x: 1,10 2,20"),
        ("with w(k) as (select 1, 2) select * from w", "k,?column?: 1,2"),
        ("select k, column2 from (values (1, 2)) as v(k)", "k,column2: 1,2"),
        ("select n from generate_series(1, 2) as s(n)", "n: 1 2"),
        ("select s from generate_series(1, 2) as s", "s: 1 2"),
        (
            "select a from t full join generate_series(2, 3) as v(a) using (a) order by 1",
            "a: 1 2 3",
        ),
        ("select * from generate_series(1, 2)", "generate_series: 1 2"),
        (
            "select * from t as z(k, l, m)",
            "42P10: table \"z\" has 2 columns available but 3 columns specified",
        ),
        (
            "with recursive w(n) as (select 1 union all select n + 1 from w where n < 3) \
             select n from w",
            "n: 1 2 3",
        ),
        (
            "with recursive w as (select 1 as n, 2 as m union all select n + 1, m from w \
             where n < 2) select * from w",
            "n,m: 1,2 2,2",
        ),
    ]);
}

#[test]
fn rows_can_be_counted_and_compared_with_null() {
    check(&[
        ("select count(t) from t", "count: 2"),
        ("select t is null as n, t is not null as m from t", "n,m: f,t f,t"),
        ("select count(r) from l left join r using (a)", "count: 1"),
        ("select (t).a from t where (t).a = 2", "a: 2"),
        ("select row(1, null) is null as n, row(1, null) is not null as m", "n,m: f,f"),
        ("select (a, x) is not null as n from t", "n: t t"),
    ]);
}

#[test]
fn a_row_is_a_value_and_missing_system_columns_are_refused() {
    let db = db();
    assert_eq!(answer(&db, "select t from t"), "t: (1,10) (2,20)");
    assert!(answer(&db, "select count(cmin) from t").starts_with("0A000"));
}

#[test]
fn a_subquery_in_from_does_not_see_its_neighbours() {
    let answer = answer(&db(), "select s.b from t, (select t.a + 1 as b) s");
    assert!(answer.starts_with("42P01"), "{answer}");
}

#[test]
fn columns_without_alias_are_called_as_postgresql_calls_them() {
    check(&[
        ("select 1::int2::int4", "int4: 1"),
        ("select '5'::text::int", "int4: 5"),
        ("select false", "?column?: f"),
        ("select case when true then 'x'::varchar else 'y'::varchar end", "case: x"),
        ("select trim(trailing 'x' from 'ax')", "rtrim: a"),
        ("select substr('abc', 2)", "substr: bc"),
        ("select substring('abc' from 2)", "substring: bc"),
        ("select upper('a')::varchar(3)", "upper: A"),
        ("select (select 1)", "?column?: 1"),
        ("select (select 1)::text", "?column?: 1"),
        ("select -a, a + 1, a is null from t where a = 1", "?column?,?column?,?column?: -1,2,f"),
        ("select interval '1 day'", "interval: 1 day"),
    ]);
}

#[test]
fn every_system_view_with_a_query_can_be_read() {
    let db = db();
    for definition in include_str!("../infoschema/views.sql").split("CREATE VIEW ").skip(1) {
        let name = definition.split(' ').next().unwrap();
        let schema = if name.contains('.') { "" } else { "pg_catalog." };
        let found =
            answer(&db, &format!("select count(v.*) >= 0 as is_read from {schema}{name} v"));
        assert_eq!(found, "is_read: t", "{name}");
    }
}
