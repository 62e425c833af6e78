//! `quorate verify` finds no anomaly on a cluster or on PostgreSQL at any level, and does find an
//! acknowledged append that was removed from a history.

use std::path::Path;
use std::process::{Command, Output};

use quorate_benches::history::{Op, Outcome, file};
use quorate_benches::verify::constraints::Audit;
use quorate_tests::cluster::{self, Cluster, Demo, START_LIMIT};
use quorate_tests::permit;
use quorate_tests::postgres::Postgres;
use quorate_tests::process::wait_until_async;

const LEVELS: [&str; 3] = ["read committed", "repeatable read", "serializable"];

/// Transactions of a run.
const TRANSACTIONS: &str = "400";

fn verify(urls: &[String], args: &[&str]) -> Output {
    let mut command = Command::new(cluster::binary());
    command.arg("verify").args(args);
    for url in urls {
        command.args(["--url", url]);
    }
    command.output().expect("quorate can be run")
}

/// Checks the exit status and returns the output.
fn said(output: &Output, status: i32) -> String {
    let said = String::from_utf8_lossy(&output.stdout).into_owned()
        + &String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(status), "it says:\n{said}");
    said
}

fn work(urls: &[String], level: &str, history: &Path) {
    let history = history.to_str().expect("a path of a temporary folder is UTF-8");
    let args = ["--level", level, "--transactions", TRANSACTIONS, "--duration", "5m", "--reset"];
    let more = ["--clients", "4", "--split", "--history", history];
    let said = said(&verify(urls, &[&args[..], &more[..]].concat()), 0);
    assert!(said.contains("clean: nothing"), "{said}");
}

fn work_on_constraints(urls: &[String], level: &str) {
    let args = ["--level", level, "--transactions", "200", "--duration", "5m", "--reset"];
    let more = ["--clients", "4", "--split", "--workload", "constraints"];
    let said = said(&verify(urls, &[&args[..], &more[..]].concat()), 0);
    assert!(said.contains("of these constraints") && said.contains("clean: nothing"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_in_two_phases_are_clean() {
    let _permit = permit::busy().await;
    let cluster = Cluster::steady().await;
    let work = |level| {
        let args = ["--level", level, "--transactions", "200", "--duration", "5m", "--reset"];
        let more = ["--clients", "4", "--split", "--workload", "prepared"];
        verify(&cluster.urls(), &[&args[..], &more[..]].concat())
    };
    for level in &LEVELS[..2] {
        let said = said(&work(level), 0);
        assert!(said.contains("clean: nothing"), "{said}");
        // Single statements alone would also give a clean run.
        assert!(!said.contains("55000:") && !said.contains("0A000:"), "{said}");
    }
    let client = quorate_tests::bank::connect(&cluster.url(0)).await.expect("it answers");
    crate::groups::text(&client, "ALTER SYSTEM SET max_prepared_transactions = 0").await;
    let said = String::from_utf8_lossy(&work(LEVELS[0]).stdout).into_owned();
    assert!(said.contains("55000:"), "the workload prepares nothing: {said}");
}

fn work_on_migrations(urls: &[String], level: &str, backup_url: &str) {
    let args = ["--level", level, "--transactions", "100", "--duration", "5m", "--reset"];
    let more = ["--split", "--workload", "migrations", "--backup-url", backup_url];
    let said = said(&verify(urls, &[&args[..], &more[..]].concat()), 0);
    assert!(said.contains("of these migrations") && said.contains("clean: nothing"), "{said}");
}

/// Takes the last element that was acknowledged out of every read of its list.
fn falsify(path: &Path) {
    let (promise, mut history) = file::read(path).expect("the history can be read");
    let last = history.iter().rev().find_map(|t| {
        let committed = t.outcome == Outcome::Committed;
        let append = t.ops.iter().find(|op| matches!(op, Op::Append(..)));
        append.filter(|_| committed && t.ops.len() == 1).cloned()
    });
    let Some(Op::Append(key, value)) = last else { panic!("nothing was appended") };
    for op in history.iter_mut().flat_map(|t| &mut t.ops) {
        if let Op::Read(of, values) = op
            && *of == key
        {
            values.retain(|read| *read != value);
        }
    }
    file::write(path, promise, &history).expect("the history can be written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_keeps_what_each_level_promises_and_a_lost_append_is_found() {
    let _permit = permit::busy().await;
    let cluster = Cluster::balancing().await;
    let urls = cluster.urls();
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let path = folder.path().join("history");
    for level in LEVELS {
        work(&urls, level, &path);
    }
    let refused = said(&verify(&urls, &[]), 2);
    assert!(refused.contains("is there already"), "{refused}");

    let history = path.to_str().expect("a path of a temporary folder is UTF-8");
    said(&verify(&[], &["--check", history]), 0);
    falsify(&path);
    let found = said(&verify(&[], &["--check", history]), 1);
    assert!(found.contains("lost append: T"), "{found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgresql_keeps_what_each_level_promises() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else {
        return;
    };
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    for level in LEVELS {
        work(&[server.url()], level, &folder.path().join("history"));
        work_on_constraints(&[server.url()], level);
        work_on_migrations(&[server.url()], level, "unused");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_keeps_its_rows_through_migrations() {
    let _permit = permit::busy().await;
    let cluster = Cluster::balancing().await;
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    for level in LEVELS {
        work_on_migrations(&cluster.urls(), level, &format!("file://{}", folder.path().display()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_keeps_its_constraints_and_the_audits_use_its_indexes() {
    let _permit = permit::busy().await;
    let cluster = Cluster::balancing().await;
    let urls = cluster.urls();
    for level in LEVELS {
        work_on_constraints(&urls, level);
    }
    let client = quorate_tests::bank::connect(&urls[0]).await.expect("it answers");
    let trail = client.query_one("SELECT count(*) FROM quorate_verify_trail", &[]).await;
    assert!(trail.expect("the trail exists").get::<_, i64>(0) > 1, "the triggers have fired");
    client.batch_execute("ANALYZE").await.expect("the tables are analyzed");
    for sql in Audit::indexed_queries() {
        let plan = client.query(&format!("EXPLAIN {sql}"), &[]).await.expect("it is planned");
        let plan: String = plan.iter().map(|line| line.get::<_, &str>(0)).collect();
        assert!(plan.contains("_idx") || plan.contains("_code_key"), "{sql}: {plan}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_mixed_workload_finds_a_part_of_a_load() {
    let _permit = permit::heavy().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let urls = [demo.url().to_owned()];
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let backups = format!("file://{}/backups", folder.path().display());
    let history = format!("{}/history", folder.path().display());
    let args = ["--workload", "mixed", "--clients", "1", "--duration", "5m", "--history", &history];
    let more = ["--transactions", "5", "--backup-url", &backups];
    let running = {
        let args = Vec::from_iter(args.iter().chain(&more).map(|arg| (*arg).to_owned()));
        tokio::task::spawn_blocking(move || {
            verify(&urls, &Vec::from_iter(args.iter().map(String::as_str)))
        })
    };
    // One row of a load that nobody has made. The workload goes on until it audits that table.
    let client = quorate_tests::bank::connect(demo.url()).await.expect("it answers");
    let plant = "SET search_path = quorate_verify_mixed; SELECT 1 / count(*) FROM counter;
        INSERT INTO parent VALUES (-7); INSERT INTO event VALUES (-7, 1, 'planted', false)";
    wait_until_async("the tables exist", START_LIMIT, async || {
        client.batch_execute(plant).await.is_ok()
    })
    .await;
    let found = said(&running.await.expect("it ends"), 1);
    assert!(found.contains("a load is visible in part: [[-7, 1]"), "{found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_verification_starts_its_own_nodes_empties_one_and_leaves_nothing_behind() {
    let _permit = permit::light().await;
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let path = folder.path().to_str().expect("a path of a temporary folder is UTF-8");
    let args = ["--nodes", "3", "--faults", "empty", "--nodes-dir", path, "--clients", "1"];
    let said = said(&verify(&[], &[&args[..], &["--transactions", "20"]].concat()), 0);
    assert!(said.contains("is emptied") && said.contains("clean: nothing"), "{said}");
    assert_eq!(std::fs::read_dir(path).expect("it is there").count(), 0);
}
