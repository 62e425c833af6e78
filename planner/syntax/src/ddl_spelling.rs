//! Clauses of tables and indexes that sqlparser does not know. Those about PostgreSQL's storage are
//! left out, others are spelled as marks that it reads.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::reader::Reader;
use crate::templates::end_of;
use crate::tokens::is_word;

/// As an operator class: the column is one of a key's `INCLUDE`.
pub const INCLUDED: &str = "quorate_included";
/// As a column's comment: its `UNIQUE` is `NULLS NOT DISTINCT`.
pub const NULLS_EQUAL: &str = "quorate_nulls_equal";
/// As the left operand of an `AND` around the condition of a check: `NO INHERIT`.
pub const NO_INHERIT: &str = "quorate_no_inherit";

/// Before a name among the referenced columns: `ON DELETE` sets this column of the child.
pub const SET_ON_DELETE: &str = "quorate sets ";

/// The tokens of DDL as sqlparser reads them.
pub fn known(tokens: &[TokenWithSpan], text: &str) -> SqlResult<Vec<TokenWithSpan>> {
    let creates = is_word(tokens.first(), "create");
    let of_table = tokens.iter().take(4).any(|token| is_word(Some(token), "table"));
    let newer = of_table.then(|| crate::newer_tables::spelled(tokens, creates)).flatten();
    let tokens = newer.as_deref().unwrap_or(tokens);
    let (mut r, mut out) = (Reader::new(tokens, text), Vec::with_capacity(tokens.len()));
    let (mut depth, mut closed) = (0, false);
    while let Some(token) = r.peek() {
        if of_table && depth == i32::from(creates) && of_element(&mut r, creates, &mut out)? {
            continue;
        }
        // Unlogged tables are logged like any other here.
        if creates && r.at == 1 && r.take("unlogged") {
            continue;
        }
        if creates && closed && depth == 0 && of_storage(&mut r)? {
            continue;
        }
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => (depth, closed) = (depth - 1, true),
            _ => {}
        }
        r.advance();
        // `WITH (toast.autovacuum_enabled = false)`
        let is_parameter = r.tokens.get(r.at + 2).is_some_and(|token| token.token == Token::Eq);
        if depth == 1
            && is_parameter
            && is_word(Some(token), "toast")
            && r.take_token(&Token::Period)
        {
            let name = Token::make_word(&format!("toast.{}", r.name()?), Some('"'));
            out.push(TokenWithSpan::new(name, token.span));
        } else {
            out.push(token.clone());
        }
    }
    if creates && of_table {
        parameters_first(&mut out);
    }
    Ok(out)
}

/// Puts `WITH (…)` before `PARTITION BY …`, where sqlparser reads it.
fn parameters_first(tokens: &mut [TokenWithSpan]) {
    let start = end_of(tokens, |at| {
        is_word(tokens.get(at), "partition") && is_word(tokens.get(at + 1), "by")
    });
    let rest = &mut tokens[start..];
    let after_list = |open: usize| {
        let inside = rest.get(open + 1..).filter(|_| rest[open].token == Token::LParen)?;
        Some(open + 2 + end_of(inside, |_| false)).filter(|end| *end <= rest.len())
    };
    let with = after_list(3).filter(|with| is_word(rest.get(*with), "with"));
    if let Some((with, end)) = with.and_then(|with| Some((with, after_list(with + 1)?))) {
        rest[..end].rotate_left(with);
    }
}

/// Consumes a clause about where and how a relation is stored.
fn of_storage(r: &mut Reader<'_>) -> SqlResult<bool> {
    let in_condition = r.tokens[..r.at].iter().any(|token| is_word(Some(token), "where"));
    if !in_condition && r.take("tablespace") {
        return tablespace(r).map(|()| true);
    }
    Ok(r.take_all(&["using", "heap"]) || r.take_all(&["without", "oids"]))
}

fn tablespace(r: &mut Reader<'_>) -> SqlResult<()> {
    match r.name()?.as_str() {
        "pg_default" => Ok(()),
        name => {
            let message = format!("tablespace \"{name}\" does not exist");
            Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
        }
    }
}

/// The places of the brackets of a `CHECK (…)` with which the tokens end, apart from its options.
fn last_check(tokens: &[TokenWithSpan]) -> Option<(usize, usize)> {
    let open = tokens.iter().rposition(|token| is_word(Some(token), "check"))? + 1;
    let close = open + 1 + end_of(tokens.get(open + 1..)?, |_| false);
    let is_option =
        |token| ["not", "valid", "enforced"].iter().any(|word| is_word(Some(token), word));
    tokens.get(close + 1..)?.iter().all(is_option).then_some((open, close))
}

/// Takes a clause of a column or constraint.
fn of_element(r: &mut Reader<'_>, creates: bool, out: &mut Vec<TokenWithSpan>) -> SqlResult<bool> {
    let from = r.at;
    let placed = |token| TokenWithSpan::new(token, r.tokens[from].span);
    let opens =
        |at: usize| r.tokens.get(from + at).is_some_and(|token| token.token == Token::LParen);
    let behind_list = out.last().is_some_and(|token| token.token == Token::RParen);
    if opens(1) && behind_list && r.take("include") {
        out.pop();
        r.advance();
        while !r.take_token(&Token::RParen) {
            let name = Token::make_word(&r.name()?, Some('"'));
            out.extend([Token::Comma, name, Token::make_word(INCLUDED, None)].map(placed));
            r.take_token(&Token::Comma);
        }
        out.push(placed(Token::RParen));
    } else if opens(1) && r.take("with") {
        r.list()?;
    } else if r.take_all(&["using", "index", "tablespace"]) {
        tablespace(r)?;
    } else if opens(3)
        && (r.take_all(&["delete", "set", "null"]) || r.take_all(&["delete", "set", "default"]))
    {
        let mut marks = Vec::new();
        while r.take_token(if marks.is_empty() { &Token::LParen } else { &Token::Comma }) {
            let mark = Token::make_word(&format!("{SET_ON_DELETE}{}", r.name()?), Some('"'));
            marks.extend([mark, Token::Comma].map(placed));
        }
        let start = out.iter().rposition(|token| is_word(Some(token), "references"));
        let Some(start) = start.filter(|_| r.take_token(&Token::RParen)) else {
            return Err(r.error());
        };
        let periods = out[start..].iter().skip(2).step_by(2);
        let end = start + 2 + 2 * periods.take_while(|next| next.token == Token::Period).count();
        if out.get(end).is_none_or(|next| next.token != Token::LParen) {
            let end = end.min(out.len());
            out.splice(end..end, [Token::LParen, Token::RParen].map(placed));
            marks.pop();
        }
        let first = (end + 1).min(out.len());
        out.splice(first..first, marks);
        out.extend_from_slice(&r.tokens[from..from + 3]);
    } else if !opens(3) && r.take_all(&["nulls", "not", "distinct"]) {
        let mark = Token::SingleQuotedString(NULLS_EQUAL.to_owned());
        out.extend([Token::make_keyword("COMMENT"), mark].map(placed));
    } else if is_word(r.peek(), "no")
        && let Some((open, close)) = last_check(out)
        && r.take_all(&["no", "inherit"])
    {
        out.insert(close, placed(Token::RParen));
        let mark = [Token::make_word(NO_INHERIT, None), Token::make_keyword("AND"), Token::LParen];
        out.splice(open + 1..open + 1, mark.map(placed));
    } else {
        let idle = [
            ["no", "inherit"],
            ["compression", "pglz"],
            ["compression", "lz4"],
            ["nulls", "distinct"],
        ];
        return Ok(
            idle.iter().any(|words| r.take_all(words)) || creates && r.take_all(&["not", "valid"])
        );
    }
    Ok(true)
}
