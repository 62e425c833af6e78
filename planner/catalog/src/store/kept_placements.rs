//! The placement of storage that no table has: dropped storage that still holds rows, and new
//! storage that is about to get some (rule I9). Each has a row in the catalog.

use std::sync::Arc;

use quorate_types::error::SqlResult;

use super::change::{CatalogChange, after};
use super::codec::{object_in, put_kept_placement};
use super::kept_placement::KeptPlacement;
use super::snapshot::{CatalogSnapshot, by_id};
use crate::ids::ObjectId;
use crate::tables::TableDef;

impl CatalogSnapshot {
    /// The placement that is kept for a storage. Only the whole catalog has these.
    pub fn kept_placement(&self, storage: ObjectId) -> Option<&Arc<KeptPlacement>> {
        by_id(&self.kept_placements, storage)
    }

    /// The kept placements, the newest storage first. A table may have taken over that storage.
    pub fn kept_placements(&self) -> impl Iterator<Item = &Arc<KeptPlacement>> {
        self.kept_placements.values().rev()
    }

    /// Where a table's replicas belong; `None` if they may be anywhere.
    pub fn placement_to_keep(&self, table: &TableDef) -> Option<KeptPlacement> {
        let spans = self.replica_spans(table);
        let is_placed = !spans.is_empty();
        is_placed.then(|| KeptPlacement::new(table.storage_id, table.group().cloned(), spans))
    }

    /// The binding placements of those of these tables whose storage `committed` does not have.
    pub fn new_binding_placements(
        &self,
        tables: impl IntoIterator<Item = ObjectId>,
        committed: &Self,
    ) -> Vec<KeptPlacement> {
        let tables = tables.into_iter().filter_map(|id| self.table_by_id(id));
        let new = tables.filter(|table| committed.table_of_storage(table.storage_id).is_none());
        let placements = new.filter_map(|table| self.placement_to_keep(table));
        placements.filter(KeptPlacement::is_binding).collect()
    }
}

impl CatalogChange {
    /// The objects whose definitions the change writes or deletes.
    pub fn objects(&self) -> impl Iterator<Item = ObjectId> {
        self.writes.iter().filter_map(|write| object_in(&write.key))
    }

    /// Adds a row for the placement of each storage that the change takes from its table.
    ///
    /// # Errors
    /// `XX001` for a malformed definition.
    pub fn keep_placements(&mut self, catalog: &CatalogSnapshot) -> SqlResult<()> {
        let tables = self.objects().filter_map(|id| catalog.table_by_id(id));
        let stored = tables.flat_map(|table| table.before.as_deref().into_iter().chain([&**table]));
        let mut kept = Vec::from_iter(stored.filter_map(|table| catalog.placement_to_keep(table)));
        if !kept.is_empty() {
            let changed = after(catalog, self)?;
            kept.retain(|kept| changed.table_of_storage(kept.storage).is_none());
        }
        for placement in &kept {
            self.writes.push(put_kept_placement(placement)?);
        }
        Ok(())
    }
}
