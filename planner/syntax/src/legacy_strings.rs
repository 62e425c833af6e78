//! `standard_conforming_strings = off`, under which a backslash escapes in every string literal.

use std::borrow::Cow;

pub(crate) fn is_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'$' || !byte.is_ascii()
}

/// The length of the string at the start of a text, with its quotes.
fn string_length(text: &[u8]) -> usize {
    let mut at = 1;
    loop {
        match text.get(at..).unwrap_or_default() {
            [b'\\', ..] | [b'\'', b'\'', ..] => at += 2,
            [b'\'', ..] | [] => return text.len().min(at + 1),
            _ => at += 1,
        }
    }
}

/// The length of the comment at the start of a text, which may contain others.
fn comment_length(text: &[u8]) -> usize {
    let mut depth = 0;
    let mut at = 0;
    loop {
        match text.get(at..).unwrap_or_default() {
            [] => return text.len(),
            [b'*', b'/', ..] if depth == 1 => return at + 2,
            [b'*', b'/', ..] => (depth, at) = (depth - 1, at + 2),
            [b'/', b'*', ..] => (depth, at) = (depth + 1, at + 2),
            _ => at += 1,
        }
    }
}

/// The length of the token at the start of a text, as far as it matters for finding strings.
pub(crate) fn token_length(text: &str) -> usize {
    let until = |from: usize, end: &str| {
        text[from..].find(end).map_or(text.len(), |at| from + at + end.len())
    };
    let name = |from: usize| {
        text[from..]
            .bytes()
            .take_while(|byte| is_name(*byte) && (from == 0 || *byte != b'$'))
            .count()
    };
    match text.as_bytes() {
        string @ [b'\'', ..] => string_length(string),
        [b'e' | b'E', string @ ..] if string.starts_with(b"'") => 1 + string_length(string),
        [b'"', ..] => until(1, "\""),
        [b'-', b'-', ..] => text.find(['\n', '\r']).unwrap_or(text.len()),
        comment @ [b'/', b'*', ..] => comment_length(comment),
        [b'$', first, ..] if !first.is_ascii_digit() && text[1 + name(1)..].starts_with('$') => {
            until(name(1) + 2, &text[..name(1) + 2])
        }
        [first, ..] if is_name(*first) && !first.is_ascii_digit() && *first != b'$' => name(0),
        _ => 1,
    }
}

/// A text that means the same with standard strings: each literal with a backslash begins with `E`.
pub fn as_standard(text: &str) -> Cow<'_, str> {
    if !text.contains('\\') {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_length(rest));
        if token.starts_with('\'') && token.contains('\\') {
            out.push_str(if out.bytes().next_back().is_some_and(is_name) { " E" } else { "E" });
        }
        out.push_str(token);
        rest = after;
    }
    Cow::Owned(out)
}
