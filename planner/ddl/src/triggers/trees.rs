//! The names of triggers in a tree of partitions. A row trigger also belongs to every partition of
//! its table, so none of them may have another trigger of that name.

use std::sync::Arc;

use quorate_catalog::triggers::TriggerDef;
use quorate_catalog::{CatalogChange, CatalogSnapshot, TableDef, store};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::messages;

fn duplicate(name: &str, table: &TableDef, why: &str) -> SqlResult<()> {
    let message = format!("trigger \"{name}\" for relation \"{}\" {why}", table.name.local());
    Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
}

/// The partitions at any depth below a table that define a trigger of a name.
fn defining(catalog: &CatalogSnapshot, table: &TableDef, name: &str) -> Vec<Arc<TableDef>> {
    let all = catalog.partitions(table.id).flat_map(|partition| catalog.with_partitions(partition));
    all.filter(|below| below.rules.triggers.iter().any(|trigger| trigger.name == name)).collect()
}

/// Checks the new name of a trigger. One that `replaces` takes the place of those below it.
pub(super) fn check_name(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    trigger: &TriggerDef,
    replaces: bool,
) -> SqlResult<()> {
    let name = &trigger.name;
    let mut above = catalog.ancestors(table).flat_map(|ancestor| &ancestor.rules.triggers);
    if above.any(|other| other.is_for_each_row && other.name == *name) {
        let why = if replaces { "is an internal or a child trigger" } else { "already exists" };
        return duplicate(name, table, why);
    }
    match defining(catalog, table, name).first() {
        Some(below) if trigger.is_for_each_row && !replaces => {
            duplicate(name, below, "already exists")
        }
        _ => Ok(()),
    }
}

/// Drops the triggers of partitions whose place a new trigger of their ancestor takes.
pub(super) fn drop_replaced(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    name: &str,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for old in defining(catalog, table, name) {
        if old.before.is_some() || old.held {
            return Err(messages::under_way(&old.name));
        }
        let mut new = TableDef::clone(&old);
        new.rules.triggers.retain(|trigger| trigger.name != name);
        store::change::changed(new, change)?;
    }
    Ok(())
}

/// Checks the triggers of a table that becomes a partition.
pub(crate) fn check_attached(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    parent: &TableDef,
) -> SqlResult<()> {
    for (_, TriggerDef { name, .. }) in catalog.row_triggers(parent) {
        if table.rules.triggers.iter().any(|trigger| trigger.name == *name) {
            return duplicate(name, table, "already exists");
        }
        if let Some(below) = defining(catalog, table, name).first() {
            return duplicate(name, below, "already exists");
        }
    }
    Ok(())
}
