//! `EXPLAIN`: a plan in the terms and formats of PostgreSQL.
//!
//! `nodes` and `scans` turn operators into PostgreSQL's nodes, with `exprs` as text. `formats`
//! writes the nodes as text, JSON, YAML or XML.

mod exprs;
mod formats;
mod nodes;
mod scans;

use std::sync::Arc;

use quorate_catalog::kv::KvStats;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use self::formats::{Item, Properties, Value};
use crate::executable::supervised;
use crate::plan::Variants;
use crate::{Execution, RowBuffer, Rows, Run};

/// The format of the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the formats of the same names")]
pub enum Format {
    Text,
    Json,
    Yaml,
    Xml,
}

/// The options of an `EXPLAIN`.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent options")]
pub struct Options {
    /// Whether the statement is executed.
    pub analyze: bool,
    /// Whether the columns of each node are shown.
    pub verbose: bool,
    /// Whether estimates are shown.
    pub costs: bool,
    /// Whether the times of nodes are shown.
    pub timing: bool,
    /// Whether the totals of the statement are shown.
    pub summary: bool,
    /// Whether parameters need no values.
    pub generic: bool,
    /// The format.
    pub format: Format,
}

/// The result of an `EXPLAIN`.
#[derive(Debug)]
pub struct Report {
    options: Options,
    plan: Item,
    totals: Properties,
}

fn calls(cost: KvStats) -> Properties {
    let KvStats { ranges, rpc_rounds, consensus_rounds, .. } = cost;
    let all =
        [("Ranges", ranges), ("RPC Rounds", rpc_rounds), ("Consensus Rounds", consensus_rounds)];
    all.into_iter().map(|(name, count)| (name, Value::count(count))).collect()
}

impl Report {
    /// Plans a statement for its values, and executes it if the options say so.
    pub async fn of(
        options: Options,
        plans: &Variants,
        run: Run,
        params: Vec<Datum<'static>>,
    ) -> SqlResult<Self> {
        let (txn, session) = (Arc::clone(&run.txn), Arc::clone(&run.session));
        let since = |began: i64| Value::millis((session.clock_us() - began) as f64);
        let began = session.clock_us();
        let executable = plans.for_values(&run, &params, true)?;
        let mut totals = vec![("Planning Time", since(began))];
        if options.analyze {
            let (before, began, mut count) = (txn.stats(), session.clock_us(), 0);
            match executable.execute(run, params.clone(), true).await? {
                Execution::Command { count: written, .. } => count = written,
                Execution::Rows(mut rows) => {
                    while rows.next().await? {
                        count += 1;
                    }
                }
            }
            totals.push(("Execution Time", since(began)));
            let cost = txn.stats().since(&before);
            let (rows, read) =
                (("Rows", Value::count(count)), ("Rows Read", Value::count(cost.rows_read)));
            totals.insert(
                0,
                ("Actual", Value::Group([vec![rows], calls(cost), vec![read]].concat())),
            );
        }
        let plan =
            supervised(&*session, async { Ok(nodes::of(executable.planned(), options, &params)) })
                .await?;
        Ok(Self { options, plan, totals })
    }

    /// Adds the cost of the statement's commit.
    pub fn add_commit(&mut self, cost: KvStats) {
        self.totals.insert(1, ("Commit", Value::Group(calls(cost))));
    }

    /// The output: a row for each line of text, or one row in another format.
    pub fn rows(&self) -> Rows {
        let totals = if self.options.summary { &self.totals[..] } else { &[] };
        let mut rows = RowBuffer::default();
        formats::write(&self.plan, totals, self.options)
            .into_iter()
            .for_each(|line| rows.push([line.into()]));
        rows.into()
    }
}
