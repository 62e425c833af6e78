//! The first copy of a subscription's tables, from one snapshot of the publisher.
//!
//! A table that is empty is filled in several transactions, and is emptied again if that is
//! interrupted. Any other table is filled in one.

use std::sync::Arc;

use bytes::BytesMut;
use parking_lot::Mutex;
use quorate_client::queries::literal;
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::names::QualifiedName;
use quorate_replication::incoming::messages::Relation;
use quorate_replication::incoming::publisher::{Published, Publisher, failure};
use quorate_replication::incoming::table::{Table, copy_statement, local};
use quorate_replication::position::Lsn;
use quorate_services::subscriptions::{Subscription, TableState};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::worker::Worker;
use crate::session::applying::Applier;
use crate::session::output::Piece;

/// How many tables are copied at a time.
const COPIERS: usize = 4;
/// The default of `copy_chunk_bytes`.
const CHUNK_BYTES: u64 = 256 << 20;
/// The size in which rows are passed to the session.
const PIECE_BYTES: usize = 256 << 10;

const REFRESH: &str = "Run ALTER SUBSCRIPTION … REFRESH PUBLICATION.";

struct Job {
    name: QualifiedName,
    published: Published,
    state: TableState,
}

/// Copies one table after another.
struct Copier {
    worker: Arc<Worker>,
    publisher: Publisher,
    session: Applier,
    /// The snapshot has the commits before this position.
    position: Lsn,
}

/// Passes rows on until there are so many bytes, and returns whether the table has ended.
async fn feed(
    (worker, publisher): (&Worker, &mut Publisher),
    sender: mpsc::Sender<Piece>,
    most: u64,
) -> SqlResult<bool> {
    let mut piece = BytesMut::new();
    let mut bytes = 0;
    loop {
        let row = publisher.wire.copied().await.map_err(failure)?;
        piece.extend_from_slice(row.as_deref().unwrap_or_default());
        let is_last = row.is_none() || bytes + piece.len() as u64 >= most;
        if is_last || piece.len() >= PIECE_BYTES {
            bytes += piece.len() as u64;
            worker.status.lock().copied_bytes += piece.len() as u64;
            // If the session has failed, its error ends the copy.
            let _ = sender.send(Piece::Bytes(piece.split().freeze())).await;
        }
        if is_last {
            let _ = sender.send(Piece::End).await;
            return Ok(row.is_none());
        }
    }
}

impl Copier {
    async fn commit(&mut self, job: &mut Job, new: TableState) -> SqlResult<()> {
        self.worker.check_owner()?;
        let txn = self.session.transaction()?;
        self.worker.definition.advance_table(&*txn, &job.name, [job.state, new]).await?;
        self.session.run("COMMIT").await?;
        job.state = new;
        Ok(())
    }

    /// Removes the rows of an interrupted copy, unless the table has got others since.
    async fn empty(&mut self, job: &mut Job) -> SqlResult<()> {
        let name = &job.name;
        let table = local(&self.session.catalog(), name)?.sql_without_children();
        self.session.begin().await?;
        self.session.run(&format!("LOCK TABLE {table}")).await?;
        let count = format!("SELECT pg_catalog.count(*) FROM {table}");
        if ![0, job.state.rows].contains(&self.session.run_on(name, &count, None).await?) {
            let message = "the table was written to during a copy that has been interrupted";
            let state = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
            return Err(SqlError::new(state, message).with_hint("Empty the table."));
        }
        let truncate = format!("TRUNCATE {table}");
        self.session.truncate((&[name], &truncate), Some(name), Some(Vec::new())).await?;
        self.commit(job, TableState { rows: 0, ..job.state }).await
    }

    async fn table(&mut self, job: &mut Job) -> SqlResult<()> {
        let name = job.name.clone();
        let columns = job.published.columns.iter().map(|column| (column.clone(), false)).collect();
        let table = Table::new(&self.session.catalog(), &Relation { name: name.clone(), columns })?;
        let id = local(&self.session.catalog(), &name)?.id;
        if job.state.table.is_some_and(|subscribed| subscribed != id) {
            let message = "another table has got this name since the last refresh";
            let state = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
            return Err(SqlError::new(state, message).with_hint(REFRESH));
        }
        let statement = copy_statement(&name, &job.published.columns)?;
        if job.state.rows > 0 {
            self.empty(job).await?;
        }
        self.session.begin().await?;
        let any = format!("SELECT 1 FROM {} LIMIT 1", table.target);
        let most = match table.has_triggers || self.session.run_on(&name, &any, None).await? > 0 {
            true => u64::MAX,
            false => self.worker.definition.chunk_bytes.unwrap_or(CHUNK_BYTES),
        };
        self.publisher.wire.query(&job.published.copy_statement(&name)).await.map_err(failure)?;
        loop {
            let (sender, receiver) = mpsc::channel(4);
            let writing = self.session.run_on(&name, &statement, Some(receiver));
            let reading = feed((&self.worker, &mut self.publisher), sender, most);
            let (has_ended, rows) = futures::try_join!(reading, writing)?;
            let position = has_ended.then_some(self.position.0);
            self.commit(job, TableState { rows: job.state.rows + rows, position, ..job.state })
                .await?;
            if has_ended {
                return Ok(());
            }
            self.session.begin().await?;
        }
    }

    async fn run(mut self, jobs: Arc<Mutex<Vec<Job>>>) -> SqlResult<()> {
        loop {
            let Some(mut job) = jobs.lock().pop() else { return Ok(()) };
            let copied = self.table(&mut job).await;
            copied
                .map_err(|error| error.in_context(format!("copy of \"{}\"", job.name.dotted())))?;
        }
    }
}

/// Copies the tables that need it.
pub(super) async fn all(
    worker: &Arc<Worker>,
    mut publisher: Publisher,
    stored: Subscription,
) -> SqlResult<()> {
    let mut published = publisher.tables(&worker.definition.publications).await?;
    let mut jobs = Vec::new();
    for (name, state) in stored.tables.into_iter().filter(|(_, state)| state.position.is_none()) {
        let published = published.remove(&name).ok_or_else(|| {
            let message = format!("table \"{}\" is no longer published", name.dotted());
            SqlError::new(SqlState::UNDEFINED_TABLE, message).with_hint(REFRESH)
        })?;
        jobs.push(Job { name, published, state });
    }
    let (snapshot, position) = publisher.export_snapshot().await?;
    let import = format!("SET TRANSACTION SNAPSHOT {}", literal(&snapshot));
    let mut copiers = Vec::new();
    for _ in 0..jobs.len().min(COPIERS) {
        let mut publisher = Publisher::connect(&worker.definition, false).await?;
        publisher.ask("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
        publisher.ask(&import).await?;
        let session = worker.session()?;
        copiers.push(Copier { worker: worker.clone(), publisher, session, position });
    }
    publisher.wire.close().await;
    worker.status.lock().copied_bytes = 0;
    worker.forget_passing_error();
    let jobs = Arc::new(Mutex::new(jobs));
    let tasks = copiers.into_iter().map(async |copier| {
        let task = AbortOnDropHandle::new(runtime::spawn(copier.run(jobs.clone())));
        task.await.map_err(|error| SqlError::internal(error.to_string()))?
    });
    futures::future::try_join_all(Vec::from_iter(tasks)).await?;
    worker.status.lock().error = None;
    Ok(())
}
