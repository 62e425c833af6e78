//! Shard groups (rule G1) on three nodes.

use std::time::Duration;

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{Cluster, Demo, Options};
use quorate_tests::permit;
use quorate_tests::postgres::program;
use quorate_tests::process::wait_until_async;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::dumps::{dump, restore};

pub const PATIENCE: Duration = Duration::from_secs(120);

/// Tables as an ORM makes them (`orders`), and with the tenant in their key (`line`).
pub const SHOP: &str = "
    CREATE TABLE tenant (id int PRIMARY KEY, name text) WITH (shard_key = id, shard_group = shop);
    CREATE TABLE orders (id bigserial PRIMARY KEY, tenant int REFERENCES tenant, total int,
        code text UNIQUE) WITH (shard_key = tenant, shard_group = shop);
    CREATE TABLE line (tenant int8, id int8 REFERENCES orders ON DELETE CASCADE, n int, price int,
        PRIMARY KEY (tenant, id, n)) WITH (shard_key = tenant, shard_group = shop);
    CREATE INDEX ON orders (tenant, total);
    INSERT INTO tenant SELECT g, 't' || g FROM generate_series(1, 20) g;
    INSERT INTO orders (tenant, total, code)
        SELECT g % 20 + 1, g, 'c' || g FROM generate_series(1, 200) g;
    INSERT INTO line SELECT tenant, id, n, n FROM orders, generate_series(1, 3) n";

const CONTENTS: &str = "SELECT count(*), sum(total * price), count(DISTINCT name) FROM line \
                        JOIN orders USING (id) JOIN tenant t ON t.id = orders.tenant";

/// The rows of some statements, one in each line.
pub async fn text(client: &Client, sql: &str) -> String {
    let answer = client.simple_query(sql).await.unwrap_or_else(|why| panic!("{sql}: {why:?}"));
    let line = |message: &SimpleQueryMessage| {
        let SimpleQueryMessage::Row(row) = message else { return None };
        Some((0..row.len()).map(|at| row.get(at).unwrap_or("")).collect::<Vec<_>>().join("|"))
    };
    answer.iter().filter_map(line).collect::<Vec<_>>().join("\n")
}

/// Repeats an `EXPLAIN ANALYZE` until it shows all parts. The cluster moves leaders at any time,
/// and a call that finds a former leader or a split range counts too.
pub async fn wait_for_plan(client: &Client, sql: &str, parts: &[&str]) {
    wait_until_async(&format!("{sql} shows {parts:?}"), PATIENCE, async || {
        let plan = text(client, sql).await;
        println!("{plan}");
        parts.iter().all(|part| plan.contains(part))
    })
    .await;
}

pub async fn refusal(client: &Client, sql: &str) -> String {
    sqlstate(&client.batch_execute(sql).await.expect_err(sql)).to_owned()
}

/// The range of a tenant, and its leader.
pub async fn place(client: &Client, table: &str, tenant: i32) -> (i64, i64) {
    let sql = format!("SHOW LEADER FROM TABLE {table} FOR VALUES ({tenant})");
    let row = client.query_one(&sql, &[]).await.expect("the range is found");
    (row.get("range"), row.get::<_, Option<i64>>("node").unwrap_or(0))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_commits_in_one_range_and_moves_as_a_whole() {
    let _permit = permit::busy().await;
    let cluster = Cluster::start(Options::default().steady().balancing()).await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&client, SHOP).await;
    text(&client, "ALTER TABLE tenant SPLIT INTO 8").await;
    let change = "EXPLAIN ANALYZE WITH l AS (UPDATE line SET price = price WHERE tenant = 7), \
                  t AS (UPDATE tenant SET name = name WHERE id = 7) \
                  UPDATE orders SET total = substr(code, 2)::int + 1 WHERE tenant = 7";
    wait_for_plan(&client, change, &["Commit: ranges=1,"]).await;

    text(&client, "ALTER TABLE orders ISOLATE VALUES (7) TO NODE 3").await;
    let home = place(&client, "tenant", 7).await;
    assert_eq!((home.1, place(&client, "line", 7).await), (3, home));
    assert_ne!(place(&client, "tenant", 8).await.0, home.0);
    // Node 1 reads two tenants at node 3. Only the one that no command placed follows its user.
    let (other, _) = place(&client, "tenant", 8).await;
    text(&client, &format!("ALTER RANGE {other} TRANSFER LEADER TO 3")).await;
    text(&client, "SET quorate.forward_statements = off").await;
    wait_until_async("tenant 8 is led by its user", PATIENCE, async || {
        for tenant in [7, 8].repeat(20) {
            text(&client, &format!("SELECT name FROM tenant WHERE id = {tenant}")).await;
        }
        place(&client, "tenant", 8).await.1 == 1
    })
    .await;
    assert_eq!(place(&client, "tenant", 7).await, home);
    assert_eq!(text(&client, CONTENTS).await, "600|120660|20");
    assert_eq!(text(&client, "SELECT id FROM tenant ORDER BY id DESC LIMIT 2").await, "20\n19");
    assert_eq!(refusal(&client, "ALTER TABLE tenant SPLIT INTO 65").await, "22023");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_without_the_shard_key_hold_across_buckets() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    text(&client, SHOP).await;
    for (sql, expected) in [
        ("INSERT INTO orders VALUES (5, 9, 1, 'new')", "23505"),
        ("INSERT INTO orders VALUES (500, 9, 1, 'c5')", "23505"),
        ("INSERT INTO orders VALUES (500, 99, 1, 'new')", "23503"),
        ("INSERT INTO orders VALUES (500, NULL, 1, 'new')", "23502"),
        ("DELETE FROM tenant WHERE id = 3", "23503"),
        ("ALTER TABLE orders DROP COLUMN tenant", "2BP01"),
        ("CREATE TABLE t (k text) WITH (shard_key = k, shard_group = shop)", "42804"),
        ("CREATE TABLE t (k int) WITH (shard_key = other)", "42703"),
        ("CREATE TABLE t (k int) WITH (shard_key = k, shard_bounds = '{2,1}')", "22023"),
    ] {
        assert_eq!(refusal(&client, sql).await, expected, "{sql}");
    }
    text(&client, "CREATE SCHEMA hidden; CREATE TABLE hidden.t (k int PRIMARY KEY)").await;
    text(&client, "CREATE ROLE guest; ALTER TABLE line OWNER TO guest; SET ROLE guest").await;
    text(&client, "RESET ALL").await;
    for sql in [
        "CREATE TEMP TABLE t (k int) WITH (shard_key = k, shard_group = shop)",
        "CREATE TEMP TABLE t WITH (shard_key = k, shard_group = shop) AS SELECT 1 AS k",
        "ALTER TABLE line SET (replicas = 1)",
        "SHOW LEADER FROM TABLE hidden.t FOR VALUES (1)",
        "SHOW LEADER FROM TABLE orders FOR VALUES (1)",
    ] {
        assert_eq!(refusal(&client, sql).await, "42501", "{sql}");
    }
    text(&client, "RESET ROLE").await;
    let upsert = "INSERT INTO orders VALUES (5, 9) ON CONFLICT (id) \
                  DO UPDATE SET tenant = excluded.tenant RETURNING code";
    assert_eq!(text(&client, upsert).await, "c5");
    assert_eq!(text(&client, "SELECT tenant FROM orders WHERE id = 5").await, "9");
    let cascade = "DELETE FROM orders WHERE id = 5; SELECT count(*) FROM line";
    assert_eq!(text(&client, cascade).await, "597");
    let prices = "CREATE TABLE price (p numeric PRIMARY KEY) WITH (shard_key = p); \
                  INSERT INTO price VALUES (1.0)";
    text(&client, prices).await;
    assert_eq!(refusal(&client, "INSERT INTO price VALUES (1.00)").await, "23505");
    let copy = "CREATE TABLE copied WITH (shard_key = id, shard_group = shop) AS TABLE tenant; \
                SELECT reloptions FROM pg_class WHERE relname = 'copied'";
    assert_eq!(text(&client, copy).await, "{shard_key=id,shard_group=shop,shard_buckets=64}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_survive_alterations_backups_and_dumps() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    let folder = tempfile::tempdir().expect("a folder for backups");
    let url = folder.path().display();
    text(&client, SHOP).await;
    for sql in [
        "ALTER TABLE orders RESET (shard_key)",
        "ALTER TABLE orders SET (shard_key = tenant, shard_group = shop)",
        "ALTER TABLE line ALTER price TYPE numeric",
        "DROP INDEX orders_tenant_total_idx",
        "ALTER TABLE orders ALTER tenant TYPE int8",
        "CREATE UNIQUE INDEX ON line (id, n)",
        "ALTER TABLE tenant SPLIT INTO 4",
        &format!("BACKUP INTO 'file://{url}'"),
        "DROP TABLE line, orders, tenant",
        &format!("RESTORE FROM 'file://{url}'"),
        "CREATE DATABASE dumped",
    ] {
        text(&client, sql).await;
    }
    assert_eq!(text(&client, CONTENTS).await, "600|120600|20");
    wait_until_async("the group is split again", PATIENCE, async || {
        text(&client, "SHOW RANGES FROM TABLE line").await.contains("shop bucket 48")
    })
    .await;
    assert_eq!(place(&client, "line", 7).await, place(&client, "tenant", 7).await);

    let (Some(pg_dump), Some(psql)) = (program("pg_dump"), program("psql")) else {
        return assert!(std::env::var_os("CI").is_none(), "pg_dump and psql are missing");
    };
    let other = demo.url().rsplit_once('/').map(|(node, _)| format!("{node}/dumped"));
    let (other, first) = (other.expect("a URL"), dump(&pg_dump, demo.url()));
    assert!(first.contains("shard_group=shop"), "{first}");
    restore(&psql, &other, &first);
    assert_eq!(dump(&pg_dump, &other), first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_in_key_order_reads_a_few_rows_of_each_bucket() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    let tables = "
        CREATE TABLE plain (shop int, id int, PRIMARY KEY (shop, id));
        CREATE TABLE hashed (shop int, id int, PRIMARY KEY (shop, id)) WITH (shard_key = shop);
        CREATE INDEX ON hashed (id, shop);
        INSERT INTO plain SELECT g % 200, g FROM generate_series(1, 8000) g;
        INSERT INTO hashed TABLE plain";
    text(&client, tables).await;
    text(&client, "ANALYZE").await;
    for (page, rows_max) in [
        ("WHERE (shop, id) > (100, 300) ORDER BY shop, id LIMIT 50", 500),
        ("WHERE (shop, id) > (100, 7990) ORDER BY shop, id LIMIT 1", 65),
        ("WHERE (shop, id) < (150, 300) ORDER BY shop DESC, id DESC LIMIT 50", 500),
        ("WHERE (id, shop) > (5000, 0) ORDER BY id, shop LIMIT 50", 500),
        ("ORDER BY shop, id LIMIT 500", 3_200),
        ("ORDER BY shop, id LIMIT 9000", 8_000),
    ] {
        let expected = text(&client, &format!("SELECT * FROM plain {page}")).await;
        assert_eq!(text(&client, &format!("SELECT * FROM hashed {page}")).await, expected);
        let costs = text(&client, "SHOW LAST TRANSACTION").await;
        let rows_read: u64 =
            costs.split('|').nth(5).and_then(|field| field.parse().ok()).expect(&costs);
        assert!(rows_read <= rows_max, "{page}: {rows_read} rows");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_range_is_shown_and_can_be_changed_right_after_its_split() {
    let _permit = permit::busy().await;
    let demo = Demo::start(&[]).expect("the demo starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    text(&client, "CREATE TABLE t (id int PRIMARY KEY)").await;
    let mut ranges = std::collections::BTreeSet::new();
    for id in 0..20 {
        text(&client, &format!("ALTER TABLE t SPLIT AT VALUES ({id})")).await;
        let (range, _) = place(&client, "t", id).await;
        assert!(ranges.insert(range), "{id} is in one of {ranges:?}");
        text(&client, &format!("ALTER RANGE {range} TRANSFER LEADER TO {}", id % 3 + 1)).await;
    }
}
