//! The rights that statements on schemas need.

use quorate_catalog::databases::MAIN;
use quorate_catalog::roles::{Rights, Sort, denied};
use quorate_types::error::SqlResult;

use super::SchemaOp;
use crate::rights::Checked;

impl Checked<'_> {
    pub(crate) fn schema(&self, op: &SchemaOp) -> SqlResult<()> {
        match op {
            SchemaOp::Create { owner, .. } => {
                owner.iter().try_for_each(|name| self.gives_to(name))?;
                let on = self.catalog.database();
                let rights = self.access.rights(self.who, on, Sort::Database);
                let name = self.catalog.home().as_deref().unwrap_or(MAIN);
                match rights.has(Rights::CREATE) {
                    true => Ok(()),
                    false => Err(denied("database", name)),
                }
            }
            SchemaOp::Drop { names, .. } => {
                names.iter().try_for_each(|name| self.owns_unqualified(Sort::Schema, name))
            }
            SchemaOp::Rename(name, _) | SchemaOp::Comment(name, _) => {
                self.owns_unqualified(Sort::Schema, name)
            }
        }
    }
}
