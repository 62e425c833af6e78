//! The fields that a template has found, and the date and time that they mean.

use super::Field;
use super::read::bad_format;
use crate::datetime::{
    self, DAY, JULIAN_EPOCH, SECOND, civil_from_days, days_from_civil, days_in_month,
};
use crate::error::{SqlError, SqlResult, SqlState};

/// The two ways to name a day, which a template cannot mix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Calendar {
    Gregorian,
    IsoWeeks,
}

impl Calendar {
    pub(super) fn of(pattern: &str) -> Option<Self> {
        match pattern {
            "DDD" | "DD" | "D" | "MM" | "MON" | "MONTH" | "RM" | "WW" | "W" => {
                Some(Self::Gregorian)
            }
            _ if pattern.starts_with('Y') => Some(Self::Gregorian),
            _ => pattern.starts_with('I').then_some(Self::IsoWeeks),
        }
    }
}

/// What a text says. As in PostgreSQL, a field of 0 counts as missing.
#[derive(Debug, Default)]
pub(super) struct Fields {
    calendar: Option<Calendar>,
    century: i64,
    year: i64,
    is_year_short: bool,
    before_christ: i64,
    month: i64,
    week: i64,
    week_of_month: i64,
    day: i64,
    /// From 1 for Sunday.
    weekday: i64,
    day_of_year: i64,
    julian_day: i64,
    hour: i64,
    afternoon: i64,
    has_twelve_hours: bool,
    minute: i64,
    second: i64,
    second_of_day: i64,
    /// Both fractions are in microseconds.
    millis: i64,
    micros: i64,
    /// The digits to which `FF1` to `FF6` round the seconds.
    precision: Option<u32>,
    zone_hours: i64,
    zone_minutes: i64,
    pub(super) is_west: bool,
    has_date: bool,
    has_time: bool,
    has_zone: bool,
}

/// The date and the time in a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reading {
    /// Days since 1970. A template without a date gives the first day of 1 BC.
    pub days: i64,
    /// Microseconds since midnight.
    pub micros: i64,
    /// Seconds east of UTC, if the template has them.
    pub offset: Option<i64>,
    /// Whether the template has a field of a date.
    pub has_date: bool,
    /// Whether the template has a field of a time.
    pub has_time: bool,
}

impl Reading {
    /// The timestamp, without the offset.
    pub fn local(self) -> SqlResult<i64> {
        let micros = self.days.checked_mul(DAY).and_then(|start| start.checked_add(self.micros));
        datetime::check_timestamp(micros.ok_or_else(|| datetime::out_of_range("timestamp"))?)
    }
}

/// The Monday with which a year of ISO weeks begins.
fn first_monday(year: i64) -> i64 {
    let fourth = days_from_civil(year, 1, 4);
    fourth - (fourth + 3).rem_euclid(7)
}

impl Fields {
    pub(super) fn use_calendar(&mut self, calendar: Option<Calendar>) -> SqlResult<()> {
        self.calendar = self.calendar.or(calendar);
        if calendar.is_some() && calendar != self.calendar {
            return Err(bad_format("invalid combination of date conventions")
                .with_hint("Do not mix Gregorian and ISO week date conventions."));
        }
        Ok(())
    }

    pub(super) fn set(&mut self, field: Field<'_>, value: i64) -> SqlResult<()> {
        let name = field.name;
        self.has_twelve_hours |= matches!(name, "HH" | "HH12" | "AM" | "PM" | "A.M." | "P.M.");
        self.precision = name.strip_prefix("FF").and_then(|n| n.parse().ok()).or(self.precision);
        let (slot, part) = match name {
            "Q" => (&mut 0, &mut self.has_date),
            "CC" => (&mut self.century, &mut self.has_date),
            "AD" | "BC" | "A.D." | "B.C." => (&mut self.before_christ, &mut self.has_date),
            "MM" | "MON" | "MONTH" | "RM" => (&mut self.month, &mut self.has_date),
            "WW" | "IW" => (&mut self.week, &mut self.has_date),
            "W" => (&mut self.week_of_month, &mut self.has_date),
            "DD" => (&mut self.day, &mut self.has_date),
            "D" | "ID" | "DY" | "DAY" => (&mut self.weekday, &mut self.has_date),
            "DDD" | "IDDD" => (&mut self.day_of_year, &mut self.has_date),
            "J" => (&mut self.julian_day, &mut self.has_date),
            _ if name.starts_with(['Y', 'I']) => {
                self.is_year_short = name.len() <= 2;
                (&mut self.year, &mut self.has_date)
            }
            "HH" | "HH12" | "HH24" => (&mut self.hour, &mut self.has_time),
            "AM" | "PM" | "A.M." | "P.M." => (&mut self.afternoon, &mut self.has_time),
            "MI" => (&mut self.minute, &mut self.has_time),
            "SS" => (&mut self.second, &mut self.has_time),
            "SSSS" | "SSSSS" => (&mut self.second_of_day, &mut self.has_time),
            "MS" => (&mut self.millis, &mut self.has_time),
            "TZH" => (&mut self.zone_hours, &mut self.has_zone),
            "TZM" => (&mut self.zone_minutes, &mut self.has_zone),
            _ => (&mut self.micros, &mut self.has_time),
        };
        if *slot != 0 && *slot != value {
            let typed = field.typed;
            let message = format!("conflicting values for \"{typed}\" field in formatting string");
            return Err(bad_format(message));
        }
        *slot = value;
        *part = true;
        Ok(())
    }

    /// The year; 0 is 1 BC.
    fn full_year(&self) -> i64 {
        let era = if self.before_christ == 0 { 1 } else { -1 };
        let century = self.century * era;
        match self.year % 100 {
            _ if century == 0 || self.year != 0 && !self.is_year_short => {
                self.year * era + i64::from(self.year * era < 0)
            }
            _ if self.year == 0 => (century - i64::from(century > 0)) * 100 + 1,
            0 => century * 100 + i64::from(century < 0),
            year if century > 0 => (century - 1) * 100 + year,
            year => (century + 1) * 100 - year + 1,
        }
    }

    /// Days since 1970; `None` if a field is out of range.
    fn days(&self) -> SqlResult<Option<i64>> {
        let has_weeks = self.calendar == Some(Calendar::IsoWeeks);
        let mut date = (self.full_year(), 1, 1);
        let mut day_of_year = self.day_of_year;
        if self.julian_day != 0 {
            date = civil_from_days(self.julian_day - JULIAN_EPOCH);
        }
        if self.week != 0 && has_weeks {
            let in_week = if self.weekday == 0 { 0 } else { (self.weekday + 5) % 7 };
            date = civil_from_days(first_monday(date.0) + (self.week - 1) * 7 + in_week);
        } else if self.week != 0 {
            day_of_year = (self.week - 1) * 7 + 1;
        }
        let day = if self.week_of_month == 0 { self.day } else { (self.week_of_month - 1) * 7 + 1 };
        date.1 = if self.month == 0 { date.1 } else { self.month };
        date.2 = if day == 0 { date.2 } else { day };
        if day_of_year != 0 && (date.1 <= 1 || date.2 <= 1) {
            if date.0 == 0 && self.before_christ == 0 {
                return Err(bad_format("cannot calculate day of year without year information"));
            }
            let first =
                if has_weeks { first_monday(date.0) } else { days_from_civil(date.0, 1, 1) };
            let found = civil_from_days(first + day_of_year - 1);
            let given = |given, found| if given <= 1 || has_weeks { found } else { given };
            if found.0 != date.0 && !has_weeks {
                return Ok(None);
            }
            date = (found.0, given(date.1, found.1), given(date.2, found.2));
        }
        let (year, month, day) = date;
        let exists = (1..=12).contains(&month) && (1..=days_in_month(year, month)).contains(&day);
        Ok(exists.then(|| days_from_civil(year, month, day)))
    }

    /// Microseconds since midnight; `None` if a field is out of range.
    fn time(&self) -> SqlResult<Option<i64>> {
        let or = |given: i64, other| if given == 0 { other } else { given };
        let mut hour = or(self.hour, self.second_of_day / 3600);
        let minute = or(self.minute, self.second_of_day % 3600 / 60);
        let second = or(self.second, self.second_of_day % 60);
        if self.has_twelve_hours && !(1..=12).contains(&hour) {
            return Err(bad_format(format!("hour \"{hour}\" is invalid for the 12-hour clock")));
        }
        if self.has_twelve_hours {
            hour = hour % 12 + self.afternoon * 12;
        }
        let fraction = self.millis + self.micros;
        let limits = [(hour, 24), (minute, 60), (second, 60), (fraction, SECOND)];
        let unit = 10_i64.pow(6 - self.precision.unwrap_or(6));
        let rounded = (fraction + unit / 2) / unit * unit;
        let fits = limits.iter().all(|(value, end)| (0..*end).contains(value));
        Ok(fits.then(|| ((hour * 60 + minute) * 60 + second) * SECOND + rounded))
    }

    pub(super) fn reading(&self, text: &str) -> SqlResult<Reading> {
        let (Some(micros), Some(days)) = (self.time()?, self.days()?) else {
            return Err(datetime::field_out_of_range(text));
        };
        if !(0..16).contains(&self.zone_hours) || !(0..60).contains(&self.zone_minutes) {
            let message = format!("time zone displacement out of range: \"{text}\"");
            return Err(SqlError::new(SqlState::INVALID_TIME_ZONE_DISPLACEMENT, message));
        }
        let seconds = (self.zone_hours * 60 + self.zone_minutes) * 60;
        let offset = self.has_zone.then_some(if self.is_west { -seconds } else { seconds });
        Ok(Reading { days, micros, offset, has_date: self.has_date, has_time: self.has_time })
    }
}
