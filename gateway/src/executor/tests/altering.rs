//! Blocks that alter existing tables while other sessions write to them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_planner::error::SqlState;

use super::implicit::{cluster, rows, together};
use crate::executor::{Executor, Hello};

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
    let (_, _, mut own) = cluster();
    let mut other = another(&own);
    ok(&mut own, "CREATE TABLE t (id bigint PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1)")
        .await;
    for end in ["ROLLBACK", "COMMIT"] {
        // Rows committed after the snapshot was taken count too.
        ok(&mut own, "BEGIN; SELECT * FROM t").await;
        ok(&mut other, "INSERT INTO t VALUES (2, 2)").await;
        ok(&mut own, "CREATE UNIQUE INDEX tv ON t (v)").await;
        assert_eq!(rows(&mut own, "SELECT * FROM t WHERE v = 1").await, 1);
        let refused = state(&mut other, "INSERT INTO t VALUES (3, 2)").await;
        assert_eq!(refused, SqlState::OBJECT_IN_USE, "{end}");
        assert_eq!(rows(&mut other, "SELECT * FROM t").await, 2, "others read on");
        ok(&mut own, end).await;
        ok(&mut own, "DELETE FROM t WHERE id = 9").await;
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
    let (_, _, mut own) = cluster();
    let mut other = another(&own);
    ok(&mut own, "CREATE TABLE t (id bigint PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1)")
        .await;
    ok(&mut own, "BEGIN; SELECT * FROM t").await;
    ok(&mut other, "INSERT INTO t VALUES (2, 1), (3, NULL)").await;
    assert_eq!(state(&mut own, "CREATE UNIQUE INDEX ON t (v)").await, SqlState::UNIQUE_VIOLATION);
    ok(&mut own, "ROLLBACK; BEGIN; INSERT INTO t VALUES (4, 4)").await;
    let null = state(&mut own, "ALTER TABLE t ALTER v SET NOT NULL").await;
    assert_eq!(null, SqlState::NOT_NULL_VIOLATION);
    ok(&mut own, "ROLLBACK").await;
    ok(&mut other, "INSERT INTO t VALUES (5, 1)").await;
    assert_eq!(rows(&mut other, "SELECT * FROM t").await, 4, "it is let go");
}

/// Other sessions do not know a block's foreign key until the block commits.
#[tokio::test]
async fn a_parent_that_goes_before_the_commit_is_missed() {
    let (_, _, mut own) = cluster();
    let mut other = another(&own);
    ok(&mut own, "CREATE TABLE p (id bigint PRIMARY KEY); INSERT INTO p VALUES (1), (2)").await;
    ok(&mut own, "CREATE TABLE c (p bigint); INSERT INTO c VALUES (1)").await;
    ok(&mut own, "BEGIN; ALTER TABLE c ADD FOREIGN KEY (p) REFERENCES p").await;
    ok(&mut other, "DELETE FROM p WHERE id = 1").await;
    assert_eq!(state(&mut own, "COMMIT").await, SqlState::SERIALIZATION_FAILURE);
    ok(&mut own, "INSERT INTO c VALUES (3)").await;
}

/// D1, D2: concurrent writers do not fail while an index is built, and the index matches the table.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writers_go_on_while_an_index_is_built() {
    let (_, _, mut own) = cluster();
    ok(&mut own, "CREATE TABLE t (id bigint PRIMARY KEY, v int, w int)").await;
    ok(&mut own, "INSERT INTO t SELECT n, n % 7, 0 FROM generate_series(1, 300) n").await;
    let gateway = own.gateway.clone();
    let fresh = tokio::spawn(async move {
        while gateway.catalog().refresh().await.is_ok() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
    let done = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..3_i64)
        .map(|writer| {
            let (mut session, done) = (another(&own), done.clone());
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
    ok(&mut own, "CREATE INDEX tv ON t (v)").await;
    ok(&mut own, "CREATE UNIQUE INDEX tu ON t (id, w)").await;
    done.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
    fresh.abort();
    let all = rows(&mut own, "SELECT id FROM t").await;
    // Read through the index: each entry must refer to a row.
    assert_eq!(rows(&mut own, "SELECT v, id FROM t WHERE v > -1 ORDER BY v").await, all);
    for v in 0..12 {
        let by_index = rows(&mut own, &format!("SELECT id FROM t WHERE v = {v}")).await;
        assert_eq!(rows(&mut own, &format!("SELECT id FROM t WHERE v + 0 = {v}")).await, by_index);
    }
    ok(&mut own, "INSERT INTO t VALUES (9001, 1, 1), (9002, 1, 1)").await;
    let twice = together(&mut own, false, "CREATE UNIQUE INDEX ON t (v)").await.unwrap_err();
    assert_eq!(twice.sqlstate, SqlState::UNIQUE_VIOLATION);
    assert!(twice.message.starts_with("could not create unique index"), "{twice}");
    ok(&mut own, "INSERT INTO t VALUES (9003, 1, 1)").await;
}
