//! Tells an error in a statement from a gap in our parsers, by asking PostgreSQL's own grammar.

use quorate_types::error::{SqlError, SqlState};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::{text_of, tokenize};

/// A longer statement keeps its syntax error.
const TOKENS_MAX: usize = 20_000;

/// The library walks its tree recursively, and a list is as deep as it is long.
const STACK_BYTES_PER_TOKEN: usize = 4 << 10;
const STACK_BYTES_MIN: usize = 256 << 10;

/// The characters of operators and punctuation.
const SYMBOLS: &str = "+-*/<>=~!@#%^&|`?:,.;()[]";

/// A token as the grammar sees it. The library panics on some literals and on other characters.
fn stand_in<'t>(token: &TokenWithSpan, text: &'t str) -> Option<&'t str> {
    let written = text_of(text, std::slice::from_ref(token));
    let is_known = |c: char| c.is_ascii_alphanumeric() || c == '_' || SYMBOLS.contains(c);
    Some(match &token.token {
        Token::Number(digits, _) if digits.parse::<i32>().is_ok() => "1",
        Token::Number(..) => "1.5",
        Token::Placeholder(_) => "$1",
        Token::Word(word) if word.quote_style == Some('"') || !written.is_ascii() => "x",
        Token::DollarQuotedString(_) => "'x'",
        _ if written.ends_with('\'') => "'x'",
        _ if written.chars().all(is_known) => written,
        _ => return None,
    })
}

/// Whether PostgreSQL's grammar accepts a statement.
pub fn accepts(statement: &str) -> bool {
    let Ok(tokens) = tokenize(statement) else { return false };
    let words = tokens.iter().map(|token| stand_in(token, statement));
    let Some(words) = words.collect::<Option<Vec<_>>>() else { return false };
    let stack_bytes = STACK_BYTES_MIN + words.len() * STACK_BYTES_PER_TOKEN;
    (1..=TOKENS_MAX).contains(&words.len())
        && stacker::grow(stack_bytes, || postgresql_cst_parser::parse(&words.join(" ")).is_ok())
}

/// Turns a syntax error into `0A000` if PostgreSQL's grammar accepts the statement.
pub fn refusal_if_valid(error: SqlError, statement: &str) -> SqlError {
    let Some(place) = error.message.strip_prefix("syntax error") else { return error };
    if error.sqlstate != SqlState::SYNTAX_ERROR || !accepts(statement) {
        return error;
    }
    let place = Some(place).filter(|place| place.starts_with(" at ")).unwrap_or_default();
    let mut refusal = SqlError::unsupported(format_args!("the syntax of this statement{place}"));
    refusal.position = error.position;
    refusal
}
