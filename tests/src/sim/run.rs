//! One seed: a cluster comes up, the workloads run under faults, the faults end, and the invariants
//! are checked.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_gateway::large::Limits;
use quorate_proto::pb;
use quorate_shard::node::Start;
use quorate_txn::injected_bugs::Bug;
use rand::Rng as _;
use rand::rngs::StdRng;

use super::bank::{Bank, Figures};
use super::client::Client;
use super::clock::{FAST_PPM_MAX, OFFSET_MAX, SimClock};
use super::disk::Habits;
use super::faults::Faults;
use super::machine::Machine;
use super::net::Net;
use super::scenario::{Scenario, Stress, Workload};
use super::streams::Streams;
use super::trace::Trace;
use super::watch::COPIES;
use super::workloads::Load;
use super::{disaster, formats, lists, outages, regions, runtime, scale, system, watch};

/// How long the cluster may take to come up, and to be well again after the faults.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);
/// Within this time something is acknowledged, whatever the faults.
const LONG_ENOUGH: Duration = Duration::from_secs(15);

/// The limits under which nearly every transaction is large.
const TINY_LIMITS: Limits = Limits {
    buffer_bytes: 200,
    whole_keys: 1,
    part_keys: 3,
    part_bytes: 1 << 10,
    file_bytes: 200,
    split_bytes: 1 << 10,
    prepared_lock_bytes: 512 << 20,
};

/// What a run is made with.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The cluster, the workloads and the faults.
    pub scenario: Scenario,
    /// The source of all random choices.
    pub streams: Streams,
    /// How long things go wrong, in simulated time.
    pub faults: Duration,
}

/// What a run gave.
#[derive(Debug, Clone)]
pub struct Report {
    /// Of the whole trace.
    pub hash: u64,
    /// Events of the trace.
    pub events: u64,
    /// Simulated time.
    pub lasted: Duration,
    /// What the bank did.
    pub figures: Figures,
    /// What was done on lists.
    pub lists: lists::Figures,
}

/// Runs a seed. Violations are in the trace; the first ends the run.
pub async fn run(setup: Setup, dir: &Path, trace: &Arc<Trace>) -> Report {
    let net = Net::new(setup.streams.seed_of("net"), trace.clone());
    net.use_connections(setup.scenario.outages.is_some());
    runtime::spawn(net.clone().carry());
    let machines = machines(&setup, dir, &net, trace);
    let (watched, watching) = (machines.clone(), trace.clone());
    let mut findings = watch::Findings::default();
    let copies = setup.scenario.copies();
    let look = move || {
        watch::look(&watched, copies, &watching, &mut findings);
        formats::check_holds(&watched).unwrap_or_else(|why| watching.violation(why));
    };
    // That look at all ranges after each step would take days in a large cluster.
    system::before_time_passes(setup.scenario.ranges.is_none().then(|| Box::new(look) as _));
    let load = Load::new(&setup, &machines, trace);
    let faults = Faults {
        machines: machines.clone(),
        net,
        bank: load.bank.clone(),
        trace: trace.clone(),
        rng: setup.streams.of("faults"),
    };
    let life = live(&setup, faults, &load);
    let violated = async {
        while trace.violated().is_none() {
            runtime::pause(Duration::from_millis(50)).await;
        }
    };
    if let Some(Err(why)) = runtime::unless(violated, life).await {
        watch::describe(&machines, trace);
        trace.violation(why);
    }
    system::before_time_passes(None);
    Report {
        hash: trace.hash(),
        events: trace.events(),
        lasted: system::now(),
        figures: load.bank.figures(),
        lists: load.lists.figures(),
    }
}

/// From the start of the first node to the last check.
async fn live(setup: &Setup, mut faults: Faults, load: &Load) -> Result<(), String> {
    let scenario = &setup.scenario;
    let trace = faults.trace.clone();
    if let Some(ranges) = scenario.ranges {
        return Box::pin(scale::run(&faults.machines, ranges, &trace)).await;
    }
    if scenario.loses_majority {
        let spares = faults.machines.split_off(scenario.machines - disaster::LOST);
        come_up(&faults.machines, COPIES, load, &trace).await?;
        return Box::pin(disaster::run(faults, &spares, setup.faults / 3)).await;
    }
    let mut members = faults.machines.clone();
    faults.net.set_round_trip(Duration::from_millis(scenario.round_trip_ms.unwrap_or(0)));
    let has_spare = scenario.leaver.is_some() || scenario.outages.is_some();
    let founders = members.len() - usize::from(has_spare);
    come_up(&members[..founders], scenario.copies(), load, &trace).await?;
    work(setup, faults, load).await?;
    if scenario.outages.is_some() {
        members.retain(|machine| !machine.has_left());
    }
    if let Some(leaver) = scenario.leaver.map(|at| members.remove(at)) {
        until("the node has left", || leaver.has_left().then_some(())).await?;
    }
    if scenario.has_successor {
        let is_ready = || members.last()?.up().filter(|up| up.node.why_not_ready().is_none());
        until("the lost node is replaced", is_ready).await?;
    }
    if scenario.is_healthy {
        drop_is_seen(&members).await?;
    }
    if scenario.raises_format {
        formats::have_risen(&members).await?;
    }
    settle(&members, load, &trace).await?;
    match load.has_idle_workload() && setup.faults >= LONG_ENOUGH {
        true => Err(String::from("a workload had no acknowledged transaction")),
        false => Ok(()),
    }
}

/// The value that the scenario fixes, or else one of these.
fn fixed_or_drawn<T: Copy>(fixed: Option<T>, choices: &[T], rng: &mut StdRng) -> T {
    fixed.unwrap_or(choices[rng.random_range(0..choices.len())])
}

fn machines(setup: &Setup, dir: &Path, net: &Arc<Net>, trace: &Arc<Trace>) -> Vec<Arc<Machine>> {
    let scenario = &setup.scenario;
    let fixed = scenario.storage;
    let rng = &mut setup.streams.of("machines");
    let gc_window_ms = fixed_or_drawn(fixed.gc_window_ms, &[600_000, 2_000, 500], rng);
    let read_age_ms = fixed_or_drawn(fixed.follower_read_age_ms, &[0, 0, 100, 3_000], rng);
    let most = i64::try_from(OFFSET_MAX.as_micros()).unwrap_or(0);
    let make = |number| {
        let clock =
            SimClock::new(rng.random_range(-most..=most), rng.random_range(0..=FAST_PPM_MAX));
        let habits = Habits {
            flush_per_mille: fixed_or_drawn(fixed.flush_per_mille, &[0, 2, 20, 200], rng),
            compact_per_mille: fixed_or_drawn(fixed.compact_per_mille, &[0, 2, 20], rng),
            sync_per_mille: fixed_or_drawn(fixed.sync_per_mille, &[0, 100, 900], rng),
            gc_window: Duration::from_millis(gc_window_ms),
            follower_read_age: Duration::from_millis(read_age_ms),
            fills_up: scenario.stresses.contains(&Stress::FullDisks),
            is_small: scenario.has(Workload::Hoards),
            copies: scenario.copies(),
            has_locality: scenario.round_trip_ms.is_some(),
            limits: if scenario.has_tiny_limits { TINY_LIMITS } else { Limits::default() },
            format_max: formats::held(scenario),
            keeps_format: scenario.is_before_epochs,
            forgets_sync_per_mille: if Bug::SyncForgotten.is_injected() { 500 } else { 0 },
        };
        Machine::new(number, rng.random(), habits, clock, dir, net, trace)
    };
    (1..=scenario.machines).map(make).collect()
}

/// Waits until the condition gives something.
pub(super) async fn until<T>(
    what: &str,
    mut ready: impl FnMut() -> Option<T>,
) -> Result<T, String> {
    let ends = system::now() + PROGRESS_TIMEOUT;
    while system::now() < ends {
        if let Some(value) = ready() {
            return Ok(value);
        }
        runtime::pause(Duration::from_millis(50)).await;
    }
    Err(format!("waited too long: {what}"))
}

pub(super) fn everywhere(machines: &[Arc<Machine>]) -> Option<()> {
    have_voters(machines, COPIES)
}

pub(super) fn have_voters(machines: &[Arc<Machine>], copies: usize) -> Option<()> {
    let led = watch::led(machines);
    let whole = |range: &pb::RangeDescriptor| {
        let voters = range.replicas.iter().filter(|r| r.role() == pb::ReplicaRole::Voter);
        voters.count() == copies
    };
    (watch::all_led(machines) && led.iter().all(whole)).then_some(())
}

pub(super) async fn start(machine: &Arc<Machine>) -> Result<(), String> {
    let start = match machine.number {
        1 => Start::Bootstrap,
        _ => Start::Join(vec![String::from("m1")]),
    };
    runtime::spawn(machine.clone().keep_running(start));
    until("a node serves", || machine.up()).await.map(drop)
}

/// An operator decommissions a node, trying one machine after the other until it has left.
async fn decommission(leaver: Arc<Machine>, bank: Arc<Bank>, after: Duration) {
    runtime::pause(after).await;
    let command = format!("DECOMMISSION NODE {}", leaver.number);
    for attempt in (0..).take_while(|_| !leaver.has_left()) {
        if let Some(Ok(mut client)) = bank.up_from(attempt).as_ref().map(Client::connect)
            && client.query(&command).await.is_ok()
        {
            return;
        }
        runtime::pause(Duration::from_millis(500)).await;
    }
}

async fn come_up(
    machines: &[Arc<Machine>],
    copies: usize,
    load: &Load,
    trace: &Arc<Trace>,
) -> Result<(), String> {
    for machine in machines {
        start(machine).await?;
    }
    until("every range has its replicas", || have_voters(machines, copies)).await?;
    let up = machines[0].up().ok_or("the first node is gone")?;
    load.open(&up).await?;
    until("every range has its replicas", || have_voters(machines, copies)).await?;
    trace.event("the bank is open");
    Ok(())
}

/// Runs the workloads under the faults.
async fn work(setup: &Setup, mut faults: Faults, load: &Load) -> Result<(), String> {
    let Setup { scenario, streams, .. } = setup;
    let mut tasks = Vec::new();
    for workload in &scenario.workloads {
        let rng = &mut streams.of(&format!("{workload:?}"));
        tasks.extend(load.start(*workload, &faults.machines[0], rng).await?);
    }
    if let Some(lost) = scenario.leaver.filter(|_| scenario.has_successor) {
        faults.machines[lost].lose();
        faults.machines[COPIES].succeed(&faults.machines[lost]);
        start(&faults.machines[COPIES]).await?;
    } else if let Some(leaver) = scenario.leaver {
        start(&faults.machines[COPIES]).await?;
        let after = setup.faults.mul_f64(streams.of("leaver").random_range(0.0..0.5));
        runtime::spawn(decommission(faults.machines[leaver].clone(), load.bank.clone(), after));
    }
    if scenario.raises_format {
        runtime::spawn(formats::release_holds(faults.machines.clone(), setup.faults / 2));
    }
    let ends = system::now() + setup.faults;
    for stress in &scenario.stresses {
        let rng = streams.of(&format!("{stress:?}"));
        match stress {
            Stress::Splits => runtime::spawn(faults.split_until(rng, ends)),
            Stress::Merges => runtime::spawn(faults.merge_until(rng, ends)),
            Stress::FullDisks => runtime::spawn(faults.fill_disks_until(rng, ends)),
        };
    }
    match (scenario.round_trip_ms.map(Duration::from_millis), &scenario.outages) {
        (Some(round_trip), _) => Box::pin(regions::run(&mut faults, round_trip)).await?,
        (None, Some(of)) => Box::pin(outages::run(&mut faults, of, setup.faults)).await?,
        (None, None) => faults.inject(&scenario.faults, ends).await,
    }
    faults.cease();
    // The load goes on for a while on a cluster that heals.
    runtime::pause(Duration::from_secs(3)).await;
    load.bank.stop();
    for task in tasks {
        // A panic has ended the process already.
        let _ = task.await;
    }
    Ok(())
}

/// Rule D6: every node learns that a table was created, and then that it was dropped.
async fn drop_is_seen(machines: &[Arc<Machine>]) -> Result<(), String> {
    let connect = |machine: &Arc<Machine>| {
        Client::connect(&machine.up().ok_or("a node is gone")?).map_err(|why| why.to_string())
    };
    let changes = [("CREATE TABLE passing (n int)", true), ("DROP TABLE passing", false)];
    // A node reads a change by itself only if it happens to do so before the barrier tells it.
    for (change, exists) in changes.repeat(20) {
        connect(&machines[0])?.query(change).await.map_err(|why| format!("{change}: {why}"))?;
        for machine in machines {
            if connect(machine)?.query("SELECT n FROM passing").await.is_ok() != exists {
                return Err(format!("m{} has not seen {change}", machine.number));
            }
        }
    }
    Ok(())
}

async fn answers(machine: &Arc<Machine>, load: &Load) -> bool {
    let Some(up) = machine.up() else { return false };
    load.audit(&up).await
}

/// After the faults: everything comes back, and what must hold holds.
async fn settle(machines: &[Arc<Machine>], load: &Load, trace: &Arc<Trace>) -> Result<(), String> {
    until("all nodes serve again", || machines.iter().all(|m| m.up().is_some()).then_some(()))
        .await?;
    until("every range is led again", || watch::all_led(machines).then_some(())).await?;
    for machine in machines {
        let ends = system::now() + PROGRESS_TIMEOUT;
        // A crash that was set before may strike only now: then another incarnation responds.
        while !answers(machine, load).await {
            if system::now() > ends {
                return Err(format!("m{} does not answer an audit", machine.number));
            }
            runtime::pause(Duration::from_millis(200)).await;
        }
    }
    until("replicas are at rest", || watch::at_rest(machines).then_some(())).await?;
    watch::agree(machines)?;
    load.lists.check()?;
    trace.event("the end");
    Ok(())
}
