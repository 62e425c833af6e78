//! Begins, commits and rolls back the transaction of a session.

use quorate_kvclient::commit::Committed;
use quorate_planner::catalog::tables::deferrals::constraints_named;
use quorate_planner::error::{Cause, SqlError, SqlState};
use quorate_planner::parse::TxnModes;
use quorate_planner::rows::write::deferred;
use quorate_planner::rows::{Demands, Run, supervised};
use quorate_planner::syntax::locking::IsolationLevel;
use quorate_services::schema::block_commit::keep_reads_of_destroyed;

use crate::commit::HeldLocks;
use crate::executor::Executor;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::transaction::{Modes, Open, State};

impl Executor {
    /// Runs `BEGIN` or `START TRANSACTION`. The command tag follows the spelling in the text.
    pub(crate) fn begin(&mut self, modes: &TxnModes, text: &str) -> Result<Outcome, SqlError> {
        let is_usual = self.txn.is_idle() && modes.as_of.is_none();
        let done = tag(if text.starts_with(['b', 'B']) { "BEGIN" } else { "START TRANSACTION" });
        if is_usual && self.settings.repeat_begin(modes) {
            self.recorder.begin_transaction(self.situation.had_conflict);
            let open = self.txn.begin_txn(&self.settings, true);
            if modes.isolation.is_some() {
                open.txn.set_level_chosen(true);
            }
            self.txn.state = State::Block(open);
            return Ok(done);
        }
        let before = is_usual.then(|| self.settings.clone());
        if self.txn.is_implicit() {
            // If it is too late for the modes, no block begins.
            self.set_modes(&TxnModes { as_of: None, ..modes.clone() }, "transaction", true)?;
        }
        if self.txn.in_block() {
            let text = "there is already a transaction in progress";
            self.notices.warn(SqlState::ACTIVE_SQL_TRANSACTION, text);
        } else {
            self.txn.state = match std::mem::replace(&mut self.txn.state, State::Idle) {
                // Earlier statements of the same pipeline become part of the block, as in Postgres.
                State::Implicit(open) if open.txn.as_of().is_some() => {
                    return Err(SqlError::unsupported("BEGIN after AS OF SYSTEM TIME in one text"));
                }
                State::Implicit(open) => {
                    open.txn.becomes_block();
                    State::Block(open)
                }
                _ => {
                    self.recorder.begin_transaction(self.situation.had_conflict);
                    State::Block(self.txn.begin_txn(&self.settings, true))
                }
            };
            // Fix the modes now: a later change of the defaults affects only later transactions.
            let modes = Modes { as_of: None, ..self.txn.modes(&self.settings) };
            self.txn.apply_modes(&mut self.settings, &modes)?;
        }
        self.set_modes(modes, "transaction", true)?;
        before.into_iter().for_each(|before| self.settings.remember_begin(modes, before));
        Ok(done)
    }

    pub(crate) async fn commit(&mut self, chain: bool) -> Result<Outcome, SqlError> {
        self.txn.only_in_a_block(chain, "COMMIT AND CHAIN")?;
        let modes = chain.then(|| self.txn.modes(&self.settings));
        let checked = match &self.txn.state {
            State::Block(_) => self.before_commit().await,
            _ => Ok(()),
        };
        match std::mem::replace(&mut self.txn.state, State::Idle) {
            State::Block(open) => {
                let plain = open.is_plain();
                let before = open.txn.clone();
                let token = open.token.clone();
                let result = match checked {
                    Ok(()) => self.commit_open(open).await,
                    Err(error) => Err(error),
                };
                // Without writes, a replay would only hide the loss of a lock (rule W7).
                if let Err(error) = &result
                    && self.replays_after(error)
                    && plain
                    && before.has_writes()
                {
                    self.txn.state = State::Block(self.txn.replace_block(&before, token, true));
                    return Err(error.clone());
                }
                // Release the row locks even if something, such as a portal, still refers to the
                // transaction.
                before.end();
                drop(before);
                self.transaction_ended(result.is_ok());
                result?.into_iter().for_each(|open| self.txn.retire(open));
                self.chained(modes)?;
                Ok(tag("COMMIT"))
            }
            State::Failed(open) => {
                if let Some(open) = open {
                    open.txn.end();
                }
                self.transaction_ended(false);
                self.chained(modes)?;
                Ok(tag("ROLLBACK"))
            }
            other @ (State::Idle | State::Implicit(_)) => {
                self.txn.state = other;
                let text = "there is no transaction in progress";
                self.notices.warn(SqlState::NO_ACTIVE_SQL_TRANSACTION, text);
                self.finish_implicit().await?;
                Ok(tag("COMMIT"))
            }
        }
    }

    /// Whether the session runs its block again if the end of the block fails in this way.
    pub(super) fn replays_after(&self, error: &SqlError) -> bool {
        error.sqlstate == SqlState::SERIALIZATION_FAILURE && self.situation.keeps_block
    }

    pub(crate) fn rollback(&mut self, chain: bool) -> Result<Outcome, SqlError> {
        self.txn.only_in_a_block(chain, "ROLLBACK AND CHAIN")?;
        let modes = chain.then(|| self.txn.modes_after_rollback(&self.settings));
        let before = std::mem::replace(&mut self.txn.state, State::Idle);
        if let State::Implicit(open) | State::Block(open) | State::Failed(Some(open)) = &before {
            open.txn.end();
        }
        self.transaction_ended(false);
        if matches!(before, State::Idle | State::Implicit(_)) {
            let text = "there is no transaction in progress";
            self.notices.warn(SqlState::NO_ACTIVE_SQL_TRANSACTION, text);
        } else {
            self.recorder.rollback();
            self.chained(modes)?;
        }
        Ok(tag("ROLLBACK"))
    }

    /// `AND CHAIN`: begins a new block with the modes of the previous one.
    fn chained(&mut self, modes: Option<Modes>) -> Result<(), SqlError> {
        let Some(modes) = modes else { return Ok(()) };
        self.recorder.begin_transaction(self.situation.had_conflict);
        self.txn.state = State::Block(self.txn.begin_txn(&self.settings, true));
        self.txn.apply_modes(&mut self.settings, &modes)
    }

    /// Ends a block that was kept open for a retry after its `COMMIT` failed.
    pub fn abandon_block(&mut self) {
        if let State::Block(open) = &self.txn.state {
            open.txn.end();
            self.txn.state = State::Idle;
            self.transaction_ended(false);
        }
    }

    pub(crate) fn begin_implicit(&mut self) {
        self.recorder.begin_transaction(self.situation.had_conflict);
        let open = self.txn.begin_txn(&self.settings, false);
        if self.nesting.depth == 0 {
            // A statement that begins its transaction has that transaction's time.
            self.statement_time_us = open.txn.begun_at().to_micros();
        }
        self.txn.state = State::Implicit(open);
    }

    /// Begins the implicit transaction if later statements may share it with the running command.
    /// Returns whether a transaction is open.
    pub(super) fn join_transaction(&mut self) -> bool {
        if self.txn.is_idle() && (self.situation.in_list || self.situation.may_be_followed) {
            self.begin_implicit();
        }
        !self.txn.is_idle()
    }

    /// Adds a hint to a conflict that PostgreSQL's default level would not have had.
    pub(crate) fn advised(&self, error: SqlError) -> SqlError {
        const DEFAULT: &str = "default_transaction_isolation";
        let is_conflict = error.cause == Some(Cause::ConcurrentChange);
        let is_default =
            |name| self.settings.get(name).is_ok_and(|level| level == "repeatable read");
        if !is_conflict || !is_default(DEFAULT) || !is_default("transaction_isolation") {
            return error;
        }
        let database = quorate_planner::print::identifier(&self.client.database);
        error.with_hint(format!(
            "Retry the transaction. For PostgreSQL's default level, run ALTER DATABASE \
                {database} SET {DEFAULT} = 'read committed' and reconnect."
        ))
    }

    /// Handles an error: rolls back an implicit transaction, or marks the block as failed.
    pub fn fail(&mut self) {
        (self.in_use, self.nesting) = Default::default();
        self.restriction = self.client.restriction;
        // A block with a savepoint keeps its cursors until it is resumed or ends.
        if !self.txn.fail(&mut self.settings) {
            self.transaction_ended(false);
        }
    }

    /// Runs `ROLLBACK TO`, which also closes the cursors declared since the savepoint.
    pub(crate) fn rollback_to(&mut self, name: &str) -> Result<(), SqlError> {
        let savepoint = self.txn.rollback_to(&mut self.settings, name)?;
        self.returned_to_savepoint(savepoint);
        Ok(())
    }

    /// Commits the implicit transaction, if there is one.
    ///
    /// # Errors
    /// Any error of a commit, such as `40001`, `23505` or `40003`.
    pub async fn finish_implicit(&mut self) -> Result<(), SqlError> {
        match self.try_finish_implicit() {
            true => Ok(()),
            false => Box::pin(self.commit_implicit()).await,
        }
    }

    /// Like [`Self::finish_implicit`], if there is nothing to commit. Returns whether that was so.
    pub fn try_finish_implicit(&mut self) -> bool {
        self.take_over_settings();
        let has_no_actions =
            self.cursors.is_empty() && self.temporary.on_commit.current().is_empty();
        let only_reads = |open: &Open| {
            !open.txn.has_writes()
                && !open.schema.has_changes()
                && !open.usage.locks.has_lease()
                && open.token.is_none()
                && open.txn.assigned_id().is_none()
                && open.deferred.is_empty()
                && open.notifications.is_unused()
                // In the extended protocol, a client may act on its row locks before `Sync`.
                && (self.situation.is_text || open.txn.row_lock_count() == 0)
        };
        match std::mem::replace(&mut self.txn.state, State::Idle) {
            State::Implicit(open) if has_no_actions && only_reads(&open) => {
                self.recorder.end_statement(&open.txn);
                let before = (self.recorder.now(), open.txn.costs());
                self.recorder.commit(before, &open.txn, &Ok(Committed::Nothing));
                self.txn.retire(open);
                self.transaction_ended(true);
                true
            }
            State::Idle => {
                self.transaction_ended(true);
                self.txn.locks.back_to(0);
                true
            }
            other => {
                self.txn.state = other;
                self.txn.in_block()
            }
        }
    }

    async fn commit_implicit(&mut self) -> Result<(), SqlError> {
        if matches!(self.txn.state, State::Implicit(_))
            && let Err(error) = self.before_commit().await
        {
            self.fail();
            return Err(error);
        }
        match std::mem::replace(&mut self.txn.state, State::Idle) {
            State::Implicit(open) => {
                self.recorder.end_statement(&open.txn);
                let txn = open.txn.clone();
                let done = self.commit_open(open).await;
                // Release the row locks even if something still refers to the transaction.
                txn.end();
                drop(txn);
                self.transaction_ended(done.is_ok());
                done.map(|open| open.into_iter().for_each(|open| self.txn.retire(open)))
            }
            other => {
                if matches!(other, State::Idle) {
                    self.transaction_ended(true);
                    self.txn.locks.back_to(0);
                }
                self.txn.state = other;
                Ok(())
            }
        }
    }

    /// Commits an open transaction. Returns it unless it has changed the schema.
    pub(crate) async fn commit_open(
        &mut self,
        open: Box<Open>,
    ) -> Result<Option<Box<Open>>, SqlError> {
        let ingests = open.schema.has_changes() && open.txn.can_ingest_ahead();
        let committed = self.commit_and_publish(open, ingests).await;
        if ingests && committed.is_err() {
            self.gateway.schema.suspect_leak();
        }
        // An error is sent after the transaction has ended, and with it `SET LOCAL ROLE`.
        committed.map_err(|error| self.privileges().redact(&error))
    }

    /// `ingests`: the rows of new storage are ingested ahead of the commit (rule I5).
    async fn commit_and_publish(
        &mut self,
        open: Box<Open>,
        ingests: bool,
    ) -> Result<Option<Box<Open>>, SqlError> {
        if !self.cursors.is_empty() {
            Box::pin(self.cursors.before_commit(&self.settings)).await?;
        }
        self.txn.write_token(&open)?;
        open.schema.restarted.write(&open.txn, open.catalog())?;
        let notifications = open.notifications.clone();
        let notifies = !notifications.is_unused();
        if notifies {
            Box::pin(self.channels.before_commit(&self.client, &notifications, &open.txn)).await?;
        }
        let before = (self.recorder.now(), open.txn.costs());
        let has_changes = open.schema.has_changes();
        // Only a serializable transaction checks its plain reads at commit.
        if (has_changes || open.txn.has_writes())
            && open.txn.isolation() != IsolationLevel::Serializable
        {
            open.forget_reads();
        }
        let mut base = None;
        if has_changes {
            // A thaw changes the catalog, so it cannot follow this transaction's turn to do so.
            Box::pin(self.gateway.schema.thaw_written((&open.txn, &open.pin), false)).await?;
            let changes = (&open.schema, &*open.usage.first_catalog);
            keep_reads_of_destroyed(&open.txn, changes, &self.txn.locks)?;
            let steps = self.gateway.schema.record_steps(&open.txn, &open.schema, &open.holds);
            let steps = Box::pin(steps).await?;
            if ingests {
                Box::pin(open.txn.ingest_ahead()).await?;
            }
            let writer = (&*open.txn, self.advisory.session());
            let written = self.gateway.schema.write_changes(writer, &open.schema, &open.holds);
            let newest = &base.insert(Box::pin(written).await?).catalog;
            steps.finish(&open.txn, (&open.schema, newest), &self.txn.locks)?;
        }
        // A commit with writes validates the locks itself.
        if !open.txn.has_writes() && self.advisory.is_in_doubt() {
            Box::pin(self.advisory.settle_doubt()).await?;
        }
        let tables = &self.txn.locks;
        // The statement may have taken a lost lock again.
        self.advisory.check()?;
        let advisory_checks = self.advisory.commit_checks();
        let locks = HeldLocks { tables, advisory_checks, base: base.as_ref() };
        let done = self.gateway.commit(&open.txn, &open.pin, Some(locks)).await;
        self.recorder.commit(before, &open.txn, &done);
        if done? == Committed::InRanges && !has_changes {
            self.recorder.committed_in_ranges(&open.txn, open.catalog());
        }
        let left = match base {
            Some(base) => Box::pin(self.publish_changes(*open, base.catalog.version() + 1))
                .await
                .map(|()| None),
            None => Ok(Some(open)),
        };
        if notifies {
            Box::pin(self.channels.after_commit(&notifications)).await;
        }
        if left.is_err() {
            // Only the announcement has failed, so the error must find nothing to undo.
            self.transaction_ended(true);
        }
        left
    }

    /// Announces the schema changes that a transaction has committed as this version.
    async fn publish_changes(&mut self, mut open: Open, version: u64) -> Result<(), SqlError> {
        // The next schema change need not wait for the announcement of this one.
        open.txn.end();
        open.holds.committed();
        // The barrier would wait for our own pin.
        drop(open.pin);
        let attached = std::mem::take(&mut open.schema.attached);
        let told =
            Box::pin(self.gateway.schema.publish(open.schema, version, &self.txn.locks)).await;
        drop(open.table_locks);
        self.txn.locks.released().await;
        if let Err(error) = Box::pin(self.index_partitions(&attached)).await {
            let message = format!("a new partition lacks an index: {}", error.message);
            self.notices.warn(error.sqlstate, message);
        }
        told
    }

    /// Checks deferred constraints and runs `ON COMMIT` actions.
    pub(crate) async fn before_commit(&mut self) -> Result<(), SqlError> {
        self.check_deferred(true).await?;
        if !self.temporary.on_commit.current().is_empty() {
            Box::pin(self.empty_temporary()).await?;
        }
        Ok(())
    }

    /// `SET CONSTRAINTS`
    pub(crate) async fn set_constraints(
        &mut self,
        names: &[Vec<String>],
        deferred: bool,
    ) -> Result<Outcome, SqlError> {
        let catalog = self.txn.catalog();
        let mut constraints = Vec::new();
        for name in names {
            let path = &self.planner_settings.path;
            constraints.extend(constraints_named(&catalog, path, name, deferred)?);
        }
        self.warn_outside_a_block("SET CONSTRAINTS");
        self.join_transaction();
        if let State::Block(open) | State::Implicit(open) = &self.txn.state {
            open.deferred.set(&constraints, deferred);
        }
        if !deferred {
            self.check_deferred(false).await?;
        }
        Ok(tag("SET CONSTRAINTS"))
    }

    /// Checks deferred constraints that are now immediate, or all of them if `all` is set.
    pub(super) async fn check_deferred(&mut self, all: bool) -> Result<(), SqlError> {
        let (State::Block(open) | State::Implicit(open)) = &self.txn.state else { return Ok(()) };
        let deferred = open.deferred.clone();
        if deferred.is_empty() {
            return Ok(());
        }

        let check =
            async |run: Run| supervised(&*run.session, deferred::check(&deferred, all, &run)).await;
        // An error is sent after the transaction has ended, and with it `SET LOCAL ROLE`.
        let checked = Box::pin(self.with_routines(&Demands::default(), check)).await;
        checked.map_err(|error| self.privileges().redact(&error))
    }
}
