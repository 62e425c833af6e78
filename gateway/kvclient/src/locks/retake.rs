//! Puts the holder of an advisory lock back into a queue that a leader has lost.

use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::kv::{LockStrength, LockWait};
use quorate_proto::{Timestamp, pb};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_txn::keys::advisory_lock;

use super::{Locks, Wanted};
use crate::KvClient;

impl KvClient {
    /// Whether a session of this gateway holds an advisory lock.
    pub fn holds_advisory_locks(&self) -> bool {
        self.lock_owners.all().iter().any(|owner| {
            owner.state.lock().held.keys().next().is_some_and(|key| advisory_lock(key).is_some())
        })
    }
}

impl Locks {
    /// Counts a key as held without asking, so that [`Self::retake`] asks for it.
    pub(crate) fn assume_held(&self, key: &Bytes, strength: LockStrength) {
        self.owner.state.lock().hold(key.clone(), strength);
        self.kv.watch_locks(&self.owner);
    }

    /// Asks for all held keys again. A key that another owner has is queued for, but not awaited.
    pub(crate) async fn retake(&self, who: &pb::LockOwner) {
        for strength in [LockStrength::Share, LockStrength::Update] {
            let keys = {
                let state = self.owner.state.lock();
                let meant = state.held.iter().filter(|(_, held)| **held == strength);
                Vec::from_iter(meant.map(|(key, _)| key.clone()))
            };
            if keys.is_empty() {
                continue;
            }
            let wanted = Wanted {
                strength,
                wait: LockWait::Block,
                timeout: Some(Duration::ZERO),
                read_at: Timestamp::MAX,
                who: who.clone(),
                held_before: false,
                purpose: pb::LockPurpose::Rows,
            };
            let now = self.kv.clock().monotonic();
            if let Ok((_, requests)) = self.requests(&keys, &wanted, (now, false)).await {
                self.kv.sender().round(requests, ATTEMPT_TIMEOUT).await;
                self.give_up_released(&keys);
            }
        }
    }

    /// A lock that was released during a request may have been acquired again by that request.
    pub(super) fn give_up_released(&self, keys: &[Bytes]) {
        let (gone, sequence) = {
            let mut state = self.owner.state.lock();
            state.sequence += 1;
            let known = |key: &Bytes| state.held.contains_key(key) || state.asked.contains(key);
            (keys.iter().filter(|key| !known(key)).cloned().collect(), state.sequence)
        };
        self.give_up_before(sequence, gone);
    }
}
