//! The rights that statements on triggers need.

use quorate_catalog::TableDef;
use quorate_catalog::roles::privileges::lacks;
use quorate_catalog::roles::{Rights, Sort};
use quorate_catalog::triggers::Enabled;
use quorate_types::error::SqlResult;

use super::{Switched, TriggerAction, TriggerOp};
use crate::rights::Checked;

impl Checked<'_> {
    pub(crate) fn trigger(&self, op: &TriggerOp) -> SqlResult<()> {
        if let TriggerAction::Enable(Switched::All, enabled) = op.action
            && let Some(table) = self.catalog.table(&op.table)
        {
            // The owner could enable all triggers in release 0.1.0.
            let is_affected = |it: &std::sync::Arc<TableDef>| match enabled {
                Enabled::Never => self.catalog.has_foreign_keys(it),
                _ => it.rules.skips_foreign_keys,
            };
            if self.catalog.with_partitions(table).iter().any(is_affected) {
                return lacks("permission denied: only a superuser can switch foreign keys");
            }
        }
        let TriggerAction::Create(new) = &op.action else {
            return self.owns(Sort::Table, &op.table);
        };
        self.may(&op.table, Rights::TRIGGER)?;
        new.function.find(self.catalog).map_or(Ok(()), |def| self.calls(def.id))
    }
}
