//! Slices of arrays, and assignments to elements and slices of arrays and to parts of a `jsonb`.

use quorate_types::PgType;
use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::json::Json;
use quorate_types::keyenc::{Datum, owned};
use quorate_types::watchdog;

use super::array;
use crate::call::{Arg, Call, Resolved};
use crate::cast::{of_string, to_string};
use crate::extensions::hstore::{self, HSTORE};
use crate::json::read;
use crate::records::assigned;
use crate::registry::Registry;

/// Elements that an assignment may make an array have.
const ELEMENTS_MAX: i64 = 1 << 22;

/// The first and the last place in each dimension.
type Bounds = Vec<(i64, i64)>;

/// The types of a call; `None` if there is no such call.
pub fn types(name: &str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let [whole, value, places @ ..] = args else {
        return Ok(None);
    };
    let part = match (name, whole.ty) {
        ("pg_set_element", PgType::Array(element)) => element.ty(),
        ("pg_set_element", HSTORE) if places.len() == 1 => PgType::Text,
        ("pg_set_element", ty @ PgType::Jsonb) | (_, ty @ PgType::Array(_)) => ty,
        (_, ty) => {
            let message = format!("cannot subscript type {} in this way", ty.sql_name());
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
    };
    let is_key =
        |place: &Arg| whole.ty == HSTORE || whole.ty == PgType::Jsonb && !place.ty.is_integer();
    let places = places.iter().map(|place| if is_key(place) { PgType::Text } else { PgType::Int4 });
    let args = [whole.ty, assigned(value, part)?].into_iter().chain(places).collect();
    Ok(Some(Resolved { args, ret: whole.ty }))
}

pub(crate) fn define(all: &mut Registry) {
    all.rule("pg_slice", crate::arrays::types::types, slice);
    all.rule("pg_set_element|pg_set_slice nonstrict", types, assign);
}

fn wrong(message: &str) -> SqlError {
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

fn bounds_of(array: &PgArray) -> Bounds {
    let bounds = |(length, lower): &(i32, i32)| {
        (i64::from(*lower), i64::from(*lower) + i64::from(*length) - 1)
    };
    array.dimensions.iter().map(bounds).collect()
}

/// Where the elements of a part are among all.
fn offsets(whole: &Bounds, part: &Bounds) -> Vec<usize> {
    whole.iter().zip(part).fold(vec![0], |outer, (&(first, last), &(from, to))| {
        let inner = |at: usize| {
            (from..=to).map(move |i| at * (last - first + 1) as usize + (i - first) as usize)
        };
        outer.into_iter().flat_map(inner).collect()
    })
}

fn slice(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (element, old) = (element_of(call.ret).unwrap_or(call.ret), array(&v[0], call.types[0])?);
    let (whole, mut part) = (bounds_of(&old), bounds_of(&old));
    for (bounds, asked) in part.iter_mut().zip(v[1..].chunks_exact(2)) {
        *bounds = (bounds.0.max(asked[0].int()?), bounds.1.min(asked[1].int()?));
    }
    if v.len() / 2 > whole.len() || part.iter().any(|(from, to)| from > to) {
        return PgArray::of(vec![]).datum(element);
    }
    let items = offsets(&whole, &part).into_iter().map(|at| old.items[at].clone()).collect();
    let dimensions = part.iter().map(|(from, to)| ((to - from + 1) as i32, 1)).collect();
    PgArray { dimensions, items }.datum(element)
}

fn within_limit(elements: i64) -> SqlResult<usize> {
    if elements > ELEMENTS_MAX {
        let message = format!("array size exceeds the maximum allowed ({ELEMENTS_MAX})");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(elements as usize)
}

fn assign(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if v[2..].contains(&Datum::Null) {
        let message = "subscript in assignment must not be null";
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    }
    if call.ret == HSTORE {
        return hstore::assign(v);
    }
    let Some(element) = element_of(call.ret) else { return assign_json(call, v) };
    let old = if v[0] == Datum::Null { PgArray::of(vec![]) } else { array(&v[0], call.ret)? };
    let places = v[2..].iter().map(Datum::int).collect::<SqlResult<Vec<_>>>()?;
    if call.name == "pg_set_element" {
        let part = places.iter().map(|at| (*at, *at)).collect();
        return replace(old, &part, vec![owned(v[1].clone())])?.datum(element);
    }
    if v[1] == Datum::Null {
        return Ok(owned(v[0].clone()));
    }
    let mut part: Bounds = places.chunks_exact(2).map(|ends| (ends[0], ends[1])).collect();
    for (at, bounds) in bounds_of(&old).into_iter().enumerate() {
        // A bound that is left out stands as the least or the greatest number.
        let or_own =
            |bound: i64, stored| if bound.abs() >= i64::from(i32::MAX) { stored } else { bound };
        match part.get_mut(at) {
            Some(asked) => *asked = (or_own(asked.0, bounds.0), or_own(asked.1, bounds.1)),
            None => part.push(bounds),
        }
    }
    replace(old, &part, array(&v[1], call.ret)?.items)?.datum(element)
}

/// Replaces a slice of an array. A one-dimensional array grows as needed.
fn replace(old: PgArray, part: &Bounds, values: Vec<Datum<'static>>) -> SqlResult<PgArray> {
    let before = bounds_of(&old);
    let count =
        |bounds: &Bounds| bounds.iter().fold(1i64, |all, (a, b)| all.saturating_mul(b - a + 1));
    if !before.is_empty() && before.len() != part.len() || !(1..=6).contains(&part.len()) {
        return Err(wrong("wrong number of array subscripts"));
    }
    if part.iter().any(|(from, to)| from > to) {
        return Err(wrong("upper bound cannot be less than lower bound"));
    }
    let mut whole = part.clone();
    whole
        .iter_mut()
        .zip(&before)
        .for_each(|(bounds, old)| *bounds = (bounds.0.min(old.0), bounds.1.max(old.1)));
    if before.len() == 1 {
        within_limit(count(&whole))?;
    }
    if count(part) > values.len() as i64 {
        return Err(wrong("source array too small"));
    }
    if before.len() > 1 && whole != before {
        return Err(wrong("array subscript out of range"));
    }
    let length = within_limit(count(&whole))?;
    let mut items = watchdog::with_capacity(length);
    items.resize(length, Datum::Null);
    for (bounds, values) in [(&before, old.items), (part, values)] {
        offsets(&whole, bounds).into_iter().zip(values).for_each(|(at, value)| items[at] = value);
    }
    let dimensions = whole.iter().map(|(a, b)| ((b - a + 1) as i32, *a as i32)).collect();
    Ok(PgArray { dimensions, items })
}

fn assign_json(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let invalid = |message: String| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let json = |value: &Datum<'_>| {
        if *value == Datum::Null { Ok(Json::Null) } else { read(value).map(|node| node.value) }
    };
    let mut whole = json(&v[0])?;
    let (mut part, mut is_new) = (&mut whole, v[0] == Datum::Null);
    for (step, (place, ty)) in (1..).zip(v.iter().zip(call.types).skip(2)) {
        let key = to_string(place, *ty)?;
        let index = key.parse::<i32>().map(i64::from);
        if is_new {
            let is_array = index.is_ok() && (step > 1 || ty.is_integer());
            *part = if is_array { Json::Array(vec![]) } else { Json::Object(vec![]) };
        }
        part = match part {
            Json::Object(members) => {
                let at =
                    members.iter().position(|(member, _)| *member == key).unwrap_or(members.len());
                is_new = at == members.len();
                members.extend(is_new.then(|| (key, Json::Null.into())));
                &mut members[at].1.value
            }
            Json::Array(items) => {
                let at = index.map_err(|_| {
                    let message = format!("path element at position {step} is not an integer");
                    SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
                })?;
                let at @ 0.. = (if at < 0 { at + items.len() as i64 } else { at }) else {
                    return Err(invalid(format!(
                        "path element at position {step} is out of range"
                    )));
                };
                let at = within_limit(at)?;
                is_new = at >= items.len();
                watchdog::reserve(at * size_of::<Json>());
                items.resize(items.len().max(at + 1), Json::Null.into());
                &mut items[at].value
            }
            _ => return Err(invalid("cannot replace existing key".into())),
        };
    }
    *part = json(&v[1])?;
    Ok(of_string(whole.normal().text()))
}
