//! The rights that statements on types need.

use quorate_catalog::roles::Sort;

use super::{TypeAlteration, TypeOp};
use crate::rights::Needs;

impl Needs<'_> {
    pub(crate) fn user_type(&mut self, op: &TypeOp) {
        match op {
            TypeOp::Create { name, .. } => self.creates(name),
            TypeOp::Alter { name, alteration, .. } => {
                self.owns(Sort::Type, name);
                if let TypeAlteration::SetSchema(schema) = alteration {
                    self.creates(&name.with_schema(schema));
                }
            }
            TypeOp::Drop { names, .. } => self.drops(Sort::Type, names),
        }
    }
}
