//! Links a table to a parent, unlinks it, and drops it with its parent.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_catalog::names::is_temporary;
use quorate_catalog::store::impact::schema_changed;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::mismatch;
use crate::messages::{has_dependents, note, under_way};
use crate::tables::Inheritable;

fn wrong<T>(message: impl Into<String>) -> SqlResult<T> {
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
}

pub(super) fn repeated(parent: &QualifiedName) -> SqlError {
    let message = format!("relation \"{}\" would be inherited from more than once", parent.local());
    SqlError::new(SqlState::DUPLICATE_TABLE, message)
}

/// A table that may be the parent of another.
pub(super) fn parent_named<'c>(
    catalog: &'c CatalogSnapshot,
    name: &QualifiedName,
    child: &QualifiedName,
) -> SqlResult<&'c Arc<TableDef>> {
    let local = name.local();
    let Some(parent) = catalog.table(name).filter(|table| table.materialized.is_none()) else {
        return match catalog.is_taken(name) {
            true => wrong(format!("inherited relation \"{local}\" is not a table")),
            false => Err(SqlError::undefined_relation(name)),
        };
    };
    parent.check_usable()?;
    match (is_temporary(name.schema()), is_temporary(child.schema())) {
        _ if parent.partitioning.is_some() => {
            wrong(format!("cannot inherit from partitioned table \"{local}\""))
        }
        _ if parent.partition_of.is_some() => {
            wrong(format!("cannot inherit from partition \"{local}\""))
        }
        _ if parent.before.is_some() => Err(under_way(name)),
        (true, _) if name.schema() != child.schema() => {
            wrong(format!("cannot inherit from temporary relation \"{local}\""))
        }
        (false, true) => Err(SqlError::unsupported("a temporary child of a permanent table")
            .with_hint("Use LIKE to copy the columns.")),
        _ => Ok(parent),
    }
}

/// Makes a table declare what none of its parents has.
fn keep_orphans(catalog: &CatalogSnapshot, table: &mut TableDef) {
    for (what, _) in Vec::from_iter(Inheritable::all_of(table)) {
        if !what.is_inherited(catalog, table) {
            what.set_inherited(table, false);
        }
    }
}

/// `INHERIT`. The binder has compared the checks.
pub(crate) fn inherit(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    name: &QualifiedName,
) -> SqlResult<()> {
    if table.partition_of.is_some() || table.partitioning.is_some() {
        let what = if table.partition_of.is_some() { "a partition" } else { "partitioned table" };
        return wrong(format!("cannot change inheritance of {what}"));
    } else if table.materialized.is_some() {
        return wrong(format!("\"{}\" is not a table", table.name.local()));
    }
    let parent = parent_named(catalog, name, &table.name)?;
    if catalog.with_parents(parent).iter().any(|above| above.id == table.id) {
        return Err(SqlError::new(SqlState::DUPLICATE_TABLE, "circular inheritance not allowed"));
    } else if table.parents.contains(&parent.id) {
        return Err(repeated(name));
    }
    let mut triggers = table.rules.triggers.iter();
    if triggers.any(|trigger| trigger.is_for_each_row && trigger.has_transition_tables()) {
        return Err(SqlError::unsupported("a child with a row trigger that has transition tables"));
    }
    let unfit = |message| Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    for expected in parent.visible_columns() {
        let name = &expected.name;
        let Some(column) = table.column_named(name) else {
            return unfit(format!("child table is missing column \"{name}\""));
        };
        mismatch(table, column, expected).map_or(Ok(()), Err)?;
        if column.nullable && !expected.nullable {
            return unfit(format!("column \"{name}\" in child table must be marked NOT NULL"));
        } else if expected.generated.is_some() && column.generated.is_none() {
            return unfit(format!("column \"{name}\" in child table must be a generated column"));
        }
    }
    for expected in parent.inheritable_checks() {
        if table.checks.iter().all(|check| check.name != expected.name) {
            return unfit(format!("child table is missing constraint \"{}\"", expected.name));
        }
    }
    keep_orphans(catalog, table);
    table.parents.push(parent.id);
    Ok(())
}

/// `NO INHERIT`
pub(crate) fn disinherit(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    name: &QualifiedName,
) -> SqlResult<()> {
    if table.partition_of.is_some() {
        return wrong("cannot change inheritance of a partition");
    }
    let parent = catalog.expect_table(name)?;
    let Some(place) = table.parents.iter().position(|id| *id == parent.id) else {
        let [parent, child] = [name, &table.name].map(QualifiedName::local);
        let message = format!("relation \"{parent}\" is not a parent of relation \"{child}\"");
        return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message));
    };
    table.parents.remove(place);
    keep_orphans(catalog, table);
    Ok(())
}

/// The ids of the tables below one.
pub(super) fn descendants(catalog: &CatalogSnapshot, id: ObjectId) -> Vec<ObjectId> {
    let all = catalog.table_by_id(id).into_iter().flat_map(|table| catalog.with_descendants(table));
    all.skip(1).map(|table| table.id).collect()
}

/// `40001` unless a table still has the descendants that the binder has seen.
pub(crate) fn check_known(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    known: &[ObjectId],
) -> SqlResult<()> {
    if descendants(catalog, table.id) == known { Ok(()) } else { Err(schema_changed()) }
}

/// The other tables that inherit from dropped ones.
///
/// # Errors
/// `2BP01` if there is one, unless the statement cascades.
pub(crate) fn dropped_with<'c>(
    catalog: &'c CatalogSnapshot,
    names: &[QualifiedName],
    cascades: bool,
    change: &mut CatalogChange,
) -> SqlResult<Vec<&'c Arc<TableDef>>> {
    let mut all = Vec::from_iter(names.iter().filter_map(|name| catalog.table(name)));
    let mut seen = BTreeSet::from_iter(all.iter().map(|table| table.id));
    let named = all.len();
    let mut at = 0;
    while let Some(parent) = all.get(at).copied() {
        for child in catalog.children(parent.id).filter(|child| seen.insert(child.id)) {
            let [what, dependent] = [parent.id, child.id].map(|id| catalog.described(id));
            if !cascades {
                return Err(has_dependents(&what, &[dependent]));
            }
            note(change, format!("drop cascades to {dependent}"));
            all.push(child);
        }
        at += 1;
    }
    Ok(all.split_off(named))
}
