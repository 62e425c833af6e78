//! The workload of migrations of `quorate verify` (rules W5 to W7, D7, D8, R7 and Q1), with all
//! isolation levels side by side.

use std::sync::Arc;
use std::time::Duration;

use quorate_benches::args::Isolation;
use quorate_benches::verify::migrations::{self, Kind, Migrations, Setting, Step};
use quorate_benches::verify::session::ClientOutcome;
use quorate_gateway::DATABASE;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::Bank;
use super::client::{Client, Failed};
use super::machine::Up;
use super::runtime;
use super::shelf::Shelf;

/// The kinds of transactions that each client draws from, with their weights.
pub type Clients = &'static [&'static [(Kind, u32)]];

/// The longest pause of a client between two transactions.
const PAUSE_MAX_MS: u64 = 100;
/// How long a client waits before it leaves. Faults can hold up locks and schema changes.
const PATIENCE: Duration = Duration::from_secs(60);
const LEVELS: [Isolation; 3] =
    [Isolation::ReadCommitted, Isolation::RepeatableRead, Isolation::Serializable];

/// The workload.
pub struct Moves {
    workload: Migrations,
    bank: Arc<Bank>,
    /// The level of all transactions, unless each draws one.
    level: Option<Isolation>,
}

impl Moves {
    /// A workload whose clients rest and stop with those of the bank.
    pub fn new(bank: &Arc<Bank>, level: Option<Isolation>) -> Arc<Self> {
        quorate_backup_store::simulate(Arc::new(Shelf::default()));
        let (database, backup_url) = (DATABASE.to_owned(), Some(String::from("file:///shelf")));
        let workload = Migrations::new(Setting { is_quorate: true, database, backup_url });
        Arc::new(Self { workload, bank: bank.clone(), level })
    }

    /// Creates the tables.
    ///
    /// # Errors
    /// The server's error.
    pub async fn open(up: &Up) -> Result<(), Failed> {
        let mut client = Client::connect(up)?;
        for sql in [migrations::schema(), migrations::splits()].concat() {
            client.query(&sql).await?;
        }
        Ok(())
    }

    /// One client, until the bank stops.
    pub async fn work(self: Arc<Self>, kinds: &'static [(Kind, u32)], seed: u64) {
        let mut rng = StdRng::seed_from_u64(seed);
        while !self.bank.stopped() {
            self.bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
            let level = self.level.unwrap_or(LEVELS[rng.random_range(0..LEVELS.len())]);
            let Some(up) = self.bank.up_from(rng.random()) else { continue };
            self.send(&up, self.workload.draw(kinds, level, &mut rng)).await;
        }
    }

    /// Checks a snapshot. Returns whether it was read.
    pub async fn audit(&self, up: &Up) -> bool {
        self.send(up, self.workload.audit()).await
    }

    /// The number of acknowledged transactions.
    pub fn acknowledged(&self) -> u64 {
        self.workload.progress().acknowledged
    }

    /// Sends a transaction, and reports what has been found. Returns whether it was acknowledged.
    async fn send(&self, up: &Up, mut step: Step<'_>) -> bool {
        let (Ok(mut client), trace) = (Client::connect(up), self.bank.trace()) else {
            return false;
        };
        let outcome = runtime::within(PATIENCE, client.send(&mut step)).await;
        let outcome = outcome.unwrap_or_else(|| ClientOutcome::Unknown(String::from("gave up")));
        let (machine, error) = (
            up.life.machine,
            client.last_error.map(|error| (error.message.clone(), error.detail.clone())),
        );
        trace.event(format_args!("m{machine} {:?}: {outcome:?} {error:?}", step.kind));
        self.workload.note(&step, &outcome);
        if let Some(finding) = self.workload.progress().findings.first() {
            trace.violation(format_args!("migrations: {finding} {error:?}"));
        }
        outcome == ClientOutcome::Acknowledged
    }
}
