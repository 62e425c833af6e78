//! Builds Arrow arrays from values.

use std::sync::Arc;

use arrow::array::{
    ArrayRef, BinaryBuilder, BinaryViewBuilder, BooleanBuilder, Date32Builder, Decimal128Builder,
    FixedSizeBinaryBuilder, Float32Builder, Float64Builder, Int16Builder, Int32Builder,
    Int64Builder, IntervalMonthDayNanoBuilder, LargeBinaryBuilder, LargeStringBuilder, NullBuilder,
    StringBuilder, StringViewBuilder, Time64MicrosecondBuilder, Time64NanosecondBuilder,
    TimestampMicrosecondBuilder, UInt32Builder,
};

use crate::error::{SqlError, SqlResult, SqlState};
use crate::keyenc::Datum;
use crate::value::corrupt;
use crate::{PgType, cell, watchdog};

impl Datum<'_> {
    /// An array of one row.
    pub fn to_array(&self, ty: PgType) -> SqlResult<ArrayRef> {
        watchdog::progress(self.length());
        let mut builder = ColumnBuilder::new(ty, 1)?;
        builder.append(self)?;
        Ok(builder.finish())
    }
}

/// A builder of the Arrow array for one column.
pub enum ColumnBuilder {
    /// `bool`
    Bool(BooleanBuilder),
    /// `int2`
    Int2(Int16Builder),
    /// `int4`
    Int4(Int32Builder),
    /// `int8`
    Int8(Int64Builder),
    /// `oid`
    Oid(UInt32Builder),
    /// `float4`
    Float4(Float32Builder),
    /// `float8`
    Float8(Float64Builder),
    /// `numeric(p,s)`
    Decimal(Decimal128Builder),
    /// `numeric`
    Numeric(LargeBinaryBuilder),
    /// `text`, `varchar`, `name`
    Text(StringBuilder),
    /// `char(n)`
    Char(LargeStringBuilder),
    /// `bytea`
    Bytea(BinaryBuilder),
    /// `date`
    Date(Date32Builder),
    /// `timestamp` and `timestamptz`
    Stamp(TimestampMicrosecondBuilder),
    /// `uuid`
    Uuid(FixedSizeBinaryBuilder),
    /// `interval`
    Interval(IntervalMonthDayNanoBuilder),
    /// No value but NULL
    Null(NullBuilder),
    /// `json`, `jsonb`
    Json(StringViewBuilder),
    /// Arrays
    Array(BinaryViewBuilder),
    /// `time`
    Time(Time64MicrosecondBuilder),
    /// Enumerated types
    Enum(Time64NanosecondBuilder),
}

impl ColumnBuilder {
    /// An empty array of a type.
    pub fn new(ty: PgType, rows: usize) -> SqlResult<Self> {
        Ok(match ty {
            PgType::Rounded(moment, _) => return Self::new(moment.ty(), rows),
            PgType::Bool => Self::Bool(BooleanBuilder::with_capacity(rows)),
            PgType::Int2 => Self::Int2(Int16Builder::with_capacity(rows)),
            PgType::Int4 => Self::Int4(Int32Builder::with_capacity(rows)),
            PgType::Int8 => Self::Int8(Int64Builder::with_capacity(rows)),
            PgType::Oid | PgType::RegType | PgType::RegClass => {
                Self::Oid(UInt32Builder::with_capacity(rows))
            }
            PgType::Float4 => Self::Float4(Float32Builder::with_capacity(rows)),
            PgType::Float8 => Self::Float8(Float64Builder::with_capacity(rows)),
            PgType::Numeric(Some((p, s))) => Self::Decimal(
                Decimal128Builder::with_capacity(rows).with_precision_and_scale(p, s)?,
            ),
            PgType::Numeric(None) | PgType::Wide(..) => {
                Self::Numeric(LargeBinaryBuilder::with_capacity(rows, 0))
            }
            PgType::Text | PgType::Varchar(_) | PgType::Name | PgType::Byte | PgType::Void => {
                Self::Text(StringBuilder::with_capacity(rows, 0))
            }
            PgType::Char(_) => Self::Char(LargeStringBuilder::with_capacity(rows, 0)),
            PgType::Bytea => Self::Bytea(BinaryBuilder::with_capacity(rows, 0)),
            PgType::Date => Self::Date(Date32Builder::with_capacity(rows)),
            PgType::Timestamp => Self::Stamp(TimestampMicrosecondBuilder::with_capacity(rows)),
            PgType::TimestampTz => Self::Stamp(
                TimestampMicrosecondBuilder::with_capacity(rows).with_timezone("+00:00"),
            ),
            PgType::Uuid => Self::Uuid(FixedSizeBinaryBuilder::with_capacity(rows, 16)),
            PgType::Interval => Self::Interval(IntervalMonthDayNanoBuilder::with_capacity(rows)),
            PgType::Unknown => Self::Null(NullBuilder::new()),
            PgType::Json | PgType::Jsonb => Self::Json(StringViewBuilder::with_capacity(rows)),
            PgType::Array(_) | PgType::Simple(_) => {
                Self::Array(BinaryViewBuilder::with_capacity(rows))
            }
            PgType::Time => Self::Time(Time64MicrosecondBuilder::with_capacity(rows)),
            PgType::Enum(_) => Self::Enum(Time64NanosecondBuilder::with_capacity(rows)),
        })
    }

    /// Appends a value; `XX001` if it is none of the column's type, `54000` if the column cannot
    /// hold as many bytes.
    pub fn append(&mut self, value: &Datum<'_>) -> SqlResult<()> {
        fn fits(held: usize, value: &[u8]) -> SqlResult<()> {
            if i32::try_from(held + value.len()).is_ok() {
                return Ok(());
            }
            let message = "the values of a batch of rows are larger than 2 GiB";
            Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
        }
        fn int<T: TryFrom<i64>>(value: i64) -> SqlResult<T> {
            T::try_from(value).map_err(|_| corrupt("an integer is too large"))
        }
        fn string(value: &[u8]) -> SqlResult<&str> {
            std::str::from_utf8(value).map_err(|_| corrupt("text that is no UTF-8"))
        }
        match (self, value) {
            (builder, Datum::Null) => builder.append_null(),
            (Self::Bool(b), Datum::Bool(v)) => b.append_value(*v),
            (Self::Int2(b), Datum::Int(v)) => b.append_value(int(*v)?),
            (Self::Int4(b), Datum::Int(v)) => b.append_value(int(*v)?),
            (Self::Int8(b), Datum::Int(v)) => b.append_value(*v),
            (Self::Oid(b), Datum::Int(v)) => b.append_value(int(*v)?),
            (Self::Float4(b), Datum::Float4(v)) => b.append_value(*v),
            (Self::Float8(b), Datum::Float8(v)) => b.append_value(*v),
            (Self::Decimal(b), Datum::Decimal(v)) => b.append_value(*v),
            (Self::Numeric(b), Datum::Bytes(v)) => b.append_value(v),
            (Self::Text(b), Datum::Bytes(v)) => {
                fits(b.values_slice().len(), v)?;
                b.append_value(string(v)?);
            }
            (Self::Char(b), Datum::Bytes(v)) => b.append_value(string(v)?),
            (Self::Bytea(b), Datum::Bytes(v)) => {
                fits(b.values_slice().len(), v)?;
                b.append_value(v);
            }
            (Self::Date(b), Datum::Int(v)) => b.append_value(int(*v)?),
            (Self::Stamp(b), Datum::Int(v)) => b.append_value(*v),
            (Self::Uuid(b), Datum::Bytes(v)) => b.append_value(v)?,
            (Self::Json(b), Datum::Bytes(v)) => b.append_value(string(v)?),
            (Self::Array(b), Datum::Bytes(v)) => b.append_value(v),
            (Self::Time(b), Datum::Int(v)) => b.append_value(*v),
            (Self::Enum(b), Datum::Int(v)) => b.append_value(*v),
            (Self::Interval(b), Datum::Interval(v)) => {
                b.append_value(cell::interval_to_arrow(*v)?);
            }
            _ => return Err(corrupt("a value of another type")),
        }
        Ok(())
    }

    fn append_null(&mut self) {
        match self {
            Self::Bool(b) => b.append_null(),
            Self::Int2(b) => b.append_null(),
            Self::Int4(b) => b.append_null(),
            Self::Int8(b) => b.append_null(),
            Self::Oid(b) => b.append_null(),
            Self::Float4(b) => b.append_null(),
            Self::Float8(b) => b.append_null(),
            Self::Decimal(b) => b.append_null(),
            Self::Numeric(b) => b.append_null(),
            Self::Text(b) => b.append_null(),
            Self::Char(b) => b.append_null(),
            Self::Bytea(b) => b.append_null(),
            Self::Date(b) => b.append_null(),
            Self::Stamp(b) => b.append_null(),
            Self::Uuid(b) => b.append_null(),
            Self::Interval(b) => b.append_null(),
            Self::Null(b) => b.append_null(),
            Self::Json(b) => b.append_null(),
            Self::Array(b) => b.append_null(),
            Self::Time(b) => b.append_null(),
            Self::Enum(b) => b.append_null(),
        }
    }

    /// Returns the array and resets the builder.
    pub fn finish(&mut self) -> ArrayRef {
        match self {
            Self::Bool(b) => Arc::new(b.finish()),
            Self::Int2(b) => Arc::new(b.finish()),
            Self::Int4(b) => Arc::new(b.finish()),
            Self::Int8(b) => Arc::new(b.finish()),
            Self::Oid(b) => Arc::new(b.finish()),
            Self::Float4(b) => Arc::new(b.finish()),
            Self::Float8(b) => Arc::new(b.finish()),
            Self::Decimal(b) => Arc::new(b.finish()),
            Self::Numeric(b) => Arc::new(b.finish()),
            Self::Text(b) => Arc::new(b.finish()),
            Self::Char(b) => Arc::new(b.finish()),
            Self::Bytea(b) => Arc::new(b.finish()),
            Self::Date(b) => Arc::new(b.finish()),
            Self::Stamp(b) => Arc::new(b.finish()),
            Self::Uuid(b) => Arc::new(b.finish()),
            Self::Interval(b) => Arc::new(b.finish()),
            Self::Null(b) => Arc::new(b.finish()),
            Self::Json(b) => Arc::new(b.finish()),
            Self::Array(b) => Arc::new(b.finish()),
            Self::Time(b) => Arc::new(b.finish()),
            Self::Enum(b) => Arc::new(b.finish()),
        }
    }
}
