//! The open transaction of a session.

use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::rows::write::queue::Deferred;

use super::savepoints::Savepoint;
use crate::executor::advisory::{Advisory, OfTransaction};
use crate::notifications::PendingNotifications;
use crate::schema::bulk_load::Filled;
use crate::schema::catalog::Pin;
use crate::schema::in_block::{Held, PendingSchema};

/// A transaction with the catalog it uses.
pub(crate) struct Open {
    pub(crate) txn: Arc<Txn>,
    pub(crate) pin: Pin,
    /// The transaction's schema changes.
    pub(crate) schema: PendingSchema,
    /// Tables that no other transaction may write until this one ends.
    pub(crate) held: Vec<Held>,
    /// Storage that the transaction has created and filled.
    pub(crate) filled: Vec<Filled>,
    /// The savepoints, oldest first.
    pub(crate) savepoints: Vec<Savepoint>,
    /// The constraints to check at commit.
    pub(crate) deferred: Arc<Deferred>,
    /// The commit token. Once set, it survives `ROLLBACK TO` and `RESET`.
    pub(crate) token: Option<String>,
    /// The notifications to send at commit.
    pub(crate) notifications: Arc<PendingNotifications>,
    /// Releases the transaction-level advisory locks when dropped.
    #[expect(dead_code, reason = "it is there to be dropped")]
    pub(crate) advisory: OfTransaction,
}

impl Open {
    /// Wraps a transaction that uses the pinned catalog.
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

    /// Whether the next statement may use another catalog. Writes and locks are tied to the catalog
    /// under which they were made, and reads to the catalog of their snapshot.
    pub(crate) fn may_change_catalog(&self) -> bool {
        let own = self.schema.catalog.is_some() || self.txn.has_writes() || self.txn.has_locked();
        !own && self.txn.takes_snapshot()
    }

    /// Whether the transaction has neither schema changes nor savepoints.
    pub(crate) fn is_plain(&self) -> bool {
        self.schema.catalog.is_none() && self.savepoints.is_empty()
    }

    /// Handles a failed statement. Returns the transaction if it has a savepoint to return to. Row
    /// locks acquired since the last savepoint are released in either case.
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

    /// Whether this transaction created the table's storage, so that no other one knows it.
    pub(crate) fn has_made_storage(&self, table: ObjectId) -> bool {
        let storage = |catalog: &quorate_planner::catalog::CatalogSnapshot| {
            catalog.table_by_id(table).map(|table| table.storage_id)
        };
        storage(self.catalog()) != storage(self.pin.catalog())
    }

    pub(crate) fn catalog(&self) -> &Arc<CatalogSnapshot> {
        self.schema.catalog.as_ref().unwrap_or_else(|| self.pin.catalog())
    }
}
