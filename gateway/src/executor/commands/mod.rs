//! Dispatches the statements that have no plan: transaction control, settings, DDL and so on.

mod commit;
pub(super) mod cron;
mod databases;
mod ddl;
mod declare;
mod discard;
mod events;
mod filling;
mod indexes;
mod large_objects;
mod locks;
mod pending_triggers;
mod prepared;
mod set;
mod temporary;

use std::sync::Arc;

use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::{ChannelCommand, StatementKind};
use quorate_planner::session::notify::NotifyAccess as _;

use super::Executor;
use super::admin::Admin;
use super::outcome::{Outcome, tag};
use super::statement::prepared::PreparedStatement;
use super::transaction::State;

impl Executor {
    fn admin(&mut self) -> Admin<'_> {
        Admin {
            restrictions: self.restrictions(),
            gateway: &self.gateway,
            client: &self.client,
            settings: &self.settings,
            txn: &self.txn,
            recorder: &self.recorder,
            notices: &self.notices,
        }
    }

    /// Runs a statement that has no plan.
    pub(super) async fn command(
        &mut self,
        prepared: &Arc<PreparedStatement>,
    ) -> Result<Outcome, SqlError> {
        use StatementKind as Kind;
        let prepared = &self.resolved_now(prepared).await?;
        match &prepared.statement.kind {
            Kind::Empty | Kind::Plan | Kind::Do(..) | Kind::Execute { .. } => Ok(Outcome::Empty),
            // The session stores prepared statements.
            Kind::Prepare { .. } => Ok(tag("PREPARE")),
            Kind::Ddl(_) => Box::pin(self.prepared_ddl(prepared)).await,
            Kind::Copy(copy) => Box::pin(self.copy(&prepared.statement, copy)).await,
            Kind::Declare(_) => Err(SqlError::internal("it has a query")),
            Kind::Fetch(fetch) => {
                let (tag, rows) = self.cursors.fetch(fetch, &self.settings).await?;
                Ok(Outcome::Command { tag, rows })
            }
            Kind::CloseCursor(name) => self.cursors.close(name.as_deref()).map(tag),
            Kind::Begin(modes) => self.begin(modes, &prepared.statement.text),
            Kind::Commit(chain) => self.commit(*chain).await,
            Kind::Rollback(chain) => self.rollback(*chain),
            Kind::PrepareTransaction(name) => Box::pin(self.prepare_transaction(name)).await,
            Kind::FinishPrepared { name, commits } => {
                Box::pin(self.finish_prepared(name, *commits)).await
            }
            Kind::Savepoint(name) => {
                self.txn.savepoint(&self.settings, name).map(|()| tag("SAVEPOINT"))
            }
            Kind::RollbackTo(name) => self.rollback_to(name).map(|()| tag("ROLLBACK")),
            Kind::Release(name) => {
                self.txn.release(&mut self.settings, name).map(|()| tag("RELEASE"))
            }
            Kind::SetTransaction(modes) => self.set_transaction(modes).await,
            Kind::SetCharacteristics(modes) => {
                self.set_modes(modes, "default_transaction", false)?;
                Ok(tag("SET"))
            }
            Kind::TxnStatus(_) => Err(SqlError::internal("it is no command")),
            Kind::Set(name, value, local) => self.set(name, value, *local).await,
            Kind::Show(name) => self.admin().show(name.as_deref()).await,
            Kind::Reset(name) => {
                match name {
                    Some(name) => self.set_value(name, None, false)?,
                    None => self.settings.reset_all(true),
                }
                Ok(tag("RESET"))
            }
            Kind::DiscardAll => self.discard_all().await,
            Kind::SetConstraints { names, deferred } => {
                self.set_constraints(names, *deferred).await
            }
            Kind::DiscardSequences => Ok(self.discard_sequences()),
            Kind::DiscardTemporary => {
                self.join_transaction();
                self.discard_temporary().await
            }
            Kind::Nothing(done) => Ok(tag(*done)),
            Kind::Deallocate(name) => {
                self.deallocated.push(name.clone());
                Ok(tag(if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" }))
            }
            Kind::SplitAt(target, rows) => self.admin().split_ranges(target, rows).await,
            Kind::UnsplitAt(target, rows) => {
                self.admin().unsplit_ranges(target, rows.as_deref()).await
            }
            Kind::Backup(command) => Box::pin(self.admin().backup_command(command)).await,
            Kind::Schedule(command) => Box::pin(self.admin().schedule_command(command)).await,
            Kind::Subscription(command) => {
                Box::pin(self.admin().subscription_command(command)).await
            }
            Kind::Cluster(command) => Box::pin(self.admin().cluster_command(command)).await,
            Kind::Channel(command) => self.channel(command),
            Kind::Noted(done, why) => Ok(self.noted(done, why)),
            Kind::CreateStatistics(table, name) => self.create_statistics(table, name.as_ref()),
            Kind::LockTable(lock) => {
                Box::pin(self.lock_tables(lock, &prepared.statement.text)).await
            }
            Kind::Reindex(asked) => Box::pin(self.reindex(asked)).await,
            Kind::Maintenance(asked) => Box::pin(self.admin().maintenance(asked)).await,
        }
    }

    pub(super) fn channel(&mut self, command: &ChannelCommand) -> Result<Outcome, SqlError> {
        if self.txn.is_idle() {
            self.begin_implicit();
        }
        if let State::Implicit(open) | State::Block(open) = &self.txn.state {
            match command {
                ChannelCommand::Listen(channel) => {
                    open.notifications.listen(Some(channel.clone()), true)
                }
                ChannelCommand::Unlisten(channel) => {
                    open.notifications.listen(channel.clone(), false)
                }
                ChannelCommand::Notify(channel, payload) => {
                    open.notifications.notify(channel, payload)?
                }
            }
        }
        Ok(tag(command.tag()))
    }

    /// Warns of a statement that lasts for one transaction, outside a block or a longer text.
    pub(super) fn warn_outside_a_block(&mut self, what: &str) {
        if !self.txn.in_block() && !self.situation.in_list {
            let text = format!("{what} can only be used in transaction blocks");
            self.notices.warn(SqlState::NO_ACTIVE_SQL_TRANSACTION, text);
        }
    }

    /// The prepared statements deallocated since the last call; `None` stands for all.
    pub fn take_deallocated(&mut self) -> Vec<Option<String>> {
        std::mem::take(&mut self.deallocated)
    }
}
