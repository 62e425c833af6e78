//! Statements a session carries out by itself: transactions, settings, schema changes.

use std::sync::Arc;

use quorate_planner::catalog::databases::DatabaseOp;
use quorate_planner::catalog::{DdlOp, TableId};
use quorate_planner::copy::Copy;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::exec::advisory::AdvisoryAccess;
use quorate_planner::parse::{
    LockTable, SplitTarget, StatementKind, key_prefix, parse, split_keys,
};
use quorate_proto::OLDEST_FORMAT;

use super::rows::text_columns;
use super::settings::spelled;
use super::tokens::TOKEN_SETTING;
use super::{Executor, OutColumn, Outcome, Params, Ready, RowSource, State, reports};
use crate::schema::in_block::Block;

/// Columns of `SHOW`.
pub(super) fn show_columns(name: Option<&str>) -> Result<Arc<[OutColumn]>, SqlError> {
    Ok(match name {
        Some(name) if let Some(columns) = reports::columns(name) => text_columns(columns),
        Some(name) => text_columns(&[&spelled(name)?]),
        None => text_columns(&["name", "setting", "description"]),
    })
}

/// A command that is done.
pub(super) fn tag(tag: impl Into<String>) -> Outcome {
    Outcome::Command { tag: tag.into(), rows: None }
}

impl Executor {
    /// Carries out a statement that is no plan.
    pub(super) async fn command(&mut self, ready: &Arc<Ready>) -> Result<Outcome, SqlError> {
        match &ready.statement.kind {
            StatementKind::Empty | StatementKind::Plan | StatementKind::Execute { .. } => {
                Ok(Outcome::Empty)
            }
            // The connection keeps what was prepared.
            StatementKind::Prepare { .. } => Ok(tag("PREPARE")),
            StatementKind::Ddl(op) => self.ddl(op).await,
            StatementKind::Copy(copy) => Box::pin(self.copy(&ready.statement, copy)).await,
            StatementKind::Declare(_) => Err(SqlError::internal("it has a query")),
            StatementKind::Fetch(fetch) => self.fetch(fetch).await,
            StatementKind::CloseCursor(name) => self.close(name.as_deref()),
            StatementKind::Begin(modes) => self.begin(modes, &ready.statement.text),
            StatementKind::Commit(chain) => self.commit(*chain).await,
            StatementKind::Rollback(chain) => self.rollback(*chain),
            StatementKind::Savepoint(name) => self.savepoint(name),
            StatementKind::RollbackTo(name) => self.rollback_to(name),
            StatementKind::Release(name) => self.release(name),
            StatementKind::SetTransaction(modes) => {
                if !self.warn_outside_a_block("SET TRANSACTION") {
                    self.set_modes(modes, "transaction", true)?;
                }
                Ok(tag("SET"))
            }
            StatementKind::SetCharacteristics(modes) => {
                self.set_modes(modes, "default_transaction", false)?;
                Ok(tag("SET"))
            }
            StatementKind::TxnStatus(_) => Err(SqlError::internal("it is no command")),
            StatementKind::Set(name, value, local) => {
                if name.eq_ignore_ascii_case(TOKEN_SETTING) {
                    self.set_token(value, *local).await?;
                }
                self.set(name, value, *local)
            }
            StatementKind::Show(name) => self.show(name.as_deref()).await,
            StatementKind::Reset(name) => {
                match name {
                    Some(name) => self.set_value(name, None, false)?,
                    None => self.settings.reset_all(true),
                }
                Ok(tag("RESET"))
            }
            StatementKind::DiscardAll => self.discard_all().await,
            StatementKind::SetConstraints { names, deferred } => {
                self.set_constraints(names, *deferred).await
            }
            StatementKind::DiscardTemporary => self.discard_temporary().await,
            StatementKind::Nothing(done) => Ok(tag(*done)),
            StatementKind::Deallocate(name) => {
                self.deallocated.push(name.clone());
                Ok(tag(if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" }))
            }
            StatementKind::SplitAt(target, rows) => self.split_ranges(target, rows).await,
            StatementKind::UnsplitAt(target, rows) => {
                self.unsplit_ranges(target, rows.as_deref()).await
            }
            StatementKind::Backup(command) => Box::pin(self.backup_command(command)).await,
            StatementKind::Do(block) => Box::pin(self.do_block(block)).await,
            StatementKind::Schedule(command) => Box::pin(self.schedule_command(command)).await,
            StatementKind::Cluster(command) => Box::pin(self.cluster_command(command)).await,
            StatementKind::Channel(command) => self.channel(command),
            StatementKind::Noted(done, why) => {
                self.note(why);
                Ok(tag(done.clone()))
            }
            StatementKind::LockTable(lock) => self.lock_tables(lock).await,
            StatementKind::Maintenance(asked) => Box::pin(self.maintenance(asked)).await,
        }
    }

    async fn lock_tables(&mut self, lock: &LockTable) -> Result<Outcome, SqlError> {
        if !self.in_block() {
            let message = "LOCK TABLE can only be used in transaction blocks";
            return Err(SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
        }
        let catalog = self.catalog();
        for name in &lock.tables {
            let found = catalog.table(name).ok_or_else(|| {
                let message = format!("relation \"{name}\" does not exist");
                SqlError::new(SqlState::UNDEFINED_TABLE, message)
            })?;
            self.check_lock(found, lock.exclusive)?;
            if lock.exclusive {
                let terms = self.terms(&Arc::from("LOCK TABLE"));
                self.advisory.lock_table(found.id, terms, lock.nowait).await?;
            }
        }
        Ok(tag("LOCK TABLE"))
    }

    async fn ddl(&mut self, op: &DdlOp) -> Result<Outcome, SqlError> {
        self.check_may_write(op.tag())?;
        let (notice, op) = (crate::schema::password::notice(op), &self.issued(op)?);
        notice.iter().for_each(|notice| self.note(notice));
        if let DdlOp::Database(database) = op {
            self.outside_a_block(op.tag())?;
            self.refuse_own(database)?;
        }
        if op.format() > OLDEST_FORMAT {
            self.gateway.cluster.check_format(op.format()).await?;
        }
        let is_new = op.temporary().is_some_and(|(name, _)| !self.catalog().is_taken(name));
        let before = self.catalog();
        let done = match op.fills() {
            Some(relation) => self.make_of_query(op, relation).await?,
            None => {
                let ops = op.steps(&self.catalog())?;
                if ops.len() > 1 && self.is_idle() {
                    // All of them, or none.
                    self.begin_implicit();
                }
                for step in &ops {
                    if step.format() > op.format() {
                        self.gateway.cluster.check_format(step.format()).await?;
                    }
                    self.change_schema(&self.issued(step)?).await?;
                }
                tag(op.tag())
            }
        };
        if is_new {
            self.temporary.made(op, &self.catalog());
        }
        self.warn_of_constraints(&before).await;
        Ok(done)
    }

    /// Refuses to drop the database of the session, and to make one that is there anyway.
    fn refuse_own(&self, op: &DatabaseOp) -> Result<(), SqlError> {
        let first = |name: &str| name == self.gateway.database() || name == "postgres";
        let error = |state, message: String| Err(SqlError::new(state, message));
        match op {
            DatabaseOp::Create { name, .. } if first(name) => {
                let message = format!("database \"{name}\" already exists");
                error(SqlState::DUPLICATE_DATABASE, message)
            }
            DatabaseOp::Drop { name, .. } if *name == self.database => {
                let message = String::from("cannot drop the currently open database");
                error(SqlState::OBJECT_IN_USE, message)
            }
            DatabaseOp::Drop { name, .. } if first(name) => {
                let message = format!("the first database, {name}, cannot be dropped");
                error(SqlState::OBJECT_IN_USE, message)
            }
            _ => Ok(()),
        }
    }

    /// A table or materialized view with the rows of its query, in one transaction.
    async fn make_of_query(&mut self, op: &DdlOp, relation: &str) -> Result<Outcome, SqlError> {
        if self.is_idle() {
            self.begin_implicit();
        }
        if !self.change_schema(op).await? {
            return Ok(tag(op.tag()));
        }
        let sql = match op {
            DdlOp::CreateOf(new) => Some(new.query.sql.clone()),
            _ => {
                let catalog = self.catalog();
                let table = catalog.table(relation);
                table.and_then(|table| table.materialized.as_ref()).map(|own| own.sql.clone())
            }
        };
        let query = parse(&sql.unwrap_or_default())?.remove(0);
        let plan = self.plan(&query, &[]).await?;
        if matches!(op, DdlOp::Refresh { .. }) {
            self.check_owner_may(relation, &plan)?;
        }
        let Outcome::Rows(mut rows) = self.execute(&query, &plan, Params::new(), true).await?
        else {
            return Err(SqlError::syntax("a query is expected"));
        };
        self.planner_settings.fills = true;
        let adding = self.adding(&query, &Copy::into_table(relation));
        self.planner_settings.fills = false;
        let mut adding = adding?;
        while let Some(batch) = rows.next_batch().await? {
            self.add(&mut adding, batch).await?;
        }
        let count = self.added(adding).await?;
        Ok(match op {
            DdlOp::CreateOf(_) => tag(format!("SELECT {count}")),
            _ => tag(op.tag()),
        })
    }

    async fn discard_all(&mut self) -> Result<Outcome, SqlError> {
        self.outside_a_block("DISCARD ALL")?;
        self.settings.reset_all(false);
        self.advisory.unlock_all();
        self.unlisten();
        self.sequences = std::sync::Arc::default();
        self.discard_temporary().await?;
        self.deallocated.push(None);
        Ok(tag("DISCARD ALL"))
    }

    /// Whether a statement has no effect because there is no block, of which the client is told.
    pub(super) fn warn_outside_a_block(&mut self, what: &str) -> bool {
        if self.in_block() {
            return false;
        }
        let text = format!("{what} can only be used in transaction blocks");
        self.warn(SqlState::NO_ACTIVE_SQL_TRANSACTION, text);
        true
    }

    /// Whether it changed anything.
    pub(super) async fn change_schema(&mut self, op: &DdlOp) -> Result<bool, SqlError> {
        self.change_schema_as(self.role(), op).await
    }

    /// The same with the rights of another role.
    pub(super) async fn change_schema_as(
        &mut self,
        role: TableId,
        op: &DdlOp,
    ) -> Result<bool, SqlError> {
        if self.situation.in_list && self.is_idle() {
            self.begin_implicit();
        }
        self.next_statement(&Arc::from("a change of the schema"));
        if let State::Implicit(open) = &self.state {
            // The next statement is not to lock what this one writes: a change of the schema waits
            // for nobody, so nobody is to wait for it.
            open.txn.lock_before_writing();
        }
        let (notices, changed) = match &mut self.state {
            State::Block(open) | State::Implicit(open) => {
                let super::Open { txn, pin, schema: pending, held, .. } = open;
                let releases = &self.releases;
                let block = Block { txn, pin, pending, held, releases };
                self.gateway.schema.change_in_block(block, op, role).await?
            }
            State::Idle | State::Failed(_) => {
                let home = Some(&self.home);
                (self.gateway.schema.change_as(op.clone(), home, role).await?, true)
            }
        };
        notices.iter().for_each(|notice| self.note(notice));
        Ok(changed)
    }

    /// Prepared statements to forget since the last call; `None`: all.
    pub fn take_deallocated(&mut self) -> Vec<Option<String>> {
        std::mem::take(&mut self.deallocated)
    }

    /// Not beside other statements either, with which it would have to be taken back.
    pub(super) fn outside_a_block(&self, what: &str) -> Result<(), SqlError> {
        if self.situation.in_list || !self.is_idle() {
            return Err(SqlError::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                format!("{what} cannot run inside a transaction block"),
            )
            .with_hint("End the transaction first."));
        }
        Ok(())
    }

    async fn show(&self, name: Option<&str>) -> Result<Outcome, SqlError> {
        let report = match name {
            Some(name) => self.report(name).await?,
            None => None,
        };
        let rows = match name {
            _ if let Some(report) = report => report,
            Some(name) => {
                let value = self.shown(name)?;
                RowSource::of_texts(&[&spelled(name)?], vec![vec![value]])?
            }
            None => {
                let row =
                    |(name, value): (&str, String)| vec![name.to_string(), value, String::new()];
                let rows = self.settings.all().into_iter().map(row).collect();
                RowSource::of_texts(&["name", "setting", "description"], rows)?
            }
        };
        Ok(Outcome::Command { tag: String::from("SHOW"), rows: Some(rows) })
    }

    async fn split_ranges(
        &mut self,
        target: &SplitTarget,
        rows: &[Vec<Option<String>>],
    ) -> Result<Outcome, SqlError> {
        self.outside_a_block("SPLIT AT")?;
        self.check_superuser("split ranges")?;
        let catalog = self.gateway.catalog().refresh().await?.of(&self.home);
        let keys = split_keys(&catalog, target, rows)?;
        self.gateway.cluster.split_at(keys).await?;
        Ok(altered(target))
    }

    async fn unsplit_ranges(
        &mut self,
        target: &SplitTarget,
        rows: Option<&[Vec<Option<String>>]>,
    ) -> Result<Outcome, SqlError> {
        self.outside_a_block("UNSPLIT")?;
        self.check_superuser("merge ranges")?;
        let catalog = self.gateway.catalog().refresh().await?.of(&self.home);
        if let Some(rows) = rows {
            self.gateway.cluster.unsplit_at(split_keys(&catalog, target, rows)?).await?;
        } else {
            let prefix = key_prefix(&catalog, target)?;
            let end = quorate_txn::keys::prefix_end(&prefix);
            self.gateway.cluster.unsplit_all(&prefix, &end).await?;
        }
        Ok(altered(target))
    }
}

fn altered(target: &SplitTarget) -> Outcome {
    tag(match target {
        SplitTarget::Table(_) => "ALTER TABLE",
        SplitTarget::Index(_) => "ALTER INDEX",
    })
}
