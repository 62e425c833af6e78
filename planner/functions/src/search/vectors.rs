//! Parts of text search queries, and documents of the chosen parts of a JSON.

use std::collections::BTreeSet;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::fulltext::query::{Node, Query};
use quorate_types::fulltext::vector::Vector;
use quorate_types::json::{self, Json};
use quorate_types::keyenc::Datum;
use quorate_types::simple::search::query;
use quorate_types::watchdog::Reported as _;

use crate::call::Call;
use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_contains(tsquery, tsquery) bool", |_, v| {
        Ok(Datum::Bool(lexemes(&v[0])?.is_superset(&lexemes(&v[1])?)))
    });
    all.add("pg_contained(tsquery, tsquery) bool", |_, v| {
        Ok(Datum::Bool(lexemes(&v[0])?.is_subset(&lexemes(&v[1])?)))
    });
    all.add("querytree(tsquery) text", |_, v| {
        let text = match query(v[0].bytes()?)?.0.map(without_not) {
            Some(None) => String::from("T"),
            node => Query(node.flatten()).to_string(),
        };
        Ok(text.into_bytes().into())
    });
    for kind in ["json", "jsonb"] {
        for (config, reads) in [("", "reads=search_config"), ("regconfig, ", "")] {
            all.add(
                format!("{kind}_to_tsvector({config}{kind}, jsonb) tsvector {reads}"),
                document,
            );
        }
    }
}

fn lexemes(value: &Datum<'_>) -> SqlResult<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    if let Some(node) = query(value.bytes()?)?.0 {
        node.operands(&mut |operand| all.extend([operand.lexeme.clone()]));
    }
    Ok(all)
}

/// The part of a query that every matching document must contain; `None` if there is none.
#[recursive::recursive]
fn without_not(node: Node) -> Option<Node> {
    let (a, b, distance) = match node {
        Node::Value(_) | Node::Left => return Some(node),
        Node::Not(_) => return None,
        Node::Or(a, b) => {
            return Some(Node::Or(
                without_not(a.into_node())?.into(),
                without_not(b.into_node())?.into(),
            ));
        }
        Node::And(a, b) => (a, b, None),
        Node::Phrase(a, b, distance) => (a, b, Some(distance)),
    };
    match (without_not(a.into_node()), without_not(b.into_node()), distance) {
        (Some(a), Some(b), None) => Some(Node::And(a.into(), b.into())),
        (Some(a), Some(b), Some(distance)) => Some(Node::Phrase(a.into(), b.into(), distance)),
        (a, b, _) => a.or(b),
    }
}

/// The keys and plain values of a JSON, each with the name of its kind.
fn parts(value: &Json, out: &mut Vec<(&'static str, String)>) {
    match value {
        Json::Null | Json::Moment(_) => {}
        Json::Bool(_) => out.push(("boolean", value.text())),
        Json::Number(_) => out.push(("numeric", value.text())),
        Json::String(text) => out.push(("string", text.clone())),
        Json::Array(items) => items.iter().for_each(|item| parts(&item.value, out)),
        Json::Object(pairs) => {
            for (key, item) in pairs {
                out.push(("key", key.clone()));
                parts(&item.value, out);
            }
        }
    }
}

/// Checks that the kinds of parts are given as a string or as an array of strings.
fn check_flags(flags: &Json) -> SqlResult<()> {
    let is_string = |flag: &Json| matches!(flag, Json::String(_));
    let message = match flags {
        Json::String(_) => return Ok(()),
        Json::Array(items) if items.iter().all(|item| is_string(&item.value)) => return Ok(()),
        Json::Object(_) => "wrong flag type, only arrays and scalars are allowed",
        _ => "flag array element is not a string",
    };
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
}

fn document(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let text = |at: usize| v[at].bytes().map(String::from_utf8_lossy);
    let (config, _) = super::configured(call, v)?;
    let (mut found, mut flags) = (Vec::new(), Vec::new());
    parts(&json::parse(&text(v.len() - 2)?)?.value, &mut found);
    let chosen = json::parse(&text(v.len() - 1)?.to_lowercase())?;
    check_flags(&chosen.value)?;
    parts(&chosen.value, &mut flags);
    let known = ["all", "key", "string", "numeric", "boolean"];
    if let Some((_, flag)) =
        flags.iter().find(|(kind, flag)| *kind != "string" || !known.contains(&flag.as_str()))
    {
        let message = format!("wrong flag in flag array: \"{flag}\"");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    found
        .retain(|(kind, _)| flags.iter().reported().any(|(_, flag)| flag == kind || flag == "all"));
    let texts = found.iter().map(|(_, text)| text.as_str());
    Ok(Vector::of_texts(&config, texts).to_string().into_bytes().into())
}
