//! Verdict: writes the end of a many-range transaction into its anchor's record. The first one
//! to be applied stands; every other is answered with it. Locks in the anchor's range that the
//! sender names are resolved in the same command, by the verdict that stands: never before it
//! (rule P4).

use quorate_proto::{Timestamp, pb};

use super::{Applied, ApplyError, Floors, Mutation, StateView, checks, meta_of, resolve};
use crate::injected_bugs::Bug;
use crate::state::{Record, RecordState, TxnMeta, Verdict};

fn answer(verdict: Verdict) -> Applied {
    Applied::answer(pb::range_response::Body::Verdict(pb::VerdictResponse {
        verdict: Some(verdict.to_pb()),
        ..Default::default()
    }))
}

/// P18: a recovery or a coordinator that has missed the promise does not take it back.
fn stays_prepared() -> Applied {
    let response = pb::VerdictResponse { is_prepared: true, ..Default::default() };
    Applied::answer(pb::range_response::Body::Verdict(response))
}

fn write(txn: &TxnMeta, record: Record, verdict: Verdict) -> Applied {
    let mutations = vec![Mutation::PutRecord { key: txn.anchor.clone(), id: txn.id, record }];
    Applied { mutations, ..answer(verdict) }
}

fn abort(txn: &TxnMeta) -> Applied {
    write(txn, Record::new(RecordState::Aborted, txn.commit_start), Verdict::Aborted)
}

/// Commits a staging or preparing record. The timestamp is the maximum over all locks (P2), so
/// it is not below the anchor's own.
fn commit(
    txn: &TxnMeta,
    ts: Timestamp,
    keys: Vec<bytes::Bytes>,
    receipt: bytes::Bytes,
    view: &dyn StateView,
) -> Result<Applied, ApplyError> {
    if let Some(lock) = view.lock(&txn.anchor)?
        && lock.txn.id == txn.id
        && lock.min_commit_ts > ts
    {
        return Ok(Applied::invalid(format!(
            "a commit at {ts} lies below the anchor's own lock at {}",
            lock.min_commit_ts
        )));
    }
    let state = RecordState::Committed { ts, keys, one_range: false };
    let record = Record { receipt, ..Record::new(state, txn.commit_start) };
    Ok(write(txn, record, Verdict::Committed(ts)))
}

/// Without a record: `aborted` closes the id at its anchor (P3, P8), unless the floor has passed
/// it, for then a dropped record may have said `committed` (P6).
fn without_record(txn: &TxnMeta, asked: Verdict, floors: &Floors) -> Applied {
    if let Some(error) = checks::below_txn_floor(txn, floors) {
        return Applied::error(error);
    }
    match asked {
        Verdict::Aborted => abort(txn),
        Verdict::Committed(_) => Applied::invalid("there is no record of the transaction"),
    }
}

/// Applies a verdict; what stands afterwards is the answer.
///
/// # Errors
/// [`ApplyError`]; each stops the node.
pub fn apply(
    command: &pb::VerdictCommand,
    floors: &Floors,
    view: &dyn StateView,
) -> Result<Applied, ApplyError> {
    let mut applied = decide(command, floors, view)?;
    let pb::range_response::Body::Verdict(answer) = &mut applied.answer else {
        return Ok(applied);
    };
    let stands = answer.verdict.as_ref().map(Verdict::from_pb);
    let id = command.txn.as_ref().and_then(TxnMeta::from_pb).map(|txn| txn.id);
    if let (Some(stands), Some(id)) = (stands, id) {
        answer.resolved = true;
        applied.mutations.extend(resolve::all(&command.resolve, id, (stands, false), view)?);
    }
    Ok(applied)
}

/// What becomes of the record.
fn decide(
    command: &pb::VerdictCommand,
    floors: &Floors,
    view: &dyn StateView,
) -> Result<Applied, ApplyError> {
    let txn = match meta_of(command.txn.as_ref()) {
        Ok(txn) => txn,
        Err(error) => return Ok(Applied::error(error)),
    };
    let Some(asked) = command.verdict.as_ref().map(Verdict::from_pb) else {
        return Ok(Applied::invalid("it names no verdict"));
    };
    let Some(record) = view.record(&txn.anchor, txn.id)? else {
        return Ok(without_record(&txn, asked, floors));
    };
    if record.is_open() && asked != Verdict::Aborted {
        return Ok(Applied::invalid("an open transaction is sealed before it commits"));
    }
    // A seal has renewed the time from which the floor counts (B2).
    let txn = TxnMeta { commit_start: txn.commit_start.max(record.commit_start), ..txn };
    match (record.state, asked) {
        (RecordState::Committed { ts, .. }, _) => Ok(answer(Verdict::Committed(ts))),
        (RecordState::Aborted, _) => Ok(answer(Verdict::Aborted)),
        // No lock can come to the anchor's key any more: it can only be aborted.
        (RecordState::Refused | RecordState::RowLock { .. }, _) => Ok(abort(&txn)),
        (RecordState::Prepared { .. }, _) if Bug::PromiseBroken.is_injected() => Ok(abort(&txn)),
        (RecordState::Prepared { .. }, _) => Ok(stays_prepared()),
        (RecordState::Staging { .. } | RecordState::Preparing { .. }, Verdict::Aborted) => {
            Ok(abort(&txn))
        }
        (
            RecordState::Staging { keys } | RecordState::Preparing { keys },
            Verdict::Committed(ts),
        ) => commit(&txn, ts, keys, record.receipt, view),
    }
}
