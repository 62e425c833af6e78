//! The rows that the system tables have for built-in objects.

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::built_in::{PG_PROC, Row, Table};
use quorate_catalog::roles::BuiltIn;
use quorate_catalog::roles::grants::grant_shown;
use quorate_catalog::schemas::PG_CATALOG_OID;
use quorate_types::array::PgArray;
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;
use quorate_types::{PgType, Simple};

use super::layout::Layout;

/// A built-in object with the values of its row.
#[derive(Debug)]
pub(super) struct BuiltInRow {
    pub row: Row,
    pub values: Vec<Datum<'static>>,
}

/// Of the functions, those are listed that can be called, and those that other rows name.
fn is_listed(table: &str, row: Row) -> bool {
    match table {
        "pg_proc" => row.is("is_referenced") || quorate_bind::has_function(row.text("proname")),
        "pg_aggregate" => PG_PROC.get(row.oid()).is_some_and(|row| is_listed("pg_proc", row)),
        _ => true,
    }
}

impl Layout {
    /// The built-in rows, with the objects of all extensions.
    pub fn built_in_rows(&self) -> &[BuiltInRow] {
        let read = |row: Row| {
            let value = |(column, ty): &(&str, _)| match row.cell(column) {
                Some(text) if PgType::is_string(ty) => Datum::Bytes(text.as_bytes().into()),
                Some(text) => from_text(text, *ty).unwrap_or(Datum::Null),
                None => Datum::Null,
            };
            BuiltInRow { row, values: self.columns.iter().map(value).collect() }
        };
        self.built_in.get_or_init(|| {
            let rows = Table::of(self.name).into_iter().flat_map(Table::rows);
            rows.filter(|row| is_listed(self.name, *row)).map(read).collect()
        })
    }
}

/// Some built-in rows as a database has them. Of an extension that it lacks, it has only the types,
/// in `pg_catalog`: a query can return their values.
pub(super) fn placed<'r>(
    catalog: &CatalogSnapshot,
    installed: &dyn Fn(Row) -> Option<u32>,
    layout: &Layout,
    rows: impl Iterator<Item = &'r BuiltInRow>,
) -> Vec<Vec<Datum<'static>>> {
    let namespace = layout.columns.iter().position(|(name, _)| name.ends_with("namespace"));
    let acl = layout.place("proacl").or_else(|| layout.place("lanacl"));
    let acl = acl.filter(|_| !catalog.built_in_grants().is_empty());
    let place = |BuiltInRow { row, values }: &BuiltInRow| {
        let mut values = values.clone();
        if row.extension().is_some() {
            let is_type = || layout.name == "pg_type" && PgType::by_oid(row.oid()).is_some();
            let schema = installed(*row).or_else(|| is_type().then_some(PG_CATALOG_OID))?;
            namespace.into_iter().for_each(|place| values[place] = Datum::Int(schema.into()));
        }
        if let Some(place) = acl
            && let Some(grants) = acl_of(catalog, layout, *row)
        {
            values[place] = grants;
        }
        Some(values)
    };
    rows.filter_map(place).collect()
}

/// The access control list of a function or a language, if the database has changed it.
fn acl_of(catalog: &CatalogSnapshot, layout: &Layout, row: Row) -> Option<Datum<'static>> {
    let object =
        if layout.name == "pg_proc" { BuiltIn::function(row) } else { BuiltIn::language(row) };
    let items = catalog.grants_on(&object)?.iter();
    let items = items.map(|grant| grant_shown(catalog.access(), grant).into());
    PgArray::of(items.collect()).datum(PgType::Simple(Simple::AclItem)).ok()
}
