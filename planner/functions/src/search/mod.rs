//! Full text search: documents, queries, ranks ([`quorate_types::fulltext`]).

pub mod catalog;
mod headlines;
pub(crate) mod sets;
pub(crate) mod vectors;

use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet};
use std::rc::Rc;

use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::fulltext::Weight;
use quorate_types::fulltext::config::Analyzer;
use quorate_types::fulltext::query::{Node, Query};
use quorate_types::fulltext::rank::{WEIGHTS, Weights, rank, rank_covers};
use quorate_types::fulltext::vector::{Entry, Vector};
use quorate_types::json::{Json, parse};
use quorate_types::keyenc::Datum;
use quorate_types::simple::search::{missing_config, query, vector};
use quorate_types::{PgType, Simple, style};

use crate::arrays;
use crate::call::{Call, of_string, string};
use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add(
        [
            "to_tsvector(text) tsvector stable reads=search_config",
            "to_tsvector(regconfig, text) tsvector",
            "to_tsvector(json) tsvector stable reads=search_config",
            "to_tsvector(regconfig, json) tsvector",
            "to_tsvector(jsonb) tsvector stable reads=search_config",
            "to_tsvector(regconfig, jsonb) tsvector",
        ],
        document,
    );
    all.add(
        [
            "to_tsquery|plainto_tsquery|phraseto_tsquery(text) tsquery stable reads=search_config",
            "websearch_to_tsquery(text) tsquery stable reads=search_config",
            "to_tsquery|plainto_tsquery|phraseto_tsquery(regconfig, text) tsquery",
            "websearch_to_tsquery(regconfig, text) tsquery",
        ],
        asked,
    );
    all.add(
        [
            "pg_ts_match(tsvector, tsquery) bool",
            "pg_ts_match(tsquery, tsvector) bool",
            "pg_ts_match(text, tsquery) bool stable reads=search_config",
            "pg_ts_match(text, text) bool stable reads=search_config",
        ],
        matches,
    );
    all.add("pg_ts_not(tsquery) tsquery", |_, v| {
        let Query(node) = query_of(&v[0])?;
        combined(&Query(node.map(|node| Node::Not(node.into()))))
    });
    all.add(
        [
            "setweight(tsvector, \"char\") tsvector",
            "setweight(tsvector, \"char\", text[]) tsvector",
        ],
        weighted,
    );
    all.add("strip(tsvector) tsvector", |_, v| Ok(shown(&vector_of(&v[0])?.stripped())));
    all.add("numnode(tsquery) int4", |_, v| Ok(Datum::Int(query_of(&v[0])?.count() as i64)));
    all.add(
        [
            "tsquery_phrase|pg_ts_phrase(tsquery, tsquery) tsquery",
            "tsquery_phrase(tsquery, tsquery, int4) tsquery",
        ],
        phrase,
    );
    define_ranks_and_lexemes(all);
    headlines::define(all);
    catalog::define(all);
    sets::define(all);
}

fn define_ranks_and_lexemes(all: &mut Registry) {
    all.add(
        [
            "ts_rank|ts_rank_cd(tsvector, tsquery) float4",
            "ts_rank|ts_rank_cd(tsvector, tsquery, int4) float4",
            "ts_rank|ts_rank_cd(float4[], tsvector, tsquery) float4",
            "ts_rank|ts_rank_cd(float4[], tsvector, tsquery, int4) float4",
        ],
        ranked,
    );
    all.add("tsvector_to_array(tsvector) text[]", |_, v| {
        let document = vector_of(&v[0])?;
        let lexemes = document.entries().iter().map(|entry| of_string(&*entry.lexeme));
        let array = PgArray::of(lexemes.collect());
        Ok(Datum::Bytes(Cow::Owned(array.to_bytes(PgType::Text)?)))
    });
    all.add("array_to_tsvector(text[]) tsvector", |call, v| {
        if arrays::array(&v[0], call.types[0])?.items.contains(&Datum::Null) {
            let message = "lexeme array may not contain nulls";
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        let lexemes = texts(call, v, 0)?;
        if lexemes.iter().any(String::is_empty) {
            let message = "lexeme array may not contain empty strings";
            return Err(SqlError::new(SqlState::ZERO_LENGTH_CHARACTER_STRING, message));
        }
        let entries = lexemes.into_iter().map(|lexeme| Entry { lexeme, places: vec![] });
        Ok(shown(&Vector::of(entries.collect())))
    });
    all.add(
        ["ts_delete(tsvector, text) tsvector", "ts_delete(tsvector, text[]) tsvector"],
        removed,
    );
    all.add(r#"ts_filter(tsvector, "char"[]) tsvector"#, filtered);
    all.add("get_current_ts_config() regconfig stable reads=search_config", |_, _| {
        Ok(of_string(style::current().words.name()))
    });
}

fn shown(value: &impl ToString) -> Datum<'static> {
    of_string(value.to_string())
}

/// A query that is made of others, unless it is too deep to be read again.
fn combined(query: &Query) -> SqlResult<Datum<'static>> {
    let text = query.to_string();
    Query::parse(&text, None)?;
    Ok(of_string(text))
}

fn vector_of(value: &Datum<'_>) -> SqlResult<Vector> {
    vector(value.bytes()?)
}

fn query_of(value: &Datum<'_>) -> SqlResult<Query> {
    query(value.bytes()?)
}

/// The texts of an argument that is an array, without its NULLs.
fn texts(call: &Call<'_>, v: &[Datum<'_>], at: usize) -> SqlResult<Vec<String>> {
    let array = arrays::array(&v[at], call.types[at])?;
    let items = array.items.iter().filter(|item| !matches!(item, Datum::Null));
    items.map(|item| string(item).map(str::to_owned)).collect()
}

fn analyzer(config: &str) -> SqlResult<Rc<Analyzer>> {
    Analyzer::of(config).ok_or_else(|| missing_config(config))
}

/// The configuration of a call that may name one first, and what follows it.
fn configured<'a, 'b>(
    call: &Call<'_>,
    v: &'a [Datum<'b>],
) -> SqlResult<(Rc<Analyzer>, &'a [Datum<'b>])> {
    Ok(match call.types.first() {
        Some(PgType::Simple(Simple::RegConfig)) => (analyzer(string(&v[0])?)?, &v[1..]),
        _ => (analyzer(style::current().words.name())?, v),
    })
}

/// Texts within a JSON value, in their order.
fn strings<'a>(value: &'a Json, out: &mut Vec<&'a str>) {
    match value {
        Json::String(text) => out.push(text),
        Json::Array(items) => items.iter().for_each(|item| strings(&item.value, out)),
        Json::Object(pairs) => pairs.iter().for_each(|(_, node)| strings(&node.value, out)),
        _ => {}
    }
}

fn document(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (config, rest) = configured(call, v)?;
    let value = &rest[0];
    if !matches!(call.types.last(), Some(PgType::Json | PgType::Jsonb)) {
        return Ok(shown(&Vector::of(Vector::of_text(&config, string(value)?, 0).0)));
    }
    let json = parse(string(value)?)?.value;
    let mut texts = Vec::new();
    strings(&json, &mut texts);
    Ok(shown(&Vector::of_texts(&config, texts)))
}

fn asked(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (config, rest) = configured(call, v)?;
    let text = string(&rest[0])?;
    Ok(shown(&match call.name {
        "plainto_tsquery" => Query::of_words(&config, text),
        "phraseto_tsquery" => Query::of_phrase(&config, text),
        "websearch_to_tsquery" => Query::of_web(&config, text),
        _ => Query::parse(text, Some(&config))?,
    }))
}

fn matches(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (document, query) = match (call.types[0], call.types[1]) {
        (PgType::Simple(Simple::TsQuery), _) => (vector_of(&v[1])?, query_of(&v[0])?),
        (PgType::Simple(_), _) => (vector_of(&v[0])?, query_of(&v[1])?),
        (_, other) => {
            let config = analyzer(style::current().words.name())?;
            let document = Vector::of(Vector::of_text(&config, string(&v[0])?, 0).0);
            let query = match other {
                PgType::Simple(_) => query_of(&v[1])?,
                _ => Query::of_words(&config, string(&v[1])?),
            };
            (document, query)
        }
    };
    Ok(Datum::Bool(query.matches(&document)))
}

/// `||` of documents and queries.
pub fn concat(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    Ok(match call.ret {
        PgType::Simple(Simple::TsQuery) => {
            combined(&query_of(&v[0])?.with(query_of(&v[1])?, Node::Or))?
        }
        _ => shown(&vector_of(&v[0])?.followed_by(vector_of(&v[1])?)),
    })
}

/// `&&` of queries.
pub fn both(v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    combined(&query_of(&v[0])?.with(query_of(&v[1])?, Node::And))
}

fn weighted(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let letter = string(&v[1])?;
    let weight = letter.chars().next().filter(|c| *c != '*').and_then(Weight::of);
    let weight = weight.ok_or_else(|| {
        let message = format!("unrecognized weight: {}", letter.bytes().next().unwrap_or(0));
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    })?;
    let only = match v.len() {
        3 => Some(texts(call, v, 2)?),
        _ => None,
    };
    Ok(shown(&vector_of(&v[0])?.weighted(weight, only.as_deref())))
}

fn phrase(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let distance = match v.get(2) {
        Some(Datum::Int(n)) => u16::try_from(*n).ok().filter(|n| *n <= 1 << 14).ok_or_else(|| {
            let message = "distance in phrase operator must be an integer value between zero and \
                           16384 inclusive";
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })?,
        _ => 1,
    };
    combined(&match (query_of(&v[0])?.0, query_of(&v[1])?.0) {
        (Some(a), Some(b)) => Query(Some(Node::Phrase(a.into(), b.into(), distance))),
        (a, b) => Query(a.or(b)),
    })
}

fn ranked(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (weights, v) = match call.types[0] {
        PgType::Array(_) => (weights(call, &v[0])?, &v[1..]),
        _ => (WEIGHTS, v),
    };
    let (document, query) = (vector_of(&v[0])?, query_of(&v[1])?);
    let how = match v.get(2) {
        Some(Datum::Int(how)) => *how as i32,
        _ => 0,
    };
    Ok(Datum::Float4(match call.name {
        "ts_rank" => rank(&weights, &document, &query, how),
        _ => rank_covers(&weights, &document, &query, how),
    }))
}

fn weights(call: &Call<'_>, value: &Datum<'_>) -> SqlResult<Weights> {
    let wrong = |message: &str| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let given = arrays::array(value, call.types[0])?.items;
    if given.len() < WEIGHTS.len() {
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array of weight is too short"));
    }
    let mut weights = WEIGHTS;
    for (weight, given) in weights.iter_mut().zip(given) {
        match given {
            Datum::Float4(given) if given > 1.0 => return Err(wrong("weight out of range")),
            // A negative weight selects the default.
            Datum::Float4(given) if given >= 0.0 => *weight = given,
            Datum::Null => return Err(wrong("array of weight must not contain nulls")),
            _ => {}
        }
    }
    Ok(weights)
}

fn removed(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let gone = match call.types[1] {
        PgType::Array(_) => HashSet::from_iter(texts(call, v, 1)?),
        _ => HashSet::from([string(&v[1])?.to_owned()]),
    };
    let document = vector_of(&v[0])?;
    let left = document.entries().iter().filter(|entry| !gone.contains(&entry.lexeme)).cloned();
    Ok(shown(&Vector::of(left.collect())))
}

/// The positions of a document that have one of some weights.
fn filtered(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let weight = |letter: &Datum<'_>| {
        if letter.is_null() {
            let message = "weight array may not contain nulls";
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        let letter = string(letter)?;
        let message = || format!("unrecognized weight: \"{letter}\"");
        let weight = letter.chars().next().filter(|c| *c != '*').and_then(Weight::of);
        weight.ok_or_else(|| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message()))
    };
    let letters = arrays::array(&v[1], call.types[1])?.items;
    let weights = letters.iter().map(weight).collect::<SqlResult<BTreeSet<_>>>()?;
    let mut entries = vector_of(&v[0])?.entries().to_vec();
    entries.retain_mut(|entry| {
        entry.places.retain(|(_, weight)| weights.contains(weight));
        !entry.places.is_empty()
    });
    Ok(shown(&Vector::of(entries)))
}
