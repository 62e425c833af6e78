//! Three regions, of which one is preferred for the leaders and then lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_proto::{Locality, RangeId};
use rand::Rng as _;

use super::client::Client;
use super::clock::OFFSET_MAX;
use super::faults::Faults;
use super::machine::Machine;
use super::run::until;
use super::{runtime, system};

/// What a commit may take beyond its round trip: local messages, timers and the log.
const ALLOWANCE: Duration = Duration::from_millis(25);
/// Writes resume so soon after the loss of a region.
const OUTAGE_MAX: Duration = Duration::from_secs(10);
const TABLE: [&str; 3] = [
    "CREATE TABLE near (id bigint PRIMARY KEY, n bigint)",
    "INSERT INTO near VALUES (1, 0), (2, 0), (3, 0)",
    "ALTER TABLE near SPLIT AT VALUES (1), (2), (4)",
];
const IN_ONE_RANGE: &str = "UPDATE near SET n = n + 1 WHERE id = 1";
const IN_TWO_RANGES: &str = "UPDATE near SET n = n + 1 WHERE id IN (1, 2)";

/// The region of a machine. Region 0 is the preferred one.
pub(super) fn of(machine: usize) -> usize {
    machine % 3
}

pub(super) fn locality(machine: usize) -> Locality {
    format!("region=r{}", of(machine)).parse().unwrap_or_default()
}

fn connect(machine: &Machine) -> Result<Client, String> {
    Client::connect(&machine.up().ok_or("a node is gone")?).map_err(|why| why.to_string())
}

/// The machine and the term of each range that is led.
fn leaders(machines: &[Arc<Machine>]) -> BTreeMap<RangeId, (usize, u64)> {
    let mut leaders = BTreeMap::new();
    for up in machines.iter().filter_map(|machine| machine.up()) {
        for replica in up.node.ranges().replicas().iter().filter(|replica| replica.serves()) {
            let term = up.node.raft().lease(replica.range).map_or(0, |lease| lease.term);
            leaders.insert(replica.range, (up.life.machine, term));
        }
    }
    leaders
}

/// Whether each range has a replica in every region, and is led in the preferred one.
fn is_placed(machines: &[Arc<Machine>]) -> Option<()> {
    let is_spread = super::watch::led(machines).iter().all(|range| {
        let mut regions = Vec::from_iter(range.replicas.iter().map(|r| of(r.node_id as usize)));
        regions.sort_unstable();
        regions == [0, 1, 2]
    });
    let is_preferred = leaders(machines).values().all(|(machine, _)| of(*machine) == 0);
    (is_spread && is_preferred && super::watch::all_led(machines)).then_some(())
}

/// The median time of a statement.
async fn median(client: &mut Client, sql: &str) -> Result<Duration, String> {
    let mut times = Vec::new();
    for _ in 0..21 {
        runtime::pause(Duration::from_millis(400)).await;
        let began = system::now();
        client.query(sql).await.map_err(|why| format!("{sql}: {why}"))?;
        times.push(system::now() - began);
    }
    times.sort_unstable();
    Ok(times[times.len() / 2])
}

/// Runs the scenario beside the workloads.
pub(super) async fn run(faults: &mut Faults, round_trip: Duration) -> Result<(), String> {
    let machines = faults.machines.clone();
    let trace = faults.trace.clone();
    let (near, far): (Vec<_>, Vec<_>) = machines.iter().partition(|m| of(m.number) == 0);
    let mut client = connect(near[0])?;
    for sql in TABLE.into_iter().chain(["ALTER SYSTEM SET quorate.leaders = 'region=r0'"]) {
        client.query(sql).await.map_err(|why| format!("{sql}: {why}"))?;
    }
    // A gateway whose clock lags by more than a round trip would wait for it longer (rule T4).
    machines.iter().for_each(|machine| machine.clock.jump(0));
    until("the leaders are in the preferred region", || is_placed(&machines)).await?;
    for sql in [IN_ONE_RANGE, IN_TWO_RANGES] {
        let took = median(&mut client, sql).await?;
        trace.figure(format_args!("{took:.0?} for {sql}"));
        if took > round_trip + ALLOWANCE {
            return Err(format!("{sql} takes {took:?} at a round trip of {round_trip:?}"));
        }
    }
    let offset_max = i64::try_from(OFFSET_MAX.as_micros()).unwrap_or(0);
    for machine in &machines {
        machine.clock.jump(faults.rng.random_range(-offset_max..=offset_max));
    }
    // A lease that lapses, or an election, would let a range go without a leader in the region.
    until("the replicas are at rest", || is_placed(&machines)).await?;
    let before = leaders(&machines);
    runtime::pause(Duration::from_secs(10)).await;
    for (range, (machine, term)) in leaders(&machines) {
        if of(machine) != 0
            || before.get(&range).is_some_and(|old| old.0 == machine && old.1 != term)
        {
            return Err(format!("{range} had an election without a fault"));
        }
    }

    trace.event("the preferred region is lost");
    for (one, other) in near.iter().flat_map(|one| far.iter().map(move |other| (one, other))) {
        faults.net.cut(one.number, other.number);
        faults.net.cut(other.number, one.number);
    }
    let lost_at = system::now();
    let mut client = connect(far[faults.rng.random_range(0..far.len())])?;
    while client.query(IN_TWO_RANGES).await.is_err() && system::now() < lost_at + OUTAGE_MAX {}
    let outage = system::now() - lost_at;
    trace.figure(format_args!("{outage:.1?} without writes"));
    if outage > OUTAGE_MAX {
        return Err(format!("writes have not resumed {outage:?} after the loss of a region"));
    }
    runtime::pause(Duration::from_secs(10)).await;
    faults.net.mend_all();
    until("the leaders are back in the preferred region", || is_placed(&machines)).await
}
