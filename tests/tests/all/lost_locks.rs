//! A transaction without writes learns at its end that it has lost a row lock (rule W7).

use std::time::Duration;

use quorate_tests::bank;
use quorate_tests::cluster::Cluster;
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use quorate_tests::wire::{Reply, Url, WireClient, message, put_cstr};

use crate::groups::{refusal, text};
use crate::lock_holders::lead;

const PATIENCE: Duration = Duration::from_secs(60);

/// A session that has received the result of a statement, and has not sent `Sync` yet.
async fn before_sync(url: &str, sql: &str) -> WireClient {
    let url = Url::parse(url).expect("it is a URL");
    let mut client = WireClient::connect(&url).await.expect("it answers");
    // All names are empty, and all counts are zero.
    let parse = message(b'P', |out| {
        put_cstr(out, "");
        put_cstr(out, sql);
        out.extend_from_slice(&[0; 2]);
    });
    let zeros = |kind, count: usize| message(kind, |out| out.extend_from_slice(&[0; 8][..count]));
    for bytes in [parse, zeros(b'B', 8), zeros(b'E', 5), zeros(b'H', 0)] {
        client.send(&bytes).await.expect("it is sent");
    }
    loop {
        match client.receive().await.expect("it answers") {
            (b'C', _) => return client,
            (kind, body) => assert_ne!(kind, b'E', "{body:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_block_that_has_only_locked_fails_if_its_leader_has_crashed() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::three().await;
    let admin = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&admin, "CREATE TABLE job (id int PRIMARY KEY)").await;
    text(&admin, "INSERT INTO job SELECT generate_series(1, 6)").await;
    text(&admin, "ALTER TABLE job SPLIT AT VALUES (0)").await;
    cluster.wait_until_replicated(PATIENCE).await;
    lead(&admin, "job", 3).await;
    let mut holders = Vec::new();
    for (id, mode) in (1..).zip(["UPDATE", "NO KEY UPDATE", "SHARE", "KEY SHARE"]) {
        let holder = bank::connect(&cluster.url(0)).await.expect("it answers");
        let lock = format!("SELECT FROM job WHERE id = {id} FOR {mode}");
        // The first block keeps its lock to its end.
        for statement in ["BEGIN", &lock, "COMMIT", "BEGIN", &lock] {
            text(&holder, statement).await;
        }
        holders.push((mode, holder));
    }
    let preparing = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&preparing, "BEGIN").await;
    text(&preparing, "SELECT FROM job WHERE id = 5 FOR UPDATE").await;
    let mut piped = before_sync(&cluster.url(0), "SELECT FROM job WHERE id = 6 FOR UPDATE").await;
    cluster.kill(2);
    wait_until_async("another session gets the locks", PATIENCE, async || {
        admin.batch_execute("SELECT FROM job FOR UPDATE NOWAIT").await.is_ok()
    })
    .await;
    // The rows are free and unchanged, so a replay of the block would succeed.
    for (mode, holder) in &holders {
        assert_eq!(refusal(holder, "COMMIT").await, "40001", "FOR {mode}");
        text(holder, "BEGIN; SELECT FROM job FOR UPDATE; COMMIT").await;
    }
    assert_eq!(refusal(&preparing, "PREPARE TRANSACTION 'job'").await, "40001");
    piped.send(&message(b'S', |_| ())).await.expect("it is sent");
    let reply = piped.until_ready(Reply::default()).await.expect("it answers");
    assert_eq!(reply.error.as_ref().map(|error| error.sqlstate()), Some("40001"));
}
