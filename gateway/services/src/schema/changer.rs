//! Schema changes: a statement's [`DdlOp`] becomes a transaction on the catalog, a barrier on every
//! gateway, and for a new index a backfill.
//!
//! Inside a transaction block the change is part of the block ([`crate::schema::in_block`]).
//!
//! # `CREATE INDEX`, step by step (rules D1 and D2)
//! 1. The index becomes *delete-only*: writers that know it delete the entries of rows they delete
//!    or change.
//! 2. Barrier: every gateway knows that state, and transactions that did not can no longer commit.
//! 3. Steps 1 and 2 are repeated for *write-only*: writers also add entries. Transactions still at
//!    the previous step delete those entries, so none is left for a deleted row.
//! 4. Rows are read page by page and locked against changes, and their missing entries are written.
//! 5. The index becomes *public*: readers use it.
//!
//! The index of a large table is first loaded from a snapshot (`index_load`).
//!
//! A change that fails half-way, for example on a duplicate, or is canceled removes the index. If
//! the gateway dies, another one resumes the build ([`crate::schema::abandoned`]).

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use quorate_kvclient::table_locks::{LocalLocks, TableLocks};
use quorate_kvclient::{KvClient, runtime};
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::catalog::roles::FIRST;
use quorate_planner::catalog::store::impact::LockSet;
use quorate_planner::catalog::{CatalogChange, CatalogSnapshot, IndexState, ObjectId, Work};
use quorate_planner::ddl::apply::{FIRST_UNUSED_ID, unused_ids};
use quorate_planner::ddl::indexes::{IndexOp, NewIndex};
use quorate_planner::ddl::locks::of_index_step;
use quorate_planner::ddl::tables::buckets::BucketChange;
use quorate_planner::ddl::{BoundDdl, DdlOp, Step};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::infoschema::System;
use quorate_planner::kv::Span;
use quorate_planner::names::QualifiedName;
use quorate_planner::plan::Planner;
use quorate_planner::session::activity::IndexProgress;
use quorate_proto::{Feature, NEWEST_FORMAT, Timestamp};

use super::backfill::{Author, Backfiller};
use super::barrier::Barrier;
use super::builds::Builds;
use super::catalog::CatalogStore;
use super::floors::Disturbed;
use super::operation::{Inputs, Operation};
use super::references::Thaws;
use super::step_locks::{Locker, StepLock, is_online};
use super::upgrade;
use crate::cluster::Cluster;
use crate::config::{ANNOUNCE_RETRY_PAUSE, ANNOUNCE_TIMEOUT, STEP_LOCK_MAX};
use crate::jobs;
use crate::jobs::Jobs;
use crate::sequences::Sequences;

/// Rolls a change back if its statement is dropped; otherwise another gateway would complete it.
struct Unfinished(Option<(Arc<SchemaChanger>, Work)>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some((changer, work)) = self.0.take() {
            runtime::spawn_if_running(async move { changer.roll_back(work).await });
        }
    }
}

/// The description of a change in `SHOW JOBS`.
pub(super) fn describe(catalog: &CatalogSnapshot, work: Work) -> String {
    let Some(table) = catalog.table_by_id(work.table()) else { return String::new() };

    match work {
        Work::Index(_, id) if let Some(index) = table.index(id) => {
            format!("CREATE INDEX {} ON {}", index.name, table.name)
        }
        _ => format!("ALTER TABLE {}", table.name),
    }
}

/// The row of a change in `pg_stat_progress_create_index`, if it builds an index.
pub(super) fn index_build(
    catalog: &CatalogSnapshot,
    work: Work,
    session: u64,
) -> Option<IndexProgress> {
    let Work::Index(table, id) = work else { return None };
    let table = catalog.table_by_id(table)?;
    let index = table.index(id)?;
    Some(IndexProgress {
        session,
        command: if index.replaces.is_some() { "REINDEX" } else { "CREATE INDEX" },
        table: table.id.oid(),
        index: table.index_oid(index),
        ..IndexProgress::default()
    })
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
    pub(super) upgrading: tokio::sync::Mutex<upgrade::Progress>,
    pub(super) thaws: Thaws,
    pub(super) suspects_leak: AtomicBool,
}

impl SchemaChanger {
    /// Creates the service of one gateway.
    pub fn new(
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
            backfiller: Backfiller::new(kv, catalog, planner, cluster, sequences),
            upgrading: tokio::sync::Mutex::default(),
            thaws: Thaws::default(),
            suspects_leak: AtomicBool::new(false),
        })
    }

    /// The barrier that schema changes wait on.
    pub fn barrier(&self) -> &Arc<Barrier> {
        &self.barrier
    }

    /// Runs a schema change, and returns notices for the client.
    ///
    /// # Errors
    /// The statement's own errors; `40003` if the outcome of its commit is unknown.
    pub async fn change(self: &Arc<Self>, op: DdlOp) -> Result<Vec<SqlError>, SqlError> {
        self.change_as(op, None, FIRST).await
    }

    /// Like [`Self::change`], with names resolved in the database `home`, or in the whole catalog
    /// without one. The change runs with the rights and settings of its author.
    ///
    /// # Errors
    /// As for [`Self::change`], and `42501`.
    pub async fn change_as(
        self: &Arc<Self>,
        op: DdlOp,
        home: Option<&DatabaseName>,
        author: impl Into<Author>,
    ) -> Result<Vec<SqlError>, SqlError> {
        let author = author.into();
        let whole = self.catalog.current();
        let catalog = home.map_or_else(|| whole.clone(), |home| whole.of(home));
        let bound = BoundDdl::new(op, &catalog, author.role);
        Box::pin(self.change_for(bound, home, author, &Locker::in_background(&self.kv))).await
    }

    /// Like [`Self::change_as`], for a session. The session has the locks of the whole statement,
    /// and the steps of an index take theirs here.
    pub async fn change_for(
        self: &Arc<Self>,
        mut bound: BoundDdl,
        home: Option<&DatabaseName>,
        author: Author,
        locker: &Locker,
    ) -> Result<Vec<SqlError>, SqlError> {
        if let DdlOp::Index(IndexOp::Create(NewIndex { online, .. }))
        | DdlOp::Index(IndexOp::Rebuild { online, .. }) = &mut bound.op
        {
            *online = true;
        }
        let op = bound.op.clone();
        let operation = Operation::statement(bound, home);
        let catalog = operation.scope(&self.catalog.current());
        if let Some(change) = BucketChange::of(&op, &catalog) {
            operation.check(&catalog)?;
            Self::lock_group(&change, locker).await?;
            // The locks may have waited for another change.
            let catalog = operation.scope(&self.catalog.refresh().await?);
            operation.check(&catalog)?;
            if let Some(change) = BucketChange::of(&op, &catalog) {
                return self.change_buckets(change, &catalog, locker).await.map(|()| Vec::new());
            }
        }
        let step = match is_online(&op) && operation.check(&catalog).is_ok() {
            true => {
                let tried = op.apply(&catalog, &System, &mut unused_ids(), Timestamp::ZERO);
                locker.lock_step(of_index_step(&catalog, tried)).await?
            }
            false => locker.guard(),
        };

        if let DdlOp::Index(IndexOp::Drop { names, .. }) = &op {
            self.withdraw(&operation, names, locker).await?;
        }
        let (change, is_temporary, _building) =
            self.commit_operation(&operation, locker.held()).await?;
        self.sequences.invalidate_everywhere(&change.sequences).await;
        let notices = change.notices;
        if change.writes.is_empty() {
            return Ok(notices);
        }
        let Some(work) = change.work else {
            let version = (op.changes_meaning() && !is_temporary).then_some(change.version);
            let early = version.filter(|_| !is_online(&op));
            let _locks = early.and_then(|version| self.release_elsewhere(&locker.locks, version));
            step.during(self.announce(version, change.garbage, ANNOUNCE_TIMEOUT)).await?;
            if version.is_none() && !is_temporary {
                Box::pin(self.barrier.wait_until_read()).await;
            }
            return Ok(notices);
        };
        let late = Box::pin(self.complete((change.version, step), work, Some(author), locker));
        late.await?.map_or(Ok(()), Err)?;
        Ok(notices)
    }

    /// Runs the first step of a `DROP INDEX`, if the statement will succeed (rule D1).
    async fn withdraw(
        &self,
        drop: &Operation,
        names: &[QualifiedName],
        locker: &Locker,
    ) -> Result<(), SqlError> {
        let catalog = drop.scope(&self.catalog.refresh().await?);
        self.apply(drop, &catalog).await?;
        let found = names.iter().filter_map(|name| catalog.index(name));
        let indexes = found.map(|(table, index)| (table.id, index.id)).collect();
        let change = self.commit_step_for(Step::Withdraw(indexes), locker).await?;
        self.announce_once(Some(change.version)).await
    }

    /// Completes a change that has work to do on its table's rows, as a job, or rolls it back.
    /// `begun` has the version of the change so far, and the locks that it was made under.
    /// Returns the error of the last announcement, after which nothing is rolled back.
    pub(super) async fn complete(
        self: &Arc<Self>,
        begun: (u64, StepLock),
        work: Work,
        author: Option<Author>,
        locker: &Locker,
    ) -> Result<Option<SqlError>, SqlError> {
        let _building = self.builds.begin(work.table());
        let mut unfinished = Unfinished(Some((self.clone(), work)));
        let job = async {
            let work = self.with_load(work).await?;
            unfinished.0 = Some((self.clone(), work));
            let description = describe(&*self.catalog.refresh().await?, work);
            self.jobs.run(description, self.make_public(begun, work, author, locker)).await
        };
        let ended = job.await;
        if let Some((_, work)) = unfinished.0.as_ref().filter(|_| ended.is_err()) {
            Box::pin(self.roll_back_for(*work, locker)).await;
        }
        unfinished.0 = None;
        ended
    }

    /// Does the pending work of a change, and publishes the result.
    async fn make_public(
        self: &Arc<Self>,
        (version, lock): (u64, StepLock),
        work: Work,
        author: Option<Author>,
        locker: &Locker,
    ) -> Result<Option<SqlError>, SqlError> {
        if let Some(build) = index_build(&self.catalog.current(), work, locker.locks.session()) {
            self.jobs.builds_index(build);
        }
        jobs::phase("waiting for writers");
        // Read before the barrier: another builder may take the step in the meantime.
        let state = self.index_state(work);
        let version = version.max(self.catalog.current().version());
        let table = [work.table()];
        lock.during(self.barrier.wait_for_all(version, Disturbed::Tables(&table))).await?;
        self.outwait_prepared((&table, version), locker).await?;
        if state == Some(IndexState::Loading) {
            Box::pin(self.train(work, locker)).await?;
            Box::pin(self.load_index(work, locker)).await?;
        } else {
            if state == Some(IndexState::DeleteOnly) {
                self.advance(work, locker).await?;
            }
            self.backfiller.run(work, author).await?;
        }
        jobs::phase("publishing");
        let (done, lock) = self.commit_locked(Step::Finish(work), work, locker).await?;
        let told = self.announce(Some(done.version), done.garbage, ANNOUNCE_TIMEOUT);
        Ok(lock.during(told).await.err())
    }

    /// Takes an index to its next state, and waits until no writer has an earlier one.
    pub(super) async fn advance(&self, work: Work, locker: &Locker) -> Result<(), SqlError> {
        jobs::phase("waiting for writers");
        let (step, lock) = self.commit_locked(Step::Advance(work), work, locker).await?;
        lock.during(self.announce_once(Some(step.version))).await?;
        self.outwait_prepared((&[work.table()], step.version), locker).await
    }

    /// Commits a later step of a change. Other work than on an index keeps its locks throughout.
    pub(super) async fn commit_locked(
        &self,
        step: Step,
        work: Work,
        locker: &Locker,
    ) -> Result<(CatalogChange, StepLock), SqlError> {
        let lock = match work {
            Work::Index(table, _) => locker.lock_step(self.locks_of(&step, table)).await?,
            Work::Table(..) | Work::Held(_) => locker.guard(),
        };
        Ok((self.commit_step_for(step, locker).await?, lock))
    }

    /// The locks for a step of an index on a table.
    fn locks_of(&self, step: &Step, table: ObjectId) -> LockSet {
        let catalog = self.catalog.current().around(table);
        of_index_step(&catalog, step.apply(&catalog, &System, Timestamp::ZERO))
    }

    /// The state of the index that this work builds.
    pub(crate) fn index_state(&self, work: Work) -> Option<IndexState> {
        let Work::Index(table, index) = work else { return None };
        Some(self.catalog.current().table_by_id(table)?.index(index)?.state)
    }

    /// Lets the other gateways release a session's locks as soon as they have its change (rule W2).
    pub(super) fn release_elsewhere(&self, locks: &TableLocks, version: u64) -> Option<LocalLocks> {
        locks.release_elsewhere(self.catalog.delta_of(version)?)
    }

    /// The cluster's format. The gateway asks for it until it is the newest.
    pub(super) async fn format(&self) -> Result<u32, SqlError> {
        self.cluster.has(Feature::CatalogLevel).await.map(|_| self.cluster.known_format())
    }

    /// Computes the effect of an operation on a catalog, with newly allocated ids.
    pub(super) async fn apply(
        &self,
        operation: &Operation,
        catalog: &CatalogSnapshot,
    ) -> Result<(CatalogChange, Inputs), SqlError> {
        operation.check(catalog)?;
        if operation.op().is_some() {
            self.catalog.check_open()?;
        }
        // An allocation is a commit of its own, so a change first tries without ids. A password is
        // too costly to prepare twice.
        let mut count =
            if matches!(operation.op(), Some(DdlOp::Role(_))) { IDS_PER_CHANGE } else { 0 };
        let format = self.format().await?;
        let (change, inputs) = loop {
            let first_id = match count {
                0 => FIRST_UNUSED_ID,
                _ => self.cluster.allocate_storage_ids(count).await?,
            };
            let inputs = Inputs { first_id, now: self.kv.clock().now(), format };
            let (change, used) = operation.apply(catalog, inputs)?;
            if used <= count || change.writes.is_empty() {
                break (change, inputs);
            }
            count = used.max(IDS_PER_CHANGE);
        };

        // Every change of the catalog passes here, inside a block too.
        if format < NEWEST_FORMAT
            && let Some(feature) = change.needs(catalog)?
        {
            self.cluster.require(feature).await?;
        }
        self.cluster.require_functions(&change, catalog).await?;
        Ok((change, inputs))
    }

    /// Announces a committed change to every gateway, retrying until that succeeds, and then
    /// deletes its garbage. `version` is the catalog version below which no transaction may commit.
    ///
    /// # Errors
    /// `40003` after the timeout, and the announcement continues. With any other code, the client
    /// would repeat the committed change.
    pub async fn announce(
        self: &Arc<Self>,
        version: Option<u64>,
        garbage: Vec<Span>,
        timeout: Duration,
    ) -> Result<(), SqlError> {
        let timeout = quorate_txn::long_leases::lease(timeout);
        let (sender, announced) = tokio::sync::oneshot::channel();
        let changer = Arc::downgrade(self);
        runtime::spawn(async move {
            while let Some(changer) = changer.upgrade() {
                match changer.announce_once(version).await {
                    Ok(()) => {
                        changer.collect(garbage);
                        // The caller may have stopped waiting.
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
            Some(Ok(())) => Ok(()),
            Some(Err(_)) | None => Err(SqlError::new(
                SqlState::STATEMENT_COMPLETION_UNKNOWN,
                "the change is committed, but may not hold on every node yet",
            )
            .with_hint("Do not repeat it. It holds everywhere once the nodes are back.")),
        }
    }

    pub(super) async fn announce_once(&self, version: Option<u64>) -> Result<(), SqlError> {
        if version.is_none_or(|version| self.catalog.current().version() < version) {
            self.catalog.refresh().await?;
        }
        match version {
            Some(version) => self.barrier.wait_for_all(version, Disturbed::CATALOG).await,
            None => Ok(()),
        }
    }

    /// Rolls back a change that could not be completed, if it is still in progress.
    pub async fn roll_back(self: &Arc<Self>, work: Work) {
        self.roll_back_for(work, &Locker::in_background(&self.kv)).await;
    }

    async fn roll_back_for(self: &Arc<Self>, work: Work, locker: &Locker) {
        let step = Step::TakeBack(work);
        let lock = locker.guard();
        // The change may have failed because of a long transaction, which must not delay this too.
        let _step = match work {
            Work::Index(table, _) => {
                runtime::within(STEP_LOCK_MAX, locker.lock_step(self.locks_of(&step, table))).await
            }
            Work::Table(..) | Work::Held(_) => None,
        };
        match self.commit_step(step).await {
            Ok(change) if change.writes.is_empty() => {}
            Ok(change) => {
                let barrier = self.barrier.wait_for_all(change.version, Disturbed::CATALOG);
                if let Err(e) = lock.during(barrier).await {
                    tracing::warn!(error = %e, "a barrier failed");
                }
                self.collect(change.garbage);
            }
            Err(e) => tracing::warn!(error = %e, "a change that failed could not be taken back"),
        }
    }
}

/// The number of ids allocated for a change before its real need is known.
const IDS_PER_CHANGE: u64 = 64;
