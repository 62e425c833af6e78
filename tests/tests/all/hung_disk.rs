//! The disk of a real node stops answering while its process runs on; the others take over.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorate_tests::bank;
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;

/// How long anything may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// Replaces the syncs of the C library. They do not return while the file `MARK` exists.
const LIBRARY: &str = "
#include <sys/syscall.h>
#include <unistd.h>
static int held(long call, int file) {
    while (access(MARK, F_OK) == 0) usleep(50000);
    return syscall(call, file);
}
int fsync(int file) { return held(SYS_fsync, file); }
int fdatasync(int file) { return held(SYS_fdatasync, file); }
";

/// The environment of a node whose disk hangs while a file exists.
fn hanging_while(mark: &Path) -> Vec<(String, String)> {
    let source = mark.with_extension("c");
    let library = mark.with_extension("so");
    std::fs::write(&source, LIBRARY).expect("the source can be written");
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", &format!("-DMARK={mark:?}"), "-o"]);
    assert!(compiler.args([&library, &source]).status().expect("cc runs").success());
    vec![(String::from("LD_PRELOAD"), library.display().to_string())]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_others_serve_while_the_disk_of_the_leader_hangs() {
    let _permit = permit::light().await;
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let mark = folder.path().join("hang");
    let plain = Options { nodes: 1, ..Options::default() };
    let mut cluster = Cluster::start(Options { env: hanging_while(&mark), ..plain.clone() }).await;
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
    std::fs::remove_file(&mark).expect("the mark can be removed");
    wait_until_async("the node is back", PATIENCE, async || {
        let count = clients[0].query_one("SELECT count(*) FROM kept", &[]).await;
        count.map(|row| assert_eq!(row.get::<_, i64>(0), 8)).is_ok()
    })
    .await;
}
