//! The rights that statements on indexes need.

use quorate_catalog::roles::Sort;
use quorate_types::error::SqlResult;

use super::IndexOp;
use crate::rights::Checked;

impl Checked<'_> {
    pub(crate) fn index(&self, op: &IndexOp) -> SqlResult<()> {
        match op {
            // The index of a partition follows from that of its parent, whose schema alone counts.
            IndexOp::Create(new) if new.only => self.owns(Sort::Table, &new.table),
            IndexOp::Create(new) => {
                self.owns(Sort::Table, &new.table).and(self.creates(&new.table))
            }
            IndexOp::Rebuild { index, .. } => self.owns_index(index),
            IndexOp::Drop { names, .. } => names.iter().try_for_each(|name| self.owns_index(name)),
        }
    }
}
