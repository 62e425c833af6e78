//! Runs some short writes of a pipeline before their locks are taken (rule W4).

use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::txn::Txn;
use quorate_planner::error::SqlError;

use crate::executor::transaction::savepoints::Savepoint;
use crate::executor::{Checkpoint, Executor, Params, PreparedStatement, Status};

/// Statements that may still be undone.
pub struct Tentative {
    savepoint: Savepoint,
    checkpoint: Checkpoint,
}

impl Executor {
    /// Returns `None` unless a statement is a short write whose table another node leads. Otherwise
    /// returns the stored row that it changes, if that is known.
    pub fn remote_short_write(
        &self,
        prepared: &PreparedStatement,
        params: &Params,
    ) -> Option<Option<Bytes>> {
        let open = self.txn.open().filter(|_| self.txn.status() != Status::Failed)?;
        let plan = prepared.plan.as_ref().filter(|_| prepared.args.is_none())?;
        let latest = prepared.latest.lock().as_ref().map(|latest| latest.plan.clone());
        let write = latest.as_ref().unwrap_or(plan).short_write(open.catalog())?;
        let row = write.row(params);
        let key = row.clone().unwrap_or_else(|| {
            write.table.group().map_or_else(|| write.table.prefix(), |group| group.span().start)
        });
        (open.txn.may_assume() && open.txn.is_remote(&key)).then_some(row)
    }

    /// Begins statements that will change these rows.
    ///
    /// # Errors
    /// No transaction is running.
    pub fn begin_tentative(&mut self, rows: Vec<Bytes>) -> Result<Tentative, SqlError> {
        let savepoint = self.txn.new_savepoint(&self.settings, "")?;
        self.current_txn()?.assume(rows);
        self.sequences.set_tentative(true);
        Ok(Tentative { savepoint, checkpoint: self.checkpoint() })
    }

    /// The handle of the last statement.
    ///
    /// # Errors
    /// No transaction is running.
    pub fn current_txn(&self) -> Result<Arc<Txn>, SqlError> {
        Ok(self.txn.running()?.txn.clone())
    }

    /// Keeps the statements, or undoes them.
    ///
    /// # Errors
    /// No transaction is running.
    pub fn end_tentative(&mut self, begun: &Tentative, keeps: bool) -> Result<(), SqlError> {
        self.sequences.set_tentative(false);
        self.current_txn()?.stop_assuming();
        if !keeps {
            self.return_to(&begun.checkpoint);
        }
        self.txn.end_savepoint(&mut self.settings, &begun.savepoint, keeps).map(drop)
    }
}
