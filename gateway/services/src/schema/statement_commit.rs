//! The commit of a schema change that is a transaction of its own.
//!
//! The first attempt reads nothing: it computes the change from the gateway's copy of the catalog,
//! and the commit validates that copy (rule D9). If that attempt commits nothing, for whatever
//! reason, the change waits for its turn and is computed from the newest catalog.

use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_kvclient::intent::Intent;
use quorate_kvclient::table_locks::TableLocks;
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::catalog::roles::FIRST;
use quorate_planner::catalog::{CatalogChange, CatalogSnapshot, ObjectId, catalog_span};
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::databases::DatabaseOp;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::KvTxn as _;
use quorate_proto::Feature;

use super::block_commit::take_turn;
use super::changer::SchemaChanger;
use super::reading::{Committed, check_writes};
use crate::config::CONFLICT_ATTEMPTS_MAX;

/// A schema change with the session that has issued it.
struct Issued<'a> {
    op: &'a DdlOp,
    home: Option<&'a DatabaseName>,
    role: ObjectId,
    locks: Option<&'a TableLocks>,
}

impl Issued<'_> {
    /// The part of a catalog in which the change resolves its names.
    fn scope(&self, whole: &Arc<CatalogSnapshot>) -> Arc<CatalogSnapshot> {
        match self.home.filter(|_| !self.op.is_of_all()) {
            Some(home) => whole.of(home),
            None => whole.clone(),
        }
    }

    /// The commit of the change that was computed from a copy.
    fn intent(
        &self,
        txn: &Txn,
        base: &Committed,
        change: &CatalogChange,
    ) -> Result<Intent, SqlError> {
        check_writes(&base.catalog, &change.writes)?;
        change.writes.iter().try_for_each(|write| txn.write(write.clone()))?;
        let mut intent = txn.intent().ok_or_else(|| SqlError::internal("no catalog write"))?;
        self.locks.into_iter().for_each(|locks| locks.guard(&mut intent, Some(change.version)));
        Ok(intent)
    }
}

impl SchemaChanger {
    /// Commits a change as a transaction on the catalog's rows, with retries on conflicts.
    pub(crate) async fn commit_change(&self, op: &DdlOp) -> Result<CatalogChange, SqlError> {
        Box::pin(self.commit_change_of(op, (None, FIRST), None)).await.map(|(change, _)| change)
    }

    /// Also returns whether the change concerns only temporary objects. It commits only while the
    /// given locks are held (rule W5).
    pub(super) async fn commit_change_of(
        &self,
        op: &DdlOp,
        (home, role): (Option<&DatabaseName>, ObjectId),
        locks: Option<&TableLocks>,
    ) -> Result<(CatalogChange, bool), SqlError> {
        let issued = Issued { op, home, role, locks };
        if let Some(done) = Box::pin(self.commit_unread(&issued)).await? {
            return Ok(done);
        }
        let mut last = None;
        for _ in 0..CONFLICT_ATTEMPTS_MAX {
            let copy = self.catalog.committed();
            let txn = take_turn(&Txn::begin(self.kv.clone(), true), 0).await?;
            let newest = copy.updated(&txn).await?;
            let catalog = issued.scope(&newest.catalog);
            let (mut change, _) = self.apply(op, &catalog, role).await?;
            if let DdlOp::Database(DatabaseOp::Create { name, template: Some(from), .. }) = op {
                let description = format!("CREATE DATABASE {name} TEMPLATE {from}");
                let copy = self.copied_database(&txn, (&newest.catalog, &change), (from, name));
                let copied = self.jobs.run(description, copy).await?;
                change.writes.extend(copied);
            }
            if change.writes.is_empty() {
                return Ok((change, false));
            }
            // An earlier attempt may have failed because the locks are lost.
            if let Some(locks) = locks.filter(|_| last.is_some()) {
                locks.check_lease().await?;
            }
            let intent = issued.intent(&txn, &newest, &change)?;
            if self.kv.large.is_large(&intent) {
                self.cluster.require(Feature::Parts).await?;
            }
            match self.catalog.commit(&newest, intent).await {
                Ok(_) => {
                    let is_temporary = change.is_temporary(op.temporary().is_some(), &catalog);
                    return Ok((change, is_temporary));
                }
                Err(e) if e.sqlstate == SqlState::SERIALIZATION_FAILURE => last = Some(e),
                Err(e) => return Err(e),
            }
        }
        Err(last.unwrap_or_else(|| SqlError::internal("no attempt at the schema change")))
    }

    /// Whether one range has the whole catalog, as far as this gateway knows.
    async fn is_in_one_range(&self) -> bool {
        let span = catalog_span();
        let route = self.kv.sender().route(&span.start).await;
        route.is_ok_and(|it| it.range.end.is_empty() || it.range.end >= span.end)
    }

    /// The first attempt; `None` if it has committed nothing. An outdated copy may give a wrong
    /// error or no change, so only a commit counts.
    async fn commit_unread(
        &self,
        issued: &Issued<'_>,
    ) -> Result<Option<(CatalogChange, bool)>, SqlError> {
        let (op, copy) = (issued.op, self.catalog.committed());
        // A database may be copied from a template, and a password is costly to prepare twice.
        // The unknown outcome of an internal step must not pass for that of its transaction.
        let is_suitable = issued.locks.is_some()
            && !matches!(op, DdlOp::Database(_) | DdlOp::Role(_))
            && self.cluster.has_every_feature();
        // The commit yields to a change that has its turn only in the range of the version.
        let yields = async || op.changes_meaning() && self.is_in_one_range().await;
        if !is_suitable || !self.catalog.is_fresh() || !yields().await {
            return Ok(None);
        }
        let catalog = issued.scope(&copy.catalog);
        let change = match self.apply(op, &catalog, issued.role).await {
            Ok((change, _)) if change.version > catalog.version() => change,
            Err(error) if error.sqlstate == SqlState::CANNOT_CONNECT_NOW => return Err(error),
            _ => return Ok(None),
        };
        let intent = issued.intent(&Txn::begin(self.kv.clone(), true), &copy, &change);
        let Some(intent) = intent.ok().filter(|it| !self.kv.large.is_large(it)) else {
            return Ok(None);
        };
        match self.catalog.commit(&copy, intent).await {
            Ok(_) => {
                let is_temporary = change.is_temporary(op.temporary().is_some(), &catalog);
                Ok(Some((change, is_temporary)))
            }
            Err(error) if error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN => Err(error),
            Err(_) => Ok(None),
        }
    }
}
