//! The rights that statements on indexes need.

use quorate_catalog::roles::Sort;

use super::IndexOp;
use crate::rights::Needs;

impl Needs<'_> {
    pub(crate) fn index(&mut self, op: &IndexOp) {
        match op {
            IndexOp::Create(new) => {
                self.owns(Sort::Table, &new.table);
                self.creates_indexes(&new.table, new.only);
            }
            IndexOp::Rebuild { index, .. } => self.owns_index(index),
            IndexOp::Drop { names, .. } => names.iter().for_each(|name| self.owns_index(name)),
        }
    }
}
