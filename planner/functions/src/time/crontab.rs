//! The times of a schedule, written as in a crontab. Times are seconds since 1970.

use std::str::FromStr;

use chrono::{DateTime, Datelike as _, NaiveDate, TimeZone, Utc};
use croner::Cron;
use quorate_types::Zone;
use quorate_types::error::{SqlError, SqlState};
use quorate_types::keyenc::Datum;

use super::chrono_zone::ChronoZone;
use crate::cast::string;
use crate::registry::Registry;

/// Minute, hour, day of the month, month and day of the week.
const FIELDS: usize = 5;

fn invalid(line: &str, why: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid time \"{line}\": {why}"))
        .with_hint("It is written as in a crontab, for instance '30 3 * * *' or '@hourly'.")
}

/// The first time after `after` that a crontab line matches; `None` if there is none.
///
/// # Errors
/// `22023` if the line is invalid.
pub fn next_time(line: &str, after: u64) -> Result<Option<u64>, SqlError> {
    Ok(next_in(&parsed(line)?, after, &Utc))
}

fn parsed(line: &str) -> Result<Cron, SqlError> {
    Cron::from_str(line).map_err(|error| invalid(line, &error.to_string()))
}

fn instant<Z: TimeZone>(seconds: u64, zone: &Z) -> DateTime<Z> {
    DateTime::from_timestamp(seconds.cast_signed(), 0).unwrap_or_default().with_timezone(zone)
}

fn next_in(cron: &Cron, after: u64, zone: &impl TimeZone) -> Option<u64> {
    let next = cron.find_next_occurrence(&instant(after, zone), false).ok()?;
    u64::try_from(next.timestamp()).ok()
}

/// The search for a day that never comes takes long, so the days are tested first.
fn is_due_in(cron: &Cron, (since, until): (u64, u64), zone: &impl TimeZone) -> bool {
    let days = instant(since, zone).date_naive().iter_days();
    let matches = |day: NaiveDate| {
        let weekday = croner::Weekday::from_days_from_sunday(day.weekday().num_days_from_sunday());
        let is_day = cron.pattern.day_match(day.year(), day.month(), day.day(), weekday);
        cron.pattern.month_match(day.month()).unwrap_or(false) && is_day.unwrap_or(false)
    };
    days.take_while(|day| *day <= instant(until, zone).date_naive()).any(matches)
        && next_in(cron, since, zone).is_some_and(|next| next <= until)
}

/// Whether a valid line matches a time after `since`, up to and including `until`.
pub fn is_due(line: &str, since: u64, until: u64) -> bool {
    parsed(line).is_ok_and(|cron| is_due_in(&cron, (since, until), &Utc))
}

/// Like [`is_due`], for the schedule of a job of `pg_cron`. That may be a number of seconds, and
/// has `$` for the last day of a month.
///
/// # Errors
/// `22023` if the schedule is invalid, `0A000` for `@reboot`.
pub fn is_job_due(
    schedule: &str,
    (since, until): (u64, u64),
    zone: Zone,
) -> Result<bool, SqlError> {
    let wrong = || {
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid schedule: {schedule}"))
            .with_hint("Use cron format (e.g. 5 4 * * *), or interval format '[1-59] seconds'")
    };
    let lower = schedule.to_ascii_lowercase();
    let line = match Vec::from_iter(lower.split_whitespace().take(6))[..] {
        [count, "second" | "seconds"] => {
            let step = count.parse().ok().filter(|step: &u64| (1..60).contains(step));
            return step.map(|step| since / step < until / step).ok_or_else(wrong);
        }
        ["@reboot" | "@restart"] => {
            return Err(SqlError::unsupported(format_args!("the schedule {schedule}"))
                .with_hint("A cluster does not restart as a whole."));
        }
        ["@midnight"] => String::from("@daily"),
        [name] => name.to_owned(),
        [minute, hour, day, month, weekday] => {
            as_vixie_reads(&format!("{minute} {hour} {} {month} {weekday}", day.replace('$', "L")))
        }
        _ => return Err(wrong()),
    };
    let cron = parsed(&line).map_err(|_| wrong())?;
    Ok(is_due_in(&cron, (since, until), &ChronoZone(zone)))
}

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_check_schedule(text) bool", |_, v| {
        is_job_due(string(&v[0])?, (0, 0), Zone::utc()).map(|_| Datum::Bool(true))
    });
}

/// The line that a new schedule stores.
///
/// In Vixie cron a day must match both day fields if one of them begins with `*`, as `*/2` does.
/// croner requires both only if the day of the week begins with `+`, so that sign is added. Lines
/// that are already stored keep their meaning.
///
/// # Errors
/// `22023` if the line is invalid, or names no time after `now`.
pub fn to_store(line: &str, now: u64) -> Result<String, SqlError> {
    next_time(line, now)?;
    let stored = as_vixie_reads(line);
    match next_time(&stored, now)? {
        Some(_) => Ok(stored),
        None => Err(invalid(line, "that time never comes")),
    }
}

fn as_vixie_reads(line: &str) -> String {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        [minute, hour, day, month, weekday] if needs_both(day, weekday) => {
            format!("{minute} {hour} {day} {month} +{weekday}")
        }
        _ => line.to_owned(),
    }
}

fn needs_both(day: &str, weekday: &str) -> bool {
    let is_restricted = |field: &str| field != "*" && field != "?";
    (day.starts_with('*') || weekday.starts_with('*'))
        && is_restricted(day)
        && is_restricted(weekday)
        && !weekday.starts_with('+')
}

/// A warning for a line with more fields than a crontab has, which is easily misread.
pub fn warning(line: &str) -> Option<String> {
    let fields = line.split_whitespace().count();
    (fields > FIELDS).then(|| {
        format!(
            "\"{line}\" has {fields} fields, so the first is the second and not the minute; a line \
             of a crontab has {FIELDS}"
        )
    })
}
