//! The open transaction of a session.

use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_kvclient::table_locks::TableLocks;
use quorate_kvclient::tokens::Token;
use quorate_kvclient::txn::Ended;
use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::rows::write::queue::Deferred;
use quorate_services::schema::catalog::CatalogStore;
use quorate_services::schema::holds::Holds;
use quorate_services::schema::in_block::PendingSchema;
use quorate_services::schema::pins::Pin;
use quorate_services::schema::view::CatalogView;

use super::savepoints::Savepoint;
use super::usage::{LocksOfTransaction, Usage};
use crate::executor::advisory::{Advisory, OfTransaction};
use crate::executor::past_rights::PastCatalog;
use crate::executor::settings::SessionSettings;
use crate::notifications::PendingNotifications;

/// A transaction with the catalog it uses.
pub(crate) struct Open {
    pub(crate) txn: Arc<Txn>,
    pub(crate) pin: Pin,
    /// The transaction's catalog and schema changes.
    pub(crate) schema: PendingSchema,
    /// The catalog at the timestamp of a historical transaction.
    pub(crate) past: Option<Arc<PastCatalog>>,
    /// Tables that no other transaction may write until this one ends.
    pub(crate) holds: Holds,
    /// The relations that the transaction uses.
    pub(crate) usage: Usage,
    /// Releases the table locks when dropped.
    pub(crate) table_locks: LocksOfTransaction,
    /// The savepoints, oldest first.
    pub(crate) savepoints: Vec<Savepoint>,
    /// The constraints to check at commit.
    pub(crate) deferred: Arc<Deferred>,
    /// The commit token. Once set, it survives `ROLLBACK TO` and `RESET`.
    pub(crate) token: Option<Token>,
    /// The notifications to send at commit.
    pub(crate) notifications: Arc<PendingNotifications>,
    /// Releases the transaction-level advisory locks when dropped.
    pub(crate) advisory: OfTransaction,
    /// A schema change at the start of a pipeline has begun it, and no query has followed.
    pub(crate) leads_pipeline: bool,
}

/// The queues of deferred checks and of notifications.
type Queues = (Arc<Deferred>, Arc<PendingNotifications>);

/// What the next transaction of a session can use again.
pub(super) struct Spare {
    pub txn: Ended,
    /// Both are empty.
    pub queues: Queues,
}

impl Open {
    /// Ends the transaction, and returns its memory if nothing else refers to it.
    pub(super) fn retire(self) -> Option<Spare> {
        let Self { txn, deferred, notifications, .. } = self;
        let is_unused = deferred.is_unused() && notifications.is_unused();
        let queues = if is_unused { (deferred, notifications) } else { Queues::default() };
        Some(Spare { txn: txn.retire()?, queues })
    }

    /// Wraps a transaction that begins with the newest catalog of a database.
    pub(crate) fn new(
        (txn, (deferred, notifications)): (Arc<Txn>, Queues),
        (store, home): (&Arc<CatalogStore>, &DatabaseName),
        advisory: &Arc<Advisory>,
        locks: &Arc<TableLocks>,
    ) -> Box<Self> {
        let pin = store.pin();
        let (right, view) = (pin.right(), CatalogView::new(store.committed(), home));
        txn.use_catalog(right.clone());
        txn.follow_grants(&advisory.grants);
        Box::new(Self {
            txn,
            pin,
            leads_pipeline: false,
            usage: Usage {
                locks: locks.clone(),
                advisory: advisory.clone(),
                pin: right,
                first_catalog: view.base.catalog.clone(),
            },
            table_locks: LocksOfTransaction(locks.clone()),
            schema: PendingSchema::new(view),
            past: None,
            holds: Holds::default(),
            savepoints: Vec::new(),
            deferred,
            token: None,
            notifications,
            advisory: advisory.begin_transaction(),
        })
    }

    /// Whether the next statement may use another catalog.
    pub(crate) fn may_change_catalog(&self) -> bool {
        self.txn.as_of().is_none() || !self.txn.has_begun()
    }

    /// Lets a transaction go on whose only disturbed relations are ones that it has read.
    pub(crate) fn forget_reads(&self) {
        if self.pin.forget_reads() {
            self.txn.use_catalog(self.pin.right());
        }
    }

    /// Whether the transaction has neither schema changes nor savepoints.
    pub(crate) fn is_plain(&self) -> bool {
        !self.schema.has_changes() && self.savepoints.is_empty()
    }

    /// Handles a failed statement. Returns the transaction if it has a savepoint to return to. The
    /// locks and settings since the last savepoint end at once.
    pub(crate) fn after_failure(
        self: Box<Self>,
        settings: &mut SessionSettings,
    ) -> Option<Box<Self>> {
        match self.savepoints.last() {
            Some(last) => {
                last.release_locks_since(&self);
                settings.back_to_savepoint(&last.settings);
            }
            None => {
                self.txn.end();
                return None;
            }
        }
        Some(self)
    }

    pub(crate) fn catalog(&self) -> &Arc<CatalogSnapshot> {
        &self.schema.view.catalog
    }
}
