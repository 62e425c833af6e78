//! The rights that statements on databases need.

use quorate_catalog::roles::privileges::lacks;
use quorate_catalog::roles::{On, not_owner};
use quorate_types::error::SqlResult;

use super::DatabaseOp;
use crate::rights::Checked;

impl Checked<'_> {
    pub(crate) fn database(&self, op: &DatabaseOp) -> SqlResult<()> {
        let owns = |name: &str| {
            let on = On::Database(self.catalog.database_id(Some(name)));
            self.access.has_rights_of(self.who, self.access.owner(on))
        };
        match op {
            DatabaseOp::Create { template, owner, .. } => {
                if !self.access.role(self.who).is_some_and(|role| role.can.create_db) {
                    return lacks("permission denied to create database");
                }
                owner.iter().try_for_each(|name| self.gives_to(name))?;
                match template {
                    Some(from) if !owns(from) => {
                        lacks(&format!("permission denied to copy database \"{from}\""))
                    }
                    _ => Ok(()),
                }
            }
            DatabaseOp::Drop { name, .. } if !owns(name) => Err(not_owner("database", name)),
            DatabaseOp::Drop { .. } => Ok(()),
        }
    }
}
