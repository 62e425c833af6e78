//! Reads of schema changes, which need other snapshots than statements do.

use std::sync::Arc;

use quorate_catalog::ObjectId;
use quorate_proto::Timestamp;

use super::KvClient;
use super::snapshot::Snapshot;
use super::statement_info::StatementInfo;
use super::txn::Txn;

impl Txn {
    /// A handle that sees the latest committed data at any isolation level. Its reads are not
    /// validated, because no other transaction changes them.
    #[must_use]
    pub fn seeing_now(&self) -> Self {
        let right = self.own.lock().right.clone();
        let snapshot = Snapshot::now(self.kv.clock(), self.kv.sender().connector().own());
        let same = self.with_info(self.current.info.clone());
        Self { snapshot: Arc::new(snapshot.read_by(right)), sees_now: true, ..same }
    }

    /// Declares that the transaction has created a storage, so no other one writes to it.
    pub fn has_created(&self, storage: ObjectId) {
        self.locks.skip_storage(storage.0);
    }

    /// Begins a transaction that reads one snapshot however long it runs. The snapshot may lack
    /// commits that other nodes have just acknowledged, so no concurrent writer can make it fail.
    pub fn begin_fixed(kv: Arc<KvClient>) -> Self {
        let txn = Self::begin(kv, true).statement(StatementInfo::default());
        txn.snapshot.has_seen(Timestamp::ZERO);
        txn
    }
}
