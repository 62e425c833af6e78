//! Budgets for short transactions on three nodes. The counts are exact, whatever the machine.

use std::time::Duration;

use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::{bank, permit};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

/// The transactions of one measurement.
const RUNS: i32 = 10;
/// Background work only adds to a count, so the least of so many measurements counts. A commit that
/// is answered before its session waits saves six allocations; the budgets hold without that.
const MEASUREMENTS: i32 = 12;

/// Allocations of the session, calls to ranges, and reads of RocksDB at the leader and a follower.
type Counts = [u64; 4];
/// What a session may have used before, without paying for it in later statements.
const FEATURES: &str = "SELECT pg_advisory_lock(1); SET application_name = 'counts';
    CREATE SCHEMA tenant; SET search_path = tenant, public;
    CREATE ROLE clerk; GRANT ALL ON stock TO clerk; SET ROLE clerk";

/// Reads of 100 rows. The first has another span each time, so that the cache never gets it.
const NEW_SPAN: &str = "SELECT * FROM accounts WHERE id BETWEEN -1000 * $1 AND 100";
const SAME_SPAN: &str = "SELECT * FROM accounts WHERE id BETWEEN $1 % 2 + 150 AND $1 % 2 + 249";

/// The statements of each workload, which take a key, and their budget.
const BUDGETS: [(&[&str], Counts); 6] = [
    (&["SELECT n FROM stock WHERE id = $1"], [3, 0, 1, 0]),
    (&[NEW_SPAN], [15, 0, 1, 0]),
    (&[SAME_SPAN], [10, 0, 0, 0]),
    (&["UPDATE stock SET n = n + 1 WHERE id = $1"], [72, 1, 1, 0]),
    (&["INSERT INTO orders VALUES ($1, 0)"], [69, 1, 2, 0]),
    (
        &[
            "BEGIN",
            "SELECT n FROM stock WHERE id = $1",
            "UPDATE stock SET n = n - 1 WHERE id = $1 RETURNING n",
            "INSERT INTO orders VALUES (-$1::int, 1)",
            "COMMIT",
        ],
        [137, 1, 2, 0],
    ),
];

/// The same for a further statement of a block, which runs flat (rule R12).
const BUDGETS_IN_BLOCKS: [(&str, Counts); 5] = [
    ("SELECT n FROM stock WHERE id = $1", [3, 0, 1, 0]),
    (SAME_SPAN, [11, 0, 0, 0]),
    ("UPDATE stock SET n = n + 1 WHERE id = $1", [6, 0, 1, 0]),
    ("INSERT INTO orders VALUES ($1 + 1000, 0)", [12, 0, 1, 0]),
    ("SELECT restock($1)", [175, 0, 1, 0]),
];
/// Reads and updates a row ten times.
const ROUTINE: &str = "CREATE FUNCTION restock(item int) RETURNS void LANGUAGE plpgsql AS $$
    DECLARE found_n bigint;
    BEGIN
        FOR line IN 1..10 LOOP
            SELECT n INTO found_n FROM stock WHERE id = item;
            UPDATE stock SET n = found_n + 1 WHERE id = item;
        END LOOP;
    END $$";

async fn totals(cluster: &Cluster, leader: usize) -> Counts {
    let mut totals = [0; 4];
    let metrics = [
        (leader, "quorate_session_allocations_total"),
        (leader, "quorate_rpc_calls_total"),
        (leader, "quorate_shard_engine_reads_all_total"),
        ((leader + 1) % 3, "quorate_shard_engine_reads_all_total"),
    ];
    // A session adds its allocations only when it yields, which may be after its answer has
    // arrived. So they are read last.
    for (total, (node, name)) in totals.iter_mut().zip(metrics).rev() {
        *total = crate::metrics::value_of(cluster, node, name).await;
    }
    totals
}

async fn measure((cluster, leader): (&Cluster, usize), client: &Client, texts: &[&str]) -> Counts {
    let (mut statements, mut least) = (Vec::new(), [u64::MAX; 4]);
    for text in texts {
        statements.push(client.prepare(text).await.expect(text));
    }
    for measurement in 0..MEASUREMENTS {
        let before = totals(cluster, leader).await;
        for key in (1..=RUNS).map(|run| measurement * RUNS + run) {
            for statement in &statements {
                let params = [&key as _];
                let params = &params[..statement.params().len()];
                client.execute(statement, params).await.expect("it runs");
            }
        }
        for (least, (before, after)) in
            least.iter_mut().zip(before.iter().zip(totals(cluster, leader).await))
        {
            *least = (*least).min((after - before) / u64::from(RUNS.unsigned_abs()));
        }
    }
    least
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_transactions_keep_their_budgets() {
    let _permit = permit::exclusive().await;
    let args = ["--http-addr", "127.0.0.1:0"].map(String::from).into();
    let cluster = Cluster::start(Options { args, ..Options::replicated(3, 3) }.steady()).await;
    cluster.wait_until_replicated(Duration::from_secs(120)).await;
    let leader = cluster.leader_of_the_busiest_range().await;
    let client = bank::connect(&cluster.url(leader)).await.expect("it answers");
    for text in [
        "CREATE TABLE stock (id int PRIMARY KEY, n int)",
        "CREATE TABLE orders (id int PRIMARY KEY, n int)",
        "INSERT INTO stock SELECT g, 0 FROM generate_series(1, 200) g",
        "CREATE TABLE accounts (id int PRIMARY KEY, n int, filler text)",
        "INSERT INTO accounts SELECT g, 0, repeat('x', 84) FROM generate_series(1, 300) g",
        "ANALYZE accounts",
        ROUTINE,
    ] {
        client.batch_execute(text).await.expect(text);
    }
    let mut beyond = Vec::new();
    for (texts, budget) in BUDGETS {
        let counts = measure((&cluster, leader), &client, texts).await;
        if counts.iter().zip(budget).any(|(count, most)| *count > most) {
            beyond.push((texts, counts, budget));
        }
    }
    for (text, budget) in &BUDGETS_IN_BLOCKS {
        let texts = std::slice::from_ref(text);
        client.batch_execute("BEGIN").await.expect("it begins");
        let counts = measure((&cluster, leader), &client, texts).await;
        client.batch_execute("ROLLBACK").await.expect("it ends");
        if counts.iter().zip(budget).any(|(count, most)| count > most) {
            beyond.push((texts, counts, *budget));
        }
    }
    assert_eq!(beyond, []);

    // A row is read and locked in one visit.
    let update = "EXPLAIN ANALYZE UPDATE stock SET n = 0 WHERE id = 150";
    let explained = format!("BEGIN; {update}; ROLLBACK");
    crate::groups::wait_for_plan(&client, &explained, &["ranges=1, rpc_rounds=1,"]).await;
    delivering_an_order_reads_no_row_from_rocksdb((&cluster, leader), &client).await;

    // A read by key begins no transaction (rule R11).
    let (read, budget) = BUDGETS[0];
    let key_reads = || crate::metrics::value_of(&cluster, leader, "quorate_key_reads_total");
    client.batch_execute(FEATURES).await.expect(FEATURES);
    let before = key_reads().await;
    let counts = measure((&cluster, leader), &client, read).await;
    assert!(counts.iter().zip(budget).all(|(count, most)| *count <= most), "{counts:?}");
    assert!(key_reads().await - before >= u64::from(RUNS.unsigned_abs()));
}

/// Rule S13. The one read of each commit is that of its record.
async fn delivering_an_order_reads_no_row_from_rocksdb(at: (&Cluster, usize), client: &Client) {
    let tables = "CREATE TABLE queue (id int PRIMARY KEY);
        CREATE TABLE lines (id int, line int, is_sent bool, PRIMARY KEY (id, line))";
    client.batch_execute(tables).await.expect(tables);
    let place = [
        "BEGIN",
        "INSERT INTO queue VALUES ($1)",
        "INSERT INTO lines SELECT $1, g, false FROM generate_series(1, 10) g",
        "COMMIT",
    ];
    let deliver = [
        "BEGIN",
        "SELECT id FROM queue ORDER BY id LIMIT 1 FOR UPDATE",
        "DELETE FROM queue WHERE id = $1",
        "UPDATE lines SET is_sent = true WHERE id = $1",
        "COMMIT",
    ];
    assert_eq!(measure(at, client, &place).await[2..], [1, 0]);
    assert_eq!(measure(at, client, &deliver).await[2..], [1, 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_at_another_node_reads_and_locks_in_one_round() {
    let _permit = permit::exclusive().await;
    let cluster = Cluster::start(Options::replicated(3, 3).steady()).await;
    cluster.wait_until_replicated(Duration::from_secs(120)).await;
    let leader = cluster.leader_of_the_busiest_range().await;
    let client = bank::connect(&cluster.url((leader + 1) % 3)).await.expect("it answers");
    let other = bank::connect(&cluster.url(leader)).await.expect("it answers");
    for text in [
        "CREATE TABLE stock (id int PRIMARY KEY, n int)",
        "CREATE TABLE orders (id int PRIMARY KEY, item int REFERENCES stock)",
        "INSERT INTO stock SELECT g, 0 FROM generate_series(1, 200) g",
        "BEGIN",
    ] {
        client.batch_execute(text).await.expect(text);
    }
    for text in [
        "UPDATE stock SET n = n + 1 WHERE id = 1",
        "SELECT n + 1 FROM stock WHERE id = 2 FOR UPDATE",
        "INSERT INTO orders VALUES (1, 3)",
        "UPDATE stock SET n = 1 WHERE id = 999",
    ] {
        let plan = client.query(&format!("EXPLAIN ANALYZE {text}"), &[]).await.expect(text);
        let plan: Vec<&str> = plan.iter().map(|line| line.get(0)).collect();
        assert!(plan.iter().any(|line| line.contains("rpc_rounds=1,")), "{text}: {plan:#?}");
    }
    for id in [1, 2, 3] {
        let text = format!("SELECT FROM stock WHERE id = {id} FOR UPDATE NOWAIT");
        let error = other.batch_execute(&text).await.expect_err("the row is locked");
        assert_eq!(error.code(), Some(&SqlState::LOCK_NOT_AVAILABLE));
    }
    let unlocked = "SET lock_timeout = '30s'; BEGIN; INSERT INTO stock VALUES (999, 0); COMMIT";
    other.batch_execute(unlocked).await.expect("a key without a row does not stay locked");
    for (text, code) in [
        ("INSERT INTO orders VALUES (2, 500)", SqlState::FOREIGN_KEY_VIOLATION),
        (
            "WITH gone AS (DELETE FROM stock WHERE id = 4) INSERT INTO orders VALUES (2, 4)",
            SqlState::FOREIGN_KEY_VIOLATION,
        ),
        ("INSERT INTO orders VALUES (1, 5)", SqlState::UNIQUE_VIOLATION),
    ] {
        client.batch_execute("SAVEPOINT before").await.expect("a savepoint");
        assert_eq!(client.batch_execute(text).await.expect_err(text).code(), Some(&code));
        client.batch_execute("ROLLBACK TO before").await.expect("it goes on");
    }
    client.batch_execute("COMMIT").await.expect("it commits");
    a_failed_statement_leaves_no_parent_behind(&client, &other).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_look_up_at_another_node_brings_its_rows() {
    let _permit = permit::exclusive().await;
    let cluster = Cluster::start(Options::replicated(3, 3).steady()).await;
    cluster.wait_until_replicated(Duration::from_secs(120)).await;
    let leader = cluster.leader_of_the_busiest_range().await;
    let client = bank::connect(&cluster.url((leader + 1) % 3)).await.expect("it answers");
    for text in [
        "CREATE TABLE users (site text, id int, mail text UNIQUE, team int, n int,
            PRIMARY KEY (site, id))",
        "CREATE INDEX ON users (team, id)",
        "INSERT INTO users SELECT 'a', g, 'm' || g, g / 4, g FROM generate_series(1, 2000) g",
        "ANALYZE users",
        "BEGIN",
        "UPDATE users SET n = 0 WHERE site = 'a' AND id = 9",
    ] {
        client.batch_execute(text).await.expect(text);
    }
    for (condition, sum) in [("mail = 'm7'", 7), ("team = 1", 22), ("team = 2", 29i64)] {
        let text = format!("SELECT sum(n) FROM users WHERE {condition}");
        assert_eq!(client.query_one(&text, &[]).await.expect(condition).get::<_, i64>(0), sum);
        let plan = client.query(&format!("EXPLAIN ANALYZE {text}"), &[]).await.expect(condition);
        let plan: Vec<&str> = plan.iter().map(|line| line.get(0)).collect();
        assert!(plan.iter().any(|line| line.contains("rpc_rounds=1,")), "{text}: {plan:#?}");
    }
}

async fn a_failed_statement_leaves_no_parent_behind(client: &Client, other: &Client) {
    for (session, text, code) in [
        (client, "ALTER TABLE stock ADD COLUMN name text UNIQUE", None),
        (client, "UPDATE stock SET name = 'taken' WHERE id = 1", None),
        (client, "CREATE TABLE pairs (id int PRIMARY KEY, n int UNIQUE DEFERRABLE)", None),
        (client, "ALTER TABLE pairs ADD COLUMN item int REFERENCES stock", None),
        (client, "BEGIN ISOLATION LEVEL READ COMMITTED; SAVEPOINT before", None),
        (client, "INSERT INTO pairs VALUES (1, 1, 9), (2, 1, 9)", Some("23505")),
        (client, "ROLLBACK TO before", None),
        (other, "DELETE FROM stock WHERE id = 9", None),
        (client, "INSERT INTO stock VALUES (9, 0, 'taken') ON CONFLICT DO NOTHING", None),
        (client, "INSERT INTO orders VALUES (9, 9)", Some("23503")),
    ] {
        let error = session.batch_execute(text).await.err();
        let found = error.as_ref().map(|error| error.code().map_or("lost", SqlState::code));
        assert_eq!(found, code, "{text}");
    }
}
