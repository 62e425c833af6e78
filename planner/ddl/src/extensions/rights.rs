//! The rights that statements on extensions need. Every extension but `pg_cron` is trusted: its
//! code is built in.

use quorate_catalog::extensions::{PLPGSQL, cron};
use quorate_catalog::roles::{Rights, Sort, not_owner};
use quorate_types::error::{SqlError, SqlState};

use super::ExtensionOp;
use crate::rights::{Needs, Right};

impl Needs<'_> {
    fn creates_extension(&mut self, name: &str) {
        let message = format!("permission denied to create extension \"{name}\"");
        let refusal = SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
            .with_hint("Must have CREATE privilege on current database to create this extension.");
        let right = Right::Privileges(self.catalog.database(), Sort::Database, Rights::CREATE);
        self.any_of([right], refusal);
    }

    fn owns_extension(&mut self, name: &str) {
        if let Some(created) = self.catalog.extension(name) {
            let owner = self.catalog.owner_of_listed(created.def);
            self.any_of([Right::Inherits(owner)], not_owner("extension", name));
        }
    }

    pub(crate) fn extension(&mut self, op: &ExtensionOp) {
        match op {
            ExtensionOp::Create(new)
                if new.name == cron::NAME && self.catalog.extension(cron::NAME).is_none() =>
            {
                self.superuser("permission denied to create extension \"pg_cron\"");
            }
            // With `IF NOT EXISTS`, the statement does nothing for a role without the right.
            ExtensionOp::Create(new) if new.if_not_exists || new.name == PLPGSQL => {}
            ExtensionOp::Create(new) => self.creates_extension(&new.name),
            ExtensionOp::Drop { names, .. } => {
                names.iter().for_each(|name| self.owns_extension(name));
                if names.iter().any(|name| name == cron::NAME) {
                    self.superuser("permission denied to drop extension \"pg_cron\"");
                }
            }
            ExtensionOp::SetSchema(name, schema) => {
                if self.catalog.extension(name).is_none() {
                    let database = Right::Owns(self.catalog.database());
                    self.any_of([database], not_owner("extension", name));
                }
                self.owns_extension(name);
                self.in_schema(schema, Rights::CREATE);
            }
            // A dump sets the comment that the extension has anyway.
            ExtensionOp::Comment(name, text) => {
                if self.catalog.extension(name).is_some_and(|created| created.def.comment != *text)
                {
                    self.owns_extension(name);
                }
            }
            ExtensionOp::Update(..) => {}
        }
    }
}
