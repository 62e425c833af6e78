//! Rows as keys and values, and back into Arrow arrays.
//!
//! A row of a table is its primary key, and as value the other columns: a version byte, how many
//! columns follow, a bitmap of those that are NULL, and for each its id (as the difference to the
//! one before) and, unless it is NULL, the length and bytes of its value. Columns that are not
//! there were added later. Numbers are variable-length (seven bits a byte, the lowest first).
//!
//! Columns of the primary key whose key bytes do not tell everything (the digits a `numeric`
//! shows, the sign of a float's zero) are in the value too. So are those of `bpchar`, for their
//! blanks at the end; not every release writes or reads these, so the key stands in for them.

mod decoder;

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{
    ArrayRef, BinaryBuilder, BinaryViewBuilder, BooleanBuilder, Date32Builder, Decimal128Builder,
    FixedSizeBinaryBuilder, Float32Builder, Float64Builder, Int16Builder, Int32Builder,
    Int64Builder, IntervalMonthDayNanoBuilder, LargeBinaryBuilder, LargeStringBuilder, NullBuilder,
    RecordBatch, StringBuilder, StringViewBuilder, Time64MicrosecondBuilder,
    Time64NanosecondBuilder, TimestampMicrosecondBuilder, UInt32Builder,
};

pub use self::decoder::{Decoding, RowLayout, TableDecoder};
use crate::catalog::{ColumnDef, ColumnId, IndexDef, IndexId, TableDef};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::keyenc::{self, Datum};
use crate::types::datetime::Interval;
use crate::types::numeric::Numeric;
use crate::types::{PgType, cell};

/// The first byte of every value.
const VERSION: u8 = 1;

fn corrupt(what: &str) -> SqlError {
    SqlError::corrupt(format!("a stored row is damaged: {what}"))
}

/// The columns kept in the value of a table's rows, by ascending id.
pub fn value_columns(table: &TableDef) -> Vec<ColumnId> {
    let in_key = |id| table.primary().columns.iter().any(|c| c.column == id);
    let kept =
        |c: &&ColumnDef| !in_key(c.id) || keyenc::is_lossy(c.ty) || keyenc::drops_blanks(c.ty);
    let mut ids: Vec<ColumnId> = table.columns.iter().filter(kept).map(|c| c.id).collect();
    ids.sort_unstable();
    ids
}

/// The key of the row whose columns `value_of` gives.
pub fn primary_key<'a>(
    table: &TableDef,
    value_of: &dyn Fn(ColumnId) -> SqlResult<Datum<'a>>,
) -> SqlResult<Bytes> {
    let mut key = table.index_prefix(IndexId::PRIMARY).to_vec();
    for part in &table.primary().columns {
        keyenc::encode(&value_of(part.column)?, column_type(table, part.column)?, &mut key)?;
    }
    Ok(key.into())
}

/// Key and value of a row's entry in a secondary index.
pub fn index_entry<'a>(
    table: &TableDef,
    index: &IndexDef,
    value_of: &dyn Fn(ColumnId) -> SqlResult<Datum<'a>>,
) -> SqlResult<(Bytes, Bytes)> {
    let mut key = table.index_prefix(index.id).to_vec();
    let mut any_null = false;
    for part in &index.columns {
        let value = value_of(part.column)?;
        any_null |= matches!(value, Datum::Null);
        keyenc::encode(&value, column_type(table, part.column)?, &mut key)?;
    }
    let mut suffix = table.key_suffix(index);
    if !index.unique || (any_null && !index.nulls_equal) {
        for id in &suffix {
            keyenc::encode(&value_of(*id)?, column_type(table, *id)?, &mut key)?;
        }
        suffix.clear();
    }
    suffix.sort_unstable();
    let held = suffix.into_iter().map(|id| Ok((id, column_type(table, id)?, value_of(id)?)));
    Ok((key.into(), encode_columns(held)?))
}

/// The key of the row that an entry of a secondary index stands for.
pub fn primary_key_of_entry(
    table: &TableDef,
    index: &IndexDef,
    key: &[u8],
    value: &[u8],
) -> SqlResult<Bytes> {
    let values = index_columns(table, index, key, value)?;
    let own = index.columns.len();
    let any_null = values[..own].iter().any(|(_, value)| matches!(value, Datum::Null));
    let all_in_key = !index.unique || (any_null && !index.nulls_equal);
    let mut primary = table.index_prefix(IndexId::PRIMARY).to_vec();
    for part in &table.primary().columns {
        let at = values.iter().position(|(known, _)| *known == part.column);
        let at = at.ok_or_else(|| corrupt("an index entry without a part of the key"))?;
        let ty = column_type(table, part.column)?;
        // Of some types a key has only what the value is sorted by.
        let sorted = (all_in_key || at < own) && keyenc::has_sort_bytes(ty);
        keyenc::encode(&values[at].1, if sorted { PgType::Bytea } else { ty }, &mut primary)?;
    }
    Ok(primary.into())
}

/// All columns an index entry holds: the index's own and the primary key's.
pub fn index_columns<'a>(
    table: &TableDef,
    index: &IndexDef,
    key: &[u8],
    value: &'a [u8],
) -> SqlResult<Vec<(ColumnId, Datum<'a>)>> {
    let prefix = table.index_prefix(index.id);
    let mut rest = key.strip_prefix(prefix.as_ref()).ok_or_else(|| corrupt("another index"))?;
    let mut out = Vec::new();
    for part in &index.columns {
        let (value, after) = keyenc::decode(rest, column_type(table, part.column)?)?;
        out.push((part.column, value));
        rest = after;
    }
    let suffix = table.key_suffix(index);
    let in_key = !rest.is_empty();
    if in_key {
        for id in &suffix {
            let (value, after) = keyenc::decode(rest, column_type(table, *id)?)?;
            out.push((*id, value));
            rest = after;
        }
        if !rest.is_empty() {
            return Err(corrupt("a key with bytes left over"));
        }
        return Ok(out);
    }
    let mut found = Vec::new();
    read_columns(value, |id, bytes| {
        found.push((id, bytes));
        Ok(())
    })?;
    for id in suffix {
        let bytes = found.iter().find(|(known, _)| *known == id).and_then(|(_, bytes)| *bytes);
        let bytes = bytes.ok_or_else(|| corrupt("an index entry without a primary key"))?;
        out.push((id, value_from(bytes, column_type(table, id)?)?));
    }
    Ok(out)
}

fn column_type(table: &TableDef, id: ColumnId) -> SqlResult<PgType> {
    table
        .part(id)
        .map(|c| c.ty)
        .ok_or_else(|| SqlError::internal(format!("table {} has no column {id:?}", table.name)))
}

fn put_varint(mut n: u64, out: &mut Vec<u8>) {
    while n >= 0x80 {
        out.push(n as u8 | 0x80);
        n >>= 7;
    }
    out.push(n as u8);
}

fn take_varint(bytes: &mut &[u8]) -> SqlResult<u64> {
    let mut n = 0u64;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first().ok_or_else(|| corrupt("it ends early"))?;
        *bytes = rest;
        n |= u64::from(byte & 0x7F) << shift;
        if byte & 0x80 == 0 {
            return Ok(n);
        }
    }
    Err(corrupt("a number is too long"))
}

/// The value that holds these columns, which come by ascending id.
fn encode_columns<'a>(
    columns: impl ExactSizeIterator<Item = SqlResult<(ColumnId, PgType, Datum<'a>)>>,
) -> SqlResult<Bytes> {
    let count = columns.len();
    let mut out = Vec::with_capacity(16 + 12 * count);
    out.push(VERSION);
    put_varint(count as u64, &mut out);
    let bitmap = out.len();
    out.resize(bitmap + count.div_ceil(8), 0);
    let mut last = 0;
    for (i, column) in columns.enumerate() {
        let (id, ty, value) = column?;
        put_varint(u64::from(id.0 - last), &mut out);
        last = id.0;
        match value {
            Datum::Null => out[bitmap + i / 8] |= 1 << (i % 8),
            value => put_value(&value, ty, &mut out)?,
        }
    }
    Ok(out.into())
}

/// A value with its length before it.
fn put_value(value: &Datum<'_>, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
    let at = out.len();
    out.push(0);
    value_bytes(value, ty, out)?;
    let length = out.len() - at - 1;
    if length < 0x80 {
        out[at] = length as u8;
        return Ok(());
    }
    let mut long = Vec::new();
    put_varint(length as u64, &mut long);
    out.splice(at..=at, long);
    Ok(())
}

/// How rows of a table become keys and values, worked out once. The rows are of batches that have
/// the table's columns in its order.
#[derive(Debug)]
pub struct Encoding {
    prefix: Bytes,
    /// Places and types of the parts of the key.
    key: Vec<(usize, PgType)>,
    /// The columns in the value, by id.
    value: Vec<(ColumnId, usize, PgType)>,
}

impl Encoding {
    /// Of the rows of a table.
    pub fn of(table: &TableDef) -> SqlResult<Self> {
        let known = |id: ColumnId| {
            let place = table.position(id);
            let place = place.ok_or_else(|| SqlError::internal("a key without its column"))?;
            Ok::<_, SqlError>((place, table.columns[place].ty))
        };
        let key = table.primary().columns.iter().map(|part| known(part.column));
        let value = value_columns(table).into_iter().map(|id| {
            let (place, ty) = known(id)?;
            Ok((id, place, ty))
        });
        let prefix = table.index_prefix(IndexId::PRIMARY);
        Ok(Self {
            prefix,
            key: key.collect::<SqlResult<_>>()?,
            value: value.collect::<SqlResult<_>>()?,
        })
    }

    /// The key of a row.
    pub fn key(&self, batch: &RecordBatch, row: usize) -> SqlResult<Bytes> {
        let mut key = Vec::with_capacity(self.prefix.len() + 12 * self.key.len());
        key.extend_from_slice(&self.prefix);
        for (place, ty) in &self.key {
            keyenc::encode(&Datum::of_cell(batch.column(*place), row)?, *ty, &mut key)?;
        }
        Ok(key.into())
    }

    /// Its value.
    pub fn value(&self, batch: &RecordBatch, row: usize) -> SqlResult<Bytes> {
        encode_columns(
            self.value
                .iter()
                .map(|(id, place, ty)| Ok((*id, *ty, Datum::of_cell(batch.column(*place), row)?))),
        )
    }
}

/// Calls `each` for every column of a value: its id and bytes, `None` for NULL.
fn read_columns<'a>(
    value: &'a [u8],
    mut each: impl FnMut(ColumnId, Option<&'a [u8]>) -> SqlResult<()>,
) -> SqlResult<()> {
    let mut rest = match value.split_first() {
        Some((&VERSION, rest)) => rest,
        Some((version, _)) => return Err(corrupt(&format!("version {version} is unknown"))),
        None => return Err(corrupt("it is empty")),
    };
    let count =
        usize::try_from(take_varint(&mut rest)?).map_err(|_| corrupt("too many columns"))?;
    let (nulls, mut rest) =
        rest.split_at_checked(count.div_ceil(8)).ok_or_else(|| corrupt("it ends early"))?;
    let mut id = 0u32;
    for i in 0..count {
        let step = u32::try_from(take_varint(&mut rest)?).map_err(|_| corrupt("a column id"))?;
        if step == 0 && i > 0 {
            return Err(corrupt("a column twice"));
        }
        id = id.checked_add(step).ok_or_else(|| corrupt("a column id"))?;
        if nulls[i / 8] >> (i % 8) & 1 == 1 {
            each(ColumnId(id), None)?;
            continue;
        }
        let length = usize::try_from(take_varint(&mut rest)?).map_err(|_| corrupt("a length"))?;
        let (bytes, after) =
            rest.split_at_checked(length).ok_or_else(|| corrupt("it ends early"))?;
        rest = after;
        each(ColumnId(id), Some(bytes))?;
    }
    if rest.is_empty() { Ok(()) } else { Err(corrupt("bytes are left over")) }
}

pub(crate) fn value_bytes(value: &Datum<'_>, ty: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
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
    let bytes = value.to_le_bytes();
    let fill = if value < 0 { 0xFF } else { 0 };
    let mut length = 16;
    while length > 0
        && bytes[length - 1] == fill
        && (length == 1 || bytes[length - 2] >> 7 == fill >> 7)
        && !(length == 1 && value < 0)
    {
        length -= 1;
    }
    out.extend_from_slice(&bytes[..length]);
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
pub(crate) fn value_from(bytes: &[u8], ty: PgType) -> SqlResult<Datum<'_>> {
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
        PgType::Numeric(None) => {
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
                Some(n) => Cow::Owned(crate::types::text::pad_char(text, n).into_bytes()),
                None => Cow::Borrowed(bytes),
            })
        }
        PgType::Bytea | PgType::Array(_) | PgType::Simple(_) => Datum::Bytes(Cow::Borrowed(bytes)),
        PgType::Uuid if bytes.len() == 16 => Datum::Bytes(Cow::Borrowed(bytes)),
        PgType::Interval if bytes.len() == 16 => Datum::Interval(Interval {
            months: i32::from_le_bytes(bytes[..4].try_into().map_err(|_| wrong())?),
            days: i32::from_le_bytes(bytes[4..8].try_into().map_err(|_| wrong())?),
            micros: i64::from_le_bytes(bytes[8..].try_into().map_err(|_| wrong())?),
        }),
        PgType::Uuid | PgType::Interval | PgType::Unknown | PgType::Void => return Err(wrong()),
    })
}

/// An Arrow array in the making, for the type of one column.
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
            PgType::Numeric(None) => Self::Numeric(LargeBinaryBuilder::with_capacity(rows, 0)),
            PgType::Text | PgType::Varchar(_) | PgType::Name | PgType::Byte => {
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
            PgType::Unknown | PgType::Void => Self::Null(NullBuilder::new()),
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

    /// The array; the builder starts again.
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

#[cfg(test)]
mod tests;
