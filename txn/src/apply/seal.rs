//! Seal: an open record gets the first keys of all parts, and can no longer be pushed (rule B4).

use quorate_proto::{Timestamp, pb};

use super::{Applied, ApplyError, Mutation, StateView, checks, meta_of};
use crate::state::{Record, RecordState};

/// Applies a seal. A transaction whose record is aborted or gone is refused.
///
/// # Errors
/// [`ApplyError`]; each stops the node.
pub fn apply(command: &pb::SealCommand, view: &dyn StateView) -> Result<Applied, ApplyError> {
    let txn = match meta_of(command.txn.as_ref()) {
        Ok(txn) if command.keys.contains(&txn.anchor) => txn,
        Ok(_) => return Ok(Applied::invalid("a seal names the anchor's part")),
        Err(error) => return Ok(Applied::error(error)),
    };
    let sealed = Applied::answer(pb::range_response::Body::Seal(pb::SealResponse::default()));
    Ok(match view.record(&txn.anchor, txn.id)? {
        Some(record) if record.is_open() => {
            let record = Record {
                state: RecordState::Preparing { keys: command.keys.clone() },
                commit_start: record.commit_start.max(Timestamp(command.sealed_at)),
                ..record
            };
            let mutations = vec![Mutation::PutRecord { key: txn.anchor, id: txn.id, record }];
            Applied { mutations, ..sealed }
        }
        Some(Record { state: RecordState::Preparing { .. }, .. }) => sealed,
        Some(_) | None => Applied::error(checks::refused(&txn.anchor)),
    })
}
