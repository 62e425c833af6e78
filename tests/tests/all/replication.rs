//! Logical replication with PostgreSQL's own consumers: a subscriber, and `pg_recvlogical`.

use std::process::{Command, Output, Stdio};
use std::time::Duration;

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{self, Cluster, Demo, peak_resident_bytes};
use quorate_tests::permit;
use quorate_tests::postgres::{Postgres, program};
use quorate_tests::process::wait_until_async;
use quorate_tests::wire::Url;
use tokio_postgres::Client;

use crate::snapshots::text;

pub const LIMIT: Duration = Duration::from_secs(300);

pub async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

/// Subscribes to a publication through these nodes, and waits for the initial copy.
async fn subscribe(subscriber: &Client, urls: &[String], publication: &str) {
    let urls = Vec::from_iter(urls.iter().map(|url| Url::parse(url).expect("a URL")));
    let hosts = vec!["127.0.0.1"; urls.len()].join(",");
    let ports = Vec::from_iter(urls.iter().map(|url| url.port.to_string())).join(",");
    let Url { user, database, .. } = &urls[0];
    let source =
        format!("host={hosts} port={ports} user={user} dbname={database} connect_timeout=2");
    run(
        subscriber,
        &format!("CREATE SUBSCRIPTION s CONNECTION '{source}' PUBLICATION {publication}"),
    )
    .await;
    let copied = "SELECT bool_and(srsubstate = 'r')::text FROM pg_subscription_rel";
    wait_until_async("the tables are copied", LIMIT, async || {
        text(subscriber, copied).await == "true"
    })
    .await;
}

async fn digest(client: &Client, rows: &str) -> String {
    let sql = format!(
        "SELECT count(*) || ' ' || coalesce(md5(string_agg(r::text, '' ORDER BY r::text)), '') \
         FROM ({rows}) AS r"
    );
    text(client, &sql).await
}

pub async fn wait_until_equal(
    (source, rows): (&Client, &str),
    (subscriber, table): (&Client, &str),
) {
    let expected = digest(source, rows).await;
    let what = format!("{table} has the rows of {rows}");
    let followed = format!("SELECT * FROM {table} AS followed");
    wait_until_async(&what, LIMIT, async || digest(subscriber, &followed).await == expected).await;
}

const TABLES: &str = "CREATE TYPE mood AS ENUM ('sad', 'ok');
    CREATE TABLE typed (id int PRIMARY KEY, name text UNIQUE, m mood, tags text[], doc jsonb,
        at timestamptz, price numeric(8, 2), twice int GENERATED ALWAYS AS (id * 2) STORED);
    CREATE TABLE keyless (n int, v text); ALTER TABLE keyless REPLICA IDENTITY FULL;
    CREATE TABLE parent (id int PRIMARY KEY);
    CREATE TABLE child (id int PRIMARY KEY, n int,
        parent int REFERENCES parent ON DELETE CASCADE);";

/// Each line is a transaction that a subscriber can apply only if the stream has its order right.
const CHANGES: &[&str] = &[
    "INSERT INTO typed VALUES (3, 'é', 'sad', '{a,NULL}', '{\"a\": [1]}', now(), 1.5)",
    "UPDATE typed SET name = 'free' WHERE id = 1; UPDATE typed SET name = 'one' WHERE id = 2;
     UPDATE typed SET name = 'two' WHERE id = 1",
    "DELETE FROM typed WHERE id = 3; INSERT INTO typed (id, name) VALUES (0, 'é')",
    "UPDATE typed SET id = id + 10",
    "UPDATE keyless SET v = 'b' WHERE ctid = (SELECT ctid FROM keyless WHERE n = 1 LIMIT 1)",
    "DELETE FROM keyless WHERE n = 2",
    "UPDATE events SET id = id + 10 WHERE id < 3; INSERT INTO events VALUES (7, 'x'), (70, 'y')",
    "UPDATE chosen SET n = -n WHERE id <= 4; DELETE FROM chosen WHERE id = 5",
    "ALTER TABLE typed ALTER price TYPE numeric(9, 2) USING price + 0",
    "DELETE FROM parent WHERE id = 1; ALTER TABLE child ALTER n TYPE int8",
    "ALTER TABLE child ALTER n TYPE int; UPDATE child SET n = 5 WHERE id = 3",
    "INSERT INTO keyless VALUES (8, 'gone'); TRUNCATE keyless;
     INSERT INTO keyless SELECT n, repeat('x', 200) FROM generate_series(1, 30000) AS n",
    "INSERT INTO parent SELECT generate_series(10, 60000)",
];

/// The definitions at the end of these transactions do not describe their rows.
const LAST_CHANGES: &[&str] = &[
    "DELETE FROM keyless WHERE n > 5; ALTER TABLE keyless REPLICA IDENTITY DEFAULT",
    "INSERT INTO keyless VALUES (9, 'new'); ALTER TABLE keyless ADD PRIMARY KEY (n)",
    "DELETE FROM events WHERE id < 10; ALTER TABLE events DETACH PARTITION low",
    "ALTER TABLE typed ADD extra int; UPDATE typed SET price = 2, extra = 1;
     ALTER TABLE typed DROP extra; ALTER PUBLICATION p DROP TABLE typed",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slot_sends_a_binary_message_and_stops_at_a_dropped_publication() {
    let _permit = permit::busy().await;
    let cluster = Cluster::start(cluster::Options::replicated(1, 1)).await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    run(&client, "CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t").await;
    run(&client, "SELECT pg_create_logical_replication_slot('s', 'test_decoding')").await;
    run(&client, "SELECT pg_logical_emit_message(false, 'p', '\\x00ff'::bytea)").await;
    let message = text(&client, "SELECT data FROM pg_logical_slot_get_changes('s', NULL, NULL)");
    assert!(message.await.ends_with("content:\u{fffd}\u{fffd}"));
    // The insert is made while no publication has its table.
    run(&client, "SELECT pg_create_logical_replication_slot('gap', 'pgoutput')").await;
    for sql in
        ["DROP PUBLICATION p", "INSERT INTO t VALUES (99)", "CREATE PUBLICATION p FOR TABLE t"]
    {
        run(&client, sql).await;
    }
    let peek = "SELECT FROM pg_logical_slot_peek_binary_changes('gap', NULL, NULL,
        'proto_version', '1', 'publication_names', 'p')";
    assert_eq!(sqlstate(&client.batch_execute(peek).await.expect_err(peek)), "42704");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_follows_every_kind_of_change() {
    let _permit = permit::busy().await;
    let Some(postgres) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let source = bank::connect(demo.url()).await.expect("it answers");
    let subscriber = bank::connect(&postgres.url()).await.expect("it answers");
    run(&source, TABLES).await;
    run(&subscriber, TABLES).await;
    let flat = "CREATE TABLE events (id int PRIMARY KEY, v text);
        CREATE TABLE chosen (id int PRIMARY KEY, n int)";
    run(&subscriber, flat).await;
    let setup = "CREATE TABLE events (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);
        CREATE TABLE low PARTITION OF events FOR VALUES FROM (0) TO (10);
        CREATE TABLE high PARTITION OF events DEFAULT;
        CREATE TABLE chosen (id int PRIMARY KEY, secret text, n int);
        INSERT INTO typed (id, name) VALUES (1, 'one'), (2, 'two');
        INSERT INTO keyless VALUES (1, 'a'), (1, 'a'), (2, NULL);
        INSERT INTO events SELECT n, 'e' FROM generate_series(1, 5) AS n;
        INSERT INTO chosen SELECT n, 's', n % 2 * 2 - 1 FROM generate_series(1, 8) AS n;
        INSERT INTO parent VALUES (1), (2);
        INSERT INTO child VALUES (1, 1, 1), (2, 2, 1), (3, 3, 2);
        CREATE PUBLICATION p FOR TABLE typed, keyless, events, parent, child,
            chosen (id, n) WHERE (n > 0) WITH (publish_via_partition_root)";
    run(&source, setup).await;
    subscribe(&subscriber, &[demo.url().to_owned()], "p").await;
    for change in CHANGES {
        run(&source, change).await;
        for table in ["typed", "keyless", "events", "parent", "child"] {
            wait_until_equal((&source, &format!("TABLE {table}")), (&subscriber, table)).await;
        }
    }
    run(&subscriber, "ALTER TABLE typed ADD extra int").await;
    for change in LAST_CHANGES {
        run(&source, change).await;
    }
    wait_until_equal((&source, "SELECT 1 FROM typed"), (&subscriber, "(SELECT extra FROM typed)"))
        .await;
    run(&subscriber, "ALTER TABLE typed DROP extra").await;
    for table in ["typed", "keyless", "events"] {
        wait_until_equal((&source, &format!("TABLE {table}")), (&subscriber, table)).await;
    }
    let chosen = "SELECT id, n FROM chosen WHERE n > 0";
    wait_until_equal((&source, chosen), (&subscriber, "chosen")).await;
    let errors =
        "SELECT (apply_error_count + sync_error_count)::text FROM pg_stat_subscription_stats";
    assert_eq!(text(&subscriber, errors).await, "0");
    let sender = "SELECT application_name || ' ' || active FROM pg_stat_replication
        JOIN pg_replication_slots ON active_pid = pid";
    assert_eq!(text(&source, sender).await, "s true");
    let taken = source.batch_execute("SELECT pg_drop_replication_slot('s')").await;
    assert_eq!(sqlstate(&taken.expect_err("the slot is in use")), "55006");
    run(&subscriber, "DROP SUBSCRIPTION s").await;
    assert_eq!(text(&source, "SELECT count(*)::text FROM pg_replication_slots").await, "0");
}

/// PostgreSQL refuses most of these statements, because it checks a constraint after each row.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rows_of_a_statement_are_sent_in_an_order_that_keeps_the_subscribers_columns() {
    let _permit = permit::busy().await;
    let Some(postgres) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let source = bank::connect(demo.url()).await.expect("it answers");
    let subscriber = bank::connect(&postgres.url()).await.expect("it answers");
    let table = "CREATE TABLE t (id int PRIMARY KEY, place int UNIQUE, during int4range,
        first_id int, EXCLUDE USING gist (during WITH &&))";
    run(&source, table).await;
    run(&subscriber, table).await;
    let setup = "INSERT INTO t SELECT n, n, int4range(n * 10, n * 10 + 10), n
        FROM generate_series(1, 50) AS n; CREATE PUBLICATION p FOR TABLE t";
    run(&source, setup).await;
    subscribe(&subscriber, &[demo.url().to_owned()], "p").await;
    run(&subscriber, "ALTER TABLE t ADD own int; UPDATE t SET own = first_id").await;
    let shift =
        |by| format!("UPDATE t SET during = int4range(lower(during) + {by}, upper(during) + {by})");
    for change in [
        "UPDATE t SET id = id + 1",
        "UPDATE t SET place = place + 1; UPDATE t SET id = id - 1, place = place - 1",
        &shift(5),
        &shift(-7),
        "WITH gone AS (DELETE FROM t WHERE id = 50) UPDATE t SET id = 50 WHERE id = 49",
        // This transaction spills, and converts rows that it has written.
        "ALTER TABLE t ADD big text; UPDATE t SET big = repeat(md5(id::text), 20000), id = id + 1;
         ALTER TABLE t ALTER place TYPE bigint; UPDATE t SET place = place + 1;
         ALTER TABLE t DROP big",
    ] {
        run(&subscriber, "ALTER TABLE t ADD IF NOT EXISTS big text").await;
        run(&source, change).await;
        let followed = "(SELECT id, place, during, own FROM t)";
        wait_until_equal((&source, "TABLE t"), (&subscriber, followed)).await;
    }
    let exchange = source.batch_execute("UPDATE t SET place = 5 - place WHERE place < 4").await;
    assert_eq!(sqlstate(&exchange.expect_err("no order of the rows is valid")), "0A000");
}

const TPCC_TABLES: [&str; 9] = [
    "item",
    "warehouse",
    "district",
    "customer",
    "history",
    "new_order",
    "orders",
    "order_line",
    "stock",
];

pub fn tpcc(urls: &[String], args: &[&str]) -> Command {
    let mut command = Command::new(cluster::binary());
    command.args(["bench", "tpcc", "--warehouses", "2", "--terminals", "4", "--items", "1000"]);
    command.args(["--customers-per-district", "30"]).args(args).stdin(Stdio::null());
    command.args(urls.iter().flat_map(|url| ["--url", url]));
    command
}

pub fn assert_success(output: &Output) {
    let said = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text)).concat();
    assert!(output.status.success(), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_stays_equal_under_tpcc_while_nodes_are_killed_and_paused() {
    follow_tpcc_under_faults("20").await;
}

/// `QUORATE_REPLICATION_SECONDS` sets how long TPC-C runs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: make soak runs it"]
async fn a_subscriber_stays_equal_while_each_node_fails_in_turn() {
    let seconds = std::env::var("QUORATE_REPLICATION_SECONDS").unwrap_or_else(|_| "60".into());
    follow_tpcc_under_faults(&seconds).await;
}

async fn follow_tpcc_under_faults(seconds: &str) {
    let _permit = permit::heavy().await;
    let Some(postgres) = Postgres::start().expect("PostgreSQL starts") else { return };
    let mut cluster = Cluster::three().await;
    let urls = cluster.urls();
    let copy = [postgres.url()];
    assert_success(&tpcc(&urls, &["--shard-groups", "--load-only"]).output().expect("it runs"));
    assert_success(&tpcc(&copy, &["--load-only"]).output().expect("it runs"));
    let subscriber = bank::connect(&copy[0]).await.expect("it answers");
    run(&subscriber, &format!("TRUNCATE {}", TPCC_TABLES.join(", "))).await;
    run(&subscriber, "ALTER SYSTEM SET wal_receiver_timeout = '5s'").await;
    run(&subscriber, "SELECT pg_reload_conf()").await;
    let source = bank::connect(&urls[0]).await.expect("it answers");
    run(&source, "CREATE PUBLICATION everything FOR ALL TABLES").await;
    bank::spread_leaders(&source).await;

    let mut load = tpcc(&urls, &["--no-load", "--no-check", "--duration", seconds]);
    let load = tokio::task::spawn_blocking(move || load.output().expect("it runs"));
    subscribe(&subscriber, &urls, "everything").await;
    let orders = async || text(&subscriber, "SELECT count(*)::text FROM orders").await;
    let follows = async || {
        let before = orders().await;
        wait_until_async("the subscriber gets new orders", LIMIT, async || {
            load.is_finished() || orders().await != before
        })
        .await;
        assert_success(&tpcc(&copy, &["--check-only"]).output().expect("it runs"));
    };
    // The subscriber takes the first node that answers.
    for round in (0..).take_while(|_| !load.is_finished()) {
        let victim = [0, 1, 0, 2][round % 4];
        let pauses = round % 3 == 1;
        if pauses {
            cluster.freeze(victim)
        } else {
            cluster.kill(victim)
        }
        // The first orders may have been on their way.
        for _ in 0..3 {
            follows().await;
        }
        if pauses {
            cluster.thaw(victim)
        } else {
            cluster.restart(victim)
        }
        cluster.wait_until_replicated_under_load(LIMIT).await;
        follows().await;
    }
    assert_success(&load.await.expect("the benchmark ends"));
    let source = bank::connect(&urls[1]).await.expect("it answers");
    for table in TPCC_TABLES {
        wait_until_equal((&source, &format!("TABLE {table}")), (&subscriber, table)).await;
    }
}

fn receive(url: &str, slot: &str, args: &[&str]) -> Option<Output> {
    let mut command = Command::new(program("pg_recvlogical")?);
    command.args(["--no-loop", "--dbname", url, "--slot", slot]).args(args);
    Some(command.output().expect("it runs"))
}

fn assert_refused(output: Option<Output>, words: &str) {
    let said = String::from_utf8(output.expect("the program is there").stderr).expect("UTF-8");
    assert!(said.contains(words), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_index_gives_what_a_scan_gives_and_a_consumer_goes_on_after_its_position() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    run(&client, "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE INDEX ON t (n)").await;
    let Some(created) = receive(demo.url(), "s", &["--create-slot"]) else { return };
    assert_success(&created);
    let mut positions = Vec::new();
    for round in 0..4 {
        let changes = format!(
            "INSERT INTO t SELECT n * 4 + {round}, 0 FROM generate_series(1, 50) AS n;
             UPDATE t SET n = n + 1 WHERE id % 3 = 0; DELETE FROM t WHERE id % 7 = {round}"
        );
        run(&client, &changes).await;
        run(&client, &format!("ALTER TABLE t SPLIT AT VALUES ({})", 50 * round)).await;
        positions.push(text(&client, "SELECT pg_current_wal_lsn()::text").await);
    }
    let peek = async |scans: bool| {
        let sql = format!(
            "SELECT string_agg(data || E'\\n', '')
             FROM pg_logical_slot_peek_changes('s', NULL, NULL, 'force-scan', '{scans}')"
        );
        text(&client, &sql).await
    };
    let scanned = peek(true).await;
    assert_eq!(scanned.matches("COMMIT").count(), 4);
    assert_eq!(peek(false).await, scanned);
    let parts = positions.iter().map(|end| {
        let output = receive(demo.url(), "s", &["--start", "--file=-", "--endpos", end]);
        output.inspect(assert_success).map(|output| output.stdout).unwrap_or_default()
    });
    assert_eq!(String::from_utf8_lossy(&Vec::from_iter(parts).concat()), scanned);

    run(&client, "CREATE ROLE plain LOGIN").await;
    let plain = demo.url().replace("//quorate@", "//plain@");
    assert_refused(receive(&plain, "s", &["--drop-slot"]), "must be superuser or replication role");
    run(&client, "ALTER ROLE plain REPLICATION").await;
    receive(&plain, "s", &["--drop-slot"]).inspect(assert_success);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abandoned_slot_is_lost_at_its_limit() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    let Some(created) = receive(demo.url(), "s", &["--create-slot"]) else { return };
    assert_success(&created);
    run(&client, "ALTER SYSTEM SET quorate.max_slot_age = '1s'").await;
    let status = "SELECT wal_status FROM pg_replication_slots";
    wait_until_async("the slot is lost", LIMIT, async || text(&client, status).await == "lost")
        .await;
    assert_refused(receive(demo.url(), "s", &["--start", "--file=-"]), "quorate.max_slot_age");
    let read = client.batch_execute("SELECT pg_logical_slot_get_changes('s', NULL, NULL)").await;
    assert_eq!(sqlstate(&read.expect_err("the slot is lost")), "55000");
    receive(demo.url(), "s", &["--drop-slot"]).inspect(assert_success);
}

/// `QUORATE_REPLICATION_MEGABYTES` sets the size of the transaction.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_transaction_streams_in_bounded_memory() {
    const GROWTH_MAX: u64 = 150 << 20;
    let _permit = permit::heavy().await;
    let size = std::env::var("QUORATE_REPLICATION_MEGABYTES").map_or(Ok(250), |size| size.parse());
    let rows: usize = size.expect("a number") * 100;
    let mut options = cluster::Options::replicated(1, 1);
    options.args.push(String::from("--cache-bytes=32MB"));
    let mut cluster = Cluster::start(options).await;
    let url = cluster.url(0);
    let client = bank::connect(&url).await.expect("it answers");
    run(&client, "CREATE TABLE t (id int PRIMARY KEY, v text)").await;
    let Some(created) = receive(&url, "s", &["--create-slot"]) else { return };
    assert_success(&created);
    let insert = format!(
        "INSERT INTO t SELECT n, repeat(md5(n::text), 313) FROM generate_series(1, {rows}) n"
    );
    run(&client, &insert).await;
    let end = text(&client, "SELECT pg_current_wal_lsn()::text").await;
    // The peak of the new process is that of the stream.
    cluster.terminate(0);
    cluster.restart(0);
    let before = peak_resident_bytes(cluster.pid(0));
    let output =
        receive(&url, "s", &["--start", "--file=-", "--endpos", &end]).expect("it is there");
    assert_success(&output);
    assert_eq!(output.stdout.split(|byte| *byte == b'\n').count(), rows + 3);
    let growth = peak_resident_bytes(cluster.pid(0)) - before;
    assert!(growth < GROWTH_MAX, "the node has grown by {} MB", growth >> 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_streams_an_update_whose_rows_exceed_a_message() {
    let _permit = permit::busy().await;
    let cluster = Cluster::steady().await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    for sql in [
        "CREATE TABLE t (id int PRIMARY KEY, body text)",
        "ALTER TABLE t REPLICA IDENTITY FULL",
        "INSERT INTO t VALUES (1, repeat('X', 34000000))",
        "SELECT pg_create_logical_replication_slot('s', 'test_decoding')",
        "UPDATE t SET body = repeat('Y', 34000000)",
    ] {
        run(&client, sql).await;
    }
    let peek = "SELECT (strpos(data, 'Y') - strpos(data, 'X')) / 1000000 || ' ' || \
                length(data) / 1000000 \
                FROM pg_logical_slot_peek_changes('s', NULL, NULL) WHERE length(data) > 1000";
    for node in 0..3 {
        let client = bank::connect(&cluster.url(node)).await.expect("it answers");
        assert_eq!(text(&client, peek).await, "34 68");
    }
}
