//! Functions and operators of arrays. Their types follow from those of the elements.

pub mod ordered;
pub(crate) mod subscripts;
pub(crate) mod types;

use std::cmp::Ordering;

use quorate_types::array::{PgArray, array_of, element_of, text_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::{PgType, Simple, watchdog};

use crate::call::{Call, Evaluator};
use crate::cast::{self, of_string, string};
use crate::registry::Registry;
use crate::text::strings::joined;

/// Elements that an array is filled with at most, as in PostgreSQL.
const ITEMS_MAX: i32 = 134_217_727;

pub(crate) fn define(all: &mut Registry) {
    all.rule("pg_array nonstrict", types::types, build);
    all.rule("pg_subscript", types::types, subscript);
    all.rule("pg_subscript", crate::json::types, subscript);
    let overlaps_code: Evaluator = |call, v| {
        match call.types[0] {
            PgType::Simple(Simple::TsQuery) => return crate::search::both(v),
            PgType::Simple(_) => return crate::network::overlap(v),
            _ => {}
        }
        let (item_type, b) = (element(call.types[0])?, items(call, v, 1)?);
        for item in items(call, v, 0)? {
            if holds(&b, &item, item_type)? {
                return Ok(Datum::Bool(true));
            }
        }
        Ok(Datum::Bool(false))
    };
    all.rule("pg_overlaps", types::types, overlaps_code);
    all.add(
        ["pg_overlaps(inet, inet) bool", "pg_overlaps(tsquery, tsquery) tsquery"],
        overlaps_code,
    );
    all.rule(
        "array_length|array_lower|array_upper|array_ndims|array_dims|cardinality",
        types::types,
        measure,
    );
    all.rule("array_append nonstrict", types::types, |call, v| add(call, &v[0], &v[1], false));
    all.rule("array_prepend nonstrict", types::types, |call, v| add(call, &v[1], &v[0], true));
    all.rule("array_cat nonstrict", types::types, |call, v| join(call.types[0], &v[0], &v[1]));
    all.rule("array_remove|array_replace nonstrict", types::types, change);
    all.rule("array_position|array_positions nonstrict", types::types, positions);
    all.rule("array_to_string stable nonstrict", types::types, to_text);
    all.rule("string_to_array nonstrict", types::types, split);
    all.rule("trim_array", types::types, |call, v| {
        let (item_type, array) = (element(call.ret)?, array(&v[0], call.types[0])?);
        let length = array.dimensions.first().map_or(0, |(length, _)| i64::from(*length));
        let Datum::Int(count) = v[1] else { return Ok(Datum::Null) };
        if !(0..=length).contains(&count) {
            let message = format!("number of elements to trim must be between 0 and {length}");
            return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        }
        let (left, mut kept) = (length - count, array);
        let per = kept.items.len().checked_div(length as usize).unwrap_or(0);
        kept.items.truncate(left as usize * per);
        kept.dimensions.iter_mut().take(1).for_each(|d| *d = (left as i32, 1));
        if left == 0 { PgArray::of(vec![]).datum(item_type) } else { kept.datum(item_type) }
    });
    all.rule("array_fill nonstrict", types::types, fill);
}

fn element(ty: PgType) -> SqlResult<PgType> {
    element_of(ty).ok_or_else(|| SqlError::internal(format!("{ty} is no array")))
}

/// Decodes a value as an array.
pub fn array(value: &Datum<'_>, ty: PgType) -> SqlResult<PgArray> {
    match value {
        Datum::Bytes(bytes) => PgArray::from_bytes(bytes, element(ty)?),
        other => Err(SqlError::internal(format!("{other:?} is no array"))),
    }
}

fn items(call: &Call<'_>, v: &[Datum<'_>], at: usize) -> SqlResult<Vec<Datum<'static>>> {
    Ok(array(&v[at], call.types[at])?.items)
}

fn int(value: &Datum<'_>) -> Option<i32> {
    match value {
        Datum::Int(n) => i32::try_from(*n).ok(),
        _ => None,
    }
}

fn build(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let item_type = element(call.ret)?;
    let Some(inner) = call.types.first().copied().filter(|ty| element_of(*ty).is_some()) else {
        return PgArray::of(v.iter().cloned().map(owned).collect()).datum(item_type);
    };
    let ragged = || {
        let message =
            "multidimensional arrays must have array expressions with matching dimensions";
        SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
    };
    let mut parts = Vec::with_capacity(v.len());
    for value in v {
        parts.push(match value {
            Datum::Null => return Err(ragged()),
            value => array(value, inner)?,
        });
    }
    let lengths = |part: &PgArray| part.dimensions.iter().map(|(n, _)| *n).collect::<Vec<_>>();
    let first = lengths(&parts[0]);
    if parts.iter().any(|part| lengths(part) != first) {
        return Err(ragged());
    }
    if first.is_empty() {
        return PgArray::of(vec![]).datum(item_type);
    }
    let outer = i32::try_from(parts.len()).unwrap_or(i32::MAX);
    let dimensions = std::iter::once(outer).chain(first).map(|n| (n, 1)).collect();
    let items = parts.into_iter().flat_map(|part| part.items).collect();
    PgArray { dimensions, items }.datum(item_type)
}

fn subscript(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if call.types[0] == PgType::Name {
        let at = int(&v[1]).and_then(|at| usize::try_from(at).ok());
        let byte = at.and_then(|at| string(&v[0]).ok()?.as_bytes().get(at).copied());
        return Ok(of_string(byte.map_or_else(String::new, quorate_types::text::show_byte)));
    }
    if call.types[0] == PgType::Jsonb {
        return crate::json::get(call, v);
    }
    let mut array = array(&v[0], call.types[0])?;
    if array.dimensions.len() != v.len() - 1 {
        return Ok(Datum::Null);
    }
    let mut at = 0;
    for ((length, lower), place) in array.dimensions.iter().zip(&v[1..]) {
        let within = int(place).and_then(|place| place.checked_sub(*lower));
        let Some(within) = within.filter(|n| (0..*length).contains(n)) else {
            return Ok(Datum::Null);
        };
        at = at * *length as usize + within as usize;
    }
    Ok(array.items.swap_remove(at))
}

/// How two values that are not NULL compare, by the bytes of their keys.
fn order(a: &Datum<'_>, b: &Datum<'_>, ty: PgType) -> SqlResult<Ordering> {
    let key = |value: &Datum<'_>| PgArray::of(vec![owned(value.clone())]).key(ty);
    Ok(key(a)?.cmp(&key(b)?))
}

fn measure(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let array = array(&v[0], call.types[0])?;
    let number = |n: i32| Datum::Int(i64::from(n));
    let of = v.get(1).and_then(int).and_then(|n| usize::try_from(n).ok()?.checked_sub(1));
    let dimension = of.and_then(|at| array.dimensions.get(at));
    Ok(match call.name {
        "cardinality" => Datum::Int(array.items.len() as i64),
        _ if array.dimensions.is_empty() => Datum::Null,
        "array_ndims" => Datum::Int(array.dimensions.len() as i64),
        "array_dims" => of_string(array.bounds_text()),
        "array_length" => dimension.map_or(Datum::Null, |(length, _)| number(*length)),
        "array_lower" => dimension.map_or(Datum::Null, |(_, lower)| number(*lower)),
        _ => dimension.map_or(Datum::Null, |(n, lower)| number(lower.saturating_add(n - 1))),
    })
}

fn add(
    call: &Call<'_>,
    all: &Datum<'_>,
    item: &Datum<'_>,
    first: bool,
) -> SqlResult<Datum<'static>> {
    let item_type = element(call.ret)?;
    let mut array = match all {
        Datum::Null => PgArray::of(vec![]),
        all => array(all, call.ret)?,
    };
    if array.dimensions.len() > 1 {
        let message = "argument must be empty or one-dimensional array";
        return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
    }
    let lower = array.dimensions.first().map_or(1, |(_, lower)| *lower);
    array.items.insert(if first { 0 } else { array.items.len() }, owned(item.clone()));
    let length = i32::try_from(array.items.len()).unwrap_or(i32::MAX);
    PgArray { dimensions: vec![(length, lower)], ..array }.datum(item_type)
}

/// `||` of arrays, or of an array and an element.
pub fn concat(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    match (element_of(call.types[0]), element_of(call.types[1])) {
        (Some(_), None) => add(call, &v[0], &v[1], false),
        (None, Some(_)) => add(call, &v[1], &v[0], true),
        _ => join(call.ret, &v[0], &v[1]),
    }
}

/// Concatenates two arrays.
fn join(ty: PgType, a: &Datum<'_>, b: &Datum<'_>) -> SqlResult<Datum<'static>> {
    let (a, b) = match (a, b) {
        (Datum::Null, other) | (other, Datum::Null) => return Ok(owned(other.clone())),
        (a, b) => (array(a, ty)?, array(b, ty)?),
    };
    let item_type = element(ty)?;
    if a.items.is_empty() || b.items.is_empty() {
        return (if a.items.is_empty() { b } else { a }).datum(item_type);
    }
    let (n, m) = (a.dimensions.len(), b.dimensions.len());
    let mut dimensions = if n >= m { a.dimensions.clone() } else { b.dimensions.clone() };
    let (outer_a, outer_b) =
        (&a.dimensions[usize::from(n >= m)..], &b.dimensions[usize::from(m >= n)..]);
    if n.abs_diff(m) > 1 || outer_a != outer_b {
        let error = SqlError::new(
            SqlState::ARRAY_SUBSCRIPT_ERROR,
            "cannot concatenate incompatible arrays",
        );
        return Err(error);
    }
    dimensions[0].0 = match n.cmp(&m) {
        Ordering::Equal => a.dimensions[0].0 + b.dimensions[0].0,
        Ordering::Greater => a.dimensions[0].0 + 1,
        Ordering::Less => b.dimensions[0].0 + 1,
    };
    PgArray { dimensions, items: a.items.into_iter().chain(b.items).collect() }.datum(item_type)
}

/// Whether two elements are the same; NULL is the same as NULL.
fn equal(a: &Datum<'_>, b: &Datum<'_>, ty: PgType) -> SqlResult<bool> {
    watchdog::progress(a.length() + b.length());
    Ok(match (a, b) {
        (Datum::Null, _) | (_, Datum::Null) => matches!((a, b), (Datum::Null, Datum::Null)),
        (a, b) => a == b || order(a, b, ty)?.is_eq(),
    })
}

/// The array with some items replaced, or taken out.
fn change(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if matches!(v[0], Datum::Null) {
        return Ok(Datum::Null);
    }
    let (item_type, array) = (element(call.ret)?, array(&v[0], call.types[0])?);
    let mut items = Vec::with_capacity(array.items.len());
    for item in array.items {
        match (equal(&item, &v[1], item_type)?, v.get(2)) {
            (false, _) => items.push(item),
            (true, Some(new)) => items.push(owned(new.clone())),
            (true, None) => {}
        }
    }
    match (call.name, array.dimensions.as_slice()) {
        ("array_remove", [(_, lower)]) => {
            let mut left = PgArray::of(items);
            left.dimensions.iter_mut().for_each(|dimension| dimension.1 = *lower);
            left.datum(item_type)
        }
        ("array_remove", [_, _, ..]) => {
            Err(SqlError::unsupported("removing elements from multidimensional arrays"))
        }
        _ => PgArray { dimensions: array.dimensions, items }.datum(item_type),
    }
}

fn positions(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if matches!(v[0], Datum::Null) {
        return Ok(Datum::Null);
    }
    let array = array(&v[0], call.types[0])?;
    let lower = array.dimensions.first().map_or(1, |(_, lower)| i64::from(*lower));
    let from = v.get(2).and_then(int).map_or(lower, i64::from);
    let item_type = element(call.types[0])?;
    let mut places = Vec::new();
    for (at, item) in (lower..).zip(&array.items).filter(|(at, _)| *at >= from) {
        if equal(item, &v[1], item_type)? {
            places.push(Datum::Int(at));
        }
    }
    match call.name {
        "array_position" => Ok(places.into_iter().next().unwrap_or(Datum::Null)),
        _ => PgArray::of(places).datum(PgType::Int4),
    }
}

fn to_text(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if matches!(v[0], Datum::Null) || matches!(v[1], Datum::Null) {
        return Ok(Datum::Null);
    }
    let (item_type, separator) = (element(call.types[0])?, string(&v[1])?);
    let null = v.get(2).filter(|null| !matches!(null, Datum::Null)).map(string).transpose()?;
    let mut texts = Vec::new();
    for item in array(&v[0], call.types[0])?.items {
        match item {
            Datum::Null => texts.extend(null.map(str::to_owned)),
            item => texts.push(text_of(&item, item_type)?),
        }
        watchdog::step();
    }
    joined(&texts, separator)
}

fn split(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if matches!(v[0], Datum::Null) {
        return Ok(Datum::Null);
    }
    let text = string(&v[0])?;
    let null = v.get(2).filter(|null| !matches!(null, Datum::Null)).map(string).transpose()?;
    let item = |part: &str| {
        watchdog::step();
        if Some(part) == null { Datum::Null } else { of_string(part) }
    };
    let items = match &v[1] {
        _ if text.is_empty() => vec![],
        Datum::Null => text.split_inclusive(|_| true).map(item).collect(),
        separator => match string(separator)? {
            "" => vec![item(text)],
            separator => text.split(separator).map(item).collect(),
        },
    };
    PgArray::of(items).datum(PgType::Text)
}

/// An array filled with copies of one value.
fn fill(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let wrong = |message: &str| Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    if v[1..].iter().any(|part| matches!(part, Datum::Null)) {
        return wrong("dimension array or low bound array cannot be null");
    }
    let item_type = element(call.ret)?;
    let lengths = elements(&v[1], PgType::Int4)?;
    let lowest = v.get(2).map(|lowest| elements(lowest, PgType::Int4)).transpose()?;
    if lowest.as_ref().is_some_and(|lowest| lowest.len() != lengths.len()) {
        let message = "wrong number of array subscripts";
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
            .with_detail("Low bound array has different size than dimensions array."));
    }
    let mut dimensions = Vec::with_capacity(lengths.len());
    for (at, length) in lengths.iter().enumerate() {
        let lower = lowest.as_ref().map_or(Some(1), |lowest| int(&lowest[at]));
        let (Some(length), Some(lower)) = (int(length), lower) else {
            return wrong("dimension values cannot be null");
        };
        dimensions.push((length.max(0), lower));
    }
    let sizes = dimensions.iter().map(|(length, _)| i64::from(*length));
    let size = sizes.reduce(i64::saturating_mul).unwrap_or(0);
    if size > i64::from(ITEMS_MAX) {
        let message = format!("array size exceeds the maximum allowed ({ITEMS_MAX})");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    if size == 0 {
        return PgArray::of(vec![]).datum(item_type);
    }
    watchdog::reserve((size as usize).saturating_mul(size_of::<Datum<'_>>() + v[0].length()));
    PgArray { dimensions, items: vec![owned(v[0].clone()); size as usize] }.datum(item_type)
}

/// An array with elements of another type.
pub fn convert(
    value: &Datum<'_>,
    from: PgType,
    to: PgType,
    explicit: bool,
) -> SqlResult<Datum<'static>> {
    let (from_element, to_element) = (element(from)?, element(to)?);
    let mut array = array(value, from)?;
    if matches!(to, PgType::Array(of) if of.is_vector()) {
        array.check_vector()?;
        array.dimensions.iter_mut().for_each(|(_, lower)| *lower = 0);
    }
    for item in array.items.iter_mut().filter(|item| !matches!(item, Datum::Null)) {
        *item = cast::convert(item, from_element, to_element, explicit)?;
        watchdog::progress(item.length());
    }
    array.datum(to_element)
}

/// `@>` of arrays: whether each element of the second is in the first. NULL is in none.
pub fn contains(ty: PgType, a: &Datum<'_>, b: &Datum<'_>) -> SqlResult<bool> {
    let (item_type, a, b) = (element(ty)?, array(a, ty)?.items, array(b, ty)?.items);
    for item in &b {
        if !holds(&a, item, item_type)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether a value that is not NULL is among others.
fn holds(items: &[Datum<'_>], item: &Datum<'_>, ty: PgType) -> SqlResult<bool> {
    if matches!(item, Datum::Null) {
        return Ok(false);
    }
    for other in items {
        if equal(other, item, ty)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The elements of an array of such elements.
pub fn elements(value: &Datum<'_>, element: PgType) -> SqlResult<Vec<Datum<'static>>> {
    Ok(array(value, array_of(element)?)?.items)
}
