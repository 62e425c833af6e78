//! The rights that statements on views need.

use quorate_catalog::roles::Sort;
use quorate_types::error::SqlResult;

use super::ViewOp;
use crate::rights::Checked;

impl Checked<'_> {
    pub(crate) fn view(&self, op: &ViewOp) -> SqlResult<()> {
        match op {
            ViewOp::Create(new) if new.replace && self.catalog.view(&new.name).is_some() => {
                self.owns(Sort::Table, &new.name).and(self.creates(&new.name))
            }
            ViewOp::Create(new) => self.creates(&new.name).and(self.joins(&new.storage.sharding)),
            ViewOp::Drop { names, .. } => self.drops(Sort::Table, names),
            ViewOp::Refresh { name, .. } => self.owns(Sort::Table, name),
        }
    }
}
