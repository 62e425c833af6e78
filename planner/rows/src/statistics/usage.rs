//! Counts what the statements of one node do with each table, index and database, for
//! `pg_stat_user_tables` and its kin.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_catalog::{IndexId, ObjectId};

/// A figure of a table or a database. Nodes exchange the figures in this order, followed by those
/// of the indexes.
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
    /// The committed transactions of a database.
    Commits,
    /// The transactions of a database that were rolled back.
    Rollbacks,
}

/// Where the figures of the indexes begin, which leaves room for more of a table.
const FIRST_OF_INDEXES: usize = 16;

/// An index with a higher id is not counted by itself.
const INDEX_IDS: usize = 32;

const FIGURES: usize = FIRST_OF_INDEXES + 2 * INDEX_IDS;

/// The figures of one table or database.
#[derive(Debug)]
pub struct TableUsage([AtomicU64; FIGURES]);

impl Default for TableUsage {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

impl TableUsage {
    fn counters_of(&self, index: IndexId) -> Option<&[AtomicU64; 2]> {
        self.0[FIRST_OF_INDEXES..].as_chunks().0.get((index.0 as usize).checked_sub(1)?)
    }

    /// The scans of an index, and the entries that they have read.
    pub fn of_index(&self, index: IndexId) -> Option<[u64; 2]> {
        Some(self.counters_of(index)?.each_ref().map(|counter| counter.load(Ordering::Relaxed)))
    }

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
    /// The index that is searched; `None` for a scan of the whole table.
    pub(crate) index: Option<IndexId>,
}

impl ScanUsage {
    /// Adds to the first or the second figure of this kind of scan.
    fn add(&self, place: usize, count: u64) {
        let Some(index) = self.index else {
            return self.table.add([Figure::SeqScans, Figure::SeqRows][place], count);
        };
        self.table.add([Figure::IndexScans, Figure::IndexRows][place], count);
        if let Some(counters) = self.table.counters_of(index) {
            counters[place].fetch_add(count, Ordering::Relaxed);
        }
    }

    /// Counts a scan.
    pub fn began(&self) {
        self.add(0, 1);
    }

    /// Counts rows that a scan has read.
    pub fn read(&self, rows: usize) {
        self.add(1, rows as u64);
    }
}

/// The figures of all tables and databases, by their ids.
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
