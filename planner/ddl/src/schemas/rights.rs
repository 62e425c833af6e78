//! The rights that statements on schemas need.

use quorate_catalog::roles::Sort;
use quorate_catalog::routines::built_in::LARGE_OBJECTS;

use super::SchemaOp;
use crate::rights::Needs;

impl Needs<'_> {
    pub(crate) fn schema(&mut self, op: &SchemaOp) {
        match op {
            SchemaOp::Create { name, .. } if name == LARGE_OBJECTS => {
                self.superuser("the schema of large objects is reserved")
            }
            SchemaOp::Create { owner, .. } => {
                owner.iter().for_each(|name| self.gives_to(name));
                self.creates_in_database();
            }
            SchemaOp::Drop { names, .. } => {
                names.iter().for_each(|name| self.owns_unqualified(Sort::Schema, name))
            }
            SchemaOp::Rename(name, _) => {
                self.owns_unqualified(Sort::Schema, name);
                self.creates_in_database();
            }
            SchemaOp::Comment(name, _) => self.owns_unqualified(Sort::Schema, name),
        }
    }
}
