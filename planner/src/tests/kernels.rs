//! Vector kernels give what the row executor gives, errors included.

use futures::executor::block_on;
use proptest::prelude::*;
use proptest::sample::select;
use quorate_batch::testing::kernel_misses;
use quorate_rows::Placement;
use quorate_types::error::SqlState;

use crate::testing::MemDb;

const TABLE: &str =
    "CREATE TABLE t (k int PRIMARY KEY, s smallint, i int, l bigint, p numeric(15,2),
    w numeric(38,6), n numeric, d date, m timestamp, x text, v varchar(9))";

fn answer(db: &MemDb, sql: &str) -> Result<Vec<Vec<Option<String>>>, SqlState> {
    block_on(db.run(sql)).map(|answer| answer.rows).map_err(|error| error.sqlstate)
}

fn filled(placement: Placement, rows: &[String]) -> MemDb {
    let db = MemDb::placing(placement);
    answer(&db, TABLE).unwrap();
    for (key, row) in rows.iter().enumerate() {
        answer(&db, &format!("INSERT INTO t VALUES ({key}, {row})")).unwrap();
    }
    db
}

/// A literal: mostly an ordinary one, since one rare value sends its whole batch row by row.
fn literal(ordinary: &'static str, rare: &'static [&'static str]) -> BoxedStrategy<String> {
    let text = prop_oneof![20 => ordinary, 2 => select(rare).prop_map(String::from)];
    prop_oneof![9 => text.prop_map(|text| format!("'{text}'")), 1 => Just("NULL".into())].boxed()
}

fn row() -> impl Strategy<Value = String> {
    const DAYS: &str = "(19|20)[0-9]{2}-0[1-9]-[12][0-8]";
    let texts = || literal("[ab%_é\n]{0,5}", &["", "a\\b"]);
    let columns = [
        literal("-?[0-9]", &["-32768", "32767"]),
        literal("-?[0-9]{1,4}", &["-2147483648", "2147483647", "-1", "0"]),
        literal("-?[0-9]{1,12}", &["-9223372036854775808", "9223372036854775807"]),
        literal("-?[0-9]{1,6}\\.[0-9]{2}", &["NaN", "9999999999999.99", "0"]),
        literal("-?[0-9]{1,20}\\.[0-9]{6}", &["-99999999999999999999999999999999.999999"]),
        literal("-?[0-9]{1,9}\\.[0-9]{3}", &["Infinity", "1.5", "1e37", "1e-40", "0.000"]),
        literal(DAYS, &["infinity", "-infinity", "0044-03-15 BC", "200000-12-31"]),
        literal("19[5-9][0-9]-0[1-9]-1[0-9] 1[0-9]:30", &["infinity", "0001-01-01", "1994-01-01"]),
        texts(),
        texts(),
    ];
    columns.prop_map(|values| values.join(", "))
}

fn forms(all: &'static [&'static str], parts: [BoxedStrategy<String>; 3]) -> BoxedStrategy<String> {
    let fill = |(form, [a, b, c]): (&str, [String; 3])| {
        format!("({})", form.replace("$a", &a).replace("$b", &b).replace("$c", &c))
    };
    (select(all), parts).prop_map(fill).boxed()
}

fn one_of(all: &'static [&'static str]) -> BoxedStrategy<String> {
    select(all).prop_map(String::from).boxed()
}

fn number() -> BoxedStrategy<String> {
    let leaf = one_of(&[
        "s",
        "i",
        "l",
        "p",
        "w",
        "n",
        "1",
        "0.5",
        "NULL::int",
        "(d - date '2000-01-01')",
        "extract(year FROM d)",
        "extract(month FROM m)",
        "extract(day FROM d + i)",
    ]);
    const FORMS: &[&str] = &[
        "$a + $b",
        "$a - $b",
        "$a * $b",
        "$a / $b",
        "$a % $b",
        "-$a",
        "$a::int",
        "$a::smallint",
        "$a::numeric",
        "$a::numeric(20,6)",
        "coalesce($a, $b)",
        "CASE WHEN $a < $b THEN $c END",
        "CASE WHEN $a = 0 THEN $b WHEN $a > 9 THEN $a ELSE $c / $a END",
    ];
    leaf.prop_recursive(3, 8, 3, |inner| forms(FORMS, [inner.clone(), inner.clone(), inner]))
        .boxed()
}

fn condition() -> BoxedStrategy<String> {
    let op = || one_of(&["=", "<>", "<", "<=", ">", ">="]);
    let time = || {
        one_of(&[
            "d",
            "m",
            "d - s",
            "m::date",
            "date '1994-01-01' + interval '1 year'",
            "'1999-01-02 10:00'::timestamp",
        ])
    };
    let text =
        || one_of(&["x", "v", "'a'", "substr(x, 2, 2)", "substring(v FROM 1 FOR 0)", "NULL::text"]);
    let pattern = "[ab%_é]{0,4}".prop_map(|pattern| format!("'{pattern}'")).boxed();
    let leaf = prop_oneof![
        forms(&["$a $b $c", "$a IS NULL", "$a IN (1, $c, 2.5)"], [number(), op(), number()]),
        forms(&["$a $b $c"], [time(), op(), time()]),
        forms(&["$a $b $c", "$a NOT IN ($c, 'b')"], [text(), op(), text()]),
        forms(&["$a LIKE $b"], [text(), pattern, op()]),
    ];
    const FORMS: &[&str] = &["$a AND $b", "$a OR $b OR $c", "NOT $a"];
    leaf.prop_recursive(2, 4, 3, |inner| forms(FORMS, [inner.clone(), inner.clone(), inner]))
        .boxed()
}

fn query() -> BoxedStrategy<String> {
    const FORMS: &[&str] = &[
        "SELECT $a FROM t ORDER BY k + 0",
        "SELECT $b, CASE WHEN $b THEN 1 ELSE 2 END FROM t ORDER BY k + 0",
        "SELECT k FROM t WHERE $b ORDER BY k + 0",
        "SELECT sum($a), avg($a), count($a) FROM t",
        "SELECT k % 2, sum($a), count($a) FROM t GROUP BY 1 ORDER BY 1",
    ];
    forms(FORMS, [number(), condition(), Just(String::new()).boxed()])
}

/// SQL leaves open in which order a `WHERE` evaluates the parts of a conjunction, so one part may
/// spare a row the error of another. Returns the rows that pass, if the query has such a filter.
fn rows_of_any_order(db: &MemDb, sql: &str, count: usize) -> Option<Vec<Vec<Option<String>>>> {
    let filter = sql.strip_prefix("(SELECT k FROM t WHERE ")?.strip_suffix(" ORDER BY k + 0)")?;
    let is_conjunction = filter.contains(" AND ") || filter.contains("(NOT ");
    let passes = |key: &usize| {
        let value = answer(db, &format!("SELECT {filter} FROM t WHERE k = {key}"));
        value.is_ok_and(|rows| rows[0][0].as_deref() == Some("t"))
    };
    let row = |key: usize| vec![Some(key.to_string())];
    is_conjunction.then(|| (0..count).filter(passes).map(row).collect())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn kernels_give_the_results_of_the_row_functions(
        rows in prop::collection::vec(row(), 1..5),
        queries in prop::collection::vec(query(), 25),
    ) {
        let by_rows = filled(Placement::Rows, &rows);
        let by_batches = filled(Placement::Batches, &rows);
        for sql in &queries {
            // Only values may fail. Of two errors, the executors may meet different ones first.
            let answers = [&by_rows, &by_batches].map(|db| answer(db, sql));
            for state in answers.iter().filter_map(|answer| answer.as_ref().err()) {
                // As in PostgreSQL, converting NaN or infinity to an integer is `0A000`.
                let code = state.to_string();
                prop_assert!(code.starts_with("22") || code == "0A000", "{} in {}", code, sql);
            }
            let [expected, found] = answers.map(Result::ok);
            if expected.is_some() != found.is_some()
                && let Some(kept) = rows_of_any_order(&by_rows, sql, rows.len())
            {
                prop_assert_eq!(expected.or(found), Some(kept), "{}", sql);
                continue;
            }
            prop_assert_eq!(expected, found, "{}", sql);
        }
    }
}

#[test]
fn the_expressions_of_reports_are_not_evaluated_row_by_row() {
    let row = "1, 2, 3, 4.5, 6.7, 8.25, '1995-03-04', '1996-01-02', 'PROMO x', 'MAIL'";
    let db = filled(Placement::Batches, &[row.into(), row.into()]);
    let condition = "d < date '1995-01-01' + interval '1 year'";
    for expr in [
        "p * (1 - p) * (1 + p)",
        "n * i - l / s % 7",
        "CASE WHEN x LIKE 'PROMO%' OR v IN ('MAIL', 'SHIP') THEN p ELSE p * -1 END",
        "CASE WHEN substring(v FROM 1 FOR 2) <> x AND n >= p THEN 1 ELSE 0 END",
        "extract(year FROM d + 7)",
        "coalesce(i, 0) + (m::date - d)",
    ] {
        let before = kernel_misses();
        let sql = format!("SELECT sum({expr}) FROM t WHERE {condition}");
        assert!(answer(&db, &sql).unwrap()[0][0].is_some(), "{expr}");
        assert_eq!(kernel_misses(), before, "{expr}");
    }
    let before = kernel_misses();
    answer(&db, "SELECT sum(length(md5(x))) FROM t").unwrap();
    assert!(kernel_misses() > before);
}

#[test]
fn the_value_under_a_null_does_not_overflow() {
    let row = "1, NULL, 3, 4, 5, 9e36, '1995-03-04', NULL, '', ''";
    let db = filled(Placement::Batches, &[row.into(), row.into()]);
    let sql = "SELECT count((d + (n + i)::int)::timestamp) FROM t";
    assert_eq!(answer(&db, sql).unwrap(), [[Some("0".into())]]);
}

#[test]
fn the_keys_of_a_hash_table_filter_the_scan_of_the_other_side() {
    let db = MemDb::placing(Placement::Batches);
    for sql in [
        "CREATE TABLE fact (k int PRIMARY KEY, part smallint)",
        "CREATE TABLE part (k int PRIMARY KEY, code bigint)",
        "INSERT INTO fact SELECT g, nullif(g % 50, 0) FROM generate_series(1, 500) g",
        "INSERT INTO part VALUES (1, 3), (2, 40), (3, 60), (4, NULL)",
    ] {
        answer(&db, sql).unwrap();
    }
    for (join, rows, scanned) in [
        ("fact f JOIN part p", 20, 20),
        ("fact f LEFT JOIN part p", 500, 500),
        ("fact f FULL JOIN part p", 502, 500),
    ] {
        let sql = format!("SELECT count(*) FROM {join} ON p.code = f.part");
        assert_eq!(answer(&db, &sql).unwrap(), [[Some(rows.to_string())]], "{join}");
        let plan = answer(&db, &format!("EXPLAIN (ANALYZE, TIMING OFF, COSTS OFF) {sql}")).unwrap();
        let plan = Vec::from_iter(plan.into_iter().flatten().flatten()).join("\n");
        assert!(plan.contains(&format!("on fact f (actual rows={scanned} ")), "{plan}");
    }
}
