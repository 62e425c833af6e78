//! Converts between our values ([`Datum`]) and DataFusion's ([`ScalarValue`]).

use std::borrow::Cow;

use datafusion::common::ScalarValue;
use quorate_functions::cast::convert;
use quorate_syntax::fingerprint::Literal;
use quorate_types::datetime::Interval;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::{Datum, NOT_NULL, encode, has_sort_bytes};
use quorate_types::{Format, PgType, cell, text};

use crate::error::OrSql as _;

/// The conversions, as methods of [`Datum`].
pub trait Scalar<'a> {
    /// The value of a scalar.
    fn of_scalar(value: &'a ScalarValue) -> SqlResult<Datum<'a>>;

    /// The value as a scalar of a type.
    fn to_scalar(&self, ty: PgType) -> SqlResult<ScalarValue>;
}

impl<'a> Scalar<'a> for Datum<'a> {
    fn of_scalar(value: &'a ScalarValue) -> SqlResult<Datum<'a>> {
        Ok(match value {
            v if v.is_null() => Datum::Null,
            ScalarValue::Boolean(Some(v)) => Datum::Bool(*v),
            ScalarValue::Int16(Some(v)) => Datum::Int(i64::from(*v)),
            ScalarValue::Int32(Some(v)) | ScalarValue::Date32(Some(v)) => Datum::Int(i64::from(*v)),
            ScalarValue::Int64(Some(v))
            | ScalarValue::Time64Microsecond(Some(v))
            | ScalarValue::Time64Nanosecond(Some(v))
            | ScalarValue::TimestampMicrosecond(Some(v), _) => Datum::Int(*v),
            ScalarValue::UInt32(Some(v)) => Datum::Int(i64::from(*v)),
            ScalarValue::Float32(Some(v)) => Datum::Float4(*v),
            ScalarValue::Float64(Some(v)) => Datum::Float8(*v),
            ScalarValue::Decimal128(Some(v), ..) => Datum::Decimal(*v),
            ScalarValue::Utf8(Some(v))
            | ScalarValue::LargeUtf8(Some(v))
            | ScalarValue::Utf8View(Some(v)) => bytes(v.as_bytes()),
            ScalarValue::Binary(Some(v))
            | ScalarValue::BinaryView(Some(v))
            | ScalarValue::LargeBinary(Some(v))
            | ScalarValue::FixedSizeBinary(16, Some(v)) => bytes(v),
            ScalarValue::IntervalMonthDayNano(Some(v)) => Datum::Interval(Interval {
                months: v.months,
                days: v.days,
                micros: v.nanoseconds / 1000,
            }),
            other => {
                return Err(SqlError::internal(format!(
                    "a stored value of type {}",
                    other.data_type()
                )));
            }
        })
    }

    fn to_scalar(&self, ty: PgType) -> SqlResult<ScalarValue> {
        ScalarValue::try_from_array(&self.to_array(ty)?, 0).or_sql()
    }
}

fn bytes(value: &[u8]) -> Datum<'_> {
    Datum::Bytes(Cow::Borrowed(value))
}

/// The result of an input function as a scalar. Parameters take this path at each execution, so the
/// common types are converted without building an array.
fn of_input(value: Datum<'static>, ty: PgType) -> SqlResult<ScalarValue> {
    let string = |text: Cow<'_, [u8]>| {
        String::from_utf8(text.into_owned()).map_err(|_| SqlError::corrupt("text that is no UTF-8"))
    };
    Ok(match (value, ty) {
        (Datum::Bool(v), PgType::Bool) => ScalarValue::Boolean(Some(v)),
        (Datum::Int(v), PgType::Int2) if let Ok(v) = v.try_into() => ScalarValue::Int16(Some(v)),
        (Datum::Int(v), PgType::Int4) if let Ok(v) = v.try_into() => ScalarValue::Int32(Some(v)),
        (Datum::Int(v), PgType::Int8) => ScalarValue::Int64(Some(v)),
        (Datum::Int(v), PgType::Date) if let Ok(v) = v.try_into() => ScalarValue::Date32(Some(v)),
        (Datum::Int(v), PgType::Timestamp) => ScalarValue::TimestampMicrosecond(Some(v), None),
        (Datum::Int(v), PgType::TimestampTz) => {
            ScalarValue::TimestampMicrosecond(Some(v), Some("+00:00".into()))
        }
        (Datum::Float4(v), PgType::Float4) => ScalarValue::Float32(Some(v)),
        (Datum::Float8(v), PgType::Float8) => ScalarValue::Float64(Some(v)),
        (Datum::Decimal(v), PgType::Numeric(Some((p, s)))) => {
            ScalarValue::Decimal128(Some(v), p, s)
        }
        (Datum::Bytes(v), PgType::Numeric(None)) => ScalarValue::LargeBinary(Some(v.into_owned())),
        (Datum::Bytes(v), PgType::Text | PgType::Varchar(_) | PgType::Name | PgType::Unknown) => {
            ScalarValue::Utf8(Some(string(v)?))
        }
        (Datum::Bytes(v), PgType::Char(_)) => ScalarValue::LargeUtf8(Some(string(v)?)),
        (Datum::Bytes(v), PgType::Json | PgType::Jsonb) => ScalarValue::Utf8View(Some(string(v)?)),
        (Datum::Bytes(v), PgType::Bytea) => ScalarValue::Binary(Some(v.into_owned())),
        (Datum::Bytes(v), PgType::Uuid) => ScalarValue::FixedSizeBinary(16, Some(v.into_owned())),
        (Datum::Bytes(v), PgType::Array(_) | PgType::Simple(_)) => {
            ScalarValue::BinaryView(Some(v.into_owned()))
        }
        (value, ty) => value.to_scalar(ty)?,
    })
}

/// [`text::from_text`] as a scalar.
pub fn from_text(text: &str, ty: PgType) -> SqlResult<ScalarValue> {
    of_input(text::from_text(text, ty)?, ty)
}

/// [`cell::parse_value`] as a scalar.
pub fn parse_value(bytes: &[u8], ty: PgType, format: Format) -> SqlResult<ScalarValue> {
    of_input(cell::parse_value(bytes, ty, format)?, ty)
}

/// The value of a lifted literal, in the type that planning found for it.
pub fn of_literal(literal: &Literal, ty: PgType) -> SqlResult<ScalarValue> {
    of_input(literal.value_as(ty)?, literal.ty.unwrap_or(ty))
}

/// An interval as a scalar.
pub fn interval_scalar(value: Interval) -> SqlResult<ScalarValue> {
    Ok(ScalarValue::IntervalMonthDayNano(Some(cell::interval_to_arrow(value)?)))
}

/// The text of a scalar; `None` for NULL.
pub fn to_text(value: &ScalarValue, ty: PgType) -> SqlResult<Option<String>> {
    if value.is_null() {
        return Ok(None);
    }
    let mut out = Vec::new();
    cell::write_text(&value.to_array().or_sql()?, 0, ty, &mut out)?;
    String::from_utf8(out).map(Some).map_err(|_| SqlError::corrupt("text that is no UTF-8"))
}

/// Appends a scalar as a key column: a value, or what it is compared by.
pub fn encode_scalar(value: &ScalarValue, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    match (value, ty) {
        (ScalarValue::Binary(Some(key)), PgType::Numeric(None)) => {
            out.push(NOT_NULL);
            out.extend_from_slice(key);
            Ok(())
        }
        (ScalarValue::Decimal128(Some(order), ..), _) if ty.plain() == PgType::Interval => {
            encode(&bytes(&(*order as u128 ^ 1 << 127).to_be_bytes()), PgType::Bytea, out)
        }
        (ScalarValue::Binary(Some(key)), _) if has_sort_bytes(ty) => {
            encode(&bytes(key), PgType::Bytea, out)
        }
        (value, ty) => encode(&Datum::of_scalar(value)?, ty, out),
    }
}

/// A literal converted when a statement is planned.
pub fn convert_literal(
    value: &ScalarValue,
    from: PgType,
    to: PgType,
    explicit: bool,
) -> SqlResult<ScalarValue> {
    if value.is_null() {
        return ScalarValue::try_from(&to.arrow()).or_sql();
    }
    convert(&Datum::of_scalar(value)?, from, to, explicit)?.to_scalar(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_is_converted_as_through_an_array() {
        for (ty, text) in [
            ("bool", "t"),
            ("int2", "-7"),
            ("int4", "7"),
            ("int8", "7"),
            ("date", "2024-02-29"),
            ("timestamp", "2024-02-29 01:02:03"),
            ("timestamptz", "2024-02-29 01:02:03+02"),
            ("float4", "1.5"),
            ("float8", "1.5"),
            ("numeric(5,2)", "1.5"),
            ("numeric", "1.50"),
            ("text", "ä"),
            ("varchar(3)", "a"),
            ("name", "a"),
            ("char(3)", "a"),
            ("json", "[1]"),
            ("jsonb", "[1]"),
            ("bytea", "\\x00ff"),
            ("uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
            ("int4[]", "{1,NULL}"),
            ("inet", "10.0.0.1"),
        ] {
            let ty = PgType::parse_display(ty).expect(ty);
            let slow = text::from_text(text, ty).expect(text).to_scalar(ty).expect(text);
            let fast = from_text(text, ty).expect(text);
            assert_eq!((fast.data_type(), &fast), (slow.data_type(), &slow), "{ty}");
        }
    }
}
