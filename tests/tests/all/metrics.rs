//! The metrics that a node serves: released names, types and labels never change.

use std::collections::BTreeSet;

use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::process::wait_until_async;

use crate::groups::{PATIENCE, refusal, text};
use crate::security::{Shown, http_answer};

/// One line for each metric: its name, its type and its labels.
const RELEASED: &str = include_str!("../../../gateway/src/monitor/metrics.txt");

/// The metrics of a scrape in the form of [`RELEASED`].
fn listed(text: &str) -> BTreeSet<String> {
    let line = |head: &str| {
        let (name, _) = head.split_once(' ').expect("a name and a type");
        let labels = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('{'));
        let pairs = labels.into_iter().flat_map(|labels| labels.split(','));
        let names = pairs.filter_map(|pair| Some(pair.split_once('=')?.0));
        std::iter::once(head).chain(names).collect::<Vec<_>>().join(" ")
    };
    text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(line).collect()
}

/// The metrics of a node that serves HTTP.
pub async fn scrape(cluster: &Cluster, node: usize) -> String {
    let output = cluster.said(node);
    let addr = output.lines().rev().find_map(|line| line.strip_prefix("http: http://"));
    let addr = addr.expect("the node serves HTTP").trim_end_matches('/');
    http_answer(addr, "/metrics?names=standard", Shown::Plain).await.expect("an answer")
}

/// The value of a counter without labels.
pub async fn value_of(cluster: &Cluster, node: usize, name: &str) -> u64 {
    let text = scrape(cluster, node).await;
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).expect(name)
}

/// The cluster is open, so it has no certificates; `certificates` tests their metric.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_serves_exactly_the_released_metrics() {
    let _permit = quorate_tests::permit::light().await;
    let args = vec!["--http-addr".into(), "127.0.0.1:0".into()];
    let cluster = Cluster::start(Options { args, ..Options::default() }).await;
    let scrape = async || scrape(&cluster, 0).await;
    let client = quorate_tests::bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&client, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')::text").await;
    for sample in ["quorate_shard_clock_offset_seconds{", "quorate_slot_lag_seconds{slot=\"s\"}"] {
        wait_until_async(sample, PATIENCE, async || scrape().await.contains(sample)).await;
    }
    let released = RELEASED.lines().filter(|line| !line.contains("_certificate_"));
    assert_eq!(listed(&scrape().await), released.map(str::to_owned).collect());
}

/// Three nodes that serve their metrics, with every range on all of them.
pub async fn three_with_metrics() -> Cluster {
    let args = ["--http-addr", "127.0.0.1:0"].map(String::from).into();
    let cluster = Cluster::start(Options { args, ..Options::replicated(3, 3) }).await;
    cluster.wait_until_replicated(PATIENCE).await;
    cluster
}

#[test]
fn the_dashboard_and_the_alerts_use_only_real_metrics() {
    let dashboard = include_str!("../../../docs/monitoring/grafana.json");
    serde_json::from_str::<serde_json::Value>(dashboard).expect("it is JSON");
    let series = RELEASED.lines().flat_map(|line| {
        let (name, kind) = line.split_once(' ').expect("a name and a type");
        let ends = if kind == "histogram" { &["_bucket", "_count", "_sum"][..] } else { &[""] };
        ends.iter().map(move |end| format!("{name}{end}"))
    });
    let series: BTreeSet<String> = series.collect();
    for text in [dashboard, include_str!("../../../docs/monitoring/alerts.yml")] {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let used: Vec<&str> = words.filter(|word| word.starts_with("quorate_")).collect();
        assert!(used.len() > 10);
        used.iter().for_each(|name| assert!(series.contains(*name), "{name}"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_logs_json_and_measures_its_process_backups_and_followers() {
    let _permit = quorate_tests::permit::busy().await;
    let args = ["--http-addr=127.0.0.1:0", "--log-format=json", "--log=info", "--cache-bytes=64MB"];
    let args = args.map(String::from).into();
    let mut cluster = Cluster::start(Options { args, ..Options::default() }).await;
    let client = quorate_tests::bank::connect(&cluster.url(0)).await.expect("it answers");
    let folder = tempfile::tempdir().expect("a folder");
    text(&client, &format!("BACKUP INTO 'file://{}'", folder.path().display())).await;
    refusal(&client, "BACKUP TABLE missing INTO 'nowhere'").await;
    cluster.kill(2);
    text(&client, "CREATE TABLE t (a int PRIMARY KEY)").await;
    for row in 0..1_100 {
        text(&client, &format!("INSERT INTO t VALUES ({row})")).await;
    }
    let is_positive = async |node, name: &str| {
        let (text, name) = (scrape(&cluster, node).await, format!("quorate_{name} "));
        text.lines().any(|line| line.strip_prefix(&name).is_some_and(|value| value != "0"))
    };
    let of_process =
        ["process_cpu_seconds_total", "process_resident_bytes", "shard_log_sync_seconds_total"];
    for name in of_process.into_iter().chain(["backup_timestamp_seconds", "backup_failures_total"])
    {
        assert!(is_positive(0, name).await, "{name}");
    }
    let lags = async |node| is_positive(node, "shard_replicas_lagging").await;
    wait_until_async("a follower lags", PATIENCE, async || lags(0).await || lags(1).await).await;
    let said = cluster.said(0);
    let parse = |line| serde_json::from_str::<serde_json::Value>(line).ok();
    let mut lines = said.lines().filter_map(parse);
    assert!(lines.any(|line| line["message"] == "serves" && line["level"] == "INFO"), "{said}");
    assert!(!said.contains('\x1b'));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rows_of_show_are_filtered_with_sql() {
    let _permit = quorate_tests::permit::light().await;
    let cluster = Cluster::start(Options::replicated(1, 1)).await;
    let client = quorate_tests::bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&client, "CREATE SCHEMA s; CREATE TABLE s.t (a int PRIMARY KEY, show bool)").await;
    text(&client, "ALTER TABLE s.t SPLIT AT VALUES (5), (9)").await;
    text(&client, "SET search_path = s").await;
    let joined = "SELECT count(*), min(n.state) FROM (SHOW RANGES FROM TABLE t) r
        JOIN (show nodes) AS n ON n.node = r.leader WHERE r.start LIKE '%(a)=%'";
    wait_until_async("both splits are listed", PATIENCE, async || {
        text(&client, joined).await == "2|up"
    })
    .await;
    let leader = "SELECT node FROM (SHOW LEADER FROM TABLE t FOR VALUES (7)) WHERE node > $1";
    assert_eq!(client.query(leader, &[&0_i64]).await.expect("it runs").len(), 1);
    for report in ["LOCKS", "JOBS", "MOVES", "SCHEDULES", "SYSTEM", "HOT RANGES"] {
        text(&client, &format!("SELECT * FROM (SHOW {report}) ORDER BY 1")).await;
    }
    assert_eq!(text(&client, "SELECT a, (show OR true), (show) FROM t").await, "");
    assert_eq!(refusal(&client, "SELECT * FROM (SHOW work_mem)").await, "0A000");
    assert_eq!(
        refusal(&client, r#"SELECT * FROM pg_catalog."SHOW NODES; DROP TABLE t""#).await,
        "42P01"
    );
    text(&client, "CREATE ROLE guest; SET ROLE guest").await;
    assert_eq!(refusal(&client, "SELECT * FROM (SHOW NODES)").await, "42501");
}
