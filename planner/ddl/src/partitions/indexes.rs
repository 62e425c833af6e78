//! The indexes that partitions have for those of their parents. No link between the two is stored:
//! equal indexes belong together, unless the parent's still waits for `ATTACH PARTITION`.

use quorate_catalog::expressions::quoted;
use quorate_catalog::partitions::keys::is_copy_of;
use quorate_catalog::store::change::changed;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ColumnId, IndexDef, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use crate::bind::Build;

/// `ALTER INDEX … ATTACH PARTITION`
pub(crate) fn attach(
    catalog: &CatalogSnapshot,
    (original, copy): (&QualifiedName, &QualifiedName),
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let Some(((parent, _), (table, _))) = catalog.index(original).zip(catalog.index(copy)) else {
        return Ok(());
    };
    let mut left = TableDef::clone(parent);
    for index in left.indexes.iter_mut().filter(|index| index.name == *original) {
        index.recorded.unattached.retain(|id| *id != table.id);
    }
    if left == **parent { Ok(()) } else { changed(left, change) }
}

/// The keys of an index and its predicate, as expressions.
fn texts(table: &TableDef, index: &IndexDef) -> Vec<String> {
    let text = |id: ColumnId| match table.column(id) {
        Some(column) => Some(quoted(&column.name)),
        None => table.part(id)?.generated.clone(),
    };
    index.columns.iter().map(|part| part.column).chain(index.predicate).filter_map(text).collect()
}

/// Whether two indexes are of one kind, on the same values of the same rows.
fn are_alike(
    build: &Build<'_>,
    (table, index): (&TableDef, &IndexDef),
    (parent, original): (&TableDef, &IndexDef),
) -> bool {
    let kind = |table: &TableDef, index: &IndexDef| {
        (index.is_declared_unique() || table.is_primary_key(index), index.method().to_owned())
    };
    let is_recorded = index.noted.is_some() || original.noted.is_some();
    let has_same_parts = || {
        let mut pairs = texts(table, index).into_iter().zip(texts(parent, original));
        index.columns.len() == original.columns.len()
            && index.predicate.is_some() == original.predicate.is_some()
            && pairs.all(|(present, wanted)| build.means_alike(table, &present, &wanted))
    };
    is_copy_of((table, index), (parent, original))
        || kind(table, index) == kind(parent, original) && (is_recorded || has_same_parts())
}

/// Refuses to attach an index that cannot stand for the one of the parent.
pub(crate) fn check_attached(
    build: &Build<'_>,
    original: &QualifiedName,
    copy: &QualifiedName,
) -> SqlResult<()> {
    let find = |name: &QualifiedName, state: SqlState| match build.catalog.index(name) {
        Some(found) => Ok(found),
        None if build.catalog.is_taken(name) => {
            Err(SqlError::new(state, format!("\"{}\" is not an index", name.local())))
        }
        None => Err(SqlError::undefined_relation(name)),
    };
    let (parent, wanted) = find(original, SqlState::WRONG_OBJECT_TYPE)?;
    let (table, index) = find(copy, SqlState::INVALID_OBJECT_DEFINITION)?;
    let copy = copy.local();
    let (state, detail) = if table.partition_of.as_ref().is_none_or(|of| of.parent != parent.id) {
        let of = parent.name.local();
        let detail =
            format!("Index \"{copy}\" is not an index on any partition of table \"{of}\".");
        (SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, detail)
    } else if !are_alike(build, (table, index), (parent, wanted)) {
        (SqlState::INVALID_OBJECT_DEFINITION, String::from("The index definitions do not match."))
    } else if wanted.constraint && !index.constraint {
        let detail = format!("No constraint exists for index \"{copy}\".");
        (SqlState::INVALID_OBJECT_DEFINITION, detail)
    } else {
        return Ok(());
    };
    let message =
        format!("cannot attach index \"{copy}\" as a partition of index \"{}\"", original.local());
    Err(SqlError::new(state, message).with_detail(detail))
}

/// Refuses to drop indexes of partitions that their parents' indexes need.
pub(crate) fn check_dropped(catalog: &CatalogSnapshot, names: &[QualifiedName]) -> SqlResult<()> {
    for (table, index) in names.iter().filter_map(|name| catalog.index(name)) {
        let Some(parent) = catalog.ancestors(table).next() else { continue };
        if index.constraint || index.is_being_built() {
            continue;
        }
        let stays_alike = |of: &TableDef, other: &IndexDef| {
            !names.contains(&other.name)
                && !other.is_being_built()
                && !other.recorded.unattached.contains(&table.id)
                && is_copy_of((table, index), (of, other))
        };
        let copies = table.indexes.iter().filter(|other| stays_alike(table, other)).count();
        let mut originals = parent.indexes.iter().filter(|other| stays_alike(parent, other));
        if let Some(original) = originals.nth(copies) {
            let name = index.name.local();
            let needing = original.name.local();
            let message = format!("cannot drop index {name} because index {needing} requires it");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_hint(format!("You can drop index {needing} instead.")));
        }
    }
    Ok(())
}
