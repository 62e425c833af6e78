//! Table inheritance.
//!
//! A child has its own copy of each column and check of its parents, under the same name. `create`
//! makes those copies, `change` links and unlinks tables, and `descent` passes the alterations of a
//! parent on. `refusals` keeps a client from making them differ, and `bind` compares conditions.

mod bind;
pub(crate) mod change;
pub(crate) mod create;
pub(crate) mod descent;
pub(crate) mod refusals;

use quorate_catalog::{CatalogSnapshot, ColumnDef, TableDef};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlState};

use crate::tables::Inheritable;

impl Inheritable {
    /// The columns and checks of a table, each with whether only its parents have declared it.
    fn all_of(table: &TableDef) -> impl Iterator<Item = (Self, bool)> {
        let column =
            |of: &ColumnDef| (Self::Column(of.name.clone()), of.recorded.is_only_inherited);
        let checks = table.inheritable_checks();
        let checks = checks.map(|of| (Self::Check(of.name.clone()), of.is_only_inherited));
        table.visible_columns().map(column).chain(checks)
    }

    /// Whether a parent of a table has it.
    fn is_inherited(&self, catalog: &CatalogSnapshot, table: &TableDef) -> bool {
        match self {
            Self::Column(name) => catalog.parents_with_column(table, name) > 0,
            Self::Check(name) => catalog.parents_with_check(table, name) > 0,
        }
    }

    pub(crate) fn set_inherited(&self, table: &mut TableDef, is_inherited: bool) {
        let flag = match self {
            Self::Column(name) => (table.columns.iter_mut().find(|of| of.name == *name))
                .map(|column| &mut column.recorded.is_only_inherited),
            Self::Check(name) => (table.checks.iter_mut().find(|of| of.name == *name))
                .map(|check| &mut check.is_only_inherited),
        };
        flag.into_iter().for_each(|flag| *flag = is_inherited);
    }
}

/// What keeps two columns from being merged: the word for it, and the SQLSTATE.
fn difference(a: &ColumnDef, b: &ColumnDef) -> Option<(&'static str, SqlState)> {
    let ty = |of: &ColumnDef| (of.ty.uncollated(), of.domain.as_ref().map(|domain| domain.oid));
    // The type `name` has the collation "C" by itself.
    let of_type = (a.ty == PgType::Name).then_some("C");
    let collations = [a, b].map(|of| (of.ty, of.recorded.collation.as_deref().or(of_type)));
    match ty(a) == ty(b) {
        false => Some(("type", SqlState::DATATYPE_MISMATCH)),
        true if collations[0] != collations[1] => Some(("collation", SqlState::COLLATION_MISMATCH)),
        true => None,
    }
}

/// The error for a column of an existing child that differs from its parent's.
fn mismatch(child: &TableDef, column: &ColumnDef, expected: &ColumnDef) -> Option<SqlError> {
    let (what, state) = difference(column, expected)?;
    let table = child.name.local();
    let name = &column.name;
    let message = format!("child table \"{table}\" has different {what} for column \"{name}\"");
    Some(SqlError::new(state, message))
}
