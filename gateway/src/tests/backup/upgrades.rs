//! Backups of catalogs that have no level, and their restores.

use std::sync::atomic::Ordering;

use quorate_maintenance::backup::manifest::Manifest;
use quorate_proto::{MIXED_FORMAT_MIN, NEWEST_FORMAT};
use serde_json::json;

use super::moments::later;
use super::*;

const FOLDED: &str = "CREATE TABLE ärzte (имя int PRIMARY KEY); INSERT INTO ärzte VALUES (7);
    CREATE FUNCTION doctor() RETURNS int LANGUAGE plpgsql
        AS 'BEGIN RETURN (SELECT Имя FROM Ärzte); END';
    ALTER TABLE ärzte ALTER имя SET DEFAULT doctor()";

fn at_format(cluster: Cluster, format: u32) -> Cluster {
    cluster.node.format.store(format, Ordering::Relaxed);
    cluster
}

fn mixed() -> Cluster {
    at_format(cluster(), MIXED_FORMAT_MIN)
}

/// Changes the manifest of the newest backup.
async fn rewrite(url: &str, change: impl FnOnce(&mut Manifest)) {
    let place = store::open(url.trim_matches('\'')).unwrap();
    let folder = store::backups(&*place).await.unwrap().pop().unwrap();
    let mut manifest = Manifest::read(&*place, &folder).await.unwrap().unwrap();
    change(&mut manifest);
    manifest.write(&*place, &folder).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn written_definitions_are_resolved_and_their_indexes_rebuilt() {
    let (from, (_folder, url)) = (mixed(), place());
    from.ok(
        "CREATE TABLE t (name text CHECK (name <> '')); CREATE UNIQUE INDEX ON t (lower(name));
        INSERT INTO t VALUES ('Ann'); CREATE TABLE broken (a int CHECK (a > 0))",
    )
    .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    rewrite(&url, |manifest| {
        manifest.cluster_format = 16;
        for table in manifest.tables.iter_mut().map(|table| &mut table.definition) {
            table.resolved = false;
            let is_broken = table.name.local() == "broken";
            table.checks[0].sql = if is_broken { "lost(a)" } else { "NAME != ''" }.to_owned();
        }
    })
    .await;
    for format in [MIXED_FORMAT_MIN, NEWEST_FORMAT] {
        let to = at_format(cluster(), format);
        assert_eq!(to.warnings(&format!("RESTORE TABLE t FROM {url}")).await, [""; 0]);
        let table = to.tables().await.remove(0);
        assert!(table.resolved && table.indexes.iter().all(|index| !index.stale), "{format}");
        assert_eq!(to.refused("INSERT INTO t VALUES ('ANN')").await.sqlstate.code(), "23505");
        assert_eq!(to.refused("INSERT INTO t VALUES ('')").await.sqlstate.code(), "23514");
        let warnings = to.warnings(&format!("RESTORE TABLE broken FROM {url}")).await;
        assert!(matches!(&warnings[..], [only] if only.contains("broken")), "{warnings:?}");
        assert_eq!(to.refused("INSERT INTO broken VALUES (1)").await.sqlstate.code(), "55000");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_body_finds_the_names_that_its_database_has_folded() {
    let from = mixed();
    from.ok(FOLDED).await;
    let of_format: fn(&mut Manifest) = |manifest| manifest.cluster_format = 43;
    let of_setting: fn(&mut Manifest) = |manifest| manifest.folding.push(String::from("quorate"));
    for change in [of_format, of_setting] {
        let (_folder, url) = place();
        from.ok(&format!("BACKUP TABLE ärzte INTO {url}")).await;
        let kept = cluster();
        kept.ok(&format!("RESTORE FROM {url}")).await;
        assert_eq!(kept.refused("SELECT doctor()").await.sqlstate, SqlState::UNDEFINED_TABLE);
        rewrite(&url, change).await;
        for to in [mixed(), cluster()] {
            to.ok(&format!("RESTORE FROM {url}")).await;
            assert_eq!(to.ok("SELECT doctor()").await, ["7"]);
            assert_eq!(to.ok("SELECT count(*) FROM pg_db_role_setting").await, ["0"]);
            // The lifted routine is the one that the target has now.
            to.ok(&format!("RESTORE TABLE ärzte AS copy FROM {url}")).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chain_spans_the_upgrade_and_each_moment_is_lifted_from_its_format() {
    for what in ["", "TABLE ärzte"] {
        let (from, (_folder, url)) = (mixed(), place());
        from.ok(FOLDED).await;
        from.ok(&format!("BACKUP {what} INTO {url} WITH revision_history")).await;
        rewrite(&url, |manifest| assert_eq!(manifest.cluster_format, MIXED_FORMAT_MIN)).await;
        from.ok("INSERT INTO ärzte VALUES (8); DELETE FROM ärzte WHERE имя = 7").await;
        let moment = from.moment().await;
        let from = at_format(from, NEWEST_FORMAT);
        from.gateway.schema.upgrade().await.unwrap();
        from.ok("ALTER TABLE ärzte ADD b int DEFAULT 1; INSERT INTO ärzte VALUES (9)").await;
        from.ok(&format!("BACKUP {what} INTO LATEST IN {url} WITH revision_history")).await;
        rewrite(&url, |manifest| manifest.earlier.as_mut().unwrap().origin = Some(43)).await;

        let (then, now) = (later(), later());
        then.ok(&format!("RESTORE FROM {url} AS OF SYSTEM TIME '{moment}'")).await;
        assert_eq!(then.ok("TABLE ärzte").await, ["8"], "{what}");
        // The history of some tables was lifted when it was written.
        if what.is_empty() {
            assert_eq!(then.ok("SELECT doctor()").await, ["8"]);
        }
        now.ok(&format!("RESTORE FROM {url}")).await;
        assert_eq!(now.ok("TABLE ärzte ORDER BY 1").await, ["8|1", "9|1"], "{what}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_a_mixed_cluster_has_the_definitions_as_they_are_stored() {
    let (from, (_folder, url)) = (mixed(), place());
    from.ok("CREATE TABLE t (a int, b int GENERATED ALWAYS AS (a + 1) STORED)").await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    let computed_in = |table: &TableDef| table.column_named("b").unwrap().computed_in;
    rewrite(&url, |manifest| {
        assert_eq!(computed_in(&manifest.tables[0].definition), MIXED_FORMAT_MIN);
    })
    .await;
    for (to, is_mixed) in [(mixed(), true), (cluster(), false)] {
        to.ok(&format!("RESTORE FROM {url}")).await;
        assert_eq!(computed_in(&to.tables().await[0]) == MIXED_FORMAT_MIN, is_mixed);
        assert_eq!(to.gateway.catalog().refresh().await.unwrap().level().is_none(), is_mixed);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn default_privileges_that_a_backup_keeps_with_their_roles_come_back() {
    let (from, (_folder, url)) = (mixed(), place());
    from.ok("CREATE ROLE maker; CREATE ROLE reader; CREATE SCHEMA app AUTHORIZATION maker;
        ALTER DEFAULT PRIVILEGES FOR ROLE maker GRANT SELECT ON TABLES TO reader;
        ALTER DEFAULT PRIVILEGES FOR ROLE maker IN SCHEMA app GRANT INSERT ON TABLES TO reader")
        .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    rewrite(&url, |manifest| {
        use quorate_planner::catalog::roles::Scope;
        manifest.cluster_format = 23;
        let all = &mut manifest.definitions;
        let mut defaults = Vec::new();
        for entry in all.access.iter_mut().flat_map(|row| std::mem::take(&mut row.defaults)) {
            let schema = if let Scope::Schema(id) = entry.scope { Some(id) } else { None };
            for grant in entry.grants.iter().filter(|grant| grant.to != Some(entry.maker)) {
                defaults.push(json!({ "schema": schema, "sort": entry.sort, "grant": grant }));
            }
        }
        let maker = all.roles.iter_mut().find(|role| role.name == "maker").unwrap();
        let mut stored = serde_json::to_value(&*maker).unwrap();
        stored["defaults"] = defaults.into();
        *maker = serde_json::from_value(stored).unwrap();
    })
    .await;
    let granted = "SET ROLE maker; CREATE TABLE app.t (a int);
        SELECT has_table_privilege('reader', 'app.t', what)
        FROM unnest(ARRAY['SELECT', 'INSERT', 'DELETE']) what";
    for (what, database) in [("", "quorate"), ("DATABASE quorate AS copy", "copy")] {
        let to = cluster();
        to.ok(&format!("RESTORE {what} FROM {url}")).await;
        let found = to.run_in(database, granted).await;
        assert_eq!(found.unwrap(), ["t", "t", "f"], "{what}");
    }
}
