//! The rights that statements on collations need.

use quorate_catalog::roles::Sort;

use super::{CollationOp, NewCollation};
use crate::rights::Needs;

impl Needs<'_> {
    pub(crate) fn collation(&mut self, op: &CollationOp) {
        match op {
            CollationOp::Create { name, new, .. } => {
                self.creates(name);
                if let NewCollation::Like(other) = new {
                    self.names_collation(other);
                }
            }
            CollationOp::Drop { names, .. } => self.drops(Sort::Collation, names),
        }
    }
}
