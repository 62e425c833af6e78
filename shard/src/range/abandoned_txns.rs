//! The sweep of a range by its leader: finds, in bounded steps, what dead coordinators have left. A
//! step reads a snapshot and proposes nothing, so idle ranges stay quiet.

use bytes::Bytes;
use quorate_proto::Timestamp;
use quorate_txn::apply::ViewError;
use quorate_txn::recovery::AbandonedTxn;
use quorate_txn::state::{Lock, Record, decode_record_key};

use super::config::{SWEEP_FOUND_MAX, SWEEP_ROWS_MAX};
use super::replica::Replica;
use crate::engine::{Cf, EngineSnapshot, KeySpan};

/// The position of a range's sweep: the keys to resume from in the two families; empty is the
/// beginning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SweepCursor {
    records: Bytes,
    locks: Bytes,
    /// The applied index at which the range had neither records nor locks.
    empty_at: Option<u64>,
}

impl Replica {
    /// One step: leftovers of transactions that began to commit before `before`. Where the sweep
    /// came to the end of the range it begins anew the next time.
    ///
    /// # Errors
    /// [`ViewError`]: the node must stop.
    pub fn sweep(
        &self,
        cursor: &mut SweepCursor,
        before: Timestamp,
    ) -> Result<Vec<AbandonedTxn>, ViewError> {
        let applied = self.applied_index();
        if cursor.empty_at == Some(applied) {
            return Ok(Vec::new());
        }
        let span = self.span();
        let mut is_empty = cursor.records.is_empty() && cursor.locks.is_empty();
        let snapshot = self.node.engine.snapshot();
        let mut found = Vec::new();
        cursor.records = walk(&*snapshot, Cf::Txns, &span, &cursor.records, &mut |key, value| {
            is_empty = false;
            let record = Record::decode(value).map_err(damaged("txns"))?;
            let (anchor, id) = decode_record_key(key).map_err(damaged("txns"))?;
            found.extend(AbandonedTxn::of_record(&anchor, id, &record, before));
            Ok(found.len() < SWEEP_FOUND_MAX)
        })?;
        // Parts are too large to read again and again; `old_locks` finds them.
        if self.core.lock().leader.as_ref().is_some_and(|leader| leader.has_parts()) {
            return Ok(found);
        }
        cursor.locks = walk(&*snapshot, Cf::Locks, &span, &cursor.locks, &mut |key, value| {
            is_empty = false;
            let lock = Lock::decode(value).map_err(damaged("locks"))?;
            let key = Bytes::copy_from_slice(key);
            found.extend(AbandonedTxn::of_lock(&key, &lock, before));
            Ok(found.len() < SWEEP_FOUND_MAX)
        })?;
        cursor.empty_at = is_empty.then_some(applied);
        Ok(found)
    }

    /// The first locks of transactions that began to commit before `before`, from the leader's
    /// memory.
    pub fn old_locks(&self, before: Timestamp) -> Vec<AbandonedTxn> {
        let core = self.core.lock();
        let locks = core.leader.iter().flat_map(|leader| leader.old_locks(before));
        let found =
            locks.map(|(key, txn)| AbandonedTxn::Undecided { txn: txn.clone(), met: key.clone() });
        found.take(SWEEP_FOUND_MAX).collect()
    }
}

fn damaged(family: &'static str) -> impl FnOnce(quorate_txn::state::DecodeError) -> ViewError {
    move |source| ViewError::Damaged { family, source }
}

/// Takes a row and returns whether it wants more.
type Take<'a> = dyn FnMut(&[u8], &[u8]) -> Result<bool, ViewError> + 'a;

/// Takes rows from `from` on until `take` has enough. Returns the key to resume from, empty at the
/// end.
fn walk(
    snapshot: &dyn EngineSnapshot,
    cf: Cf,
    span: &KeySpan,
    from: &Bytes,
    take: &mut Take<'_>,
) -> Result<Bytes, ViewError> {
    let (lower, upper) = (cf.bound(&span.start), cf.bound(&span.end));
    // A split may have cut off where the last step stopped.
    let lower = lower.max(from.clone());
    if !upper.is_empty() && lower >= upper {
        return Ok(Bytes::new());
    }
    let mut iter = snapshot.iter(cf, &lower, &upper);
    iter.seek_first();
    let (mut looked_at, mut wants_more) = (0, true);
    while let Some((key, value)) = iter.item() {
        if looked_at == SWEEP_ROWS_MAX || !wants_more {
            return Ok(Bytes::copy_from_slice(key));
        }
        wants_more = take(key, value)?;
        looked_at += 1;
        iter.next();
    }
    iter.status().map_err(|e| ViewError::Engine(e.to_string()))?;
    Ok(Bytes::new())
}
