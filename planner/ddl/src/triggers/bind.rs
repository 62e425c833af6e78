//! Binds the condition of a trigger.

use quorate_catalog::expressions::texts::Role;
use quorate_types::error::SqlResult;

use super::{TriggerAction, TriggerOp};
use crate::bind::Build;

impl TriggerOp {
    pub(crate) fn bind(&mut self, build: &Build<'_>) -> SqlResult<()> {
        if let TriggerAction::Create(new) = &mut self.action
            && let Some(sql) = &mut new.def.condition
            && let Some(table) = build.catalog.table(&self.table)
        {
            build.resolve(sql, Some(table), &Role::Trigger)?;
        }
        Ok(())
    }
}
