//! Applies a commit or a prepare without look-ups (rule P15). The leader has tested the command,
//! and has added the versions that it replaces. The result is that of [`super::apply`].

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb};

use super::checks::Found;
use super::{Applied, ApplyError, Event, Floors, StateView, ViewError, commit, prepare};
use crate::keys::KeySpan;
use crate::leader::row_locks::Mode;
use crate::state::{Lock, Record, TxnMeta, Version};

/// The transaction of a tested command, and the index that its leader had applied at the test.
pub fn test_of(body: &pb::command::Body) -> Option<(TxnId, u64)> {
    let (txn, tested_at) = match body {
        pb::command::Body::Commit(command) => (&command.txn, command.tested_at?),
        pb::command::Body::Prepare(command) => (&command.txn, command.tested_at?),
        _ => return None,
    };
    Some((TxnId::from_bytes(&txn.as_ref()?.txn_id)?, tested_at))
}

/// The version that a tested write replaces.
pub fn replaced(write: &pb::LoggedWrite) -> Option<Version> {
    write.replaced.as_ref().map(|replaced| Version {
        commit_ts: Timestamp(replaced.commit_ts),
        local_ts: Timestamp(replaced.local_ts),
        value: replaced.value.clone(),
    })
}

/// Applies a tested command. No entry since the test may have recorded anything of its transaction.
///
/// # Errors
/// [`ApplyError`]; each stops the node.
pub fn apply(body: &pb::command::Body, floors: &Floors) -> Result<Applied, ApplyError> {
    match body {
        pb::command::Body::Commit(command) => commit::apply_with(command, floors, &Vacant, |_| {
            let found = command.writes.iter().map(replaced).map(|latest| Found {
                newest: latest.as_ref().map(|version| version.commit_ts).unwrap_or_default(),
                latest,
            });
            Ok(Ok(found.collect()))
        }),
        pb::command::Body::Prepare(command) => prepare::apply(command, floors, &Vacant),
        _ => Err(ApplyError::NotTxn),
    }
}

/// A state with nothing in the way: the leader has found none.
struct Vacant;

impl StateView for Vacant {
    fn may_have_deletes(&self, _: &KeySpan, _: Timestamp) -> bool {
        false
    }

    fn latest(&self, _: &[u8]) -> Result<Option<Version>, ViewError> {
        Ok(None)
    }

    fn newest_end(&self, _: &[u8]) -> Result<Option<Timestamp>, ViewError> {
        Ok(None)
    }

    fn had_version_at(&self, _: &[u8], _: Timestamp) -> Result<bool, ViewError> {
        Ok(false)
    }

    fn lock(&self, _: &[u8]) -> Result<Option<Lock>, ViewError> {
        Ok(None)
    }

    fn record(&self, _: &[u8], _: TxnId) -> Result<Option<Record>, ViewError> {
        Ok(None)
    }

    fn first_event_after(
        &self,
        _: &KeySpan,
        _: Timestamp,
        _: Timestamp,
    ) -> Result<Option<Event>, ViewError> {
        Ok(None)
    }

    fn first_foreign_lock(
        &self,
        _: &KeySpan,
        _: TxnId,
    ) -> Result<Option<(Bytes, Lock)>, ViewError> {
        Ok(None)
    }

    fn droppable_records(&self, _: Timestamp, _: usize) -> Result<Vec<(Bytes, TxnId)>, ViewError> {
        Ok(Vec::new())
    }

    fn row_locks(&self, _: &[u8]) -> Result<Vec<(TxnMeta, Mode)>, ViewError> {
        Ok(Vec::new())
    }

    fn refusals_stand(&self) -> bool {
        false
    }
}
