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

/// Sends the client a notice.
pub(crate) fn note(change: &mut CatalogChange, message: String) {
    change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
}

/// Returns the error about a missing object, or with `IF EXISTS` sends it as a notice.
pub(crate) fn skip_if(
    if_exists: bool,
    missing: SqlError,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if !if_exists {
        return Err(missing);
    }
    note(change, format!("{}, skipping", missing.message));
    Ok(())
}

/// `2BP01` for a drop without `CASCADE`.
pub(crate) fn has_dependents(what: &str, dependents: &[String]) -> SqlError {
    let message = format!("cannot drop {what} because other objects depend on it");
    let lines = dependents.iter().map(|one| format!("{one} depends on {what}"));
    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_detail(Vec::from_iter(lines).join("\n"))
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too.")
}

/// Tells the client what `CASCADE` drops.
pub(crate) fn note_cascade(change: &mut CatalogChange, dropped: &[String]) {
    let lines = Vec::from_iter(dropped.iter().map(|one| format!("drop cascades to {one}")));
    if lines.len() < 2 {
        return lines.into_iter().for_each(|line| note(change, line));
    }
    let message = format!("drop cascades to {} other objects", lines.len());
    let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message);
    change.notices.push(notice.with_detail(lines.join("\n")));
}

pub(crate) fn no_schema(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"))
}

pub(crate) fn no_column(name: &str, relation: &QualifiedName) -> SqlError {
    let message = format!("column \"{name}\" of relation \"{relation}\" does not exist");
    SqlError::new(SqlState::UNDEFINED_COLUMN, message)
}

pub(crate) fn relation_exists(name: &QualifiedName) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists"))
}

pub(crate) fn constraint_exists(name: &str, table: &QualifiedName) -> SqlError {
    let message = format!("constraint \"{name}\" for relation \"{table}\" already exists");
    SqlError::new(SqlState::DUPLICATE_OBJECT, message)
}

pub(crate) fn exists(
    name: &QualifiedName,
    allowed: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut error = relation_exists(name);
    if !allowed {
        return Err(error);
    }
    error.message.push_str(", skipping");
    change.notices.push(error);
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
    skip_if(allowed, SqlError::new(state, message), change)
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
    let place = table.columns.iter().position(|c| !c.hidden && c.name == name);
    place.ok_or_else(|| no_column(name, &table.name))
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
