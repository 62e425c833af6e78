//! Damage to a stopped node's Raft log: the node serves everything it acknowledged, or refuses to
//! start and names the damaged file.

use std::path::{Path, PathBuf};

use quorate_tests::bank;
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::permit;

use super::startup::refusal;

const CLIENTS: i32 = 4;
const ROWS_OF_EACH: i32 = 500;
/// Places at which a bit is flipped.
const PLACES: usize = 8;

async fn rows(url: &str) -> i64 {
    let client = bank::connect(url).await.expect("the server answers");
    client.query_one("SELECT count(*) FROM t", &[]).await.expect("it runs").get(0)
}

/// One statement a row, so that the log has as many records.
async fn fill(url: &str) {
    let client = bank::connect(url).await.expect("the server answers");
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY)").await.expect("made");
    let clients = (0..CLIENTS).map(|client| {
        let url = url.to_owned();
        tokio::spawn(async move {
            let connection = bank::connect(&url).await.expect("the server answers");
            let insert = connection.prepare("INSERT INTO t VALUES ($1)").await.expect("it parses");
            for row in 0..ROWS_OF_EACH {
                let id = client * ROWS_OF_EACH + row;
                connection.execute(&insert, &[&id]).await.expect("acknowledged");
            }
        })
    });
    for client in clients.collect::<Vec<_>>() {
        client.await.expect("it wrote all its rows");
    }
}

fn flip(path: &Path, at: usize) {
    let mut bytes = std::fs::read(path).expect("the file is there");
    bytes[at] ^= 1 << (at % 8);
    std::fs::write(path, bytes).expect("the file can be written");
}

/// The log file that was written to last, and where its content ends.
fn log_file(data: &Path) -> (PathBuf, usize) {
    let files = std::fs::read_dir(data.join("raft")).expect("the log is there");
    let files = files.map(|file| file.expect("it can be listed").path());
    let file = files.filter(|path| path.extension().is_some_and(|end| end == "raftlog")).max();
    let path = file.expect("there is a file");
    let bytes = std::fs::read(&path).expect("the file is there");
    let end = bytes.iter().rposition(|byte| *byte != 0).expect("it has content") + 1;
    (path, end)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bit_flipped_in_the_log_is_refused_by_name_and_nothing_is_forgotten() {
    let _permit = permit::busy().await;
    let mut cluster = Cluster::start(Options::replicated(1, 1)).await;
    fill(&cluster.url(0)).await;
    let all = i64::from(CLIENTS * ROWS_OF_EACH);
    for killed in [true, false] {
        match killed {
            true => cluster.kill(0),
            false => assert!(cluster.terminate(0).success()),
        }
        let data = cluster.data_dir(0);
        let (path, end) = log_file(&data);
        let data = data.display().to_string();
        for place in 0..PLACES {
            let at = end * place / PLACES + end / PLACES / 2;
            flip(&path, at);
            let addrs = ["--sql-addr", "127.0.0.1:0", "--rpc-addr", "127.0.0.1:0"];
            let said = refusal(&[&["--data-dir", &data], &addrs[..]].concat());
            let named = path.display().to_string();
            assert!(said.contains(&named) && said.contains("--join"), "byte {at} of {end}: {said}");
            flip(&path, at);
        }
        cluster.restart(0);
        assert_eq!(rows(&cluster.url(0)).await, all);
    }
    assert!(!cluster.said(0).contains("WARN"), "{}", cluster.said(0));
}
