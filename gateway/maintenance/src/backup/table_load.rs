//! Stores the rows of one restored table, and the entries of its indexes.
//!
//! The pieces of a table have disjoint spans, so each ingests its rows at once (rule I4). The
//! entries of all pieces are sorted together, and ingested after the last piece.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kvclient::internal::write_all;
use quorate_kvclient::large::loading::Loader;
use quorate_kvclient::retry::retrying_idempotent;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::{IndexDef, IndexId, TableDef};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{Unread, WriteOp};
use quorate_planner::stored_rows::backfill::Backfill;
use quorate_planner::stored_rows::renumbered::Renumbered;
use quorate_services::bulk::sources::{InMemory, Reader, Scan};
use quorate_services::bulk::{self, Page, Sink, Source, Transformation};
use quorate_services::jobs;
use quorate_txn::keys::table_and_index;

/// The rows and index entries at which a commit in parts (rule B2) gets no more.
const COMMIT_WRITES: usize = 100_000;

/// What the pieces of a table share.
pub(super) struct TableLoad {
    pub table: Arc<TableDef>,
    kv: Arc<KvClient>,
    renumbered: Option<Renumbered>,
    entries: Mutex<Loader>,
}

impl TableLoad {
    pub fn new(kv: &Arc<KvClient>, table: &TableDef, renumbered: Option<Renumbered>) -> Arc<Self> {
        let entries = Mutex::new(Loader::new(kv));
        Arc::new(Self { table: Arc::new(table.clone()), kv: kv.clone(), renumbered, entries })
    }

    /// Stores all rows of a span, and returns their number.
    pub async fn put(
        &self,
        rows: &[(Bytes, Bytes)],
        backfill: Backfill,
    ) -> Result<usize, SqlError> {
        let renumbered = self.renumbered.as_ref().map(|table| table.rows(rows)).transpose()?;
        let rows = renumbered.as_deref().unwrap_or(rows);
        let mut source = InMemory { rows, txn: Arc::new(Txn::begin(self.kv.clone(), true)) };
        // With new keys, the spans of the pieces could overlap.
        let mut sink: Box<dyn Sink> = match self.renumbered.is_none() {
            true => {
                Box::new(Ingesting { rows: Some(Loader::new(&self.kv)), entries: &self.entries })
            }
            false => Box::new(LargeCommits { kv: &self.kv, writes: Vec::new() }),
        };
        bulk::run(&mut source, &WithEntries(backfill), &mut *sink).await
    }

    /// Ends a piece. The last one stores the entries.
    pub async fn end_piece(self: Arc<Self>) -> Result<(), SqlError> {
        match Arc::into_inner(self) {
            Some(load) => ingest(load.entries.into_inner()).await,
            None => Ok(()),
        }
    }
}

/// Stores the entries of an index for the rows that are stored. Of duplicates, one has the entry.
/// It ends at an expression that fails: the index is stale, and its rebuild reports both.
pub(super) async fn fill_index(
    kv: &Arc<KvClient>,
    (table, index): (&TableDef, &IndexDef),
    backfill: Backfill,
) -> Result<(), SqlError> {
    let mut source = Scan { left: Unread::new(table.row_spans()), reader: Reader::Newest(kv) };
    let mut sink = LargeCommits { kv, writes: Vec::new() };
    while let Some(page) = jobs::unless_canceled(source.next_page()).await? {
        let writes = match entries_of(&backfill, index, &page).await {
            Ok(writes) => writes,
            Err(error) if error.sqlstate == SqlState::QUERY_CANCELED => return Err(error),
            Err(_) => break,
        };
        for write in writes {
            sink.add(&page, write)?;
        }
        sink.end_page(&page).await?;
        jobs::step(0).await?;
    }
    if sink.writes.is_empty() { Ok(()) } else { sink.finish().await }
}

/// The entries for a page that may have duplicates.
async fn entries_of(
    backfill: &Backfill,
    index: &IndexDef,
    page: &Page,
) -> Result<Vec<WriteOp>, SqlError> {
    let txn = page.reader();
    match backfill.entries(None, index, &page.rows, &txn).await {
        Err(error) if error.sqlstate == SqlState::UNIQUE_VIOLATION => {}
        done => return done,
    }
    let mut writes = Vec::new();
    for row in &page.rows {
        writes.extend(backfill.entries(None, index, std::slice::from_ref(row), &txn).await?);
    }
    Ok(writes)
}

async fn ingest(loader: Loader) -> Result<(), SqlError> {
    if loader.bytes() == 0 {
        return Ok(());
    }
    loader.finish(|| jobs::step(0)).await.map_err(|failure| failure.error)
}

/// Restored rows with the entries of their indexes.
struct WithEntries(Backfill);

#[async_trait]
impl Transformation for WithEntries {
    async fn writes(&self, page: &Page) -> Result<Vec<WriteOp>, SqlError> {
        self.0.with_entries(&page.rows, &page.reader()).await
    }
}

/// Ingests the rows at the end, and leaves the entries to the table's loader.
struct Ingesting<'a> {
    rows: Option<Loader>,
    entries: &'a Mutex<Loader>,
}

#[async_trait]
impl Sink for Ingesting<'_> {
    fn add(&mut self, _: &Page, write: WriteOp) -> Result<(), SqlError> {
        let write = WriteOp { must_be_absent: false, ..write };
        let is_row = table_and_index(&write.key).is_some_and(|(_, id)| id == IndexId::PRIMARY.0);
        match self.rows.as_mut().filter(|_| is_row) {
            Some(rows) => rows.add(&write),
            None => self.entries.lock().add(&write),
        }
    }

    async fn finish(&mut self) -> Result<(), SqlError> {
        match self.rows.take() {
            Some(rows) => ingest(rows).await,
            None => Ok(()),
        }
    }
}

/// Commits writes to keys that no other transaction writes, so a retry simply overwrites an attempt
/// with an unknown outcome.
struct LargeCommits<'a> {
    kv: &'a Arc<KvClient>,
    writes: Vec<WriteOp>,
}

#[async_trait]
impl Sink for LargeCommits<'_> {
    fn add(&mut self, _: &Page, write: WriteOp) -> Result<(), SqlError> {
        self.writes.push(WriteOp { must_be_absent: false, ..write });
        Ok(())
    }

    async fn end_page(&mut self, _: &Page) -> Result<(), SqlError> {
        if self.writes.len() >= COMMIT_WRITES { self.finish().await } else { Ok(()) }
    }

    async fn finish(&mut self) -> Result<(), SqlError> {
        let writes = std::mem::take(&mut self.writes);
        retrying_idempotent(|| write_all(self.kv, writes.clone())).await
    }
}
