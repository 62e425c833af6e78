//! Saves a round trip to another node: a lock that a statement is about to need is tried together
//! with the request before it. The attempt never waits, and what it locks in vain is released.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn as _, LockStrength, LockWait, RowLock};
use quorate_proto::pb::{self, range_response};
use quorate_syntax::locking::IsolationLevel;
use quorate_types::error::SqlResult;

use super::Txn;
use crate::locks::{Beside, Locked, Wanted};

/// The most keys of a statement that are tried together.
const KEYS_MAX: usize = 64;

impl Txn {
    /// Whether a request for this key goes to another node.
    pub fn is_remote(&self, key: &Bytes) -> bool {
        self.kv.sender().local_range(key).is_none()
    }

    /// Reads a row, and locks it if it exists and is free.
    pub(super) async fn read_and_lock(&self, key: Bytes, how: RowLock) -> SqlResult<Option<Bytes>> {
        let keys = [key];
        let is_tried = how.wait == LockWait::Block
            && how.strength != LockStrength::KeyShare
            && self.locks_before_writing()
            && self.is_remote(&keys[0])
            && self.snapshot.past.is_none()
            && !self.unwritten(&keys)?.is_empty();
        if !is_tried {
            return Ok(self.get(keys.into()).await?.pop().flatten());
        }
        self.snapshot.may_be_read().await?;
        self.check_clock()?;
        let times @ (read_ts, _) = self.timestamps();
        let read = self.read_request(&keys[0], keys.to_vec(), times);
        let mut beside = Beside { read: Some((read, &self.snapshot.observed)), answer: None };
        let sets = vec![(&keys[..], self.wanted(how, read_ts))];
        let locked =
            self.locks.try_lock_beside(sets, &mut beside).await.and_then(|mut sets| sets.pop());
        if let Some(answer) = beside.answer {
            self.counters.ranges.fetch_add(1, Ordering::Relaxed);
            self.counters.rpc_rounds.fetch_add(1, Ordering::Relaxed);
            // After a failure, the ordinary read below finds out what is in the way.
            if let (Ok(range_response::Body::Read(mut read)), Ok(())) = (answer, self.check_clock())
                && let Some(row) = read.values.pop()
            {
                let mut behind = self.current.behind.lock();
                behind.keep(read.behind, read_ts);
                behind.keep_one(keys[0].clone(), row, read_ts);
            }
        }
        let value = self.get(keys.to_vec()).await.map(|mut values| values.pop().flatten());
        match (locked, &value) {
            (None, _) => {}
            (Some(Locked { changed, newest, has_queued, .. }), Ok(Some(_))) => {
                if has_queued {
                    self.note_grant();
                }
                self.current.note_locked(keys.into_iter());
                // The read may have moved the timestamp past the change.
                if let Some(row) = changed.filter(|_| newest > self.read_ts()) {
                    Box::pin(self.overtaken(newest, &row, Duration::ZERO)).await?;
                }
            }
            (Some(_), _) => self.locks.release_keys(&keys),
        }
        value
    }

    /// Locks unique keys that are all free, and their parents that all exist. Returns false, with
    /// nothing locked, in any other case.
    pub(super) async fn lock_with_parents(
        &self,
        keys: &[Bytes],
        parents: &[Bytes],
    ) -> SqlResult<bool> {
        let is_worth = (1..KEYS_MAX.saturating_sub(parents.len())).contains(&keys.len())
            && self.locks_before_writing()
            && keys.iter().chain(parents).any(|key| self.is_remote(key));
        if !is_worth || self.unwritten(keys)?.len() < keys.len() {
            return Ok(false);
        }
        let mut parents = self.unwritten(parents)?;
        parents.retain(|parent| !keys.contains(parent) && !self.locks.holds(parent));
        parents.sort_unstable();
        parents.dedup();
        if parents.is_empty() {
            return Ok(false);
        }
        self.snapshot.may_be_read().await?;
        let read_at = self.read_ts();
        let wanted = |strength, purpose| Wanted {
            purpose,
            ..self.wanted(RowLock::of_write(strength), read_at)
        };
        let sets = vec![
            (keys, wanted(LockStrength::Update, pb::LockPurpose::Adding)),
            (&parents[..], wanted(LockStrength::KeyShare, pb::LockPurpose::Referencing)),
        ];
        self.counters.rpc_rounds.fetch_add(1, Ordering::Relaxed);
        let locked = self.locks.try_lock_all(sets).await;
        let Some([free, present]) = locked.as_deref() else { return Ok(false) };
        let takes_latest = self.isolation() == IsolationLevel::ReadCommitted;
        let is_locked = free.newest.is_zero()
            && (takes_latest || present.newest.is_zero())
            && self.remember(read_at, |reads| reads.add_keys(keys.iter().cloned()));
        if is_locked {
            self.current.note_locked(keys.iter().chain(&parents).cloned());
            *self.current.locked_parents.lock() = parents;
        } else {
            // A wait for a unique key must not hold a parent, which its writer may want to delete.
            self.locks.release_keys(&[keys, &parents].concat());
        }
        Ok(is_locked)
    }

    /// The parents that [`Self::lock_with_parents`] has locked, and that still exist.
    pub(super) fn take_locked_parents(&self) -> SqlResult<Vec<Bytes>> {
        let mut parents = std::mem::take(&mut *self.current.locked_parents.lock());
        parents.retain(|parent| self.locks.holds(parent));
        self.unwritten(&parents)
    }
}
