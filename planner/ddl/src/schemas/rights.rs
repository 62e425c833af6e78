//! The rights that statements on schemas need.

use quorate_catalog::databases::MAIN;
use quorate_catalog::roles::{Rights, Sort, denied};
use quorate_catalog::routines::built_in::LARGE_OBJECTS;

use super::SchemaOp;
use crate::rights::{Needs, Right};

impl Needs<'_> {
    pub(crate) fn schema(&mut self, op: &SchemaOp) {
        match op {
            SchemaOp::Create { name, .. } if name == LARGE_OBJECTS => {
                self.superuser("the schema of large objects is reserved")
            }
            SchemaOp::Create { owner, .. } => {
                owner.iter().for_each(|name| self.gives_to(name));
                let right =
                    Right::Privileges(self.catalog.database(), Sort::Database, Rights::CREATE);
                self.any_of(
                    [right],
                    denied("database", self.catalog.home().as_deref().unwrap_or(MAIN)),
                );
            }
            SchemaOp::Drop { names, .. } => {
                names.iter().for_each(|name| self.owns_unqualified(Sort::Schema, name))
            }
            SchemaOp::Rename(name, _) | SchemaOp::Comment(name, _) => {
                self.owns_unqualified(Sort::Schema, name)
            }
        }
    }
}
