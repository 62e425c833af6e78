//! `LIKE`, with `\` as the escape character.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::{PgType, watchdog};

use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add(["like(text, text) bool", "like(bytea, bytea) bool"], |call, v| {
        matches(v[0].bytes()?, v[1].bytes()?, call.types[0] != PgType::Bytea).map(Datum::Bool)
    });
}

/// Whether a text matches a pattern of `LIKE`.
///
/// Only the last `%` is ever retried, so the time is at most the product of the lengths.
pub fn matches(text: &[u8], pattern: &[u8], is_utf8: bool) -> SqlResult<bool> {
    let after_character = |at: usize| {
        let continues = |byte: &&u8| is_utf8 && **byte & 0xC0 == 0x80;
        at + 1 + text[at + 1..].iter().take_while(continues).count()
    };
    let (mut t, mut p) = (0, 0);
    let mut retry: Option<(usize, usize)> = None;
    while t < text.len() {
        match &pattern[p..] {
            [b'%'] => return Ok(true),
            [b'%', ..] => (p, retry) = (p + 1, Some((t, p + 1))),
            [b'_', ..] => (t, p) = (after_character(t), p + 1),
            [b'\\'] => {
                let message = "LIKE pattern must not end with escape character";
                return Err(SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, message));
            }
            [b'\\', byte, ..] if *byte == text[t] => (t, p) = (t + 1, p + 2),
            [byte, ..] if *byte == text[t] && *byte != b'\\' => (t, p) = (t + 1, p + 1),
            _ => {
                let Some((from, rest)) = retry else { return Ok(false) };
                watchdog::progress(t - from + 1);
                (t, p) = (after_character(from), rest);
                retry = Some((t, p));
            }
        }
    }
    Ok(pattern[p..].iter().all(|byte| *byte == b'%'))
}
