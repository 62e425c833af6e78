//! Blocks that alter existing tables while other sessions write to them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_planner::error::SqlState;
use quorate_proto::pb::range_request::Body;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::table_and_index;

use super::implicit::{cluster, rows, together};
use crate::executor::{Executor, Hello, Situation};

/// Another session of the same gateway.
fn another(session: &Executor) -> Executor {
    let database = session.gateway.database().to_owned();
    let hello = Hello { user: String::from("u"), database, settings: Vec::new() };
    Executor::open(session.gateway.clone(), hello).unwrap()
}

async fn ok(session: &mut Executor, text: &str) {
    together(session, false, text).await.unwrap_or_else(|error| panic!("{text}: {error}"));
}

async fn state(session: &mut Executor, text: &str) -> SqlState {
    together(session, false, text).await.unwrap_err().sqlstate
}

#[tokio::test]
async fn nobody_else_writes_to_a_table_that_a_block_alters() {
    let (_, _, mut session) = cluster();
    let mut other = another(&session);
    ok(&mut session, "CREATE TABLE t (id bigint PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1)")
        .await;
    for end in ["ROLLBACK", "COMMIT"] {
        // Rows committed after the snapshot was taken count too.
        ok(&mut session, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t").await;
        ok(&mut other, "INSERT INTO t VALUES (2, 2)").await;
        ok(&mut session, "CREATE UNIQUE INDEX tv ON t (v)").await;
        assert_eq!(rows(&mut session, "SELECT * FROM t WHERE v = 1").await, 1);
        let refused =
            state(&mut other, "SET LOCAL lock_timeout = 50; INSERT INTO t VALUES (3, 2)").await;
        assert_eq!(refused, SqlState::LOCK_NOT_AVAILABLE, "{end}");
        assert_eq!(rows(&mut other, "SELECT * FROM t").await, 2, "others read on");
        ok(&mut session, end).await;
        ok(&mut session, "DELETE FROM t WHERE id = 9").await;
        let duplicate = together(&mut other, false, "INSERT INTO t VALUES (3, 2)").await;
        match end {
            "COMMIT" => assert_eq!(duplicate.unwrap_err().sqlstate, SqlState::UNIQUE_VIOLATION),
            _ => ok(&mut other, "DELETE FROM t WHERE id > 1").await,
        }
    }
    assert_eq!(rows(&mut other, "SELECT id FROM t WHERE v = 2").await, 1);
}

#[tokio::test]
async fn rows_from_after_the_snapshot_of_a_block_are_looked_at() {
    let (_, _, mut session) = cluster();
    let mut other = another(&session);
    ok(&mut session, "CREATE TABLE t (id bigint PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1)")
        .await;
    ok(&mut session, "BEGIN; SELECT * FROM t").await;
    ok(&mut other, "INSERT INTO t VALUES (2, 1), (3, NULL)").await;
    assert_eq!(
        state(&mut session, "CREATE UNIQUE INDEX ON t (v)").await,
        SqlState::UNIQUE_VIOLATION
    );
    ok(&mut session, "ROLLBACK; BEGIN; INSERT INTO t VALUES (4, 4)").await;
    let null = state(&mut session, "ALTER TABLE t ALTER v SET NOT NULL").await;
    assert_eq!(null, SqlState::NOT_NULL_VIOLATION);
    ok(&mut session, "ROLLBACK").await;
    ok(&mut other, "INSERT INTO t VALUES (5, 1)").await;
    assert_eq!(rows(&mut other, "SELECT * FROM t").await, 4, "it is let go");
}

/// Other sessions do not know a block's foreign key until the block commits. The hold of the parent
/// protects it also where the table locks are lost.
#[tokio::test]
async fn the_parent_of_a_new_foreign_key_is_held() {
    Bug::TablesUnlocked.inject();
    for change in [
        "ALTER TABLE c ADD FOREIGN KEY (p) REFERENCES p",
        "CREATE TABLE d (p bigint REFERENCES p); INSERT INTO d VALUES (1)",
    ] {
        let (_, _, mut migrator) = cluster();
        let (mut early, mut late) = (another(&migrator), another(&migrator));
        ok(&mut migrator, "CREATE TABLE p (id bigint PRIMARY KEY); INSERT INTO p VALUES (1), (2)")
            .await;
        ok(&mut migrator, "CREATE TABLE c (p bigint); INSERT INTO c VALUES (1), (2)").await;
        ok(&mut early, "BEGIN; DELETE FROM p WHERE id = 2").await;
        ok(&mut migrator, &format!("BEGIN; {change}")).await;
        assert_eq!(state(&mut early, "COMMIT").await, SqlState::SERIALIZATION_FAILURE);
        ok(&mut late, "SET lock_timeout = 50").await;
        assert_eq!(state(&mut late, "DELETE FROM p").await, SqlState::LOCK_NOT_AVAILABLE);
        ok(&mut migrator, "COMMIT").await;
        assert_eq!(state(&mut late, "DELETE FROM p").await, SqlState::FOREIGN_KEY_VIOLATION);
    }
}

/// Whether two blocks both commit their changes when no lock makes one of them wait.
async fn both_commit(first: &str, second: &str) -> bool {
    Bug::TablesUnlocked.inject();
    let (_, _, mut a) = cluster();
    let mut b = another(&a);
    ok(&mut a, "CREATE TYPE e AS ENUM ('x'); CREATE TABLE t (v int); CREATE TABLE u (v int)").await;
    ok(&mut a, "CREATE SCHEMA s; CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1'").await;
    ok(&mut a, &format!("BEGIN; {first}")).await;
    ok(&mut b, &format!("BEGIN; {second}; COMMIT")).await;
    let committed = together(&mut a, false, "COMMIT").await;
    committed
        .inspect_err(|error| assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE))
        .is_ok()
}

/// D5
#[tokio::test]
async fn blocks_conflict_only_on_what_their_changes_depend_on() {
    for (first, second) in [
        ("CREATE TABLE a (v e)", "CREATE TABLE b (v e)"),
        ("ALTER TABLE t ALTER v SET NOT NULL", "DROP TABLE u"),
        ("DROP TABLE t", "CREATE VIEW w AS SELECT * FROM u"),
    ] {
        assert!(both_commit(first, second).await, "{first} beside {second}");
    }
    for (first, second) in [
        ("CREATE TABLE a (v int)", "CREATE VIEW a AS SELECT 1"),
        ("CREATE TABLE a (v e)", "DROP TYPE e"),
        ("CREATE TABLE s.a (v int)", "DROP SCHEMA s"),
        ("DROP SCHEMA s", "CREATE TABLE s.a (v int)"),
        ("DROP TYPE e", "CREATE TABLE a (v e)"),
        ("CREATE VIEW w AS SELECT v FROM t", "ALTER TABLE t DROP v"),
        ("CREATE VIEW w AS SELECT f()", "DROP FUNCTION f"),
        ("DROP TABLE t", "CREATE VIEW w AS SELECT * FROM t"),
        ("ALTER TABLE t ADD a int", "ALTER TABLE t ADD b int"),
    ] {
        assert!(!both_commit(first, second).await, "{first} beside {second}");
    }
}

/// W2: the lock has gone with a gateway, so another session writes.
#[tokio::test]
async fn the_owner_of_a_lost_table_lock_does_not_commit() {
    Bug::TablesUnlocked.inject();
    let (_, _, mut owner) = cluster();
    let mut other = another(&owner);
    ok(&mut owner, "CREATE TABLE t (n int)").await;
    ok(&mut owner, "BEGIN; LOCK TABLE t IN SHARE MODE; INSERT INTO t VALUES (1)").await;
    ok(&mut other, "INSERT INTO t VALUES (1)").await;
    assert_eq!(state(&mut owner, "COMMIT").await, SqlState::SERIALIZATION_FAILURE);
}

/// D4: a snapshot from before a change never shows a table as empty, or an index as complete.
#[tokio::test]
async fn an_old_snapshot_is_read_rightly_with_a_newer_catalog() {
    let (_, _, mut reader) = cluster();
    let mut other = another(&reader);
    for table in ["seen", "indexed", "rewritten"] {
        ok(&mut other, &format!("CREATE TABLE {table} AS SELECT generate_series(1, 500) v")).await;
    }
    ok(&mut reader, "BEGIN; SELECT * FROM seen").await;
    ok(&mut other, "CREATE INDEX ON indexed (v)").await;
    ok(&mut other, "ALTER TABLE rewritten ALTER v TYPE text").await;
    ok(&mut other, "CREATE TABLE made AS SELECT 1").await;
    assert_eq!(rows(&mut reader, "SELECT * FROM pg_class WHERE relname = 'made'").await, 0);
    assert_eq!(rows(&mut reader, "SELECT * FROM made").await, 0);
    assert_eq!(rows(&mut reader, "SELECT * FROM indexed WHERE v = 7").await, 1);
    let unreadable = state(&mut reader, "SELECT * FROM rewritten").await;
    assert_eq!(unreadable, SqlState::SERIALIZATION_FAILURE);
    // Here nothing that was read has changed, so the snapshot moves.
    ok(&mut reader, "ROLLBACK; BEGIN; SELECT * FROM seen").await;
    ok(&mut other, "ALTER TABLE rewritten ALTER v TYPE int USING v::int").await;
    assert_eq!(rows(&mut reader, "SELECT * FROM rewritten").await, 500);
}

/// The checks had looked for the key at the old snapshot, or found no index for `ON CONFLICT`.
#[tokio::test]
async fn constraints_are_checked_rightly_through_an_index_that_is_newer_than_the_snapshot() {
    let (_, _, mut writer) = cluster();
    let mut other = another(&writer);
    ok(&mut other, "CREATE TABLE p (k int UNIQUE, v int); INSERT INTO p VALUES (1, 1)").await;
    ok(&mut other, "CREATE TABLE c (k int REFERENCES p (k)); CREATE TABLE seen ()").await;
    for write in ["INSERT INTO c VALUES (1)", "INSERT INTO p VALUES (1) ON CONFLICT (k) DO NOTHING"]
    {
        ok(&mut writer, "BEGIN; SELECT FROM seen").await;
        ok(&mut other, "REINDEX TABLE p").await;
        ok(&mut writer, &format!("SELECT FROM p; {write}; COMMIT")).await;
    }
    let upsert = "INSERT INTO p VALUES (2, 1) ON CONFLICT (v) DO UPDATE SET v = 2";
    ok(&mut writer, &format!("BEGIN; CREATE UNIQUE INDEX ON p (v); {upsert}; COMMIT")).await;
    assert_eq!(rows(&mut other, "SELECT FROM p WHERE v = 2").await, 1);
}

/// A statement loses its locks when its block is replayed after a deadlock.
#[tokio::test]
async fn only_a_described_statement_must_keep_its_columns() {
    let (_, _, mut session) = cluster();
    ok(&mut session, "CREATE TABLE t (v int)").await;
    let statement = session.split("SELECT * FROM t").unwrap().remove(0);
    let prepared = session.prepare(statement, &[]).await.unwrap();
    ok(&mut session, "ALTER TABLE t ADD w int").await;
    for is_text in [false, true] {
        let situation = Situation { is_text, ..Situation::default() };
        assert_eq!(session.run(&prepared, Default::default(), situation).await.is_ok(), is_text);
    }
}

/// D4
#[tokio::test]
async fn a_plan_outlives_the_changes_of_other_objects() {
    let (_, _, mut session) = cluster();
    let mut other = another(&session);
    ok(&mut other, "CREATE SCHEMA s; CREATE TABLE t (id int PRIMARY KEY, v numeric)").await;
    ok(&mut session, "SET search_path = s, public").await;
    let texts =
        ["SELECT lower(v::text) FROM t WHERE id = 1", "UPDATE t SET v = v + 1", "DELETE FROM t"];
    let mut plans = async || {
        let mut plans = Vec::new();
        for text in texts {
            let statement = session.split(text).unwrap().remove(0);
            plans.push(session.prepare(statement, &[]).await.unwrap().plan.clone().unwrap());
        }
        session.finish_implicit().await.unwrap();
        plans
    };
    let mut before = plans().await;
    for (change, kept) in [
        ("CREATE TEMP TABLE t (id int)", [true; 3]),
        ("CREATE TABLE public.u (id int); CREATE VIEW w AS SELECT * FROM public.t", [true; 3]),
        ("ALTER TABLE u ADD FOREIGN KEY (id) REFERENCES public.t", [true, false, false]),
        ("ALTER TABLE public.t ADD x int", [false; 3]),
        ("CREATE TABLE s.t (id int PRIMARY KEY, v numeric)", [false; 3]),
    ] {
        ok(&mut other, change).await;
        let after = plans().await;
        assert!(before.iter().zip(&after).map(|(a, b)| Arc::ptr_eq(a, b)).eq(kept), "{change}");
        before = after;
    }
}

/// D1, D2: concurrent writers do not fail while an index is built, and the index matches the table.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writers_go_on_while_an_index_is_built() {
    let (_, _, mut altering) = cluster();
    ok(&mut altering, "CREATE TABLE t (id bigint PRIMARY KEY, v int, w int)").await;
    ok(&mut altering, "INSERT INTO t SELECT n, n % 7, 0 FROM generate_series(1, 300) n").await;
    let gateway = altering.gateway.clone();
    let fresh = tokio::spawn(async move {
        while gateway.catalog().refresh().await.is_ok() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
    let done = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..3_i64)
        .map(|writer| {
            let (mut session, done) = (another(&altering), done.clone());
            tokio::spawn(async move {
                let mut n = 0_i64;
                while !done.load(Ordering::Relaxed) || n < 20 {
                    n += 1;
                    let (id, new) = (1 + (n * 37 + writer * 100) % 300, 2000 + n * 3 + writer);
                    for text in [
                        format!("UPDATE t SET v = v + 1 WHERE id = {id}"),
                        format!("UPDATE t SET w = w + 1 WHERE id = {id}"),
                        format!("INSERT INTO t VALUES ({new}, {n}, 1)"),
                        format!("DELETE FROM t WHERE id = {}", new - 30),
                    ] {
                        // Nothing here blocks, so yield to the other tasks.
                        tokio::time::sleep(Duration::from_millis(1)).await;
                        // Retry conflicts, as a session does.
                        while let Err(error) = together(&mut session, false, &text).await {
                            let lost =
                                [SqlState::SERIALIZATION_FAILURE, SqlState::DEADLOCK_DETECTED];
                            assert!(lost.contains(&error.sqlstate), "{error}");
                        }
                    }
                }
            })
        })
        .collect();
    ok(&mut altering, "CREATE INDEX tv ON t (v)").await;
    ok(&mut altering, "CREATE UNIQUE INDEX tu ON t (id, w)").await;
    done.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
    fresh.abort();
    let all = rows(&mut altering, "SELECT id FROM t").await;
    // Read through the index: each entry must refer to a row.
    assert_eq!(rows(&mut altering, "SELECT v, id FROM t WHERE v > -1 ORDER BY v").await, all);
    for v in 0..12 {
        let by_index = rows(&mut altering, &format!("SELECT id FROM t WHERE v = {v}")).await;
        assert_eq!(
            rows(&mut altering, &format!("SELECT id FROM t WHERE v + 0 = {v}")).await,
            by_index
        );
    }
    ok(&mut altering, "INSERT INTO t VALUES (9001, 1, 1), (9002, 1, 1)").await;
    let twice = together(&mut altering, false, "CREATE UNIQUE INDEX ON t (v)").await.unwrap_err();
    assert_eq!(twice.sqlstate, SqlState::UNIQUE_VIOLATION);
    assert!(twice.message.starts_with("could not create unique index"), "{twice}");
    ok(&mut altering, "INSERT INTO t VALUES (9003, 1, 1)").await;
}

#[tokio::test]
async fn a_deleted_duplicate_leaves_the_other_row_in_the_index() {
    let (_, node, mut builder) = cluster();
    let mut writer = another(&builder);
    ok(&mut builder, "CREATE TABLE t (id bigint PRIMARY KEY, v int)").await;
    ok(&mut builder, "INSERT INTO t SELECT n, n % 29 FROM generate_series(1, 30) n").await;
    // The builder stops after its first rows, among which is the first of the two with v = 1.
    let has_begun = Arc::new(AtomicBool::new(false));
    let begun = has_begun.clone();
    node.hold_answers(Box::new(move |body| {
        let Body::Commit(commit) = body else { return false };
        table_and_index(&commit.writes[0].key).is_some() && !begun.swap(true, Ordering::Relaxed)
    }));
    let delete = async {
        while !has_begun.load(Ordering::Relaxed) {
            tokio::task::yield_now().await;
        }
        ok(&mut writer, "DELETE FROM t WHERE id = 30").await;
        node.release();
    };
    tokio::join!(ok(&mut builder, "CREATE UNIQUE INDEX ON t (v)"), delete);
    assert_eq!(
        state(&mut writer, "INSERT INTO t VALUES (31, 1)").await,
        SqlState::UNIQUE_VIOLATION
    );
}
