//! `REINDEX`: a copy of an index is built like any new index (rule D1), and then takes its place.
//! The old index is withdrawn in the same change, and dropped once no reader uses it.

use quorate_catalog::names::generated::free_name;
use quorate_catalog::store::change::changed;
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, IndexDef, IndexId, IndexState, TableDef, Work,
};
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;

use crate::messages::under_way;
use crate::subjects::Subject;

/// Adds the copy of an index. An index that no longer exists needs none.
pub(crate) fn begin(
    catalog: &CatalogSnapshot,
    subject: Subject<'_>,
    online: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let Some((table, index)) = subject.index(catalog) else { return Ok(()) };
    if index.is_being_built() || table.indexes.iter().any(|copy| copy.replaces == Some(index.id)) {
        return Err(under_way(&table.name));
    }
    let mut table = TableDef::clone(table);
    let id = IndexId(table.next_index_id);
    table.next_index_id += 1;
    table.indexes.push(IndexDef {
        id,
        name: free_name(catalog, &table, subject.name.local(), "ccnew"),
        state: if online { IndexState::DeleteOnly } else { IndexState::Building },
        replaces: Some(index.id),
        constraint: false,
        primary: false,
        deferred: None,
        comment: None,
        oid_number: None,
        stale: false,
        is_filled: false,
        training: None,
        recorded: index.recorded.for_copy(),
        ..index.clone()
    });
    change.work = Some(Work::Index(table.id, id));
    changed(table, change)
}

/// Exchanges a complete copy with its original.
pub(crate) fn exchange(table: &mut TableDef, copy: IndexId) {
    let place = |id| table.indexes.iter().position(|index| index.id == id);
    let Some(new) = place(copy) else { return };
    let Some(original) = table.indexes[new].replaces else { return };
    let Some(old) = place(original).filter(|old| !table.indexes[*old].is_being_built()) else {
        // The original was dropped in the meantime.
        table.indexes[new].state = IndexState::Withdrawn;
        return;
    };
    for (place, id) in [(old, copy), (new, original)] {
        let index = &mut table.indexes[place];
        (index.oid_number, index.id) = (Some(index.number()), id);
    }
    let training = table.indexes[new].training.take();
    table.indexes[new].training = std::mem::replace(&mut table.indexes[old].training, training);
    // Until it is dropped, the original is what is left of the stale entries.
    let is_stale = table.indexes[new].stale;
    table.indexes[new].stale = std::mem::replace(&mut table.indexes[old].stale, is_stale);
    table.indexes[new].state = IndexState::Withdrawn;
}

/// The names of the withdrawn indexes that rebuilds have left in a table.
pub fn replaced(table: &TableDef) -> Vec<QualifiedName> {
    let is_replaced =
        |index: &&IndexDef| index.state == IndexState::Withdrawn && index.replaces.is_some();
    table.indexes.iter().filter(is_replaced).map(|index| index.name.clone()).collect()
}
