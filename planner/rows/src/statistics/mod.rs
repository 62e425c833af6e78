//! Table statistics, which guide the choice of plans and never change a result.
//!
//! A gateway `gather`s them from a sample and stores them in the cluster. [`Statistics`] is its
//! copy of those of all tables.

mod gather;
mod table;
pub mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub use gather::Gatherer;
use parking_lot::Mutex;
use quorate_catalog::{ObjectId, TableDef};
pub use table::{ColumnStatistics, TableStatistics, TermStatistics, Value};

/// The current statistics of one table.
#[derive(Debug, Default)]
struct Entry {
    current: Mutex<Option<Arc<TableStatistics>>>,
    /// Raised whenever the statistics are replaced.
    edition: AtomicU64,
}

/// The statistics that a plan used for one of its tables.
#[derive(Debug)]
pub struct Basis {
    entry: Arc<Entry>,
    edition: u64,
}

impl Basis {
    /// Whether the plan's statistics are still current.
    pub fn holds(&self) -> bool {
        self.entry.edition.load(Ordering::Relaxed) == self.edition
    }
}

/// The statistics of all tables, by their storage: `TRUNCATE` ends them.
#[derive(Debug, Default)]
pub struct Statistics {
    entries: Mutex<BTreeMap<ObjectId, Arc<Entry>>>,
    /// The storages for which plans have missed statistics.
    missed: Mutex<BTreeSet<ObjectId>>,
    usage: Arc<usage::Usage>,
}

impl Statistics {
    /// What the statements of this node have done with tables.
    pub fn usage(&self) -> &Arc<usage::Usage> {
        &self.usage
    }

    fn entry(&self, storage: ObjectId) -> Arc<Entry> {
        Arc::clone(self.entries.lock().entry(storage).or_default())
    }

    /// The statistics of a table.
    pub fn of(&self, table: &TableDef) -> Option<Arc<TableStatistics>> {
        self.entries.lock().get(&table.storage_id)?.current.lock().clone()
    }

    /// The statistics of a table for a plan. An empty table is most likely about to be filled, so
    /// its statistics are not used.
    pub fn consult(&self, table: &TableDef) -> (Option<Arc<TableStatistics>>, Basis) {
        let entry = self.entry(table.storage_id);
        let (current, edition) = {
            let current = entry.current.lock();
            (current.clone(), entry.edition.load(Ordering::Relaxed))
        };
        if !current.as_ref().is_some_and(|statistics| statistics.covers(table)) {
            self.missed.lock().insert(table.storage_id);
        }
        (current.filter(|statistics| statistics.rows > 0.0), Basis { entry, edition })
    }

    /// Replaces the statistics of a storage, and thereby the plans that used them.
    pub fn put(&self, storage: ObjectId, statistics: Arc<TableStatistics>) {
        let entry = self.entry(storage);
        let mut current = entry.current.lock();
        *current = Some(statistics);
        entry.edition.fetch_add(1, Ordering::Relaxed);
    }

    /// The storages for which plans have missed statistics since the last call.
    pub fn take_missed(&self) -> impl Iterator<Item = ObjectId> + use<> {
        std::mem::take(&mut *self.missed.lock()).into_iter()
    }

    /// Forgets the storages that no longer exist.
    pub fn retain(&self, exists: impl Fn(ObjectId) -> bool) {
        self.entries.lock().retain(|storage, entry| {
            // The transaction block that creates the table may just not have ended yet.
            entry.edition.fetch_add(u64::from(!exists(*storage)), Ordering::Relaxed);
            exists(*storage)
        });
    }
}
