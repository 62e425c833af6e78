//! Escape strings that sqlparser cannot read: those with bytes above 127, as `E'\xe2\x82\xac'`,
//! or with surrogate pairs.

use quorate_types::watchdog;
use sqlparser::tokenizer::TokenizerError;

/// sqlparser's message for any escape string that it cannot read.
const UNREAD: &str = "Unterminated encoded string literal";

/// The message for an escape string whose bytes are not valid text.
pub(crate) const INVALID_BYTES: &str = "invalid byte sequence for encoding \"UTF8\"";

/// Reads the escape string at which sqlparser has failed, and with which `text` begins. Returns its
/// value and its length in bytes. Any other error is passed on.
pub(crate) fn read(text: &str, error: TokenizerError) -> Result<(String, usize), TokenizerError> {
    let found = if error.message == UNREAD { unescaped(text.as_bytes()) } else { None };
    let Some((bytes, length)) = found else { return Err(error) };
    match String::from_utf8(bytes) {
        Ok(value) if !value.contains('\0') => Ok((value, length)),
        _ => Err(TokenizerError { message: INVALID_BYTES.to_owned(), location: error.location }),
    }
}

fn unescaped(text: &[u8]) -> Option<(Vec<u8>, usize)> {
    let (mut value, mut at) = (Vec::new(), "E'".len());
    loop {
        watchdog::step();
        match text.get(at..)? {
            [] => return None,
            [b'\'', b'\'', ..] => {
                value.push(b'\'');
                at += 2;
            }
            [b'\'', ..] => return Some((value, at + 1)),
            [b'\\', rest @ ..] => at += 1 + escape(rest, &mut value)?,
            [byte, ..] => {
                value.push(*byte);
                at += 1;
            }
        }
    }
}

/// Appends the value of the escape after a backslash, and returns the escape's length.
fn escape(text: &[u8], value: &mut Vec<u8>) -> Option<usize> {
    let (byte, length) = match *text.first()? {
        b'b' => (0x08, 1),
        b'f' => (0x0C, 1),
        b'n' => (b'\n', 1),
        b'r' => (b'\r', 1),
        b't' => (b'\t', 1),
        b'x' => match number(&text[1..], 16, 2) {
            (_, 0) => (b'x', 1),
            (code, count) => (code as u8, count + 1),
        },
        b'0'..=b'7' => {
            let (code, count) = number(text, 8, 3);
            (code as u8, count)
        }
        b'u' | b'U' => {
            let (character, length) = character(text)?;
            value.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            return Some(length);
        }
        other => (other, 1),
    };
    value.push(byte);
    Some(length)
}

/// The character of a Unicode escape or of a surrogate pair of them, and the length.
fn character(text: &[u8]) -> Option<(char, usize)> {
    let (first, length) = code_point(text)?;
    if let Some(character) = char::from_u32(first) {
        return Some((character, length));
    }
    let (second, more) = code_point(text[length..].strip_prefix(b"\\")?)?;
    let pair = [u16::try_from(first).ok()?, u16::try_from(second).ok()?];
    Some((char::decode_utf16(pair).next()?.ok()?, length + 1 + more))
}

fn code_point(text: &[u8]) -> Option<(u32, usize)> {
    let width = match text.first()? {
        b'u' => 4,
        b'U' => 8,
        _ => return None,
    };
    let (code, count) = number(&text[1..], 16, width);
    (count == width).then_some((code, width + 1))
}

/// The value and the count of the digits that a text begins with.
fn number(text: &[u8], radix: u32, digits_max: usize) -> (u32, usize) {
    let digits = text.iter().take(digits_max).map_while(|byte| char::from(*byte).to_digit(radix));
    digits.fold((0, 0), |(value, count), digit| (value * radix + digit, count + 1))
}
