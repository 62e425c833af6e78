//! Gathers table statistics: on request, and automatically for tables whose plans have a choice. An
//! idle node reads nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_planner::catalog::{ObjectId, TableDef};
use quorate_planner::error::SqlError;
use quorate_planner::plan::Planner;
use quorate_planner::sample::Sample;

use crate::config::ANALYZE_INTERVAL;
use crate::kvclient::{KvClient, Txn};
use crate::runtime;
use crate::schema::catalog::CatalogStore;

/// The pause before a table is analyzed again, as a multiple of the time that reading it took.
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

    /// Gathers the statistics of a table. Each page is read in its own transaction, so no old
    /// version is retained and no transaction depends on the scan.
    pub(crate) async fn analyze(&self, table: &Arc<TableDef>) -> Result<(), SqlError> {
        let mut sample = Sample::new(table)?;
        while sample.read_page(&Txn::begin(self.kv.clone(), false)).await? {
            tokio::task::yield_now().await;
        }
        self.planner.statistics().put(table, sample.finish());
        Ok(())
    }

    /// Gathers the statistics that are wanted and due. `due` holds the due time of each storage.
    pub(crate) async fn analyze_due(&self, due: &mut BTreeMap<ObjectId, Duration>) {
        let catalog = self.catalog.current();
        let find = |id| catalog.table_by_id(id).cloned();
        let wanted = self.planner.statistics().wanted(find);
        let now = || self.kv.clock().monotonic();
        let is_wanted = |storage: &ObjectId| wanted.iter().any(|own| own.storage_id == *storage);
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

    /// Keeps statistics fresh. Never returns.
    pub async fn keep_fresh(self: Arc<Self>) {
        let mut due = BTreeMap::new();
        loop {
            runtime::pause(ANALYZE_INTERVAL).await;
            self.analyze_due(&mut due).await;
        }
    }
}
