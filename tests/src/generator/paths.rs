//! Compares the access paths of the planner: each statement runs on a table with indexes of every
//! kind, and on a twin that has none. The table is large enough for pages, batches and estimates.
//!
//! The statements follow the grammar in `paths.txt`.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use rand::Rng;

use super::grammar::{Grammar, must, outcome};
use super::session::Session;
use crate::wire::Url;

/// What a plan shows for each access path.
pub const PATHS: [&str; 23] = [
    "Index Only Scan",
    "Scan Backward",
    "Order By: ",
    "Index Cond: \\ OR ",
    "Index Cond: \\ ~~ ",
    "Index Cond: \\ = ANY ",
    "Index Cond: \\ IS NULL",
    "using p_expression",
    "using p_partial ",
    "using p_partial_",
    "BitmapOr",
    "BitmapAnd",
    "Scan on p_json ",
    "Scan on p_json_paths",
    "Scan on p_array",
    "Scan on p_words",
    "Scan on p_trigrams",
    "Batched: true",
    "Incremental Sort",
    "GroupAggregate",
    "Merge Append",
    "Nested Loop Anti Join",
    "Nested Loop Left Join",
];

/// The values with which each statement runs.
const USES: usize = 3;

/// What a comparison has found.
#[derive(Debug, Default)]
pub struct Findings {
    /// The statements that were compared.
    pub statements: usize,
    /// A text for each statement with different answers.
    pub differences: Vec<String>,
    /// The entries of [`PATHS`] that some plan had.
    pub covered: BTreeSet<&'static str>,
}

/// Two sessions that call their tables `p`, each in its own schema.
struct Twins([Session; 2]);

impl Twins {
    /// Makes the tables, and returns the statements that made the one with indexes.
    async fn create(&mut self, grammar: &mut Grammar, round: u64) -> io::Result<String> {
        let layouts = &grammar.rules["layout"];
        let layout = layouts[round as usize % layouts.len()];
        let (rows, mut made) =
            (grammar.statement("INSERT INTO p {rows}"), grammar.statement(layout));
        for index in grammar.rules["index"].clone() {
            if round == 0 || grammar.rng.random_bool(0.7) {
                made += &format!("; CREATE INDEX {index}");
            }
        }
        if !layout.contains("PARTITION") {
            made += "; CREATE UNIQUE INDEX p_u ON p (u)";
        }
        made += &format!("; {rows}; ANALYZE p");
        let plain = format!("{}; {rows}", grammar.statement("CREATE TABLE p ({columns})"));
        for (session, (schema, sql)) in
            self.0.iter_mut().zip([("paths_indexed", &made), ("paths_plain", &plain)])
        {
            must(
                session,
                &format!("DROP SCHEMA IF EXISTS {schema} CASCADE; CREATE SCHEMA {schema}"),
            )
            .await?;
            must(session, "CREATE EXTENSION IF NOT EXISTS pg_trgm SCHEMA public").await?;
            must(session, "SET TIME ZONE 'Europe/Berlin'").await?;
            must(session, &format!("SET search_path = {schema}, public; {sql}")).await?;
        }
        Ok(made)
    }

    /// Runs a statement on both tables, and returns how the answers differ.
    async fn compare(&mut self, sql: &str, findings: &mut Findings) -> io::Result<Option<String>> {
        let [indexed, plain] = &mut self.0;
        let plan = indexed.run(&format!("EXPLAIN {sql}")).await?.rows;
        let lines: Vec<&str> = plan.iter().flatten().flatten().map(String::as_str).collect();
        let is_shown =
            |path: &&str| lines.iter().any(|line| path.split('\\').all(|word| line.contains(word)));
        findings.covered.extend(PATHS.into_iter().filter(is_shown));
        findings.statements += 1;
        let (ours, theirs) = (indexed.run(sql).await?, plain.run(sql).await?);
        let text = format!(
            "{sql}\n{}\nwith indexes: {}\nwithout: {}",
            lines.join("\n"),
            ours.summary(),
            theirs.summary()
        );
        Ok((ours.error.is_some() || outcome(sql, ours) != outcome(sql, theirs)).then_some(text))
    }
}

/// Runs some rounds, each with a new table and so many statements. The twin is on the second
/// server.
pub async fn compare(
    urls: [&Url; 2],
    seed: u64,
    rounds: std::ops::Range<u64>,
    statements: usize,
) -> io::Result<Findings> {
    let (mut twins, mut findings) =
        (Twins(urls.map(|url| Session::new(url, Arc::default()))), Findings::default());
    for round in rounds {
        let mut grammar = Grammar::new(include_str!("paths.txt"), seed ^ round << 32);
        let (made, before) = (twins.create(&mut grammar, round).await?, findings.differences.len());
        // The first round has all indexes, and tries each kind of condition alone.
        for test in grammar.rules["test"].clone().into_iter().filter(|_| round == 0) {
            let sql = grammar.statement(&format!("SELECT id FROM p WHERE {test}"));
            let found = twins.compare(&sql, &mut findings).await?;
            findings.differences.extend(found);
        }
        for number in 0..statements / USES {
            // The later statements read the writes of their own transaction.
            let is_late = number > statements / USES * 3 / 4;
            if number == statements / USES * 3 / 4 {
                for session in &mut twins.0 {
                    must(session, "BEGIN").await?;
                }
            }
            let writes = number % if is_late { 10 } else { 50 } == 0;
            let text = grammar.expanded(if writes { "{write}" } else { "{query}" });
            for _ in 0..if writes { 1 } else { USES } {
                let found = twins.compare(&grammar.with_values(&text), &mut findings).await?;
                findings.differences.extend(
                    found.map(|finding| format!("round {round}: {finding}\ntable: {made}")),
                );
            }
            // The tables may differ now, or the transaction may have failed.
            if findings.differences.len() > before && (writes || is_late) {
                break;
            }
        }
        for session in &mut twins.0 {
            must(session, "ROLLBACK").await?;
        }
    }
    Ok(findings)
}
