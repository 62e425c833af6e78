//! The constraints that `SET CONSTRAINTS` names.

use std::sync::Arc;

use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::TableDef;
use crate::ids::ObjectId;
use crate::names::Names;
use crate::partitions::keys::copy_in;
use crate::store::snapshot::CatalogSnapshot;
use crate::triggers::Deferral;

/// A constraint by its table and its name.
pub type Constraint = (ObjectId, String);

/// Whether a table's constraint is deferrable; `None` if the table has none of this name.
fn is_deferrable(table: &TableDef, name: &str) -> Option<bool> {
    let key = table.foreign_keys.iter().find(|key| key.name == name).map(|key| key.deferrable);
    let index =
        table.index_named(name).filter(|index| index.constraint || table.is_primary_key(index));
    let trigger = table.rules.triggers.iter().find(|trigger| trigger.name == name);
    key.or(index.map(|index| index.deferred.is_some()))
        .or(trigger
            .and_then(|trigger| trigger.constraint)
            .map(|deferral| deferral != Deferral::NotDeferrable))
        .or(table.checks.iter().any(|check| check.name == name).then_some(false))
}

/// The constraints of a name in its schema, or else in the first schema of the path that has any.
/// Their copies in partitions are included.
///
/// # Errors
/// `3F000`; `42704`; `42809` if the statement `defers` one that is not deferrable.
pub fn constraints_named(
    catalog: &CatalogSnapshot,
    path: &[String],
    written: &[String],
    defers: bool,
) -> SqlResult<Vec<Constraint>> {
    let full = Names::new(catalog, path).existing(written)?;
    let name = written.last().map_or("", String::as_str);
    let schemas = match written {
        [_] => path.iter().map(String::as_str).collect(),
        _ => vec![full.schema()],
    };
    let has_it = |table: &&Arc<TableDef>| is_deferrable(table, name).is_some();
    let mut tables = Vec::from_iter(catalog.tables().filter(has_it));
    let is_used = |schema: &&str| tables.iter().any(|table| table.name.schema() == *schema);
    let Some(schema) = schemas.into_iter().find(is_used) else {
        let message = format!("constraint \"{name}\" does not exist");
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    };
    tables.retain(|table| table.name.schema() == schema);
    let mut found = Vec::new();
    for table in tables {
        if defers && is_deferrable(table, name) == Some(false) {
            let message = format!("constraint \"{name}\" is not deferrable");
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        found.push((table.id, name.to_owned()));
        let key = table.index_named(name).filter(|index| index.constraint);
        for partition in catalog.with_partitions(table).iter().skip(1) {
            // The key of a partition has a name of its own.
            let copy = key.and_then(|key| copy_in(partition, (table, key)));
            found.push((partition.id, copy.map_or(name, |index| index.name.local()).to_owned()));
        }
    }
    Ok(found)
}
