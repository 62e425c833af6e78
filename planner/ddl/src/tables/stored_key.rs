//! The key that rows are stored by always includes the shard key (rule G1).
//!
//! If the primary key lacks it, rows are stored by both under an internal index, and the primary
//! key becomes a unique index outside the group. Alterations work on the form without a shard key:
//! they come between [`take_out`] and [`put_in`].

use quorate_catalog::names::generated::free_name;
use quorate_catalog::{
    CatalogSnapshot, ColumnDef, IndexColumn, IndexDef, IndexId, IndexState, TableDef,
};
use quorate_types::error::{SqlError, SqlResult, SqlState};

/// Gives a table the indexes that it would have without a shard key.
pub(super) fn take_out(table: &mut TableDef) {
    let Some(key) = table.sharding.as_ref().map(|sharding| sharding.key) else { return };
    if table.has_hidden_key() {
        table.indexes[0].columns.retain(|part| part.column != key);
    } else if let Some(place) = table.indexes.iter().position(|index| index.primary) {
        let declared = table.indexes.remove(place);
        table.indexes[0] =
            IndexDef { id: IndexId::PRIMARY, primary: false, oid_number: None, ..declared };
    }
}

/// Adds the shard key to the key of the rows. `before` is the table before an alteration.
pub(crate) fn put_in(catalog: &CatalogSnapshot, table: &mut TableDef, before: Option<&TableDef>) {
    let Some(key) = table.sharding.as_ref().map(|sharding| sharding.key) else { return };
    table
        .columns
        .iter_mut()
        .filter(|column| column.id == key)
        .for_each(|column| column.nullable = false);
    if table.primary().columns.iter().any(|part| part.column == key) {
        return;
    }
    if table.has_hidden_key() {
        return table.indexes[0].columns.insert(0, IndexColumn::of(key));
    }
    let declared = table.primary().clone();
    let before = before.filter(|before| !before.has_hidden_key());
    let kept = before.and_then(|before| {
        let is_same = |index: &IndexDef| index.primary && index.columns == declared.columns;
        Some((before, before.indexes.iter().position(is_same)?))
    });
    let name = kept.map_or_else(
        || free_name(catalog, table, "", "shard"),
        |(before, _)| before.primary().name.clone(),
    );
    let columns = std::iter::once(IndexColumn::of(key)).chain(declared.columns.clone()).collect();
    table.indexes[0] = IndexDef { unique: true, ..IndexDef::of(IndexId::PRIMARY, name, columns) };
    let declared = IndexDef { primary: true, ..declared };
    if let Some((before, place)) = kept {
        let IndexDef { id, oid_number, .. } = before.indexes[place];
        let place = place.min(table.indexes.len());
        return table.indexes.insert(place, IndexDef { id, oid_number, ..declared });
    }
    // A table that had row ids gets new storage, which has the entries of all indexes.
    let state = if before.is_some() { IndexState::Building } else { IndexState::Public };
    let id = IndexId(table.next_index_id);
    table.next_index_id += 1;
    table.indexes.insert(1, IndexDef { id, state, oid_number: None, ..declared });
}

/// Refuses to drop the shard key, or a column that is stored beside it in an internal key.
pub(super) fn refuse_drop(table: &TableDef, column: &ColumnDef) -> SqlResult<()> {
    let Some(key) = table.shard_key() else { return Ok(()) };
    let is_stored_by = table.primary().columns.iter().any(|part| part.column == column.id);
    if key.id != column.id && !(is_stored_by && table.has_internal_key()) {
        return Ok(());
    }
    let column = &column.name;
    let table = &table.name;
    let message = format!("cannot drop column {column} because table {table} is sharded by it");
    Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_hint("Take the table out of its group first, with RESET (shard_key)."))
}
