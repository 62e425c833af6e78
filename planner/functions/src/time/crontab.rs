//! The times of a schedule, written as in a crontab. Times are seconds since 1970.

use std::str::FromStr;

use chrono::{DateTime, Utc};
use croner::Cron;
use quorate_types::error::{SqlError, SqlState};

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
    let cron = Cron::from_str(line).map_err(|error| invalid(line, &error.to_string()))?;
    let after = DateTime::<Utc>::from_timestamp(after.cast_signed(), 0).unwrap_or_default();
    let next = cron.find_next_occurrence(&after, false).ok();
    Ok(next.and_then(|next| u64::try_from(next.timestamp()).ok()))
}

/// The line that a new schedule stores.
///
/// In Vixie cron a day must match both day fields if one of them begins with `*`, as `*/2` does.
/// croner requires both only if the day of the week begins with `+`, so that sign is added. Lines
/// that are already stored keep their meaning, and older releases read the new ones correctly.
///
/// # Errors
/// `22023` if the line is invalid, or names no time after `now`.
pub fn to_store(line: &str, now: u64) -> Result<String, SqlError> {
    next_time(line, now)?;
    let stored = match line.split_whitespace().collect::<Vec<_>>()[..] {
        [minute, hour, day, month, weekday] if needs_both(day, weekday) => {
            format!("{minute} {hour} {day} {month} +{weekday}")
        }
        _ => line.to_owned(),
    };
    match next_time(&stored, now)? {
        Some(_) => Ok(stored),
        None => Err(invalid(line, "that time never comes")),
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
