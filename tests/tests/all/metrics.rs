//! The metrics that a node serves: released names, types and labels never change.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::process::wait_until_async;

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
    http_answer(addr, "/metrics", Shown::Plain).await.expect("an answer")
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
    let has_offsets = async || scrape().await.contains("quorate_shard_clock_offset_us{");
    wait_until_async("a clock offset is measured", Duration::from_secs(60), has_offsets).await;
    let released = RELEASED.lines().filter(|line| !line.contains("_certificate_"));
    assert_eq!(listed(&scrape().await), released.map(str::to_owned).collect());
}

/// Three nodes that serve their metrics, with every range on all of them.
pub async fn three_with_metrics() -> Cluster {
    let args = ["--http-addr", "127.0.0.1:0"].map(String::from).into();
    let cluster = Cluster::start(Options { args, ..Options::replicated(3, 3) }).await;
    cluster.wait_until_replicated(crate::groups::PATIENCE).await;
    cluster
}
