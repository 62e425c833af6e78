//! The open transaction of a session.

use std::sync::Arc;

use quorate_planner::catalog::{CatalogSnapshot, TableId};
use quorate_planner::exec::deferred::Deferred;

use super::savepoints::Savepoint;
use crate::executor::advisory::{Advisory, OfTransaction};
use crate::kvclient::Txn;
use crate::notifications::PendingNotifications;
use crate::schema::bulk_load::Filled;
use crate::schema::catalog::Pin;
use crate::schema::in_block::{Held, PendingSchema};

/// A transaction with the catalog it goes by.
pub(crate) struct Open {
    pub(crate) txn: Arc<Txn>,
    pub(crate) pin: Pin,
    /// Schema changes it has made.
    pub(crate) schema: PendingSchema,
    /// Tables that nobody else writes until it ends.
    pub(crate) held: Vec<Held>,
    /// Storage it has made and filled.
    pub(crate) filled: Vec<Filled>,
    /// The oldest first.
    pub(crate) savepoints: Vec<Savepoint>,
    /// Foreign keys that it looks at when it commits.
    pub(crate) deferred: Arc<Deferred>,
    /// Its commit token: once given it stays, whatever is rolled back or reset.
    pub(crate) token: Option<String>,
    /// What it says to other sessions when it commits.
    pub(crate) notifications: Arc<PendingNotifications>,
    /// Advisory locks that end with it.
    #[expect(dead_code, reason = "it is there to be dropped")]
    pub(crate) advisory: OfTransaction,
}

impl Open {
    /// A transaction that goes by a pinned catalog.
    pub(crate) fn new(txn: Txn, pin: Pin, advisory: &Arc<Advisory>) -> Self {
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
    pub(crate) fn may_change_catalog(&self) -> bool {
        let own = self.schema.catalog.is_some() || self.txn.has_writes() || self.txn.has_locked();
        !own && self.txn.takes_snapshot()
    }

    /// Whether it holds nothing but a transaction.
    pub(crate) fn is_plain(&self) -> bool {
        self.schema.catalog.is_none() && self.savepoints.is_empty()
    }

    /// What is left of it when a statement has failed: something if there is a savepoint to go back
    /// to. Row locks got since the last are not needed any more, whatever comes.
    pub(crate) fn after_failure(self) -> Option<Self> {
        match self.savepoints.last() {
            Some(last) => last.release_locks_since(&self.txn),
            None => {
                self.txn.end();
                return None;
            }
        }
        Some(self)
    }

    /// Whether nobody else knows the storage of a table.
    pub(crate) fn has_made_storage(&self, table: TableId) -> bool {
        let storage = |catalog: &quorate_planner::catalog::CatalogSnapshot| {
            catalog.table_by_id(table).map(|table| table.storage_id)
        };
        storage(self.catalog()) != storage(self.pin.catalog())
    }

    pub(crate) fn catalog(&self) -> &Arc<CatalogSnapshot> {
        self.schema.catalog.as_ref().unwrap_or_else(|| self.pin.catalog())
    }
}
