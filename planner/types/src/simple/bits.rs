//! `bit` and `bit varying`: kept as their text, a `0` or `1` for each bit.

use super::Simple;
use crate::error::{SqlError, SqlResult, SqlState};
use crate::watchdog;

/// Bits that a type may be declared with, as in PostgreSQL.
pub const BITS_MAX: u32 = 83_886_080;

/// The digit of a bit.
pub fn digit(is_set: bool) -> u8 {
    b'0' + u8::from(is_set)
}

/// The last bits of a number, its sign before them.
pub fn of_number(number: i64, count: u32) -> Vec<u8> {
    watchdog::reserve(count as usize);
    (0..count).rev().map(|at| digit(number >> at.min(63) & 1 == 1)).collect()
}

/// The number of up to 64 bits.
pub fn to_number(bits: &[u8]) -> i64 {
    bits.iter().fold(0, |number, bit| number << 1 | i64::from(bit & 1))
}

pub(super) fn parse(text: &str) -> SqlResult<Vec<u8>> {
    let (digits, width, base) = match text.strip_prefix(['x', 'X']) {
        Some(digits) => (digits, 4, "hexadecimal"),
        None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1, "binary"),
    };
    let mut bits = watchdog::with_capacity(digits.len() * width as usize);
    for c in digits.chars() {
        let value = c.to_digit(1 << width).ok_or_else(|| {
            let message = format!("\"{c}\" is not a valid {base} digit");
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
        })?;
        bits.extend((0..width).rev().map(|at| digit(value >> at & 1 == 1)));
    }
    Ok(bits)
}

/// A value in the length of its type, if that has one: a cast cuts and fills, all else refuses.
///
/// # Errors
/// `22026`, `22001`
pub fn fit(mut bits: Vec<u8>, ty: Simple, explicit: bool) -> SqlResult<Vec<u8>> {
    match ty {
        Simple::Bit(Some(n)) if explicit => {
            watchdog::reserve(n as usize);
            bits.resize(n as usize, b'0');
        }
        Simple::VarBit(Some(n)) if explicit => bits.truncate(n as usize),
        Simple::Bit(Some(n)) if bits.len() != n as usize => {
            let message = format!("bit string length {} does not match type bit({n})", bits.len());
            return Err(SqlError::new(SqlState::STRING_DATA_LENGTH_MISMATCH, message));
        }
        Simple::VarBit(Some(n)) if bits.len() > n as usize => {
            let message = format!("bit string too long for type bit varying({n})");
            return Err(SqlError::new(SqlState::STRING_DATA_RIGHT_TRUNCATION, message));
        }
        _ => {}
    }
    Ok(bits)
}

pub(super) fn receive(bytes: &[u8]) -> Option<Vec<u8>> {
    let (count, bytes) = bytes.split_first_chunk()?;
    let count = u32::from_be_bytes(*count) as usize;
    let bit = |at: usize| digit(bytes[at / 8] << (at % 8) & 0x80 != 0);
    watchdog::reserve(bytes.len() * 8);
    (bytes.len() == count.div_ceil(8)).then(|| (0..count).map(bit).collect())
}

pub(super) fn send(bits: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    out.extend_from_slice(&(bits.len() as u32).to_be_bytes());
    out.extend(bits.chunks(8).map(|byte| (to_number(byte) << (8 - byte.len())) as u8));
    Ok(())
}
