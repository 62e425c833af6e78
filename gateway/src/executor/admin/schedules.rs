//! `CREATE SCHEDULE`, `SHOW SCHEDULES` and related statements.

use std::sync::Arc;

use quorate_maintenance::backup::{Retention, Schedule, missing};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::reports::SCHEDULES;
use quorate_planner::parse::{BackupCommand, ScheduleCommand};
use quorate_proto::Timestamp;

use super::Admin;
use crate::executor::OutColumn;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::rows::{RowSource, timestamptz, typed_columns};

/// The columns of the command's rows; `None` if it has none.
pub(crate) fn columns(command: &ScheduleCommand) -> Option<Arc<[OutColumn]>> {
    (*command == ScheduleCommand::Show).then(|| typed_columns(SCHEDULES))
}

fn shown(schedule: &Schedule) -> Vec<Datum<'static>> {
    let text = |text: &str| Datum::from(text.to_owned());
    let full = if schedule.always_full { Some("ALWAYS") } else { schedule.full.as_deref() };
    let state = match (schedule.running, schedule.paused) {
        (Some(_), _) => "running",
        (None, true) => "paused",
        (None, false) => "waiting",
    };
    vec![
        text(&schedule.name),
        text(&schedule.statement()),
        text(&schedule.recurring),
        full.map(String::from).map_or(Datum::Null, Datum::from),
        text(state),
        timestamptz(schedule.next()),
        timestamptz(schedule.last),
        schedule.error.clone().map_or(Datum::Null, Datum::from),
        schedule.retention.map_or(Datum::Null, |retention| retention.to_string().into()),
    ]
}

impl Admin<'_> {
    /// Turns an error into a notice if the statement has `IF [NOT] EXISTS`.
    pub(super) fn skip(&mut self, allowed: bool, mut error: SqlError) -> Result<(), SqlError> {
        if !allowed {
            return Err(error);
        }
        error.message.push_str(", skipping");
        self.notices.note(&error);
        Ok(())
    }

    /// Runs a schedule command.
    pub(crate) async fn schedule_command(
        &mut self,
        command: &ScheduleCommand,
    ) -> Result<Outcome, SqlError> {
        if *command != ScheduleCommand::Show || !self.reads_all_stats() {
            self.privileges().check_superuser("schedule backups")?;
        }
        match command {
            ScheduleCommand::Show => {
                let rows: Vec<_> = self.gateway.schedules.list().await?.iter().map(shown).collect();
                let rows = RowSource::of_values(SCHEDULES, rows);
                Ok(Outcome::Command { tag: String::from("SHOW"), rows: Some(rows) })
            }
            ScheduleCommand::Create { name, if_not_exists, backup, recurring, full, keep } => {
                self.restrictions.outside_a_block("CREATE SCHEDULE")?;
                let BackupCommand::Backup { tables, url, changes, history } = backup else {
                    return Err(SqlError::internal("a schedule of something else"));
                };
                let schedule = Schedule {
                    name: name.clone(),
                    id: 0,
                    tables: self.client.qualify(tables),
                    url: url.clone(),
                    always_full: !changes,
                    history: *history,
                    recurring: recurring.clone(),
                    full: full.clone(),
                    paused: false,
                    since: Timestamp::ZERO,
                    full_since: Timestamp::ZERO,
                    running: None,
                    last: None,
                    error: None,
                    retention: keep
                        .last
                        .or(keep.seconds)
                        .map(|_| Retention { last: keep.last, seconds: keep.seconds }),
                };
                let (created, warnings) = self.gateway.schedules.create(schedule).await?;
                self.notices.warn_all(warnings);
                if !created {
                    let message = format!("schedule \"{name}\" already exists");
                    let error = SqlError::new(SqlState::DUPLICATE_OBJECT, message);
                    self.skip(*if_not_exists, error)?;
                }
                Ok(tag("CREATE SCHEDULE"))
            }
            ScheduleCommand::Drop { name, if_exists } => {
                self.restrictions.outside_a_block("DROP SCHEDULE")?;
                if !self.gateway.schedules.remove(name).await? {
                    self.skip(*if_exists, missing(name))?;
                }
                Ok(tag("DROP SCHEDULE"))
            }
            ScheduleCommand::Pause { name, paused } => {
                let done = if *paused { "PAUSE SCHEDULE" } else { "RESUME SCHEDULE" };
                self.restrictions.outside_a_block(done)?;
                self.gateway.schedules.set_paused(name, *paused).await?;
                Ok(tag(done))
            }
        }
    }
}
