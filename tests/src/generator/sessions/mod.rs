//! Compares whole sessions with PostgreSQL, to find state that outlives its statement or its
//! transaction: blocks with every mode, role and setting, ended in every way, through both
//! protocols and in pipelines.
//!
//! The statements follow `grammar.txt`. Each session has a connection of its own. A second
//! connection restores the tables, holds a row against some requests, and reads what is committed
//! in the end.

mod client;
mod script;

use std::io;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use client::{Answers, Client};
use script::{Request, Script, Way};
use tokio::time::timeout;

use super::grammar::Grammar;
use super::paths::Findings;
use crate::wire::Url;

const GRAMMAR: &str = include_str!("grammar.txt");

const DATABASE: &str = "compared_sessions";

/// How long a request may take before it counts as a hang.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);

/// How often the holder of a row asks whether the request waits for it.
const POLL_PERIOD: Duration = Duration::from_millis(3);

/// A comparison ends after so many differences, because each takes many runs to reduce.
const DIFFERENCES_MAX: usize = 20;

/// A server with the second connection.
struct Server {
    url: Url,
    other: Client,
    is_quorate: bool,
}

impl Server {
    /// Creates the database and the roles anew.
    async fn prepare(url: &Url, grammar: &Grammar, is_quorate: bool) -> io::Result<Self> {
        let mut first = Client::connect(url).await?;
        first.must(&format!("DROP DATABASE IF EXISTS {DATABASE} WITH (FORCE)")).await?;
        first.must("DROP ROLE IF EXISTS sa, sb; CREATE ROLE sa; CREATE ROLE sb").await?;
        first.must(&format!("CREATE DATABASE {DATABASE}")).await?;
        if !is_quorate {
            let level = "default_transaction_isolation = 'repeatable read'";
            first.must(&format!("ALTER DATABASE {DATABASE} SET {level}")).await?;
        }
        let url = Url { database: DATABASE.to_owned(), ..url.clone() };
        let mut other = Client::connect(&url).await?;
        for sql in &grammar.rules["schema"] {
            other.must(sql).await?;
        }
        other.must("SET default_transaction_isolation = 'read committed'").await?;
        Ok(Self { url, other, is_quorate })
    }

    /// The answers to each request, and then the contents of the tables.
    async fn run(&mut self, script: &Script, grammar: &Grammar) -> io::Result<Vec<Answers>> {
        for sql in &grammar.rules["reset"] {
            self.other.must(sql).await?;
        }
        let mut client = Client::connect(&self.url).await?;
        let pid = client.must("SELECT pg_backend_pid()").await?.concat().pop().flatten();
        let pid = String::from_utf8_lossy(&pid.unwrap_or_default()).into_owned();
        if let Some(rehearsal) = script.rehearsal.filter(|_| self.is_quorate) {
            client.must(&format!("SET quorate.rehearse = {rehearsal}")).await?;
        }
        let prepared = script.requests.iter().filter(|request| request.way == Way::Prepared);
        for statement in prepared.flat_map(|request| &request.statements) {
            client.prepare(statement).await?;
        }
        let mut all = Vec::new();
        for request in &script.requests {
            let asked = timeout(ANSWER_LIMIT, self.ask(&mut client, request, &pid)).await;
            let answers = asked.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            all.push(answers.map_err(|error| io::Error::other(format!("{script}{error}")))?);
        }
        // A block that is still open ends with its connection.
        drop(client);
        all.push(self.other.text(&grammar.rules["outcome"].join("; ")).await?);
        Ok(all)
    }

    async fn ask(
        &mut self,
        client: &mut Client,
        request: &Request,
        pid: &str,
    ) -> io::Result<Answers> {
        let Some(release) = &request.release else {
            let answers = client.ask(request).await?;
            if request.prepares_transaction() {
                self.other.text("COMMIT PREPARED 'sessions'").await?;
            }
            return Ok(answers);
        };
        // At the higher levels PostgreSQL fails after the wait, while Quorate may go on.
        client.text("ROLLBACK").await?;
        client.text("SET default_transaction_isolation = 'read committed'").await?;
        self.other.must("BEGIN; UPDATE t SET n = n + 100 WHERE id = 1").await?;
        let waits = format!("SELECT WHERE cardinality(pg_blocking_pids({pid})) > 0");
        let mut asking = pin!(client.ask(request));
        let answers = loop {
            if let Ok(answers) = timeout(POLL_PERIOD, asking.as_mut()).await {
                break answers;
            }
            if !self.other.must(&waits).await?.is_empty() {
                self.other.must(&release.replace("PID", pid)).await?;
                break asking.await;
            }
        };
        self.other.must("COMMIT").await?;
        answers
    }
}

/// Whether the sessions go different ways from a request on, for a documented reason. `status` is
/// that of the transaction before the request.
fn go_apart(
    script: &Script,
    (place, status): (usize, char),
    ours: &Answers,
    theirs: &Answers,
) -> bool {
    let Some(request) = script.requests.get(place) else { return false };
    // Quorate prepares fewer kinds of transactions.
    let is_refused = ours.code == "0A000" && ours.message.starts_with("cannot PREPARE");
    // PostgreSQL forgets the modes of a failed block, against its manual.
    let chains_failed = status == 'E' && request.statements[0].ends_with("AND CHAIN");
    // PostgreSQL takes a snapshot even for these statements, which then count as queries.
    let counts_as_query = |statement: &String| {
        let starts = ["CLOSE", "DEALLOCATE", "DISCARD", "PREPARE q", "SELECT * FROM missing"];
        starts.iter().any(|start| statement.starts_with(start))
    };
    let mut sent = script.requests[..=place].iter().flat_map(|request| &request.statements);
    let is_too_late = theirs.message.ends_with("before any query") && sent.any(counts_as_query);
    // PostgreSQL checks a deferred foreign key with a statement that needs the right to write.
    let cannot_check = theirs.message.ends_with("FOR KEY SHARE in a read-only transaction");
    let differs = ours.code != theirs.code || ours.results != theirs.results;
    chains_failed || differs && (is_refused || is_too_late || cannot_check)
}

/// The first answers in which two runs of a script differ.
struct Difference {
    /// The number of the request.
    place: usize,
    /// What differs, with both SQLSTATEs.
    kind: String,
    text: String,
}

impl Difference {
    fn of(script: &Script, ours: Vec<Answers>, theirs: Vec<Answers>) -> Option<Self> {
        let mut status = 'I';
        for (place, (mut ours, theirs)) in ours.into_iter().zip(theirs).enumerate() {
            let request = script.requests.get(place);
            if go_apart(script, (place, status), &ours, &theirs) {
                return None;
            }
            status = theirs.status;
            // If the commit at `Sync` fails, Quorate withholds the results that it has undone.
            let has_run_all =
                request.is_some_and(|sent| sent.statements.len() == theirs.results.len());
            if has_run_all && !theirs.code.is_empty() && theirs.results.starts_with(&ours.results) {
                ours.results.clone_from(&theirs.results);
            }
            let parts = [&ours, &theirs].map(|answers| {
                [
                    ("error", answers.code.clone()),
                    ("results", answers.results.join("; ")),
                    ("status", answers.status.to_string()),
                    ("settings", format!("{:?}", answers.settings)),
                    ("warnings", answers.warnings.join(", ")),
                ]
            });
            if let Some(((part, left), (_, right))) =
                parts[0].iter().zip(&parts[1]).find(|(left, right)| left != right)
            {
                let text = format!(
                    "Quorate: {part} {left} {}\nPostgreSQL: {part} {right} {}",
                    ours.message, theirs.message
                );
                let kind = format!("{part} {}/{}", ours.code, theirs.code);
                return Some(Self { place, kind, text });
            }
        }
        None
    }
}

/// Quorate and PostgreSQL.
struct Servers {
    ours: Server,
    theirs: Server,
    grammar: Grammar,
}

impl Servers {
    async fn compare(&mut self, script: &Script) -> io::Result<Option<Difference>> {
        let Self { ours, theirs, grammar } = self;
        let (ours, theirs) =
            tokio::try_join!(ours.run(script, grammar), theirs.run(script, grammar))?;
        Ok(Difference::of(script, ours, theirs))
    }

    /// Removes each statement that a difference does not need, and describes the rest.
    async fn reduce(&mut self, mut script: Script, mut found: Difference) -> io::Result<String> {
        script.requests.truncate(found.place + 1);
        for place in (0..script.statement_count()).rev() {
            let smaller = script.without(place);
            let again = self.compare(&smaller).await?;
            if let Some(again) = again.filter(|again| again.kind == found.kind) {
                script = smaller;
                found = again;
            }
        }
        let is_outcome = found.place == script.requests.len();
        let outcome = if is_outcome { "-- the tables afterwards\n" } else { "" };
        Ok(format!("{script}{outcome}{}", found.text))
    }
}

/// Runs one session for each round on Quorate and on PostgreSQL, in this order, as a superuser
/// named `quorate`. PostgreSQL must allow prepared transactions.
pub async fn compare(urls: [&Url; 2], seed: u64, rounds: Range<u64>) -> io::Result<Findings> {
    let draw = |round: u64| Script::draw(&mut Grammar::new(GRAMMAR, seed ^ round << 32));
    compare_all(urls, rounds.map(|round| (format!("round {round}"), draw(round)))).await
}

/// Like [`compare`], for the sessions that once differed.
pub async fn compare_cases(urls: [&Url; 2]) -> io::Result<Findings> {
    let names = (1..).map(|number: u32| format!("case {number}"));
    compare_all(urls, names.zip(Script::cases())).await
}

async fn compare_all(
    urls: [&Url; 2],
    scripts: impl Iterator<Item = (String, Script)>,
) -> io::Result<Findings> {
    let grammar = Grammar::new(GRAMMAR, 0);
    let (ours, theirs) = tokio::try_join!(
        Server::prepare(urls[0], &grammar, true),
        Server::prepare(urls[1], &grammar, false)
    )?;
    let mut servers = Servers { ours, theirs, grammar };
    let mut findings = Findings::default();
    for (name, script) in scripts {
        findings.statements += script.statement_count();
        if let Some(found) = servers.compare(&script).await? {
            let reduced = servers.reduce(script, found).await?;
            findings.differences.push(format!("-- {name}\n{reduced}"));
        }
        if findings.differences.len() == DIFFERENCES_MAX {
            break;
        }
    }
    Ok(findings)
}
