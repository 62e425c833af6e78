//! A running `COPY FROM`. The session cuts the file into chunks. Other threads parse them, and also
//! encode their rows if no row depends on an earlier one. The session writes them in order.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_kvclient::runtime;
use quorate_planner::copy::chunks::{Chunk, Chunks};
use quorate_planner::copy::rows::{Lines, RowMaker};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::parse::copy::options::CopyOptions;
use quorate_planner::rows::{Encoded, RowBuffer};
use quorate_planner::types::FormatSettings;

use super::BulkInsert;
use crate::executor::Executor;

/// The first chunks get no threads: most files have no more.
const CHUNKS_WITHOUT_THREADS: usize = 2;

/// How far the rows of a chunk have come.
enum Rows {
    Parsed(RowBuffer),
    Encoded(Box<Encoded>),
}

/// A running `COPY FROM`.
pub struct Incoming {
    pub(super) adding: BulkInsert,
    chunks: Chunks,
    maker: Arc<RowMaker>,
    /// The chunks that other threads have, in the order of the file.
    under_way: VecDeque<BoxFuture<'static, SqlResult<(Rows, Lines)>>>,
    chunks_begun: usize,
    /// The rows that were left out because of an error.
    skipped: usize,
}

impl Incoming {
    pub(super) fn new(adding: BulkInsert, style: FormatSettings) -> Self {
        Self {
            chunks: Chunks::new(adding.plan.options()),
            maker: Arc::new(adding.plan.rows(style)),
            adding,
            under_way: VecDeque::new(),
            chunks_begun: 0,
            skipped: 0,
        }
    }

    /// The number of columns.
    pub fn width(&self) -> usize {
        self.adding.plan.width()
    }

    /// The format of the input.
    pub fn options(&self) -> &CopyOptions {
        self.adding.plan.options()
    }

    /// Takes a piece of the input. `last` marks its end.
    ///
    /// # Errors
    /// Malformed lines and constraint violations, also those of earlier pieces.
    pub async fn push(
        &mut self,
        executor: &mut Executor,
        bytes: &[u8],
        last: bool,
    ) -> SqlResult<()> {
        self.chunks.push(bytes, last)?;
        executor.client.activity.add_copy_progress(bytes.len(), 0, 0);
        while let Some(chunk) = self.chunks.next(last) {
            self.chunks_begun += 1;
            if self.chunks_begun <= CHUNKS_WITHOUT_THREADS {
                let (rows, lines) = self.maker.rows(chunk)?;
                self.write(executor, (Rows::Parsed(rows), lines)).await?;
            } else {
                self.hand_over(executor, chunk).await?;
                self.write_all_but(executor, runtime::bulk_threads()).await?;
            }
        }
        if last || self.chunks.is_broken() { self.write_all_but(executor, 0).await } else { Ok(()) }
    }

    /// Gives a chunk to another thread, which writes nothing.
    async fn hand_over(&mut self, executor: &mut Executor, chunk: Chunk) -> SqlResult<()> {
        let encoder = self.adding.encoder(executor, chunk.records()).await?;
        let maker = self.maker.clone();
        self.under_way.push_back(Box::pin(runtime::in_background(async move {
            let (rows, lines) = maker.rows(chunk)?;
            let Some(encoder) = encoder else { return Ok((Rows::Parsed(rows), lines)) };
            let encoded = encoder.encode(rows).await;
            let encoded = encoded.map_err(|error| maker.located(error, &lines))?;
            Ok((Rows::Encoded(Box::new(encoded)), lines))
        })));
        Ok(())
    }

    async fn write_all_but(&mut self, executor: &mut Executor, most: usize) -> SqlResult<()> {
        while self.under_way.len() > most
            && let Some(oldest) = self.under_way.pop_front()
        {
            self.write(executor, oldest.await?).await?;
        }
        Ok(())
    }

    async fn write(
        &mut self,
        executor: &mut Executor,
        (rows, lines): (Rows, Lines),
    ) -> SqlResult<()> {
        self.skipped += lines.skipped;
        let before = self.adding.rows;
        let added = match rows {
            _ if lines.rows == 0 => return Ok(()),
            Rows::Parsed(rows) => self.adding.add(executor, rows).await,
            Rows::Encoded(rows) => self.adding.add_encoded(executor, *rows).await,
        };
        added.map_err(|error| self.maker.located(error, &lines))?;
        let added = self.adding.rows - before;
        executor.client.activity.add_copy_progress(0, added, lines.rows.saturating_sub(added));
        Ok(())
    }

    /// Finishes the `COPY` and returns the number of rows.
    ///
    /// # Errors
    /// `23503` if a row violates a foreign key.
    pub async fn finish(self, executor: &mut Executor) -> SqlResult<usize> {
        let rows = self.skipped + self.adding.skipped_rows();
        if rows > 0 {
            let were = if rows == 1 { "row was" } else { "rows were" };
            let message = format!("{rows} {were} skipped due to data type incompatibility");
            executor.notices.note(&SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        }
        self.adding.finish(executor).await
    }
}
