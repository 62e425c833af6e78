//! The rights that statements on types need.

use quorate_catalog::roles::Sort;

use super::{FieldChange, NewKind, TypeAlteration, TypeOp};
use crate::rights::Needs;

impl Needs<'_> {
    pub(crate) fn user_type(&mut self, op: &TypeOp) {
        match op {
            TypeOp::Create { name, kind } => {
                self.creates(name);
                match kind {
                    NewKind::Enum(_) => {}
                    NewKind::Range(range) => self.uses(&range.subtype),
                    NewKind::Composite(fields) => fields.iter().for_each(|(_, ty)| self.uses(ty)),
                    NewKind::Domain { ty, .. } => self.uses(ty),
                }
            }
            TypeOp::Alter { name, alteration, .. } => {
                self.owns(Sort::Type, name);
                match alteration {
                    TypeAlteration::SetSchema(schema) => self.creates(&name.with_schema(schema)),
                    TypeAlteration::Fields(changes) => {
                        for change in changes {
                            if let FieldChange::Add(_, ty) | FieldChange::SetType(_, ty) = change {
                                self.uses(ty);
                            }
                        }
                    }
                    _ => {}
                }
            }
            TypeOp::Drop { names, .. } => self.drops(Sort::Type, names),
        }
    }
}
