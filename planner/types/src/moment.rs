//! The items that the method `.datetime()` of a JSON path makes of strings.

use std::cmp::Ordering;

use crate::clock_time::write_time;
use crate::datetime::{DAY, SECOND, civil_from_days};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::template::{Reading, Strictness, read};
use crate::zone;

/// A date, a time or a timestamp. It exists only while a path is evaluated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// Microseconds since 1970 or since midnight, without the offset.
    local: i64,
    /// Seconds east of UTC.
    offset: Option<i32>,
    has_date: bool,
    has_time: bool,
}

/// The templates of ISO 8601, which are tried if a path gives none.
fn usual_templates() -> impl Iterator<Item = String> {
    let timed = ["", "YYYY-MM-DD ", "YYYY-MM-DD\"T\""].into_iter().flat_map(|date| {
        let endings = [".USTZH:TZM", ".USTZH", "TZH:TZM", "TZH", ".US", ""];
        endings.map(|ending| format!("{date}HH24:MI:SS{ending}"))
    });
    std::iter::once(String::from("YYYY-MM-DD")).chain(timed)
}

impl Moment {
    /// Reads a text by a template, or else as ISO 8601.
    pub(crate) fn parse(text: &str, template: Option<&str>) -> SqlResult<Self> {
        let by = |template: &str| read(text, template, Strictness::Standard).and_then(Self::of);
        let unknown = || {
            let message = format!("datetime format is not recognized: \"{text}\"");
            SqlError::new(SqlState::INVALID_JSON_DATETIME_ARGUMENT, message)
                .with_hint("Use a datetime template argument to specify the input data format.")
        };
        let usual = || usual_templates().find_map(|template| by(&template).ok());
        template.map_or_else(|| usual().ok_or_else(unknown), by)
    }

    fn of(reading: Reading) -> SqlResult<Self> {
        let Reading { has_date, has_time, .. } = reading;
        if !has_time && (!has_date || reading.offset.is_some()) {
            let message = "datetime format has no time, and either a zone or no date";
            return Err(SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message));
        }
        let local = if has_date { reading.local()? } else { reading.micros };
        let offset = reading.offset.and_then(|seconds| i32::try_from(seconds).ok());
        Ok(Self { local, offset, has_date, has_time })
    }

    /// What the method `.type()` returns.
    pub(crate) fn type_name(self) -> &'static str {
        match (self.has_date, self.offset) {
            _ if !self.has_time => "date",
            (false, None) => "time without time zone",
            (false, Some(_)) => "time with time zone",
            (true, None) => "timestamp without time zone",
            (true, Some(_)) => "timestamp with time zone",
        }
    }

    /// The string that stands for it in JSON.
    pub fn text(self) -> String {
        let mut out = Vec::new();
        let (year, month, day) = civil_from_days(self.local.div_euclid(DAY));
        if self.has_date {
            let shown = if year > 0 { year } else { 1 - year };
            let separator = if self.has_time { "T" } else { "" };
            out.extend(format!("{shown:04}-{month:02}-{day:02}{separator}").bytes());
        }
        if self.has_time {
            write_time(self.local.rem_euclid(DAY), &mut out);
        }
        if let Some(seconds) = self.offset {
            let sign = if seconds < 0 { '-' } else { '+' };
            let minutes = seconds.abs() / 60;
            out.extend(format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60).bytes());
        }
        out.extend(if year > 0 { "" } else { " BC" }.bytes());
        String::from_utf8_lossy(&out).into_owned()
    }

    /// Seconds east of UTC: its own, or those of the session's zone.
    fn zone_offset(self) -> SqlResult<i64> {
        match self.offset {
            Some(seconds) => Ok(seconds.into()),
            None if self.has_date => Ok(zone::current().offset_of_local(self.local)),
            None => Ok(-i64::from(zone::west_of_session()?)),
        }
    }

    /// The order of two items; `None` if only one of them has a date.
    ///
    /// # Errors
    /// `0A000` if only one has an offset, unless the session's zone may stand in for the other's.
    pub(crate) fn compare(self, other: Self, uses_zone: bool) -> SqlResult<Option<Ordering>> {
        match (self.offset, other.offset) {
            _ if self.has_date != other.has_date => return Ok(None),
            (None, None) => return Ok(Some(self.local.cmp(&other.local))),
            (Some(_), None) | (None, Some(_)) if !uses_zone => {
                let message = "cannot compare values with and without a time zone";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_hint("Use *_tz() function for time zone support."));
            }
            _ => {}
        }
        // Times of day are equal only in the same zone.
        let key = |moment: Self| {
            let offset = moment.zone_offset()?;
            let instant = moment.local.saturating_sub(offset * SECOND);
            Ok::<_, SqlError>((instant, if moment.has_date { 0 } else { -offset }))
        };
        Ok(Some(key(self)?.cmp(&key(other)?)))
    }
}
