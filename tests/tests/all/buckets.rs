//! A shard group gets other buckets while it is in use (rule G6).

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{Cluster, Demo, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use tokio_postgres::Client;

use crate::groups::{PATIENCE, SHOP, refusal, text};

const OPTIONS: &str = "SELECT DISTINCT reloptions[3] FROM pg_class \
                       WHERE relname IN ('tenant', 'orders', 'line')";

const ROWS: &str = "SELECT md5(string_agg(o::text, '' ORDER BY id)) FROM orders o";

/// Adds an order, and passes a unique code from an old order to it. Deletes another old order.
fn sale(number: i64) -> String {
    let tenant = number % 20 + 1;
    format!(
        "UPDATE orders SET code = NULL, tenant = {tenant}, total = total + 1 \
         WHERE code = 'passed'; \
         INSERT INTO orders VALUES (-{number}, {tenant}, 0, 'passed'); \
         DELETE FROM orders WHERE id = 200 + {number}"
    )
}

async fn wait_for_phase(client: &Client, phase: &str) {
    wait_until_async(phase, PATIENCE, async || {
        let jobs = text(client, "SHOW JOBS").await;
        let mut jobs = jobs.lines().filter(|job| job.contains("running"));
        jobs.any(|job| job.contains("new buckets for shard group shop") && job.contains(phase))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn buckets_double_beside_writers_and_no_change_is_lost() {
    let _permit = permit::busy().await;
    let cluster = Cluster::steady().await;
    let admin = bank::connect(&cluster.url(0)).await.expect("it answers");
    let writer = bank::connect(&cluster.url(1)).await.expect("it answers");
    let reader = bank::connect(&cluster.url(2)).await.expect("it answers");
    text(&admin, SHOP).await;
    for sql in [
        "INSERT INTO orders SELECT g, g % 20 + 1, g, 'c' || g FROM generate_series(201, 6000) g",
        "CREATE INDEX ON orders (tenant, lower(code)) WHERE total > 0",
        "ALTER TABLE tenant SPLIT INTO 2",
        "SELECT pg_create_logical_replication_slot('watching', 'test_decoding')",
    ] {
        text(&admin, sql).await;
    }
    let is_done = AtomicBool::new(false);
    let sold = AtomicI64::new(0);
    let write = async {
        while !is_done.load(Ordering::SeqCst) {
            text(&writer, &sale(sold.load(Ordering::SeqCst) + 1)).await;
            sold.fetch_add(1, Ordering::SeqCst);
        }
    };
    let wait_for_sales = async || {
        let wanted = sold.load(Ordering::SeqCst) + 5;
        wait_until_async("sales go on", PATIENCE, async || sold.load(Ordering::SeqCst) >= wanted)
            .await;
    };
    // An open transaction keeps the change from its end, but no writer from its work.
    text(&reader, "BEGIN; SELECT count(*) FROM tenant").await;
    let double = async {
        text(&admin, "ALTER TABLE line SET (shard_buckets = 128)").await;
        wait_for_sales().await;
        is_done.store(true, Ordering::SeqCst);
    };
    let delay = async {
        wait_for_phase(&reader, "waiting for writers").await;
        wait_for_sales().await;
        text(&reader, "COMMIT").await;
    };
    tokio::join!(write, double, delay);

    let sold = sold.into_inner();
    assert_eq!(text(&reader, OPTIONS).await, "shard_buckets=128");
    let counts = "SELECT count(*), count(*) FILTER (WHERE id < 0), \
                  sum(total) FILTER (WHERE id < 0), (SELECT count(*) FROM line) FROM orders";
    assert_eq!(text(&reader, counts).await, format!("6000|{sold}|{}|600", sold - 1));
    let holder = text(&reader, "SELECT id FROM orders WHERE code = 'passed'").await;
    assert_eq!(holder, format!("-{sold}"));
    for table in ["tenant", "orders", "line"] {
        assert_eq!(text(&reader, &format!("CHECK TABLE {table}")).await, "", "{table}");
    }
    assert!(text(&reader, "SHOW RANGES FROM TABLE line").await.contains("shop bucket 96"));
    let streamed = "SELECT count(*) FILTER (WHERE data LIKE '%INSERT%'), \
                    count(*) FILTER (WHERE data LIKE '%.line:%' OR data LIKE '%.tenant:%') \
                    FROM pg_logical_slot_get_changes('watching', NULL, NULL)";
    // An update of the shard key moves its row, which the stream shows as an insert too.
    assert_eq!(text(&reader, streamed).await, format!("{}|0", 2 * sold - 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writers_go_on_if_a_gateway_dies_while_it_holds_a_group() {
    let _permit = permit::light().await;
    // The tables are held for at least this offset.
    let args = ["--max-clock-offset", "500ms"].map(String::from).to_vec();
    let mut cluster = Cluster::start(Options { args, ..Options::default() }).await;
    let admin = bank::connect(&cluster.url(2)).await.expect("it answers");
    let watcher = bank::connect(&cluster.url(2)).await.expect("it answers");
    let writer = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&admin, SHOP).await;
    let rows = text(&writer, ROWS).await;
    tokio::select! {
        ended = admin.batch_execute("ALTER TABLE line SET (shard_buckets = 128)") => {
            ended.expect("the buckets are changed");
        }
        () = wait_for_phase(&watcher, "publishing") => {}
    }
    cluster.kill(2);

    let write = "UPDATE orders SET total = total WHERE id = 1";
    wait_until_async("a write commits", PATIENCE * 3 / 4, async || {
        writer.batch_execute(write).await.is_ok()
    })
    .await;
    assert_eq!(text(&writer, OPTIONS).await.lines().count(), 1);
    assert_eq!(text(&writer, ROWS).await, rows);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rewrite_is_rolled_back_when_its_gateway_dies() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::three().await;
    let admin = bank::connect(&cluster.url(2)).await.expect("it answers");
    let writer = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&admin, "CREATE TABLE t (k int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1)").await;
    let rewrite = "ALTER TABLE t ALTER v TYPE text USING pg_sleep(3600)::text";
    let running = "SELECT count(*) FROM (SHOW JOBS) j WHERE description LIKE 'ALTER TABLE %'";
    let has_begun = async || text(&writer, running).await == "1";
    tokio::select! {
        ended = admin.batch_execute(rewrite) => panic!("{ended:?}"),
        () = wait_until_async("the rewrite runs", PATIENCE, has_begun) => {}
    }
    cluster.kill(2);
    wait_until_async("a write commits", PATIENCE * 3 / 4, async || {
        writer.batch_execute("UPDATE t SET v = v + 1 WHERE v = 1").await.is_ok()
    })
    .await;
    assert_eq!(text(&writer, "TABLE t").await, "1|2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_buckets_that_ends_early_leaves_the_group_as_it_was() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let admin = bank::connect(demo.url()).await.expect("it answers");
    let other = bank::connect(demo.url()).await.expect("it answers");
    text(&admin, SHOP).await;
    let rows = text(&admin, ROWS).await;
    let double = "ALTER TABLE line SET (shard_buckets = 128)";

    text(&admin, "CREATE ROLE guest; ALTER TABLE line OWNER TO guest; SET ROLE guest").await;
    assert_eq!(refusal(&admin, double).await, "42501");
    text(&admin, "RESET ROLE").await;
    assert_eq!(refusal(&admin, &format!("BEGIN; {double}")).await, "22023");
    text(&admin, "ROLLBACK").await;

    text(&other, "BEGIN; SELECT count(*) FROM tenant").await;
    text(&admin, "SET lock_timeout = 100").await;
    assert_eq!(refusal(&admin, double).await, "55P03");
    text(&admin, "RESET lock_timeout").await;
    let join = async {
        wait_for_phase(&other, "waiting for writers").await;
        text(&other, "CREATE TABLE late (k int) WITH (shard_key = k, shard_group = shop)").await;
        text(&other, "COMMIT").await;
    };
    let (changed, ()) = tokio::join!(admin.batch_execute(double), join);
    assert_eq!(sqlstate(&changed.expect_err("the group has a new member")), "40001");
    assert_eq!(text(&admin, OPTIONS).await, "shard_buckets=64");
    assert_eq!(text(&admin, ROWS).await, rows);

    text(&admin, "ALTER TABLE late SET (shard_bounds = '{5,10}')").await;
    assert_eq!(text(&other, OPTIONS).await, "shard_bounds={5,10}");
    assert_eq!(text(&other, ROWS).await, rows);
    assert_eq!(refusal(&other, "INSERT INTO orders VALUES (500, 9, 1, 'c5')").await, "23505");
    wait_until_async("the slots are gone", PATIENCE, async || {
        text(&admin, "SELECT count(*) FROM pg_replication_slots").await == "0"
    })
    .await;
}
