//! Reads and writes outside a transaction's snapshot, in keys that no other transaction can write.

use std::sync::Arc;

use quorate_catalog::ObjectId;
use quorate_catalog::kv::{Span, WriteOp};

use super::snapshot::Snapshot;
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

    /// Declares a private span, whose rows are committed ahead of the transaction from now on.
    pub fn reads_now(&self, span: Span) {
        self.own.lock().private.push(span);
    }

    /// The handle for reading these keys, if they are in a private span.
    pub(super) fn for_private(&self, start: &[u8]) -> Option<Self> {
        if self.sees_now {
            return None;
        }
        let is_private = self.own.lock().private.iter().any(|span| span.contains(start));
        is_private.then(|| self.seeing_now())
    }

    /// The size of the buffered writes.
    pub fn written_bytes(&self) -> usize {
        self.own.lock().buffer.bytes()
    }

    /// Whether the transaction has done anything in a span except insert.
    pub fn has_changed(&self, span: &Span) -> bool {
        self.own.lock().buffer.has_changed(span)
    }

    /// Removes the buffered writes in a span, so that the caller can write them separately.
    pub fn take_writes(&self, span: &Span) -> Vec<WriteOp> {
        self.own.lock().buffer.take(span)
    }
}
