//! Reference tables (rule G2) on three nodes.

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::Cluster;
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use tokio_postgres::Client;

use crate::groups::{PATIENCE, refusal, text};

const TABLES: &str = "
    CREATE TABLE country (id int PRIMARY KEY, name text UNIQUE) WITH (reference = true);
    CREATE TABLE city (id int PRIMARY KEY, country int REFERENCES country);
    INSERT INTO country SELECT g, 'c' || g FROM generate_series(1, 3000) g;
    ALTER TABLE city SPLIT AT VALUES (0)";

async fn open() -> (Cluster, Vec<Client>) {
    let (cluster, mut clients) = (Cluster::steady().await, Vec::new());
    for url in cluster.urls() {
        clients.push(bank::connect(&url).await.expect("it answers"));
    }
    for sql in TABLES.split(';') {
        text(&clients[0], sql).await;
    }
    (cluster, clients)
}

async fn is_without_calls(client: &Client, query: &str) -> bool {
    text(client, &format!("EXPLAIN ANALYZE {query}")).await.contains("ranges=0, rpc_rounds=0")
}

async fn wait_for_copies(clients: &[Client]) {
    for client in clients {
        let is_copied = async || is_without_calls(client, "TABLE country LIMIT 1").await;
        wait_until_async("the table is copied", PATIENCE, is_copied).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_reads_without_a_call_and_sees_each_write_at_once() {
    let _permit = permit::busy().await;
    let (_cluster, clients) = open().await;
    wait_for_copies(&clients).await;
    for (query, expected) in [
        ("SELECT name FROM country WHERE id = 7", "c7"),
        ("SELECT id FROM country WHERE name = 'c8'", "8"),
        ("SELECT count(*), sum(id) FROM country WHERE id % 2 = 0", "1500|2251500"),
        ("SELECT id FROM country ORDER BY id DESC OFFSET 2998", "2\n1"),
    ] {
        assert_eq!(text(&clients[2], query).await, expected);
        assert!(is_without_calls(&clients[2], query).await, "{query}");
    }
    // A commit also calls a second range while its gateway has not heard of the split.
    let insert = "EXPLAIN ANALYZE INSERT INTO city SELECT (random() * 1e9)::int, 7";
    let is_in_one_range = async || text(&clients[1], insert).await.contains("Commit: ranges=1,");
    wait_until_async("the copy proves the foreign key", PATIENCE, is_in_one_range).await;
    assert_eq!(refusal(&clients[1], "INSERT INTO city VALUES (-2, 0)").await, "23503");

    for (name, write) in [
        ("a", "UPDATE country SET name = 'a' WHERE id = 7"),
        ("b", "BEGIN; ALTER TABLE country ADD n int; UPDATE country SET name = 'b' WHERE id = 7"),
        ("c", "BEGIN; UPDATE country SET name = 'c' WHERE id = 7; CREATE TABLE other (n int)"),
        ("d", "ALTER TABLE country RESET (reference); UPDATE country SET name = 'd' WHERE id = 7"),
    ] {
        wait_for_copies(&clients).await;
        text(&clients[1], &format!("{write}; COMMIT")).await;
        for client in &clients {
            assert_eq!(text(client, "SELECT name FROM country WHERE id = 7").await, name);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_transactions_keep_their_snapshot_and_leave_no_orphan() {
    let _permit = permit::busy().await;
    let (_cluster, clients) = open().await;
    wait_for_copies(&clients).await;
    let count = "SELECT count(*) FROM country";
    assert_eq!(text(&clients[2], &format!("BEGIN; {count}")).await, "3000");
    // A write within the snapshot's uncertainty window would end the transaction with 40001.
    text(&clients[2], "SELECT pg_sleep(0.5)").await;
    text(&clients[1], "BEGIN; INSERT INTO city VALUES (1, 9)").await;
    text(&clients[0], "DELETE FROM country WHERE id = 9").await;
    let error = clients[1].batch_execute("COMMIT").await.expect_err("the parent is gone");
    assert!(["40001", "23503"].contains(&&*sqlstate(&error)), "{error:?}");
    assert_eq!(text(&clients[2], count).await, "3000");
    wait_for_copies(&clients[..2]).await;
    assert_eq!(text(&clients[2], &format!("{count}; COMMIT; {count}")).await, "3000\n2999");
}
