//! The open transaction of a session.

use std::sync::Arc;

use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::exec::deferred::Deferred;

use super::advisory::{Advisory, OfTransaction};
use super::savepoints::Savepoint;
use crate::kvclient::Txn;
use crate::notifications::PendingNotifications;
use crate::schema::bulk_load::Filled;
use crate::schema::catalog::Pin;
use crate::schema::in_block::{Held, PendingSchema};

/// A transaction with the catalog it goes by.
pub(super) struct Open {
    pub(super) txn: Arc<Txn>,
    pub(super) pin: Pin,
    /// Schema changes it has made.
    pub(super) schema: PendingSchema,
    /// Tables that nobody else writes until it ends.
    pub(super) held: Vec<Held>,
    /// Storage it has made and filled.
    pub(super) filled: Vec<Filled>,
    /// The oldest first.
    pub(super) savepoints: Vec<Savepoint>,
    /// Foreign keys that it looks at when it commits.
    pub(super) deferred: Arc<Deferred>,
    /// Its commit token: once given it stays, whatever is rolled back or reset.
    pub(super) token: Option<String>,
    /// What it says to other sessions when it commits.
    pub(super) notifications: Arc<PendingNotifications>,
    /// Advisory locks that end with it.
    #[expect(dead_code, reason = "it is there to be dropped")]
    pub(super) advisory: OfTransaction,
}

impl Open {
    /// A transaction that goes by a pinned catalog.
    pub(super) fn new(txn: Txn, pin: Pin, advisory: &Arc<Advisory>) -> Self {
        txn.use_catalog(pin.right());
        let (schema, savepoints) = (PendingSchema::default(), Vec::new());
        let (txn, held, filled) = (Arc::new(txn), Vec::new(), Vec::new());
        let advisory = OfTransaction(advisory.clone());
        let deferred = Arc::default();
        let (token, notifications) = (None, Arc::default());
        Self {
            txn,
            pin,
            schema,
            held,
            filled,
            savepoints,
            deferred,
            token,
            notifications,
            advisory,
        }
    }

    /// Whether it may go by another catalog from its next statement on: what it has written or
    /// locked is of the one it was found by, and what it reads of the one its snapshot was taken
    /// with.
    pub(super) fn may_change_catalog(&self) -> bool {
        let own = self.schema.catalog.is_some() || self.txn.has_writes() || self.txn.has_locked();
        !own && self.txn.takes_snapshot()
    }

    /// Whether it holds nothing but a transaction.
    pub(super) fn is_plain(&self) -> bool {
        self.schema.catalog.is_none() && self.savepoints.is_empty()
    }

    /// What is left of it when a statement has failed: something if there is a savepoint to go back
    /// to. Row locks got since the last are not needed any more, whatever comes.
    pub(super) fn after_failure(self) -> Option<Self> {
        match self.savepoints.last() {
            Some(last) => last.release_locks_since(&self.txn),
            None => {
                self.txn.end();
                return None;
            }
        }
        Some(self)
    }

    pub(super) fn catalog(&self) -> &Arc<CatalogSnapshot> {
        self.schema.catalog.as_ref().unwrap_or_else(|| self.pin.catalog())
    }
}
