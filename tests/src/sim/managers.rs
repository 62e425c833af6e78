//! Transaction managers that crash between the phases (rules P17 to P20), beside a client that
//! builds an index. A prepared transfer ends as its manager decides, and breaks no constraint.

use std::sync::Arc;

use quorate_planner::error::SqlState;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::task::JoinHandle;

use super::bank::{Bank, STUCK_AFTER};
use super::client::{Client, Failed};
use super::machine::Machine;
use super::runtime;

const MANAGERS: i64 = 3;
const PURSES: i64 = 12;
const PAUSE_MAX_MS: u64 = 300;
/// The numbers of one manager's transactions.
const NUMBERS: i64 = 1_000_000;
/// How often a manager tries to end a transaction after the workload has stopped.
const LAST_ATTEMPTS: usize = 40;
const BROKEN: &str = "SELECT (SELECT sum(coins)::int8 FROM purse), (SELECT count(*) FROM receipt \
                      WHERE till NOT IN (SELECT id FROM till))";

/// Creates the tables and starts the clients, which stop with the bank.
///
/// # Errors
/// The tables cannot be created.
pub async fn start(
    machine: &Machine,
    bank: &Arc<Bank>,
    rng: &mut StdRng,
) -> Result<Vec<JoinHandle<()>>, String> {
    let up = machine.up().ok_or("the first node is gone")?;
    let mut client = Client::connect(&up).map_err(|why| why.to_string())?;
    for sql in [
        "CREATE TABLE purse (id int8 PRIMARY KEY, coins int8)",
        "CREATE TABLE till (id int8 PRIMARY KEY)",
        "CREATE TABLE receipt (id int8 PRIMARY KEY, till int8 REFERENCES till)",
        &format!("INSERT INTO purse SELECT g, 0 FROM generate_series(1, {PURSES}) g"),
        &format!("ALTER TABLE purse SPLIT AT VALUES ({})", PURSES / 2),
    ] {
        client.query(sql).await.map_err(|why| format!("{sql}: {why}"))?;
    }
    let mut client = || Worker { bank: bank.clone(), rng: StdRng::seed_from_u64(rng.random()) };
    let mut tasks = Vec::from_iter((0..MANAGERS).map(|id| runtime::spawn(client().manage(id))));
    tasks.push(runtime::spawn(client().disturb()));
    Ok(tasks)
}

type Rows = Vec<Vec<String>>;

struct Worker {
    bank: Arc<Bank>,
    rng: StdRng,
}

impl Worker {
    async fn pause(&mut self) {
        self.bank.pause(self.rng.random_range(1..PAUSE_MAX_MS)).await;
    }

    /// Runs statements in a new session at any node, and returns the rows of the last.
    async fn run(&mut self, statements: &[&str]) -> Result<Rows, Failed> {
        let up = self.bank.up_from(self.rng.random()).ok_or(Failed::Broken)?;
        let mut client = Client::connect(&up)?;
        let all = async {
            let mut rows = client.texts("SET lock_timeout = 1000").await?.0;
            for sql in statements {
                rows = client.texts(sql).await?.0;
            }
            Ok(rows)
        };
        let done = runtime::within(STUCK_AFTER, all).await.unwrap_or(Err(Failed::Broken));
        self.bank.trace().event(format_args!("managers: {:?}: {done:?}", statements.last()));
        if let Some(error) = client.last_error.filter(|e| e.sqlstate.code().starts_with("XX")) {
            self.bank.trace().violation(format_args!("managers: {error:?}"));
        }
        done
    }

    async fn manage(mut self, id: i64) {
        for number in id * NUMBERS.. {
            self.roll_back_forgotten(id).await;
            if self.bank.stopped() {
                return;
            }
            let is_prepared = self.prepare(number).await.is_ok();
            // Some transactions stay prepared for longer than an index takes to build.
            for _ in 0..if self.rng.random_ratio(1, 8) { 20 } else { 1 } {
                self.pause().await;
            }
            if is_prepared {
                let commits = self.rng.random_ratio(3, 4);
                self.decide(number, commits).await;
            }
        }
    }

    async fn prepare(&mut self, number: i64) -> Result<Rows, Failed> {
        let [from, to, till] = [(); 3].map(|()| self.rng.random_range(1..=PURSES));
        let level = ["READ COMMITTED", "REPEATABLE READ"][self.rng.random_range(0..2)];
        self.run(&[&format!("INSERT INTO till VALUES ({till}) ON CONFLICT DO NOTHING")]).await?;
        self.run(&[
            &format!("BEGIN ISOLATION LEVEL {level}"),
            &format!("UPDATE purse SET coins = coins - 1 WHERE id = {from}"),
            &format!("UPDATE purse SET coins = coins + 1 WHERE id = {to}"),
            &format!("INSERT INTO receipt VALUES ({number}, {till})"),
            &format!("PREPARE TRANSACTION '{number}'"),
        ])
        .await
    }

    /// Ends a prepared transaction, and checks that it has ended in that way.
    async fn decide(&mut self, number: i64, commits: bool) {
        let decision = if commits { "COMMIT" } else { "ROLLBACK" };
        let mut attempts_left = LAST_ATTEMPTS;
        for attempt in 0.. {
            match self.run(&[&format!("{decision} PREPARED '{number}'")]).await {
                Ok(_) => break,
                Err(Failed::Sql(error)) if error.sqlstate == SqlState::UNDEFINED_OBJECT => {
                    if attempt == 0 {
                        self.bank.trace().violation(format_args!("prepared {number} is lost"));
                    }
                    break;
                }
                Err(_) if attempts_left == 0 => return,
                Err(_) => self.pause().await,
            }
            attempts_left -= usize::from(self.bank.stopped());
        }
        let receipts = format!("SELECT count(*) FROM receipt WHERE id = {number}");
        if let Ok(found) = self.run(&[&receipts]).await
            && found.concat() != [u8::from(commits).to_string()]
        {
            let trace = self.bank.trace();
            trace.violation(format_args!("after {decision}, {number} has {found:?} receipts"));
        }
    }

    /// Rolls back what the manager has prepared without learning of it.
    async fn roll_back_forgotten(&mut self, id: i64) {
        let list =
            format!("SELECT gid::int8 FROM pg_prepared_xacts WHERE gid::int8 / {NUMBERS} = {id}");
        for number in self.run(&[&list]).await.unwrap_or_default().concat() {
            // The next round finds it again.
            let _ = self.run(&[&format!("ROLLBACK PREPARED '{number}'")]).await;
        }
    }

    /// Deletes parents, builds an index, and checks the invariants.
    async fn disturb(mut self) {
        while !self.bank.stopped() {
            self.pause().await;
            let till = self.rng.random_range(1..=PURSES);
            let sql = match self.rng.random_range(0..4) {
                0 => "CREATE INDEX IF NOT EXISTS by_till ON receipt (till)",
                1 => "DROP INDEX IF EXISTS by_till",
                _ => &format!("DELETE FROM till WHERE id = {till}"),
            };
            // Any of them may fail, or wait for too long.
            let _ = self.run(&[sql]).await;
            if let Ok(found) = self.run(&[BROKEN]).await
                && found.concat() != ["0", "0"]
            {
                self.bank.trace().violation(format_args!("coins and orphans are {found:?}"));
            }
            if let Ok(found) = self.run(&["CHECK TABLE receipt"]).await
                && found.iter().any(|row| !row.concat().contains("not checked"))
            {
                self.bank.trace().violation(format_args!("the receipts are wrong: {found:?}"));
            }
        }
    }
}
