//! `BACKUP`, `RESTORE` and `SHOW BACKUPS` of a session.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_maintenance::backup::{LeftLink, Summary, Wanted};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::{AsOf, BackupCommand, Differences, Restored};
use quorate_planner::types::{PgType, style};
use quorate_proto::Timestamp;

use super::Admin;
use crate::Gateway;
use crate::executor::OutColumn;
use crate::executor::internal::run_as_first_role;
use crate::executor::outcome::Outcome;
use crate::executor::rows::{RowSource, int8, timestamptz, typed_columns};

const DONE: [(&str, PgType); 4] = [
    ("tables", PgType::Int8),
    ("rows", PgType::Int8),
    ("bytes", PgType::Int8),
    ("timestamp", PgType::TimestampTz),
];

/// The columns of the command's rows.
pub(crate) fn columns(command: &BackupCommand) -> Arc<[OutColumn]> {
    typed_columns(shape(command))
}

fn shape(command: &BackupCommand) -> &'static [(&'static str, PgType)] {
    match command {
        BackupCommand::Backup { .. } | BackupCommand::Restore { .. } => &DONE,
        BackupCommand::Show { .. } => quorate_planner::parse::reports::BACKUPS,
    }
}

fn value(summary: &Summary, column: &str) -> Datum<'static> {
    match column {
        "kind" => Datum::from(summary.kind.word().to_owned()),
        "tables" => int8(summary.tables as u64),
        "rows" => int8(summary.rows),
        "bytes" => int8(summary.bytes),
        "scope" => summary.is_whole.map_or(Datum::Null, |is_whole| {
            Datum::from(String::from(if is_whole { "cluster" } else { "tables" }))
        }),
        "restorable_since" => timestamptz(Some(summary.since)),
        _ => timestamptz(Some(summary.timestamp)),
    }
}

/// Links a restored table to an existing one. Returns a warning if the link is not as it was.
fn add_link(gateway: Arc<Gateway>, link: LeftLink) -> BoxFuture<'static, Option<SqlError>> {
    Box::pin(async move {
        let database = link.table.database().unwrap_or(gateway.database());
        let run = |sql| run_as_first_role(gateway.clone(), database.to_owned(), sql);
        let outcome = match &link.statement {
            Err(why) => format!("is not restored: {why}"),
            Ok(sql) => match run(sql.clone()).await.err()? {
                error
                    if error.sqlstate == SqlState::FOREIGN_KEY_VIOLATION
                        && run(format!("{sql} NOT VALID")).await.is_ok() =>
                {
                    String::from("is restored as NOT VALID, because some rows have no parent")
                }
                error => format!("is not restored: {}", error.message),
            },
        };
        Some(link.warning(&outcome))
    })
}

/// The error for a link that has failed after its table became visible.
fn unlinked(warning: &SqlError, statement: &str) -> SqlError {
    let message = format!("the tables are restored, but {}", warning.message);
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_hint(format!("Drop them again, or remove the cause and complete this: {statement}"))
}

impl Admin<'_> {
    /// Runs a backup command.
    pub(crate) async fn backup_command(
        &mut self,
        command: &BackupCommand,
    ) -> Result<Outcome, SqlError> {
        if !self.may_list(command).await? {
            self.privileges().check_superuser("back up and restore")?;
        }
        self.gateway.check_clock()?;
        let (tag, (found, warnings)) = match command {
            BackupCommand::Backup { tables, url, changes, history } => {
                self.restrictions.outside_a_block("BACKUP")?;
                let wanted = Wanted { changes: *changes, history: *history };
                let tables = self.client.qualify(tables);
                let prepared = self.gateway.sessions.prepared_if_available().await;
                let (summary, mut warnings) =
                    self.gateway.backups.backup(&tables, url, wanted).await?;
                warnings.extend(prepared.first().map(|first| {
                    let message = "a backup leaves out the transactions that are only prepared";
                    let count = prepared.len();
                    SqlError::new(SqlState::WARNING, message).with_detail(format!(
                        "At its start, pg_prepared_xacts listed {count}, such as \"{}\".",
                        first.name
                    ))
                }));
                ("BACKUP", (vec![summary], warnings))
            }
            BackupCommand::Restore { what, url, as_of, differences } => {
                self.restrictions.outside_a_block("RESTORE")?;
                self.restrictions.check_may_write("RESTORE")?;
                let upto = as_of.as_ref().map(|as_of| self.timestamp_of(as_of)).transpose()?;
                let mut what = what.clone();
                if let Restored::Tables(tables) = &mut what {
                    for (name, _) in tables {
                        *name = name.with_database(self.client.home.as_deref());
                    }
                }
                let before = self.txn.catalog();
                let restore = self.gateway.restores.restore((&what, *differences), url, upto);
                let ((summary, mut warnings), left) =
                    self.gateway.jobs.run(format!("RESTORE FROM '{url}'"), restore).await?;
                let mut failure = None;
                for link in left {
                    let statement = link.statement.clone().ok();
                    let Some(warning) = add_link(self.gateway.clone(), link).await else {
                        continue;
                    };
                    failure = failure.or(statement.map(|sql| unlinked(&warning, &sql)));
                    warnings.push(warning);
                }
                self.warn_of_constraints(&before).await;
                if let Some(failure) = failure.filter(|_| *differences == Differences::Refused) {
                    warnings.iter().for_each(|warning| self.notices.note(warning));
                    return Err(failure);
                }
                ("RESTORE", (vec![summary], warnings))
            }
            BackupCommand::Show { url } => ("SHOW", self.gateway.backups.list(url).await?),
        };
        // A restore does all its work before it reports that it may not hold everywhere.
        let is_unknown =
            |error: &SqlError| error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN;
        let (unknown, warnings): (Vec<_>, Vec<_>) = warnings.into_iter().partition(is_unknown);
        warnings.iter().for_each(|warning| self.notices.note(warning));
        unknown.into_iter().next().map_or(Ok(()), Err)?;
        let shape = shape(command);
        let row = |summary| shape.iter().map(|(name, _)| value(summary, name)).collect();
        let rows = RowSource::of_values(shape, found.iter().map(row).collect::<Vec<_>>());
        Ok(Outcome::Command { tag: String::from(tag), rows: Some(rows) })
    }

    /// Whether a monitoring role only lists the backups of a schedule. It may name no other place.
    async fn may_list(&self, command: &BackupCommand) -> Result<bool, SqlError> {
        let BackupCommand::Show { url } = command else { return Ok(false) };
        if self.privileges().is_superuser() || !self.reads_all_stats() {
            return Ok(false);
        }
        Ok(self.gateway.schedules.list().await?.iter().any(|schedule| schedule.url == *url))
    }

    /// The end of the given microsecond, because timestamps are displayed truncated to
    /// microseconds.
    fn timestamp_of(&self, as_of: &AsOf) -> Result<Timestamp, SqlError> {
        let now = self.gateway.kv().clock().physical().to_micros();
        let timestamp = style::with(self.settings.style(), || as_of.moment(now))?;
        Ok(last_timestamp_in(timestamp.max(0)))
    }
}

/// The last timestamp within a microsecond since 1970.
fn last_timestamp_in(micros: i64) -> Timestamp {
    // The conversion rounds down, so it reaches the next microsecond only if it is exact.
    let end = Timestamp::from_duration(Duration::from_micros(micros.cast_unsigned() + 1));
    if end.to_micros() > micros { Timestamp(end.0 - 1) } else { end }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_microsecond_includes_its_last_nanosecond() {
        for micros in 1_799_999_999_999_000..1_800_000_000_001_000 {
            let last = last_timestamp_in(micros);
            assert_eq!([last.to_micros(), last.next().to_micros()], [micros, micros + 1]);
        }
    }
}
