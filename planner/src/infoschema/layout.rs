//! The columns of the system tables: those of PostgreSQL's, and those of a few of our own.

use std::sync::OnceLock;

use quorate_catalog::built_in::{self, PG_ATTRIBUTE, PG_CLASS, Row};
use quorate_catalog::schemas::{INFORMATION_SCHEMA, PG_CATALOG, PG_CATALOG_OID};
use quorate_catalog::types::listed::column_type;
use quorate_types::PgType::{self, Bool, Byte, Int4, Int8, Name, Oid, RegClass, Text};
use quorate_types::keyenc::Datum;
use quorate_types::{Element, Simple};

use super::built_in::BuiltInRow;
use super::relation::Value;

/// The tables of `pg_catalog` that PostgreSQL lacks.
const OURS: [(&str, &[(&str, PgType)]); 5] = [
    (
        "pg_get_catalog_foreign_keys",
        &[
            ("fktable", RegClass),
            ("fkcols", PgType::Array(Element::Text)),
            ("pktable", RegClass),
            ("pkcols", PgType::Array(Element::Text)),
            ("is_array", Bool),
            ("is_opt", Bool),
        ],
    ),
    (
        "pg_get_keywords",
        &[
            ("word", Text),
            ("catcode", Byte),
            ("barelabel", Bool),
            ("catdesc", Text),
            ("baredesc", Text),
        ],
    ),
    (
        "pg_shard_advice",
        &[
            ("datname", Name),
            ("usename", Name),
            ("query", Text),
            ("calls", Int8),
            ("commits_in_ranges", Int8),
            ("tables", Text),
            ("advice", Text),
            ("remark", Text),
        ],
    ),
    (
        "quorate_partitions",
        &[
            ("quorate_root", Oid),
            ("relid", RegClass),
            ("parentrelid", RegClass),
            ("isleaf", Bool),
            ("level", Int4),
        ],
    ),
    (
        "quorate_privileges",
        &[
            ("object", Oid),
            ("column_name", Name),
            ("grantor", Oid),
            ("grantee", Oid),
            ("privilege", Text),
            ("is_grantable", Text),
            ("has_option", Text),
        ],
    ),
];

/// A system table or view.
#[derive(Debug)]
pub(super) struct Layout {
    pub schema: &'static str,
    pub name: &'static str,
    pub columns: Vec<(&'static str, PgType)>,
    /// A row of which nothing is known: zero where NULL is not allowed.
    pub blank: Vec<Datum<'static>>,
    /// The built-in rows, once they have been read.
    pub built_in: OnceLock<Vec<BuiltInRow>>,
}

fn zero(ty: PgType) -> Datum<'static> {
    let value = match ty {
        Bool => Value::from(false),
        Name | Byte | Text => Value::from(""),
        PgType::Array(_) => Value::List(Vec::new()),
        PgType::Simple(Simple::Reg(_) | Simple::Xid) => Value::from(0),
        _ if ty.is_number() || ty.is_oid() => Value::from(0),
        _ => return Datum::Null,
    };
    value.into_datum(ty)
}

impl Layout {
    fn new(
        (schema, name): (&'static str, &'static str),
        columns: impl Iterator<Item = (&'static str, PgType, bool)>,
    ) -> Self {
        let column = |(name, ty, is_required)| {
            ((name, ty), if is_required { zero(ty) } else { Datum::Null })
        };
        let (columns, blank) = columns.map(column).unzip();
        Self { schema, name, columns, blank, built_in: OnceLock::new() }
    }

    /// The layout of a table.
    pub fn of(schema: &str, name: &str) -> Option<&'static Self> {
        // A `LazyLock` would be poisoned if the watchdog stopped its first user.
        static ALL: OnceLock<Vec<Layout>> = OnceLock::new();
        let of_postgres = |class: Row| {
            let is_standard =
                class.extension().is_none() && class.namespace() != Some(PG_CATALOG_OID);
            let schema = if is_standard { INFORMATION_SCHEMA } else { PG_CATALOG };
            let column = |row: Row| {
                (row.text("attname"), column_type(row.number("atttypid")), row.is("attnotnull"))
            };
            Self::new(
                (schema, class.text("relname")),
                PG_ATTRIBUTE.with_oid(class.oid()).map(column),
            )
        };
        let all = ALL.get_or_init(|| {
            let ours = OURS.iter().map(|(name, columns)| {
                Self::new((PG_CATALOG, name), columns.iter().map(|(name, ty)| (*name, *ty, false)))
            });
            PG_CLASS.rows().map(of_postgres).chain(ours).collect()
        });
        all.iter().find(|layout| layout.name == name && layout.schema == schema)
    }

    /// The place of a column.
    pub fn place(&self, column: &str) -> Option<usize> {
        self.columns.iter().position(|(name, _)| *name == column)
    }
}

/// The oid of a table of `pg_catalog`.
pub(super) fn catalog_oid(name: &str) -> u32 {
    built_in::relation_oid(PG_CATALOG, name).unwrap_or(0)
}
