//! Restores across schema changes, of single databases, and under other names.

use super::*;

impl Cluster {
    /// A moment that lies clearly between the statements before and after it.
    pub(super) async fn moment(&self) -> String {
        self.physical.advance(Duration::from_millis(5));
        let now = self.ok("SELECT clock_timestamp()").await.remove(0);
        self.physical.advance(Duration::from_millis(5));
        now
    }

    /// The columns, rows and indexes of all tables, and the views and sequences.
    async fn contents(&self) -> Vec<String> {
        let names =
            "SELECT relname, relkind FROM pg_class WHERE relnamespace = 'public'::regnamespace";
        let mut all = self.ok(&format!("{names} ORDER BY 1")).await;
        for line in all.clone() {
            if let Some(name) =
                ["|r", "|v", "|p"].iter().find_map(|suffix| line.strip_suffix(suffix))
            {
                all.extend(
                    self.ok(&format!("SELECT to_json(x)::text FROM {name} x ORDER BY 1")).await,
                );
            }
        }
        all
    }
}

pub(super) fn later() -> Cluster {
    let later = cluster();
    later.physical.advance(Duration::from_secs(3600));
    later
}

/// Rule Z2.
#[tokio::test]
async fn every_moment_of_a_migration_is_restored() {
    let (from, (_folder, url), (_other, of_table)) = (cluster(), place(), place());
    from.ok("CREATE TABLE t (id serial PRIMARY KEY, v int); CREATE TABLE other (a int)").await;
    from.ok("INSERT INTO t (v) VALUES (1), (2); CREATE ROLE secret_role").await;
    let back_up = async || {
        from.ok(&format!("BACKUP INTO LATEST IN {url} WITH revision_history")).await;
        from.ok(&format!("BACKUP TABLE t INTO LATEST IN {of_table} WITH revision_history")).await;
    };
    back_up().await;
    let mut moments = Vec::new();
    for change in [
        "INSERT INTO other VALUES (7); INSERT INTO t (v) VALUES (3)",
        "DROP TABLE other",
        "ALTER TABLE t ADD COLUMN w text DEFAULT 'w'; CREATE INDEX ON t (v)",
        "CREATE TYPE mood AS ENUM ('ok'); CREATE TABLE brief AS SELECT 'ok'::mood AS m",
        "ALTER TABLE t ALTER COLUMN v TYPE text USING v || '!'",
        "CREATE VIEW few AS SELECT id FROM t",
        "DROP TABLE brief; DROP TYPE mood; ALTER TABLE t DROP COLUMN w",
        "TRUNCATE t; INSERT INTO t (v) VALUES ('after')",
        "DROP TABLE t CASCADE; CREATE TABLE t (id serial PRIMARY KEY, z int)",
    ] {
        for statement in change.split("; ") {
            from.ok(statement).await;
        }
        let rows = from.ok("SELECT to_json(t)::text FROM t ORDER BY 1").await;
        moments.push((from.moment().await, from.contents().await, rows));
        if change.starts_with("CREATE TYPE") {
            back_up().await;
        }
    }
    back_up().await;
    for (moment, contents, rows) in &moments {
        let (all, one) = (later(), later());
        let done = all.ok(&format!("RESTORE FROM {url} AS OF SYSTEM TIME '{moment}'")).await;
        assert!(done[0].ends_with(moment), "{done:?} {moment}");
        assert_eq!(all.contents().await, *contents, "{moment}");
        one.ok(&format!("RESTORE FROM {of_table} AS OF SYSTEM TIME '{moment}'")).await;
        assert_eq!(one.ok("SELECT to_json(t)::text FROM t ORDER BY 1").await, *rows, "{moment}");
        assert_eq!(one.tables().await.len(), 1);
        assert!(one.ok("SELECT 1 FROM pg_roles WHERE rolname = 'secret_role'").await.is_empty());
        for cluster in [all, one] {
            cluster.ok("INSERT INTO t DEFAULT VALUES").await;
        }
    }
}

#[tokio::test]
async fn a_table_is_restored_beside_itself() {
    let (here, (_folder, url)) = (cluster(), place());
    here.ok("CREATE SEQUENCE shared; CREATE TABLE t (id serial, n int DEFAULT nextval('shared'),
        PRIMARY KEY (id)) PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF t DEFAULT;
        CREATE INDEX by_n ON t (n); CREATE VIEW v AS SELECT id FROM t; CREATE TABLE u (a int)")
        .await;
    here.ok("INSERT INTO t SELECT FROM generate_series(1, 3)").await;
    let before = here.moment().await;
    here.ok("TRUNCATE t").await;
    here.ok(&format!("BACKUP INTO {url} WITH revision_history")).await;
    let restore = |what| format!("RESTORE TABLE {what} FROM {url} AS OF SYSTEM TIME '{before}'");
    for taken in ["t", "t AS u", "t AS x, u AS x"] {
        assert_eq!(here.refused(&restore(taken)).await.sqlstate, SqlState::DUPLICATE_TABLE);
    }
    here.ok(&restore("t AS t_old")).await;
    here.ok("INSERT INTO t SELECT * FROM t_old; INSERT INTO t_old DEFAULT VALUES").await;
    assert_eq!(here.ok("SELECT count(*) FROM v").await, ["3"]);
    assert_eq!(here.ok("SELECT count(*), max(n) FROM t_old_low").await, ["4|4"]);
    assert_eq!(
        here.ok("SELECT pg_get_serial_sequence('t_old', 'id')").await,
        ["public.t_old_id_seq"]
    );
    here.ok("DROP INDEX t_old_by_n; DROP TABLE t_old; INSERT INTO t DEFAULT VALUES").await;
}

#[tokio::test]
async fn a_database_is_restored_alone_and_under_another_name() {
    let (here, (_folder, url)) = (cluster(), place());
    here.ok("CREATE TABLE first (a serial); INSERT INTO first DEFAULT VALUES").await;
    here.ok("CREATE DATABASE shop").await;
    let shop = "CREATE SCHEMA s; CREATE TYPE s.mood AS ENUM ('ok');
        CREATE TABLE s.item (id serial PRIMARY KEY, m s.mood); INSERT INTO s.item (m) VALUES ('ok');
        CREATE FUNCTION two() RETURNS int LANGUAGE sql RETURN 2;
        CREATE VIEW v AS SELECT m, two() FROM s.item";
    for statement in shop.split(';') {
        here.run_in("shop", statement).await.unwrap();
    }
    let before = here.moment().await;
    here.ok("DROP DATABASE shop").await;
    here.ok(&format!("BACKUP INTO {url} WITH revision_history")).await;
    let restore = |what| format!("RESTORE DATABASE {what} FROM {url} AS OF SYSTEM TIME '{before}'");
    for (what, name) in [("shop", "shop"), ("shop AS copy", "copy"), ("shop AS quorate", "quorate")]
    {
        here.ok(&restore(what)).await;
        here.run_in(name, "INSERT INTO s.item (m) VALUES ('ok')").await.unwrap();
        assert_eq!(here.run_in(name, "SELECT * FROM v").await.unwrap(), ["ok|2", "ok|2"], "{what}");
    }
    here.ok(&restore("quorate AS old")).await;
    assert_eq!(here.run_in("old", "SELECT * FROM first").await.unwrap(), ["1"]);
    assert!(here.run_in("copy", "SELECT * FROM first").await.is_err());
    assert_eq!(here.refused(&restore("shop")).await.sqlstate, SqlState::DUPLICATE_DATABASE);
    assert_eq!(here.refused(&restore("none")).await.sqlstate, SqlState::INVALID_CATALOG_NAME);
}

#[tokio::test]
async fn a_new_cluster_does_not_hide_the_backups_of_the_old_one() {
    let (old, new, (_folder, url)) = (cluster(), later(), place());
    old.ok("CREATE TABLE t AS SELECT 1 AS a").await;
    let made = old.ok(&format!("BACKUP INTO {url}")).await.remove(0);
    let moment = made.rsplit('|').next().unwrap();
    new.ok(&format!("RESTORE FROM {url}")).await;
    new.ok(&format!("BACKUP INTO {url} WITH revision_history")).await;
    new.ok(&format!("RESTORE TABLE t AS u FROM {url} AS OF SYSTEM TIME '{moment}'")).await;
    assert_eq!(new.ok("SELECT a FROM u").await, ["1"]);
}

#[tokio::test]
async fn a_restored_table_uses_the_sequence_and_the_enum_that_are_there() {
    let (here, (_folder, url)) = (cluster(), place());
    here.ok("CREATE SEQUENCE s; CREATE TYPE e AS ENUM ('b')").await;
    here.ok("CREATE TABLE t (id int DEFAULT nextval('s'), e e DEFAULT 'b')").await;
    here.ok("INSERT INTO t DEFAULT VALUES").await;
    here.ok(&format!("BACKUP INTO {url}")).await;
    here.ok("DROP TABLE t; ALTER TYPE e ADD VALUE 'a' BEFORE 'b'").await;
    here.ok(&format!("RESTORE TABLE t FROM {url}")).await;
    here.ok("INSERT INTO t (e) VALUES ('a')").await;
    assert_eq!(here.ok("SELECT id > 1, e FROM t ORDER BY e").await, ["t|a", "f|b"]);
}

#[tokio::test]
async fn a_policy_is_not_restored_without_the_table_that_it_reads() {
    let (here, (_folder, url)) = (cluster(), place());
    here.ok("CREATE TABLE member (n int); CREATE TABLE doc (n int)").await;
    here.ok("CREATE POLICY p ON doc USING (n IN (SELECT n FROM member, pg_roles))").await;
    here.ok(&format!("BACKUP INTO {url}")).await;
    here.ok("DROP TABLE doc, member").await;
    let refused = here.refused(&format!("RESTORE TABLE doc FROM {url}")).await;
    assert_eq!(refused.sqlstate, SqlState::UNDEFINED_TABLE);
    here.ok(&format!("RESTORE TABLE doc, member FROM {url}")).await;
    here.ok(&format!("RESTORE TABLE doc AS copy FROM {url}")).await;
}

/// No schema change follows the moment.
#[tokio::test]
async fn a_restored_sequence_is_where_it_was_at_the_moment() {
    let (from, (_folder, url)) = (cluster(), place());
    from.ok("CREATE TABLE t (id serial PRIMARY KEY)").await;
    from.ok(&format!("BACKUP INTO LATEST IN {url} WITH revision_history")).await;
    from.ok("INSERT INTO t SELECT FROM generate_series(1, 100)").await;
    let moment = from.moment().await;
    from.ok("DELETE FROM t; SELECT setval('t_id_seq', 1, false)").await;
    from.ok(&format!("BACKUP INTO LATEST IN {url} WITH revision_history")).await;
    let to = later();
    to.ok(&format!("RESTORE FROM {url} AS OF SYSTEM TIME '{moment}'")).await;
    assert_eq!(to.ok("SELECT count(*), nextval('t_id_seq') > max(id) FROM t").await, ["100|t"]);
}
