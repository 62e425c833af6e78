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
        ("id % 3 <> 0 AND stock = (SELECT 8 / sum(amount) FROM sale WHERE part = p.id)", true),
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
fn a_joined_aggregate_fails_only_where_its_subquery_would() {
    let db = database(
        "CREATE TABLE part (id int PRIMARY KEY, stock int);
         CREATE TABLE sale (id int PRIMARY KEY, part int, amount int);
         CREATE TABLE bound (id int PRIMARY KEY, least int);
         CREATE INDEX ON sale (part);
         INSERT INTO part SELECT g, g % 7 FROM generate_series(1, 10000) g;
         INSERT INTO sale SELECT g, g % 9000, sign(g % 9000) * (g % 5 + 1)
             FROM generate_series(1, 27000) g;
         INSERT INTO bound VALUES (1, 5); ANALYZE",
    );
    let of = |value: &str| format!("(SELECT {value} FROM sale WHERE part = p.id)");
    let unasked = format!("b.least < {}", of("20 / sum(amount)"));
    let guards = [
        format!("{} <> 0", of("count(*)")),
        format!("{} IN (1, 2, 3)", of("count(*)")),
        format!("(stock < 0 OR {} > 0)", of("count(*)")),
        String::from("abs(abs(abs(p.id + b.id))) <= 9000"),
    ];
    let guarded = guards.map(|guard| format!("{guard} AND stock < {}", of("20 / count(*)")));
    let count =
        |test: &String| rows(&db, &format!("SELECT count(*) FROM part p, bound b WHERE {test}"));
    assert_eq!(count(&unasked), "1799");
    guarded.iter().for_each(|test| assert_eq!(count(test), "7714", "{test}"));
}

#[test]
fn no_function_is_tried_on_the_statistics_of_hidden_rows() {
    let db = database(
        "CREATE TABLE t (id int PRIMARY KEY, name text);
         INSERT INTO t SELECT g, 'secret' || g FROM generate_series(1, 10000) g;
         CREATE VIEW shown WITH (security_barrier) AS SELECT * FROM t WHERE id % 2 = 0;
         ANALYZE",
    );
    let expected = |table: &str, guess: &str| {
        let test = format!("CASE WHEN left(name, 6) = '{guess}' THEN 'x' ELSE name END = 'y'");
        analyzed(&db, &format!("SELECT id FROM {table} WHERE {test}"))["Plan"]["Plan Rows"].take()
    };
    assert_ne!(expected("t", "secret"), expected("t", "public"));
    assert_eq!(expected("shown", "secret"), expected("shown", "public"));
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

/// Ten partitions of 100 rows by some bounds, and the same rows in a plain table.
fn partitioned(by: &str, bound: impl Fn(i32) -> String) -> MemDb {
    let db = database(&format!(
        "CREATE TABLE t (at int, v int) PARTITION BY {by} (at); CREATE INDEX ON t (at);
         CREATE TABLE plain (at int, v int);
         INSERT INTO plain SELECT g, g % 7 FROM generate_series(0, 999) g"
    ));
    for number in [3, 0, 9, 1, 7, 2, 8, 4, 6, 5] {
        rows(&db, &format!("CREATE TABLE t{number} PARTITION OF t {}", bound(number)));
    }
    rows(&db, "INSERT INTO t TABLE plain");
    rows(&db, "ANALYZE");
    db
}

fn assert_same_orders(db: &MemDb) {
    for order in ["at, v", "at DESC, v", "at NULLS FIRST, v DESC", "at DESC NULLS LAST, v", "v, at"]
    {
        for (filter, limit) in [("true", 5), ("true", 350), ("v = 3", 2000), ("at < 450", 70)] {
            let of = |table: &str| {
                let first = format!("SELECT * FROM {table} WHERE {filter} ORDER BY {order}");
                rows(db, &format!("{first} LIMIT {limit}"))
            };
            assert_eq!(of("t"), of("plain"), "{order}, {filter}, {limit}");
        }
    }
}

#[test]
fn ordered_partitions_are_read_one_after_the_other() {
    let range = |n: i32| format!("FOR VALUES FROM ({}) TO ({})", n * 100, n * 100 + 100);
    let db = partitioned("RANGE", range);
    assert_eq!(rows_read(&db, "SELECT at FROM t ORDER BY at DESC LIMIT 50"), 50);
    assert_eq!(rows_read(&db, "SELECT at FROM t WHERE at >= 390 ORDER BY at LIMIT 20"), 30);
    assert_eq!(rows_read(&db, "SELECT min(at), max(at) FROM t"), 2);
    assert_same_orders(&db);
    // A default partition has rows before, between and after the others.
    for sql in [
        "ALTER TABLE t DETACH PARTITION t4",
        "CREATE TABLE rest PARTITION OF t DEFAULT",
        "CREATE TABLE last PARTITION OF t FOR VALUES FROM (2000) TO (MAXVALUE)
         PARTITION BY HASH (v)",
        "CREATE TABLE even PARTITION OF last FOR VALUES WITH (MODULUS 2, REMAINDER 0)",
        "CREATE TABLE odd PARTITION OF last FOR VALUES WITH (MODULUS 2, REMAINDER 1)",
        "INSERT INTO t TABLE t4",
        "INSERT INTO t VALUES (-5, 3), (NULL, 3), (1500, 3), (2001, 1), (2002, 2), (2003, 3)",
        "INSERT INTO plain SELECT * FROM t WHERE (at BETWEEN 0 AND 999) IS NOT TRUE",
    ] {
        rows(&db, sql);
    }
    assert_same_orders(&db);
}

#[test]
fn other_partitions_are_merged_lazily() {
    let db = partitioned("HASH", |n| format!("FOR VALUES WITH (MODULUS 10, REMAINDER {n})"));
    assert_eq!(rows_read(&db, "SELECT at FROM t ORDER BY at DESC LIMIT 100"), 240);
    assert_same_orders(&db);
    // Lists overlap in pairs, and one has NULL.
    let list = |n: i32| {
        let values = (0..100).map(|place| (n / 2 * 200 + place * 2 + n % 2).to_string());
        let null = if n == 5 { "NULL, " } else { "" };
        format!("FOR VALUES IN ({null}{})", Vec::from_iter(values).join(", "))
    };
    let db = partitioned("LIST", list);
    rows(&db, "INSERT INTO t VALUES (NULL, 3)");
    rows(&db, "INSERT INTO plain VALUES (NULL, 3)");
    assert_same_orders(&db);
}

#[test]
fn a_left_join_becomes_an_anti_join_or_an_inner_one() {
    let db = database(
        "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE c (id int PRIMARY KEY);
         CREATE TABLE b (id int PRIMARY KEY, a int, note int); CREATE INDEX ON b (a);
         INSERT INTO a SELECT generate_series(1, 21); INSERT INTO c VALUES (1), (2);
         INSERT INTO b SELECT g, 2 + g % 20, nullif(g % 20, 1) FROM generate_series(1, 2000) g;
         ANALYZE",
    );
    let join = "a LEFT JOIN b ON b.a = a.id";
    let unmatched = format!("SELECT a.id FROM {join} WHERE a.id < 5 AND b.id IS NULL");
    assert_eq!((rows(&db, &unmatched).as_str(), rows_read(&db, &unmatched)), ("1", 7));
    for (query, expected, is_anti) in [
        (format!("a.id FROM {join} JOIN c ON c.id = a.id WHERE b.a IS NULL"), "1", true),
        (format!("a.id FROM c, {join} WHERE b.a IS NULL AND c.id = 2"), "1", true),
        (format!("count(*) FROM {join} WHERE b.note IS NULL"), "101", false),
        (format!("a.id, b.note FROM {join} WHERE b.id IS NULL"), "1,NULL", false),
        (format!("a.id FROM {join} WHERE b.id IS NULL AND b.note > 0"), "", false),
        (format!("count(*) FROM {join} LEFT JOIN c ON c.id <> b.a WHERE b.id IS NULL"), "1", false),
        (format!("count(*) FROM {join} FULL JOIN c ON c.id = a.id WHERE b.id IS NULL"), "1", false),
    ] {
        let query = format!("SELECT {query}");
        assert_eq!(rows(&db, &query), expected, "{query}");
        assert_eq!(plan(&db, &query).contains("Anti"), is_anti, "{query}");
    }
    let matched = format!("SELECT a.id FROM {join} JOIN c ON c.id = b.id ORDER BY 1");
    assert_eq!((rows(&db, &matched).as_str(), rows_read(&db, &matched)), ("3 4", 6));
}

#[test]
fn a_limit_reaches_the_index_below_a_window_that_only_numbers_rows() {
    let db = database(
        "CREATE TABLE t (id int PRIMARY KEY, team int, score int); CREATE INDEX ON t (team, score);
         INSERT INTO t SELECT g, g / 5, g % 5 / 2 FROM generate_series(1, 1000) g; ANALYZE",
    );
    let query = "SELECT row_number() OVER w, rank() OVER w, dense_rank() OVER w FROM t
        WINDOW w AS (PARTITION BY team ORDER BY score) ORDER BY team, score LIMIT 7";
    assert_eq!(rows(&db, query), "1,1,1 2,2,2 3,2,2 4,4,3 1,1,1 2,1,1 3,3,2");
    assert_eq!(rows_read(&db, query), 7);
    let last = "SELECT rank() OVER (ORDER BY team) FROM t ORDER BY id DESC LIMIT 2";
    assert_eq!(rows(&db, last), "1000 995");
}

#[test]
fn a_filter_travels_with_the_result_of_its_subquery() {
    let db = database(
        "CREATE TABLE t (id int PRIMARY KEY, amount int);
         INSERT INTO t SELECT g, g % 1000 FROM generate_series(1, 4000) g;
         CREATE TABLE bound (amount int); INSERT INTO bound VALUES (998), (NULL)",
    );
    // With this limit the first page is as short as those of the store, so a program follows it.
    let query = |condition: &str| format!("SELECT id FROM t WHERE {condition} LIMIT 12");
    let ids = |condition: &str| {
        db.store.take_bytes_sent();
        (rows(&db, &query(condition)), db.store.take_bytes_sent())
    };
    let known = ids("amount > 998");
    let (found, bytes) = ids("amount > (SELECT max(amount) FROM bound)");
    assert_eq!(found, known.0);
    assert!(bytes < known.1 + 1_000, "{bytes} bytes, and {} with a constant", known.1);
    assert!(ids("amount > 998 + 0 * random()").1 > 2 * known.1);
    assert_eq!(ids("amount > (SELECT amount FROM bound WHERE amount IS NULL)").0, "");
    // The first rows do not need this subquery, and no row needs the next one, which would fail.
    assert_eq!(ids("id + 0 > 2000 AND amount = (SELECT max(amount) FROM bound)").0, "2998 3998");
    assert_eq!(ids("amount < 0 AND amount = (SELECT amount FROM bound)").0, "");
    let each = format!("cardinality(ARRAY({}))", query("amount > (SELECT g)"));
    assert_eq!(rows(&db, &format!("SELECT {each} FROM generate_series(997, 998) g")), "8 4");
}

#[test]
fn a_look_up_by_a_foreign_key_of_two_columns_expects_its_rows() {
    let db = database(
        "CREATE TABLE offer (part int, supplier int, PRIMARY KEY (part, supplier));
         CREATE TABLE sale (id int PRIMARY KEY, part int, supplier int);
         CREATE INDEX ON sale (part, supplier);
         INSERT INTO offer SELECT g, g FROM generate_series(0, 999) g;
         INSERT INTO sale SELECT g, g % 1000, g % 1000 FROM generate_series(1, 8000) g;
         ANALYZE",
    );
    let sales = "SELECT sum(id) FROM sale WHERE part = o.part AND supplier = o.supplier";
    let plan = rows(&db, &format!("EXPLAIN SELECT ({sales}) FROM offer o WHERE part = 5"));
    let (_, of_sales) = plan.split_once(" on sale ").expect(&plan);
    assert!(of_sales.split(')').next().is_some_and(|costs| costs.contains("rows=8 ")), "{plan}");
}

#[test]
fn values_above_a_correlated_aggregate_are_not_copied_into_each_other() {
    let db = database("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)");
    let counted = String::from("SELECT count(*) x FROM t b WHERE b.id = a.id");
    let doubled = (0..40).fold(counted, |inner, _| format!("SELECT x + x x FROM ({inner}) s"));
    assert_eq!(rows(&db, &format!("SELECT count(*) FROM t a WHERE id < ({doubled})")), "2");
}
