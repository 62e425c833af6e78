//! Queries with a cheap plan and a plausible one that reads far more.

use futures::executor::block_on;
use serde_json::Value;

use crate::testing::MemDb;

fn database(statements: &str) -> MemDb {
    let db = MemDb::new();
    statements.split(';').for_each(|sql| drop(rows(&db, sql)));
    db
}

/// The rows of a statement, with commas between their values and spaces between them.
fn rows(db: &MemDb, sql: &str) -> String {
    let answer = block_on(db.run(sql)).unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    let line = |row: &Vec<Option<String>>| {
        Vec::from_iter(row.iter().map(|cell| cell.as_deref().unwrap_or("NULL"))).join(",")
    };
    Vec::from_iter(answer.rows.iter().map(line)).join(" ")
}

fn analyzed(db: &MemDb, sql: &str) -> Value {
    let report = rows(db, &format!("EXPLAIN (ANALYZE, FORMAT JSON) {sql}"));
    serde_json::from_str::<Value>(&report).expect("it is JSON")[0].take()
}

fn rows_read(db: &MemDb, sql: &str) -> u64 {
    analyzed(db, sql)["Actual"]["Rows Read"].as_u64().expect("a count")
}

fn plan(db: &MemDb, sql: &str) -> String {
    rows(db, &format!("EXPLAIN (COSTS OFF) {sql}"))
}

#[test]
fn functions_and_prefixes_of_a_column_are_expected_to_match_many_rows() {
    let db = database(
        "CREATE TABLE t (id int PRIMARY KEY, name text);
         INSERT INTO t SELECT g, md5((g % 40)::text) || g FROM generate_series(1, 10000) g;
         ANALYZE",
    );
    let expected = |condition: &str| {
        let report = analyzed(&db, &format!("SELECT id FROM t WHERE {condition}"));
        report["Plan"]["Plan Rows"].as_u64().expect("an estimate")
    };
    assert!((500..1_200).contains(&expected("substring(name, 1, 1) = 'c'")));
    assert_eq!(expected("upper(name) IN ('A', 'B')"), 100);
    assert_eq!(expected("id > 1 AND 1 / (id - 1) = 7"), 50);
    assert_eq!(expected("id::bigint = 5"), 1);
    assert!((200..=300).contains(&expected("name LIKE 'c4ca4238a0b9%'")));
    assert_eq!(expected("name LIKE 'c4ca4238a0b8%'"), 10);
}

#[test]
fn a_correlated_aggregate_of_many_rows_reads_its_table_once() {
    let db = database(
        "CREATE TABLE part (id int PRIMARY KEY, stock int);
         CREATE TABLE sale (id int PRIMARY KEY, part int, amount int);
         CREATE INDEX ON sale (part);
         INSERT INTO part SELECT g, g % 7 FROM generate_series(1, 10000) g;
         INSERT INTO sale SELECT g, nullif(g % 9000, 5), g % 3 FROM generate_series(1, 36000) g;
         ANALYZE",
    );
    for (test, is_joined) in [
        ("stock > (SELECT 0.5 * sum(amount) FROM sale WHERE part = p.id AND id > 9000)", true),
        ("stock = (SELECT count(*) FROM sale WHERE p.id = part)", true),
        ("(SELECT count(amount) + 1 FROM sale WHERE part = p.id) > stock", true),
        ("0 = (SELECT count(*) FROM sale WHERE part = p.id)", true),
        // The sum of the group 0, which no part asks for, is 0.
        ("id % 3 > 0 AND stock = (SELECT 8 / sum(amount) FROM sale WHERE part = p.id)", false),
        ("stock > (SELECT sum(amount) FROM sale WHERE part = p.id AND random() < 2)", false),
        ("id < 9 AND stock > (SELECT sum(amount) FROM sale WHERE part = p.id)", false),
    ] {
        let query = format!("SELECT count(*), sum(id) FROM part p WHERE {test}");
        let shown = plan(&db, &query);
        assert_eq!(!shown.contains("SubPlan"), is_joined, "{shown}");
        if is_joined {
            let each = format!("SELECT count(*), sum(id) FROM part p WHERE ({test}) IS TRUE");
            assert!(plan(&db, &each).contains("SubPlan"));
            assert_eq!(rows(&db, &query), rows(&db, &each), "{test}");
            assert!(rows_read(&db, &query) <= 46_000, "{test}");
        }
    }
}

#[test]
fn look_ups_are_not_repeated_in_the_batch_engine() {
    let db = database(
        "CREATE TABLE part (id int PRIMARY KEY, kind int);
         CREATE TABLE sale (part int, line int, amount int, PRIMARY KEY (part, line));
         INSERT INTO part SELECT g, g % 100 FROM generate_series(1, 12000) g;
         INSERT INTO sale SELECT g / 2, g % 2, 1 FROM generate_series(2, 24001) g; ANALYZE",
    );
    let query = "SELECT sum(amount) FROM part JOIN sale ON part = id WHERE kind = 7";
    assert_eq!((rows(&db, query).as_str(), rows_read(&db, query)), ("240", 12_240));
}
