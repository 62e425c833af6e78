//! Functions that change a `jsonb`: `jsonb_set`, `jsonb_insert` and related functions.

use quorate_types::PgType;
use quorate_types::array::array_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::json::Json;
use quorate_types::keyenc::{Datum, owned};

use super::read;
use crate::arrays;
use crate::call::{Arg, Call, Resolved};
use crate::cast::{of_string, string};
use crate::registry::Registry;

/// `#-`
const DELETE: &str = "pg_json_delete";

/// The variant of `jsonb_set` that specifies how to treat NULL.
pub const SET_LAX: &str = "jsonb_set_lax";

/// The types of a call; `None` if there is no such call.
pub fn types(name: &str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Bool, Jsonb, Text, Unknown};
    let fits = |arg: &Arg| matches!(arg.ty, Jsonb | Unknown);
    match args {
        [value, _] if name == DELETE && value.ty == Jsonb => {
            Ok(Some(Resolved { args: vec![Jsonb, array_of(Text)?], ret: Jsonb }))
        }
        [value, path, new, rest @ ..]
            if fits(value)
                && fits(new)
                && matches!(path.ty, PgType::Array(_) | Unknown)
                && rest.len() <= if name == SET_LAX { 2 } else { 1 } =>
        {
            let mut all = vec![Jsonb, array_of(Text)?, Jsonb];
            all.extend(rest.iter().zip([Bool, Text]).map(|(_, ty)| ty));
            Ok(Some(Resolved { args: all, ret: Jsonb }))
        }
        _ => Ok(None),
    }
}

pub(crate) fn define(all: &mut Registry) {
    all.rule("jsonb_set", types, |call, v| {
        let how = if is(v.get(3), false) { How::Replace } else { How::Set };
        change(call, v, how)
    });
    all.rule("jsonb_insert", types, |call, v| {
        let how = if is(v.get(3), true) { How::After } else { How::Before };
        change(call, v, how)
    });
    all.rule("jsonb_set_lax nonstrict", types, set_lax);
    all.rule("pg_json_delete", types, delete);
}

fn is(value: Option<&Datum<'_>>, what: bool) -> bool {
    matches!(value, Some(Datum::Bool(flag)) if *flag == what)
}

/// How a value is put at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum How {
    /// Replaces an existing value, or adds a missing one.
    Set,
    /// Replaces an existing value only.
    Replace,
    /// Inserts before an array element, or as a new key.
    Before,
    /// Inserts after an array element.
    After,
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The first two arguments: an array or object, and a path into it.
fn value_and_path(
    call: &Call<'_>,
    v: &[Datum<'_>],
    verb: &str,
) -> SqlResult<(Json, Vec<Datum<'static>>)> {
    let path = arrays::array(&v[1], call.types[1])?;
    if path.dimensions.len() > 1 {
        let message = "wrong number of array subscripts";
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    }
    let value = read(&v[0])?.value;
    if !matches!(value, Json::Array(_) | Json::Object(_)) {
        return Err(invalid(format!("cannot {verb} path in scalar")));
    }
    Ok((value, path.items))
}

/// The `nth` key of a path.
fn key_at<'a>(key: &'a Datum<'_>, nth: usize) -> SqlResult<&'a str> {
    if matches!(key, Datum::Null) {
        let message = format!("path element at position {nth} is null");
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    }
    string(key)
}

/// A path key as an index among `items` items. It may be out of range on either side.
fn place_at(key: &str, nth: usize, items: usize) -> SqlResult<i64> {
    let place: i32 = key.trim().parse().map_err(|_| {
        let message = format!("path element at position {nth} is not an integer: \"{key}\"");
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    })?;
    Ok(i64::from(place) + if place < 0 { items as i64 } else { 0 })
}

/// `jsonb #- path`
fn delete(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (mut value, path) = value_and_path(call, v, "delete")?;
    let is_empty = matches!(&value, Json::Array(items) if items.is_empty())
        || matches!(&value, Json::Object(pairs) if pairs.is_empty());
    if !is_empty {
        remove(&mut value, &path, 1)?;
    }
    Ok(of_string(value.text()))
}

/// Takes away what is at the end of a path, whose first key is the `nth` of all.
fn remove(value: &mut Json, path: &[Datum<'_>], nth: usize) -> SqlResult<()> {
    let Some((key, rest)) = path.split_first() else { return Ok(()) };
    let key = key_at(key, nth)?;
    match value {
        Json::Object(pairs) if rest.is_empty() => pairs.retain(|(name, _)| name != key),
        Json::Object(pairs) => {
            if let Some((_, node)) = pairs.iter_mut().find(|(name, _)| name == key) {
                remove(&mut node.value, rest, nth + 1)?;
            }
        }
        Json::Array(items) => {
            let at = place_at(key, nth, items.len())?;
            match usize::try_from(at).ok().filter(|at| *at < items.len()) {
                Some(at) if rest.is_empty() => _ = items.remove(at),
                Some(at) => remove(&mut items[at].value, rest, nth + 1)?,
                None => {}
            }
        }
        _ => {}
    }
    Ok(())
}

fn change(call: &Call<'_>, v: &[Datum<'_>], how: How) -> SqlResult<Datum<'static>> {
    let (value, path) = value_and_path(call, v, "set")?;
    if path.is_empty() {
        return Ok(owned(v[0].clone()));
    }
    Ok(of_string(put(value, (&path, 1), &read(&v[2])?.value, how)?.normal().text()))
}

/// The value with `new` at the end of a path, whose first key is the `nth` of all.
fn put(value: Json, (path, nth): (&[Datum<'_>], usize), new: &Json, how: How) -> SqlResult<Json> {
    let Some((key, rest)) = path.split_first() else { return Ok(new.clone()) };
    let (key, rest, last) = (key_at(key, nth)?, (rest, nth + 1), rest.is_empty());
    let inserts = matches!(how, How::Before | How::After);
    Ok(match value {
        Json::Object(mut pairs) => {
            match pairs.iter_mut().find(|(name, _)| name == key) {
                Some(_) if last && inserts => {
                    return Err(invalid("cannot replace existing key")
                        .with_hint("Try using the function jsonb_set to replace key value."));
                }
                Some((_, node)) => node.value = put(node.value.clone(), rest, new, how)?,
                None if last && how != How::Replace => {
                    pairs.push((key.to_owned(), new.clone().into()));
                }
                None => {}
            }
            Json::Object(pairs)
        }
        Json::Array(mut items) => {
            let at = place_at(key, nth, items.len())?;
            match usize::try_from(at).ok().filter(|at| *at < items.len()) {
                Some(at) if last && inserts => {
                    items.insert(at + usize::from(how == How::After), new.clone().into());
                }
                Some(at) => items[at].value = put(items[at].value.clone(), rest, new, how)?,
                None if last && how != How::Replace => {
                    items.insert(if at < 0 { 0 } else { items.len() }, new.clone().into());
                }
                None => {}
            }
            Json::Array(items)
        }
        other => other,
    })
}

fn set_lax(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let null = |at: usize| matches!(v.get(at), Some(Datum::Null));
    if null(0) || null(1) || null(3) {
        return Ok(Datum::Null);
    }
    let treatment = match v.get(4) {
        None => "use_json_null",
        Some(Datum::Null) => "",
        Some(text) => string(text)?,
    };
    let how = if is(v.get(3), false) { How::Replace } else { How::Set };
    let known = ["raise_exception", "use_json_null", "delete_key", "return_target"];
    if null(4) || null(2) && !known.contains(&treatment) {
        return Err(invalid(
            "null_value_treatment must be \"delete_key\", \"return_target\", \
             \"use_json_null\", or \"raise_exception\"",
        ));
    }
    if !null(2) {
        return change(call, v, how);
    }
    match treatment {
        "raise_exception" => {
            let message = "JSON value must not be null";
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message)
                .with_detail(
                    "Exception was raised because null_value_treatment is \"raise_exception\".",
                )
                .with_hint(
                    "To avoid, either change the null_value_treatment argument or ensure that \
                     an SQL NULL is not passed.",
                ))
        }
        "return_target" => Ok(owned(v[0].clone())),
        "delete_key" => delete(call, v),
        _ => {
            let values = [v[0].clone(), v[1].clone(), of_string("null")];
            change(call, &values, how)
        }
    }
}
