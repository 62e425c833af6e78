//! Compares Quorate with PostgreSQL where state matters: foreign keys, types with modifiers, calls
//! of volatile functions, changing time zones, and a table large enough for the batch engine.
//!
//! The statements follow the grammar in `scenarios.txt`.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::Rng;

use super::grammar::{Grammar, must, outcome};
use super::paths::Findings;
use super::session::Session;
use crate::wire::Url;

/// A statement that takes so many times PostgreSQL's time is a finding.
const SLOWDOWN_MAX: u32 = 100;

/// Returns how often the sequence was called, and resets it.
const CALLS: &str = "SELECT nextval('q') - 1, setval('q', 1, false)";

/// What to compare.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The seed of all rounds.
    pub seed: u64,
    /// The rounds, each with new tables.
    pub rounds: std::ops::Range<u64>,
    /// The statements of a round.
    pub statements: usize,
    /// A statement that is done within this time is never too slow; `None`: times are not compared.
    pub slow_from: Option<Duration>,
}

/// Sessions with Quorate and with PostgreSQL.
struct Servers {
    sessions: [Session; 2],
    slow_from: Option<Duration>,
}

impl Servers {
    async fn must(&mut self, sql: &str) -> io::Result<()> {
        for session in &mut self.sessions {
            must(session, sql).await?;
        }
        Ok(())
    }

    /// Runs a statement on both servers, and returns how the answers differ. The flag tells
    /// whether the statement failed on PostgreSQL.
    async fn compare(&mut self, sql: &str) -> io::Result<(Option<String>, bool)> {
        let start = Instant::now();
        let ours = self.sessions[0].run(sql).await?;
        let took = start.elapsed();
        let theirs = self.sessions[1].run(sql).await?;
        let their_time = start.elapsed() - took;
        let text = format!("{sql}\nQuorate: {}\nPostgreSQL: {}", ours.summary(), theirs.summary());
        let has_failed = theirs.error.is_some();
        if outcome(sql, ours) != outcome(sql, theirs) {
            return Ok((Some(text), has_failed));
        }
        let is_slow = self.slow_from.is_some_and(|from| took > from.max(their_time * SLOWDOWN_MAX));
        Ok((is_slow.then(|| format!("{sql}\ntakes {took:?}, not {their_time:?}")), has_failed))
    }

    /// Compares a statement, and then what it has left behind.
    async fn step(&mut self, sql: &str, contents: Option<&str>) -> io::Result<Option<String>> {
        let (mut found, has_failed) = self.compare(sql).await?;
        let after = |difference| format!("after {sql}\n{difference}");
        if sql.contains("nextval") {
            // How far a failed statement came is open.
            found = found.or(self.compare(CALLS).await?.0.filter(|_| !has_failed).map(after));
        }
        if let Some(contents) = contents {
            found = self.compare(contents).await?.0.map(after).or(found);
        }
        Ok(found)
    }
}

/// Runs the rounds on Quorate and on PostgreSQL, in this order.
pub async fn compare(urls: [&Url; 2], setup: &Setup) -> io::Result<Findings> {
    let sessions = urls.map(|url| Session::new(url, Arc::default()));
    let (mut servers, mut findings) =
        (Servers { sessions, slow_from: setup.slow_from }, Findings::default());
    for round in setup.rounds.clone() {
        let mut grammar = Grammar::new(include_str!("scenarios.txt"), setup.seed ^ round << 32);
        let tables: Vec<String> =
            grammar.rules["tables"].clone().iter().map(|line| grammar.statement(line)).collect();
        let (tables, contents) = (tables.join("; "), grammar.statement("{contents}"));
        servers.must("DROP SCHEMA IF EXISTS scenarios CASCADE; CREATE SCHEMA scenarios").await?;
        servers
            .must(&format!("SET search_path = scenarios; SET TIME ZONE 'UTC'; {tables}"))
            .await?;
        let mut zone = String::from("SET TIME ZONE 'UTC'");
        for _ in 0..setup.statements {
            let (rule, writes) = match grammar.rng.random_range(0..100) {
                0..2 => {
                    zone = grammar.statement("SET TIME ZONE '{zone}'");
                    servers.must(&zone).await?;
                    continue;
                }
                2..3 => ("{large}", false),
                3..20 => ("{write}", true),
                20..40 => ("{volatile}", false),
                _ => ("{query}", false),
            };
            findings.statements += 1;
            let found =
                servers.step(&grammar.statement(rule), writes.then_some(&*contents)).await?;
            if let Some(found) = found {
                findings.differences.push(format!("round {round}, {zone}: {found}"));
                // The tables may differ now.
                if writes {
                    break;
                }
            }
        }
    }
    Ok(findings)
}
