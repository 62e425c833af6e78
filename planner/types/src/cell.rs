//! Encodes cells of Arrow arrays directly in the wire formats.

use arrow::array::{Array, AsArray};
use arrow::datatypes::{IntervalMonthDayNano, IntervalMonthDayNanoType};

use crate::datetime::{self, Interval};
use crate::error::{SqlError, SqlResult};
use crate::keyenc::Datum;
use crate::{PgType, binary, numeric, text};

/// The two forms of a value on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Format {
    /// As an output function writes it.
    Text,
    /// As a send function writes it.
    Binary,
}

/// A value from the bytes of the wire.
pub fn parse_value(bytes: &[u8], ty: PgType, format: Format) -> SqlResult<Datum<'static>> {
    match format {
        Format::Binary => binary::from_binary(bytes, ty),
        Format::Text => {
            let text = std::str::from_utf8(bytes).map_err(|_| binary::not_utf8())?;
            text::from_text(text, ty)
        }
    }
}

/// Appends a value as bytes of the wire. The value must not be NULL.
pub fn encode_cell(
    value: &Datum<'_>,
    ty: PgType,
    format: Format,
    out: &mut Vec<u8>,
) -> SqlResult<()> {
    match format {
        Format::Text => write_text(value, ty, out),
        Format::Binary => binary::write_binary(value, ty, out),
    }
}

/// Appends a value as text. The value must not be NULL.
pub fn write_text(value: &Datum<'_>, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    match (value, ty.plain()) {
        (Datum::Bool(value), _) => out.push(if *value { b't' } else { b'f' }),
        (Datum::Int(value), ty) => write_int(*value, ty, out)?,
        (Datum::Float4(value), _) => text::write_float4(*value, out),
        (Datum::Float8(value), _) => text::write_float8(*value, out),
        (Datum::Decimal(value), PgType::Numeric(Some((_, scale)))) => {
            numeric::write_decimal(*value, scale, out);
        }
        (Datum::Interval(value), _) => value.write(out),
        (Datum::Bytes(bytes), PgType::Numeric(None)) => text::write_numeric(bytes, out)?,
        (Datum::Bytes(bytes), PgType::Bytea) => text::write_bytea(bytes, out),
        (Datum::Bytes(bytes), PgType::Uuid) => text::write_uuid(bytes, out),
        (Datum::Bytes(bytes), PgType::Array(_) | PgType::Simple(_)) => write_bytes(bytes, ty, out)?,
        (Datum::Bytes(bytes), _) => out.extend_from_slice(bytes),
        (Datum::Null | Datum::Decimal(_), _) => return Err(wrong_value(ty)),
    }
    Ok(())
}

fn write_int(value: i64, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    use std::io::Write as _;
    match ty {
        PgType::RegType => text::write_regtype(value as u32, out),
        PgType::RegClass => {
            out.extend_from_slice(crate::relations::name_of(value as u32).as_bytes())
        }
        PgType::Date => datetime::write_date(value as i32, out),
        PgType::Timestamp => datetime::write_timestamp(value, None, out),
        PgType::TimestampTz => {
            datetime::write_timestamp(value, Some(crate::zone::current().offset_at(value)), out);
        }
        PgType::Time => crate::clock_time::write_time(value, out),
        PgType::Enum(enum_type) => out.extend_from_slice(enum_type.label(value)?.as_bytes()),
        _ => write!(out, "{value}").expect("a vector takes every byte"),
    }
    Ok(())
}

/// `XX000` for a value whose representation is not that of its type.
pub(crate) fn wrong_value(ty: PgType) -> SqlError {
    SqlError::internal(format!("a value is not of its type {ty}"))
}

fn write_bytes(bytes: &[u8], ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    if let PgType::Simple(simple) = ty.plain() {
        return simple.write(bytes, out);
    }
    let element = crate::array::element_of(ty).unwrap_or(PgType::Text);
    let array = crate::array::PgArray::from_bytes(bytes, element)?;
    match ty {
        PgType::Array(of) if of.is_vector() => array.write_vector(element, out),
        _ => array.write(element, out),
    }
}

/// An interval of an array.
pub fn interval_at(array: &dyn Array, row: usize) -> Interval {
    let value = array.as_primitive::<IntervalMonthDayNanoType>().value(row);
    Interval { months: value.months, days: value.days, micros: value.nanoseconds / 1000 }
}

/// An interval as Arrow keeps it; `0A000` beyond 292 years of microseconds.
pub fn interval_to_arrow(value: Interval) -> SqlResult<IntervalMonthDayNano> {
    let too_long = || SqlError::unsupported("an interval of more than 2,562,047 hours");
    let nanos = value.micros.checked_mul(1000).ok_or_else(too_long)?;
    Ok(IntervalMonthDayNano::new(value.months, value.days, nanos))
}

/// An interval as a value; `0A000` if Arrow cannot hold it.
pub fn interval_datum(value: Interval) -> SqlResult<Datum<'static>> {
    interval_to_arrow(value).map(|_| Datum::Interval(value))
}
