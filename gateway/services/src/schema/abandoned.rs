//! Abandoned table changes, whose gateway died or whose last step had an unknown outcome. Another
//! gateway resumes an online index build. Other changes block the table's writers, so they are
//! rolled back.
//!
//! Both actions are always safe: two builders write the same entries, and a builder whose change
//! was rolled back finds out when it tries to finish. So it suffices to ask the live epochs
//! whether they are building.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::runtime;
use quorate_planner::catalog::names::is_temporary;
use quorate_planner::catalog::roles::FIRST;
use quorate_planner::catalog::{IndexState, Link, ObjectId, TableDef, Work};
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::schemas::SchemaOp;
use quorate_planner::error::SqlResult;
use quorate_planner::kv::TableMode;

use super::changer::SchemaChanger;
use super::step_locks::Locker;
use crate::config::ABANDONED_AFTER;
use crate::jobs;

/// Since when each unfinished change has been seen without a builder.
pub type Orphans = BTreeMap<Work, Duration>;

/// The unfinished work on a table.
fn under_way(table: &TableDef) -> Vec<Work> {
    if let Some(alteration) = table.alteration() {
        return vec![alteration];
    }
    if table.held {
        return vec![Work::Held(table.id)];
    }
    let building = table.indexes.iter().filter(|index| index.is_being_built());
    building.map(|index| Work::Index(table.id, index.id)).collect()
}

/// The change that drops a session's schema.
pub fn drop_schema(name: &str) -> DdlOp {
    let names = vec![name.to_owned()];
    DdlOp::Schema(SchemaOp::Drop { names, if_exists: true, cascade: true })
}

impl SchemaChanger {
    /// Checks once for abandoned changes, and resumes them or rolls them back.
    pub async fn check_abandoned(self: &Arc<Self>, orphans: &mut Orphans) {
        let catalog = self.catalog.current();
        let tables = catalog.linked_tables(Link::Unfinished);
        let under_way = Vec::from_iter(
            tables.flat_map(|table| under_way(table).into_iter().map(move |work| (table, work))),
        );
        orphans.retain(|seen, _| under_way.iter().any(|(_, work)| work == seen));
        let now = self.kv.clock().monotonic();
        for (table, work) in under_way {
            let since = orphans.entry(work).or_insert(now);
            let state = self.index_state(work);
            let is_due = now.saturating_sub(*since) >= ABANDONED_AFTER;
            // Work that blocks writers is registered before it is stored. Other work can wait.
            if !is_due && state.is_some_and(|state| state != IndexState::Building) {
                continue;
            }
            let is_resumed =
                state.is_some_and(|state| state == IndexState::WriteOnly || !state.gets_entries());
            let is_abandoned = match self.builds.is_denied(table.id).await {
                Some(is_denied) => is_denied && self.is_unchanged(table).await,
                // Without epochs, a silent node is outwaited only if much work would be lost.
                None if is_resumed || matches!(work, Work::Held(_)) => {
                    is_due && self.builds.is_built(table.id).await != Some(true)
                }
                None => self.builds.is_abandoned(table.id, since).await,
            };
            if is_abandoned && is_resumed {
                self.resume(work);
            } else if is_abandoned {
                tracing::warn!(?work, "takes back an abandoned change of a table");
                self.roll_back(work).await;
            }
        }
    }

    /// Whether a table is still as it was seen. If not, its builder may have just finished.
    async fn is_unchanged(&self, seen: &TableDef) -> bool {
        let Ok(catalog) = self.catalog.refresh().await else { return false };
        catalog.table_by_id(seen.id).is_some_and(|table| **table == *seen)
    }

    /// Resumes an index build, starting with the barrier for the current version (rule D1).
    fn resume(self: &Arc<Self>, work: Work) {
        tracing::warn!(?work, "goes on with an abandoned index");
        let changer = self.clone();
        let building = self.builds.begin(work.table());
        runtime::spawn(jobs::carried(async move {
            let locker = Locker::in_background(&changer.kv);
            // Other schema changes queue behind this lock. Without it they only find the index.
            let _lock = locker.lock((work.table(), TableMode::ShareUpdateExclusive)).await;
            let begun = (changer.catalog.current().version(), locker.guard());
            if let Err(error) = changer.complete(begun, work, None, &locker).await {
                tracing::warn!(%error, ?work, "the index was taken back");
            }
            drop(building);
        }));
    }

    /// Drops the temporary objects of sessions whose node died. `seen` records since when each
    /// schema has been seen without its session.
    pub async fn check_dead_sessions(
        self: &Arc<Self>,
        seen: &mut BTreeMap<ObjectId, Duration>,
    ) -> SqlResult<()> {
        let catalog = self.catalog.current();
        let schemas = Vec::from_iter(catalog.schemas().filter(|def| is_temporary(&def.name.local)));
        seen.retain(|id, _| schemas.iter().any(|def| def.id == *id));
        let now = self.kv.clock().monotonic();
        let mut outcome = Ok(());
        for schema in schemas {
            let since = seen.entry(schema.id).or_insert(now);
            let home = schema.name.database.as_deref().map(Arc::from);
            if self.builds.is_abandoned(schema.id, since).await {
                let change = self.change_as(drop_schema(&schema.name.local), Some(&home), FIRST);
                outcome = outcome.and(change.await.map(drop));
            }
        }
        outcome
    }
}
