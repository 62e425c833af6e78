//! `WHERE CURRENT OF`: makes sure that the key which a cursor has read still belongs to its row.

use std::sync::Arc;

use bytes::Bytes;
use quorate_planner::catalog::{ObjectId, TableDef};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::kv::{KvTxn, LockStrength, RowLock};
use quorate_planner::rows::write::vacated::Fate;

use super::transaction::Open;

/// The state in which a cursor reads the rows of one table. Their keys follow its columns.
#[derive(Clone)]
pub(super) struct KeyedScan {
    pub table: ObjectId,
    /// The transaction as it was at the declaration.
    view: Arc<dyn KvTxn>,
    /// The mark of its vacated keys then.
    vacated: usize,
    /// Whether the cursor locks its rows against changes.
    locks_rows: bool,
}

impl KeyedScan {
    /// For a cursor that has just been opened.
    pub fn new(table: ObjectId, locks_rows: bool, open: &Open) -> Self {
        Self { table, view: open.txn.view(), vacated: open.deferred.vacated.watch(), locks_rows }
    }

    /// Whether [`Self::find`] locks the row. Only READ COMMITTED would go on with whichever row
    /// another transaction has put under its key.
    fn needs_lock(&self, open: &Open) -> bool {
        open.txn.takes_snapshot() && !self.locks_rows
    }

    /// Refuses to lock a row that the table's policies may forbid a role to change.
    ///
    /// # Errors
    /// `0A000`
    pub fn check_policies(
        &self,
        table: &TableDef,
        role: ObjectId,
        open: &Open,
    ) -> Result<(), SqlError> {
        if self.needs_lock(open) && open.catalog().has_row_security(table, role) {
            let what = "WHERE CURRENT OF under row-level security and READ COMMITTED";
            return Err(SqlError::unsupported(what).with_hint("Declare the cursor FOR UPDATE."));
        }
        Ok(())
    }

    /// The key of the row that the cursor has read under a key; NULL if the row is deleted.
    ///
    /// # Errors
    /// `0A000` if the row has another key. `40001` if another transaction has changed it.
    pub async fn find(&self, key: Datum<'static>, open: &Open) -> Result<Datum<'static>, SqlError> {
        let bytes = Bytes::copy_from_slice(key.bytes()?);
        if self.needs_lock(open) {
            let lock = RowLock::of_write(LockStrength::NoKeyUpdate);
            self.view.lock(vec![bytes.clone()], lock).await.map_err(|error| {
                match error.sqlstate == SqlState::SERIALIZATION_FAILURE {
                    true => error.with_hint("Declare the cursor FOR UPDATE."),
                    false => error,
                }
            })?;
        }
        if !self.view.is_written_since(&bytes)? {
            return Ok(key);
        }
        match open.deferred.vacated.fate(&bytes, self.vacated) {
            Fate::Stayed => Ok(key),
            Fate::Deleted => Ok(Datum::Null),
            Fate::Lost => Err(SqlError::unsupported("WHERE CURRENT OF after a change of the key")
                .with_hint("Name the row by its new primary key.")),
        }
    }
}
