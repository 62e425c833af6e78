//! The commit of a schema change that is a transaction of its own.
//!
//! The first attempt reads nothing: it computes the change from the gateway's copy of the catalog,
//! and the commit validates that copy (rule D9). If that attempt commits nothing, for whatever
//! reason, the change waits for its turn and is computed from the newest catalog.

use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_kvclient::Txn;
use quorate_kvclient::intent::Intent;
use quorate_kvclient::table_locks::TableLocks;
use quorate_planner::catalog::{CatalogChange, KeptPlacement, catalog_span};
use quorate_planner::ddl::databases::DatabaseOp;
use quorate_planner::ddl::{DdlOp, Step};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::KvTxn as _;

use super::block_commit::{rows_of, take_turn};
use super::buckets::add_to_publication;
use super::builds::BuildGuard;
use super::changer::SchemaChanger;
use super::databases::Copied;
use super::operation::Operation;
use super::placing::placements_needed;
use super::reading::{Committed, check_writes};
use super::step_locks::{AdvisoryLocks, Locker};
use crate::config::CONFLICT_ATTEMPTS_MAX;

/// A committed change, whether it concerns only temporary objects, and the registration of the work
/// that it leaves. That precedes the commit, so no gateway takes the work for abandoned (rule J1).
type Done = (CatalogChange, bool, Option<BuildGuard>);

/// The locks under which a change commits (rules W5 and W7).
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Held<'a> {
    tables: Option<&'a TableLocks>,
    advisory: Option<&'a dyn AdvisoryLocks>,
}

impl Locker {
    /// All locks of the session.
    pub(super) fn held(&self) -> Held<'_> {
        Held { tables: Some(&self.locks), advisory: self.advisory.as_deref() }
    }
}

/// The commit of the change that was computed from a copy.
fn intent(
    held: Held<'_>,
    txn: &Txn,
    base: &Committed,
    change: &CatalogChange,
) -> Result<Intent, SqlError> {
    check_writes(&base.catalog, &change.writes)?;
    change.writes.iter().try_for_each(|write| txn.write(write.clone()))?;
    let mut intent = txn.intent().ok_or_else(|| SqlError::internal("no catalog write"))?;
    if let Some(advisory) = held.advisory {
        intent.checks.extend(advisory.checks()?);
    }
    held.tables.into_iter().for_each(|locks| locks.guard(&mut intent, Some(change.version)));
    Ok(intent)
}

impl SchemaChanger {
    /// Commits a step.
    pub(crate) async fn commit_step(&self, step: Step) -> Result<CatalogChange, SqlError> {
        let operation = Operation::Step(step);
        Ok(Box::pin(self.commit_operation(&operation, Held::default())).await?.0)
    }

    /// Commits a step that brings a session's statement forward, while the session has its
    /// advisory locks.
    pub(super) async fn commit_step_for(
        &self,
        step: Step,
        locker: &Locker,
    ) -> Result<CatalogChange, SqlError> {
        let held = Held { tables: None, ..locker.held() };
        Ok(Box::pin(self.commit_operation(&Operation::Step(step), held)).await?.0)
    }

    /// Commits a change as a transaction on the catalog's rows, with retries on conflicts, and only
    /// while the given locks are held.
    pub(super) async fn commit_operation(
        &self,
        operation: &Operation,
        held: Held<'_>,
    ) -> Result<Done, SqlError> {
        if let Some(done) = Box::pin(self.commit_unread(operation, held)).await? {
            return Ok(done);
        }
        let mut last = None;
        // The transaction that has placed the storage of a template's copy.
        let mut placed = None;
        for _ in 0..CONFLICT_ATTEMPTS_MAX {
            let (txn, places) = placed.take().unzip();
            let txn = txn.unwrap_or_else(|| Txn::begin(self.kv.clone(), true));
            let Some((txn, newest, mut change)) = self.apply_in_turn(txn, operation).await? else {
                let message = "could not serialize access due to a concurrent schema change";
                last = Some(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
                continue;
            };
            let catalog = operation.scope(&newest.catalog);
            if let Some(DdlOp::Database(DatabaseOp::Create {
                name, template: Some(from), ..
            })) = operation.op()
            {
                let description = format!("CREATE DATABASE {name} TEMPLATE {from}");
                let copy =
                    self.copied_database(&txn, (&newest.catalog, &change), (from, name), places);
                let copied = self.jobs.run(description, copy).await;
                match copied.inspect_err(|_| self.suspect_leak())? {
                    Copied::Done(writes) => change.writes.extend(writes),
                    Copied::Unplaced(places) => {
                        drop(txn);
                        let txn = Txn::begin(self.kv.clone(), true);
                        self.place_boxed(&txn, places.placements.clone()).await?;
                        placed = Some((txn, places));
                        continue;
                    }
                }
            }
            if let Operation::Step(Step::PublishBuckets(copy)) = operation {
                add_to_publication(&txn, &newest.catalog, copy).await?;
            }
            if change.writes.is_empty() {
                return Ok((change, false, None));
            }
            // An earlier attempt may have failed because the locks are lost.
            if let Some(locks) = held.tables.filter(|_| last.is_some()) {
                locks.check_lease().await?;
            }
            let intent = intent(held, &txn, &newest, &change)?;
            let building = change.work.map(|work| self.builds.begin(work.table()));
            match self.catalog.commit(&newest, intent).await {
                Ok(_) => {
                    let is_temporary = operation.is_temporary(&change, &catalog);
                    return Ok((change, is_temporary, building));
                }
                Err(e) if e.sqlstate == SqlState::SERIALIZATION_FAILURE => last = Some(e),
                Err(e) => return Err(e),
            }
        }
        Err(last.unwrap_or_else(|| SqlError::internal("no attempt at the schema change")))
    }

    /// Computes a change from the newest catalog, in a transaction that has its turn. New storage
    /// with binding constraints is placed first, which is a change of its own. `None` if another
    /// change came in between and has altered the result.
    async fn apply_in_turn(
        &self,
        txn: Txn,
        operation: &Operation,
    ) -> Result<Option<(Arc<Txn>, Committed, CatalogChange)>, SqlError> {
        let in_turn = async |txn: Txn| {
            let copy = self.catalog.committed();
            let txn = Arc::new(take_turn(&txn, 0).await?);
            Ok::<_, SqlError>((copy.updated(&txn).await?, txn))
        };
        let (newest, txn) = in_turn(txn).await?;
        let catalog = operation.scope(&newest.catalog);
        let (change, inputs) = self.apply(operation, &catalog).await?;
        let placements = placements_needed(&catalog, (&change, inputs))?;
        if placements.is_empty() {
            return Ok(Some((txn, newest, change)));
        }
        drop(txn);
        let txn = Txn::begin(self.kv.clone(), true);
        self.place_boxed(&txn, placements).await?;
        let (newest, txn) = in_turn(txn).await?;
        let catalog = operation.scope(&newest.catalog);
        operation.check(&catalog)?;
        let (placed, _) = operation.apply(&catalog, inputs)?;
        Ok((rows_of(&placed) == rows_of(&change)).then_some((txn, newest, placed)))
    }

    /// The placement is committed by a step, so the type of its future must be hidden.
    fn place_boxed<'a>(
        &'a self,
        txn: &'a Txn,
        placements: Vec<KeptPlacement>,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(self.place_ahead(Some(txn), placements))
    }

    /// Whether one range has the whole catalog, as far as this gateway knows.
    async fn is_in_one_range(&self) -> bool {
        let span = catalog_span();
        let route = self.kv.sender().route(&span.start).await;
        route.is_ok_and(|route| route.range.end.is_empty() || route.range.end >= span.end)
    }

    /// The first attempt; `None` if it has committed nothing. An outdated copy may give a wrong
    /// error or no change, so only a commit counts.
    async fn commit_unread(
        &self,
        operation: &Operation,
        held: Held<'_>,
    ) -> Result<Option<Done>, SqlError> {
        // The unknown outcome of an internal step must not pass for that of its transaction.
        let Some(op) = operation.op().filter(|_| held.tables.is_some()) else { return Ok(None) };
        let copy = self.catalog.committed();
        // A database may be copied from a template, and a password is costly to prepare twice.
        let is_suitable =
            !matches!(op, DdlOp::Database(_) | DdlOp::Role(_)) && self.cluster.has_every_feature();
        // The commit yields to a change that has its turn only in the range of the version.
        let yields = async || op.changes_meaning() && self.is_in_one_range().await;
        if !is_suitable || !self.catalog.is_fresh() || !yields().await {
            return Ok(None);
        }
        let catalog = operation.scope(&copy.catalog);
        let change = match self.apply(operation, &catalog).await {
            Ok((change, inputs))
                if change.version > catalog.version()
                    && placements_needed(&catalog, (&change, inputs))?.is_empty() =>
            {
                change
            }
            Err(error) if error.sqlstate == SqlState::CANNOT_CONNECT_NOW => return Err(error),
            _ => return Ok(None),
        };
        let intent = intent(held, &Txn::begin(self.kv.clone(), true), &copy, &change);
        let Some(intent) = intent.ok().filter(|intent| !self.kv.large.is_large(intent)) else {
            return Ok(None);
        };
        let building = change.work.map(|work| self.builds.begin(work.table()));
        match self.catalog.commit(&copy, intent).await {
            Ok(_) => {
                let is_temporary = operation.is_temporary(&change, &catalog);
                Ok(Some((change, is_temporary, building)))
            }
            Err(error) if error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN => Err(error),
            Err(_) => Ok(None),
        }
    }
}
