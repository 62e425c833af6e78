//! The clients of a verification: their shared state, and the loop that each runs until it is
//! stopped.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::task::JoinHandle;

use super::bank::{Audit, Bank, NUMBERS_PER_CLIENT, Transfer};
use super::constraints::{self, Constraints};
use super::lists::{ListTransaction, Lists};
use super::manager::Manager;
use super::migrations::{EVERYTHING, Migrations, Setting};
use super::mixed::Mixed;
use super::schema::{CODE_NO_TABLE, Look};
use super::session::{Attempt, ClientOutcome, Session};
use super::tally::{Tally, by_name};
use super::{VerifyArgs, Workload, nanos};
use crate::args::Isolation;
use crate::history::{Transaction, named};
use crate::runner::terminal_seed;
use crate::runtime::{locked, now, pause, pause_until};
use crate::server::Server;

/// Lists in use at a time.
pub const SLOTS: usize = 16;
/// How often progress is printed.
const TICK: Duration = Duration::from_secs(5);
/// How often the stop condition is checked.
const LOOK: Duration = Duration::from_millis(50);
/// Pause between two audits.
const AUDIT_PAUSE: Duration = Duration::from_millis(300);
/// Longest pause after a transaction that was refused.
const REFUSED_PAUSE_US_MAX: u64 = 4_000;
/// How long each server may take to become available for the final read.
pub const FINAL_READ_TIMEOUT: Duration = Duration::from_secs(60);
/// One in this many transactions is a transfer.
const TRANSFER_OF: u32 = 4;

/// What the clients share.
pub struct Shared {
    servers: Arc<Vec<Server>>,
    level: Isolation,
    workload: Workload,
    seed: u64,
    /// What the tables were marked with.
    mark: String,
    began: Instant,
    ends: Instant,
    transactions_max: u64,
    stop: AtomicBool,
    /// The tables are not those that were made for this run.
    taken: AtomicBool,
    processes: Arc<AtomicU64>,
    lists: Lists,
    /// The bank.
    pub bank: Bank,
    /// The workload of constraints, if it runs.
    pub constraints: Option<Constraints>,
    /// The workload of migrations, if it runs.
    pub migrations: Option<Migrations>,
    /// The mixed workload, if it runs.
    pub mixed: Option<Mixed>,
    tally: Mutex<Tally>,
    history: Mutex<Vec<Transaction>>,
}

impl Shared {
    /// The initial state, for tables with this mark.
    pub fn new(
        servers: Vec<Server>,
        level: Isolation,
        args: &VerifyArgs,
        mark: String,
        began: Instant,
    ) -> Self {
        Self {
            servers: Arc::new(servers),
            level,
            workload: args.workload,
            seed: args.seed,
            mark,
            began,
            ends: began + args.duration,
            transactions_max: args.transactions.unwrap_or(u64::MAX),
            stop: AtomicBool::new(false),
            taken: AtomicBool::new(false),
            processes: Arc::default(),
            lists: Lists::new(SLOTS),
            bank: Bank::default(),
            constraints: args.workload.has_constraints().then(Constraints::default),
            migrations: None,
            mixed: None,
            tally: Mutex::default(),
            history: Mutex::default(),
        }
    }

    /// Adds the workload that depends on the servers, if it was asked for.
    pub fn knowing(self, setting: Setting) -> Self {
        match self.workload {
            Workload::Migrations => Self { migrations: Some(Migrations::new(setting)), ..self },
            Workload::Mixed => Self { mixed: Some(Mixed::new(setting)), ..self },
            Workload::Isolation | Workload::Constraints | Workload::All | Workload::Prepared => {
                self
            }
        }
    }

    /// Makes the clients stop after their current transaction.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Whether the mixed workload has a finding. The logs are easier to read if they end soon.
    pub fn has_found(&self) -> bool {
        self.mixed.as_ref().is_some_and(|mixed| !mixed.findings().is_empty())
    }

    /// Whether the clients have to stop.
    pub fn stopped(&self) -> bool {
        let is_asked = self.stop.load(Ordering::Relaxed);
        is_asked || self.is_taken() || self.has_found() || now() >= self.ends
    }

    /// Whether another process has dropped or recreated the tables. It may have caused anything
    /// observed since.
    pub fn is_taken(&self) -> bool {
        self.taken.load(Ordering::Relaxed)
    }

    /// Servers worked on.
    pub fn server_count(&self) -> usize {
        self.servers.len()
    }

    /// The counters so far.
    pub fn tally(&self) -> Tally {
        locked(&self.tally).clone()
    }

    /// The history so far, sorted and numbered by start time.
    pub fn transactions(&self) -> Vec<Transaction> {
        named(locked(&self.history).clone())
    }

    fn elapsed_ns(&self) -> u64 {
        nanos(now() - self.began)
    }

    fn session(&self, number: u32) -> Session {
        Session::new(&self.servers, self.level, number as usize, &self.processes)
    }

    fn note(&self, outcome: &ClientOutcome) {
        locked(&self.tally).note(outcome, self.elapsed_ns() / 1_000);
    }

    /// Runs a transaction. If a table is missing, checks whether another process dropped it.
    async fn run(&self, session: &mut Session, attempt: &mut impl Attempt) -> ClientOutcome {
        let outcome = session.run(attempt).await;
        if misses_a_table(&outcome) {
            let mut look = Look::default();
            match session.run(&mut look).await {
                ClientOutcome::Acknowledged => self.compare(look.mark.as_deref()),
                outcome if misses_a_table(&outcome) => self.taken.store(true, Ordering::Relaxed),
                // The check failed; the next client that misses a table repeats it.
                _ => {}
            }
        }
        outcome
    }

    /// Runs a transaction through a manager, if the client has one.
    async fn run_with(
        &self,
        (session, manager): (&mut Session, &mut Option<Manager>),
        attempt: &mut impl Attempt,
    ) -> ClientOutcome {
        match manager {
            Some(manager) => manager.run(session, attempt).await,
            None => self.run(session, attempt).await,
        }
    }

    fn compare(&self, mark: Option<&str>) {
        if mark != Some(self.mark.as_str()) {
            self.taken.store(true, Ordering::Relaxed);
        }
    }

    /// Checks a completed audit, if it read this run's tables.
    fn judge(&self, audit: &Audit, server: usize) {
        self.compare(audit.mark());
        if !self.is_taken() {
            self.bank.judge(audit, server);
        }
    }

    /// Audits the tables of constraints, if there are any. Returns false if they were not read.
    async fn audit_constraints(&self, session: &mut Session) -> bool {
        let Some(workload) = &self.constraints else { return true };
        let mut audit = constraints::Audit::default();
        let outcome = self.run(session, &mut audit).await;
        workload.judge(&audit, &outcome);
        outcome == ClientOutcome::Acknowledged
    }

    /// The same for the tables of migrations.
    async fn audit_migrations(&self, session: &mut Session) -> bool {
        let Some(workload) = &self.migrations else { return true };
        let mut audit = workload.audit();
        let outcome = self.run(session, &mut audit).await;
        workload.note(&audit, &outcome);
        outcome == ClientOutcome::Acknowledged
    }
}

fn misses_a_table(outcome: &ClientOutcome) -> bool {
    matches!(outcome, ClientOutcome::Refused(code) if code == CODE_NO_TABLE)
}

/// One client.
pub async fn work(shared: Arc<Shared>, number: u32) {
    let mut rng = StdRng::seed_from_u64(terminal_seed(shared.seed, number as usize));
    let mut session = shared.session(number);
    let mut transfer = i64::from(number) * NUMBERS_PER_CLIENT;
    let mut manager =
        (shared.workload == Workload::Prepared).then(|| Manager::new(&shared.mark, number));
    while !shared.stopped() {
        if !session.ready().await {
            continue;
        }
        let outcome = if let Some(migrations) = &shared.migrations {
            let mut step = migrations.draw(EVERYTHING, shared.level, &mut rng);
            let outcome = shared.run(&mut session, &mut step).await;
            migrations.note(&step, &outcome);
            outcome
        } else if let Some(constraints) = &shared.constraints
            && (shared.workload == Workload::Constraints || rng.random())
        {
            let mut block = constraints.draw(shared.level, &mut rng);
            let outcome = shared.run(&mut session, &mut block).await;
            constraints.note(&block, &outcome);
            outcome
        } else if rng.random_range(0..TRANSFER_OF) == 0 {
            transfer += 1;
            let mut transfer = Transfer::draw(transfer, shared.level, &mut rng);
            let outcome = shared.run_with((&mut session, &mut manager), &mut transfer).await;
            shared.bank.note(&transfer, &outcome);
            match transfer.rolls_back() {
                true => continue,
                false => outcome,
            }
        } else {
            let transaction = shared.lists.draw_transaction(shared.level, &mut rng);
            let server = session.server();
            match run_on_lists(&shared, (&mut session, &mut manager), server, transaction).await {
                Some(outcome) => outcome,
                None => continue,
            }
        };
        shared.note(&outcome);
        if outcome != ClientOutcome::Acknowledged {
            let us = rng.random_range(0..REFUSED_PAUSE_US_MAX);
            pause(Duration::from_micros(us)).await;
        }
    }
    if let Some(manager) = &mut manager
        && session.ready().await
    {
        manager.recover(&mut session).await;
    }
}

/// Runs a list transaction and records it; `None` if it rolled back on purpose.
async fn run_on_lists(
    shared: &Shared,
    (session, manager): (&mut Session, &mut Option<Manager>),
    server: usize,
    mut transaction: ListTransaction,
) -> Option<ClientOutcome> {
    let process = session.process();
    let invoked_ns = shared.elapsed_ns();
    let outcome = shared.run_with((session, manager), &mut transaction).await;
    let completed_ns = shared.elapsed_ns();
    let rolls_back = transaction.rolls_back();
    let written = transaction.written(&outcome, process, server as u64, invoked_ns..completed_ns);
    locked(&shared.history).push(written);
    (!rolls_back).then_some(outcome)
}

/// Audits the bank and the constraints until the clients stop.
pub async fn audit_on(shared: Arc<Shared>, number: u32) {
    let mut turn = number;
    while !shared.stopped() {
        turn += 1;
        let mut session = shared.session(turn);
        if session.ready().await {
            let mut audit = Audit::of_sums(&shared.bank);
            let server = session.server();
            if shared.run(&mut session, &mut audit).await == ClientOutcome::Acknowledged {
                shared.judge(&audit, server);
            }
            shared.audit_constraints(&mut session).await;
        }
        pause(AUDIT_PAUSE).await;
    }
}

/// Prints progress until the time is over, enough transactions are done, or a client has ended by
/// itself.
pub async fn watch(shared: &Shared, clients: &[JoinHandle<()>]) {
    let mut said = (now(), 0);
    while now() < shared.ends && !clients.iter().any(JoinHandle::is_finished) {
        pause_until((now() + LOOK).min(shared.ends)).await;
        let commits = locked(&shared.tally).commits_us.len();
        if commits as u64 >= shared.transactions_max {
            return;
        }
        if now() >= said.0 + TICK {
            let per_second = (commits - said.1) as f64 / (now() - said.0).as_secs_f64();
            let tally = shared.tally();
            eprintln!(
                "{:>4.0} s: {per_second:.0} commits/s, refused {}, unknown {}",
                (now() - shared.began).as_secs_f64(),
                by_name(&tally.refused),
                by_name(&tally.unknown),
            );
            said = (now(), commits);
        }
    }
}

/// Reads all lists and the whole bank through every server, concurrently, so that a dead server
/// does not delay the others. Returns whether any server responded.
pub async fn read_at_the_end(shared: &Shared, timeout: Duration) -> bool {
    let servers = 0..shared.servers.len();
    let reads = servers.map(|server| read_everything_at(shared, server, now() + timeout));
    let answered = futures::future::join_all(reads).await;
    for (server, answered) in answered.iter().enumerate() {
        if !answered && !shared.is_taken() {
            eprintln!("server {server} does not answer at the end");
        }
    }
    answered.contains(&true)
}

/// Returns whether all reads succeeded. Makes at least one attempt, even after the deadline.
async fn read_everything_at(shared: &Shared, server: usize, ends: Instant) -> bool {
    let only = Arc::new(vec![shared.servers[server].clone()]);
    let mut session = Session::new(&only, shared.level, 0, &shared.processes);
    let mut listed = false;
    loop {
        if session.ready().await {
            if !listed {
                let all = ListTransaction::read_all(shared.level, shared.lists.all());
                let outcome = run_on_lists(shared, (&mut session, &mut None), server, all).await;
                listed = outcome == Some(ClientOutcome::Acknowledged);
            }
            let mut audit = Audit::of_everything(&shared.bank);
            // After the other reads, so that the audit's mark covers them too.
            if listed
                && shared.audit_constraints(&mut session).await
                && shared.audit_migrations(&mut session).await
                && shared.run(&mut session, &mut audit).await == ClientOutcome::Acknowledged
            {
                shared.judge(&audit, server);
                return true;
            }
        }
        if now() >= ends || shared.is_taken() {
            return false;
        }
        pause(AUDIT_PAUSE).await;
    }
}
