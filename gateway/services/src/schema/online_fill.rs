//! Brings an index into agreement with its rows while other transactions write them (rules D2, D3
//! and I2). Each piece of work locks its rows, so that their writers wait instead of failing.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::{CatalogSnapshot, IndexDef, IndexState, TableDef};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::kv::{KvTxn, Unread, WriteOp};
use quorate_planner::rows::ops::reads::GETS_PER_REQUEST;
use quorate_planner::stored_rows::backfill::violation;
use quorate_proto::Timestamp;
use quorate_txn::injected_bugs::Bug;

use super::backfill::{Backfiller, Indexing, rows_of};
use crate::bulk::parallel::without_unchanged;
use crate::bulk::sinks::CommitEachPage;
use crate::bulk::sources::{LockedChanges, Reader, Scan, page_of};
use crate::bulk::{self, Page, Source, Transformation};
use crate::config::CONFLICT_ATTEMPTS_MAX;
use crate::jobs;

/// The entries that rows lack.
struct Missing<'a>(&'a Indexing);

#[async_trait]
impl Transformation for Missing<'_> {
    async fn writes(&self, page: &Page) -> SqlResult<Vec<WriteOp>> {
        let Indexing { catalog, index, .. } = self.0;
        let mut missing = Vec::new();
        for entries in self.0.writes(page).await?.chunks(GETS_PER_REQUEST) {
            let stored =
                page.txn.get(entries.iter().map(|entry| entry.key.clone()).collect()).await?;
            for (entry, stored) in entries.iter().zip(stored) {
                match stored {
                    // The load or the row's writer has already added the entry.
                    Some(value) if entry.value.as_ref() == Some(&value) => {}
                    Some(_) if entry.must_be_absent => {
                        return Err(violation(Some(catalog), index, &entry.key));
                    }
                    _ => missing.push(entry.clone()),
                }
            }
        }
        Ok(missing)
    }
}

/// The deletions of the entries that rows had in a snapshot and no longer have.
struct Stale<'a> {
    indexing: &'a Indexing,
    snapshot: &'a Arc<Txn>,
}

#[async_trait]
impl Transformation for Stale<'_> {
    async fn writes(&self, page: &Page) -> SqlResult<Vec<WriteOp>> {
        let current = self.indexing.writes(page).await?;
        let current = BTreeSet::from_iter(current.iter().map(|entry| (&entry.key, &entry.value)));
        let keys =
            Vec::from_iter(page.rows.iter().map(|(key, _)| key).chain(&page.absent).cloned());
        let loaded = self.indexing.writes(&page_of(self.snapshot, &keys).await?).await?;
        let stale =
            loaded.into_iter().filter(|entry| !current.contains(&(&entry.key, &entry.value)));
        Ok(stale.map(|entry| WriteOp::delete(entry.key)).collect())
    }
}

/// An index that is being built.
pub(super) struct OnlineFill<'a> {
    kv: &'a Arc<KvClient>,
    table: &'a TableDef,
    /// For the index in a state in which rows have entries.
    pub indexing: Arc<Indexing>,
}

impl<'a> OnlineFill<'a> {
    pub fn new(
        kv: &'a Arc<KvClient>,
        backfiller: &Backfiller,
        catalog: &Arc<CatalogSnapshot>,
        table: &'a Arc<TableDef>,
        index: &IndexDef,
    ) -> SqlResult<Self> {
        let index = IndexDef { state: IndexState::WriteOnly, ..index.clone() };
        Ok(Self { kv, table, indexing: Arc::new(backfiller.indexing(catalog, table, index)?) })
    }

    /// Adds the missing entries of all rows.
    pub async fn fill_all(&self) -> SqlResult<()> {
        for _ in 0..CONFLICT_ATTEMPTS_MAX {
            if self.add_missing(Timestamp::ZERO).await? == 0 || self.is_complete().await? {
                return Ok(());
            }
        }
        let message = "could not complete the index, because writers keep adding duplicates";
        Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message))
    }

    /// Adds the missing entries of the rows that were written after a timestamp. Returns the number
    /// of those rows.
    pub async fn add_missing(&self, after: Timestamp) -> SqlResult<usize> {
        self.repair(after, &Missing(&self.indexing)).await
    }

    /// Deletes the entries that were loaded from a snapshot, and that their rows no longer have.
    pub async fn remove_stale(&self, snapshot: &Arc<Txn>) -> SqlResult<()> {
        self.repair(snapshot.read_ts(), &Stale { indexing: &self.indexing, snapshot })
            .await
            .map(drop)
    }

    async fn repair(&self, after: Timestamp, repair: &dyn Transformation) -> SqlResult<usize> {
        jobs::phase(if after.is_zero() { "reading rows" } else { "catching up" });
        let rows = match after.is_zero() {
            true => rows_of(self.table),
            false => without_unchanged(self.kv, rows_of(self.table), after).await?,
        };
        let mut source = LockedChanges::new(self.kv, rows, after);
        bulk::run(&mut source, repair, &mut CommitEachPage).await
    }

    /// Whether each row has its entry (rule D3). In a unique index, the writer of a duplicate may
    /// have removed or replaced the entry of another row. No entry is stale, so counting suffices.
    pub async fn is_complete(&self) -> SqlResult<bool> {
        let index = &self.indexing.index;
        if !index.unique || Bug::EntriesUncounted.is_injected() {
            return Ok(true);
        }
        jobs::phase("validating");
        let txn = Arc::new(Txn::begin_fixed(self.kv.clone()));
        let mut rows = Scan { left: rows_of(self.table), reader: Reader::In(&txn) };
        let mut expected = 0;
        while let Some(page) = rows.next_page().await? {
            expected += self.indexing.writes(&page).await?.len();
            jobs::step(0).await?;
        }
        let mut entries = Scan { left: Unread::new(self.table.index_spans(index.id)), ..rows };
        let mut stored = 0;
        while let Some(page) = entries.next_page().await? {
            stored += page.rows.len();
            jobs::step(0).await?;
        }
        Ok(expected == stored)
    }
}
