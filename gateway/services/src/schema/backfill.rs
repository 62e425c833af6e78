//! The work of a schema change on existing rows: filling indexes, validating constraints, and
//! rewriting tables under a new definition. The table has no concurrent writers; `online_fill` has
//! the work beside writers.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use quorate_kvclient::{KvClient, Txn, runtime};
use quorate_planner::catalog::roles::On;
use quorate_planner::catalog::{CatalogSnapshot, IndexDef, IndexState, ObjectId, TableDef, Work};
use quorate_planner::ddl::tables::work::{check_under_way, finished};
use quorate_planner::error::{Cause, SqlError, SqlState};
use quorate_planner::kv::{ScanProgram, Unread, WriteOp};
use quorate_planner::plan::Planner;
use quorate_planner::session::SessionValues;
use quorate_planner::stored_rows::backfill::{Backfill, Copying, violation};
use quorate_planner::types::FormatSettings;

use super::catalog::CatalogStore;
use super::online_fill::OnlineFill;
use crate::bulk::parallel::Fill;
use crate::bulk::sinks::{IntoReader, Load, OneCommit};
use crate::bulk::sources::{Reader, Scan};
use crate::bulk::{self, Page, Transformation};
use crate::cluster::Cluster;
use crate::sequences::Sequences;
use crate::sequences::restarted::Restarted;
use crate::{jobs, sequences};

pub(super) fn rows_of(table: &TableDef) -> Unread {
    Unread::new(table.row_spans())
}

/// The indexes that this work fills.
fn building(table: &TableDef, work: Work) -> impl Iterator<Item = &IndexDef> {
    table.indexes.iter().filter(move |index| match work {
        Work::Index(_, id) => index.id == id,
        Work::Table(..) => index.state == IndexState::Building,
        Work::Held(_) => false,
    })
}

/// Rewords a duplicate key error as `ALTER TABLE` reports it.
fn cannot_be_unique(mut error: SqlError) -> SqlError {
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

/// The name of the temporary schema of the session with this number.
pub fn temporary_schema(session: u64) -> String {
    format!("pg_temp_{session:x}")
}

/// The session that asks for a schema change.
#[derive(Debug, Clone, Copy)]
pub struct Author {
    /// The role whose rights apply, and that owns the new objects.
    pub role: ObjectId,
    /// The settings with which rows are validated and defaults computed.
    pub style: FormatSettings,
    /// The number of the session, whose temporary sequences a default may use.
    pub session: Option<u64>,
}

impl From<ObjectId> for Author {
    fn from(role: ObjectId) -> Self {
        Self { role, style: FormatSettings::default(), session: None }
    }
}

/// A transformation of the rows of a whole table.
pub(super) trait OfTable: Transformation + Send + 'static {
    /// The scan program that keeps the columns which it needs, unless those are all.
    fn narrowing(&self) -> Option<ScanProgram> {
        None
    }

    /// Whether it has to see the rows in the order of their keys.
    fn keeps_order(&self) -> bool {
        false
    }
}

impl OfTable for Rewriting {
    fn keeps_order(&self) -> bool {
        self.copying.keeps_order()
    }
}

impl OfTable for Indexing {
    fn narrowing(&self) -> Option<ScanProgram> {
        Some(self.backfill.narrowing(&self.index))
    }
}

/// The rows of a table under its new definition.
struct Rewriting {
    copying: Copying,
    session: Arc<SessionValues>,
}

#[async_trait]
impl Transformation for Rewriting {
    async fn writes(&self, page: &Page) -> Result<Vec<WriteOp>, SqlError> {
        self.copying.entries(&page.rows, &page.reader(), &self.session).await
    }

    fn explain(&self, error: SqlError, _: Option<&Bytes>) -> SqlError {
        cannot_be_unique(error)
    }
}

/// The entries of an index.
pub(super) struct Indexing {
    backfill: Backfill,
    pub catalog: Arc<CatalogSnapshot>,
    pub index: IndexDef,
}

#[async_trait]
impl Transformation for Indexing {
    async fn writes(&self, page: &Page) -> Result<Vec<WriteOp>, SqlError> {
        self.backfill.entries(Some(&self.catalog), &self.index, &page.rows, &page.reader()).await
    }

    fn explain(&self, error: SqlError, key: Option<&Bytes>) -> SqlError {
        match key.filter(|_| error.sqlstate == SqlState::UNIQUE_VIOLATION) {
            // The committed catalog may not have the index yet.
            Some(key) => violation(Some(&self.catalog), &self.index, key),
            None => cannot_be_unique(error),
        }
    }
}

/// Does the part of a schema change that reads or rewrites existing rows.
pub(crate) struct Backfiller {
    kv: Arc<KvClient>,
    catalog: Arc<CatalogStore>,
    pub(super) planner: Arc<Planner>,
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

    /// The session values for evaluating expressions over rows.
    fn values(
        &self,
        block: Option<(&Arc<Txn>, &Restarted)>,
        catalog: &Arc<CatalogSnapshot>,
        author: Author,
    ) -> Arc<SessionValues> {
        let Author { role, style, session } = author;
        let access =
            sequences::Access::new(self.sequences.clone(), catalog.clone(), Arc::default(), role)
                .with_temporary_schema(session.map(temporary_schema));
        let access = match block {
            Some((txn, restarted)) => access.after_restarts(txn, restarted),
            None => access,
        };

        Arc::new(SessionValues {
            sequences: Some(Arc::new(access)),
            node: Some(self.cluster.clone()),
            style,
            ..SessionValues::in_background(catalog, role)
        })
    }

    /// What makes the entries of an index.
    pub(super) fn indexing(
        &self,
        catalog: &Arc<CatalogSnapshot>,
        table: &Arc<TableDef>,
        index: IndexDef,
    ) -> Result<Indexing, SqlError> {
        let backfill = self.planner.backfill(table, catalog)?;
        backfill.check_calls()?;
        Ok(Indexing { backfill, catalog: catalog.clone(), index })
    }

    /// Writes what a transformation makes of some rows, into storage that has no readers.
    pub(super) async fn write_all(
        &self,
        rows: Unread,
        reader: Reader<'_>,
        transformation: Arc<impl OfTable>,
    ) -> Result<(), SqlError> {
        jobs::phase("reading rows");
        let fill = Fill {
            kv: self.kv.clone(),
            snapshot: if let Reader::In(txn) = reader { Some(txn.clone()) } else { None },
            narrowing: transformation.narrowing().map(Arc::new),
            threads: if transformation.keeps_order() { 1 } else { runtime::bulk_threads() },
            transformation,
        };
        let mut sink = Load::new(&self.kv, OneCommit::new(&self.kv));
        bulk::run_in_parallel(Scan { left: rows, reader }, &fill, &mut sink).await
    }

    /// Does the pending work of a committed change for its author, or for the table's owner if the
    /// author is unknown.
    pub(crate) async fn run(&self, work: Work, author: Option<Author>) -> Result<(), SqlError> {
        let catalog = self.catalog.current().around(work.table());
        let owner = || catalog.access().owner(On::Object(work.table())).into();
        self.fill(None, &catalog, work, author.unwrap_or_else(owner)).await
    }

    /// Does the work of a change. Within the transaction of a `block`, the table has no other
    /// writers, and defaults use the counters of the sequences that the block has restarted.
    pub(crate) async fn fill(
        &self,
        block: Option<(&Arc<Txn>, &Restarted)>,
        catalog: &Arc<CatalogSnapshot>,
        work: Work,
        author: Author,
    ) -> Result<(), SqlError> {
        let table = catalog.table_by_id(work.table()).ok_or_else(gone)?;
        check_under_way(table, work)?;
        let reader = block.map_or(Reader::Newest(&self.kv), |(txn, _)| Reader::In(txn));
        if let Some(before) = table.before.as_ref().filter(|_| table.is_copied()) {
            let done = Arc::new(finished(catalog, work, self.kv.clock().now())?);
            let new = done.table_by_id(table.id).ok_or_else(gone)?;
            let copying = self.planner.copying(table, new, &done)?;
            let rewriting = Rewriting { copying, session: self.values(block, &done, author) };
            self.write(before, reader, rewriting).await?;
            return self.validate(table, &done, reader, author).await;
        }
        self.validate(table, catalog, reader, author).await?;
        for index in building(table, work) {
            match (index.state, block) {
                (IndexState::WriteOnly, None) => {
                    OnlineFill::new(&self.kv, self, catalog, table, index)?.fill_all().await?;
                }
                // Another builder was faster.
                (IndexState::Public | IndexState::Withdrawn, None) => {}
                _ => {
                    self.write(table, reader, self.indexing(catalog, table, index.clone())?).await?
                }
            }
        }
        Ok(())
    }

    /// Like [`Self::write_all`], but the writes for rows that a block reads are part of the block.
    async fn write(
        &self,
        table: &TableDef,
        reader: Reader<'_>,
        transformation: impl OfTable,
    ) -> Result<(), SqlError> {
        if let Reader::Newest(_) = reader {
            return self.write_all(rows_of(table), reader, Arc::new(transformation)).await;
        }
        jobs::phase("reading rows");
        bulk::run(&mut Scan { left: rows_of(table), reader }, &transformation, &mut IntoReader)
            .await
            .map(drop)
    }

    /// Checks the rows against the new constraints.
    async fn validate(
        &self,
        table: &Arc<TableDef>,
        catalog: &Arc<CatalogSnapshot>,
        reader: Reader<'_>,
        author: Author,
    ) -> Result<(), SqlError> {
        jobs::phase("validating");
        let checks =
            self.planner.look_at_rows(table, catalog, reader.txn(), (author.role, author.style));
        jobs::unless_canceled(checks).await
    }
}
