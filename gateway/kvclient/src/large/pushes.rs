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

impl Txn {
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
        let push = pb::LookupRequest { txn: Some(txn.clone()), wait_ms: 0, push_to: read_ts.0 };
        let request = Outgoing { key: txn.anchor.clone(), body: range_request::Body::Lookup(push) };
        match self.kv.sender().settle(request, ATTEMPT_TIMEOUT).await {
            Ok(range_response::Body::Lookup(answer)) if answer.is_pushed => {
                let mut times = self.snapshot.times.lock();
                let known = times.pushed.entry(txn.txn_id.clone()).or_default();
                *known = read_ts.max(*known);
                Ok(())
            }
            Ok(_) => self.kv.clear_lock(lock).await,
            // The caller repeats its read, and pushes again.
            Err(failure) if failure.curable() => Ok(()),
            Err(failure) => Err(self.kv.read_error(failure)),
        }
    }
}
