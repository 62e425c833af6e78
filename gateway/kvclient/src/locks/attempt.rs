//! Asks for locks once, without waiting. An attempt may run beside other requests of its owner.

use bytes::Bytes;
use quorate_catalog::kv::{LockStrength, LockWait};
use quorate_proto::pb::{self, range_response};
use quorate_txn::config::ATTEMPT_TIMEOUT;

use super::{Locked, Locks, ROWS_LOCKED_MAX, Wanted};
use crate::observed::Observed;
use crate::sender::{Failure, Outgoing};

/// A read that travels with an attempt. It has no answer if no attempt was made.
#[derive(Default)]
pub(crate) struct Beside<'a> {
    pub read: Option<(Outgoing, &'a Observed)>,
    pub answer: Option<Result<range_response::Body, Failure>>,
}

/// The keys of an attempt that may be locked. They are released when this is dropped.
struct Attempt<'a> {
    locks: &'a Locks,
    keys: Vec<Bytes>,
}

impl Attempt<'_> {
    fn forget(&mut self, is_unlocked: impl Fn(&Bytes) -> bool) -> Vec<Bytes> {
        let forgotten: Vec<Bytes> = self.keys.extract_if(.., |key| is_unlocked(key)).collect();
        let mut state = self.locks.owner.state.lock();
        forgotten.iter().for_each(|key| _ = state.doubted.remove(key));
        forgotten
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let keys = self.forget(|_| true);
        if !keys.is_empty() {
            self.locks.release_keys(&keys);
        }
    }
}

impl Locks {
    /// Whether the owner holds the lock of a key.
    pub(crate) fn holds(&self, key: &Bytes) -> bool {
        self.owner.state.lock().held.contains_key(key)
    }

    /// Whether an attempt may include this key: the owner has not asked for it before.
    pub(crate) fn may_try(&self, key: &Bytes) -> bool {
        let is_shared = !self.is_unshared(key);
        let state = self.owner.state.lock();
        is_shared && !state.held.contains_key(key) && !state.doubted.contains_key(key)
    }

    /// Whether the owner has too many locks for attempts (rule W3).
    pub(crate) fn is_escalated(&self) -> bool {
        let state = self.owner.state.lock();
        state.held.len() >= ROWS_LOCKED_MAX || !state.spans.is_empty()
    }

    /// The request of an attempt at a range that this node leads. The caller passes it to the range
    /// and then to [`Self::end_attempt`], without waiting in between.
    pub(crate) fn begin_attempt(&self, keys: &[Bytes], wanted: &Wanted) -> Option<pb::LockRequest> {
        if self.is_borrowed() || self.is_escalated() || !keys.iter().all(|key| self.may_try(key)) {
            return None;
        }
        let mut keys = keys.to_vec();
        keys.sort_unstable();
        self.kv.watch_locks(&self.owner);
        let wait = i32::from(pb::LockWait::SkipLocked);
        Some(pb::LockRequest { wait, ..self.request(keys, wanted, self.next_sequence()) })
    }

    /// Keeps the locks of such an attempt if it has got them all, no key has changed, and the
    /// caller then `accepts` them. Returns [`Locked::has_queued`] then, and else releases them.
    pub(crate) fn end_attempt(
        &self,
        (mut keys, strength): (Vec<Bytes>, LockStrength),
        response: Option<pb::LockResponse>,
        accepts: impl FnOnce() -> bool,
    ) -> Option<bool> {
        if let Some(pb::LockResponse { skipped, unneeded, newest, has_queued, .. }) = response {
            if skipped.is_empty() && unneeded.is_empty() && newest == 0 && accepts() {
                let mut state = self.owner.state.lock();
                keys.into_iter().for_each(|key| state.hold(key, strength));
                return Some(has_queued);
            }
            keys.retain(|key| !skipped.contains(key) && !unneeded.contains(key));
        }
        self.give_up(keys);
        None
    }

    /// Locks all keys of some disjoint sets, or none, with one call to each node.
    pub(crate) async fn try_lock_all(&self, sets: Vec<(&[Bytes], Wanted)>) -> Option<Vec<Locked>> {
        self.try_lock_beside(sets, &mut Beside::default()).await
    }

    /// Like [`Self::try_lock_all`], with a read in the same call.
    pub(crate) async fn try_lock_beside(
        &self,
        mut sets: Vec<(&[Bytes], Wanted)>,
        beside: &mut Beside<'_>,
    ) -> Option<Vec<Locked>> {
        let mut keys: Vec<Bytes> = sets.iter().flat_map(|(keys, _)| *keys).cloned().collect();
        keys.sort_unstable();
        let is_disjoint = keys.is_sorted_by(|a, b| a < b);
        if !is_disjoint || self.is_escalated() || !keys.iter().all(|key| self.may_try(key)) {
            return None;
        }
        for (keys, wanted) in &mut sets {
            wanted.wait = LockWait::SkipLocked;
            let doubted = keys.iter().map(|key| (key.clone(), wanted.strength));
            self.owner.state.lock().doubted.extend(doubted);
        }
        let mut attempt = Attempt { locks: self, keys };
        self.kv.watch_locks(&self.owner);
        let (now, mut asked, mut requests) = (self.kv.clock().monotonic(), Vec::new(), Vec::new());
        for (place, (keys, wanted)) in sets.iter().enumerate() {
            let (rows, some) = self.requests(keys, wanted, (now, false)).await.ok()?;
            asked.extend(rows.into_iter().map(|keys| (place, keys)));
            requests.extend(some);
        }
        let mut found: Vec<Locked> = sets.iter().map(|_| Locked::default()).collect();
        let (read, observed) = beside.read.take().unzip();
        requests.splice(..0, read);
        let answers = self.kv.sender().round_of(observed, requests, ATTEMPT_TIMEOUT).await;
        let mut answers = answers.into_iter();
        beside.answer = observed.and_then(|_| answers.next());
        for ((place, keys), answer) in asked.into_iter().zip(answers) {
            let Ok(range_response::Body::Lock(locked)) = answer else { return None };
            let wanted = &sets[place].1;
            let is_refused =
                |key: &Bytes| locked.skipped.contains(key) || locked.unneeded.contains(key);
            if !attempt.forget(is_refused).is_empty() {
                return None;
            }
            self.got(keys, (wanted, false), locked, &mut found[place]);
        }
        attempt.keys.clear();
        Some(found)
    }
}
