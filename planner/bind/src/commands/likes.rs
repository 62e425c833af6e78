//! `LIKE` among the columns of a `CREATE TABLE`.

use quorate_catalog::like::{Including, Like};
use quorate_catalog::named::Names;
use quorate_syntax::tokens::is_word;
use quorate_types::error::SqlResult;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::objects::ReadObjects;
use super::reader::Reader;

/// Removes the `LIKE` clauses from a statement and returns them.
pub fn take(tokens: &mut Vec<TokenWithSpan>, text: &str, names: Names<'_>) -> SqlResult<Vec<Like>> {
    let mut likes = Vec::new();
    let create = is_word(tokens.first(), "create");
    let table = tokens.iter().take(5).any(|token| is_word(Some(token), "table"));
    let open = tokens.iter().position(|token| token.token == Token::LParen);
    let (Some(open), true) = (open, create && table) else { return Ok(likes) };
    let (mut at, mut depth, mut columns) = (open + 1, 0, 0);
    let mut begins = true;
    while at < tokens.len() {
        if begins && is_word(tokens.get(at), "like") {
            let mut r = Reader::with_names(&tokens[at + 1..], text, names);
            let source = r.object()?;
            let including = including(&mut r)?;
            likes.push(Like { source, at: columns, including });
            let end = tokens.len() - r.rest().len();
            // Remove the comma after the clause too, or the one before it if the clause is last.
            let comma = |i: usize| tokens.get(i).is_some_and(|token| token.token == Token::Comma);
            let (from, to) = match (comma(end), comma(at - 1)) {
                (true, _) => (at, end + 1),
                (false, before) => (at - usize::from(before), end),
            };
            tokens.drain(from..to);
            at = from;
            begins = comma_before(tokens, at);
            continue;
        }
        columns += usize::from(begins && !is_constraint(tokens.get(at)));
        begins = false;
        match tokens[at].token {
            Token::LParen => depth += 1,
            Token::RParen if depth == 0 => break,
            Token::RParen => depth -= 1,
            Token::Comma if depth == 0 => begins = true,
            _ => {}
        }
        at += 1;
    }
    Ok(likes)
}

fn comma_before(tokens: &[TokenWithSpan], at: usize) -> bool {
    at.checked_sub(1).is_some_and(|i| matches!(tokens[i].token, Token::Comma | Token::LParen))
}

fn is_constraint(token: Option<&TokenWithSpan>) -> bool {
    ["constraint", "primary", "unique", "check", "foreign", "exclude"]
        .iter()
        .any(|word| is_word(token, word))
        || token.is_some_and(|token| token.token == Token::RParen)
}

fn including(r: &mut Reader<'_>) -> SqlResult<Including> {
    let mut all = Including::default();
    loop {
        let wanted = r.take("including");
        if !wanted && !r.take("excluding") {
            return Ok(all);
        }
        let error = r.error();
        match r.name()?.as_str() {
            "all" => all = if wanted { Including::ALL } else { Including::default() },
            "comments" => all.comments = wanted,
            "constraints" => all.constraints = wanted,
            "defaults" => all.defaults = wanted,
            "generated" => all.generated = wanted,
            "identity" => all.identity = wanted,
            "indexes" => all.indexes = wanted,
            "compression" | "statistics" | "storage" => {}
            _ => return Err(error),
        }
    }
}
