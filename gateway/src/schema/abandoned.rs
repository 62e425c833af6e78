//! Changes of tables that nobody completes: their gateway died, or the outcome of a step was not
//! known. Another gateway goes on with an index that is built beside writers. Other changes keep
//! writers of their table away, so they are taken back.
//!
//! Both are always safe: two builders write the same entries, and one whose change was taken back
//! finds that when it wants to finish. So it is enough to ask around whether somebody builds, and
//! to believe of a silent node after a while that it does not.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_planner::catalog::named::is_temporary;
use quorate_planner::catalog::schemas::SchemaOp;
use quorate_planner::catalog::{DdlOp, IndexState, TableDef, TableId, Work};

use crate::backup::{DeadRestores, Watch};
use crate::config::{ABANDONED_AFTER, BUILDER_TIMEOUT, MAINTENANCE_INTERVAL};
use crate::{Gateway, runtime};

/// The tables whose indexes are being built by this gateway, or that it restores, and how many on
/// each.
#[derive(Debug, Default)]
pub struct Builds(Arc<Mutex<BTreeMap<TableId, usize>>>);

/// An index is being built for as long as this lives.
#[derive(Debug)]
pub struct BuildGuard {
    builds: Arc<Mutex<BTreeMap<TableId, usize>>>,
    table: TableId,
}

impl Builds {
    /// One begins.
    pub fn begin(&self, table: TableId) -> BuildGuard {
        *self.0.lock().entry(table).or_default() += 1;
        BuildGuard { builds: self.0.clone(), table }
    }

    /// The tables.
    pub fn tables(&self) -> Vec<TableId> {
        self.0.lock().keys().copied().collect()
    }
}

impl Drop for BuildGuard {
    fn drop(&mut self) {
        let mut builds = self.builds.lock();
        if let Some(count) = builds.get_mut(&self.table) {
            *count -= 1;
            if *count == 0 {
                builds.remove(&self.table);
            }
        }
    }
}

/// Since when each building index was seen without a builder.
pub type Orphans = BTreeMap<Work, Duration>;

/// What somebody has to complete of a table.
fn under_way(table: &TableDef) -> Vec<Work> {
    if table.before.is_some() {
        return vec![Work::Table(table.id)];
    }
    if table.held {
        return vec![Work::Held(table.id)];
    }
    let building = table.indexes.iter().filter(|index| index.is_being_built());
    building.map(|index| Work::Index(table.id, index.id)).collect()
}

/// The change that drops a session's schema.
pub(crate) fn drop_schema(name: &str) -> DdlOp {
    let names = vec![name.to_owned()];
    DdlOp::Schema(SchemaOp::Drop { names, if_exists: true, cascade: true })
}

impl Gateway {
    /// The tables whose indexes are being built here.
    pub fn building(&self) -> Vec<TableId> {
        self.builds.tables()
    }

    /// An index of this table is being built here for as long as the value lives.
    pub(crate) fn begin_build(&self, table: TableId) -> BuildGuard {
        self.builds.begin(table)
    }

    /// Takes abandoned indexes and restores back, and begins scheduled backups, for as long as the
    /// gateway is used by anybody else.
    pub async fn take_back_abandoned(self: Arc<Self>) {
        let (mut orphans, mut restores) = (Orphans::new(), DeadRestores::new());
        let (mut sessions, mut schedules) = (BTreeMap::new(), Watch::default());
        while Arc::strong_count(&self) > 1 {
            runtime::pause(MAINTENANCE_INTERVAL).await;
            self.check_abandoned(&mut orphans).await;
            self.check_dead_sessions(&mut sessions).await;
            self.check_dead_restores(&mut restores).await;
            self.look_at_schedules(&mut schedules).await;
        }
    }

    /// One look.
    pub async fn check_abandoned(self: &Arc<Self>, orphans: &mut Orphans) {
        let catalog = self.catalog().current();
        let under_way: Vec<Work> = catalog.tables().flat_map(|table| under_way(table)).collect();
        orphans.retain(|work, _| under_way.contains(work));
        let now = self.kv().clock().monotonic();
        for work in under_way {
            let since = orphans.entry(work).or_insert(now);
            let state = self.index_state(work);
            if matches!(state, Some(IndexState::DeleteOnly | IndexState::WriteOnly)) {
                let is_due = now.saturating_sub(*since) >= ABANDONED_AFTER;
                if is_due && self.is_built(work.table()).await != Some(true) {
                    self.resume(work);
                }
            } else if self.is_abandoned(work.table(), since).await {
                tracing::warn!(?work, "takes back an abandoned change of a table");
                self.roll_back(work).await;
            }
        }
    }

    /// Goes on with an index, beginning with the barrier for the version that is found (rule D1).
    fn resume(self: &Arc<Self>, work: Work) {
        tracing::warn!(?work, "goes on with an abandoned index");
        let (gateway, building) = (self.clone(), self.begin_build(work.table()));
        runtime::spawn(async move {
            let version = gateway.catalog().current().version();
            if let Err(error) = gateway.complete(version, work, None).await {
                tracing::warn!(%error, ?work, "the index was taken back");
            }
            drop(building);
        });
    }

    /// Drops the temporary objects of sessions whose node died. `seen`: since when each schema was
    /// seen without its session.
    async fn check_dead_sessions(self: &Arc<Self>, seen: &mut BTreeMap<TableId, Duration>) {
        let catalog = self.catalog().current();
        let schemas: Vec<_> = catalog.schemas().filter(|def| is_temporary(&def.name)).collect();
        seen.retain(|id, _| schemas.iter().any(|def| def.id == *id));
        let now = self.kv().clock().monotonic();
        for schema in schemas {
            let since = seen.entry(schema.id).or_insert(now);
            if self.is_abandoned(schema.id, since).await
                && let Err(error) = self.change_schema(drop_schema(&schema.name)).await
            {
                tracing::debug!(%error, schema = schema.name, "it is dropped later");
            }
        }
    }

    /// Whether nobody builds what is being built of a table. `since`: from when on it was seen
    /// without a builder.
    pub(crate) async fn is_abandoned(&self, table: TableId, since: &mut Duration) -> bool {
        let now = self.kv().clock().monotonic();
        let seen_for = now.saturating_sub(*since);
        if seen_for < ABANDONED_AFTER {
            return false;
        }
        match self.is_built(table).await {
            Some(true) => {
                *since = now;
                false
            }
            None => seen_for >= BUILDER_TIMEOUT,
            Some(false) => true,
        }
    }

    /// Whether any gateway builds an index of the table; `None` if one does not answer and no
    /// other says so.
    async fn is_built(&self, table: TableId) -> Option<bool> {
        let nodes = self.members().await.ok()?;
        let asked = nodes.into_iter().map(|node| self.ask_barrier(node, 0));
        let answers = futures::future::join_all(asked).await;
        let builds = |answer: &Option<quorate_proto::pb::BarrierResponse>| {
            answer.as_ref().is_some_and(|answer| answer.building_tables.contains(&table.0))
        };
        if self.building().contains(&table) || answers.iter().any(builds) {
            return Some(true);
        }
        answers.iter().all(Option::is_some).then_some(false)
    }
}
