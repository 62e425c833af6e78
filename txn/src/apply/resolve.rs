//! Resolve: turns a decided transaction's locks into versions, or removes them. The verdict was
//! replicated at the anchor before (rule P4). Idempotent: a key without the lock is done.

use bytes::Bytes;
use quorate_proto::{TxnId, pb};

use super::checks::{self, Found};
use super::commit::replace;
use super::{Applied, ApplyError, Mutation, StateView, id_of};
use crate::injected_bugs::Bug;
use crate::keys::{KeySpan, next_key};
use crate::part;
use crate::state::{Lock, Verdict, Version};

fn resolve(
    key: &Bytes,
    lock: &Lock,
    (verdict, ingests): (Verdict, bool),
    view: &dyn StateView,
    mutations: &mut Vec<Mutation>,
) -> Result<(), ApplyError> {
    mutations.push(Mutation::RemoveLock { key: key.clone() });
    // The verdict is the maximum over all locks that counted (P2). A lock above it is a late
    // duplicate of a write that was decided, and perhaps overwritten, before.
    let ts = match verdict {
        Verdict::Committed(ts) if ts >= lock.min_commit_ts => ts,
        Verdict::Committed(_) | Verdict::Aborted => {
            let is_cleared = lock.is_reservation() && !Bug::AbortedRowsKept.is_injected();
            if let Some(part) = lock.part.as_ref().filter(|_| is_cleared) {
                let span = KeySpan::new(key.clone(), next_key(&part.last_key));
                mutations.push(Mutation::ClearReserved { span, bytes: part.reserved_bytes });
            }
            return Ok(());
        }
    };
    let mut write = |key: &Bytes, value: Option<&Bytes>, latest: Option<Version>| {
        let newest = latest.as_ref().map(|version| version.commit_ts).unwrap_or_default();
        let found = Found { newest, latest };
        checks::assert_above(ts, &found, key)?;
        replace(key, value, found.latest.as_ref(), ts, lock.local_ts, mutations);
        Ok(())
    };
    let Some(part) = &lock.part else {
        return write(key, lock.value.as_ref(), view.latest(key)?);
    };
    // The leader has kept other writers away since it found the other keys absent.
    let writes = part::unpack(part)?;
    let stored = writes.iter().filter(|next| !next.known_absent).map(|next| next.key.clone());
    let mut versions = view.latest_of(&Vec::from_iter(stored))?.into_iter();
    for next in &writes {
        let latest = if next.known_absent { None } else { versions.next().flatten() };
        // I7: the entry is replayed, and its files have outlived the crash.
        if !(ingests && latest.as_ref().is_some_and(|version| version.commit_ts == ts)) {
            write(&next.key, (!next.delete).then_some(&next.value), latest)?;
        }
    }
    Ok(())
}

/// Resolves the locks of a transaction at these keys; shared with the verdict. `how` has the
/// verdict, and whether the rows become files.
pub(super) fn all(
    keys: &[Bytes],
    id: TxnId,
    how: (Verdict, bool),
    view: &dyn StateView,
) -> Result<Vec<Mutation>, ApplyError> {
    let mut mutations = Vec::with_capacity(3 * keys.len());
    for key in keys {
        if let Some(lock) = view.lock(key)?
            && lock.txn.id == id
        {
            resolve(key, &lock, how, view, &mut mutations)?;
        }
        if view.refusals_stand()
            && view.record(key, id)?.is_some_and(|record| record.row_lock(id).is_some())
        {
            mutations.push(Mutation::RemoveRecord { key: key.clone(), id });
        }
    }
    Ok(mutations)
}

/// Applies a resolve.
///
/// # Errors
/// [`ApplyError`]; each stops the node.
pub fn apply(command: &pb::ResolveCommand, view: &dyn StateView) -> Result<Applied, ApplyError> {
    let id = match id_of(&command.txn_id) {
        Ok(id) => id,
        Err(error) => return Ok(Applied::error(error)),
    };
    let Some(verdict) = command.verdict.as_ref().map(Verdict::from_pb) else {
        return Ok(Applied::invalid("it names no verdict"));
    };
    let mutations = all(&command.keys, id, (verdict, command.ingests), view)?;
    Ok(Applied { mutations, answer: pb::range_response::Body::Resolve(pb::ResolveResponse {}) })
}
