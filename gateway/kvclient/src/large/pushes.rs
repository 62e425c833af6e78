//! A reader does not wait while a large transaction prepares its parts. It *pushes* the transaction
//! to commit later, and reads the older versions (rule B4). The same holds for a transaction that
//! its client has prepared (rule P19).

use bytes::Bytes;
use quorate_proto::Timestamp;
use quorate_proto::pb::{self, range_request, range_response};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_types::error::SqlResult;

use crate::sender::Outgoing;
use crate::txn::Txn;

/// A refusal names one lock, and the read starts over after each. So a reader that has met this
/// many transactions pushes all prepared ones at once.
const SINGLE_PUSHES_MAX: usize = 4;

fn push(txn: &pb::TxnMeta, read_ts: Timestamp) -> Outgoing {
    let push = pb::LookupRequest { txn: Some(txn.clone()), wait_ms: 0, push_to: read_ts.0 };
    Outgoing { key: txn.anchor.clone(), body: range_request::Body::Lookup(push) }
}

impl Txn {
    fn is_pushed(&self, txn: &pb::TxnMeta, read_ts: Timestamp) -> bool {
        self.snapshot.times.lock().pushed.get(&txn.txn_id).is_some_and(|ts| *ts >= read_ts)
    }

    fn note_push(&self, txn: &pb::TxnMeta, read_ts: Timestamp) {
        let mut times = self.snapshot.times.lock();
        let known = times.pushed.entry(txn.txn_id.clone()).or_default();
        *known = read_ts.max(*known);
    }

    /// A push that fails here is repeated when the read meets its lock.
    async fn push_all_prepared(&self, read_ts: Timestamp) -> SqlResult<()> {
        let all = self.kv.list_prepared().await?;
        let all = all.iter().map(|prepared| prepared.txn.to_pb());
        let left = Vec::from_iter(all.filter(|txn| !self.is_pushed(txn, read_ts)));
        let requests = left.iter().map(|txn| push(txn, read_ts)).collect();
        let answers = self.kv.sender().round(requests, ATTEMPT_TIMEOUT).await;
        for (txn, answer) in left.iter().zip(answers) {
            if matches!(answer, Ok(range_response::Body::Lookup(answer)) if answer.is_pushed) {
                self.note_push(txn, read_ts);
            }
        }
        Ok(())
    }

    /// The transactions that are known to commit after a timestamp, if at all.
    pub(crate) fn pushed_beyond(&self, read_ts: Timestamp) -> Vec<Bytes> {
        let times = self.snapshot.times.lock();
        times.pushed.iter().filter(|(_, ts)| **ts >= read_ts).map(|(id, _)| id.clone()).collect()
    }

    /// Gets a lock out of the way of a read at a timestamp, by a push or by waiting for its end.
    pub(crate) async fn get_past(&self, lock: &pb::Locked, read_ts: Timestamp) -> SqlResult<()> {
        let Some(txn) = lock.txn.as_ref().filter(|_| lock.is_part || lock.is_pushable) else {
            return self.kv.clear_lock(lock).await;
        };
        if lock.is_pushable && self.snapshot.times.lock().pushed.len() >= SINGLE_PUSHES_MAX {
            Box::pin(self.push_all_prepared(read_ts)).await?;
            if self.is_pushed(txn, read_ts) {
                return Ok(());
            }
        }
        match self.kv.sender().settle(push(txn, read_ts), ATTEMPT_TIMEOUT).await {
            Ok(range_response::Body::Lookup(answer)) if answer.is_pushed => {
                self.note_push(txn, read_ts);
                Ok(())
            }
            Ok(_) => self.kv.clear_lock(lock).await,
            // The caller repeats its read, and pushes again.
            Err(failure) if failure.curable() => Ok(()),
            Err(failure) => Err(self.kv.read_error(failure)),
        }
    }
}
