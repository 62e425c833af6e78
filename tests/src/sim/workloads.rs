//! Starts the clients of a scenario, and asks them for their verdict at the end.

use std::sync::Arc;

use rand::Rng as _;
use rand::rngs::StdRng;
use tokio::task::JoinHandle;

use super::bank::Bank;
use super::constraints::{self, Constraints};
use super::lists::Lists;
use super::machine::{Machine, Up};
use super::migrations::{self, Migrating};
use super::moves::Moves;
use super::run::Setup;
use super::scenario::{Scenario, Workload};
use super::trace::Trace;
use super::{bookings, comparisons, counters, families, jobs, references, runtime, tenants};

/// Clients that work on lists.
const LIST_CLIENTS: usize = 2;
/// Clients that work on parents and children.
const FAMILY_CLIENTS: usize = 4;

type Tasks = Vec<JoinHandle<()>>;

/// What the cluster is kept busy with.
pub(super) struct Load {
    pub bank: Arc<Bank>,
    pub lists: Arc<Lists>,
    constraints: Arc<Constraints>,
    moves: Arc<Moves>,
    scenario: Scenario,
    trace: Arc<Trace>,
}

impl Load {
    pub fn new(setup: &Setup, machines: &[Arc<Machine>], trace: &Arc<Trace>) -> Self {
        let Setup { scenario, streams, .. } = setup;
        let mut rng = streams.of("bank");
        let bank = Bank::new(machines, rng.random_range(6..30), rng.random(), trace);
        Self {
            lists: Lists::new(machines, &bank, scenario.level, streams.seed_of("lists"), trace),
            constraints: Constraints::new(&bank, trace, scenario.is_healthy),
            moves: Moves::new(&bank, scenario.level),
            bank,
            scenario: scenario.clone(),
            trace: trace.clone(),
        }
    }

    /// Creates the tables that are audited at the end.
    pub async fn open(&self, up: &Up) -> Result<(), String> {
        self.bank.open(up).await.map_err(|why| format!("the bank cannot open: {why}"))?;
        if self.scenario.has(Workload::Lists) {
            self.lists.open(up).await.map_err(|why| format!("no lists: {why}"))?;
        }
        if self.scenario.has(Workload::Constraints) {
            Constraints::open(up)
                .await
                .map_err(|why| format!("no tables of constraints: {why}"))?;
        }
        if self.scenario.has_moves() {
            Moves::open(up).await.map_err(|why| format!("no tables to move: {why}"))?;
        }
        Ok(())
    }

    /// Starts the clients of a workload, which end when the bank stops. Its tables are created
    /// through `first`.
    pub async fn start(
        &self,
        workload: Workload,
        first: &Machine,
        rng: &mut StdRng,
    ) -> Result<Tasks, String> {
        let Self { bank, lists, trace, .. } = self;
        let up = first.up().ok_or("the first node is gone")?;
        Ok(match workload {
            Workload::Transfers => {
                let clients = 1..=rng.random_range(2..=6);
                clients.map(|client| runtime::spawn(bank.clone().work(client))).collect()
            }
            Workload::Audits => spawn(2, || bank.clone().audit_on()),
            Workload::PastReads => spawn(2, || bank.clone().look_back_on(rng.random())),
            Workload::Lists => spawn(LIST_CLIENTS, || lists.clone().work()),
            Workload::Families => {
                families::open(&up).await.map_err(|why| format!("no parents: {why}"))?;
                spawn(FAMILY_CLIENTS, || families::work(bank.clone(), trace.clone(), rng.random()))
            }
            Workload::Constraints => self.start_constraints(rng),
            Workload::IndexLoads => {
                // Few builds come to their end under faults, so the first ones precede the faults.
                bank.clone().load_indexes(0..3, rng.random()).await;
                spawn(1, || bank.clone().load_indexes(3..u32::MAX, rng.random()))
            }
            Workload::Fills => spawn(1, || super::fills::work(bank.clone(), rng.random())),
            Workload::Reports => spawn(2, || super::reports::work(bank.clone(), rng.random())),
            Workload::Readers => spawn(2, || super::readers::work(bank.clone(), rng.random())),
            Workload::Jobs { may_lose_locks } => {
                jobs::open(&up).await.map_err(|why| format!("no turns: {why}"))?;
                let work =
                    |machine| jobs::work(bank.clone(), machine, may_lose_locks, rng.random());
                (0..self.scenario.machines as u64).map(work).map(runtime::spawn).collect()
            }
            Workload::Feeds => spawn(2, || super::feeds::work(bank.clone(), rng.random())),
            Workload::Subscribers => {
                spawn(2, || super::subscribers::work(bank.clone(), rng.random()))
            }
            Workload::Owners => spawn(2, || super::owners::work(bank.clone(), rng.random())),
            Workload::Leases => super::leases::start(&up, bank, rng)
                .await
                .map_err(|why| format!("no leases: {why}"))?,
            Workload::Hoards => spawn(1, || super::hoards::work(bank.clone(), rng.random())),
            Workload::Drops => spawn(1, || bank.clone().drop_on(rng.random())),
            Workload::Migrations => {
                migrations::open(&up)
                    .await
                    .map_err(|why| format!("no tables to migrate: {why}"))?;
                let start = |role| {
                    let client =
                        Migrating::new(bank, trace, rng.random(), self.scenario.is_healthy);
                    runtime::spawn(client.work(role))
                };
                migrations::ROLES.map(start).into()
            }
            Workload::Moves(clients) => {
                let work = |kinds: &&'static [_]| {
                    runtime::spawn(self.moves.clone().work(kinds, rng.random()))
                };
                clients.iter().map(work).collect()
            }
            Workload::Tenants => tenants::start(first, bank, rng).await?,
            Workload::References => references::start(first, bank, rng).await?,
            Workload::Bookings => bookings::start(first, bank, rng).await?,
            Workload::Managers => super::managers::start(first, bank, rng).await?,
            Workload::Counters => counters::start(&up, bank, rng)
                .await
                .map_err(|why| format!("no counters: {why}"))?,
            Workload::Comparisons => spawn(1, || comparisons::work(bank.clone(), trace.clone())),
        })
    }

    fn start_constraints(&self, rng: &mut StdRng) -> Tasks {
        let mut tasks = spawn(constraints::CLIENTS, || self.constraints.clone().work(rng.random()));
        if self.scenario.is_healthy {
            tasks.push(runtime::spawn(self.constraints.clone().split(rng.random())));
        }
        tasks
    }

    /// Audits everything through one node. Returns whether all reads completed.
    pub async fn audit(&self, up: &Up) -> bool {
        (!self.scenario.has(Workload::Constraints) || self.constraints.audit(up).await)
            && (!self.scenario.has_moves() || self.moves.audit(up).await)
            && self.bank.audit(up).await
            && (!self.scenario.has(Workload::Lists) || self.lists.read_all(up).await)
    }

    /// Whether a workload has had no acknowledged transaction, and so has shown nothing.
    pub fn has_idle_workload(&self) -> bool {
        self.scenario.has(Workload::Transfers) && self.bank.figures().acknowledged == 0
            || self.scenario.has(Workload::Lists) && self.lists.figures().ended[0] == 0
            || self.scenario.has(Workload::Constraints) && self.constraints.acknowledged() == 0
            || self.scenario.has_moves() && self.moves.acknowledged() == 0
    }
}

fn spawn<F>(count: usize, mut client: impl FnMut() -> F) -> Tasks
where
    F: Future<Output = ()> + Send + 'static,
{
    (0..count).map(|_| runtime::spawn(client())).collect()
}
