//! Reads of schema changes, which need other snapshots than statements do.

use std::sync::Arc;

use quorate_catalog::ObjectId;
use quorate_catalog::kv::{KvTxn as _, Span};
use quorate_proto::Timestamp;
use quorate_txn::keys::KeySpan;
use quorate_types::error::SqlResult;

use super::KvClient;
use super::snapshot::Snapshot;
use super::statement_info::StatementInfo;
use super::txn::Txn;

impl Txn {
    /// A handle that sees the latest committed data at any isolation level. Its reads are not
    /// validated, because no other transaction changes them.
    #[must_use]
    pub fn seeing_now(&self) -> Self {
        let right = self.state.lock().right.clone();
        let snapshot = Snapshot::now(self.kv.clock(), self.kv.sender().connector().this_node());
        let same = self.with_info(self.current.info.clone());
        Self { snapshot: Arc::new(snapshot.read_by(right)), sees_now: true, ..same }
    }

    /// Makes the commit validate what the transaction has read in these spans, if its snapshot is
    /// older than the time since which nobody else writes there (rule D7).
    ///
    /// # Errors
    /// `53200` if the checks do not fit into memory.
    pub fn keep_reads_in(&self, mut spans: Vec<Span>, since: Option<Timestamp>) -> SqlResult<()> {
        if self.takes_snapshot() || since.is_some_and(|since| self.read_ts() >= since) {
            return Ok(());
        }
        spans.sort_by(|a, b| a.start.cmp(&b.start));
        let checks = self.snapshot.times.lock().checks();
        for read in checks.iter().map(KeySpan::of_check) {
            let later = &spans[spans.partition_point(|span| span.end <= read.start)..];
            for span in later.iter().take_while(|span| span.start < read.end) {
                let (start, end) = ((&span.start).max(&read.start), (&span.end).min(&read.end));
                self.keep(Span::new(start.clone(), end.clone()))?;
            }
        }
        Ok(())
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
