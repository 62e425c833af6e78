//! Asks for locks once, without waiting. An attempt may run beside other requests of its owner.

use bytes::Bytes;
use quorate_catalog::kv::LockWait;
use quorate_proto::pb::{self, range_response};

use super::{Locked, Locks, ROWS_LOCKED_MAX, Wanted};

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

    /// Locks all of some keys that the owner has not asked for before, or none.
    pub(crate) async fn try_lock(&self, keys: &[Bytes], wanted: Wanted) -> Option<Locked> {
        if keys.iter().any(|key| self.is_unshared(key)) {
            return None;
        }
        {
            let mut state = self.owner.state.lock();
            let is_known = |key| state.held.contains_key(key) || state.doubted.contains_key(key);
            let is_escalated = state.held.len() >= ROWS_LOCKED_MAX || !state.spans.is_empty();
            if is_escalated || keys.iter().any(is_known) {
                return None;
            }
            state.doubted.extend(keys.iter().map(|key| (key.clone(), wanted.strength)));
        }
        let mut attempt = Attempt { locks: self, keys: keys.to_vec() };
        self.kv.watch_locks(&self.owner);
        let wanted = Wanted { wait: LockWait::SkipLocked, ..wanted };
        let (now, mut found) = (self.kv.clock().monotonic(), Locked::default());
        for (keys, answer) in self.ask(keys, &wanted, (now, false)).await.ok()? {
            let Ok(range_response::Body::Lock(locked)) = answer else { return None };
            let is_refused =
                |key: &Bytes| locked.skipped.contains(key) || locked.unneeded.contains(key);
            let is_understood = locked.is_heeded || wanted.purpose == pb::LockPurpose::Rows;
            if !attempt.forget(is_refused).is_empty() || !is_understood {
                return None;
            }
            self.got(keys, (&wanted, false), locked, &mut found);
        }
        attempt.keys.clear();
        Some(found)
    }
}
