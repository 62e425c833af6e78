//! The rights that statements on databases need.

use quorate_catalog::roles::{On, not_owner};

use super::DatabaseOp;
use super::change::exists;
use crate::rights::{Needs, Right, refusal};

impl Needs<'_> {
    pub(crate) fn database(&mut self, op: &DatabaseOp) {
        let catalog = self.catalog;
        let owns = |name: &str| [Right::Owns(On::Database(catalog.database_id(Some(name))))];
        // Tools connect to `template1` as a superuser, and would run its owner's code.
        if let DatabaseOp::Create { name, .. } | DatabaseOp::Rename { to: name, .. } = op
            && matches!(name.as_str(), "template0" | "template1")
        {
            self.any_of([], exists(name));
        }
        match op {
            DatabaseOp::Create { template, owner, .. } => {
                self.any_of(
                    [Right::CreatesDatabases],
                    refusal("permission denied to create database"),
                );
                owner.iter().for_each(|name| self.gives_to(name));
                if let Some(from) = template {
                    self.any_of(
                        owns(from),
                        refusal(&format!("permission denied to copy database \"{from}\"")),
                    );
                }
            }
            DatabaseOp::Rename { name, .. } if catalog.database_named(name).is_ok() => {
                self.any_of(owns(name), not_owner("database", name));
                self.any_of(
                    [Right::CreatesDatabases],
                    refusal("permission denied to rename database"),
                );
            }
            DatabaseOp::Rename { .. } => {}
            DatabaseOp::Drop { name, .. } => self.any_of(owns(name), not_owner("database", name)),
        }
    }
}
