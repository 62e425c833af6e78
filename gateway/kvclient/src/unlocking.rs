//! Releases row locks in the background. A request is repeated until the current leader confirms
//! it, because locks move with a change of the leader, a split or a merge (rule W3).

use std::sync::{Arc, Weak};

use bytes::Bytes;
use quorate_proto::TxnId;
use quorate_proto::pb::{self, range_request};
use quorate_txn::config::{ATTEMPT_TIMEOUT, LOCK_WAIT};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::KvClient;
use super::sender::Outgoing;
use crate::config::{LOCK_RELEASE_TIMEOUT, UNLOCK_RETRY_PAUSE};
use crate::runtime;

/// Locks of one owner that are to be released.
#[derive(Debug, Default)]
pub(crate) struct Unlocked {
    pub keys: Vec<Bytes>,
    /// Starts and ends. The ranges that overlap them release all locks of the owner.
    pub spans: Vec<(Bytes, Bytes)>,
}

impl KvClient {
    /// Releases locks that were acquired by requests before a sequence number.
    pub(crate) fn unlock_later(
        self: &Arc<Self>,
        id: TxnId,
        owner: &Arc<impl Send + Sync + 'static>,
        locks: Unlocked,
        sequence: u64,
    ) {
        let (kv, going_on) = (self.clone(), self.releases.begin());
        let request = pb::UnlockRequest { owner_id: id.to_bytes(), sequence, ..Default::default() };
        let owner = Arc::downgrade(owner);
        let awaited = self.left_over.token();
        runtime::spawn_if_running(async move {
            let mut unlock = std::pin::pin!(kv.unlock(locks, request, owner, awaited));
            if runtime::within(LOCK_RELEASE_TIMEOUT, &mut unlock).await.is_none() {
                // Stop making other statements wait for this release.
                drop(going_on);
                unlock.await;
            }
        });
    }

    /// Locks that remain after the timeout are freed by an inquiry (rule E10), unless their owner
    /// lives. A node that stops waits only until the timeout.
    async fn unlock(
        &self,
        mut left: Unlocked,
        empty: pb::UnlockRequest,
        owner: Weak<impl Send + Sync>,
        awaited: TaskTrackerToken,
    ) {
        let ends = self.clock().monotonic() + ATTEMPT_TIMEOUT;
        let mut awaited = Some(awaited);
        loop {
            if let Some(requests) = self.by_range(&left, &empty).await {
                left = self.unconfirmed(requests).await;
            }
            if left.keys.is_empty() && left.spans.is_empty() {
                return;
            }
            if self.clock().monotonic() <= ends {
                runtime::pause(UNLOCK_RETRY_PAUSE).await;
            } else if owner.strong_count() > 0 {
                drop(awaited.take());
                runtime::pause(LOCK_WAIT).await;
            } else {
                return;
            }
        }
    }

    /// Sends the requests once, and returns the locks of those that have failed.
    async fn unconfirmed(&self, requests: Vec<pb::UnlockRequest>) -> Unlocked {
        let outgoing = |request: &pb::UnlockRequest| Outgoing {
            key: request.keys[0].clone(),
            body: range_request::Body::Unlock(request.clone()),
        };
        let all = requests.iter().map(outgoing).collect();
        let answers = self.sender().round(all, ATTEMPT_TIMEOUT).await;
        let mut left = Unlocked::default();
        for (mut request, _) in
            requests.into_iter().zip(answers).filter(|attempt| attempt.1.is_err())
        {
            match request.all_upto.is_empty() {
                true => left.keys.append(&mut request.keys),
                false => left.spans.push((request.keys.swap_remove(0), request.all_upto)),
            }
        }
        left
    }

    /// The requests for the ranges as they are known now; `None` if these cannot be found.
    async fn by_range(
        &self,
        Unlocked { keys, spans }: &Unlocked,
        empty: &pb::UnlockRequest,
    ) -> Option<Vec<pb::UnlockRequest>> {
        let mut requests = Vec::new();
        for (_, members) in self.group_keys(keys, (0..keys.len()).collect()).await.ok()? {
            let keys = members.into_iter().map(|place| keys[place].clone()).collect();
            requests.push(pb::UnlockRequest { keys, ..empty.clone() });
        }
        for (first, end) in spans {
            let mut next = Some(first.clone());
            while let Some(first) = next {
                let range = self.sender().route(&first).await.ok()?.range;
                next = (!range.end.is_empty() && range.end < *end).then(|| range.end.clone());
                let all_upto = next.clone().unwrap_or_else(|| end.clone());
                requests.push(pb::UnlockRequest { keys: vec![first], all_upto, ..empty.clone() });
            }
        }
        Some(requests)
    }
}
