//! Views over functions that return the rows of a relation or of a composite type. The stored query
//! names the fields of such rows by their places.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_catalog::names::syntax::parts;
use quorate_catalog::routines::{RoutineDef, RoutineType};
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_syntax::walk;
use quorate_types::RowType;
use sqlparser::ast::{TableFactor, Visitor};

/// The functions whose rows a change of the schema may reshape.
pub(super) struct RowFunctions<'c>(Vec<&'c Arc<RoutineDef>>);

/// Finds a call of a function whose alias names the field at a place.
struct Naming<'a> {
    function: &'a str,
    place: usize,
}

impl Visitor for Naming<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, args: Some(_), alias: Some(alias), .. }
        | TableFactor::Function { name, alias: Some(alias), .. } = factor
            && parts(name).is_ok_and(|all| all.last().is_some_and(|last| last == self.function))
            && alias.columns.len() > self.place
        {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }
}

/// The place of the first field that a function's rows lose between two catalogs.
fn lost_place(def: &RoutineDef, old: &CatalogSnapshot, new: &CatalogSnapshot) -> Option<usize> {
    let fields = |catalog: &CatalogSnapshot| {
        let row = RowType::in_type(def.result.values(catalog).ok()??)?;
        Some(Vec::from_iter(row.def().fields.iter().map(|(name, _)| name.to_string())))
    };
    let before = fields(old)?;
    let after = fields(new)?;
    before.iter().position(|name| !after.contains(name)).filter(|_| after.len() < before.len())
}

impl<'c> RowFunctions<'c> {
    /// The functions that return the rows of some of these objects.
    pub fn of(catalog: &'c CatalogSnapshot, objects: &[ObjectId]) -> Self {
        let gives_rows =
            |result| matches!(result, RoutineType::Defined { id, .. } if objects.contains(&id));
        Self(catalog.routines().filter(|def| gives_rows(def.result)).collect())
    }

    /// The views, materialized or not, that may call one of the functions.
    pub fn callers(&self, catalog: &CatalogSnapshot) -> Vec<ObjectId> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let views = catalog.views().map(|view| (view.id, &view.sql));
        let materialized = catalog
            .tables()
            .filter_map(|table| Some((table.id, &table.materialized.as_ref()?.sql)));
        let calls = |sql: &str| self.0.iter().any(|def| sql.contains(def.name.local()));
        views.chain(materialized).filter(|(_, sql)| calls(sql)).map(|(id, _)| id).collect()
    }

    /// Whether a query would give the name of a dropped field to a later one.
    pub fn shift_columns(&self, sql: &str, old: &CatalogSnapshot, new: &CatalogSnapshot) -> bool {
        self.0.iter().any(|def| {
            let Some(place) = lost_place(def, old, new) else { return false };
            let mut naming = Naming { function: def.name.local(), place };
            let query = quorate_syntax::tree::query(sql);
            query.is_ok_and(|query| walk::visit(&*query, &mut naming).is_break())
        })
    }
}
