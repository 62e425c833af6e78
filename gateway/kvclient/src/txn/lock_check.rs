//! Validates the row locks of a transaction that ends without writes (rule W7).

use quorate_proto::pb;
use quorate_types::error::SqlResult;

use super::Txn;
use crate::errors;

/// The most locks that one round validates.
const LOCKS_PER_ROUND: usize = 512;

impl Txn {
    /// Checks that the locks of the transaction's locking clauses have been held without a break.
    /// Its client may have acted on them outside the database.
    ///
    /// # Errors
    /// `40001` if a lock was lost, and any error of a read.
    pub async fn check_row_locks(&self) -> SqlResult<()> {
        let locked = self.state.lock().locked.checks();
        // `FOR KEY SHARE` records only that its row is present.
        let locked = locked.into_iter().filter(|check| check.held.is_some() || check.present);
        let checks = Vec::from_iter(locked.filter_map(|check| {
            let sequence = self.locks.unbroken_since(&check.start)?;
            Some(self.locks.held_since(check.start, sequence))
        }));
        for some in checks.chunks(LOCKS_PER_ROUND) {
            // The interval is empty, because others may update a row under `FOR KEY SHARE`.
            let now = self.kv.clock().now();
            let some = some.iter().map(|check| pb::ReadCheck { read_at: now.0, ..check.clone() });
            if let Some(change) = self.changed(some.collect(), now).await? {
                return Err(errors::conflict(&self.kv, &change.key));
            }
        }
        Ok(())
    }
}
