//! Functions and operators of `hstore`.

use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::json::write_string;
use quorate_types::keyenc::Datum;
use quorate_types::simple::hstore::{Pairs, pack, unpack};
use quorate_types::text::{from_text, to_text};
use quorate_types::{PgType, RowType, Simple};

use crate::call::{Arg, Call, Resolved, Rows, of_string, string};
use crate::names::ROWS_OF;
use crate::registry::{Code, Registry};

pub(crate) const HSTORE: PgType = PgType::Simple(Simple::Hstore);

pub(super) fn define(all: &mut Registry) {
    all.rule("hstore", of_row, fields);
    all.add("hstore(text, text) hstore nonstrict", |_, v| {
        let Some(key) = optional(&v[0])? else { return Ok(Datum::Null) };
        Ok(pack(vec![(key, optional(&v[1])?)]).into())
    });
    all.add("hstore(text[]) hstore", |_, v| of_array(&v[0]));
    all.add("hstore(text[], text[]) hstore nonstrict", of_arrays);
    all.add("pg_json_get(hstore, text) text", |_, v| {
        Ok(datum(value_of(&pairs(&v[0])?, string(&v[1])?).flatten()))
    });
    all.add("pg_json_get(hstore, text[]) text[]", |_, v| {
        let pairs = pairs(&v[0])?;
        array(texts(&v[1])?.iter().map(|key| value_of(&pairs, key.as_ref()?).flatten()))
    });
    all.add("pg_concat(hstore, hstore) hstore", |_, v| {
        Ok(pack([pairs(&v[1])?, pairs(&v[0])?].concat()).into())
    });
    all.add("pg_json_has|exist|defined(hstore, text) bool", |call, v| {
        let (pairs, key) = (pairs(&v[0])?, string(&v[1])?);
        Ok(Datum::Bool(
            value_of(&pairs, key).is_some_and(|value| value.is_some() || call.name != "defined"),
        ))
    });
    all.add("pg_json_has_any|pg_json_has_all(hstore, text[]) bool", |call, v| {
        let (pairs, keys) = (pairs(&v[0])?, texts(&v[1])?);
        let mut found = keys.iter().flatten().map(|key| value_of(&pairs, key).is_some());
        Ok(Datum::Bool(if call.name == "pg_json_has_any" {
            found.any(|has_key| has_key)
        } else {
            found.all(|has_key| has_key)
        }))
    });
    all.add("pg_contains|pg_contained(hstore, hstore) bool", |call, v| {
        let outer = usize::from(call.name == "pg_contained");
        let (all, some) = (pairs(&v[outer])?, pairs(&v[1 - outer])?);
        Ok(Datum::Bool(some.iter().all(|(key, value)| value_of(&all, key) == Some(value.as_ref()))))
    });
    for other in ["text", "text[]", "hstore"] {
        all.add(format!("pg_sub|delete(hstore, {other}) hstore"), without);
    }
    all.add("slice(hstore, text[]) hstore", |_, v| {
        let (pairs, keys) = (pairs(&v[0])?, texts(&v[1])?);
        let pair = |key: String| value_of(&pairs, &key).map(|value| (key, value.cloned()));
        Ok(pack(keys.into_iter().flatten().filter_map(pair).collect()).into())
    });
    all.add(
        format!("akeys|avals|hstore_to_array|{ROWS_OF}skeys|{ROWS_OF}svals(hstore) text[]"),
        parts,
    );
    all.add("hstore_to_matrix(hstore) text[]", |_, v| {
        let items = pairs(&v[0])?
            .into_iter()
            .flat_map(|(key, value)| [of_string(key), datum(value.as_ref())]);
        let mut matrix = PgArray::of(items.collect());
        if let [(length, _)] = matrix.dimensions[..] {
            matrix.dimensions = vec![(length / 2, 1), (2, 1)];
        }
        matrix.datum(PgType::Text)
    });
    all.add(
        ["hstore_to_json_loose(hstore) json", "hstore_to_jsonb_loose(hstore) jsonb"],
        |call, v| from_text(&json_of(&v[0], write_loosely)?, call.ret),
    );
    all.add(["hstore_to_json(hstore) json", "hstore_to_jsonb(hstore) jsonb"], |call, v| {
        from_text(&to_json(&v[0])?, call.ret)
    });
    all.define("each", Some(of_each), &Code::Set(each));
}

fn pairs(value: &Datum<'_>) -> SqlResult<Pairs> {
    unpack(value.bytes()?)
}

/// `None` if there is no such key.
fn value_of<'p>(pairs: &'p Pairs, key: &str) -> Option<Option<&'p String>> {
    let place =
        pairs.binary_search_by(|(known, _)| (known.len(), known.as_str()).cmp(&(key.len(), key)));
    Some(pairs[place.ok()?].1.as_ref())
}

fn optional(value: &Datum<'_>) -> SqlResult<Option<String>> {
    (!value.is_null()).then(|| string(value).map(str::to_owned)).transpose()
}

fn datum(text: Option<&String>) -> Datum<'static> {
    text.map_or(Datum::Null, of_string)
}

fn texts(array: &Datum<'_>) -> SqlResult<Vec<Option<String>>> {
    PgArray::from_bytes(array.bytes()?, PgType::Text)?.items.iter().map(optional).collect()
}

fn array<'t>(texts: impl Iterator<Item = Option<&'t String>>) -> SqlResult<Datum<'static>> {
    PgArray::of(texts.map(datum).collect()).datum(PgType::Text)
}

fn packed(
    pairs: impl Iterator<Item = (Option<String>, Option<String>)>,
) -> SqlResult<Datum<'static>> {
    let error =
        || SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key");
    let pairs = pairs.map(|(key, value)| Ok((key.ok_or_else(error)?, value)));
    Ok(pack(pairs.collect::<SqlResult<_>>()?).into())
}

/// The value for an array in which each key is followed by its value.
pub(crate) fn of_array(array: &Datum<'_>) -> SqlResult<Datum<'static>> {
    let message = match PgArray::from_bytes(array.bytes()?, PgType::Text)?.dimensions[..] {
        [(length, _)] if length % 2 == 1 => "array must have even number of elements",
        [] | [_] | [_, (2, _)] => {
            return packed(texts(array)?.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())));
        }
        _ => "array must have two columns",
    };
    Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message))
}

fn of_arrays(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if v[0].is_null() {
        return Ok(Datum::Null);
    }
    let keys = texts(&v[0])?;
    let values = if v[1].is_null() { vec![None; keys.len()] } else { texts(&v[1])? };
    if keys.len() != values.len() {
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "arrays must have same bounds"));
    }
    packed(keys.into_iter().zip(values))
}

fn of_row(_: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let is_row = matches!(args, [row] if RowType::in_type(row.ty).is_some());
    Ok(is_row.then(|| Resolved { args: vec![args[0].ty], ret: HSTORE }))
}

fn fields(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let row =
        RowType::in_type(call.types[0]).ok_or_else(|| SqlError::internal("a row expected"))?;
    let pair = |((name, ty), value): (&(String, PgType), Datum<'_>)| {
        Ok((name.clone(), to_text(&value, *ty)?))
    };
    let def = row.def();
    let pairs = def.fields.iter().zip(row.unpack(v[0].bytes()?)?).map(pair);
    Ok(pack(pairs.collect::<SqlResult<_>>()?).into())
}

fn without(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (mut left, by_value) = (pairs(&v[0])?, call.types[1] == HSTORE);
    let gone = match call.types[1] {
        HSTORE => pairs(&v[1])?,
        PgType::Array(_) => {
            unpack(&pack(texts(&v[1])?.into_iter().flatten().map(|key| (key, None)).collect()))?
        }
        _ => vec![(string(&v[1])?.to_owned(), None)],
    };
    left.retain(|(key, value)| {
        value_of(&gone, key).is_none_or(|removed| by_value && removed != value.as_ref())
    });
    Ok(pack(left).into())
}

fn parts(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (pairs, name) = (pairs(&v[0])?, call.name);
    let wanted = usize::from(name.ends_with("vals"))..=usize::from(!name.ends_with("keys"));
    array(
        pairs.iter().flat_map(|(key, value)| [Some(key), value.as_ref()][wanted.clone()].to_vec()),
    )
}

/// The pairs as a JSON object.
pub(crate) fn to_json(value: &Datum<'_>) -> SqlResult<String> {
    json_of(value, write_string)
}

/// Writes numbers and the truth values `t` and `f` without quotes.
fn write_loosely(value: &str, out: &mut String) {
    let is_number = value.bytes().all(|byte| b"0123456789+-.eE".contains(&byte))
        && from_text(value, PgType::Json).is_ok();
    match value {
        "t" => out.push_str("true"),
        "f" => out.push_str("false"),
        _ if is_number => out.push_str(value),
        _ => write_string(value, out),
    }
}

/// `pairs[key] = value`
pub(crate) fn assign(v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let others = if v[0].is_null() { Vec::new() } else { pairs(&v[0])? };
    Ok(pack([vec![(string(&v[2])?.to_owned(), optional(&v[1])?)], others].concat()).into())
}

fn json_of(value: &Datum<'_>, write_value: fn(&str, &mut String)) -> SqlResult<String> {
    let mut out = String::from("{");
    for (key, value) in pairs(value)? {
        out.push_str(if out.len() > 1 { ", " } else { "" });
        write_string(&key, &mut out);
        out.push_str(": ");
        match value {
            Some(value) => write_value(&value, &mut out),
            None => out.push_str("null"),
        }
    }
    Ok(out + "}")
}

fn pair_type() -> RowType {
    RowType::anonymous(["key", "value"].map(|name| (name.to_owned(), PgType::Text)).into())
}

fn of_each(_: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let fits = matches!(args, [Arg { ty: HSTORE | PgType::Unknown, .. }]);
    Ok(fits.then(|| Resolved { args: vec![HSTORE], ret: pair_type().ty() }))
}

fn each(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Rows> {
    let ty = pair_type();
    let row = move |(key, value): (String, Option<String>)| {
        Ok(ty.pack(&[of_string(key), datum(value.as_ref())])?.into())
    };
    Ok(Box::new(pairs(&v[0])?.into_iter().map(row)))
}
