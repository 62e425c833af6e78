//! Functions of dates, timestamps and intervals. Instants are taken in the session's zone.

mod chrono_zone;
pub mod crontab;
pub(crate) mod of_day;

use quorate_types::datetime::{
    self, DAY, Interval, JULIAN_EPOCH, SECOND, civil_from_days, days_from_civil, days_in_month,
};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::Numeric;
use quorate_types::{PgType, Zone, zone};

use crate::call::Call;
use crate::cast::{float, of_number, string};
use crate::registry::Registry;
use crate::resolve;

/// Names of units, each after the one it is called here. More letters than ten do not count.
const UNITS: &[(&str, &[&str])] = &[
    ("microsecond", &["microsecon", "us", "usec", "usecs", "usecond", "useconds"]),
    ("millisecond", &["millisecon", "ms", "msec", "msecs", "msecond", "mseconds"]),
    ("second", &["second", "seconds", "s", "sec", "secs"]),
    ("minute", &["minute", "minutes", "m", "min", "mins"]),
    ("hour", &["hour", "hours", "h", "hr", "hrs"]),
    ("day", &["day", "days", "d"]),
    ("week", &["week", "weeks", "w"]),
    ("month", &["month", "months", "mon", "mons"]),
    ("quarter", &["quarter", "qtr"]),
    ("year", &["year", "years", "y", "yr", "yrs"]),
    ("decade", &["decade", "decades", "dec", "decs"]),
    ("century", &["century", "centuries", "cent", "c"]),
    ("millennium", &["millennium", "millennia", "mil", "mils"]),
    ("timezone", &["timezone"]),
    ("timezone_hour", &["timezone_h"]),
    ("timezone_minute", &["timezone_m"]),
    ("epoch", &["epoch"]),
    ("dow", &["dow"]),
    ("doy", &["doy"]),
    ("isodow", &["isodow"]),
    ("isoyear", &["isoyear"]),
    ("julian", &["julian", "jd", "j"]),
];

/// Times are cut to so many of the first [`UNITS`].
const CUT_UNITS: usize = 13;

/// The unit that a text names.
fn unit_of(text: &str, ty: PgType) -> SqlResult<&'static str> {
    let lower = text.to_lowercase();
    let short = lower.get(..10).unwrap_or(&lower);
    let found = UNITS.iter().find(|(_, names)| names.contains(&short));
    found.map(|(unit, _)| *unit).ok_or_else(|| unknown_unit(&lower, ty))
}

pub(crate) fn define(all: &mut Registry) {
    crontab::define(all);
    all.add(
        [
            "date_trunc(text, timestamp) timestamp pushdown",
            "date_trunc(text, timestamptz) timestamptz stable pushdown",
            "date_trunc(text, interval) interval pushdown",
            "date_trunc(text, timestamptz, text) timestamptz stable reads=nothing pushdown",
        ],
        date_trunc,
    );
    all.rule("extract stable reads=zone_unless_epoch pushdown", resolve::of_any_types, extract);
    all.rule(
        "date_part stable reads=zone_unless_epoch pushdown",
        resolve::of_any_types,
        |call, v| {
            let value = field(call, v)?;
            Ok(value.map_or(Datum::Null, |n| Datum::Float8(n.to_f64())))
        },
    );
    all.add("make_date(int4, int4, int4) date", make_date);
    all.add("make_time(int4, int4, float8) time", make_time);
    all.add(
        [
            "overlaps(timestamp, timestamp, timestamp, timestamp) bool nonstrict",
            "overlaps(timestamp, interval, timestamp, interval) bool nonstrict",
            "overlaps(timestamp, timestamp, timestamp, interval) bool nonstrict",
            "overlaps(timestamp, interval, timestamp, timestamp) bool nonstrict",
            "overlaps(timestamptz, timestamptz, timestamptz, timestamptz) bool nonstrict",
            "overlaps(timestamptz, interval, timestamptz, interval) bool stable nonstrict",
            "overlaps(timestamptz, timestamptz, timestamptz, interval) bool stable nonstrict",
            "overlaps(timestamptz, interval, timestamptz, timestamptz) bool stable nonstrict",
            "overlaps(time, time, time, time) bool nonstrict",
            "overlaps(time, interval, time, interval) bool nonstrict",
            "overlaps(time, time, time, interval) bool nonstrict",
            "overlaps(time, interval, time, time) bool nonstrict",
        ],
        overlaps,
    );
    define_conversions(all);
}

fn define_conversions(all: &mut Registry) {
    all.add("make_interval(int4, int4, int4, int4, int4, int4, float8) interval", make_interval);
    all.add(
        [
            "make_timestamptz(int4, int4, int4, int4, int4, float8) timestamptz stable",
            "make_timestamptz(int4, int4, int4, int4, int4, float8, text) timestamptz stable \
             reads=nothing",
        ],
        make_timestamptz,
    );
    all.add(
        [
            "date_bin(interval, timestamp, timestamp) timestamp",
            "date_bin(interval, timestamptz, timestamptz) timestamptz",
        ],
        date_bin,
    );
    all.add(
        ["to_timestamp(float8) timestamptz", "to_timestamp(text, text) timestamptz stable"],
        |call, v| match call.types.len() {
            2 => crate::text::format::to_timestamp(v),
            _ => to_timestamp(call, v),
        },
    );
    all.add(
        [
            "timezone(text, timestamptz) timestamp",
            "timezone(text, timestamp) timestamptz",
            "timezone(interval, timestamptz) timestamp",
            "timezone(interval, timestamp) timestamptz",
        ],
        at_time_zone,
    );
    all.add("make_timestamp(int4, int4, int4, int4, int4, float8) timestamp", make_timestamp);
    // PostgreSQL calls it immutable, but it counts the days of the session's zone.
    all.add("age(timestamptz, timestamptz) interval reads=zone_if_zoned", age);
    all.add("age(timestamp, timestamp) interval", age);
    all.add("justify_days|justify_hours|justify_interval(interval) interval", justify);
    all.add(
        [
            "isfinite(interval) bool",
            "isfinite(date) bool",
            "isfinite(timestamp) bool",
            "isfinite(timestamptz) bool",
        ],
        |call, v| {
            if let Datum::Interval(_) = &v[0] {
                return Ok(Datum::Bool(true));
            }
            let n = v[0].int()?;
            let extremes = match call.types[0] {
                PgType::Date => [i64::from(i32::MIN), i64::from(i32::MAX)],
                _ => [i64::MIN, i64::MAX],
            };
            Ok(Datum::Bool(!extremes.contains(&n)))
        },
    );
}

fn unknown_unit(unit: &str, ty: PgType) -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("unit \"{unit}\" not recognized for type {}", ty.sql_name()),
    )
}

fn unfit_unit(unit: &str, ty: PgType) -> SqlError {
    let message = format!("unit \"{unit}\" not supported for type {}", ty.sql_name());
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

fn date_trunc(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if let Datum::Int(infinite @ (i64::MAX | i64::MIN)) = v[1] {
        return Ok(Datum::Int(infinite));
    }
    let text = string(&v[0])?;
    let unit = unit_of(text, call.ret)?;
    if UNITS[..CUT_UNITS].iter().all(|(known, _)| *known != unit) {
        return Err(match unit.starts_with("timezone") {
            true => unfit_unit(text, call.ret),
            false => unknown_unit(text, call.ret),
        });
    }
    if let Datum::Interval(value) = &v[1] {
        return Ok(Datum::Interval(trunc_interval(unit, *value)?));
    }
    let micros = v[1].int()?;
    if call.ret == PgType::TimestampTz {
        let zone = match v.get(2) {
            Some(name) => Zone::of_text(string(name)?)?,
            None => zone::current(),
        };
        let local = zone.local(micros);
        let cut = trunc_local(unit, local, call.ret)?;
        // Units below a day keep the offset; for days and above it is looked up again.
        let part = matches!(unit, "hour" | "minute" | "second" | "millisecond" | "microsecond");
        return Ok(Datum::Int(if part { cut - (local - micros) } else { zone.instant(cut)? }));
    }
    trunc_local(unit, micros, call.ret).map(Datum::Int)
}

/// What a clock shows, cut to a unit.
fn trunc_local(unit: &str, micros: i64, ty: PgType) -> SqlResult<i64> {
    let days = micros.div_euclid(DAY);
    let (year, month, _) = civil_from_days(days);
    let day = |days: i64| Ok(days * DAY);
    let unit_micros = match unit {
        "microsecond" => 1,
        "millisecond" => 1000,
        "second" => SECOND,
        "minute" => 60 * SECOND,
        "hour" => 3600 * SECOND,
        "day" => DAY,
        // Weeks begin on Monday; 1970-01-01 was a Thursday.
        "week" => return day(days - (days + 3).rem_euclid(7)),
        "month" => return day(days_from_civil(year, month, 1)),
        "quarter" => return day(days_from_civil(year, (month - 1) / 3 * 3 + 1, 1)),
        "year" => return day(days_from_civil(year, 1, 1)),
        "decade" => return day(days_from_civil(year.div_euclid(10) * 10, 1, 1)),
        "century" => return day(days_from_civil((year - 1).div_euclid(100) * 100 + 1, 1, 1)),
        "millennium" => return day(days_from_civil((year - 1).div_euclid(1000) * 1000 + 1, 1, 1)),
        _ => return Err(unknown_unit(unit, ty)),
    };
    Ok(micros.div_euclid(unit_micros) * unit_micros)
}

fn trunc_interval(unit: &str, value: Interval) -> SqlResult<Interval> {
    let months = |n: i32| Interval { months: value.months / n * n, days: 0, micros: 0 };
    let micros = |n: i64| Interval { micros: value.micros / n * n, ..value };
    Ok(match unit {
        "year" => months(12),
        "quarter" => months(3),
        "month" => months(1),
        "decade" => months(120),
        "century" => months(1200),
        "millennium" => months(12_000),
        "day" => Interval { micros: 0, ..value },
        "hour" => micros(3600 * SECOND),
        "minute" => micros(60 * SECOND),
        "second" => micros(SECOND),
        "millisecond" => micros(1000),
        "microsecond" => value,
        "week" => {
            let error = unfit_unit(unit, PgType::Interval);
            return Err(error.with_detail("Months usually have fractional weeks."));
        }
        _ => return Err(unknown_unit(unit, PgType::Interval)),
    })
}

fn extract(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    match field(call, v)? {
        Some(value) => of_number(value, call.ret),
        None => Ok(Datum::Null),
    }
}

/// The field of a value; `None` for fields an infinite value has not.
fn field(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Option<Numeric>> {
    let ty = call.types[1];
    let text = string(&v[0])?;
    let unit = unit_of(text, ty)?;
    let unfit = || unfit_unit(&text.to_lowercase(), ty);
    if let Datum::Interval(value) = &v[1] {
        return interval_field(unit, *value).ok_or_else(unfit).map(Some);
    }
    let raw = v[1].int()?;
    let (first, last) = match ty {
        PgType::Date => (i64::from(i32::MIN), i64::from(i32::MAX)),
        _ => (i64::MIN, i64::MAX),
    };
    if raw == first || raw == last {
        // Monotonic fields of an infinite value are infinite; cyclic ones have no value.
        let grows = ["year", "decade", "century", "millennium", "julian", "isoyear", "epoch"];
        let end = if raw == last { Numeric::Infinity } else { Numeric::NegativeInfinity };
        return Ok(grows.contains(&unit).then_some(end));
    }
    if ty == PgType::Time {
        let epoch = || (unit == "epoch").then(|| Numeric::of_decimal(i128::from(raw), 6));
        return time_field(unit, raw).or_else(epoch).ok_or_else(unfit).map(Some);
    }
    let shown = if ty == PgType::TimestampTz { zone::current().local(raw) } else { raw };
    let (days, time) = match ty {
        PgType::Date => (raw, 0),
        _ => (shown.div_euclid(DAY), shown.rem_euclid(DAY)),
    };
    if let Some(n) = day_field(unit, days) {
        return Ok(Some(Numeric::of_int(n)));
    }
    let offset = (shown - raw) / SECOND;
    Ok(Some(match unit {
        "julian" if ty == PgType::Date => Numeric::of_int(days + JULIAN_EPOCH),
        "julian" => {
            let part = Numeric::of_int(time).div(&Numeric::of_int(DAY))?;
            Numeric::of_int(days + JULIAN_EPOCH).add(&part)?
        }
        "epoch" if ty == PgType::Date => Numeric::of_int(days * 86_400),
        "epoch" => Numeric::of_decimal(i128::from(raw), 6),
        "timezone" if ty == PgType::TimestampTz => Numeric::of_int(offset),
        "timezone_hour" if ty == PgType::TimestampTz => Numeric::of_int(offset / 3600),
        "timezone_minute" if ty == PgType::TimestampTz => Numeric::of_int(offset / 60 % 60),
        _ if ty == PgType::Date => return Err(unfit()),
        _ => time_field(unit, time).ok_or_else(unfit)?,
    }))
}

fn day_field(unit: &str, days: i64) -> Option<i64> {
    let (year, month, day) = civil_from_days(days);
    // 1 BC is reported as year −1.
    let shown = if year > 0 { year } else { year - 1 };
    let weekday = (days + 4).rem_euclid(7);
    Some(match unit {
        "year" => shown,
        "month" => month,
        "day" => day,
        "quarter" => (month - 1) / 3 + 1,
        "dow" => weekday,
        "isodow" => (weekday + 6) % 7 + 1,
        "doy" => days - days_from_civil(year, 1, 1) + 1,
        "week" => iso_week(days).1,
        "isoyear" => match iso_week(days).0 {
            // There is no year 0.
            year @ ..=0 => year - 1,
            year => year,
        },
        "decade" => year.div_euclid(10),
        "century" if year > 0 => (year + 99) / 100,
        "century" => (year - 100) / 100,
        "millennium" if year > 0 => (year + 999) / 1000,
        "millennium" => (year - 1000) / 1000,
        _ => return None,
    })
}

/// Year and week of ISO 8601: the week of a day is that of its Thursday.
pub fn iso_week(days: i64) -> (i64, i64) {
    let thursday = days - (days + 3).rem_euclid(7) + 3;
    let (year, ..) = civil_from_days(thursday);
    (year, (thursday - days_from_civil(year, 1, 1)) / 7 + 1)
}

fn time_field(unit: &str, time: i64) -> Option<Numeric> {
    let minute = time % (60 * SECOND);
    Some(match unit {
        "hour" => Numeric::of_int(time / (3600 * SECOND)),
        "minute" => Numeric::of_int(time / (60 * SECOND) % 60),
        "second" => Numeric::of_decimal(i128::from(minute), 6),
        "millisecond" => Numeric::of_decimal(i128::from(minute), 3),
        "microsecond" => Numeric::of_int(minute),
        _ => return None,
    })
}

fn interval_field(unit: &str, value: Interval) -> Option<Numeric> {
    let (years, months) = (i64::from(value.months / 12), i64::from(value.months % 12));
    Some(match unit {
        "year" => Numeric::of_int(years),
        "month" => Numeric::of_int(months),
        "quarter" => Numeric::of_int(months / 3 + 1),
        "decade" => Numeric::of_int(years / 10),
        "century" => Numeric::of_int(years / 100),
        "millennium" => Numeric::of_int(years / 1000),
        "day" => Numeric::of_int(i64::from(value.days)),
        "epoch" => {
            // Years of 365.25 days, months of 30.
            let days = i128::from(years) * 1461 * i128::from(DAY) / 4
                + (i128::from(months) * 30 + i128::from(value.days)) * i128::from(DAY);
            Numeric::of_decimal(days + i128::from(value.micros), 6)
        }
        _ => return time_field(unit, value.micros),
    })
}

fn make_date(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (year, month, day) = (v[0].int()?, v[1].int()?, v[2].int()?);
    let wrong = || {
        SqlError::new(
            SqlState::DATETIME_FIELD_OVERFLOW,
            format!("date field value out of range: {year}-{month:02}-{day:02}"),
        )
    };
    let of_year = if year < 0 { year + 1 } else { year };
    let inside = year != 0 && (1..=12).contains(&month) && day >= 1;
    if !inside || day > days_in_month(of_year, month) {
        return Err(wrong());
    }
    let days = days_from_civil(of_year, month, day);
    Ok(Datum::Int(i64::from(datetime::check_date(days)?)))
}

fn make_time(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (hour, minute, seconds) = (v[0].int()?, v[1].int()?, float(&v[2], PgType::Float8)?);
    let inside = (0..24).contains(&hour) && (0..60).contains(&minute);
    let midnight = (hour, minute) == (24, 0) && seconds == 0.0;
    if !(inside && (0.0..=60.0).contains(&seconds) || midnight) {
        let message = format!("time field value out of range: {hour}:{minute:02}:{seconds:02}");
        return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message));
    }
    let micros = (seconds * SECOND as f64).round_ties_even() as i64;
    Ok(Datum::Int((hour * 60 + minute) * 60 * SECOND + micros))
}

/// Whether two periods overlap. One that ends where the other begins does not. A NULL endpoint
/// makes the result NULL where it matters.
fn overlaps(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let moment = |value: &Datum<'_>| match value {
        Datum::Int(moment) => Some(*moment),
        _ => None,
    };
    let mut spans = [(None, None); 2];
    for (at, span) in spans.iter_mut().enumerate() {
        let start = moment(&v[2 * at]);
        let end = match (&v[2 * at + 1], start) {
            (Datum::Interval(by), Some(start)) => Some(match call.types[0] {
                PgType::TimestampTz => zone::current().add_interval(start, *by)?,
                PgType::Time => (start + by.micros).rem_euclid(DAY),
                _ => datetime::add_interval(start, *by)?,
            }),
            (end, _) => moment(end),
        };
        *span = match (start, end) {
            (None, None) => return Ok(Datum::Null),
            (None, end) => (end, None),
            (Some(start), Some(end)) if start > end => (Some(end), Some(start)),
            both => both,
        };
    }
    spans.sort_by_key(|(start, _)| *start);
    let [(start, end), (next, next_end)] = spans;
    Ok(match (start == next, end, next_end) {
        (true, Some(_), Some(_)) => Datum::Bool(true),
        (false, Some(end), _) if next.is_some_and(|next| next < end) => Datum::Bool(true),
        (false, Some(_), Some(_)) => Datum::Bool(false),
        _ => Datum::Null,
    })
}

/// `AT TIME ZONE`: converts an instant to a zone's local time, or a local time to an instant.
fn at_time_zone(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if let Datum::Int(infinite @ (i64::MAX | i64::MIN)) = v[1] {
        return Ok(Datum::Int(infinite));
    }
    let there = match &v[0] {
        Datum::Interval(by) if by.months == 0 && by.days == 0 => Zone::fixed(by.micros / SECOND)
            .ok_or_else(|| {
                SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "interval time zone out of range")
            })?,
        Datum::Interval(_) => {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "interval time zone must not include months or days",
            ));
        }
        name => Zone::of_text(string(name)?)?,
    };
    let time = v[1].int()?;
    Ok(Datum::Int(match call.ret {
        PgType::Timestamp => there.local(time),
        _ => there.instant(time)?,
    }))
}

fn make_timestamp(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let days = make_date(call, v)?.int()?;
    let (hour, minute) = (v[3].int()?, v[4].int()?);
    let second = crate::operators::float_arg(call, v, 5)?;
    let inside =
        (0..=24).contains(&hour) && (0..60).contains(&minute) && (0.0..=60.0).contains(&second);
    let micros = (second * SECOND as f64).round_ties_even() as i64;
    let time = (hour * 60 + minute).saturating_mul(60 * SECOND).saturating_add(micros);
    if !inside || time > DAY {
        return Err(SqlError::new(
            SqlState::DATETIME_FIELD_OVERFLOW,
            format!("time field value out of range: {hour}:{minute:02}:{second:02}"),
        ));
    }
    Ok(Datum::Int(datetime::check_timestamp(days * DAY + time)?))
}

/// `make_timestamptz`: a local time in the session's zone or a named one.
fn make_timestamptz(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let local = make_timestamp(call, v)?.int()?;
    let there = match v.get(6) {
        Some(name) => {
            let name = string(name)?;
            // An offset is east of UTC here, as in the text of a time.
            let offset = datetime::parse_offset(name).and_then(Zone::fixed);
            offset.map_or_else(|| Zone::of_text(name), Ok)?
        }
        None => zone::current(),
    };
    Ok(Datum::Int(there.instant(local)?))
}

/// `make_interval(years, months, weeks, days, hours, mins, secs)`
fn make_interval(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    // PostgreSQL wraps around on overflow.
    let range = || SqlError::unsupported("an interval this long");
    let parts = v[..6].iter().map(Datum::int).collect::<SqlResult<Vec<_>>>()?;
    let seconds = crate::operators::float_arg(call, v, 6)?;
    let micros = (seconds * SECOND as f64).round_ties_even();
    if !micros.is_finite() || micros.abs() >= i64::MAX as f64 {
        return Err(range());
    }
    let whole = (parts[4] * 60 + parts[5]) * 60 * SECOND;
    Ok(Datum::Interval(Interval {
        months: i32::try_from(parts[0] * 12 + parts[1]).map_err(|_| range())?,
        days: i32::try_from(parts[2] * 7 + parts[3]).map_err(|_| range())?,
        micros: whole.checked_add(micros as i64).ok_or_else(range)?,
    }))
}

/// `date_bin(stride, time, origin)`: the last of the steps from the origin that is not after it.
fn date_bin(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let Datum::Interval(stride) = &v[0] else {
        return Err(SqlError::internal("an interval expected"));
    };
    let (time, origin) = (v[1].int()?, v[2].int()?);
    let wrong = |message: &str| Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message));
    if time == i64::MAX || time == i64::MIN {
        return Ok(Datum::Int(time));
    }
    if origin == i64::MAX || origin == i64::MIN {
        return wrong("origin out of range");
    }
    if stride.months != 0 {
        let message = "timestamps cannot be binned into intervals containing months or years";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let step = i128::from(stride.days) * i128::from(DAY) + i128::from(stride.micros);
    if i64::try_from(step).is_err() {
        return wrong("interval out of range");
    }
    if step <= 0 {
        return wrong("stride must be greater than zero");
    }
    let after = (i128::from(time) - i128::from(origin)).rem_euclid(step);
    let binned = i64::try_from(i128::from(time) - after);
    let binned = binned.map_err(|_| datetime::out_of_range("timestamp"))?;
    Ok(Datum::Int(datetime::check_timestamp(binned)?))
}

/// The difference of two times in years, months and days as a calendar counts them.
fn age(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let local = |value: i64| match call.types[0] {
        PgType::TimestampTz => zone::current().local(value),
        _ => value,
    };
    let (a, b) = (v[0].int()?, v[1].int()?);
    if [a, b].iter().any(|t| *t == i64::MAX || *t == i64::MIN) {
        return Err(SqlError::unsupported("age of an infinite time"));
    }
    let (a, b) = (local(a), local(b));
    let backwards = a < b;
    let (late, early) = if backwards { (b, a) } else { (a, b) };
    let parts = |t: i64| (civil_from_days(t.div_euclid(DAY)), t.rem_euclid(DAY));
    let ((y1, m1, d1), t1) = parts(late);
    let ((y2, m2, d2), t2) = parts(early);
    let (mut months, mut days, mut micros) = ((y1 - y2) * 12 + m1 - m2, d1 - d2, t1 - t2);
    if micros < 0 {
        micros += DAY;
        days -= 1;
    }
    if days < 0 {
        // The month that is borrowed is that of the earlier time.
        days += days_in_month(y2, m2);
        months -= 1;
    }
    let sign = if backwards { -1 } else { 1 };
    let narrow = |n: i64| i32::try_from(n * sign).map_err(|_| datetime::out_of_range("interval"));
    Ok(Datum::Interval(Interval {
        months: narrow(months)?,
        days: narrow(days)?,
        micros: micros * sign,
    }))
}

/// Thirty days are a month, 24 hours a day.
fn justify(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let Datum::Interval(value) = &v[0] else {
        return Err(SqlError::internal("an interval expected"));
    };
    let range = || datetime::out_of_range("interval");
    let narrow = |n: i64| i32::try_from(n).map_err(|_| range());
    let (mut months, mut days, mut micros) =
        (i64::from(value.months), i64::from(value.days), value.micros);
    let all = call.name == "justify_interval";
    if all || call.name == "justify_hours" {
        days += micros / DAY;
        micros %= DAY;
    }
    if all || call.name == "justify_days" {
        months += days / 30;
        days %= 30;
    }
    if call.name != "justify_hours" {
        let rest = if all && days == 0 { micros } else { days };
        if months > 0 && rest < 0 {
            days += 30;
            months -= 1;
        } else if months < 0 && rest > 0 {
            days -= 30;
            months += 1;
        }
    }
    if call.name != "justify_days" {
        if days > 0 && micros < 0 {
            micros += DAY;
            days -= 1;
        } else if days < 0 && micros > 0 {
            micros -= DAY;
            days += 1;
        }
    }
    Ok(Datum::Interval(Interval { months: narrow(months)?, days: narrow(days)?, micros }))
}

/// From 1970 to 2000.
const SECONDS_TO_2000: i64 = 946_684_800;

fn to_timestamp(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let seconds = crate::operators::float_arg(call, v, 0)?;
    if seconds.is_nan() {
        return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp cannot be NaN"));
    }
    if seconds.is_infinite() {
        return Ok(Datum::Int(if seconds > 0.0 { i64::MAX } else { i64::MIN }));
    }
    // PostgreSQL counts from 2000, and rounds there.
    let since_2000 = (seconds - SECONDS_TO_2000 as f64) * SECOND as f64;
    let micros = since_2000.round_ties_even() as i64;
    let micros = micros.checked_add(SECONDS_TO_2000 * SECOND);
    let micros = micros.ok_or_else(|| datetime::out_of_range("timestamp"))?;
    Ok(Datum::Int(datetime::check_timestamp(micros)?))
}
