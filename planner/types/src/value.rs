//! The bytes of one value in a stored row, and inside arrays, ranges and composite values.

use std::borrow::Cow;

use crate::PgType;
use crate::datetime::Interval;
use crate::error::{SqlError, SqlResult};
use crate::keyenc::Datum;
use crate::numeric::Numeric;

/// `XX001` for stored bytes that cannot be read.
pub fn corrupt(what: &str) -> SqlError {
    SqlError::corrupt(format!("a stored row is damaged: {what}"))
}

/// Appends the bytes of a value that is not NULL.
pub fn value_bytes(value: &Datum<'_>, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    match value {
        Datum::Null => {}
        Datum::Bool(v) => out.push(u8::from(*v)),
        Datum::Int(v) => short_int(i128::from(*v), out),
        Datum::Decimal(v) => short_int(*v, out),
        Datum::Float4(v) => out.extend_from_slice(&v.to_le_bytes()),
        Datum::Float8(v) => out.extend_from_slice(&v.to_le_bytes()),
        // Without a length the blanks at the end could not be put back.
        Datum::Bytes(v) if matches!(ty, PgType::Char(Some(_))) => {
            let end = v.iter().rposition(|b| *b != b' ').map_or(0, |i| i + 1);
            out.extend_from_slice(&v[..end]);
        }
        Datum::Bytes(v) => out.extend_from_slice(v),
        Datum::Interval(v) => {
            out.extend_from_slice(&v.months.to_le_bytes());
            out.extend_from_slice(&v.days.to_le_bytes());
            out.extend_from_slice(&v.micros.to_le_bytes());
        }
    }
    Ok(())
}

/// As few little-endian bytes as keep the sign.
fn short_int(value: i128, out: &mut Vec<u8>) {
    let repeated = if value < 0 { value.leading_ones() } else { value.leading_zeros() };
    // One of those bits stays as the sign, and zero has no bytes.
    let length = if value == 0 { 0 } else { (i128::BITS + 1 - repeated).div_ceil(8) };
    out.extend_from_slice(&value.to_le_bytes()[..length as usize]);
}

/// An integer of as many bytes as most have.
fn int(bytes: &[u8]) -> Option<i64> {
    let fill = if bytes.last().is_some_and(|b| b >> 7 == 1) { 0xFF } else { 0 };
    let mut full = [fill; 8];
    full.get_mut(..bytes.len())?.copy_from_slice(bytes);
    Some(i64::from_le_bytes(full))
}

fn long_int(bytes: &[u8]) -> SqlResult<i128> {
    if bytes.len() > 16 {
        return Err(corrupt("an integer is too long"));
    }
    let fill = if bytes.last().is_some_and(|b| b >> 7 == 1) { 0xFF } else { 0 };
    let mut full = [fill; 16];
    full[..bytes.len()].copy_from_slice(bytes);
    Ok(i128::from_le_bytes(full))
}

/// A value from the bytes of a row.
pub fn value_from(bytes: &[u8], ty: PgType) -> SqlResult<Datum<'_>> {
    let wrong = || corrupt(&format!("no {ty}"));
    Ok(match ty {
        PgType::Rounded(moment, _) => return value_from(bytes, moment.ty()),
        PgType::Bool => match bytes {
            [b @ 0..=1] => Datum::Bool(*b == 1),
            _ => return Err(wrong()),
        },
        PgType::Int2
        | PgType::Int4
        | PgType::Int8
        | PgType::Oid
        | PgType::RegType
        | PgType::RegClass
        | PgType::Date
        | PgType::Timestamp
        | PgType::TimestampTz
        | PgType::Time
        | PgType::Enum(_) => Datum::Int(match int(bytes) {
            Some(value) => value,
            None => i64::try_from(long_int(bytes)?).map_err(|_| wrong())?,
        }),
        PgType::Numeric(Some(_)) => Datum::Decimal(long_int(bytes)?),
        PgType::Float4 => Datum::Float4(f32::from_le_bytes(bytes.try_into().map_err(|_| wrong())?)),
        PgType::Float8 => Datum::Float8(f64::from_le_bytes(bytes.try_into().map_err(|_| wrong())?)),
        PgType::Numeric(None) | PgType::Wide(..) => {
            Numeric::from_bytes(bytes)?;
            Datum::Bytes(Cow::Borrowed(bytes))
        }
        PgType::Text
        | PgType::Varchar(_)
        | PgType::Name
        | PgType::Byte
        | PgType::Json
        | PgType::Jsonb => {
            std::str::from_utf8(bytes).map_err(|_| wrong())?;
            Datum::Bytes(Cow::Borrowed(bytes))
        }
        PgType::Char(length) => {
            let text = std::str::from_utf8(bytes).map_err(|_| wrong())?;
            Datum::Bytes(match length {
                Some(n) if !text.is_ascii() || text.len() < n as usize => {
                    Cow::Owned(crate::text::pad_char(text, n).into_bytes())
                }
                _ => Cow::Borrowed(bytes),
            })
        }
        PgType::Bytea | PgType::Array(_) | PgType::Simple(_) => Datum::Bytes(Cow::Borrowed(bytes)),
        PgType::Uuid if bytes.len() == 16 => Datum::Bytes(Cow::Borrowed(bytes)),
        PgType::Interval if bytes.len() == 16 => Datum::Interval(Interval {
            months: i32::from_le_bytes(bytes[..4].try_into().map_err(|_| wrong())?),
            days: i32::from_le_bytes(bytes[4..8].try_into().map_err(|_| wrong())?),
            micros: i64::from_le_bytes(bytes[8..].try_into().map_err(|_| wrong())?),
        }),
        PgType::Void => Datum::VOID,
        PgType::Uuid | PgType::Interval | PgType::Unknown => return Err(wrong()),
    })
}

/// The value of an integer or a `numeric`.
pub fn exact(value: &Datum<'_>, ty: PgType) -> SqlResult<crate::numeric::Numeric> {
    use crate::numeric::Numeric;
    match (value, ty) {
        (Datum::Int(value), _) => Ok(Numeric::of_int(*value)),
        (Datum::Decimal(value), PgType::Numeric(Some((_, scale)))) => {
            Ok(Numeric::of_decimal(*value, scale))
        }
        _ => Numeric::from_bytes(value.bytes()?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_as_short_as_they_can_be() {
        for value in [0i128, 1, -1, 127, 128, -128, -129, 32_767, 1 << 40, i128::MIN, i128::MAX] {
            let mut out = Vec::new();
            short_int(value, &mut out);
            assert_eq!(long_int(&out).expect("own bytes"), value);
        }
        let mut out = Vec::new();
        short_int(127, &mut out);
        assert_eq!(out.len(), 1);
    }
}
