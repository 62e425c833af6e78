//! Migrations beside slow writers (rules W2, D4 and D5), all under `READ COMMITTED`.
//!
//! Each migrator owns one rule. After the rule is acknowledged, no row may break it, although
//! writers keep trying. In a healthy run, no statement may fail with `40001` or `55006`.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::bank::Bank;
use super::client::{Client, Failed, Rows};
use super::machine::Up;
use super::runtime;
use super::trace::Trace;

const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";
const PARENTS: i64 = 6;
/// The longest pause before a writer's commit: longer than a barrier waits by itself.
const SLOW_MS: u64 = 1_500;
/// How long a client waits for an answer before it leaves. Faults can hold up schema changes.
const PATIENCE: Duration = Duration::from_secs(60);
/// The errors of a healthy run: deadlocks and constraint violations.
const EXPECTED: [&str; 2] = ["40P01", "23"];

/// What a client does.
#[derive(Debug, Clone, Copy)]
pub enum Role {
    /// Writes parents and children, whatever the rules.
    Writer,
    /// Adds and drops a foreign key, a check and an index in turn.
    Rules,
    /// Adds columns of its own to a table that another client changes too.
    Columns(char),
    /// Draws numbers under `LOCK TABLE`.
    Numbers,
}

/// The clients of a run.
pub const ROLES: [Role; 9] = [
    Role::Writer,
    Role::Writer,
    Role::Writer,
    Role::Writer,
    Role::Rules,
    Role::Columns('a'),
    Role::Columns('b'),
    Role::Numbers,
    Role::Numbers,
];

/// A rule: how it is added and dropped, and a query for the number of rows that break it.
struct Rule {
    add: &'static [&'static str],
    drop: &'static str,
    broken: &'static str,
}

const RULES: [Rule; 3] = [
    Rule {
        add: &[
            BEGIN,
            "DELETE FROM moved_children WHERE parent NOT IN (SELECT id FROM moved_parents)",
            "ALTER TABLE moved_children ADD CONSTRAINT has_parent FOREIGN KEY (parent) \
             REFERENCES moved_parents",
            "COMMIT",
        ],
        drop: "ALTER TABLE moved_children DROP CONSTRAINT IF EXISTS has_parent",
        broken: "SELECT count(*) FROM moved_children \
                 WHERE parent NOT IN (SELECT id FROM moved_parents)",
    },
    Rule {
        add: &[
            "ALTER TABLE moved_children ADD CONSTRAINT is_positive CHECK (n > 0) NOT VALID",
            "UPDATE moved_children SET n = 1 WHERE n <= 0",
            "ALTER TABLE moved_children VALIDATE CONSTRAINT is_positive",
        ],
        drop: "ALTER TABLE moved_children DROP CONSTRAINT IF EXISTS is_positive",
        broken: "SELECT count(*) FROM moved_children WHERE n <= 0",
    },
    Rule {
        add: &["CREATE INDEX moved_by_n ON moved_children (n)"],
        drop: "DROP INDEX IF EXISTS moved_by_n",
        // The rows without an entry, and the entries without a row.
        broken: "SELECT count(*) + (SELECT abs(count(*) - (SELECT count(*) FROM moved_children)) \
                 FROM generate_series(-6, 6) g, \
                 LATERAL (SELECT id FROM moved_children WHERE n = g LIMIT 1000) i) \
                 FROM moved_children c WHERE NOT EXISTS \
                 (SELECT FROM (SELECT id FROM moved_children WHERE n = c.n LIMIT 100) i \
                 WHERE i.id = c.id)",
    },
];

/// Creates the tables.
///
/// # Errors
/// The server's error.
pub async fn open(up: &Up) -> Result<(), Failed> {
    let mut client = Client::connect(up)?;
    for sql in [
        "CREATE TABLE moved_parents (id bigint PRIMARY KEY)",
        "CREATE TABLE moved_children (id bigint PRIMARY KEY, parent bigint, n bigint)",
        "CREATE TABLE widened (id bigint)",
        "CREATE TABLE numbers (n bigint)",
    ] {
        client.query(sql).await?;
    }
    Ok(())
}

/// One client of the workload.
pub struct Migrating {
    bank: Arc<Bank>,
    trace: Arc<Trace>,
    rng: StdRng,
    is_healthy: bool,
}

impl Migrating {
    /// A client that rests and stops with those of the bank.
    pub fn new(bank: &Arc<Bank>, trace: &Arc<Trace>, seed: u64, is_healthy: bool) -> Self {
        Self {
            bank: bank.clone(),
            trace: trace.clone(),
            rng: StdRng::seed_from_u64(seed),
            is_healthy,
        }
    }

    /// Works until the bank stops.
    pub async fn work(mut self, role: Role) {
        let (mut round, mut columns) = (0, Vec::new());
        while !self.bank.stopped() {
            self.bank.pause(self.rng.random_range(1..SLOW_MS / 3)).await;
            round += 1;
            match role {
                Role::Writer => self.write().await,
                Role::Rules => self.try_rule(&RULES[round % RULES.len()]).await,
                Role::Columns(name) => {
                    self.add_column(format!("{name}{round}"), &mut columns).await
                }
                Role::Numbers => self.draw_number().await,
            }
        }
    }

    /// Sends statements in one session, with a pause before a `COMMIT`. Returns the rows of the
    /// last one if all succeeded.
    async fn send(&mut self, statements: &[&str], pause_max_ms: u64) -> Option<Rows> {
        let mut client = Client::connect(&self.bank.up_from(self.rng.random())?).ok()?;
        let mut rows = Rows::new();
        for sql in statements {
            if *sql == "COMMIT" {
                runtime::pause(Duration::from_millis(self.rng.random_range(0..=pause_max_ms)))
                    .await;
            }
            let answer = runtime::within(PATIENCE, client.query(sql)).await;
            let why = match answer {
                Some(Ok(answer)) => {
                    rows = answer;
                    continue;
                }
                Some(Err(why)) => why.to_string(),
                None => String::from("no answer"),
            };
            self.trace.event(format_args!("{sql}: {why}"));
            if self.is_healthy && !EXPECTED.iter().any(|code| why.starts_with(code)) {
                let detail = client.last_error.and_then(|error| error.detail.clone());
                self.trace.violation(format_args!("migrations, {sql}: {why} {detail:?}"));
            }
            return None;
        }
        Some(rows)
    }

    /// Reports a violation if a query that counts wrong rows finds some.
    async fn expect_none(&mut self, query: &str) {
        if self.send(&[query], 0).await.is_some_and(|rows| rows != [[Some(0)]]) {
            self.trace.violation(format_args!("migrations: {query} is not 0"));
        }
    }

    async fn write(&mut self) {
        let parent = self.rng.random_range(0..PARENTS);
        let n = self.rng.random_range(-6..6);
        let sql = match self.rng.random_range(0..4) {
            0 => format!("DELETE FROM moved_parents WHERE id = {parent}"),
            1 => format!(
                "UPDATE moved_children SET n = {n} \
                 WHERE id = (SELECT min(id) FROM moved_children WHERE parent = {parent})"
            ),
            _ => format!(
                "WITH p AS (INSERT INTO moved_parents VALUES ({parent}) ON CONFLICT DO NOTHING) \
                 INSERT INTO moved_children VALUES ({}, {parent}, {n})",
                self.rng.random::<u32>()
            ),
        };
        self.send(&[BEGIN, &sql, "COMMIT"], SLOW_MS).await;
    }

    async fn try_rule(&mut self, rule: &Rule) {
        if self.send(&[rule.drop], 0).await.is_none() {
            return;
        }
        self.bank.pause(SLOW_MS / 2).await;
        if self.send(rule.add, SLOW_MS / 3).await.is_some() {
            self.bank.pause(SLOW_MS).await;
            self.expect_none(rule.broken).await;
        }
        self.send(&[rule.drop], 0).await;
    }

    /// No acknowledged column may be lost to the other client's change of the same table.
    async fn add_column(&mut self, name: String, acknowledged: &mut Vec<String>) {
        let add = format!("ALTER TABLE widened ADD {name} bigint");
        if self.send(&[BEGIN, &add, "COMMIT"], SLOW_MS / 3).await.is_some() {
            acknowledged.push(format!("'{name}'"));
        }
        if !acknowledged.is_empty() {
            let (count, names) = (acknowledged.len(), acknowledged.join(", "));
            self.expect_none(&format!(
                "SELECT {count} - count(*) FROM pg_attribute \
                 WHERE attrelid = 'widened'::regclass AND attname IN ({names})"
            ))
            .await;
        }
        self.bank.pause(SLOW_MS).await;
    }

    async fn draw_number(&mut self) {
        let lock = "LOCK TABLE numbers IN EXCLUSIVE MODE";
        let draw = "INSERT INTO numbers SELECT coalesce(max(n), 0) + 1 FROM numbers";
        self.send(&[BEGIN, lock, draw, "COMMIT"], SLOW_MS / 3).await;
        self.expect_none("SELECT count(*) - count(DISTINCT n) FROM numbers").await;
    }
}
