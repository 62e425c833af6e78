//! `ALTER TABLE … SET (…)` and `RESET (…)`: storage parameters.

use quorate_catalog::TableOptions;
use quorate_types::error::SqlResult;
use sqlparser::tokenizer::Token;

use super::reader::Reader;

/// Names with their values; one without is reset.
type Parameters = Vec<(String, Option<String>)>;

/// `SET (…)` or `RESET (…)`, if that is next.
pub(super) fn parameters(r: &mut Reader<'_>) -> SqlResult<Option<Parameters>> {
    let from = r.at;
    let set = r.take("set");
    if !(set || r.take("reset")) || !r.take_token(&Token::LParen) {
        r.at = from;
        return Ok(None);
    }
    list(r, set).map(Some)
}

/// The parameters after an opening bracket, with values if they are `set`.
pub(super) fn list(r: &mut Reader<'_>, set: bool) -> SqlResult<Parameters> {
    let mut given = Vec::new();
    loop {
        let mut name = r.name()?;
        while r.take_token(&Token::Period) {
            name = format!("{name}.{}", r.name()?);
        }
        let value = match set {
            true => Some(value(r)?),
            false => None,
        };
        given.push((name, value));
        if r.take_token(&Token::RParen) {
            break;
        }
        if !r.take_token(&Token::Comma) {
            return Err(r.error());
        }
    }
    Ok(given)
}

/// Interprets storage parameters for a table.
pub(super) fn of_table(given: &Parameters) -> SqlResult<TableOptions> {
    let mut options = TableOptions::default();
    for (name, value) in given {
        options.take(name, value.as_deref())?;
    }
    Ok(options)
}

/// A value after `=`; a parameter that stands alone is switched on.
fn value(r: &mut Reader<'_>) -> SqlResult<String> {
    if !r.take_token(&Token::Eq) {
        return Ok(String::from("true"));
    }
    let error = r.error();
    let sign = if r.take_token(&Token::Minus) { "-" } else { "" };
    match r.advance().map(|t| &t.token) {
        Some(Token::Number(n, _)) => Ok(format!("{sign}{n}")),
        Some(Token::SingleQuotedString(s) | Token::EscapedStringLiteral(s)) => Ok(s.clone()),
        Some(Token::Word(w)) if w.quote_style.is_some() => Ok(w.value.clone()),
        Some(Token::Word(w)) => Ok(w.value.to_lowercase()),
        _ => Err(error),
    }
}
