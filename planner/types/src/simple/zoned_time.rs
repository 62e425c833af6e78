//! `time with time zone`, stored as the time in UTC followed by the zone's offset in seconds west.

use super::{Simple, damaged, wrong};
use crate::clock_time::{parse_time, write_time};
use crate::datetime::PARSING_FACTOR;
use crate::datetime::{DAY, SECOND};
use crate::error::{SqlResult, SqlState};
use crate::{style, watchdog, zone};

/// A time of day, and how many seconds west of UTC it is meant.
pub fn bytes_of(micros: i64, west: i32) -> Vec<u8> {
    let utc = micros + i64::from(west) * SECOND;
    let mut out = (utc as u64 ^ 1 << 63).to_be_bytes().to_vec();
    out.extend_from_slice(&(west as u32 ^ 1 << 31).to_be_bytes());
    out
}

/// Time of day and zone of a value.
///
/// # Errors
/// `XX001`
pub fn parts(bytes: &[u8]) -> SqlResult<(i64, i32)> {
    let Some((utc, west)) = bytes.split_first_chunk::<8>() else {
        return Err(damaged(Simple::TimeTz));
    };
    let west: [u8; 4] = west.try_into().map_err(|_| damaged(Simple::TimeTz))?;
    let utc = (u64::from_be_bytes(*utc) ^ 1 << 63) as i64;
    let west = (u32::from_be_bytes(west) ^ 1 << 31) as i32;
    Ok((utc - i64::from(west) * SECOND, west))
}

/// The offset at the end of a text, `+02`, `-05:30` or `Z`, in seconds west, and what is before it.
fn split_zone(text: &str) -> Option<(&str, i32)> {
    if let Some(time) = text.strip_suffix(['Z', 'z']).or_else(|| text.strip_suffix("UTC")) {
        return Some((time.trim_end(), 0));
    }
    let at = text.rfind(['+', '-'])?;
    let (time, offset) = text.split_at(at);
    let digits = offset[1..].replace(':', "");
    if !(1..=6).contains(&digits.len()) || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let part = |from: usize| digits.get(from..from + 2).map_or(Ok(0), str::parse::<i32>);
    let hours = if digits.len() < 3 { digits.parse() } else { part(0) };
    let seconds = hours.ok()? * 3600 + part(2).ok()? * 60 + part(4).ok()?;
    let west = if offset.starts_with('+') { -seconds } else { seconds };
    (seconds < 16 * 3600).then_some((time.trim_end(), west))
}

pub(super) fn parse(text: &str) -> SqlResult<Vec<u8>> {
    watchdog::reserve(text.len() * PARSING_FACTOR);
    let trimmed = text.trim();
    let (time, west) = match crate::clock_time::split_named_zone(trimmed)
        .or_else(|| split_zone(trimmed))
    {
        Some(found) => found,
        None if let Some(now) = style::now().filter(|_| trimmed.eq_ignore_ascii_case("now")) => {
            (trimmed, i32::try_from(-zone::current().offset_at(now)).unwrap_or(0))
        }
        None => (trimmed, zone::west_of_session()?),
    };
    let micros = parse_time(time).map_err(|mut error| {
        if error.sqlstate == SqlState::INVALID_DATETIME_FORMAT {
            error.message = wrong(Simple::TimeTz, text).message.clone();
        }
        error
    })?;
    Ok(bytes_of(micros, west))
}

pub(super) fn write(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    let (micros, west) = parts(bytes)?;
    write_time(micros, out);
    out.push(if west > 0 { b'-' } else { b'+' });
    let hours = west.abs() / 3600;
    let minutes = west.abs() / 60 % 60;
    let seconds = west.abs() % 60;
    let mut text = format!("{hours:02}");
    if minutes != 0 || seconds != 0 {
        text.push_str(&format!(":{minutes:02}"));
    }
    if seconds != 0 {
        text.push_str(&format!(":{seconds:02}"));
    }
    out.extend_from_slice(text.as_bytes());
    Ok(())
}

pub(super) fn receive(bytes: &[u8]) -> Option<Vec<u8>> {
    let (micros, west) = bytes.split_first_chunk::<8>()?;
    let micros = i64::from_be_bytes(*micros);
    let west = i32::from_be_bytes(west.try_into().ok()?);
    ((0..=DAY).contains(&micros) && west.unsigned_abs() < 16 * 3600).then(|| bytes_of(micros, west))
}

pub(super) fn send(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    let (micros, west) = parts(bytes)?;
    out.extend_from_slice(&micros.to_be_bytes());
    out.extend_from_slice(&west.to_be_bytes());
    Ok(())
}
