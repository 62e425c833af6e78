//! Large loads in a cluster that cannot commit in parts yet (rule I1). The writes to storage that
//! the transaction has created are committed ahead of it, in small transactions. Nobody reads that
//! storage until the rest of the transaction publishes it.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_catalog::ObjectId;
use quorate_catalog::kv::{KvTxn as _, WriteOp};
use quorate_proto::pb;
use quorate_txn::keys::{index_prefix, table_and_index};
use quorate_types::error::SqlResult;

use super::check_whole;
use crate::buffer::{ENTRY_OVERHEAD, SpilledWrites};
use crate::intent::Intent;
use crate::internal::write_all;
use crate::{Txn, errors};

/// The size of the writes that are committed, or tested, together.
const BATCH_BYTES: usize = 256 << 10;

/// The writes that do not stay in the transaction.
#[derive(Default)]
struct Batch {
    /// The rows of new storage.
    rows: Vec<WriteOp>,
    /// The keys that were inserted into replaced storage.
    inserted: Vec<Bytes>,
    bytes: usize,
}

fn size(write: &pb::Write) -> usize {
    write.key.len() + write.value.len() + ENTRY_OVERHEAD
}

impl Txn {
    /// Declares that the transaction has copied a storage, whose writers it blocks, to a new one.
    pub fn has_replaced(&self, storage: ObjectId) {
        self.own.lock().replaced.push(storage.0);
    }

    /// Whether the transaction has created a storage.
    pub fn is_creator_of(&self, storage: ObjectId) -> bool {
        self.locks.is_unshared(&index_prefix(storage.0, 0))
    }

    /// Commits the writes to new storage, and returns what is left to commit.
    ///
    /// # Errors
    /// Any error of a commit; `23505` if a key that was inserted into replaced storage is taken;
    /// `54000` if too much is left.
    pub async fn commit_ahead(&self, mut intent: Intent) -> SqlResult<Intent> {
        let replaced = self.own.lock().replaced.clone();
        let is_replaced =
            |key: &[u8]| table_and_index(key).is_some_and(|it| replaced.contains(&it.0));
        intent.checks.retain(|check| !self.locks.is_unshared(&check.start));
        let of_keys = intent.checks.iter().filter(|check| check.end.is_empty());
        let mut checked: BTreeSet<Bytes> = of_keys.map(|check| check.start.clone()).collect();
        let (mut batch, mut kept_bytes) = (Batch::default(), 0);
        let writes = std::mem::take(&mut intent.writes);
        for write in SpilledWrites::merged(intent.spilled.take(), writes) {
            let write = write?;
            if self.locks.is_unshared(&write.key) {
                batch.bytes += size(&write);
                batch.rows.extend((!write.delete).then(|| WriteOp::put(write.key, write.value)));
            } else if write.must_be_absent && is_replaced(&write.key) {
                batch.bytes += size(&write);
                checked.remove(&write.key);
                batch.inserted.push(write.key);
            } else {
                kept_bytes += size(&write);
                check_whole(kept_bytes)?;
                intent.writes.push(write);
            }
            if batch.bytes >= BATCH_BYTES {
                self.finish_batch(std::mem::take(&mut batch)).await?;
            }
        }
        self.finish_batch(batch).await?;
        intent.checks.retain(|check| !check.end.is_empty() || checked.contains(&check.start));
        let checks = intent.checks.iter().map(|it| it.start.len() + it.end.len() + ENTRY_OVERHEAD);
        intent.bytes = kept_bytes + checks.sum::<usize>();
        // New storage comes with a write to the catalog, so something is left.
        intent.anchor = intent.writes.first().map_or(intent.anchor, |first| first.key.clone());
        Ok(intent)
    }

    async fn finish_batch(&self, Batch { rows, inserted, .. }: Batch) -> SqlResult<()> {
        // The copy has taken the transaction's row wherever a stored one has the same key.
        let stored = Self::begin(self.kv.clone(), true).get(inserted.clone()).await?;
        if let Some(taken) = stored.iter().position(Option::is_some) {
            return Err(errors::already_exists(&self.kv, &inserted[taken]));
        }
        write_all(&self.kv, rows).await
    }
}
