//! The terms of `jsonb` values. A scalar's term has a hash of the keys that lead to it. Arrays on
//! the way do not count, since containment ignores the places of elements.

use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::json::{Json, parse};
use quorate_types::jsonpath::Path;
use quorate_types::keyenc::Datum;

use super::{HASH_START, Query, Relation, hash};
use crate::arrays::elements;
use crate::cast::string;

fn below(path: u64, key: &str) -> u64 {
    hash(hash(path, key.as_bytes()), &[0xFF])
}

fn key_term(key: &str) -> Vec<u8> {
    [b"k", key.as_bytes()].concat()
}

/// The term of a scalar at the end of a path.
fn scalar_term(path: u64, value: &Json) -> Vec<u8> {
    let (tag, bytes) = match value {
        Json::String(text) => (b's', text.clone().into_bytes()),
        Json::Number(number) => (b'n', number.key()),
        Json::Bool(truth) => (b'b', vec![u8::from(*truth)]),
        _ => (b'0', Vec::new()),
    };
    [&[tag], &path.to_be_bytes()[..4], &bytes].concat()
}

fn add_scalars(path: u64, value: &Json, terms: &mut Vec<Vec<u8>>) {
    match value {
        Json::Array(items) => items.iter().for_each(|node| add_scalars(path, &node.value, terms)),
        Json::Object(pairs) => {
            pairs.iter().for_each(|(key, node)| add_scalars(below(path, key), &node.value, terms));
        }
        scalar => terms.push(scalar_term(path, scalar)),
    }
}

fn keys(value: &Json) -> Vec<Vec<u8>> {
    let Json::Object(pairs) = value else { return Vec::new() };
    pairs.iter().map(|(key, _)| key_term(key)).collect()
}

pub(super) fn terms(text: &str, has_keys: bool) -> SqlResult<Vec<Vec<u8>>> {
    let value = parse(text)?.value;
    let mut terms = if has_keys { keys(&value) } else { Vec::new() };
    add_scalars(HASH_START, &value, &mut terms);
    Ok(terms)
}

/// `?` finds a key, or a string at the top level.
fn has(key: &Datum<'_>) -> SqlResult<Query> {
    let key = string(key)?;
    let terms = [key_term(key), scalar_term(HASH_START, &Json::String(key.to_owned()))];
    Ok(Query::any(terms.map(Query::term)))
}

pub(super) fn query(
    relation: Relation,
    value: &Datum<'_>,
    ty: PgType,
    has_keys: bool,
) -> SqlResult<Query> {
    if relation == Relation::Has {
        return has(value);
    }
    if matches!(ty, PgType::Array(_)) {
        let keys = elements(value, PgType::Text)?;
        let each = keys.iter().filter(|value| !value.is_null()).map(has);
        let each = each.collect::<SqlResult<Vec<_>>>()?;
        return Ok(if relation == Relation::Overlaps {
            Query::any(each)
        } else {
            Query::all(each)
        });
    }
    let mut terms = Vec::new();
    if relation == Relation::Contains {
        let value = parse(string(value)?)?.value;
        add_scalars(HASH_START, &value, &mut terms);
        // Most rows have the same keys, so they are worth reading only if nothing else is known.
        if terms.is_empty() && has_keys {
            terms = keys(&value);
        }
    } else {
        let path = Path::parse(string(value)?)?;
        for (keys, scalar) in path.required(relation == Relation::Matches) {
            terms.push(scalar_term(keys.into_iter().fold(HASH_START, below), scalar));
        }
    }
    Ok(Query::all(terms.into_iter().map(Query::term)))
}
