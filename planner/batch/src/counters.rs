//! Counts the rows of steps, for `EXPLAIN ANALYZE` and the statistics of tables.

use std::fmt::Debug;
use std::sync::Arc;

use quorate_rows::actual::Meter;
use quorate_rows::statistics::usage::ScanUsage;

/// What a counter counts.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub enum Figure {
    /// The rows that a step has returned.
    Returned,
    /// The rows that a scan has read.
    Examined,
    /// The examined rows that a column cache had.
    Cached,
    /// The rows that a stage has sent. The counter is the stage's number.
    RowsSent,
    /// The bytes of those that have gone over the network.
    BytesSent,
}

/// The numbered counters of an execution.
pub trait Counters: Debug + Send + Sync {
    fn add(&self, figure: Figure, counter: usize, count: u64);
}

/// Where the figures of one counter go.
#[derive(Debug)]
pub struct Counter {
    pub meter: Option<Arc<Meter>>,
    pub usage: Option<ScanUsage>,
}

impl Counters for Vec<Counter> {
    fn add(&self, figure: Figure, counter: usize, count: u64) {
        let Some(Counter { meter, usage }) = self.get(counter) else { return };
        if let (Figure::Examined, Some(usage)) = (figure, usage) {
            usage.read(count as usize);
        }
        meter.iter().for_each(|meter| match figure {
            Figure::Returned => meter.returned(count),
            Figure::Examined => meter.examined(count),
            Figure::Cached => meter.cached(count),
            Figure::RowsSent | Figure::BytesSent => {}
        });
    }
}
