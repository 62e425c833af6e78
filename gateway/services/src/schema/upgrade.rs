//! Stores the lifted catalog with its level once the cluster has the format for it (rule D10), and
//! rebuilds the indexes that the migration has marked as stale.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::catalog::roles::FIRST;
use quorate_planner::catalog::store::codec::{object_in, put_level, put_version};
use quorate_planner::catalog::{CatalogSnapshot, IndexDef, IndexId, Link, ObjectId};
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::indexes::{IndexOp, reindex};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::infoschema::System;
use quorate_planner::kv::{KvTxn as _, WriteOp};
use quorate_planner::upgrade::{LEVEL, Lifted, complete};

use super::block_commit::take_turn;
use super::changer::SchemaChanger;
use super::reading::{check_writes, lacks_level, origin, read_stored};
use crate::config::ANNOUNCE_TIMEOUT;

/// How the codes of errors begin that come from an index's rows, expressions or routines.
const OF_ROWS: &[&str] = &[
    "0A", "21", "22", "23", "25006", "2F", "3F", "42501", "42703", "42704", "42883", "42P01", "P0",
];

/// What a gateway keeps between the rounds of an upgrade, any of which may fail halfway.
#[derive(Default)]
pub(super) struct Progress {
    /// The indexes that it could not rebuild.
    failed: BTreeSet<(ObjectId, IndexId)>,
    /// A round has found no level, and none has reported the end since.
    has_begun: bool,
}

/// The level for the first change of a catalog. Such a catalog has nothing to lift.
pub(super) fn first_level(catalog: &CatalogSnapshot, format: u32) -> Option<WriteOp> {
    (catalog.version() == 0 && format >= LEVEL).then(|| put_level(LEVEL))
}

/// Whether the migration has rows to store. A transaction block or a restore that began before the
/// format rose may bring older meanings after the level.
fn is_due(catalog: &CatalogSnapshot) -> bool {
    lacks_level(catalog)
        || catalog.linked_tables(Link::OlderMeanings).any(|table| table.damage.is_none())
}

fn awaits_rebuild(index: &IndexDef) -> bool {
    index.stale && index.replaces.is_none()
}

fn log(warnings: &[SqlError]) {
    for warning in warnings {
        tracing::warn!(detail = warning.detail, "{}", warning.message);
    }
}

impl SchemaChanger {
    /// The write of the level, if a change of this whole catalog is its first.
    ///
    /// # Errors
    /// The cluster does not answer.
    pub async fn first_level(&self, whole: &CatalogSnapshot) -> Result<Option<WriteOp>, SqlError> {
        Ok(first_level(whole, self.format().await?))
    }

    /// Stores the level if that is due, and rebuilds the stale indexes. Returns the warnings, which
    /// are logged too.
    ///
    /// # Errors
    /// The cluster does not answer.
    pub async fn upgrade(self: &Arc<Self>) -> Result<Vec<SqlError>, SqlError> {
        self.catalog.first_read().await?;
        let mut progress = self.upgrading.lock().await;
        let Progress { failed, has_begun } = &mut *progress;
        let mut warnings = Vec::new();
        let whole = self.catalog.current();
        *has_begun |= whole.level().is_none();
        if is_due(&whole) && self.format().await? >= LEVEL {
            for (table, _) in whole.damaged().filter(|(_, damage)| damage.is_overwritten) {
                self.repair(table.id).await?;
            }
            warnings = Box::pin(self.store_level()).await?;
            // A rebuild may wait for a prepared transaction, which the level must not.
            if lacks_level(&self.catalog.current()) {
                return Ok(warnings);
            }
        }
        let whole = self.catalog.current();
        let homes =
            BTreeSet::from_iter(whole.linked_tables(Link::Unfinished).filter_map(|table| {
                let stale = table.indexes.iter().filter(|index| awaits_rebuild(index));
                let is_due =
                    stale.map(|index| (table.id, index.id)).any(|id| !failed.contains(&id));
                is_due.then(|| -> DatabaseName { table.name.database().map(Arc::from) })
            }));
        for home in homes {
            let refused = self.rebuild_stale(&home, failed).await?;
            log(&refused);
            warnings.extend(refused);
        }
        if whole.level().is_some() && std::mem::take(has_begun) {
            tracing::info!("the upgrade has ended");
        }
        Ok(warnings)
    }

    /// Commits the lifted rows with the level, unless one of them is of a table that is being
    /// altered. That change must end first, since its rollback brings an earlier definition back.
    async fn store_level(self: &Arc<Self>) -> Result<Vec<SqlError>, SqlError> {
        let origin = origin(&self.kv).await?;
        let txn = take_turn(&Txn::begin(self.kv.clone(), true), 0).await?;
        let stored = Arc::new(read_stored(&txn).await?);
        let Lifted { mut writes, warnings, .. } = complete(&stored, origin, &System);
        let is_altered = |write: &WriteOp| {
            let table = object_in(&write.key).and_then(|id| stored.table_by_id(id));
            table.is_some_and(|table| table.before.is_some() || table.held)
        };
        if writes.is_empty() || writes.iter().any(is_altered) {
            return Ok(Vec::new());
        }
        // A crash right after the commit must not lose the report.
        log(&warnings);
        tracing::info!(origin, rows = writes.len(), "stores the lifted catalog");
        let version = stored.version() + 1;
        writes.push(put_version(version));
        check_writes(&stored, &writes)?;
        writes.into_iter().try_for_each(|write| txn.write(write))?;
        txn.commit_writes().await?;
        txn.end();
        tracing::info!(level = LEVEL, "the catalog is upgraded");
        let told = self.announce(Some(version), Vec::new(), ANNOUNCE_TIMEOUT).await;
        Ok(warnings.into_iter().chain(told.err()).collect())
    }

    async fn rebuild_stale(
        self: &Arc<Self>,
        home: &DatabaseName,
        failed: &mut BTreeSet<(ObjectId, IndexId)>,
    ) -> Result<Vec<SqlError>, SqlError> {
        let catalog = self.catalog.refresh().await?.of(home);
        let mut warnings = Vec::new();
        for table in catalog.tables() {
            for index in table.indexes.iter().filter(|index| awaits_rebuild(index)) {
                if failed.contains(&(table.id, index.id)) {
                    continue;
                }
                tracing::info!(index = index.name.dotted(), "rebuilds a stale index");
                let op = DdlOp::Index(IndexOp::Rebuild {
                    index: index.name.clone(),
                    online: false,
                    if_stale: true,
                });
                match self.change_as(op, Some(home), FIRST).await {
                    // The rows themselves are at fault: a duplicate, or an expression that fails.
                    Err(error)
                        if !table.resolved
                            || OF_ROWS
                                .iter()
                                .any(|class| error.sqlstate.code().starts_with(class)) =>
                    {
                        failed.insert((table.id, index.id));
                        let name = index.name.sql();
                        let message = format!("index {name} cannot be rebuilt: {}", error.message);
                        let warning = SqlError::new(SqlState::WARNING, message);
                        let warning = warning.with_detail(error.detail.clone().unwrap_or_default());
                        warnings.push(warning.with_hint("Correct the rows, and run REINDEX."));
                    }
                    Err(error) => {
                        let name = index.name.dotted();
                        tracing::debug!(%error, index.name = name, "the index is rebuilt later")
                    }
                    Ok(_) => {}
                }
                if let Some(op) =
                    reindex::clean_up(&self.catalog.refresh().await?.of(home), table.id)
                {
                    self.change_as(op, Some(home), FIRST).await?;
                }
            }
        }
        Ok(warnings)
    }
}
