//! Finds the tables that inherit from a table, and what a table has from its parents.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::TableDef;
use super::columns::{CheckDef, ColumnDef};
use crate::ids::ObjectId;
use crate::store::objects::Link;
use crate::store::snapshot::CatalogSnapshot;

impl TableDef {
    /// The checks that its children have too.
    pub fn inheritable_checks(&self) -> impl Iterator<Item = &CheckDef> {
        self.checks.iter().filter(|check| !check.no_inherit)
    }

    /// The place of the column that stands for one of a parent, a child or a partition.
    pub fn place_like(&self, other: &ColumnDef) -> Option<usize> {
        let is_alike =
            |column: &ColumnDef| column.name == other.name && column.hidden == other.hidden;
        self.columns.iter().position(is_alike)
    }

    /// The table in a statement that is not about the rows of its children.
    pub fn sql_without_children(&self) -> String {
        let only = if self.partitioning.is_some() { "" } else { "ONLY " };
        format!("{only}{}", self.name.without_database().sql_with_schema())
    }
}

/// A table, followed by those that `next` leads to in any number of steps, the nearest first.
fn reachable<'c, I: Iterator<Item = &'c Arc<TableDef>>>(
    table: &'c Arc<TableDef>,
    next: impl Fn(&'c TableDef) -> I,
) -> Vec<&'c Arc<TableDef>> {
    let mut all = vec![table];
    let mut seen = BTreeSet::from([table.id]);
    let mut at = 0;
    while let Some(table) = all.get(at).copied() {
        all.extend(next(table).filter(|other| seen.insert(other.id)));
        at += 1;
    }
    all
}

impl CatalogSnapshot {
    /// The tables that inherit directly from a table, in the order they were made.
    pub fn children(&self, parent: ObjectId) -> impl Iterator<Item = &Arc<TableDef>> {
        self.linked_tables(Link::Inherits(parent))
    }

    /// The tables from which a table inherits directly.
    pub fn parents<'c>(&'c self, table: &'c TableDef) -> impl Iterator<Item = &'c Arc<TableDef>> {
        table.parents.iter().filter_map(|id| self.table_by_id(*id))
    }

    /// The table, followed by its children or partitions at all levels.
    pub fn with_descendants<'c>(&'c self, table: &'c Arc<TableDef>) -> Vec<&'c Arc<TableDef>> {
        reachable(table, |table| self.children(table.id).chain(self.partitions(table.id)))
    }

    /// The table, followed by those that it inherits from at all levels.
    pub fn with_parents<'c>(&'c self, table: &'c Arc<TableDef>) -> Vec<&'c Arc<TableDef>> {
        reachable(table, |table| self.parents(table))
    }

    /// How many parents of a table have a column.
    pub fn parents_with_column(&self, table: &TableDef, name: &str) -> usize {
        self.parents(table).filter(|parent| parent.column_named(name).is_some()).count()
    }

    /// How many parents of a table pass a check on.
    pub fn parents_with_check(&self, table: &TableDef, name: &str) -> usize {
        let has_it = |parent: &&Arc<TableDef>| parent.inheritable_checks().any(|c| c.name == name);
        self.parents(table).filter(has_it).count()
    }
}
