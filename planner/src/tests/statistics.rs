//! Statistics change plans, but never results.

use futures::executor::block_on;
use quorate_catalog::kv::KvTxn as _;
use quorate_types::keyenc::Datum;

use crate::plan::Execution;
use crate::testing::MemDb;

fn lines(db: &MemDb, sql: &str) -> Vec<String> {
    let answer = block_on(db.run(sql)).unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    let line = |row: Vec<Option<String>>| row.into_iter().flatten().collect::<Vec<_>>().join("|");
    answer.rows.into_iter().map(line).collect()
}

fn shop() -> MemDb {
    shop_in(MemDb::new())
}

fn shop_in(db: MemDb) -> MemDb {
    for sql in [
        "CREATE TABLE sale (id int PRIMARY KEY, item int, shop int, paid bool, amount int)",
        "CREATE INDEX by_paid ON sale (paid)",
        "CREATE INDEX by_item ON sale (item)",
        "CREATE TABLE item (id int PRIMARY KEY, kind int)",
        "CREATE TABLE shop (id int PRIMARY KEY, town text)",
        "INSERT INTO sale SELECT i, i % 300, i % 10, i % 7 > 0, nullif(i % 4, 0) \
         FROM generate_series(1, 3000) i",
        "INSERT INTO item SELECT i, i % 100 FROM generate_series(0, 299) i",
        "INSERT INTO shop SELECT i, 'town ' || i % 2 FROM generate_series(0, 9) i",
    ] {
        lines(&db, sql);
    }
    db
}

/// The plans of a query without statistics and with them; both give the same rows.
fn plans(sql: &str) -> [String; 2] {
    let db = shop();
    let plan = || lines(&db, &format!("EXPLAIN {sql}")).join("\n");
    let (rows, before) = (lines(&db, sql), plan());
    assert!(!rows.is_empty(), "{before}");
    lines(&db, "ANALYZE");
    let sorted = |mut rows: Vec<String>| {
        rows.sort();
        rows
    };
    assert_eq!(sorted(lines(&db, sql)), sorted(rows));
    [before, plan()]
}

#[test]
fn explain_shows_how_many_rows_are_expected() {
    for (condition, rows) in [
        ("true", 3000),
        ("shop = 3", 300),
        ("amount IS NULL", 750),
        ("amount = 1 AND shop IN (1, 3, 5, 7, 9)", 375),
        ("id BETWEEN 500 AND 1099", 600),
        ("paid", 2572),
        ("id = 7", 1),
    ] {
        let [_, plan] = plans(&format!("SELECT id FROM sale WHERE {condition}"));
        let shown = plan
            .split(" rows=")
            .nth(1)
            .and_then(|rest| rest.split(' ').next()?.parse::<f64>().ok());
        assert!(
            shown.is_some_and(|estimate| (estimate / f64::from(rows) - 1.0).abs() < 0.02),
            "{condition}: {plan}"
        );
    }
}

#[test]
fn the_index_that_leaves_the_fewest_rows_is_read() {
    let [_, after] = plans("SELECT amount FROM sale WHERE paid IS NOT NULL AND item > 3");
    assert!(after.starts_with("Seq Scan"), "{after}");
    let [before, after] =
        plans("SELECT amount FROM sale WHERE paid = (1 < $$2$$::int) AND item = 5");
    assert!(after.contains("using by_item"), "{before}\n{after}");
    let [before, after] =
        plans("SELECT amount FROM sale WHERE item IN (1, 2, 3, 4) AND id BETWEEN 1 AND 3");
    assert!(after.contains("using sale_pkey"), "{before}\n{after}");
}

#[test]
fn joins_begin_with_the_fewest_rows() {
    let [before, after] = plans(
        "SELECT s.id, town FROM sale s JOIN shop p ON p.id = s.shop \
         JOIN item i ON i.id = s.item WHERE i.kind = 7 ORDER BY 1",
    );
    let first = |plan: &str| plan.split(" on ").nth(1).map(|rest| rest[..4].to_owned());

    assert_eq!(first(&after).as_deref(), Some("item"), "{before}\n{after}");
    assert!(after.contains("Index Cond: (item = i.id)"), "{after}");
}

#[test]
fn the_smaller_side_is_hashed() {
    for from in ["sale s JOIN item i", "item i JOIN sale s"] {
        let [_, after] =
            plans(&format!("SELECT count(*), sum(i.id) FROM {from} ON i.kind = s.amount"));
        assert!(after.contains("Hash Cond: (s.amount = i.kind)"), "{after}");
    }
}

#[test]
fn few_groups_are_aggregated_beside_the_data() {
    let calls = "count(*), count(amount), sum(amount), avg(amount), min(amount), max(id)";
    let db = shop_in(MemDb::placing(quorate_rows::Placement::Batches));
    lines(&db, "ALTER TABLE sale ADD note text");
    lines(&db, "UPDATE sale SET note = repeat('x', 100) || shop % 2");
    let sent = |sql: &str| {
        db.store.take_bytes_sent();
        (lines(&db, sql), db.store.take_bytes_sent())
    };
    let grouped = format!("SELECT note, {calls} FROM sale GROUP BY 1 ORDER BY 1");
    let (rows, before) = sent(&grouped);
    assert!(sent("SELECT max(note), count(*) FROM sale").1 < before / 4);
    lines(&db, "ANALYZE");
    let (same, after) = sent(&grouped);
    assert!(same == rows && after < before / 4, "{before} bytes, then {after}");
    let all = format!("SELECT {calls} FROM sale");
    assert_eq!(lines(&db, &all), ["3000|2250|4500|2.0000000000000000|1|3000"]);
    assert_eq!(lines(&db, &format!("{all} WHERE shop = 11")), ["0|0"]);
}

#[test]
fn plans_are_kept_until_statistics_change() {
    let db = shop();
    let plan = || db.prepare("SELECT amount FROM sale WHERE item = $1", &[]).expect("a plan");
    let missed = || db.planner.statistics().take_missed().count();
    missed();
    let blind = plan();
    assert!(missed() == 1 && blind.is_current());
    lines(&db, "ANALYZE");
    assert!(!blind.is_current() && plan().is_current() && missed() == 0);
}

#[test]
fn a_cached_statement_has_a_plan_for_rare_values_and_one_for_frequent_ones() {
    let db = shop();
    lines(&db, "UPDATE sale SET item = 0 WHERE item > 100");
    lines(&db, "ANALYZE");
    let sql = "SELECT amount FROM sale WHERE item = $1";
    let prepared = db.prepare(sql, &[]).expect("a plan");
    let rows_read = |item| {
        let txn = db.store.begin(false);
        let context = db.context(txn.clone(), vec![Datum::Int(item)]).expect("a context");
        let Ok(Execution::Rows(mut rows)) = block_on(prepared.execute(context, &[])) else {
            panic!("no rows")
        };
        while block_on(rows.next()).expect("a row") {}
        (txn.stats().rows_read, txn.gets().1)
    };
    assert_eq!([5, 0, 6, 0].map(rows_read), [(20, 10), (3000, 0), (20, 10), (3000, 0)]);
    assert_eq!(prepared.variants(), 3, "one for unknown values, and one for each kind");
}

#[test]
fn an_or_over_two_tables_filters_each_of_them() {
    let either = "(kind = 3 AND shop = 3 OR kind = 4 AND amount IN (1, 2))";
    let [_, plan] =
        plans(&format!("SELECT sale.id FROM sale JOIN item ON item.id = item WHERE {either}"));
    assert!(plan.contains("Filter: ((kind = 3) OR (kind = 4))"), "{plan}");
    let db = shop();
    for join in ["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"] {
        for rest in [
            format!("AND {either}"),
            String::from("WHERE kind IS NULL AND shop = 1 OR kind = 4 AND paid"),
        ] {
            let sql = format!(
                "SELECT count(*), count(kind), count(shop) FROM sale
                 {join} item ON item.id = item + 5 {rest}"
            );
            assert_eq!(
                lines(&db, &sql),
                lines(&db, &sql.replace("kind ", "kind + 0 ").replace("shop =", "shop + 0 =")),
                "{sql}"
            );
        }
    }
}

/// The plan of a query if the tables had so many times their rows.
fn plan_at(scale: f64, sql: &str) -> String {
    quorate_rows::plan::expect_column_cache(1 << 30);
    let db = shop();
    lines(&db, "ANALYZE");
    for table in db.catalog().unwrap().tables() {
        let mut larger = db.planner.statistics().of(table).unwrap().as_ref().clone();
        let keys = larger.columns.values_mut().filter(|column| column.distinct > 200.0);
        keys.for_each(|column| column.distinct *= scale);
        larger.rows *= scale;
        db.planner.statistics().put(table.storage_id, larger.into());
    }
    lines(&db, &format!("EXPLAIN {sql}")).join("\n")
}

#[test]
fn a_report_hashes_a_table_that_the_column_cache_can_hold() {
    let sql = "SELECT sum(amount) FROM item JOIN sale ON item = item.id WHERE kind < 3";
    for (scale, join) in
        [(100.0, "Nested Loop"), (2_000.0, "Hash Join"), (100_000.0, "Nested Loop")]
    {
        let plan = plan_at(scale, sql);
        assert!(plan.contains(join), "{scale}: {plan}");
    }
}

#[test]
fn a_report_does_not_count_on_reaching_its_limit_early() {
    let sql = "SELECT item.id, kind, sum(amount) FROM item JOIN sale ON item = item.id
        WHERE item.id IN (SELECT item FROM sale GROUP BY item HAVING sum(amount) > 300)
        GROUP BY item.id, kind ORDER BY kind DESC LIMIT 100";
    let plan = plan_at(500.0, sql);
    assert!(!plan.contains("Nested Loop"), "{plan}");
}
