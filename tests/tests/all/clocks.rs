//! Real nodes whose wall clocks are wrong (rules T3 and T5).

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::{self, Cluster, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;

use crate::groups::text;
use crate::recovery::admin;

/// How long anything may take.
const PATIENCE: Duration = Duration::from_secs(60);
/// How long it may take until the node's clients receive the clock error.
const ERROR_LIMIT: Duration = Duration::from_secs(10);
/// The node whose clock drifts.
const VICTIM: usize = 2;

fn shift(file: &Path, ms: i64) {
    let new = file.with_extension("new");
    std::fs::write(&new, ms.to_string()).expect("the file can be written");
    std::fs::rename(new, file).expect("and renamed");
}

/// Moves the victim's clock in two steps, each too small to count as a jump.
async fn drift(cluster: &Cluster, file: &Path, from_ms: i64, to_ms: i64) {
    for ms in [i64::midpoint(from_ms, to_ms), to_ms] {
        shift(file, ms);
        wait_until_async("the step is measured", PATIENCE, async || {
            let offsets = cluster.status(0).await.unwrap_or_default().clock_offsets;
            offsets.iter().any(|seen| {
                seen.node_id == VICTIM as u64 + 1
                    && seen.offset_us.abs_diff(ms * 1000) + seen.error_us < 190_000
            })
        })
        .await;
    }
}

/// Three nodes, and the file from which the last one reads the offset of its clock.
async fn three_nodes(folder: &Path) -> (Cluster, PathBuf) {
    let plain = Options { nodes: 1, ..Options::default() };
    let mut cluster = Cluster::start(plain.clone()).await;
    cluster.add_node(&plain);
    let file = folder.join("clock");
    let env = vec![(String::from("QUORATE_TEST_CLOCK_FILE"), file.display().to_string())];
    assert_eq!(cluster.add_node(&Options { env, ..plain }), VICTIM);
    cluster.wait_until_replicated(PATIENCE).await;
    (cluster, file)
}

fn admin_status(cluster: &Cluster) -> String {
    let mut command = Command::new(cluster::binary());
    command.args(["admin", "status", "--rpc-addr", cluster.rpc_addr(0)]);
    let output = command.output().expect("quorate can be run");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_clock_drifts_refuses_statements_while_the_others_go_on() {
    let _permit = permit::light().await;
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let (cluster, file) = three_nodes(folder.path()).await;
    let first = bank::connect(&cluster.url(0)).await.expect("the first node answers");
    let client = bank::connect(&cluster.url(VICTIM)).await.expect("the victim answers");
    let create = "CREATE TABLE kept (id int PRIMARY KEY)";
    first.batch_execute(create).await.expect("made");
    for (round, ms) in [(0, 400), (1, -400)] {
        let insert = format!("INSERT INTO kept VALUES ({})", round * 2);
        wait_until_async("the victim serves", PATIENCE, async || {
            client.batch_execute("SELECT * FROM kept").await.is_ok()
        })
        .await;
        client.batch_execute(&insert).await.expect("its clock is right");
        drift(&cluster, &file, 0, ms).await;
        let began = Instant::now();
        wait_until_async("the victim's clients hear of its clock", ERROR_LIMIT, async || {
            match client.batch_execute("SELECT count(*) FROM kept").await {
                Ok(()) => false,
                Err(error) => {
                    let message = error.as_db_error().map(|e| e.message()).unwrap_or_default();
                    sqlstate(&error) == "57P03" && message.contains("clock is off by")
                }
            }
        })
        .await;
        eprintln!("{ms} ms: its clients knew after {:?}", began.elapsed());
        let insert = format!("INSERT INTO kept VALUES ({})", round * 2 + 1);
        wait_until_async("the others work on", PATIENCE, async || {
            first.batch_execute(&insert).await.is_ok()
        })
        .await;
        eprintln!("{ms} ms: the others wrote after {:?}", began.elapsed());
        let mut shown = String::new();
        wait_until_async("admin status says so", PATIENCE, async || {
            shown = admin_status(&cluster);
            shown.contains("clock off by") && shown.contains("0 without a leader")
        })
        .await;
        eprintln!("{shown}");
        let status = cluster.status(VICTIM).await.expect("it still says how it is");
        assert!(status.ranges.iter().all(|range| !range.leader), "{status:?}");
        drift(&cluster, &file, ms, 0).await;
    }
    wait_until_async("the victim serves again", PATIENCE, async || {
        match client.query_one("SELECT count(*) FROM kept", &[]).await {
            Ok(row) => row.get::<_, i64>(0) == 4,
            Err(_) => false,
        }
    })
    .await;
}

/// The way out that `docs/operating/recovery.md` describes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_that_is_a_year_ahead_is_served_and_moves_to_a_cluster_with_the_right_time() {
    const YEAR_S: i64 = 365 * 86_400;
    let _permit = permit::light().await;
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let file = folder.path().join("clock");
    shift(&file, YEAR_S * 1000);
    let env = vec![(String::from("QUORATE_TEST_CLOCK_FILE"), file.display().to_string())];
    let plain = Options { nodes: 1, ..Options::default() };
    let mut old = Cluster::start(Options { env, ..plain.clone() }).await;
    let client = bank::connect(&old.url(0)).await.expect("it answers");
    text(&client, "CREATE TABLE kept (id serial PRIMARY KEY)").await;
    let insert = "INSERT INTO kept DEFAULT VALUES";
    text(&client, insert).await;
    old.kill(0);
    shift(&file, 0);
    old.restart(0);
    assert!(old.said(0).contains("the wall clock is behind this node's data"), "{}", old.said(0));
    let client = bank::connect(&old.url(0)).await.expect("it answers");
    text(&client, insert).await;
    let ahead = text(&client, "SELECT now()").await;
    old.kill(0);

    let url = format!("file://{}", folder.path().join("export").display());
    let data_dir = old.data_dir(0).display().to_string();
    let (is_done, said) = admin(&["export", "--data-dir", &data_dir, &url]).await;
    assert!(is_done, "{said}");
    let new = Cluster::start(plain).await;
    let client = bank::connect(&new.url(0)).await.expect("it answers");
    text(&client, &format!("RESTORE FROM '{url}'")).await;
    text(&client, insert).await;
    let check = format!("SELECT count(*), now() + interval '360 days' < '{ahead}' FROM kept");
    assert_eq!(text(&client, &check).await, "3|t");
}
