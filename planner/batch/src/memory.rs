//! A query's memory account as DataFusion's memory pool.

use std::fmt;
use std::sync::Arc;

use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};

use quorate_types::memory::{Account, Exhausted, Ledger};

use crate::engine::SPILL_BYTES_MAX;

/// The memory pool of one query.
#[derive(Debug)]
pub struct QueryPool(Account);

/// DataFusion's operators spill when they get this error.
fn exhausted(Exhausted(message): Exhausted) -> DataFusionError {
    DataFusionError::ResourcesExhausted(message)
}

impl QueryPool {
    /// A pool with a new account in the ledger of the process.
    pub fn shared() -> Arc<Self> {
        Arc::new(Self(Ledger::shared().account()))
    }

    /// [`Account::check`].
    pub fn check(&self) -> DfResult<()> {
        self.0.check().map_err(exhausted)
    }
}

impl fmt::Display for QueryPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.reserved())
    }
}

impl MemoryPool for QueryPool {
    fn name(&self) -> &str {
        "query"
    }

    fn grow(&self, _: &MemoryReservation, more: usize) {
        self.0.grow(more);
    }

    fn shrink(&self, _: &MemoryReservation, less: usize) {
        self.0.shrink(less);
    }

    fn try_grow(&self, reservation: &MemoryReservation, more: usize) -> DfResult<()> {
        let spillable = if reservation.consumer().can_spill() { reservation.size() } else { 0 };
        // A sort merges the batches that it holds in order to spill them, which takes up to twice
        // their memory again. With a very large budget the files would not hold them anyway.
        let limit = self.0.limit();
        if spillable > 0
            && spillable + more > limit / 3
            && limit as u64 <= 2 * SPILL_BYTES_MAX
            && reservation.consumer().name().starts_with("ExternalSorter")
        {
            let message = format!("the query needs more than {} MiB", limit >> 20);
            return Err(DataFusionError::ResourcesExhausted(message));
        }
        self.0.try_grow(more, spillable).map_err(exhausted)
    }

    fn reserved(&self) -> usize {
        self.0.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.0.limit())
    }
}
