//! One seed: a cluster comes up, the workloads run under faults, the faults end, and the invariants
//! are checked.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_gateway::large::Limits;
use quorate_proto::pb;
use quorate_shard::node::Start;
use quorate_txn::injected_bugs::Bug;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::{Bank, Figures};
use super::client::Client;
use super::clock::{FAST_PPM_MAX, OFFSET_MAX, SimClock};
use super::constraints::{self, Constraints};
use super::disk::Habits;
use super::faults::Faults;
use super::lists::{self, Lists};
use super::machine::Machine;
use super::migrations::{self, Migrating};
use super::net::Net;
use super::trace::Trace;
use super::watch::COPIES;
use super::{disaster, families, references, runtime, system, tenants, watch};

/// Clients that work on lists.
const LIST_CLIENTS: usize = 2;
/// Clients that work on parents and children.
const FAMILY_CLIENTS: usize = 4;
/// How long the cluster may take to come up, and to be well again after the faults.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);
/// Within this time something is acknowledged, whatever the faults.
const LONG_ENOUGH: Duration = Duration::from_secs(15);

/// What a run is made with.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    /// The seed of all random choices.
    pub seed: u64,
    /// How long things go wrong, in simulated time.
    pub faults: Duration,
}

impl Setup {
    /// Whether ranges split all the time: in one of eight seeds, and where they are merged, too.
    fn storms(&self) -> bool {
        self.seed % 8 == 5 || self.merges()
    }

    /// Whether ranges are merged all the time: in one of four seeds.
    fn merges(&self) -> bool {
        self.seed % 4 == 2
    }

    /// Whether there are rows with foreign keys: in one of five seeds.
    fn has_families(&self) -> bool {
        self.seed % 5 == 4
    }

    /// Whether there are shard groups and reference tables: in one of ten seeds.
    fn has_tenants(&self) -> bool {
        matches!(self.seed % 20, 12 | 17)
    }

    /// Whether there is an exclusion constraint: in one of twenty seeds.
    fn has_bookings(&self) -> bool {
        self.seed % 20 == 19
    }

    /// Whether the workload of constraints runs: in one of five seeds.
    fn has_constraints(&self) -> bool {
        self.seed.is_multiple_of(5)
    }

    /// In one of three seeds, nearly every transaction spills and commits in parts, and every index
    /// is loaded in bulk.
    fn limits(&self) -> Limits {
        let tiny = Limits {
            buffer_bytes: 200,
            whole_keys: 1,
            part_keys: 3,
            part_bytes: 1 << 10,
            split_bytes: 1 << 10,
        };
        if self.seed % 3 == 2 { tiny } else { Limits::default() }
    }

    /// Some seeds with the small limits also load indexes beside a writer, or drop tables.
    async fn start_bulk_work(
        &self,
        bank: &Arc<Bank>,
        rng: &mut StdRng,
    ) -> Option<tokio::task::JoinHandle<()>> {
        if self.seed % 30 == 23 {
            // Few builds come to their end under faults, so the first ones precede the faults.
            bank.clone().load_indexes(0..3, rng.random()).await;
            return Some(runtime::spawn(bank.clone().load_indexes(3..u32::MAX, rng.random())));
        }
        (self.seed % 6 == 5).then(|| runtime::spawn(bank.clone().drop_on(rng.random())))
    }

    /// Whether migrations run: in one of five seeds, and in the healthy ones.
    fn has_migrations(&self) -> bool {
        self.seed % 5 == 1 || self.is_healthy()
    }

    /// Whether only ranges and their leaders change: in one of forty seeds, all with constraints.
    fn is_healthy(&self) -> bool {
        self.seed % 40 == 30
    }

    /// Whether machines are lost for good, in place of all other workloads: in one of twenty seeds,
    /// above those in which the other plants are searched for.
    fn loses_majority(&self) -> bool {
        self.seed > 120 && self.seed % 20 == 1
    }

    /// Whether disks run full: in one of sixteen seeds.
    fn fills_disks(&self) -> bool {
        self.seed % 16 == 15
    }

    /// Machines of the cluster: in one of three seeds not every range is on each.
    fn machines(&self) -> usize {
        if self.loses_majority() {
            return COPIES + (self.seed / 20 % 3) as usize + disaster::LOST;
        }
        if self.seed % 3 == 1 || self.leaver().is_some() { COPIES + 1 } else { COPIES }
    }

    /// In one of six seeds the last machine joins while clients work, and this one leaves.
    fn leaver(&self) -> Option<usize> {
        (self.seed % 6 == 3).then_some((self.seed / 6) as usize % COPIES)
    }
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

/// What the cluster is kept busy with.
struct Load {
    bank: Arc<Bank>,
    lists: Arc<Lists>,
    constraints: Option<Arc<Constraints>>,
}

/// Runs a seed. Violations are in the trace; the first ends the run.
pub async fn run(setup: Setup, dir: &Path, trace: &Arc<Trace>) -> Report {
    let mut rng = StdRng::seed_from_u64(setup.seed);
    let net = Net::new(rng.random(), trace.clone());
    runtime::spawn(net.clone().carry());
    let machines = machines(&setup, &mut rng, dir, &net, trace);
    let (watched, watching) = (machines.clone(), trace.clone());
    let mut untiled = watch::Untiled::default();
    let look = move || watch::look(&watched, &watching, &mut untiled);
    system::before_time_passes(Some(Box::new(look)));
    let accounts = rng.random_range(6..30);
    let bank = Bank::new(&machines, accounts, rng.random(), trace);
    let lists = Lists::new(&machines, &bank, rng.random(), trace);
    let constraints =
        setup.has_constraints().then(|| Constraints::new(&bank, trace, setup.is_healthy()));
    let load = Load { bank: bank.clone(), lists: lists.clone(), constraints };
    let life = async {
        if setup.loses_majority() {
            let (founders, spares) = machines.split_at(machines.len() - disaster::LOST);
            come_up(founders, &load, trace).await?;
            let faults = Faults {
                machines: founders.to_vec(),
                net,
                bank: bank.clone(),
                trace: trace.clone(),
                rng,
                wild: false,
            };
            return Box::pin(disaster::run(faults, spares, setup.faults / 3)).await;
        }
        let founders = machines.len() - usize::from(setup.leaver().is_some());
        come_up(&machines[..founders], &load, trace).await?;
        work(&setup, &mut rng, &machines, &net, &load, trace).await?;
        let mut members = machines.clone();
        if let Some(leaver) = setup.leaver().map(|at| members.remove(at)) {
            until("the node has left", || leaver.has_left().then_some(())).await?;
        }
        if setup.is_healthy() {
            drop_is_seen(&members).await?;
        }
        settle(&members, &load, trace).await?;
        shows_something(&setup, &load)
    };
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
        figures: bank.figures(),
        lists: lists.figures(),
    }
}

/// A run in which nothing was acknowledged has shown nothing.
fn shows_something(setup: &Setup, load: &Load) -> Result<(), String> {
    let idle = load.bank.figures().acknowledged == 0
        || load.lists.figures().ended[0] == 0
        || load.constraints.as_ref().is_some_and(|workload| workload.acknowledged() == 0);
    match idle && setup.faults >= LONG_ENOUGH {
        true => Err(String::from("a workload had no acknowledged transaction")),
        false => Ok(()),
    }
}

fn machines(
    setup: &Setup,
    rng: &mut StdRng,
    dir: &Path,
    net: &Arc<Net>,
    trace: &Arc<Trace>,
) -> Vec<Arc<Machine>> {
    let gc_window = Duration::from_millis([600_000, 2_000, 500][rng.random_range(0..3)]);
    let follower_read_age = Duration::from_millis([0, 0, 100, 3_000][rng.random_range(0..4)]);
    let most = i64::try_from(OFFSET_MAX.as_micros()).unwrap_or(0);
    let mut make = |number| {
        let clock =
            SimClock::new(rng.random_range(-most..=most), rng.random_range(0..=FAST_PPM_MAX));
        let habits = Habits {
            flush_per_mille: [0, 2, 20, 200][rng.random_range(0..4)],
            compact_per_mille: [0, 2, 20][rng.random_range(0..3)],
            sync_per_mille: [0, 100, 900][rng.random_range(0..3)],
            gc_window,
            follower_read_age,
            fills_up: setup.fills_disks(),
            limits: setup.limits(),
            forgets_sync_per_mille: if Bug::SyncForgotten.is_injected() { 500 } else { 0 },
        };
        Machine::new(number, rng.random(), habits, clock, dir, net, trace)
    };
    (1..=setup.machines()).map(&mut make).collect()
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
    let led = watch::led(machines);
    let whole = |range: &pb::RangeDescriptor| {
        let voters = range.replicas.iter().filter(|r| r.role() == pb::ReplicaRole::Voter);
        voters.count() == COPIES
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

async fn come_up(machines: &[Arc<Machine>], load: &Load, trace: &Arc<Trace>) -> Result<(), String> {
    for machine in machines {
        start(machine).await?;
    }
    until("every range is on three machines", || everywhere(machines)).await?;
    let up = machines[0].up().ok_or("the first node is gone")?;
    load.bank.open(&up).await.map_err(|why| format!("the bank cannot open: {why}"))?;
    load.lists.open(&up).await.map_err(|why| format!("no lists: {why}"))?;
    if load.constraints.is_some() {
        Constraints::open(&up).await.map_err(|why| format!("no tables of constraints: {why}"))?;
    }
    until("every range is on three machines", || everywhere(machines)).await?;
    trace.event("the bank is open");
    Ok(())
}

async fn start_migrations(
    setup: &Setup,
    rng: &mut StdRng,
    machine: &Machine,
    (bank, trace): (&Arc<Bank>, &Arc<Trace>),
) -> Result<Vec<tokio::task::JoinHandle<()>>, String> {
    let up = machine.up().ok_or("the first node is gone")?;
    migrations::open(&up).await.map_err(|why| format!("no tables to migrate: {why}"))?;
    let start = |role| {
        runtime::spawn(Migrating::new(bank, trace, rng.random(), setup.is_healthy()).work(role))
    };
    Ok(migrations::ROLES.map(start).into())
}

/// Starts the splits, merges and full disks that a run has.
fn start_side_faults(setup: &Setup, rng: &mut StdRng, faults: &Faults) {
    let mut next_rng = || StdRng::seed_from_u64(rng.random());
    if setup.storms() {
        runtime::spawn(faults.split_until(next_rng(), system::now() + setup.faults));
    }
    if setup.merges() {
        runtime::spawn(faults.merge_until(next_rng(), system::now() + setup.faults));
    }
    if setup.fills_disks() {
        runtime::spawn(faults.fill_disks_until(next_rng(), system::now() + setup.faults));
    }
}

async fn work(
    setup: &Setup,
    rng: &mut StdRng,
    machines: &[Arc<Machine>],
    net: &Arc<Net>,
    load: &Load,
    trace: &Arc<Trace>,
) -> Result<(), String> {
    let Load { bank, lists, constraints } = load;
    if setup.has_families() {
        let up = machines[0].up().ok_or("the first node is gone")?;
        families::open(&up).await.map_err(|why| format!("no parents and children: {why}"))?;
    }
    let clients = rng.random_range(2..=6);
    let mut tasks: Vec<_> =
        (1..=clients).map(|client| runtime::spawn(bank.clone().work(client))).collect();
    tasks.extend((0..2).map(|_| runtime::spawn(bank.clone().audit_on())));
    tasks.extend((0..2).map(|_| runtime::spawn(bank.clone().look_back_on(rng.random()))));
    tasks.extend((0..LIST_CLIENTS).map(|_| runtime::spawn(lists.clone().work())));
    let relative = |_| runtime::spawn(families::work(bank.clone(), trace.clone(), rng.random()));
    tasks.extend((0..FAMILY_CLIENTS).filter(|_| setup.has_families()).map(relative));
    if let Some(workload) = constraints {
        let client = |_| runtime::spawn(workload.clone().work(rng.random()));
        tasks.extend((0..constraints::CLIENTS).map(client));
        let splits = setup.is_healthy().then(|| workload.clone().split(rng.random()));
        tasks.extend(splits.map(runtime::spawn));
    }
    tasks.extend(setup.start_bulk_work(bank, rng).await);
    if setup.has_migrations() {
        tasks.extend(start_migrations(setup, rng, &machines[0], (bank, trace)).await?);
    }
    if setup.has_tenants() {
        tasks.extend(tenants::start(&machines[0], bank, rng).await?);
        tasks.extend(references::start(&machines[0], bank, rng).await?);
    }
    if setup.has_bookings() {
        tasks.extend(super::bookings::start(&machines[0], bank, rng).await?);
    }
    let compare = || runtime::spawn(super::comparisons::work(bank.clone(), trace.clone()));
    tasks.extend((setup.seed % 4 == 1).then(compare));
    if let Some(leaver) = setup.leaver() {
        start(&machines[COPIES]).await?;
        let after = setup.faults.mul_f64(rng.random_range(0.0..0.5));
        runtime::spawn(decommission(machines[leaver].clone(), bank.clone(), after));
    }
    let mut faults = Faults {
        machines: machines.to_vec(),
        net: net.clone(),
        bank: bank.clone(),
        trace: trace.clone(),
        rng: StdRng::seed_from_u64(rng.random()),
        wild: rng.random_range(0..4) == 0,
    };
    start_side_faults(setup, rng, &faults);
    match setup.is_healthy() {
        true => faults.move_leads(system::now() + setup.faults).await,
        false => faults.rage(system::now() + setup.faults).await,
    }
    faults.cease();
    // The load goes on for a while on a cluster that heals.
    runtime::pause(Duration::from_secs(3)).await;
    bank.stop();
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
    for (change, exists) in [("CREATE TABLE passing (n int)", true), ("DROP TABLE passing", false)]
    {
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
    if let Some(constraints) = &load.constraints
        && !constraints.audit(&up).await
    {
        return false;
    }
    load.bank.audit(&up).await && load.lists.read_all(&up).await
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
