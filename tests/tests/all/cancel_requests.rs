//! Cancel requests that a load balancer sends to another node than that of their session.

use std::time::Duration;

use quorate_tests::bank::connect;
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::permit;
use quorate_tests::wire::{Reply, Url, WireClient, message, put_cstr};

use crate::expiry::wait_for;
use crate::groups::text;

/// Sends a cancel request, and waits until the node has closed that connection.
async fn cancel(url: &str, key: &[u8]) {
    let mut wire = WireClient::open(&Url::parse(url).expect("a URL")).await.expect("it answers");
    let request = [&16_i32.to_be_bytes()[..], &80_877_102_i32.to_be_bytes(), key].concat();
    wire.send(&request).await.expect("it is sent");
    wire.receive().await.expect_err("there is no answer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancel_request_at_another_node_counts_with_the_right_secret() {
    let _permit = permit::light().await;
    let cluster = Cluster::start(Options::replicated(2, 1).steady()).await;
    let holder = connect(&cluster.url(1)).await.expect("it answers");
    text(&holder, "CREATE TABLE t AS SELECT 1 AS n").await;
    let url = Url::parse(&cluster.url(0)).expect("a URL");
    let mut session = WireClient::connect(&url).await.expect("it answers");
    let right = session.cancel_key.clone().expect("a key").to_vec();
    let wrong = [&right[..7], &[right[7] ^ 1]].concat();
    let delete = message(b'Q', |body| put_cstr(body, "DELETE FROM t"));
    for (key, error, rows) in [(right, Some("57014"), "1"), (wrong, None, "0")] {
        text(&holder, "BEGIN ISOLATION LEVEL READ COMMITTED; LOCK TABLE t").await;
        session.send(&delete).await.expect("it is sent");
        wait_for(&holder, "SELECT count(*) > 0 FROM pg_locks WHERE NOT granted", "t").await;
        cancel(&cluster.url(1), &key).await;
        if error.is_none() {
            text(&holder, "ROLLBACK").await;
        }
        let answer = session.until_ready(Reply::default());
        let reply = tokio::time::timeout(Duration::from_secs(60), answer).await;
        let reply = reply.expect("the statement ends").expect("it answers");
        assert_eq!(reply.error.as_ref().map(|error| error.sqlstate()), error);
        assert_eq!(text(&holder, "ROLLBACK; SELECT count(*) FROM t").await, rows);
    }
}
