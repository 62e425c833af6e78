//! Values in the binary form of the wire: what PostgreSQL's send and receive functions do.

use crate::datetime::{self, Interval, POSTGRES_EPOCH_DAYS};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::keyenc::Datum;
use crate::numeric::Numeric;
use crate::{PgType, cell, text};

const NUMERIC_NEGATIVE: u16 = 0x4000;
/// So many groups of four digits fit an `i128`.
const SHORT_GROUPS_MAX: usize = 9;
const NUMERIC_NAN: u16 = 0xC000;
const NUMERIC_INFINITY: u16 = 0xD000;
const NUMERIC_NEGATIVE_INFINITY: u16 = 0xF000;

/// Microseconds from 1970 to 2000.
const EPOCH_MICROS: i64 = POSTGRES_EPOCH_DAYS as i64 * datetime::DAY;

/// The error for bytes that are no UTF-8.
pub fn not_utf8() -> SqlError {
    SqlError::new(
        SqlState::CHARACTER_NOT_IN_REPERTOIRE,
        "invalid byte sequence for encoding \"UTF8\"",
    )
}

/// The bytes of a fixed-size value. As in PostgreSQL, too few are a malformed message (`08P01`) and
/// too many an invalid value (`22P03`).
fn sized<const SIZE: usize>(bytes: &[u8], ty: PgType) -> SqlResult<[u8; SIZE]> {
    bytes.try_into().map_err(|_| if bytes.len() < SIZE { cut_short() } else { wrong(ty) })
}

fn cut_short() -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, "insufficient data left in message")
}

fn wrong(ty: PgType) -> SqlError {
    SqlError::new(
        SqlState::INVALID_BINARY_REPRESENTATION,
        format!("incorrect binary data format for type {}", ty.sql_name()),
    )
}

/// A value from the bytes a client sent.
pub fn from_binary(bytes: &[u8], ty: PgType) -> SqlResult<Datum<'static>> {
    macro_rules! number {
        ($ty:ty) => {
            <$ty>::from_be_bytes(sized(bytes, ty)?)
        };
    }
    Ok(match ty {
        PgType::Bool => Datum::Bool(sized::<1>(bytes, ty)? != [0]),
        PgType::Int2 => Datum::Int(number!(i16).into()),
        PgType::Int4 => Datum::Int(number!(i32).into()),
        PgType::Int8 => Datum::Int(number!(i64)),
        PgType::Oid | PgType::RegType | PgType::RegClass => Datum::Int(number!(u32).into()),
        PgType::Byte => Datum::from(text::show_byte(sized::<1>(bytes, ty)?[0])),
        PgType::Float4 => Datum::Float4(number!(f32)),
        PgType::Float8 => Datum::Float8(number!(f64)),
        PgType::Numeric(None) => Datum::from(numeric_from_binary(bytes)?.to_bytes()),
        PgType::Numeric(Some((p, s))) => {
            Datum::Decimal(numeric_from_binary(bytes)?.to_decimal(p, s)?)
        }
        PgType::Bytea => Datum::from(bytes.to_vec()),
        PgType::Date => Datum::Int(i64::from(match number!(i32) {
            extreme @ (i32::MAX | i32::MIN) => extreme,
            days => datetime::check_date(i64::from(days) + i64::from(POSTGRES_EPOCH_DAYS))?,
        })),
        PgType::Timestamp => Datum::Int(stamp_from_binary(number!(i64))?),
        PgType::TimestampTz => Datum::Int(stamp_from_binary(number!(i64))?),
        PgType::Uuid => Datum::from(sized::<16>(bytes, ty)?.to_vec()),
        PgType::Interval => interval_from_binary(bytes)?,
        PgType::Text
        | PgType::Varchar(_)
        | PgType::Char(_)
        | PgType::Name
        | PgType::Unknown
        | PgType::Enum(_) => {
            let value = std::str::from_utf8(bytes).map_err(|_| not_utf8())?;
            return text::from_text(value, ty);
        }
        PgType::Void => Datum::VOID,
        PgType::Json => {
            return text::from_text(std::str::from_utf8(bytes).map_err(|_| not_utf8())?, ty);
        }
        // The form has a version.
        PgType::Jsonb => match bytes.split_first() {
            Some((1, rest)) => {
                return text::from_text(std::str::from_utf8(rest).map_err(|_| not_utf8())?, ty);
            }
            _ => return Err(wrong(ty)),
        },
        PgType::Time => match number!(i64) {
            micros @ 0..=datetime::DAY => Datum::Int(micros),
            _ => return Err(datetime::out_of_range("time")),
        },
        PgType::Simple(simple) => Datum::from(simple.receive(bytes)?),
        PgType::Wide(precision, scale) => {
            numeric_from_binary(bytes)?.fitted(precision, scale)?.to_bytes().into()
        }
        PgType::Rounded(moment, digits) => {
            moment.round(from_binary(bytes, moment.ty())?, digits)?
        }
        PgType::Array(element) => {
            let element = element.ty();
            let array = crate::array::PgArray::from_binary(bytes, element)?;
            Datum::from(array.to_bytes(element)?)
        }
    })
}

fn interval_from_binary(bytes: &[u8]) -> SqlResult<Datum<'static>> {
    let (time, rest) = bytes.split_first_chunk::<8>().ok_or_else(cut_short)?;
    let (days, rest) = rest.split_first_chunk::<4>().ok_or_else(cut_short)?;
    let value = Interval {
        months: i32::from_be_bytes(sized(rest, PgType::Interval)?),
        days: i32::from_be_bytes(*days),
        micros: i64::from_be_bytes(*time),
    };
    cell::interval_datum(value)
}

/// The bytes of a value; `None` for NULL.
pub fn to_binary(value: &Datum<'_>, ty: PgType) -> SqlResult<Option<Vec<u8>>> {
    if *value == Datum::Null {
        return Ok(None);
    }
    let mut out = Vec::new();
    write_binary(value, ty, &mut out)?;
    Ok(Some(out))
}

fn stamp_from_binary(since_2000: i64) -> SqlResult<i64> {
    match since_2000 {
        extreme @ (i64::MAX | i64::MIN) => Ok(extreme),
        micros => datetime::check_timestamp(
            micros.checked_add(EPOCH_MICROS).ok_or_else(|| datetime::out_of_range("timestamp"))?,
        ),
    }
}

/// Appends one cell in binary.
pub fn write_binary(value: &Datum<'_>, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    match (value, ty.plain()) {
        (Datum::Bool(value), _) => out.push(u8::from(*value)),
        (Datum::Int(_), PgType::Enum(_)) => cell::write_text(value, ty, out)?,
        (Datum::Int(value), ty) => write_int(*value, ty, out),
        (Datum::Float4(value), _) => out.extend_from_slice(&value.to_be_bytes()),
        (Datum::Float8(value), _) => out.extend_from_slice(&value.to_be_bytes()),
        (_, PgType::Numeric(_)) => numeric_to_binary(crate::value::exact(value, ty)?, out)?,
        (Datum::Interval(value), _) => {
            out.extend_from_slice(&value.micros.to_be_bytes());
            out.extend_from_slice(&value.days.to_be_bytes());
            out.extend_from_slice(&value.months.to_be_bytes());
        }
        (Datum::Bytes(bytes), PgType::Byte) => {
            out.push(text::byte_of(&String::from_utf8_lossy(bytes)))
        }
        (Datum::Bytes(bytes), PgType::Simple(simple)) => simple.send(bytes, out)?,
        (Datum::Bytes(bytes), PgType::Array(of)) => {
            crate::array::PgArray::from_bytes(bytes, of.ty())?.write_binary(of.ty(), out)?;
        }
        (Datum::Bytes(bytes), ty) => {
            // The version of the format.
            out.extend((ty == PgType::Jsonb).then_some(1));
            out.extend_from_slice(bytes);
        }
        (Datum::Null | Datum::Decimal(_), _) => return Err(cell::wrong_value(ty)),
    }
    Ok(())
}

fn write_int(value: i64, ty: PgType, out: &mut Vec<u8>) {
    let (value, width) = match (ty, value) {
        (PgType::Int2, _) => (value, 2),
        (PgType::Date, _) if [i32::MIN, i32::MAX].contains(&(value as i32)) => (value, 4),
        (PgType::Date, _) => (value - i64::from(POSTGRES_EPOCH_DAYS), 4),
        (PgType::Int8 | PgType::Time, _) | (_, i64::MIN | i64::MAX) => (value, 8),
        (PgType::Timestamp | PgType::TimestampTz, _) => (value.saturating_sub(EPOCH_MICROS), 8),
        _ => (value, 4),
    };
    out.extend_from_slice(&value.to_be_bytes()[8 - width..]);
}

/// Groups of four digits, the weight of the first, sign and display scale.
fn numeric_to_binary(value: Numeric, out: &mut Vec<u8>) -> SqlResult<()> {
    let mut special = |sign: u16, scale: u16| {
        for part in [0u16, 0, sign, scale] {
            out.extend_from_slice(&part.to_be_bytes());
        }
    };
    let (mantissa, scale) = match value {
        Numeric::NaN => {
            special(NUMERIC_NAN, 0);
            return Ok(());
        }
        Numeric::Infinity => {
            special(NUMERIC_INFINITY, 0x20);
            return Ok(());
        }
        Numeric::NegativeInfinity => {
            special(NUMERIC_NEGATIVE_INFINITY, 0x20);
            return Ok(());
        }
        Numeric::Finite { mantissa, scale } if mantissa.sign() == 0 => {
            special(0, scale);
            return Ok(());
        }
        Numeric::Finite { mantissa, scale } => (mantissa, scale),
    };
    let mut digits = mantissa.digits().into_bytes();
    // Fill up on the right so that the point is between groups, then on the left.
    let right = (4 - usize::from(scale) % 4) % 4;
    digits.resize(digits.len() + right, b'0');
    let left = (4 - digits.len() % 4) % 4;
    let mut padded = vec![b'0'; left];
    padded.append(&mut digits);
    let mut groups: Vec<u16> = padded
        .chunks(4)
        .map(|group| group.iter().fold(0, |n, d| n * 10 + u16::from(d - b'0')))
        .collect();
    let after_point = usize::from(scale).div_ceil(4);
    let weight = groups.len() as i32 - after_point as i32 - 1;
    let leading = groups.iter().take_while(|g| **g == 0).count();
    groups.drain(..leading);
    while groups.last() == Some(&0) {
        groups.pop();
    }
    let count = u16::try_from(groups.len()).map_err(|_| SqlError::internal("a long numeric"))?;
    let weight =
        i16::try_from(weight - leading as i32).map_err(|_| SqlError::internal("a long numeric"))?;
    out.extend_from_slice(&count.to_be_bytes());
    out.extend_from_slice(&weight.to_be_bytes());
    let sign = if mantissa.sign() < 0 { NUMERIC_NEGATIVE } else { 0 };
    out.extend_from_slice(&sign.to_be_bytes());
    out.extend_from_slice(&scale.to_be_bytes());
    for group in groups {
        out.extend_from_slice(&group.to_be_bytes());
    }
    Ok(())
}

fn numeric_from_binary(bytes: &[u8]) -> SqlResult<Numeric> {
    let invalid = || {
        SqlError::new(
            SqlState::INVALID_BINARY_REPRESENTATION,
            "invalid value in external \"numeric\" value",
        )
    };
    let part = |i: usize| {
        let pair = bytes.get(i * 2..i * 2 + 2).ok_or_else(cut_short)?;
        Ok::<u16, SqlError>(u16::from_be_bytes([pair[0], pair[1]]))
    };
    let count = usize::from(part(0)?);
    let weight = i32::from(part(1)? as i16);
    let sign = part(2)?;
    let scale = part(3)?;
    match sign {
        NUMERIC_NAN => return Ok(Numeric::NaN),
        NUMERIC_INFINITY => return Ok(Numeric::Infinity),
        NUMERIC_NEGATIVE_INFINITY => return Ok(Numeric::NegativeInfinity),
        0 | NUMERIC_NEGATIVE => {}
        _ => return Err(invalid()),
    }
    if bytes.len() > 8 + count * 2 || i32::from(scale) > crate::numeric::SCALE_MAX {
        return Err(invalid());
    }
    let group =
        |i| part(4 + i).and_then(|group| (group <= 9999).then_some(group).ok_or_else(invalid));
    let exponent = (weight + 1 - count as i32) * 4;
    if count <= SHORT_GROUPS_MAX {
        let append = |size: i128, i| group(i).map(|group| size * 10_000 + i128::from(group));
        let size = (0..count).try_fold(0, append)?;
        let places = exponent + i32::from(scale);
        let shift = |power| if places < 0 { Some(size / power) } else { size.checked_mul(power) };
        if let Some(size) = 10i128.checked_pow(places.unsigned_abs()).and_then(shift) {
            let mantissa = if sign == NUMERIC_NEGATIVE { -size } else { size };
            return Numeric::finite(mantissa.into(), scale.into());
        }
    }
    let mut digits = String::with_capacity(count * 4 + 2);
    for i in 0..count {
        digits.push_str(&format!("{:04}", group(i)?));
    }
    let sign = if sign == NUMERIC_NEGATIVE { "-" } else { "" };
    // The last group may reach beyond the greatest scale.
    let cut = usize::try_from(-exponent - crate::numeric::SCALE_MAX).unwrap_or(0);
    digits.truncate(digits.len().saturating_sub(cut));
    let exponent = exponent.max(-crate::numeric::SCALE_MAX);
    let value = if digits.is_empty() { "0".to_owned() } else { format!("{digits}e{exponent}") };
    // Digits beyond the display scale are cut off, as PostgreSQL does.
    Numeric::parse(&format!("{sign}{value}"))?.trunc(i32::from(scale))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn numeric_bytes(text: &str) -> Vec<u8> {
        let mut out = Vec::new();
        numeric_to_binary(Numeric::parse(text).expect("a number"), &mut out).expect("fits");
        out
    }

    #[test]
    fn numerics_have_the_bytes_of_postgres() {
        // The output of PostgreSQL 15's `numeric_send`.
        let cases = [
            ("0.00", "0000000000000002"),
            ("1.50", "000200000000000200011388"),
            ("-12345.678", "0003000140000003000109291a7c"),
            ("10000", "00010001000000000001"),
            ("0.0001", "0001ffff000000040001"),
            ("NaN", "00000000c0000000"),
        ];
        for (text, bytes) in cases {
            assert_eq!(hex::encode(numeric_bytes(text)), bytes, "{text}");
        }
    }

    #[test]
    fn dates_count_from_2000() {
        let value = from_binary(&0i32.to_be_bytes(), PgType::Date).expect("a date");
        assert_eq!(
            text::to_text(&value, PgType::Date).expect("text").as_deref(),
            Some("2000-01-01")
        );
        assert_eq!(to_binary(&value, PgType::Date).expect("bytes"), Some(vec![0; 4]));
    }

    #[test]
    fn too_few_bytes_are_a_broken_message_and_too_many_a_wrong_value() {
        let types = [PgType::Bool, PgType::Int4, PgType::Date, PgType::Uuid, PgType::Interval];
        for ty in types {
            let state = |bytes: &[u8]| from_binary(bytes, ty).expect_err("no value").sqlstate;
            assert_eq!(state(&[]), SqlState::PROTOCOL_VIOLATION, "{ty:?}");
            assert_eq!(state(&[0; 17]), SqlState::INVALID_BINARY_REPRESENTATION, "{ty:?}");
        }
        let state = |bytes: &[u8]| numeric_from_binary(bytes).expect_err("no value").sqlstate;
        assert_eq!(state(&[0, 1, 0, 0, 0, 0, 0, 0]), SqlState::PROTOCOL_VIOLATION);
        assert_eq!(state(&[0; 9]), SqlState::INVALID_BINARY_REPRESENTATION);
    }

    proptest! {
        #[test]
        fn numerics_survive(mantissa in any::<i128>(), scale in 0u16..30) {
            let value = Numeric::Finite { mantissa: mantissa.into(), scale };
            let mut out = Vec::new();
            numeric_to_binary(value.clone(), &mut out).expect("fits");
            prop_assert_eq!(numeric_from_binary(&out).expect("own bytes"), value);
        }

        #[test]
        fn a_short_numeric_is_read_like_the_same_with_more_zeros(
            groups in prop::collection::vec(0u16..10_000, 0..=SHORT_GROUPS_MAX),
            (weight, is_negative, scale) in (-14i16..14, any::<bool>(), 0u16..50),
        ) {
            let read = |count: usize| {
                let sign = if is_negative { NUMERIC_NEGATIVE } else { 0 };
                let head = [count as u16, weight.cast_unsigned(), sign, scale];
                let digits = groups.iter().copied().chain(std::iter::repeat(0)).take(count);
                let words = head.into_iter().chain(digits);
                numeric_from_binary(&Vec::from_iter(words.flat_map(u16::to_be_bytes)))
            };
            let shown = |count| read(count).map(|value| format!("{value:?}"));
            prop_assert_eq!(shown(groups.len()), shown(SHORT_GROUPS_MAX + 1));
        }

        #[test]
        fn random_bytes_do_no_harm(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
            for ty in [PgType::Numeric(None), PgType::Numeric(Some((9, 2))), PgType::Interval,
                       PgType::Date, PgType::Timestamp, PgType::Uuid, PgType::Text] {
                if let Ok(value) = from_binary(&bytes, ty) {
                    prop_assert!(to_binary(&value, ty).is_ok());
                }
            }
        }
    }
}
