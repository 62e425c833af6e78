//! Strings and names with Unicode escapes, as `U&'d!0061' UESCAPE '!'` and `U&"d\0061"`.
//!
//! sqlparser knows only such strings, with a backslash and without surrogate pairs. So each is
//! read again from the text.

use sqlparser::tokenizer::{Token, TokenWithSpan, TokenizerError};

use crate::offsets::{Offsets, byte_at};
use crate::tokens::word;

const PREFIX: usize = "U&'".len();

/// The length of the string with Unicode escapes that a text begins with.
pub(crate) fn length_of_string(text: &str) -> Option<usize> {
    text.get(..PREFIX).filter(|prefix| prefix.eq_ignore_ascii_case("U&'"))?;
    let mut at = PREFIX;
    loop {
        at += text[at..].find('\'')? + 1;
        if !text[at..].starts_with('\'') {
            return Some(at);
        }
        at += 1;
    }
}

/// The number in the escape that a text begins with, and the text after it.
fn code_point(text: &str) -> Option<(u32, &str)> {
    let (text, width) = text.strip_prefix('+').map_or((text, 4), |rest| (rest, 6));
    let (digits, rest) = text.split_at_checked(width)?;
    let is_number = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    Some((u32::from_str_radix(digits, 16).ok().filter(|_| is_number)?, rest))
}

fn unescaped(mut text: &str, escape: char) -> Option<String> {
    let mut value = String::new();
    while let Some((plain, rest)) = text.split_once(escape) {
        value.push_str(plain);
        if let Some(rest) = rest.strip_prefix(escape) {
            value.push(escape);
            text = rest;
            continue;
        }
        let (first, mut rest) = code_point(rest)?;
        let mut character = char::from_u32(first);
        if character.is_none() {
            let (second, after) = code_point(rest.strip_prefix(escape)?)?;
            let pair = [u16::try_from(first).ok()?, u16::try_from(second).ok()?];
            character = char::decode_utf16(pair).next()?.ok();
            rest = after;
        }
        value.push(character.filter(|character| *character != '\0')?);
        text = rest;
    }
    Some(value + text)
}

/// The character of the `UESCAPE` that some tokens begin with, and the number of its tokens.
fn escape_in(tokens: &[TokenWithSpan]) -> Option<(char, usize)> {
    let mut next =
        tokens.iter().zip(1..).filter(|(of, _)| !matches!(of.token, Token::Whitespace(_)));
    if next.next().and_then(|(token, _)| word(token)).is_none_or(|word| word != "uescape") {
        return Some(('\\', 0));
    }
    let (token, count) = next.next()?;
    let (Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text)) = &token.token else {
        return None;
    };
    let [escape] = *text.as_bytes() else { return None };
    let is_taken = escape.is_ascii_hexdigit() || escape.is_ascii_whitespace();
    (!is_taken && !b"+'\"".contains(&escape)).then_some((escape.into(), count))
}

/// The name between the quotes, if some tokens begin with `U&"…"`.
fn escaped_name(tokens: &[TokenWithSpan]) -> Option<&str> {
    let [letter, sign, name] = tokens.first_chunk()?;
    let Token::Word(name) = &name.token else { return None };
    let is_escaped = sign.token == Token::Ampersand && name.quote_style == Some('"');
    (is_escaped && word(letter)? == "u").then_some(&name.value)
}

/// Gives the strings and names with Unicode escapes their values.
pub(crate) fn read_all(
    text: &str,
    tokens: Vec<TokenWithSpan>,
) -> Result<Vec<TokenWithSpan>, TokenizerError> {
    if !text.contains("U&") && !text.contains("u&") {
        return Ok(tokens);
    }
    let mut offsets = Offsets::of(text);
    let mut out = Vec::with_capacity(tokens.len());
    let mut at = 0;
    while let Some(first) = tokens.get(at) {
        let name = escaped_name(&tokens[at..]);
        let (written, count) = match (name, &first.token) {
            (Some(name), _) => (name.to_owned(), 3),
            (None, Token::UnicodeStringLiteral(_)) => {
                let rest = text.get(byte_at(offsets.at(first.span.start))..).unwrap_or_default();
                let inside = length_of_string(rest).map_or("", |end| &rest[PREFIX..end - 1]);
                (inside.replace("''", "'"), 1)
            }
            _ => {
                out.push(first.clone());
                at += 1;
                continue;
            }
        };
        let invalid =
            |message: &str| TokenizerError { message: message.into(), location: first.span.start };
        let (escape, more) = escape_in(&tokens[at + count..])
            .ok_or_else(|| invalid("invalid Unicode escape character"))?;
        let value = unescaped(&written, escape).ok_or_else(|| invalid("invalid Unicode escape"))?;
        at += count + more;
        let token = match name {
            Some(_) => Token::make_word(&value, Some('"')),
            None => Token::UnicodeStringLiteral(value),
        };
        out.push(TokenWithSpan::new(token, first.span.union(&tokens[at - 1].span)));
    }
    Ok(out)
}
