//! Backups at fixed times: `CREATE SCHEDULE … FOR BACKUP`, `SHOW SCHEDULES` and what ends them.

use quorate_catalog::names::reader::Reader;
use quorate_types::error::{SqlError, SqlResult};

use crate::backups::{BackupCommand, history, quoted, tables, url};

/// A command about schedules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScheduleCommand {
    /// `CREATE SCHEDULE [IF NOT EXISTS] name FOR BACKUP … RECURRING '…' [FULL BACKUP '…' | ALWAYS]`
    Create {
        /// The schedule's name.
        name: String,
        /// Nothing is done if there is one of that name.
        if_not_exists: bool,
        /// The backup to run each time; it has `changes` set unless every backup is to be full.
        backup: BackupCommand,
        /// When to run, in crontab format.
        recurring: String,
        /// When to take a full backup; `None`: whenever the backups need one.
        full: Option<String>,
    },
    /// `DROP SCHEDULE [IF EXISTS] name`
    Drop {
        /// The schedule's name.
        name: String,
        /// Nothing is done if there is none.
        if_exists: bool,
    },
    /// `PAUSE SCHEDULE name`, `RESUME SCHEDULE name`
    Pause {
        /// The schedule's name.
        name: String,
        /// Whether the schedule is paused from now on.
        paused: bool,
    },
    /// `SHOW SCHEDULES`
    Show,
}

/// The command that begins with this word; `None` if it is about something else.
pub(crate) fn command(first: &str, r: &mut Reader<'_>) -> SqlResult<Option<ScheduleCommand>> {
    let word = if first == "show" { "schedules" } else { "schedule" };
    let known = matches!(first, "create" | "drop" | "pause" | "resume" | "show");
    if !known || !r.take(word) {
        return Ok(None);
    }
    Ok(Some(match first {
        "create" => create(r)?,
        "drop" => {
            let if_exists = r.take_all(&["if", "exists"]);
            ScheduleCommand::Drop { name: r.name()?, if_exists }
        }
        "show" => ScheduleCommand::Show,
        _ => ScheduleCommand::Pause { name: r.name()?, paused: first == "pause" },
    }))
}

fn create(r: &mut Reader<'_>) -> SqlResult<ScheduleCommand> {
    let if_not_exists = r.take_all(&["if", "not", "exists"]);
    let name = r.name()?;
    if !r.take_all(&["for", "backup"]) {
        return Err(r.error());
    }
    let tables = tables(r)?;
    if !r.take("into") {
        return Err(r.error());
    }
    let url = url(r)?;
    let history = history(r)?;
    if !r.take("recurring") {
        return Err(r.error().with_hint("Say when: RECURRING '@daily', or as in a crontab."));
    }
    let recurring = time(r)?;
    let mut changes = true;
    let mut full = None;
    if r.take_all(&["full", "backup"]) {
        changes = !r.take("always");
        full = if changes { Some(time(r)?) } else { None };
    }
    let backup = BackupCommand::Backup { tables, url, changes, history };
    Ok(ScheduleCommand::Create { name, if_not_exists, backup, recurring, full })
}

fn time(r: &mut Reader<'_>) -> SqlResult<String> {
    let hint = "A time as in a crontab is expected, for instance '30 3 * * *' or '@hourly'.";
    quoted(r).map_err(|error: SqlError| error.with_hint(hint))
}
