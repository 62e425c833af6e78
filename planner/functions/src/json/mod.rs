//! Functions and operators of `json` and `jsonb`. A `json` returns its parts as they are written, a
//! `jsonb` in their normal form.

pub(crate) mod edit;
pub(crate) mod paths;
pub mod standard;
pub mod values;

use quorate_types::PgType;
use quorate_types::array::{array_of, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::json::{Json, Node, parse, write_string};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::watchdog;
use quorate_types::watchdog::Reported as _;

use crate::arrays;
use crate::call::{Arg, Call, Evaluator, Resolved};
use crate::cast::{self, of_string, string};
use crate::json::values::{key_of, to_json};
use crate::registry::Registry;

/// Functions that take any number of values of any types.
const BUILDERS: &[&str] =
    &["json_build_object", "jsonb_build_object", "json_build_array", "jsonb_build_array"];

/// The types of a call; `None` if there is no such call.
pub fn types(name: &str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Bool, Int4, Json, Jsonb, Text, Unknown};
    let to = |args, ret| Ok(Some(Resolved { args, ret }));
    let json_type = if name.starts_with("jsonb") || name == "to_jsonb" { Jsonb } else { Json };
    let fits = |arg: &Arg| arg.ty == json_type || arg.ty == Unknown;
    let stringy = |arg: &Arg| cast::is_text(arg.ty);
    let whole = |arg: &Arg| matches!(arg.ty, PgType::Int2 | Int4);
    match (name, args) {
        ("pg_json_get" | "pg_json_text", [value @ Arg { ty: Json | Jsonb, .. }, place]) => {
            let ret = if name == "pg_json_get" { value.ty } else { Text };
            match (whole(place), stringy(place)) {
                (true, _) => to(vec![value.ty, Int4], ret),
                (_, true) => to(vec![value.ty, Text], ret),
                _ => Ok(None),
            }
        }
        ("pg_subscript", [value, places @ ..]) if value.ty == Jsonb && !places.is_empty() => {
            let places = places.iter().map(|place| if whole(place) { Int4 } else { Text });
            to(std::iter::once(Jsonb).chain(places).collect(), Jsonb)
        }
        ("pg_json_path" | "pg_json_path_text", [value @ Arg { ty: Json | Jsonb, .. }, _]) => {
            let ret = if name == "pg_json_path" { value.ty } else { Text };
            to(vec![value.ty, array_of(Text)?], ret)
        }
        ("pg_contains" | "pg_contained", [a, b])
            if (a.ty == Jsonb || b.ty == Jsonb)
                && [a, b].iter().all(|arg| matches!(arg.ty, Jsonb | Unknown)) =>
        {
            to(vec![Jsonb, Jsonb], Bool)
        }
        ("pg_sub", [value, key]) if value.ty == Jsonb => {
            let texts = array_of(Text)?;
            let are_texts = element_of(key.ty).is_some_and(|ty| ty.is_string());
            let key = [(are_texts, texts), (whole(key), Int4), (stringy(key), Text)];
            let key = key.into_iter().find(|(fits, _)| *fits);
            key.map_or(Ok(None), |(_, ty)| to(vec![Jsonb, ty], Jsonb))
        }
        ("json_typeof" | "jsonb_typeof" | "jsonb_pretty", [value]) if fits(value) => {
            to(vec![json_type], Text)
        }
        ("json_array_length" | "jsonb_array_length", [value]) if fits(value) => {
            to(vec![json_type], Int4)
        }
        ("json_strip_nulls" | "jsonb_strip_nulls", [value]) if fits(value) => {
            to(vec![json_type], json_type)
        }
        (
            "json_extract_path"
            | "jsonb_extract_path"
            | "json_extract_path_text"
            | "jsonb_extract_path_text",
            [value, path @ ..],
        ) if fits(value) && path.iter().all(stringy) => {
            let mut all = vec![json_type];
            all.resize(args.len(), Text);
            to(all, if name.ends_with("_text") { Text } else { json_type })
        }
        _ if BUILDERS.contains(&name) => {
            let known = |arg: &Arg| if arg.ty == Unknown { Text } else { arg.ty };
            to(args.iter().map(known).collect(), json_type)
        }
        ("row_to_json", [value])
            if matches!(value.ty, PgType::Simple(quorate_types::Simple::Row(_))) =>
        {
            to(vec![value.ty], Json)
        }
        // CASE does not distinguish `json` from `jsonb`.
        ("row_to_json", [value]) if matches!(value.ty, Json | Jsonb) => to(vec![Json], Json),
        ("to_json" | "to_jsonb", [value]) if value.ty != Unknown => to(vec![value.ty], json_type),
        _ => types_of_lists(name, args, json_type),
    }
}

/// The types of a call that builds JSON from lists, tests for keys, or extracts parts.
fn types_of_lists(name: &str, args: &[Arg], json_type: PgType) -> SqlResult<Option<Resolved>> {
    use PgType::{Bool, Json, Jsonb, Text, Unknown};
    let is_jsonb = |arg: &Arg| arg.ty == Jsonb || arg.ty == Unknown && json_type == Jsonb;
    let to = |args, ret| Ok(Some(Resolved { args, ret }));
    match (name, args) {
        ("pg_json_has" | "jsonb_exists", [value, key])
            if is_jsonb(value) && cast::is_text(key.ty) =>
        {
            to(vec![Jsonb, Text], Bool)
        }
        (
            "pg_json_has_any" | "pg_json_has_all" | "jsonb_exists_any" | "jsonb_exists_all",
            [value, _],
        ) if is_jsonb(value) => to(vec![Jsonb, array_of(Text)?], Bool),
        ("pg_json_items", [value]) if matches!(value.ty, Json | Jsonb) => to(vec![value.ty], Text),
        ("json_object" | "jsonb_object", lists) if (1..=2).contains(&lists.len()) => {
            let texts = array_of(Text)?;
            let fits = lists.iter().all(|list| list.ty == texts || list.ty == Unknown);
            if fits { to(vec![texts; lists.len()], json_type) } else { Ok(None) }
        }
        ("array_to_json", [list, rest @ ..]) if element_of(list.ty).is_some() && rest.len() < 2 => {
            to(std::iter::once(list.ty).chain(rest.iter().map(|_| Bool)).collect(), Json)
        }
        _ => Ok(None),
    }
}

pub(crate) fn define(all: &mut Registry) {
    all.rule(
        [
            "pg_json_get|pg_json_text|pg_json_path|pg_json_path_text|json_extract_path",
            "jsonb_extract_path|json_extract_path_text|jsonb_extract_path_text",
        ],
        types,
        get,
    );
    all.rule("pg_json_has|pg_json_has_any|pg_json_has_all", types, has);
    all.rule("jsonb_exists|jsonb_exists_any|jsonb_exists_all", types, has);
    let contains_code: Evaluator = |call, v| contained(call, &v[1], &v[0]);
    all.rule("pg_contains", crate::arrays::types::types, contains_code);
    all.rule("pg_contains", types, contains_code);
    let contained_code: Evaluator = |call, v| contained(call, &v[0], &v[1]);
    all.rule("pg_contained", crate::arrays::types::types, contained_code);
    all.rule("pg_contained", types, contained_code);
    all.rule("json_typeof|jsonb_typeof", types, |_, v| Ok(of_string(read(&v[0])?.value.kind())));
    all.rule("json_array_length|jsonb_array_length", types, length);
    all.rule("json_build_object|jsonb_build_object stable nonstrict", types, build_object);
    all.rule("json_build_array|jsonb_build_array stable nonstrict", types, |call, v| {
        let items = v.iter().zip(call.types).map(|(value, ty)| to_json(value, *ty));
        let items = items.collect::<SqlResult<Vec<String>>>()?;
        done(call, format!("[{}]", items.join(", ")))
    });
    all.rule("json_strip_nulls|jsonb_strip_nulls", types, |call, v| {
        let value = without_nulls(read(&v[0])?.value);
        if call.ret == PgType::Jsonb {
            return done(call, value.text());
        }
        let mut out = String::new();
        write_laid_out(&value, None, &mut out);
        Ok(of_string(out))
    });
    all.rule("row_to_json|to_json|to_jsonb stable", types, |call, v| {
        done(call, to_json(&v[0], call.types[0])?)
    });
    all.rule("jsonb_pretty", types, |_, v| {
        let mut out = String::new();
        write_laid_out(&read(&v[0])?.value, Some(0), &mut out);
        Ok(of_string(out))
    });
    all.rule("pg_json_items", types, |_, v| {
        let mut out = String::new();
        write_items(&read(&v[0])?.value, &mut out)?;
        Ok(if out == "NULL" { Datum::Null } else { of_string(out) })
    });
    all.rule("json_object|jsonb_object", types, object_of_texts);
    all.rule("array_to_json stable", types, list_of);
}

pub(super) fn read(value: &Datum<'_>) -> SqlResult<Node> {
    parse(string(value)?)
}

/// A text of JSON as a value of the call's type.
fn done(call: &Call<'_>, text: String) -> SqlResult<Datum<'static>> {
    Ok(of_string(match call.ret {
        PgType::Jsonb => parse(&text)?.value.normal().text(),
        _ => text,
    }))
}

/// The part of an object or array that a key or place names; places from the end are negative.
fn part(node: Node, key: &Datum<'_>, is_path: bool) -> SqlResult<Option<Node>> {
    Ok(match (node.value, key) {
        (_, Datum::Null) => None,
        (Json::Object(pairs), Datum::Bytes(_)) => {
            let key = string(key)?;
            pairs.into_iter().rev().find(|(name, _)| name == key).map(|(_, node)| node)
        }
        (Json::Array(mut items), key) => {
            let place = match key {
                Datum::Int(place) => Some(*place),
                key if is_path => string(key)?.trim().parse().ok(),
                _ => None,
            };
            let place = place.map(|at| if at < 0 { at + items.len() as i64 } else { at });
            let place = place.and_then(|at| usize::try_from(at).ok());
            place.filter(|at| *at < items.len()).map(|at| items.swap_remove(at))
        }
        _ => None,
    })
}

/// The part of a JSON value that a path names, as JSON or as text.
pub fn get(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let text = string(&v[0])?;
    let (path, is_path) = match call.name {
        "pg_json_get" | "pg_json_text" => (vec![owned(v[1].clone())], false),
        "pg_json_path" | "pg_json_path_text" => (arrays::array(&v[1], call.types[1])?.items, true),
        _ => (v[1..].iter().cloned().map(owned).collect(), true),
    };
    let mut node = parse(text)?;
    let is_scalar = !matches!(node.value, Json::Array(_) | Json::Object(_));
    if call.types[0] == PgType::Jsonb
        && call.name != "pg_subscript"
        && is_scalar
        && matches!(path.as_slice(), [Datum::Int(0 | -1)])
    {
        // Outermost, a `jsonb` scalar is an array of one.
        node = Node { span: node.span, value: Json::Array(vec![node]) };
    }
    for key in &path {
        match part(node, key, is_path)? {
            Some(found) => node = found,
            None => return Ok(Datum::Null),
        }
    }
    if call.ret != PgType::Text {
        return Ok(of_string(&text[node.span.0..node.span.1]));
    }
    Ok(match node.value {
        Json::Null => Datum::Null,
        Json::String(value) => of_string(value),
        _ => of_string(&text[node.span.0..node.span.1]),
    })
}

fn has(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let keys = match call.name {
        "pg_json_has" | "jsonb_exists" => vec![owned(v[1].clone())],
        _ => arrays::array(&v[1], call.types[1])?.items,
    };
    let value = read(&v[0])?.value;
    let is_there = |key: &Datum<'_>| match (string(key), &value) {
        (Ok(key), Json::Object(pairs)) => pairs.iter().reported().any(|(name, _)| name == key),
        (Ok(key), Json::Array(items)) => items
            .iter()
            .reported()
            .any(|item| matches!(&item.value, Json::String(text) if text == key)),
        (Ok(key), Json::String(text)) => text == key,
        _ => false,
    };
    let mut keys = keys.iter().filter(|key| !matches!(key, Datum::Null));
    Ok(Datum::Bool(match call.name {
        "pg_json_has_all" | "jsonb_exists_all" => keys.all(is_there),
        _ => keys.any(is_there),
    }))
}

/// Whether the first is contained in the second.
fn contained(call: &Call<'_>, a: &Datum<'_>, b: &Datum<'_>) -> SqlResult<Datum<'static>> {
    if element_of(call.types[0]).is_some() {
        return Ok(Datum::Bool(arrays::contains(call.types[0], b, a)?));
    }
    let (a, b) = (read(a)?.value, read(b)?.value);
    // Outermost, an array contains a value that is in it.
    let alone = match (&a, &b) {
        (Json::Array(_) | Json::Object(_), _) | (_, Json::Object(_)) => false,
        (a, Json::Array(items)) => items.iter().any(|item| is_same(a, &item.value)),
        _ => false,
    };
    Ok(Datum::Bool(alone || is_within(&a, &b)))
}

fn is_same(a: &Json, b: &Json) -> bool {
    watchdog::step();
    match (a, b) {
        (Json::Number(a), Json::Number(b)) => a.compare(b).is_eq(),
        (a, b) => a == b,
    }
}

fn is_within(a: &Json, b: &Json) -> bool {
    match (a, b) {
        (Json::Object(a), Json::Object(b)) => a.iter().all(|(key, value)| {
            b.iter()
                .reported()
                .any(|(name, other)| name == key && is_within(&value.value, &other.value))
        }),
        (Json::Array(a), Json::Array(b)) => a
            .iter()
            .all(|item| b.iter().reported().any(|other| is_within(&item.value, &other.value))),
        (a, b) => is_same(a, b),
    }
}

fn length(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    match read(&v[0])?.value {
        Json::Array(items) => Ok(Datum::Int(items.len() as i64)),
        other => {
            let what = if matches!(other, Json::Object(_)) { "a non-array" } else { "a scalar" };
            let message = format!("cannot get array length of {what}");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

fn build_object(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let wrong = |message: String| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    if v.len() % 2 == 1 {
        return wrong(String::from("argument list must have even number of elements"));
    }
    let mut parts = Vec::new();
    for (n, (pair, types)) in v.chunks(2).zip(call.types.chunks(2)).enumerate() {
        if matches!(pair[0], Datum::Null) {
            let which = 2 * n + 1;
            return wrong(match call.ret {
                PgType::Jsonb => format!("argument {which}: key must not be null"),
                _ => format!("argument {which} cannot be null"),
            });
        }
        let key = key_of(&pair[0], types[0])?;
        parts.push(format!("{key} : {}", to_json(&pair[1], types[1])?));
    }
    done(call, format!("{{{}}}", parts.join(", ")))
}

fn without_nulls(value: Json) -> Json {
    match value {
        Json::Object(pairs) => {
            let kept = pairs.into_iter().filter(|(_, node)| node.value != Json::Null);
            Json::Object(kept.map(|(key, node)| (key, without_nulls(node.value).into())).collect())
        }
        Json::Array(items) => {
            Json::Array(items.into_iter().map(|item| without_nulls(item.value).into()).collect())
        }
        other => other,
    }
}

/// Writes a value with indented lines from a level on, or else without any space.
fn write_laid_out(value: &Json, level: Option<usize>, out: &mut String) {
    let line = |level: Option<usize>, out: &mut String| {
        let Some(level) = level else { return };
        watchdog::progress(level);
        out.push('\n');
        out.push_str(&"    ".repeat(level));
    };
    let inner = level.map(|level| level + 1);
    match value {
        Json::Array(items) => {
            out.push('[');
            for (i, item) in items.iter().enumerate() {
                out.push_str(if i > 0 { "," } else { "" });
                line(inner, out);
                write_laid_out(&item.value, inner, out);
            }
            line(level, out);
            out.push(']');
        }
        Json::Object(pairs) => {
            out.push('{');
            for (i, (key, node)) in pairs.iter().enumerate() {
                out.push_str(if i > 0 { "," } else { "" });
                line(inner, out);
                write_string(key, out);
                out.push_str(if level.is_some() { ": " } else { ":" });
                write_laid_out(&node.value, inner, out);
            }
            line(level, out);
            out.push('}');
        }
        other => other.write(out),
    }
}

/// A list as the text of an array.
fn write_items(value: &Json, out: &mut String) -> SqlResult<()> {
    match value {
        Json::Null => out.push_str("NULL"),
        Json::Array(items) => {
            out.push('{');
            for (i, item) in items.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                match &item.value {
                    list @ (Json::Array(_) | Json::Null) => write_items(list, out)?,
                    other => {
                        let text = match other {
                            Json::String(text) => text.clone(),
                            other => other.text(),
                        };
                        out.push('"');
                        out.push_str(&text.replace('\\', "\\\\").replace('"', "\\\""));
                        out.push('"');
                    }
                }
            }
            out.push('}');
        }
        _ => {
            let message = "expected JSON array";
            return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
        }
    }
    Ok(())
}

/// `json_object('{a,1,b,2}')`, or of keys and values apart.
fn object_of_texts(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let wrong = |state, message: &str| Err(SqlError::new(state, message));
    let lists = v.iter().zip(call.types).map(|(list, ty)| arrays::array(list, *ty));
    let lists = lists.collect::<SqlResult<Vec<_>>>()?;
    let pairs: Vec<(&Datum<'_>, &Datum<'_>)> = match lists.as_slice() {
        [keys, values] if keys.dimensions.len().max(values.dimensions.len()) > 1 => {
            return wrong(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts");
        }
        [all] if !matches!(all.dimensions[..], [] | [_] | [_, (2, _)]) => {
            return wrong(SqlState::ARRAY_SUBSCRIPT_ERROR, "array must have two columns");
        }
        [keys, values] if keys.items.len() != values.items.len() => {
            return wrong(SqlState::ARRAY_SUBSCRIPT_ERROR, "mismatched array dimensions");
        }
        [keys, values] => keys.items.iter().zip(&values.items).collect(),
        [all] if all.items.len() % 2 == 1 => {
            let message = "array must have even number of elements";
            return wrong(SqlState::ARRAY_SUBSCRIPT_ERROR, message);
        }
        [all] => all.items.chunks(2).map(|pair| (&pair[0], &pair[1])).collect(),
        _ => return Err(SqlError::internal("an object of nothing")),
    };
    let mut parts = Vec::with_capacity(pairs.len());
    for (key, value) in pairs {
        if matches!(key, Datum::Null) {
            let message = "null value not allowed for object key";
            return wrong(SqlState::NULL_VALUE_NOT_ALLOWED, message);
        }
        let mut part = String::new();
        write_string(string(key)?, &mut part);
        parts.push(format!("{part} : {}", to_json(value, PgType::Text)?));
    }
    done(call, format!("{{{}}}", parts.join(", ")))
}

/// An array as JSON, with a line for each element if that is asked for.
fn list_of(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let ty = call.types[0];
    let array = arrays::array(&v[0], ty)?;
    let flat = array.dimensions.len() < 2;
    match (v.get(1), element_of(ty)) {
        (Some(Datum::Bool(true)), Some(item_type)) if flat => {
            let items = array.items.iter().map(|item| to_json(item, item_type));
            Ok(of_string(format!("[{}]", items.collect::<SqlResult<Vec<_>>>()?.join(",\n "))))
        }
        (Some(Datum::Bool(true)), _) => {
            Err(SqlError::unsupported("array_to_json of arrays in lines"))
        }
        _ => Ok(of_string(to_json(&v[0], ty)?)),
    }
}

/// `jsonb - key`
pub fn delete(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let keys = match (&v[1], call.types[1]) {
        (Datum::Int(_), _) => None,
        (_, PgType::Array(_)) => Some(arrays::array(&v[1], call.types[1])?.items),
        (key, _) => Some(vec![owned(key.clone())]),
    };
    let named = |name: &str| {
        keys.iter().flatten().reported().any(|key| string(key).is_ok_and(|key| key == name))
    };
    let left = match (read(&v[0])?.value, &v[1]) {
        (Json::Object(_), Datum::Int(_)) => {
            let message = "cannot delete from object using integer index";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        (Json::Object(mut pairs), _) => {
            pairs.retain(|(name, _)| !named(name));
            Json::Object(pairs)
        }
        (Json::Array(mut items), Datum::Int(place)) => {
            let at = if *place < 0 { place + items.len() as i64 } else { *place };
            if let Some(at) = usize::try_from(at).ok().filter(|at| *at < items.len()) {
                items.remove(at);
            }
            Json::Array(items)
        }
        (Json::Array(mut items), _) => {
            items.retain(|item| !matches!(&item.value, Json::String(text) if named(text)));
            Json::Array(items)
        }
        _ => {
            let message = "cannot delete from scalar";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    };
    Ok(of_string(left.text()))
}

/// `jsonb || jsonb`
pub fn concat(a: &Datum<'_>, b: &Datum<'_>) -> SqlResult<Datum<'static>> {
    let joined = match (read(a)?.value, read(b)?.value) {
        (Json::Object(mut a), Json::Object(b)) => {
            a.extend(b);
            Json::Object(a)
        }
        (a, b) => {
            let items = |value| match value {
                Json::Array(items) => items,
                other => vec![Node::from(other)],
            };
            let mut all = items(a);
            all.extend(items(b));
            Json::Array(all)
        }
    };
    Ok(of_string(joined.normal().text()))
}

/// A `jsonb` that is a number or boolean, as a value of another type.
pub fn scalar(value: &Datum<'_>, to: PgType) -> SqlResult<Datum<'static>> {
    match (read(value)?.value, to) {
        (Json::Bool(value), PgType::Bool) => Ok(Datum::Bool(value)),
        (Json::Number(number), to) if to != PgType::Bool => {
            let any = PgType::Numeric(None);
            cast::convert(&cast::of_number(number, any)?, any, to, true)
        }
        (other, to) => {
            let message = format!("cannot cast jsonb {} to type {}", other.kind(), to.sql_name());
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}

/// The rows that `jsonb_array_elements` and similar functions return.
pub fn parts(function: &str, value: &Datum<'_>) -> SqlResult<Vec<Datum<'static>>> {
    let text = string(value)?;
    let wrong = |message: String| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    match parse(text)?.value {
        Json::Object(pairs) if function.ends_with("keys") => {
            Ok(pairs.into_iter().map(|(key, _)| of_string(key)).collect())
        }
        Json::Array(items) if !function.ends_with("keys") => {
            let as_text = function.ends_with("text");
            let item = |node: Node| match node.value {
                Json::Null if as_text => Datum::Null,
                Json::String(value) if as_text => of_string(value),
                _ => of_string(&text[node.span.0..node.span.1]),
            };
            Ok(items.into_iter().map(item).collect())
        }
        other if function.ends_with("keys") => {
            let what = if matches!(other, Json::Array(_)) { "an array" } else { "a scalar" };
            Err(wrong(format!("cannot call {function} on {what}")))
        }
        Json::Object(_) => Err(wrong(String::from("cannot extract elements from an object"))),
        _ => Err(wrong(String::from("cannot extract elements from a scalar"))),
    }
}
