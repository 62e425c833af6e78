//! The release and the commit of each node are shown wherever nodes are listed, and an operator
//! can hold the format back.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use quorate_planner::program::ProgramEngine;
use quorate_proto::tls::incoming::Guests;
use quorate_proto::{Feature, NEWEST_FORMAT, pb};
use quorate_shard::disk::Reserve;
use quorate_shard::node::config::NodeConfig;
use quorate_shard::node::{Node, Start, Storage, SystemClock, server};
use quorate_tests::cluster::{self, Cluster, Options};
use quorate_tests::process::wait_until_async;
use quorate_tests::{bank, permit};

use crate::groups::text;
use crate::recovery::admin;

const PATIENCE: Duration = Duration::from_secs(60);

fn output_of(arguments: &[&str]) -> String {
    let output = Command::new(cluster::binary()).args(arguments).output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_that_answers_shows_its_release_and_commit() {
    let _permit = permit::light().await;
    let release = env!("CARGO_PKG_VERSION");
    let version = output_of(&["--version"]);
    let commit = version.strip_prefix(&format!("quorate {release} (")).expect(&version);
    let commit = commit.strip_suffix(&format!(") format {NEWEST_FORMAT}\n")).expect(&version);
    let is_hash = commit.len() == 8 && commit.chars().all(|digit| digit.is_ascii_hexdigit());
    assert!(is_hash || !quorate_tests::root().join(".git").exists(), "{version}");

    let mut cluster = Cluster::three().await;
    let status = output_of(&["admin", "status", "--rpc-addr", cluster.rpc_addr(0)]);
    let shows = |line: &&str| line.contains(release) && line.contains(commit);
    assert_eq!(status.lines().filter(shows).count(), 3, "{status}");

    cluster.kill(2);
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    let shown = Some(format!("{release} {commit}"));
    wait_until_async("SHOW NODES has the two that are left", PATIENCE, async || {
        let sql = "SELECT release || ' ' || commit FROM (SHOW NODES) ORDER BY node";
        let rows = client.query(sql, &[]).await.expect(sql);
        let found: Vec<Option<String>> = rows.iter().map(|row| row.get(0)).collect();
        found == [shown.clone(), shown.clone(), None]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_format_refuses_newer_features_until_the_node_restarts_without_it() {
    let _permit = permit::light().await;
    let mut options = Options::replicated(1, 1);
    let plain = options.args.clone();
    options.args.extend(["--max-format", "45"].map(String::from));
    let mut cluster = Cluster::start(options).await;
    let status = output_of(&["admin", "status", "--rpc-addr", cluster.rpc_addr(0)]);
    assert!(status.contains("storage format 45; node 1 has --max-format 45"), "{status}");

    let newer = "CREATE DATABASE ascii_only LOCALE 'C' TEMPLATE template0";
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    client.batch_execute("CREATE TABLE t (n int)").await.expect("format 45 has tables");
    let refused = client.batch_execute(newer).await.expect_err(newer);
    let refused = refused.as_db_error().expect("the server's error");
    assert_eq!(refused.code().code(), "55000");
    let detail = format!("That format is needed for {}.", Feature::ByteLocales);
    assert_eq!(refused.detail(), Some(detail.as_str()));
    assert!(refused.hint().is_some_and(|hint| hint.contains("without --max-format")));

    assert!(cluster.terminate(0).success());
    cluster.restart_with(0, plain);
    let client = bank::connect(&cluster.url(0)).await.expect("it answers");
    client.batch_execute(newer).await.expect("it waits for the format");
}

/// Whether three nodes hold an epoch, and nothing in the way from before.
async fn all_have_switched(cluster: &Cluster) -> bool {
    let report = pb::node_request::Body::Report(pb::ReportRequest::default());
    let Ok(pb::node_response::Body::Report(report)) =
        cluster::ask(cluster.rpc_addr(0), report).await
    else {
        return false;
    };
    report.epochs.iter().filter(|row| row.has_switched && row.live().is_some()).count() == 3
}

/// E11
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_and_their_locks_outlast_the_rise_to_epochs() {
    let _permit = permit::light().await;
    // The first node has all ranges, so the restart of the last one moves nothing.
    let mut options = Options::replicated(3, 1).steady();
    let plain = options.args.clone();
    options.args.extend([String::from("--max-format"), (Feature::Epochs.format() - 1).to_string()]);
    let mut cluster = Cluster::start(options).await;
    let release = |cluster: &mut Cluster, node| {
        assert!(cluster.terminate(node).success());
        cluster.restart_with(node, plain.clone());
    };
    release(&mut cluster, 0);
    release(&mut cluster, 1);
    let writer = bank::connect(&cluster.url(0)).await.expect("it answers");
    let owner = bank::connect(&cluster.url(1)).await.expect("it answers");
    text(&writer, "CREATE TABLE t (n int PRIMARY KEY); CREATE TABLE u (n int)").await;
    text(&writer, "INSERT INTO t VALUES (1)").await;
    for client in [&writer, &owner] {
        text(client, "SET quorate.repeat_transactions = off").await;
        text(client, "BEGIN").await;
    }
    text(&writer, "SELECT FROM t WHERE n = 1 FOR UPDATE; INSERT INTO t VALUES (2)").await;
    text(&owner, "LOCK TABLE u; SELECT pg_advisory_xact_lock(7); INSERT INTO u VALUES (3)").await;

    release(&mut cluster, 2);
    wait_until_async("all have switched", PATIENCE, async || all_have_switched(&cluster).await)
        .await;
    let other = bank::connect(&cluster.url(2)).await.expect("it answers");
    assert_eq!(text(&other, "SELECT pg_try_advisory_lock(7)").await, "f");
    for refused in ["SELECT FROM t WHERE n = 1 FOR UPDATE", "LOCK TABLE u IN ROW SHARE MODE"] {
        let error = other.batch_execute(&format!("BEGIN; {refused} NOWAIT")).await;
        assert_eq!(bank::sqlstate(&error.expect_err(refused)), "55P03", "{refused}");
        text(&other, "ROLLBACK").await;
    }
    text(&writer, "COMMIT").await;
    text(&owner, "COMMIT").await;
    assert_eq!(text(&other, "TABLE t UNION ALL TABLE u ORDER BY 1").await, "1\n2\n3");
}

#[test]
fn a_format_that_does_not_serve_cannot_be_held() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let data = folder.path().join("data");
    let mut start = Command::new(cluster::binary());
    start.args(["start", "--bootstrap", "--max-format", "44", "--data-dir"]).arg(&data);
    start.args(["--sql-addr", "127.0.0.1:0", "--rpc-addr", "127.0.0.1:0"]);
    let output = start.output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("at least 45"), "{said}");
    assert!(!data.exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_keys_whose_comparisons_have_changed_wait_for_format_47() {
    let _permit = permit::light().await;
    let mut options = Options::replicated(1, 1);
    options.args.extend(["--max-format", "46"].map(String::from));
    let cluster = Cluster::start(options).await;
    let first = bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&first, "CREATE DATABASE english LOCALE 'en_US.UTF-8'").await;
    let client = bank::connect(&cluster.database_url(0, "english")).await.expect("it answers");
    let conditions = [
        ("status IN ('a', 'b') AND price > 0", ""),
        ("price IN (1, 2) AND price BETWEEN 0 AND 9", ""),
        ("id > 0 AND doc->>'deleted' IS NULL", ""),
        ("(doc->>'v')::int >= 2 AND (doc->'v')::int < 9", ""),
        ("doc->'v' = '2' AND doc->>'v' > '1' AND doc ? 'v'", ""),
        ("weights[1] > 0 AND cardinality(weights) = 1 AND weights IS NOT NULL", ""),
        ("doc->'v' > '1'", "55000"),
        ("greatest(doc, doc->'v') IS NOT NULL", "55000"),
        ("weights <> '{0}'", "55000"),
        ("ARRAY[price] IS DISTINCT FROM ARRAY[-price]", "55000"),
    ];
    for (number, (condition, code)) in conditions.into_iter().enumerate() {
        let columns = "id int PRIMARY KEY, status text, price float8, doc jsonb, weights float8[]";
        text(&client, &format!("CREATE TABLE t{number} ({columns})")).await;
        let index = format!("CREATE UNIQUE INDEX ON t{number} (status) WHERE {condition}");
        text(&client, &index).await;
        let row = r#"(1, 'a', 1, '{"v": 2}', '{1}')"#;
        let inserted = client.batch_execute(&format!("INSERT INTO t{number} VALUES {row}")).await;
        let found = inserted.err().map(|error| bank::sqlstate(&error)).unwrap_or_default();
        assert_eq!(found, code, "{condition}");
    }
}

/// A node in this process that knows only format 41 and has no SQL, with its address.
async fn old_node(folder: &Path, start: Start) -> (Arc<Node>, String) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let addr = listener.local_addr().expect("it is bound").to_string();
    let storage = Storage::Folder(folder.to_owned());
    let clock = Arc::new(SystemClock);
    let mut config = NodeConfig::new(storage, start, &addr, clock, Arc::new(ProgramEngine));
    config.newest_format = 41;
    config.reserve = Reserve::Bytes(1 << 20);
    let node = Node::open(config).await.expect("it opens");
    let stop = std::future::pending();
    tokio::spawn(server::serve(listener, node.clone(), Guests::All, Default::default(), stop));
    (node, addr)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn before_the_jump_a_node_is_decommissioned_without_sql() {
    let _permit = permit::light().await;
    let folders = [(); 2].map(|()| tempfile::tempdir().expect("a temporary folder"));
    let (first, addr) = old_node(folders[0].path(), Start::Bootstrap).await;
    let (second, _) = old_node(folders[1].path(), Start::Join(vec![addr.clone()])).await;
    for (node, succeeds, words) in [("9", false, "there is no"), ("2", true, "Node 2 leaves")] {
        wait_until_async(words, PATIENCE, async || {
            let (is_done, said) = admin(&["--rpc-addr", &addr, "decommission", "node", node]).await;
            is_done == succeeds && said.contains(words)
        })
        .await;
    }
    second.kill().await;
    first.kill().await;
}
