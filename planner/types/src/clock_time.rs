//! `time`: a time of day, in microseconds since midnight.

use crate::datetime::{DAY, SECOND, parse_timestamp, with_colons};
use crate::error::{SqlError, SqlResult, SqlState};

/// Reads a time of day: what a timestamp has after its date.
pub fn parse_time(text: &str) -> SqlResult<i64> {
    let wrong = || {
        let message = format!("invalid input syntax for type time: \"{text}\"");
        SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message)
    };
    let trimmed = text.trim();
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
    let has_date = !trimmed.trim_start_matches(|c: char| c.is_ascii_digit()).starts_with(':');
    let moment = match has_date {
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
