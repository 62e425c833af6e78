//! Storage without a table: it has its placement (rule I9), and the operator can free it (S10).

use std::path::Path;

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use tokio_postgres::Client;

use crate::groups::{PATIENCE, text};

const BOUND: &str = "constraints = 'country=ch', binding_constraints = true";
const SECRET: &str = "7f3a9c51e8b24d06a1c7";

/// A row that is too long to be a sample in the statistics.
fn insert_secret(table: &str) -> String {
    format!("INSERT INTO {table} VALUES (1, '{SECRET}' || repeat('.', 5000))")
}

fn has_secret(path: &Path) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| has_secret(&entry.path())),
        Err(_) => std::fs::read(path).is_ok_and(|bytes| {
            bytes.windows(SECRET.len()).any(|window| window == SECRET.as_bytes())
        }),
    }
}

async fn ranges_at_home(client: &Client) -> String {
    text(client, "SELECT count(*) FROM (SHOW RANGES) WHERE replicas = '2'").await
}

/// The first node is abroad and has every range that is not bound to the second one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_row_leaves_its_binding_constraints() {
    let _permit = permit::light().await;
    let in_country = |country: &str| {
        let mut options = Options::replicated(1, 3);
        options.args.extend([String::from("--locality"), format!("country={country}")]);
        options
    };
    let mut cluster = Cluster::start(in_country("us").balancing()).await;
    cluster.add_node(&in_country("ch"));
    let client = bank::connect(&cluster.url(1)).await.expect("it answers");
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let url = format!("'file://{}'", folder.path().display());
    let create = |table: &str, more: &str| {
        format!("CREATE TABLE {table} (id int NOT NULL, note text) WITH ({BOUND}{more})")
    };
    for sql in [
        format!("BEGIN; {}; {}; COMMIT", create("t", ""), insert_secret("t")),
        format!("BEGIN; TRUNCATE t; {}; COMMIT", insert_secret("t")),
        String::from("ALTER TABLE t ADD PRIMARY KEY (id)"),
        format!("BACKUP TABLE t INTO {url}"),
        format!("RESTORE TABLE t AS restored FROM {url}"),
        format!("BEGIN; {}; ROLLBACK", create("undone", "")),
        String::from("DROP TABLE t, restored"),
        String::from("CREATE DATABASE model"),
    ] {
        client.batch_execute(&sql).await.expect(&sql);
    }
    let model = bank::connect(&cluster.database_url(1, "model")).await.expect("it answers");
    text(&model, &create("tenants", ", shard_key = 'id', shard_buckets = 1")).await;
    text(&model, &insert_secret("tenants")).await;
    drop(model);
    for sql in
        ["CREATE DATABASE copied TEMPLATE model", "DROP DATABASE copied", "DROP DATABASE model"]
    {
        wait_until_async(sql, PATIENCE, async || match client.batch_execute(sql).await {
            Err(error) if sqlstate(&error) == "55006" => false,
            answer => answer.map(|()| true).expect(sql),
        })
        .await;
    }

    // Five storages outside of groups, and two in a group, which have two spans each.
    assert_eq!(ranges_at_home(&client).await, "9");
    wait_until_async("no move is due", PATIENCE, async || {
        client.query("EXPLAIN REBALANCE", &[]).await.is_ok_and(|moves| moves.is_empty())
    })
    .await;
    assert_eq!(ranges_at_home(&client).await, "9");
    assert!(has_secret(&cluster.data_dir(1)) && !has_secret(&cluster.data_dir(0)));

    // A few rows in a bucket are not worth a split, so those wait for the GC window.
    wait_until_async("the cleared storage loses its placement", PATIENCE, async || {
        client.batch_execute("FREE DROPPED STORAGE").await.is_ok()
            && ranges_at_home(&client).await == "4"
    })
    .await;
    assert!(!has_secret(&cluster.data_dir(0)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn freeing_dropped_storage_fails_only_those_who_need_it() {
    let _permit = permit::light().await;
    let cluster = Cluster::start(Options::replicated(1, 1)).await;
    let connect = async || bank::connect(&cluster.url(0)).await.expect("it answers");
    let client = connect().await;
    for table in ["before", "dropped", "after"] {
        let fill =
            format!("CREATE TABLE {table} AS SELECT g AS id FROM generate_series(1, 9000) g");
        text(&client, &fill).await;
    }
    let slot =
        |name: &str| format!("SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')");
    text(&client, &slot("behind")).await;
    let past = format!("BEGIN AS OF SYSTEM TIME '{}'", text(&client, "SELECT now()::text").await);
    let reader = connect().await;
    text(&reader, &past).await;
    text(&reader, "SELECT FROM before LIMIT 1").await;
    text(&client, "DROP TABLE dropped").await;
    assert_eq!(text(&reader, "SELECT count(*) FROM dropped").await, "9000");

    text(&client, "CREATE ROLE nobody; SET ROLE nobody").await;
    let refusal = client.batch_execute("FREE DROPPED STORAGE").await.expect_err("not a superuser");
    assert_eq!(sqlstate(&refusal), "42501");
    text(&client, "RESET ROLE").await;
    text(&client, "FREE DROPPED STORAGE").await;
    assert_eq!(text(&reader, "SELECT max(id) FROM dropped").await, "9000", "the slot holds it");
    text(&client, "FREE DROPPED STORAGE FORCE").await;
    for neighbor in ["before", "after"] {
        assert_eq!(text(&reader, &format!("SELECT count(*) FROM {neighbor}")).await, "9000");
    }
    let too_old =
        reader.batch_execute("SELECT sum(id) FROM dropped").await.expect_err("it is gone");
    assert_eq!(sqlstate(&too_old), "72000");

    text(&client, &slot("later")).await;
    text(&client, "FREE DROPPED STORAGE FORCE").await;
    let lost =
        "SELECT string_agg(slot_name, ',') FROM pg_replication_slots WHERE wal_status = 'lost'";
    wait_until_async("one slot is lost", PATIENCE, async || text(&client, lost).await == "behind")
        .await;
}
