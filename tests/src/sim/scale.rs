//! Measures a large cluster: what it does while idle, and how it gets over the loss of a node. The
//! times are simulated, so they show the protocol's delays and no cost of computing.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use quorate_shard::node::Node;

use super::client::Client;
use super::machine::Machine;
use super::run::start;
use super::trace::Trace;
use super::{runtime, system, watch};

/// The ranges for each node that are spread before they are split further.
const SEEDS_PER_NODE: usize = 4;
/// Writes resume so soon after the loss of a node.
const OUTAGE_MAX: Duration = Duration::from_secs(3);
const IDLE: Duration = Duration::from_secs(20);
const PATIENCE: Duration = Duration::from_secs(1_200);

async fn query(machine: &Machine, sql: &str) -> Result<(), String> {
    let mut client =
        Client::connect(&machine.up().ok_or("a node is gone")?).map_err(|e| e.to_string())?;
    client.query(sql).await.map(drop).map_err(|why| format!("{sql:.40}: {why}"))
}

fn split_at(points: impl Iterator<Item = usize>) -> String {
    let points = Vec::from_iter(points.map(|point| format!("({point})")));
    format!("ALTER TABLE t SPLIT AT VALUES {}", points.join(", "))
}

/// Waits for a condition that is costly to check, and returns when it was first seen.
async fn until(what: &str, mut holds: impl FnMut() -> bool) -> Result<Duration, String> {
    let ends = system::now() + PATIENCE;
    while !holds() {
        if system::now() > ends {
            return Err(format!("waited too long: {what}"));
        }
        runtime::pause(Duration::from_millis(500)).await;
    }
    Ok(system::now())
}

/// The sum of a figure over the nodes that serve.
fn sum(machines: &[Arc<Machine>], figure: impl Fn(&Node) -> u64) -> u64 {
    machines.iter().filter_map(|machine| machine.up()).map(|up| figure(&up.node)).sum()
}

/// The frames sent, the ranges reported and the groups woken so far.
fn work(machines: &[Arc<Machine>]) -> [u64; 3] {
    let read =
        |counter: &std::sync::atomic::AtomicU64| counter.load(std::sync::atomic::Ordering::Relaxed);
    [
        sum(machines, |node| read(&node.raft().metrics().frames_sent)),
        sum(machines, |node| read(&node.ranges().metrics.ranges_reported)),
        sum(machines, |node| read(&node.raft().metrics().groups_woken)),
    ]
}

async fn fill(machines: &[Arc<Machine>], ranges: usize) -> Result<(), String> {
    for machine in machines {
        start(machine).await?;
    }
    let first = &machines[0];
    let seeds = SEEDS_PER_NODE * machines.len();
    query(first, "CREATE TABLE t (id int PRIMARY KEY, v int)").await?;
    query(first, &format!("INSERT INTO t SELECT g, 0 FROM generate_series(0, {ranges}) g")).await?;
    let start_of = |seed: usize| seed * ranges / seeds;
    query(first, &split_at((0..seeds).map(start_of))).await?;
    let has_share = |machine| {
        sum(std::slice::from_ref(machine), |node| node.ranges().replica_count() as u64) as usize
            >= 2 * SEEDS_PER_NODE
    };
    until("the ranges are spread", || machines.iter().all(has_share)).await?;
    query(first, "REBALANCE").await?;
    query(first, "PAUSE MOVES").await?;
    let split = async |seed: usize| {
        // Halves first: a range that has just been split off has no lease for a moment.
        let mut offsets = Vec::from_iter(1..start_of(seed + 1) - start_of(seed));
        offsets.sort_by_key(|offset| std::cmp::Reverse(offset.trailing_zeros()));
        let points = offsets.into_iter().map(|offset| start_of(seed) + offset);
        query(&machines[seed % machines.len()], &split_at(points)).await
    };
    try_join_all((0..seeds).map(split)).await.map(drop)
}

/// Builds the cluster and measures it.
pub(super) async fn run(
    machines: &[Arc<Machine>],
    ranges: usize,
    trace: &Trace,
) -> Result<(), String> {
    fill(machines, ranges).await?;
    let is_idle = || sum(machines, |node| node.raft().active().len() as u64) < ranges as u64 / 100;
    until("the cluster is idle", is_idle).await?;
    let before = work(machines);
    runtime::pause(IDLE).await;
    let [frames, reported, woken] = std::array::from_fn(|at| work(machines)[at] - before[at]);
    let led = watch::led(machines).len();
    let seconds = IDLE.as_secs();
    let frames = frames / seconds / machines.len() as u64;
    trace.figure(format_args!("{led} ranges, idle: {frames} frames a second from each node"));
    trace.figure(format_args!("in {seconds} s: {reported} ranges reported, {woken} groups woken"));
    if reported > ranges as u64 / 2 {
        return Err(format!("an idle cluster has reported {reported} ranges"));
    }

    let (lost, others) = machines.split_last().ok_or("there is no machine")?;
    let orphans = watch::led(std::slice::from_ref(lost));
    lost.lose();
    let lost_at = system::now();
    // About ten of these ranges have lost their leader.
    let keys = Vec::from_iter(
        (0..ranges).step_by(ranges / (10 * machines.len())).map(|key| key.to_string()),
    );
    let update = format!("UPDATE t SET v = v + 1 WHERE id IN ({})", keys.join(", "));
    while query(&others[0], &update).await.is_err() && system::now() < lost_at + PATIENCE {}
    let outage = system::now() - lost_at;
    trace.figure(format_args!("a write to {} ranges ends {outage:.1?} after the loss", keys.len()));
    let all_led = until("all ranges are led", || watch::all_led(others)).await? - lost_at;
    trace.figure(format_args!("its {} ranges are led again after {all_led:.1?}", orphans.len()));
    if outage > OUTAGE_MAX {
        return Err(format!("writes have resumed only after {outage:?}"));
    }

    let replicas = |all: &[_]| {
        watch::led(all)
            .iter()
            .flat_map(|range| &range.replicas)
            .filter(|replica| replica.node_id == lost.number as u64)
            .count()
    };
    let missing = replicas(others);
    let began = system::now();
    query(&others[0], &format!("DECOMMISSION NODE {}", lost.number)).await?;
    let repaired = until("the replicas are replaced", || replicas(others) == 0).await? - began;
    trace.figure(format_args!("its {missing} replicas are replaced in {repaired:.0?}"));
    Ok(())
}
