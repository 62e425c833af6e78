//! No statement ends or hangs a node: each obeys its timeout, cancel requests and the memory limit.

use std::time::Duration;

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{self, Cluster, Options};
use quorate_tests::permit;
use tokio_postgres::{Client, NoTls};

/// How long the test waits for an answer. Each statement here would take many minutes.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// Computes for hours within one row, and allocates next to nothing.
const ENDLESS: &str = "SELECT translate(repeat('a', 30000000), repeat('b', 1000000), 'c')";

/// A terabyte, in batches that fit.
const MANY_ROWS: &str = "repeat('x', 10000 + g % 2) FROM generate_series(1, 100000000) g";

async fn node(memory_bytes: usize) -> (Cluster, Client) {
    let mut options = Options::replicated(1, 1);
    options.args.extend([String::from("--sql-memory-bytes"), memory_bytes.to_string()]);
    let cluster = Cluster::start(options.steady()).await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let tables = "CREATE TABLE w (id int PRIMARY KEY, v text, c bpchar);
        INSERT INTO w VALUES (0, repeat('x', 500000), repeat('x', 2000000))";
    client.batch_execute(tables).await.expect("made");
    (cluster, client)
}

async fn refusal(client: &Client, sql: &str) -> String {
    let shown = &sql[..sql.len().min(120)];
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, client.batch_execute(sql)).await;
    sqlstate(&answer.expect(shown).expect_err(shown)).to_owned()
}

fn nested(around: &str, depth: usize) -> String {
    (0..depth).fold(String::from("true"), |inner, _| around.replace('@', &inner))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn planning_and_computing_obey_timeouts_and_cancel_requests() {
    let _permit = permit::busy().await;
    let (cluster, client) = node(1 << 30).await;
    let values: Vec<String> = (0..100_000).map(|n| n.to_string()).collect();
    let long_list = format!("SELECT 1 FROM w WHERE id IN ({})", values.join(", "));
    client.batch_execute("SET statement_timeout = '50ms'").await.expect("set");
    let planned = client.prepare(&long_list).await;
    assert_eq!(sqlstate(&planned.expect_err("planning takes longer")), "57014");
    let pairs: Vec<String> = (0..9_000).map(|n| format!("(id = {n} AND v > '{n}')")).collect();
    for sql in [
        &long_list,
        &format!("SELECT 1 FROM w WHERE {}", pairs.join(" OR ")),
        ENDLESS,
        "SELECT translate(repeat('a', 9999999), v, '') FROM w",
        "SELECT array_fill(1, ARRAY[300000]) || 2 @> array_fill(2, ARRAY[300000])",
        "SELECT count(crypt(g::text, gen_salt('bf', 9))) FROM generate_series(1, 100000) g",
    ] {
        assert_eq!(refusal(&client, sql).await, "57014");
    }
    client.batch_execute("RESET statement_timeout").await.expect("set");

    // More statements than the node has threads: it must still receive the cancel requests.
    let mut clients = Vec::new();
    for _ in 0..=std::thread::available_parallelism().map_or(2, usize::from).min(8) {
        clients.push(bank::connect(&cluster.url(0)).await.expect("it answers"));
    }
    let ended = futures::future::join_all(clients.iter().map(|client| refusal(client, ENDLESS)));
    let cancels = async {
        loop {
            for client in &clients {
                client.cancel_token().cancel_query(NoTls).await.expect("it is sent");
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    let states = tokio::select! { states = ended => states, () = cancels => unreachable!() };
    assert_eq!(states, vec!["57014"; clients.len()]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_that_would_exhaust_the_memory_fail_alone() {
    let _permit = permit::busy().await;
    let (cluster, client) = node(256 << 20).await;
    let rows = "FROM generate_series(1, 10000) g";
    for sql in [
        &format!("SELECT string_agg(repeat('x', 400000), '') {rows}"),
        &format!(
            "SELECT length(min(s)) FROM (SELECT array_agg(repeat('x', 400000))::text s {rows}) a"
        ),
        &format!("SELECT count(*) FROM (SELECT DISTINCT v{} FROM w) d", ", v".repeat(1_600)),
        "WITH RECURSIVE r (s) AS (SELECT 'x' UNION ALL SELECT s || s FROM r) SELECT s FROM r",
        "SELECT count(*) FROM w WHERE length(repeat(v, 500) || repeat(c, 100)) > 0",
        "SELECT array_fill(repeat('x', 1000000), ARRAY[100000])",
        r#"SELECT FROM repeat(U&'\FDFA', 40000000) t ORDER BY t COLLATE "und-x-icu""#,
        "SELECT array_to_string(array_fill(1, ARRAY[10000]), repeat('x', 10000000))",
        "SELECT format(repeat('%1$s', 100000), repeat('x', 1000000))",
        &format!("SELECT {}repeat('\"', 9999){}", "ROW(".repeat(20), ")".repeat(20)),
        "SELECT to_char(1.5, repeat('9', 100000000))",
        r"SELECT repeat('a', 300000) ~ ('^(a)(b?)(?:\1' || repeat('\2', 100) || ')*$')",
        &format!("SELECT concat(v{}) FROM w", ", c".repeat(1_000)),
        &format!("SELECT c{} FROM w", ", c".repeat(1_500)),
        &format!("WITH a AS (SELECT random(), {MANY_ROWS}) SELECT count(*) FROM a, a b"),
        &format!("DECLARE c CURSOR WITH HOLD FOR SELECT {MANY_ROWS}; FETCH ALL c"),
        "DO $$ DECLARE r refcursor; long text := repeat('x', 1000000); BEGIN
            FOR n IN 1..5000 LOOP r := NULL; OPEN r FOR SELECT long FROM w; END LOOP; END $$",
        "DO $$ BEGIN FOR n IN 1..1000000 LOOP
            PERFORM pg_notify('c', n || repeat('x', 7000)); END LOOP; END $$",
        "CREATE TABLE pair (a text, b int, PRIMARY KEY (a, b)); SELECT FROM pair
        WHERE a = repeat('x', 1000000) AND b = ANY (ARRAY(SELECT generate_series(1, 100000)))",
        "CREATE TABLE bounded (a int, b text, PRIMARY KEY (a, b)); SELECT FROM bounded
        WHERE a = ANY (ARRAY(SELECT generate_series(1, 100000))) AND b > repeat('x', 1000000)",
        "CREATE TABLE tagged (k text PRIMARY KEY, a int[]); CREATE INDEX ON tagged USING gin (a);
        INSERT INTO tagged SELECT repeat('x', 500000), ARRAY(SELECT generate_series(1, 20000))",
        "CREATE FUNCTION deep(v text) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN deep(v);
            EXCEPTION WHEN division_by_zero THEN RETURN 0; END $$;
        SELECT deep(repeat('x', 5000000))",
    ] {
        assert_eq!(refusal(&client, sql).await, "53200", "{}", &sql[..sql.len().min(120)]);
    }
    let doubling = (0..40).map(|i| format!(", c{} AS (SELECT a.x FROM c{i} a, c{i} b)", i + 1));
    let sql = format!("WITH c0 AS (SELECT 1 x){} SELECT x FROM c40", doubling.collect::<String>());
    // These need little memory, since rows are computed one at a time and operands only once.
    for sql in [
        sql,
        format!("SELECT {}", nested("((@, 1) < (true, 2))", 40)),
        String::from(
            "SELECT sum(length(repeat('x', 1000000 + g))) FROM generate_series(1, 1000) g",
        ),
        String::from("SELECT max(repeat('x', 400000 + g)) FROM generate_series(1, 1000) g"),
    ] {
        client.batch_execute(&sql).await.expect(&sql);
    }
    let chains = nested(&format!("(@{})", " + 1".repeat(290)), 100);
    assert_eq!(refusal(&client, &format!("SELECT {chains}")).await, "54001");
    let cube = |keys: usize| format!("CUBE (id{})", ", id + 1".repeat(keys - 1));
    assert_eq!(refusal(&client, &format!("SELECT 1 FROM w GROUP BY {}", cube(30))).await, "54011");
    let cubes = format!("SELECT 1 FROM w GROUP BY {0}, {0}, {0}", cube(10));
    assert_eq!(refusal(&client, &cubes).await, "54001");

    // In batches of the usual size these joins would take 2 to 8 GB at once.
    for on in ["g * 0 = id", "g > id", "true"] {
        let sql =
            format!("SELECT count(c), count(g) FROM w JOIN generate_series(1, 1500) g ON {on}");
        assert_eq!(client.query_one(&sql, &[]).await.expect(&sql).get::<_, i64>(0), 1_500);
    }
    let sql = format!("SELECT {} FROM w", nested("coalesce(@, id > 0)", 40));
    assert!(client.query_one(&sql, &[]).await.expect("it is planned").get::<_, bool>(0));
    let peak = cluster::peak_resident_bytes(cluster.pid(0));
    assert!(peak < 2 << 30, "the node took {peak} bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_that_meets_a_large_value_after_its_first_rows_keeps_to_its_memory() {
    let _permit = permit::busy().await;
    let (cluster, client) = node(256 << 20).await;
    let tables = "CREATE TABLE page (id int PRIMARY KEY, owner int, body text);
        INSERT INTO page SELECT g, g, 'x' FROM generate_series(1, 100000) g;
        INSERT INTO page VALUES (100001, 0, repeat('x', 250000));
        CREATE TABLE reader (id int PRIMARY KEY, owner int);
        INSERT INTO reader SELECT g, CASE WHEN g < 30000 THEN g ELSE 0 END
        FROM generate_series(0, 38000) g;
        ANALYZE; SET max_parallel_workers_per_gather = 0";
    client.batch_execute(tables).await.expect("made");
    let joined = |key: &str| {
        format!("SELECT length(body || r.id) FROM page p JOIN reader r ON r.{key} = p.owner")
    };
    assert_eq!(client.query(&joined("id"), &[]).await.expect("it is copied once").len(), 38_001);
    // Whether the value arrives in time for smaller batches depends on the order of the scan.
    match client.query(&joined("owner"), &[]).await {
        Ok(rows) => assert_eq!(rows.len(), 38_001),
        Err(error) => assert_eq!(sqlstate(&error), "53200"),
    }
    let peak = cluster::peak_resident_bytes(cluster.pid(0));
    assert!(peak < 3 << 29, "the node took {peak} bytes");
}

/// `WITH` queries of which each reads the one before as `@`.
fn chain(first: &str, next: &str, length: usize) -> String {
    let link = |i: usize| format!(", c{} AS ({})", i + 1, next.replace('@', &format!("c{i}")));
    let links: String = (0..length).map(link).collect();
    format!("WITH c0 AS ({first}){links} SELECT count(*) FROM c{length}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_depth_that_a_client_decides_overflows_the_stack() {
    let _permit = permit::busy().await;
    let (_cluster, client) = node(256 << 20).await;
    let count =
        async |sql: &str| client.query_one(sql, &[]).await.expect("it runs").get::<_, i64>(0);
    let indexed = "CREATE TABLE d (v tsvector); CREATE INDEX ON d USING gin (v);
        INSERT INTO d VALUES ('w7:1'); CREATE TABLE texts AS SELECT string_agg('w' || i, ' ') words,
        string_agg('w' || i, ' or ') alternatives FROM generate_series(1, 50000) i";
    client.batch_execute(indexed).await.expect("made");
    for (query, found) in [
        ("plainto_tsquery('simple', words)", 0),
        ("phraseto_tsquery('simple', words)", 0),
        ("querytree(websearch_to_tsquery('simple', alternatives))::tsquery", 1),
    ] {
        let sql = format!("SELECT count(*) FROM d WHERE v @@ (SELECT {query} FROM texts)");
        assert_eq!(count(&sql).await, found, "{query}");
    }

    let series = "SELECT generate_series(1, 10) id";
    assert_eq!(count(&chain(series, "SELECT DISTINCT id FROM @", 1_000)).await, 10);
    assert_eq!(refusal(&client, &chain(series, "SELECT r x FROM @ r", 1_000)).await, "54001");
    assert_eq!(refusal(&client, &chain(series, "SELECT r a, r b FROM @ r", 40)).await, "54001");

    client.batch_execute("CREATE VIEW v0 AS SELECT 1 id").await.expect("made");
    let view = |i: usize| {
        format!("CREATE VIEW v{} AS SELECT id FROM v{i}{}", i + 1, " EXCEPT SELECT 2".repeat(450))
    };
    let views: Vec<String> = (0..20).map(view).collect();
    assert_eq!(refusal(&client, &views.join(";")).await, "54001");

    client.batch_execute("SET statement_timeout = '5s'").await.expect("set");
    let long = chain("SELECT generate_series(1, 10000) id", "SELECT DISTINCT id FROM @", 3_000);
    if let Err(error) = client.batch_execute(&long).await {
        assert!(matches!(sqlstate(&error).as_str(), "53200" | "57014"), "{error:?}");
    }
    assert_eq!(count("SELECT count(*) FROM d").await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_sets_are_streamed_spilled_or_refused() {
    let _permit = permit::busy().await;
    let (cluster, client) = node(32 << 20).await;
    let first = "SELECT string_to_table(repeat('a,', 50000000), ',') LIMIT 1";
    assert_eq!(client.query_one(first, &[]).await.expect("it runs").get::<_, &str>(0), "a");
    let collected =
        "SELECT regexp_matches(repeat('a', 30000000), '()()()()()()()()a', 'g') LIMIT 1";
    client.batch_execute("SET statement_timeout = '1s'").await.expect("set");
    let sort_key = r#"SELECT FROM repeat(U&'\FDFA', 4000000) t ORDER BY t COLLATE "und-x-icu""#;
    for sql in [collected, sort_key] {
        assert!(matches!(refusal(&client, sql).await.as_str(), "53200" | "57014"));
    }
    client.batch_execute("RESET statement_timeout").await.expect("set");
    let numbers = "CREATE TABLE n AS SELECT generate_series(1, 40000) g";
    client.batch_execute(numbers).await.expect("made");
    let sorted =
        "SELECT count(x) FROM (SELECT repeat(md5(g::text), 64) x FROM n ORDER BY 1 OFFSET 0) s";
    assert_eq!(client.query_one(sorted, &[]).await.expect("it spills").get::<_, i64>(0), 40_000);
    let peak = cluster::peak_resident_bytes(cluster.pid(0));
    assert!(peak < 1 << 30, "the node took {peak} bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sorts_spill_into_the_data_folder_which_a_restart_cleans() {
    let _permit = permit::light().await;
    let (mut cluster, client) = node(32 << 20).await;
    let files = |cluster: &Cluster| {
        let folders = std::fs::read_dir(cluster.data_dir(0).join("spill")).expect("it is there");
        folders.flat_map(|folder| std::fs::read_dir(folder.unwrap().path()).unwrap()).count()
    };
    let sorted = "BEGIN; DECLARE c CURSOR FOR
        SELECT repeat('x', 300) || g FROM generate_series(1, 200000) g ORDER BY 1; FETCH c";
    client.batch_execute(sorted).await.expect("it spills");
    assert!(files(&cluster) > 0);
    cluster.kill(0);
    cluster.restart(0);
    assert_eq!(files(&cluster), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_elements_of_open_loops_count_as_memory() {
    let _permit = permit::busy().await;
    let (_cluster, client) = node(256 << 20).await;
    let function = "CREATE FUNCTION descend(n int) RETURNS void LANGUAGE plpgsql AS $$
        DECLARE x text;
        BEGIN
            FOREACH x IN ARRAY array_fill(repeat('x', 10000 + n), ARRAY[400]) LOOP
                PERFORM pg_sleep(0.001);
                IF n > 0 THEN PERFORM descend(n - 1); END IF;
                RETURN;
            END LOOP;
        END $$";
    client.batch_execute(function).await.expect("made");
    assert_eq!(refusal(&client, "SELECT descend(80)").await, "53200");
    client.batch_execute("SELECT descend(5)").await.expect("the memory is given back");
}
