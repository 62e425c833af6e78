//! `mode`, `percentile_cont` and `percentile_disc`. They receive the sorted values of WITHIN GROUP
//! as an array.

use quorate_types::PgType;
use quorate_types::array::{PgArray, array_of, element_of};
use quorate_types::datetime::Interval;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{self, Datum, owned};
use quorate_types::watchdog::Reported as _;

use super::elements;
use crate::call::{Arg, Call, Resolved};
use crate::cast::float;
use crate::operators::scale_interval;
use crate::registry::Registry;

/// The types of a call; `None` if there is no such call.
pub fn types(name: &str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Float8, Interval};
    let of = |values: &Arg| element_of(values.ty);
    match (name, args) {
        (MODE, [values]) => Ok(of(values).map(|ret| Resolved { args: vec![values.ty], ret })),
        (CONTINUOUS | DISCRETE, [part, values]) => {
            let value_type = match of(values) {
                Some(found) if name == DISCRETE || found == Interval => found,
                Some(found) if found.is_number() => Float8,
                _ => return Ok(None),
            };
            let several = matches!(part.ty, PgType::Array(_));
            let part = if several { array_of(Float8)? } else { Float8 };
            let values = array_of(value_type)?;
            Ok(Some(Resolved {
                args: vec![part, values],
                ret: if several { values } else { value_type },
            }))
        }
        _ => Ok(None),
    }
}

/// The most frequent value.
pub const MODE: &str = "mode";
/// The continuous percentile, interpolated between values.
pub const CONTINUOUS: &str = "percentile_cont";
/// The discrete percentile, which is one of the values.
pub const DISCRETE: &str = "percentile_disc";

pub(crate) fn define(all: &mut Registry) {
    all.rule("mode", types, mode);
    all.rule("percentile_cont|percentile_disc", types, percentiles);
}

fn values(call: &Call<'_>, v: &[Datum<'_>], at: usize) -> SqlResult<Vec<Datum<'static>>> {
    let item_type =
        element_of(call.types[at]).ok_or_else(|| SqlError::internal("an array expected"))?;

    let mut values = elements(&v[at], item_type)?;
    values.retain(|value| !matches!(value, Datum::Null));
    Ok(values)
}

/// The most frequent value; the first one in a tie.
fn mode(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let item_type =
        element_of(call.types[0]).ok_or_else(|| SqlError::internal("an array expected"))?;
    let mut keyed = Vec::new();
    for value in values(call, v, 0)?.into_iter().reported() {
        let mut key = Vec::new();
        keyenc::encode_part(&value, item_type, &mut key)?;
        keyed.push((key, value));
    }
    let mut best: (usize, Datum<'static>) = (0, Datum::Null);
    for equal in keyed.chunk_by(|a, b| a.0 == b.0) {
        if equal.len() > best.0 {
            best = (equal.len(), equal[0].1.clone());
        }
    }
    Ok(best.1)
}

fn percentiles(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let values = values(call, v, 1)?;
    let one = |part: &Datum<'_>| {
        if matches!(part, Datum::Null) || values.is_empty() {
            return Ok(Datum::Null);
        }
        let part = float(part, PgType::Float8)?;
        if !(0.0..=1.0).contains(&part) {
            let message = format!("percentile value {part} is not between 0 and 1");
            return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        if call.name == DISCRETE {
            let row = (part * values.len() as f64).ceil() as usize;
            return Ok(values[row.max(1) - 1].clone());
        }
        let place = part * (values.len() - 1) as f64;
        let (low, high) = (&values[place.floor() as usize], &values[place.ceil() as usize]);
        between(low, high, place - place.floor())
    };
    match element_of(call.types[0]) {
        None => one(&v[0]),
        Some(_) if values.is_empty() => Ok(Datum::Null),
        Some(_) => {
            let PgArray { dimensions, items } = super::array(&v[0], call.types[0])?;
            let items = items.iter().reported().map(one).collect::<SqlResult<Vec<_>>>()?;
            let ret =
                element_of(call.ret).ok_or_else(|| SqlError::internal("an array expected"))?;
            PgArray { dimensions, items }.datum(ret)
        }
    }
}

/// Interpolates between two values.
fn between(low: &Datum<'_>, high: &Datum<'_>, part: f64) -> SqlResult<Datum<'static>> {
    if part == 0.0 {
        return Ok(owned(low.clone()));
    }
    Ok(match (low, high) {
        (Datum::Interval(low), Datum::Interval(high)) => {
            let way = scale_interval(add_intervals(*high, *low, -1)?, |n| n * part)?;
            Datum::Interval(add_intervals(*low, way, 1)?)
        }
        (low, high) => {
            let (low, high) = (float(low, PgType::Float8)?, float(high, PgType::Float8)?);
            Datum::Float8(low + part * (high - low))
        }
    })
}

fn add_intervals(left: Interval, right: Interval, sign: i32) -> SqlResult<Interval> {
    let sum = || {
        Some(Interval {
            months: left.months.checked_add(right.months.checked_mul(sign)?)?,
            days: left.days.checked_add(right.days.checked_mul(sign)?)?,
            micros: left.micros.checked_add(right.micros.checked_mul(sign.into())?)?,
        })
    };
    sum().ok_or_else(|| SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range"))
}
