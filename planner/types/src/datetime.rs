//! Dates, times and intervals: text in and out, and calendar arithmetic.
//!
//! Dates are days and timestamps microseconds since 1970; the extremes of `i32` and `i64` are
//! `-infinity` and `infinity`. The calendar is the proleptic Gregorian one, as in PostgreSQL.

use crate::error::{SqlError, SqlResult, SqlState};
use crate::fields::{Fields, run_together};
use crate::intervals;
use crate::style::{self, DateOutput, IntervalStyle};
use crate::watchdog;
use crate::zone::{self, Zone};

/// Microseconds of a second.
pub const SECOND: i64 = 1_000_000;
/// Microseconds of a day.
pub const DAY: i64 = 86_400 * SECOND;
/// Days from 1970-01-01 to 2000-01-01, where PostgreSQL's binary forms start.
pub const POSTGRES_EPOCH_DAYS: i32 = 10_957;

/// The Julian day of 1970-01-01.
pub const JULIAN_EPOCH: i64 = 2_440_588;

/// The first date and timestamp: 24 November 4714 BC.
const DAYS_MIN: i64 = -2_440_588;
/// After the last date: the year 5874898.
const DAYS_END: i64 = 2_145_031_949;
/// After the last timestamp: counted from 1970, 64 bits end in the year 294247 (PostgreSQL counts
/// from 2000 and goes thirty years further).
const MICROS_END: i64 = i64::MAX;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// The name of a month, in lower case.
pub fn month_name(month: i64) -> &'static str {
    let at = usize::try_from(month - 1).unwrap_or(0).min(MONTHS.len() - 1);
    MONTHS[at]
}

/// An interval as PostgreSQL keeps it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct Interval {
    /// Months; years are twelve of them.
    pub months: i32,
    /// Days, which need not be 24 hours long.
    pub days: i32,
    /// The rest, in microseconds.
    pub micros: i64,
}

pub(crate) fn invalid(ty: &str, text: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_DATETIME_FORMAT,
        format!("invalid input syntax for type {ty}: \"{text}\""),
    )
}

pub(crate) fn field_out_of_range(text: &str) -> SqlError {
    SqlError::new(
        SqlState::DATETIME_FIELD_OVERFLOW,
        format!("date/time field value out of range: \"{text}\""),
    )
}

/// The error for a date or timestamp outside its range.
pub fn out_of_range(ty: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{ty} out of range"))
}

/// Days since 1970 of a day; year 0 is 1 BC.
pub fn days_from_civil(year: i64, month: i64, day: i64) -> i64 {
    let y = if month <= 2 { year - 1 } else { year };
    let era = y.div_euclid(400);
    let of_era = y.rem_euclid(400);
    let of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719_468
}

/// Year, month and day of a number of days since 1970.
pub fn civil_from_days(days: i64) -> (i64, i64, i64) {
    let z = days + 719_468;
    let era = z.div_euclid(146_097);
    let of_era = z.rem_euclid(146_097);
    let year_of_era = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let mp = (5 * of_year + 2) / 153;
    let day = of_year - (153 * mp + 2) / 5 + 1;
    let month = if mp < 10 { mp + 3 } else { mp - 9 };
    (year_of_era + era * 400 + i64::from(month <= 2), month, day)
}

/// Days of a month.
pub fn days_in_month(year: i64, month: i64) -> i64 {
    let (next_year, next) = if month == 12 { (year + 1, 1) } else { (year, month + 1) };
    days_from_civil(next_year, next, 1) - days_from_civil(year, month, 1)
}

/// The fields parsed from a date or timestamp string.
struct Stamp {
    days: i64,
    micros: i64,
    place: Option<Place>,
}

/// The time zone or offset that a string specifies.
#[derive(Clone, Copy)]
enum Place {
    /// Seconds east of UTC.
    Offset(i64),
    Zone(Zone),
}

enum Parsed {
    Finite(Stamp),
    Infinity,
    NegativeInfinity,
}

/// A date from text.
pub fn parse_date(text: &str) -> SqlResult<i32> {
    match parse_stamp(text, "date")? {
        Parsed::Infinity => Ok(i32::MAX),
        Parsed::NegativeInfinity => Ok(i32::MIN),
        Parsed::Finite(stamp) => {
            if !(DAYS_MIN..DAYS_END).contains(&stamp.days) {
                return Err(SqlError::new(
                    SqlState::DATETIME_FIELD_OVERFLOW,
                    format!("date out of range: \"{text}\""),
                ));
            }
            i32::try_from(stamp.days).map_err(|_| field_out_of_range(text))
        }
    }
}

/// A timestamp from text. With `zoned` an offset or zone counts, and without one the time is taken
/// in the session's zone; otherwise an offset is read and ignored.
pub fn parse_timestamp(text: &str, zoned: bool) -> SqlResult<i64> {
    let ty = if zoned { "timestamp with time zone" } else { "timestamp" };
    match parse_stamp(text, ty)? {
        Parsed::Infinity => Ok(i64::MAX),
        Parsed::NegativeInfinity => Ok(i64::MIN),
        Parsed::Finite(stamp) => {
            let range = || {
                SqlError::new(
                    SqlState::DATETIME_FIELD_OVERFLOW,
                    format!("timestamp out of range: \"{text}\""),
                )
            };
            let local = i128::from(stamp.days) * i128::from(DAY) + i128::from(stamp.micros);
            let place = stamp.place.unwrap_or_else(|| Place::Zone(zone::current()));
            let micros = match place {
                _ if !zoned => local,
                Place::Offset(offset) => local - i128::from(offset) * i128::from(SECOND),
                Place::Zone(zone) => {
                    let local = i64::try_from(local).map_err(|_| range())?;
                    i128::from(zone.instant(local).map_err(|_| range())?)
                }
            };
            let micros = i64::try_from(micros).map_err(|_| range())?;
            check_timestamp(micros).map_err(|_| range())
        }
    }
}

/// The timestamp, unless it is outside the range of the type.
pub fn check_timestamp(micros: i64) -> SqlResult<i64> {
    if !(DAYS_MIN * DAY..MICROS_END).contains(&micros) {
        return Err(out_of_range("timestamp"));
    }
    Ok(micros)
}

/// The date, unless it is outside the range of the type.
pub fn check_date(days: i64) -> SqlResult<i32> {
    if !(DAYS_MIN..DAYS_END).contains(&days) {
        return Err(out_of_range("date"));
    }
    i32::try_from(days).map_err(|_| out_of_range("date"))
}

/// The lists of words and fields of a date or an interval take up to this multiple of its text.
pub(crate) const PARSING_FACTOR: usize = 16;

/// Whether a text has a word that, in a date or a time, refers to the present. A call of `now()`
/// does not count.
pub fn has_relative_word(text: &str) -> bool {
    let is_end = |c: char| !c.is_ascii_alphabetic();
    let words = text.split_inclusive(is_end).filter(|word| !word.ends_with('('));
    words.map(|word| word.trim_end_matches(is_end)).any(|word| {
        ["now", "today", "tomorrow", "yesterday"].iter().any(|of| word.eq_ignore_ascii_case(of))
    })
}

/// The present in the session's zone, for a word that refers to it.
fn local_now(word: &str) -> SqlResult<i64> {
    let refusal = || SqlError::unsupported(format_args!("the date/time input \"{word}\" here"));
    Ok(zone::current().local(style::now().ok_or_else(refusal)?))
}

fn parse_stamp(text: &str, ty: &str) -> SqlResult<Parsed> {
    watchdog::reserve(text.len() * PARSING_FACTOR);
    // PostgreSQL ignores punctuation between the fields, so programs leave quotes around a value.
    let trimmed = text.trim_matches(|c: char| c.is_whitespace() || "'\"(){}[]".contains(c));
    let lower = trimmed.to_ascii_lowercase();
    match lower.as_str() {
        "infinity" | "+infinity" => return Ok(Parsed::Infinity),
        "-infinity" => return Ok(Parsed::NegativeInfinity),
        "epoch" => {
            return Ok(Parsed::Finite(Stamp { days: 0, micros: 0, place: Some(Place::Offset(0)) }));
        }
        "now" => {
            let local = local_now(trimmed)?;
            let (days, micros) = (local.div_euclid(DAY), local.rem_euclid(DAY));
            // The zone alone would not tell which of a repeated hour is meant.
            let place = style::now().map(|now| Place::Offset(zone::current().offset_at(now)));
            return Ok(Parsed::Finite(Stamp { days, micros, place }));
        }
        _ => {}
    }
    let bc = lower.split([' ', ',', '\t']).any(|word| word == "bc");
    let mut reader = StampReader { text, ty, date: None, days: None, time: None, place: None, bc };
    // An ISO `T` between date and time is a blank.
    let words = split_iso(&lower);
    let mut names = Vec::new();
    for word in words.split([' ', ',', '\t']).filter(|w| !w.is_empty()) {
        reader.word(word, &mut names)?;
    }
    if let Some(days) = reader.days {
        let stamp = Stamp { days, micros: reader.time.unwrap_or(0), place: reader.place };
        let is_alone = names.is_empty() && reader.date.is_none();
        return if is_alone { Ok(Parsed::Finite(stamp)) } else { Err(invalid(ty, text)) };
    }
    if !names.is_empty() {
        reader.date = Some(named_date(&names, reader.bc).ok_or_else(|| invalid(ty, text))?);
    }
    let (year, month, day) = reader.date.ok_or_else(|| invalid(ty, text))?;
    if year == 0 {
        return Err(field_out_of_range(text));
    }
    let year = if reader.bc { 1 - year } else { year };
    if !(1..=12).contains(&month) || !(1..=31).contains(&day) {
        let hint = "Perhaps you need a different \"datestyle\" setting.";
        return Err(field_out_of_range(text).with_hint(hint));
    }
    if i32::try_from(year).is_err() || day > days_in_month(year, month) {
        return Err(field_out_of_range(text));
    }
    let days = days_from_civil(year, month, day);
    let micros = reader.time.unwrap_or(0);
    Ok(Parsed::Finite(Stamp { days, micros, place: reader.place }))
}

/// A `t` between two digits becomes a blank.
fn split_iso(lower: &str) -> String {
    let bytes = lower.as_bytes();
    let digit = |i: usize| bytes.get(i).is_some_and(u8::is_ascii_digit);
    let at = (1..bytes.len()).find(|i| bytes[*i] == b't' && digit(i - 1) && digit(i + 1));
    match at {
        Some(i) => format!("{} {}", &lower[..i], &lower[i + 1..]),
        None => lower.to_owned(),
    }
}

struct StampReader<'a> {
    text: &'a str,
    ty: &'a str,
    date: Option<(i64, i64, i64)>,
    /// The date, if a word such as `today` or a Julian day gives it.
    days: Option<i64>,
    time: Option<i64>,
    place: Option<Place>,
    bc: bool,
}

impl StampReader<'_> {
    fn invalid(&self) -> SqlError {
        invalid(self.ty, self.text)
    }

    fn word(&mut self, word: &str, names: &mut Vec<String>) -> SqlResult<()> {
        let has_date = self.date.is_some() || self.days.is_some();
        let after = |letter| word.strip_prefix(letter).filter(|rest| rest.starts_with(is_digit));
        match word {
            "ad" | "bc" => {}
            "yesterday" | "today" | "tomorrow" if !has_date => {
                let ahead = i64::from(word == "tomorrow") - i64::from(word == "yesterday");
                self.days = Some(local_now(word)?.div_euclid(DAY) + ahead);
            }
            "allballs" => self.clock("00:00z")?,
            _ if let (false, Some(number)) = (has_date, after('j')) => self.julian_day(number)?,
            _ if let (true, Some(clock)) = (has_date, after('t')) => {
                self.clock(&with_colons(clock).unwrap_or_else(|| clock.to_owned()))?;
            }
            "am" | "pm" => {
                let time = self.time.ok_or_else(|| self.invalid())?;
                let hour = time / (3600 * SECOND);
                if !(1..=12).contains(&hour) {
                    return Err(field_out_of_range(self.text));
                }
                let shift = match (word, hour) {
                    ("am", 12) => -12,
                    ("pm", 1..=11) => 12,
                    _ => 0,
                };
                self.time = Some(time + shift * 3600 * SECOND);
            }
            _ if self.time.is_some() && word.starts_with(['+', '-']) => {
                self.place = Some(Place::Offset(self.offset(word)?));
            }
            _ if word.contains(':') && !is_zone_like(word) => self.clock(word)?,
            _ if let (true, None, Some(clock)) = (has_date, self.time, with_colons(word)) => {
                self.clock(&clock)?;
            }
            _ if let (false, Some((date, offset))) = (has_date, word.split_once('+'))
                && let Some(date) = numeric_date(date, self.bc) =>
            {
                self.date = Some(date);
                self.place = Some(Place::Offset(self.offset(&format!("+{offset}"))?));
            }
            _ if self.date.is_none() && begins_a_date(word) => match numeric_date(word, self.bc) {
                Some(date) => self.date = Some(date),
                None => names.push(word.to_owned()),
            },
            _ if self.place.is_none() && is_zone_like(word) => self.place = Some(self.zone(word)?),
            _ => names.push(word.to_owned()),
        }
        Ok(())
    }

    /// A Julian day, perhaps with a fraction and an offset.
    fn julian_day(&mut self, word: &str) -> SqlResult<()> {
        let (number, zone) = word.split_at(word.find(['+', '-']).unwrap_or(word.len()));
        let (day, fraction) = number.split_at(number.find('.').unwrap_or(number.len()));
        self.days = Some(i64::from(day.parse::<i32>().map_err(|_| self.invalid())?) - JULIAN_EPOCH);
        if !fraction.is_empty() {
            let part = fraction.parse::<f64>().ok().filter(|part| *part < 1.0);
            self.time = Some((part.ok_or_else(|| self.invalid())? * DAY as f64) as i64);
        }
        if !zone.is_empty() {
            self.place = Some(Place::Offset(self.offset(zone)?));
        }
        Ok(())
    }

    fn offset(&self, text: &str) -> SqlResult<i64> {
        parse_offset(text).ok_or_else(|| match offset_is_large(text) {
            true => SqlError::new(
                SqlState::INVALID_TIME_ZONE_DISPLACEMENT,
                format!("time zone displacement out of range: \"{}\"", self.text),
            ),
            false => self.invalid(),
        })
    }

    fn zone(&self, word: &str) -> SqlResult<Place> {
        match Zone::abbreviated(word).or_else(|| Zone::named(word)) {
            Some(zone) => Ok(Place::Zone(zone)),
            None if let Some(offset) = posix_offset(word) => Ok(Place::Offset(offset)),
            None if word.contains(['/', '+']) => Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("time zone \"{word}\" not recognized"),
            )),
            None => Err(self.invalid()),
        }
    }

    fn clock(&mut self, word: &str) -> SqlResult<()> {
        if self.time.is_some() {
            return Err(self.invalid());
        }
        let end = word.find(['+', '-', 'z']).unwrap_or(word.len());
        let (clock, zone) = word.split_at(end);
        let (clock, half) = match clock.strip_suffix("am").or(clock.strip_suffix("pm")) {
            Some(rest) => (rest, Some(&clock[rest.len()..])),
            None => (clock, None),
        };
        self.time = Some(parse_clock(clock).ok_or_else(|| self.invalid())?);
        if self.time.is_some_and(|t| !(0..=DAY).contains(&t)) || clock_field_too_large(clock) {
            return Err(field_out_of_range(self.text));
        }
        if let Some(half) = half {
            self.word(half, &mut Vec::new())?;
        }
        match zone {
            "" => {}
            "z" => self.place = Some(Place::Offset(0)),
            zone => self.place = Some(Place::Offset(self.offset(zone)?)),
        }
        Ok(())
    }
}

fn is_digit(next: char) -> bool {
    next.is_ascii_digit()
}

/// A time whose parts stand together, with the colons between them: `030405` is `03:04:05`.
pub(crate) fn with_colons(word: &str) -> Option<String> {
    let end = word.find(|c: char| !c.is_ascii_digit()).unwrap_or(word.len());
    let (digits, rest) = word.split_at(end);
    let ends = rest.is_empty() || rest.starts_with(['.', '+', '-', 'z']);
    match digits.len() {
        4 if ends => Some(format!("{}:{}{rest}", &digits[..2], &digits[2..])),
        6 if ends => Some(format!("{}:{}:{}{rest}", &digits[..2], &digits[2..4], &digits[4..])),
        _ => None,
    }
}

/// Whether a word is a number or begins a date with the name of its month.
fn begins_a_date(word: &str) -> bool {
    let month = word.split_once('-').is_some_and(|(first, _)| month_named(first).is_some());
    month || word.starts_with(|c: char| c.is_ascii_digit())
}

fn clock_field_too_large(clock: &str) -> bool {
    let mut parts = clock.split(':').skip(1);
    let minute = parts.next().and_then(|m| m.parse::<f64>().ok()).unwrap_or(0.0);
    let second = parts.next().and_then(|s| s.parse::<f64>().ok()).unwrap_or(0.0);
    minute >= 60.0 || second > 60.0
}

/// `hh:mm[:ss[.ffffff]]` in microseconds.
pub(crate) fn parse_clock(clock: &str) -> Option<i64> {
    let mut parts = clock.split(':');
    let whole = |part: &str| {
        (!part.is_empty() && part.bytes().all(|b| b.is_ascii_digit()))
            .then(|| part.parse::<i64>().ok())?
    };
    let hours = whole(parts.next()?)?;
    let minutes = whole(parts.next()?)?;
    let seconds = match parts.next() {
        Some(seconds) => parse_seconds(seconds)?,
        None => 0,
    };
    if parts.next().is_some() {
        return None;
    }
    hours
        .checked_mul(3600)?
        .checked_add(minutes.checked_mul(60)?)?
        .checked_mul(SECOND)?
        .checked_add(seconds)
}

/// `ss[.ffffff]` in microseconds, rounded to the nearest.
fn parse_seconds(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = |s: &str| s.bytes().all(|b| b.is_ascii_digit());
    if (whole.is_empty() && fraction.is_empty()) || !digits(whole) || !digits(fraction) {
        return None;
    }
    let whole: i64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    let mut micros = 0;
    for i in 0..6 {
        micros = micros * 10 + fraction.as_bytes().get(i).map_or(0, |b| i64::from(b - b'0'));
    }
    if fraction.as_bytes().get(6).is_some_and(|b| *b >= b'5') {
        micros += 1;
    }
    whole.checked_mul(SECOND)?.checked_add(micros)
}

/// Whether a word may name a zone: it has letters and is no part of a date.
fn is_zone_like(word: &str) -> bool {
    let letters = word.starts_with(|c: char| c.is_ascii_alphabetic());
    letters && month_named(word).is_none() && !is_day_name(word)
}

/// `gmt+2`, which POSIX has as two hours *west* of Greenwich.
fn posix_offset(word: &str) -> Option<i64> {
    const HOURS_MAX: i64 = 167;
    let (name, offset) = word.split_at(word.find(['+', '-'])?);
    let (sign, offset) = offset.split_at(1);
    let mut parts = offset.split(':').map(|part| part.parse::<i64>().ok());
    let hours = parts.next()?.filter(|hours| *hours <= HOURS_MAX)?;
    let minutes = parts.next().map_or(Some(0), |minutes| minutes.filter(|m| *m < 60))?;
    let seconds = hours * 3600 + minutes * 60;
    let plain = name.len() > 2 && name.bytes().all(|b| b.is_ascii_alphabetic());
    plain.then_some(if sign == "+" { -seconds } else { seconds })
}

fn is_day_name(word: &str) -> bool {
    const DAYS: [&str; 7] =
        ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];
    word.len() >= 3 && DAYS.iter().any(|day| day.starts_with(word))
}

/// Whether the text is a well-formed offset with too many hours or minutes.
fn offset_is_large(text: &str) -> bool {
    let body = text.trim_start_matches(['+', '-']);
    body.len() + 1 == text.len()
        && !body.is_empty()
        && body.bytes().all(|b| b.is_ascii_digit() || b == b':')
}

/// `±hh[:mm[:ss]]` or `±hhmm` in seconds.
pub fn parse_offset(text: &str) -> Option<i64> {
    let (sign, body) = match text.split_at_checked(1)? {
        ("+", body) => (1, body),
        ("-", body) => (-1, body),
        _ => return None,
    };
    let parts: Vec<&str> = if body.contains(':') {
        body.split(':').collect()
    } else if body.len() == 4 {
        vec![&body[..2], &body[2..]]
    } else {
        vec![body]
    };
    if parts.len() > 3 {
        return None;
    }
    let mut seconds = 0;
    for (i, part) in parts.iter().enumerate() {
        let value: i64 = part.bytes().all(|b| b.is_ascii_digit()).then(|| part.parse().ok())??;
        if (i == 0 && value > 15) || value > 59 {
            return None;
        }
        seconds += value * [3600, 60, 1][i];
    }
    Some(sign * seconds)
}

/// `YYYY-MM-DD`, `YYYYMMDD`, `MM/DD/YYYY` (or as the order of the session is), `DD-Mon-YYYY`.
fn numeric_date(word: &str, is_bc: bool) -> Option<(i64, i64, i64)> {
    if word.bytes().all(|b| b.is_ascii_digit()) {
        return run_together(word, is_bc);
    }
    if let Some((year, day)) = word.split_once(['.', '-']).filter(|parts| parts.1.len() == 3)
        && let (4, Ok(year), Ok(day @ 1..=366)) = (year.len(), year.parse::<u16>(), day.parse())
        && !is_bc
    {
        // The day of a year.
        return Some(civil_from_days(days_from_civil(year.into(), 1, day)));
    }
    let Some(separator) = word.chars().find(|c| !c.is_ascii_alphanumeric()) else {
        // `97feb10`
        let month = word.trim_matches(is_digit);
        let (before, after) = word.split_once(month)?;
        return numeric_date(&format!("{before}-{month}-{after}"), is_bc);
    };
    if !matches!(separator, '-' | '/' | '.') || with_month_first(word).is_some() {
        return None;
    }
    let parts: Vec<&str> = word.split(separator).collect();
    let mut fields = Fields::default();
    // A name is the month wherever it stands.
    let (months, numbers): (Vec<&str>, Vec<&str>) =
        parts.into_iter().partition(|part| month_named(part).is_some());
    for month in months {
        fields.month(month_named(month)?)?;
    }
    for number in numbers {
        fields.number(number)?;
    }
    fields.date(is_bc)
}

/// Another spelling of a date that ends in the name of its month, as `1999-08-Jan` does.
/// PostgreSQL does not read such a date.
pub fn with_month_first(word: &str) -> Option<String> {
    let (numbers, month) = word.rsplit_once(['-', '/', '.'])?;
    month_named(month).map(|_| format!("{month}-{}", numbers.replace(['/', '.'], "-")))
}

fn month_named(word: &str) -> Option<i64> {
    let at = MONTHS.iter().position(|m| word.len() >= 3 && m.starts_with(word))?;
    i64::try_from(at).ok().map(|m| m + 1)
}

/// `January 8 1999`, `8 Jan 1999`, `1999 Jan 8`; names of days are ignored.
fn named_date(names: &[String], is_bc: bool) -> Option<(i64, i64, i64)> {
    let mut fields = Fields::default();
    for word in names {
        if let Some(month) = month_named(word) {
            fields.month(month)?;
        } else if !is_day_name(word) {
            fields.number(word)?;
        }
    }
    fields.date(is_bc)
}

fn two(out: &mut Vec<u8>, n: i64) {
    out.push(b'0' + (n / 10 % 10) as u8);
    out.push(b'0' + (n % 10) as u8);
}

/// Writes a date without its era; returns whether it is BC.
fn write_civil(days: i64, out: &mut Vec<u8>) -> bool {
    let (year, month, day) = civil_from_days(days);
    let shown = if year > 0 { year } else { 1 - year };
    out.extend_from_slice(format!("{shown:04}-").as_bytes());
    two(out, month);
    out.push(b'-');
    two(out, day);
    year <= 0
}

/// Writes a date.
pub fn write_date(days: i32, out: &mut Vec<u8>) {
    match days {
        i32::MAX => out.extend_from_slice(b"infinity"),
        i32::MIN => out.extend_from_slice(b"-infinity"),
        days => {
            let dates = style::current().dates;
            if dates.output != DateOutput::Iso {
                style::write_date(i64::from(days), dates, out);
            } else if write_civil(i64::from(days), out) {
                out.extend_from_slice(b" BC");
            }
        }
    }
}

/// Writes a time of day, or of more than one.
pub(super) fn write_clock(micros: i64, out: &mut Vec<u8>) {
    let seconds = micros / SECOND;
    let hours = seconds / 3600;
    if hours < 100 {
        two(out, hours)
    } else {
        out.extend_from_slice(hours.to_string().as_bytes())
    }
    out.push(b':');
    two(out, seconds / 60 % 60);
    out.push(b':');
    two(out, seconds % 60);
    let fraction = micros % SECOND;
    if fraction != 0 {
        let text = format!(".{fraction:06}");
        out.extend_from_slice(text.trim_end_matches('0').as_bytes());
    }
}

/// Writes a timestamp; with an offset (seconds east of UTC) as `timestamptz` there.
pub fn write_timestamp(micros: i64, offset_secs: Option<i64>, out: &mut Vec<u8>) {
    match micros {
        i64::MAX => return out.extend_from_slice(b"infinity"),
        i64::MIN => return out.extend_from_slice(b"-infinity"),
        _ => {}
    }
    let style = style::current();
    if style.dates.output != DateOutput::Iso {
        return style::write_timestamp(micros, offset_secs.is_some(), style, out);
    }
    let local = micros.saturating_add(offset_secs.unwrap_or(0) * SECOND);
    let bc = write_civil(local.div_euclid(DAY), out);
    out.push(b' ');
    write_clock(local.rem_euclid(DAY), out);
    if let Some(offset) = offset_secs {
        out.push(if offset < 0 { b'-' } else { b'+' });
        let offset = offset.abs();
        two(out, offset / 3600);
        if offset % 3600 != 0 {
            out.push(b':');
            two(out, offset / 60 % 60);
        }
        if offset % 60 != 0 {
            out.push(b':');
            two(out, offset % 60);
        }
    }
    if bc {
        out.extend_from_slice(b" BC");
    }
}

impl Interval {
    /// What intervals are compared by: months of 30 days, days of 24 hours.
    pub fn order(&self) -> i128 {
        let days = i128::from(self.months) * 30 + i128::from(self.days);
        days * i128::from(DAY) + i128::from(self.micros)
    }

    /// Writes the interval in the session's style.
    pub fn write(&self, out: &mut Vec<u8>) {
        let style = style::current().intervals;
        if style != IntervalStyle::Postgres {
            return intervals::write(*self, style, out);
        }
        let start = out.len();
        let mut negative_before = false;
        let mut part = |n: i64, unit: &str, out: &mut Vec<u8>| {
            if n == 0 {
                return;
            }
            let blank = if out.len() > start { " " } else { "" };
            let plus = if negative_before && n > 0 { "+" } else { "" };
            let plural = if n == 1 { "" } else { "s" };
            out.extend_from_slice(format!("{blank}{plus}{n} {unit}{plural}").as_bytes());
            negative_before = n < 0;
        };
        part(i64::from(self.months / 12), "year", out);
        part(i64::from(self.months % 12), "mon", out);
        part(i64::from(self.days), "day", out);
        if self.micros != 0 || out.len() == start {
            if out.len() > start {
                out.push(b' ');
            }
            if self.micros < 0 {
                out.push(b'-');
            } else if negative_before {
                out.push(b'+');
            }
            write_interval_clock(self.micros, out);
        }
    }
}

fn write_interval_clock(micros: i64, out: &mut Vec<u8>) {
    let micros = micros.unsigned_abs();
    write_clock(i64::try_from(micros).unwrap_or(i64::MAX), out);
}

/// A timestamp moved by an interval: first the months (the day is cut to the month's length),
/// then the days, then the time.
pub fn add_interval(micros: i64, by: Interval) -> SqlResult<i64> {
    if micros == i64::MAX || micros == i64::MIN {
        return Ok(micros);
    }
    let range = || out_of_range("timestamp");
    let mut days = micros.div_euclid(DAY);
    let time = micros.rem_euclid(DAY);
    if by.months != 0 {
        let (year, month, day) = civil_from_days(days);
        let months = year * 12 + (month - 1) + i64::from(by.months);
        let (year, month) = (months.div_euclid(12), months.rem_euclid(12) + 1);
        days = days_from_civil(year, month, day.min(days_in_month(year, month)));
    }
    let total = (i128::from(days) + i128::from(by.days)) * i128::from(DAY)
        + i128::from(time)
        + i128::from(by.micros);
    check_timestamp(i64::try_from(total).map_err(|_| range())?)
}

#[cfg(test)]
#[path = "datetime_tests.rs"]
mod tests;
