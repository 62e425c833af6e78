//! `ENABLE TRIGGER` and `DISABLE TRIGGER`.
//!
//! A partition has no copies of its ancestors' triggers, so a trigger lists the partitions that are
//! exceptions. In PostgreSQL foreign keys are triggers too, which `ALL` includes.

use std::sync::Arc;

use quorate_catalog::triggers::{Enabled, TriggerDef};
use quorate_catalog::{CatalogChange, CatalogSnapshot, TableDef, store};
use quorate_types::error::SqlResult;

use super::{Switched, TriggerOp};
use crate::messages;
use crate::subjects::Subject;

impl Switched {
    fn includes(&self, trigger: &TriggerDef) -> bool {
        !matches!(self, Self::Named(name) if *name != trigger.name)
    }
}

/// Applies a switch to a table and its partitions.
pub(super) fn apply(
    op: &TriggerOp,
    (switched, enabled): (&Switched, Enabled),
    catalog: &CatalogSnapshot,
    subject: Subject<'_>,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let table = op.table(catalog, subject)?;
    if let Switched::Named(name) = switched
        && !table.rules.triggers.iter().any(|trigger| trigger.name == *name)
        && !catalog.row_triggers(&table).iter().any(|(_, trigger)| trigger.name == *name)
    {
        return Err(op.missing(name));
    }
    let below = catalog.with_partitions(&table);
    let is_below = |id| below.iter().any(|partition| partition.id == id);
    let mut write = |old: &Arc<TableDef>, new: TableDef| match new == **old {
        true => Ok(()),
        false if old.before.is_some() || old.held => Err(messages::under_way(&old.name)),
        false => store::change::changed(new, change),
    };
    for old in &below {
        let mut new = TableDef::clone(old);
        // The triggers that a partition defines itself stay as they are.
        let triggers = new.rules.triggers.iter_mut().filter(|_| old.id == table.id);
        for trigger in triggers.filter(|trigger| switched.includes(trigger)) {
            (trigger.enabled, trigger.exceptions) = (enabled, Vec::new());
        }
        if *switched == Switched::All {
            new.rules.skips_foreign_keys =
                enabled == Enabled::Never && catalog.has_foreign_keys(old);
        }
        write(old, new)?;
    }
    let Some(parent) = catalog.ancestors(&table).next() else { return Ok(()) };
    for old in catalog.ancestors(&table) {
        let mut new = TableDef::clone(old);
        let inherited = new.rules.triggers.iter_mut().filter(|trigger| trigger.is_for_each_row);
        for trigger in inherited.filter(|trigger| switched.includes(trigger)) {
            trigger
                .exceptions
                .retain(|(id, _)| !is_below(*id) && catalog.table_by_id(*id).is_some());
            if catalog.enabled_for(trigger, parent) != enabled {
                trigger.exceptions.push((table.id, enabled));
            }
        }
        write(old, new)?;
    }
    Ok(())
}
