//! The rights that statements on types need.

use quorate_catalog::roles::Sort;
use quorate_types::error::SqlResult;

use super::{TypeAlteration, TypeOp};
use crate::rights::Checked;

impl Checked<'_> {
    pub(crate) fn user_type(&self, op: &TypeOp) -> SqlResult<()> {
        match op {
            TypeOp::Create { name, .. } => self.creates(name),
            TypeOp::Alter { name, alteration: TypeAlteration::SetSchema(to), .. } => {
                self.owns(Sort::Type, name).and(self.creates(&name.with_schema(to)))
            }
            TypeOp::Alter { name, .. } => self.owns(Sort::Type, name),
            TypeOp::Drop { names, .. } => self.drops(Sort::Type, names),
        }
    }
}
