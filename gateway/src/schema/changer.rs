//! Schema changes: a statement's [`DdlOp`] becomes a transaction on the catalog, a barrier on every
//! gateway, and where an index is new, its backfill.
//!
//! Inside a transaction block it is part of the block ([`crate::schema::in_block`]).
//!
//! # `CREATE INDEX`, step by step (rules D1 and D2)
//! 1. The catalog says the index is *delete-only*: writers who know it take away entries of rows
//!    that go or change.
//! 2. The barrier: every gateway knows it, and whoever did not can commit no more.
//! 3. The same for *write-only*: writers add entries, too. Whoever still goes by the step before
//!    takes away what they add, so that none stays of a row that is gone.
//! 4. Rows are read page by page, locked against changes, and the entries that they lack written.
//! 5. The catalog says the index is *public*: readers use it.
//!
//! While a node of an older release is there, writers of the table are kept away instead
//! (*building*), as they are by alterations that look at rows.
//!
//! A change that fails half-way (a duplicate) or is canceled takes the index back. If the gateway
//! dies, another one goes on with it ([`crate::schema::abandoned`]).

use std::sync::Arc;
use std::time::Duration;

use quorate_planner::catalog::databases::{DatabaseOp, Home, kept_in};
use quorate_planner::catalog::grants::settle;
use quorate_planner::catalog::operations::ROUNDED_FORMAT;
use quorate_planner::catalog::roles::FIRST;
use quorate_planner::catalog::{CatalogChange, CatalogSnapshot, DdlOp, IndexState, TableId, Work};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::full_name::parts;
use quorate_planner::kv::{KvTxn, Span};
use quorate_planner::plan::Planner;

use super::backfill::Backfiller;
use super::barrier::Barrier;
use super::builds::Builds;
use super::catalog::{CatalogStore, read};
use crate::cluster::Cluster;
use crate::config::{ANNOUNCE_RETRY_PAUSE, ANNOUNCE_TIMEOUT, CONFLICT_ATTEMPTS_MAX};
use crate::jobs::Jobs;
use crate::kvclient::internal::delete_all;
use crate::kvclient::{KvClient, Txn};
use crate::runtime;
use crate::sequences::Sequences;

/// Takes a change back whose statement is given up: others would complete it.
struct Unfinished(Option<(Arc<SchemaChanger>, Work)>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some((changer, work)) = self.0.take() {
            runtime::spawn_if_running(async move { changer.roll_back(work).await });
        }
    }
}

/// What `SHOW JOBS` says of a change.
fn describe(catalog: &CatalogSnapshot, work: Work) -> String {
    let Some(table) = catalog.table_by_id(work.table()) else { return String::new() };
    let name = |name: &str| parts(name).1.to_owned();
    match work {
        Work::Index(_, id) if let Some(index) = table.index(id) => {
            format!("CREATE INDEX {} ON {}", name(&index.name), name(&table.name))
        }
        _ => format!("ALTER TABLE {}", name(&table.name)),
    }
}

/// Runs schema changes: commits them, announces them to all gateways, and completes or rolls back
/// those that have work to do on rows.
pub struct SchemaChanger {
    pub(super) kv: Arc<KvClient>,
    pub(super) catalog: Arc<CatalogStore>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) barrier: Arc<Barrier>,
    pub(super) builds: Arc<Builds>,
    pub(super) jobs: Arc<Jobs>,
    pub(super) sequences: Arc<Sequences>,
    pub(super) backfiller: Arc<Backfiller>,
}

impl SchemaChanger {
    pub(crate) fn new(
        kv: &Arc<KvClient>,
        catalog: &Arc<CatalogStore>,
        planner: &Arc<Planner>,
        cluster: &Arc<Cluster>,
        builds: &Arc<Builds>,
        jobs: &Arc<Jobs>,
        sequences: &Arc<Sequences>,
    ) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            catalog: catalog.clone(),
            cluster: cluster.clone(),
            barrier: Barrier::new(kv, catalog, cluster),
            builds: builds.clone(),
            jobs: jobs.clone(),
            sequences: sequences.clone(),
            backfiller: Backfiller::new(kv, catalog, planner, sequences),
        })
    }

    /// The barrier that schema changes wait on.
    pub fn barrier(&self) -> &Arc<Barrier> {
        &self.barrier
    }

    /// Carries out a schema change; returns notices for the client.
    ///
    /// # Errors
    /// What the statement is refused with; `40003` if its commit is unknown.
    pub async fn change(self: &Arc<Self>, op: DdlOp) -> Result<Vec<SqlError>, SqlError> {
        self.change_as(op, None, FIRST).await
    }

    /// The same with the names that a database has; without one, those of the whole catalog. It
    /// is done with the rights of the role, whose is what it makes.
    ///
    /// # Errors
    /// As there; `42501`.
    pub async fn change_as(
        self: &Arc<Self>,
        op: DdlOp,
        home: Option<&Home>,
        role: TableId,
    ) -> Result<Vec<SqlError>, SqlError> {
        let mut op = op;
        if let DdlOp::CreateIndex(new) = &mut op {
            // Nodes of older releases keep writers away.
            new.online = self.cluster.has_format(ROUNDED_FORMAT).await.unwrap_or(false);
        }
        if let DdlOp::DropIndex { names, .. } = &op {
            self.withdraw(&op, DdlOp::Withdraw(names.clone()), home, role).await?;
        }
        let change = self.commit_change_of(&op, home, role).await?;
        self.sequences.invalidate_everywhere(&change.sequences).await;
        let mut notices = change.notices;
        if change.writes.is_empty() {
            return Ok(notices);
        }
        let Some(work) = change.work else {
            let version = op.changes_meaning().then_some(change.version);
            notices.extend(self.announce(version, change.garbage, ANNOUNCE_TIMEOUT).await);
            return Ok(notices);
        };
        notices.extend(self.complete(change.version, work, Some(role)).await?);
        Ok(notices)
    }

    /// The first step of a `DROP INDEX` that will succeed (rule D1).
    async fn withdraw(
        &self,
        op: &DdlOp,
        step: DdlOp,
        home: Option<&Home>,
        role: TableId,
    ) -> Result<(), SqlError> {
        let whole = self.catalog.refresh().await?;
        let catalog = home.map_or_else(|| whole.clone(), |home| whole.of(home));
        op.apply(&catalog, &mut || 0, self.kv.clock().now())?;
        if self.cluster.has_format(step.format()).await? {
            let change = self.commit_change_of(&step, home, role).await?;
            self.announce_once(Some(change.version)).await?;
        }
        Ok(())
    }

    /// Completes a change that waits for its table's rows, as a job, or takes it back.
    pub(crate) async fn complete(
        self: &Arc<Self>,
        version: u64,
        work: Work,
        role: Option<TableId>,
    ) -> Result<Option<SqlError>, SqlError> {
        let _building = self.builds.begin(work.table());
        let mut unfinished = Unfinished(Some((self.clone(), work)));
        let job = async {
            let description = describe(&*self.catalog.refresh().await?, work);
            self.jobs.run(description, self.make_public(version, work, role)).await
        };
        let ended = job.await;
        if ended.is_err() {
            self.roll_back(work).await;
        }
        unfinished.0 = None;
        ended
    }

    /// From a change that waits for the table's rows to one that holds.
    async fn make_public(
        self: &Arc<Self>,
        version: u64,
        work: Work,
        role: Option<TableId>,
    ) -> Result<Option<SqlError>, SqlError> {
        // Looked at before the barrier: another builder may take the step meanwhile.
        let state = self.index_state(work);
        self.barrier.wait_for_all(version.max(self.catalog.current().version())).await?;
        if state == Some(IndexState::DeleteOnly) {
            let step = self.commit_change(&DdlOp::Advance(work)).await?;
            self.catalog.refresh().await?;
            self.barrier.wait_for_all(step.version).await?;
        }
        self.backfiller.run(work, role).await?;
        let done = self.commit_change(&DdlOp::Finish(work)).await?;
        Ok(self.announce(Some(done.version), done.garbage, ANNOUNCE_TIMEOUT).await)
    }

    /// How far the index of some work has come.
    pub(crate) fn index_state(&self, work: Work) -> Option<IndexState> {
        let Work::Index(table, index) = work else { return None };
        Some(self.catalog.current().table_by_id(table)?.index(index)?.state)
    }

    /// The change as a transaction on the catalog's rows; tried again when it meets another one.
    pub(crate) async fn commit_change(&self, op: &DdlOp) -> Result<CatalogChange, SqlError> {
        self.commit_change_of(op, None, FIRST).await
    }

    async fn commit_change_of(
        &self,
        op: &DdlOp,
        home: Option<&Home>,
        role: TableId,
    ) -> Result<CatalogChange, SqlError> {
        let mut last = None;
        for _ in 0..CONFLICT_ATTEMPTS_MAX {
            let txn = Txn::begin(self.kv.clone(), true);
            let whole = Arc::new(read(&txn).await?);
            let catalog = match home.filter(|_| !op.is_of_all()) {
                Some(home) => whole.of(home),
                None => whole.clone(),
            };
            let mut change = self.apply(op, &catalog, role).await?;
            if let DdlOp::Database(DatabaseOp::Create { name, template: Some(from), .. }) = op {
                change.writes.extend(self.copied_database(&txn, &whole, (from, name)).await?);
            }
            if change.writes.is_empty() {
                return Ok(change);
            }
            for write in &change.writes {
                txn.write(write.clone())?;
            }
            let intent = txn.intent().ok_or_else(|| SqlError::internal("no catalog write"))?;
            match self.kv.clone().commit(intent).await {
                Ok(_) => return Ok(change),
                Err(e) if e.sqlstate == SqlState::SERIALIZATION_FAILURE => last = Some(e),
                Err(e) => return Err(e),
            }
        }
        Err(last.unwrap_or_else(|| SqlError::internal("no attempt at the schema change")))
    }

    /// What a statement of a role does to a catalog, with ids that nothing else has.
    pub(crate) async fn apply(
        &self,
        op: &DdlOp,
        catalog: &CatalogSnapshot,
        role: TableId,
    ) -> Result<CatalogChange, SqlError> {
        // Since it was planned, a name may stand for something else.
        op.check_rights(catalog, role)?;
        let mut count = IDS_PER_CHANGE;
        let mut change = loop {
            let (first, mut used) = (self.cluster.allocate_ids(count).await?, 0);
            let mut ids = || {
                used += 1;
                first + used - 1
            };
            let change = op.apply(catalog, &mut ids, self.kv.clock().now())?;
            if used <= count {
                break change;
            }
            count = used;
        };
        if let Some(format) = change.format_of_keys() {
            self.cluster.check_format(format).await?;
        }
        settle(catalog, op.maker(catalog, role)?, &mut change)?;
        change.writes = kept_in(catalog.home(), change.writes)?;
        Ok(change)
    }

    /// Tells every gateway of a change that is committed, for as long as that takes; then what it
    /// left is deleted. `version`: what no older transaction may commit beside.
    ///
    /// It is committed, so whatever stands in the way is no error of it: a client that hears one
    /// does it again. One that has waited for long is warned, and nodes are told all the same.
    pub(crate) async fn announce(
        self: &Arc<Self>,
        version: Option<u64>,
        garbage: Vec<Span>,
        timeout: Duration,
    ) -> Option<SqlError> {
        let (sender, announced) = tokio::sync::oneshot::channel();
        let changer = Arc::downgrade(self);
        runtime::spawn(async move {
            while let Some(changer) = changer.upgrade() {
                match changer.announce_once(version).await {
                    Ok(()) => {
                        changer.collect(garbage);
                        // Whoever asked may have gone.
                        let _ = sender.send(());
                        return;
                    }
                    Err(e) => {
                        tracing::warn!(error = %e, "not every gateway knows of a schema change");
                    }
                }
                drop(changer);
                runtime::pause(ANNOUNCE_RETRY_PAUSE).await;
            }
        });
        match runtime::within(timeout, announced).await {
            Some(Ok(())) => None,
            Some(Err(_)) | None => Some(SqlError::new(
                SqlState::WARNING,
                "the change is committed, but not every node could be told of it yet",
            )),
        }
    }

    async fn announce_once(&self, version: Option<u64>) -> Result<(), SqlError> {
        self.catalog.refresh().await?;
        match version {
            Some(version) => self.barrier.wait_for_all(version).await,
            None => Ok(()),
        }
    }

    /// Takes a change back that could not be completed, if it is still under way.
    pub(crate) async fn roll_back(self: &Arc<Self>, work: Work) {
        let op = DdlOp::TakeBack(work);
        match self.commit_change(&op).await {
            Ok(change) if change.writes.is_empty() => {}
            Ok(change) => {
                if let Err(e) = self.barrier.wait_for_all(change.version).await {
                    tracing::warn!(error = %e, "a barrier failed");
                }
                self.collect(change.garbage);
            }
            Err(e) => tracing::warn!(error = %e, "a change that failed could not be taken back"),
        }
    }

    /// Deletes keys nobody refers to, in the background: a failure leaves garbage, nothing else.
    fn collect(self: &Arc<Self>, garbage: Vec<Span>) {
        let changer = self.clone();
        if garbage.is_empty() {
            return;
        }
        runtime::spawn(async move {
            for span in garbage {
                if delete_all(&changer.kv, span.clone()).await.is_err() {
                    return;
                }
                if let Err(error) = changer.cluster.unsplit_all(&span.start, &span.end).await {
                    tracing::debug!(%error, "ranges of a dropped table stay apart");
                }
            }
        });
    }
}

/// Ids that a schema change gets before it is known how many it needs.
const IDS_PER_CHANGE: u64 = 64;
