//! Gathers the statistics of tables: when a client asks, and by itself for the tables whose plans
//! have a choice. An idle node reads nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_planner::catalog::{TableDef, TableId};
use quorate_planner::error::SqlError;
use quorate_planner::plan::Planner;
use quorate_planner::statistics::sample::Sample;

use crate::config::ANALYZE_INTERVAL;
use crate::kvclient::{KvClient, Txn};
use crate::runtime;
use crate::schema::catalog::CatalogStore;

/// A table rests for so many times as long as it took to read it.
const REST: u32 = 100;

/// Gathers table statistics for the planner of this node.
pub struct Analyzer {
    kv: Arc<KvClient>,
    catalog: Arc<CatalogStore>,
    planner: Arc<Planner>,
}

impl Analyzer {
    pub(crate) fn new(
        kv: &Arc<KvClient>,
        catalog: &Arc<CatalogStore>,
        planner: &Arc<Planner>,
    ) -> Arc<Self> {
        Arc::new(Self { kv: kv.clone(), catalog: catalog.clone(), planner: planner.clone() })
    }

    /// Gathers the statistics of a table. Each page is read by itself: no old version is kept for
    /// it, and no transaction depends on it.
    pub(crate) async fn analyze(&self, table: &Arc<TableDef>) -> Result<(), SqlError> {
        let mut sample = Sample::new(table)?;
        while sample.read_page(&Txn::begin(self.kv.clone(), false)).await? {
            tokio::task::yield_now().await;
        }
        self.planner.statistics().put(table, sample.finish());
        Ok(())
    }

    /// Gathers those that are wanted and due. `due` has the time for each storage.
    pub(crate) async fn analyze_due(&self, due: &mut BTreeMap<TableId, Duration>) {
        let catalog = self.catalog.current();
        let find = |id| catalog.table_by_id(id).cloned();
        let wanted = self.planner.statistics().wanted(find);
        let now = || self.kv.clock().monotonic();
        let is_wanted = |storage: &TableId| wanted.iter().any(|own| own.storage_id == *storage);
        due.retain(|storage, at| *at > now() || is_wanted(storage));
        for table in &wanted {
            let began = now();
            if *due.entry(table.storage_id).or_insert(began + ANALYZE_INTERVAL) > began {
                continue;
            }
            if let Err(error) = self.analyze(table).await {
                tracing::info!(table = table.name, %error, "no statistics were gathered");
            }
            due.insert(table.storage_id, now() + now().saturating_sub(began) * REST);
        }
    }

    /// Keeps statistics fresh; it never ends by itself.
    pub async fn keep_fresh(self: Arc<Self>) {
        let mut due = BTreeMap::new();
        loop {
            runtime::pause(ANALYZE_INTERVAL).await;
            self.analyze_due(&mut due).await;
        }
    }
}
