//! How PostgreSQL's own catalog is laid out. `layout.txt` has its tables, each with its oid and its
//! columns; what Quorate does not know of a column, or has no rows for, gets an empty default
//! value. `information.txt` has the views of `information_schema`, whose unknown columns are NULL.

use quorate_types::keyenc::Datum;
use std::collections::HashMap;
use std::sync::LazyLock;

use quorate_types::{Element, PgType};

/// The schema of the SQL standard's views.
pub const INFORMATION_SCHEMA: &str = "information_schema";

/// The one role there is.
pub const OWNER_OID: u32 = 10;

/// A table of `pg_catalog`.
#[derive(Debug)]
pub struct Layout {
    /// The table's oid.
    pub oid: u32,
    /// The table's columns.
    pub columns: Vec<(&'static str, PgType)>,
}

static LAYOUTS: LazyLock<HashMap<&'static str, Layout>> = LazyLock::new(|| {
    let layout = |line: &'static str| {
        let mut words = line.split(' ');
        let (name, oid) = (words.next()?, words.next()?.parse().ok()?);
        let column =
            |word: &'static str| word.split_once(':').map(|(name, ty)| (name, type_of(ty)));
        Some((name, Layout { oid, columns: words.filter_map(column).collect() }))
    };
    include_str!("layout.txt").lines().filter_map(layout).collect()
});

/// The columns of the views of `information_schema`. A column without a type is a text.
static INFORMATION: LazyLock<HashMap<&'static str, Vec<(&'static str, PgType)>>> =
    LazyLock::new(|| {
        let column = |word: &'static str| {
            word.split_once(':').map_or((word, PgType::Text), |(name, ty)| (name, type_of(ty)))
        };
        let view = |line: &'static str| {
            let (name, columns) = line.split_once(' ')?;
            Some((name, columns.split(' ').map(column).collect()))
        };
        include_str!("information.txt").lines().filter_map(view).collect()
    });

/// The columns that PostgreSQL has in a relation of a system schema; none if it is not known.
pub fn columns(schema: &str, name: &str) -> &'static [(&'static str, PgType)] {
    match schema {
        INFORMATION_SCHEMA => INFORMATION.get(name).map_or(&[], Vec::as_slice),
        _ => of(name).map_or(&[], |layout| &layout.columns),
    }
}

/// The type that stands for one of PostgreSQL's: functions are represented by their oids.
fn type_of(name: &str) -> PgType {
    match name {
        "char" => PgType::Byte,
        "regproc" | "xid" => PgType::Oid,
        "int2vector" => PgType::Array(Element::Int2Vector),
        "oidvector" => PgType::Array(Element::OidVector),
        "_oid" => PgType::Array(Element::Oid),
        "_int2" => PgType::Array(Element::Int2),
        "_text" | "_char" | "_aclitem" => PgType::Array(Element::Text),
        name => PgType::by_name(name).unwrap_or(PgType::Text),
    }
}

/// The layout of a table.
pub fn of(table: &str) -> Option<&'static Layout> {
    LAYOUTS.get(table)
}

/// All tables with their oids.
pub fn all() -> impl Iterator<Item = (&'static str, u32)> {
    LAYOUTS.iter().map(|(name, layout)| (*name, layout.oid))
}

/// The oid of a table.
pub fn oid_of(table: &str) -> Option<u32> {
    of(table).map(|layout| layout.oid)
}

fn text(value: &str) -> Datum<'static> {
    value.to_owned().into()
}

/// What a column has in rows that were made without it.
pub fn missing(column: &str, ty: PgType) -> Datum<'static> {
    match (column, ty) {
        ("typstorage" | "attstorage", _) => text("p"),
        ("typalign" | "attalign", _) => text("i"),
        (column, PgType::Oid) if column.ends_with("owner") => Datum::Int(i64::from(OWNER_OID)),
        (_, PgType::Bool) => Datum::Bool(false),
        (_, PgType::Int2) => Datum::Int(0),
        (_, PgType::Int4) => Datum::Int(0),
        (_, PgType::Int8) => Datum::Int(0),
        (_, PgType::Oid) => Datum::Int(0),
        (_, PgType::Name | PgType::Byte) => text(""),
        _ => Datum::Null,
    }
}
