//! `PREPARE TRANSACTION`, `COMMIT PREPARED` and `ROLLBACK PREPARED` (rules P17 to P20).

use std::collections::BTreeSet;

use quorate_kvclient::commit::Committed;
use quorate_kvclient::prepared::check_name;
use quorate_kvclient::table_locks::TableLock;
use quorate_planner::catalog::ObjectId;
use quorate_planner::catalog::store::impact::{is_object, is_of_session};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::syntax::locking::IsolationLevel;

use crate::executor::Executor;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::settings::system_count;
use crate::executor::transaction::{Open, State};

const LIMIT_SETTING: &str = "max_prepared_transactions";

/// The table locks that a transaction keeps while it is prepared.
fn tables_of(open: &Open) -> Vec<TableLock> {
    let all = open.usage.locks.held().into_iter().chain(open.pin.uses());
    Vec::from_iter(BTreeSet::from_iter(all.filter(|(tag, _)| is_object(*tag))))
}

impl Executor {
    fn database_id(&self) -> ObjectId {
        self.gateway.catalog().current().database_id(self.client.home.as_deref())
    }

    /// Runs `PREPARE TRANSACTION`. The block ends as with `COMMIT`, also if this fails.
    pub(super) async fn prepare_transaction(&mut self, name: &str) -> SqlResult<Outcome> {
        if self.txn.is_implicit() {
            // As in PostgreSQL, the earlier statements of the text are prepared.
            let text = "there is no transaction in progress";
            self.notices.warn(SqlState::NO_ACTIVE_SQL_TRANSACTION, text);
        } else if !matches!(self.txn.state, State::Block(_)) {
            return self.rollback(false);
        }
        let checked = self.check_deferred(true).await;
        let (State::Block(open) | State::Implicit(open)) =
            std::mem::replace(&mut self.txn.state, State::Idle)
        else {
            return Err(SqlError::internal("the transaction has ended before its PREPARE"));
        };
        let before = (self.recorder.now(), open.txn.costs());
        let result = match checked {
            // An error is sent after the transaction has ended, and with it `SET LOCAL ROLE`.
            Ok(()) => self.promise(&open, name).await.map_err(|why| self.privileges().redact(&why)),
            Err(error) => Err(error),
        };
        self.recorder.commit(before, &open.txn, &result.clone().map(|()| Committed::InRanges));
        let is_plain = open.is_plain();
        let txn = open.txn.clone();
        let token = open.token.clone();
        drop(open);
        match result {
            Err(error) if is_plain && txn.has_writes() && self.replays_after(&error) => {
                self.txn.state = State::Block(self.txn.replace_block(&txn, token, true));
                Err(error)
            }
            result => {
                txn.end();
                self.transaction_ended(result.is_ok());
                result.map(|()| tag("PREPARE TRANSACTION"))
            }
        }
    }

    /// Refuses what only the session could keep or do until the commit.
    fn check_may_prepare(&mut self, open: &Open) -> SqlResult<()> {
        let tables = tables_of(open);
        let reasons = [
            (
                tables.iter().any(|(id, _)| is_of_session(open.catalog(), *id)),
                "has operated on temporary objects",
            ),
            (open.schema.has_changes() || open.holds.count() > 0, "has changed the schema"),
            (open.txn.isolation() == IsolationLevel::Serializable, "is SERIALIZABLE"),
            (!open.notifications.is_unused(), "has executed LISTEN, UNLISTEN, or NOTIFY"),
            (self.cursors.has_new_held(), "has created a cursor WITH HOLD"),
            (self.advisory.holds_any_in_txn(), "holds a transaction-level advisory lock"),
            (
                open.usage.locks.has_lease() || tables.iter().any(|(_, mode)| !mode.is_weak()),
                "has locked a table in a mode above ROW EXCLUSIVE",
            ),
        ];
        match reasons.into_iter().find(|(applies, _)| *applies) {
            Some((_, reason)) => {
                let message = format!("cannot PREPARE a transaction that {reason}");
                Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
            }
            None => Ok(()),
        }
    }

    /// Transactions that are prepared at the same moment may exceed the limit together.
    async fn check_prepared_limit(&self) -> SqlResult<()> {
        let limit = system_count(&self.gateway.catalog().current(), LIMIT_SETTING);
        if limit == 0 {
            let message = "prepared transactions are disabled";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint(format!("Set {LIMIT_SETTING} to a nonzero value.")));
        }
        if self.gateway.kv().count_prepared().await? >= limit as u64 {
            let message = "maximum number of prepared transactions reached";
            return Err(SqlError::new(SqlState::OUT_OF_MEMORY, message)
                .with_hint(format!("Increase {LIMIT_SETTING} (currently {limit}).")));
        }
        Ok(())
    }

    /// Stores the transaction, with the checks that come before a commit.
    async fn promise(&mut self, open: &Open, name: &str) -> SqlResult<()> {
        self.check_may_prepare(open)?;
        check_name(name)?;
        let gateway = self.gateway.clone();
        let Open { txn, pin, .. } = open;
        self.check_prepared_limit().await?;
        txn.write_undated_tokens(open.token.as_ref())?;
        open.forget_reads();
        let mut preparation =
            txn.preparation(name, (self.privileges().role, self.database_id()))?;
        self.advisory.check()?;
        preparation.validate(self.advisory.commit_checks());
        gateway.check_clock()?;
        txn.check_clock()?;
        if gateway.catalog().has_references() {
            gateway.schema.thaw_written((txn, pin), false).await?;
        }
        if !gateway.catalog().is_fresh() {
            gateway.catalog().refresh().await?;
        }
        let (start, epoch) = pin.begin_commit()?;
        // After the start is chosen: a later fence refuses the promise (rule P6).
        open.usage.locks.check()?;
        preparation.keep_definitions(&tables_of(open), pin.catalog_version());
        preparation.promise(start, epoch, pin.hold()).await
    }

    /// Runs `COMMIT PREPARED` or `ROLLBACK PREPARED`.
    pub(super) async fn finish_prepared(
        &mut self,
        name: &str,
        commits: bool,
    ) -> SqlResult<Outcome> {
        let statement = if commits { "COMMIT PREPARED" } else { "ROLLBACK PREPARED" };
        self.restrictions().outside_a_block(statement)?;
        self.gateway.check_clock()?;
        let kv = self.gateway.kv().clone();
        let prepared = kv.prepared_named(name).await?;
        let is_superuser = self.privileges().is_superuser();
        if prepared.owner != self.privileges().role && !is_superuser {
            let message = "permission denied to finish prepared transaction";
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
                .with_hint("Must be superuser or the user that prepared the transaction."));
        }
        if prepared.database != self.database_id() {
            // A database may have been dropped while the transaction was being prepared.
            let catalog = self.gateway.catalog().refresh().await?.of(&None);
            if catalog.all_databases("").iter().any(|(id, _)| *id == prepared.database) {
                let message = "prepared transaction belongs to another database";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(
                    "Connect to the database where the transaction was prepared to finish it.",
                ));
            }
        }
        kv.finish_prepared(prepared, commits).await.map(|()| tag(statement))
    }
}
