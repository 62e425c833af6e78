//! The rights that statements on views need.

use quorate_catalog::roles::Sort;

use super::ViewOp;
use crate::rights::Needs;

impl Needs<'_> {
    pub(crate) fn view(&mut self, op: &ViewOp) {
        match op {
            ViewOp::Create(new) => {
                if new.replace && self.catalog.view(&new.name).is_some() {
                    self.owns(Sort::Table, &new.name);
                }
                self.creates(&new.name);
                self.joins(&new.storage.sharding);
                for (place, (_, ty)) in new.query.columns.iter().enumerate() {
                    self.copies_column(*ty, new.query.domains.get(place).copied().flatten());
                }
            }
            ViewOp::Drop { names, .. } => self.drops(Sort::Table, names),
            ViewOp::Refresh { name, .. } => self.owns(Sort::Table, name),
        }
    }
}
