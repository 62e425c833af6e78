//! Clauses of PostgreSQL 18's tables, spelled as the older ones that mean the same.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::templates::{end_of, filled};
use crate::tokens::{is_word, word};

/// The name that a token is.
fn name_of(token: &TokenWithSpan) -> Option<String> {
    let Token::Word(name) = &token.token else { return None };
    word(token).or_else(|| Some(name.value.clone()))
}

/// A virtual generated column is stored.
fn store_generated(tokens: &mut Vec<TokenWithSpan>, at: usize) {
    let end = at + 4 + end_of(&tokens[at + 4..], |_| false);
    if end < tokens.len() && !is_word(tokens.get(end + 1), "stored") {
        let length = usize::from(is_word(tokens.get(end + 1), "virtual"));
        tokens.splice(end + 1..end + 1 + length, filled("STORED", tokens[at].span, &[]));
    }
}

/// Spells the table constraint `NOT NULL column`, whose `NOT` is at a place. It becomes an option
/// of its column, or a `CHECK` if it is not valid yet or the statement does not define the column.
fn not_null(tokens: &mut Vec<TokenWithSpan>, at: usize, creates: bool) -> Option<()> {
    let start = if at > 2 && is_word(tokens.get(at - 2), "constraint") { at - 2 } else { at };
    let begins = |at: usize| matches!(tokens[at - 1].token, Token::Comma | Token::LParen);
    (if creates { begins(start) } else { is_word(tokens.get(start - 1), "add") }).then_some(())?;
    let span = tokens[at].span;
    let column = [tokens.get(at + 2)?.clone()];
    let name = name_of(&column[0])?;
    let end = at + 3 + if is_word(tokens.get(at + 3), "no") { 2 } else { 0 };
    let list = tokens.iter().position(|token| token.token == Token::LParen).filter(|_| creates);
    let next = |element: &usize| {
        Some(
            element
                + 1
                + end_of(tokens.get(*element..)?, |at| tokens[element + at].token == Token::Comma),
        )
    };
    let mut elements = std::iter::successors(list.map(|open| open + 1), next)
        .take_while(|element| *element < start);
    let defined = elements.find(|element| name_of(&tokens[*element]).as_ref() == Some(&name));
    match defined
        .filter(|_| !is_word(tokens.get(3), "partition"))
        .and_then(|element| next(&element))
    {
        _ if end > tokens.len() => return None,
        // The words stand within the column's own definition.
        Some(after) if after > start => return None,
        Some(after) => {
            tokens.drain(start - 1..end);
            tokens.splice(after - 1..after - 1, filled("NOT NULL", span, &[]));
        }
        None if creates || is_word(tokens.get(end), "not") => {
            tokens.splice(at..end, filled("CHECK (? IS NOT NULL)", span, &[&column]));
        }
        None => {
            tokens.splice(start - 1..end, filled("ALTER COLUMN ? SET NOT NULL", span, &[&column]));
        }
    }
    Some(())
}

/// The tokens of `CREATE TABLE` or `ALTER TABLE`; `None` if they have no such clause.
pub(crate) fn spelled(given: &[TokenWithSpan], creates: bool) -> Option<Vec<TokenWithSpan>> {
    let mut tokens = None::<Vec<_>>;
    let mut at = 1;
    while at < tokens.as_deref().unwrap_or(given).len() {
        let now = tokens.as_deref().unwrap_or(given);
        let follow =
            |words: &[&str]| words.iter().zip(at..).all(|(word, at)| is_word(now.get(at), word));
        if follow(&["generated", "always", "as"])
            && now.get(at + 3).is_some_and(|next| next.token == Token::LParen)
        {
            store_generated(tokens.get_or_insert_with(|| given.to_vec()), at);
        } else if follow(&["not", "null"]) && now.get(at + 2).and_then(name_of).is_some() {
            let length = now.len();
            let tokens = tokens.get_or_insert_with(|| given.to_vec());
            not_null(tokens, at, creates);
            at = at.saturating_sub(length.saturating_sub(tokens.len())).max(1);
        }
        at += 1;
    }
    tokens
}
