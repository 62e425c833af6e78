//! How a session reads and writes values as text: its time zone, how it writes dates and in which
//! order it reads them, intervals, floats and bytes.
//!
//! Planning, evaluation and the wire each set the style while they work on a thread ([`with`]);
//! input and output functions read [`current`]. A plan holds the style it was made with in its
//! functions and in its cache key, so that nothing depends on the thread that polls it. A
//! statement that changes a setting goes on in the new style ([`switch`]).

use std::cell::Cell;

use crate::datetime::{DAY, SECOND, civil_from_days, month_name, write_clock};
use crate::fulltext::config::Config;
use crate::zone::Zone;

/// How a session reads and writes values as text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct FormatSettings {
    /// `TimeZone`
    pub zone: Zone,
    /// `DateStyle`
    pub dates: DateStyle,
    /// `IntervalStyle`
    pub intervals: IntervalStyle,
    /// `extra_float_digits`; 1 stands for all above it: as many digits as it takes.
    pub float_digits: i8,
    /// `bytea_output = escape`
    pub escapes_bytea: bool,
    /// `default_text_search_config`
    pub words: Config,
    /// The thresholds of `pg_trgm` in millionths: for similarity, word similarity and strict word
    /// similarity.
    pub similarities: [u32; 3],
    /// `xmloption = document`
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reads_xml_documents: bool,
}

impl Default for FormatSettings {
    fn default() -> Self {
        Self {
            zone: Zone::utc(),
            dates: DateStyle::default(),
            intervals: IntervalStyle::Postgres,
            float_digits: 1,
            escapes_bytea: false,
            words: Config::default(),
            similarities: [300_000, 600_000, 500_000],
            reads_xml_documents: false,
        }
    }
}

impl FormatSettings {
    /// The style for code that neither parses nor formats text.
    pub fn of_zone(zone: Zone) -> Self {
        Self { zone, ..Self::default() }
    }
}

/// How dates are written.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, serde::Serialize, serde::Deserialize,
)]
pub enum DateOutput {
    /// `2024-02-01`
    #[default]
    Iso,
    /// `02/01/2024`
    Sql,
    /// `Thu Feb 01 00:00:00 2024`
    Postgres,
    /// `01.02.2024`
    German,
}

/// What the first of three numbers is, and those after it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, serde::Serialize, serde::Deserialize,
)]
pub enum DateOrder {
    /// Month, day, year.
    #[default]
    Mdy,
    /// Day, month, year.
    Dmy,
    /// Year, month, day.
    Ymd,
}

/// The setting `DateStyle`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, serde::Serialize, serde::Deserialize,
)]
pub struct DateStyle {
    /// How dates are written.
    pub output: DateOutput,
    /// How numbers are read, and written where the output leaves it open.
    pub order: DateOrder,
}

impl DateStyle {
    /// The style after a value of the setting, which may leave a part as it is.
    ///
    /// # Errors
    /// The text is malformed.
    pub fn changed_by(self, value: &str) -> Result<Self, String> {
        if value.trim().is_empty() {
            return Ok(self);
        }
        let (mut output, mut order) = (None, None);
        let mut conflict = false;
        for word in value.split(',').map(|word| word.trim().trim_matches('"').to_lowercase()) {
            let begins = |with: &str| word.starts_with(with);
            let (new_output, new_order) = match word.as_str() {
                "iso" => (Some(DateOutput::Iso), None),
                "sql" => (Some(DateOutput::Sql), None),
                "german" => (Some(DateOutput::German), None),
                "ymd" => (None, Some(DateOrder::Ymd)),
                "dmy" => (None, Some(DateOrder::Dmy)),
                "mdy" => (None, Some(DateOrder::Mdy)),
                "default" => {
                    output.get_or_insert(DateOutput::Iso);
                    order.get_or_insert(DateOrder::Mdy);
                    continue;
                }
                _ if begins("postgres") => (Some(DateOutput::Postgres), None),
                _ if begins("euro") => (None, Some(DateOrder::Dmy)),
                _ if begins("us") || begins("noneuro") => (None, Some(DateOrder::Mdy)),
                _ => return Err(format!("Unrecognized key word: \"{word}\".")),
            };
            conflict |= new_output.is_some() && output.is_some_and(|o| Some(o) != new_output);
            conflict |= new_order.is_some() && order.is_some_and(|o| Some(o) != new_order);
            output = new_output.or(output);
            order = new_order.or(order);
        }
        if conflict {
            return Err(String::from("Conflicting \"datestyle\" specifications."));
        }
        // German dates begin with the day unless an order is given.
        let of_output = (output == Some(DateOutput::German)).then_some(DateOrder::Dmy);
        Ok(Self {
            output: output.unwrap_or(self.output),
            order: order.or(of_output).unwrap_or(self.order),
        })
    }

    /// As `SHOW` shows it.
    pub fn shown(self) -> &'static str {
        use DateOrder::{Dmy, Mdy, Ymd};
        use DateOutput::{German, Iso, Postgres, Sql};
        match (self.output, self.order) {
            (Iso, Mdy) => "ISO, MDY",
            (Iso, Dmy) => "ISO, DMY",
            (Iso, Ymd) => "ISO, YMD",
            (Sql, Mdy) => "SQL, MDY",
            (Sql, Dmy) => "SQL, DMY",
            (Sql, Ymd) => "SQL, YMD",
            (Postgres, Mdy) => "Postgres, MDY",
            (Postgres, Dmy) => "Postgres, DMY",
            (Postgres, Ymd) => "Postgres, YMD",
            (German, Mdy) => "German, MDY",
            (German, Dmy) => "German, DMY",
            (German, Ymd) => "German, YMD",
        }
    }
}

/// The setting `IntervalStyle`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, Default, serde::Serialize, serde::Deserialize,
)]
pub enum IntervalStyle {
    /// `1 year 2 mons 3 days 04:05:06`
    #[default]
    Postgres,
    /// `@ 1 year 2 mons 3 days 4 hours 5 mins 6 secs`
    PostgresVerbose,
    /// `+1-2 +3 +4:05:06`
    SqlStandard,
    /// `P1Y2M3DT4H5M6S`
    Iso8601,
}

impl IntervalStyle {
    const ALL: [Self; 4] =
        [Self::Postgres, Self::PostgresVerbose, Self::SqlStandard, Self::Iso8601];

    /// The value of the setting.
    pub fn name(self) -> &'static str {
        ["postgres", "postgres_verbose", "sql_standard", "iso_8601"][self as usize]
    }

    /// The style for a value of the setting.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|style| style.name() == name)
    }
}

thread_local! {
    static CURRENT: Cell<Option<FormatSettings>> = const { Cell::new(None) };
}

/// The current thread's style.
pub fn current() -> FormatSettings {
    CURRENT.get().unwrap_or_default()
}

/// Runs `work` with this style.
pub fn with<T>(style: FormatSettings, work: impl FnOnce() -> T) -> T {
    struct Back(Option<FormatSettings>);
    impl Drop for Back {
        fn drop(&mut self) {
            CURRENT.set(self.0);
        }
    }
    let _back = Back(CURRENT.replace(Some(style)));
    work()
}

/// Changes the style for the rest of the innermost [`with`].
pub fn switch(style: FormatSettings) {
    CURRENT.set(CURRENT.get().map(|_| style));
}

thread_local! {
    static NOW: Cell<Option<i64>> = const { Cell::new(None) };
}

/// What `now` means where text is read: microseconds since 1970, known only while a statement's own
/// literals are.
pub fn now() -> Option<i64> {
    NOW.get()
}

/// Runs `work` with `now` set to this timestamp.
pub fn at<T>(micros: i64, work: impl FnOnce() -> T) -> T {
    with_now(Some(micros), work)
}

/// Runs `work` so that its result depends only on `settings`: a text such as `now` is an error.
pub fn fixed<T>(settings: FormatSettings, work: impl FnOnce() -> T) -> T {
    with_now(None, || with(settings, work))
}

fn with_now<T>(micros: Option<i64>, work: impl FnOnce() -> T) -> T {
    struct Back(Option<i64>);
    impl Drop for Back {
        fn drop(&mut self) {
            NOW.set(self.0);
        }
    }
    let _back = Back(NOW.replace(micros));
    work()
}

/// Writes a date in a style other than ISO.
pub(super) fn write_date(days: i64, style: DateStyle, out: &mut Vec<u8>) {
    let (year, month, day) = civil_from_days(days);
    let bc = year <= 0;
    let year = if bc { 1 - year } else { year };
    let (first, second) = match (style.output, style.order) {
        (DateOutput::German, _) | (_, DateOrder::Dmy) => (day, month),
        _ => (month, day),
    };
    let mark = match style.output {
        DateOutput::German => '.',
        DateOutput::Sql => '/',
        DateOutput::Iso | DateOutput::Postgres => '-',
    };
    let text = format!("{first:02}{mark}{second:02}{mark}{year:04}");
    out.extend_from_slice(text.as_bytes());
    if bc {
        out.extend_from_slice(b" BC");
    }
}

/// Writes a timestamp in a style other than ISO; of `timestamptz` what clocks of the session's zone
/// show, and the zone's abbreviation.
pub(super) fn write_timestamp(micros: i64, zoned: bool, style: FormatSettings, out: &mut Vec<u8>) {
    const DAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
    let local = match zoned {
        true => micros.saturating_add(style.zone.offset_at(micros) * SECOND),
        false => micros,
    };
    let (days, time) = (local.div_euclid(DAY), local.rem_euclid(DAY));
    let (year, month, day) = civil_from_days(days);
    let (bc, shown) = (year <= 0, if year <= 0 { 1 - year } else { year });
    if style.dates.output == DateOutput::Postgres {
        let name = month_name(month);
        let name = format!("{}{}", name[..1].to_uppercase(), &name[1..3]);
        // 1970 began on a Thursday.
        let week = DAYS[usize::try_from(days.rem_euclid(7)).unwrap_or(0)];
        let text = match style.dates.order {
            DateOrder::Dmy => format!("{week} {day:02} {name} "),
            DateOrder::Mdy | DateOrder::Ymd => format!("{week} {name} {day:02} "),
        };
        out.extend_from_slice(text.as_bytes());
        write_clock(time, out);
        out.extend_from_slice(format!(" {shown:04}").as_bytes());
    } else {
        write_date(days, style.dates, out);
        if bc {
            // The era goes at the end.
            out.truncate(out.len() - " BC".len());
        }
        out.push(b' ');
        write_clock(time, out);
    }
    if zoned {
        let name = style.zone.abbreviation_at(micros);
        out.push(b' ');
        out.extend(name.bytes().take(ABBREVIATION_BYTES_MAX));
    }
    if bc {
        out.extend_from_slice(b" BC");
    }
}

/// Bytes of a zone's abbreviation that are shown.
const ABBREVIATION_BYTES_MAX: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PgType;
    use crate::text::{from_text, to_text};

    fn shown(dates: &str, text: &str, ty: PgType) -> String {
        let dates = DateStyle::default().changed_by(dates).expect("a style");
        let zone = Zone::named("America/New_York").expect("a zone");
        let value = from_text(text, ty).expect("valid");
        let style = FormatSettings { dates, zone, ..FormatSettings::default() };
        with(style, || to_text(&value, ty).expect("text").expect("not NULL"))
    }

    #[test]
    fn dates_and_times_are_written_in_each_style() {
        use PgType::{Date, Timestamp, TimestampTz};
        for (style, ty, text, expected) in [
            ("sql", Date, "2024-02-01", "02/01/2024"),
            ("sql, dmy", Date, "0044-03-15 BC", "15/03/0044 BC"),
            ("german", Date, "2024-02-01", "01.02.2024"),
            ("postgres", Date, "2024-02-01", "02-01-2024"),
            ("postgres", Timestamp, "2024-02-01 03:04:05.6", "Thu Feb 01 03:04:05.6 2024"),
            ("postgres, dmy", Timestamp, "2024-02-01", "Thu 01 Feb 00:00:00 2024"),
            ("sql", TimestampTz, "2024-07-01 12:00+00", "07/01/2024 08:00:00 EDT"),
            ("german", TimestampTz, "2024-01-01 12:00+00", "01.01.2024 07:00:00 EST"),
        ] {
            assert_eq!(shown(style, text, ty), expected, "{style} {text}");
        }
    }

    #[test]
    fn a_value_of_datestyle_changes_what_it_says() {
        let style = |values: &[&str]| {
            values.iter().try_fold(DateStyle::default(), |style, value| style.changed_by(value))
        };
        for (values, shown) in [
            (&["dmy"][..], "ISO, DMY"),
            (&["ISO, DMY", "SQL"], "SQL, DMY"),
            (&["German"], "German, DMY"),
            (&["German, YMD"], "German, YMD"),
            (&["Postgres, European"], "Postgres, DMY"),
        ] {
            assert_eq!(style(values).map(DateStyle::shown), Ok(shown));
        }
        assert!(style(&["nonsense"]).is_err());
        assert!(style(&["iso, sql"]).is_err());
    }
}
