//! A leaf of DataFusion's plan whose rows come from the row executor.
//!
//! A row operator needs the frame, which a stream cannot borrow. So the stream only asks for a
//! batch, and the operator that polls the plan produces it between two polls.

use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use futures::StreamExt as _;
use parking_lot::Mutex;
use quorate_bind::tree::Col;
use quorate_rows::ops::{Boxed, Reset};
use quorate_rows::{Frame, Slot};
use quorate_types::PgType;
use quorate_types::column::ColumnBuilder;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use crate::error::OrSql as _;
use crate::physical::streams::{self, Physical};
use crate::values;

/// The most rows of a batch, and about the most bytes.
const ROWS_MAX: usize = 4096;
const BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Default)]
struct Exchange {
    /// Set while the stream waits for a batch.
    waker: Option<Waker>,
    /// The task of the statement, if it waits. The stream may run on another thread.
    producer: Option<Waker>,
    /// The batch size of the execution.
    batch_rows: usize,
    batch: Option<RecordBatch>,
    is_done: bool,
}

/// The row executor's end of a feed.
pub struct Feed {
    schema: SchemaRef,
    exchange: Arc<Mutex<Exchange>>,
    source: Boxed,
    columns: Vec<(Slot, PgType)>,
    /// The batch that is being filled, with its rows and bytes.
    builders: Vec<ColumnBuilder>,
    size: (usize, usize),
    /// The source's last row. The engine's output overwrites the slots between two batches.
    last: Vec<Datum<'static>>,
}

impl Feed {
    pub fn new(source: Boxed, columns: &[(Col, PgType)]) -> Self {
        Self {
            schema: values::schema_of(columns),
            exchange: Arc::default(),
            source,
            columns: columns.iter().map(|(col, ty)| (Slot::from(*col), *ty)).collect(),
            builders: Vec::new(),
            size: (0, 0),
            last: Vec::new(),
        }
    }

    /// DataFusion's end, until the feed is rewound.
    pub fn outlet(&self) -> SqlResult<Physical> {
        let exchange = Arc::clone(&self.exchange);
        streams::from_fn(Arc::clone(&self.schema), 1, move |_, context| {
            exchange.lock().batch_rows = context.session_config().batch_size().min(ROWS_MAX);
            let exchange = Arc::clone(&exchange);
            let batches = futures::stream::poll_fn(move |cx| {
                let mut exchange = exchange.lock();
                if exchange.batch.is_some() || exchange.is_done {
                    return Poll::Ready(exchange.batch.take().map(Ok));
                }
                exchange.waker = Some(cx.waker().clone());
                exchange.producer.take().into_iter().for_each(Waker::wake);
                Poll::Pending
            });
            batches.boxed()
        })
        .or_sql()
    }

    /// Whether the stream waits for a batch. If not, the caller is woken when it does.
    pub fn is_wanted(&self, cx: &Context<'_>) -> bool {
        let mut exchange = self.exchange.lock();
        exchange.producer = exchange.waker.is_none().then(|| cx.waker().clone());
        exchange.waker.is_some()
    }

    /// Produces the next batch.
    pub fn fill(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Poll<SqlResult<()>> {
        self.last.drain(..).zip(&self.columns).for_each(|(value, (slot, _))| frame[*slot] = value);
        if self.builders.is_empty() {
            self.builders = self
                .columns
                .iter()
                .map(|(_, ty)| ColumnBuilder::new(*ty, 0))
                .collect::<SqlResult<_>>()?;
        }
        let rows_max = self.exchange.lock().batch_rows;
        let is_full = |(rows, bytes): (usize, usize)| rows >= rows_max || bytes >= BYTES_MAX;
        while !is_full(self.size) && ready!(self.source.next(frame, cx))? {
            for (builder, (slot, _)) in self.builders.iter_mut().zip(&self.columns) {
                builder.append(&frame[*slot])?;
                self.size.1 += frame[*slot].length();
            }
            self.size.0 += 1;
        }
        self.last.extend(self.columns.iter().map(|(slot, _)| frame[*slot].clone()));
        let (size, arrays) = (
            std::mem::take(&mut self.size),
            self.builders.drain(..).map(|mut builder| builder.finish()).collect(),
        );
        let batch = values::batch(&self.schema, arrays, size.0)?;
        let mut exchange = self.exchange.lock();
        exchange.batch = (size.0 > 0).then_some(batch);
        exchange.is_done = !is_full(size);
        exchange.waker.take().into_iter().for_each(Waker::wake);
        Poll::Ready(Ok(()))
    }

    /// Goes back to before the first row.
    pub fn rewind(&mut self) {
        self.exchange = Arc::default();
        (self.builders, self.size, self.last) = Default::default();
        self.source.reset(Reset::Rescan);
    }
}
