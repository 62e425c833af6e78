//! The errors and notices that several kinds of objects have in common.

use quorate_catalog::{CatalogChange, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use quorate_types::text::cut_name;

/// A name cut to the length names may have.
pub(crate) fn short_name(name: &str) -> String {
    cut_name(name).to_owned()
}

/// The name of an object, with its local part cut likewise.
pub(crate) fn shortened(name: &QualifiedName) -> QualifiedName {
    name.with_local(cut_name(name.local()))
}

pub(crate) fn exists(
    name: &QualifiedName,
    allowed: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let error = |message| SqlError::new(SqlState::DUPLICATE_TABLE, message);
    if !allowed {
        return Err(error(format!("relation \"{name}\" already exists")));
    }
    change.notices.push(error(format!("relation \"{name}\" already exists, skipping")));
    Ok(())
}

pub(crate) fn missing(
    kind: &str,
    name: &QualifiedName,
    allowed: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let relations = ["table", "relation", "view", "materialized view", "sequence"];
    let state = if relations.contains(&kind) {
        SqlState::UNDEFINED_TABLE
    } else {
        SqlState::UNDEFINED_OBJECT
    };
    let message = match kind {
        "relation" => SqlError::undefined_relation(name).message.clone(),
        _ => format!("{kind} \"{name}\" does not exist"),
    };
    if !allowed {
        return Err(SqlError::new(state, message));
    }
    change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message + ", skipping"));
    Ok(())
}

/// `55006` for a table that another statement alters.
pub fn under_way(table: &QualifiedName) -> SqlError {
    let message = format!("table \"{table}\" is being altered");
    SqlError::new(SqlState::OBJECT_IN_USE, message)
        .with_hint("Try again when that is complete.")
        .on_table(table)
}

/// The notice of `DROP … IF EXISTS` for a trigger or a policy that a relation lacks.
pub(crate) fn not_on_relation(kind: &str, name: &str, relation: &QualifiedName) -> String {
    format!("{kind} \"{name}\" for relation \"{relation}\" does not exist, skipping")
}

/// The place of a column that a statement names.
pub(crate) fn expect_column(table: &TableDef, name: &str) -> SqlResult<usize> {
    table.columns.iter().position(|c| !c.hidden && c.name == name).ok_or_else(|| {
        let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

pub(crate) fn no_inherit(table: &QualifiedName) -> SqlError {
    let name = table.local();
    let message = format!("cannot add NO INHERIT constraint to partitioned table \"{name}\"");
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

pub(crate) fn second_primary_key(table: &QualifiedName) -> SqlError {
    let message = format!("multiple primary keys for table \"{table}\" are not allowed");
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}
