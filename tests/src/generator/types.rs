//! Types of columns and expressions, and the values that have broken some database once.

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::more_types::{RECORDS, Record};
use super::values;

/// A type that PostgreSQL and Quorate both have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Type {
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
    /// `numeric`, with or without a scale
    Numeric,
    /// `text`
    Text,
    /// `varchar(n)`
    Varchar,
    /// `char(n)`
    Char,
    /// `bytea`
    Bytea,
    /// `date`
    Date,
    /// `timestamp`
    Timestamp,
    /// `timestamptz`
    Timestamptz,
    /// `interval`
    Interval,
    /// `uuid`
    Uuid,
    /// One with a record.
    More(&'static Record),
}

use Type::*;

/// How many values at the front of each list are harmless: no arithmetic overflows with them.
const TAME: usize = 6;

impl Type {
    /// Every type.
    pub fn all() -> impl Iterator<Item = Type> {
        Self::COMMON.into_iter().chain(RECORDS.iter().map(More))
    }

    /// Any of them; mostly a common one.
    pub fn draw(rng: &mut StdRng) -> Type {
        match rng.random_bool(0.3) {
            true => More(&RECORDS[rng.random_range(0..RECORDS.len())]),
            false => Self::COMMON[rng.random_range(0..Self::COMMON.len())],
        }
    }

    const COMMON: [Type; 16] = [
        Bool,
        Int2,
        Int4,
        Int8,
        Float4,
        Float8,
        Numeric,
        Text,
        Varchar,
        Char,
        Bytea,
        Date,
        Timestamp,
        Timestamptz,
        Interval,
        Uuid,
    ];

    /// What a slot of a template calls it.
    pub fn slot(self) -> &'static str {
        match self {
            Bool => "bool",
            Int2 => "i2",
            Int4 => "i4",
            Int8 => "i8",
            Float4 => "f4",
            Float8 => "f8",
            Numeric => "num",
            Text => "text",
            Varchar => "varchar",
            Char => "char",
            Bytea => "bytea",
            Date => "date",
            Timestamp => "ts",
            Timestamptz => "tz",
            More(record) => record.slot,
            Interval => "iv",
            Uuid => "uuid",
        }
    }

    /// The type of that name in a template.
    pub fn of_slot(slot: &str) -> Option<Type> {
        Type::all().find(|ty| ty.slot() == slot)
    }

    /// The type's name in a cast.
    pub fn sql(self) -> &'static str {
        match self {
            Bool => "bool",
            Int2 => "int2",
            Int4 => "int4",
            Int8 => "int8",
            Float4 => "float4",
            Float8 => "float8",
            Numeric => "numeric",
            Text => "text",
            Varchar => "varchar",
            Char => "char(5)",
            Bytea => "bytea",
            Date => "date",
            Timestamp => "timestamp",
            Timestamptz => "timestamptz",
            More(record) => record.sql,
            Interval => "interval",
            Uuid => "uuid",
        }
    }

    /// The type's oid.
    pub fn oid(self) -> u32 {
        use crate::binary::oid::*;
        match self {
            Bool => BOOL,
            Int2 => INT2,
            Int4 => INT4,
            Int8 => INT8,
            Float4 => FLOAT4,
            Float8 => FLOAT8,
            Numeric => NUMERIC,
            Text => TEXT,
            Varchar => VARCHAR,
            Char => BPCHAR,
            Bytea => BYTEA,
            Date => DATE,
            Timestamp => TIMESTAMP,
            Timestamptz => TIMESTAMPTZ,
            Interval => INTERVAL,
            Uuid => UUID,
            More(record) => record.oid,
        }
    }

    /// Types of a table's column, with their modifiers.
    pub fn declared(self, rng: &mut StdRng) -> &'static str {
        let forms: &[&str] = match self {
            Numeric => &["numeric", "numeric(10,2)", "numeric(20,5)", "numeric"],
            Varchar => &["varchar(20)", "varchar", "varchar(40)"],
            Char => &["char(5)", "char(20)", "char(8)"],
            _ => return self.sql(),
        };
        forms.choose(rng).expect("each has a form")
    }

    /// Types that PostgreSQL converts into one another where one is asked for.
    pub fn family(self) -> &'static [Type] {
        match self {
            Int2 | Int4 | Int8 => &[Int2, Int4, Int8, Numeric],
            Float4 | Float8 => &[Float4, Float8, Int4],
            Numeric => &[Numeric, Int4, Int8, Float8],
            Text | Varchar | Char => &[Text, Varchar, Char],
            Date | Timestamp | Timestamptz => &[Date, Timestamp, Timestamptz],
            Bool => &[Bool],
            Bytea => &[Bytea],
            Interval => &[Interval],
            Uuid => &[Uuid],
            More(_) => &[],
        }
    }

    /// Another type of the same family, or the type itself.
    pub fn relative(self, rng: &mut StdRng) -> Type {
        *self.family().choose(rng).unwrap_or(&self)
    }

    /// Values of this type, the harmless ones first.
    pub fn values(self) -> &'static [&'static str] {
        match self {
            Bool => values::BOOL,
            Int2 => values::INT2,
            Int4 => values::INT4,
            Int8 => values::INT8,
            Float4 => values::FLOAT4,
            Float8 => values::FLOAT8,
            Numeric => values::NUMERIC,
            Text | Varchar => values::TEXT,
            Char => values::CHAR,
            Bytea => values::BYTEA,
            Date => values::DATE,
            Timestamp => values::TIMESTAMP,
            Timestamptz => values::TIMESTAMPTZ,
            Interval => values::INTERVAL,
            Uuid => values::UUID,
            More(record) => record.values,
        }
    }

    /// The plainest value, towards which examples are made smaller.
    pub fn plainest(self) -> &'static str {
        self.values()[0]
    }

    /// A value; the wild ones include extremes.
    pub fn value(self, wild: bool, rng: &mut StdRng) -> &'static str {
        let values = self.values();
        let end = if wild { values.len() } else { values.len().min(TAME) };
        values[rng.random_range(0..end)]
    }

    /// Whether a text is one of its values, and not a pattern or a format.
    pub fn accepts(self, text: &str) -> bool {
        self.values().contains(&text)
    }

    /// Whether a bare number stands for it.
    pub fn is_number(self) -> bool {
        matches!(self, Int2 | Int4 | Int8 | Float4 | Float8 | Numeric)
    }
}

/// How a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spelling {
    /// `5`, `'2024-01-01'`: the type follows from what stands around it.
    Bare,
    /// `'5'::int2`
    Cast,
    /// `date '2024-01-01'`
    Prefix,
}

/// A value in a statement, which may travel as a parameter instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The type.
    pub ty: Type,
    /// The value's text; `None` for NULL.
    pub text: Option<String>,
    /// How it is written.
    pub spelling: Spelling,
}

impl Value {
    /// A value that takes its type from its surroundings.
    pub fn bare(ty: Type, text: &str) -> Value {
        Value { ty, text: Some(text.to_owned()), spelling: Spelling::Bare }
    }

    /// As SQL.
    pub fn sql(&self) -> String {
        let Some(text) = &self.text else {
            return match self.spelling {
                Spelling::Bare => "NULL".into(),
                _ => format!("NULL::{}", self.ty.sql()),
            };
        };
        match self.spelling {
            Spelling::Bare => self.constant(text),
            Spelling::Prefix if self.ty != Char && !self.ty.sql().ends_with(']') => {
                format!("{} {}", self.ty.sql(), quoted(text))
            }
            _ => format!("{}::{}", self.constant(text), self.ty.sql()),
        }
    }

    fn constant(&self, text: &str) -> String {
        let is_plain = text.chars().all(|c| c.is_ascii_digit() || matches!(c, '.' | '-'));
        match self.ty {
            Bool => if text == "t" { "true" } else { "false" }.into(),
            ty if ty.is_number() && is_plain && text.starts_with('-') => format!("({text})"),
            ty if ty.is_number() && is_plain => text.into(),
            _ => quoted(text),
        }
    }
}

/// A string constant; one with line breaks is written in one line.
pub fn quoted(text: &str) -> String {
    if text.contains(['\n', '\t']) {
        let escaped = text.replace('\\', "\\\\").replace('\n', "\\n").replace('\t', "\\t");
        return format!("E'{}'", escaped.replace('\'', "''"));
    }
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_in_every_spelling() {
        let value = |ty, text: &str, spelling| Value { ty, text: Some(text.into()), spelling };
        assert_eq!(value(Int2, "-1", Spelling::Cast).sql(), "(-1)::int2");
        assert_eq!(value(Date, "infinity", Spelling::Prefix).sql(), "date 'infinity'");
        assert_eq!(value(Text, "o'k\n\\", Spelling::Bare).sql(), "E'o''k\\n\\\\'");
        assert_eq!(value(Float8, "1e+15", Spelling::Bare).sql(), "'1e+15'");
        let null = Value { ty: Uuid, text: None, spelling: Spelling::Cast };
        assert_eq!(null.sql(), "NULL::uuid");
    }

    #[test]
    fn slots_name_their_types() {
        for ty in Type::all() {
            assert_eq!(Type::of_slot(ty.slot()), Some(ty));
        }
        assert_eq!(Type::of_slot("small"), None);
    }
}
