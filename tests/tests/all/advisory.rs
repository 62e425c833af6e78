//! Advisory locks of sessions at several nodes.

use std::time::Duration;

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use quorate_tests::shared::Database;
use tokio_postgres::Client;

use crate::groups::text;

/// How long anything may take.
const PATIENCE: Duration = Duration::from_secs(60);

async fn ask(client: &Client, sql: &str) -> bool {
    client.query_one(sql, &[]).await.expect(sql).get(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_session_at_a_time_has_a_lock() {
    let database = Database::alone().await;
    let one = bank::connect(&database.url(0)).await.expect("it answers");
    let other = bank::connect(&database.url(1)).await.expect("it answers");

    // A lock must be released as often as it was acquired.
    one.batch_execute("SELECT pg_advisory_lock(5); SELECT pg_advisory_lock(5)")
        .await
        .expect("free");
    assert!(!ask(&other, "SELECT pg_try_advisory_lock(5)").await);
    assert!(ask(&other, "SELECT pg_try_advisory_lock(0, 5)").await, "that is another lock");
    assert!(ask(&one, "SELECT pg_advisory_unlock(5)").await);
    assert!(!ask(&other, "SELECT pg_try_advisory_lock(5)").await);

    // Timeouts end a wait; without them the waiter gets the lock.
    let stopped = "SET statement_timeout = 300; SELECT pg_advisory_lock(6), pg_advisory_lock(5)";
    let stopped = other.batch_execute(stopped).await.expect_err("it is held");
    assert_eq!(sqlstate(&stopped), "57014");
    let impatient = "SET statement_timeout = 0; SET lock_timeout = 300; SELECT pg_advisory_lock(5)";
    let impatient = other.batch_execute(impatient).await.expect_err("it is held");
    assert_eq!(sqlstate(&impatient), "55P03");
    other.batch_execute("SET lock_timeout = 0").await.expect("set");
    let (waited, given) = tokio::join!(
        other.query_one("SELECT 1 FROM (VALUES (1)) v WHERE pg_advisory_lock(5) IS NOT NULL", &[]),
        ask(&one, "SELECT pg_advisory_unlock(5)"),
    );
    assert!(waited.is_ok() && given);
    assert!(!ask(&one, "SELECT pg_try_advisory_lock_shared(5)").await);
    assert!(ask(&other, "SELECT pg_advisory_unlock(5)").await, "it was counted once");
    assert!(!ask(&other, "SELECT pg_advisory_unlock(5)").await);
    assert!(ask(&one, "SELECT pg_try_advisory_lock_shared(5)").await);
    assert!(ask(&other, "SELECT pg_try_advisory_lock_shared(5)").await);

    // A transaction's lock ends with the transaction.
    one.batch_execute("BEGIN; SELECT pg_advisory_xact_lock(7)").await.expect("free");
    assert!(!ask(&other, "SELECT pg_try_advisory_xact_lock(7)").await);
    one.batch_execute("COMMIT").await.expect("committed");
    wait_until_async("it is free", PATIENCE, async || {
        ask(&other, "SELECT pg_try_advisory_xact_lock(7)").await
    })
    .await;

    // `ROLLBACK TO` releases only the locks that were first taken after its savepoint.
    let nested = "BEGIN; SELECT pg_advisory_xact_lock(10); SAVEPOINT s;
        SELECT pg_advisory_xact_lock(10), pg_advisory_xact_lock(11); ROLLBACK TO s";
    one.batch_execute(nested).await.expect("free");
    other.batch_execute("SELECT pg_advisory_xact_lock(11)").await.expect("it is released");
    assert!(!ask(&other, "SELECT pg_try_advisory_xact_lock(10)").await);
    one.batch_execute("COMMIT").await.expect("committed");

    // Row locks and advisory locks can form one deadlock.
    let make = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)";
    one.batch_execute(make).await.expect("made");
    one.batch_execute("BEGIN; SELECT * FROM t FOR UPDATE").await.expect("locked");
    other.batch_execute("BEGIN; SELECT pg_advisory_xact_lock(8)").await.expect("free");
    // The victim receives 40P01, or is retried when the other session is done.
    let ends = async |client: &Client, sql: &str| {
        let done = client.batch_execute(sql).await;
        client.batch_execute("ROLLBACK").await.expect("over");
        done.map_err(|error| sqlstate(&error)).or_else(|state| match state.as_str() {
            "40P01" => Ok(()),
            other => Err(other.to_owned()),
        })
    };
    let (first, second) = tokio::join!(
        ends(&one, "SELECT pg_advisory_xact_lock(8)"),
        ends(&other, "SELECT * FROM t FOR UPDATE"),
    );
    assert_eq!((first, second), (Ok(()), Ok(())));

    // A session's locks end with the session.
    one.batch_execute("SELECT pg_advisory_lock(9)").await.expect("free");
    assert!(!ask(&other, "SELECT pg_try_advisory_lock(9)").await);
    drop(one);
    wait_until_async("its locks are free", PATIENCE, async || {
        ask(&other, "SELECT pg_try_advisory_lock(9)").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_outlives_the_node_that_keeps_it() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::three().await;
    // One of the three victims leads the range that holds the locks.
    for (victim, at) in [(0, [1, 2]), (1, [2, 0]), (2, [0, 1])] {
        let holder = bank::connect(&cluster.url(at[0])).await.expect("it answers");
        let other = bank::connect(&cluster.url(at[1])).await.expect("it answers");
        holder.batch_execute("SELECT pg_advisory_lock(1)").await.expect("it is free");
        cluster.kill(victim);
        // The new leader has no queue, but the grant is stored.
        other.batch_execute("SELECT pg_advisory_lock(2)").await.expect("it is free in the end");
        assert!(!ask(&other, "SELECT pg_try_advisory_lock(1)").await, "victim {victim}");
        let holders = "SELECT count(pid) FROM pg_locks WHERE objid = 1 AND granted";
        assert_eq!(text(&other, holders).await, "1", "victim {victim}");
        assert!(ask(&holder, "SELECT pg_advisory_unlock(1)").await);
        assert!(ask(&other, "SELECT pg_try_advisory_lock(1)").await);
        cluster.restart(victim);
        cluster.wait_until_replicated(PATIENCE).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lock_of_a_dead_node_is_listed_until_it_is_free() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::three().await;
    let holder = bank::connect(&cluster.url(2)).await.expect("it answers");
    let other = bank::connect(&cluster.url(1)).await.expect("it answers");
    text(&holder, "SELECT pg_advisory_lock(1)").await;
    cluster.kill(2);
    let listed = "SELECT objid, pid, datname = current_database() \
                  FROM pg_locks JOIN pg_database d ON d.oid = database WHERE locktype = 'advisory'";
    for (what, rows) in [("it is listed", "1||t"), ("it is no longer listed", "")] {
        wait_until_async(what, PATIENCE, async || text(&other, listed).await == rows).await;
    }
    assert!(ask(&other, "SELECT pg_try_advisory_lock(1)").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_only_block_takes_many_locks_in_one_statement() {
    let database = Database::alone().await;
    let one = bank::connect(&database.url(0)).await.expect("it answers");
    let other = bank::connect(&database.url(1)).await.expect("it answers");
    let all = "SELECT count(*) FROM generate_series(1, 600) n WHERE pg_try_advisory_lock(n)";
    assert_eq!(text(&one, &format!("BEGIN READ ONLY; {all}; COMMIT")).await, "600");
    assert_eq!(text(&other, all).await, "0");
    let listed = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'";
    assert_eq!(text(&other, listed).await, "600");
    text(&one, "CREATE TABLE t (n int); INSERT INTO t VALUES (1)").await;
    text(&one, "SELECT pg_advisory_unlock_all()").await;
    assert_eq!(text(&one, listed).await, "0");
}

/// Each worker also has a shared lock that all others have.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_that_poll_for_jobs_do_each_once() {
    let database = Database::alone().await;
    let admin = bank::connect(&database.url(0)).await.expect("it answers");
    text(&admin, "CREATE TABLE done (job int)").await;
    let work = async |worker: usize| {
        let client = bank::connect(&database.url(worker % 2)).await.expect("it answers");
        for job in 1..=20 {
            assert!(ask(&client, "SELECT pg_try_advisory_lock_shared(0)").await);
            if ask(&client, &format!("SELECT pg_try_advisory_lock({job})")).await {
                if !ask(&client, &format!("SELECT EXISTS (SELECT FROM done WHERE job = {job})"))
                    .await
                {
                    text(&client, &format!("INSERT INTO done VALUES ({job})")).await;
                }
                assert!(ask(&client, &format!("SELECT pg_advisory_unlock({job})")).await);
            }
            assert!(ask(&client, "SELECT pg_advisory_unlock_shared(0)").await);
        }
    };
    futures::future::join_all((0..6).map(work)).await;
    assert_eq!(text(&admin, "SELECT count(*), count(DISTINCT job) FROM done").await, "20|20");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_that_was_lost_does_not_come_back_with_a_new_leader() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::three().await;
    let first = bank::connect(&cluster.url(2)).await.expect("it answers");
    let second = bank::connect(&cluster.url(1)).await.expect("it answers");
    second.batch_execute("CREATE TABLE turn (n int)").await.expect("made");
    first.batch_execute("SELECT pg_advisory_lock(1)").await.expect("it is free");
    cluster.freeze(2);
    let frozen_at = std::time::Instant::now();
    second.batch_execute("SELECT pg_advisory_lock(1)").await.expect("it is free in the end");
    assert!(frozen_at.elapsed() > Duration::from_secs(10), "a lock outlives a stall");
    assert!(ask(&second, "SELECT pg_advisory_unlock(1)").await);

    // Node 1 leads all ranges.
    cluster.kill(0);
    cluster.thaw(2);
    first.batch_execute("SELECT 1").await.expect_err("no answer suggests that it has the lock");
    wait_until_async("the first holder's session ends", PATIENCE, async || {
        first.batch_execute("INSERT INTO turn VALUES (1)").await.expect_err("its lock is lost");
        first.is_closed()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_change_does_not_commit_after_its_lock_is_lost() {
    let _permit = permit::light().await;
    let cluster = Cluster::three().await;
    let first = bank::connect(&cluster.url(2)).await.expect("it answers");
    let second = bank::connect(&cluster.url(1)).await.expect("it answers");
    text(&second, "CREATE TABLE turn (n int)").await;
    text(&second, "BEGIN ISOLATION LEVEL READ COMMITTED; INSERT INTO turn VALUES (1)").await;
    text(&first, "SELECT pg_advisory_lock(1)").await;
    let take_over = async {
        wait_for_a_waiter(&cluster.url(0)).await;
        cluster.freeze(2);
        text(&second, "SELECT pg_advisory_lock(1)").await;
        cluster.thaw(2);
        let commit = second.batch_execute("COMMIT").await;
        if commit.is_err() {
            text(&second, "INSERT INTO turn VALUES (1)").await;
        }
    };
    let (truncated, ()) = tokio::join!(first.batch_execute("TRUNCATE turn"), take_over);
    truncated.expect_err("its lock is lost");
    assert_eq!(text(&second, "SELECT count(*) FROM turn").await, "1");
}

async fn wait_for_a_waiter(url: &str) {
    let observer = bank::connect(url).await.expect("it answers");
    let waits = "SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted)";
    wait_until_async("a statement waits", PATIENCE, async || ask(&observer, waits).await).await;
}

/// Each statement waits for a row, and then runs again because the row has changed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retried_statement_holds_the_locks_that_its_last_attempt_took() {
    let database = Database::alone().await;
    let connect = async |node| bank::connect(&database.url(node)).await.expect("it answers");
    let (client, writer) = (connect(0).await, connect(1).await);
    let functions = "
        CREATE TABLE job (id int PRIMARY KEY, step int);
        INSERT INTO job VALUES (1, 0);
        CREATE FUNCTION claim() RETURNS bool LANGUAGE plpgsql AS $$
        DECLARE is_mine bool := pg_try_advisory_lock(1);
        BEGIN
            IF (SELECT step = 0 FROM job) THEN is_mine := NOT pg_advisory_unlock(1); END IF;
            UPDATE job SET step = step + 1;
            RETURN is_mine;
        END $$;
        CREATE FUNCTION claim_step() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
            PERFORM pg_advisory_lock(2), pg_advisory_xact_lock(3), pg_advisory_lock(10 + step)
            FROM job;
            UPDATE job SET step = step + 1;
        END $$;
        CREATE FUNCTION finish() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
            PERFORM pg_advisory_unlock(9), step FROM job;
            UPDATE job SET step = step + 1;
        END $$";
    text(&client, functions).await;
    let held = "SELECT string_agg(objid::text, ' ' ORDER BY objid) FROM pg_locks \
                WHERE locktype = 'advisory'";
    for (begin, end) in [("", ""), ("BEGIN ISOLATION LEVEL READ COMMITTED", "COMMIT")] {
        for (call, fails, locks) in
            [("claim()", false, "1 9"), ("claim_step()", false, "2 9 11"), ("finish()", true, "")]
        {
            text(&client, "UPDATE job SET step = 0; SELECT pg_advisory_lock(9)").await;
            text(&writer, "BEGIN; UPDATE job SET step = 1").await;
            text(&client, begin).await;
            let commit = async {
                wait_for_a_waiter(&database.url(0)).await;
                text(&writer, "COMMIT").await;
            };
            let sql = format!("SELECT {call}");
            let (called, ()) = tokio::join!(client.batch_execute(&sql), commit);
            // A block goes on from the statement of the routine, or starts the call again.
            if begin.is_empty() {
                assert_eq!(called.is_err(), fails, "{call}: {called:?}");
            }
            text(&client, end).await;
            if begin.is_empty() {
                let is_settled = async || text(&writer, held).await == locks;
                wait_until_async(call, PATIENCE, is_settled).await;
            }
            let count = "SELECT pg_advisory_unlock(2) AND pg_advisory_unlock(2)";
            assert!(!ask(&client, count).await, "{begin}: {call} has counted a lock twice");
            text(&client, "SELECT pg_advisory_unlock_all()").await;
        }
    }
}

/// Sessions in the first database and in `other`, and a second one there.
async fn in_two_databases(cluster: &Cluster) -> [Client; 3] {
    let first = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&first, "CREATE DATABASE other").await;
    let url = format!("{}/other", cluster.url(0).rsplit_once('/').expect("a path").0);
    let connect = async || bank::connect(&url).await.expect("it answers");
    [first, connect().await, connect().await]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_database_has_its_own_locks() {
    let _permit = permit::light().await;
    let cluster = Cluster::start(Options::replicated(1, 1)).await;
    let [first, other, rival] = in_two_databases(&cluster).await;
    // This statement waits for the format.
    text(&first, "REVOKE USAGE ON LANGUAGE sql FROM PUBLIC").await;
    for lock in ["pg_try_advisory_lock(149)", "pg_try_advisory_lock(1, 49)"] {
        let sql = &format!("SELECT {lock}");
        assert!(ask(&first, sql).await && ask(&other, sql).await, "{lock}");
        assert!(!ask(&rival, sql).await, "{lock}");
    }
    let databases = "SELECT count(DISTINCT database) FROM pg_locks WHERE objid = 149";
    assert_eq!(text(&first, databases).await, "2");
    assert!(ask(&other, "SELECT pg_advisory_unlock(149)").await);
    assert!(ask(&rival, "SELECT pg_try_advisory_lock(149)").await);
}

/// The trigger needs a newer catalog, in which its statement's table has changed too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_starts_again_if_its_table_is_changed_while_its_trigger_waits() {
    let database = Database::alone().await;
    let connect = async || bank::connect(&database.url(0)).await.expect("it answers");
    let (client, other) = (connect().await, connect().await);
    let made = "
        CREATE TABLE first (n int);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            PERFORM pg_advisory_xact_lock(7);
            INSERT INTO later VALUES (1);
            RETURN NEW;
        END $$;
        CREATE TRIGGER noted BEFORE INSERT ON first FOR EACH ROW EXECUTE FUNCTION note()";
    text(&other, made).await;
    text(&other, "SELECT pg_advisory_lock(7)").await;
    let change = async {
        wait_for_a_waiter(&database.url(0)).await;
        text(&other, "CREATE TABLE later (n int)").await;
        text(&other, "COMMENT ON TABLE first IS 'changed'").await;
        text(&other, "SELECT pg_advisory_unlock(7)").await;
    };
    tokio::join!(text(&client, "INSERT INTO first VALUES (1)"), change);
    assert_eq!(text(&client, "SELECT count(*) FROM first, later").await, "1");
}
