//! Creates the source's objects in Quorate, and notices when they change.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::queries::literal;
use quorate_client::{Answer, ClientError};

use super::dump::{Dumper, Section, Step};
use super::error::{MigrateError, Outcome, refuse};
use super::globals::Globals;
use super::left_out::LeftOut;
use super::progress::{Progress, Unit};
use super::servers::{Session, Side};
use super::state::{Move, Phase};
use crate::output::say;

/// Runs a step and then another statement in one transaction, and returns the step's notices.
pub async fn run_step(session: &mut Session, step: &Step, then: &str) -> Outcome<Vec<String>> {
    let failed = |error| Side::Quorate.failed(error).about(&step.object);
    let start =
        "BEGIN; SET LOCAL check_function_bodies = off; SET LOCAL client_min_messages = notice";
    let sql = format!("{start}; {};\n{then}; COMMIT", step.sql);
    session.wire.query(&sql).await.map_err(failed)?;
    let mut notices = Vec::new();
    let mut failure = None;
    loop {
        match session.wire.answer().await.map_err(failed)? {
            Answer::Notice(notice) => notices.push(notice.message),
            Answer::Error(error) => failure = Some(error),
            Answer::Ready => break,
            _ => {}
        }
    }
    let Some(error) = failure else { return Ok(notices) };
    session.run("ROLLBACK").await?;
    Err(failed(ClientError::Server(Box::new(error))))
}

/// Whether a step would create a role that exists. Such a role is left as it is.
pub fn is_existing_role(step: &Step, error: &MigrateError) -> bool {
    step.object.starts_with("ROLE ") && error.code() == Some("42710")
}

fn record(step: &Step, is_skipped: bool) -> String {
    let digest = step.digest();
    let object = literal(&step.object);
    let is_of_schema = step.section != Section::Roles;
    format!(
        "INSERT INTO quorate_migrate.steps
         VALUES ('{digest}', {object}, {is_of_schema}, {is_skipped})"
    )
}

/// Up to ten names, separated by commas.
pub fn listed<'n>(names: impl IntoIterator<Item = &'n str>) -> String {
    let names = Vec::from_iter(BTreeSet::from_iter(names));
    match names.split_at_checked(10) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

impl Move {
    /// What runs `pg_dump` on the source.
    pub async fn dumper(&self) -> Outcome<Dumper> {
        Dumper::new(&self.postgres, &self.options.source).await
    }

    /// The objects of the schema's steps that have run, by their digests.
    async fn recorded(&mut self) -> Outcome<BTreeMap<String, String>> {
        let query = "SELECT digest, object FROM quorate_migrate.steps WHERE is_of_schema";
        let rows = self.quorate.rows(query).await?;
        Ok(rows.iter().map(|row| (row.text(0).to_owned(), row.text(1).to_owned())).collect())
    }

    /// The objects in which the source's schema, given as its steps, differs from what was created.
    pub async fn changed_objects(&mut self, steps: &[Step]) -> Outcome<Vec<String>> {
        let mut gone = self.recorded().await?;
        let is_due = |step: &Step| match self.state.phase {
            Phase::Tables => false,
            Phase::Rows | Phase::Indexes => step.section == Section::Tables,
            _ => true,
        };
        let new = steps.iter().filter(|step| gone.remove(&step.digest()).is_none() && is_due(step));
        let new = Vec::from_iter(new.map(|step| step.object.clone()));
        Ok(new.into_iter().chain(gone.into_values()).collect())
    }

    /// Checks that there are none.
    pub async fn check_unchanged(&mut self, steps: &[Step]) -> Outcome {
        let objects = listed(self.changed_objects(steps).await?.iter().map(String::as_str));
        if objects.is_empty() {
            return Ok(());
        }
        let remedy = match self.state.phase >= Phase::Following {
            true => "When both sides have the change, run `follow --accept-schema`",
            false => "Undo that, or run `finish`, drop the new database and begin again",
        };
        refuse(format!("the schema of PostgreSQL has changed: {objects}. {remedy}."))
    }

    /// Records the source's present schema as the one that Quorate has.
    pub async fn record_schema(&mut self, steps: &[Step]) -> Outcome {
        let mut gone = self.recorded().await?;
        let options = self.with_left_out().await?;
        let mut statements = Vec::new();
        for step in steps {
            if gone.remove(&step.digest()).is_none() {
                statements.push(record(step, options.skips(&step.object)));
            }
        }
        let delete =
            |digest| format!("DELETE FROM quorate_migrate.steps WHERE digest = '{digest}'");
        statements.extend(gone.keys().map(delete));
        self.quorate.run(&statements.join(";")).await
    }

    /// Creates the roles, and gives the new database its owner, rights and settings.
    pub async fn create_roles(&mut self) -> Outcome {
        let globals = Globals::read(&mut self.postgres, &self.quorate.server).await?;
        self.create(&globals.steps, Section::Roles).await
    }

    /// Runs the steps of a section that have not run. Each commits with its record.
    pub async fn create(&mut self, steps: &[Step], section: Section) -> Outcome {
        let done = BTreeSet::from_iter(
            self.quorate.column("SELECT digest FROM quorate_migrate.steps").await?,
        );
        let is_left = |step: &&Step| step.section == section && !done.contains(&step.digest());
        let left = Vec::from_iter(steps.iter().filter(is_left));
        let what = match section {
            Section::Roles => "roles and settings",
            Section::Tables => "tables, types and routines",
            Section::Indexes => "indexes and constraints",
            Section::References => "foreign keys and rights",
        };
        let options = self.with_left_out().await?;
        let dumper = self.dumper().await?;
        let mut skipped = LeftOut::new(&options, &dumper);
        let progress = Progress::begin(what, left.len() as u64, Unit::Objects);
        for (step, count) in left.iter().zip(1..) {
            let left_out = match self.options.source.skips(&step.object) {
                true => Some(String::from("as asked")),
                false => match run_step(&mut self.quorate, step, &record(step, false)).await {
                    Ok(_) => None,
                    Err(error) if is_existing_role(step, &error) => {
                        Some("it exists, and stays as it is".into())
                    }
                    Err(error) if step.is_optional && !error.may_pass() => Some(error.to_string()),
                    Err(error) => match skipped.cause(step, &error).await? {
                        Some(object) => Some(format!("it needs {object}")),
                        None => return Err(error),
                    },
                },
            };
            if let Some(why) = left_out {
                self.quorate.run(&record(step, true)).await?;
                say!("left out {}: {why}", step.object);
            }
            progress.set(count);
        }
        drop(progress);
        if !left.is_empty() {
            say!("{what}: {} objects", left.len());
        }
        Ok(())
    }

    /// Checks that both sides have the same tables with the same columns.
    pub async fn check_same_tables(&mut self) -> Outcome {
        let mut shapes = BTreeMap::<_, Vec<_>>::new();
        for side in [Side::Postgres, Side::Quorate] {
            for table in self.tables(side).await? {
                let names =
                    BTreeSet::from_iter(table.columns.into_iter().map(|column| column.name));
                shapes.entry(table.label).or_default().push(names);
            }
        }
        shapes.retain(|_, sides| !matches!(&sides[..], [one, other] if one == other));
        if shapes.is_empty() {
            return Ok(());
        }
        refuse(format!(
            "these tables are missing on one side, or have other columns: {}. Make them equal, and \
             run `follow --accept-schema`.",
            listed(shapes.keys().map(String::as_str))
        ))
    }
}
