//! Intervals in the styles of the standard, of ISO 8601 and of PostgreSQL's older releases.

use std::borrow::Cow;
use std::fmt::Write as _;

use crate::datetime::{Interval, SECOND};
use crate::style::{self, IntervalStyle};

/// An interval broken into its display fields.
struct Parts {
    years: i64,
    months: i64,
    days: i64,
    hours: i64,
    minutes: i64,
    seconds: i64,
    micros: i64,
}

impl Parts {
    fn of(value: Interval) -> Self {
        let seconds = value.micros / SECOND;
        Self {
            years: i64::from(value.months / 12),
            months: i64::from(value.months % 12),
            days: i64::from(value.days),
            hours: seconds / 3600,
            minutes: seconds / 60 % 60,
            seconds: seconds % 60,
            micros: value.micros % SECOND,
        }
    }

    fn each(&self) -> [i64; 7] {
        let Self { years, months, days, hours, minutes, seconds, micros } = *self;
        [years, months, days, hours, minutes, seconds, micros]
    }

    /// The seconds without a sign.
    fn seconds(&self, least_digits: usize) -> String {
        let mut text = format!("{:0least_digits$}", self.seconds.abs());
        if self.micros != 0 {
            let fraction = format!(".{:06}", self.micros.abs());
            text.push_str(fraction.trim_end_matches('0'));
        }
        text
    }

    fn seconds_are_negative(&self) -> bool {
        self.seconds < 0 || self.micros < 0
    }
}

/// Writes an interval in a style other than `postgres`.
pub(super) fn write(value: Interval, style: IntervalStyle, out: &mut Vec<u8>) {
    let parts = Parts::of(value);
    let text = match style {
        IntervalStyle::SqlStandard => standard(&parts),
        IntervalStyle::Iso8601 => iso(&parts),
        IntervalStyle::PostgresVerbose | IntervalStyle::Postgres => verbose(&parts),
    };
    out.extend_from_slice(text.as_bytes());
}

fn standard(parts: &Parts) -> String {
    let each = parts.each();
    let negative = each.iter().any(|n| *n < 0);
    let positive = each.iter().any(|n| *n > 0);
    let (year_month, day_time) = each.split_at(2);
    let (year_month, day_time) =
        (year_month.iter().any(|n| *n != 0), day_time.iter().any(|n| *n != 0));
    if !negative && !positive {
        return String::from("0");
    }
    let [years, months, days, hours, minutes, ..] = each.map(i64::abs);
    let clock = format!("{hours}:{minutes:02}:{}", parts.seconds(2));
    if (negative && positive) || (year_month && day_time) {
        // Nothing the standard has: each part has its sign.
        let sign = |negative: bool| if negative { '-' } else { '+' };
        return format!(
            "{}{years}-{months} {}{days} {}{clock}",
            sign(parts.years < 0 || parts.months < 0),
            sign(parts.days < 0),
            sign(parts.hours < 0 || parts.minutes < 0 || parts.seconds_are_negative()),
        );
    }
    let sign = if negative { "-" } else { "" };
    match (year_month, days) {
        (true, _) => format!("{sign}{years}-{months}"),
        (false, 0) => format!("{sign}{clock}"),
        (false, _) => format!("{sign}{days} {clock}"),
    }
}

fn iso(parts: &Parts) -> String {
    let each = parts.each();
    if each.iter().all(|n| *n == 0) {
        return String::from("PT0S");
    }
    let mut text = String::from("P");
    let part = |n: i64, unit: char, text: &mut String| {
        if n != 0 {
            write!(text, "{n}{unit}").expect("a string takes everything");
        }
    };
    part(parts.years, 'Y', &mut text);
    part(parts.months, 'M', &mut text);
    part(parts.days, 'D', &mut text);
    if each[3..].iter().any(|n| *n != 0) {
        text.push('T');
    }
    part(parts.hours, 'H', &mut text);
    part(parts.minutes, 'M', &mut text);
    if parts.seconds != 0 || parts.micros != 0 {
        let sign = if parts.seconds_are_negative() { "-" } else { "" };
        text.push_str(&format!("{sign}{}S", parts.seconds(1)));
    }
    text
}

fn verbose(parts: &Parts) -> String {
    let mut text = String::from("@");
    let first = parts.each().into_iter().find(|n| *n != 0);
    let Some(first) = first else { return String::from("@ 0") };
    // The first part decides the sign of all: `@ 1 day -2 hours ago`.
    let before = first < 0;
    let units = ["year", "mon", "day", "hour", "min"];
    for (n, unit) in parts.each().into_iter().zip(units).filter(|(n, _)| *n != 0) {
        let n = if before { -n } else { n };
        let plural = if n == 1 { "" } else { "s" };
        text.push_str(&format!(" {n} {unit}{plural}"));
    }
    if parts.seconds != 0 || parts.micros != 0 {
        let sign = if parts.seconds_are_negative() == before { "" } else { "-" };
        let plural = if parts.seconds.abs() == 1 && parts.micros == 0 { "" } else { "s" };
        text.push_str(&format!(" {sign}{} sec{plural}", parts.seconds(1)));
    }
    if before {
        text.push_str(" ago");
    }
    text
}

/// The spellings of the standard and of ISO 8601 as numbers with units: `1-2` and `P1Y2M` are
/// `1 year 2 month`. `text` is in lower case; `None` if it begins like ISO's and is none.
pub(super) fn with_units(text: &str) -> Option<Cow<'_, str>> {
    if let Some(rest) = text.strip_prefix('p') {
        return of_iso(rest).map(Cow::Owned);
    }
    let words: Vec<&str> = text.split_whitespace().collect();
    let signed = |word: &&&str| word.starts_with(['-', '+']);
    // In the standard's style, a leading minus that is the only sign applies to all fields.
    let all = style::current().intervals == IntervalStyle::SqlStandard
        && words.first().is_some_and(|word| word.starts_with('-'))
        && words.iter().filter(signed).count() == 1;
    let plain = |word: &&str| year_month(word).is_none();
    if !all && words.iter().all(plain) && !words.windows(2).any(is_day_and_time) {
        return Some(Cow::Borrowed(text));
    }
    let mut out = Vec::with_capacity(words.len());
    for (i, word) in words.iter().enumerate() {
        let begins = word.starts_with(|c: char| c.is_ascii_digit() || c == '.');
        let sign = if all && i > 0 && begins { "-" } else { "" };
        match year_month(word) {
            Some((minus, years, months)) => {
                let sign = if minus { "-" } else { sign };
                out.push(format!("{sign}{years} year {sign}{months} month"));
            }
            None if is_day_and_time(&words[i..]) => out.push(format!("{sign}{word} day")),
            None => out.push(format!("{sign}{word}")),
        }
    }
    Some(Cow::Owned(out.join(" ")))
}

fn digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}

/// `1-2`, with its sign.
fn year_month(word: &str) -> Option<(bool, &str, &str)> {
    let body = word.strip_prefix(['-', '+']).unwrap_or(word);
    let (years, months) = body.split_once('-')?;
    (digits(years) && digits(months)).then(|| (word.starts_with('-'), years, months))
}

/// `3 04:05:06`: a number before a time counts days.
fn is_day_and_time(words: &[&str]) -> bool {
    let [days, time, ..] = words else { return false };
    digits(days.strip_prefix(['-', '+']).unwrap_or(days)) && time.contains(':')
}

/// What follows the `P` of ISO 8601's form.
fn of_iso(text: &str) -> Option<String> {
    let (date, time) = text.split_once('t').unwrap_or((text, ""));
    if text.is_empty() {
        return None;
    }
    let mut out = String::new();
    for (part, in_time) in [(date, false), (time, true)] {
        match part.contains(|c: char| c.is_ascii_alphabetic()) {
            true => out.push_str(&of_designators(part, in_time)?),
            false => out.push_str(&of_places(part, in_time)?),
        }
        out.push(' ');
    }
    Some(out.trim_end().to_owned())
}

/// `1y2m`: each number is followed by its unit.
fn of_designators(part: &str, in_time: bool) -> Option<String> {
    let (mut out, mut rest) = (String::new(), part);
    while let Some(at) = rest.find(|c: char| c.is_ascii_alphabetic()) {
        let unit = match (&rest[at..=at], in_time) {
            ("y", false) => "year",
            ("m", false) => "month",
            ("w", false) => "week",
            ("d", false) => "day",
            ("h", true) => "hour",
            ("m", true) => "minute",
            ("s", true) => "second",
            _ => return None,
        };
        write!(out, "{} {unit} ", &rest[..at]).ok()?;
        rest = &rest[at + 1..];
    }
    rest.is_empty().then_some(out)
}

/// `0001-02-03` and `04:05:06`, or the same run together: a number's position determines its unit.
fn of_places(part: &str, in_time: bool) -> Option<String> {
    let places: Vec<&str> = match (in_time, part.len(), digits(part)) {
        (_, 0, _) => return Some(String::new()),
        (false, 8, true) => vec![&part[..4], &part[4..6], &part[6..]],
        (true, 6, true) => vec![&part[..2], &part[2..4], &part[4..]],
        _ => part.split(if in_time { ':' } else { '-' }).collect(),
    };
    let units = match in_time {
        true => ["hour", "minute", "second"],
        false => ["year", "month", "day"],
    };
    let whole = |place: &&str| place.split('.').all(digits);
    if places.len() > units.len() || !places.iter().all(whole) {
        return None;
    }
    let each = places.iter().zip(units).map(|(place, unit)| format!("{place} {unit}"));
    Some(each.collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FormatSettings;
    use crate::interval_text::parse_interval;

    fn in_style<T>(intervals: IntervalStyle, work: impl FnOnce() -> T) -> T {
        style::with(FormatSettings { intervals, ..FormatSettings::default() }, work)
    }

    fn shown(text: &str, intervals: IntervalStyle) -> String {
        let value = parse_interval(text).expect("an interval");
        let mut out = Vec::new();
        in_style(intervals, || value.write(&mut out));
        String::from_utf8(out).expect("text")
    }

    /// As PostgreSQL 15 writes them.
    #[test]
    fn each_style_has_its_own_spelling() {
        use IntervalStyle::{Iso8601, PostgresVerbose, SqlStandard};
        for (text, standard, iso, verbose) in [
            ("1 year 2 mons", "1-2", "P1Y2M", "@ 1 year 2 mons"),
            ("3 days 04:05:06", "3 4:05:06", "P3DT4H5M6S", "@ 3 days 4 hours 5 mins 6 secs"),
            ("-3 days", "-3 0:00:00", "P-3D", "@ 3 days ago"),
            (
                "1 year -2 days 03:00:01.5",
                "+1-0 -2 +3:00:01.5",
                "P1Y-2DT3H1.5S",
                "@ 1 year -2 days 3 hours 1.5 secs",
            ),
            ("0", "0", "PT0S", "@ 0"),
            ("-00:00:01", "-0:00:01", "PT-1S", "@ 1 sec ago"),
        ] {
            assert_eq!(shown(text, SqlStandard), standard);
            assert_eq!(shown(text, Iso8601), iso);
            assert_eq!(shown(text, PostgresVerbose), verbose);
        }
    }

    #[test]
    fn every_style_reads_what_it_writes() {
        for text in ["1 year 2 mons 3 days 04:05:06.7", "-1 year -2 mons", "-3 days -04:05:06", "0"]
        {
            let value = parse_interval(text).expect("an interval");
            for style in [
                IntervalStyle::Postgres,
                IntervalStyle::Iso8601,
                IntervalStyle::PostgresVerbose,
                IntervalStyle::SqlStandard,
            ] {
                let shown = shown(text, style);
                let read = in_style(style, || parse_interval(&shown)).expect("an interval");
                assert_eq!(read, value, "{shown}");
            }
        }
    }

    #[test]
    fn iso_forms_are_read() {
        for (text, same) in [
            ("P1Y2M3DT4H5M6S", "1 year 2 mons 3 days 04:05:06"),
            ("P0001-02-03T04:05:06", "1 year 2 mons 3 days 04:05:06"),
            ("PT1.5H", "01:30:00"),
            ("P2W", "14 days"),
            ("P-1Y-2M", "-1 year -2 mons"),
            ("P1", "1 year"),
            ("P20010203T040506", "2001 years 2 mons 3 days 04:05:06"),
        ] {
            assert_eq!(parse_interval(text).ok(), parse_interval(same).ok(), "{text}");
        }
        for wrong in ["P", "P1H", "PT1D", "Pfoo"] {
            assert!(parse_interval(wrong).is_err(), "{wrong}");
        }
    }
}
