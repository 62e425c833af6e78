//! PostgreSQL's types, and how their values are represented in Arrow arrays.
//!
//! | type | Arrow | notes |
//! |---|---|---|
//! | `bool`, `int2`, `int4`, `int8`, `float4`, `float8` | the same | |
//! | `numeric(p,s)`, p ≤ 38 | `Decimal128(p, s)` | every value shows `s` digits |
//! | `numeric` | `LargeBinary` | a value and the digits it shows, see [`numeric`] |
//! | `text`, `varchar`, `varchar(n)`, `name`, `"char"` | `Utf8` | |
//! | `char(n)` | `LargeUtf8` | padded with blanks to `n` characters |
//! | `bytea` | `Binary` | |
//! | `date` | `Date32` | `i32::MIN`/`MAX` are `-infinity`/`infinity` |
//! | `timestamp`, `timestamptz` | `Timestamp(us)`, with `+00:00` | `i64::MIN`/`MAX` likewise |
//! | `uuid` | `FixedSizeBinary(16)` | |
//! | `timestamp(p)` and its kin | as without | see [`rounded`] |
//! | `interval` | `Interval(MonthDayNano)` | whole microseconds |
//! | `oid`, `regtype` | `UInt32` | |
//! | `time` | `Time64(us)` | |
//! | `json`, `jsonb` | `Utf8View` | the text; that of `jsonb` is its normal form, see [`json`] |
//! | arrays | `BinaryView` | see [`mod@array`] |
//! | `citext`, `inet`, `tsvector` and others | `BinaryView` | see [`simple`] |
//! | enumerated types | `Time64(ns)` | the place of a label, see [`enums`] |
//! | unknown | `Null` | a literal or parameter nothing has given a type yet |
//!
//! Each Arrow type stands for one PostgreSQL type or a family whose members compare alike, so that
//! an expression's type can be derived from its Arrow type alone. A column's exact type is stored
//! in its field's metadata, under [`TYPE_KEY`].
//!
//! This is the lowest of the planner's crates, so it also holds what all of them need: errors
//! ([`error`]), values and keys ([`keyenc`]), and the limits of a statement ([`watchdog`],
//! [`memory`], [`allocator`]).
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod abbreviations;
pub mod allocator;
pub mod array;
pub mod binary;
pub mod built_in;
pub mod cell;
pub mod clock_time;
pub mod collation;
pub mod column;
pub mod datetime;
pub mod digits;
pub mod element;
pub mod encodings;
pub mod enums;
pub mod error;
mod fields;
pub mod float_arrays;
pub mod fulltext;
pub mod hash;
pub mod interval_fields;
pub mod interval_text;
pub mod intervals;
pub mod json;
pub mod json_flags;
pub mod jsonpath;
pub mod keyenc;
pub mod keywords;
pub mod letters;
pub mod locale;
pub mod memory;
pub mod moment;
pub mod names;
pub mod notice;
pub mod numeric;
pub mod order;
pub mod pattern;
pub mod powers;
pub mod pseudo;
pub mod quotes;
pub mod recode;
pub mod relations;
pub mod rounded;
pub mod simple;
pub mod style;
pub mod template;
pub mod text;
pub mod value;
pub mod watchdog;
pub mod whole;
mod xpath;
pub mod zone;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};
pub use cell::{Format, encode_cell, parse_value};
pub use element::Element;
pub use enums::EnumType;
use interval_fields::Fields;
pub use relations::Reg;
pub use simple::Simple;
pub use simple::composite::RowType;
pub use simple::user_range::UserRange;
pub use style::FormatSettings;
pub use zone::Zone;

use crate::error::{SqlError, SqlResult, SqlState};

/// Metadata key of an Arrow field under which the PostgreSQL type of a column is kept.
pub const TYPE_KEY: &str = "quorate.type";

/// Digits of the longest `numeric(p,s)` that is stored as an integer.
pub const NUMERIC_PRECISION_MAX: u32 = 38;

/// Characters a `varchar(n)` or `char(n)` may have (PostgreSQL's own limit).
pub const CHARACTERS_MAX: u32 = 10_485_760;

/// Digits that a second has at most.
pub const DIGITS_MAX: u8 = 6;

/// The digits of an interval that has fields and no precision.
pub const DIGITS_UNSTATED: u8 = u8::MAX;

/// A type that accepts a fractional-second precision.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub enum Moment {
    /// `time`
    Time,
    /// `timetz`
    TimeTz,
    /// `timestamp`
    Timestamp,
    /// `timestamptz`
    TimestampTz,
    /// `interval`
    Interval,
    /// `interval` with fields
    Fields(Fields),
}

impl Moment {
    /// The type with all digits.
    pub fn ty(self) -> PgType {
        match self {
            Self::Time => PgType::Time,
            Self::TimeTz => PgType::Simple(Simple::TimeTz),
            Self::Timestamp => PgType::Timestamp,
            Self::TimestampTz => PgType::TimestampTz,
            Self::Interval | Self::Fields(_) => PgType::Interval,
        }
    }

    /// Returns the variant for a type, if there is one.
    pub fn of(ty: PgType) -> Option<Self> {
        let all = [Self::Time, Self::TimeTz, Self::Timestamp, Self::TimestampTz, Self::Interval];
        all.into_iter().find(|one| one.ty() == ty)
    }

    /// The modifier as PostgreSQL packs it.
    pub fn typmod(self, digits: u8) -> i32 {
        match self {
            // All fields, from years to seconds.
            Self::Interval => 0x7FFF << 16 | i32::from(digits),
            Self::Fields(fields) if digits == DIGITS_UNSTATED => fields.mask() << 16 | 0xFFFF,
            Self::Fields(fields) => fields.mask() << 16 | i32::from(digits),
            _ => i32::from(digits),
        }
    }
}

/// A PostgreSQL type with its modifier.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub enum PgType {
    /// `boolean`
    Bool,
    /// `smallint`
    Int2,
    /// `integer`
    Int4,
    /// `bigint`
    Int8,
    /// `real`
    Float4,
    /// `double precision`
    Float8,
    /// `numeric(p,s)`, or `numeric` without limits
    Numeric(Option<(u8, i8)>),
    /// `text`
    Text,
    /// `varchar(n)`, or `varchar` without limit
    Varchar(Option<u32>),
    /// `char(n)`, or `bpchar` without length
    Char(Option<u32>),
    /// `name`
    Name,
    /// `bytea`
    Bytea,
    /// `date`
    Date,
    /// `timestamp without time zone`
    Timestamp,
    /// `timestamp with time zone`
    TimestampTz,
    /// `uuid`
    Uuid,
    /// `interval`
    Interval,
    /// `oid`
    Oid,
    /// `"char"`: one byte, which PostgreSQL's catalog uses
    Byte,
    /// `regtype`: the oid of a type, shown as its name
    RegType,
    /// Not known yet: a string literal or parameter that nothing gave a type
    Unknown,
    /// `void`, whose only value is [`keyenc::Datum::VOID`]
    Void,
    /// `json`: a text
    Json,
    /// `jsonb`
    Jsonb,
    /// `time without time zone`
    Time,
    /// An array
    Array(Element),
    /// A type with labels that a user made
    Enum(EnumType),
    /// A type defined by a record in `simple`
    Simple(Simple),
    /// A time type with this fractional-second precision
    Rounded(Moment, u8),
    /// `regclass`: the oid of a relation, shown as its name
    RegClass,
    /// `numeric(p,s)` with more than 38 digits, or a scale outside `0..=p`. Its values are stored
    /// as those of `numeric`. Only definitions and results have this type, and no expression.
    Wide(u16, i16),
}

/// What PostgreSQL calls the types in SQL, for [`PgType::by_name`].
const NAMES: &[(&str, PgType)] = &[
    ("bool", PgType::Bool),
    ("boolean", PgType::Bool),
    ("int2", PgType::Int2),
    ("smallint", PgType::Int2),
    ("int4", PgType::Int4),
    ("int", PgType::Int4),
    ("integer", PgType::Int4),
    ("int8", PgType::Int8),
    ("bigint", PgType::Int8),
    ("float4", PgType::Float4),
    ("real", PgType::Float4),
    ("float8", PgType::Float8),
    ("double precision", PgType::Float8),
    ("numeric", PgType::Numeric(None)),
    ("decimal", PgType::Numeric(None)),
    ("text", PgType::Text),
    ("varchar", PgType::Varchar(None)),
    ("character varying", PgType::Varchar(None)),
    ("char", PgType::Char(Some(1))),
    ("character", PgType::Char(Some(1))),
    ("bpchar", PgType::Char(None)),
    ("name", PgType::Name),
    ("bytea", PgType::Bytea),
    ("date", PgType::Date),
    ("timestamp", PgType::Timestamp),
    ("timestamp without time zone", PgType::Timestamp),
    ("timestamptz", PgType::TimestampTz),
    ("timestamp with time zone", PgType::TimestampTz),
    ("uuid", PgType::Uuid),
    ("interval", PgType::Interval),
    ("oid", PgType::Oid),
    ("\"char\"", PgType::Byte),
    ("regtype", PgType::RegType),
    ("regclass", PgType::RegClass),
    ("unknown", PgType::Unknown),
    ("void", PgType::Void),
    ("json", PgType::Json),
    ("jsonb", PgType::Jsonb),
    ("time", PgType::Time),
    ("time without time zone", PgType::Time),
];

impl PgType {
    /// The type's oid in `pg_type`.
    pub fn oid(&self) -> u32 {
        match self {
            PgType::Bool => 16,
            PgType::Bytea => 17,
            PgType::Byte => 18,
            PgType::Name => 19,
            PgType::Int8 => 20,
            PgType::Int2 => 21,
            PgType::Int4 => 23,
            PgType::Text => 25,
            PgType::Oid => 26,
            PgType::Float4 => 700,
            PgType::Float8 => 701,
            PgType::Unknown => 705,
            PgType::Char(_) => 1042,
            PgType::Varchar(_) => 1043,
            PgType::Date => 1082,
            PgType::Timestamp => 1114,
            PgType::TimestampTz => 1184,
            PgType::Interval => 1186,
            PgType::Numeric(_) | PgType::Wide(..) => 1700,
            PgType::RegType => 2206,
            PgType::RegClass => 2205,
            PgType::Void => 2278,
            PgType::Uuid => 2950,
            PgType::Json => 114,
            PgType::Jsonb => 3802,
            PgType::Time => 1083,
            PgType::Array(element) => element.array_oid(),
            PgType::Enum(enum_type) => enum_type.def().oid,
            PgType::Simple(simple) => simple.record().oids.0,
            PgType::Rounded(moment, _) => moment.ty().oid(),
        }
    }

    /// The type of an oid, without modifier; `None` for types Quorate does not have.
    pub fn by_oid(oid: u32) -> Option<PgType> {
        if oid == 1042 {
            return Some(PgType::Char(None));
        }
        // Stored values may have these oids for `citext` and its array.
        let oid = if matches!(oid, 9_900 | 9_901) { oid + 6_000 } else { oid };
        let array = || Element::by_array_oid(oid).map(PgType::Array);
        let known = NAMES.iter().map(|(_, ty)| *ty).find(|ty| ty.oid() == oid);
        let simple = || simple::RECORDS.iter().find(|record| record.oids.0 == oid);
        let simple = || simple().map(|record| PgType::Simple(record.ty));
        known
            .or_else(simple)
            .or_else(array)
            .or_else(|| {
                let known = EnumType::by_oid(oid)?;
                let array = PgType::Array(Element::Enum(known));
                Some(if known.def().oid == oid { PgType::Enum(known) } else { array })
            })
            .or_else(|| RowType::by_oid(oid))
            .or_else(|| UserRange::by_oid(oid))
    }

    /// The type of a name in lower case, without modifier (`char` is `char(1)`).
    pub fn by_name(name: &str) -> Option<PgType> {
        if name.starts_with('_') {
            return Element::by_array_typname(name).map(PgType::Array);
        }
        if let Some(element) = name.strip_suffix("[]") {
            return Element::of(Self::by_name(element)?).map(PgType::Array);
        }
        let known = NAMES.iter().find(|(known, _)| *known == name).map(|(_, ty)| *ty);
        known
            .or_else(|| Simple::by_name(name).map(PgType::Simple))
            .or_else(|| Element::by_array_typname(name).map(PgType::Array))
    }

    /// `atttypmod`: the modifier as PostgreSQL packs it, −1 for none.
    pub fn typmod(&self) -> i32 {
        let packed = match self {
            PgType::Numeric(Some((p, s))) => ((u32::from(*p)) << 16 | u32::from(*s as u8)) + 4,
            PgType::Wide(p, s) => (u32::from(*p) << 16 | u32::from(*s as u16 & 0x7FF)) + 4,
            PgType::Varchar(Some(n)) | PgType::Char(Some(n)) => n + 4,
            PgType::Simple(Simple::Collated(text)) => return text.base().typmod(),
            PgType::Simple(simple) if let Some(n) = simple.length() => n,
            PgType::Array(element) => return element.ty().typmod(),
            PgType::Rounded(moment, digits) => return moment.typmod(*digits),
            _ => return -1,
        };
        i32::try_from(packed).unwrap_or(-1)
    }

    /// `typlen`: bytes of a value in PostgreSQL, −1 for a varying number.
    pub fn typlen(&self) -> i16 {
        match self {
            PgType::Bool | PgType::Byte => 1,
            PgType::Int2 => 2,
            PgType::Int4
            | PgType::Float4
            | PgType::Date
            | PgType::Oid
            | PgType::RegType
            | PgType::RegClass
            | PgType::Enum(_)
            | PgType::Void => 4,
            PgType::Int8
            | PgType::Float8
            | PgType::Timestamp
            | PgType::TimestampTz
            | PgType::Time => 8,
            PgType::Uuid | PgType::Interval => 16,
            PgType::Name => 64,
            PgType::Unknown => -2,
            PgType::Simple(simple) => simple.record().length,
            PgType::Rounded(moment, _) => moment.ty().typlen(),
            _ => -1,
        }
    }

    /// The name in `pg_type`: `int4`, `bpchar`, ….
    pub fn typname(&self) -> &'static str {
        match self {
            PgType::Bool => "bool",
            PgType::Int2 => "int2",
            PgType::Int4 => "int4",
            PgType::Int8 => "int8",
            PgType::Float4 => "float4",
            PgType::Float8 => "float8",
            PgType::Numeric(_) | PgType::Wide(..) => "numeric",
            PgType::Text => "text",
            PgType::Varchar(_) => "varchar",
            PgType::Char(_) => "bpchar",
            PgType::Name => "name",
            PgType::Bytea => "bytea",
            PgType::Date => "date",
            PgType::Timestamp => "timestamp",
            PgType::TimestampTz => "timestamptz",
            PgType::Uuid => "uuid",
            PgType::Interval => "interval",
            PgType::Oid => "oid",
            PgType::Byte => "char",
            PgType::RegType => "regtype",
            PgType::RegClass => "regclass",
            PgType::Unknown => "unknown",
            PgType::Void => "void",
            PgType::Json => "json",
            PgType::Jsonb => "jsonb",
            PgType::Time => "time",
            PgType::Array(element) => element.array_typname(),
            PgType::Enum(enum_type) => enum_type.def().name.local(),
            PgType::Simple(simple) => simple.record().name,
            PgType::Rounded(moment, _) => moment.ty().typname(),
        }
    }

    /// The name without modifier that messages use: `integer`, `character varying`, ….
    pub fn sql_name(&self) -> &'static str {
        match self {
            PgType::Bool => "boolean",
            PgType::Int2 => "smallint",
            PgType::Int4 => "integer",
            PgType::Int8 => "bigint",
            PgType::Float4 => "real",
            PgType::Float8 => "double precision",
            PgType::Varchar(_) => "character varying",
            PgType::Char(_) => "character",
            PgType::Byte => "\"char\"",
            PgType::Timestamp => "timestamp without time zone",
            PgType::TimestampTz => "timestamp with time zone",
            PgType::Time => "time without time zone",
            PgType::Array(element) => element.array_sql_name(),
            PgType::Enum(enum_type) => enum_type.sql_name(),
            PgType::Simple(simple) => simple.record().sql_names.0,
            PgType::Rounded(moment, _) => moment.ty().sql_name(),
            other => other.typname(),
        }
    }

    /// How values lie in Arrow arrays.
    pub fn arrow(&self) -> DataType {
        match self {
            PgType::Bool => DataType::Boolean,
            PgType::Int2 => DataType::Int16,
            PgType::Int4 => DataType::Int32,
            PgType::Int8 => DataType::Int64,
            PgType::Float4 => DataType::Float32,
            PgType::Float8 => DataType::Float64,
            PgType::Numeric(Some((p, s))) => DataType::Decimal128(*p, *s),
            PgType::Numeric(None) | PgType::Wide(..) => DataType::LargeBinary,
            PgType::Text | PgType::Varchar(_) | PgType::Name | PgType::Byte => DataType::Utf8,
            PgType::Char(_) => DataType::LargeUtf8,
            PgType::Bytea => DataType::Binary,
            PgType::Date => DataType::Date32,
            PgType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            PgType::TimestampTz => {
                DataType::Timestamp(TimeUnit::Microsecond, Some(Arc::from("+00:00")))
            }
            PgType::Uuid => DataType::FixedSizeBinary(16),
            PgType::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
            PgType::Oid | PgType::RegType | PgType::RegClass => DataType::UInt32,
            PgType::Unknown => DataType::Null,
            PgType::Void => DataType::Utf8,
            PgType::Json | PgType::Jsonb => DataType::Utf8View,
            PgType::Time => DataType::Time64(TimeUnit::Microsecond),
            PgType::Array(_) | PgType::Simple(_) => DataType::BinaryView,
            PgType::Enum(_) => DataType::Time64(TimeUnit::Nanosecond),
            PgType::Rounded(moment, _) => moment.ty().arrow(),
        }
    }

    /// The PostgreSQL type of an expression of an Arrow type; `None` for Arrow types that no
    /// expression of ours has.
    pub fn of_arrow(ty: &DataType) -> Option<PgType> {
        Some(match ty {
            DataType::Boolean => PgType::Bool,
            DataType::Int16 => PgType::Int2,
            DataType::Int32 => PgType::Int4,
            DataType::Int64 => PgType::Int8,
            DataType::Float32 => PgType::Float4,
            DataType::Float64 => PgType::Float8,
            DataType::Decimal128(p, s) => PgType::Numeric(Some((*p, *s))),
            DataType::LargeBinary => PgType::Numeric(None),
            DataType::Utf8 => PgType::Text,
            DataType::LargeUtf8 => PgType::Char(None),
            DataType::Binary => PgType::Bytea,
            DataType::Date32 => PgType::Date,
            DataType::Timestamp(TimeUnit::Microsecond, None) => PgType::Timestamp,
            DataType::Timestamp(TimeUnit::Microsecond, Some(_)) => PgType::TimestampTz,
            DataType::FixedSizeBinary(16) => PgType::Uuid,
            DataType::Interval(IntervalUnit::MonthDayNano) => PgType::Interval,
            DataType::UInt32 => PgType::Oid,
            DataType::Null => PgType::Unknown,
            DataType::Utf8View => PgType::Jsonb,
            DataType::BinaryView => PgType::Array(Element::Text),
            DataType::Time64(TimeUnit::Microsecond) => PgType::Time,
            DataType::Time64(TimeUnit::Nanosecond) => PgType::Enum(EnumType::any()),
            _ => return None,
        })
    }

    /// The PostgreSQL type of a field: the one in its metadata if that agrees with its Arrow type.
    pub fn of_field(field: &Field) -> SqlResult<PgType> {
        if let Some(named) = Self::named_on(field) {
            return Ok(named);
        }
        Self::of_arrow(field.data_type()).ok_or_else(|| {
            SqlError::unsupported(format_args!("a value of type {}", field.data_type()))
        })
    }

    /// The type in a field's metadata.
    fn named_on(field: &Field) -> Option<PgType> {
        let named = Self::parse_display(field.metadata().get(TYPE_KEY)?)?;
        (named.arrow() == *field.data_type()).then_some(named)
    }

    /// An Arrow field of this type that remembers it.
    pub fn field(&self, name: impl Into<String>, nullable: bool) -> Field {
        Field::new(name, self.arrow(), nullable).with_metadata(self.metadata())
    }

    /// The metadata that makes a field remember this type.
    pub fn metadata(&self) -> HashMap<String, String> {
        HashMap::from([(TYPE_KEY.to_owned(), self.tag())])
    }

    /// The type's tag in field metadata or in a call. [`PgType::parse_display`] parses it.
    pub fn tag(&self) -> String {
        match self {
            PgType::Enum(enum_type) => enum_type.tag(),
            PgType::Simple(Simple::Row(row_type)) => row_type.tag(),
            _ if let Some((range, is_multi)) = UserRange::in_type(*self) => range.tag(is_multi),
            PgType::Simple(Simple::Collated(text)) => text.tag(),
            PgType::Array(element) if !element.is_vector() => format!("{}[]", element.ty().tag()),
            other => other.to_string(),
        }
    }

    /// The type from a tag: `numeric(12,2)`, `character varying(16)`, ….
    pub fn parse_display(text: &str) -> Option<PgType> {
        if let Some(enum_type) = EnumType::tagged(text) {
            return Some(PgType::Enum(enum_type));
        }
        if let Some(row_type) = RowType::tagged(text) {
            return Some(row_type.ty());
        }
        if let Some(range) = UserRange::tagged(text) {
            return Some(range);
        }
        if let Some(collated) = collation::Collated::tagged(text) {
            return Some(collated.ty());
        }
        if let Some(element) = text.strip_suffix("[]") {
            return Element::of(Self::parse_display(element)?).map(PgType::Array);
        }
        let Some((name, rest)) = text.split_once('(') else {
            return match text {
                "character" => Some(PgType::Char(None)),
                _ => Self::with_modifiers(text, &[]).ok()?,
            };
        };
        // `time(3) with time zone`
        let (numbers, more) = rest.split_once(')')?;
        let numbers: Vec<i64> =
            numbers.split(',').map(str::parse).collect::<Result<_, _>>().ok()?;
        Self::with_modifiers(&format!("{name}{more}"), &numbers).ok()?
    }

    /// The type of a name with modifiers in brackets; `Ok(None)` if there is no such type.
    pub fn with_modifiers(name: &str, modifiers: &[i64]) -> SqlResult<Option<PgType>> {
        if let Some(fields) = name.strip_prefix("interval ").and_then(Fields::named) {
            let digits = match Self::with_modifiers("interval", modifiers)? {
                Some(PgType::Rounded(_, digits)) => digits,
                _ => DIGITS_UNSTATED,
            };
            return Ok(Some(PgType::Rounded(Moment::Fields(fields), digits)));
        }
        let Some(ty) = Self::by_name(name) else { return Ok(None) };
        let invalid = |message: String| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
        Ok(Some(match (ty, modifiers) {
            (ty, []) => ty,
            (PgType::Numeric(_), [p]) => Self::numeric(*p, 0)?,
            (PgType::Numeric(_), [p, s]) => Self::numeric(*p, *s)?,
            (PgType::Varchar(_) | PgType::Char(_), [n]) => {
                let short = ty.typname().trim_start_matches("bp");
                if *n < 1 {
                    return Err(invalid(format!("length for type {short} must be at least 1")));
                }
                if *n > i64::from(CHARACTERS_MAX) {
                    return Err(invalid(format!(
                        "length for type {short} cannot exceed {CHARACTERS_MAX}"
                    )));
                }
                let n = u32::try_from(*n).unwrap_or(CHARACTERS_MAX);
                if matches!(ty, PgType::Char(_)) {
                    PgType::Char(Some(n))
                } else {
                    PgType::Varchar(Some(n))
                }
            }
            (
                PgType::Simple(
                    simple @ (Simple::Bit(_)
                    | Simple::VarBit(_)
                    | Simple::Vector(_)
                    | Simple::HalfVec(_)),
                ),
                [n],
            ) => {
                let (name, most) = match simple {
                    Simple::Vector(_) | Simple::HalfVec(_) => {
                        (ty.typname(), simple::vector::DIMENSIONS_MAX)
                    }
                    _ => (ty.typname(), simple::bits::BITS_MAX),
                };
                let n = u32::try_from(*n).ok().filter(|n| (1..=most).contains(n));
                let wrong = || invalid(format!("length for type {name} must be from 1 to {most}"));
                PgType::Simple(simple.with_length(Some(n.ok_or_else(wrong)?)))
            }
            (ty, [digits]) if let Some(moment) = Moment::of(ty) => {
                let many = |_| {
                    invalid(format!(
                        "{}({digits}) precision must not be negative",
                        ty.typname().to_uppercase()
                    ))
                };
                let digits = u64::try_from(*digits).map_err(many)?;
                PgType::Rounded(
                    moment,
                    u8::try_from(digits).map_or(DIGITS_MAX, |d| d.min(DIGITS_MAX)),
                )
            }
            _ => {
                return Err(SqlError::syntax(format!(
                    "type modifier is not allowed for type \"{}\"",
                    ty.typname()
                )));
            }
        }))
    }

    fn numeric(precision: i64, scale: i64) -> SqlResult<PgType> {
        if !(1..=1000).contains(&precision) {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("NUMERIC precision {precision} must be between 1 and 1000"),
            ));
        }
        if !(-1000..=1000).contains(&scale) {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("NUMERIC scale {scale} must be between -1000 and 1000"),
            ));
        }
        if precision > i64::from(NUMERIC_PRECISION_MAX) || scale < 0 || scale > precision {
            return Ok(PgType::Wide(precision as u16, scale as i16));
        }
        let narrow = |n: i64| u8::try_from(n).unwrap_or(NUMERIC_PRECISION_MAX as u8);
        Ok(PgType::Numeric(Some((narrow(precision), narrow(scale) as i8))))
    }

    /// Whether the type is `text`, `varchar`, `char` or `name`.
    pub fn is_string(&self) -> bool {
        matches!(self, PgType::Text | PgType::Varchar(_) | PgType::Char(_) | PgType::Name)
    }

    /// Whether the type's values are oids.
    pub fn is_oid(&self) -> bool {
        matches!(self, PgType::Oid | PgType::RegType | PgType::RegClass)
    }

    /// Whether the type is a number.
    pub fn is_number(&self) -> bool {
        self.is_integer()
            || matches!(self.plain(), PgType::Float4 | PgType::Float8 | PgType::Numeric(_))
    }

    /// Whether the type is `smallint`, `integer` or `bigint`.
    pub fn is_integer(&self) -> bool {
        matches!(self, PgType::Int2 | PgType::Int4 | PgType::Int8)
    }

    /// The type with the fractional-second precision of a modifier.
    #[must_use]
    pub fn with_digits(&self, typmod: i64) -> PgType {
        let digits = u8::try_from(typmod & 0xFFFF).ok().filter(|_| typmod >= 0);
        let rounded = |ty: PgType| match (ty, Moment::of(ty)) {
            (PgType::Simple(simple), None) => {
                Some(PgType::Simple(simple.with_length(typmod.try_into().ok())))
            }
            (PgType::Interval, _) if let Some(fields) = Fields::in_modifier(typmod) => {
                Some(PgType::Rounded(Moment::Fields(fields), digits.unwrap_or(DIGITS_UNSTATED)))
            }
            (_, moment) => Some(PgType::Rounded(moment?, digits?)),
        };
        let found = match self {
            PgType::Array(element) => {
                rounded(element.ty()).and_then(Element::of).map(PgType::Array)
            }
            ty => rounded(*ty),
        };
        found.unwrap_or(*self)
    }

    /// The type without a modifier that only rounds its values, and changes nothing in their bytes.
    #[must_use]
    pub fn plain(&self) -> PgType {
        match self {
            PgType::Wide(..) => PgType::Numeric(None),
            PgType::Rounded(moment, _) => moment.ty(),
            other => *other,
        }
    }

    /// The type without a collation.
    #[must_use]
    pub fn uncollated(&self) -> PgType {
        collation::Collated::in_type(*self).map_or(*self, collation::Collated::base)
    }

    /// The type without its modifier.
    #[must_use]
    pub fn without_modifier(&self) -> PgType {
        match self {
            PgType::Numeric(_) => PgType::Numeric(None),
            PgType::Varchar(_) => PgType::Varchar(None),
            PgType::Char(_) => PgType::Char(None),
            PgType::Array(element) => PgType::Array(element.without_modifier()),
            PgType::Simple(simple) => PgType::Simple(simple.with_length(None)),
            other => other.plain(),
        }
    }
}

/// As `format_type` writes it: `numeric(12,2)`, `character varying(16)`, ….
impl PgType {
    /// Whether the type is an enumerated type, a composite type or a user's type of ranges.
    pub fn is_of_a_user(&self) -> bool {
        matches!(self, PgType::Enum(_) | PgType::Simple(Simple::Row(_)))
            || UserRange::in_type(*self).is_some()
    }
}

impl fmt::Display for PgType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PgType::Char(None) => f.write_str("bpchar"),
            PgType::Simple(Simple::Collated(text)) => text.base().fmt(f),
            PgType::Simple(simple) if let Some(n) = simple.length() => {
                write!(f, "{}({n})", self.sql_name())
            }
            PgType::Wide(p, s) => write!(f, "numeric({p},{s})"),
            PgType::Numeric(Some((p, s))) => write!(f, "numeric({p},{s})"),
            PgType::Varchar(Some(n)) | PgType::Char(Some(n)) => {
                write!(f, "{}({n})", self.sql_name())
            }
            PgType::Array(element) if !element.is_vector() => write!(f, "{}[]", element.ty()),
            PgType::Rounded(Moment::Fields(fields), DIGITS_UNSTATED) => {
                write!(f, "interval {}", fields.words())
            }
            PgType::Rounded(Moment::Fields(fields), digits) => {
                write!(f, "interval {}({digits})", fields.words())
            }
            PgType::Rounded(moment, digits) => {
                let name = moment.ty().sql_name();
                let (word, rest) = name.split_once(' ').unwrap_or((name, ""));
                write!(f, "{word}({digits}){}{rest}", if rest.is_empty() { "" } else { " " })
            }
            other => f.write_str(other.sql_name()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_remembers_its_type() {
        for (_, ty) in NAMES {
            let ty = match ty {
                PgType::Varchar(_) => PgType::Varchar(Some(7)),
                PgType::Numeric(_) => PgType::Numeric(Some((12, 2))),
                other => *other,
            };
            assert_eq!(PgType::of_field(&ty.field("f", true)).expect("a known type"), ty);
        }
    }

    #[test]
    fn modifiers_are_packed_as_postgres_packs_them() {
        assert_eq!(PgType::Numeric(Some((12, 2))).typmod(), 786_438);
        assert_eq!(PgType::Varchar(Some(16)).typmod(), 20);
        assert_eq!(PgType::Int4.typmod(), -1);
        assert_eq!(PgType::by_oid(1042), Some(PgType::Char(None)));
    }

    #[test]
    fn impossible_modifiers_are_refused() {
        let state = |name, modifiers: &[i64]| {
            PgType::with_modifiers(name, modifiers).map_err(|e| e.sqlstate.to_string())
        };
        assert_eq!(state("varchar", &[0]), Err("22023".into()));
        assert_eq!(state("numeric", &[0]), Err("22023".into()));
        assert_eq!(state("numeric", &[50, 2]), Ok(Some(PgType::Wide(50, 2))));
        assert_eq!(state("int4", &[3]), Err("42601".into()));
        assert_eq!(state("nothing", &[3]), Ok(None));
    }
}
