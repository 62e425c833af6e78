//! Updates that change no key. Such a row gets a new value, which passes the checks of any other.
//! Its entries are neither built nor compared.

use bytes::Bytes;
use quorate_catalog::kv::WriteOp;
use quorate_types::error::SqlResult;

use super::writer::Writer;
use crate::Frame;
use crate::spool::Spool;
use crate::statistics::usage::Figure;

impl Writer {
    /// Whether the statement is such an update of at most one row.
    pub fn patches_one_row(&self) -> bool {
        self.patches && self.lock.is_some()
    }

    /// Runs that statement, whose write goes straight to the transaction. Returns the row count and
    /// the `RETURNING` rows.
    pub async fn patch_one_row(&mut self, frame: &mut Frame) -> SqlResult<(u64, Spool)> {
        if self.next_row(frame).await? && self.actions[0].condition.run(frame).await? {
            let key = frame.key_in(self.key)?;
            let value = self.patched(frame).await?;
            frame.run()?.txn.write(WriteOp::put(key, value))?;
        }
        Ok(std::mem::take(&mut self.result))
    }

    /// Counts the row in the frame as updated, and returns its new value.
    pub(super) async fn patched(&mut self, frame: &mut Frame) -> SqlResult<Bytes> {
        let unchanged = self.spare.row_of(frame, &self.old);
        let mut row = self.actions[0].applied(unchanged, frame).await?;
        let leaf = &mut self.leaves[0];
        leaf.shape.generate(&mut row, frame).await?;
        leaf.shape.check(&mut row, frame).await?;
        let value = leaf.stamped_value(&row, frame)?;
        leaf.usage.wrote(Figure::Updates);
        self.written(Some((0, &row)), frame).await?;
        self.spare.keep(row);
        Ok(value)
    }
}
