//! Vector indexes (rule V1), and exact searches beside the data.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_tests::bank;
use quorate_tests::cluster::{self, Cluster, Demo};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use tokio_postgres::Client;

use crate::groups::{PATIENCE, refusal, text};

/// The vector of a number. Its eight dimensions are spread evenly.
fn vector_of(number: &str) -> String {
    let parts = [2, 3, 5, 7, 11, 13, 17, 19].map(|prime| format!("sin({number} * sqrt({prime}.))"));
    format!("ARRAY[{}]::vector", parts.join(", "))
}

/// Inserts the rows with some ids. Each has a tenant among 100.
fn fill(first: u32, last: u32) -> String {
    let vector = vector_of("g::float8");
    format!("INSERT INTO item SELECT g, g % 100, {vector} FROM generate_series({first}, {last}) g")
}

const ITEM: &str = "CREATE TABLE item (id int PRIMARY KEY, tenant int, e vector(8))";

/// The rows that the last transaction has read.
async fn rows_read(client: &Client) -> u64 {
    let costs = text(client, "SHOW LAST TRANSACTION").await;
    costs.split('|').nth(5).and_then(|field| field.parse().ok()).expect(&costs)
}

/// How many of the 50 true neighbors five searches find. Each must fill its limit, in order.
async fn recall(client: &Client, from: &str, operator: &str) -> usize {
    let mut found = 0;
    for query in 1..=5 {
        let distance = format!("e {operator} {}", vector_of(&format!("{query}.5::float8")));
        let search = |key| format!("SELECT id, {distance} FROM {from} ORDER BY {key} LIMIT 10");
        let exact = text(client, &search(format!("({distance}) + 0"))).await;
        let rows = text(client, &search(distance.clone())).await;
        let distances = rows.lines().filter_map(|row| row.split('|').nth(1)?.parse::<f64>().ok());
        let distances = Vec::from_iter(distances);
        assert!(distances.len() == 10 && distances.is_sorted(), "{from}: {rows}");
        let exact = BTreeSet::from_iter(exact.lines());
        found += rows.lines().filter(|row| exact.contains(row)).count();
    }
    found
}

async fn plan(client: &Client, from: &str, order: &str) -> String {
    text(client, &format!("EXPLAIN SELECT id FROM {from} ORDER BY {order} LIMIT 10")).await
}

const NEAR: &str = "e <-> '[1,0,0,0,1,0,0,0]'";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_on_an_empty_table_is_trained_beside_writers() {
    let _permit = permit::busy().await;
    let cluster = Cluster::steady().await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let writer = bank::connect(&cluster.url(1)).await.expect("it answers");
    let reader = bank::connect(&cluster.url(2)).await.expect("it answers");
    text(&client, &format!("{ITEM}; CREATE INDEX near ON item USING ivfflat (e)")).await;
    let is_trained = AtomicBool::new(false);
    let write = async {
        for round in (1..).take_while(|_| !is_trained.load(Ordering::SeqCst)) {
            let id = round % 500;
            let moved = format!("UPDATE item SET e = e * e WHERE id = {id} + 500");
            let sql = format!("DELETE FROM item WHERE id = {id}; {moved}; {}", fill(id, id));
            text(&writer, &sql).await;
        }
    };
    text(&client, &fill(0, 999)).await;
    let grow = async {
        text(&client, &fill(1_000, 5_999)).await;
        wait_until_async("the index is trained", PATIENCE, async || {
            let jobs = text(&reader, "SHOW JOBS").await;
            let indexes = "SELECT count(*) FROM pg_indexes WHERE tablename = 'item'";
            jobs.lines().any(|job| job.contains("near_ccnew") && job.contains("done"))
                && text(&reader, indexes).await == "2"
        })
        .await;
        is_trained.store(true, Ordering::SeqCst);
    };
    tokio::join!(write, grow);

    assert_eq!(text(&reader, "CHECK TABLE item").await, "");
    assert!(plan(&reader, "item", NEAR).await.contains("Index Scan using near on item"));
    assert!(recall(&reader, "item", "<->").await >= 48);
    // Two of the 77 lists have few entries. The one list of an untrained index has all.
    text(&reader, "SET ivfflat.probes = 2; SET quorate.forward_statements = off").await;
    let search = format!("SELECT id FROM item ORDER BY {NEAR} LIMIT 10");
    assert_eq!(text(&reader, &search).await.lines().count(), 10);
    let analyzed = text(&reader, &format!("EXPLAIN ANALYZE {search}")).await;
    assert!(analyzed.contains("rows=10 loops=1"), "{analyzed}");
    let narrow = recall(&reader, "item", "<->").await;
    assert!((10..48).contains(&narrow), "{narrow}");
    text(&reader, "SET enable_indexscan = off").await;
    assert_eq!(recall(&reader, "item", "<->").await, 50);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_search_fills_its_limit_and_sees_what_its_transaction_sees() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    let other = bank::connect(demo.url()).await.expect("it answers");
    text(&client, &format!("{ITEM}; {}", fill(1, 4_500))).await;
    for (operator, class) in [("<->", "l2"), ("<=>", "cosine"), ("<#>", "ip"), ("<+>", "l1")] {
        let create = format!("CREATE INDEX {class} ON item USING hnsw (e vector_{class}_ops)");
        text(&client, &create).await;
        let shown = plan(&client, "item", &NEAR.replace("<->", operator)).await;
        assert!(shown.contains(&format!("using {class} on")), "{shown}");
        assert!(recall(&client, "item", operator).await >= 48, "{operator}");
    }
    for order in ["l2_distance(e, '[1,0,0,0,1,0,0,0]')", &format!("{NEAR} DESC")] {
        assert!(plan(&client, "item", order).await.contains("Seq Scan"), "{order}");
    }
    let of_row = "e <-> (SELECT e FROM item WHERE id = 7)";
    assert!(plan(&client, "item", of_row).await.contains("using l2 on"));
    assert_eq!(text(&client, &format!("SELECT id FROM item ORDER BY {of_row} LIMIT 1")).await, "7");
    let each = "SELECT sum(n.id) FROM item q, LATERAL (SELECT id FROM item \
                ORDER BY e <-> q.e LIMIT 1) n WHERE q.id <= 4";
    assert_eq!(text(&client, each).await, "10");

    let counted = "CREATE SEQUENCE calls; CREATE FUNCTION query() RETURNS vector STABLE \
                   LANGUAGE plpgsql \
                   AS $$ BEGIN PERFORM nextval('calls'); RETURN '[1,0,0,0,1,0,0,0]'; END $$";
    text(&client, counted).await;
    text(&client, "SELECT id FROM item ORDER BY e <-> query() LIMIT 10").await;
    let calls = text(&client, "SELECT currval('calls')").await;
    assert!(calls.parse::<u32>().is_ok_and(|calls| calls <= 12), "{calls} calls for ten rows");

    // The planner cannot know that these keep only 45 and 10 rows.
    for filter in ["id % 100 <> ALL (ARRAY(SELECT generate_series(1, 99)))", "NOT id % 450 > 0"] {
        assert!(recall(&client, &format!("item WHERE {filter}"), "<->").await >= 47, "{filter}");
    }
    let joined = "item JOIN generate_series(0, 49) AS t (tenant) USING (tenant)";
    assert!(recall(&client, joined, "<->").await >= 47);
    let shared = "CREATE TABLE shared AS \
                  SELECT g AS id, g % 400 AS reader FROM generate_series(1, 4500) g; \
                  ALTER TABLE shared ADD PRIMARY KEY (id); ANALYZE";
    text(&client, shared).await;
    let visible =
        "item WHERE EXISTS (SELECT FROM shared s WHERE s.id = item.id AND reader + 0 < 1)";
    assert!(recall(&client, visible, "<->").await >= 47);
    let unlimited = format!("SELECT count(*) FROM (TABLE item ORDER BY {NEAR} LIMIT $1) n");
    let counted = client.query_one(&unlimited, &[&None::<i64>]).await.expect("a count");
    assert_eq!(counted.get::<_, i64>(0), 4_500);
    text(&other, "BEGIN; SELECT FROM item WHERE id % 100 > 0 FOR UPDATE").await;
    let free = format!("SELECT id FROM item ORDER BY {NEAR} LIMIT 45 FOR UPDATE SKIP LOCKED");
    assert!(text(&client, &format!("EXPLAIN {free}")).await.contains("using l2 on"));
    assert_eq!(text(&client, &free).await.lines().count(), 45);
    text(&other, "ROLLBACK").await;
    let policy = "CREATE ROLE guest; GRANT SELECT ON item TO guest; \
                  ALTER TABLE item ENABLE ROW LEVEL SECURITY; \
                  CREATE POLICY even ON item USING (tenant < 50); SET ROLE guest";
    text(&other, policy).await;
    assert!(recall(&other, "item", "<->").await >= 47);
    let hidden = format!("SELECT max(tenant) < 50 FROM (TABLE item ORDER BY {NEAR} LIMIT 40) n");
    assert_eq!(text(&other, &hidden).await, "t");
    text(&other, "RESET ROLE").await;

    let first = format!("SELECT id FROM item ORDER BY {NEAR} LIMIT 1");
    let nearest = text(&client, &first).await;
    text(&other, &format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {first}")).await;
    text(&client, "BEGIN; INSERT INTO item VALUES (0, 0, '[1,0,0,0,1,0,0,0]')").await;
    assert_eq!(text(&client, &first).await, "0");
    text(&client, &format!("DELETE FROM item WHERE id IN (0, {nearest})")).await;
    let second = text(&client, &first).await;
    assert!(second != "0" && second != nearest);
    text(&client, "COMMIT").await;
    assert_eq!(text(&client, &first).await, second);
    assert_eq!(text(&other, &first).await, nearest);
    text(&other, "COMMIT").await;
    let wrong = "SELECT id FROM item ORDER BY e <-> '[1]' LIMIT 1";
    assert_eq!(refusal(&client, wrong).await, "22000");

    // Rows without a distance come last.
    let few = "DELETE FROM item; INSERT INTO item VALUES (1, 1, NULL), \
               (2, 1, '[0,0,0,0,0,0,0,0]'), (3, 1, '[1,1,1,1,1,1,1,1]')";
    text(&client, few).await;
    let all = format!("SELECT id FROM item ORDER BY {} LIMIT 5", NEAR.replace("<->", "<=>"));
    assert_eq!(text(&client, &all).await, "3\n2\n1");
    assert_eq!(text(&client, "CHECK TABLE item").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_search_never_reads_much_more_than_the_exact_one() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    let index = "CREATE INDEX near ON item USING hnsw (e vector_l2_ops)";
    for sql in [ITEM, &fill(1, 6_000), index, "ANALYZE item"] {
        text(&client, sql).await;
    }
    // A round reads the 6,000 entries of the index, and the exact search the 6,000 rows. A rare
    // filter takes two rounds with fewer than 1,000 candidates, and then the exact search.
    for (list, filter, most) in [
        ("id", format!("{NEAR} < 0.001"), 6_300),
        ("id", format!("{NEAR} <= 0.9"), 6_300),
        ("id", format!("1.1 < 2 - ({NEAR}) AND tenant IS NOT NULL"), 6_300),
        ("id", String::from("e <-> '[-1,0,0,0,-1,0,0,0]' < 1"), 19_000),
        ("id", String::from("NOT id % 2000 > 0"), 19_000),
        (&format!("rank() OVER (ORDER BY {NEAR}), id"), String::from("true"), 6_300),
    ] {
        let search = format!("SELECT {list} FROM item WHERE {filter} ORDER BY {NEAR} LIMIT 10");
        assert!(text(&client, &format!("EXPLAIN {search}")).await.contains("using near"));
        let found = text(&client, &search).await;
        let read = rows_read(&client).await;
        assert!(read <= most, "{search} reads {read} rows");
        let exact = format!("BEGIN; SET LOCAL enable_indexscan = off; {search}; COMMIT");
        assert_eq!(found, text(&client, &exact).await, "{search}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vectors_far_from_the_centroids_and_half_vectors_are_found() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    let shift = |by: i32| format!("UPDATE item SET e = e + array_fill({by}, ARRAY[8])::vector");
    let finds_itself = "SELECT count(*) FROM item q WHERE q.id <= 20 \
                        AND q.id = (SELECT id FROM item ORDER BY e <-> q.e LIMIT 1)";
    text(&client, &format!("{ITEM}; CREATE INDEX near ON item USING hnsw (e vector_l2_ops)")).await;
    text(&client, &format!("{}; {}; ANALYZE item", fill(1, 4_500), shift(50))).await;
    assert_eq!(text(&client, finds_itself).await, "20", "without centroids");
    text(&client, "REINDEX INDEX near").await;
    text(&client, &shift(-100)).await;
    assert!(plan(&client, "item", NEAR).await.contains("using near on"));
    let found = text(&client, finds_itself).await.parse::<u32>().expect("a count");
    assert!(found >= 18, "{found} with the centroids of other vectors");

    let vector = vector_of("g::float8");
    let halves = format!(
        "CREATE TABLE halves AS \
         SELECT g AS id, {vector}::halfvec(8) AS e FROM generate_series(1, 4500) g"
    );
    text(&client, &halves).await;
    text(&client, "CREATE INDEX half ON halves USING hnsw (e halfvec_cosine_ops)").await;
    text(&client, "UPDATE halves SET e = e * e WHERE id % 9 = 0").await;
    let order = NEAR.replace("<->", "<=>");
    assert!(plan(&client, "halves", &order).await.contains("using half on"));
    assert!(recall(&client, "halves", "<=>").await >= 48);
    assert_eq!(text(&client, "CHECK TABLE halves").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_training_gives_way_to_a_schema_change() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    let migration = bank::connect(demo.url()).await.expect("it answers");
    let wait_for_row = async |sql: &str, words: [&str; 2]| {
        wait_until_async(&words.join(" "), PATIENCE, async || {
            let rows = text(&client, sql).await;
            rows.lines().any(|row| words.iter().all(|word| row.contains(word)))
        })
        .await;
    };
    text(&client, &format!("{ITEM}; CREATE INDEX near ON item USING ivfflat (e)")).await;
    // The training waits for this transaction, which then needs the training's lock.
    text(&migration, &format!("BEGIN; {}", fill(0, 0))).await;
    text(&client, &format!("{}; ANALYZE item", fill(1, 5_500))).await;
    wait_for_row("SHOW LOCKS", ["the training of a vector index", "waits"]).await;
    text(&migration, "ALTER TABLE item ADD note text").await;
    text(&migration, "COMMIT").await;
    wait_for_row("SHOW JOBS", ["near_ccnew", "done"]).await;
    assert_eq!(text(&client, "SELECT count(*), count(note) FROM item").await, "5501|0");
    assert_eq!(text(&client, "CHECK TABLE item").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trained_index_survives_copies_and_a_tenant_reads_only_its_entries() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let connect = async |database: &str| {
        let (node, _) = demo.url().rsplit_once('/').expect("a URL");
        bank::connect(&format!("{node}/{database}")).await.expect("it answers")
    };
    let admin = bank::connect(demo.url()).await.expect("it answers");
    let folder = tempfile::tempdir().expect("a folder for backups");
    let backups = format!("'file://{}'", folder.path().display());
    text(&admin, "CREATE DATABASE shop").await;
    let client = connect("shop").await;
    text(&client, &format!("{ITEM} WITH (shard_key = tenant, shard_buckets = 4)")).await;
    text(&client, &fill(1, 4_500)).await;
    text(&client, "CREATE INDEX near ON item USING hnsw (e vector_l2_ops) WITH (m = 8)").await;
    text(&client, "ANALYZE item").await;
    let search = format!("SELECT id FROM item WHERE tenant = 7 ORDER BY {NEAR} LIMIT 10");
    let shown = text(&client, &format!("EXPLAIN {search}")).await;
    assert!(shown.contains("using near on") || shown.contains("Cond: (tenant = 7)"), "{shown}");
    text(&client, &search).await;
    assert!(rows_read(&client).await <= 2 * 45);

    let check = async |client: &Client, after: &str| {
        text(client, "UPDATE item SET tenant = tenant + 1, e = e * e WHERE id % 300 = 1").await;
        assert_eq!(text(client, "CHECK TABLE item").await, "", "{after}");
        assert!(recall(client, "item", "<->").await >= 48, "{after}");
        assert_eq!(recall(client, "item WHERE tenant IN (7, 8)", "<->").await, 50, "{after}");
    };
    text(&client, &format!("BACKUP TABLE item INTO {backups}")).await;
    let buckets = "ALTER TABLE item SET (shard_buckets = 8)";
    text(&client, buckets).await;
    check(&client, buckets).await;
    text(&admin, "CREATE DATABASE copied TEMPLATE shop").await;
    check(&connect("copied").await, "a copy of the database").await;
    text(&client, "ALTER TABLE item RESET (shard_key)").await;
    check(&client, "a rewrite").await;
    text(&client, "DROP TABLE item").await;
    text(&client, &format!("RESTORE TABLE item FROM {backups}")).await;
    check(&client, "a restore").await;
    let definition = text(&client, "SELECT pg_get_indexdef('near'::regclass)").await;
    assert!(definition.ends_with("USING hnsw (e vector_l2_ops) WITH (m='8')"), "{definition}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exact_search_chooses_its_rows_beside_the_data() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    text(&client, &format!("{ITEM}; {}", fill(1, 12_000))).await;
    text(&client, "INSERT INTO item VALUES (0, 0, NULL), (-1, 0, '[0,0,0,0,0,0,0,0]')").await;
    for operator in ["<->", "<=>", "<#>", "<+>"] {
        assert_eq!(recall(&client, "item WHERE tenant < 90", operator).await, 50, "{operator}");
    }
    let search = format!("EXPLAIN ANALYZE SELECT id FROM item ORDER BY {NEAR} LIMIT 10");
    let analyzed = text(&client, &search).await;
    let scan = analyzed.lines().find(|line| line.contains("Seq Scan")).expect(&analyzed);
    let rows = scan.rsplit("rows=").next().and_then(|rest| rest.split(' ').next()?.parse().ok());
    assert!(rows.is_some_and(|rows: u32| rows < 200), "{analyzed}");
}

#[test]
fn the_benchmark_reports_recall_and_speed() {
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let mut bench = std::process::Command::new(cluster::binary());
    bench.args(["bench", "vector", "--url", demo.url(), "--set", "hnsw.ef_search=80"]);
    let done = bench.args(["--rows", "300", "--dimensions", "5", "--queries", "5"]).output();
    let done = done.expect("it runs");
    let report = String::from_utf8_lossy(&done.stdout);
    let exact = report.lines().filter(|line| line.contains("=80") && line.contains(" 1.000 "));
    assert_eq!(exact.count(), 3, "{report}{}", String::from_utf8_lossy(&done.stderr));
}
