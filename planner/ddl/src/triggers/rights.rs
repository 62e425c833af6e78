//! The rights that statements on triggers need.

use quorate_catalog::TableDef;
use quorate_catalog::roles::{Rights, Sort};
use quorate_catalog::triggers::Enabled;

use super::{Switched, TriggerAction, TriggerOp};
use crate::rights::Needs;

impl Needs<'_> {
    pub(crate) fn trigger(&mut self, op: &TriggerOp) {
        let catalog = self.catalog;
        if let TriggerAction::Enable(Switched::All, enabled) = op.action
            && let Some(table) = catalog.table(&op.table)
        {
            // The owner may switch all triggers if that changes no foreign key.
            let is_affected = |table: &std::sync::Arc<TableDef>| match enabled {
                Enabled::Never => catalog.has_foreign_keys(table),
                _ => table.rules.skips_foreign_keys,
            };
            if catalog.with_partitions(table).iter().any(is_affected) {
                self.superuser("permission denied: only a superuser can switch foreign keys");
            }
        }
        let TriggerAction::Create(new) = &op.action else {
            return self.owns(Sort::Table, &op.table);
        };
        self.may(&op.table, Rights::TRIGGER);
        // The first role writes these tables by itself, and a trigger guards the jobs.
        let table = catalog.table(&op.table).map(|table| table.id);
        if catalog.cron_relations().any(|id| table == Some(id)) {
            self.superuser("must be superuser to create a trigger on a table of pg_cron");
        }
        if let Ok(def) = new.function.find(catalog) {
            self.calls(def.id);
        }
    }
}
