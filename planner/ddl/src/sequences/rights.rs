//! The rights that statements on sequences need.

use quorate_catalog::roles::Sort;
use quorate_types::error::SqlResult;

use super::{SequenceOp, SequenceOptions};
use crate::rights::Checked;

impl Checked<'_> {
    pub(crate) fn sequence(&self, op: &SequenceOp) -> SqlResult<()> {
        match op {
            SequenceOp::Create { name, options, .. } => {
                self.creates(name).and(self.owns_sequence_table(options))
            }
            SequenceOp::Alter { name, options, .. } => {
                self.owns(Sort::Sequence, name).and(self.owns_sequence_table(options))
            }
            SequenceOp::Drop { names, .. } => self.drops(Sort::Sequence, names),
        }
    }

    fn owns_sequence_table(&self, options: &SequenceOptions) -> SqlResult<()> {
        options.owner.iter().flatten().try_for_each(|(table, _)| self.owns(Sort::Table, table))
    }
}
