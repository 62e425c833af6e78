//! The formats and counts of `EXPLAIN`.

use futures::executor::block_on;
use quorate_rows::Placement;
use serde_json::{Value, json};

use crate::testing::MemDb;

fn text(db: &MemDb, sql: &str) -> String {
    let answer = block_on(db.run(sql)).unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    answer.rows.into_iter().flatten().flatten().collect::<Vec<_>>().join("\n")
}

fn filled(placement: Placement) -> MemDb {
    let db = MemDb::placing(placement);
    text(&db, "CREATE TABLE t (id int PRIMARY KEY, a int, note text)");
    text(&db, "INSERT INTO t SELECT g, g % 10, 'n' FROM generate_series(1, 500) g");
    db
}

#[test]
fn both_executors_count_the_rows_of_each_node() {
    for placement in [Placement::Rows, Placement::Batches] {
        let sql = "EXPLAIN (ANALYZE, FORMAT JSON) SELECT a, sum(id) FROM t WHERE a < 3 GROUP BY \
            a ORDER BY 2";
        let report: Value =
            serde_json::from_str(&text(&filled(placement), sql)).expect("it is JSON");
        let nodes = std::iter::successors(Some(&report[0]["Plan"]), |value| value["Plans"].get(0));
        let counts = |value: &Value| {
            json!([
                value["Node Type"],
                value["Actual Rows"],
                value["Actual Loops"],
                value["Rows Removed by Filter"]
            ])
        };
        let wanted =
            json!([["Sort", 3, 1, null], ["Aggregate", 3, 1, null], ["Seq Scan", 150, 1, 350]]);
        assert_eq!(Value::from_iter(nodes.map(counts)), wanted, "{placement:?}");
        assert_eq!(report[0]["Plan"]["Executor"] == "batch", placement == Placement::Batches);
        assert_eq!(report[0]["Actual"]["Rows Read"], 500);
    }
}

#[test]
fn a_subquery_shows_its_loops() {
    let sql = "EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF) \
               SELECT (SELECT note FROM t WHERE id = o.id + 1) FROM t o WHERE id IN (1, 2, 3)";
    let wanted = "\
Index Scan using t_pkey on t o (actual rows=3 loops=1)
  Index Cond: (id IN (1, 2, 3))
  SubPlan 1
    ->  Index Scan using t_pkey on t (actual rows=1 loops=3)
          Index Cond: (id = (o.id + 1))
          Batched: true";
    assert_eq!(text(&filled(Placement::BySize), sql), wanted);
}

#[test]
fn each_format_escapes_the_text_of_the_statement() {
    let db = filled(Placement::BySize);
    let plan =
        |format| text(&db, &format!("EXPLAIN (FORMAT {format}) SELECT FROM t WHERE note = '\"<&'"));
    assert!(plan("json").contains(r#""Filter": "(note = '\"<&'::text)""#), "{}", plan("json"));
    assert!(plan("yaml").contains(r#"    Filter: "(note = '\"<&'::text)""#), "{}", plan("yaml"));
    assert!(
        plan("xml").contains("<Filter>(note = '\"&lt;&amp;'::text)</Filter>"),
        "{}",
        plan("xml")
    );
    let error = block_on(db.run("EXPLAIN (FORMAT csv) SELECT 1")).expect_err("no such format");
    assert_eq!(error.sqlstate.code(), "22023");
}

#[test]
fn partitions_are_pruned_for_the_values_of_each_loop() {
    let db = MemDb::new();
    text(&db, "CREATE TABLE p (a int, b int) PARTITION BY RANGE (a)");
    for (name, bound) in [
        ("p1", "FOR VALUES FROM (0) TO (10)"),
        ("p2", "FOR VALUES FROM (10) TO (20)"),
        ("p3", "DEFAULT"),
    ] {
        text(&db, &format!("CREATE TABLE {name} PARTITION OF p {bound}"));
    }
    text(&db, "INSERT INTO p SELECT g, g FROM generate_series(0, 59) g");
    for (condition, read) in
        [("a = (SELECT 12)", 10), ("a IN (3, 12)", 20), ("a > 25", 40), ("a = 1 OR a = 50", 50)]
    {
        let plan = text(&db, &format!("EXPLAIN ANALYZE SELECT * FROM p WHERE {condition}"));
        assert!(plan.contains(&format!("rows_read={read}\n")), "{plan}");
    }
}
