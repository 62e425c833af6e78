//! The work of a schema change on existing rows: filling indexes, validating constraints, and
//! rewriting tables under a new definition. The table has no concurrent writers, except during an
//! online index build.

use std::sync::Arc;

use quorate_kvclient::statement_info::StatementInfo;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::after::finished;
use quorate_planner::catalog::roles::On;
use quorate_planner::catalog::{
    CatalogSnapshot, IndexDef, IndexId, IndexState, ObjectId, TableDef, Work,
};
use quorate_planner::ddl::backfill::{Backfill, Copying, violation};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{KvTxn, LockStrength, LockWait, RowLock, ScanRequest, Span, WriteOp};
use quorate_planner::plan::Planner;
use quorate_planner::rows::ops::reads::GETS_PER_REQUEST;
use quorate_planner::session::SessionValues;
use quorate_planner::types::FormatSettings;

use super::catalog::CatalogStore;
use crate::config::CONFLICT_ATTEMPTS_MAX;
use crate::jobs;
use crate::sequences::{self, Sequences};

/// The number of rows per backfill transaction.
const ROWS: u64 = 2_000;

/// The number during an online build, where writers wait for each transaction.
const ROWS_BESIDE_WRITERS: u64 = 500;

/// Whether a retry may succeed. `could not create` reports duplicates among existing rows, which
/// are permanent.
fn is_retryable(error: &SqlError) -> bool {
    error.sqlstate == SqlState::SERIALIZATION_FAILURE
        || error.sqlstate == SqlState::UNIQUE_VIOLATION && !error.message.starts_with("could not")
}

/// The rows of a table.
fn rows_of(table: &TableDef) -> Span {
    let prefix = table.index_prefix(IndexId::PRIMARY);
    let end = quorate_txn::keys::prefix_end(&prefix);
    Span::new(prefix, end)
}

/// The indexes that this work fills.
fn building(table: &TableDef, work: Work) -> impl Iterator<Item = &IndexDef> {
    table.indexes.iter().filter(move |index| match work {
        Work::Index(_, id) => index.id == id,
        Work::Table(_) => index.state == IndexState::Building,
        Work::Held(_) => false,
    })
}

/// Rewords a duplicate key error as `ALTER TABLE` reports it.
fn cannot_be_unique(mut error: SqlError) -> SqlError {
    let (Some(index), SqlState::UNIQUE_VIOLATION) = (&error.constraint, error.sqlstate) else {
        return error;
    };
    let message = format!("could not create unique index \"{index}\"");
    let detail = error.detail.as_ref().map(|d| d.replace("already exists", "is duplicated"));
    (error.message, error.detail) = (message, detail);
    error
}

fn gone() -> SqlError {
    SqlError::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile")
}

/// The session that asks for a schema change.
#[derive(Debug, Clone, Copy)]
pub struct Author {
    /// The role whose rights apply, and that owns the new objects.
    pub role: ObjectId,
    /// The settings with which rows are validated and defaults computed.
    pub style: FormatSettings,
}

impl From<ObjectId> for Author {
    fn from(role: ObjectId) -> Self {
        Self { role, style: FormatSettings::default() }
    }
}

/// Does the part of a schema change that reads or rewrites existing rows.
pub(crate) struct Backfiller {
    kv: Arc<KvClient>,
    catalog: Arc<CatalogStore>,
    planner: Arc<Planner>,
    sequences: Arc<Sequences>,
}

impl Backfiller {
    pub(crate) fn new(
        kv: &Arc<KvClient>,
        catalog: &Arc<CatalogStore>,
        planner: &Arc<Planner>,
        sequences: &Arc<Sequences>,
    ) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            catalog: catalog.clone(),
            planner: planner.clone(),
            sequences: sequences.clone(),
        })
    }

    /// The session values for evaluating expressions over rows.
    fn values(&self, catalog: &Arc<CatalogSnapshot>, author: Author) -> Arc<SessionValues> {
        let Author { role, style } = author;
        let access =
            sequences::Access::new(self.sequences.clone(), catalog.clone(), Arc::default(), role);

        Arc::new(SessionValues {
            sequences: Some(Arc::new(access)),
            style,
            ..SessionValues::in_background(catalog, role)
        })
    }

    /// The plan for rewriting a table's rows, and the catalog after the rewrite.
    fn copying(
        &self,
        catalog: &CatalogSnapshot,
        table: &TableDef,
        work: Work,
    ) -> Result<(Copying, Arc<CatalogSnapshot>), SqlError> {
        let done = Arc::new(finished(catalog, work, self.kv.clock().now())?);
        let new = done.table_by_id(table.id).ok_or_else(gone)?;
        Ok((self.planner.copying(table, new, &done)?, done))
    }

    /// Does the pending work of a change for its author, or for the table's owner if the author is
    /// unknown.
    pub(crate) async fn run(&self, work: Work, author: Option<Author>) -> Result<(), SqlError> {
        let catalog = self.catalog.current().around(work.table());
        let table = catalog.table_by_id(work.table()).ok_or_else(gone)?.clone();
        let author = author.unwrap_or_else(|| catalog.access().owner(On::Object(table.id)).into());
        let txn = || -> Arc<dyn KvTxn> { Arc::new(Txn::begin(self.kv.clone(), true)) };
        if let Some(before) = table.before.as_ref().filter(|_| table.is_copied()) {
            let (copying, done) = self.copying(&catalog, &table, work)?;
            self.copy_rows(&self.values(&done, author), &copying, rows_of(before)).await?;
            return self.planner.look_at_rows(&table, &done, txn(), author.style).await;
        }
        self.planner.look_at_rows(&table, &catalog, txn(), author.style).await?;
        for index in building(&table, work) {
            match index.state {
                IndexState::WriteOnly => self.fill_beside_writers(&catalog, &table, index).await?,
                // Another builder was faster.
                IndexState::Public | IndexState::Withdrawn => {}
                _ => self.build_index(&catalog, &table, index).await?,
            }
        }
        Ok(())
    }

    /// Writes the missing index entries while other transactions write to the table and maintain
    /// the index.
    async fn fill_beside_writers(
        &self,
        catalog: &Arc<CatalogSnapshot>,
        table: &Arc<TableDef>,
        index: &IndexDef,
    ) -> Result<(), SqlError> {
        let backfill = self.planner.backfill(table, catalog)?;
        let (mut left, mut rows, mut failed) = (Some(rows_of(table)), ROWS_BESIDE_WRITERS, 0);
        while let Some(span) = left {
            let page = (span.clone(), rows);
            match self.fill_page(catalog, &backfill, index, page).await {
                Ok(resume) => {
                    left = resume;
                    (rows, failed) = ((rows * 2).min(ROWS_BESIDE_WRITERS), 0);
                }
                // After a conflict, lock fewer rows for less time. A key that was taken in the
                // meantime is visible to the next attempt.
                Err(error) if is_retryable(&error) && failed < CONFLICT_ATTEMPTS_MAX => {
                    left = Some(span);
                    (rows, failed) = ((rows / 2).max(1), failed + 1);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Fills the index for the first rows of a span, which stay locked until their entries are
    /// written. Returns the rest of the span.
    async fn fill_page(
        &self,
        catalog: &Arc<CatalogSnapshot>,
        backfill: &Backfill,
        index: &IndexDef,
        (span, rows): (Span, u64),
    ) -> Result<Option<Span>, SqlError> {
        let begun = Txn::begin(self.kv.clone(), true);
        let mut txn = Arc::new(begun.statement(StatementInfo::default()));
        let page = loop {
            let request = ScanRequest { rows_max: Some(rows), ..ScanRequest::all(span.clone()) };
            let page = txn.scan(request).await?;
            let keys = page.rows.iter().map(|(key, _)| key.clone()).collect();
            let how = RowLock::of_query(LockStrength::Share, LockWait::Block);
            match txn.lock(keys, how).await {
                Ok(_) => break page,
                Err(error) => txn = Arc::new(txn.again().ok_or(error)?),
            }
        };
        let reads: Arc<dyn KvTxn> = txn.clone();
        let entries = backfill.entries(Some(catalog), index, &page.rows, &reads).await?;
        for some in entries.chunks(GETS_PER_REQUEST) {
            let there = txn.get(some.iter().map(|entry| entry.key.clone()).collect()).await?;
            for (entry, there) in some.iter().zip(there) {
                match there {
                    // The row's writer has already added the entry.
                    Some(value) if entry.value.as_ref() == Some(&value) => {}
                    Some(_) if entry.must_be_absent => {
                        return Err(violation(Some(catalog), index, &entry.key));
                    }
                    _ => txn.write(entry.clone())?,
                }
            }
        }
        if let Some(intent) = txn.intent() {
            self.kv.clone().commit(intent).await?;
        }
        txn.end();
        jobs::step(page.rows.len()).await?;
        Ok(page.resume)
    }

    async fn copy_rows(
        &self,
        session: &Arc<SessionValues>,
        copying: &Copying,
        rows: Span,
    ) -> Result<(), SqlError> {
        let mut left = Some(rows);
        while let Some(span) = left {
            let txn = Arc::new(Txn::begin(self.kv.clone(), true));
            let request = ScanRequest { rows_max: Some(ROWS), ..ScanRequest::all(span) };
            let page = txn.scan(request).await?;
            left = page.resume;
            jobs::step(page.rows.len()).await?;
            let reads: Arc<dyn KvTxn> = txn.clone();
            for entry in copying.entries(&page.rows, &reads, session).await? {
                txn.write(entry).map_err(cannot_be_unique)?;
            }
            if let Some(intent) = txn.intent() {
                self.kv.clone().commit(intent).await.map_err(cannot_be_unique)?;
            }
        }
        Ok(())
    }

    /// Writes the index entries of all existing rows.
    async fn build_index(
        &self,
        catalog: &Arc<CatalogSnapshot>,
        table: &Arc<TableDef>,
        index: &IndexDef,
    ) -> Result<(), SqlError> {
        let backfill = self.planner.backfill(table, catalog)?;
        let mut left = Some(rows_of(table));
        while let Some(span) = left {
            let txn = Arc::new(Txn::begin(self.kv.clone(), true));
            let request = ScanRequest { rows_max: Some(ROWS), ..ScanRequest::all(span) };
            let page = txn.scan(request).await?;
            left = page.resume;
            jobs::step(page.rows.len()).await?;
            let reads: Arc<dyn KvTxn> = txn.clone();
            for entry in backfill.entries(Some(catalog), index, &page.rows, &reads).await? {
                txn.write(entry)?;
            }
            let Some(intent) = txn.intent() else { continue };
            let keys: Vec<_> = intent.writes.iter().map(|w| w.key.clone()).collect();
            match self.kv.clone().commit(intent).await {
                Err(e) if e.sqlstate == SqlState::UNIQUE_VIOLATION => {
                    let mut error = violation(Some(catalog), index, &keys[0]);
                    error.detail =
                        e.detail.clone().map(|d| d.replace("already exists", "is duplicated"));
                    return Err(error);
                }
                other => drop(other?),
            }
        }
        Ok(())
    }

    /// Like [`Self::run`] within a transaction, for a table without other writers.
    pub(crate) async fn fill_in_block(
        &self,
        txn: &Arc<Txn>,
        catalog: &Arc<CatalogSnapshot>,
        work: Work,
        author: Author,
    ) -> Result<(), SqlError> {
        let table = catalog.table_by_id(work.table()).ok_or_else(gone)?;
        let reads: Arc<dyn KvTxn> = txn.clone();
        if let Some(before) = table.before.as_ref().filter(|_| table.is_copied()) {
            let (copying, done) = self.copying(catalog, table, work)?;
            let session = self.values(&done, author);
            let mut left = Some(rows_of(before));
            while let Some(span) = left {
                let page = txn.scan(ScanRequest::all(span)).await?;
                left = page.resume;
                for entry in copying.entries(&page.rows, &reads, &session).await? {
                    txn.write(entry).map_err(cannot_be_unique)?;
                }
            }
            return self.planner.look_at_rows(table, &done, reads, author.style).await;
        }
        self.planner.look_at_rows(table, catalog, reads.clone(), author.style).await?;
        let backfill = self.planner.backfill(table, catalog)?;
        for index in building(table, work) {
            let mut left = Some(rows_of(table));
            let mut seen = std::collections::BTreeSet::new();
            while let Some(span) = left {
                let page = txn.scan(ScanRequest::all(span)).await?;
                left = page.resume;
                for entry in backfill.entries(Some(catalog), index, &page.rows, &reads).await? {
                    if entry.must_be_absent && !seen.insert(entry.key.clone()) {
                        return Err(violation(Some(catalog), index, &entry.key));
                    }
                    txn.write(WriteOp { must_be_absent: false, ..entry })?;
                }
            }
        }
        Ok(())
    }
}
