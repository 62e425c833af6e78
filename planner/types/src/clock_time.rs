//! `time`: a time of day, in microseconds since midnight.

use crate::datetime::{DAY, SECOND, days_from_civil, parse_timestamp, with_colons};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::zone::Zone;

/// Reads a time of day: what a timestamp has after its date.
pub fn parse_time(text: &str) -> SqlResult<i64> {
    let wrong = || {
        let message = format!("invalid input syntax for type time: \"{text}\"");
        SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message)
    };
    if without_region(text).is_some() {
        return Err(wrong());
    }
    let trimmed = text.trim();
    if trimmed.eq_ignore_ascii_case("now") {
        return Ok(parse_timestamp(trimmed, false)?.rem_euclid(DAY));
    }
    let trimmed = trimmed.strip_prefix(['t', 'T']).unwrap_or(trimmed);
    // A date may begin with four digits too.
    let spelled_out = with_colons(trimmed).filter(|_| !trimmed.contains(':'));
    let trimmed = spelled_out.as_deref().unwrap_or(trimmed);
    // `24:00:00`, the end of the day, is a valid time.
    if let Some(rest) = trimmed.strip_prefix("24:00") {
        let is_zero = rest.chars().all(|c| matches!(c, ':' | '0' | '.'));
        return if is_zero { Ok(DAY) } else { Err(wrong()) };
    }
    if !trimmed.contains(':') {
        return Err(wrong());
    }
    let moment = match has_date(trimmed) {
        true => parse_timestamp(trimmed, false),
        false => parse_timestamp(&format!("2000-01-01 {trimmed}"), false),
    };
    match moment {
        // A leap second, or rounding, may reach the end of the day.
        Ok(micros) if micros.rem_euclid(DAY) == 0 && trimmed.contains("23:59:") => Ok(DAY),
        Ok(micros) => Ok(micros.rem_euclid(DAY)),
        Err(error) if error.sqlstate == SqlState::DATETIME_FIELD_OVERFLOW => {
            let message = format!("date/time field value out of range: \"{text}\"");
            Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message))
        }
        Err(_) => Err(wrong()),
    }
}

/// Whether a date precedes the time of day in a text.
fn has_date(text: &str) -> bool {
    let text = text.trim_start().trim_start_matches(['t', 'T']);
    text.contains(':') && !text.trim_start_matches(|c: char| c.is_ascii_digit()).starts_with(':')
}

/// Splits a text before its last word, if that may be the name of a zone.
fn split_zone_name(text: &str) -> Option<(&str, &str)> {
    let (time, name) = text.trim().rsplit_once(' ')?;
    let is_other = ["am", "pm", "ad", "bc"].iter().any(|word| name.eq_ignore_ascii_case(word));
    (name.starts_with(|c: char| c.is_ascii_alphabetic()) && !is_other).then_some((time, name))
}

/// The time before the name of a zone whose offset depends on the date, if the text has no date.
pub fn without_region(text: &str) -> Option<&str> {
    let (time, name) = split_zone_name(text).filter(|(time, _)| !has_date(time))?;
    let zone =
        Zone::abbreviated(&name.to_ascii_lowercase()).is_none().then(|| Zone::named(name))??;
    let offset = |(year, month)| zone.offset_at(days_from_civil(year, month, 1) * DAY);
    let offsets = [(1800, 1), (2020, 1), (2020, 7)].map(offset);
    offsets.iter().any(|other| *other != offsets[0]).then_some(time)
}

/// The time before the name of a zone, and the zone's offset in seconds west.
pub(crate) fn split_named_zone(text: &str) -> Option<(&str, i32)> {
    let (time, name) = split_zone_name(text).filter(|_| without_region(text).is_none())?;
    let moment = format!("{} {name}", if has_date(time) { time } else { "2020-01-01 12:00" });
    let west = parse_timestamp(&moment, true).ok()? - parse_timestamp(&moment, false).ok()?;
    Some((time, i32::try_from(west / SECOND).ok().filter(|west| west.abs() < 16 * 3600)?))
}

/// Appends a time of day.
pub fn write_time(micros: i64, out: &mut Vec<u8>) {
    let (seconds, fraction) = (micros / SECOND, micros % SECOND);
    let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
    let mut text = format!("{hours:02}:{minutes:02}:{:02}", seconds % 60);
    if fraction > 0 {
        text.push_str(format!(".{fraction:06}").trim_end_matches('0'));
    }
    out.extend_from_slice(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_and_written_as_postgres_does() {
        let shown = |text: &str| {
            let mut out = Vec::new();
            write_time(parse_time(text).map_err(|e| e.sqlstate.to_string())?, &mut out);
            Ok::<_, String>(String::from_utf8(out).expect("ASCII"))
        };
        for (text, time) in [
            ("04:05", "04:05:00"),
            ("04:05:06.789", "04:05:06.789"),
            ("04:05 PM", "16:05:00"),
            ("24:00:00", "24:00:00"),
            ("23:59:60", "24:00:00"),
            ("T040506", "04:05:06"),
            ("Jan 8 1999 04:05:06-08", "04:05:06"),
            ("2003-04-12 04:05:06", "04:05:06"),
        ] {
            assert_eq!(shown(text).as_deref(), Ok(time), "{text}");
        }
        assert_eq!(shown("25:00"), Err("22008".into()));
        assert_eq!(shown("noon"), Err("22007".into()));
    }
}
