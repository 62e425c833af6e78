//! Transactions and schema changes of many rows, which spill and commit in parts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{Cluster, Demo, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use quorate_tests::shared::Database;
use tokio_postgres::Client;

/// Enough that work which grows with the square of it takes minutes in a debug build.
const ROWS: i64 = 40_000;
const PATIENCE: Duration = Duration::from_secs(120);

async fn connect(url: &str) -> Client {
    bank::connect(url).await.expect("it answers")
}

async fn run(client: &Client, text: &str) {
    client.batch_execute(text).await.unwrap_or_else(|error| panic!("{text}: {error:?}"));
}

async fn refusal(client: &Client, text: &str) -> String {
    sqlstate(&client.batch_execute(text).await.expect_err(text))
}

async fn count(client: &Client, rows: &str) -> i64 {
    let row = client.query_one(&format!("SELECT count(*) FROM {rows}"), &[]).await;
    row.unwrap_or_else(|error| panic!("{rows}: {error:?}")).get(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_rows_and_many_bytes_commit_whole_or_not_at_all() {
    let _permit = permit::heavy().await;
    let mut cluster = Cluster::three().await;
    let client = connect(&cluster.url(0)).await;
    run(&client, "CREATE TABLE big (id int PRIMARY KEY, v text)").await;
    run(&client, &format!("ALTER TABLE big SPLIT AT VALUES ({})", ROWS / 2)).await;
    run(
        &client,
        &format!("INSERT INTO big SELECT g, 'row ' || g FROM generate_series(1, {ROWS}) g"),
    )
    .await;
    run(&client, "BEGIN; UPDATE big SET v = v || '!'; COMMIT").await;
    assert_eq!(count(&client, "big WHERE v LIKE '%!'").await, ROWS);
    run(&client, "INSERT INTO big SELECT -g, repeat('x', 60000) FROM generate_series(1, 1000) g")
        .await;
    assert_eq!(count(&client, "big").await, ROWS + 1000);
    assert_eq!(
        refusal(&client, "INSERT INTO big VALUES (0, repeat('x', 49 << 20))").await,
        "54000"
    );

    // The coordinator dies when it has begun to send its parts.
    let prepares = async |cluster: &Cluster| {
        let mut all = 0.0;
        for node in 0..3 {
            let metrics = cluster.status(node).await.expect("it answers").metrics;
            all += metrics
                .iter()
                .filter(|(name, _)| name.contains("prepares"))
                .map(|measured| measured.1)
                .sum::<f64>();
        }
        all
    };
    run(&client, "BEGIN; UPDATE big SET v = v || '?'").await;
    let before = prepares(&cluster).await;
    let commit = tokio::spawn(async move { client.batch_execute("COMMIT").await });
    wait_until_async("parts are sent", PATIENCE, async || prepares(&cluster).await > before + 8.0)
        .await;
    cluster.kill(0);
    let is_acknowledged = commit.await.expect("the task ends").is_ok();
    let other = connect(&cluster.url(1)).await;
    let changed = count(&other, "big WHERE v LIKE '%?'").await;
    assert!(changed == ROWS + 1000 || changed == 0 && !is_acknowledged, "{changed} rows");
    run(&other, "UPDATE big SET v = 'free' WHERE id IN (-1000, -1, 1)").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_that_spills_keeps_its_constraints_and_savepoints() {
    let database = Database::create().await;
    let client = connect(&database.url(0)).await;
    run(&client, "CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (0), (1)").await;
    run(&client, "CREATE TABLE t (id int PRIMARY KEY, p int REFERENCES p, v text)").await;
    // 20 MB, whose last row has the given key and parent.
    let insert = |id: i32, parent: i32| {
        format!(
            "INSERT INTO t SELECT g, g % 2, repeat('x', 20000) FROM generate_series(1, 999) g \
             UNION ALL SELECT {id}, {parent}, ''"
        )
    };
    assert_eq!(refusal(&client, &insert(1, 0)).await, "23505");
    assert_eq!(refusal(&client, &insert(1000, 2)).await, "23503");
    let twice = format!("{} ON CONFLICT (id) DO UPDATE SET p = 0", insert(1, 0));
    assert_eq!(refusal(&client, &twice).await, "21000");
    run(&client, &format!("BEGIN; {}; SAVEPOINT filled", insert(1000, 0))).await;
    // Each row takes the key that the next one gives up, and the join returns it twice.
    let shift = "UPDATE t SET id = t.id + 1 FROM generate_series(1, 2)";
    assert_eq!(client.execute(shift, &[]).await.expect(shift), 1000);
    assert_eq!((count(&client, "t").await, count(&client, "t WHERE id = 1").await), (1000, 0));
    assert_eq!(refusal(&client, &insert(1000, 0)).await, "23505");
    run(&client, "ROLLBACK TO filled; DELETE FROM t WHERE id > 990; COMMIT").await;
    let other = connect(&database.url(1)).await;
    assert_eq!(count(&other, "t").await, 990);
    assert_eq!(count(&other, "t WHERE length(v) = 20000 AND id <= 990 AND p = id % 2").await, 990);
}

/// A commit has the first key of its transaction several times.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_no_message_can_carry_is_refused_and_its_range_goes_on() {
    let _permit = permit::busy().await;
    let cluster = Cluster::steady().await;
    let client = connect(&cluster.url(0)).await;
    run(&client, "CREATE TABLE t (id int PRIMARY KEY, v text)").await;
    run(&client, "INSERT INTO t VALUES (1, repeat('k', 24 << 20))").await;
    assert_eq!(refusal(&client, "CREATE INDEX ON t (v)").await, "54000");
    run(&client, "INSERT INTO t VALUES (2, 'short')").await;
    assert_eq!(count(&client, "t").await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_replica_stores_a_key_that_no_message_can_carry() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let client = connect(demo.url()).await;
    run(&client, "CREATE TABLE t (id int PRIMARY KEY, v text)").await;
    run(&client, "INSERT INTO t VALUES (1, repeat('k', 24 << 20))").await;
    run(&client, "CREATE INDEX by_v ON t (v)").await;
    assert_eq!(count(&client, "pg_indexes WHERE indexname = 'by_v'").await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_rewrites_and_templates_are_ingested() {
    let database = Database::create().await;
    let client = connect(&database.url(0)).await;
    run(&client, "CREATE TABLE t (id int PRIMARY KEY, v int, tags int[])").await;
    run(
        &client,
        "INSERT INTO t SELECT g, g % 5000, ARRAY[g % 10, 10] FROM generate_series(1, 5001) g",
    )
    .await;
    // The duplicates are the first and the last row.
    let error = client.batch_execute("CREATE UNIQUE INDEX ON t (v)").await.expect_err("1 is twice");
    let error = error.as_db_error().expect("the server's");
    assert_eq!(error.message(), "could not create unique index \"t_v_idx\"");
    assert_eq!(error.detail(), Some("Key (v)=(1) is duplicated."));
    assert_eq!(refusal(&client, "ALTER TABLE t ADD UNIQUE (v)").await, "23505");
    run(&client, "ALTER TABLE t ADD UNIQUE (v, id)").await;
    run(&client, "CREATE INDEX ON t USING gin (tags)").await;
    run(&client, "ALTER TABLE t ALTER v TYPE bigint USING id").await;
    run(&client, "BEGIN; CREATE UNIQUE INDEX ON t (v); COMMIT").await;
    run(&client, "REINDEX TABLE t").await;
    let name: String =
        client.query_one("SELECT current_database()::text", &[]).await.expect("named").get(0);
    run(&client, &format!("CREATE DATABASE {name}_copy TEMPLATE {name}")).await;
    let copy = connect(&format!("{}_copy", database.url(1))).await;
    for client in [&client, &copy] {
        assert_eq!(count(client, "t WHERE tags @> '{3}'").await, 500);
        assert_eq!(count(client, "t WHERE v BETWEEN 4990 AND 6000").await, 12);
        assert_eq!(refusal(client, "INSERT INTO t VALUES (0, 5001)").await, "23505");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_is_loaded_beside_writers() {
    const STORED: i64 = 20_000;
    let database = Database::create().await;
    let (builder, writer) = (connect(&database.url(0)).await, connect(&database.url(1)).await);
    let watcher = connect(&database.url(0)).await;
    run(&builder, "CREATE TABLE t (id int PRIMARY KEY, v int)").await;
    run(&builder, &format!("INSERT INTO t SELECT g, g FROM generate_series(1, {STORED}) g")).await;
    run(&writer, "SET default_transaction_isolation = 'read committed'").await;
    let is_built = AtomicBool::new(false);
    let build = async {
        run(&builder, "CREATE UNIQUE INDEX by_v ON t (v)").await;
        is_built.store(true, Ordering::Relaxed);
    };
    // A stale entry would keep the key of a changed or deleted row from being taken again.
    let write = async {
        let (mut id, mut is_listed) = (1, false);
        while !is_built.load(Ordering::Relaxed) && id < STORED {
            run(&writer, &format!("UPDATE t SET v = -id WHERE id = {id}")).await;
            run(&writer, &format!("DELETE FROM t WHERE id = {id} + 1")).await;
            run(&writer, &format!("INSERT INTO t VALUES (-{id}, {id})")).await;
            is_listed |=
                count(&watcher, "pg_stat_progress_create_index WHERE relid = 't'::regclass").await
                    == 1;
            id += 2;
        }
        (id, is_listed)
    };
    let ((), (next, is_listed)) = tokio::join!(build, write);
    assert!(is_listed, "the build was shown");
    let through_index = format!("(SELECT v FROM t ORDER BY v LIMIT {}) s", 2 * STORED);
    assert_eq!((count(&writer, "t").await, count(&writer, &through_index).await), (STORED, STORED));
    run(&writer, &format!("INSERT INTO t SELECT -g, g FROM generate_series(2, {next}, 2) g")).await;
    assert_eq!(refusal(&writer, "INSERT INTO t VALUES (0, -1)").await, "23505");
}

/// The bytes of a node's files of rows.
fn stored_bytes(folder: &std::path::Path) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let size = |entry: std::fs::DirEntry| match entry.path() {
        path if path.is_dir() => stored_bytes(&path),
        path if path.extension().is_some_and(|name| name == "sst") => {
            entry.metadata().map_or(0, |metadata| metadata.len())
        }
        _ => 0,
    };
    entries.map(size).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_tables_and_old_versions_give_their_disk_back_after_a_restart() {
    let _permit = permit::heavy().await;
    let args = ["--replicas", "1", "--gc-window-s", "30"].map(String::from).into();
    let mut cluster = Cluster::start(Options { nodes: 1, args, ..Options::default() }).await;
    let client = connect(&cluster.url(0)).await;
    // 4 MB each that do not compress.
    for table in ["kept", "dropped", "emptied", "updated"] {
        let rows = "SELECT g AS id, (SELECT string_agg(md5(g || ' ' || i || random()), '') \
                    FROM generate_series(1, 64) i) AS v FROM generate_series(1, 2000) g";
        run(&client, &format!("CREATE TABLE {table} AS {rows}")).await;
    }
    run(&client, "ALTER TABLE dropped ADD PRIMARY KEY (id)").await;
    run(&client, "ALTER TABLE dropped SPLIT AT VALUES (500), (1500)").await;
    let size = "(SELECT) s WHERE pg_table_size('dropped') BETWEEN 4000000 AND 4400000";
    wait_until_async("the size is known", PATIENCE, async || count(&client, size).await == 1).await;
    let now: String = client.query_one("SELECT now()::text", &[]).await.expect("a time").get(0);
    let reader = connect(&cluster.url(0)).await;
    run(&reader, &format!("BEGIN AS OF SYSTEM TIME '{now}'")).await;
    assert_eq!(count(&reader, "kept").await, 2000);
    run(&client, "DROP TABLE dropped; TRUNCATE emptied; UPDATE updated SET v = ''").await;
    assert_eq!(count(&reader, "dropped").await, 2000);
    run(&reader, "COMMIT").await;

    // A node that stops writes its rows to files.
    assert!(cluster.terminate(0).success());
    let folder = cluster.data_dir(0);
    assert!(stored_bytes(&folder) > 8 << 20);
    cluster.restart(0);
    let limit = 2 * PATIENCE;
    wait_until_async("the disk is back", limit, async || stored_bytes(&folder) < 4_600_000).await;
    let client = connect(&cluster.url(0)).await;
    assert_eq!(count(&client, "kept WHERE length(v) = 2048").await, 2000);
    assert_eq!((count(&client, "emptied").await, count(&client, "updated").await), (0, 2000));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_ranges_are_read_in_few_rounds_and_all_nodes_count_for_a_table() {
    let _permit = permit::heavy().await;
    let cluster = Cluster::steady().await;
    let (first, second) = (connect(&cluster.url(0)).await, connect(&cluster.url(1)).await);
    run(&first, "CREATE TABLE t (id int PRIMARY KEY, v int)").await;
    run(&first, "INSERT INTO t SELECT g, 0 FROM generate_series(1, 600) g").await;
    run(&second, "UPDATE t SET v = 1 WHERE id <= 30; DELETE FROM t WHERE id = 600").await;
    assert_eq!(count(&second, "t WHERE v = 1").await, 30);
    run(&first, "ANALYZE t").await;
    let usage = "SELECT ARRAY[n_tup_ins, n_tup_upd, n_tup_del, n_live_tup, seq_scan, seq_tup_read, \
                 idx_scan, idx_tup_fetch, analyze_count, \
                 (last_analyze > now() - interval '1h')::int] \
                 FROM pg_stat_user_tables WHERE relname = 't' AND schemaname = 'public'";
    let usage: Vec<i64> = first.query_one(usage, &[]).await.expect("a row").get(0);
    assert_eq!(usage, [600, 30, 1, 599, 1, 599, 2, 31, 1, 1]);

    let points = Vec::from_iter((1..150).map(|point| format!("({})", 4 * point))).join(", ");
    run(&first, &format!("ALTER TABLE t SPLIT AT VALUES {points}")).await;
    for (order, expected) in
        [("", Vec::from_iter(1..600)), ("DESC", Vec::from_iter((1..600).rev()))]
    {
        let query = format!("SELECT id FROM t ORDER BY id {order}");
        let rows = second.query(&query, &[]).await.expect("the rows");
        assert_eq!(Vec::from_iter(rows.iter().map(|row| row.get::<_, i32>(0))), expected);
        // A leader that moves costs another round.
        wait_until_async("150 ranges take 6 rounds", PATIENCE, async || {
            let plan =
                second.query(&format!("EXPLAIN ANALYZE {query}"), &[]).await.expect("a plan");
            plan.iter().any(|line| line.get::<_, &str>(0).contains("ranges=150, rpc_rounds=6,"))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_load_without_key_locks_still_finds_every_duplicate() {
    let _permit = permit::heavy().await;
    let cluster = Cluster::start(Options::replicated(1, 1).steady()).await;
    let (loader, other) = (connect(&cluster.url(0)).await, connect(&cluster.url(0)).await);
    let load = |rows: &str| format!("INSERT INTO t SELECT generate_series({rows})");
    run(&loader, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (30500)").await;
    run(&loader, &format!("BEGIN; {}; SAVEPOINT loaded", load("1, 20000"))).await;
    for taken in ["19999, 21000", "30000, 31000"] {
        assert_eq!(refusal(&loader, &load(taken)).await, "23505");
        run(&loader, "ROLLBACK TO loaded").await;
    }
    // Between dense rows, and far apart among them.
    run(&other, "CREATE TABLE odd (id int PRIMARY KEY)").await;
    run(&other, "BEGIN; INSERT INTO odd SELECT generate_series(1, 9999, 2); COMMIT").await;
    let second = connect(&cluster.url(0)).await;
    run(&second, "BEGIN; INSERT INTO odd SELECT generate_series(-20000, -1); SAVEPOINT s").await;
    for even in ["0, 1000, 2", "0, 9998, 50"] {
        let load = format!("INSERT INTO odd SELECT generate_series({even})");
        assert_eq!(refusal(&second, &format!("{load} UNION ALL SELECT 901")).await, "23505");
        run(&second, &format!("ROLLBACK TO s; {load}; ROLLBACK TO s")).await;
    }
    run(&loader, &load("40000, 41000")).await;
    run(&other, "INSERT INTO t VALUES (40500)").await;
    assert_eq!(refusal(&loader, "COMMIT").await, "23505");
    assert_eq!(count(&other, "t").await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_versions_that_a_large_update_replaces_outlive_a_crash() {
    let _permit = permit::heavy().await;
    let mut cluster = Cluster::start(Options::replicated(1, 1)).await;
    let client = connect(&cluster.url(0)).await;
    run(&client, "CREATE TABLE t (id int PRIMARY KEY, v text)").await;
    run(&client, "INSERT INTO t SELECT g, 'narrow' FROM generate_series(1, 2000) g").await;
    let now = client.query_one("SELECT clock_timestamp()::text", &[]).await.expect("it answers");
    let past = format!("t AS OF SYSTEM TIME '{}' WHERE v = 'narrow'", now.get::<_, &str>(0));
    run(&client, "UPDATE t SET v = repeat('x', 5000)").await;
    cluster.kill(0);
    cluster.restart(0);
    assert_eq!(count(&connect(&cluster.url(0)).await, &past).await, 2000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rewrite_in_a_block_is_a_job_that_obeys_the_timeout() {
    let database = Database::create().await;
    let client = connect(&database.url(0)).await;
    run(&client, "CREATE TABLE t (id int PRIMARY KEY, v int)").await;
    run(&client, "INSERT INTO t SELECT g, g FROM generate_series(1, 5000) g").await;
    run(&client, "BEGIN; ALTER TABLE t ALTER v TYPE text USING 'in a block ' || v; COMMIT").await;
    let finished = "(SHOW JOBS) j WHERE description LIKE 'ALTER TABLE%' AND rows = 5000";
    assert!(count(&client, finished).await > 0);
    run(&client, "BEGIN; INSERT INTO t SELECT -g, 'new' FROM generate_series(1, 5000) g").await;
    run(&client, "SET LOCAL statement_timeout = 5").await;
    assert_eq!(refusal(&client, "ALTER TABLE t ALTER v TYPE int USING length(v)").await, "57014");
    run(&client, "ROLLBACK").await;
    assert_eq!(count(&client, "t WHERE v LIKE 'in a block %'").await, 5000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_canceled_index_build_or_rewrite_leaves_the_table_as_it_was() {
    let database = Database::create().await;
    let client = connect(&database.url(0)).await;
    let holder = connect(&database.url(1)).await;
    run(&client, "CREATE TABLE t (id int PRIMARY KEY, v int)").await;
    run(&client, "INSERT INTO t SELECT g, g FROM generate_series(1, 3000) g").await;
    // The build cannot end while a row is locked.
    run(&holder, "BEGIN; SELECT 1 FROM t WHERE id = 1 FOR UPDATE").await;
    run(&client, "SET statement_timeout = '2s'").await;
    assert_eq!(refusal(&client, "CREATE INDEX by_v ON t (v)").await, "57014");
    run(&holder, "ROLLBACK").await;
    run(&client, "SET statement_timeout = 5").await;
    assert_eq!(refusal(&client, "ALTER TABLE t ALTER v TYPE text").await, "57014");
    let client = connect(&database.url(0)).await;
    assert_eq!(count(&client, "pg_indexes WHERE indexname = 'by_v'").await, 0);
    run(&client, "UPDATE t SET v = v + 1; CREATE INDEX by_v ON t (v)").await;
    assert_eq!(count(&client, "t WHERE v > 1").await, 3000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_block_that_fills_its_own_tables_commits_whole_or_not_at_all() {
    let database = Database::create().await;
    let loader = connect(&database.url(0)).await;
    let other = connect(&database.url(1)).await;
    run(&loader, "CREATE TABLE log (id int PRIMARY KEY); INSERT INTO log VALUES (1)").await;
    let fill = format!(
        "BEGIN; CREATE TABLE t (id int PRIMARY KEY, v text UNIQUE);
        INSERT INTO t SELECT g, md5(g::text) FROM generate_series(1, {}) g",
        ROWS / 4
    );
    // The commit fails after the rows are ingested, because the table would have other privileges.
    run(&loader, &fill).await;
    run(&other, "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC").await;
    assert_eq!(refusal(&loader, "COMMIT").await, "40001");
    assert_eq!(refusal(&other, "TABLE t").await, "42P01");

    run(&loader, &format!("{fill}; UPDATE log SET id = 2; COMMIT")).await;
    run(&other, "UPDATE t SET v = 'changed' WHERE id = 7").await;
    for client in [&loader, &other] {
        assert_eq!(count(client, "t, log WHERE log.id = 2").await, ROWS / 4);
        assert_eq!(count(client, "t WHERE v IN ('changed', md5('7'), md5('8'))").await, 2);
    }
    assert_eq!(other.query("CHECK TABLE t", &[]).await.expect("it is checked").len(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returned_rows_events_and_parents_spill_and_keep_their_order() {
    let database = Database::create().await;
    let client = connect(&database.url(0)).await;
    let schema = format!(
        "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE fired (n serial, id int, v text);
        CREATE TABLE child (id int PRIMARY KEY REFERENCES parent ON DELETE CASCADE, v text);
        INSERT INTO parent SELECT generate_series(1, {ROWS});
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN INSERT INTO fired (id, v) VALUES (NEW.id, right(NEW.v, 9)); RETURN NULL; END';
        CREATE TRIGGER note AFTER INSERT ON child FOR EACH ROW WHEN (NEW.id % 100 = 0)
        EXECUTE FUNCTION note()"
    );
    run(&client, &schema).await;
    let insert = |last: i64| {
        format!("INSERT INTO child SELECT g, lpad(g::text, 300) FROM generate_series(1, {last}) g")
    };
    assert_eq!(refusal(&client, &insert(ROWS + 1)).await, "23503");
    let returned = client.query(&format!("{} RETURNING id, v", insert(ROWS)), &[]).await;
    let returned = returned.expect("the parents exist");
    let pairs = returned.iter().map(|row| (row.get::<_, i32>(0), row.get::<_, String>(1)));
    assert!(pairs.eq((1..=ROWS as i32).map(|id| (id, format!("{id:>300}")))));
    let in_order = "(SELECT *, rank() OVER (ORDER BY n) FROM fired) f WHERE id = 100 * rank";
    assert_eq!(count(&client, &format!("{in_order} AND v::int = id")).await, ROWS / 100);
    run(&client, "UPDATE child SET v = v || '!'; DELETE FROM parent WHERE id % 400 = 0").await;
    assert_eq!(count(&client, "child WHERE v LIKE '%!'").await, ROWS - ROWS / 400);
}
