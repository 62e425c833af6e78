//! A write that gets the lock of a row sees what the previous holder has committed (rule R7).

use std::time::Duration;

use quorate_tests::bank;
use quorate_tests::cluster::Cluster;
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use tokio_postgres::Client;

use crate::groups::{place, text};

const TOUCH: &str = "UPDATE room SET touched = touched + 1 WHERE id = 1";
const BOOKINGS: &str = "SELECT count(*) FROM booking";

/// Makes a node lead the row of a table that has the key 1.
pub async fn lead(client: &Client, table: &str, node: i64) {
    wait_until_async("the node leads", Duration::from_secs(60), async || {
        let (range, leader) = place(client, table, 1).await;
        let transfer = format!("ALTER RANGE {range} TRANSFER LEADER TO {node}");
        if leader != node {
            // It is refused while the node's replica catches up.
            drop(client.batch_execute(&transfer).await);
        }
        leader == node
    })
    .await;
}

/// Begins a block, and lets another one book under a lock after its snapshot.
async fn overtake(client: &Client, begin: &str, other: &Client, lock: &str) {
    text(other, "DELETE FROM booking").await;
    text(client, &format!("{begin}; SELECT FROM room; SELECT FROM booking WHERE id = 2")).await;
    text(other, &format!("BEGIN; {lock}; INSERT INTO booking VALUES (1)")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_after_an_update_sees_the_previous_holder() {
    let _permit = permit::light().await;
    let cluster = Cluster::steady().await;
    let other = bank::connect(&cluster.url(0)).await.expect("it answers");
    let made = "CREATE TABLE room (id int PRIMARY KEY, touched int);
        CREATE TABLE booking (id int PRIMARY KEY); INSERT INTO room VALUES (1, 0), (2, 0)";
    text(&other, made).await;
    let lock = "SELECT FROM room WHERE id = 1 FOR UPDATE";
    // At first the holder commits in one range, and then in two.
    for split in ["", "ALTER TABLE booking SPLIT AT VALUES (0)"] {
        text(&other, split).await;
        for url in &cluster.urls()[..2] {
            let client = bank::connect(url).await.expect("it answers");
            for (begin, lock, bookings) in [
                ("BEGIN", lock, "1"),
                ("BEGIN", "SELECT FROM room FOR SHARE", "1"),
                ("BEGIN", "SELECT FROM room WHERE id = 2 FOR UPDATE", "0"),
                ("BEGIN ISOLATION LEVEL REPEATABLE READ", lock, "0"),
            ] {
                overtake(&client, begin, &other, lock).await;
                text(&other, "COMMIT").await;
                text(&client, TOUCH).await;
                assert_eq!(text(&client, BOOKINGS).await, bookings, "{begin}; {lock}; {split}");
                text(&client, "COMMIT").await;
            }
        }
    }
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    overtake(&client, "BEGIN", &other, lock).await;
    text(&other, "COMMIT").await;
    lead(&other, "room", 3).await;
    text(&client, TOUCH).await;
    assert_eq!(text(&client, BOOKINGS).await, "1", "at another leader");
    text(&client, "COMMIT").await;

    text(&other, "DELETE FROM booking").await;
    text(&other, &format!("BEGIN; {lock}; INSERT INTO booking VALUES (1)")).await;
    text(&other, "PREPARE TRANSACTION 'booking'").await;
    text(&client, "BEGIN; SELECT FROM room; SELECT FROM booking WHERE id = 2").await;
    text(&other, "COMMIT PREPARED 'booking'").await;
    text(&client, TOUCH).await;
    assert_eq!(text(&client, BOOKINGS).await, "1", "after a prepared holder");
}
