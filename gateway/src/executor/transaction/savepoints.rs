//! Savepoints of a block: `SAVEPOINT`, `ROLLBACK TO`, `RELEASE`.

use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::syntax::locking::IsolationLevel;
use quorate_services::schema::in_block::PendingSchema;

use super::marks::WorkMark;
use super::open::Open;
use super::{State, Transaction};
use crate::executor::settings::{Saved, SessionSettings};

/// The state that `ROLLBACK TO` restores.
pub(crate) struct Savepoint {
    name: String,
    /// The savepoint's number within the session.
    number: u64,
    mark: WorkMark,
    row_lock_count: usize,
    table_lock_count: usize,
    advisory_lock_count: u64,
    hold_count: usize,
    pub(super) settings: Saved,
    schema: PendingSchema,
}

impl Savepoint {
    /// Releases the locks acquired since the savepoint. A table that is held keeps its lock, by
    /// which others wait for the hold.
    pub(crate) fn release_locks_since(&self, open: &Open) {
        open.txn.unlock_since(self.row_lock_count);
        if open.holds.count() == self.hold_count {
            open.advisory.release_since(self.advisory_lock_count);
            let released = open.usage.locks.back_to(self.table_lock_count);
            // A serializable transaction checks at commit even the reads that it has rolled back.
            if !released.is_empty() && open.txn.isolation() != IsolationLevel::Serializable {
                open.pin.forget(&released);
            }
        }
    }
}

fn outside_a_block(what: &str) -> SqlError {
    let message = format!("{what} can only be used in transaction blocks");
    SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message)
}

/// The latest savepoint of a name hides earlier ones.
fn find(open: &Open, name: &str) -> Result<usize, SqlError> {
    open.savepoints.iter().rposition(|savepoint| savepoint.name == name).ok_or_else(|| {
        let message = format!("savepoint \"{name}\" does not exist");
        SqlError::new(SqlState::INVALID_SAVEPOINT, message)
    })
}

impl Transaction {
    pub(crate) fn savepoint(
        &mut self,
        settings: &SessionSettings,
        name: &str,
    ) -> Result<(), SqlError> {
        if !matches!(self.state, State::Block(_)) {
            return Err(outside_a_block("SAVEPOINT"));
        }
        let savepoint = self.new_savepoint(settings, name)?;
        if let State::Block(open) = &mut self.state {
            open.savepoints.push(savepoint);
        }
        Ok(())
    }

    /// A savepoint that the caller keeps.
    pub(crate) fn new_savepoint(
        &mut self,
        settings: &SessionSettings,
        name: &str,
    ) -> Result<Savepoint, SqlError> {
        self.savepoints_set += 1;
        let open = self.running()?;
        Ok(Savepoint {
            name: name.to_string(),
            number: self.savepoints_set,
            mark: open.mark(true),
            row_lock_count: open.txn.row_lock_count(),
            table_lock_count: open.usage.locks.mark(),
            advisory_lock_count: open.advisory.mark(),
            hold_count: open.holds.count(),
            settings: settings.saved(),
            schema: open.schema.clone(),
        })
    }

    /// Ends such a savepoint, and undoes its work unless that is kept. Returns its number.
    pub(crate) fn end_savepoint(
        &mut self,
        settings: &mut SessionSettings,
        savepoint: &Savepoint,
        keeps: bool,
    ) -> Result<u64, SqlError> {
        if let (State::Block(open) | State::Implicit(open), false) = (&mut self.state, keeps) {
            open.roll_back(savepoint.mark);
            savepoint.release_locks_since(open);
            open.schema = savepoint.schema.clone();
            settings.back_to_savepoint(&savepoint.settings);
        }
        self.running()?.release(savepoint.mark);
        Ok(savepoint.number)
    }

    /// Undoes everything after a savepoint, and returns its number. This also resumes a failed
    /// block.
    pub(crate) fn rollback_to(
        &mut self,
        settings: &mut SessionSettings,
        name: &str,
    ) -> Result<u64, SqlError> {
        let (State::Block(open) | State::Failed(Some(open))) = &mut self.state else {
            return Err(match self.state {
                State::Failed(None) => {
                    let message = format!("savepoint \"{name}\" does not exist");
                    SqlError::new(SqlState::INVALID_SAVEPOINT, message)
                }
                _ => outside_a_block("ROLLBACK TO SAVEPOINT"),
            });
        };
        let at = find(open, name)?;
        // The savepoint itself stays.
        open.savepoints.truncate(at + 1);
        let savepoint = &open.savepoints[at];
        open.roll_back(savepoint.mark);
        savepoint.release_locks_since(open);
        open.schema = savepoint.schema.clone();
        settings.back_to_savepoint(&savepoint.settings);
        let number = savepoint.number;
        self.undone_since = Some(number);
        self.state = match std::mem::replace(&mut self.state, State::Idle) {
            State::Failed(Some(open)) => State::Block(open),
            other => other,
        };
        Ok(number)
    }

    /// Whether a table was created or truncated since the latest savepoint, or without one in the
    /// transaction.
    pub(crate) fn has_new_storage(&self, table: ObjectId) -> bool {
        let earlier = match self.open().and_then(|open| open.savepoints.last()) {
            Some(savepoint) => savepoint.schema.view.catalog.clone(),
            None => self.store.current().of(&self.home),
        };
        let storage = |catalog: &CatalogSnapshot| Some(catalog.table_by_id(table)?.storage_id);
        storage(&earlier) != storage(&self.catalog())
    }

    /// How many savepoints the session has set so far.
    pub fn savepoints_set(&self) -> u64 {
        self.savepoints_set
    }

    /// The number of the savepoint that was rolled back to since the last call.
    pub fn take_undone_since(&mut self) -> Option<u64> {
        self.undone_since.take()
    }

    /// Keeps everything after a savepoint, except a change of the access mode.
    pub(crate) fn release(
        &mut self,
        settings: &mut SessionSettings,
        name: &str,
    ) -> Result<(), SqlError> {
        let State::Block(open) = &mut self.state else {
            return Err(outside_a_block("RELEASE SAVEPOINT"));
        };
        let at = find(open, name)?;
        open.release(open.savepoints[at].mark);
        if settings.cached().read_only {
            settings.restore(&open.savepoints[at].settings, "transaction_read_only");
        }
        open.savepoints.truncate(at);
        Ok(())
    }
}
