//! The disk of a real node stops answering while its process runs on; the others take over.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorate_proto::pb::{StatusRequest, node_request, node_response};
use quorate_tests::bank;
use quorate_tests::cluster::{Cluster, Options, ask};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;

/// How long anything may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// Replaces the syncs of the C library. Those of paths that contain `PART` do not return while the
/// file `MARK` exists.
const LIBRARY: &str = r#"
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
static int held(long call, int file) {
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, PART)) {
        if (access(MARK, F_OK) == 0) dprintf(2, "a sync is held\n");
        while (access(MARK, F_OK) == 0) usleep(50000);
    }
    return syscall(call, file);
}
int fsync(int file) { return held(SYS_fsync, file); }
int fdatasync(int file) { return held(SYS_fdatasync, file); }
"#;

/// The environment of a node whose syncs of paths with this `part` hang while a file exists.
fn hanging_while(mark: &Path, part: &str) -> Vec<(String, String)> {
    let source = mark.with_extension("c");
    let library = mark.with_extension("so");
    std::fs::write(&source, LIBRARY).expect("the source can be written");
    let mut compiler = Command::new("cc");
    compiler.args([
        "-shared",
        "-fPIC",
        &format!("-DMARK={mark:?}"),
        &format!("-DPART={part:?}"),
        "-o",
    ]);
    assert!(compiler.args([&library, &source]).status().expect("cc runs").success());
    vec![(String::from("LD_PRELOAD"), library.display().to_string())]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_others_serve_while_the_disk_of_the_leader_hangs() {
    let _permit = permit::light().await;
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let mark = folder.path().join("hang");
    let plain = Options { nodes: 1, ..Options::default() };
    let env = hanging_while(&mark, "/");
    let mut cluster = Cluster::start(Options { env, ..plain.clone() }).await;
    cluster.add_node(&plain);
    cluster.add_node(&plain);
    cluster.wait_until_replicated(PATIENCE).await;
    let mut clients = Vec::new();
    for url in cluster.urls() {
        clients.push(bank::connect(&url).await.expect("the node answers"));
    }
    clients[0].batch_execute("CREATE TABLE kept (id int PRIMARY KEY)").await.expect("made");
    let insert = async |node: usize, id: usize| {
        let text = format!("INSERT INTO kept VALUES ({id}) ON CONFLICT DO NOTHING");
        let is_done = async || clients[node].batch_execute(&text).await.is_ok();
        wait_until_async("a node takes a write", PATIENCE, is_done).await;
    };
    // The gateways learn the leader.
    for node in 1..3 {
        insert(node, node).await;
    }
    std::fs::write(&mark, "").expect("the mark can be written");
    for id in 10..16 {
        insert(1 + id % 2, id).await;
    }
    let is_logged = async || cluster.said(0).contains("replication hangs");
    wait_until_async("the node says why", PATIENCE, is_logged).await;
    wait_until_async("the metric shows it", PATIENCE, async || {
        // Like a scrape. Only the worker that hangs could list the ranges.
        let request = node_request::Body::Status(StatusRequest { ranges: false });
        let answer = ask(cluster.rpc_addr(0), request).await;
        let Ok(node_response::Body::Status(status)) = answer else { return false };
        status.metrics["disk_hung"] > 0.5
    })
    .await;
    std::fs::remove_file(&mark).expect("the mark can be removed");
    wait_until_async("the node is back", PATIENCE, async || {
        let count = clients[0].query_one("SELECT count(*) FROM kept", &[]).await;
        count.map(|row| assert_eq!(row.get::<_, i64>(0), 8)).is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_answers_while_it_syncs_a_snapshot() {
    let _permit = permit::light().await;
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let mark = folder.path().join("hang");
    std::fs::write(&mark, "").expect("the mark can be written");
    let plain = Options { nodes: 1, ..Options::default() };
    let mut env = hanging_while(&mark, "/snapshots/in-");
    env.push((String::from("TOKIO_WORKER_THREADS"), String::from("1")));
    let mut cluster = Cluster::start(plain.clone()).await;
    cluster.add_node(&plain);
    let slow = cluster.add_node(&Options { env, ..plain });
    let is_held = async || cluster.said(slow).contains("a sync is held");
    wait_until_async("a snapshot arrives", PATIENCE, is_held).await;
    wait_until_async("the node answers", PATIENCE, async || cluster.status(slow).await.is_ok())
        .await;
    std::fs::remove_file(&mark).expect("the mark can be removed");
    cluster.wait_until_replicated(PATIENCE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: make soak runs it"]
async fn a_node_ends_when_its_disk_goes_on_hanging() {
    let _permit = permit::light().await;
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let mark = folder.path().join("hang");
    let env = hanging_while(&mark, "/");
    let mut cluster = Cluster::start(Options { env, ..Options::replicated(1, 1) }).await;
    std::fs::write(&mark, "").expect("the mark can be written");
    let has_ended = async || cluster.said(0).contains("the node ends");
    wait_until_async("the node says why it ends", 5 * PATIENCE, has_ended).await;
    assert_eq!(cluster.terminate(0).code(), Some(74));
}
