//! Transaction modes: isolation level, read-only, deferrable and `AS OF SYSTEM TIME`.

use std::time::Duration;

use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::functions::transactions::snapshot_timestamp;
use quorate_planner::parse::{AsOf, IsolationLevel, Statement};
use quorate_planner::types::style;
use quorate_proto::Timestamp;

use super::open::Open;
use super::{State, Transaction};
use crate::executor::settings::SessionSettings;

/// The modes of a transaction, which `AND CHAIN` passes on.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Modes {
    /// The level as the setting spells it.
    pub(crate) isolation: String,
    /// A statement or a setting has named it (rule R7).
    pub(crate) is_level_chosen: bool,
    pub(crate) read_only: bool,
    pub(crate) deferrable: bool,
    pub(crate) as_of: Option<Timestamp>,
}

pub(crate) fn on_or_off(on: bool) -> &'static str {
    if on { "on" } else { "off" }
}

pub(crate) fn spelled(level: IsolationLevel) -> &'static str {
    match level {
        IsolationLevel::ReadCommitted => "read committed",
        IsolationLevel::RepeatableRead => "repeatable read",
        IsolationLevel::Serializable => "serializable",
    }
}

fn too_late(message: &str) -> SqlError {
    SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message)
}

impl Transaction {
    /// The modes of the open transaction, or of the next one.
    pub(crate) fn modes(&self, settings: &SessionSettings) -> Modes {
        if let State::Failed(_) = &self.state {
            // The block's settings may have been restored already.
            return self.failed_modes.clone();
        }
        let of = |name: &str| settings.get(name).unwrap_or_default();
        let mut isolation = of("transaction_isolation");
        let (mut as_of, mut is_level_chosen) = (None, settings.cached().is_default_level_chosen);
        if let State::Implicit(open) | State::Block(open) = &self.state {
            (as_of, is_level_chosen) = (open.txn.as_of(), open.txn.is_level_chosen());
            // The level of a running transaction is fixed.
            let level = open.txn.isolation();
            if level != settings.cached().isolation {
                isolation = spelled(level).to_owned();
            }
        }
        Modes {
            isolation,
            is_level_chosen,
            read_only: settings.cached().read_only,
            deferrable: of("transaction_deferrable") == "on",
            as_of,
        }
    }

    /// The modes without the changes that were made under a savepoint.
    pub(crate) fn modes_after_rollback(&self, settings: &SessionSettings) -> Modes {
        let Some(first) = self.open().and_then(|open| open.savepoints.first()) else {
            return self.modes(settings);
        };
        let mut before = settings.clone();
        before.back_to(&first.settings);
        self.modes(&before)
    }

    /// Applies modes to the block that has just begun.
    pub(crate) fn apply_modes(
        &self,
        settings: &mut SessionSettings,
        modes: &Modes,
    ) -> Result<(), SqlError> {
        let mut set = |name, value| settings.set(name, Some(value), true, true);
        set("transaction_isolation", modes.isolation.as_str())?;
        set("transaction_read_only", on_or_off(modes.read_only))?;
        set("transaction_deferrable", on_or_off(modes.deferrable))?;
        let State::Block(open) = &self.state else { return Ok(()) };
        open.txn.set_isolation(settings.cached().isolation)?;
        open.txn.set_level_chosen(modes.is_level_chosen);
        modes.as_of.map_or(Ok(()), |timestamp| open.txn.set_as_of(timestamp))
    }

    /// Sets a per-transaction setting of a block, of a query text or of a pipeline.
    pub(crate) fn set_mode(
        &self,
        settings: &mut SessionSettings,
        name: &str,
        value: Option<&str>,
        local: bool,
    ) -> Result<(), SqlError> {
        let mut changed = settings.clone();
        // A block no longer follows the default.
        let default = changed.get(&format!("default_{name}"))?;
        let value = value.unwrap_or(&default);
        changed.set(name, Some(value), local, true)?;
        if let State::Implicit(open) | State::Block(open) = &self.state {
            if name == "transaction_isolation" {
                if changed.builtin(name) != settings.builtin(name) {
                    check_is_early(open, "ISOLATION LEVEL")?;
                }
                open.txn.set_isolation(changed.cached().isolation)?;
                open.txn.set_level_chosen(true);
            }
            if name == "transaction_deferrable" {
                check_is_early(open, "[NOT] DEFERRABLE")?;
            }
            if settings.cached().read_only && !changed.cached().read_only {
                may_write_again(open)?;
            }
        }
        *settings = changed;
        Ok(())
    }

    pub(crate) fn is_historical(&self) -> bool {
        match &self.state {
            State::Implicit(open) | State::Block(open) => open.txn.as_of().is_some(),
            State::Idle | State::Failed(_) => false,
        }
    }

    /// Applies a statement's `AS OF SYSTEM TIME`, which requires an implicit transaction. Other
    /// statements of that transaction must have the clause too, since they would read the same
    /// timestamp.
    pub(crate) fn apply_as_of(
        &self,
        settings: &SessionSettings,
        statement: &Statement,
    ) -> Result<(), SqlError> {
        match (&statement.as_of, &self.state) {
            (Some(as_of), State::Implicit(_)) => self.set_as_of(settings, as_of),
            (Some(_), _) => Err(too_late(
                "AS OF SYSTEM TIME of a block is said in its BEGIN or SET TRANSACTION",
            )),
            (None, State::Implicit(open)) if open.txn.as_of().is_some() => {
                Err(SqlError::unsupported(
                    "statements with and without AS OF SYSTEM TIME in one transaction",
                ))
            }
            (None, _) => Ok(()),
        }
    }

    /// Whether the statement that begins now needs a certain snapshot before its first read (rule
    /// R10). One that `is_streamed` sends its rows as it reads them.
    pub(crate) fn needs_certain_snapshot(
        &self,
        settings: &SessionSettings,
        is_streamed: bool,
    ) -> bool {
        let cached = settings.cached();
        let is_wanted = is_streamed || cached.read_only || cached.has_certain_snapshots;
        let Some(Open { txn, .. }) = self.open().filter(|_| is_wanted) else { return false };
        let is_block = self.in_block() && !self.is_block_implicit;
        let is_deferrable = || {
            cached.read_only
                && txn.isolation() == IsolationLevel::Serializable
                && settings.builtin("transaction_deferrable") == "on"
        };
        let has_one_snapshot = is_block && txn.isolation() != IsolationLevel::ReadCommitted;
        (is_streamed || has_one_snapshot || is_deferrable())
            && txn.takes_snapshot()
            && txn.as_of().is_none()
    }

    /// The open block, if it can still import a snapshot.
    pub(crate) fn importing_block(&self) -> Result<&Open, SqlError> {
        let open = match &self.state {
            State::Block(open) if open.txn.isolation() != IsolationLevel::ReadCommitted => open,
            _ => {
                let message = "a snapshot-importing transaction must have isolation level \
                    SERIALIZABLE or REPEATABLE READ";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
        };
        if open.txn.has_begun() || open.txn.as_of().is_some() || !open.savepoints.is_empty() {
            return Err(too_late("SET TRANSACTION SNAPSHOT must be called before any query"));
        }
        Ok(open)
    }

    /// `SET TRANSACTION SNAPSHOT`: the block reads the timestamp that another has exported.
    pub(crate) async fn import_snapshot(&self, name: &str) -> Result<(), SqlError> {
        let open = self.importing_block()?;
        let timestamp = Timestamp(snapshot_timestamp(name)?);
        let clock = self.kv.clock();
        // The exporter's clock may be ahead of this one, but no read may be (rule T1).
        if timestamp > clock.physical().bound_after(clock.max_offset()) {
            let message = format!("snapshot \"{name}\" does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        }
        runtime::wait_until_passed(clock, timestamp).await;
        open.txn.set_as_of(timestamp)
    }

    /// Whether a statement reads a historical timestamp.
    pub(crate) fn reads_history(&self, statement: &Statement) -> bool {
        self.is_historical() || statement.as_of.is_some()
    }

    /// Makes the open transaction read a historical timestamp.
    pub(crate) fn set_as_of(
        &self,
        settings: &SessionSettings,
        as_of: &AsOf,
    ) -> Result<(), SqlError> {
        let (State::Implicit(open) | State::Block(open)) = &self.state else { return Ok(()) };
        if !open.savepoints.is_empty() {
            return Err(too_late("AS OF SYSTEM TIME must be set before the first savepoint"));
        }
        let now = self.kv.clock().physical().to_micros();
        let timestamp = style::with(settings.style(), || as_of.moment(now))?;
        let since_1970 = u64::try_from(timestamp).unwrap_or(0);
        open.txn.set_as_of(Timestamp::from_duration(Duration::from_micros(since_1970)))
    }
}

/// Checks that a mode which holds for the whole transaction may still be set.
fn check_is_early(open: &Open, mode: &str) -> Result<(), SqlError> {
    if open.txn.has_begun() {
        return Err(too_late(&format!("SET TRANSACTION {mode} must be called before any query")));
    }
    if !open.savepoints.is_empty() {
        let message = format!("SET TRANSACTION {mode} must not be called in a subtransaction");
        return Err(too_late(&message));
    }
    Ok(())
}

/// Checks that a read-only block may become read-write.
fn may_write_again(open: &Open) -> Result<(), SqlError> {
    if !open.savepoints.is_empty() {
        return Err(too_late(
            "cannot set transaction read-write mode inside a read-only transaction",
        ));
    }
    if open.txn.has_begun() {
        return Err(too_late("transaction read-write mode must be set before any query"));
    }
    Ok(())
}
