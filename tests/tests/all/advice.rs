//! Schemas that declare no shard key: what their commits cost, and the advice that they get.

use quorate_tests::bank;
use quorate_tests::cluster::{Cluster, Demo};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use tokio_postgres::Client;

use crate::groups::{PATIENCE, place, text};
use crate::metrics::{three_with_metrics, value_of};

const SCHEMA: &str = "
    CREATE TABLE account (id int PRIMARY KEY, orders int);
    CREATE TABLE \"Sale\" (id int, \"Account\" int REFERENCES account, state int, note text,
        PRIMARY KEY (id, \"Account\"));
    INSERT INTO account SELECT g, 0 FROM generate_series(1, 50) g";

async fn create(client: &Client) {
    text(client, SCHEMA).await;
    text(client, "ALTER TABLE \"Sale\" SPLIT AT VALUES (0)").await;
}

/// Commits a sale, which writes both tables.
async fn sell(client: &Client, id: i32, note: &str) {
    let account = id % 50 + 1;
    let sql = format!(
        "BEGIN; UPDATE account SET orders = orders + 1 WHERE id = {account};
        INSERT INTO \"Sale\" VALUES ({id}, {account}, 1, '{note}'); COMMIT"
    );
    text(client, &sql).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advice_makes_commits_stay_in_one_range() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("it starts");
    let client = bank::connect(demo.url()).await.expect("it answers");
    create(&client).await;
    for id in 100..120 {
        sell(&client, id, "").await;
    }
    let rows = "SELECT calls, commits_in_ranges, tables FROM pg_shard_advice";
    assert_eq!(text(&client, rows).await, ["20|20|\"Sale\", account"; 2].join("\n"));
    let advice = text(&client, "SELECT DISTINCT advice FROM pg_shard_advice").await;
    assert!(advice.contains("\"Sale\" SET (shard_key = 'Account', "), "{advice}");

    text(&client, "CREATE ROLE clerk; SET ROLE clerk").await;
    assert_eq!(text(&client, rows).await, "");
    text(&client, &format!("RESET ROLE; {advice}")).await;
    text(&client, "SELECT pg_stat_statements_reset()").await;
    text(&client, "ALTER TABLE account SPLIT INTO 4").await;
    for id in 120..140 {
        sell(&client, id, "").await;
    }
    assert_eq!(text(&client, rows).await, "");

    text(&client, "CREATE INDEX by_note ON \"Sale\" (note)").await;
    sell(&client, 140, "").await;
    let found = text(&client, "SELECT DISTINCT advice, remark FROM pg_shard_advice").await;
    assert_eq!(found, "|The index by_note lacks \"Account\".");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ranges_that_are_written_together_get_one_leader_and_show_their_statements() {
    let _permit = permit::busy().await;
    let cluster = Cluster::balancing().await;
    let mut clients = Vec::new();
    for node in 0..3 {
        clients.push(bank::connect(&cluster.url(node)).await.expect("it answers"));
    }
    let client = &clients[0];
    create(client).await;
    let places = async || (place(client, "account", 1).await, place(client, "\"Sale\"", 1).await);
    let ((_, leader), (sales, _)) = places().await;
    text(client, &format!("ALTER RANGE {sales} TRANSFER LEADER TO {}", leader % 3 + 1)).await;
    let mut ids = 1..;
    wait_until_async("one node leads both ranges", PATIENCE, async || {
        for (client, id) in clients.iter().cycle().zip(ids.by_ref().take(90)) {
            sell(client, id, "").await;
        }
        let (accounts, sales) = places().await;
        accounts.1 == sales.1
    })
    .await;
    wait_until_async("the range of sales is hot", PATIENCE, async || {
        for id in ids.by_ref().take(60) {
            sell(&clients[1], id, "secret").await;
        }
        let hot = text(client, "SHOW HOT RANGES").await;
        assert!(!hot.contains("secret"), "{hot}");
        let statement = "|INSERT INTO \"Sale\" VALUES ($1, $2, $3, $4)";
        hot.lines().any(|row| row.starts_with(&format!("{sales}|")) && row.ends_with(statement))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_in_two_ranges_logs_each_value_once() {
    let _permit = permit::busy().await;
    let cluster = three_with_metrics().await;
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    create(&client).await;
    let before = value_of(&cluster, 0, "quorate_shard_log_bytes_total").await;
    // Hexadecimal digests compress to half at best.
    let digests = "SELECT string_agg(md5(g::text), '') FROM generate_series(1, 1000) g";
    let note = text(&client, digests).await;
    for id in 0..20 {
        sell(&client, id, &note).await;
    }
    let logged = value_of(&cluster, 0, "quorate_shard_log_bytes_total").await - before;
    let written = 20 * note.len() as u64;
    assert!((written / 3..written * 5 / 4).contains(&logged), "{logged} of {written}");
}
