//! `to_char`, `to_date` and `to_timestamp` of dates and times: patterns as PostgreSQL reads them.
//!
//! What is no pattern stands for itself. Patterns that are PostgreSQL's but not here are refused.

use quorate_types::datetime::{
    self, DAY, JULIAN_EPOCH, SECOND, civil_from_days, days_from_civil, month_name,
};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::template::{DAYS, Field, Piece, ROMAN, Strictness, pieces, read};
use quorate_types::{PgType, zone};

use crate::call::Call;
use crate::cast::{of_string, string};
use crate::registry::Registry;
use crate::time::iso_week;

pub(crate) fn define(all: &mut Registry) {
    all.add(
        [
            "to_char(timestamptz, text) text stable reads=zone_if_zoned",
            "to_char(timestamp, text) text stable reads=zone_if_zoned",
            "to_char(int4, text) text stable reads=zone_if_zoned",
            "to_char(int8, text) text stable reads=zone_if_zoned",
            "to_char(numeric, text) text stable reads=zone_if_zoned",
            "to_char(float4, text) text stable reads=zone_if_zoned",
            "to_char(float8, text) text stable reads=zone_if_zoned",
            "to_char(interval, text) text stable reads=zone_if_zoned",
        ],
        |call, v| match call.types[0] {
            // An empty format returns an empty string for numbers, but NULL for times.
            PgType::Date | PgType::Timestamp | PgType::TimestampTz | PgType::Interval
                if string(&v[1])?.is_empty() =>
            {
                Ok(Datum::Null)
            }
            PgType::Date | PgType::Timestamp | PgType::TimestampTz => {
                let shown = show(call, v[0].int()?, string(&v[1])?)?;
                Ok(shown.map_or(Datum::Null, of_string))
            }
            PgType::Interval => show_interval(&v[0], string(&v[1])?).map(of_string),
            _ => super::number_format::to_char(call, v),
        },
    );
    all.add("to_number(text, text) numeric stable", super::number_format::to_number);
    all.add("to_date(text, text) date stable", |_, v| {
        let reading = read(string(&v[0])?, string(&v[1])?, Strictness::Lenient)?;
        Ok(Datum::Int(datetime::check_date(reading.days)?.into()))
    });
}

/// `to_timestamp(text, format)`
pub fn to_timestamp(v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let reading = read(string(&v[0])?, string(&v[1])?, Strictness::Lenient)?;
    let local = reading.local()?;
    let shifted = |offset| datetime::check_timestamp(local.saturating_sub(offset * SECOND));
    reading.offset.map_or_else(|| zone::current().instant(local), shifted).map(Datum::Int)
}

/// A name in the case of the pattern that was typed: `MONTH`, `Month` or `month`.
fn cased(name: &str, typed: &str) -> String {
    let mut letters = typed.chars();
    let first = letters.next().is_some_and(|c| c.is_ascii_uppercase());
    let second = letters.next().is_some_and(|c| c.is_ascii_uppercase());
    match (first, second) {
        (true, true) => name.to_ascii_uppercase(),
        (true, false) => {
            let mut out = name.to_owned();
            if let Some(begin) = out.get_mut(..1) {
                begin.make_ascii_uppercase();
            }
            out
        }
        _ => name.to_ascii_lowercase(),
    }
}

pub(super) fn ordinal(n: i64, typed: &str) -> String {
    let n = n.abs();
    let ending = match (n % 10, n % 100) {
        (_, 11..=13) => "th",
        (1, _) => "st",
        (2, _) => "nd",
        (3, _) => "rd",
        _ => "th",
    };
    if typed.starts_with('T') { ending.to_ascii_uppercase() } else { ending.to_owned() }
}

/// A time as it is shown.
struct Shown {
    year: i64,
    month: i64,
    day: i64,
    days: i64,
    micros: i64,
    /// Seconds east of UTC, of a `timestamptz`.
    offset: Option<i64>,
    /// The zone's abbreviation at that time.
    called: String,
}

/// An interval as a format shows it: fields that need a calendar are refused.
fn show_interval(value: &Datum<'_>, format: &str) -> SqlResult<String> {
    let Datum::Interval(value) = value else {
        return Err(SqlError::internal("an interval expected"));
    };
    let (hour, micros) = (value.micros / (3600 * SECOND), value.micros % (3600 * SECOND));
    let (year, month) = (i64::from(value.months / 12), i64::from(value.months % 12));
    let days = i64::from(value.days);
    let fraction = micros % SECOND;
    // Letters in front of which a minus takes a place of its own.
    let signed = |n: i64, width: usize| (n, if n < 0 { width + 1 } else { width });
    let mut out = String::new();
    for piece in pieces(format) {
        let Field { name, typed, is_padded: fill, ordinal: ordinal_of } = match piece {
            Piece::Plain(text) | Piece::Quoted(text) => {
                out.push(text);
                continue;
            }
            Piece::Exact => continue,
            Piece::Field(field) => field,
        };
        let (n, width) = match name {
            "YYYY" => signed(year, 4),
            "YYY" => signed(year % 1000, 3),
            "YY" => signed(year % 100, 2),
            "Y" => (year % 10, 1),
            "MM" => signed(month, 2),
            "DD" => (days, 2),
            "DDD" => ((year * 12 + month) * 30 + days, 3),
            "HH24" => signed(hour, 2),
            "HH12" | "HH" => signed(if hour % 12 == 0 { 12 } else { hour % 12 }, 2),
            "MI" => signed(micros / (60 * SECOND), 2),
            "SS" => signed(micros / SECOND % 60, 2),
            "SSSS" | "SSSSS" => (value.micros / SECOND, 0),
            "MS" | "FF3" => signed(fraction / 1000, 3),
            "US" | "FF6" => signed(fraction, 6),
            "AM" | "PM" => {
                let half = if hour % 24 >= 12 { "PM" } else { "AM" };
                let lower = typed.starts_with(|c: char| c.is_ascii_lowercase());
                out.push_str(&if lower { half.to_ascii_lowercase() } else { half.to_owned() });
                continue;
            }
            "MONTH" | "MON" | "DAY" | "DY" | "D" | "AD" | "BC" | "A.D." | "B.C." | "TZ" | "TZH"
            | "TZM" | "OF" | "IYYY" | "IYY" | "IY" | "I" | "ID" | "IDDD" | "IW" => {
                let message = "invalid format specification for an interval value";
                return Err(SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message)
                    .with_hint("Intervals are not tied to specific calendar dates."));
            }
            other => {
                let what = format_args!("the pattern {other} of to_char of an interval");
                return Err(SqlError::unsupported(what));
            }
        };
        let width = if fill { width } else { 0 };
        out.push_str(&format!("{n:0width$}"));
        if let Some(th) = ordinal_of {
            out.push_str(&ordinal(n, th));
        }
    }
    Ok(out)
}

/// A time as a format shows it; `None` of an infinite one.
fn show(call: &Call<'_>, value: i64, format: &str) -> SqlResult<Option<String>> {
    let zone = zone::current();
    let infinite = match call.types[0] {
        PgType::Date => value == i64::from(i32::MAX) || value == i64::from(i32::MIN),
        _ => value == i64::MAX || value == i64::MIN,
    };
    if infinite {
        return Ok(None);
    }
    let (local, offset) = match call.types[0] {
        PgType::Date => (value * DAY, None),
        PgType::TimestampTz => (zone.local(value), Some(zone.offset_at(value))),
        _ => (value, None),
    };
    let days = local.div_euclid(DAY);
    let (year, month, day) = civil_from_days(days);
    let called = match offset {
        Some(_) => zone.abbreviation_at(value),
        None => String::new(),
    };
    let micros = local.rem_euclid(DAY);
    let shown = Shown { year, month, day, days, micros, offset, called };
    let mut out = String::new();
    for piece in pieces(format) {
        match piece {
            Piece::Plain(text) | Piece::Quoted(text) => out.push(text),
            Piece::Exact => {}
            Piece::Field(Field { name, typed, is_padded, ordinal }) => {
                shown.field(name, typed, is_padded, ordinal, &mut out)?;
            }
        }
    }
    Ok(Some(out))
}

impl Shown {
    fn field(
        &self,
        name: &str,
        typed: &str,
        fill: bool,
        th: Option<&str>,
        out: &mut String,
    ) -> SqlResult<()> {
        if let Some((value, width)) = self.number(name) {
            let width = if fill { width } else { 0 };
            out.push_str(&format!("{value:0width$}"));
            if let Some(th) = th {
                out.push_str(&ordinal(value, th));
            }
            return Ok(());
        }
        let text = self.word(name, typed, fill)?;
        out.push_str(&text);
        Ok(())
    }

    /// Fields that are numbers, and how many digits they have at least.
    fn number(&self, name: &str) -> Option<(i64, usize)> {
        let shown = |year: i64| if year > 0 { year } else { 1 - year };
        let (iso_year, week) = iso_week(self.days);
        let (shown_year, iso_year) = (shown(self.year), shown(iso_year));
        let of_year = self.days - days_from_civil(self.year, 1, 1) + 1;
        let weekday = (self.days + 4).rem_euclid(7);
        let hour = self.micros / (3600 * SECOND);
        let half = if hour % 12 == 0 { 12 } else { hour % 12 };
        let fraction = self.micros % SECOND;
        Some(match name {
            "YYYY" => (shown_year, 4),
            "YYY" => (shown_year % 1000, 3),
            "YY" => (shown_year % 100, 2),
            "Y" => (shown_year % 10, 1),
            "IYYY" => (iso_year, 4),
            "IYY" => (iso_year % 1000, 3),
            "IY" => (iso_year % 100, 2),
            "I" => (iso_year % 10, 1),
            "MM" => (self.month, 2),
            "DDD" => (of_year, 3),
            "IDDD" => ((week - 1) * 7 + if weekday == 0 { 7 } else { weekday }, 3),
            "DD" => (self.day, 2),
            "D" => (weekday + 1, 1),
            "ID" => (if weekday == 0 { 7 } else { weekday }, 1),
            "HH24" => (hour, 2),
            "HH12" | "HH" => (half, 2),
            "MI" => (self.micros / (60 * SECOND) % 60, 2),
            "SS" => (self.micros / SECOND % 60, 2),
            "SSSS" | "SSSSS" => (self.micros / SECOND, 0),
            "MS" | "FF3" => (fraction / 1000, 3),
            "US" | "FF6" => (fraction, 6),
            "FF1" => (fraction / 100_000, 1),
            "FF2" => (fraction / 10_000, 2),
            "FF4" => (fraction / 100, 4),
            "FF5" => (fraction / 10, 5),
            "WW" => ((of_year - 1) / 7 + 1, 2),
            "W" => ((self.day - 1) / 7 + 1, 1),
            "IW" => (week, 2),
            "CC" if self.year > 0 => ((self.year + 99) / 100, 2),
            "CC" => (self.year / 100 - 1, 3),
            "J" => (self.days + JULIAN_EPOCH, 0),
            "Q" => ((self.month - 1) / 3 + 1, 1),
            _ => return None,
        })
    }

    fn word(&self, name: &str, typed: &str, fill: bool) -> SqlResult<String> {
        let weekday = DAYS[usize::try_from((self.days + 4).rem_euclid(7)).unwrap_or(0)];
        let padded = |text: String| if fill { format!("{text:<9}") } else { text };
        let hour = self.micros / (3600 * SECOND);
        let lower = typed.starts_with(|c: char| c.is_ascii_lowercase());
        let upper_or = |text: &str| {
            if lower { text.to_ascii_lowercase() } else { text.to_owned() }
        };
        Ok(match name {
            "MONTH" => padded(cased(month_name(self.month), typed)),
            "MON" => cased(&month_name(self.month)[..3], typed),
            "DAY" => padded(cased(weekday, typed)),
            "DY" => cased(&weekday[..3], typed),
            "AM" | "PM" => upper_or(if hour < 12 { "AM" } else { "PM" }),
            "A.M." | "P.M." => upper_or(if hour < 12 { "A.M." } else { "P.M." }),
            "AD" | "BC" => upper_or(if self.year > 0 { "AD" } else { "BC" }),
            "A.D." | "B.C." => upper_or(if self.year > 0 { "A.D." } else { "B.C." }),
            "Y,YYY" => {
                let year = if self.year > 0 { self.year } else { 1 - self.year };
                format!("{},{:03}", year / 1000, year % 1000)
            }
            "RM" => {
                let roman = upper_or(ROMAN[usize::try_from(self.month - 1).unwrap_or(0)]);
                if fill { format!("{roman:<4}") } else { roman }
            }
            "OF" | "TZH" | "TZM" => {
                let offset = self.offset.unwrap_or(0);
                let sign = if offset < 0 { '-' } else { '+' };
                let minutes = offset.abs() / 60 % 60;
                match name {
                    "TZM" => format!("{minutes:02}"),
                    "OF" if minutes != 0 => {
                        format!("{sign}{:02}:{minutes:02}", offset.abs() / 3600)
                    }
                    _ => format!("{sign}{:02}", offset.abs() / 3600),
                }
            }
            "TZ" => upper_or(&self.called),
            other => {
                return Err(SqlError::unsupported(format_args!("the pattern {other} of to_char")));
            }
        })
    }
}
