//! `tsvector`, `tsquery` and `regconfig`, which are kept as their text.

use super::{Simple, damaged};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::fulltext::Malformed;
use crate::fulltext::config::Config;
use crate::fulltext::query::Query;
use crate::fulltext::vector::Vector;

impl From<Malformed> for SqlError {
    fn from(error: Malformed) -> Self {
        SqlError::syntax(error.0)
    }
}

pub(super) fn parse_vector(text: &str) -> SqlResult<Vec<u8>> {
    Ok(Vector::parse(text)?.to_string().into_bytes())
}

pub(super) fn parse_query(text: &str) -> SqlResult<Vec<u8>> {
    Ok(Query::parse(text, None)?.to_string().into_bytes())
}

/// Configurations of PostgreSQL that Quorate does not have.
const OTHERS: &str =
    "armenian basque catalan hindi indonesian irish lithuanian nepali serbian yiddish";

/// The error for a configuration that does not exist.
pub fn missing_config(name: &str) -> SqlError {
    let bare = name.strip_prefix("pg_catalog.").unwrap_or(name);
    if OTHERS.split(' ').any(|known| known == bare) {
        return SqlError::unsupported(format_args!("the text search configuration {bare}"));
    }
    let message = format!("text search configuration \"{name}\" does not exist");
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

/// A user's configuration is kept with its schema. Only a plan can tell whether it exists.
pub(super) fn parse_config(text: &str) -> SqlResult<Vec<u8>> {
    let text = text.trim();
    match Config::named(&text.to_lowercase()) {
        Some(config) => Ok(config.name().into()),
        None if text.contains('.') && !text.starts_with("pg_catalog.") => Ok(text.into()),
        None => Err(missing_config(text)),
    }
}

fn text_of(bytes: &[u8], ty: Simple) -> SqlResult<&str> {
    std::str::from_utf8(bytes).map_err(|_| damaged(ty))
}

/// The document that a value is.
///
/// # Errors
/// `XX001`
pub fn vector(bytes: &[u8]) -> SqlResult<Vector> {
    let text = text_of(bytes, Simple::TsVector)?;
    Vector::parse(text).map_err(|_| damaged(Simple::TsVector))
}

/// The query that a value is.
///
/// # Errors
/// `XX001`
pub fn query(bytes: &[u8]) -> SqlResult<Query> {
    let text = text_of(bytes, Simple::TsQuery)?;
    Query::parse(text, None).map_err(|_| damaged(Simple::TsQuery))
}

pub(super) fn receive_vector(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(Vector::from_binary(bytes)?.to_string().into_bytes())
}

pub(super) fn send_vector(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    vector(bytes)?.to_binary(out);
    Ok(())
}

pub(super) fn receive_query(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(Query::from_binary(bytes)?.to_string().into_bytes())
}

pub(super) fn send_query(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    query(bytes)?.to_binary(out);
    Ok(())
}

/// PostgreSQL's order of documents: by the size that it keeps them in, then entry by entry.
pub(super) fn vector_key(bytes: &[u8]) -> Vec<u8> {
    let vector = Vector::parse(&String::from_utf8_lossy(bytes)).unwrap_or_default();
    let (mut size, mut entries) = (0, Vec::new());
    for entry in vector.entries() {
        size += 4 + entry.lexeme.len();
        if !entry.places.is_empty() {
            size = size.next_multiple_of(2) + 2 + 2 * entry.places.len();
        }
        entries.push(u8::from(entry.places.is_empty()));
        entries.extend(entry.lexeme.bytes().chain([0, !(entry.places.len() as u8)]));
        for (place, weight) in &entry.places {
            entries.extend((!place).to_be_bytes().into_iter().chain([!(*weight as u8)]));
        }
    }
    let sizes = [size, vector.entries().len()].map(|n| (n as u32).to_be_bytes());
    [sizes.concat(), entries].concat()
}
