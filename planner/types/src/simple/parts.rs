//! Values that are made of other values: ranges and rows.
//!
//! Such a value is kept as what it is ordered by, then its parts, then the length of the former in
//! four bytes. Each part is its length in four bytes and its bytes; -1 stands for NULL, as in the
//! protocol.

use crate::error::{SqlError, SqlResult};
use crate::keyenc::{Datum, owned};
use crate::memory::Ledger;
use crate::value::{value_bytes, value_from};
use crate::{PgType, binary, text, watchdog};

/// Puts both halves together.
pub(super) fn join(mut key: Vec<u8>, parts: &[u8]) -> Vec<u8> {
    let length = u32::try_from(key.len()).unwrap_or(u32::MAX);
    key.extend_from_slice(parts);
    key.extend_from_slice(&length.to_be_bytes());
    key
}

/// What a value is ordered by, and its parts; nothing if it is damaged.
pub(super) fn split(bytes: &[u8]) -> (&[u8], &[u8]) {
    let halves = bytes
        .split_last_chunk::<4>()
        .and_then(|(both, length)| both.split_at_checked(u32::from_be_bytes(*length) as usize));
    halves.unwrap_or_default()
}

/// Appends bytes after their length.
pub(super) fn put_sized(bytes: Option<&[u8]>, out: &mut Vec<u8>) {
    let length = bytes.map_or(-1, |bytes| i32::try_from(bytes.len()).unwrap_or(i32::MAX));
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(bytes.unwrap_or_default());
}

/// Appends a part as it is stored.
pub(super) fn put(value: &Datum<'_>, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    let mut bytes = Vec::new();
    let is_there = *value != Datum::Null;
    if is_there {
        value_bytes(value, ty, &mut bytes)?;
    }
    put_sized(is_there.then_some(&bytes), out);
    Ok(())
}

/// Appends a part as a client gets it in binary.
pub(super) fn send(value: &Datum<'_>, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    put_sized(binary::to_binary(value, ty)?.as_deref(), out);
    Ok(())
}

/// Bytes that are left to read.
pub(super) struct Reader<'a>(pub &'a [u8]);

fn short() -> SqlError {
    SqlError::corrupt("a range or row ends early")
}

impl<'a> Reader<'a> {
    pub fn byte(&mut self) -> SqlResult<u8> {
        self.0.split_off_first().copied().ok_or_else(short)
    }

    pub fn number(&mut self) -> SqlResult<i32> {
        let (number, rest) = self.0.split_first_chunk().ok_or_else(short)?;
        self.0 = rest;
        Ok(i32::from_be_bytes(*number))
    }

    pub fn sized(&mut self) -> SqlResult<Option<&'a [u8]>> {
        let Ok(length) = usize::try_from(self.number()?) else { return Ok(None) };
        self.0.split_off(..length).map(Some).ok_or_else(short)
    }

    /// A part as it is stored.
    pub fn stored(&mut self, ty: PgType) -> SqlResult<Datum<'static>> {
        self.sized()?.map_or(Ok(Datum::Null), |bytes| value_from(bytes, ty).map(owned))
    }

    /// A part as a client sends it in binary.
    pub fn received(&mut self, ty: PgType) -> SqlResult<Datum<'static>> {
        let Some(bytes) = self.sized()? else { return Ok(Datum::Null) };
        binary::from_binary(bytes, ty)
    }
}

/// Takes the text of a part off `rest`, up to one of `ends` outside of quotes. The inner `None`:
/// it is left out; the outer: the text ends early.
pub(super) fn take_text(rest: &mut &str, ends: &[char]) -> Option<Option<String>> {
    if rest.starts_with(ends) {
        return Some(None);
    }
    let (mut chars, mut part, mut quoted) = (rest.chars(), String::new(), false);
    while quoted || !chars.as_str().starts_with(ends) {
        match chars.next()? {
            '\\' => part.push(chars.next()?),
            '"' if quoted && chars.as_str().starts_with('"') => part.push(chars.next()?),
            '"' => quoted = !quoted,
            other => part.push(other),
        }
    }
    *rest = chars.as_str();
    Some(Some(part))
}

/// The value of such a text.
pub(super) fn parse(part: Option<String>, ty: PgType) -> SqlResult<Datum<'static>> {
    part.map_or(Ok(Datum::Null), |part| text::from_text(&part, ty))
}

/// Appends the text of a part, in quotes if it has one of the `brackets` or needs them otherwise.
pub(super) fn write(
    value: &Datum<'_>,
    ty: PgType,
    brackets: &str,
    out: &mut Vec<u8>,
) -> SqlResult<()> {
    let Some(mut part) = text::to_text(value, ty)? else { return Ok(()) };
    let is_special = |c: char| "\"\\, \t\n\r\u{b}\u{c}".contains(c) || brackets.contains(c);
    watchdog::progress(part.len());
    if part.is_empty() || part.contains(is_special) {
        // Each level doubles the quotes, and the rows for a client are written unwatched.
        let mut memory = Ledger::shared().working_memory();
        memory.set(part.len().saturating_mul(2))?;
        part = format!("\"{}\"", part.replace('\\', "\\\\").replace('"', "\"\""));
    }
    out.extend_from_slice(part.as_bytes());
    Ok(())
}
