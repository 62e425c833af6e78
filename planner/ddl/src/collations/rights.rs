//! The rights that statements on collations need.

use quorate_catalog::roles::Sort;
use quorate_types::error::SqlResult;

use super::CollationOp;
use crate::rights::Checked;

impl Checked<'_> {
    pub(crate) fn collation(&self, op: &CollationOp) -> SqlResult<()> {
        match op {
            CollationOp::Create { name, .. } => self.creates(name),
            CollationOp::Drop { names, .. } => self.drops(Sort::Collation, names),
        }
    }
}
