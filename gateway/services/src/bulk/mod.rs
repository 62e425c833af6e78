//! The one loop over rows that exist already. Index builds, table rewrites, template copies and
//! restores each choose a [`Source`] of pages, a [`Transformation`] and a [`Sink`].
//!
//! After each page, [`run`] reports progress to the task's [job](crate::jobs), waits while that is
//! paused, and fails after a timeout or a cancel request.

pub(crate) mod parallel;
pub mod sinks;
pub mod sources;

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use quorate_kvclient::Txn;
use quorate_planner::error::{SqlError, SqlResult};
use quorate_planner::kv::{KvTxn, WriteOp};

use self::parallel::Fill;
use self::sinks::Load;
use self::sources::Scan;
use crate::jobs;

/// Some stored rows.
pub struct Page {
    /// The keys and values.
    pub rows: Vec<(Bytes, Bytes)>,
    /// The keys that the source was asked for, and that have no row.
    pub absent: Vec<Bytes>,
    /// The transaction that has read them, in which expressions over them are evaluated.
    pub txn: Arc<Txn>,
}

impl Page {
    /// The transaction, as expressions use it.
    pub fn reader(&self) -> Arc<dyn KvTxn> {
        self.txn.clone()
    }
}

/// Where the rows come from.
#[async_trait]
pub trait Source: Send {
    /// The next page; `None` after the last one.
    async fn next_page(&mut self) -> SqlResult<Option<Page>>;

    /// Arranges to give the rows of a failed page again, or returns the error.
    fn retry(&mut self, error: SqlError) -> SqlResult<()> {
        Err(error)
    }
}

/// What is written for the rows.
#[async_trait]
pub trait Transformation: Sync {
    /// The writes for a page.
    async fn writes(&self, page: &Page) -> SqlResult<Vec<WriteOp>>;

    /// Rewords the error of a write. Its key is unknown if the commit has failed.
    fn explain(&self, error: SqlError, _key: Option<&Bytes>) -> SqlError {
        error
    }
}

/// Where the writes go.
#[async_trait]
pub trait Sink: Send {
    /// Takes a write for a page.
    fn add(&mut self, page: &Page, write: WriteOp) -> SqlResult<()>;

    /// Follows the writes of each page.
    async fn end_page(&mut self, _page: &Page) -> SqlResult<()> {
        Ok(())
    }

    /// Follows the last page.
    async fn finish(&mut self) -> SqlResult<()> {
        Ok(())
    }

    /// The key of the write that [`Self::finish`] has refused, if that is known.
    fn refused_key(&self) -> Option<&Bytes> {
        None
    }
}

/// Passes all rows of a source on, and returns their number.
///
/// # Errors
/// Those of the three parts; `57014` if the job is canceled.
pub async fn run(
    source: &mut dyn Source,
    transformation: &dyn Transformation,
    sink: &mut dyn Sink,
) -> SqlResult<usize> {
    let mut count = 0;
    loop {
        let rows = match pass_page(source, transformation, sink).await {
            Ok(Some(rows)) => rows,
            Ok(None) => break,
            Err(error) => source.retry(error).map(|()| 0)?,
        };
        count += rows;
        jobs::step(rows).await?;
        // A page of the transaction's own writes has not waited for anything.
        tokio::task::yield_now().await;
    }
    finish(transformation, sink).await.map(|()| count)
}

/// Like [`run`], for a load. Once its rows have turned out to be many, several threads read and
/// sort the others.
pub(crate) async fn run_in_parallel(
    mut source: Scan<'_>,
    fill: &Fill,
    sink: &mut Load<impl Sink>,
) -> SqlResult<()> {
    while sink.loader_of_many().is_none()
        && let Some(rows) = pass_page(&mut source, &*fill.transformation, sink).await?
    {
        jobs::step(rows).await?;
    }
    if let Some(loader) = sink.loader_of_many().filter(|_| !source.left.is_empty()) {
        fill.add_to(loader, source.left).await?;
    }
    finish(&*fill.transformation, sink).await
}

async fn finish(transformation: &dyn Transformation, sink: &mut dyn Sink) -> SqlResult<()> {
    let finished = jobs::unless_canceled(sink.finish()).await;
    finished.map_err(|error| transformation.explain(error, sink.refused_key()))
}

/// Returns the number of the page's keys; `None` after the last page.
async fn pass_page(
    source: &mut dyn Source,
    transformation: &dyn Transformation,
    sink: &mut dyn Sink,
) -> SqlResult<Option<usize>> {
    let Some(page) = jobs::unless_canceled(source.next_page()).await? else { return Ok(None) };
    for write in transformation.writes(&page).await? {
        let key = write.key.clone();
        sink.add(&page, write).map_err(|error| transformation.explain(error, Some(&key)))?;
    }
    sink.end_page(&page).await?;
    Ok(Some(page.rows.len() + page.absent.len()))
}
