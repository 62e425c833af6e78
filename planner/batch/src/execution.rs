//! The row executor's operator that runs some steps, and chooses where they run.
//!
//! Until its first row, an execution that fails can begin again in a more modest way.

use std::sync::Arc;
use std::task::{self, Poll, ready};

use datafusion::arrow::array::RecordBatch;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use quorate_catalog::kv::KvTxn;
use quorate_rows::ops::{Next, Operator, Reset, row};
use quorate_rows::{Frame, Parallelism, Placement, Run, Slot};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::memory::Ledger;
use quorate_types::style;
use tokio::runtime::Runtime;

use crate::context::{BATCH_ROWS, Context};
use crate::counters::Counter;
use crate::error::OrSql as _;
use crate::feed::Feed;
use crate::lower::Lowered;
use crate::memory::QueryPool;
use crate::physical::{Builder, streams};
use crate::stages::{Distribution, can_distribute, is_final};
use crate::steps::Step;
use crate::threads::{self, Supervisor};
use crate::values;
use crate::wide_rows::BatchRows;

/// The rows to read from which on a query is worth other threads.
const PARALLEL_ROWS_MIN: f64 = 50_000.0;
/// The rows to read from which on a query is worth sending to other nodes.
const DISTRIBUTED_ROWS_MIN: f64 = 200_000.0;
/// The memory that each partition must be able to get.
const PARTITION_BYTES_MIN: usize = 32 << 20;

/// Where steps run.
#[derive(Debug, Clone, Copy)]
enum Place {
    /// In the task of the statement.
    Task,
    /// On the threads of large queries, in so many partitions.
    Threads(&'static Runtime, usize),
    /// On the threads of the nodes that lead the query's ranges, in so many partitions on each.
    Nodes(&'static Runtime, usize),
}

impl Place {
    fn of(lowered: &Lowered, run: &Run, placement: Placement) -> Self {
        let is_forced = placement == Placement::Parallel;
        let is_large = placement == Placement::BySize
            && lowered.rows_to_read >= PARALLEL_ROWS_MIN
            && threads::are_available();
        let runtime = (is_forced || is_large).then(threads::runtime).flatten();
        let Some(runtime) = runtime else { return Self::Task };
        let cores = runtime.metrics().num_workers().max(if is_forced { 2 } else { 1 });
        let affordable = Ledger::shared().account().limit() / PARTITION_BYTES_MIN;
        let partitions = cores.min(affordable).max(1);
        // Without statistics, a query that has read some thousand rows may be nearly done.
        let is_huge =
            lowered.rows_to_read.is_finite() && lowered.rows_to_read >= DISTRIBUTED_ROWS_MIN;
        match run.session.parallelism() {
            Parallelism::Off => Self::Task,
            _ if lowered.needs_order => Self::Threads(runtime, 1),
            Parallelism::Nodes if (is_forced || is_huge) && can_distribute(&lowered.root) => {
                Self::Nodes(runtime, partitions)
            }
            Parallelism::Cores | Parallelism::Nodes => Self::Threads(runtime, partitions),
        }
    }
}

/// One attempt to run the steps.
struct Attempt {
    place: Place,
    memory: Arc<QueryPool>,
    batch_rows: Arc<BatchRows>,
    batches: BoxStream<'static, SqlResult<RecordBatch>>,
}

/// The steps with what they read.
struct Query {
    root: Step,
    feeds: Vec<Feed>,
    txn: Arc<dyn KvTxn>,
    counters: Arc<Vec<Counter>>,
}

impl Query {
    fn attempt(&self, place: Place, batch_rows: usize) -> SqlResult<Attempt> {
        let partitions = match place {
            Place::Task => 1,
            Place::Threads(_, partitions) | Place::Nodes(_, partitions) => partitions,
        };
        let memory = QueryPool::shared(partitions);
        let batch_rows = Arc::new(BatchRows::new(batch_rows));
        let context = Context {
            txn: Arc::clone(&self.txn),
            counters: Arc::<Vec<_>>::clone(&self.counters),
            memory: Arc::clone(&memory),
            batch_rows: Arc::clone(&batch_rows),
            supervisor: None,
            partitions,
            task: 0,
        };
        let style = style::current();
        let now = style::now().unwrap_or_default();
        let batches = match place {
            Place::Task => self.rows(context)?,
            Place::Threads(runtime, _) => {
                let supervisor = Supervisor::new(style, now);
                let rows =
                    self.rows(Context { supervisor: Some(Arc::clone(&supervisor)), ..context })?;
                threads::run(runtime, &supervisor, rows)
            }
            Place::Nodes(runtime, _) => {
                let root = self.root.clone();
                let counters = Arc::clone(&self.counters);
                Distribution { root, context, counters, runtime, style, now }.rows()
            }
        };
        Ok(Attempt { place, memory, batch_rows, batches })
    }

    /// The rows of the steps on this node.
    fn rows(&self, context: Context) -> SqlResult<BoxStream<'static, SqlResult<RecordBatch>>> {
        let context = Arc::new(context);
        let feeds = self.feeds.iter().map(Feed::outlet).collect::<SqlResult<Vec<_>>>()?;
        let plan = Builder::new(&context, &feeds).output(&self.root, 1)?;
        Ok(streams::lazily(&plan, 0, context.task_context()).map(|batch| batch.or_sql()).boxed())
    }
}

impl Attempt {
    /// The place and the batch size of another attempt, if the first result calls for one.
    fn successor(&self, error: Option<&SqlError>) -> Option<(Place, usize)> {
        let lacks_memory = error.is_some_and(|error| error.sqlstate == SqlState::OUT_OF_MEMORY);
        match (self.batch_rows.settle(), self.place) {
            _ if self.memory.is_canceled() => None,
            (rows, Place::Nodes(runtime, partitions))
                if rows.is_some() || error.is_some_and(|error| !is_final(error)) =>
            {
                Some((Place::Threads(runtime, partitions), BATCH_ROWS))
            }
            (Some(rows), place) => Some((place, rows)),
            (None, Place::Threads(runtime, 2..)) if lacks_memory => {
                Some((Place::Threads(runtime, 1), self.batch_rows.current()))
            }
            (None, _) => None,
        }
    }
}

/// One execution of some steps, row by row.
pub struct Execution {
    query: Query,
    attempt: Attempt,
    columns: Vec<Slot>,
    /// `None` before the first batch, and at the end.
    batch: Option<RecordBatch>,
    at: usize,
}

impl Execution {
    pub fn start(lowered: Lowered, run: &Run, placement: Placement) -> SqlResult<Self> {
        let place = Place::of(&lowered, run, placement);
        let Lowered { root, feeds, counters, .. } = lowered;
        let columns = root.columns.iter().map(|(col, _)| Slot::from(*col)).collect();
        let query = Query { root, feeds, txn: Arc::clone(&run.txn), counters: Arc::new(counters) };
        let attempt = query.attempt(place, BATCH_ROWS)?;
        Ok(Self { query, attempt, columns, batch: None, at: 0 })
    }

    fn poll_batch(
        &mut self,
        frame: &mut Frame,
        cx: &mut task::Context<'_>,
    ) -> Poll<SqlResult<Option<RecordBatch>>> {
        let Self { query, attempt, batch, .. } = self;
        loop {
            attempt.memory.check().or_sql()?;
            let Poll::Ready(next) = attempt.batches.poll_next_unpin(cx) else {
                let mut wanted = query.feeds.iter_mut().filter(|feed| feed.is_wanted(cx));
                let Some(feed) = wanted.next() else { return Poll::Pending };
                ready!(feed.fill(frame, cx))?;
                continue;
            };
            let next = next.transpose();
            let successor = batch.is_none().then(|| attempt.successor(next.as_ref().err()));
            let Some((place, rows)) = successor.flatten() else { return Poll::Ready(next) };
            attempt.batches = stream::empty().boxed();
            query.feeds.iter_mut().for_each(Feed::rewind);
            *attempt = query.attempt(place, rows)?;
        }
    }
}

impl Operator for Execution {
    fn next(&mut self, frame: &mut Frame, cx: &mut task::Context<'_>) -> Next {
        loop {
            if let Some(batch) = self.batch.as_ref().filter(|batch| self.at < batch.num_rows()) {
                ready!(frame.tick(cx))?;
                for (array, slot) in batch.columns().iter().zip(&self.columns) {
                    frame[*slot].assign(&values::cell(array, self.at)?);
                }
                self.at += 1;
                return row(true);
            }
            self.batch = ready!(self.poll_batch(frame, cx))?;
            self.at = 0;
            if self.batch.is_none() {
                return row(false);
            }
        }
    }

    /// The row executor drops the operator instead, since the steps hold the outer values.
    fn reset(&mut self, _: Reset) {}
}
