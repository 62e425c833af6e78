//! Full text search as PostgreSQL has it: documents ([`vector`]), queries ([`query`]), and ranking
//! ([`rank`]). [`words`] tokenizes text, and [`config`] makes lexemes of words with the
//! [`dictionary`] of a [`language`]. [`headline`] makes excerpts.
//!
//! This module is independent of SQL: its errors only describe malformed text.

pub mod accents;
mod child;
pub mod config;
pub mod dictionary;
pub mod headline;
pub mod language;
pub mod query;
pub mod rank;
pub mod vector;
pub mod words;

#[cfg(test)]
mod tests;

use crate::watchdog;

/// The reason why a text is malformed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Malformed(pub String);

/// The greatest position of a word.
pub const POSITION_MAX: u16 = (1 << 14) - 1;

/// Bytes that a lexeme may have; longer words are left out.
pub const LEXEME_BYTES_MAX: usize = 2046;

/// How much a word counts: `D` to `A`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    /// `D`, the default.
    #[default]
    D,
    /// `C`
    C,
    /// `B`
    B,
    /// `A`
    A,
}

impl Weight {
    /// All weights, in ascending order.
    pub const ALL: [Weight; 4] = [Weight::D, Weight::C, Weight::B, Weight::A];

    /// Parses a weight from its letter.
    pub fn of(letter: char) -> Option<Self> {
        Some(match letter.to_ascii_uppercase() {
            'A' | '*' => Self::A,
            'B' => Self::B,
            'C' => Self::C,
            'D' => Self::D,
            _ => return None,
        })
    }

    /// The weight's letter.
    pub fn letter(self) -> char {
        match self {
            Self::A => 'A',
            Self::B => 'B',
            Self::C => 'C',
            Self::D => 'D',
        }
    }
}

/// Appends a lexeme in quotes.
fn quote(lexeme: &str, out: &mut String) {
    watchdog::progress(lexeme.len());
    out.push('\'');
    for c in lexeme.chars() {
        if matches!(c, '\'' | '\\') {
            out.push(c);
        }
        out.push(c);
    }
    out.push('\'');
}

/// Takes a lexeme off the front of a text, in quotes or not; `None` if there is none. `ends` are
/// the characters that end one without quotes, beside white space.
fn take_lexeme<'a>(text: &'a str, ends: &[char]) -> Result<Option<(String, &'a str)>, ()> {
    let mut out = String::new();
    let mut chars = text.char_indices().peekable();
    let quoted = text.starts_with('\'');
    if quoted {
        chars.next();
    }
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => out.push(chars.next().ok_or(())?.1),
            '\'' if quoted => match chars.peek() {
                Some((_, '\'')) => {
                    chars.next();
                    out.push('\'');
                }
                _ if out.is_empty() => return Err(()),
                _ => return Ok(Some((out, &text[at + 1..]))),
            },
            c if !quoted && (c.is_whitespace() || ends.contains(&c)) => {
                return Ok((!out.is_empty()).then(|| (out, &text[at..])));
            }
            c => out.push(c),
        }
    }
    match (quoted, out.is_empty()) {
        (true, _) => Err(()),
        (false, true) => Ok(None),
        (false, false) => Ok(Some((out, ""))),
    }
}
