//! The terms of `hstore` and `ltree`.

use quorate_types::array::PgArray;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::simple::{hstore, ltree};
use quorate_types::{PgType, Simple};

use super::{Query, Relation, TERM_BYTES_MAX};
use crate::cast::string;

fn key_term(key: &str) -> Vec<u8> {
    [b"k", key.as_bytes()].concat()
}

fn pair_term((key, value): &(String, Option<String>)) -> Vec<u8> {
    let value = value.iter().flat_map(|value| [0].into_iter().chain(value.bytes()));
    b"v".iter().copied().chain(key.bytes()).chain(value).collect()
}

/// Each key, and each key with its value.
pub(super) fn of_pairs(value: &Datum<'_>) -> SqlResult<Vec<Vec<u8>>> {
    let pairs = hstore::unpack(value.bytes()?)?;
    Ok(pairs.iter().flat_map(|pair| [key_term(&pair.0), pair_term(pair)]).collect())
}

pub(super) fn pairs_query(relation: Relation, value: &Datum<'_>, ty: PgType) -> SqlResult<Query> {
    let keys = match ty {
        PgType::Simple(Simple::Hstore) => {
            return Ok(Query::all(
                hstore::unpack(value.bytes()?)?.iter().map(pair_term).map(Query::term),
            ));
        }
        PgType::Array(_) => PgArray::from_bytes(value.bytes()?, PgType::Text)?.items,
        _ => return Ok(Query::term(key_term(string(value)?))),
    };
    let terms = keys.iter().filter_map(|key| Some(Query::term(key_term(string(key).ok()?))));
    Ok(if relation == Relation::Overlaps { Query::any(terms) } else { Query::all(terms) })
}

/// A path has one term, of which those of its ancestors are prefixes.
fn path_term(labels: &[&str]) -> Vec<u8> {
    labels.iter().flat_map(|label| label.bytes().chain([b'.'])).collect()
}

pub(super) fn of_path(value: &Datum<'_>) -> SqlResult<Vec<u8>> {
    Ok(path_term(&ltree::labels(value.bytes()?)?))
}

pub(super) fn path_query(relation: Relation, value: &Datum<'_>, ty: PgType) -> SqlResult<Query> {
    let below = |labels: &[&str]| match labels {
        [] => Query::ALWAYS,
        _ => Query::Prefix(path_term(labels).into_iter().take(TERM_BYTES_MAX).collect()),
    };
    if ty == PgType::Simple(Simple::Lquery) {
        let is_plain = |item: &&str| !item.contains(['*', '@', '%', '!', '|', '{']);
        return Ok(below(&Vec::from_iter(string(value)?.split('.').take_while(is_plain))));
    } else if ty != PgType::Simple(Simple::Ltree) {
        return Ok(Query::ALWAYS);
    }
    let labels = ltree::labels(value.bytes()?)?;
    let ancestor = |length: usize| {
        quorate_types::watchdog::step();
        Query::term(path_term(&labels[..length]))
    };
    Ok(match relation {
        Relation::Within => below(&labels),
        Relation::Contains => Query::any((0..=labels.len()).map(ancestor)),
        _ => ancestor(labels.len()),
    })
}
