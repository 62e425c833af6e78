//! What the tasks of one query share on a node.
//!
//! `datafusion-distributed` keeps the plans of an ended query until later queries clean its cache.
//! So the host owns the operators, their streams and their memory, and plans only refer to them.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};

use datafusion::common::Result as DfResult;
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};
use datafusion::execution::runtime_env::RuntimeEnv;
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use quorate_types::error::{SqlError, SqlResult};

use super::report::Tally;
use crate::context::Context;
use crate::error::OrDf as _;
use crate::memory::QueryPool;
use crate::physical::streams::Batches;
use crate::spill::RESOURCES;

/// The part of a query on one node, which ends when this is dropped.
#[derive(Debug)]
pub struct Host {
    pub context: Context,
    /// On the gateway: the counts of all tasks.
    pub gateway_tally: Option<Arc<Tally>>,
    owned: Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
}

/// Something that a host owns, if its query has not ended.
pub fn alive<T>(part: &Weak<T>) -> SqlResult<Arc<T>> {
    part.upgrade().ok_or_else(|| SqlError::internal("a task of a query that has ended"))
}

impl Host {
    pub fn new(context: Context, gateway_tally: Option<Arc<Tally>>) -> Arc<Self> {
        Arc::new(Self { context, gateway_tally, owned: Mutex::default() })
    }

    /// Keeps a value until the query ends.
    pub fn keep<T: Any + Send + Sync>(&self, value: T) -> Weak<T> {
        let value = Arc::new(value);
        let reference = Arc::downgrade(&value);
        self.owned.lock().push(value);
        reference
    }

    /// A stream that drops its source and fails when the query ends.
    pub fn until_end(&self, batches: Batches) -> Batches {
        let reader = Reader(self.keep(Mutex::new(Source { batches, reader: None })));
        let poll = move |cx: &mut std::task::Context<'_>| match reader.source().or_df() {
            Ok(source) => {
                let mut source = source.lock();
                source.reader = Some(cx.waker().clone());
                source.batches.poll_next_unpin(cx)
            }
            Err(error) => Poll::Ready(Some(Err(error))),
        };
        stream::poll_fn(poll).boxed()
    }

    /// DataFusion's memory and disk.
    pub fn resources(&self) -> Arc<RuntimeEnv> {
        let memory_pool = Arc::new(WeakPool(Arc::downgrade(&self.context.memory)));
        Arc::new(RuntimeEnv { memory_pool, ..RESOURCES.as_ref().clone() })
    }
}

struct Source {
    batches: Batches,
    reader: Option<Waker>,
}

impl Drop for Source {
    fn drop(&mut self) {
        self.reader.iter().for_each(Waker::wake_by_ref);
    }
}

/// Frees a source when its reader is done with it.
struct Reader(Weak<Mutex<Source>>);

impl Reader {
    fn source(&self) -> SqlResult<Arc<Mutex<Source>>> {
        alive(&self.0)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        if let Some(source) = self.0.upgrade() {
            source.lock().batches = stream::empty().boxed();
        }
    }
}

/// The memory of a query, for reservations that may outlive it.
#[derive(Debug)]
struct WeakPool(Weak<QueryPool>);

impl fmt::Display for WeakPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.reserved())
    }
}

impl MemoryPool for WeakPool {
    fn name(&self) -> &str {
        "query"
    }

    fn grow(&self, reservation: &MemoryReservation, more: usize) {
        if let Some(pool) = self.0.upgrade() {
            pool.grow(reservation, more);
        }
    }

    fn shrink(&self, reservation: &MemoryReservation, less: usize) {
        if let Some(pool) = self.0.upgrade() {
            pool.shrink(reservation, less);
        }
    }

    fn try_grow(&self, reservation: &MemoryReservation, more: usize) -> DfResult<()> {
        alive(&self.0).or_df()?.try_grow(reservation, more)
    }

    fn reserved(&self) -> usize {
        self.0.upgrade().map_or(0, |pool| pool.reserved())
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.0.upgrade().map_or(MemoryLimit::Finite(0), |pool| pool.memory_limit())
    }
}
