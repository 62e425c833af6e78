//! Syntax that Quorate lacks is refused by its name: that of PostgreSQL where the parser gives up,
//! and that of other databases which the parser accepts.

use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::{position, word};

/// Tokens that follow one another, each one of those between bars, and what they are.
const LACKING: &[(&str, &str)] = &[
    ("(|, variadic", "VARIADIC in a call"),
    ("from|join|lateral|, rows from (", "ROWS FROM"),
    ("(|, grouping sets (", "GROUPING SETS within others"),
    ("group by distinct|all rollup|cube|grouping", "GROUP BY with DISTINCT or ALL"),
    ("then insert default values", "DEFAULT VALUES in MERGE"),
    ("overriding system|user value", "OVERRIDING within another statement"),
];

/// `0A000` for the first of these that a statement has.
pub(crate) fn refusal(tokens: &[TokenWithSpan]) -> Option<SqlError> {
    let spelled = |token: &TokenWithSpan| match &token.token {
        Token::LParen | Token::RParen | Token::Comma => token.token.to_string(),
        _ => word(token).unwrap_or_default(),
    };
    let words: Vec<String> = tokens.iter().map(spelled).collect();
    LACKING.iter().find_map(|(pattern, what)| {
        let pattern: Vec<&str> = pattern.split(' ').collect();
        let is_one = |(word, any): (&String, &&str)| any.split('|').any(|one| one == word);
        let mut places = words.windows(pattern.len());
        let at = places.position(|some| some.iter().zip(&pattern).all(is_one))?;
        let named = &tokens[at + usize::from(pattern.len() > 1)];
        Some(SqlError::unsupported(what).at(position(named.span.start)))
    })
}

/// Refuses the first of some clauses that is present.
///
/// # Errors
/// `0A000` with the clause's name.
pub fn refuse_present(clauses: &[(bool, &str)]) -> SqlResult<()> {
    match clauses.iter().find(|(is_present, _)| *is_present) {
        Some((_, clause)) => Err(SqlError::unsupported(clause)),
        None => Ok(()),
    }
}
