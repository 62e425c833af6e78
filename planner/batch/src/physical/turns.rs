//! The stream between an operator and a join, a sort or an exchange above it.
//!
//! It lets other tasks run, and cancel requests arrive, while a join makes many rows out of few. On
//! the threads of large queries it also applies the statement's settings and limits.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll, ready};

use datafusion::arrow::array::RecordBatch;
use datafusion::common::Result as DfResult;
use futures::{Stream, StreamExt as _};

use super::streams::Batches;
use crate::context::Context;
use crate::error::OrDf as _;
use crate::program::{KeyFilter, SharedFilter};
use crate::wide_rows::Consumer;

/// The batches after which other tasks get a turn.
const BATCHES_PER_TURN: u32 = 8;

/// A stream that is pending once when its turn is over.
pub struct Turns {
    /// `None` after an error: stopped operators must not be polled again.
    inner: Option<Batches>,
    context: Arc<Context>,
    /// What the batches go into, if their width matters.
    consumer: Option<Consumer>,
    /// The filters that the batches add to, each with its column. They are published at the end.
    key_filters: Vec<(usize, KeyFilter, SharedFilter)>,
    /// The batches that are left of the turn.
    left: u32,
}

impl Turns {
    pub fn new(
        inner: Batches,
        context: Arc<Context>,
        consumer: Option<Consumer>,
        key_filters: &[(usize, SharedFilter)],
    ) -> Self {
        let empty = |(place, shared): &(usize, _)| (*place, KeyFilter::empty(), Arc::clone(shared));
        let key_filters = key_filters.iter().map(empty).collect();
        Self { inner: Some(inner), context, consumer, key_filters, left: BATCHES_PER_TURN }
    }

    fn poll_inner(&mut self, cx: &mut task::Context<'_>) -> Poll<DfResult<Option<RecordBatch>>> {
        let Some(inner) = &mut self.inner else { return Poll::Ready(Ok(None)) };
        let next = ready!(match &self.context.supervisor {
            Some(supervisor) => supervisor.within(|| inner.poll_next_unpin(cx)).or_df()?,
            None => inner.poll_next_unpin(cx),
        });
        let Some(batch) = next.transpose()? else {
            for (_, filter, shared) in self.key_filters.drain(..) {
                shared.get_or_init(|| filter.compact());
            }
            return Poll::Ready(Ok(None));
        };
        for (place, filter, _) in &mut self.key_filters {
            filter.add(batch.column(*place)).or_df()?;
        }
        let Context { memory, batch_rows, .. } = &*self.context;
        if let Some(consumer) = self.consumer {
            batch_rows.check(&batch, consumer, memory.share())?;
        }
        Poll::Ready(memory.check().map(|()| Some(batch)))
    }
}

impl Stream for Turns {
    type Item = DfResult<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Option<Self::Item>> {
        if self.left == 0 {
            self.left = BATCHES_PER_TURN;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let next = ready!(self.poll_inner(cx));
        self.left -= 1;
        if !matches!(next, Ok(Some(_))) {
            self.inner = None;
        }
        Poll::Ready(next.transpose())
    }
}
