//! The views of `information_schema` that are made from the definitions.

mod columns;
mod constraints;
mod data_types;
mod routines;

use quorate_catalog::names::is_temporary;
use quorate_types::names::QualifiedName;

pub(super) use self::columns::{attributes, columns, domains};
pub(super) use self::constraints::{
    check_constraints, constraint_column_usage, key_column_usage, referential_constraints,
    table_constraints,
};
pub(super) use self::routines::{parameters, routines};
use super::about::About;
use super::relation::{Cell, Relation, row};
use super::views::writable_columns;

/// The three columns that name an object: `table_catalog`, `table_schema` and `table_name` for
/// `"table"`.
macro_rules! named {
    ($about:expr, $prefix:literal, $name:expr) => {{
        let name: &quorate_types::names::QualifiedName = $name;
        [
            (concat!($prefix, "_catalog"), $about.database),
            (concat!($prefix, "_schema"), name.schema()),
            (concat!($prefix, "_name"), name.local()),
        ]
        .map(|(column, text)| (column, $crate::infoschema::relation::Value::from(text)))
    }};
}
use named;

/// The names of the system tables and views, each with its row of `pg_class`.
fn system_relations(about: &About<'_>) -> Vec<(QualifiedName, quorate_catalog::built_in::Row)> {
    let named = |row| (QualifiedName::new(about.catalog.schema_of(row), row.text("relname")), row);
    about.system_relations().into_iter().map(named).collect()
}

pub(super) fn tables(about: &About<'_>, out: &mut Relation) {
    let mut add = |name: &QualifiedName, is_view: bool, is_insertable: bool| {
        let kind = if is_view { "VIEW" } else { "BASE TABLE" };
        out.add(named!(about, "table", name));
        out.amend(row! {
            table_type: if is_temporary(name.schema()) { "LOCAL TEMPORARY" } else { kind },
            is_insertable_into: is_insertable,
            is_typed: false,
        });
    };
    for (name, row) in system_relations(about) {
        add(&name, row.text("relkind") == "v", false);
    }
    about.base_tables().for_each(|table| add(&table.name, false, true));
    for view in about.views() {
        add(&view.name, true, writable_columns(about, view).contains(&true));
    }
}

pub(super) fn sequences(about: &About<'_>, out: &mut Relation) {
    for def in about.sequences() {
        let column = def.owner.and_then(|(table, id)| about.catalog.table_by_id(table)?.column(id));
        if column.is_some_and(|column| column.identity.is_some()) {
            continue;
        }
        out.add(named!(about, "sequence", &def.name));
        out.amend(precision(def.ty.oid(), -1));
        out.amend(row! {
            data_type: def.ty.sql_name(),
            start_value: def.start,
            minimum_value: def.min,
            maximum_value: def.max,
            increment: def.increment,
            cycle_option: def.cycle,
        });
    }
}

/// The digits of a type of numbers.
fn precision(oid: u32, modifier: i32) -> [Cell; 3] {
    use quorate_types::PgType::{self, Float4, Float8, Int2, Int4, Int8, Numeric};
    let packed = (modifier >= 4).then(|| modifier - 4);
    let (digits, radix, scale) = match PgType::by_oid(oid) {
        Some(ty @ (Int2 | Int4 | Int8)) => (Some(i32::from(ty.typlen()) * 8), Some(2), Some(0)),
        Some(Float4) => (Some(24), Some(2), None),
        Some(Float8) => (Some(53), Some(2), None),
        Some(Numeric(_)) => {
            (packed.map(|both| both >> 16), Some(10), packed.map(|both| both & 0xFFFF))
        }
        _ => (None, None, None),
    };
    row! { numeric_precision: digits, numeric_precision_radix: radix, numeric_scale: scale }
}
