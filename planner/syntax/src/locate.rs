//! Finds the position in the text of an error raised during planning.
//!
//! Planning works on a tree without positions, so an error that names something is placed at that
//! name among the tokens: a column where the name is no call or alias, a function before its
//! bracket, a table after FROM, a literal at its text.

use quorate_types::error::{Cause, Mention, SqlError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::{position, word};

/// Words before the name of a table.
const BEFORE_TABLE: [&str; 8] = ["from", "join", "into", "update", "only", "table", "using", "of"];

/// Tokens and what is looked for among them.
struct Place<'a> {
    tokens: &'a [TokenWithSpan],
}

/// Adds a position to an error that has none, if its cause names something in the tokens.
pub fn located(error: SqlError, tokens: &[TokenWithSpan]) -> SqlError {
    if error.position.is_some() {
        return error;
    }
    match (Place { tokens }).of(&error) {
        Some(at) => {
            let place = position(tokens[at].span.start);
            error.at(place)
        }
        None => error,
    }
}

impl Place<'_> {
    fn of(&self, error: &SqlError) -> Option<usize> {
        let Some(Cause::Mention(mention, text)) = &error.cause else { return None };
        match mention {
            Mention::Name => self.name(text),
            Mention::QualifiedColumn => self.dotted(text),
            Mention::Qualifier => self.qualifier(text),
            Mention::Relation => self.table(text),
            Mention::Function => self.call(text),
            Mention::Operator => self.operator(text),
            Mention::Literal => self.literal(text),
        }
    }

    fn find(&self, fits: impl Fn(usize) -> bool) -> Option<usize> {
        (0..self.tokens.len()).find(|i| fits(*i))
    }

    fn is(&self, i: usize, name: &str) -> bool {
        match self.tokens.get(i).map(|t| &t.token) {
            Some(Token::Word(w)) if w.quote_style.is_some() => w.value == name,
            Some(Token::Word(w)) => w.value.to_lowercase() == name,
            _ => false,
        }
    }

    fn token(&self, i: Option<usize>) -> Option<&Token> {
        i.and_then(|i| self.tokens.get(i)).map(|t| &t.token)
    }

    /// A name that is no function and no alias; of a qualified one, the qualifier.
    fn name(&self, name: &str) -> Option<usize> {
        let after_as = |i: usize| {
            i.checked_sub(1).and_then(|i| self.tokens.get(i)).and_then(word).as_deref()
                == Some("as")
        };
        let plain = |i: usize| self.token(Some(i + 1)) != Some(&Token::LParen) && !after_as(i);
        let found = self
            .find(|i| self.is(i, name) && plain(i))
            .or_else(|| self.find(|i| self.is(i, name)))?;
        match found.checked_sub(2) {
            Some(before) if self.token(found.checked_sub(1)) == Some(&Token::Period) => {
                Some(before)
            }
            _ => Some(found),
        }
    }

    /// `a.b`, or `b`.
    fn dotted(&self, name: &str) -> Option<usize> {
        let Some((table, column)) = name.rsplit_once('.') else { return self.name(name) };
        let pair = |i: usize| {
            self.is(i, table)
                && self.token(Some(i + 1)) == Some(&Token::Period)
                && self.is(i + 2, column)
        };
        self.find(pair).or_else(|| self.name(column))
    }

    fn qualifier(&self, table: &str) -> Option<usize> {
        self.find(|i| self.is(i, table) && self.token(Some(i + 1)) == Some(&Token::Period))
    }

    fn table(&self, name: &str) -> Option<usize> {
        let last = name.rsplit('.').next().unwrap_or(name);
        let first = name.split('.').next().unwrap_or(name);
        let behind = |i: usize| match self.token(i.checked_sub(1)) {
            Some(Token::Word(w)) => {
                w.quote_style.is_none() && BEFORE_TABLE.contains(&w.value.to_lowercase().as_str())
            }
            _ => false,
        };
        let is = |i: usize| self.is(i, first) || self.is(i, last);
        let listed = |i: usize| {
            self.token(i.checked_sub(1)) == Some(&Token::Comma)
                && self.token(Some(i + 1)) != Some(&Token::Period)
        };
        self.find(|i| is(i) && behind(i))
            .or_else(|| self.find(|i| is(i) && listed(i)))
            .or_else(|| self.find(is))
    }

    fn call(&self, name: &str) -> Option<usize> {
        self.find(|i| self.is(i, name) && self.token(Some(i + 1)) == Some(&Token::LParen))
    }

    fn operator(&self, symbol: &str) -> Option<usize> {
        // Two spellings of one operator.
        let same = |shown: &str| shown == symbol || (symbol == "<>" && shown == "!=");
        self.find(|i| self.token(Some(i)).is_some_and(|t| same(&t.to_string())))
    }

    fn literal(&self, text: &str) -> Option<usize> {
        self.find(|i| match self.token(Some(i)) {
            Some(Token::SingleQuotedString(s)) => s == text || s.trim() == text,
            _ => false,
        })
    }
}
