//! `ENABLE TRIGGER` and `DISABLE TRIGGER`.
//!
//! A partition has no copies of its ancestors' triggers, so a trigger lists the partitions that are
//! exceptions. In PostgreSQL foreign keys are triggers too, which `ALL` includes.

use std::sync::Arc;

use quorate_types::error::SqlResult;

use crate::CatalogChange;
use crate::defs::TableDef;
use crate::foreign_keys::referring_to_rows;
use crate::rules::{Enabled, TriggerDef};
use crate::snapshot::CatalogSnapshot;
use crate::triggers::{Switched, TriggerOp};

impl Switched {
    fn includes(&self, trigger: &TriggerDef) -> bool {
        !matches!(self, Self::Named(name) if *name != trigger.name)
    }
}

impl CatalogSnapshot {
    /// Whether a foreign key leads from or to the rows of a table.
    pub fn has_foreign_keys(&self, table: &TableDef) -> bool {
        !table.foreign_keys.is_empty() || referring_to_rows(self, table.id).next().is_some()
    }

    /// How a trigger of a table, or of one of its ancestors, is enabled for that table.
    pub fn enabled_for(&self, trigger: &TriggerDef, table: &TableDef) -> Enabled {
        let of = |id| Some(trigger.exceptions.iter().find(|(partition, _)| *partition == id)?.1);
        let inherited = || self.ancestors(table).find_map(|ancestor| of(ancestor.id));
        match trigger.exceptions.is_empty() {
            true => trigger.enabled,
            false => of(table.id).or_else(inherited).unwrap_or(trigger.enabled),
        }
    }
}

/// Applies a switch to a table and its partitions.
pub(crate) fn apply(
    op: &TriggerOp,
    (switched, enabled): (&Switched, Enabled),
    catalog: &CatalogSnapshot,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let table = op.table(catalog)?;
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
        false if old.before.is_some() || old.held => Err(crate::alter_table::under_way(&old.name)),
        false => crate::ddl::changed(new, change),
    };
    for old in &below {
        let mut new = TableDef::clone(old);
        // The triggers that a partition defines itself stay as they are.
        let triggers = new.rules.triggers.iter_mut().filter(|_| old.id == table.id);
        for trigger in triggers.filter(|it| switched.includes(it)) {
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
        let inherited = new.rules.triggers.iter_mut().filter(|it| it.is_for_each_row);
        for trigger in inherited.filter(|it| switched.includes(it)) {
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
