//! pgvector's `vector`: finite `real` numbers. They are stored in big-endian order.

use super::Simple;
use crate::PgType;
use crate::error::{SqlError, SqlResult, SqlState};
use crate::keyenc::{self, Datum};
use crate::text::{parse_float4, write_float4};

/// The most numbers of a vector.
pub const DIMENSIONS_MAX: u32 = 16_000;

/// The numbers of a stored vector.
pub fn numbers(bytes: &[u8]) -> impl ExactSizeIterator<Item = f32> + Clone {
    bytes.as_chunks().0.iter().map(|number| f32::from_be_bytes(*number))
}

/// The stored form of numbers.
///
/// # Errors
/// `22000` unless there are some and all are finite; `54000` for too many.
pub fn pack(numbers: &[f32]) -> SqlResult<Vec<u8>> {
    let message = match numbers.iter().find(|number| !number.is_finite()) {
        Some(number) if number.is_nan() => "NaN not allowed in vector",
        Some(_) => "infinite value not allowed in vector",
        None if numbers.is_empty() => "vector must have at least 1 dimension",
        None if numbers.len() > DIMENSIONS_MAX as usize => {
            let message = format!("vector cannot have more than {DIMENSIONS_MAX} dimensions");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        None => return Ok(numbers.iter().flat_map(|number| number.to_be_bytes()).collect()),
    };
    Err(SqlError::new(SqlState::DATA_EXCEPTION, message))
}

/// Refuses a vector that has another length than its type.
pub fn fit(bytes: Vec<u8>, dimensions: Option<u32>) -> SqlResult<Vec<u8>> {
    let count = numbers(&bytes).len();
    match dimensions.filter(|wanted| *wanted as usize != count) {
        Some(wanted) => {
            let message = format!("expected {wanted} dimensions, not {count}");
            Err(SqlError::new(SqlState::DATA_EXCEPTION, message))
        }
        None => Ok(bytes),
    }
}

pub(super) fn parse(text: &str) -> SqlResult<Vec<u8>> {
    let list = text.trim_ascii().strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let list = list.ok_or_else(|| super::wrong(Simple::Vector(None), text))?.trim_ascii();
    let all = list.split(',').filter(|_| !list.is_empty()).map(parse_float4);
    pack(&all.collect::<SqlResult<Vec<_>>>()?)
}

pub(super) fn write(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    for (at, number) in numbers(bytes).enumerate() {
        out.push(if at == 0 { b'[' } else { b',' });
        write_float4(number, out);
    }
    out.push(b']');
    Ok(())
}

/// The binary format has the length and an unused field before the numbers.
pub(super) fn receive(bytes: &[u8]) -> Option<Vec<u8>> {
    let (&[high, low, 0, 0], rest) = bytes.split_first_chunk()? else { return None };
    let is_whole = rest.len() == usize::from(u16::from_be_bytes([high, low])) * size_of::<f32>();
    pack(&Vec::from_iter(numbers(rest))).ok().filter(|_| is_whole)
}

pub(super) fn send(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    out.extend(((numbers(bytes).len() as u32) << 16).to_be_bytes());
    super::plain(bytes, out)
}

pub(super) fn key(bytes: &[u8]) -> Vec<u8> {
    let mut key = Vec::new();
    for number in numbers(bytes) {
        // Every `real` has a key.
        let _ = keyenc::encode(&Datum::Float4(number), PgType::Float4, &mut key);
    }
    key
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn numbers_survive_text_and_binary(
            all in prop::collection::vec(prop::num::f32::NORMAL, 1..5)
        ) {
            let (bytes, mut text, mut sent) = (pack(&all).expect("finite"), Vec::new(), Vec::new());
            write(&bytes, &mut text).and(send(&bytes, &mut sent)).expect("its bytes");
            prop_assert_eq!(parse(&String::from_utf8_lossy(&text)).ok(), Some(bytes.clone()));
            prop_assert_eq!(receive(&sent), Some(bytes));
        }
    }
}
