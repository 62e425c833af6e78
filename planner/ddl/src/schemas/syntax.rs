//! `CREATE SCHEMA`, `ALTER SCHEMA` and `DROP SCHEMA`.

use quorate_catalog::names::reader::Reader;
use quorate_syntax::tokens::{is_word, word};
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::TokenWithSpan;

use super::SchemaOp;
use crate::roles::syntax::role;
use crate::statement::DdlOp;

/// The statement after `CREATE`, `ALTER` or `DROP`; `None` if it is about something else.
pub fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    if !r.take("schema") {
        return Ok(None);
    }
    let op = match verb {
        "create" => {
            let if_not_exists = r.take_all(&["if", "not", "exists"]);
            let named = if r.take("authorization") { None } else { Some(r.name()?) };
            let owner =
                (named.is_none() || r.take("authorization")).then(|| role(r)).transpose()?;
            let Some(name) = named.or_else(|| owner.clone()) else { return Err(r.error()) };
            if if_not_exists && r.peek().is_some() {
                return Err(SqlError::unsupported("CREATE SCHEMA IF NOT EXISTS with elements"));
            }
            SchemaOp::Create { name, if_not_exists, owner, elements: elements(r)? }
        }
        "drop" => {
            let if_exists = r.take_all(&["if", "exists"]);
            let names = r.separated(Reader::name)?;
            let cascade = r.take("cascade");
            r.take("restrict");
            SchemaOp::Drop { names, if_exists, cascade }
        }
        _ => {
            let name = r.name()?;
            if !r.take_all(&["rename", "to"]) {
                return Ok(None);
            }
            SchemaOp::Rename(name, r.name()?)
        }
    };
    r.end()?;
    Ok(Some(DdlOp::Schema(op)))
}

/// The words by which the kinds of elements are known, in the order in which these are created.
const ELEMENTS: [&str; 6] = ["sequence", "table", "view", "index", "trigger", "grant"];

/// The place in [`ELEMENTS`] of the element that begins with these tokens, if one does.
fn element_kind(tokens: &[TokenWithSpan]) -> Option<usize> {
    const BEFORE_KIND: &str = "or replace unique unlogged recursive constraint temp temporary";
    let mut words = tokens.iter().map(word);
    let kind = match words.next()??.as_str() {
        "grant" if !is_word(tokens.get(1), "option") => String::from("grant"),
        "create" => words
            .find(|word| !BEFORE_KIND.split(' ').any(|known| word.as_deref() == Some(known)))??,
        _ => return None,
    };
    ELEMENTS.iter().position(|known| *known == kind)
}

/// The statements that follow a new schema's name, in the order in which they run.
fn elements(r: &mut Reader<'_>) -> SqlResult<Vec<String>> {
    let mut all = Vec::new();
    while r.peek().is_some() {
        let start = r.at;
        let tokens = r.tokens;
        let kind = element_kind(&tokens[start..]).ok_or_else(|| r.error())?;
        while r.advance().is_some() && element_kind(&tokens[r.at..]).is_none() {}
        all.push((kind, r.text_of(&tokens[start..r.at.min(tokens.len())]).to_owned()));
    }
    all.sort_by_key(|(kind, _)| *kind);
    Ok(all.into_iter().map(|(_, text)| text).collect())
}
