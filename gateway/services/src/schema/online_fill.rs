//! Brings an index into agreement with its rows while other transactions write them (rules D2, D3
//! and I2). Each piece of work locks its rows, so that their writers wait instead of failing.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::changes::Past;
use quorate_kvclient::statement_info::StatementInfo;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::{CatalogSnapshot, IndexDef, IndexState, TableDef};
use quorate_planner::error::{Cause, SqlError, SqlResult, SqlState};
use quorate_planner::kv::{KvTxn, LockStrength, LockWait, RowLock, ScanRequest, Unread, WriteOp};
use quorate_planner::rows::ops::reads::GETS_PER_REQUEST;
use quorate_planner::stored_rows::backfill::{Backfill, Page, violation};
use quorate_proto::Timestamp;
use quorate_txn::injected_bugs::Bug;

use super::backfill::{Backfiller, rows_of};
use crate::config::CONFLICT_ATTEMPTS_MAX;
use crate::jobs;

/// The most rows of one transaction, for which writers wait.
const ROWS: usize = 500;

/// What a transaction does for its rows.
#[derive(Clone, Copy)]
pub(super) enum Repair<'a> {
    /// Deletes the entries that the rows had in this snapshot and no longer have.
    RemoveStale(&'a Arc<Txn>),
    /// Adds the entries that are missing.
    AddMissing,
}

/// An index that is being built.
pub(super) struct OnlineFill {
    kv: Arc<KvClient>,
    catalog: Arc<CatalogSnapshot>,
    table: Arc<TableDef>,
    /// The definition in a state in which rows have entries.
    pub index: IndexDef,
    backfill: Backfill,
}

/// Whether a retry may succeed. Duplicates among existing rows are permanent.
fn is_retryable(error: &SqlError) -> bool {
    error.sqlstate == SqlState::SERIALIZATION_FAILURE
        || error.sqlstate == SqlState::UNIQUE_VIOLATION && error.cause != Some(Cause::DuplicateRows)
}

async fn existing_rows(txn: &Txn, keys: &[Bytes]) -> SqlResult<Vec<(Bytes, Bytes)>> {
    let values = txn.get(keys.to_vec()).await?;
    Ok(keys.iter().zip(values).filter_map(|(key, value)| Some((key.clone(), value?))).collect())
}

impl OnlineFill {
    pub fn new(
        kv: &Arc<KvClient>,
        backfiller: &Backfiller,
        catalog: &Arc<CatalogSnapshot>,
        (table, index): (&Arc<TableDef>, &IndexDef),
    ) -> SqlResult<Self> {
        Ok(Self {
            kv: kv.clone(),
            catalog: catalog.clone(),
            table: table.clone(),
            index: IndexDef { state: IndexState::WriteOnly, ..index.clone() },
            backfill: backfiller.backfill(table, catalog)?,
        })
    }

    async fn entries(&self, rows: &Page, txn: &Arc<Txn>) -> SqlResult<Vec<WriteOp>> {
        let txn: Arc<dyn KvTxn> = txn.clone();
        self.backfill.entries(Some(&self.catalog), &self.index, rows, &txn).await
    }

    /// Adds the missing entries of all rows.
    pub async fn fill_all(&self) -> SqlResult<()> {
        for _ in 0..CONFLICT_ATTEMPTS_MAX {
            let rows = self.repair(Timestamp::ZERO, Repair::AddMissing).await?;
            if rows == 0 || self.is_complete().await? {
                return Ok(());
            }
        }
        let message = "could not complete the index, because writers keep adding duplicates";
        Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message))
    }

    /// Repairs the rows that were written or deleted after a timestamp, or all rows if that is
    /// zero. Returns their number.
    pub async fn repair(&self, after: Timestamp, repair: Repair<'_>) -> SqlResult<usize> {
        jobs::phase(if after.is_zero() { "reading rows" } else { "catching up" });
        let (mut left, mut count) = (rows_of(&self.table), 0);
        let past = Past { changes_after: after, history_after: Timestamp::ZERO };
        while let Some(span) = left.pop() {
            let page = Txn::begin(self.kv.clone(), true).changes(span, past).await?;
            if page.whole && !after.is_zero() {
                let message = "the changes during the build of the index are no longer known";
                return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
            }
            left.resume(page.resume);
            let keys: Vec<Bytes> =
                page.rows.into_iter().map(|row| row.0).chain(page.deleted).collect();
            count += keys.len();
            self.repair_rows(&keys, repair).await?;
            jobs::step(0).await?;
        }
        Ok(count)
    }

    async fn repair_rows(&self, mut keys: &[Bytes], repair: Repair<'_>) -> SqlResult<()> {
        let (mut size, mut failed) = (ROWS, 0);
        while !keys.is_empty() {
            let (some, rest) = keys.split_at(size.min(keys.len()));
            match self.repair_some(some, repair).await {
                Ok(()) => {
                    (keys, size, failed) = (rest, (size * 2).min(ROWS), 0);
                    jobs::step(some.len()).await?;
                }
                // After a conflict, lock fewer rows for less time. A key that was taken in the
                // meantime is visible to the next attempt.
                Err(error) if is_retryable(&error) && failed < CONFLICT_ATTEMPTS_MAX => {
                    (size, failed) = ((size / 2).max(1), failed + 1);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Repairs some rows in one transaction, which locks them until it has committed.
    async fn repair_some(&self, keys: &[Bytes], repair: Repair<'_>) -> SqlResult<()> {
        let begun = Txn::begin(self.kv.clone(), true);
        let mut txn = Arc::new(begun.statement(StatementInfo::default()));
        let rows = loop {
            let rows = existing_rows(&txn, keys).await?;
            let how = RowLock::of_query(LockStrength::Share, LockWait::Block);
            match txn.lock(keys.to_vec(), how).await {
                Ok(_) => break rows,
                Err(error) => txn = Arc::new(txn.again().ok_or(error)?),
            }
        };
        let entries = self.entries(&rows, &txn).await?;
        match repair {
            Repair::AddMissing => self.add_missing(&txn, &entries).await?,
            Repair::RemoveStale(loaded) => {
                let current: BTreeSet<_> =
                    entries.into_iter().map(|it| (it.key, it.value)).collect();
                for old in self.entries(&existing_rows(loaded, keys).await?, loaded).await? {
                    if !current.contains(&(old.key.clone(), old.value)) {
                        txn.write(WriteOp::delete(old.key))?;
                    }
                }
            }
        }
        txn.commit_writes().await?;
        txn.end();
        Ok(())
    }

    async fn add_missing(&self, txn: &Txn, entries: &[WriteOp]) -> SqlResult<()> {
        for some in entries.chunks(GETS_PER_REQUEST) {
            let stored = txn.get(some.iter().map(|entry| entry.key.clone()).collect()).await?;
            for (entry, stored) in some.iter().zip(stored) {
                match stored {
                    // The load or the row's writer has already added the entry.
                    Some(value) if entry.value.as_ref() == Some(&value) => {}
                    Some(_) if entry.must_be_absent => {
                        return Err(violation(Some(&self.catalog), &self.index, &entry.key));
                    }
                    _ => txn.write(entry.clone())?,
                }
            }
        }
        Ok(())
    }

    /// Whether each row has its entry (rule D3). In a unique index, the writer of a duplicate may
    /// have removed or replaced the entry of another row. No entry is stale, so counting suffices.
    pub async fn is_complete(&self) -> SqlResult<bool> {
        if !self.index.unique || Bug::EntriesUncounted.is_injected() {
            return Ok(true);
        }
        jobs::phase("validating");
        let txn = Arc::new(Txn::begin_fixed(self.kv.clone()));
        let spans = [rows_of(&self.table), Unread::new(self.table.index_spans(self.index.id))];
        let mut counts = [0, 0];
        for (side, mut left) in spans.into_iter().enumerate() {
            while let Some(span) = left.pop() {
                let page = txn.scan(ScanRequest::all(span)).await?;
                left.resume(page.resume);
                counts[side] += match side {
                    0 => self.entries(&page.rows, &txn).await?.len(),
                    _ => page.rows.len(),
                };
                jobs::step(0).await?;
            }
        }
        Ok(counts[0] == counts[1])
    }
}
