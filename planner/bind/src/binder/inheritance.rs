//! The rows of a table's children.

use std::sync::Arc;

use quorate_catalog::roles::Rights;
use quorate_catalog::{ColumnId, TableDef};
use quorate_types::error::SqlResult;

use super::Binder;
use crate::tree::{Col, Expr, Rel};

/// Columns, each with its place among the carried values.
type Places = Vec<(ColumnId, usize)>;

/// A table that a command changes together with its descendants.
#[derive(Debug, Default)]
pub(super) struct Family {
    /// The tables, each with its [`crate::tree::RowShape::carried`].
    pub members: Vec<(Arc<TableDef>, Places)>,
    /// [`crate::tree::Modify::carried`]
    pub carried: Vec<Col>,
}

impl Binder<'_> {
    /// The rows of a table and of its descendants. The privileges on the table suffice for them.
    /// Rows that may be changed come with the columns that the table lacks.
    pub(super) fn with_children(
        &mut self,
        def: &Arc<TableDef>,
        (columns, extra): (&[Col], [Col; 3]),
        may_change: bool,
    ) -> SqlResult<Rel> {
        let catalog = self.context.catalog;
        let mut family = Family::default();
        for table in catalog.with_descendants(catalog.table_by_id(def.id).unwrap_or(def)) {
            // The statement locks and pins each table that it needs.
            let access = self.require(table.id, Rights::default(), None);
            self.accesses[access].need.is_stored = true;
            let added = table.visible_columns().filter(|of| def.column_named(&of.name).is_none());
            // The tables share the columns of a type, so that many children make no wide rows.
            let mut places = Places::new();
            for column in added.filter(|_| may_change) {
                let is_free = |place: &usize| {
                    self.columns[family.carried[*place].index()].ty == column.ty
                        && places.iter().all(|(_, taken)| taken != place)
                };
                let place = (0..family.carried.len()).find(is_free).unwrap_or_else(|| {
                    family.carried.push(self.new_column(&column.name, column.ty));
                    family.carried.len() - 1
                });
                places.push((column.id, place));
            }
            family.members.push((Arc::clone(table), places));
        }
        let mut branches = Vec::new();
        for (table, places) in &family.members {
            let table = TableDef::readable(table);
            let mut branch = self.descendant(def, &table)?;
            let null = |col: &Col| Expr::null(self.columns[col.index()].ty);
            let mut carried = Vec::from_iter(family.carried.iter().map(null));
            for (id, place) in places {
                if let Some(at) = table.position(*id) {
                    carried[*place] = self.column(branch.row[at]);
                }
            }
            branch.values.extend(carried);
            branches.push(branch);
        }
        let rel = super::relations::appended([columns, &extra, &family.carried].concat(), branches);
        self.families.insert(extra[0], family);
        Ok(rel)
    }
}
