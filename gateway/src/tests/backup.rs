//! Backups between clusters in memory.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_backup_store as store;
use quorate_kvclient::sender::Outgoing;
use quorate_kvclient::testing::{FakeNode, FaultKind, OneNode, TestClock};
use quorate_kvclient::{Txn, runtime};
use quorate_maintenance::backup::HeldHistory;
use quorate_maintenance::backup::markers::{DeadRestores, RestoreMarker};
use quorate_planner::catalog::{ObjectId, TableDef};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{KvTxn, ScanRequest, Span};
use quorate_planner::names::QualifiedName;
use quorate_proto::pb::range_request::Body;
use quorate_proto::{Timestamp, pb};
use quorate_services::schema::key_names::CatalogNames;
use quorate_txn::clock::NodeClock;
use quorate_txn::config::{ATTEMPT_TIMEOUT, MAX_CLOCK_OFFSET, SAFE_POINT_LAG};
use quorate_txn::keys;
use quorate_txn::sorted_rows::Rows;
use tempfile::TempDir;

use crate::Gateway;
use crate::executor::{Executor, Hello, Outcome, Situation};

mod failures;
mod moments;
mod objects;
mod upgrades;

struct Cluster {
    physical: Arc<TestClock>,
    node: Arc<FakeNode>,
    gateway: Arc<Gateway>,
}

fn cluster() -> Cluster {
    cluster_with_id(Bytes::new())
}

fn cluster_with_id(id: Bytes) -> Cluster {
    let physical = TestClock::new();
    let clock = Arc::new(NodeClock::new(physical.clone(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let connector = Arc::new(OneNode(node.clone()));
    let gateway = Gateway::new(connector, clock, id, SAFE_POINT_LAG);
    Cluster { physical, node, gateway }
}

impl Cluster {
    /// Runs SQL and returns the rows of the last statement, with values separated by bars.
    async fn run(&self, text: &str) -> Result<Vec<String>, SqlError> {
        self.run_in(self.gateway.database(), text).await
    }

    /// Like `run`, in the given database.
    async fn run_in(&self, database: &str, text: &str) -> Result<Vec<String>, SqlError> {
        let (user, database) = (String::from("t"), database.to_owned());
        let hello = Hello { user, database, settings: Vec::new() };
        let mut session = Executor::open(self.gateway.clone(), hello)?;
        let mut found = Vec::new();
        for statement in session.split(text)? {
            let ready = session.prepare(statement, &[]).await?;
            found.clear();
            let outcome = session.run(&ready, Default::default(), Situation::default()).await?;
            if let Outcome::Rows(mut rows) | Outcome::Command { rows: Some(mut rows), .. } = outcome
            {
                while rows.next().await? {
                    let values: Vec<String> =
                        rows.texts()?.into_iter().map(Option::unwrap_or_default).collect();
                    found.push(values.join("|"));
                }
            }
            if !session.txn.in_block() {
                session.finish_implicit().await?;
            }
        }
        Ok(found)
    }

    async fn ok(&self, text: &str) -> Vec<String> {
        self.run(text).await.unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    async fn refused(&self, text: &str) -> SqlError {
        match self.run(text).await {
            Ok(rows) => panic!("{text} gave {rows:?}"),
            Err(error) => error,
        }
    }

    /// The warnings of a restore that fails unless it accepts differences.
    async fn differences(&self, restore: &str) -> Vec<String> {
        let refused = self.refused(restore).await;
        assert_eq!(refused.sqlstate, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "{refused}");
        self.warnings(&format!("{restore} WITH accept_differences")).await
    }

    /// How many keys there are with a table's prefix.
    async fn keys_of(&self, id: u64) -> usize {
        let txn = Txn::begin(self.gateway.kv().clone(), true);
        let prefix = keys::table_prefix(id);
        let span = Span::new(prefix.clone(), keys::prefix_end(&prefix));
        txn.scan(ScanRequest::all(span)).await.unwrap().rows.len()
    }

    async fn tables(&self) -> Vec<TableDef> {
        let catalog = self.gateway.catalog().refresh().await.unwrap();
        let of_none = |table: &Arc<TableDef>| TableDef {
            id: ObjectId(0),
            storage_id: ObjectId(0),
            storage_since: Timestamp::ZERO,
            ..TableDef::clone(table)
        };
        let mut tables: Vec<TableDef> = catalog.tables().map(of_none).collect();
        tables.sort_by(|a, b| a.name.cmp(&b.name));
        tables
    }
}

/// The first id that an in-memory cluster allocates.
const FIRST_ID: u64 = 100;

/// A backup destination, and its SQL literal.
fn place() -> (TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("'file://{}'", folder.path().display());
    (folder, url)
}

/// The only file with this suffix in the only backup.
fn file(folder: &Path, end: &str) -> std::path::PathBuf {
    let backup = std::fs::read_dir(folder).unwrap().next().unwrap().unwrap().path();
    let files = std::fs::read_dir(backup).unwrap().map(|file| file.unwrap().path());
    files.filter(|file| file.to_string_lossy().ends_with(end)).min().unwrap()
}

const TYPES: &str = "CREATE TABLE types (id bigint PRIMARY KEY, b boolean, i2 smallint,
    i4 int DEFAULT 1 + 2, f4 real, f8 double precision, n numeric(12,3), t text DEFAULT 'ä''',
    v varchar(9), c char(3), by bytea, d date, ts timestamp, tz timestamptz, iv interval,
    u uuid, UNIQUE (t, i4)) WITH (gc_window = '2 days', replicas = 5,
    constraints = 'region=eu,zone=a', binding_constraints = false);
    INSERT INTO types VALUES
    (1, true, -2, 3, 1.5, 2e300, 123456789.125, 'x', 'y', 'z', '\\x00ff', '2026-12-19',
     '2026-12-19 10:11:12.000001', '2026-12-19 10:11:12+02', '1 mon 2 days 3 h',
     'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11');
    INSERT INTO types (id) VALUES (2); INSERT INTO types (id, t) VALUES (3, NULL), (4, NULL)";

#[tokio::test]
async fn tables_come_back_in_another_cluster_with_all_they_had() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok(TYPES).await;
    from.ok("CREATE TABLE \"No Key\" (a int); INSERT INTO \"No Key\" VALUES (1), (1), (NULL)")
        .await;
    from.ok("CREATE INDEX down ON types (d DESC, id); CREATE TABLE empty (a int)").await;
    let split = from
        .gateway
        .catalog()
        .refresh()
        .await
        .unwrap()
        .table(&QualifiedName::public("types"))
        .unwrap()
        .prefix();
    from.node.split(&[&split[..], b"\0\0\0\x01\x81"].concat());
    let done = from.ok(&format!("BACKUP INTO {url}")).await;
    assert!(done.len() == 1 && done[0].starts_with("3|7|"), "{done:?}");
    // The target uses other ids, and has a table that must survive.
    to.ok("CREATE TABLE other (a int); CREATE TABLE more (a int); DROP TABLE more").await;
    let asked: Arc<Mutex<Vec<Bytes>>> = Arc::default();
    let splits = asked.clone();
    to.node.set_fault(Some(Box::new(move |body| {
        if let Body::Split(split) = body {
            splits.lock().push(split.key.clone());
        }
        FaultKind::Pass
    })));
    assert_eq!(to.ok(&format!("RESTORE FROM {url}")).await, done);
    assert!(asked.lock().iter().any(|key| key.ends_with(b"\0\0\0\x01\x81")), "{asked:?}");
    for query in [
        "SELECT * FROM types ORDER BY id",
        "SELECT id FROM types WHERE t = 'x' AND i4 = 3",
        "SELECT id FROM types ORDER BY d DESC, id",
        "SELECT * FROM \"No Key\" ORDER BY a",
        "SELECT count(*) FROM empty",
    ] {
        assert_eq!(to.ok(query).await, from.ok(query).await, "{query}");
    }
    let mut tables = to.tables().await;
    tables.retain(|table| table.name.local() != "other");
    assert_eq!(tables, from.tables().await);
    let twice = to.refused("INSERT INTO types (id, t, i4) VALUES (9, 'x', 3)").await;
    assert_eq!(twice.sqlstate, SqlState::UNIQUE_VIOLATION);
    assert!(to.gateway.markers.list().await.unwrap().is_empty());
}

/// Rule Z1: a backup has a table as of its timestamp, whatever happens during the export.
#[tokio::test]
async fn a_backup_is_of_one_moment_whatever_comes_after_it() {
    let (from, to, (folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TABLE dropped (a int PRIMARY KEY); INSERT INTO dropped VALUES (1)").await;
    from.ok("CREATE TABLE truncated (a int PRIMARY KEY); INSERT INTO truncated VALUES (2)").await;
    from.ok("CREATE TABLE kept (a int PRIMARY KEY, b int); INSERT INTO kept VALUES (3, 4)").await;
    let dropped = from
        .gateway
        .catalog()
        .refresh()
        .await
        .unwrap()
        .table(&QualifiedName::public("dropped"))
        .unwrap()
        .id
        .0;
    let timestamp = from.gateway.backups.begin_snapshot().await.unwrap();
    from.ok("DROP TABLE dropped; TRUNCATE truncated").await;
    from.ok("UPDATE kept SET b = 5; INSERT INTO kept VALUES (6, 6); CREATE INDEX ON kept (b)")
        .await;
    from.ok("CREATE TABLE later (a int)").await;
    while from.keys_of(dropped).await > 0 {
        runtime::pause(Duration::from_millis(1)).await;
    }
    let place = store::open(&format!("file://{}", folder.path().display())).unwrap();
    let done = from.gateway.backups.export(timestamp, &[], place, None, false).await.unwrap();
    assert_eq!((done.tables, done.rows), (3, 3));
    to.ok(&format!("RESTORE FROM {url}")).await;
    let all = "SELECT a, 0 FROM dropped UNION ALL SELECT a, 0 FROM truncated
        UNION ALL SELECT * FROM kept ORDER BY 1";
    assert_eq!(to.ok(all).await, ["1|0", "2|0", "3|4"]);
}

/// Rule Z2: each incremental backup is a snapshot, even where deletions were garbage-collected.
#[tokio::test]
async fn changes_on_top_of_a_backup_make_the_later_moments() {
    let (from, (_folder, url)) = (cluster(), place());
    from.ok("CREATE TABLE t (a int PRIMARY KEY, b int); CREATE INDEX ON t (b)").await;
    from.ok("INSERT INTO t SELECT i, i FROM generate_series(1, 40) i").await;
    from.ok("CREATE TABLE gone (a int); INSERT INTO gone VALUES (1); CREATE TABLE u (a int)").await;
    from.ok("INSERT INTO u VALUES (1)").await;
    let latest = format!("BACKUP INTO LATEST IN {url}");
    // There is no base yet.
    let mut moments = from.ok(&latest).await;
    let mut states = Vec::new();
    let ask = "SELECT * FROM t ORDER BY a";
    let by_index = "SELECT a, b FROM t WHERE b > 0 ORDER BY b, a";
    for (round, change) in [
        "DELETE FROM t WHERE a % 4 = 0; UPDATE t SET b = -b WHERE a < 10; \
         INSERT INTO t VALUES (99, 0)",
        "INSERT INTO t VALUES (4, 4), (8, 8); DROP TABLE gone; TRUNCATE u; \
         INSERT INTO u VALUES (2)",
        "DELETE FROM t WHERE a > 20",
        "CREATE TABLE late (a int); INSERT INTO late VALUES (7)",
    ]
    .into_iter()
    .enumerate()
    {
        states.push((from.ok(ask).await, from.ok(by_index).await));
        from.ok(change).await;
        if round == 2 {
            forget_deletes(&from).await;
        }
        moments.extend(from.ok(&latest).await);
    }
    states.push((from.ok(ask).await, from.ok(by_index).await));
    let shown = from.ok(&format!("SHOW BACKUPS FROM {url}")).await;
    let kinds: Vec<&str> = shown.iter().filter_map(|row| row.split('|').nth(1)).collect();
    assert_eq!(kinds, ["full", "incremental", "incremental", "incremental", "incremental"]);
    for (timestamp, (rows, indexed)) in moments.iter().zip(&states) {
        let to = cluster();
        to.physical.advance(Duration::from_secs(3600));
        let timestamp = timestamp.rsplit('|').next().unwrap();
        to.ok(&format!("RESTORE FROM {url} AS OF SYSTEM TIME '{timestamp}'")).await;
        assert_eq!((&to.ok(ask).await, &to.ok(by_index).await), (rows, indexed), "{timestamp}");
    }
    let to = cluster();
    to.ok(&format!("RESTORE FROM {url}")).await;
    let last = "SELECT a FROM late UNION ALL SELECT a FROM u ORDER BY 1";
    assert_eq!(to.ok(last).await, ["2", "7"]);
    assert_eq!(to.refused("SELECT * FROM gone").await.sqlstate, SqlState::UNDEFINED_TABLE);
    // Another cluster's ids and timestamps are meaningless here.
    let rows = to.ok(&latest).await;
    assert!(rows[0].starts_with("3|"), "{rows:?}");
}

/// Rule Z2: with history, every timestamp between backups can be restored.
#[tokio::test]
async fn moments_between_backups_are_restored() {
    let (from, (_folder, url)) = (cluster(), place());
    from.ok("CREATE TABLE t (a int PRIMARY KEY, b int); CREATE INDEX ON t (b)").await;
    from.ok("INSERT INTO t SELECT i, 0 FROM generate_series(1, 20) i").await;
    let latest = format!("BACKUP INTO LATEST IN {url} WITH revision_history");
    from.ok(&latest).await;
    let ask = "SELECT a, b FROM t ORDER BY a";
    let now = || async {
        from.physical.advance(Duration::from_millis(5));
        let now = from.ok("SELECT clock_timestamp()").await.remove(0);
        from.physical.advance(Duration::from_millis(5));
        now
    };
    let mut moments = Vec::new();
    for (round, change) in [
        "UPDATE t SET b = 1 WHERE a % 3 = 0; DELETE FROM t WHERE a = 4",
        "UPDATE t SET b = 2 WHERE a % 6 = 0; INSERT INTO t VALUES (4, 4), (50, 5)",
        "DELETE FROM t WHERE a > 9",
        "CREATE TEMP TABLE passing (a int); INSERT INTO t VALUES (10, 10)",
        "DELETE FROM t; INSERT INTO t VALUES (1, 1)",
    ]
    .into_iter()
    .enumerate()
    {
        let token = format!("BEGIN; SET LOCAL quorate.commit_token = 'r{round}'; {change}; COMMIT");
        from.ok(&token).await;
        moments.push((now().await, from.ok(ask).await, round));
        if round == 2 {
            from.ok(&latest).await;
        }
    }
    from.ok(&latest).await;
    for (timestamp, rows, round) in &moments {
        let to = cluster();
        to.physical.advance(Duration::from_secs(3600));
        let restore = format!("RESTORE FROM {url} AS OF SYSTEM TIME '{timestamp}'");
        let done = to.ok(&restore).await;
        assert!(done[0].ends_with(timestamp), "{done:?} {timestamp}");
        assert_eq!(to.ok(ask).await, *rows, "{timestamp}");
        // A transaction that was not restored may be repeated.
        let status = |round: usize| format!("SELECT txn_status('r{round}')");
        assert_eq!(to.ok(&status(*round)).await, ["committed"], "{timestamp}");
        assert_eq!(to.ok(&status(round + 1)).await, ["aborted"], "{timestamp}");
    }
    let shown = from.ok(&format!("SHOW BACKUPS FROM {url}")).await;
    assert_eq!(shown.len(), 3);
}

/// One gateway runs a due backup, and history is retained until the next one.
#[tokio::test]
async fn scheduled_backups_are_made_in_time_and_tell_all_moments() {
    let (from, (_folder, url)) = (cluster(), place());
    from.ok("CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1)").await;
    let create = |name| {
        format!(
            "CREATE SCHEDULE {name} FOR BACKUP INTO {url} WITH revision_history RECURRING '@hourly'"
        )
    };
    from.ok(&create("s")).await;
    assert_eq!(from.refused(&create("s")).await.sqlstate, SqlState::DUPLICATE_OBJECT);
    let mut held = HeldHistory::new();
    let mut look = async |backups: usize| {
        for _ in 0..2 {
            from.gateway
                .backups
                .start_due(&from.gateway.builds, &mut <_>::default())
                .await
                .unwrap();
        }
        from.gateway.backups.hold_history(&mut held).await.unwrap();
        let shown = "SHOW SCHEDULES";
        while from.ok(shown).await[0].contains("running") {
            runtime::pause(Duration::from_millis(1)).await;
        }
        let made = match from.run(&format!("SHOW BACKUPS FROM {url}")).await {
            Ok(rows) => rows.len(),
            Err(error) if error.sqlstate == SqlState::UNDEFINED_FILE => 0,
            Err(error) => panic!("{error}"),
        };
        assert_eq!(made, backups, "{:?}", from.ok(shown).await);
    };
    look(0).await;
    from.physical.advance(Duration::from_secs(3600));
    look(1).await;
    from.ok("INSERT INTO t VALUES (2)").await;
    look(1).await;
    let oldest = from.gateway.kv().running.oldest();
    assert!(oldest.is_some(), "what comes after the last backup is kept");
    from.ok("PAUSE SCHEDULE s").await;
    from.physical.advance(Duration::from_secs(3600));
    look(1).await;
    assert_eq!(from.gateway.kv().running.oldest(), None);
    from.ok("RESUME SCHEDULE s").await;
    look(1).await;
    from.physical.advance(Duration::from_secs(3600));
    look(2).await;
    // In another cluster the schedule stays paused until an operator resumes it.
    let to = cluster();
    to.physical.advance(Duration::from_secs(3 * 3600));
    to.ok(&format!("RESTORE FROM {url}")).await;
    let shown = to.ok("SHOW SCHEDULES").await;
    assert!(shown.len() == 1 && shown[0].contains("|paused|"), "{shown:?}");
    from.ok("DROP SCHEDULE s; DROP SCHEDULE IF EXISTS s").await;
    assert_eq!(from.refused("DROP SCHEDULE s").await.sqlstate, SqlState::UNDEFINED_OBJECT);
    let wrong = create("w").replace("@hourly", "hourly");
    assert_eq!(from.refused(&wrong).await.sqlstate, SqlState::INVALID_PARAMETER_VALUE);
}

/// Advances the safe points to the present, so that deletions are garbage-collected.
async fn forget_deletes(cluster: &Cluster) {
    let catalog = cluster.gateway.catalog().refresh().await.unwrap();
    let rows = catalog.table(&QualifiedName::public("t")).unwrap().prefix();
    cluster.node.split(&rows);
    let safe_point = cluster.gateway.kv().clock().now().0;
    let raise = pb::RaiseSafePointRequest { safe_point, txn_floor: 0 };
    let request = Outgoing { key: rows, body: Body::RaiseSafePoint(raise) };
    cluster.gateway.kv().sender().settle(request, ATTEMPT_TIMEOUT).await.unwrap();
}

/// An interrupted full backup is continued.
#[tokio::test]
async fn a_backup_that_was_cut_off_is_gone_on_with() {
    let (from, to, (folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TABLE t (a int PRIMARY KEY, b int)").await;
    from.ok("INSERT INTO t SELECT i, i FROM generate_series(1, 40) i").await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    // Simulate an interruption before the end.
    let manifest = file(folder.path(), "MANIFEST");
    let text = std::fs::read_to_string(&manifest).unwrap();
    assert!(text.contains("\"span\":["));
    std::fs::rename(&manifest, manifest.with_file_name("PARTIAL")).unwrap();
    assert!(from.ok(&format!("SHOW BACKUPS FROM {url}")).await.is_empty());
    from.ok("DELETE FROM t WHERE a > 30; INSERT INTO t VALUES (50, 50)").await;
    from.ok(&format!("BACKUP INTO LATEST IN {url}")).await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    let ask = "SELECT count(*), sum(a) FROM t";
    assert_eq!(to.ok(ask).await, from.ok(ask).await);
}

/// Rules Z1 and R4: a backup fails if its snapshot is no longer readable.
#[tokio::test]
async fn a_backup_whose_versions_are_gone_fails() {
    let (from, (folder, url)) = (cluster(), place());
    from.ok("CREATE TABLE t (a int); INSERT INTO t VALUES (1)").await;
    let timestamp = from.gateway.backups.begin_snapshot().await.unwrap();
    let rows = from
        .gateway
        .catalog()
        .refresh()
        .await
        .unwrap()
        .table(&QualifiedName::public("t"))
        .unwrap()
        .prefix();
    // The catalog is in another range.
    from.node.split(&rows);
    let safe_point = from.gateway.kv().clock().now().0;
    let raise = pb::RaiseSafePointRequest { safe_point, txn_floor: 0 };
    let request = Outgoing { key: rows, body: Body::RaiseSafePoint(raise) };
    from.gateway.kv().sender().settle(request, ATTEMPT_TIMEOUT).await.unwrap();
    let place = store::open(&format!("file://{}", folder.path().display())).unwrap();
    let error = from.gateway.backups.export(timestamp, &[], place, None, false).await.unwrap_err();
    assert_eq!((error.sqlstate.code(), error.detail.is_some()), ("72000", true));
    assert!(from.ok(&format!("SHOW BACKUPS FROM {url}")).await.is_empty());
}

#[tokio::test]
async fn the_newest_backup_is_taken_or_the_one_that_is_named() {
    let (from, (folder, url)) = (cluster(), place());
    let shown = format!("SHOW BACKUPS FROM {url}");
    assert!(from.ok(&shown).await.is_empty());
    assert_eq!(
        from.refused(&format!("RESTORE FROM {url}")).await.sqlstate,
        SqlState::UNDEFINED_FILE
    );
    from.ok("CREATE TABLE t (a int); INSERT INTO t VALUES (1); CREATE TABLE u (a int)").await;
    let first = from.ok(&format!("BACKUP TABLE t INTO {url}")).await;
    from.ok("INSERT INTO t VALUES (2)").await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    from.ok("INSERT INTO t VALUES (3)").await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    // An interrupted backup is skipped.
    let last = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path()).max();
    std::fs::remove_file(last.unwrap().join("MANIFEST")).unwrap();
    let backups = from.ok(&shown).await;
    let counts: Vec<Vec<&str>> =
        backups.iter().map(|row| row.split('|').skip(1).take(3).collect()).collect();
    assert_eq!(counts, [["full", "1", "1"], ["full", "2", "2"]]);
    let time = first[0].rsplit('|').next().unwrap();
    let restored = async |restore: String| {
        let to = cluster();
        to.physical.advance(Duration::from_secs(60));
        to.ok(&restore).await;
        to.ok("SELECT count(*) FROM t").await.concat()
    };
    assert_eq!(restored(format!("RESTORE TABLE t FROM {url}")).await, "2");
    assert_eq!(restored(format!("RESTORE FROM {url} AS OF SYSTEM TIME '{time}'")).await, "1");
    let before = format!("RESTORE FROM {url} AS OF SYSTEM TIME '2000-01-01'");
    assert_eq!(from.refused(&before).await.sqlstate, SqlState::UNDEFINED_FILE);
}

#[tokio::test]
async fn what_cannot_be_done_is_refused_before_anything_is_written() {
    let (cluster, (folder, url)) = (cluster(), place());
    cluster.ok("CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1)").await;
    cluster.ok(&format!("BACKUP INTO {url}")).await;
    let sure = cluster.refused(&format!("RESTORE FROM {url}")).await;
    assert_eq!(sure.sqlstate, SqlState::DUPLICATE_TABLE);
    cluster.ok("DROP TABLE t; CREATE TABLE other (a int); CREATE INDEX t_pkey ON other (a)").await;
    let index = cluster.refused(&format!("RESTORE FROM {url}")).await;
    assert_eq!(index.sqlstate, SqlState::DUPLICATE_TABLE);
    assert!(index.message.contains("\"t_pkey\""), "{index}");
    assert!(cluster.gateway.markers.list().await.unwrap().is_empty());
    let missing = folder.path().join("no/such");
    for (text, state) in [
        (format!("BEGIN; BACKUP INTO {url}"), SqlState::ACTIVE_SQL_TRANSACTION),
        (format!("BEGIN; RESTORE FROM {url}"), SqlState::ACTIVE_SQL_TRANSACTION),
        (format!("BACKUP TABLE no INTO {url}"), SqlState::UNDEFINED_TABLE),
        (format!("RESTORE TABLE no FROM {url}"), SqlState::UNDEFINED_TABLE),
        (
            format!("SET default_transaction_read_only = on; RESTORE FROM {url}"),
            SqlState::READ_ONLY_SQL_TRANSACTION,
        ),
        (format!("BACKUP INTO 'file://{}'", missing.display()), SqlState::UNDEFINED_FILE),
        (format!("RESTORE FROM 'file://{}'", missing.display()), SqlState::UNDEFINED_FILE),
        (format!("SHOW BACKUPS FROM 'file://{}'", missing.display()), SqlState::UNDEFINED_FILE),
        (String::from("BACKUP INTO '/backups'"), SqlState::INVALID_PARAMETER_VALUE),
    ] {
        assert_eq!(cluster.refused(&text).await.sqlstate, state, "{text}");
    }
}

#[tokio::test]
async fn the_deepest_definitions_are_restored() {
    let (from, (_folder, url)) = (cluster(), place());
    from.run("CREATE TYPE t0 AS (a int)").await.expect("a type");
    for level in 0..100 {
        let objects = format!(
            "CREATE TABLE x{level} (v t{level}); CREATE TABLE y{level} (v t{level}[]);
             CREATE TYPE t{} AS (a t{level})",
            level + 1
        );
        for statement in objects.split(';') {
            // What is too deep for the catalog is refused.
            _ = from.run(statement).await;
        }
    }
    from.run(&format!("BACKUP INTO {url}")).await.expect("a backup");
    let to = cluster();
    to.run(&format!("RESTORE FROM {url}")).await.expect("a restore");
    to.run("SELECT v FROM y23").await.expect("the table is back");
}

#[tokio::test]
async fn an_empty_database_is_backed_up_too() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    let done = from.ok(&format!("BACKUP INTO {url}")).await;
    assert!(done[0].starts_with("0|0|0|"), "{done:?}");
    assert_eq!(to.ok(&format!("RESTORE FROM {url}")).await, done);
}

#[tokio::test]
async fn a_damaged_file_is_named_and_nothing_of_the_restore_is_seen() {
    let (from, to, (folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TABLE t (a int); INSERT INTO t VALUES (1)").await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    for (end, name) in [(".zst", "00000001.zst"), ("MANIFEST", "MANIFEST")] {
        let path = file(folder.path(), end);
        let whole = std::fs::read(&path).unwrap();
        let mut bytes = whole.clone();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 4;
        std::fs::write(&path, bytes).unwrap();
        let error = to.refused(&format!("RESTORE FROM {url}")).await;
        assert_eq!(error.sqlstate, SqlState::DATA_CORRUPTED);
        assert!(error.message.contains(name), "{error}");
        std::fs::write(&path, whole).unwrap();
    }
    std::fs::remove_file(file(folder.path(), ".zst")).unwrap();
    let gone = to.refused(&format!("RESTORE FROM {url}")).await;
    assert!(gone.message.contains("00000001.zst"), "{gone}");
    assert!(to.tables().await.is_empty());
}

/// Rule Z3: the data of a dead restore is deleted, and a restore that was alive after all fails.
#[tokio::test]
async fn a_restore_that_died_is_given_up() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1), (2)").await;
    from.ok("CREATE TABLE u (a int PRIMARY KEY); INSERT INTO u VALUES (3)").await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    // The restore dies before it has written the second table.
    to.node.set_fault(Some(Box::new(move |body| match body {
        Body::Ingest(file) => {
            let second = keys::table_prefix(keys::SHORT_KEYS + FIRST_ID + 1);
            let is_second = Rows(&file.rows).any(|(key, _)| key.starts_with(&second));
            if is_second { FaultKind::LoseRequest } else { FaultKind::Pass }
        }
        _ => FaultKind::Pass,
    })));
    let restore = format!("RESTORE FROM {url}");
    assert!(runtime::within(Duration::from_secs(5), to.run(&restore)).await.is_none());
    let marker = to.gateway.markers.list().await.unwrap();
    assert_eq!((marker.len(), to.keys_of(marker[0].first).await), (1, 2));
    assert!(to.tables().await.is_empty());
    to.node.set_fault(None);
    let (id, mut dead) = (marker[0].first, DeadRestores::new());
    let idle = async || {
        while to.gateway.builds.tables().contains(&ObjectId(id)) {
            runtime::pause(Duration::from_millis(1)).await;
        }
    };
    idle().await;
    to.gateway.markers.check_dead_restores(&mut dead).await.unwrap();
    idle().await;
    assert_eq!(to.keys_of(id).await, 2, "somebody may carry it out");
    for (rows, restores) in [(0, 1), (0, 1), (0, 0)] {
        to.physical.advance(Duration::from_secs(70));
        to.gateway.markers.check_dead_restores(&mut dead).await.unwrap();
        idle().await;
        let left = to.gateway.markers.list().await.unwrap().len();
        assert_eq!((to.keys_of(id).await, left), (rows, restores));
    }
}

#[tokio::test]
async fn a_restore_that_was_given_up_and_lives_makes_nothing_visible() {
    let to = cluster();
    let marker = RestoreMarker::new(7_000, 1);
    let _restoring = to.gateway.markers.create(&marker).await.unwrap();
    to.gateway.markers.check(&marker).await.unwrap();
    to.gateway.markers.give_up(marker).await.unwrap();
    let marked = to.gateway.markers.list().await.unwrap();
    to.gateway.markers.give_up(marked[0]).await.unwrap();
    assert!(to.gateway.markers.list().await.unwrap().is_empty());
    let error = to
        .gateway
        .restores
        .clone()
        .reveal(marker, Vec::new(), Default::default())
        .await
        .unwrap_err();
    assert_eq!(error.sqlstate, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
    // The marker is back, so the later writes are cleaned up too.
    assert_eq!(to.gateway.markers.list().await.unwrap().len(), 1);
}

/// Rule Z3: a transaction repeated by its token after a restore does not commit twice.
#[tokio::test]
async fn commit_tokens_come_back_where_there_is_none() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TABLE t (a int PRIMARY KEY)").await;
    let pay = |a, token: &str| {
        format!(
            "BEGIN; SET LOCAL quorate.commit_token = '{token}'; INSERT INTO t VALUES ({a}); COMMIT"
        )
    };
    from.ok(&pay(1, "one")).await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    to.ok("CREATE TABLE other (a int)").await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    assert_eq!(to.ok("SELECT txn_status('one')").await, ["committed"]);
    assert_eq!(to.refused(&pay(2, "one")).await.sqlstate, SqlState::UNIQUE_VIOLATION);
    to.ok(&pay(2, "two")).await;
}
