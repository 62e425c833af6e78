//! Backups at fixed times: `CREATE SCHEDULE … FOR BACKUP`, `SHOW SCHEDULES` and what ends them.

use quorate_catalog::names::reader::Reader;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;

use crate::backups::{BackupCommand, history, quoted, tables, url};

/// A command about schedules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScheduleCommand {
    /// `CREATE SCHEDULE [IF NOT EXISTS] name FOR BACKUP … RECURRING '…' [FULL BACKUP '…' | ALWAYS]
    /// [KEEP …]`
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
        /// Which backups stay.
        keep: Keep,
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

/// `KEEP [LAST n] [FOR 'interval']`. With neither, all backups stay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Keep {
    /// So many of the newest backups stay.
    pub last: Option<u64>,
    /// What is needed to go back so many seconds stays.
    pub seconds: Option<u64>,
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
    r.expect_words(&["for", "backup"])?;
    let tables = tables(r)?;
    r.expect_word("into")?;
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
    Ok(ScheduleCommand::Create { name, if_not_exists, backup, recurring, full, keep: keep(r)? })
}

fn keep(r: &mut Reader<'_>) -> SqlResult<Keep> {
    if !r.take("keep") {
        return Ok(Keep::default());
    }
    let last = r.take("last").then(|| count(r)).transpose()?;
    let seconds = r.take("for").then(|| seconds(&quoted(r)?)).transpose()?;
    match (last, seconds) {
        (None, None) => Err(r.error().with_hint("Write KEEP LAST 10, or KEEP FOR '30 days'.")),
        (Some(0), _) | (_, Some(0)) => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "KEEP needs a positive count or time",
        )),
        _ => Ok(Keep { last, seconds }),
    }
}

fn count(r: &mut Reader<'_>) -> SqlResult<u64> {
    let error = r.error();
    r.advance().and_then(|next| next.token.to_string().parse().ok()).ok_or(error)
}

/// An interval as whole seconds, or 0 if it is negative. A month counts as 31 days, so that no
/// backup goes early.
fn seconds(text: &str) -> SqlResult<u64> {
    let Datum::Interval(span) = from_text(text, PgType::Interval)? else { return Ok(0) };
    let days = i64::from(span.months) * 31 + i64::from(span.days);
    Ok(u64::try_from(days * 86_400 + span.micros / 1_000_000).unwrap_or(0))
}

fn time(r: &mut Reader<'_>) -> SqlResult<String> {
    let hint = "A time as in a crontab is expected, for instance '30 3 * * *' or '@hourly'.";
    quoted(r).map_err(|error: SqlError| error.with_hint(hint))
}
