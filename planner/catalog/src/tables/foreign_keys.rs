//! Finds the foreign keys that reference a table, and the indexes that they need.

use super::{ForeignKeyDef, TableDef};
use crate::ids::{ColumnId, IndexId, ObjectId};
use crate::indexes::{IndexDef, IndexState};
use crate::store::objects::Link;
use crate::store::snapshot::CatalogSnapshot;

/// The unique index over exactly these columns.
pub fn key_index<'a>(parent: &'a TableDef, columns: &[ColumnId]) -> Option<&'a IndexDef> {
    let fits = |index: &&IndexDef| {
        (index.unique && index.id != IndexId::PRIMARY || parent.is_primary_key(index))
            && index.exclusion.is_none()
            && (index.is_complete()
                || index.state == IndexState::Unread && index.predicate.is_none())
            && index.columns.len() == columns.len()
            && index.columns.iter().all(|part| columns.contains(&part.column))
    };
    parent.indexes.iter().find(fits)
}

/// The columns of a partition that have the names of some columns of its table.
pub fn same_columns(table: &TableDef, columns: &[ColumnId], partition: &TableDef) -> Vec<ColumnId> {
    let same = |id: &ColumnId| Some(partition.column_named(&table.column(*id)?.name)?.id);
    columns.iter().filter_map(same).collect()
}

/// The foreign keys that refer to a table.
pub fn referring(
    catalog: &CatalogSnapshot,
    parent: ObjectId,
) -> impl Iterator<Item = (&std::sync::Arc<TableDef>, &ForeignKeyDef)> {
    let children = catalog.linked_tables(Link::RefersTo(parent));
    let keys = children.flat_map(|table| table.foreign_keys.iter().map(move |key| (table, key)));
    keys.filter(move |(_, key)| key.parent == parent)
}

/// The foreign keys that may refer to the rows of a table: those to itself, and to the tables that
/// it is a partition of.
pub fn referring_to_rows(
    catalog: &CatalogSnapshot,
    table: ObjectId,
) -> impl Iterator<Item = (&std::sync::Arc<TableDef>, &ForeignKeyDef)> {
    let above = catalog.table_by_id(table).into_iter().flat_map(|table| catalog.ancestors(table));
    let ids = std::iter::once(table).chain(above.map(|table| table.id));
    ids.flat_map(|id| referring(catalog, id))
}
