//! What sessions see of each other.

use std::future::poll_fn;

use quorate_proto::{NEWEST_FORMAT, pb};
use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{Cluster, Options, ask};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use quorate_tests::shared::Database;

use crate::groups::{PATIENCE, refusal, text};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_ends_with_its_temporary_schema() {
    let database = Database::alone().await;
    let url = database.url(0);
    let owner = bank::connect(&url).await.expect("it answers");
    let other = bank::connect(&url).await.expect("it answers");
    owner.batch_execute("CREATE TABLE hidden (id int)").await.expect("created");
    owner.batch_execute("CREATE TEMP TABLE hidden (id int)").await.expect("created");
    let name = "SELECT nspname::text FROM pg_namespace WHERE oid = pg_my_temp_schema()";
    let name: String = owner.query_one(name, &[]).await.expect("it is there").get(0);
    other.batch_execute(&format!("DROP SCHEMA {name} CASCADE")).await.expect("dropped");
    owner.batch_execute("DROP TABLE hidden").await.expect_err("the session ends");
    other.batch_execute("TABLE hidden").await.expect("the permanent table stays");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_is_never_idle_ends_with_its_temporary_schema() {
    let database = Database::alone().await;
    let url = database.url(0);
    let owner = bank::connect(&url).await.expect("it answers");
    let other = bank::connect(&url).await.expect("it answers");
    owner.batch_execute("CREATE TABLE hidden (id int)").await.expect("created");
    let create = "BEGIN; CREATE TEMP TABLE hidden (id int); COMMIT AND CHAIN";
    owner.batch_execute(create).await.expect("created");
    let name = "SELECT nspname::text FROM pg_namespace WHERE nspname LIKE 'pg_temp%'";
    let name: String = other.query_one(name, &[]).await.expect("it is there").get(0);
    other.batch_execute(&format!("DROP SCHEMA {name} CASCADE")).await.expect("dropped");
    owner.batch_execute("COMMIT; DROP TABLE hidden").await.expect_err("the session ends");
    other.batch_execute("TABLE hidden").await.expect("the permanent table stays");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_are_seen_cancelled_and_ended() {
    let database = Database::alone().await;
    let url = database.url(0);
    let (watcher, worker) = (bank::connect(&url).await, bank::connect(&url).await);
    let (watcher, worker) = (watcher.expect("it answers"), worker.expect("it answers"));
    worker.batch_execute("SET application_name = 'night shift'").await.expect("set");
    let pid: i32 = worker.query_one("SELECT pg_backend_pid()", &[]).await.expect("known").get(0);
    let seen = "SELECT state, query, application_name, xact_start IS NOT NULL, client_port > 0
        FROM pg_stat_activity WHERE pid = $1";
    let state = |row: &tokio_postgres::Row| (row.get::<_, String>(0), row.get::<_, String>(1));
    let row = watcher.query_one(seen, &[&pid]).await.expect("it is there");
    assert_eq!(state(&row), ("idle".into(), "SELECT pg_backend_pid()".into()));
    assert_eq!((row.get::<_, &str>(2), row.get(3), row.get(4)), ("night shift", false, true));
    worker.batch_execute("BEGIN").await.expect("begun");
    let row = watcher.query_one(seen, &[&pid]).await.expect("it is there");
    assert_eq!(state(&row).0, "idle in transaction");
    worker.batch_execute("ROLLBACK").await.expect("over");

    for (end, wanted) in [("pg_cancel_backend", "57014"), ("pg_terminate_backend", "57P01")] {
        let sleeps = worker.batch_execute("SELECT pg_sleep(60)");
        let ends = async {
            while state(&watcher.query_one(seen, &[&pid]).await.expect("there")).0 != "active" {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
            watcher.query_one(&format!("SELECT {end}($1)"), &[&pid]).await.expect("asked")
        };
        let (slept, done) = tokio::join!(sleeps, ends);
        assert!(done.get::<_, bool>(0), "{end}");
        assert_eq!(sqlstate(&slept.expect_err("it is woken")), wanted, "{end}");
    }
    let idle = bank::connect(&url).await.expect("it answers");
    let pid: i32 = idle.query_one("SELECT pg_backend_pid()", &[]).await.expect("known").get(0);
    watcher.query_one("SELECT pg_terminate_backend($1)", &[&pid]).await.expect("asked");
    while watcher.query_opt(seen, &[&pid]).await.expect("asked").is_some() {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    assert!(idle.batch_execute("SELECT 1").await.is_err(), "its connection is closed");
    let none = watcher.query_one("SELECT pg_terminate_backend(-1)", &[]).await.expect("asked");
    assert!(!none.get::<_, bool>(0));
    let spent = "SELECT calls, rows, total_exec_time > 0, usename FROM pg_stat_statements
        JOIN pg_user ON userid = usesysid WHERE query = 'SELECT pg_terminate_backend(-$1)'";
    let row = watcher.query_one(spent, &[]).await.expect("it was counted");
    assert_eq!((row.get(0), row.get(1), row.get(2)), (1i64, 1i64, true));
    watcher.batch_execute("SELECT pg_stat_statements_reset()").await.expect("forgotten");
    assert!(watcher.query_opt(spent, &[]).await.expect("asked").is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waits_are_seen_and_ended_from_another_node() {
    let database = Database::alone().await;
    let connect = async |node| {
        let client = bank::connect(&database.url(node)).await.expect("it answers");
        let pid: i32 =
            client.query_one("SELECT pg_backend_pid()", &[]).await.expect("known").get(0);
        (client, pid)
    };
    let ((holder, holding), (waiter, waiting)) = (connect(0).await, connect(1).await);
    let (watcher, watching) = connect(2).await;
    assert!(holding != waiting && waiting != watching && watching != holding);
    holder.batch_execute("CREATE TABLE t (id int PRIMARY KEY)").await.expect("made");
    let locks = "SELECT string_agg(concat_ws(' ', locktype, relation::regclass, classid, objid, \
        objsubid, mode, granted, waitstart IS NULL), ', ' ORDER BY locktype) FROM pg_locks \
        WHERE pid = $1 AND database = \
        (SELECT oid FROM pg_database WHERE datname = current_database()) GROUP BY pid";
    let event = "SELECT concat_ws(' ', wait_event_type, wait_event) FROM pg_stat_activity \
        WHERE pid = $1";
    let text = async |sql: &str, pid: i32| -> String {
        watcher.query_one(sql, &[&pid]).await.expect(sql).get(0)
    };
    for (statement, end, shown) in [
        (
            "SELECT pg_advisory_xact_lock(66, -1)",
            ("pg_cancel_backend", "57014"),
            [
                "advisory 66 4294967295 2 ExclusiveLock t t",
                "advisory 66 4294967295 2 ExclusiveLock f f",
                "Lock advisory",
            ],
        ),
        (
            "TRUNCATE t",
            ("pg_cancel_backend", "57014"),
            [
                "relation t AccessExclusiveLock t t",
                "relation t AccessExclusiveLock f f",
                "Lock relation",
            ],
        ),
        (
            "INSERT INTO t VALUES (1), (2)",
            ("pg_terminate_backend", "57P01"),
            [
                "relation t RowExclusiveLock t t",
                "relation t RowExclusiveLock t t, tuple t AccessExclusiveLock f f",
                "Lock transactionid",
            ],
        ),
    ] {
        let block = format!("BEGIN; {statement}");
        holder.batch_execute(&block).await.expect("nobody has it");
        let watch = async {
            let blockers = "SELECT pg_blocking_pids($1)::text";
            while text(blockers, waiting).await != format!("{{{holding}}}") {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
            assert_eq!(text(blockers, holding).await, "{}");
            assert_eq!(text(event, holding).await, "Client ClientRead");
            let seen = [
                text(locks, holding).await,
                text(locks, waiting).await,
                text(event, waiting).await,
            ];
            assert_eq!(seen, shown);
            assert_eq!(text(&format!("SELECT {}($1)::text", end.0), waiting).await, "true");
        };
        let (waited, ()) = tokio::join!(waiter.batch_execute(&block), watch);
        assert_eq!(sqlstate(&waited.expect_err("it is woken")), end.1);
        assert_eq!(waiter.batch_execute("ROLLBACK").await.is_ok(), end.1 == "57014");
        holder.batch_execute("ROLLBACK").await.expect("over");
        assert!(holder.query(locks, &[&holding]).await.expect("asked").is_empty());
    }
}

type Heard = std::sync::mpsc::Receiver<(String, String)>;

/// A client, and the notifications that it receives.
async fn listener(url: &str) -> (tokio_postgres::Client, Heard) {
    let (client, mut connection) =
        tokio_postgres::connect(url, tokio_postgres::NoTls).await.expect("it answers");
    let (said, heard) = std::sync::mpsc::channel();
    tokio::spawn(async move {
        while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
            if let tokio_postgres::AsyncMessage::Notification(notification) = message {
                // The test may have ended.
                let _ = said
                    .send((notification.channel().to_owned(), notification.payload().to_owned()));
            }
        }
    });
    (client, heard)
}

fn texts(heard: &Heard) -> Vec<String> {
    heard.try_iter().map(|(channel, text)| format!("{channel}:{text}")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_listens_hears_commits_of_all_nodes_in_their_order() {
    let database = Database::alone().await;
    let (here, heard) = listener(&database.url(0)).await;
    let there = bank::connect(&database.url(1)).await.expect("it answers");
    there.batch_execute("NOTIFY jobs, 'too early'").await.expect("said");
    here.batch_execute("LISTEN jobs; LISTEN \"Others\"").await.expect("heard");
    there.batch_execute("CREATE TABLE t (a int)").await.expect("made");
    there
        .batch_execute(
            "BEGIN; INSERT INTO t VALUES (1); NOTIFY jobs, 'one'; NOTIFY jobs, 'one';
            SAVEPOINT s; NOTIFY jobs, 'taken back'; ROLLBACK TO s;
            SELECT pg_notify('Others', 'it''s ' || a) FROM t; COMMIT",
        )
        .await
        .expect("said");
    there.batch_execute("BEGIN; NOTIFY jobs, 'never'; ROLLBACK").await.expect("undone");
    let third = bank::connect(&database.url(2)).await.expect("it answers");
    third.batch_execute("NOTIFY jobs, 'two'; NOTIFY nobody, 'x'").await.expect("said");
    let notify = "BEGIN; NOTIFY jobs, 'own'; COMMIT";
    here.batch_execute(notify).await.expect("said");
    let mut all = Vec::new();
    while all.last().is_none_or(|last| last != "jobs:own") {
        all.extend(texts(&heard));
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    assert_eq!(all, ["jobs:one", "Others:it's 1", "jobs:two", "jobs:own"]);

    here.batch_execute("UNLISTEN jobs").await.expect("done");
    there.batch_execute("NOTIFY jobs, 'unheard'").await.expect("said");
    there.batch_execute("NOTIFY \"Others\", 'last'").await.expect("said");
    while all.last().is_none_or(|last| last != "Others:last") {
        all.extend(texts(&heard));
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    assert_eq!(all.len(), 5, "{all:?}");
    let long = format!("SELECT pg_notify('jobs', '{}')", "x".repeat(8_000));
    assert_eq!(sqlstate(&there.batch_execute(&long).await.expect_err("too long")), "22023");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_report_leaves_out_a_running_node_unasked() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::three().await;
    let connect = async |node| bank::connect(&cluster.url(node)).await.expect("it answers");
    let (watcher, worker) = (connect(0).await, connect(2).await);
    let pid = text(&worker, "SELECT pg_backend_pid()").await;
    text(&watcher, "CREATE TABLE many AS SELECT generate_series(1, 11000) n").await;
    text(&watcher, "CREATE TABLE one AS SELECT 1 n").await;

    // Row locks do not crowd others out of `pg_locks`.
    text(&worker, "BEGIN; SELECT FROM many FOR UPDATE; SELECT FROM one FOR UPDATE").await;
    let locked = format!(
        "SELECT count(DISTINCT relation) FROM pg_locks
        WHERE pid = {pid} AND mode = 'RowExclusiveLock'"
    );
    assert_eq!(text(&watcher, &locked).await, "2");
    text(&worker, "COMMIT").await;

    let seen = format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {pid}");
    let cancel = format!("SELECT pg_cancel_backend({pid})");
    let canceller = connect(0).await;
    let (operator, loader) = (connect(0).await, connect(0).await);
    text(&watcher, "CREATE SEQUENCE cached CACHE 100").await;
    text(&worker, "SELECT nextval('cached')").await;
    cluster.freeze(2);
    let partial = format!("SET quorate.partial_reports = on; {seen}");
    // `setval` returns once the node is fenced off, and then the reports do not need it.
    let after_setval = async {
        text(&loader, "SELECT setval('cached', 500)").await;
        text(&loader, &seen).await
    };
    // A node that is down may resume, so a signal does without it only once its epoch has ended.
    let signal = async {
        assert_eq!(text(&canceller, &cancel).await, "f");
        let report = pb::node_request::Body::Report(pb::ReportRequest::default());
        let answer = ask(cluster.rpc_addr(0), report).await;
        let Ok(pb::node_response::Body::Report(report)) = answer else { panic!("{answer:?}") };
        assert!(report.epochs.iter().any(|row| row.node_id == 3 && row.live().is_none()));
    };
    let ((), partial, _, after_setval) =
        tokio::join!(signal, text(&operator, &partial), text(&watcher, "SHOW LOCKS"), after_setval);
    assert_eq!([partial, after_setval], ["0", "0"]);
    text(&loader, "TABLE pg_locks").await;
    // Nor does each of them wait a second for it.
    text(&loader, "SET statement_timeout = '30s'").await;
    let each = "SELECT count(pg_blocking_pids(n)) FROM generate_series(1, 32) n";
    assert_eq!(text(&loader, each).await, "32");

    // Without a majority, no fence is known. A node whose process has ended needs none.
    let second = text(&connect(1).await, "SELECT pg_backend_pid()").await;
    cluster.freeze(1);
    assert_eq!(refusal(&canceller, &format!("SELECT pg_cancel_backend({second})")).await, "57P03");
    cluster.thaw(1);
    let writes = async || watcher.batch_execute("INSERT INTO one VALUES (2)").await.is_ok();
    wait_until_async("the majority is back", PATIENCE, writes).await;
    cluster.kill(1);
    cluster.kill(2);
    assert_eq!(text(&watcher, &seen).await, "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_two_nodes_give_out_the_same_process_id() {
    let _permit = permit::light().await;
    let options = Options::replicated(1, 1);
    let mut cluster = Cluster::start(options.clone()).await;
    // It stands for the nodes that have come and gone.
    let node = Some(pb::NodeInfo { node_id: 8_192, ..Default::default() });
    let join = pb::JoinRequest { node, newest_format: NEWEST_FORMAT, ..Default::default() };
    ask(cluster.rpc_addr(0), pb::node_request::Body::Join(join)).await.expect("it is registered");
    cluster.add_node(&options);
    for (node, expected) in [(0, "1"), (1, "2")] {
        let client = bank::connect(&cluster.url(node)).await.expect("it answers");
        assert_eq!(text(&client, "SELECT pg_backend_pid() >> 18").await, expected);
    }
}
