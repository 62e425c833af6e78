//! `interval day to minute` and its kin: intervals that end with one of their fields.

use crate::datetime::Interval;

/// A field of an interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Field {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
}

impl Field {
    const ALL: [Self; 6] =
        [Self::Year, Self::Month, Self::Day, Self::Hour, Self::Minute, Self::Second];

    fn word(self) -> &'static str {
        ["year", "month", "day", "hour", "minute", "second"][self as usize]
    }
}

/// The first and the last field of an interval type.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
#[expect(missing_docs, reason = "the variants are the clauses of the same names")]
pub enum Fields {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    YearToMonth,
    DayToHour,
    DayToMinute,
    DayToSecond,
    HourToMinute,
    HourToSecond,
    MinuteToSecond,
}

/// Each clause with its first and its last field.
const RANGES: [(Fields, Field, Field); 13] = [
    (Fields::Year, Field::Year, Field::Year),
    (Fields::Month, Field::Month, Field::Month),
    (Fields::Day, Field::Day, Field::Day),
    (Fields::Hour, Field::Hour, Field::Hour),
    (Fields::Minute, Field::Minute, Field::Minute),
    (Fields::Second, Field::Second, Field::Second),
    (Fields::YearToMonth, Field::Year, Field::Month),
    (Fields::DayToHour, Field::Day, Field::Hour),
    (Fields::DayToMinute, Field::Day, Field::Minute),
    (Fields::DayToSecond, Field::Day, Field::Second),
    (Fields::HourToMinute, Field::Hour, Field::Minute),
    (Fields::HourToSecond, Field::Hour, Field::Second),
    (Fields::MinuteToSecond, Field::Minute, Field::Second),
];

const MINUTE: i64 = 60_000_000;

impl Fields {
    fn all() -> impl Iterator<Item = Self> {
        RANGES.into_iter().map(|range| range.0)
    }

    fn last(self) -> Field {
        RANGES[self as usize].2
    }

    /// The clause in small letters.
    pub fn words(self) -> String {
        match RANGES[self as usize] {
            (_, first, last) if first == last => first.word().to_owned(),
            (_, first, last) => format!("{} to {}", first.word(), last.word()),
        }
    }

    /// The fields of a clause.
    pub fn named(words: &str) -> Option<Self> {
        Self::all().find(|fields| fields.words().eq_ignore_ascii_case(words))
    }

    /// The upper half of PostgreSQL's modifier.
    pub fn mask(self) -> i32 {
        let (_, first, last) = RANGES[self as usize];
        let within = Field::ALL.into_iter().filter(|field| (first..=last).contains(field));
        within.map(|field| 1 << [2, 1, 3, 10, 11, 12][field as usize]).sum()
    }

    /// The fields in a modifier of `interval`.
    pub fn in_modifier(typmod: i64) -> Option<Self> {
        Self::all().find(|fields| i64::from(fields.mask()) == typmod >> 16)
    }

    /// Drops what follows the last field.
    pub(crate) fn truncated(self, span: Interval) -> Interval {
        let to = |unit: i64| Interval { micros: span.micros / unit * unit, ..span };
        match self.last() {
            Field::Year => Interval { months: span.months / 12 * 12, days: 0, micros: 0 },
            Field::Month => Interval { days: 0, micros: 0, ..span },
            Field::Day => Interval { micros: 0, ..span },
            Field::Hour => to(60 * MINUTE),
            Field::Minute => to(MINUTE),
            Field::Second => span,
        }
    }

    /// An input with the units that the fields imply: `1 2` is a day and two hours for
    /// `DAY TO HOUR`.
    pub(crate) fn with_units(self, text: &str) -> String {
        let is_number = |word: &str| word.parse::<f64>().is_ok();
        let mut words = Vec::from_iter(text.split_whitespace().map(str::to_owned));
        for word in words.iter_mut().filter(|word| word.matches(':').count() == 1) {
            if self == Self::MinuteToSecond {
                word.insert_str(usize::from(word.starts_with(['-', '+'])), "0:");
            }
        }
        if let [before @ .., last] = &mut words[..]
            && is_number(last)
        {
            *last = format!("{last} {}", self.last().word());
            if let Some(days) = before.last_mut().filter(|days| is_number(days))
                && self.last() == Field::Hour
            {
                days.push_str(" day");
            }
        }
        words.join(" ")
    }
}
