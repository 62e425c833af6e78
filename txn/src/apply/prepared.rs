//! The commands of a transaction that its client prepares: its row locks are stored (rule P17), its
//! open record becomes a prepared one (P18), and one more command decides it (P19).

use bytes::Bytes;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{Timestamp, pb};

use super::{Applied, ApplyError, Floors, Mutation, StateView, checks, meta_of};
use crate::injected_bugs::Bug;
use crate::leader::row_locks::Mode;
use crate::state::{Record, RecordState, TxnMeta, Verdict};

fn put_record(txn: TxnMeta, record: Record, answer: Answer) -> Applied {
    Applied { mutations: vec![Mutation::PutRecord { key: txn.anchor, id: txn.id, record }], answer }
}

/// Stores row locks. Nothing is tested: the checks that follow find the writers that came before.
/// A late copy leaves locks of a decided transaction, which are resolved like any other.
pub fn store_row_locks(command: &pb::StoreRowLocksRequest, floors: &Floors) -> Applied {
    let txn = match meta_of(command.txn.as_ref()) {
        Ok(txn) if command.locks.iter().all(|lock| lock.key != txn.anchor) => txn,
        Ok(_) => return Applied::invalid("the anchor has no row to lock"),
        Err(error) => return Applied::error(error),
    };
    if let Some(error) = checks::below_txn_floor(&txn, floors) {
        return Applied::error(error);
    }
    let store = |lock: &pb::StoredRowLock| {
        let mode = Mode::from_pb(lock.mode());
        let state = RecordState::RowLock { anchor: txn.anchor.clone(), mode };
        let record = Record { coordinator: txn.epoch, ..Record::new(state, txn.commit_start) };
        Mutation::PutRecord { key: lock.key.clone(), id: txn.id, record }
    };
    let answer = Answer::StoreRowLocks(pb::StoreRowLocksResponse {});
    Applied { mutations: command.locks.iter().map(store).collect(), answer }
}

/// Applies a promise. The floor refuses a late one as it refuses a late commit, so a fence keeps
/// it from following a schema change (P20).
///
/// # Errors
/// [`ApplyError`]; each stops the node.
pub fn promise(
    command: &pb::PromiseRequest,
    floors: &Floors,
    view: &dyn StateView,
) -> Result<Applied, ApplyError> {
    let txn = match meta_of(command.txn.as_ref()) {
        Ok(txn) if command.keys.contains(&txn.anchor) => txn,
        Ok(_) => return Ok(Applied::invalid("a promise names the anchor")),
        Err(error) => return Ok(Applied::error(error)),
    };
    let promised = Answer::Promise(pb::PromiseResponse {});
    let too_old = checks::below_txn_floor(&txn, floors);
    Ok(match view.record(&txn.anchor, txn.id)? {
        Some(record) if record.is_open() => {
            if let Some(error) = too_old.filter(|_| !Bug::PromiseUnfenced.is_injected()) {
                return Ok(Applied::error(error));
            }
            let state = RecordState::Prepared {
                keys: command.keys.clone(),
                least_commit_ts: Timestamp(command.least_commit_ts),
                description: command.description.clone(),
            };
            put_record(txn, Record { state, ..record }, promised)
        }
        Some(Record {
            state: RecordState::Prepared { .. } | RecordState::Committed { .. },
            ..
        }) => Applied::answer(promised),
        Some(_) | None => Applied::error(checks::refused(&txn.anchor)),
    })
}

fn finished(verdict: Option<Verdict>, keys: Vec<Bytes>) -> Answer {
    Answer::Finish(pb::FinishResponse { verdict: verdict.map(Verdict::to_pb), keys })
}

/// The answer to a request to finish a transaction that is not prepared.
pub fn unprepared(record: Option<Record>) -> Answer {
    let verdict = record.as_ref().and_then(Record::verdict);
    match record.map(|record| record.state) {
        Some(RecordState::Committed { keys, .. }) => finished(verdict, keys),
        _ => finished(verdict, Vec::new()),
    }
}

/// Decides a prepared transaction. No floor refuses that, and the floor counts from now on for the
/// record of the verdict.
///
/// # Errors
/// [`ApplyError`]; each stops the node.
pub fn finish(command: &pb::FinishCommand, view: &dyn StateView) -> Result<Applied, ApplyError> {
    let txn = match meta_of(command.txn.as_ref()) {
        Ok(txn) => txn,
        Err(error) => return Ok(Applied::error(error)),
    };
    let keys = match view.record(&txn.anchor, txn.id)? {
        Some(Record { state: RecordState::Prepared { keys, .. }, .. }) => keys,
        other => return Ok(Applied::answer(unprepared(other))),
    };
    let ts = Timestamp(command.ts);
    let state = match command.commits {
        true => RecordState::Committed { ts, keys: keys.clone(), one_range: false },
        false => RecordState::Aborted,
    };
    let record = Record::new(state, ts);
    let answer = finished(record.verdict(), keys);
    Ok(put_record(txn, record, answer))
}
