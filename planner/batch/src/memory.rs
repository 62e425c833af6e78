//! A query's memory account as DataFusion's memory pool.

use std::fmt;
use std::sync::Arc;

use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};
use quorate_types::memory::{Account, Exhausted, Ledger};

/// The memory pool of one query.
#[derive(Debug)]
pub struct QueryPool {
    account: Account,
    partitions: usize,
}

/// DataFusion's operators spill when they get this error.
fn exhausted(Exhausted(message): Exhausted) -> DataFusionError {
    DataFusionError::ResourcesExhausted(message)
}

impl QueryPool {
    /// A pool with a new account in the ledger of the process, for so many partitions.
    pub fn shared(partitions: usize) -> Arc<Self> {
        Arc::new(Self { account: Ledger::shared().account(), partitions })
    }

    /// The memory that one partition can count on.
    pub fn share(&self) -> usize {
        self.account.limit() / self.partitions
    }

    /// Whether the query has had to make room for others.
    pub fn is_canceled(&self) -> bool {
        self.account.check().is_err()
    }

    /// [`Account::check`].
    pub fn check(&self) -> DfResult<()> {
        self.account.check().map_err(exhausted)
    }
}

impl Drop for QueryPool {
    /// The reservations of a stage's exchanges may outlive the query.
    fn drop(&mut self) {
        let left = self.account.reserved();
        if left > 0 {
            self.account.shrink(left);
        }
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
        self.account.grow(more);
    }

    fn shrink(&self, _: &MemoryReservation, less: usize) {
        self.account.shrink(less);
    }

    fn try_grow(&self, reservation: &MemoryReservation, more: usize) -> DfResult<()> {
        let spillable = if reservation.consumer().can_spill() { reservation.size() } else { 0 };
        // A sort merges the batches that it holds in order to spill them, which takes up to twice
        // their memory again. Other operators must leave room for those of other partitions.
        let most = match reservation.consumer().name().starts_with("ExternalSorter") {
            true => self.share() / 3,
            false if self.partitions > 1 => self.share() / 2,
            false => usize::MAX,
        };
        if spillable > 0 && spillable + more > most {
            let message = format!("the query needs more than {} MiB", self.account.limit() >> 20);
            return Err(DataFusionError::ResourcesExhausted(message));
        }
        self.account.try_grow(more, spillable).map_err(exhausted)
    }

    fn reserved(&self) -> usize {
        self.account.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.account.limit())
    }
}
