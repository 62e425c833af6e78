//! Set-returning functions. One that has several columns returns them as a composite value.
//!
//! A function either computes its rows one at a time, or reports to the watchdog while it collects
//! them, so that they count as working memory.

use std::cmp::Ordering;

use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::json::Json;
use quorate_types::keyenc::Datum;
use quorate_types::numeric::Numeric;
use quorate_types::{PgType, RowType, datetime, watchdog, zone};

use crate::call::{Arg, Call, Resolved};
pub use crate::call::{Generator, Rows};
use crate::cast::{number, of_number, of_string, string};
use crate::registry::{Code, Registry};
use crate::text::patterns;
use crate::{arrays, json, search};

fn rows(values: Vec<Datum<'static>>) -> SqlResult<Rows> {
    Ok(Box::new(values.into_iter().map(Ok)))
}

pub(crate) fn define(all: &mut Registry) {
    let mut set = |definitions: &[&str], rule, code: Generator| {
        definitions.iter().for_each(|definition| all.define(*definition, rule, &Code::Set(code)));
    };
    for (ty, code) in [("int4", integers as Generator), ("int8", integers), ("numeric", numbers)] {
        let two = format!("generate_series({ty}, {ty}) {ty}");
        set(&[&two, &format!("generate_series({ty}, {ty}, {ty}) {ty}")], None, code);
    }
    set(&["generate_series(timestamp, timestamp, interval) timestamp"], None, times);
    set(&["generate_series(timestamptz, timestamptz, interval) timestamptz stable"], None, times);
    set(&["unnest"], Some(of_arrays), |call, v| match element_of(call.types[0]) {
        Some(_) => rows(arrays::elements(&v[0], call.ret)?),
        None => search::sets::entries(call, v),
    });
    set(&["generate_subscripts"], Some(of_arrays), subscripts);
    set(&["information_schema._pg_expandarray"], Some(of_arrays), expand_array);
    let split =
        ["regexp_split_to_table(text, text) text", "regexp_split_to_table(text, text, text) text"];
    set(&split, None, |_, v| {
        Ok(Box::new(patterns::split(v)?.into_iter().map(|part| Ok(of_string(part)))))
    });
    let matches = ["regexp_matches(text, text) text[]", "regexp_matches(text, text, text) text[]"];
    set(&matches, None, |_, v| rows(patterns::all(v)?));
    set(&["string_to_table(text, text) text nonstrict"], None, split_text);
    set(&["string_to_table(text, text, text) text nonstrict"], None, split_text);
    for ty in ["json", "jsonb"] {
        let elements = format!("{ty}_array_elements({ty}) {ty}");
        let texts = format!("{ty}_array_elements_text|{ty}_object_keys({ty}) text");
        set(&[&elements, &texts], None, |call, v| rows(json::parts(call.name, &v[0])?));
    }
    set(&["json_each|jsonb_each|json_each_text|jsonb_each_text"], Some(of_pairs), members);
    set(&["pg_options_to_table"], Some(of_pairs), options);
}

fn pair(first: (&str, PgType), second: (&str, PgType)) -> PgType {
    RowType::anonymous([first, second].map(|(name, ty)| (name.to_owned(), ty)).into()).ty()
}

fn pack(call: &Call<'_>, fields: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    watchdog::step();
    let row = RowType::in_type(call.ret).ok_or_else(|| SqlError::internal("a row expected"))?;
    Ok(row.pack(fields)?.into())
}

fn of_arrays(name: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Bool, Int4};
    let Some(first) = args.first() else { return Ok(None) };
    let Some(element) = element_of(first.ty) else {
        return match (first.ty, name) {
            (PgType::Unknown, "unnest") => Err(crate::resolve::not_unique(name, args)),
            (_, "unnest") => search::sets::of_document(args),
            _ => Ok(None),
        };
    };
    let (more, ret): (&[PgType], _) = match (name, args.len()) {
        ("unnest", 1) => (&[], element),
        ("generate_subscripts", 2) => (&[Int4], Int4),
        ("generate_subscripts", 3) => (&[Int4, Bool], Int4),
        ("information_schema._pg_expandarray", 1) => (&[], pair(("x", element), ("n", Int4))),
        _ => return Ok(None),
    };
    Ok(Some(Resolved { args: [&[first.ty], more].concat(), ret }))
}

fn of_pairs(name: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Json, Jsonb, Text};
    let json_type = if name.starts_with("jsonb") { Jsonb } else { Json };
    let (arg, ret) = match name {
        "pg_options_to_table" => (
            quorate_types::array::array_of(Text)?,
            pair(("option_name", Text), ("option_value", Text)),
        ),
        _ => (
            json_type,
            pair(("key", Text), ("value", if name.ends_with("text") { Text } else { json_type })),
        ),
    };
    let fits = matches!(args, [one] if one.ty == arg || one.ty == PgType::Unknown);
    Ok(fits.then(|| Resolved { args: vec![arg], ret }))
}

fn zero_step() -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "step size cannot equal zero")
}

fn integers(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Rows> {
    let (first, last, step) = (v[0].int()?, v[1].int()?, v.get(2).map_or(Ok(1), Datum::int)?);
    if step == 0 {
        return Err(zero_step());
    }
    let all = std::iter::successors(Some(first), move |value| value.checked_add(step));
    let within = move |value: &i64| if step > 0 { *value <= last } else { *value >= last };
    Ok(Box::new(all.take_while(within).map(|value| Ok(Datum::Int(value)))))
}

fn numbers(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Rows> {
    let at = |i: usize, what: &str| {
        let value =
            v.get(i).map_or(Ok(Numeric::of_int(1)), |value| number(value, call.types[i]))?;
        let message = match value {
            Numeric::Finite { .. } => return Ok(value),
            Numeric::NaN => format!("{what} cannot be NaN"),
            _ => format!("{what} cannot be infinity"),
        };
        Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
    };
    let (first, last, step) = (at(0, "start value")?, at(1, "stop value")?, at(2, "step size")?);
    let beyond = match step.sign() {
        Some(1) => Ordering::Greater,
        Some(0) => return Err(zero_step()),
        _ => Ordering::Less,
    };
    let next =
        move |value: &SqlResult<Numeric>| value.as_ref().ok().map(|numeric| numeric.add(&step));
    let within = move |next: &SqlResult<Numeric>| {
        !next.as_ref().is_ok_and(|numeric| numeric.compare(&last) == beyond)
    };
    let all = std::iter::successors(Some(Ok(first)), next).take_while(within);
    Ok(Box::new(all.map(|value| of_number(value?, PgType::Numeric(None)))))
}

fn times(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Rows> {
    let [Datum::Int(first), Datum::Int(last), Datum::Interval(step)] = *v else {
        return Err(SqlError::internal("the bounds of a series have other types"));
    };
    let beyond = match step.order().cmp(&0) {
        Ordering::Equal => return Err(zero_step()),
        sign => sign,
    };
    let zone = (call.ret == PgType::TimestampTz).then(zone::current);
    let add = move |value: i64| match zone {
        Some(zone) => zone.add_interval(value, step),
        None => datetime::add_interval(value, step),
    };
    let next = move |value: &SqlResult<i64>| value.as_ref().ok().map(|last| add(*last));
    let within =
        move |next: &SqlResult<i64>| !next.as_ref().is_ok_and(|number| number.cmp(&last) == beyond);
    let all = std::iter::successors(Some(Ok(first)), next).take_while(within);
    Ok(Box::new(all.map(|value| value.map(Datum::Int))))
}

fn subscripts(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Rows> {
    let array = arrays::array(&v[0], call.types[0])?;
    let dimension = usize::try_from(v[1].int()? - 1).ok().and_then(|at| array.dimensions.get(at));
    let (length, lower) = dimension.copied().unwrap_or_default();
    let all = (0..length).map(move |i| Ok(Datum::Int(i64::from(lower) + i64::from(i))));
    Ok(if v.get(2) == Some(&Datum::Bool(true)) { Box::new(all.rev()) } else { Box::new(all) })
}

fn expand_array(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Rows> {
    let PgArray { items, .. } = arrays::array(&v[0], call.types[0])?;
    let numbered = items.into_iter().zip(1..).map(|(item, n)| pack(call, &[item, Datum::Int(n)]));
    rows(numbered.collect::<SqlResult<_>>()?)
}

/// `string_to_table`, which cuts off one part at a time.
fn split_text(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Rows> {
    let text = |at: usize| {
        let given = v.get(at).filter(|value| !value.is_null());
        given.map(|value| string(value).map(str::to_owned)).transpose()
    };
    let (whole, separator, null) = (text(0)?.unwrap_or_default(), text(1)?, text(2)?);
    let mut next = (!whole.is_empty()).then_some(0);
    Ok(Box::new(std::iter::from_fn(move || {
        let from = next.take()?;
        let rest = &whole[from..];
        let cut = match separator.as_deref() {
            None => rest.char_indices().nth(1).map(|(end, _)| (end, 0)),
            Some("") => None,
            Some(separator) => rest.find(separator).map(|end| (end, separator.len())),
        };
        next = cut.map(|(end, skipped)| from + end + skipped);
        let part = cut.map_or(rest, |(end, _)| &rest[..end]);
        Some(Ok(if Some(part) == null.as_deref() { Datum::Null } else { of_string(part) }))
    })))
}

fn members(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Rows> {
    let text = string(&v[0])?;
    let members = match quorate_types::json::parse(text)?.value {
        Json::Object(members) => members,
        other => {
            let message = match (call.types[0], other) {
                (PgType::Jsonb, _) => format!("cannot call {} on a non-object", call.name),
                (_, Json::Array(_)) => String::from("cannot deconstruct an array as an object"),
                _ => String::from("cannot deconstruct a scalar"),
            };
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    };
    let all = members.into_iter().map(|(key, node)| {
        let value = match (call.name.ends_with("text"), node.value) {
            (true, Json::Null) => Datum::Null,
            (true, Json::String(string)) => of_string(string),
            _ => of_string(&text[node.span.0..node.span.1]),
        };
        pack(call, &[of_string(key), value])
    });
    rows(all.collect::<SqlResult<_>>()?)
}

fn options(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Rows> {
    let split = |option: &Datum<'_>| {
        let option = string(option)?;
        let (name, value) = option.split_once('=').unzip();
        pack(call, &[of_string(name.unwrap_or(option)), value.map_or(Datum::Null, of_string)])
    };
    let all = arrays::elements(&v[0], PgType::Text)?;
    rows(all.iter().filter(|value| !value.is_null()).map(split).collect::<SqlResult<_>>()?)
}
