//! What a running plan asks of its session besides values: permission for the plans that run inside
//! it, and the delivery of notices.

use std::fmt::Debug;
use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_catalog::ObjectId;
use quorate_catalog::kv::KvTxn;
use quorate_rows::Demands;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::notice::Notice;

/// Decides whether plans may run in a session.
pub trait Admit: Debug + Send + Sync {
    /// Checks a plan's demands, and sets the transaction's locking mode for it.
    ///
    /// # Errors
    /// `25006` in a read-only transaction, `55006` for a table that is held, `42501`.
    fn admit(&self, demands: &Demands, txn: &dyn KvTxn) -> SqlResult<()>;

    /// Waits for a plan's table locks, and pins its relations. Returns `false` if the plan must be
    /// made again with a newer catalog. Background work takes no locks.
    fn enter<'a>(
        &'a self,
        demands: &'a Demands,
        outer: Option<&'a dyn KvTxn>,
    ) -> BoxFuture<'a, SqlResult<bool>> {
        let _ = (demands, outer);
        Box::pin(async { Ok(true) })
    }

    /// Whether the next statement of a volatile routine must see a newer catalog.
    fn needs_newer_catalog(&self) -> bool {
        false
    }

    /// Whether no schema change has been seen since the catalog of these checks.
    fn has_newest_catalog(&self) -> bool {
        false
    }

    /// An error without the row values that the role may not read.
    fn redact(&self, error: &SqlError) -> SqlError;

    /// The same checks with the privileges of another role.
    fn as_role(&self, role: ObjectId) -> Arc<dyn Admit>;

    /// The same checks as in a read-only transaction.
    fn as_read_only(&self) -> Arc<dyn Admit>;
}

/// Collects the notices for a session's client.
pub trait NoticeSink: Debug + Send + Sync {
    /// Queues a notice.
    fn raise(&self, notice: Notice);

    /// The number of waiting notices.
    fn count(&self) -> usize;

    /// Drops all notices after the first `count`.
    fn truncate(&self, count: usize);
}
