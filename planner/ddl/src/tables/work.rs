//! The steps of alterations that must scan a table's rows.

use quorate_catalog::indexes::training::Training;
use quorate_catalog::store::change::{after, changed};
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, CheckDef, IndexDef, IndexId, IndexState, ObjectId, TableDef,
    Work,
};
use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::alter::gone_indexes;
use super::change::table_of;
use crate::indexes;
use crate::indexes::rebuilds;
use crate::messages::under_way;
use crate::steps::Step;
use crate::subjects::Subject;

/// The catalog as it will be when pending work is complete.
///
/// # Errors
/// The change is no longer under way.
pub fn finished(
    catalog: &CatalogSnapshot,
    work: Work,
    now: Timestamp,
) -> SqlResult<CatalogSnapshot> {
    let change = Step::Finish(work).direct_change(catalog, now)?;
    after(catalog, &change)
}

/// Checks that an alteration is still the one that its table undergoes.
///
/// # Errors
/// `40001` if another gateway has taken it back.
pub fn check_under_way(table: &TableDef, work: Work) -> SqlResult<()> {
    if matches!(work, Work::Table(..)) && table.alteration() != Some(work) {
        let message = "the change of the table was taken back while this node did not answer";
        return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
    }
    Ok(())
}

fn taken_back() -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, "the index was dropped while it was built")
}

/// Reserves writes to the table for one transaction block.
pub(crate) fn hold(
    catalog: &CatalogSnapshot,
    id: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut table = table_of(catalog, id)?;
    let building = table.indexes.iter().any(IndexDef::is_being_built);
    if building || table.before.is_some() || table.held {
        return Err(under_way(&table.name));
    }
    table.held = true;
    changed(table, change)
}

/// Gives an index that no writer adds to yet new storage, to be loaded from the start (rule I2).
/// An earlier builder loses its index, and whatever it still writes is garbage.
pub(crate) fn load(
    catalog: &CatalogSnapshot,
    work: Work,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut table = table_of(catalog, work.table())?;
    let Work::Index(_, old) = work else {
        return Err(SqlError::internal("only an index is loaded"));
    };
    let spans = table.index_spans(old);
    let id = IndexId(table.next_index_id);
    let found =
        table.indexes.iter_mut().find(|index| index.id == old && !index.state.gets_entries());
    let index = found.ok_or_else(taken_back)?;
    (index.oid_number, index.id, index.state) = (Some(index.number()), id, IndexState::Loading);
    table.next_index_id += 1;
    change.garbage.extend(spans);
    change.work = Some(Work::Index(table.id, id));
    changed(table, change)
}

/// Gives a vector index its centroids, while writers still ignore it (rule V1).
pub(crate) fn train(
    catalog: &CatalogSnapshot,
    id: ObjectId,
    training: &Training,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut table = table_of(catalog, id)?;
    let is_loading =
        |index: &&mut IndexDef| index.id == training.index && index.state == IndexState::Loading;
    table.indexes.iter_mut().find(is_loading).ok_or_else(taken_back)?.training =
        Some(training.clone());
    changed(table, change)
}

/// Takes a new index one step towards being maintained. A writer that is a step behind deletes the
/// entries that the others add.
pub(crate) fn advance(
    catalog: &CatalogSnapshot,
    work: Work,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut table = table_of(catalog, work.table())?;
    let Work::Index(_, id) = work else {
        return Err(SqlError::internal("only an index has this step"));
    };
    let found = table.indexes.iter_mut().find(|index| index.id == id);
    let found = found.ok_or_else(taken_back)?;
    found.state = match found.state {
        IndexState::Loading => IndexState::Loaded,
        IndexState::Loaded | IndexState::DeleteOnly => IndexState::WriteOnly,
        // Another builder has taken the step.
        _ => return Ok(()),
    };
    changed(table, change)
}

/// Completes an alteration whose scan has succeeded.
pub(crate) fn finish(
    catalog: &CatalogSnapshot,
    work: Work,
    now: Timestamp,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut table = table_of(catalog, work.table())?;
    match work {
        Work::Index(_, index) => {
            let found = table.indexes.iter_mut().find(|i| i.id == index);
            let found =
                found.filter(|index| index.state != IndexState::Withdrawn && index.has_entries());
            let found = found.ok_or_else(taken_back)?;
            (found.state, found.noted) = (IndexState::Public, None);
            rebuilds::exchange(&mut table, index);
        }
        Work::Table(..) => {
            check_under_way(&table, work)?;
            let before = table.before.take();
            let before = before.ok_or_else(|| SqlError::internal("nothing is under way"))?;
            table.indexes.iter_mut().for_each(|index| index.state = IndexState::Public);
            let valid = std::mem::take(&mut table.valid_then);
            let looked_at = |check: &&mut CheckDef| valid.contains(&check.name);
            table.checks.iter_mut().filter(looked_at).for_each(|check| check.valid = true);
            let keys = table.foreign_keys.iter_mut().filter(|key| valid.contains(&key.name));
            keys.for_each(|key| key.valid = true);
            for id in std::mem::take(&mut table.not_null_then) {
                if let Some(at) = table.position(id) {
                    table.columns[at].nullable = false;
                }
            }
            table.fills.clear();
            if before.storage_id != table.storage_id {
                // The new storage cannot serve reads at earlier timestamps.
                table.storage_since = now;
                table.columns.iter_mut().for_each(|column| column.missing = None);
            }
            change.garbage.extend(gone_indexes(&before, &table));
        }
        Work::Held(_) => return Err(SqlError::internal("a table that is held is let go")),
    }
    changed(table, change)
}

/// Reverts an alteration whose scan has failed.
pub(crate) fn take_back(
    catalog: &CatalogSnapshot,
    work: Work,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let Some(table) = catalog.table_by_id(work.table()) else { return Ok(()) };
    match work {
        Work::Index(_, index) => {
            let found = table.index(index).filter(|i| i.is_being_built());
            match found {
                Some(found) if let Some(recorded) = found.as_recorded() => {
                    change.garbage.extend(table.index_spans(index));
                    let mut table = TableDef::clone(table);
                    table.indexes.retain(|known| known.id != index);
                    table.indexes.push(recorded);
                    table.forget_unused_parts();
                    changed(table, change)
                }
                Some(found) => indexes::change::drop(
                    catalog,
                    Subject::named(catalog, &found.name),
                    true,
                    change,
                ),
                None => Ok(()),
            }
        }
        Work::Held(_) => match table.held {
            true => changed(TableDef { held: false, ..TableDef::clone(table) }, change),
            false => Ok(()),
        },
        Work::Table(..) => match &table.before {
            Some(before) if table.alteration() == Some(work) => {
                let mut before = TableDef::clone(before);
                before.version = table.version;
                // An index that is made later must not find entries of this one.
                before.next_index_id = table.next_index_id;
                before.next_column_id = table.next_column_id;
                change.garbage.extend(gone_indexes(table, &before));
                changed(before, change)
            }
            _ => Ok(()),
        },
    }
}

/// Readers stop using indexes before writers stop keeping them (rule D1).
pub(crate) fn withdraw(
    catalog: &CatalogSnapshot,
    indexes: &[(ObjectId, IndexId)],
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let tables = std::collections::BTreeSet::from_iter(indexes.iter().map(|(table, _)| *table));
    for table in tables.into_iter().filter_map(|id| catalog.table_by_id(id)) {
        let mut withdrawn = TableDef::clone(table);
        for index in &mut withdrawn.indexes {
            let is_read = index.state == IndexState::Public && index.noted.is_none();
            if is_read && !index.constraint && indexes.contains(&(table.id, index.id)) {
                index.state = IndexState::Withdrawn;
            }
        }
        if withdrawn != **table {
            changed(withdrawn, change)?;
        }
    }
    Ok(())
}

/// Freezes or thaws a table, unless it is in that state.
pub(crate) fn set_frozen(
    catalog: &CatalogSnapshot,
    id: ObjectId,
    is_frozen: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut table = table_of(catalog, id)?;
    match &mut table.reference {
        Some(state) if is_frozen && state.is_wanted && !state.is_frozen => state.is_frozen = true,
        Some(state) if !is_frozen && state.is_frozen => table.thaw(),
        _ => return Ok(()),
    }
    changed(table, change)
}
