//! Values as key bytes that order as the values do.
//!
//! A column is a marker ([`NOT_NULL`], or [`NULL`], which is above it) and the value:
//!
//! | type | bytes |
//! |---|---|
//! | `bool` | 0 or 1 |
//! | `int2`, `int4`, `int8`, `date`, `timestamp`, `timestamptz` | big-endian, sign bit flipped |
//! | `oid` | big-endian |
//! | `float4`, `float8` | big-endian; inverted if negative, else sign flipped; NaN last; −0 is 0 |
//! | `numeric(p,s)` | the digits as a 128-bit integer, like `int8` |
//! | `numeric` | [`crate::numeric::Numeric::key`] |
//! | `text`, `varchar`, `name`, `bytea` | the bytes, 0 as `00 ff`, then `00 01` |
//! | `char(n)` | the same without blanks at the end |
//! | `uuid` | its 16 bytes |
//! | `time`, enumerated types | like `int8` |
//! | arrays | [`crate::array`]'s bytes, like `bytea` |
//! | collated texts | ICU's sort key, 0 and the text, like `bytea` |
//! | types of [`crate::simple`] | their bytes, like `bytea`; `citext` in small letters |

use std::borrow::Cow;

use arrow::array::{Array, AsArray};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int16Type, Int32Type,
    Int64Type, Time64MicrosecondType, Time64NanosecondType, TimeUnit, TimestampMicrosecondType,
    UInt32Type,
};

use crate::array::PgArray;
use crate::error::{SqlError, SqlResult};
use crate::numeric::{Numeric, key_of};
use crate::{Element, PgType, cell, json, text, watchdog};

/// Marks a value.
pub const NOT_NULL: u8 = 0x01;
/// Marks NULL: after every value.
pub const NULL: u8 = 0xFF;

/// A value in transit between an array, a key and a row.
#[derive(Debug, Clone, PartialEq)]
pub enum Datum<'a> {
    /// NULL
    Null,
    /// `bool`
    Bool(bool),
    /// The integers, `oid`, `date` and the timestamps
    Int(i64),
    /// `float4`
    Float4(f32),
    /// `float8`
    Float8(f64),
    /// `numeric(p,s)`
    Decimal(i128),
    /// Strings, `bytea`, `uuid`, and `numeric` in the form of its arrays
    Bytes(Cow<'a, [u8]>),
    /// `interval`
    Interval(crate::datetime::Interval),
}

impl<'a> Datum<'a> {
    /// A cell of an array.
    pub fn of_cell(array: &'a dyn Array, row: usize) -> SqlResult<Datum<'a>> {
        macro_rules! int {
            ($ty:ty) => {
                Datum::Int(i64::from(array.as_primitive::<$ty>().value(row)))
            };
        }
        if array.is_null(row) {
            return Ok(Datum::Null);
        }
        Ok(match array.data_type() {
            DataType::Boolean => Datum::Bool(array.as_boolean().value(row)),
            DataType::Int16 => int!(Int16Type),
            DataType::Int32 => int!(Int32Type),
            DataType::Int64 => int!(Int64Type),
            DataType::UInt32 => int!(UInt32Type),
            DataType::Date32 => int!(Date32Type),
            DataType::Timestamp(TimeUnit::Microsecond, _) => int!(TimestampMicrosecondType),
            DataType::Float32 => Datum::Float4(array.as_primitive::<Float32Type>().value(row)),
            DataType::Float64 => Datum::Float8(array.as_primitive::<Float64Type>().value(row)),
            DataType::Decimal128(..) => {
                Datum::Decimal(array.as_primitive::<Decimal128Type>().value(row))
            }
            DataType::Utf8 => bytes(array.as_string::<i32>().value(row).as_bytes()),
            DataType::LargeUtf8 => bytes(array.as_string::<i64>().value(row).as_bytes()),
            DataType::Binary => bytes(array.as_binary::<i32>().value(row)),
            DataType::LargeBinary => bytes(array.as_binary::<i64>().value(row)),
            DataType::FixedSizeBinary(16) => bytes(array.as_fixed_size_binary().value(row)),
            DataType::Interval(_) => Datum::Interval(cell::interval_at(array, row)),
            DataType::Utf8View => bytes(array.as_string_view().value(row).as_bytes()),
            DataType::BinaryView => bytes(array.as_binary_view().value(row)),
            DataType::Time64(TimeUnit::Microsecond) => int!(Time64MicrosecondType),
            DataType::Time64(TimeUnit::Nanosecond) => int!(Time64NanosecondType),
            other => return Err(SqlError::internal(format!("a stored value of type {other}"))),
        })
    }
}

impl Datum<'static> {
    /// The value of `void`, which is not NULL.
    pub const VOID: Self = Datum::Bytes(Cow::Borrowed(&[]));

    /// Overwrites the value, and reuses its buffer.
    #[inline]
    pub fn assign(&mut self, value: &Datum<'_>) {
        match *value {
            Datum::Int(value) => *self = Datum::Int(value),
            _ => self.assign_any(value),
        }
    }

    fn assign_any(&mut self, value: &Datum<'_>) {
        match (&mut *self, value) {
            (Datum::Bytes(Cow::Owned(buffer)), Datum::Bytes(new)) => {
                watchdog::progress(new.len());
                buffer.clear();
                buffer.extend_from_slice(new);
            }
            (_, Datum::Null) => *self = Datum::Null,
            (_, Datum::Decimal(value)) => *self = Datum::Decimal(*value),
            _ => *self = owned(value.borrowed()),
        }
    }
}

impl Datum<'_> {
    /// The same value, without a copy of its bytes.
    #[inline]
    pub fn borrowed(&self) -> Datum<'_> {
        match self {
            Datum::Bytes(bytes) => Datum::Bytes(Cow::Borrowed(bytes)),
            other => other.clone(),
        }
    }

    /// Unlike `==`, this tells `0` from `-0`, and takes NaN for itself.
    pub fn has_same_bits(&self, other: &Datum<'_>) -> bool {
        match (self, other) {
            (Datum::Float4(left), Datum::Float4(right)) => left.to_bits() == right.to_bits(),
            (Datum::Float8(left), Datum::Float8(right)) => left.to_bits() == right.to_bits(),
            (left, right) => left == right,
        }
    }

    /// Whether the value is NULL.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Datum::Null)
    }
    /// The value's length in bytes, beyond its fixed size.
    pub fn length(&self) -> usize {
        match self {
            Datum::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
    }

    /// The value's bytes; `XX000` if it is not a byte string.
    pub fn bytes(&self) -> SqlResult<&[u8]> {
        match self {
            Datum::Bytes(bytes) => Ok(bytes),
            other => Err(SqlError::internal(format!("{other:?} has no bytes"))),
        }
    }

    /// The value as an integer; `XX000` if it is not one.
    pub fn int(&self) -> SqlResult<i64> {
        match self {
            Datum::Int(value) => Ok(*value),
            other => Err(SqlError::internal(format!("{other:?} is no integer"))),
        }
    }
}

impl From<Vec<u8>> for Datum<'static> {
    fn from(bytes: Vec<u8>) -> Self {
        Datum::Bytes(Cow::Owned(bytes))
    }
}

impl From<String> for Datum<'static> {
    fn from(text: String) -> Self {
        text.into_bytes().into()
    }
}

fn bytes(value: &[u8]) -> Datum<'_> {
    Datum::Bytes(Cow::Borrowed(value))
}

/// Whether a column of this type can be part of a key.
pub fn can_be_key(ty: PgType) -> bool {
    match ty.plain() {
        PgType::Array(element) => can_be_key(element.ty()),
        PgType::Simple(simple) => simple.is_comparable(),
        ty => !matches!(ty, PgType::Unknown | PgType::Void | PgType::Json),
    }
}

/// Whether a key column of this type is made of other bytes than its value, [`sort_bytes`].
pub fn has_sort_bytes(ty: PgType) -> bool {
    match ty.plain() {
        PgType::Array(element) => element == Element::Numeric(None) || has_sort_bytes(element.ty()),
        PgType::Simple(simple) => simple.has_key(),
        ty => matches!(ty, PgType::Interval | PgType::Jsonb),
    }
}

/// Bytes that order as a value does, for types whose own bytes need not.
pub fn sort_bytes(value: &Datum<'_>, ty: PgType) -> SqlResult<Vec<u8>> {
    Ok(match (value, ty.plain()) {
        (Datum::Interval(value), _) => (value.order() as u128 ^ 1 << 127).to_be_bytes().to_vec(),
        (_, PgType::Jsonb) => json::key(value.bytes()?)?,
        (_, PgType::Simple(crate::Simple::Collated(text))) => {
            text.check_version()?;
            text.key(value.bytes()?)
        }
        (_, PgType::Simple(simple)) => simple.key(value.bytes()?),
        (_, PgType::Array(of)) => PgArray::from_bytes(value.bytes()?, of.ty())?.key(of.ty())?,
        _ => value.bytes()?.to_vec(),
    })
}

/// Appends what a part of an array, range or row is ordered by.
pub fn encode_part(value: &Datum<'_>, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    match matches!(value, Datum::Null) || can_be_key(ty) && !matches!(ty, PgType::Array(_)) {
        true => encode(value, ty, out),
        false => encode(&sort_bytes(value, ty)?.into(), PgType::Bytea, out),
    }
}

/// Whether equal keys of a type may be different values, as those of 1.5 and 1.50 are.
pub fn is_lossy(ty: PgType) -> bool {
    key_type(ty).is_some()
}

/// Whether the key encoding drops trailing blanks and the type has no length to restore them from.
pub fn drops_blanks(ty: PgType) -> bool {
    matches!(ty, PgType::Char(None) | PgType::Array(Element::Char(None)))
}

/// The Arrow type of the comparison key, for types whose key column can be built from it.
pub fn key_type(ty: PgType) -> Option<DataType> {
    match ty {
        PgType::Numeric(None) | PgType::Wide(..) => Some(DataType::Binary),
        PgType::Float4 | PgType::Float8 => Some(ty.arrow()),
        _ if ty.plain() == PgType::Interval => Some(DataType::Decimal128(38, 0)),
        _ if has_sort_bytes(ty) => Some(DataType::Binary),
        _ => None,
    }
}

/// The value without a borrow.
pub fn owned(value: Datum<'_>) -> Datum<'static> {
    watchdog::progress(value.length());
    match value {
        Datum::Bytes(v) => Datum::Bytes(Cow::Owned(v.into_owned())),
        Datum::Null => Datum::Null,
        Datum::Bool(v) => Datum::Bool(v),
        Datum::Int(v) => Datum::Int(v),
        Datum::Float4(v) => Datum::Float4(v),
        Datum::Float8(v) => Datum::Float8(v),
        Datum::Decimal(v) => Datum::Decimal(v),
        Datum::Interval(v) => Datum::Interval(v),
    }
}

/// Appends a value as a key column.
pub fn encode(value: &Datum<'_>, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    if matches!(value, Datum::Null) {
        out.push(NULL);
        return Ok(());
    }
    out.push(NOT_NULL);
    let ty = ty.plain();
    match (ty, value) {
        (PgType::Bool, Datum::Bool(v)) => out.push(u8::from(*v)),
        (PgType::Int2, Datum::Int(v)) => {
            out.extend_from_slice(&(narrow::<i16>(*v)? as u16 ^ 1 << 15).to_be_bytes());
        }
        (PgType::Int4 | PgType::Date, Datum::Int(v)) => {
            out.extend_from_slice(&(narrow::<i32>(*v)? as u32 ^ 1 << 31).to_be_bytes());
        }
        (PgType::Oid | PgType::RegType | PgType::RegClass, Datum::Int(v)) => {
            out.extend_from_slice(&narrow::<u32>(*v)?.to_be_bytes());
        }
        (
            PgType::Int8 | PgType::Timestamp | PgType::TimestampTz | PgType::Time | PgType::Enum(_),
            Datum::Int(v),
        ) => {
            out.extend_from_slice(&(*v as u64 ^ 1 << 63).to_be_bytes());
        }
        (PgType::Float4, Datum::Float4(v)) => {
            let bits = if v.is_nan() { f32::NAN.to_bits() } else { (v + 0.0).to_bits() };
            let flipped = if bits >> 31 == 1 { !bits } else { bits ^ 1 << 31 };
            out.extend_from_slice(&flipped.to_be_bytes());
        }
        (PgType::Float8, Datum::Float8(v)) => {
            let bits = if v.is_nan() { f64::NAN.to_bits() } else { (v + 0.0).to_bits() };
            let flipped = if bits >> 63 == 1 { !bits } else { bits ^ 1 << 63 };
            out.extend_from_slice(&flipped.to_be_bytes());
        }
        (PgType::Numeric(Some(_)), Datum::Decimal(v)) => {
            out.extend_from_slice(&(*v as u128 ^ 1 << 127).to_be_bytes());
        }
        (PgType::Numeric(None), Datum::Bytes(v)) => out.extend_from_slice(key_of(v)),
        (PgType::Char(_), Datum::Bytes(v)) => put_bytes(without_blanks(v), out),
        (PgType::Array(Element::Char(None)), Datum::Bytes(v)) => {
            let mut array = PgArray::from_bytes(v, PgType::Char(None))?;
            for item in &mut array.items {
                if let Datum::Bytes(text) = item {
                    *text = Cow::Owned(without_blanks(text).to_vec());
                }
            }
            put_bytes(&array.to_bytes(PgType::Char(None))?, out);
        }
        (PgType::Simple(crate::Simple::Collated(order)), Datum::Bytes(v)) => {
            order.encode(v, out)?
        }
        _ if has_sort_bytes(ty) => put_bytes(&sort_bytes(value, ty)?, out),
        (
            PgType::Text
            | PgType::Varchar(_)
            | PgType::Name
            | PgType::Byte
            | PgType::Bytea
            | PgType::Json
            | PgType::Array(_),
            Datum::Bytes(v),
        ) => put_bytes(v, out),
        (PgType::Simple(simple), Datum::Bytes(v)) if simple.is_comparable() => put_bytes(v, out),
        (PgType::Uuid, Datum::Bytes(v)) if v.len() == 16 => out.extend_from_slice(v),
        (ty, _) if !can_be_key(ty) => {
            return Err(SqlError::unsupported(format_args!("a key of type {ty}")));
        }
        (ty, value) => return Err(SqlError::internal(format!("{value:?} is no {ty}"))),
    }
    Ok(())
}

pub(crate) fn without_blanks(text: &[u8]) -> &[u8] {
    &text[..text.iter().rposition(|b| *b != b' ').map_or(0, |i| i + 1)]
}

fn narrow<T: TryFrom<i64>>(value: i64) -> SqlResult<T> {
    T::try_from(value).map_err(|_| SqlError::internal("an integer wider than its column"))
}

pub(crate) fn put_bytes(value: &[u8], out: &mut Vec<u8>) {
    for part in value.split_inclusive(|byte| *byte == 0) {
        out.extend_from_slice(part);
        if part.ends_with(&[0]) {
            out.push(0xFF);
        }
    }
    out.extend_from_slice(&[0, 1]);
}

fn short() -> SqlError {
    SqlError::corrupt("a key ends early")
}

/// Decodes the first key column, and returns its value and the remaining bytes.
pub fn decode(key: &[u8], ty: PgType) -> SqlResult<(Datum<'static>, &[u8])> {
    use PgType::{Array, Byte, Bytea, Char, Name, Simple, Text, Varchar};
    let rest = match key.split_first() {
        Some((&NULL, rest)) => return Ok((Datum::Null, rest)),
        Some((&NOT_NULL, rest)) => rest,
        _ => return Err(SqlError::corrupt("a key column without a marker")),
    };
    macro_rules! take {
        ($ty:ty) => {{
            let (head, rest) = rest.split_first_chunk().ok_or_else(short)?;
            (<$ty>::from_be_bytes(*head), rest)
        }};
    }
    Ok(match ty {
        PgType::Rounded(moment, _) => return decode(key, moment.ty()),
        PgType::Bool => match rest.split_first() {
            Some((b @ 0..=1, rest)) => (Datum::Bool(*b == 1), rest),
            _ => return Err(short()),
        },
        PgType::Int2 => {
            let (v, rest) = take!(u16);
            (Datum::Int(i64::from((v ^ 1 << 15) as i16)), rest)
        }
        PgType::Int4 | PgType::Date => {
            let (v, rest) = take!(u32);
            (Datum::Int(i64::from((v ^ 1 << 31) as i32)), rest)
        }
        PgType::Oid | PgType::RegType | PgType::RegClass => {
            let (v, rest) = take!(u32);
            (Datum::Int(i64::from(v)), rest)
        }
        PgType::Int8 | PgType::Timestamp | PgType::TimestampTz | PgType::Time | PgType::Enum(_) => {
            let (v, rest) = take!(u64);
            (Datum::Int((v ^ 1 << 63) as i64), rest)
        }
        PgType::Float4 => {
            let (v, rest) = take!(u32);
            let bits = if v >> 31 == 1 { v ^ 1 << 31 } else { !v };
            (Datum::Float4(f32::from_bits(bits)), rest)
        }
        PgType::Float8 => {
            let (v, rest) = take!(u64);
            let bits = if v >> 63 == 1 { v ^ 1 << 63 } else { !v };
            (Datum::Float8(f64::from_bits(bits)), rest)
        }
        PgType::Numeric(Some(_)) => {
            let (v, rest) = take!(u128);
            (Datum::Decimal((v ^ 1 << 127) as i128), rest)
        }
        PgType::Numeric(None) | PgType::Wide(..) => {
            let (value, used) = Numeric::read_key(rest, None)?;
            (Datum::Bytes(Cow::Owned(value.to_bytes())), &rest[used..])
        }
        PgType::Uuid => {
            let (v, rest) = rest.split_first_chunk::<16>().ok_or_else(short)?;
            (Datum::Bytes(Cow::Owned(v.to_vec())), rest)
        }
        Simple(crate::Simple::Collated(order)) if order.is_default() => {
            let (mut value, rest) = take_bytes(rest)?;
            value.drain(..=value.iter().position(|byte| *byte == 0).ok_or_else(short)?);
            (checked_string(value, order.base())?.into(), rest)
        }
        Text | Varchar(_) | Name | Byte | Bytea | Array(_) | Simple(_) | Char(_) => {
            let (value, rest) = take_bytes(rest)?;
            (Datum::Bytes(Cow::Owned(checked_string(value, ty)?)), rest)
        }
        PgType::Interval | PgType::Jsonb => {
            take_bytes(rest).map(|(key, rest)| (key.into(), rest))?
        }
        PgType::Unknown | PgType::Void | PgType::Json => {
            return Err(SqlError::corrupt("a key column of a type that cannot be one"));
        }
    })
}

/// Checks that strings are UTF-8 and pads `char(n)`.
fn checked_string(value: Vec<u8>, ty: PgType) -> SqlResult<Vec<u8>> {
    if matches!(ty, PgType::Bytea | PgType::Array(_) | PgType::Simple(_)) {
        return Ok(value);
    }
    let string = String::from_utf8(value).map_err(|_| SqlError::corrupt("a key is no UTF-8"))?;
    Ok(match ty {
        PgType::Char(Some(n)) => text::pad_char(&string, n).into_bytes(),
        _ => string.into_bytes(),
    })
}

fn take_bytes(bytes: &[u8]) -> SqlResult<(Vec<u8>, &[u8])> {
    let mut out = Vec::new();
    let mut rest = bytes;
    loop {
        let zero = rest.iter().position(|b| *b == 0).ok_or_else(short)?;
        out.extend_from_slice(&rest[..zero]);
        match rest.get(zero + 1) {
            Some(1) => return Ok((out, &rest[zero + 2..])),
            Some(0xFF) => out.push(0),
            _ => return Err(SqlError::corrupt("a key with a bare zero byte")),
        }
        rest = &rest[zero + 2..];
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::text::{from_text, to_text};

    fn key(text: &str, ty: PgType) -> Vec<u8> {
        let mut out = Vec::new();
        encode(&from_text(text, ty).expect("valid"), ty, &mut out).expect("a key");
        out
    }

    #[test]
    fn golden_bytes() {
        let cases = [
            (PgType::Bool, "t", "0101"),
            (PgType::Int2, "-1", "017fff"),
            (PgType::Int4, "1", "0180000001"),
            (PgType::Int8, "-2", "017ffffffffffffffe"),
            (PgType::Float8, "1.5", "01bff8000000000000"),
            (PgType::Float8, "-1.5", "014007ffffffffffff"),
            (PgType::Float4, "0", "0180000000"),
            (PgType::Numeric(Some((5, 2))), "1.50", "0180000000000000000000000000000096"),
            (PgType::Numeric(None), "15.0", "014080021000"),
            (PgType::Numeric(None), "-15", "01207ffdefff"),
            (PgType::Text, "ab", "0161620001"),
            (PgType::Char(Some(4)), "ab", "0161620001"),
            (PgType::Bytea, "\\x0001", "0100ff010001"),
            (PgType::Date, "1970-01-02", "0180000001"),
            (PgType::Timestamp, "1970-01-01 00:00:00", "018000000000000000"),
            (
                PgType::Uuid,
                "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
                "01a0eebc999c0b4ef8bb6d6bb9bd380a11",
            ),
        ];
        for (ty, text, bytes) in cases {
            assert_eq!(hex::encode(key(text, ty)), bytes, "{ty} {text}");
        }
        let mut null = Vec::new();
        encode(&Datum::Null, PgType::Int4, &mut null).expect("a key");
        assert_eq!(null, [0xFF]);
    }

    #[test]
    fn keys_order_as_postgres_orders_the_values() {
        let orders: [(PgType, &[&str]); 5] = [
            (PgType::Float8, &["-Infinity", "-1e300", "-1", "0", "1e-300", "1", "Infinity", "NaN"]),
            (PgType::Float4, &["-Infinity", "-1", "0", "2", "NaN"]),
            (
                PgType::Numeric(None),
                &[
                    "-Infinity",
                    "-100",
                    "-99.5",
                    "-1",
                    "-0.001",
                    "0",
                    "0.001",
                    "1",
                    "1.01",
                    "99",
                    "100",
                    "Infinity",
                    "NaN",
                ],
            ),
            (PgType::Text, &["", "a", "a b", "aa", "b"]),
            (PgType::Date, &["-infinity", "1960-01-01", "1970-01-01", "2024-01-01", "infinity"]),
        ];
        for (ty, values) in orders {
            for pair in values.windows(2) {
                assert!(key(pair[0], ty) < key(pair[1], ty), "{ty} {pair:?}");
            }
        }
        assert_eq!(key("-0", PgType::Float8), key("0", PgType::Float8));
        assert_eq!(key("1.50", PgType::Numeric(None)), key("1.5", PgType::Numeric(None)));
        assert_eq!(key("a", PgType::Char(Some(3))), key("a", PgType::Char(Some(9))));
    }

    #[test]
    fn values_survive() {
        let cases = [
            (PgType::Int2, "-5"),
            (PgType::Float4, "-1.5"),
            (PgType::Numeric(Some((9, 3))), "-12.500"),
            (PgType::Numeric(None), "12.5"),
            (PgType::Char(Some(4)), "ab  "),
            (PgType::TimestampTz, "2024-01-01 00:00:00+00"),
            (PgType::Bytea, "\\x00ff00"),
        ];
        for (ty, text) in cases {
            let bytes = key(text, ty);
            let (value, rest) = decode(&bytes, ty).expect("own bytes");
            assert!(rest.is_empty());
            assert_eq!(to_text(&value, ty).expect("text").as_deref(), Some(text));
        }
    }

    proptest! {
        #[test]
        fn two_columns_order_as_pairs(a in ".{0,4}", b in any::<i64>(), c in ".{0,4}",
                                      d in any::<i64>()) {
            let pair = |s: &str, i: i64| {
                let mut out = Vec::new();
                encode(&Datum::Bytes(Cow::Borrowed(s.as_bytes())), PgType::Text, &mut out)
                    .expect("a key");
                encode(&Datum::Int(i), PgType::Int8, &mut out).expect("a key");
                out
            };
            let expected = (a.as_bytes(), b).cmp(&(c.as_bytes(), d));
            prop_assert_eq!(pair(&a, b).cmp(&pair(&c, d)), expected);
        }

        #[test]
        fn random_bytes_do_no_harm(bytes in prop::collection::vec(any::<u8>(), 0..24)) {
            for ty in [PgType::Bool, PgType::Int2, PgType::Float8, PgType::Numeric(None),
                       PgType::Numeric(Some((9, 2))), PgType::Text, PgType::Char(Some(3)),
                       PgType::Uuid, PgType::Interval] {
                let _ = decode(&bytes, ty);
            }
        }
    }
}
