//! Sessions over a cluster in memory.

mod altering;
mod damage;
mod earlier;
mod features;
mod garbage;
mod implicit;
mod ingestion;
mod lifting;
mod listed;
mod new_functions;
mod privileges;
mod sequences;
mod statistics;
mod subscribing;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_kvclient::runtime;
use quorate_kvclient::testing::{FakeNode, FaultKind, OneNode, TestClock};
use quorate_planner::catalog::catalog_span;
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::Timestamp;
use quorate_proto::pb::range_request::Body;
use quorate_services::schema::key_names::CatalogNames;
use quorate_txn::clock::{NodeClock, Standing};
use quorate_txn::config::{MAX_CLOCK_OFFSET, SAFE_POINT_LAG};
use quorate_txn::injected_bugs::Bug;

use super::{Executor, Hello, Outcome, Situation};
use crate::Gateway;

pub(super) fn gateway(node: &Arc<FakeNode>, clock: &Arc<NodeClock>) -> Arc<Gateway> {
    Gateway::new(Arc::new(OneNode(node.clone())), clock.clone(), Bytes::new(), SAFE_POINT_LAG)
}

pub(super) fn session(gateway: &Arc<Gateway>) -> Executor {
    let hello = Hello {
        user: String::from("t"),
        database: gateway.database().to_owned(),
        settings: Vec::new(),
    };
    Executor::open(gateway.clone(), hello).unwrap()
}

/// Runs SQL and returns the number of rows of the last statement.
pub(super) async fn run(session: &mut Executor, text: &str) -> Result<usize, SqlError> {
    let mut count = 0;
    for statement in session.split(text)? {
        let ready = session.prepare(statement, &[]).await?;
        count = 0;
        if let Outcome::Rows(mut rows) =
            session.run(&ready, Default::default(), Situation::default()).await?
        {
            while rows.next().await? {
                count += 1;
            }
        }
        if !session.txn.in_block() {
            session.finish_implicit().await?;
        }
    }
    Ok(count)
}

/// Found by the simulator: on a node that had just started, the first client got "table does not
/// exist" if it began with a transaction block.
#[tokio::test]
async fn a_block_on_a_gateway_that_has_just_started_knows_the_tables() {
    let clock = NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
    let clock = Arc::new(clock);
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let first = gateway(&node, &clock);
    let text = "CREATE TABLE t (k bigint PRIMARY KEY); INSERT INTO t VALUES (1), (2)";
    run(&mut session(&first), text).await.unwrap();
    let started = gateway(&node, &clock);
    let text = "BEGIN; SELECT k FROM t";
    assert_eq!(run(&mut session(&started), text).await, Ok(2));
}

/// T3: on a node whose clock is off, every statement fails at once and nothing is written.
#[tokio::test]
async fn a_node_whose_clock_is_off_runs_no_statements_and_says_by_how_much() {
    let clock = NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
    let clock = Arc::new(clock);
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    let mut client = session(&gateway);
    run(&mut client, "CREATE TABLE t (k bigint PRIMARY KEY)").await.unwrap();
    run(&mut client, "BEGIN; INSERT INTO t VALUES (1)").await.unwrap();
    clock.set_standing(Standing::Off { ahead_us: Some(812_345) });
    for text in ["COMMIT", "SELECT k FROM t", "INSERT INTO t VALUES (2)", "BEGIN"] {
        let error = run(&mut client, text).await.unwrap_err();
        assert_eq!(error.sqlstate, SqlState::CANNOT_CONNECT_NOW, "{text}: {error:?}");
        assert!(error.message.contains("+812 ms"), "{text}: {error:?}");
        assert!(error.detail.as_ref().is_some_and(|d| d.contains("250ms")), "{text}: {error:?}");
    }
    clock.set_standing(Standing::Apart { ahead_us: Some(230_000) });
    assert_eq!(run(&mut client, "SELECT k FROM t").await, Ok(0));
}

/// T3: while its clock was off, a node may have read at a future timestamp, and would miss later
/// writes of other transactions.
#[tokio::test]
async fn a_block_that_lived_through_a_wrong_clock_neither_reads_on_nor_commits() {
    let clock = NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
    let clock = Arc::new(clock);
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    let mut client = session(&gateway);
    run(&mut client, "CREATE TABLE t (k bigint PRIMARY KEY); INSERT INTO t VALUES (0)")
        .await
        .unwrap();
    for (text, last) in
        [("SELECT k FROM t", "SELECT k FROM t"), ("INSERT INTO t VALUES (1)", "COMMIT")]
    {
        run(&mut client, &format!("BEGIN; {text}")).await.unwrap();
        clock.set_standing(Standing::Off { ahead_us: Some(812_345) });
        clock.set_standing(Standing::Agrees);
        let error = run(&mut client, last).await.unwrap_err();
        assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE, "{last}: {error:?}");
        assert!(error.message.contains("clock"), "{last}: {error:?}");
        client.fail();
        run(&mut client, "ROLLBACK").await.unwrap();
    }
    assert_eq!(run(&mut client, "SELECT k FROM t").await, Ok(1));
}

/// The only value of a text's last statement, as text; `None` for NULL.
async fn value(session: &mut Executor, text: &str) -> Result<Option<String>, SqlError> {
    let mut found = None;
    for statement in session.split(text)? {
        let ready = session.prepare(statement, &[]).await?;
        let (Outcome::Rows(mut rows) | Outcome::Command { rows: Some(mut rows), .. }) =
            session.run(&ready, Default::default(), Situation::default()).await?
        else {
            continue;
        };
        if rows.next().await? {
            found = rows.texts()?.swap_remove(0);
        }
        if !session.txn.in_block() {
            session.finish_implicit().await?;
        }
    }
    Ok(found)
}

/// A transaction gets an id once it has written and asks for one. Others use the id to look up its
/// outcome.
#[tokio::test]
async fn a_transaction_is_known_by_its_id() {
    let clock = NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
    let clock = Arc::new(clock);
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    let (mut one, mut other) = (session(&gateway), session(&gateway));
    run(&mut one, "CREATE TABLE t (k bigint PRIMARY KEY)").await.unwrap();
    let if_assigned = "SELECT pg_current_xact_id_if_assigned()";
    assert_eq!(value(&mut one, if_assigned).await, Ok(None));
    for (end, word) in [("COMMIT", "committed"), ("ROLLBACK", "aborted")] {
        run(&mut one, "BEGIN").await.unwrap();
        assert_eq!(value(&mut one, if_assigned).await, Ok(None));
        run(&mut one, &format!("INSERT INTO t VALUES ({})", end.len())).await.unwrap();
        let id = value(&mut one, if_assigned).await.unwrap().expect("it has written");
        assert_eq!(value(&mut one, "SELECT pg_current_xact_id()").await, Ok(Some(id.clone())));
        let asked = format!("SELECT pg_xact_status('{id}')");
        assert_eq!(value(&mut other, &asked).await, Ok(Some("in progress".into())));
        run(&mut one, end).await.unwrap();
        let mut said = value(&mut other, &asked).await.unwrap();
        // A rollback releases its locks after it has answered.
        for _ in 0..10_000 {
            if said.as_deref() != Some("in progress") {
                break;
            }
            runtime::pause(Duration::from_millis(1)).await;
            said = value(&mut other, &asked).await.unwrap();
        }
        assert_eq!(said.as_deref(), Some(word), "{end}");
    }
    let id = value(&mut one, "SELECT txid_current()").await.unwrap().expect("it gets one");
    let asked = format!("SELECT txid_status('{id}')");
    assert_eq!(value(&mut other, &asked).await, Ok(Some("committed".into())));
    let error = value(&mut other, &format!("SELECT txid_status({id} + 1)")).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::INVALID_PARAMETER_VALUE, "{error}");
    let error = value(&mut one, "SELECT txn_status('a'), 1").await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::FEATURE_NOT_SUPPORTED, "{error}");
    let error = value(&mut one, "SELECT lengthh('a')").await.unwrap_err();
    assert_eq!(error.message, "function lengthh(unknown) does not exist");
    assert_eq!((error.sqlstate, error.position), (SqlState::UNDEFINED_FUNCTION, Some(8)));
    let error = value(&mut one, "SELECT pg_xact_status('x')").await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::INVALID_TEXT_REPRESENTATION);
    let text = "BEGIN; SET LOCAL quorate.commit_token = 'mine'; SELECT pg_current_xact_id()";
    assert!(value(&mut one, text).await.unwrap().is_some());
}

#[tokio::test]
async fn a_snapshot_waits_for_the_oldest_open_id() {
    let clock = NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
    let clock = Arc::new(clock);
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    let [mut slow, mut fast, mut relay] = [(); 3].map(|()| session(&gateway));
    let table = "CREATE TABLE outbox (n int, txn xid8 DEFAULT pg_current_xact_id())";
    run(&mut relay, table).await.unwrap();
    let settled = "SELECT array_agg(n ORDER BY txn)::text FROM outbox \
        WHERE txn < pg_snapshot_xmin(pg_current_snapshot())";
    // The id outlives the savepoint before it.
    let begun = "BEGIN; SAVEPOINT a; SELECT txid_current(); ROLLBACK TO a";
    run(&mut slow, begun).await.unwrap();
    run(&mut fast, "INSERT INTO outbox VALUES (2)").await.unwrap();
    assert_eq!(value(&mut relay, settled).await, Ok(None));
    run(&mut slow, "INSERT INTO outbox VALUES (1); COMMIT").await.unwrap();
    assert_eq!(value(&mut relay, settled).await, Ok(Some("{1,2}".into())));
    run(&mut slow, "BEGIN; INSERT INTO outbox VALUES (3)").await.unwrap();
    run(&mut fast, "INSERT INTO outbox VALUES (4)").await.unwrap();
    assert_eq!(value(&mut relay, settled).await, Ok(Some("{1,2}".into())));
    drop(slow);
    while value(&mut relay, settled).await != Ok(Some("{1,2,4}".into())) {
        runtime::pause(Duration::from_millis(1)).await;
    }
}

/// A session with a table, for running several transactions in turn.
async fn client_of_a_table() -> Executor {
    let clock = NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
    let clock = Arc::new(clock);
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let mut client = session(&gateway(&node, &clock));
    run(&mut client, "CREATE TABLE t (k bigint PRIMARY KEY)").await.unwrap();
    client
}

async fn shows(session: &mut Executor, name: &str) -> String {
    value(session, &format!("SHOW {name}")).await.unwrap().unwrap_or_default()
}

/// Runs SQL that must fail, and handles the error as a session does.
async fn state_of(session: &mut Executor, text: &str) -> SqlState {
    let error = run(session, text).await.expect_err(text);
    session.fail();
    error.sqlstate
}

#[tokio::test]
async fn and_chain_hands_on_what_held_for_the_block() {
    let mut client = client_of_a_table().await;
    for end in ["COMMIT AND CHAIN", "ROLLBACK AND CHAIN"] {
        let begin = "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE";
        run(&mut client, &format!("{begin}; SELECT k FROM t; {end}")).await.unwrap();
        assert_eq!(shows(&mut client, "transaction_isolation").await, "serializable", "{end}");
        assert_eq!(shows(&mut client, "transaction_deferrable").await, "on", "{end}");
        let insert = "INSERT INTO t VALUES (1)";
        assert_eq!(state_of(&mut client, insert).await, SqlState::READ_ONLY_SQL_TRANSACTION);
        // Chaining also works from a failed block.
        run(&mut client, "ROLLBACK AND CHAIN").await.unwrap();
        assert_eq!(shows(&mut client, "transaction_isolation").await, "serializable", "{end}");
        assert_eq!(shows(&mut client, "transaction_read_only").await, "on", "{end}");
        run(&mut client, "COMMIT").await.unwrap();
        assert_eq!(shows(&mut client, "transaction_isolation").await, "repeatable read", "{end}");
        assert_eq!(state_of(&mut client, end).await, SqlState::NO_ACTIVE_SQL_TRANSACTION);
    }
    let reset = "BEGIN ISOLATION LEVEL SERIALIZABLE; RESET ALL; COMMIT AND CHAIN";
    run(&mut client, reset).await.unwrap();
    assert_eq!(shows(&mut client, "transaction_isolation").await, "serializable");
    run(&mut client, "COMMIT").await.unwrap();
    let past = "BEGIN AS OF SYSTEM TIME '-1s'; COMMIT AND CHAIN";
    run(&mut client, past).await.unwrap();
    assert_eq!(shows(&mut client, "transaction_read_only").await, "on");
}

#[tokio::test]
async fn what_holds_for_a_block_is_settled_by_its_first_query() {
    let mut client = client_of_a_table().await;
    let (open, read_write) = (SqlState::ACTIVE_SQL_TRANSACTION, "SET TRANSACTION READ WRITE");
    run(&mut client, "BEGIN READ ONLY; SET TRANSACTION READ WRITE; COMMIT").await.unwrap();
    for before in ["SELECT k FROM t", "SAVEPOINT a"] {
        run(&mut client, &format!("BEGIN READ ONLY; {before}")).await.unwrap();
        assert_eq!(state_of(&mut client, read_write).await, open, "{before}");
        run(&mut client, "ROLLBACK").await.unwrap();
    }
    for lifted in [
        "RESET ALL",
        "RESET transaction_read_only; SET default_transaction_read_only = off",
        "SET default_transaction_read_only = on; RESET transaction_read_only; \
         SET default_transaction_read_only = off",
    ] {
        run(&mut client, "BEGIN READ ONLY; SELECT k FROM t").await.unwrap();
        let lifted = run(&mut client, lifted).await.err().map(|error| error.sqlstate);
        assert!(lifted.is_none_or(|state| state == open));
        let insert = state_of(&mut client, "INSERT INTO t VALUES (9)").await;
        assert_eq!(insert, SqlState::READ_ONLY_SQL_TRANSACTION);
        run(&mut client, "ROLLBACK").await.unwrap();
    }
    // Earlier statements of the same text belong to the block, at their isolation level.
    let text = "SELECT k FROM t; SET default_transaction_isolation = 'serializable'; BEGIN";
    for statement in client.split(text).unwrap() {
        let ready = client.prepare(statement, &[]).await.unwrap();
        client.run(&ready, Default::default(), Situation::default()).await.unwrap();
    }
    assert_eq!(shows(&mut client, "transaction_isolation").await, "repeatable read");
    run(&mut client, "ROLLBACK; RESET ALL").await.unwrap();
    let serializable = "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE";
    run(&mut client, "BEGIN; SAVEPOINT a").await.unwrap();
    assert_eq!(state_of(&mut client, serializable).await, open);
    run(&mut client, "ROLLBACK").await.unwrap();
    // The defaults apply to later blocks.
    let defaults = "BEGIN; SET default_transaction_isolation = 'serializable'; \
                    SET default_transaction_read_only = on";
    run(&mut client, defaults).await.unwrap();
    assert_eq!(shows(&mut client, "transaction_isolation").await, "repeatable read");
    run(&mut client, "INSERT INTO t VALUES (1); COMMIT").await.unwrap();
    assert_eq!(shows(&mut client, "transaction_isolation").await, "serializable");
    assert_eq!(shows(&mut client, "transaction_read_only").await, "on");
    let insert = "INSERT INTO t VALUES (2)";
    assert_eq!(state_of(&mut client, insert).await, SqlState::READ_ONLY_SQL_TRANSACTION);
    // Outside a block the setting applies to that statement alone.
    run(&mut client, "RESET ALL; SET transaction_read_only = on").await.unwrap();
    run(&mut client, insert).await.unwrap();
    // The statements of one query text are one transaction.
    let mut outcomes = Vec::new();
    for statement in client.split("SET TRANSACTION READ ONLY; INSERT INTO t VALUES (3)").unwrap() {
        let ready = client.prepare(statement, &[]).await.unwrap();
        let situation = Situation { in_list: true, ..Situation::default() };
        outcomes.push(
            client.run(&ready, Default::default(), situation).await.err().map(|e| e.sqlstate),
        );
    }
    assert_eq!(outcomes, [None, Some(SqlState::READ_ONLY_SQL_TRANSACTION)]);
    client.fail();
    run(&mut client, "INSERT INTO t VALUES (3)").await.unwrap();
}

#[tokio::test]
async fn what_is_of_one_transaction_is_not_said_of_a_session() {
    let clock = NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
    let clock = Arc::new(clock);
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    for name in ["quorate.commit_token", "transaction_isolation"] {
        let settings = vec![(name.to_owned(), String::from("serializable"))];
        let hello =
            Hello { user: String::from("t"), database: gateway.database().to_owned(), settings };
        let error = Executor::open(gateway.clone(), hello).err().expect(name);
        assert_eq!(error.sqlstate, SqlState::CANT_CHANGE_RUNTIME_PARAM, "{name}");
    }
}

/// A node, its clocks, and a gateway with a table `t` that has an index and one row.
async fn indexed() -> (Arc<TestClock>, Arc<NodeClock>, Arc<FakeNode>, Arc<Gateway>) {
    let physical = TestClock::new();
    let clock = NodeClock::new(physical.clone(), Timestamp::ZERO, MAX_CLOCK_OFFSET);
    let clock = Arc::new(clock);
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    let text = "CREATE TABLE t (k bigint PRIMARY KEY, v bigint); CREATE INDEX i ON t (v); \
                INSERT INTO t VALUES (1, 5)";
    run(&mut session(&gateway), text).await.unwrap();
    (physical, clock, node, gateway)
}

/// A snapshot uses all schema changes acknowledged before it was taken, whenever the block began:
/// it sees the current rows through the indexes that are still maintained. This does not rest
/// on table locks, which would make the changes wait.
#[tokio::test]
async fn a_block_uses_the_schema_as_of_its_snapshot() {
    Bug::TablesUnlocked.inject();
    let (_, _, _, gateway) = indexed().await;
    let (mut reader, mut other) = (session(&gateway), session(&gateway));
    let by_index = "SELECT k FROM t WHERE v = 5";
    run(&mut reader, "BEGIN").await.unwrap();
    run(&mut other, "TRUNCATE t; INSERT INTO t VALUES (42, 5)").await.unwrap();
    assert_eq!(value(&mut reader, by_index).await, Ok(Some("42".into())));
    run(&mut reader, "COMMIT; BEGIN").await.unwrap();
    run(&mut other, "DROP INDEX i; INSERT INTO t VALUES (43, 5)").await.unwrap();
    assert_eq!(run(&mut reader, by_index).await, Ok(2));
    // At READ COMMITTED each statement takes a snapshot.
    run(&mut reader, "COMMIT; BEGIN ISOLATION LEVEL READ COMMITTED").await.unwrap();
    assert_eq!(run(&mut reader, by_index).await, Ok(2));
    run(&mut other, "TRUNCATE t; INSERT INTO t VALUES (44, 5)").await.unwrap();
    assert_eq!(value(&mut reader, by_index).await, Ok(Some("44".into())));
    // A transaction that has written keeps its catalog, and can neither read on nor commit.
    run(&mut reader, "INSERT INTO t VALUES (45, 5)").await.unwrap();
    run(&mut other, "TRUNCATE t").await.unwrap();
    assert_eq!(state_of(&mut reader, by_index).await, SqlState::SERIALIZATION_FAILURE);
    run(&mut reader, "ROLLBACK").await.unwrap();
    assert_eq!(run(&mut reader, by_index).await, Ok(0));
    // The same holds after locking, because the locks are on rows of the old storage.
    run(&mut other, "INSERT INTO t VALUES (46, 5)").await.unwrap();
    run(&mut reader, "BEGIN ISOLATION LEVEL READ COMMITTED").await.unwrap();
    assert_eq!(run(&mut reader, "SELECT k FROM t FOR SHARE").await, Ok(1));
    run(&mut other, "TRUNCATE t; INSERT INTO t VALUES (46, 6)").await.unwrap();
    let write = "UPDATE t SET v = 7 WHERE k = 46";
    assert_eq!(state_of(&mut reader, write).await, SqlState::SERIALIZATION_FAILURE);
}

/// At REPEATABLE READ the old rows stay readable after the table's lock is lost, because they are
/// still stored.
#[tokio::test]
async fn a_snapshot_is_read_by_the_schema_it_was_taken_with() {
    Bug::TablesUnlocked.inject();
    let (_, _, _, gateway) = indexed().await;
    let (mut reader, mut other) = (session(&gateway), session(&gateway));
    run(&mut reader, "BEGIN; SELECT k FROM t").await.unwrap();
    run(&mut other, "DROP INDEX i; TRUNCATE t; INSERT INTO t VALUES (42, 5)").await.unwrap();
    let by_index = "SELECT k FROM t WHERE v = 5";
    assert_eq!(value(&mut reader, by_index).await, Ok(Some("1".into())));
}

/// A gateway that missed a change, and whose epoch has ended, refreshes the catalog before it
/// reads, and does not read if the refresh fails.
#[tokio::test]
async fn a_gateway_that_was_not_told_of_a_change_does_not_read_by_what_it_knew() {
    let (physical, clock, node, cut_off) = indexed().await;
    let mut reader = session(&cut_off);
    let mut other = session(&self::gateway(&node, &clock));
    let by_index = "SELECT k FROM t WHERE v = 5";
    assert_eq!(value(&mut reader, by_index).await, Ok(Some("1".into())));
    run(&mut other, "TRUNCATE t; INSERT INTO t VALUES (42, 5)").await.unwrap();
    node.begin_next_epoch();
    let catalog = catalog_span();
    node.set_fault(Some(Box::new(move |body| match body {
        Body::Scan(scan) if catalog.start <= scan.start && scan.start < catalog.end => {
            // Let the wait for the catalog time out.
            physical.advance(Duration::from_secs(60));
            FaultKind::LoseRequest
        }
        _ => FaultKind::Pass,
    })));
    assert_eq!(state_of(&mut reader, by_index).await, SqlState::CANNOT_CONNECT_NOW);
    assert_eq!(value(&mut reader, "SELECT 7").await, Ok(Some("7".into())), "no table is read");
    node.set_fault(None);
    assert_eq!(value(&mut reader, by_index).await, Ok(Some("42".into())));
}

/// E7: such a statement takes no snapshot.
#[tokio::test]
async fn a_statement_that_reads_no_key_uses_no_outdated_definition() {
    let (_, clock, node, cut_off) = indexed().await;
    let define = |result| {
        format!(
            "CREATE OR REPLACE VIEW v AS SELECT {result} AS n; \
             CREATE OR REPLACE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT {result}'"
        )
    };
    let mut reader = session(&cut_off);
    let mut other = session(&self::gateway(&node, &clock));
    run(&mut reader, &define(0)).await.unwrap();
    for (result, query) in [(1, "SELECT n FROM v"), (2, "SELECT f()")] {
        run(&mut reader, query).await.unwrap();
        run(&mut other, &define(result)).await.unwrap();
        node.epochs.lapse();
        assert_eq!(value(&mut reader, "SELECT 7").await, Ok(Some("7".into())));
        let mut answer = Box::pin(value(&mut reader, query));
        assert!(futures::poll!(answer.as_mut()).is_pending(), "{query}");
        node.begin_next_epoch();
        assert_eq!(answer.await, Ok(Some(result.to_string())), "{query}");
    }
}

/// Earlier statements of the same text belong to the block, which reports a duplicate key at once
/// like any block.
#[tokio::test]
async fn a_block_that_begins_behind_another_statement_is_told_of_a_duplicate_at_once() {
    let mut client = client_of_a_table().await;
    run(&mut client, "INSERT INTO t VALUES (1)").await.unwrap();
    for statement in client.split("SELECT k FROM t; BEGIN").unwrap() {
        let ready = client.prepare(statement, &[]).await.unwrap();
        client.run(&ready, Default::default(), Situation::default()).await.unwrap();
    }
    let insert = "INSERT INTO t VALUES (1)";
    assert_eq!(state_of(&mut client, insert).await, SqlState::UNIQUE_VIOLATION);
}

/// Rule K3: a key that was already checked is checked again after a partial rollback.
#[tokio::test]
async fn a_deferred_key_is_looked_at_again_after_rollback_to() {
    let (.., gateway) = indexed().await;
    let mut client = session(&gateway);
    let text = "CREATE TABLE p (id bigint PRIMARY KEY); \
                CREATE TABLE c (id bigint PRIMARY KEY, p bigint REFERENCES p \
                    DEFERRABLE INITIALLY DEFERRED)";
    run(&mut client, text).await.unwrap();
    for text in [
        "BEGIN",
        "INSERT INTO c VALUES (1, 7)",
        "SAVEPOINT s",
        "INSERT INTO p VALUES (7)",
        "SET CONSTRAINTS ALL IMMEDIATE",
        "ROLLBACK TO s",
    ] {
        run(&mut client, text).await.unwrap_or_else(|e| panic!("{text}: {e}"));
    }
    assert_eq!(state_of(&mut client, "COMMIT").await, SqlState::FOREIGN_KEY_VIOLATION);
    assert_eq!(run(&mut client, "SELECT 1 FROM c").await, Ok(0));
}

/// Rules K1 and K2: if a child is inserted while its parent is deleted, the transaction that
/// commits last fails, at every level, with and without an index on the child. Row locks would
/// make one of them wait (W1), so all are lost here.
#[tokio::test]
async fn a_child_and_the_end_of_its_parent_never_both_commit() {
    quorate_txn::injected_bugs::Bug::RowLocksForgotten.inject();
    let (.., gateway) = indexed().await;
    let text = "CREATE TABLE p (id bigint PRIMARY KEY, n int); \
                CREATE TABLE plain (id bigint PRIMARY KEY, p bigint REFERENCES p); \
                CREATE TABLE fast (id bigint PRIMARY KEY, p bigint REFERENCES p); \
                CREATE TABLE late (id bigint PRIMARY KEY, p bigint REFERENCES p \
                    DEFERRABLE INITIALLY DEFERRED); \
                CREATE INDEX ON fast (p)";
    run(&mut session(&gateway), text).await.unwrap();
    let gone = ["DELETE FROM p WHERE id =", "UPDATE p SET id = -id WHERE id ="];
    let mut id = 0;
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        for (child, gone) in
            [("plain", gone[0]), ("fast", gone[0]), ("fast", gone[1]), ("late", gone[0])]
        {
            for child_first in [true, false] {
                id += 1;
                let case = format!("{level}, {child}, {gone}, {child_first}");
                run(&mut session(&gateway), &format!("INSERT INTO p VALUES ({id})")).await.unwrap();
                let (mut a, mut b) = (session(&gateway), session(&gateway));
                let insert = format!("INSERT INTO {child} VALUES ({id}, {id})");
                for (client, text) in [(&mut a, insert), (&mut b, format!("{gone} {id}"))] {
                    run(client, &format!("BEGIN ISOLATION LEVEL {level}")).await.unwrap();
                    run(client, &text).await.unwrap_or_else(|e| panic!("{case}: {text}: {e}"));
                }
                let (first, last) = if child_first { (&mut a, &mut b) } else { (&mut b, &mut a) };
                run(first, "COMMIT").await.unwrap_or_else(|e| panic!("{case}: {e}"));
                // A deferred key looks for the parent at the commit, and sees that it is gone.
                let wanted = match (child, child_first) {
                    ("late", false) => SqlState::FOREIGN_KEY_VIOLATION,
                    _ => SqlState::SERIALIZATION_FAILURE,
                };
                assert_eq!(state_of(last, "COMMIT").await, wanted, "{case}");
                let orphans = format!(
                    "SELECT 1 FROM {child} AS c LEFT JOIN p ON p.id = c.p WHERE p.id IS NULL"
                );
                assert_eq!(run(&mut session(&gateway), &orphans).await, Ok(0), "{case}");
            }
        }
    }
}

/// K1: only the removal of a parent conflicts.
#[tokio::test]
async fn changes_of_a_parent_do_not_refuse_its_children() {
    let (.., gateway) = indexed().await;
    let text = "CREATE TABLE p (id int PRIMARY KEY, n int); INSERT INTO p VALUES (1, 0); \
        CREATE TABLE c (p int REFERENCES p)";
    let (mut parent, mut child) = (session(&gateway), session(&gateway));
    run(&mut parent, text).await.unwrap();
    for level in ["READ COMMITTED", "REPEATABLE READ"] {
        let insert = format!("BEGIN ISOLATION LEVEL {level}; INSERT INTO c VALUES (1)");
        run(&mut child, &insert).await.unwrap();
        run(&mut parent, "UPDATE p SET n = n + 1; BEGIN; UPDATE p SET n = n + 1").await.unwrap();
        run(&mut child, "COMMIT").await.expect(level);
        run(&mut parent, "COMMIT").await.expect(level);
    }
    assert_eq!(run(&mut child, "SELECT * FROM c").await, Ok(2));
}

/// K3: neither sees the other's row before it commits.
#[tokio::test]
async fn two_never_commit_one_value_of_a_deferrable_unique_constraint() {
    let (.., gateway) = indexed().await;
    let (mut a, mut b) = (session(&gateway), session(&gateway));
    run(&mut a, "CREATE TABLE u (id int PRIMARY KEY, n int UNIQUE DEFERRABLE)").await.unwrap();
    run(&mut a, "BEGIN; INSERT INTO u VALUES (1, 7)").await.unwrap();
    run(&mut b, "BEGIN; INSERT INTO u VALUES (2, 7); COMMIT").await.unwrap();
    assert_eq!(state_of(&mut a, "COMMIT").await, SqlState::SERIALIZATION_FAILURE);
}

#[tokio::test]
async fn a_failing_row_shows_the_columns_that_its_update_has_not_decoded() {
    let mut client = client_of_a_table().await;
    let columns = "id int PRIMARY KEY, n int NOT NULL CHECK (n > 0), note text NOT NULL, gap text";
    run(&mut client, &format!("CREATE TABLE narrow ({columns})")).await.unwrap();
    run(&mut client, "INSERT INTO narrow VALUES (1, 1, 'kept')").await.unwrap();
    for value in ["0", "null"] {
        let update = format!("UPDATE narrow SET n = {value} WHERE id = 1");
        let error = run(&mut client, &update).await.unwrap_err();
        let row = format!("Failing row contains (1, {value}, kept, null).");
        assert_eq!(error.detail.as_deref(), Some(&row[..]));
    }
}
