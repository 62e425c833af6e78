//! System tables build only the rows for the value of a key.

use futures::executor::block_on;

use crate::testing::MemDb;

fn rows(db: &MemDb, sql: &str) -> Vec<String> {
    let answer = block_on(db.run(sql)).unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    let text = |cell: &Option<String>| cell.clone().unwrap_or_else(|| "NULL".into());
    answer.rows.iter().map(|row| row.iter().map(text).collect::<Vec<_>>().join("|")).collect()
}

const SCHEMA: &str = "
    CREATE SCHEMA app;
    CREATE EXTENSION pg_stat_statements SCHEMA app;
    CREATE TYPE pair AS (a int, b text);
    CREATE DOMAIN small AS int CHECK (VALUE < 10);
    CREATE TABLE t (id serial PRIMARY KEY, code text UNIQUE, n small CHECK (n > 0));
    CREATE TABLE app.t (id int REFERENCES t, at date DEFAULT '2020-01-01') PARTITION BY RANGE (id);
    CREATE INDEX by_day ON app.t (at);
    CREATE TABLE app.low PARTITION OF app.t FOR VALUES FROM (0) TO (10);
    CREATE VIEW v AS SELECT id FROM t;
    CREATE TRIGGER same BEFORE UPDATE ON t FOR EACH ROW
        EXECUTE FUNCTION suppress_redundant_updates_trigger();
    COMMENT ON TABLE t IS 'a table';
    COMMENT ON COLUMN t.code IS 'a column';
    COMMENT ON INDEX app.by_day IS 'an index';
    COMMENT ON SCHEMA app IS 'a schema'";

#[test]
fn a_search_by_a_key_finds_what_a_scan_finds() {
    let db = MemDb::new();
    SCHEMA.split(';').for_each(|sql| drop(rows(&db, sql)));
    for (table, keys) in [
        ("pg_namespace", "oid nspname"),
        ("pg_class", "oid relname relnamespace"),
        ("pg_attribute", "attrelid"),
        ("pg_attrdef", "adrelid"),
        ("pg_index", "indrelid indexrelid"),
        ("pg_constraint", "conrelid oid confrelid connamespace"),
        ("pg_trigger", "tgrelid oid"),
        ("pg_description", "objoid"),
        ("pg_inherits", "inhrelid inhparent"),
        ("pg_partitioned_table", "partrelid"),
        ("pg_sequence", "seqrelid"),
        ("pg_tables", "tablename schemaname"),
        ("pg_indexes", "tablename indexname schemaname"),
        ("information_schema.tables", "table_name table_schema"),
        ("information_schema.columns", "table_name table_schema"),
        ("information_schema.table_constraints", "table_name table_schema"),
        ("information_schema.key_column_usage", "table_name table_schema"),
    ] {
        for key in keys.split(' ') {
            let values = rows(&db, &format!("SELECT DISTINCT {key} FROM {table}"));
            assert!(!values.is_empty(), "{table} has no rows");
            for value in values {
                let search = format!("SELECT * FROM {table} WHERE {key} = '{value}'");
                let plan = rows(&db, &format!("EXPLAIN {search}")).join("\n");
                assert!(plan.contains("Index Scan"), "{search}: {plan}");
                let scan = format!("SELECT * FROM {table} WHERE {key} || '' = '{value}'");
                assert_eq!(rows(&db, &search), rows(&db, &scan), "{search}");
            }
        }
    }
}

/// The queries with which drivers and migration tools look at one table.
#[test]
fn a_query_about_one_table_scans_no_system_table_that_grows() {
    let db = MemDb::new();
    for number in 0..100 {
        rows(&db, &format!("CREATE TABLE t{number} (id int PRIMARY KEY, n int DEFAULT 1)"));
    }
    for (sql, count) in [
        (
            "SELECT a.attname, pg_get_expr(d.adbin, d.adrelid) FROM pg_attribute a \
             LEFT JOIN pg_attrdef d ON a.attrelid = d.adrelid AND a.attnum = d.adnum \
             WHERE a.attrelid = 't7'::regclass AND a.attnum > 0",
            2,
        ),
        (
            "SELECT i.relname FROM pg_class t JOIN pg_index x ON t.oid = x.indrelid \
             JOIN pg_class i ON x.indexrelid = i.oid WHERE t.relname = 't7'",
            1,
        ),
        (
            "SELECT (SELECT count(*) FROM pg_constraint WHERE conrelid = c.oid) FROM pg_class c \
             WHERE relname = 't7'",
            1,
        ),
        ("SELECT oid FROM pg_class WHERE relname ~ '^(t7)$'", 1),
        ("SELECT oid FROM pg_class WHERE relname ~ '^(t7.)$'", 10),
        ("SELECT column_name FROM information_schema.columns WHERE table_name = 't7'", 2),
    ] {
        assert_eq!(rows(&db, sql).len(), count, "{sql}");
        let plan = rows(&db, &format!("EXPLAIN {sql}")).join("\n");
        assert!(!plan.contains("Seq Scan"), "{sql}: {plan}");
    }
}

#[test]
fn a_tenant_builds_only_its_rows_and_drops_only_its_dependents() {
    let db = MemDb::new();
    for n in 0..100 {
        rows(&db, &format!("CREATE SCHEMA t{n}"));
        rows(&db, &format!("CREATE TABLE t{n}.note (id serial PRIMARY KEY, body text)"));
    }
    for (sql, count) in [
        ("FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = 't7'", 3),
        ("FROM pg_class WHERE relname = 'note' AND relnamespace = 't7'::regnamespace", 1),
        ("FROM pg_tables WHERE schemaname = 't7'", 1),
        ("FROM information_schema.columns WHERE table_schema = 't7' AND table_name = 'note'", 2),
        ("FROM information_schema.tables WHERE table_name = 'note' AND table_schema = 't'", 0),
    ] {
        assert_eq!(rows(&db, &format!("SELECT 1 {sql}")).len(), count, "{sql}");
        let plan = rows(&db, &format!("EXPLAIN ANALYZE SELECT 1 {sql}")).join("\n");
        let removed =
            plan.lines().filter_map(|line| line.trim().strip_prefix("Rows Removed by Filter: "));
        let removed: usize = removed.map(|count| count.parse::<usize>().expect("a number")).sum();
        assert!(!plan.contains("Seq Scan") && removed < 10, "{sql}: {plan}");
    }
    let catalog = db.catalog().expect("a catalog");
    assert_eq!(catalog.tables_naming(&["note_id_seq", "t7"]).len(), 1);
    rows(&db, "CREATE TABLE t8.other (id int DEFAULT nextval('t7.note_id_seq'))");
    rows(&db, "DROP SCHEMA t7 CASCADE");
    assert_eq!(rows(&db, "SELECT count(*) FROM pg_attrdef"), ["99"]);
}
