//! Budgets for the queries that applications send every day.
//!
//! `everyday.txt` has a line for each query: its name, the rows that it reads, the calls that it
//! makes, and its text. The counts hold for 2,000 orders and for 20,000, so they do not depend on
//! the size of the tables. `make fix` rewrites them.

use futures::executor::block_on;

use crate::testing::MemDb;

const QUERIES: &str = "src/tests/everyday.txt";

/// The file of queries with the counts for tables of a size.
fn counted(scale: u32, file: &str) -> String {
    let db = MemDb::new();
    let run = |sql: &str| block_on(db.run(sql)).unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    include_str!("everyday_schema.sql")
        .replace("SCALE", &scale.to_string())
        .lines()
        .for_each(|sql| drop(run(sql)));
    let count = |line: &str| {
        let [name, _, _, sql] = line.splitn(4, " | ").collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        run("BEGIN");
        let plan = run(&format!("EXPLAIN (ANALYZE, FORMAT JSON) {sql}")).rows.remove(0).remove(0);
        run("ROLLBACK");
        let report: serde_json::Value =
            serde_json::from_str(&plan.expect("a plan")).expect("it is JSON");
        let actual = &report[0]["Actual"];
        assert_ne!(actual["Rows"], 0, "{name} finds nothing");
        format!("{name} | {} | {} | {sql}\n", actual["Rows Read"], actual["RPC Rounds"])
    };
    file.lines().map(count).collect()
}

#[test]
fn everyday_queries_keep_to_their_budgets_at_any_size() {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(QUERIES);
    let mut file = std::fs::read_to_string(&path).expect("it can be read");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        file = counted(1, &file);
        std::fs::write(&path, &file).expect("it can be written");
    }
    for scale in [1, 10] {
        let found = counted(scale, &file);
        let others: Vec<&str> = found.lines().filter(|line| !file.contains(line)).collect();
        assert!(others.is_empty(), "with {} orders:\n{}", 2000 * scale, others.join("\n"));
    }
}
