//! The types that arrays can have as elements. (A [`PgType`] is copied everywhere, so an array's
//! names its element by value.)

use serde::{Deserialize, Serialize};

use crate::simple::RECORDS;
use crate::{EnumType, Moment, PgType, Simple};

macro_rules! elements {
    ($($name:ident $(($modifier:ty))? => $oid:literal, $typname:literal, $sql:literal;)*) => {
        /// The type of an array's elements.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
        #[expect(missing_docs, reason = "they are those of `PgType`")]
        pub enum Element {
            $($name $(($modifier))?,)*
            Enum(EnumType),
            Simple(Simple),
            Rounded(Moment, u8),
        }

        /// OID of the array type, its name in `pg_type`, and in SQL.
        const ARRAYS: &[(Element, u32, &str, &str)] = &[
            $((elements!(@plain $name $(($modifier))?), $oid, $typname, $sql),)*
        ];
    };
    (@plain $name:ident) => { Element::$name };
    (@plain $name:ident ($modifier:ty)) => { Element::$name(None) };
}

elements! {
    Bool => 1000, "_bool", "boolean[]";
    Int2 => 1005, "_int2", "smallint[]";
    Int4 => 1007, "_int4", "integer[]";
    Int8 => 1016, "_int8", "bigint[]";
    Float4 => 1021, "_float4", "real[]";
    Float8 => 1022, "_float8", "double precision[]";
    Numeric(Option<(u8, i8)>) => 1231, "_numeric", "numeric[]";
    Text => 1009, "_text", "text[]";
    Varchar(Option<u32>) => 1015, "_varchar", "character varying[]";
    Char(Option<u32>) => 1014, "_bpchar", "character[]";
    Name => 1003, "_name", "name[]";
    Bytea => 1001, "_bytea", "bytea[]";
    Date => 1182, "_date", "date[]";
    Time => 1183, "_time", "time without time zone[]";
    Timestamp => 1115, "_timestamp", "timestamp without time zone[]";
    TimestampTz => 1185, "_timestamptz", "timestamp with time zone[]";
    Uuid => 2951, "_uuid", "uuid[]";
    Interval => 1187, "_interval", "interval[]";
    Oid => 1028, "_oid", "oid[]";
    Json => 199, "_json", "json[]";
    Jsonb => 3807, "_jsonb", "jsonb[]";
    Byte => 1002, "_char", "\"char\"[]";
    RegClass => 2210, "_regclass", "regclass[]";
    RegType => 2211, "_regtype", "regtype[]";
    Int2Vector => 22, "int2vector", "int2vector";
    OidVector => 30, "oidvector", "oidvector";
}

impl Element {
    /// The element as a type of its own.
    pub fn ty(self) -> PgType {
        match self {
            Self::Bool => PgType::Bool,
            Self::Int2 => PgType::Int2,
            Self::Int4 => PgType::Int4,
            Self::Int8 => PgType::Int8,
            Self::Float4 => PgType::Float4,
            Self::Float8 => PgType::Float8,
            Self::Numeric(digits) => PgType::Numeric(digits),
            Self::Text => PgType::Text,
            Self::Varchar(length) => PgType::Varchar(length),
            Self::Char(length) => PgType::Char(length),
            Self::Name => PgType::Name,
            Self::Bytea => PgType::Bytea,
            Self::Date => PgType::Date,
            Self::Time => PgType::Time,
            Self::Timestamp => PgType::Timestamp,
            Self::TimestampTz => PgType::TimestampTz,
            Self::Uuid => PgType::Uuid,
            Self::Interval => PgType::Interval,
            Self::Oid => PgType::Oid,
            Self::Json => PgType::Json,
            Self::Jsonb => PgType::Jsonb,
            Self::Byte => PgType::Byte,
            Self::RegClass => PgType::RegClass,
            Self::RegType => PgType::RegType,
            Self::Int2Vector => PgType::Int2,
            Self::OidVector => PgType::Oid,
            Self::Enum(enum_type) => PgType::Enum(enum_type),
            Self::Simple(simple) => PgType::Simple(simple),
            Self::Rounded(moment, digits) => PgType::Rounded(moment, digits),
        }
    }

    /// The element that is this type, if there are arrays of it.
    pub fn of(ty: PgType) -> Option<Self> {
        Some(match ty {
            PgType::Numeric(digits) => Self::Numeric(digits),
            PgType::Varchar(length) => Self::Varchar(length),
            PgType::Char(length) => Self::Char(length),
            PgType::Enum(enum_type) => Self::Enum(enum_type),
            PgType::Simple(simple) => Self::Simple(simple),
            PgType::Rounded(moment, digits) => Self::Rounded(moment, digits),
            ty => ARRAYS.iter().map(|(element, ..)| *element).find(|one| one.ty() == ty)?,
        })
    }

    /// Whether the array is one of PostgreSQL's catalog, which counts from 0 and is written
    /// without braces.
    pub fn is_vector(self) -> bool {
        matches!(self, Self::Int2Vector | Self::OidVector)
    }

    /// The element without its modifier.
    #[must_use]
    pub fn without_modifier(self) -> Self {
        match self {
            Self::Numeric(_) => Self::Numeric(None),
            Self::Varchar(_) => Self::Varchar(None),
            Self::Char(_) => Self::Char(None),
            Self::Simple(simple) => Self::Simple(simple.with_length(None)),
            Self::Rounded(moment, _) => Self::of(moment.ty()).unwrap_or(self),
            other => other,
        }
    }

    fn row(self) -> &'static (Element, u32, &'static str, &'static str) {
        let plain = self.without_modifier();
        ARRAYS.iter().find(|(element, ..)| *element == plain).expect("every element has its row")
    }

    /// The OID of the array type.
    pub fn array_oid(self) -> u32 {
        match self {
            Self::Enum(enum_type) => enum_type.def().array_oid,
            Self::Rounded(..) => self.without_modifier().array_oid(),
            Self::Simple(simple) => simple.record().oids.1,
            _ => self.row().1,
        }
    }

    /// The name of the array type in `pg_type`.
    pub fn array_typname(self) -> &'static str {
        match self {
            Self::Enum(enum_type) => enum_type.array_typname(),
            Self::Rounded(..) => self.without_modifier().array_typname(),
            Self::Simple(simple) => simple.record().array,
            _ => self.row().2,
        }
    }

    /// The name of the array type in messages.
    pub fn array_sql_name(self) -> &'static str {
        match self {
            Self::Enum(enum_type) => enum_type.array_sql_name(),
            Self::Rounded(..) => self.without_modifier().array_sql_name(),
            Self::Simple(simple) => simple.record().sql_names.1,
            _ => self.row().3,
        }
    }

    /// The element of the array type with this OID.
    pub fn by_array_oid(oid: u32) -> Option<Self> {
        let known = ARRAYS.iter().find(|(_, known, ..)| *known == oid);
        let simple = || RECORDS.iter().find(|record| record.oids.1 == oid);
        known
            .map(|(element, ..)| *element)
            .or_else(|| simple().map(|record| Self::Simple(record.ty)))
    }

    /// The element of the array type that `pg_type` calls so.
    pub fn by_array_typname(name: &str) -> Option<Self> {
        let known = ARRAYS.iter().find(|(_, _, known, _)| *known == name);
        let simple = || RECORDS.iter().find(|record| record.array == name);
        known
            .map(|(element, ..)| *element)
            .or_else(|| simple().map(|record| Self::Simple(record.ty)))
    }
}
