//! The row filters of publications.

use std::sync::Arc;

use quorate_bind::tree::{Col, Expr};
use quorate_catalog::names::public_alone;
use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_ddl::bind::Build;
use quorate_rows::Formula;
use quorate_rows::plan::simplify;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use crate::infoschema::System;

/// Tests rows of a table against some conditions, of which one must hold.
pub struct RowFilter {
    columns: Vec<Col>,
    formula: Formula,
}

impl RowFilter {
    /// Compiles stored conditions.
    ///
    /// # Errors
    /// A condition has no meaning any more.
    pub fn new(
        catalog: &Arc<CatalogSnapshot>,
        table: &TableDef,
        conditions: &[&str],
    ) -> SqlResult<Self> {
        let conditions = Vec::from_iter(conditions.iter().map(|sql| (*sql, None)));
        let path = public_alone();
        let binder = Build::stored(catalog, &path, &System).plain();
        let definition = binder.over_row(table, &conditions, "publication WHERE")?;
        let (columns, conditions) = definition.bound;
        let mut any = Expr::any(conditions);
        simplify(&mut any)?;
        Ok(Self { columns, formula: Formula::new(&any, definition.columns.len())? })
    }

    /// Whether a row passes, given its visible columns.
    ///
    /// # Errors
    /// Those of the conditions, such as a division by zero.
    pub fn passes(&mut self, row: &[Datum<'_>]) -> SqlResult<bool> {
        self.columns.iter().zip(row).for_each(|(column, value)| self.formula.set(column.0, value));
        Ok(*self.formula.value()? == Datum::Bool(true))
    }
}
