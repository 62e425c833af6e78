//! Locks the keys of a short statement in one visit to a range that this node leads (rule W1). The
//! attempt never waits. After any obstacle nothing is locked, and the statement asks as usual.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn as _, LockStrength, RowLock};
use quorate_proto::KeyRead;
use quorate_proto::pb::{self, range_request, range_response};

use super::Txn;
use crate::local::LocalRange;
use crate::locks::Wanted;

/// The most keys that are claimed in this way.
const KEYS_MAX: usize = 64;

impl Txn {
    /// The range of some keys, if this node leads it and the transaction has written none of them.
    fn range_to_try(&self, keys: &[Bytes]) -> Option<LocalRange> {
        let local = self.kv.sender().local_range(keys.first()?)?;
        let may_try = {
            let state = self.state.lock();
            let is_unwritten = |key: &Bytes| matches!(state.buffer.written().get(key), Ok(None));
            state.locking && state.assumed.is_none() && keys.iter().all(is_unwritten)
        };
        let may_read = || self.snapshot.past.is_none() && self.snapshot.is_readable();
        (may_try && keys[1..].iter().all(|key| local.covers(key)) && may_read()).then_some(local)
    }

    /// Records the locks of an attempt that has succeeded.
    fn note_attempt(&self, keys: &[Bytes], has_queued: bool) {
        self.current.note_locked(keys.iter().cloned());
        if has_queued {
            self.note_grant();
        }
    }

    /// Reads a row, and locks it if it exists.
    pub(super) fn read_and_lock_locally(&self, key: &Bytes, how: RowLock) -> Option<Option<Bytes>> {
        let keys = std::slice::from_ref(key);
        if how.strength == LockStrength::KeyShare || self.is_copied(key) {
            return None;
        }
        let local = self.range_to_try(keys)?;
        let (read_ts, uncertain_upto) = self.timestamps();
        let request = self.locks.begin_attempt(keys, &self.wanted(how, read_ts))?;
        let range = local.name();
        let observed = self.snapshot.observed.of_this_node();
        let read = KeyRead { range, key, txn: self.id, read_ts, uncertain_upto, observed };
        let (value, response) = local.read_and_lock(&read, &request)?;
        let is_read = || {
            self.check_clock().is_ok()
                && self.remember(read_ts, |reads| reads.add_keys([key.clone()]))
        };
        if value.is_some() {
            let asked = (request.keys, how.strength);
            self.note_attempt(keys, self.locks.end_attempt(asked, response, is_read)?);
            if how.for_write {
                self.note_write();
            }
        } else if !is_read() {
            return None;
        }
        self.counters.sample.note(key);
        self.counters.ranges.fetch_add(1, Ordering::Relaxed);
        self.counters.rpc_rounds.fetch_add(1, Ordering::Relaxed);
        self.counters.rows_read.fetch_add(1, Ordering::Relaxed);
        Some(value)
    }

    /// Locks unique keys, if all of them are free.
    pub(super) fn claim_locally(&self, keys: &[Bytes]) -> Option<()> {
        let local = (keys.len() <= KEYS_MAX).then(|| self.range_to_try(keys))??;
        let how = RowLock::of_write(LockStrength::Update);
        let read_at = self.read_ts();
        let wanted = Wanted { purpose: pb::LockPurpose::Adding, ..self.wanted(how, read_at) };
        let request = range_request::Body::Lock(self.locks.begin_attempt(keys, &wanted)?);
        let response = match local.answer(&request) {
            Some(range_response::Body::Lock(response)) => Some(response),
            _ => None,
        };
        let range_request::Body::Lock(request) = request else { return None };
        let is_read = || self.remember(read_at, |reads| reads.add_keys(keys.iter().cloned()));
        let asked = (request.keys, how.strength);
        self.note_attempt(keys, self.locks.end_attempt(asked, response, is_read)?);
        self.counters.rpc_rounds.fetch_add(1, Ordering::Relaxed);
        Some(())
    }
}
