//! Lends a copy of an open transaction to another node, which runs one statement on it and hands
//! back what the statement has added (rule G5 in docs/protocol.md).
//!
//! # Invariants
//! * A copy never commits, and never moves a snapshot that it shares with its lender.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_catalog::kv::{CommandId, KvTxn as _, WriteOp};
use quorate_proto::pb::txn_copy::Isolation;
use quorate_proto::pb::{self};
use quorate_proto::{NodeId, Timestamp, TxnId};
use quorate_syntax::locking::IsolationLevel;
use quorate_txn::injected_bugs::Bug;
use quorate_types::error::SqlResult;

use super::Txn;
use crate::KvClient;
use crate::locks::Locks;
use crate::observed::Observed;
use crate::ranges::Route;

/// The most bytes of writes, reads and locks that a copy is given.
const COPY_BYTES_MAX: usize = 64 << 10;
/// The most that it has when it is handed back.
const RESULT_BYTES_MAX: usize = 256 << 10;

/// A copy that is on another node. Unless it is answered, the copy may have locked any rows there.
pub struct Loan {
    txn: Arc<Txn>,
    node: NodeId,
    read_ts: Timestamp,
    /// A key of the range that the copy was sent to, until the answer has come.
    unanswered: Option<Bytes>,
    /// The locks in the answer. They are released unless it is accepted: a statement that runs
    /// again must ask for its locks, to learn whether their rows have changed.
    locks: Vec<pb::HeldKey>,
}

/// What the node that has a copy keeps, to hand its work back.
pub struct Borrowed {
    txn: Txn,
    /// The first command after the lender's writes.
    since: CommandId,
    observed: Timestamp,
}

fn operation_of(write: pb::Write) -> (WriteOp, Timestamp) {
    let pb::Write { key, delete, value, read_at, must_be_absent, .. } = write;
    (WriteOp { key, value: (!delete).then_some(value), must_be_absent }, Timestamp(read_at))
}

impl Txn {
    /// A copy for the statement that has just begun, to be sent to the leader of a range. `None`
    /// if the transaction is too large for that.
    ///
    /// # Errors
    /// As for the first read of a snapshot.
    pub async fn lend(self: &Arc<Self>, to: &Route) -> SqlResult<Option<(Loan, pb::TxnCopy)>> {
        self.snapshot.may_be_read().await?;
        let node = NodeId(to.leader_node_id);
        Ok(self.copy_for(node).map(|copy| {
            let (read_ts, unanswered) = (Timestamp(copy.read_ts), Some(to.range.start.clone()));
            (Loan { txn: self.clone(), node, read_ts, unanswered, locks: Vec::new() }, copy)
        }))
    }

    fn copy_for(&self, node: NodeId) -> Option<pb::TxnCopy> {
        let (state, times) = (self.state.lock(), self.snapshot.times.lock());
        if state.as_of.is_some() || state.assumed.is_some() || state.buffer.spilled_bytes() > 0 {
            return None;
        }
        let bytes = state.buffer.bytes() + times.earlier.bytes() + times.reads.bytes();
        let (locks, lock_sequence) = self.locks.lend(COPY_BYTES_MAX.checked_sub(bytes)?)?;
        let isolation = match state.isolation {
            IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
            IsolationLevel::RepeatableRead => Isolation::RepeatableRead,
            IsolationLevel::Serializable => Isolation::Serializable,
        };
        let work = pb::TxnWork {
            writes: state.buffer.writes_since(CommandId::default()),
            reads: times.checks(),
            changed: times.changed.iter().cloned().collect(),
            locks,
            checks: Vec::new(),
        };
        Some(pb::TxnCopy {
            id: self.id.to_bytes(),
            begun: self.begun.0,
            isolation: isolation.into(),
            is_level_chosen: state.is_level_chosen,
            read_ts: times.read_ts.0,
            uncertain_upto: times.uncertain_upto.0,
            observed: self.snapshot.observed.of(node).unwrap_or_default().0,
            observed_floor: self.snapshot.observed.floor().0,
            lock_owner_id: self.locks.id().to_bytes(),
            lock_sequence,
            session: self.current.info.session,
            work: Some(work),
            epoch: self.locks.epoch().to_pb(),
        })
    }

    /// Gives the statement back if this is a copy that `would_wait` for a table lock. The other
    /// session may be waiting for the lender.
    ///
    /// # Errors
    /// `57014`, after which the copy hands nothing back.
    pub fn refuse_to_wait(&self, would_wait: impl FnOnce() -> bool) -> SqlResult<()> {
        if self.locks.is_borrowed() && would_wait() { Err(self.locks.refusal()) } else { Ok(()) }
    }

    /// Opens the copy of another node's transaction. `None` if it is malformed.
    pub fn borrow(kv: Arc<KvClient>, copy: &pb::TxnCopy) -> Option<(Self, Borrowed)> {
        let isolation = match Isolation::try_from(copy.isolation).ok()? {
            Isolation::ReadCommitted => IsolationLevel::ReadCommitted,
            Isolation::RepeatableRead => IsolationLevel::RepeatableRead,
            Isolation::Serializable => IsolationLevel::Serializable,
        };
        let (work, locks) = (copy.work.as_ref()?, Arc::new(Locks::borrowed(&kv, copy)?));
        let (id, begun) = (TxnId::from_bytes(&copy.id)?, Timestamp(copy.begun));
        let mut txn = Self { id, begun, locks, ..Self::begin_at(kv, true, isolation) };
        // Without an earlier reading of this node's clock, the one that has just been taken counts.
        let observed = if copy.observed == 0 { txn.read_ts() } else { Timestamp(copy.observed) };
        let snapshot = Arc::get_mut(&mut txn.snapshot)?;
        snapshot.observed = Observed::since(txn.kv.sender().connector().this_node(), observed);
        snapshot.observed.raise_to(Timestamp(copy.observed_floor));
        let times = snapshot.times.get_mut();
        times.read_ts = Timestamp(copy.read_ts);
        times.uncertain_upto = Timestamp(copy.uncertain_upto);
        times.earlier.add_checks(&work.reads);
        times.changed.extend(work.changed.iter().cloned());
        let since = {
            let mut state = txn.state.lock();
            (state.begun, state.is_level_chosen) = (true, copy.is_level_chosen);
            for (operation, read_at) in work.writes.iter().cloned().map(operation_of) {
                state.buffer.add(operation, read_at);
            }
            state.buffer.mark()
        };
        let borrowed = Borrowed { txn: txn.duplicate(), since, observed };
        Some((txn, borrowed))
    }
}

impl Borrowed {
    /// Ends the statement, and returns what the lender has to record. A statement that has failed
    /// leaves only its reads. `None` if it has to run at the lender instead.
    pub fn hand_back(self, has_failed: bool) -> Option<pb::BlockResult> {
        let Self { txn, since, observed } = self;
        let (locks, shares_snapshot) = (txn.locks.to_hand_back()?, !txn.takes_snapshot());
        txn.check_clock().ok()?;
        let (state, mut work) = (txn.state.lock(), pb::TxnWork::default());
        let times = txn.snapshot.times.lock();
        let bytes = state.bytes() + times.earlier.bytes() + times.reads.bytes();
        let has_files = state.buffer.spilled_bytes() > 0 || state.locked.parents.is_some();
        if has_files || bytes > RESULT_BYTES_MAX {
            return None;
        }
        if shares_snapshot {
            (work.reads, work.changed) = (times.checks(), times.changed.iter().cloned().collect());
        }
        if !has_failed {
            (work.writes, work.checks) = (state.buffer.writes_since(since), state.locked.checks());
            work.locks = locks;
            txn.locks.handed_back();
        }
        Some(pb::BlockResult { work: Some(work), observed: observed.0, ..Default::default() })
    }
}

impl Loan {
    /// Takes the costs and the locks of the copy's answer.
    pub fn answered(&mut self, response: &mut pb::StatementResponse) {
        let work = response.block.as_mut().and_then(|result| result.work.as_mut());
        self.locks = work.map(|work| std::mem::take(&mut work.locks)).unwrap_or_default();
        self.unanswered = None;
        let counters = &self.txn.counters;
        counters.ranges.fetch_add(1, Ordering::Relaxed);
        counters.rpc_rounds.fetch_add(1, Ordering::Relaxed);
        let rows_read = response.costs.map_or(0, |costs| costs.rows_read);
        counters.rows_read.fetch_add(rows_read, Ordering::Relaxed);
    }

    /// Makes the copy's work that of the running statement. Returns `false`, and records nothing,
    /// if the snapshot has moved meanwhile.
    ///
    /// # Errors
    /// As for a read or a write.
    pub fn accept(mut self, result: pb::BlockResult) -> SqlResult<bool> {
        let (txn, Some(work)) = (&self.txn, result.work) else { return Ok(false) };
        let reads = if Bug::ForwardedReadsDropped.is_injected() { &[] } else { &work.reads[..] };
        txn.check_clock()?;
        if !txn.remember(self.read_ts, |known| known.add_checks(reads)) {
            return Ok(false);
        }
        txn.snapshot.times.lock().changed.extend(work.changed);
        txn.snapshot.observed.note(self.node, Timestamp(result.observed));
        if result.has_grant {
            txn.note_grant();
        }
        txn.locks.adopt(&std::mem::take(&mut self.locks));
        txn.keep_all_locks();
        let mut state = txn.state.lock();
        work.checks.into_iter().for_each(|check| state.locked.push(check));
        for (operation, read_at) in work.writes.into_iter().map(operation_of) {
            txn.buffer_write(&mut state, operation, read_at)?;
        }
        state.charge(0).map(|()| true)
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.unanswered.iter().for_each(|key| self.txn.locks.may_hold_near(key));
        self.txn.locks.discard(std::mem::take(&mut self.locks));
    }
}
