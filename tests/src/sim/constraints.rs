//! The workload of constraints of `quorate verify` (rules K1, K2, K4, W1 and W3), with all
//! isolation levels side by side.

use std::sync::Arc;

use quorate_benches::args::Isolation;
use quorate_benches::verify::constraints::{self, Audit};
use quorate_benches::verify::session::{Attempt, ClientOutcome};
use quorate_planner::error::SqlState;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::machine::Up;
use super::runtime;
use super::trace::Trace;

/// The number of clients.
pub const CLIENTS: usize = 4;
/// The longest pause of a client between two transactions.
const PAUSE_MAX_MS: u64 = 60;
/// One in this many transactions is an audit.
const AUDIT_OF: u32 = 20;
const LEVELS: [Isolation; 3] =
    [Isolation::ReadCommitted, Isolation::RepeatableRead, Isolation::Serializable];

/// The workload.
pub struct Constraints {
    workload: constraints::Constraints,
    bank: Arc<Bank>,
    trace: Arc<Trace>,
    /// Nothing fails in this run, so `READ COMMITTED` must not see a conflict.
    is_healthy: bool,
}

impl Constraints {
    /// A workload whose clients rest and stop with those of the bank.
    pub fn new(bank: &Arc<Bank>, trace: &Arc<Trace>, is_healthy: bool) -> Arc<Self> {
        let workload = constraints::Constraints::default();
        Arc::new(Self { workload, bank: bank.clone(), trace: trace.clone(), is_healthy })
    }

    /// Creates the tables.
    ///
    /// # Errors
    /// The server's error.
    pub async fn open(up: &Up) -> Result<(), Failed> {
        let mut client = Client::connect(up)?;
        for sql in [constraints::schema(), constraints::splits(), constraints::triggers()].concat()
        {
            client.query(&sql).await?;
        }
        Ok(())
    }

    /// One client, until the bank stops.
    pub async fn work(self: Arc<Self>, seed: u64) {
        let mut rng = StdRng::seed_from_u64(seed);
        while !self.bank.stopped() {
            self.bank.pause(rng.random_range(1..PAUSE_MAX_MS)).await;
            let Some(up) = self.bank.up_from(rng.random()) else { continue };
            if rng.random_range(0..AUDIT_OF) == 0 {
                self.audit(&up).await;
                continue;
            }
            let level = LEVELS[rng.random_range(0..LEVELS.len())];
            let mut block = self.workload.draw(level, &mut rng);
            let Ok(mut client) = Client::connect(&up) else { continue };
            let Some(outcome) = self.send(&mut client, &mut block).await else { continue };
            self.trace.event(format_args!("{}: {outcome:?}", block.last_statement()));
            if let Some(error) =
                client.last_error.as_ref().filter(|error| error.sqlstate.code().starts_with("XX"))
            {
                self.trace.violation(format_args!("{}: {error:?}", block.last_statement()));
            }
            self.workload.note(&block, &outcome);
            if let Some(error) = client.last_error
                && error.sqlstate == SqlState::SERIALIZATION_FAILURE
                && self.is_healthy
                && level == Isolation::ReadCommitted
            {
                let (last, message, detail) =
                    (block.last_statement(), &error.message, &error.detail);
                self.trace.violation(format_args!("READ COMMITTED, {last}: {message} {detail:?}"));
            }
        }
    }

    /// Splits the tables from each other again and again, until the bank stops.
    pub async fn split(self: Arc<Self>, seed: u64) {
        let (mut rng, splits) = (StdRng::seed_from_u64(seed), constraints::splits());
        while !self.bank.stopped() {
            self.bank.pause(rng.random_range(1..PAUSE_MAX_MS * 5)).await;
            if let Some(Ok(mut client)) =
                self.bank.up_from(rng.random()).as_ref().map(Client::connect)
            {
                // A merge may be in the way.
                let _ = client.query(&splits[rng.random_range(0..splits.len())]).await;
            }
        }
    }

    /// Checks a snapshot, and reports what has been found so far. Returns whether it was read.
    pub async fn audit(&self, up: &Up) -> bool {
        let mut audit = Audit::default();
        let Ok(mut client) = Client::connect(up) else { return false };
        let Some(outcome) = self.send(&mut client, &mut audit).await else { return false };
        self.workload.judge(&audit, &outcome);
        if let Some(finding) = self.workload.progress().findings.first() {
            self.trace.violation(format_args!("constraints: {finding}"));
        }
        outcome == ClientOutcome::Acknowledged
    }

    /// The number of acknowledged blocks.
    pub fn acknowledged(&self) -> u64 {
        self.workload.progress().acknowledged
    }

    /// The outcome that the client received; `None` if it is stuck.
    async fn send(&self, client: &mut Client, attempt: &mut impl Attempt) -> Option<ClientOutcome> {
        let outcome = runtime::within(STUCK_AFTER, client.send(attempt)).await;
        if outcome.is_none() {
            self.trace.violation("a transaction on constraints is stuck");
        }
        outcome
    }
}
