//! Table statistics, which guide the choice of plans and never change a result.
//!
//! Each gateway gathers its own by sampling and keeps them in memory. Literals are parameters of a
//! plan, so what counts is how many values a column has, not which.

mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

pub use table::{ColumnStatistics, TableStatistics};

use quorate_catalog::{ObjectId, TableDef};

/// The current statistics of one table.
#[derive(Debug)]
struct Entry {
    table: ObjectId,
    current: Mutex<Option<Arc<TableStatistics>>>,
    /// Raised whenever the statistics are replaced.
    edition: AtomicU64,
    /// Whether a plan that new statistics may change was used since they were last gathered.
    wanted: AtomicBool,
}

/// The statistics that a plan used for one of its tables.
#[derive(Debug)]
pub struct Basis {
    entry: Arc<Entry>,
    edition: u64,
    has_choice: bool,
}

impl Basis {
    /// Whether the plan's statistics are still current. The caller is about to use the plan.
    pub fn holds(&self) -> bool {
        if self.has_choice && !self.entry.wanted.load(Ordering::Relaxed) {
            self.entry.wanted.store(true, Ordering::Relaxed);
        }
        self.entry.edition.load(Ordering::Relaxed) == self.edition
    }
}

/// The statistics of all tables, by their storage: `TRUNCATE` ends them.
#[derive(Debug, Default)]
pub struct Statistics(Mutex<BTreeMap<ObjectId, Arc<Entry>>>);

impl Statistics {
    fn entry(&self, table: &TableDef) -> Arc<Entry> {
        let new = || Entry {
            table: table.id,
            current: Mutex::default(),
            edition: AtomicU64::default(),
            wanted: AtomicBool::default(),
        };
        Arc::clone(self.0.lock().entry(table.storage_id).or_insert_with(|| Arc::new(new())))
    }

    /// The statistics of a table, for a plan that they may change or only describe.
    pub fn consult(
        &self,
        table: &TableDef,
        has_choice: bool,
    ) -> (Option<Arc<TableStatistics>>, Basis) {
        let entry = self.entry(table);
        entry.wanted.fetch_or(has_choice, Ordering::Relaxed);
        let (current, edition) = {
            let current = entry.current.lock();
            (current.clone(), entry.edition.load(Ordering::Relaxed))
        };
        (current, Basis { entry, edition, has_choice })
    }

    /// Stores gathered statistics. Plans are rebuilt unless the new figures are close to the old
    /// ones. An empty table is most likely about to be filled, so it gets no statistics.
    pub fn put(&self, table: &TableDef, gathered: TableStatistics) {
        let entry = self.entry(table);
        entry.wanted.store(false, Ordering::Relaxed);
        let gathered = (gathered.rows > 0.0).then(|| Arc::new(gathered));
        let mut current = entry.current.lock();
        let is_news = match (&*current, &gathered) {
            (Some(before), Some(now)) => !before.is_like(now),
            (before, now) => before.is_some() != now.is_some(),
        };
        if is_news {
            *current = gathered;
            entry.edition.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The tables that plans want statistics of. What `find` does not know with the same storage is
    /// forgotten.
    pub fn wanted(&self, find: impl Fn(ObjectId) -> Option<Arc<TableDef>>) -> Vec<Arc<TableDef>> {
        let mut wanted = Vec::new();
        self.0.lock().retain(|storage, entry| {
            let Some(table) = find(entry.table).filter(|table| table.storage_id == *storage) else {
                // The transaction block that creates the table may just not have ended yet.
                entry.edition.fetch_add(1, Ordering::Relaxed);
                return false;
            };
            wanted.extend(entry.wanted.load(Ordering::Relaxed).then_some(table));
            true
        });
        wanted
    }
}
