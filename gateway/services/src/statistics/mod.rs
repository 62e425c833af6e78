//! Keeps the statistics of tables: gathers them on request and after enough changes, stores them in
//! the cluster (`stored`), and gives this node's planner those that any node has stored.

pub mod stored;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_kvclient::{KvClient, Txn, runtime};
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_planner::error::SqlError;
use quorate_planner::kv::KvTxn;
use quorate_planner::plan::Planner;
use quorate_planner::rows::statistics::TableStatistics;
use quorate_planner::rows::statistics::usage::Figure;
use quorate_planner::sample::Sample;
use tokio::sync::Mutex;

use self::stored::Editions;
use crate::config::{ANALYZE_REST_MIN, STATISTICS_LOAD_TIMEOUT};
use crate::schema::catalog::CatalogStore;

/// The pause before a table is analyzed again, as a multiple of the time that reading it took. A
/// table whose size has changed by half or more gets the shorter one.
const REST: u32 = 100;
const REST_WHILE_GROWING: u32 = 10;

/// The changes that make statistics stale, as in PostgreSQL: so many rows, and a share of all.
const CHANGES_MIN: f64 = 50.0;
const CHANGES_SHARE: f64 = 0.1;

/// What the automatic analysis remembers of a storage.
#[derive(Debug, Default)]
struct Watched {
    /// The rows that this gateway has written since the last analysis.
    changes: u64,
    /// The statistics that the changes are counted from.
    counted_from: Weak<TableStatistics>,
    /// Whether a plan has missed statistics.
    is_missed: bool,
    /// No analysis starts before this time.
    rests_until: Duration,
}

/// The state of the automatic analysis.
#[derive(Debug, Default)]
pub struct Watch {
    storages: BTreeMap<ObjectId, Watched>,
    /// The version of the catalog for which dropped tables have been forgotten.
    version: u64,
}

/// Keeps table statistics for the planner of this node.
pub struct Analyzer {
    kv: Arc<KvClient>,
    catalog: Arc<CatalogStore>,
    planner: Arc<Planner>,
    /// The stored statistics that the planner has.
    editions: Mutex<Editions>,
    has_started: AtomicBool,
}

impl Analyzer {
    /// Creates the service of one gateway.
    pub fn new(
        kv: &Arc<KvClient>,
        catalog: &Arc<CatalogStore>,
        planner: &Arc<Planner>,
    ) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            catalog: catalog.clone(),
            planner: planner.clone(),
            editions: Mutex::default(),
            has_started: AtomicBool::default(),
        })
    }

    /// Gathers and stores the statistics of a table, and returns its number of rows. Each page is
    /// read in its own transaction, so no old version is retained and no transaction depends on the
    /// scan.
    pub async fn analyze(
        &self,
        table: &Arc<TableDef>,
        catalog: &Arc<CatalogSnapshot>,
        is_automatic: bool,
    ) -> Result<f64, SqlError> {
        self.gather(table, catalog, is_automatic, None).await
    }

    /// The same for a table that only a transaction knows so far.
    ///
    /// # Errors
    /// Those of reading the table and of storing the statistics.
    pub async fn analyze_new(
        &self,
        table: &Arc<TableDef>,
        catalog: &Arc<CatalogSnapshot>,
        txn: &Txn,
    ) -> Result<f64, SqlError> {
        self.gather(table, catalog, false, Some(txn.nested())).await
    }

    async fn gather(
        &self,
        table: &Arc<TableDef>,
        catalog: &Arc<CatalogSnapshot>,
        is_automatic: bool,
        txn: Option<Arc<dyn KvTxn>>,
    ) -> Result<f64, SqlError> {
        let mut sample = Sample::new(table, catalog)?;
        let new_txn = || -> Arc<dyn KvTxn> { Arc::new(Txn::begin(self.kv.clone(), false)) };
        while sample.read_page(txn.clone().unwrap_or_else(new_txn)).await? {
            tokio::task::yield_now().await;
        }
        let gathered = Arc::new(sample.finish()?);
        let edition = stored::put(&self.kv, table.storage_id, &gathered).await?;
        if self.editions.lock().await.adopt(table.storage_id, edition) {
            self.planner.statistics().put(table.storage_id, gathered.clone());
        }
        let usage = self.planner.statistics().usage().of(table.id);
        let (count, last) = match is_automatic {
            true => (Figure::AutoAnalyses, Figure::LastAutoAnalysis),
            false => (Figure::Analyses, Figure::LastAnalysis),
        };
        usage.add(count, 1);
        usage.set(last, self.kv.clock().physical().to_micros().cast_unsigned());
        usage.set(Figure::Changes, 0);
        Ok(gathered.rows)
    }

    /// Gives the planner the statistics that have been stored since the last call. Plans work
    /// without them, so a failure is only logged.
    pub async fn load(&self) {
        let load = async {
            let statistics = self.planner.statistics();
            let catalog = self.catalog.current();
            let put = |storage, loaded| {
                statistics.put(storage, Arc::new(loaded));
                if let Some(table) = catalog.table_of_storage(storage) {
                    statistics.usage().of(table.id).set(Figure::Changes, 0);
                }
            };
            self.editions.lock().await.load(&self.kv, put).await
        };
        if let Some(Err(error)) = runtime::within(STATISTICS_LOAD_TIMEOUT, load).await {
            tracing::debug!(%error, "the statistics were not loaded");
        }
    }

    /// Loads the statistics before the node's first statement.
    pub async fn start(&self) {
        if !self.has_started.load(Ordering::Relaxed) {
            Box::pin(self.load()).await;
            self.has_started.store(true, Ordering::Relaxed);
        }
    }

    /// Gathers the statistics that are missing or stale.
    pub async fn analyze_due(&self, watch: &mut Watch) {
        let catalog = self.catalog.current();
        let statistics = self.planner.statistics();
        let known = |storage| {
            let known = catalog.table_of_storage(storage).and_then(|table| statistics.of(table));
            known.as_ref().map(Arc::downgrade).unwrap_or_default()
        };
        let new = |storage| Watched { counted_from: known(storage), ..Watched::default() };
        for (storage, watched) in &mut watch.storages {
            // `ANALYZE`, or another node, has gathered statistics that include the earlier changes.
            let known = known(*storage);
            if !known.ptr_eq(&watched.counted_from) {
                (watched.changes, watched.counted_from) = (0, known);
            }
        }
        for (storage, rows) in self.kv.written.take() {
            watch
                .storages
                .entry(ObjectId(storage))
                .or_insert_with(|| new(ObjectId(storage)))
                .changes += rows;
        }
        for storage in statistics.take_missed() {
            watch.storages.entry(storage).or_insert_with(|| new(storage)).is_missed = true;
        }
        let now = || self.kv.clock().monotonic();
        for (storage, watched) in &mut watch.storages {
            let table = catalog.table_of_storage(*storage).filter(|table| table.before.is_none());
            let Some(table) = table.filter(|_| watched.rests_until <= now()) else { continue };
            let known = statistics.of(table);
            let began = now();
            let before = known.as_ref().map_or(0.0, |known| known.rows);
            watched.is_missed &= !known.is_some_and(|known| known.covers(table));
            if !watched.is_missed && watched.changes as f64 <= CHANGES_MIN + CHANGES_SHARE * before
            {
                continue;
            }
            let rows = self.analyze(table, &catalog.around(table.id), true).await;
            let took = now().saturating_sub(began);
            let rest = match &rows {
                Ok(rows) if watched.is_missed || (rows - before).abs() > 0.5 * before => {
                    took * REST_WHILE_GROWING
                }
                _ => (took * REST).max(ANALYZE_REST_MIN),
            };
            watched.rests_until = now() + rest;
            match rows {
                Ok(_) => (watched.changes, watched.is_missed) = (0, false),
                Err(error) => {
                    let table = table.name.dotted();
                    tracing::info!(table, %error, "no statistics were gathered")
                }
            }
        }
    }

    /// Deletes the statistics of storages that are gone.
    pub async fn forget_dropped(&self, watch: &mut Watch) -> Result<(), SqlError> {
        if self.catalog.current().version() == watch.version {
            return Ok(());
        }
        // Read after the editions, the catalog has every table that these were stored for.
        let mut editions = self.editions.lock().await;
        let catalog = self.catalog.refresh().await?;
        let exists = |storage| catalog.table_of_storage(storage).is_some();
        watch.storages.retain(|storage, _| exists(*storage));
        self.planner.statistics().retain(exists);
        let is_database = |id| id == ObjectId(0) || catalog.schema_by_id(id).is_some();
        let usage = self.planner.statistics().usage();
        usage.retain(|id| catalog.table_by_id(id).is_some() || is_database(id));
        editions.retain(&self.kv, exists).await?;
        watch.version = catalog.version();
        Ok(())
    }
}
