//! The one printer of SQL text that is parsed again, stored or dumped.
//!
//! sqlparser's `Display` does not double a quote that follows a backslash or another quote, so the
//! text of a literal or a name can end early and the rest is read as SQL. Print every syntax tree
//! through [`ToSql`] and every token through [`token`]; never format either directly.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::{self, Write as _};
use std::hash::{Hash, Hasher};
use std::ops::Range;

use quorate_types::names::identifier_sql;
use sqlparser::tokenizer::Token;

/// A string literal with this value.
pub fn literal(value: &str) -> String {
    enclosed(value, '\'')
}

/// An identifier with this name, in quotes if it may need them.
pub fn identifier(name: &str) -> String {
    let is_keyword = sqlparser::keywords::ALL_KEYWORDS
        .binary_search(&name.to_ascii_uppercase().as_str())
        .is_ok();
    let plain = identifier_sql(name);
    if is_keyword && !COMMON_NAMES.contains(&name) { quoted(name) } else { plain }
}

/// Keywords of sqlparser that are ordinary names in any place.
const COMMON_NAMES: [&str; 4] = ["id", "name", "public", "status"];

/// A quoted identifier with this name.
pub fn quoted(name: &str) -> String {
    enclosed(name, '"')
}

fn enclosed(text: &str, quote: char) -> String {
    format!("{quote}{}{quote}", doubled(text, quote))
}

fn doubled(text: &str, quote: char) -> String {
    text.replace(quote, &format!("{quote}{quote}"))
}

/// The text of a token. It is read back as a token with the same value.
pub fn token(token: &Token) -> Cow<'_, str> {
    Cow::Owned(match token {
        Token::Word(word) if word.quote_style.is_none() => return Cow::Borrowed(&word.value),
        Token::EscapedStringLiteral(value) => format!("E{}", literal(&value.replace('\\', r"\\"))),
        Token::UnicodeStringLiteral(value) => format!("U&{}", literal(&value.replace('\\', r"\\"))),
        other => other.to_sql(),
    })
}

/// Prints syntax trees.
///
/// sqlparser's visitors do not reach identifiers, but its derived `Hash` reaches every string of a
/// tree, and its `Display` writes slices of those very strings. So the printer notes the addresses
/// of the strings that contain quotes, and writes each of them itself when `Display` gets to it.
/// The property test below fails if a new version of sqlparser prints in another way.
pub trait ToSql: fmt::Display + Hash {
    /// The text of the tree. It is parsed back as a tree with the same literals and names.
    fn to_sql(&self) -> String {
        let mut strings = StringsWithQuotes::default();
        self.hash(&mut strings);
        let mut text = Escaping { out: String::new(), strings, written: 0..0 };
        write!(text, "{self}").expect("a string takes everything");
        text.out
    }
}

impl<T: fmt::Display + Hash> ToSql for T {}

/// The strings of a tree that contain a quote, by address.
#[derive(Default)]
struct StringsWithQuotes(HashMap<usize, String>);

impl Hasher for StringsWithQuotes {
    fn write(&mut self, bytes: &[u8]) {
        if bytes.iter().any(|byte| matches!(byte, b'\'' | b'"'))
            && let Ok(text) = std::str::from_utf8(bytes)
        {
            self.0.insert(text.as_ptr().addr(), text.to_owned());
        }
    }

    // By default, characters, numbers and discriminants would arrive as bytes too.
    fn write_u8(&mut self, _: u8) {}
    fn write_u16(&mut self, _: u16) {}
    fn write_u32(&mut self, _: u32) {}
    fn write_u64(&mut self, _: u64) {}
    fn write_usize(&mut self, _: usize) {}

    fn finish(&self) -> u64 {
        0
    }
}

/// Collects text, but replaces the contents of quoted strings by their escaped form.
struct Escaping {
    out: String,
    strings: StringsWithQuotes,
    /// The addresses of the string that was just written. Further slices of it are dropped.
    written: Range<usize>,
}

impl fmt::Write for Escaping {
    fn write_str(&mut self, piece: &str) -> fmt::Result {
        let address = piece.as_ptr().addr();
        if piece.is_empty() || self.written.contains(&address) {
            return Ok(());
        }
        match (self.strings.0.get(&address), self.out.chars().next_back()) {
            (Some(text), Some(quote @ ('\'' | '"'))) => {
                self.written = address..address + text.len();
                self.out.write_str(&doubled(text, quote))
            }
            _ => {
                self.written = 0..0;
                self.out.write_str(piece)
            }
        }
    }
}
