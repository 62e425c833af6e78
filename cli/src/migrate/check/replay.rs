//! Tries the source's schema and the application's statements in a temporary cluster.

use quorate_cli::shell::splitter::{Piece, Splitter};
use quorate_client::ClientError;
use quorate_client::queries::identifier;

use super::{Effect, Report, rights, values};
use crate::demo::Cluster;
use crate::migrate::args::{SourceArgs, matches};
use crate::migrate::definitions::{self, Definitions};
use crate::migrate::dump::{Dumper, Section, Step};
use crate::migrate::error::{MigrateError, Outcome, explained};
use crate::migrate::globals::Globals;
use crate::migrate::left_out::{LeftOut, is_missing};
use crate::migrate::progress::{Progress, Unit};
use crate::migrate::schema::{is_existing_role, run_step};
use crate::migrate::servers::{Server, Session, Side};

/// The most frequent statements that are checked.
const STATEMENTS_MAX: usize = 5_000;
/// The length at which a statement is cut off in a finding.
const SHOWN_CHARACTERS: usize = 300;

/// The error of a statement that Quorate has refused. Any other error ends the check.
pub(super) fn refusal(error: MigrateError) -> Outcome<ClientError> {
    match error {
        MigrateError::Server { error: error @ ClientError::Server(_), .. } => Ok(error),
        other => Err(other),
    }
}

fn report_refused(step: &Step, error: &ClientError, report: &mut Report) {
    let hint = match error {
        ClientError::Server(message) => message.hint.as_ref().map(|hint| format!("{hint} ")),
        _ => None,
    };
    let skip = format!("--skip '{}'", step.object.replace('\'', r"'\''"));
    let skip = if step.object.starts_with("TABLE ") {
        skip + ", which leaves its rows behind"
    } else {
        skip
    };
    let remedy = match () {
        () if step.is_optional => String::from("The move goes on without it."),
        () if is_missing(error.code())
            && report.findings.iter().any(|earlier| earlier.effect == Effect::Blocks) =>
        {
            String::from("It may need an object that is refused above. Settle or skip that one.")
        }
        () => format!(
            "{}Change or drop it in PostgreSQL, or leave it out with {skip}.",
            hint.unwrap_or_default()
        ),
    };
    let effect = if step.is_optional { Effect::Differs } else { Effect::Blocks };
    report.add(effect, &step.object, &explained(error), &remedy);
}

fn report_globals(globals: &Globals, report: &mut Report) {
    for (role, why) in &globals.lost_passwords {
        let problem = format!("its password is not moved, because {why}");
        report.add(
            Effect::Differs,
            &format!("ROLE {role}"),
            &problem,
            "Set it with ALTER ROLE in Quorate.",
        );
    }
    for object in &globals.limited_memberships {
        let problem =
            "a membership has no SET and INHERIT options of its own, and could give more rights";
        report.add(Effect::Blocks, object, problem, "Grant it without them, or pass --skip.");
    }
    if let Some(name) = globals.locale.order.as_ref().filter(|_| globals.locale.is_of_libc) {
        let problem = "ICU sorts instead of the C library, so texts that differ only in \
                       punctuation or symbols may change places";
        let remedy = "Look at queries that depend on that order.";
        report.add(Effect::Differs, &format!("LOCALE {name}"), problem, remedy);
    }
}

/// Creates routines again, this time with a check of their bodies.
async fn check_bodies(steps: &[&Step], scratch: &mut Session, report: &mut Report) -> Outcome {
    for step in steps {
        let Some(rest) = step.sql.strip_prefix("CREATE ") else { continue };
        if rest.starts_with("FUNCTION ") || rest.starts_with("PROCEDURE ") {
            let settings = "SET LOCAL check_function_bodies = on; SET LOCAL search_path TO DEFAULT";
            let again =
                Step { sql: format!("{settings}; CREATE OR REPLACE {rest}"), ..(*step).clone() };
            if let Err(error) = run_step(scratch, &again, "").await {
                let problem = format!(
                    "it is created, but its calls may fail: {}",
                    explained(&refusal(error)?)
                );
                report.add(
                    Effect::Differs,
                    &step.object,
                    &problem,
                    "Rewrite it, unless nothing calls it.",
                );
            }
        }
    }
    Ok(())
}

/// Runs some steps, and returns those that have succeeded.
async fn create<'s>(
    steps: impl Iterator<Item = &'s Step>,
    skipped: &mut LeftOut<'_>,
    scratch: &mut Session,
    report: &mut Report,
) -> Outcome<Vec<&'s Step>> {
    let steps = Vec::from_iter(steps);
    let progress = Progress::begin("trying the schema", steps.len() as u64, Unit::Objects);
    let mut created = Vec::new();
    for (step, count) in steps.into_iter().zip(1..) {
        match run_step(scratch, step, "").await {
            Ok(notices) => {
                created.push(step);
                for notice in notices.iter().filter(|notice| !notice.contains("already")) {
                    let remedy = "See whether the application relies on it.";
                    report.add(Effect::Differs, &step.object, notice, remedy);
                }
            }
            Err(error) if is_existing_role(step, &error) => {}
            Err(error) => match skipped.cause(step, &error).await? {
                Some(cause) => drop(report.dependents.insert(step.object.clone(), cause)),
                None => report_refused(step, &refusal(error)?, report),
            },
        }
        progress.set(count);
    }
    Ok(created)
}

/// Creates the schema in the order of a move. With a `source`, some of its rows are there while the
/// indexes are built.
async fn create_schema(
    (steps, dumper): (&[Step], &Dumper),
    options: &SourceArgs,
    (source, scratch): (Option<&mut Session>, &mut Session),
    report: &mut Report,
) -> Outcome {
    let of = |sections: std::ops::RangeInclusive<Section>| {
        steps.iter().filter(move |of| sections.contains(&of.section) && !options.skips(&of.object))
    };
    let skipped = &mut LeftOut::new(options, dumper);
    let mut created =
        create(of(Section::Roles..=Section::Tables), skipped, scratch, report).await?;
    let filled = match source {
        Some(source) => values::try_all([source, scratch], report).await?,
        None => Vec::new(),
    };
    created
        .extend(create(of(Section::Indexes..=Section::Indexes), skipped, scratch, report).await?);
    // A few rows of each table would violate the foreign keys.
    for table in &filled {
        let empty = format!("ALTER TABLE {0} DISABLE TRIGGER USER; TRUNCATE {0}", table.sql);
        scratch.writer_of(table).await?.run(&empty).await?;
    }
    let last = of(Section::References..=Section::References);
    created.extend(create(last, skipped, scratch, report).await?);
    check_bodies(&created, scratch, report).await
}

/// The text of one query or write of the application, without its comments. Tools choose their
/// queries of the catalog by the server's version, so those do not count.
fn application_statement(text: &str) -> Option<String> {
    let mut splitter = Splitter::default();
    let mut pieces = Vec::from_iter(text.split('\n').flat_map(|line| splitter.push_line(line)));
    pieces.extend(splitter.take().map(Piece::Statement));
    let [Piece::Statement(sql)] = &pieces[..] else { return None };
    let lower = sql.to_lowercase();
    let words = Vec::from_iter(
        lower.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty()),
    );
    let reads_catalog = words
        .windows(2)
        .any(|pair| ["from", "join"].contains(&pair[0]) && pair[1].starts_with("pg_"));
    (!reads_catalog && !words.contains(&"pg_catalog")).then(|| sql.clone())
}

/// Prepares the statements in `pg_stat_statements`. Their constants have become parameters, so only
/// those count that PostgreSQL itself can prepare.
async fn prepare_statements(
    source: &mut Session,
    scratch: &Server,
    report: &mut Report,
) -> Outcome {
    let home =
        "SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'pg_stat_statements'";
    let Some(schema) = source.column(home).await?.pop() else { return Ok(()) };
    let query = format!(
        "SELECT queryid, min(query), sum(calls) FROM {schema}.pg_stat_statements
         WHERE dbid = (SELECT oid FROM pg_database WHERE datname = current_database())
             AND queryid IS NOT NULL GROUP BY 1 ORDER BY 3 DESC LIMIT {STATEMENTS_MAX}"
    );
    let rows = match source.rows(&query).await {
        // The library is not loaded.
        Err(error) if error.code() == Some("55000") => return Ok(()),
        rows => rows?,
    };
    let mut sides = [source.server.connect_plainly().await?, scratch.connect_plainly().await?];
    let track = "SET pg_stat_statements.track_utility = off";
    sides[0].try_run(&format!("SET log_min_messages = fatal; {track}")).await?;
    sides[0].run("SET default_transaction_read_only = on; SET lock_timeout = '1s'").await?;
    let progress = Progress::begin("preparing statements", rows.len() as u64, Unit::Objects);
    let mut count = 0;
    for (row, number) in rows.iter().zip(1..) {
        progress.set(number);
        let Some(sql) = application_statement(row.text(1)) else { continue };
        let prepare = format!("PREPARE checked AS {sql}\n; DEALLOCATE checked");
        if let Err(error) = sides[0].run(&prepare).await {
            refusal(error)?;
            continue;
        }
        count += 1;
        if let Err(error) = sides[1].run(&prepare).await {
            let shown = Vec::from_iter(sql.split_whitespace()).join(" ");
            let shown = String::from_iter(shown.chars().take(SHOWN_CHARACTERS));
            let problem =
                format!("{}, in {shown} ({} calls)", explained(&refusal(error)?), row.text(2));
            let object = format!("STATEMENT {}", row.text(0));
            let remedy = format!(
                "Change the application, or pass --skip '{object}' if it no longer runs this."
            );
            report.add(Effect::Blocks, &object, &problem, &remedy);
        }
    }
    report.statements = Some(count);
    Ok(())
}

/// Creates the source's roles and schema in a new database of a cluster, which it returns.
async fn replay(
    url: &str,
    (source, with_rows): (&mut Session, bool),
    options: &SourceArgs,
    report: &mut Report,
) -> Outcome<Server> {
    let plain = "sslmode=disable&channel_binding=disable&target_session_attrs=any";
    let first = Server::parse(Side::Quorate, &format!("{url}?{plain}"))?;
    let target = first.with_database("checked");
    let mut globals = Globals::read(source, &target).await?;
    report_globals(&globals, report);
    let create = format!("CREATE DATABASE {}", identifier(&target.target.database));
    let mut session = first.connect().await?;
    if let Err(error) = session.run(&format!("{create} {}", globals.locale.options)).await {
        let remedy = "Dump the database into one with another locale first.";
        report.add(Effect::Blocks, "LOCALE", &explained(&refusal(error)?), remedy);
        session.run(&create).await?;
    }
    let dumper = Dumper::new(source, options).await?;
    globals.steps.extend(dumper.steps().await?);
    let sessions = (with_rows.then_some(source), &mut target.connect().await?);
    create_schema((&globals.steps, &dumper), options, sessions, report).await?;
    Ok(target)
}

async fn scratch_cluster() -> Outcome<Cluster> {
    let cluster = Cluster::private(1).await;
    cluster.map_err(|error| MigrateError::Refused(format!("no temporary cluster: {error}")))
}

/// Adds what a temporary cluster refuses, and its notices.
pub(super) async fn examine(
    source: &mut Session,
    options: &SourceArgs,
    with_statements: bool,
    report: &mut Report,
) -> Outcome {
    let cluster = scratch_cluster().await?;
    let examining = async {
        let target = replay(&cluster.url(), (source, true), options, report).await?;
        rights::examine([source, &mut target.connect().await?], options, report).await?;
        if with_statements { prepare_statements(source, &target, report).await } else { Ok(()) }
    };
    let result = examining.await;
    cluster.end().await;
    result
}

/// The definitions that the source's schema has in Quorate.
///
/// # Errors
/// Also if Quorate refuses an object that is neither left out nor accepted.
pub async fn definitions_in_quorate(
    source: &mut Session,
    options: &SourceArgs,
    accepted: &[String],
) -> Outcome<Definitions> {
    let cluster = scratch_cluster().await?;
    let mut report = Report::default();
    let reading = async {
        let target = replay(&cluster.url(), (source, false), options, &mut report).await?;
        definitions::read(&mut target.connect().await?).await
    };
    let result = reading.await;
    cluster.end().await;
    // Roles are not followed.
    let is_of_roles =
        |object: &str| ["ROLE ", "MEMBERSHIP "].iter().any(|kind| object.starts_with(kind));
    report.findings.retain(|found| found.effect == Effect::Blocks && !is_of_roles(&found.object));
    report.findings.retain(|found| !matches(accepted, &found.object));
    for found in &mut report.findings {
        found.remedy.push_str(" If Quorate has an equal one, name it with --accept.");
    }
    report.dependents.clear();
    report.enforce(options).and(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_single_statements_of_the_application_are_prepared() {
        let kept = |text| application_statement(text).is_some();
        assert!(kept("SELECT ';' FROM t -- ;\nWHERE a = $1"));
        assert!(!kept("SELECT 1; DROP TABLE t") && !kept("SELECT * FROM pg_class") && !kept("\\q"));
    }
}
