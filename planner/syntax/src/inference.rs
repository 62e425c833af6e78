//! `ON CONFLICT (lower(email)) WHERE active`: sqlparser accepts only columns as a conflict target.
//! Anything else is encoded as the name of a constraint, which [`Inference::of_name`] reads.

use std::borrow::Cow;

use quorate_types::error::SqlResult;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::reader::Reader;
use crate::tokens::is_word;

/// What the name of such a constraint starts with; between its parts stands the last character.
const MARK: &str = "quorate infers\u{1}";
const BETWEEN: char = '\u{1}';

/// The conflict target from which ON CONFLICT infers a unique index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inference {
    /// The target's columns and expressions, as SQL.
    pub parts: Vec<String>,
    /// The target's predicate, as SQL.
    pub condition: Option<String>,
}

impl Inference {
    /// What a name stands for; `None` for the name of a constraint.
    pub fn of_name(name: &str) -> Option<Self> {
        let mut parts = name.strip_prefix(MARK)?.split(BETWEEN).map(str::to_owned);
        let condition = parts.next().filter(|condition| !condition.is_empty());
        Some(Self { parts: parts.collect(), condition })
    }

    /// The name that [`Self::of_name`] reads back.
    pub fn name(&self) -> String {
        let condition = self.condition.clone().unwrap_or_default();
        let parts = std::iter::once(&condition).chain(&self.parts);
        let parts: Vec<&str> = parts.map(String::as_str).collect();
        format!("{MARK}{}", parts.join(&BETWEEN.to_string()))
    }
}

/// The tokens of a statement with such a name.
pub fn named<'a>(
    tokens: Cow<'a, [TokenWithSpan]>,
    whole: &str,
) -> SqlResult<Cow<'a, [TokenWithSpan]>> {
    let is = |at: usize, word| is_word(tokens.get(at), word);
    let opens = |at: usize| tokens.get(at).is_some_and(|token| token.token == Token::LParen);
    let clause = |at: &usize| is(*at, "on") && is(at + 1, "conflict") && opens(at + 2);
    let Some(at) = (0..tokens.len()).find(clause) else { return Ok(tokens) };
    let mut reader = Reader::new(&tokens, whole);
    reader.at = at + 2;
    let parts = reader.list()?;
    let only_names = tokens[at + 3..reader.at - 1]
        .iter()
        .all(|token| matches!(token.token, Token::Word(_) | Token::Comma));
    let condition = reader.take("where").then(|| {
        let from = reader.at;
        let end = (from..tokens.len()).find(|at| is(*at, "do")).unwrap_or(tokens.len());
        reader.at = end;
        reader.text_of(&tokens[from..end]).to_owned()
    });
    // `a text_pattern_ops` is a name and another one.
    if condition.is_none() && only_names && reader.at - at - 3 == 2 * parts.len() {
        return Ok(tokens);
    }
    let place = tokens[at + 2].span;
    let name = Inference { parts, condition }.name();
    let constraint = [
        Token::make_keyword("ON"),
        Token::make_keyword("CONSTRAINT"),
        Token::make_word(&name, Some('"')),
    ];
    let constraint = constraint.map(|token| TokenWithSpan::new(token, place));
    Ok(Cow::Owned([&tokens[..at + 2], &constraint, &tokens[reader.at..]].concat()))
}
