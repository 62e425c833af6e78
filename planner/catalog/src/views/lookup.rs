//! Finds views, and presents them as tables.

use std::sync::Arc;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::{Reads, ViewDef};
use crate::ids::ObjectId;
use crate::store::objects::Link;
use crate::store::snapshot::{CatalogSnapshot, all, by_id, by_name};
use crate::tables::{TableDef, empty};
use crate::triggers::{Timing, TriggerEvent};

impl ViewDef {
    /// The view as a table without indexes, for the commands and the triggers that name it.
    pub fn as_table(&self) -> TableDef {
        let table = empty::bare_table(self.id, &self.name, self.columns.clone());
        TableDef { rules: self.rules.clone(), ..table }
    }
}

impl TableDef {
    /// Whether the definition comes from [`ViewDef::as_table`].
    pub fn is_view(&self) -> bool {
        self.indexes.is_empty()
    }

    /// Whether a trigger runs instead of a command.
    pub fn has_instead_trigger(&self, event: TriggerEvent) -> bool {
        let mut triggers = self.rules.triggers.iter();
        triggers
            .any(|trigger| trigger.timing == Timing::InsteadOf && trigger.events.contains(&event))
    }
}

/// The views that read one of these, each with what it reads.
pub fn reading(catalog: &CatalogSnapshot, of: &[ObjectId]) -> Vec<(ObjectId, ObjectId)> {
    let read = |reads: &Reads| reads.iter().map(|(id, _)| *id).find(|id| of.contains(id));
    let views = catalog.views().filter_map(|view| Some((view.id, read(&view.reads)?)));
    let tables = catalog.linked_tables(Link::Materialized).filter_map(|table| {
        table
            .materialized
            .as_ref()
            .and_then(|materialized| Some((table.id, read(&materialized.reads)?)))
    });
    views.chain(tables).collect()
}

/// Refuses a write to a relation whose rows cannot be changed.
pub fn refuse_write(table: &TableDef) -> SqlResult<()> {
    match &table.materialized {
        Some(_) => {
            let message = format!("cannot change materialized view \"{}\"", table.name);
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
        }
        None => Ok(()),
    }
}

impl CatalogSnapshot {
    /// All views, by id.
    pub fn views(&self) -> impl Iterator<Item = &Arc<ViewDef>> {
        all(&self.views)
    }

    /// A view by name.
    pub fn view(&self, name: &QualifiedName) -> Option<&Arc<ViewDef>> {
        self.view_by_id(*by_name(&self.names, name)?)
    }

    /// A view by id.
    pub fn view_by_id(&self, id: ObjectId) -> Option<&Arc<ViewDef>> {
        by_id(&self.views, id)
    }
}
