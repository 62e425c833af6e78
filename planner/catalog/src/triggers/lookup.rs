//! Finds the triggers of a table. A partition has no copies of its ancestors' row triggers.

use std::sync::Arc;

use super::{Enabled, TriggerDef};
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::tables::foreign_keys::referring_to_rows;

impl CatalogSnapshot {
    /// The views that have triggers, in the form of tables.
    pub fn views_with_triggers(&self) -> Vec<Arc<TableDef>> {
        let views = self.views().filter(|view| !view.rules.triggers.is_empty());
        views.map(|view| Arc::new(view.as_table())).collect()
    }

    /// The row triggers of a table and of its parents in the order in which they fire, each with
    /// the table that defines it.
    pub fn row_triggers<'c>(&'c self, table: &'c TableDef) -> Vec<(&'c TableDef, &'c TriggerDef)> {
        let parent = |table: &&'c TableDef| {
            self.table_by_id(table.partition_of.as_ref()?.parent).map(AsRef::as_ref)
        };
        let all = std::iter::successors(Some(table), parent)
            .flat_map(|table| table.rules.triggers.iter().map(move |trigger| (table, trigger)));
        let mut all: Vec<_> = all.filter(|(_, trigger)| trigger.is_for_each_row).collect();
        all.sort_by_key(|(_, trigger)| &trigger.name);
        all
    }

    /// Whether a foreign key leads from or to the rows of a table.
    pub fn has_foreign_keys(&self, table: &TableDef) -> bool {
        !table.foreign_keys.is_empty() || referring_to_rows(self, table.id).next().is_some()
    }

    /// How a trigger of a table, or of one of its ancestors, is enabled for that table.
    pub fn enabled_for(&self, trigger: &TriggerDef, table: &TableDef) -> Enabled {
        let of = |id| Some(trigger.exceptions.iter().find(|(partition, _)| *partition == id)?.1);
        let inherited = || self.ancestors(table).find_map(|ancestor| of(ancestor.id));
        match trigger.exceptions.is_empty() {
            true => trigger.enabled,
            false => of(table.id).or_else(inherited).unwrap_or(trigger.enabled),
        }
    }
}
