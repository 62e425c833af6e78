//! Ingests the rows of the storage that a large transaction has created, ahead of its commit (rule
//! I5). Only that commit publishes the storage, so the rows need no locks.

use bytes::Bytes;
use quorate_catalog::kv::{LockStrength, RowLock, WriteOp};
use quorate_proto::{Timestamp, pb};
use quorate_txn::config::WHOLE_BYTES_MAX;
use quorate_txn::keys::{Bucket, SystemClass, system_prefix, table_and_index};
use quorate_types::error::SqlResult;

use super::ingestion::Ingestion;
use crate::Txn;
use crate::buffer::{SpilledWrites, WriteBuffer};

/// The key that such a transaction locks and validates, and that the search for leaked storage
/// writes.
pub fn ahead_key() -> Bytes {
    system_prefix(SystemClass::Garbage)
}

impl Txn {
    /// Whether the transaction is large, and has created storage.
    pub fn can_ingest_ahead(&self) -> bool {
        let state = self.state.lock();
        let is_large = state.buffer.spilled_bytes() > 0
            || state.buffer.bytes() > WHOLE_BYTES_MAX
            || state.buffer.keys_in_memory() > self.kv.large.limits().whole_keys;
        drop(state);
        is_large && self.locks.has_unshared()
    }

    /// Keeps the search for leaked storage from running. If one runs anyway, the commit fails.
    ///
    /// # Errors
    /// Those of a lock.
    pub async fn keep_search_away(&self) -> SqlResult<()> {
        self.lock_key(ahead_key(), RowLock::of_write(LockStrength::Share)).await?;
        self.state.lock().locked.add_span(ahead_key(), Bytes::new(), self.kv.clock().now());
        Ok(())
    }

    /// Ingests the rows of the created storage, and takes them out of the transaction. After that,
    /// the transaction must neither read them nor roll back to a savepoint.
    ///
    /// # Errors
    /// Those of a lock, of the disk and of the ranges. The transaction cannot commit then.
    pub async fn ingest_ahead(&self) -> SqlResult<()> {
        self.keep_search_away().await?;
        let writes = {
            let state = self.state.lock();
            SpilledWrites::merged(state.buffer.spilled_writes(), state.buffer.to_writes())
        };
        let buffer_bytes = self.kv.large.limits().buffer_bytes;
        let mut ingestion = Ingestion::new(&self.kv);
        let mut others = WriteBuffer::default();
        for write in writes {
            let pb::Write { key, delete, value, read_at, must_be_absent, .. } = write?;
            if !self.locks.is_unshared(&key) {
                let value = (!delete).then_some(value);
                others.add(WriteOp { key, value, must_be_absent }, Timestamp(read_at));
                if others.bytes() > buffer_bytes {
                    others.spill()?;
                }
            } else if !delete {
                ingestion.push(&key, &value).await?;
            }
        }
        ingestion.finish().await?;
        let mut state = self.state.lock();
        state.buffer.replace_writes(others);
        state.has_ingested = true;
        Ok(())
    }

    /// Whether a check stays within one created storage. Only the transaction's own ingestion can
    /// have changed that.
    pub(crate) fn checks_only_created(&self, check: &pb::ReadCheck) -> bool {
        let storage_of = |key| (Bucket::of(key), table_and_index(key).map(|(storage, _)| storage));
        self.locks.is_unshared(&check.start)
            && (check.end.is_empty() || storage_of(&check.start) == storage_of(&check.end))
    }
}
