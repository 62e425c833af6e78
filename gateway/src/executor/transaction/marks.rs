//! Marks in an open transaction, to which a savepoint or a restarted statement rolls back.

use quorate_planner::kv::{KvTxn as _, Mark};
use quorate_planner::rows::write::queue::DeferredMark;

use quorate_planner::session::notify::NotifyAccess as _;
use quorate_proto::TxnId;

use super::open::Open;

/// The work that a transaction had done at some point.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WorkMark {
    /// A procedure may end this transaction, and the mark with it.
    txn: TxnId,
    /// `None` if nothing is written before a rollback.
    writes: Option<Mark>,
    deferred: DeferredMark,
    notifications: (usize, usize),
}

impl WorkMark {
    /// The part of the mark that stays valid after its release.
    pub(crate) fn without_writes(self) -> Self {
        Self { writes: None, ..self }
    }
}

impl Open {
    /// Sets a mark. A mark `with_writes` keeps replaced values until it is released.
    pub(crate) fn mark(&self, with_writes: bool) -> WorkMark {
        WorkMark {
            txn: self.txn.id(),
            writes: with_writes.then(|| self.txn.mark()),
            deferred: self.deferred.mark(),
            notifications: self.notifications.mark(),
        }
    }

    /// Undoes the writes, deferred checks and notifications since a mark, which stays valid.
    pub(crate) fn roll_back(&self, mark: WorkMark) {
        if mark.txn != self.txn.id() {
            return;
        }
        if let Some(writes) = mark.writes {
            self.txn.roll_back(writes);
        }
        self.deferred.roll_back(mark.deferred);
        self.notifications.back_to(mark.notifications);
    }

    /// Releases a mark and all later ones.
    pub(crate) fn release(&self, mark: WorkMark) {
        if let Some(writes) = mark.writes.filter(|_| mark.txn == self.txn.id()) {
            self.txn.release(writes);
        }
    }
}
