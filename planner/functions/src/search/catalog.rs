//! The configurations and dictionaries of users. A plan has their definitions as a constant, so
//! that any node can evaluate it without the catalog.

use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::fulltext::dictionary::{Dictionary, Verdict};
use quorate_types::keyenc::Datum;
use quorate_types::simple::search::missing_config;
use quorate_types::text::from_text;
use quorate_types::{PgType, Simple};

use crate::call::{Call, of_string, string};
use crate::registry::Registry;

/// Looks a name up in an array of names and of what they stand for. The result is a configuration.
pub const FIND_CONFIG: &str = "pg_search_config";
/// `ts_lexize` with such an array of dictionaries.
pub const LEXIZE: &str = "pg_search_lexize";

pub(super) fn define(all: &mut Registry) {
    all.add(format!("{FIND_CONFIG}(text, text[]) regconfig"), |_, v| {
        let name = string(&v[0])?;
        match find(name, &v[1])? {
            Some(found) => Ok(of_string(found)),
            None if name.contains('.') && !name.starts_with("pg_catalog.") => {
                Err(missing_config(name))
            }
            None => from_text(name, PgType::Simple(Simple::RegConfig)),
        }
    });
    all.add(
        ["ts_lexize(text, text) text[]", &format!("{LEXIZE}(text, text, text[]) text[]")],
        lexize,
    );
}

fn find(name: &str, pairs: &Datum<'_>) -> SqlResult<Option<String>> {
    let name = if name.contains('"') { name.trim().to_owned() } else { name.trim().to_lowercase() };
    let all = PgArray::from_bytes(pairs.bytes()?, PgType::Text)?.items;
    let found = all.chunks_exact(2).find(|pair| pair[0].bytes() == Ok(name.as_bytes()));
    found.map(|pair| string(&pair[1]).map(str::to_owned)).transpose()
}

fn lexize(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let name = string(&v[0])?;
    let made = v.get(2).map(|pairs| find(name, pairs)).transpose()?.flatten();
    let built_in = || Dictionary::named(name.rsplit('.').next()?);
    let Some(dictionary) = made.as_deref().and_then(Dictionary::parse).or_else(built_in) else {
        let message = format!("text search dictionary \"{name}\" does not exist");
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    };
    let lexemes = match dictionary.lexize(string(&v[1])?) {
        Verdict::Lexeme(lexeme) if lexeme.is_empty() => Vec::new(),
        Verdict::Lexeme(lexeme) | Verdict::Filtered(lexeme) => vec![of_string(lexeme)],
        Verdict::StopWord => Vec::new(),
        Verdict::Unknown => return Ok(Datum::Null),
    };
    PgArray::of(lexemes).datum(PgType::Text)
}
