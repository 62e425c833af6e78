//! What a transaction reads and writes beside its snapshot, where nobody else can write.

use std::sync::Arc;

use quorate_planner::kv::{KvTxn as _, Span, WriteOp};

use super::snapshot::Snapshot;
use super::txn::Txn;

impl Txn {
    /// A handle that sees what is committed now, whatever the level. What it reads is not looked at
    /// again: nobody else changes it.
    #[must_use]
    pub fn seeing_now(&self) -> Self {
        let right = self.own.lock().right.clone();
        let snapshot = Snapshot::now(self.kv.clock(), self.kv.sender().connector().own());
        let same = self.saying(self.current.terms.clone());
        Self { snapshot: Arc::new(snapshot.read_by(right)), sees_now: true, ..same }
    }

    /// Rows of a span that nobody else knows are committed from now on before it is.
    pub fn reads_now(&self, span: Span) {
        self.own.lock().private.push(span);
    }

    /// A handle to read these keys by, if they are of such a span.
    pub(super) fn for_private(&self, start: &[u8]) -> Option<Self> {
        if self.sees_now {
            return None;
        }
        let is_private = self.own.lock().private.iter().any(|span| span.contains(start));
        is_private.then(|| self.seeing_now())
    }

    /// Bytes that its writes hold.
    pub fn written_bytes(&self) -> usize {
        self.own.lock().buffer.bytes()
    }

    /// Whether it has done anything in a span but insert.
    pub fn has_changed(&self, span: &Span) -> bool {
        self.own.lock().buffer.written().in_span(span).any(|(_, write)| !write.must_be_absent)
    }

    /// Takes back what it was to write in a span, for somebody else to write it.
    pub fn take_writes(&self, span: &Span) -> Vec<WriteOp> {
        self.own.lock().buffer.take(span)
    }

    /// What it has written in a span so far counts as written after what this handle sees.
    pub fn wrote_now(&self, span: &Span) {
        let read_at = self.read_ts();
        self.own.lock().buffer.renew(span, read_at);
    }
}
