//! Cuts a body into tokens. They only show its structure: the SQL in it is parsed from its text.

use quorate_types::error::{SqlError, SqlResult};
use quorate_types::text::cut_name;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    /// A keyword, a name without quotes or `$n`, in lower case.
    Word(String),
    Quoted(String),
    String,
    Number,
    Symbol,
}

#[derive(Debug)]
pub(super) struct Token<'a> {
    pub kind: Kind,
    pub text: &'a str,
    /// The offset of its first byte.
    pub start: usize,
    pub line: usize,
}

fn is_in_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || !c.is_ascii()
}

fn length_while(text: &str, test: impl Fn(char) -> bool) -> usize {
    text.find(|c| !test(c)).unwrap_or(text.len())
}

fn unterminated(what: &str) -> SqlError {
    SqlError::syntax(format!("unterminated {what}"))
}

/// The length of a text between quotes, in which a doubled quote stands for one.
fn quoted_length(text: &str, has_escapes: bool) -> Option<usize> {
    let (bytes, mut at) = (text.as_bytes(), 1);
    loop {
        at += match *bytes.get(at)? {
            b'\\' if has_escapes => 2,
            byte if byte != bytes[0] => 1,
            _ if bytes.get(at + 1) == Some(&bytes[0]) => 2,
            _ => return Some(at + 1),
        };
    }
}

fn comment_length(text: &str) -> SqlResult<usize> {
    let (mut at, mut depth) = (2, 1);
    while depth > 0 {
        match text.as_bytes().get(at..at + 2).ok_or_else(|| unterminated("/* comment"))? {
            b"/*" => (at, depth) = (at + 2, depth + 1),
            b"*/" => (at, depth) = (at + 2, depth - 1),
            _ => at += 1,
        }
    }
    Ok(at)
}

/// The kind and the length of what a text begins with; no kind for white space and comments.
fn next(rest: &str, first: char) -> SqlResult<(Option<Kind>, usize)> {
    let (after, string) = (&rest[first.len_utf8()..], || unterminated("quoted string"));
    let tag = if first == '$' { length_while(after, is_in_word) } else { 0 };
    let (kind, length) = match first {
        _ if first.is_ascii_whitespace() => return Ok((None, 1)),
        '-' if after.starts_with('-') => {
            return Ok((None, length_while(rest, |c| c != '\n' && c != '\r')));
        }
        '/' if after.starts_with('*') => return Ok((None, comment_length(rest)?)),
        '\'' => (Kind::String, quoted_length(rest, false).ok_or_else(string)?),
        'e' | 'E' if after.starts_with('\'') => {
            (Kind::String, 1 + quoted_length(after, true).ok_or_else(string)?)
        }
        '"' => {
            let length =
                quoted_length(rest, false).ok_or_else(|| unterminated("quoted identifier"))?;
            (Kind::Quoted(cut_name(&rest[1..length - 1].replace("\"\"", "\"")).to_owned()), length)
        }
        '$' if after[tag..].starts_with('$')
            && !after.starts_with(|c: char| c.is_ascii_digit()) =>
        {
            let (delimiter, inside) = rest.split_at(tag + 2);
            let length =
                inside.find(delimiter).ok_or_else(|| unterminated("dollar-quoted string"))?;
            (Kind::String, length + 2 * delimiter.len())
        }
        '0'..='9' => (Kind::Number, length_while(rest, |c| c.is_ascii_digit())),
        _ if is_in_word(first) || first == '$' => {
            let length = length_while(rest, |c| is_in_word(c) || c == '$');
            (Kind::Word(cut_name(&rest[..length].to_lowercase()).to_owned()), length)
        }
        _ if [":=", "::", "..", "<<", ">>", "=>"].iter().any(|symbol| rest.starts_with(symbol)) => {
            (Kind::Symbol, 2)
        }
        _ => (Kind::Symbol, 1),
    };
    Ok((Some(kind), length))
}

pub(super) fn tokenize(text: &str) -> SqlResult<Vec<Token<'_>>> {
    let (mut tokens, mut start, mut line) = (Vec::new(), 0, 1);
    while let Some(first) = text[start..].chars().next() {
        quorate_types::watchdog::step();
        let (kind, length) = next(&text[start..], first)?;
        let text = &text[start..start + length];
        tokens.extend(kind.map(|kind| Token { kind, text, start, line }));
        (start, line) = (start + length, line + text.matches('\n').count());
    }
    Ok(tokens)
}
