//! The end of a transaction: what is looked at and done before it commits, and the commit.

use quorate_planner::dml::deferred;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::full_name::local;
use quorate_planner::parse::parse;

use super::commands::tag;
use super::open::Open;
use super::{Executor, Outcome, State};
use crate::schema::bulk_load::{Filled, is_unknown};

impl Executor {
    /// Commits the implicit transaction, if there is one.
    ///
    /// # Errors
    /// `40001`, `23505`, `40003` and what else a commit can say.
    pub async fn finish_implicit(&mut self) -> Result<(), SqlError> {
        self.take_over_settings();
        if matches!(self.state, State::Implicit(_))
            && let Err(error) = self.before_commit().await
        {
            self.fail();
            return Err(error);
        }
        match std::mem::replace(&mut self.state, State::Idle) {
            State::Implicit(open) => {
                let (now, costs) = (self.monotonic(), open.txn.costs());
                self.current.ended(now, costs);
                let txn = open.txn.clone();
                let done = self.commit_open(open).await;
                // Whatever still holds its rows: they are others' now.
                txn.end();
                self.settings.transaction_ended(done.is_ok());
                self.end_cursors(done.is_ok());
                done
            }
            other => {
                if matches!(other, State::Idle) {
                    self.settings.transaction_ended(true);
                }
                self.state = other;
                Ok(())
            }
        }
    }

    /// Commits what is open.
    pub(super) async fn commit_open(&mut self, mut open: Open) -> Result<(), SqlError> {
        self.cursors.before_commit().await?;
        self.write_token(&open)?;
        let notifications = open.notifications.clone();
        if !notifications.is_empty() || !notifications.channels().is_empty() {
            Box::pin(self.before_saying(&notifications, &open.txn)).await?;
        }
        let before = (self.monotonic(), open.txn.costs());
        let done = self.gateway.commit(&open.txn, &open.pin).await;
        let after = (self.monotonic(), open.txn.costs());
        self.current.commit(before, after, done.clone().map_err(|error| error.to_string()));
        if done.as_ref().is_ok_and(|done| *done != crate::Committed::Nothing) {
            self.gateway.measured.commits.note(after.0.saturating_sub(before.0));
        }
        if done.as_ref().map_or_else(is_unknown, |_| true) {
            open.filled.iter_mut().for_each(Filled::keep);
        }
        done?;
        if open.schema.catalog.is_some() {
            // The barrier would wait for our own pin.
            drop(open.pin);
            let late = Box::pin(self.gateway.schema.publish(open.schema)).await;
            late.iter().for_each(|late| self.note(late));
        }
        self.after_saying(&notifications).await;
        Ok(())
    }

    /// What is to be done before the transaction commits.
    pub(super) async fn before_commit(&mut self) -> Result<(), SqlError> {
        self.check_deferred(true).await?;
        self.empty_temporary().await
    }

    /// `SET CONSTRAINTS`
    pub(super) async fn set_constraints(
        &mut self,
        names: &[String],
        deferred: bool,
    ) -> Result<Outcome, SqlError> {
        let catalog = self.catalog();
        for name in names {
            let keys = catalog.tables().flat_map(|table| &table.foreign_keys);
            let keys = keys.map(|key| (key.name.as_str(), key.deferrable));
            let indexes = catalog.tables().flat_map(|table| &table.indexes);
            let indexes = indexes.map(|index| (local(&index.name), index.deferred.is_some()));
            let Some((_, deferrable)) = keys.chain(indexes).find(|(own, _)| own == name) else {
                let message = format!("constraint \"{name}\" does not exist");
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
            };
            if !deferrable {
                let message = format!("constraint \"{name}\" is not deferrable");
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
        }
        if self.warn_outside_a_block("SET CONSTRAINTS") {
            return Ok(tag("SET CONSTRAINTS"));
        }
        if let State::Block(open) | State::Implicit(open) = &self.state {
            open.deferred.set(names, deferred);
        }
        if !deferred {
            self.check_deferred(false).await?;
        }
        Ok(tag("SET CONSTRAINTS"))
    }

    /// Looks at foreign keys that had to wait; `all`: also those that could go on waiting.
    async fn check_deferred(&mut self, all: bool) -> Result<(), SqlError> {
        let (State::Block(open) | State::Implicit(open)) = &self.state else { return Ok(()) };
        let deferred = open.deferred.clone();
        if deferred.is_empty() {
            return Ok(());
        }
        let statement = parse("SET CONSTRAINTS ALL IMMEDIATE")?.swap_remove(0);
        let mut context = self.writing(&statement)?;
        if all {
            context.session.deferred = None;
        }
        deferred::check(&deferred, &context).await
    }
}
