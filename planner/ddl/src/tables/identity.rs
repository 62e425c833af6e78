//! `ALTER TABLE` on identity columns.

use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::NewSequence;
use super::change::count_by;
use crate::messages::{expect_column, skip_if};
use crate::sequences;
use crate::subjects::Subject;

pub(super) fn add_identity(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    column: &str,
    sequence: &NewSequence,
    id: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let found = &table.columns[expect_column(table, column)?];
    let refused = |why: &str| {
        let message = format!("column \"{column}\" of relation \"{}\" {why}", table.name);
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
    };
    if found.nullable {
        return refused("must be declared NOT NULL before identity can be added");
    }
    if found.identity.is_some() {
        return refused("is already an identity column");
    }
    if found.default.is_some() {
        return refused("already has a default value");
    }
    count_by(catalog, table, column, sequence, id, change)
}

fn no_identity(table: &TableDef, name: &str) -> SqlError {
    let of = &table.name;
    let message = format!("column \"{name}\" of relation \"{of}\" is not an identity column");
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

pub(super) fn set_identity(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    name: &str,
    new: &NewSequence,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let at = expect_column(table, name)?;
    let always = table.columns[at].identity.ok_or_else(|| no_identity(table, name))?;
    table.columns[at].identity = new.identity.or(Some(always));
    let def = sequences::change::owned(catalog, table.id, Some(table.columns[at].id)).next();
    let def = def.ok_or_else(|| SqlError::unsupported("altering an identity as it is added"))?;
    sequences::change::alter(
        catalog,
        Subject::named(catalog, &def.name),
        false,
        &new.options,
        change,
    )
}

pub(super) fn drop_identity(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    name: &str,
    if_exists: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let at = expect_column(table, name)?;
    if table.columns[at].identity.take().is_none() {
        return skip_if(if_exists, no_identity(table, name), change);
    }
    table.columns[at].default = None;
    for def in sequences::change::owned(catalog, table.id, Some(table.columns[at].id)) {
        sequences::change::forget(def, change);
    }
    Ok(())
}
