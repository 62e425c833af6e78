//! Statements that wait for a row lock, restart, or run other statements keep their constraints,
//! and have each of their effects once.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use futures::SinkExt as _;
use futures::future::poll_fn;
use quorate_tests::bank::{self, sqlstate};
use quorate_tests::process::wait_until_async;
use quorate_tests::shared::Database;
use tokio_postgres::{AsyncMessage, Client, SimpleQueryMessage};

use crate::groups::text;

const LIMIT: Duration = Duration::from_secs(60);
const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

/// A client that records its notices and notifications.
struct Session {
    client: Client,
    /// A name that no other session of the shared cluster has.
    application: String,
    messages: Receiver<AsyncMessage>,
}

impl Session {
    async fn open(database: &Database) -> Self {
        let connected = tokio_postgres::connect(&database.url(0), tokio_postgres::NoTls).await;
        let (client, mut connection) = connected.expect("the node answers");
        let (sender, messages) = channel();
        tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
                // The test may have ended.
                let _ = sender.send(message);
            }
        });
        let application = format!("s{:x}", RandomState::new().hash_one(0));
        let session = Self { client, application, messages };
        session.run(&format!("SET application_name = {}", session.application)).await;
        session
    }

    /// The rows and the row counts of a text, or its SQLSTATE.
    async fn answer(&self, sql: &str) -> String {
        let messages = match self.client.simple_query(sql).await {
            Ok(messages) => messages,
            Err(error) => return error.code().map_or("no code", |code| code.code()).to_owned(),
        };
        let shown = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => {
                let values = (0..row.len()).map(|place| row.get(place).unwrap_or("null"));
                Some(values.collect::<Vec<_>>().join("|"))
            }
            SimpleQueryMessage::CommandComplete(count) => Some(format!("({count})")),
            _ => None,
        });
        shown.collect::<Vec<_>>().join(" ")
    }

    async fn run(&self, sql: &str) {
        self.client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }

    /// The messages of the notices since the last call.
    fn warnings(&self) -> Vec<String> {
        let text = |message| match message {
            AsyncMessage::Notice(notice) => Some(notice.message().to_owned()),
            _ => None,
        };
        self.messages.try_iter().filter_map(text).collect()
    }

    /// Runs a statement that has to wait for `holder`, who then commits.
    async fn answer_after(&self, holder: &Self, sql: &str) -> String {
        let commit = async {
            let is_waiting = async || {
                let locks = holder.answer("SHOW LOCKS").await;
                let fields: Vec<&str> = locks.split('|').collect();
                fields.windows(3).any(|lock| lock[0] == "waits" && lock[2] == self.application)
            };
            wait_until_async("the statement waits for a lock", LIMIT, is_waiting).await;
            holder.run("COMMIT").await;
        };
        tokio::join!(self.answer(sql), commit).0
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_action_that_waits_for_a_row_still_changes_it() {
    let database = Database::alone().await;
    let (holder, waiter) = (Session::open(&database).await, Session::open(&database).await);
    let delete = "DELETE FROM parent WHERE id = 1 RETURNING id";
    let update = "UPDATE parent SET id = 2 WHERE id = 1 RETURNING id";
    for (action, sql, answer, children) in [
        ("DELETE CASCADE", delete, "1 (1)", "(0)"),
        ("DELETE SET NULL", delete, "1 (1)", "1|null|1 (1)"),
        ("UPDATE CASCADE", update, "2 (1)", "1|2|1 (1)"),
    ] {
        holder.run("CREATE TABLE parent (id int PRIMARY KEY)").await;
        let columns = format!("id int PRIMARY KEY, p int REFERENCES parent ON {action}, v int");
        holder.run(&format!("CREATE TABLE child ({columns})")).await;
        for level in LEVELS {
            holder.run("DELETE FROM child; DELETE FROM parent").await;
            holder.run("INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1, 1, 0)").await;
            holder.run("BEGIN; UPDATE child SET v = 1 WHERE id = 1").await;
            waiter.run(&format!("BEGIN ISOLATION LEVEL {level}")).await;
            assert_eq!(waiter.answer_after(&holder, sql).await, answer, "{action}, {level}");
            waiter.run("COMMIT").await;
            assert_eq!(holder.answer("SELECT * FROM child").await, children, "{action}, {level}");
        }
        holder.run("DROP TABLE child, parent").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_statement_sends_only_the_notifications_of_its_last_attempt() {
    let database = Database::create().await;
    let (holder, waiter) = (Session::open(&database).await, Session::open(&database).await);
    holder.run("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0)").await;
    waiter.run("LISTEN changes").await;
    holder.run("BEGIN; UPDATE t SET v = 1").await;
    waiter.run("BEGIN ISOLATION LEVEL READ COMMITTED").await;
    let sql = "UPDATE t SET v = v + 10 WHERE pg_notify('changes', v::text) IS NOT NULL";
    assert_eq!(waiter.answer_after(&holder, sql).await, "(1)");
    waiter.run("NOTIFY changes, 'end'; COMMIT").await;
    let mut payloads = Vec::new();
    let has_ended = async || {
        for message in waiter.messages.try_iter() {
            if let AsyncMessage::Notification(received) = message {
                payloads.push(received.payload().to_owned());
            }
        }
        payloads.last().is_some_and(|last| last == "end")
    };
    wait_until_async("the last notification arrives", LIMIT, has_ended).await;
    assert_eq!(payloads, ["1", "end"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_to_a_savepoint_undoes_set_constraints() {
    let database = Database::create().await;
    let session = Session::open(&database).await;
    session.run("CREATE TABLE t (id int PRIMARY KEY, up int REFERENCES t DEFERRABLE)").await;
    session.run("BEGIN; SAVEPOINT s; SET CONSTRAINTS ALL DEFERRED; ROLLBACK TO s").await;
    assert_eq!(session.answer("INSERT INTO t VALUES (1, 2)").await, "23503");
}

/// A recursion of this depth overflows the stack of a node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_depth_of_a_cascade_costs_no_stack() {
    let database = Database::create().await;
    let session = Session::open(&database).await;
    session.run("CREATE TABLE t (id int PRIMARY KEY, up int REFERENCES t ON DELETE CASCADE)").await;
    session.run("CREATE INDEX ON t (up)").await;
    session.run("INSERT INTO t SELECT g, nullif(g - 1, 0) FROM generate_series(1, 5000) g").await;
    assert_eq!(session.answer("DELETE FROM t WHERE id = 1").await, "(1)");
    assert_eq!(session.answer("SELECT count(*) FROM t").await, "0 (1)");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_retry_delivers_a_notice_once() {
    let database = Database::create().await;
    let (holder, waiter) = (Session::open(&database).await, Session::open(&database).await);
    holder.run("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0)").await;
    let warns = "NOT pg_cancel_backend(-id)";
    let update = format!("UPDATE t SET v = v + 1 WHERE {warns}");
    // The last one is replayed, because what it has read changes.
    let read = format!("SELECT id FROM t WHERE {warns}");
    for (before, count) in [(&[][..], 1), (&["BEGIN"], 1), (&["BEGIN", &read], 2)] {
        holder.run("BEGIN; UPDATE t SET v = v + 1").await;
        waiter.warnings();
        for sql in before {
            waiter.run(sql).await;
        }
        assert_eq!(waiter.answer_after(&holder, &update).await, "(1)", "{before:?}");
        let expected = vec!["PID -1 is not a PostgreSQL backend process"; count];
        assert_eq!(waiter.warnings(), expected, "{before:?}");
        waiter.run("COMMIT").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_action_does_not_write_to_a_table_that_is_held() {
    let database = Database::create().await;
    let (holder, other) = (Session::open(&database).await, Session::open(&database).await);
    holder.run("CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1)").await;
    holder.run("CREATE TABLE child (p int REFERENCES parent ON DELETE CASCADE, v int)").await;
    holder.run("INSERT INTO child VALUES (1, 1)").await;
    holder.run("BEGIN; ALTER TABLE child ALTER v TYPE text").await;
    other.run("SET lock_timeout = 100").await;
    assert_eq!(other.answer("DELETE FROM parent").await, "55P03");
    holder.run("COMMIT").await;
    assert_eq!(holder.answer("SELECT * FROM child JOIN parent ON p = id").await, "1|1|1 (1)");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_statement_in_the_changelog_finds_orphans() {
    let database = Database::create().await;
    let session = Session::open(&database).await;
    session.run("CREATE SCHEMA s; CREATE TABLE s.p (a int, b int, PRIMARY KEY (a, b))").await;
    session
        .run(r#"CREATE TABLE "C" (id int, "X" int, y int); INSERT INTO s.p VALUES (1, 2)"#)
        .await;
    session.run(r#"INSERT INTO "C" VALUES (1, 2, 1), (2, 1, 2), (3, NULL, 9)"#).await;
    let key = r#"CONSTRAINT k FOREIGN KEY (y, "X") REFERENCES s.p NOT VALID"#;
    session.run(&format!(r#"ALTER TABLE "C" ADD {key}"#)).await;
    let changelog = include_str!("../../../docs/changelog.md");
    let section = changelog.split_once("could commit orphans").expect("it has the section").1;
    let statement = section.split("```").nth(1).and_then(|block| block.strip_prefix("sql"));
    let queries = session.client.query_one(statement.expect("it has a statement"), &[]).await;
    let query: String = queries.expect("there is one foreign key").get(0);
    assert_eq!(session.answer(&query).await, "k|2|1|2 (1)");
}

/// A table `t` whose triggers of every kind write to `log` and raise a notice.
const LOGGED: &str = "
    CREATE TABLE t (id int PRIMARY KEY, v int);
    CREATE TABLE log (what text);
    INSERT INTO t VALUES (1, 0), (2, 0);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
    DECLARE what text := concat_ws(' ', TG_WHEN, NEW.id, NEW.v);
    BEGIN
        INSERT INTO log VALUES (what);
        RAISE NOTICE '%', what;
        RETURN NEW;
    END $$;
    CREATE TRIGGER a BEFORE INSERT OR UPDATE ON t EXECUTE FUNCTION note();
    CREATE TRIGGER b BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION note();
    CREATE TRIGGER c AFTER INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION note();
    CREATE TRIGGER d AFTER INSERT OR UPDATE ON t EXECUTE FUNCTION note()";

/// Checks that the triggers of `LOGGED` have fired exactly so, and empties the log.
async fn assert_fired(session: &Session, expected: &[&str]) {
    assert_eq!(session.warnings(), expected);
    let mut logged = expected.to_vec();
    logged.sort_unstable();
    let sql = "WITH gone AS (DELETE FROM log RETURNING what) SELECT what FROM gone ORDER BY 1";
    assert_eq!(session.answer(sql).await, format!("{} ({})", logged.join(" "), logged.len()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn triggers_of_a_restarted_statement_have_their_effects_and_notices_once() {
    let database = Database::create().await;
    let (holder, waiter) = (Session::open(&database).await, Session::open(&database).await);
    holder.run(LOGGED).await;
    let fired = ["BEFORE", "BEFORE 1 10", "BEFORE 2 11", "AFTER 1 10", "AFTER 2 11", "AFTER"];
    for begin in ["BEGIN ISOLATION LEVEL READ COMMITTED", "BEGIN", "SELECT"] {
        holder.run("UPDATE t SET v = 0; DELETE FROM log").await;
        holder.run("BEGIN; UPDATE t SET v = 1 WHERE id = 2; DELETE FROM log").await;
        waiter.run(begin).await;
        assert_eq!(waiter.answer_after(&holder, "UPDATE t SET v = v + 10").await, "(2)");
        if begin.starts_with("BEGIN") {
            waiter.run("COMMIT").await;
        }
        assert_fired(&waiter, &fired).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_fires_triggers_as_one_statement() {
    let database = Database::create().await;
    let session = Session::open(&database).await;
    session.run(LOGGED).await;
    let sink = session.client.copy_in("COPY t FROM STDIN").await.expect("the copy starts");
    let mut sink = std::pin::pin!(sink);
    for line in [&b"3\t30\n"[..], b"4\t40\n"] {
        sink.send(line).await.expect("a line is sent");
    }
    assert_eq!(sink.finish().await.expect("the copy ends"), 2);
    let fired = ["BEFORE", "BEFORE 3 30", "BEFORE 4 40", "AFTER 3 30", "AFTER 4 40", "AFTER"];
    assert_fired(&session, &fired).await;
}

/// W1: two blocks that PostgreSQL lets go on side by side do not wait for each other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn children_block_only_what_may_remove_their_parent() {
    let database = Database::create().await;
    let connect = async |node| bank::connect(&database.url(node)).await.expect("it answers");
    let (first, second) = (connect(0).await, connect(1).await);
    let schema = "CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE, n int, is_used bool);
        CREATE UNIQUE INDEX ON t (n) WHERE is_used;
        CREATE TABLE at_once (id int REFERENCES t);
        CREATE TABLE later (id int REFERENCES t INITIALLY DEFERRED);
        INSERT INTO t VALUES (1, 1, 1, true)";
    first.batch_execute(schema).await.expect("made");
    for (held, other, waits) in [
        ("INSERT INTO at_once VALUES (1)", "UPDATE t SET u = 1, is_used = false", false),
        ("INSERT INTO at_once VALUES (1)", "UPDATE t SET u = 2", true),
        ("INSERT INTO at_once VALUES (1)", "DELETE FROM t", true),
        ("INSERT INTO later VALUES (1)", "SELECT FROM t FOR UPDATE", false),
        ("UPDATE t SET is_used = false", "INSERT INTO t VALUES (2, 2, 1, true)", true),
        ("SELECT FROM t FOR UPDATE", "INSERT INTO t VALUES (2, 1) ON CONFLICT DO NOTHING", false),
    ] {
        let begin = "BEGIN ISOLATION LEVEL READ COMMITTED";
        first.batch_execute(&format!("{begin}; {held}")).await.expect(held);
        let limit = if waits { "100ms" } else { "1min" };
        let block = format!("{begin}; SET LOCAL lock_timeout = '{limit}'; {other}");
        let done = second.batch_execute(&block).await.map_err(|error| sqlstate(&error).to_owned());
        assert_eq!(done.err().as_deref(), waits.then_some("55P03"), "{held}; {other}");
        for client in [&first, &second] {
            client.batch_execute("ROLLBACK").await.expect("over");
        }
    }
}

/// Outside a block too, so that the table does not end without the row.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_insert_does_not_skip_a_row_that_is_being_deleted() {
    let database = Database::create().await;
    let connect = async |node| bank::connect(&database.url(node)).await.expect("it answers");
    let deleter = connect(0).await;
    let inserter = connect(1).await;
    let schema = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)";
    deleter.batch_execute(schema).await.expect("made");
    deleter.batch_execute("BEGIN; DELETE FROM t").await.expect("deleted");
    inserter.batch_execute("SET lock_timeout = '100ms'").await.expect("set");
    let insert = "INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING";
    assert_eq!(sqlstate(&inserter.execute(insert, &[]).await.expect_err("it waits")), "55P03");
    deleter.batch_execute("COMMIT").await.expect("committed");
    inserter.batch_execute("RESET lock_timeout").await.expect("reset");
    assert_eq!(inserter.execute(insert, &[]).await.expect("the key is free"), 1);
}

/// Rule D4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_routine_reads_no_row_with_columns_that_were_replaced_while_it_ran() {
    let database = Database::create().await;
    let reader = bank::connect(&database.url(0)).await.expect("it answers");
    let other = bank::connect(&database.url(1)).await.expect("it answers");
    let objects = "CREATE TABLE t (k int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 7);
        CREATE TABLE gate (); CREATE TABLE log (n int); CREATE SEQUENCE reached;
        CREATE FUNCTION stable() RETURNS int STABLE LANGUAGE plpgsql AS
            'BEGIN RETURN (SELECT v FROM t); END';
        CREATE FUNCTION f(how text) RETURNS int LANGUAGE plpgsql AS $$ BEGIN
            IF how = 'writes' THEN INSERT INTO log VALUES (1); END IF;
            PERFORM setval('reached', 2);
            PERFORM FROM gate;
            IF how = 'calls' THEN RETURN (SELECT stable() FROM gate RIGHT JOIN log ON true); END IF;
            RETURN (SELECT v FROM t WHERE k = 1);
        END $$";
    text(&other, objects).await;
    for level in ["READ COMMITTED", "REPEATABLE READ"] {
        for how in ["writes", "reads", "calls"] {
            text(
                &other,
                "DELETE FROM log; INSERT INTO log VALUES (0); SELECT setval('reached', 1)",
            )
            .await;
            text(&other, "BEGIN; LOCK gate").await;
            let query = format!("BEGIN ISOLATION LEVEL {level}; SELECT f('{how}'); COMMIT");
            let changing = async {
                let watcher = bank::connect(&database.url(2)).await.expect("it answers");
                wait_until_async("the function has begun", LIMIT, async || {
                    text(&watcher, "SELECT last_value FROM reached").await == "2"
                })
                .await;
                let change = "ALTER TABLE t DROP v; ALTER TABLE t ADD v int; UPDATE t SET v = 7";
                text(&other, &format!("{change}; COMMIT")).await;
            };
            assert_eq!(tokio::join!(text(&reader, &query), changing).0, "7", "{level}, {how}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_committed_heeds_what_others_commit_between_its_statements() {
    let database = Database::create().await;
    let [mine, other] = [Session::open(&database).await, Session::open(&database).await];
    let begin = "BEGIN ISOLATION LEVEL READ COMMITTED";
    mine.run(
        "CREATE TABLE parent (id int PRIMARY KEY, v text);
        CREATE TABLE child (id int REFERENCES parent INITIALLY DEFERRED)",
    )
    .await;

    mine.run(&format!("{begin}; INSERT INTO child VALUES (1)")).await;
    other.run("INSERT INTO parent VALUES (1, 'late')").await;
    assert_eq!(mine.answer("COMMIT").await, "(0)");
    mine.run(&format!("{begin}; DELETE FROM parent")).await;
    other.run("DELETE FROM child").await;
    assert_eq!(mine.answer("COMMIT").await, "(0)");

    other.run("INSERT INTO parent VALUES (2, 'first')").await;
    mine.run(&format!("{begin}; DECLARE c CURSOR FOR SELECT v FROM parent WHERE id = 2")).await;
    mine.run("FETCH c").await;
    other.run("DELETE FROM parent WHERE id = 2; INSERT INTO parent VALUES (2, 'second')").await;
    assert_eq!(mine.answer("DELETE FROM parent WHERE CURRENT OF c").await, "40001");
    mine.run("ROLLBACK").await;

    // No lock may fall on a row that the policies keep the role from changing.
    mine.run(
        "GRANT ALL ON parent TO pg_monitor; ALTER TABLE parent ENABLE ROW LEVEL SECURITY;
        CREATE POLICY seen ON parent FOR SELECT USING (true)",
    )
    .await;
    mine.run(&format!("{begin}; SET LOCAL ROLE pg_monitor")).await;
    mine.run("DECLARE c CURSOR FOR SELECT v FROM parent; FETCH c").await;
    assert_eq!(mine.answer("UPDATE parent SET v = '' WHERE CURRENT OF c").await, "0A000");
    mine.run("ROLLBACK").await;

    other.run("SELECT lo_from_bytea(7, 'abcd')").await;
    mine.run(&format!("{begin}; SELECT lo_open(7, 262144)")).await;
    assert_eq!(mine.answer("SELECT loread(0, 1)").await, "\\x61 (1)");
    other.run("SELECT lo_put(7, 0, 'XXXX')").await;
    assert_eq!(mine.answer("SELECT loread(0, 1)").await, "40001");
    mine.run("ROLLBACK").await;
}
