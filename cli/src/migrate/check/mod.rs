//! `check`: finds what Quorate would refuse or do differently, and changes nothing.
//!
//! * `owners` finds code that PostgreSQL would run with a superuser's rights.
//! * `paths` finds routines that would fail there without a search path.
//! * `replay` creates the schema in a temporary cluster, and prepares the application's statements.
//! * `rights` compares the owners and privileges there with the source's.
//! * `source` asks the source's catalog for what a dump does not show.
//! * `values` tries rows in that cluster.
//! * `shard_keys` follows the foreign keys.

mod owners;
mod paths;
mod replay;
mod rights;
mod shard_keys;
mod source;
mod values;

use std::collections::BTreeMap;

pub use owners::owners_code;
pub use paths::paths_of_routines;
pub use replay::definitions_in_quorate;
use serde::Serialize;
pub use source::{identities, large_objects, without_equality};

use super::args::SourceArgs;
use super::dump::Dumper;
use super::error::{MigrateError, Outcome, refuse};
use super::schema::listed;
use super::servers::{Server, Session, Side};
use crate::output::say;

/// What a finding means for the move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Effect {
    /// The move cannot be made until this is settled.
    Blocks,
    /// The move can be made, and something is different afterwards.
    Differs,
}

/// Something that the operator has to know about an object.
#[derive(Debug, Clone, Serialize)]
struct Finding {
    effect: Effect,
    object: String,
    problem: String,
    remedy: String,
}

/// The result of a check.
#[derive(Debug, Default, Serialize)]
struct Report {
    is_blocked: bool,
    findings: Vec<Finding>,
    /// The number of the application's statements that were prepared; `None` without
    /// `pg_stat_statements`.
    statements: Option<usize>,
    shard_groups: Vec<shard_keys::Group>,
    /// The objects that cannot be created without a skipped one, each with that one.
    #[serde(skip)]
    dependents: BTreeMap<String, String>,
}

impl Report {
    fn add(&mut self, effect: Effect, object: &str, problem: &str, remedy: &str) {
        let [object, problem, remedy] = [object, problem, remedy].map(str::to_owned);
        self.findings.push(Finding { effect, object, problem, remedy });
    }

    /// Drops the findings on objects that are left out, and puts those that block first.
    fn settle(&mut self, options: &SourceArgs) {
        let dependents = std::mem::take(&mut self.dependents);
        self.findings
            .retain(|of| !options.skips(&of.object) && !dependents.contains_key(&of.object));
        let mut others = BTreeMap::<_, Vec<_>>::new();
        for (object, cause) in &dependents {
            if object.starts_with("TABLE ") && !object.starts_with("TABLE ATTACH ") {
                let problem = format!("it is left out with its rows, because it needs {cause}");
                self.add(Effect::Differs, object, &problem, "Change it in PostgreSQL to keep it.");
            } else {
                others.entry(cause).or_default().push(object.as_str());
            }
        }
        for (cause, objects) in others {
            let problem =
                format!("these objects need it, and are left out too: {}", listed(objects));
            self.add(Effect::Differs, cause, &problem, "See whether the application needs them.");
        }
        self.findings.sort_by_key(|finding| finding.effect);
        self.is_blocked = self.findings.iter().any(|finding| finding.effect == Effect::Blocks);
    }

    fn print_findings(&self) {
        for Finding { effect, object, problem, remedy } in &self.findings {
            let effect = if *effect == Effect::Blocks { "BLOCKS " } else { "differs" };
            let [object, problem] =
                [object, problem].map(|text| text.replace(char::is_control, " "));
            say!("{effect} {object}: {problem}\n        {remedy}");
        }
    }

    /// Prints the findings, and fails if one blocks the move.
    fn enforce(mut self, options: &SourceArgs) -> Outcome {
        self.settle(options);
        self.print_findings();
        match self.is_blocked {
            true => refuse("the move is blocked, and nothing more was changed"),
            false => Ok(()),
        }
    }
}

async fn examine(
    options: &SourceArgs,
    is_live: bool,
    with_statements: bool,
) -> Outcome<(Report, Session)> {
    let mut source = Server::parse(Side::Postgres, &options.url)?.connect().await?;
    if source.row("SELECT version() ~ 'Quorate'").await?.is_true(0)
        || source.wire.major_version() < 13
    {
        return refuse("the source must be PostgreSQL 13 or later");
    }
    // A missing program is named before any long work.
    Dumper::new(&source, options).await?;
    let mut report = Report::default();
    source::examine(&mut source, &mut report).await?;
    if is_live {
        source::examine_replication(&mut source, &mut report).await?;
        paths::examine(&mut source, Effect::Differs, &mut report).await?;
    }
    replay::examine(&mut source, options, with_statements, &mut report).await?;
    Ok((report, source))
}

/// Checks the source before anything is created.
pub async fn before_beginning(options: &SourceArgs, is_live: bool) -> Outcome {
    examine(options, is_live, false).await?.0.enforce(options)
}

/// Checks the source before its tables are published, which can make their updates fail.
pub async fn before_following(source: &mut Session, options: &SourceArgs) -> Outcome {
    let mut report = Report::default();
    source::examine_replication(source, &mut report).await?;
    report.findings.retain(|finding| finding.effect == Effect::Blocks);
    report.enforce(options)
}

/// `quorate migrate check`
pub async fn run(options: &SourceArgs, is_live: bool, as_json: bool) -> Outcome<u8> {
    let (mut report, mut source) = examine(options, is_live, true).await?;
    report.shard_groups = shard_keys::suggest(&mut source).await?;
    report.settle(options);
    if as_json {
        let json = serde_json::to_string_pretty(&report);
        say!("{}", json.map_err(|error| MigrateError::Refused(error.to_string()))?);
        return Ok(report.is_blocked.into());
    }
    report.print_findings();
    match report.statements {
        Some(count) => say!("\n{count} statements of the application were prepared."),
        None => say!("\nNo statements were checked: the database lacks pg_stat_statements."),
    }
    for group in &report.shard_groups {
        say!("\nThe foreign keys suggest a shard group around {}:", group.root);
        group.statements.iter().for_each(|statement| say!("  {statement}"));
    }
    match report.findings.iter().filter(|finding| finding.effect == Effect::Blocks).count() {
        0 => say!("\nNothing blocks the move."),
        count => say!("\nFindings that block the move: {count}."),
    }
    Ok(report.is_blocked.into())
}
