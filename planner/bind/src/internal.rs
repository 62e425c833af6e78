//! Keeps clients from calling the functions that exist for the planner's own SQL. These check
//! neither rights nor types.

use std::collections::HashSet;
use std::sync::LazyLock;

use quorate_functions::REGISTRY;
use quorate_functions::resolve::postgres;
use quorate_functions::session::RESET_STATEMENTS;
use quorate_syntax::spelling::ONE_SIDED;
use quorate_syntax::tokens::{is_word, position, tokenize};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Words that are followed by the name of a relation, and never by a call.
const BEFORE_RELATION: [&str; 5] = ["table", "into", "references", "copy", "view"];

/// Our functions that clients may call. A dump has those of SQL/JSON in its definitions.
const OPEN: [&str; 7] = [
    RESET_STATEMENTS,
    "pg_check_schedule",
    "pg_field_texts",
    "pg_is_json",
    "pg_json_column",
    "pg_standard_json_array",
    "pg_standard_json_object",
];

static INTERNAL: LazyLock<HashSet<&'static str>> = LazyLock::new(|| {
    let is_internal =
        |name: &&str| name.starts_with("pg_") && !postgres::knows(name) && !OPEN.contains(name);
    REGISTRY.names().filter(is_internal).collect()
});

/// The name that a token is, if it begins like an internal one.
fn name(token: &Token, prefix: &str) -> Option<String> {
    let Token::Word(word) = token else { return None };
    word.value.get(..prefix.len()).filter(|start| start.eq_ignore_ascii_case(prefix))?;
    Some(if word.quote_style.is_some() { word.value.clone() } else { word.value.to_lowercase() })
}

/// Whether the name at this place is that of a relation with a list of columns.
fn is_relation(tokens: &[TokenWithSpan], mut at: usize) -> bool {
    while at >= 2 && tokens[at - 1].token == Token::Period {
        at -= 2;
    }
    let is = |back: usize, word: &str| is_word(at.checked_sub(back).map(|at| &tokens[at]), word);
    let begins_index =
        |back| is(back, "index") && (is(back + 1, "create") || is(back + 1, "unique"));
    BEFORE_RELATION.iter().any(|word| is(1, word))
        || is(1, "exists") && is(3, "if")
        || is(1, "on") && (begins_index(2) || begins_index(3))
}

/// The tokens of a client's text.
///
/// # Errors
/// `42883`, as in PostgreSQL, which has no such functions.
pub fn checked_tokens(text: &str) -> SqlResult<Vec<TokenWithSpan>> {
    let tokens = tokenize(text)?;
    for (at, pair) in tokens.windows(2).enumerate() {
        let message = match pair[1].token {
            Token::LParen => name(&pair[0].token, "pg_")
                .filter(|name| INTERNAL.contains(name.as_str()) && !is_relation(&tokens, at))
                .map(|name| format!("function {name} does not exist")),
            // `OPERATOR(quorate.f)` calls any function.
            Token::Period if at >= 2 && is_word(tokens.get(at - 2), "operator") => {
                name(&pair[0].token, ONE_SIDED)
                    .filter(|name| name == ONE_SIDED)
                    .map(|_| String::from("operator does not exist"))
            }
            _ => None,
        };
        if let Some(message) = message {
            let error = SqlError::new(SqlState::UNDEFINED_FUNCTION, message);
            return Err(error.at(position(pair[0].span.start)));
        }
    }
    Ok(tokens)
}
