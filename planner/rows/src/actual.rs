//! What an operator has done under `EXPLAIN ANALYZE`.

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_catalog::kv::ScanPage;

use crate::Session;

/// The counts of one operator, summed over all its runs.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Counts {
    pub loops: u64,
    pub rows: u64,
    /// The rows of a scan before its filter.
    pub examined: u64,
    /// The examined rows that a column cache had.
    pub cached: u64,
    /// The microseconds until the first row, and until the last one.
    pub first_us: i64,
    pub total_us: i64,
    /// Whether the batch engine has run the operator.
    pub is_batched: bool,
}

/// What a stage of a query on several nodes has passed to the stage above it.
#[derive(Debug, Clone, Copy)]
pub struct StageCounts {
    /// The kind of exchange.
    pub output: &'static str,
    /// The number of nodes that have run the stage.
    pub tasks: usize,
    /// The rows that the tasks above have received.
    pub rows: u64,
    /// The bytes that have gone over the network.
    pub bytes: u64,
}

/// The shared counts of one operator, and the stages that its last run has had below it.
#[derive(Debug, Default)]
pub struct Actual(Mutex<Counts>, Mutex<Vec<StageCounts>>);

impl Actual {
    pub(crate) fn counts(&self) -> Counts {
        *self.0.lock()
    }

    pub(crate) fn stages(&self) -> Vec<StageCounts> {
        self.1.lock().clone()
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut Counts)) {
        change(&mut self.0.lock());
    }

    /// Counts the rows that a program has read for a page.
    pub(crate) fn examined(&self, page: &ScanPage) {
        self.change(|counts| {
            counts.examined += page.rows_read;
            counts.cached += page.rows_cached;
        });
    }
}

/// Counts one run of an operator that works on batches. Its time is that from its start until its
/// last batch.
#[derive(Debug)]
pub struct Meter {
    actual: Arc<Actual>,
    session: Arc<dyn Session>,
    /// The time of the last batch, and whether there has been one.
    last: Mutex<(i64, bool)>,
}

impl Meter {
    pub(crate) fn start(actual: &Arc<Actual>, session: &Arc<dyn Session>) -> Self {
        actual.change(|counts| counts.loops += 1);
        let last = Mutex::new((session.clock_us(), false));
        Self { actual: Arc::clone(actual), session: Arc::clone(session), last }
    }

    /// Counts rows that the operator has returned.
    pub fn returned(&self, rows: u64) {
        let mut last = self.last.lock();
        let now = self.session.clock_us();
        let (before, has_rows) = std::mem::replace(&mut *last, (now, true));
        self.actual.change(|counts| {
            (counts.rows, counts.total_us) = (counts.rows + rows, counts.total_us + now - before);
            counts.first_us += if has_rows { 0 } else { now - before };
        });
    }

    /// Records that the operator's input has come from these stages.
    pub fn ran_stages(&self, stages: Vec<StageCounts>) {
        *self.actual.1.lock() = stages;
    }

    /// Counts rows that a scan has read.
    pub fn examined(&self, rows: u64) {
        self.actual.change(|counts| counts.examined += rows);
    }

    /// Counts rows among those that a column cache had.
    pub fn cached(&self, rows: u64) {
        self.actual.change(|counts| counts.cached += rows);
    }
}
