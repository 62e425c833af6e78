//! `CREATE`, `ALTER` and `DROP SEQUENCE`, and the options of identity columns. The options may
//! stand in any order.

use quorate_catalog::names::Names;
use quorate_catalog::names::reader::{DropOptions, ReadObjects, Reader};
use quorate_catalog::type_named;
use quorate_syntax::tokens::is_word;
use quorate_types::error::SqlResult;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{SequenceOp, SequenceOptions};
use crate::statement::DdlOp;

pub(crate) fn number(r: &mut Reader<'_>) -> SqlResult<i64> {
    let error = r.error();
    let negative = r.take_token(&Token::Minus);
    match r.advance().map(|token| &token.token) {
        Some(Token::Number(digits, _)) => {
            let text = if negative { format!("-{digits}") } else { digits.clone() };
            text.parse().map_err(|_| error)
        }
        _ => Err(error),
    }
}

/// Reads sequence options until something else follows.
fn options(r: &mut Reader<'_>) -> SqlResult<SequenceOptions> {
    more_options(r, SequenceOptions::default())
}

/// Reads further sequence options into existing ones.
pub(crate) fn more_options(
    r: &mut Reader<'_>,
    mut options: SequenceOptions,
) -> SqlResult<SequenceOptions> {
    loop {
        if r.take("as") {
            options.ty = Some(type_named(&r.name()?, Names::UNKNOWN)?);
        } else if r.take("increment") {
            r.take("by");
            options.increment = Some(number(r)?);
        } else if r.take_all(&["no", "minvalue"]) {
            options.min = Some(None);
        } else if r.take("minvalue") {
            options.min = Some(Some(number(r)?));
        } else if r.take_all(&["no", "maxvalue"]) {
            options.max = Some(None);
        } else if r.take("maxvalue") {
            options.max = Some(Some(number(r)?));
        } else if r.take("start") {
            r.take("with");
            options.start = Some(number(r)?);
        } else if r.take("restart") {
            let with = r.take("with");
            let given =
                matches!(r.peek().map(|t| &t.token), Some(Token::Number(..) | Token::Minus));
            options.restart = Some(if with || given { Some(number(r)?) } else { None });
        } else if r.take("cache") {
            options.cache = Some(number(r)?);
        } else if r.take_all(&["no", "cycle"]) {
            options.cycle = Some(false);
        } else if r.take("cycle") {
            options.cycle = Some(true);
        } else if r.take_all(&["sequence", "name"]) {
            options.name = Some(r.object()?);
        } else if r.take_all(&["owned", "by"]) {
            if r.take("none") {
                options.owner = Some(None);
                continue;
            }
            options.owner = Some(Some(r.column()?));
        } else {
            return Ok(options);
        }
    }
}

/// The statement after `CREATE`, `ALTER` or `DROP`; `None` if it is about something else.
pub fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    let temporary = verb == "create" && (r.take("temporary") || r.take("temp"));
    if verb == "create" {
        r.take("unlogged");
    }
    if !r.take("sequence") {
        return Ok(None);
    }
    let op = match verb {
        "create" => {
            let if_not_exists = r.take_all(&["if", "not", "exists"]);
            let name = r.new_relation(temporary)?;
            DdlOp::Sequence(SequenceOp::Create { name, if_not_exists, options: options(r)? })
        }
        "drop" => {
            let (names, DropOptions { if_exists, cascade }) = r.dropped()?;
            DdlOp::Sequence(SequenceOp::Drop { names, if_exists, cascade })
        }
        _ => {
            let if_exists = r.take_all(&["if", "exists"]);
            let name = r.object()?;
            if r.take("rename") || r.take("set") || r.take("owner") {
                return Ok(None);
            }
            if r.peek().is_none() {
                return Err(r.error());
            }
            DdlOp::Sequence(SequenceOp::Alter { name, if_exists, options: options(r)? })
        }
    };
    r.end()?;
    Ok(Some(op))
}

/// Removes the bracketed options after each `AS IDENTITY` from a statement and returns them.
pub fn take_identities(
    tokens: &mut Vec<TokenWithSpan>,
    text: &str,
) -> SqlResult<Vec<SequenceOptions>> {
    let mut found = Vec::new();
    let mut at = 1;
    while at < tokens.len() {
        let is_identity = is_word(tokens.get(at), "identity") && is_word(tokens.get(at - 1), "as");
        at += 1;
        if !is_identity {
            continue;
        }
        if tokens.get(at).is_none_or(|token| token.token != Token::LParen) {
            found.push(SequenceOptions::default());
            continue;
        }
        let mut reader = Reader::new(&tokens[at..], text);
        reader.take_token(&Token::LParen);
        let inside = reader.until_closed().map(<[TokenWithSpan]>::to_vec).unwrap_or_default();
        let mut reader = Reader::new(&inside, text);
        found.push(options(&mut reader)?);
        reader.end()?;
        tokens.drain(at..(at + inside.len() + 2).min(tokens.len()));
    }
    Ok(found)
}
