//! Counts what the statements of one node do with each table, for `pg_stat_user_tables`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_catalog::ObjectId;

/// A figure of a table. Nodes exchange the figures in this order, so new ones go last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Figure {
    /// Scans of the whole table.
    SeqScans,
    /// The rows that those scans have read.
    SeqRows,
    /// Scans by a key or an index.
    IndexScans,
    /// The rows or entries that those scans have read.
    IndexRows,
    /// Inserted rows, committed or not.
    Inserts,
    /// Updated rows, committed or not.
    Updates,
    /// Deleted rows, committed or not.
    Deletes,
    /// Rows that were written since the statistics were gathered.
    Changes,
    /// Runs of `ANALYZE`.
    Analyses,
    /// Automatic analyses.
    AutoAnalyses,
    /// The time of the last `ANALYZE`, in microseconds since 1970; 0 if there was none.
    LastAnalysis,
    /// The same for automatic analyses.
    LastAutoAnalysis,
}

const FIGURES: usize = Figure::LastAutoAnalysis as usize + 1;

/// The figures of one table.
#[derive(Debug, Default)]
pub struct TableUsage([AtomicU64; FIGURES]);

impl TableUsage {
    /// Adds to a figure.
    pub fn add(&self, figure: Figure, count: u64) {
        self.0[figure as usize].fetch_add(count, Ordering::Relaxed);
    }

    /// Replaces a figure.
    pub fn set(&self, figure: Figure, value: u64) {
        self.0[figure as usize].store(value, Ordering::Relaxed);
    }

    /// A figure.
    pub fn get(&self, figure: Figure) -> u64 {
        self.0[figure as usize].load(Ordering::Relaxed)
    }

    /// Counts a row that was inserted, updated or deleted.
    pub(crate) fn wrote(&self, figure: Figure) {
        self.add(figure, 1);
        self.add(Figure::Changes, 1);
    }
}

/// The counters of one kind of scan on a table.
#[derive(Debug, Clone)]
pub struct ScanUsage {
    pub(crate) table: Arc<TableUsage>,
    pub(crate) is_sequential: bool,
}

impl ScanUsage {
    /// Counts a scan.
    pub fn began(&self) {
        self.table.add(if self.is_sequential { Figure::SeqScans } else { Figure::IndexScans }, 1);
    }

    /// Counts rows that a scan has read.
    pub fn read(&self, rows: usize) {
        let figure = if self.is_sequential { Figure::SeqRows } else { Figure::IndexRows };
        self.table.add(figure, rows as u64);
    }
}

/// The figures of all tables, by their ids.
#[derive(Debug, Default)]
pub struct Usage(Mutex<BTreeMap<ObjectId, Arc<TableUsage>>>);

impl Usage {
    /// The figures of a table.
    pub fn of(&self, table: ObjectId) -> Arc<TableUsage> {
        Arc::clone(self.0.lock().entry(table).or_default())
    }

    /// The figures of each table, in the order of [`Figure`].
    pub fn all(&self) -> Vec<(ObjectId, Vec<u64>)> {
        let figures = |usage: &TableUsage| {
            usage.0.iter().map(|counter| counter.load(Ordering::Relaxed)).collect()
        };
        self.0.lock().iter().map(|(table, usage)| (*table, figures(usage))).collect()
    }

    /// Adds the figures that a node has of a table.
    pub fn absorb(&self, table: ObjectId, figures: &[u64]) {
        let times = [Figure::LastAnalysis as usize, Figure::LastAutoAnalysis as usize];
        for (place, (sum, figure)) in self.of(table).0.iter().zip(figures).enumerate() {
            match times.contains(&place) {
                true => sum.fetch_max(*figure, Ordering::Relaxed),
                false => sum.fetch_add(*figure, Ordering::Relaxed),
            };
        }
    }

    /// Forgets the tables that neither exist nor have a plan.
    pub fn retain(&self, exists: impl Fn(ObjectId) -> bool) {
        self.0.lock().retain(|table, usage| exists(*table) || Arc::strong_count(usage) > 1);
    }
}
