//! The work of a schema change on existing rows: filling indexes, validating constraints, and
//! rewriting tables under a new definition. The table has no concurrent writers; `online_fill` has
//! the work beside writers.

use std::sync::Arc;

use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::roles::On;
use quorate_planner::catalog::{CatalogSnapshot, IndexDef, IndexState, ObjectId, TableDef, Work};
use quorate_planner::ddl::tables::work::finished;
use quorate_planner::error::{Cause, SqlError, SqlState};
use quorate_planner::kv::{KvTxn, ScanRequest, Unread, WriteOp};
use quorate_planner::plan::Planner;
use quorate_planner::session::SessionValues;
use quorate_planner::stored_rows::backfill::{Backfill, Copying, Page, violation};
use quorate_planner::types::FormatSettings;
use quorate_proto::Feature;
use quorate_txn::injected_bugs::Bug;

use super::catalog::CatalogStore;
use super::online_fill::OnlineFill;
use crate::cluster::Cluster;
use crate::sequences::Sequences;
use crate::{jobs, sequences};

/// The number of rows that are read at a time.
const ROWS: u64 = 2_000;

pub(super) fn rows_of(table: &TableDef) -> Unread {
    Unread::new(table.row_spans())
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
pub(super) fn cannot_be_unique(mut error: SqlError) -> SqlError {
    let (Some(index), Some(Cause::DuplicateKey(key))) = (&error.constraint, &error.cause) else {
        return error;
    };
    let message = format!("could not create unique index \"{index}\"");
    let detail = format!("Key {key} is duplicated.");
    error.message = message;
    error.with_detail(detail).caused_by(Cause::DuplicateRows)
}

pub(super) fn gone() -> SqlError {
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

/// What is written for existing rows.
enum Source<'a> {
    /// The rows under a new definition.
    Table(&'a Copying, &'a Arc<SessionValues>),
    /// The entries of an index.
    Index(&'a Backfill, &'a CatalogSnapshot, &'a IndexDef),
}

impl Source<'_> {
    async fn entries(&self, rows: &Page, txn: Arc<dyn KvTxn>) -> Result<Vec<WriteOp>, SqlError> {
        match *self {
            Self::Table(copying, session) => copying.entries(rows, &txn, session).await,
            Self::Index(backfill, catalog, index) => {
                backfill.entries(Some(catalog), index, rows, &txn).await
            }
        }
    }
}

/// Does the part of a schema change that reads or rewrites existing rows.
pub(crate) struct Backfiller {
    kv: Arc<KvClient>,
    catalog: Arc<CatalogStore>,
    planner: Arc<Planner>,
    cluster: Arc<Cluster>,
    sequences: Arc<Sequences>,
}

impl Backfiller {
    pub(crate) fn new(
        kv: &Arc<KvClient>,
        catalog: &Arc<CatalogStore>,
        planner: &Arc<Planner>,
        cluster: &Arc<Cluster>,
        sequences: &Arc<Sequences>,
    ) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            catalog: catalog.clone(),
            planner: planner.clone(),
            cluster: cluster.clone(),
            sequences: sequences.clone(),
        })
    }

    /// What makes the entries of a table's new indexes.
    pub(super) fn backfill(
        &self,
        table: &Arc<TableDef>,
        catalog: &Arc<CatalogSnapshot>,
    ) -> Result<Backfill, SqlError> {
        let backfill = self.planner.backfill(table, catalog)?;
        backfill.check_calls().map(|()| backfill.within_format_of(self.cluster.clone()))
    }

    /// The session values for evaluating expressions over rows.
    fn values(&self, catalog: &Arc<CatalogSnapshot>, author: Author) -> Arc<SessionValues> {
        let Author { role, style } = author;
        let access =
            sequences::Access::new(self.sequences.clone(), catalog.clone(), Arc::default(), role);

        Arc::new(SessionValues {
            sequences: Some(Arc::new(access)),
            node: Some(self.cluster.clone()),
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
            return self
                .planner
                .look_at_rows(&table, &done, txn(), (author.role, author.style))
                .await;
        }
        self.planner.look_at_rows(&table, &catalog, txn(), (author.role, author.style)).await?;
        for index in building(&table, work) {
            match index.state {
                IndexState::WriteOnly => {
                    OnlineFill::new(&self.kv, self, &catalog, (&table, index))?.fill_all().await?;
                }
                // Another builder was faster.
                IndexState::Public | IndexState::Withdrawn => {}
                _ => {
                    let reader = || Arc::new(Txn::begin(self.kv.clone(), true));
                    self.write_index(&catalog, (&table, index), reader).await?;
                }
            }
        }
        Ok(())
    }

    /// Writes what `source` makes of each page of rows. `reader` gives the transaction that reads
    /// a page. All pages share one commit.
    async fn write_pages(
        &self,
        (rows, reader): (Unread, impl Fn() -> Arc<Txn>),
        source: &Source<'_>,
    ) -> Result<(), SqlError> {
        jobs::phase("reading rows");
        // A fixed snapshot holds back the safe point, which the commit must not be below (S1).
        let (mut left, writer) = (rows, Txn::begin_fixed(self.kv.clone()));
        while let Some(span) = left.pop() {
            let txn = reader();
            let page =
                txn.scan(ScanRequest { rows_max: Some(ROWS), ..ScanRequest::all(span) }).await?;
            left.resume(page.resume);
            jobs::step(page.rows.len()).await?;
            for mut entry in source.entries(&page.rows, txn).await? {
                entry.must_be_absent &= !Bug::LoadUntested.is_injected();
                writer.write(entry).map_err(cannot_be_unique)?;
            }
            if !left.is_empty() {
                self.cluster.require(Feature::Parts).await?;
            }
        }
        jobs::phase("writing");
        jobs::unless_canceled(writer.commit_writes()).await.map_err(cannot_be_unique)
    }

    async fn copy_rows(
        &self,
        session: &Arc<SessionValues>,
        copying: &Copying,
        rows: Unread,
    ) -> Result<(), SqlError> {
        let reader = || Arc::new(Txn::begin(self.kv.clone(), true));
        self.write_pages((rows, reader), &Source::Table(copying, session)).await
    }

    /// Writes the index entries of all rows that `reader` sees.
    pub(super) async fn write_index(
        &self,
        catalog: &Arc<CatalogSnapshot>,
        (table, index): (&Arc<TableDef>, &IndexDef),
        reader: impl Fn() -> Arc<Txn>,
    ) -> Result<(), SqlError> {
        let source = Source::Index(&self.backfill(table, catalog)?, catalog, index);
        self.write_pages((rows_of(table), reader), &source).await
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
            let mut left = rows_of(before);
            while let Some(span) = left.pop() {
                let page = txn.scan(ScanRequest::all(span)).await?;
                left.resume(page.resume);
                for entry in copying.entries(&page.rows, &reads, &session).await? {
                    txn.write(entry).map_err(cannot_be_unique)?;
                }
            }
            return self
                .planner
                .look_at_rows(table, &done, reads, (author.role, author.style))
                .await;
        }
        self.planner
            .look_at_rows(table, catalog, reads.clone(), (author.role, author.style))
            .await?;
        let backfill = self.backfill(table, catalog)?;
        for index in building(table, work) {
            let mut left = rows_of(table);
            while let Some(span) = left.pop() {
                let page = txn.scan(ScanRequest::all(span)).await?;
                left.resume(page.resume);
                for entry in backfill.entries(Some(catalog), index, &page.rows, &reads).await? {
                    let key = entry.key.clone();
                    txn.write(entry).map_err(|error| match error.sqlstate {
                        SqlState::UNIQUE_VIOLATION => violation(Some(catalog), index, &key),
                        _ => error,
                    })?;
                }
            }
        }
        Ok(())
    }
}
