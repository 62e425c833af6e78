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
use quorate_planner::kv::{KvTxn, ScanRequest, Span, WriteOp};
use quorate_proto::Connector;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{self, node_request, node_response};

use super::catalog::read;
use super::in_block::PendingSchema;
use crate::config::{ADMIN_REQUEST_TIMEOUT, ANNOUNCE_RETRY_PAUSE, ANNOUNCE_TIMEOUT};
use crate::kvclient::{KvClient, Txn};
use crate::{Gateway, runtime};

/// How often a change that meets another one is tried again.
pub(crate) const ATTEMPTS_MAX: usize = 20;
/// Keys one clean-up transaction deletes.
const GARBAGE_KEYS: u64 = 2_000;

/// Takes a change back whose statement is given up: others would complete it.
struct Unfinished(Option<(Arc<Gateway>, Work)>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some((gateway, work)) = self.0.take() {
            runtime::spawn_if_running(async move { gateway.roll_back(work).await });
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

impl Gateway {
    /// Carries out a schema change; returns notices for the client.
    ///
    /// # Errors
    /// What the statement is refused with; `40003` if its commit is unknown.
    pub async fn change_schema(self: &Arc<Self>, op: DdlOp) -> Result<Vec<SqlError>, SqlError> {
        self.change_schema_of(op, None, FIRST).await
    }

    /// The same with the names that a database has; without one, those of the whole catalog. It
    /// is done with the rights of the role, whose is what it makes.
    ///
    /// # Errors
    /// As there; `42501`.
    pub async fn change_schema_of(
        self: &Arc<Self>,
        op: DdlOp,
        home: Option<&Home>,
        role: TableId,
    ) -> Result<Vec<SqlError>, SqlError> {
        let mut op = op;
        if let DdlOp::CreateIndex(new) = &mut op {
            // Nodes of older releases keep writers away.
            new.online = self.has_format(ROUNDED_FORMAT).await.unwrap_or(false);
        }
        if let DdlOp::DropIndex { names, .. } = &op {
            self.withdraw(&op, DdlOp::Withdraw(names.clone()), home, role).await?;
        }
        let change = self.commit_change_of(&op, home, role).await?;
        self.forget_sequences(&change.sequences).await;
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
        let whole = self.catalog().refresh().await?;
        let catalog = home.map_or_else(|| whole.clone(), |home| whole.of(home));
        op.apply(&catalog, &mut || 0, self.kv().clock().now())?;
        if self.has_format(step.format()).await? {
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
        let _building = self.begin_build(work.table());
        let mut unfinished = Unfinished(Some((self.clone(), work)));
        let job = async {
            let description = describe(&*self.catalog().refresh().await?, work);
            self.as_job(description, self.make_public(version, work, role)).await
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
        self.barrier_everywhere(version.max(self.catalog().current().version())).await?;
        if state == Some(IndexState::DeleteOnly) {
            let step = self.commit_change(&DdlOp::Advance(work)).await?;
            self.catalog().refresh().await?;
            self.barrier_everywhere(step.version).await?;
        }
        self.do_work(work, role).await?;
        let done = self.commit_change(&DdlOp::Finish(work)).await?;
        Ok(self.announce(Some(done.version), done.garbage, ANNOUNCE_TIMEOUT).await)
    }

    /// How far the index of some work has come.
    pub(crate) fn index_state(&self, work: Work) -> Option<IndexState> {
        let Work::Index(table, index) = work else { return None };
        Some(self.catalog().current().table_by_id(table)?.index(index)?.state)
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
        for _ in 0..ATTEMPTS_MAX {
            let txn = Txn::begin(self.kv().clone(), true);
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
            match self.kv().clone().commit(intent).await {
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
            let (first, mut used) = (self.allocate_ids(count).await?, 0);
            let mut ids = || {
                used += 1;
                first + used - 1
            };
            let change = op.apply(catalog, &mut ids, self.kv().clock().now())?;
            if used <= count {
                break change;
            }
            count = used;
        };
        if let Some(format) = change.format_of_keys() {
            self.check_format(format).await?;
        }
        settle(catalog, op.maker(catalog, role)?, &mut change)?;
        change.writes = kept_in(catalog.home(), change.writes)?;
        Ok(change)
    }

    /// Ids nobody else gets.
    pub(crate) async fn allocate_ids(&self, count: u64) -> Result<u64, SqlError> {
        let body = node_request::Body::Allocate(pb::AllocateRequest { count });
        match self.ask_any_node(body).await? {
            node_response::Body::Allocate(ids) => Ok(ids.first),
            _ => Err(SqlError::internal("the allocator answered with something else")),
        }
    }

    /// After the commit of a transaction that changed the schema; a warning for the client if not
    /// every gateway knows it yet.
    pub async fn publish(self: &Arc<Self>, pending: PendingSchema) -> Option<SqlError> {
        self.forget_sequences(&pending.sequences).await;
        self.announce(pending.version, pending.garbage, ANNOUNCE_TIMEOUT).await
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
        let gateway = Arc::downgrade(self);
        runtime::spawn(async move {
            while let Some(gateway) = gateway.upgrade() {
                match gateway.announce_once(version).await {
                    Ok(()) => {
                        gateway.collect(garbage);
                        // Whoever asked may have gone.
                        let _ = sender.send(());
                        return;
                    }
                    Err(e) => {
                        tracing::warn!(error = %e, "not every gateway knows of a schema change");
                    }
                }
                drop(gateway);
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
        self.catalog().refresh().await?;
        match version {
            Some(version) => self.barrier_everywhere(version).await,
            None => Ok(()),
        }
    }

    /// Asks this node, or another one if it cannot answer.
    pub(crate) async fn ask_any_node(
        &self,
        body: node_request::Body,
    ) -> Result<node_response::Body, SqlError> {
        let mut why = String::from("no node is known");
        for node in self.connector().nodes() {
            let sender = self.kv().sender();
            match sender.call(node, Vec::new(), Some(body.clone()), ADMIN_REQUEST_TIMEOUT).await {
                Ok(reply) => match (reply.node.and_then(|n| n.body), reply.error) {
                    // The same from whomever is asked.
                    (Some(node_response::Body::Error(e)), _)
                        if matches!(e.kind, Some(Kind::Invalid(_))) =>
                    {
                        let state = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
                        return Err(SqlError::new(state, e.message));
                    }
                    (Some(node_response::Body::Error(e)), _) | (None, Some(e)) => why = e.message,
                    (Some(body), _) => return Ok(body),
                    (None, None) => why = String::from("an empty answer"),
                },
                Err(e) => why = e.to_string(),
            }
        }
        Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the cluster does not answer")
            .with_detail(why))
    }

    pub(crate) fn connector(&self) -> &Arc<dyn Connector> {
        self.kv().sender().connector()
    }

    /// Takes a change back that could not be completed, if it is still under way.
    pub(crate) async fn roll_back(self: &Arc<Self>, work: Work) {
        let op = DdlOp::TakeBack(work);
        match self.commit_change(&op).await {
            Ok(change) if change.writes.is_empty() => {}
            Ok(change) => {
                if let Err(e) = self.barrier_everywhere(change.version).await {
                    tracing::warn!(error = %e, "a barrier failed");
                }
                self.collect(change.garbage);
            }
            Err(e) => tracing::warn!(error = %e, "a change that failed could not be taken back"),
        }
    }

    /// Deletes keys nobody refers to, in the background: a failure leaves garbage, nothing else.
    fn collect(self: &Arc<Self>, garbage: Vec<Span>) {
        let gateway = self.clone();
        if garbage.is_empty() {
            return;
        }
        runtime::spawn(async move {
            for span in garbage {
                if delete_all(gateway.kv(), span.clone()).await.is_err() {
                    return;
                }
                if let Err(error) = gateway.unsplit_all(&span.start, &span.end).await {
                    tracing::debug!(%error, "ranges of a dropped table stay apart");
                }
            }
        });
    }

    /// The newest catalog, read now.
    pub async fn newest_catalog(&self) -> Result<Arc<CatalogSnapshot>, SqlError> {
        self.catalog().refresh().await
    }
}

/// Deletes the keys of a span, in small transactions.
///
/// # Errors
/// What reading and committing say; some are deleted then.
pub(crate) async fn delete_all(kv: &Arc<KvClient>, span: Span) -> Result<(), SqlError> {
    let mut left = Some(span);
    while let Some(span) = left {
        let txn = Txn::begin(kv.clone(), true);
        let request = ScanRequest { rows_max: Some(GARBAGE_KEYS), ..ScanRequest::all(span) };
        let page = txn.scan(request).await?;
        left = page.resume;
        for (key, _) in page.rows {
            txn.write(WriteOp::delete(key))?;
        }
        if let Some(intent) = txn.intent() {
            kv.clone().commit(intent).await?;
        }
    }
    Ok(())
}

/// Ids that a schema change gets before it is known how many it needs.
const IDS_PER_CHANGE: u64 = 64;
