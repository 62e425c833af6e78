//! `EXCLUDE` in `CREATE TABLE` and `ALTER TABLE`. Its parts are read as those of a `CREATE INDEX`.

use quorate_catalog::indexes::Operator;
use quorate_catalog::names::reader::Reader;
use quorate_syntax::print;
use quorate_syntax::tokens::is_word;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::NewExclusion;
use super::syntax::Parse;
use crate::indexes::IndexOp;
use crate::statement::DdlOp;

/// Whether the tokens begin with an exclusion constraint. `exclude` may also name a column.
pub(crate) fn begins(tokens: &[TokenWithSpan]) -> bool {
    let at = if is_word(tokens.first(), "constraint") { 2 } else { 0 };
    let next = tokens.get(at + 1);
    is_word(tokens.get(at), "exclude")
        && (is_word(next, "using") || next.is_some_and(|token| token.token == Token::LParen))
}

/// Removes the exclusion constraints from a `CREATE TABLE` and returns them.
pub fn take(
    tokens: &mut Vec<TokenWithSpan>,
    text: &str,
    parse: Parse<'_>,
) -> SqlResult<Vec<NewExclusion>> {
    let is_table = tokens.iter().take(5).any(|token| is_word(Some(token), "table"));
    let open = tokens.iter().position(|token| token.token == Token::LParen);
    let Some(open) = open.filter(|_| is_table && is_word(tokens.first(), "create")) else {
        return Ok(Vec::new());
    };
    let Some(list) = Reader::new(&tokens[open + 1..], text).until_closed() else {
        return Ok(Vec::new());
    };
    let mut r = Reader::new(list, text);
    let mut all = Vec::new();
    let mut kept = Vec::new();
    while r.peek().is_some() {
        let element = r.until_comma();
        match begins(element) {
            true => all.push(read(&mut Reader::new(element, text), parse)?),
            false => kept.push(element),
        }
        r.advance();
    }
    if !all.is_empty() {
        let end = open + 1 + list.len();
        let kept = kept.join(&TokenWithSpan::new(Token::Comma, tokens[open].span));
        tokens.splice(open + 1..end, kept);
    }
    Ok(all)
}

/// The tokens between the brackets that come next.
fn bracketed<'t>(r: &mut Reader<'t>) -> SqlResult<&'t [TokenWithSpan]> {
    let error = r.error();
    r.take_token(&Token::LParen).then(|| r.until_closed()).flatten().ok_or(error)
}

fn operator(tokens: &[TokenWithSpan]) -> SqlResult<Operator> {
    let text: String =
        tokens.iter().map(|token| print::token(&token.token).to_lowercase()).collect();
    let sign =
        text.strip_prefix("operator(").and_then(|rest| rest.strip_suffix(')')).unwrap_or(&text);
    let sign =
        sign.trim_start_matches("pg_catalog.").trim_start_matches("public.").replace("!=", "<>");
    let found = Operator::ALL.into_iter().find(|operator| operator.sign() == sign);
    found.ok_or_else(|| SqlError::unsupported(format_args!("an exclusion constraint with {sign}")))
}

/// Reads a constraint up to the end of the tokens.
pub(crate) fn read(r: &mut Reader<'_>, parse: Parse<'_>) -> SqlResult<NewExclusion> {
    let span = r.tokens[0].span;
    let made = |token| TokenWithSpan::new(token, span);
    let word = |word| made(Token::make_keyword(word));
    let name = r.take("constraint").then(|| r.name()).transpose()?;
    r.take("exclude");
    let method = r.take("using").then(|| r.name()).transpose()?.unwrap_or_else(|| "btree".into());
    if !["btree", "hash", "gist", "spgist"].contains(&method.as_str()) {
        return Err(SqlError::unsupported(format_args!("an exclusion constraint using {method}")));
    }
    let mut index = Vec::from(["CREATE", "INDEX", "ON", "t"].map(word));
    let mut list = Reader::new(bracketed(r)?, r.text);
    let mut operators = Vec::new();
    while list.peek().is_some() {
        let element = list.until_comma();
        let with = element.iter().rposition(|token| is_word(Some(token), "with"));
        let with = with.ok_or_else(|| list.error())?;
        index.push(made(if operators.is_empty() { Token::LParen } else { Token::Comma }));
        index.extend_from_slice(&element[..with]);
        operators.push(operator(&element[with + 1..])?);
        list.advance();
    }
    index.push(made(Token::RParen));
    if r.take("include") {
        index.extend([word("INCLUDE"), made(Token::LParen)]);
        index.extend(bracketed(r)?.iter().cloned().chain([made(Token::RParen)]));
    }
    if r.take("with") {
        index.extend([word("WITH"), made(Token::LParen)]);
        index.extend(bracketed(r)?.iter().cloned().chain([made(Token::RParen)]));
    }
    r.take_all(&["using", "index", "tablespace", "pg_default"]);
    if r.take("where") {
        index.push(word("WHERE"));
        index.extend_from_slice(bracketed(r)?);
    }
    let is_deferrable = !r.take_all(&["not", "deferrable"]) && r.take("deferrable");
    let is_deferred =
        !r.take_all(&["initially", "immediate"]) && r.take_all(&["initially", "deferred"]);
    r.end()?;
    let Some(DdlOp::Index(IndexOp::Create(mut index))) = parse(&index)? else {
        return Err(r.error());
    };
    index.name = name;
    let deferred = (is_deferrable || is_deferred).then_some(is_deferred);
    Ok(NewExclusion { index, method, operators, deferred })
}
