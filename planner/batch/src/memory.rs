//! A query's memory account as DataFusion's memory pool, and rows that are kept outside plans.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DataFusionError, Result as DfResult, ScalarValue};
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use datafusion::logical_expr::ColumnarValue;
use futures::{Stream, TryStreamExt};
use quorate_types::error::SqlResult;
use quorate_types::memory::{Account, Exhausted, Ledger};
use quorate_types::watchdog::reserve;

use crate::error::OrSql as _;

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
        self.0.try_grow(more, spillable).map_err(exhausted)
    }

    fn reserved(&self) -> usize {
        self.0.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.0.limit())
    }
}

/// The memory of rows that a statement keeps outside its plans. It counts as that of a query.
#[derive(Debug, Default)]
pub struct KeptRows(Option<MemoryReservation>);

impl KeptRows {
    /// Counts a batch until this is dropped.
    ///
    /// # Errors
    /// `53200` if it does not fit.
    pub fn add(&mut self, batch: &RecordBatch) -> SqlResult<()> {
        // A slice counts with its own rows only.
        let sizes = batch.columns().iter().map(|column| match column.data_type() {
            DataType::Utf8View | DataType::BinaryView => Ok(column.get_array_memory_size()),
            _ => column.to_data().get_slice_memory_size(),
        });
        let reservation = self.0.get_or_insert_with(|| {
            let account: Arc<dyn MemoryPool> = QueryPool::shared();
            MemoryConsumer::new("kept rows").register(&account)
        });
        reservation.try_grow(sizes.sum::<Result<_, _>>()?).or_sql()
    }

    /// Reads and counts all rows of a stream.
    pub async fn collect(
        &mut self,
        mut stream: impl Stream<Item = DfResult<RecordBatch>> + Unpin,
    ) -> SqlResult<Vec<RecordBatch>> {
        let mut batches = Vec::new();
        while let Some(batch) = stream.try_next().await.or_sql()? {
            self.add(&batch)?;
            batches.push(batch);
        }
        Ok(batches)
    }
}

/// The result of an expression as a column. The copies of a constant are reserved first.
pub fn column(value: ColumnarValue, rows: usize) -> DfResult<ArrayRef> {
    // The rows of a view array share their bytes.
    if let ColumnarValue::Scalar(constant) = &value
        && !matches!(constant, ScalarValue::Utf8View(_) | ScalarValue::BinaryView(_))
    {
        reserve(constant.size().saturating_mul(rows));
    }
    value.into_array(rows)
}
