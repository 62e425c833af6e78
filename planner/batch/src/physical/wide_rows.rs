//! Joins and sorts of rows with long values.
//!
//! A join copies a row for each of its matches into a batch of 8,192 rows, and DataFusion accounts
//! for that batch only after allocating it. One value of a megabyte would take 8 GiB at once. So
//! the inputs of DataFusion's joins are measured, and when a row is too wide for the batch size,
//! the execution begins again with smaller batches ([`BatchRows`]).
//!
//! A sort that has spilled holds a batch of each file while it merges them, so its batches must be
//! a small part of the query's memory.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use datafusion::arrow::array::{Array, ArrayRef, AsArray, OffsetSizeTrait, RecordBatch};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryLimit;

/// Bytes that the copies of the widest row may have in one batch.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// The batches of a sort that must fit into the query's memory.
const SORT_BATCHES: usize = 16;

/// The batch size that the operators of one plan instance need. It is part of the task context.
#[derive(Debug, Default)]
pub struct BatchRows {
    /// Whether the execution has returned rows, and so cannot begin again.
    is_final: AtomicBool,
    /// The smaller size that a join has asked for; 0 if none has.
    wanted: AtomicUsize,
}

impl BatchRows {
    /// Records that the execution cannot begin again.
    pub fn forbid_restart(&self) {
        self.is_final.store(true, Relaxed);
    }

    /// The batch size with which a failed execution must begin again, if that is why it failed.
    pub fn take_wanted(&self) -> Option<usize> {
        Some(self.wanted.swap(0, Relaxed)).filter(|rows| *rows > 0)
    }
}

/// An operator whose memory depends on the width of its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consumer {
    /// May fill a batch with copies of its widest row.
    Join,
    /// Returns each row once, so the average width counts.
    Sort,
}

/// Measures the batches that go into an operator.
pub struct Measure {
    consumer: Consumer,
    bytes_max: usize,
    shared: Option<Arc<BatchRows>>,
    /// The batch size of this execution.
    rows: usize,
}

impl Measure {
    /// For an execution with this context.
    pub fn new(context: &TaskContext, consumer: Consumer) -> Self {
        let config = context.session_config();
        let bytes_max = match (consumer, context.memory_pool().memory_limit()) {
            (Consumer::Sort, MemoryLimit::Finite(bytes)) => {
                BATCH_BYTES_MAX.min(bytes / SORT_BATCHES)
            }
            _ => BATCH_BYTES_MAX,
        };
        Self { consumer, bytes_max, shared: config.get_extension(), rows: config.batch_size() }
    }

    /// # Errors
    /// The execution must begin again with smaller batches.
    pub fn check(&self, batch: &RecordBatch) -> DfResult<()> {
        let restarts = |shared: &&Arc<BatchRows>| self.rows > 1 && !shared.is_final.load(Relaxed);
        let Some(shared) = self.shared.as_ref().filter(restarts) else { return Ok(()) };
        let width_of = |column: &ArrayRef| {
            let lengths = (0..column.len()).map(lengths(column)?);
            match self.consumer {
                Consumer::Join => lengths.max(),
                // A short batch says little about those that the sort will make.
                Consumer::Sort => {
                    Some(lengths.sum::<usize>() / column.len().max(self.rows.min(64)))
                }
            }
        };
        let width: usize = batch.columns().iter().filter_map(width_of).sum();
        if width.saturating_mul(self.rows) <= self.bytes_max {
            return Ok(());
        }
        // A quarter of what fits, so that slightly wider rows cause no further restart.
        shared.wanted.store((self.bytes_max / width / 4).max(1), Relaxed);
        Err(DataFusionError::ResourcesExhausted(String::from("the rows are too wide")))
    }
}

/// The bytes that a copy of each row takes; `None` if they are fixed, or shared by the copies.
fn lengths(column: &dyn Array) -> Option<impl Fn(usize) -> usize> {
    fn length<O: OffsetSizeTrait>(offsets: &[O], row: usize) -> usize {
        (offsets[row + 1] - offsets[row]).as_usize()
    }
    let (short, long): (&[i32], &[i64]) = match column.data_type() {
        DataType::Utf8 => (column.as_string::<i32>().value_offsets(), &[]),
        DataType::Binary => (column.as_binary::<i32>().value_offsets(), &[]),
        DataType::LargeUtf8 => (&[], column.as_string::<i64>().value_offsets()),
        _ => return None,
    };
    Some(move |row| if long.is_empty() { length(short, row) } else { length(long, row) })
}
