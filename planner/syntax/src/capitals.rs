//! Capitals beyond ASCII in names without quotes. PostgreSQL keeps them. The parser folds all
//! letters, which stored texts rely on, so a client's text gets quotes before it is parsed.

use std::borrow::Cow;

use crate::legacy_strings::{is_name, token_length};

/// Whether PostgreSQL keeps a letter that the parser folds.
pub fn is_kept(letter: char) -> bool {
    !letter.is_ascii() && !letter.to_lowercase().eq([letter])
}

/// A text with standard strings in which each name with such a capital has quotes, and A to Z in
/// lower case. It is borrowed if there is no such name.
pub fn with_quotes(text: &str) -> Cow<'_, str> {
    if text.is_ascii() {
        return Cow::Borrowed(text);
    }
    let mut out = String::new();
    let mut copied = 0;
    let mut at = 0;
    while at < text.len() {
        let rest = &text[at..];
        let length = match rest.strip_prefix('\'') {
            Some(inside) => inside.find('\'').map_or(rest.len(), |end| end + 2),
            None => token_length(rest),
        };
        let (token, after) = rest.split_at(length);
        if !token.starts_with('$') && token.bytes().all(is_name) && token.contains(is_kept) {
            out.push_str(&text[copied..at]);
            // The quotes must not join a neighbour's, nor form `U&"…"`.
            out.push_str(if out.ends_with(['"', '&']) { " \"" } else { "\"" });
            out.push_str(&token.to_ascii_lowercase());
            out.push_str(if after.starts_with('"') { "\" " } else { "\"" });
            copied = at + length;
        }
        at += length;
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(out + &text[copied..]) }
}
