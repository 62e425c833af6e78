//! Builds the index of a large table without locking its rows (rule I2).
//!
//! 1. *Loading*: writers ignore the index. One transaction writes the entries of a snapshot.
//! 2. *Loaded*, and a barrier: writers delete entries and add none. The builder deletes the stale
//!    entries of the rows that have changed since the snapshot.
//! 3. *Write-only*, and a barrier: the builder adds the missing entries of those rows.
//!
//! Only the builder knows the snapshot. One that takes over before step 3 therefore starts again
//! with new storage.

use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_planner::catalog::{IndexState, TableDef, Work};
use quorate_planner::ddl::Step;
use quorate_planner::error::{SqlError, SqlResult};
use quorate_planner::kv::{KvTxn as _, ScanRequest};
use quorate_txn::injected_bugs::Bug;

use super::backfill::{gone, rows_of};
use super::changer::SchemaChanger;
use super::online_fill::OnlineFill;
use super::step_locks::Locker;
use crate::bulk::sources::Reader;

impl SchemaChanger {
    /// Turns the build of an index into a load, if its table is large or an earlier load was
    /// abandoned. Returns the work that is to be done then.
    pub(super) async fn with_load(self: &Arc<Self>, work: Work) -> SqlResult<Work> {
        let catalog = self.catalog.refresh().await?;
        let loads = match (self.index_state(work), catalog.table_by_id(work.table())) {
            (Some(IndexState::Loading | IndexState::Loaded), _) => true,
            (Some(IndexState::DeleteOnly), Some(table)) => self.is_large(table).await?,
            _ => false,
        };
        if !loads {
            return Ok(work);
        }
        let change = self.commit_step(Step::Load(work)).await?;
        self.catalog.refresh().await?;
        self.collect(change.garbage);
        change.work.ok_or_else(|| SqlError::internal("a load without an index"))
    }

    async fn is_large(&self, table: &TableDef) -> SqlResult<bool> {
        let txn = Txn::begin_fixed(self.kv.clone());
        let mut left = rows_of(table);
        let mut wanted = self.kv.large.limits().whole_keys as u64;
        while let Some(span) = left.pop().filter(|_| wanted > 0) {
            let page =
                txn.scan(ScanRequest { rows_max: Some(wanted), ..ScanRequest::all(span) }).await?;
            wanted = wanted.saturating_sub(page.rows.len() as u64);
            left.resume(page.resume);
        }
        Ok(wanted == 0)
    }

    /// Takes an index from loading to complete.
    pub(super) async fn load_index(&self, work: Work, locker: &Locker) -> SqlResult<()> {
        let catalog = self.catalog.current().around(work.table());
        let table = catalog.table_by_id(work.table()).ok_or_else(gone)?;
        let Work::Index(_, id) = work else { return Err(gone()) };
        let index = table.index(id).ok_or_else(gone)?;
        let fill = OnlineFill::new(&self.kv, &self.backfiller, &catalog, table, index)?;
        // The snapshot stays readable, and the changes since then known, for as long as this lives.
        let snapshot = Arc::new(Txn::begin_fixed(self.kv.clone()));
        let indexing = fill.indexing.clone();
        self.backfiller.write_all(rows_of(table), Reader::In(&snapshot), indexing).await?;
        self.advance(work, locker).await?;
        if !Bug::StaleEntriesKept.is_injected() {
            fill.remove_stale(&snapshot).await?;
        }
        self.advance(work, locker).await?;
        fill.add_missing(snapshot.read_ts()).await?;
        // A duplicate that one transaction has inserted and deleted is not among the changes.
        match fill.is_complete().await? {
            true => Ok(()),
            false => fill.fill_all().await,
        }
    }
}
