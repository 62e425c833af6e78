//! Reads an interval from text.

use std::borrow::Cow;

use crate::datetime::{DAY, Interval, SECOND, invalid, parse_clock};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::intervals;
use crate::watchdog;

/// An interval from text: `1 year 2 mons -3 days 04:05:06.7`, `90 minutes`, `1 day ago`.
pub fn parse_interval(text: &str) -> SqlResult<Interval> {
    match read_interval(text)? {
        (span, false) => Ok(span),
        (_, true) => Err(invalid("interval", text)),
    }
}

/// The sum of the parts of a text, and whether the text gives a unit twice.
pub fn read_interval(text: &str) -> SqlResult<(Interval, bool)> {
    let wrong = || invalid("interval", text);
    let range = || {
        SqlError::new(
            SqlState::INTERVAL_FIELD_OVERFLOW,
            format!("interval field value out of range: \"{text}\""),
        )
    };
    watchdog::reserve(text.len() * crate::datetime::PARSING_FACTOR);
    let lower = text.trim().to_ascii_lowercase();
    let is_iso = lower.starts_with('p');
    let lower = intervals::with_units(&lower).ok_or_else(wrong)?;
    let mut given = Units { may_repeat_years: matches!(lower, Cow::Owned(_)), ..Units::default() };
    let mut total = [0f64; 3];
    let mut micros: i128 = 0;
    let spaced = space_units(&lower).replace("- ", "-").replace("+ ", "+");
    let words: Vec<&str> = spaced.split_whitespace().filter(|w| *w != "@").collect();
    let (words, ago) = match words.split_last() {
        Some((&"ago", rest)) => (rest, true),
        _ => (words.as_slice(), false),
    };
    if words.is_empty() {
        return Err(wrong());
    }
    let mut i = 0;
    while i < words.len() {
        let word = words[i];
        if word.contains(':') {
            let body = word.trim_start_matches(['-', '+']);
            let clock = parse_clock(body).ok_or_else(wrong)?;
            micros += i128::from(if word.starts_with('-') { -clock } else { clock });
            given.add_all(&["h", "m", "s", "ms", "us"]);
            i += 1;
            continue;
        }
        let count = word.parse::<f64>().ok().filter(|count| !count.is_nan());
        let count = count.filter(|_| !word.contains("inf")).ok_or_else(wrong)?;
        // A number without a unit is seconds.
        let unit = words.get(i + 1).copied().unwrap_or("s");
        let (slot, factor) = interval_unit(unit).ok_or_else(wrong)?;
        given.add((slot, factor));
        if (slot, factor) == (2, SECOND as f64) && count.fract() != 0.0 {
            given.add_all(&["ms", "us"]);
        }
        match slot {
            2 => micros += (count * factor).round_ties_even() as i128,
            // A part of a year is whole months.
            0 if factor > 1.0 => {
                total[0] += count.trunc() * factor + (count.fract() * factor).round_ties_even();
            }
            slot => {
                let exact = count * factor;
                total[slot] += exact.trunc();
                let rest = exact - exact.trunc();
                spill(slot, rest, &mut total, &mut micros);
            }
        }
        i += 2;
    }
    let sign = if ago { -1 } else { 1 };
    let narrow = |n: f64| {
        if n.abs() > f64::from(i32::MAX) { Err(range()) } else { Ok(n as i32 * sign) }
    };
    let span = Interval {
        months: narrow(total[0])?,
        days: narrow(total[1])?,
        micros: i64::try_from(micros * i128::from(sign)).map_err(|_| range())?,
    };
    Ok((span, given.has_repeat && !is_iso))
}

/// The units that a text has given, as [`interval_unit`] describes them.
#[derive(Default)]
struct Units {
    known: Vec<(usize, f64)>,
    /// The years of `1-2` do not count as given.
    may_repeat_years: bool,
    has_repeat: bool,
}

impl Units {
    fn add(&mut self, unit: (usize, f64)) {
        if self.known.contains(&unit) {
            self.has_repeat |= !(self.may_repeat_years && Some(unit) == interval_unit("year"));
        } else {
            self.known.push(unit);
        }
    }

    fn add_all(&mut self, names: &[&str]) {
        names.iter().filter_map(|name| interval_unit(name)).for_each(|unit| self.add(unit));
    }
}

/// A fraction of a month is days of 30, a fraction of a day is time.
fn spill(slot: usize, rest: f64, total: &mut [f64; 3], micros: &mut i128) {
    let days = if slot == 0 { rest * 30.0 } else { rest };
    if slot == 0 {
        total[1] += days.trunc();
    }
    let part = if slot == 0 { days - days.trunc() } else { days };
    *micros += (part * DAY as f64).round() as i128;
}

/// `1d12h` becomes `1 d 12 h`.
fn space_units(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 4);
    let mut last = ' ';
    for c in text.chars() {
        let unit = c.is_ascii_alphabetic() && (last.is_ascii_digit() || last == '.');
        if unit || (c.is_ascii_digit() && last.is_ascii_alphabetic()) {
            out.push(' ');
        }
        out.push(c);
        last = c;
    }
    out
}

/// Which field a unit goes to (months, days, microseconds) and how many of them it is.
fn interval_unit(unit: &str) -> Option<(usize, f64)> {
    const SECOND_F: f64 = SECOND as f64;
    Some(match unit {
        "millennium" | "millennia" | "mil" | "mils" => (0, 12_000.0),
        "century" | "centuries" | "cent" | "c" => (0, 1200.0),
        "decade" | "decades" | "dec" => (0, 120.0),
        "year" | "years" | "yr" | "yrs" | "y" => (0, 12.0),
        "month" | "months" | "mon" | "mons" => (0, 1.0),
        "week" | "weeks" | "w" => (1, 7.0),
        "day" | "days" | "d" => (1, 1.0),
        "hour" | "hours" | "hr" | "hrs" | "h" => (2, 3600.0 * SECOND_F),
        "minute" | "minutes" | "min" | "mins" | "m" => (2, 60.0 * SECOND_F),
        "second" | "seconds" | "sec" | "secs" | "s" => (2, SECOND_F),
        "millisecond" | "milliseconds" | "msec" | "msecs" | "ms" => (2, 1000.0),
        "microsecond" | "microseconds" | "usec" | "usecs" | "us" => (2, 1.0),
        _ => return None,
    })
}
