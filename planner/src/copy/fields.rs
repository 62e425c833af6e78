//! Cuts a record of text or CSV into fields. A field without escapes borrows from its record.

use std::borrow::Cow;

use memchr::memchr2;
use quorate_commands::copy::options::{CopyOptions, FileFormat};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::bad_copy;

/// The fields of a record; `None` is NULL.
pub type Record<'a> = Vec<Option<Cow<'a, str>>>;

/// Replaces `fields` by those of a line.
///
/// # Errors
/// `22P04` for a misplaced end marker, `22021` for escapes that give no text.
pub fn split<'a>(line: &'a str, options: &CopyOptions, fields: &mut Record<'a>) -> SqlResult<()> {
    fields.clear();
    let is_csv = options.format == FileFormat::Csv;
    let special = if is_csv { options.quote } else { b'\\' };
    let mut rest = line;
    loop {
        let found = memchr2(options.delimiter, special, rest.as_bytes());
        let (field, end) = match found.unwrap_or(rest.len()) {
            at if rest.as_bytes().get(at) != Some(&special) => {
                ((rest[..at] != options.null).then_some(Cow::Borrowed(&rest[..at])), at)
            }
            _ if is_csv => quoted(rest.as_bytes(), options)?,
            _ => escaped(rest.as_bytes(), options)?,
        };
        fields.push(field);
        match rest.get(end + 1..) {
            Some(after) => rest = after,
            None => return Ok(()),
        }
    }
}

/// A field, and the place of the delimiter after it.
type Field = (Option<Cow<'static, str>>, usize);

/// The first field of some CSV, which has a quote.
fn quoted(bytes: &[u8], options: &CopyOptions) -> SqlResult<Field> {
    let CopyOptions { delimiter, quote, escape, .. } = *options;
    let mut field = Vec::new();
    let mut is_inside = false;
    let mut at = 0;
    while let Some(&byte) = bytes.get(at).filter(|byte| is_inside || **byte != delimiter) {
        at += 1;
        match bytes.get(at) {
            Some(&next) if is_inside && byte == escape && (next == quote || next == escape) => {
                field.push(next);
                at += 1;
            }
            _ if byte == quote => is_inside = !is_inside,
            _ => field.push(byte),
        }
    }
    Ok((Some(utf8(field)?.into()), at))
}

/// The first field of some text, which has a backslash.
fn escaped(bytes: &[u8], options: &CopyOptions) -> SqlResult<Field> {
    let mut at = 0;
    while at < bytes.len() && bytes[at] != options.delimiter {
        if bytes[at..].starts_with(b"\\.") {
            return Err(bad_copy("end-of-copy marker is not alone on its line"));
        }
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    let raw = &bytes[..at.min(bytes.len())];
    let field = (raw != options.null.as_bytes()).then(|| utf8(unescaped(raw))).transpose()?;
    Ok((field.map(Cow::Owned), raw.len()))
}

fn utf8(bytes: Vec<u8>) -> SqlResult<String> {
    // Escapes by number may make bytes that are no text.
    String::from_utf8(bytes).map_err(|_| {
        let message = "invalid byte sequence for encoding \"UTF8\"";
        SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
    })
}

type Bytes<'a> = std::iter::Peekable<std::iter::Copied<std::slice::Iter<'a, u8>>>;

fn is_hex(bytes: &Bytes<'_>) -> bool {
    bytes.clone().next().is_some_and(|byte| byte.is_ascii_hexdigit())
}

/// A byte by its number, of which the first digits are known.
fn digits(bytes: &mut Bytes<'_>, first: u32, base: u32, most: usize) -> u8 {
    let mut value = first;
    for _ in 0..most {
        let Some(digit) = bytes.peek().and_then(|byte| (*byte as char).to_digit(base)) else {
            break;
        };
        value = value * base + digit;
        bytes.next();
    }
    (value & 0xFF) as u8
}

/// A field without its backslashes.
fn unescaped(raw: &[u8]) -> Vec<u8> {
    if !raw.contains(&b'\\') {
        return raw.to_vec();
    }
    let mut out = Vec::with_capacity(raw.len());
    let mut bytes = raw.iter().copied().peekable();
    while let Some(byte) = bytes.next() {
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        let Some(sign) = bytes.next() else {
            out.push(byte);
            break;
        };
        out.push(match sign {
            b'b' => 0x08,
            b'f' => 0x0C,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 0x0B,
            b'0'..=b'7' => digits(&mut bytes, u32::from(sign - b'0'), 8, 2),
            b'x' if is_hex(&bytes) => digits(&mut bytes, 0, 16, 2),
            other => other,
        });
    }
    out
}
