//! The transaction of a session: its state, the catalog it uses, its modes, savepoints and commit
//! token. The executor commits it, because a commit also involves cursors and notifications.

mod marks;
mod modes;
mod open;
pub(super) mod savepoints;
pub(super) mod tokens;
pub(super) mod usage;

use std::sync::Arc;

pub(super) use marks::WorkMark;
pub(super) use modes::{Modes, on_or_off, spelled};
pub(super) use open::Open;
use open::Spare;
use quorate_kvclient::statement_info::StatementInfo;
use quorate_kvclient::table_locks::{TableLock, TableLocks};
use quorate_kvclient::tokens::Token;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::catalog::roles::On;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::KvTxn;
use quorate_planner::parse::{Statement, StatementKind};
use quorate_planner::plan::Prepared;
use quorate_proto::Timestamp;
use quorate_services::schema::catalog::CatalogStore;
pub(super) use savepoints::Savepoint;
use usage::{Entered, NestedUsage};

use super::advisory::Advisory;
use super::settings::SessionSettings;
use crate::Gateway;

/// The status in `ReadyForQuery`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// No transaction block.
    Idle,
    /// In a transaction block.
    InTransaction,
    /// In a transaction block that failed.
    Failed,
}

/// The state of the session's transaction.
pub(crate) enum State {
    /// No transaction is open.
    Idle,
    /// The transaction of one statement, or of all statements before one `Sync`.
    Implicit(Box<Open>),
    /// Between `BEGIN` and its end.
    Block(Box<Open>),
    /// A failed block. Only its end is accepted, or `ROLLBACK TO` if it has a savepoint.
    Failed(Option<Box<Open>>),
}

/// The transaction state of a session.
pub(crate) struct Transaction {
    kv: Arc<KvClient>,
    store: Arc<CatalogStore>,
    home: DatabaseName,
    /// The id that `home` had at the login, unless it is the first database.
    pub(super) database_id: Option<ObjectId>,
    /// The role that the session logged in as. It decides who sees its statements in errors.
    pub(super) login: ObjectId,
    advisory: Arc<Advisory>,
    /// The table locks. Those that are taken while a statement is prepared precede its transaction.
    pub(super) locks: Arc<TableLocks>,
    pub(super) state: State,
    /// The memory of the last transaction, for the next one.
    spare: Option<Spare>,
    /// Whether the block is an implicit transaction in which a routine runs commands. A timeout
    /// drops the statement, which then cannot restore the state itself.
    is_block_implicit: bool,
    /// The modes of the block that has failed, for `AND CHAIN`.
    failed_modes: Modes,
    /// The number of savepoints that the session has set.
    savepoints_set: u64,
    /// The savepoint of the last `ROLLBACK TO`, until the session has closed the portals after it.
    undone_since: Option<u64>,
    /// The node of the session that a stand-in serves.
    pub(super) origin: Option<quorate_proto::NodeId>,
}

impl Transaction {
    /// Notes whether the implicit transaction has only the schema changes that lead a pipeline.
    pub(crate) fn note_leading_change(&mut self, leads: bool) {
        if let State::Implicit(open) = &mut self.state {
            open.leads_pipeline = leads;
        }
    }

    /// The state of a new session: no transaction is open.
    pub(super) fn new(gateway: &Gateway, home: DatabaseName, advisory: Arc<Advisory>) -> Self {
        Self {
            kv: gateway.kv().clone(),
            store: gateway.catalog().clone(),
            locks: TableLocks::new(gateway.kv(), advisory.session(), None),
            home,
            database_id: None,
            login: ObjectId::default(),
            advisory,
            state: State::Idle,
            spare: None,
            is_block_implicit: false,
            failed_modes: Modes::default(),
            savepoints_set: 0,
            undone_since: None,
            origin: None,
        }
    }

    /// The open transaction, unless it has failed.
    pub(super) fn open(&self) -> Option<&Open> {
        match &self.state {
            State::Implicit(open) | State::Block(open) => Some(open),
            State::Idle | State::Failed(_) => None,
        }
    }

    /// The open transaction, for a statement that is running.
    pub(super) fn running(&self) -> Result<&Open, SqlError> {
        self.open().ok_or_else(|| SqlError::internal("a plan runs without a transaction"))
    }

    /// Makes an implicit transaction a block, which more commands accept. Returns whether it was
    /// one.
    pub(super) fn enter_implicit_block(&mut self) -> bool {
        let is_implicit = self.is_implicit();
        self.state = match std::mem::replace(&mut self.state, State::Idle) {
            State::Implicit(open) => {
                open.txn.becomes_block();
                State::Block(open)
            }
            other => other,
        };
        self.is_block_implicit |= is_implicit;
        is_implicit
    }

    /// Makes the transaction implicit again if it is a block only for a routine's commands.
    pub(super) fn leave_implicit_block(&mut self) {
        if std::mem::take(&mut self.is_block_implicit) {
            self.state = match std::mem::replace(&mut self.state, State::Idle) {
                State::Block(open) => State::Implicit(open),
                other => other,
            };
        }
    }

    /// Ends an implicit transaction after an error, or marks a block as failed. Returns whether the
    /// block can still be resumed by `ROLLBACK TO`.
    pub(super) fn fail(&mut self, settings: &mut SessionSettings) -> bool {
        self.leave_implicit_block();
        if matches!(self.state, State::Block(_)) {
            self.failed_modes = self.modes_after_rollback(settings);
        }
        self.state = match std::mem::replace(&mut self.state, State::Idle) {
            State::Idle => {
                self.locks.back_to(0);
                State::Idle
            }
            State::Implicit(open) => {
                open.txn.end();
                State::Idle
            }
            State::Block(open) => State::Failed(open.after_failure(settings)),
            State::Failed(open) => State::Failed(open),
        };
        matches!(self.state, State::Failed(Some(_)))
    }

    /// The status for `ReadyForQuery`.
    pub(crate) fn status(&self) -> Status {
        match self.state {
            State::Idle | State::Implicit(_) => Status::Idle,
            State::Block(_) => Status::InTransaction,
            State::Failed(_) => Status::Failed,
        }
    }

    /// Whether no transaction is open, not even an implicit one.
    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
    }

    /// Whether a transaction is open that ends with the next `Sync`.
    pub(crate) fn is_implicit(&self) -> bool {
        matches!(self.state, State::Implicit(_))
    }

    /// Whether a transaction block is open.
    pub(crate) fn in_block(&self) -> bool {
        self.status() != Status::Idle
    }

    pub(crate) fn begin_txn(&mut self, settings: &SessionSettings, explicit: bool) -> Box<Open> {
        let level = settings.cached().isolation;
        let (txn, queues) = match self.spare.take() {
            Some(Spare { txn, queues }) => (txn.begin_at(explicit, level), queues),
            None => (Arc::new(Txn::begin_at(self.kv.clone(), explicit, level)), Default::default()),
        };
        if settings.cached().is_default_level_chosen {
            txn.set_level_chosen(true);
        }
        Open::new((txn, queues), (&self.store, &self.home), &self.advisory, &self.locks)
    }

    /// Opens a block on the copy of another node's transaction (rule G5).
    pub(crate) fn begin_borrowed(&mut self, txn: Txn) {
        let txn = (Arc::new(txn), Default::default());
        let open = Open::new(txn, (&self.store, &self.home), &self.advisory, &self.locks);
        self.state = State::Block(open);
    }

    /// Ends a transaction after its commit, and keeps its memory.
    pub(crate) fn retire(&mut self, open: Box<Open>) {
        self.spare = open.retire();
    }

    /// Restarts the open block with no work done and the same `now()`. Returns `false` if the block
    /// has schema changes or savepoints, which cannot be restarted.
    pub(crate) fn restart_block(&mut self, keep_locks: bool) -> bool {
        let (begun, token) = match &self.state {
            State::Block(open) if open.is_plain() => (open.txn.clone(), open.token.clone()),
            _ => return false,
        };
        self.state = State::Block(self.replace_block(&begun, token, keep_locks));
        true
    }

    /// Creates the replacement for a block with the transaction `before`.
    pub(crate) fn replace_block(
        &self,
        before: &Txn,
        token: Option<Token>,
        keep_locks: bool,
    ) -> Box<Open> {
        let txn = (Arc::new(before.replacement(keep_locks)), Default::default());
        let mut open = Open::new(txn, (&self.store, &self.home), &self.advisory, &self.locks);
        open.token = token;
        open
    }

    /// Starts a statement in the open transaction.
    pub(crate) fn next_statement(&mut self, settings: &SessionSettings, text: &Arc<str>) {
        let info = self.statement_info(settings, text);
        if let State::Implicit(open) | State::Block(open) = &mut self.state {
            let catalog = &open.schema.view.base.catalog;
            if !Arc::ptr_eq(catalog, &open.usage.first_catalog) && !open.txn.has_begun() {
                open.usage.first_catalog = catalog.clone();
            }
            open.txn.begin_statement(info);
        }
    }

    pub(crate) fn statement_info(
        &self,
        settings: &SessionSettings,
        text: &Arc<str>,
    ) -> StatementInfo {
        StatementInfo {
            application: settings.cached().application_name.clone(),
            role: self.login,
            statement: text.clone(),
            lock_timeout: settings.cached().lock_timeout,
            session: self.advisory.session(),
            origin: self.origin,
        }
    }

    /// Rejects statements in a failed block, except those that end it or roll it back.
    ///
    /// # Errors
    /// `25P02`
    pub(crate) fn refuse_when_failed(&self, statement: &Statement) -> Result<(), SqlError> {
        if ends_transaction(statement) { Ok(()) } else { self.refuse_failed() }
    }

    /// Refuses all work in a block that has failed.
    pub(crate) fn refuse_failed(&self) -> Result<(), SqlError> {
        if matches!(self.state, State::Failed(_)) {
            return Err(SqlError::new(
                SqlState::IN_FAILED_SQL_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            ));
        }
        Ok(())
    }

    /// Adds to the error of an interrupted statement what it was waiting for.
    pub(crate) fn cut_off(&self, error: SqlError) -> SqlError {
        match &self.state {
            State::Implicit(open) | State::Block(open) => open.txn.cut_off(error),
            State::Idle | State::Failed(_) => error,
        }
    }

    /// Whether the statement must be restarted at a later timestamp; if so, prepares the restart.
    pub(crate) fn was_overtaken(&mut self) -> bool {
        let (State::Implicit(open) | State::Block(open)) = &mut self.state else { return false };
        match open.txn.again() {
            Some(again) => {
                open.txn = Arc::new(again);
                true
            }
            None => false,
        }
    }

    /// Prepares the restart of a statement whose routines may have met a schema change. Returns
    /// `false` if there is no newer catalog to move to. The statement's own relations are pinned,
    /// so its plan holds there too.
    pub(crate) fn restart_with_newer_catalog(&mut self) -> bool {
        let before = self.catalog();
        self.catch_up();
        let (State::Implicit(open) | State::Block(open)) = &mut self.state else { return false };
        let has_moved = !Arc::ptr_eq(&before, open.catalog());
        if has_moved {
            open.txn = Arc::new(open.txn.next_attempt());
        }
        has_moved
    }

    /// Gives the only statement of a transaction, which has only read, a snapshot without
    /// uncertainty (rule R2).
    pub(crate) fn start_again(&mut self) {
        if let State::Implicit(open) = &mut self.state {
            open.txn = Arc::new(open.txn.start_again());
        }
    }

    /// Restarts a query whose transaction has prepared a certain snapshot (rule R10).
    pub(crate) fn start_again_certain(&mut self) {
        if let State::Implicit(open) | State::Block(open) = &mut self.state {
            open.txn = Arc::new(open.txn.start_again_certain());
        }
    }

    /// A reading of the physical clock by which the client had sent an autocommit statement.
    pub(crate) fn asked_at(&self) -> Timestamp {
        self.open().map_or_else(|| self.kv.clock().physical(), |open| open.txn.begun_at())
    }

    /// Rolls back the open transaction when the connection ends.
    pub(crate) fn leave(&mut self) {
        let before = std::mem::replace(&mut self.state, State::Idle);
        if let State::Implicit(open) | State::Block(open) | State::Failed(Some(open)) = before {
            open.txn.end();
        }
    }

    pub(crate) fn only_in_a_block(&self, chain: bool, what: &str) -> Result<(), SqlError> {
        if !chain || self.in_block() {
            return Ok(());
        }
        let message = format!("{what} can only be used in transaction blocks");
        Err(SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message))
    }

    pub(crate) fn catalog(&self) -> Arc<CatalogSnapshot> {
        self.open()
            .map_or_else(|| self.store.current().of(&self.home), |open| open.catalog().clone())
    }

    /// Ends the session if the name of its database now stands for another one, or for none. An
    /// open transaction never moves to such a catalog.
    ///
    /// # Errors
    /// `57P01`
    pub(crate) fn check_database(&self) -> Result<(), SqlError> {
        if self.database_id.is_none_or(|id| self.catalog().database() == On::Database(id)) {
            return Ok(());
        }
        let message = "terminating connection because its database was dropped or renamed";
        Err(SqlError::new(SqlState::ADMIN_SHUTDOWN, message))
    }

    /// Whether the next statement may use another catalog than the previous one.
    pub(crate) fn may_change_catalog(&self) -> bool {
        match &self.state {
            State::Idle => true,
            State::Implicit(open) | State::Block(open) => open.may_change_catalog(),
            State::Failed(_) => false,
        }
    }

    /// Switches to the newest catalog if the next statement takes a snapshot: the client may know
    /// of schema changes made since the transaction began. Otherwise the system tables stay those
    /// of the snapshot, which `pg_dump` relies on.
    pub(crate) fn use_newest_catalog(&mut self) {
        self.use_catalog_for(&[]);
    }

    /// Like [`Self::use_newest_catalog`], but also switches if one of these relations has changed.
    pub(crate) fn use_catalog_for(&mut self, relations: &[TableLock]) {
        let behind = self.open().filter(|open| !self.store.is_current(&open.schema.view.base));
        let is_outdated = |open: &Open| !open.usage.pin.add_uses(&open.schema.view.base, relations);
        // Rule R7: the previous holder of a lock may have changed the schema.
        let precedes_lock =
            |open: &Open| open.txn.heeded_grant() > Some(open.schema.view.base.read_at);
        // Roles and owners decide which policies apply, and are current at each statement.
        let has_old_roles = |open: &Open| {
            let known = &open.schema.view.base.catalog;
            let newest = self.store.current();
            known.binds_other_roles_than(&newest)
        };
        if behind.is_some_and(|open| {
            open.txn.takes_snapshot()
                || precedes_lock(open)
                || is_outdated(open)
                || has_old_roles(open)
        }) {
            self.catch_up();
        }
    }

    /// Whether a plan depends on users' definitions while the copy of the catalog is not valid
    /// (rule E7). It may read no key, and then no snapshot checks that.
    pub(crate) fn is_unconfirmed(&self, plan: &Prepared) -> bool {
        let depends = |open: &Open| {
            let known = &open.schema.view.base.catalog;
            let mut used = plan.demands.relations.iter();
            may_use_code(plan, known)
                || open.txn.takes_snapshot() && used.any(|(id, _)| known.table_by_id(*id).is_some())
        };
        !self.store.is_fresh()
            && self.open().is_some_and(|open| open.txn.as_of().is_none() && depends(open))
    }

    /// Reads the catalog again. Returns whether the statement must be planned again.
    ///
    /// # Errors
    /// `57P03` if this node gets no valid copy.
    pub(crate) async fn renew_catalog(&mut self) -> Result<bool, SqlError> {
        self.store.refresh().await?;
        let before = self.catalog();
        self.use_newest_catalog();
        Ok(!Arc::ptr_eq(&before, &self.catalog()))
    }

    /// Switches to the newest catalog if a plan may use a view or a routine, and one has changed:
    /// they lend the rights of their owners. Returns whether the statement must be planned again.
    pub(crate) fn use_newest_code(&mut self, plan: &Prepared) -> bool {
        let behind = self.open().filter(|open| !self.store.is_current(&open.schema.view.base));
        let has_old_code = |open: &Open| {
            let known = &open.schema.view.base.catalog;
            may_use_code(plan, known) && known.has_other_code_than(&self.store.current())
        };
        if !behind.is_some_and(has_old_code) {
            return false;
        }
        let before = self.catalog();
        self.catch_up();
        !Arc::ptr_eq(&before, &self.catalog())
    }

    /// Switches to the newest catalog that the transaction may use, because a statement needs it.
    pub(crate) fn catch_up(&mut self) {
        let (State::Implicit(open) | State::Block(open)) = &mut self.state else { return };
        if !self.store.is_current(&open.schema.view.base) && open.may_change_catalog() {
            // After a conflict the transaction stays where it is, and its commit reports that.
            let _ = open.schema.follow(&open.txn, &open.pin, &open.holds);
        }
    }

    /// Prepares a statement of the client. If it takes a new snapshot, the earlier reads are over.
    pub(crate) fn forget_reads(&self) {
        let behind = self.open().filter(|open| !self.store.is_current(&open.schema.view.base));
        behind.filter(|open| open.txn.takes_snapshot()).inspect(|open| open.forget_reads());
    }

    /// Takes the relations of a statement that was planned with the transaction's catalog. Returns
    /// `false` if it must be planned again.
    ///
    /// # Errors
    /// As for a table lock; `40001` if the transaction cannot use a relation any more.
    pub(crate) async fn enter(
        &mut self,
        relations: &[TableLock],
        (settings, text): (&SessionSettings, &Arc<str>),
    ) -> Result<bool, SqlError> {
        self.check_database()?;
        let Open { txn, usage, schema, .. } = self.running()?;
        if relations.is_empty() || txn.as_of().is_some() {
            return Ok(true);
        }
        let view = &schema.view;
        let must_wait = !self.locks.try_lock(relations);
        txn.refuse_to_wait(|| must_wait)?;
        let asker = (|| self.statement_info(settings, text), settings.cached().read_only);
        let snapshot = || (!txn.takes_snapshot()).then_some(&**txn as &dyn KvTxn);
        let entered = if !usage.take(view, relations, asker).await?
            || !usage.is_newest(view)
                && Box::pin(usage.misses_columns(view, relations, snapshot())).await?
        {
            Entered::Outdated
        } else if txn.read_ts() < view.base.changed_at && !txn.takes_snapshot() {
            Box::pin(usage.check_snapshot(view, relations, (txn, &**txn), true)).await?
        } else {
            Entered::Ready
        };
        match (entered, &mut self.state) {
            (Entered::Ready, _) if !must_wait => Ok(true),
            (Entered::Without(indexes), State::Implicit(open) | State::Block(open)) => {
                open.schema.view.hide(indexes);
                Ok(false)
            }
            (entered, _) => {
                let before = self.catalog();
                self.catch_up();
                match (entered, Arc::ptr_eq(&before, &self.catalog())) {
                    (Entered::Outdated, true) => Err(self.running()?.usage.pin.refusal()),
                    (_, is_same) => Ok(is_same),
                }
            }
        }
    }

    /// Like [`Self::enter`] for a plan whose relations [are ordinary](usage::are_ordinary), if that
    /// needs neither a wait nor a look at a schema change.
    pub(crate) fn try_enter(&self, plan: &Prepared) -> bool {
        let Some(Open { txn, usage, schema, .. }) = self.open() else { return false };
        let view = &schema.view;
        let relations = &plan.demands.relations;
        usage.is_newest(view)
            && !self.is_unconfirmed(plan)
            && (txn.read_ts() >= view.base.changed_at || txn.takes_snapshot())
            && self.locks.try_lock(relations)
            && usage.pin.add_uses(&view.base, relations)
            // A change of columns may have released its lock only just now.
            && usage.is_newest(view)
    }

    /// What the statements inside the current one need to take their relations.
    pub(crate) fn nested_usage(&self, settings: &SessionSettings) -> Option<Arc<NestedUsage>> {
        let Open { txn, usage, schema, .. } = self.open()?;
        let info = self.statement_info(settings, &Arc::from("a statement of a routine"));
        Some(Arc::new(NestedUsage {
            usage: usage.clone(),
            view: schema.view.clone(),
            txn: txn.clone(),
            info,
            is_read_only: settings.cached().read_only,
        }))
    }

    /// The node's catalog, if it has changed since the open transaction chose its own.
    pub(crate) fn newer_catalog(&self) -> Option<Arc<CatalogSnapshot>> {
        let open = self.open()?;
        let newest = self.store.current();
        (newest.version() > open.schema.view.base.catalog.version()).then(|| newest.of(&self.home))
    }
}

/// What the transaction state forbids a statement to do.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Restrictions {
    /// The statement shares its transaction with others.
    pub(super) in_transaction: bool,
    /// The transaction is read-only or reads a historical timestamp.
    pub(super) read_only: bool,
}

impl Restrictions {
    /// Fails with `25001` in a block, or among other statements with which it might be rolled back.
    pub(super) fn outside_a_block(self, what: &str) -> Result<(), SqlError> {
        if self.in_transaction {
            return Err(SqlError::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                format!("{what} cannot run inside a transaction block"),
            )
            .with_hint("End the transaction first."));
        }
        Ok(())
    }

    /// Fails with `25006` in a read-only transaction.
    pub(super) fn check_may_write(self, what: &str) -> Result<(), SqlError> {
        if self.read_only {
            return Err(SqlError::new(
                SqlState::READ_ONLY_SQL_TRANSACTION,
                format!("cannot execute {what} in a read-only transaction"),
            ));
        }
        Ok(())
    }
}

fn ends_transaction(statement: &Statement) -> bool {
    matches!(
        statement.kind,
        StatementKind::Commit(_)
            | StatementKind::PrepareTransaction(_)
            | StatementKind::Rollback(_)
            | StatementKind::RollbackTo(_)
    )
}

/// Whether a plan may use a view or a routine of a catalog.
fn may_use_code(plan: &Prepared, catalog: &CatalogSnapshot) -> bool {
    let is_code = |id| catalog.view_by_id(id).is_some() || catalog.routine_by_id(id).is_some();
    plan.may_call_routines() || plan.demands.needs.iter().any(|need| is_code(need.relation))
}
