//! The functions of SQL/JSON. The parser turns their clauses into arguments.

use std::collections::HashSet;

use quorate_types::array::{PgArray, element_of};
use quorate_types::binary::not_utf8;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::json::{Json, outline, parse};
use quorate_types::jsonpath::Path;
use quorate_types::keyenc::{Datum, owned};
use quorate_types::text::from_text;
use quorate_types::{PgType, RowType, Simple, json_flags as flags};

use super::values::{key_of, to_json};
use crate::call::{Arg, Call, Resolved};
use crate::cast::{is_text, of_string, string};
use crate::registry::Registry;

/// A column of `JSON_TABLE`, whose function depends on its type.
pub const COLUMN: &str = "pg_json_column";

/// The function that reads such a column.
pub fn of_column(ty: PgType) -> &'static str {
    let is_json = matches!(ty, PgType::Json | PgType::Jsonb);
    let has_parts = is_json || element_of(ty).is_some() || RowType::in_type(ty).is_some();
    if has_parts { "json_query" } else { "json_value" }
}

pub(crate) fn define(all: &mut Registry) {
    all.rule("json_exists|json_value|json_query nonstrict", of_question, answer);
    all.expanded(COLUMN, of_question);
    all.rule("pg_standard_json_object stable nonstrict", of_constructor, object);
    all.rule("pg_standard_json_array|json_array stable nonstrict", of_constructor, array);
    all.rule("json_scalar stable", of_constructor, |call, v| {
        to_json(&v[0], call.types[0]).map(of_string)
    });
    all.rule("json_serialize|pg_is_json", of_text, |call, v| match v.get(1) {
        Some(flags) => is_json(string(&v[0]).unwrap_or_default(), flags.int()?).map(Datum::Bool),
        None => {
            let text = std::str::from_utf8(v[0].bytes()?).map_err(|_| not_utf8())?;
            parse(text).and_then(|_| from_text(text, call.ret))
        }
    });
}

/// A call has the document and the path, and perhaps the variables, the flags, and the values for
/// `ON EMPTY` and `ON ERROR`, which have the result's type. The names of the variables that are
/// dates or times may follow.
fn of_question(name: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Bool, Int4, Jsonb, Text};
    let mut types = vec![Jsonb, PgType::Simple(Simple::JsonPath)];
    let ret = match (name, args) {
        (_, [document, ..])
            if !matches!(document.ty, PgType::Json | Jsonb) && !is_text(document.ty) =>
        {
            return Ok(None);
        }
        ("json_exists", [_, _]) => Bool,
        ("json_value", [_, _]) => Text,
        ("json_query", [_, _]) => Jsonb,
        (_, [_, _, _, _, value, _, moments @ ..]) => {
            types.extend([Jsonb, Int4, value.ty, value.ty]);
            types.extend(moments.iter().map(|_| Text));
            value.ty
        }
        _ => return Ok(None),
    };
    Ok(Some(Resolved { args: types, ret }))
}

fn of_constructor(name: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let fits = match name {
        "json_array" => true,
        "json_scalar" => args.len() == 1,
        _ => {
            args.first().is_some_and(|flags| flags.ty == PgType::Int4)
                && (name.ends_with("array") || args.len() % 2 == 1)
        }
    };
    let known = |arg: &Arg| if arg.ty == PgType::Unknown { PgType::Text } else { arg.ty };
    Ok(fits.then(|| Resolved { args: args.iter().map(known).collect(), ret: PgType::Json }))
}

fn of_text(name: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Bool, Bytea, Int4, Json, Jsonb, Text};
    let ty = match args.first().map(|arg| arg.ty) {
        Some(ty @ (Json | Jsonb | Bytea)) => ty,
        Some(ty) if is_text(ty) => Text,
        _ => return Ok(None),
    };
    Ok(match (name, args.len()) {
        ("json_serialize", 1) => Some(Resolved { args: vec![ty], ret: Text }),
        ("pg_is_json", 2) => Some(Resolved { args: vec![ty, Int4], ret: Bool }),
        _ => None,
    })
}

#[recursive::recursive]
fn has_unique_keys(value: &Json) -> bool {
    let mut keys = HashSet::new();
    match value {
        Json::Array(items) => items.iter().all(|item| has_unique_keys(&item.value)),
        Json::Object(members) => {
            members.iter().all(|(key, of)| keys.insert(key) && has_unique_keys(&of.value))
        }
        _ => true,
    }
}

fn is_json(text: &str, options: i64) -> SqlResult<bool> {
    let value = match outline(text) {
        Err(error) if error.sqlstate == SqlState::INVALID_TEXT_REPRESENTATION => return Ok(false),
        other => other?.value,
    };
    let kind = match value {
        Json::Array(_) => flags::ARRAY,
        Json::Object(_) => flags::OBJECT,
        _ => flags::SCALAR,
    };
    Ok(options & (flags::ARRAY | flags::OBJECT | flags::SCALAR) & !kind == 0
        && (options & flags::UNIQUE_KEYS == 0 || has_unique_keys(&value)))
}

/// `22030`
pub(crate) fn duplicate_key(key: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_JSON_KEY, format!("duplicate JSON object key value: {key}"))
}

fn object(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let options = v[0].int()?;
    let mut keys = HashSet::new();
    let mut parts = Vec::new();
    for (pair, types) in v[1..].chunks_exact(2).zip(call.types[1..].chunks_exact(2)) {
        if pair[0].is_null() {
            return Err(SqlError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "null value not allowed for object key",
            ));
        }
        let key = key_of(&pair[0], types[0])?;
        if options & flags::UNIQUE_KEYS != 0 && !keys.insert(key.clone()) {
            return Err(duplicate_key(&key));
        } else if options & flags::ABSENT_ON_NULL == 0 || !pair[1].is_null() {
            parts.push(format!("{key} : {}", to_json(&pair[1], types[1])?));
        }
    }
    Ok(of_string(format!("{{{}}}", parts.join(", "))))
}

fn array(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let first = usize::from(call.name != "json_array");
    let keeps_nulls = first == 1 && v[0].int()? & flags::ABSENT_ON_NULL == 0;
    let items =
        v.iter().zip(call.types).skip(first).filter(|item| keeps_nulls || !item.0.is_null());
    let items = items.map(|(value, ty)| to_json(value, *ty)).collect::<SqlResult<Vec<_>>>()?;
    Ok(of_string(format!("[{}]", items.join(", "))))
}

/// The lengths of the dimensions of nested arrays, and their elements.
fn flattened(array: &Json) -> SqlResult<(Vec<i32>, Vec<&Json>)> {
    const DIMENSIONS_MAX: usize = 6;
    let mut lengths = Vec::new();
    let mut level = vec![array];
    while let Some(Json::Array(first)) = level.first() {
        let mut inner = Vec::new();
        for list in level {
            match list {
                Json::Array(items) if items.len() == first.len() => {
                    inner.extend(items.iter().map(|item| &item.value));
                }
                _ => {
                    let state = SqlState::INVALID_TEXT_REPRESENTATION;
                    return Err(SqlError::new(state, "malformed JSON array"));
                }
            }
        }
        lengths.push(i32::try_from(first.len()).unwrap_or(i32::MAX));
        level = inner;
    }
    if lengths.len() > DIMENSIONS_MAX {
        let message = format!("an array can have at most {DIMENSIONS_MAX} dimensions");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok((lengths, level))
}

/// A JSON value in a type of SQL. Arrays and rows are made of its parts.
#[recursive::recursive]
fn converted(item: &Json, ty: PgType, is_quoted: bool) -> SqlResult<Datum<'static>> {
    let is_json = matches!(ty, PgType::Json | PgType::Jsonb);
    let part = |item: &Json, ty| converted(item, ty, matches!(ty, PgType::Json | PgType::Jsonb));
    match item {
        Json::Null if !is_quoted || !is_json && !ty.is_string() => Ok(Datum::Null),
        Json::String(text) if !is_quoted => from_text(text, ty),
        Json::Array(_) if let Some(element) = element_of(ty) => {
            let (lengths, leaves) = flattened(item)?;
            let items = leaves.into_iter().map(|leaf| part(leaf, element));
            let mut array = PgArray::of(items.collect::<SqlResult<_>>()?);
            if !array.items.is_empty() {
                array.dimensions = lengths.into_iter().map(|length| (length, 1)).collect();
            }
            array.datum(element)
        }
        Json::Object(members) if let Some(row) = RowType::in_type(ty) => {
            let field = |(name, ty): &(String, PgType)| {
                let found = members.iter().find(|member| member.0 == *name);
                found.map_or(Ok(Datum::Null), |member| part(&member.1.value, *ty))
            };
            Ok(row
                .pack(&row.def().fields.iter().map(field).collect::<SqlResult<Vec<_>>>()?)?
                .into())
        }
        _ => from_text(&item.text(), ty),
    }
}

/// The result for the items that a path has found, of which there is at least one.
fn result_of(call: &Call<'_>, found: Vec<Json>, options: i64) -> SqlResult<Datum<'static>> {
    let is_json = matches!(call.ret, PgType::Json | PgType::Jsonb);
    let is_query = call.name == "json_query";
    if options & flags::WRAPPER != 0 || options & flags::CONDITIONAL_WRAPPER != 0 && found.len() > 1
    {
        return converted(
            &Json::Array(found.into_iter().map(Into::into).collect()),
            call.ret,
            true,
        );
    }
    match &found[..] {
        [item] if is_query => converted(item, call.ret, options & flags::OMIT_QUOTES == 0),
        [Json::Null] => Ok(Datum::Null),
        [Json::Array(_) | Json::Object(_)] => {
            let message = "JSON path expression must return single scalar item";
            Err(SqlError::new(SqlState::JSON_SCALAR_REQUIRED, message))
        }
        [Json::Bool(truth)] if call.ret.is_string() => {
            from_text(if *truth { "t" } else { "f" }, call.ret)
        }
        [item] => converted(item, call.ret, is_json),
        _ => {
            let message =
                "JSON path expression must return single item when no wrapper is requested";
            Err(SqlError::new(SqlState::MORE_THAN_ONE_JSON_ITEM, message))
        }
    }
}

/// Turns the strings of the variables with these names into dates or times.
fn read_moments(variables: &mut Json, names: &[Datum<'_>]) {
    let Json::Object(members) = variables else { return };
    let is_named =
        |name: &str| names.iter().any(|given| string(given).is_ok_and(|given| given == name));
    for (_, member) in members.iter_mut().filter(|(name, _)| is_named(name)) {
        // An infinite date has no ISO form, and stays a string.
        if let Ok(moment) = member.value.clone().into_moment() {
            member.value = moment;
        }
    }
}

fn answer(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if v[0].is_null() || v[1].is_null() {
        return Ok(Datum::Null);
    }
    let root = parse(string(&v[0])?)?.value;
    let path = Path::parse(string(&v[1])?)?;
    let mut variables = parse(v.get(2).map_or(Ok("{}"), string)?)?.value;
    read_moments(&mut variables, v.get(6..).unwrap_or_default());
    let options = v.get(3).map_or(Ok(0), Datum::int)?;
    let given = |place: usize| match v.get(place) {
        None if call.name == "json_exists" => Datum::Bool(false),
        value => value.map_or(Datum::Null, |value| owned(value.borrowed())),
    };
    let result = match path.query(&root, &variables, false) {
        Ok(found) if call.name == "json_exists" => Ok(Datum::Bool(!found.is_empty())),
        Ok(found) if found.is_empty() && options & flags::ERROR_ON_EMPTY != 0 => {
            return Err(SqlError::new(
                SqlState::NO_JSON_ITEM,
                "no SQL/JSON item found for specified path",
            ));
        }
        Ok(found) if found.is_empty() => Ok(given(4)),
        found => found.and_then(|found| result_of(call, found, options)),
    };
    // Only errors in the data are replaced.
    let is_replaced = |error: &SqlError| {
        options & flags::ERROR_ON_ERROR == 0 && error.sqlstate.code().starts_with("22")
    };
    result.or_else(|error| if is_replaced(&error) { Ok(given(5)) } else { Err(error) })
}
