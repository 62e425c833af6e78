//! The rights that statements on sequences need.

use quorate_catalog::roles::Sort;

use super::SequenceOp;
use crate::rights::Needs;

impl Needs<'_> {
    pub(crate) fn sequence(&mut self, op: &SequenceOp) {
        let options = match op {
            SequenceOp::Create { name, options, .. } => {
                self.creates(name);
                options
            }
            SequenceOp::Alter { name, options, .. } => {
                self.owns(Sort::Sequence, name);
                options
            }
            SequenceOp::Drop { names, .. } => return self.drops(Sort::Sequence, names),
        };
        options.owner.iter().flatten().for_each(|(table, _)| self.owns(Sort::Table, table));
    }
}
