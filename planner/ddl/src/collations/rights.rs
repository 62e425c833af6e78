//! The rights that statements on collations need.

use quorate_catalog::roles::Sort;

use super::CollationOp;
use crate::rights::Needs;

impl Needs<'_> {
    pub(crate) fn collation(&mut self, op: &CollationOp) {
        match op {
            CollationOp::Create { name, .. } => self.creates(name),
            CollationOp::Drop { names, .. } => self.drops(Sort::Collation, names),
        }
    }
}
