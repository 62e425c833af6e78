//! Statements that run at the leader of their rows (rules G3 to G5).

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::Cluster;
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use tokio_postgres::Client;

use crate::groups::{PATIENCE, place, refusal, text};

const TABLES: &str = "
    CREATE TABLE wallet (tenant int PRIMARY KEY, balance numeric(8,2) CHECK (balance < 1000))
        WITH (shard_key = tenant, shard_group = shop);
    CREATE TABLE entry (tenant int, id serial, note text, PRIMARY KEY (tenant, id))
        WITH (shard_key = tenant, shard_group = shop);
    INSERT INTO wallet VALUES (7, 0);
    CREATE FUNCTION pay(amount numeric, payer int, how text) RETURNS text LANGUAGE plpgsql AS $$
    BEGIN
        UPDATE wallet SET balance = balance + amount WHERE tenant = payer;
        INSERT INTO entry (tenant, note) VALUES (payer, current_setting('app.note', true));
        BEGIN
            IF how = 'set' THEN PERFORM set_config('app.note', 'changed', false); END IF;
            IF how = 'currval' THEN RETURN currval('other'); END IF;
        EXCEPTION WHEN OTHERS OR query_canceled THEN RETURN 'caught';
        END;
        RETURN concat_ws(' ', current_user, timestamptz '2024-01-01 00:00+00', pg_backend_pid());
    END $$;
    CREATE SEQUENCE other;
    CREATE ROLE clerk;
    GRANT ALL ON wallet, entry, entry_id_seq TO clerk";

/// A client at node 1, whose tenant 7 is led by node 3.
async fn open() -> (Cluster, Client) {
    let cluster = Cluster::steady().await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&client, TABLES).await;
    text(&client, "ALTER TABLE wallet ISOLATE VALUES (7) TO NODE 3").await;
    (cluster, client)
}

async fn was_forwarded(client: &Client) -> bool {
    text(client, "SHOW LAST TRANSACTION").await.contains("forwarded to node")
}

/// Repeats a statement until it is forwarded, and returns its rows.
async fn forwarded(client: &Client, sql: &str) -> String {
    let mut rows = String::new();
    wait_until_async("the statement is forwarded", PATIENCE, async || {
        // The leadership would follow the executions that stay.
        text(client, "ALTER TABLE wallet ISOLATE VALUES (7) TO NODE 3").await;
        for _ in 0..10 {
            rows = text(client, sql).await;
            if was_forwarded(client).await {
                return true;
            }
        }
        false
    })
    .await;
    rows
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_statement_behaves_as_in_its_own_session() {
    let _permit = permit::busy().await;
    let (_cluster, client) = open().await;
    let pid = text(&client, "SELECT pg_backend_pid()").await;
    text(&client, "SET TIME ZONE 'Asia/Tokyo'; SET app.note = 'first'").await;
    let answer = forwarded(&client, "SELECT pay(0, 7, 'plain')").await;
    assert_eq!(answer, format!("quorate 2024-01-01 09:00:00+09 {pid}"));
    let note = "SELECT note FROM entry WHERE tenant = 7 AND id = lastval()";
    assert_eq!(text(&client, note).await, "first");

    text(&client, "SET ROLE clerk").await;
    assert!(text(&client, "SELECT pay(0, 7, 'plain')").await.starts_with("clerk "));
    text(&client, "RESET ROLE").await;
    assert_eq!(refusal(&client, "SELECT pay(1000, 7, 'plain')").await, "23514");
    text(&client, "SELECT setval('other', 41)").await;
    assert_eq!(text(&client, "SELECT pay(1, 7, 'currval')").await, "41");
    forwarded(&client, "SELECT pay(0, 7, 'plain')").await;
    assert!(text(&client, "SELECT pay(1, 7, 'set')").await.starts_with("quorate "));
    assert_eq!(text(&client, "SHOW app.note; TABLE wallet").await, "changed\n7|2.00");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prepared_statement_is_forwarded_and_waits_in_its_own_session() {
    let _permit = permit::busy().await;
    let (cluster, client) = open().await;
    let sql = "UPDATE wallet SET balance = balance + $1::int WHERE tenant = $2 \
               RETURNING balance::float8, interval '1 day 2 s'::text";
    let (update, mut count) = (client.prepare(sql).await.expect("it is prepared"), 0.0);
    wait_until_async("the statement is forwarded", PATIENCE, async || {
        let row = client.query_one(&update, &[&1, &7]).await.expect("it runs");
        count += 1.0;
        assert_eq!((row.get(0), row.get(1)), (count, "1 day 00:00:02"));
        was_forwarded(&client).await
    })
    .await;

    let holder = bank::connect(&cluster.url(1)).await.expect("it answers");
    text(&holder, "BEGIN; SELECT FROM wallet FOR UPDATE").await;
    let cancel = async {
        let waiter = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity \
                      WHERE wait_event_type = 'Lock'";
        wait_until_async("it waits", PATIENCE, async || text(&holder, waiter).await == "t").await;
    };
    let (waited, ()) = tokio::join!(client.execute(&update, &[&1, &7]), cancel);
    assert_eq!(sqlstate(&waited.expect_err("it is canceled")), "57014");
    assert_eq!(text(&holder, "COMMIT; SELECT balance::int FROM wallet").await, count.to_string());
}

const PLAIN_TABLES: &str = "
    CREATE TABLE stock (id int PRIMARY KEY, count int NOT NULL);
    CREATE TABLE sale (id serial PRIMARY KEY, item int REFERENCES stock);
    INSERT INTO stock SELECT g, 0 FROM generate_series(1, 100) g;
    CREATE FUNCTION sell(item int) RETURNS int LANGUAGE sql AS $$
        UPDATE stock SET count = count + 1 WHERE id = item;
        INSERT INTO sale (item) VALUES (item) RETURNING id $$";

/// Runs a statement until it runs on the expected node, each time with a new plan and with nodes
/// made the leaders of some rows of `stock`. Returns its rows and the number of its runs.
async fn run_on(
    client: &Client,
    leaders: &[(i32, u64)],
    sql: &str,
    expected: Option<u64>,
) -> (String, usize) {
    let (mut rows, mut runs) = (String::new(), 0);
    wait_until_async(sql, PATIENCE, async || {
        for (row, node) in leaders {
            let (range, _) = place(client, "stock", *row).await;
            let transfer = format!("ALTER RANGE {range} TRANSFER LEADER TO {node}");
            if client.batch_execute(&transfer).await.is_err() {
                return false;
            }
            text(client, &format!("SELECT FROM stock WHERE id = {row}")).await;
        }
        runs += 1;
        rows = text(client, &format!("{sql} AS run_{runs}")).await;
        let events = text(client, "SHOW LAST TRANSACTION").await;
        let node =
            events.split_once("forwarded to node ").and_then(|halves| halves.1[..1].parse().ok());
        node == expected
    })
    .await;
    (rows, runs)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_goes_to_the_leader_of_its_rows_from_its_first_execution() {
    let _permit = permit::busy().await;
    let cluster = Cluster::steady().await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&client, PLAIN_TABLES).await;
    let (last_id, sales) = run_on(&client, &[(1, 3)], "SELECT sell(7)", Some(3)).await;
    assert_eq!(last_id, sales.to_string());
    // The failed statement runs once, as the sequence shows.
    assert_eq!(refusal(&client, "INSERT INTO sale (item) VALUES (0)").await, "23503");
    assert_eq!(text(&client, "SELECT lastval()").await, (sales + 1).to_string());
    for (view, column) in [("pg_stat_statements", "query"), ("(SHOW STATEMENTS)", "statement")] {
        let calls = format!("SELECT sum(calls) FROM {view} WHERE {column} LIKE 'SELECT sell%'");
        assert_eq!(text(&client, &calls).await, last_id, "{view}");
    }
    for (sql, rows, node) in [
        ("UPDATE stock SET count = 5 WHERE id = 7 RETURNING count", "5", Some(3)),
        (
            "SELECT (SELECT count FROM sale s JOIN stock t ON t.id = item WHERE s.id = 1)",
            "5",
            Some(3),
        ),
        ("SELECT (SELECT count FROM stock WHERE id = 7)", "5", None),
    ] {
        assert_eq!(run_on(&client, &[(1, 3)], sql, node).await.0, rows, "{sql}");
    }
    // Two sessions share a stand-in.
    let second = bank::connect(&cluster.url(0)).await.expect("it answers");
    for session in [&client, &second] {
        let sql = "UPDATE stock SET count = 1 WHERE id = 9 RETURNING pg_backend_pid()";
        let (pid, _) = run_on(session, &[(1, 3)], sql, Some(3)).await;
        assert_eq!(pid, text(session, "SELECT pg_backend_pid()").await);
    }
    text(&second, "SET client_encoding = 'LATIN1'").await;
    let euro = "UPDATE stock SET count = 2 WHERE id = 9 RETURNING chr(8364)";
    assert_eq!(refusal(&second, euro).await, "22P05");
    assert_eq!(text(&client, "SELECT count FROM stock WHERE id = 9").await, "1");
    text(&client, "ALTER TABLE stock SPLIT AT VALUES (50)").await;
    for (rows, node) in [("= 7", Some(3)), ("= 60", Some(2)), ("IN (7, 60)", None)] {
        let sql = format!("UPDATE stock SET count = 0 WHERE id {rows} RETURNING id");
        run_on(&client, &[(1, 3), (60, 2)], &sql, node).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_get_their_results_when_the_other_node_stalls_or_dies() {
    let _permit = permit::busy().await;
    let mut cluster = Cluster::three().await;
    let (url, (is_over, sold)) = (cluster.url(0), (AtomicBool::new(false), AtomicUsize::new(0)));
    let client = bank::connect(&url).await.expect("it answers");
    text(&client, PLAIN_TABLES).await;
    let seller = async |item: i32| {
        let (session, mut ids) = (bank::connect(&url).await.expect("it answers"), Vec::new());
        while !is_over.load(Ordering::Relaxed) {
            ids.push(text(&session, &format!("SELECT sell({item})")).await);
            sold.fetch_add(1, Ordering::Relaxed);
        }
        (item, ids)
    };
    let sales_go_on = async || {
        let enough = sold.load(Ordering::Relaxed) + 20;
        wait_until_async("sales", PATIENCE, async || sold.load(Ordering::Relaxed) > enough).await;
    };
    let forwarded_to =
        async |node| run_on(&client, &[(1, node)], "SELECT sell(100)", Some(node)).await;
    let faults = async {
        forwarded_to(3).await;
        cluster.freeze(2);
        sales_go_on().await;
        cluster.thaw(2);
        cluster.wait_until_replicated_under_load(PATIENCE).await;
        forwarded_to(2).await;
        cluster.kill(1);
        sales_go_on().await;
        is_over.store(true, Ordering::Relaxed);
    };
    let (sellers, ()) = tokio::join!(futures::future::join_all((1..=6).map(seller)), faults);
    for (item, ids) in sellers {
        let stored = format!("SELECT id FROM sale WHERE item = {item} ORDER BY id");
        assert_eq!(text(&client, &stored).await, ids.join("\n"));
        let count = text(&client, &format!("SELECT count FROM stock WHERE id = {item}")).await;
        assert_eq!(count, ids.len().to_string());
    }
}

const AUDITED_TABLES: &str = "
    CREATE TABLE audit (id serial PRIMARY KEY, item int REFERENCES stock,
        count int, at timestamptz);
    CREATE INDEX ON audit (item);
    CREATE INDEX ON sale (item);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO audit (item, count, at) VALUES (new.id, new.count, now()); RETURN new;
    END $$;
    CREATE TRIGGER note AFTER UPDATE ON stock FOR EACH ROW EXECUTE FUNCTION note();
    ALTER TABLE stock ADD CHECK (count < 1000)";

/// Clients at nodes 1 and 2, with a trigger on `stock`.
async fn open_audited() -> (Cluster, Client, Client) {
    let cluster = Cluster::steady().await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&client, PLAIN_TABLES).await;
    text(&client, AUDITED_TABLES).await;
    let other = bank::connect(&cluster.url(1)).await.expect("it answers");
    (cluster, client, other)
}

/// The calls of each statement of the last transaction that another node has run.
async fn calls_of_forwarded(client: &Client) -> String {
    let events = text(client, "SHOW LAST TRANSACTION").await;
    let after_event = events.lines().filter_map(|event| event.split_once("(forwarded to node "));
    Vec::from_iter(after_event.filter_map(|(_, rest)| rest.split('|').nth(1))).join(" ")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_of_a_block_costs_one_call_with_its_joins_triggers_and_checks() {
    let _permit = permit::busy().await;
    let (_cluster, client, _) = open_audited().await;
    let (range, _) = place(&client, "stock", 1).await;
    let rows = "INSERT INTO sale (item) SELECT id FROM stock WHERE id > 7; \
                INSERT INTO audit (item) SELECT item FROM sale";
    text(&client, rows).await;
    text(&client, "ANALYZE").await;
    let steps = [
        ("UPDATE stock SET count = count + 1 WHERE id = 7 RETURNING count", "1"),
        ("INSERT INTO sale (item) VALUES (7) RETURNING item", "7"),
        // A key read needs one call anyway.
        ("SELECT count FROM stock WHERE id = 7", "1"),
        (
            "SELECT s.item, a.count, a.at = now() FROM stock t JOIN sale s ON s.item = t.id \
             JOIN audit a ON a.item = s.item AND a.count = t.count WHERE t.id = 7",
            "7|1|t",
        ),
    ];
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        wait_until_async(level, PATIENCE, async || {
            // The leadership follows its clients.
            let _ =
                client.batch_execute(&format!("ALTER RANGE {range} TRANSFER LEADER TO 3")).await;
            text(&client, &format!("BEGIN ISOLATION LEVEL {level}")).await;
            for (sql, rows) in steps {
                assert_eq!(text(&client, sql).await, rows, "{sql}");
            }
            text(&client, "ROLLBACK").await;
            calls_of_forwarded(&client).await == "1 1 1"
        })
        .await;
    }
    assert_eq!(
        text(&client, "SELECT sum(count), (SELECT count(count) FROM audit) FROM stock").await,
        "0|0"
    );
}

fn bump(id: i32) -> String {
    format!("UPDATE stock SET count = count + 1 WHERE id = {id}")
}

fn lock(id: i32) -> String {
    format!("SELECT FROM stock WHERE id = {id} FOR UPDATE NOWAIT")
}

async fn wait_until_free(client: &Client, id: i32) {
    let is_free = async || client.batch_execute(&lock(id)).await.is_ok();
    wait_until_async("the row is free", PATIENCE, is_free).await;
}

/// Like [`open_audited`]. The first client forwards every statement.
async fn open_rehearsing() -> (Cluster, Client, Client) {
    let (cluster, client, other) = open_audited().await;
    text(&client, "SET quorate.rehearse = forwarding").await;
    wait_until_async("a statement is forwarded", PATIENCE, async || {
        for sql in ["BEGIN", &bump(1), "ROLLBACK"] {
            text(&client, sql).await;
        }
        calls_of_forwarded(&client).await == "1"
    })
    .await;
    (cluster, client, other)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_block_keeps_the_locks_of_its_forwarded_statements() {
    let _permit = permit::busy().await;
    let (_cluster, client, other) = open_rehearsing().await;
    for sql in ["BEGIN", &bump(2), "SAVEPOINT second", &bump(3), &bump(2)] {
        text(&client, sql).await;
    }
    assert_eq!(refusal(&other, &lock(3)).await, "55P03");
    text(&other, "BEGIN").await;
    assert_eq!(refusal(&other, "LOCK TABLE audit IN SHARE MODE NOWAIT").await, "55P03");
    text(&other, "ROLLBACK").await;
    assert_eq!(refusal(&client, "UPDATE stock SET count = 1000 WHERE id = 2").await, "23514");
    text(&client, "ROLLBACK TO second").await;
    wait_until_free(&other, 3).await;
    assert_eq!(refusal(&other, &lock(2)).await, "55P03");
    text(&client, "COMMIT").await;
    assert_eq!(text(&other, "SELECT item, count FROM audit").await, "2|1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_statement_of_a_block_waits_and_conflicts_as_in_its_own_session() {
    let _permit = permit::busy().await;
    let (_cluster, client, other) = open_rehearsing().await;
    // A statement that meets a lock waits in its own session, and leaves no lock behind.
    text(&other, &format!("BEGIN; {}", bump(5))).await;
    text(&client, "BEGIN ISOLATION LEVEL READ COMMITTED").await;
    let release = async {
        let waits = async || text(&other, "SHOW LOCKS").await.contains("|waits|");
        wait_until_async("it waits", PATIENCE, waits).await;
        text(&other, "COMMIT").await;
    };
    let both = "UPDATE stock SET count = count + 1 WHERE id IN (4, 5) RETURNING count";
    assert_eq!(tokio::join!(text(&client, both), release).0, "1\n2");
    text(&client, "ROLLBACK").await;
    wait_until_free(&other, 4).await;

    // A request for a table lock waits for the block, whose statements go on.
    for sql in ["BEGIN", "SET LOCAL lock_timeout = '100ms'", &bump(6), &bump(6)] {
        text(&client, sql).await;
    }
    let go_on = async {
        let waiters = "SELECT count(*) FROM pg_locks WHERE NOT granted";
        wait_until_async("it waits", PATIENCE, async || text(&client, waiters).await != "0").await;
        text(&client, &bump(6)).await;
        text(&client, "COMMIT").await;
    };
    let exclusive = "BEGIN; LOCK TABLE audit; SELECT max(count) FROM audit WHERE item = 6; COMMIT";
    assert_eq!(tokio::join!(text(&other, exclusive), go_on).0, "3");

    // Write skew: each reads the row that the other writes.
    text(&client, "BEGIN ISOLATION LEVEL SERIALIZABLE").await;
    assert_eq!(text(&client, "SELECT count FROM stock WHERE id = 8").await, "0");
    text(&client, &bump(9)).await;
    text(&other, &bump(8)).await;
    assert_eq!(refusal(&client, "COMMIT").await, "40001");
}
