//! Lets the short writes of a pipeline share their calls (rule W4 in docs/protocol.md).
//!
//! The statements run on the assumption that their keys are free, their parents exist and their
//! rows have no other writer. One attempt then takes all those locks. If it fails, the session
//! undoes the statements and runs them one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn as _, LockStrength, RowLock};
use quorate_proto::Timestamp;
use quorate_proto::pb::LockPurpose;
use quorate_syntax::locking::IsolationLevel;
use quorate_types::error::SqlResult;

use super::Txn;
use crate::locks::Wanted;

/// The most keys whose locks are put off.
const KEYS_MAX: usize = 1024;

/// What the statements of a pipeline have assumed so far.
#[derive(Debug, Default)]
pub(super) struct Assumed {
    /// No statement has read before this timestamp.
    since: Timestamp,
    /// The rows that the statements will change, until the first of them is read.
    unread: Vec<Bytes>,
    /// These rows afterwards.
    read: BTreeMap<Bytes, Option<Bytes>>,
    free: BTreeSet<Bytes>,
    parents: BTreeSet<Bytes>,
    rows: BTreeMap<Bytes, LockStrength>,
}

impl Assumed {
    /// The timestamp from which the commit tests a write. A row may have been read before the
    /// snapshot of the statement that changes it.
    pub fn read_at(&self, key: &Bytes, snapshot: Timestamp) -> Timestamp {
        if self.read.contains_key(key) { self.since.min(snapshot) } else { snapshot }
    }
}

impl Txn {
    /// Whether the locks of the next statements can be put off.
    pub fn may_assume(&self) -> bool {
        self.locks_before_writing() && self.as_of().is_none() && !self.locks.is_escalated()
    }

    /// Puts locks off until [`Self::confirm_assumed`]. The statements will change `rows`.
    pub fn assume(&self, rows: Vec<Bytes>) {
        let assumed = Assumed { since: Timestamp::MAX, unread: rows, ..Assumed::default() };
        self.state.lock().assumed = Some(Box::new(assumed));
    }

    /// Locks at once again, and forgets what was assumed.
    pub fn stop_assuming(&self) {
        self.state.lock().assumed = None;
    }

    pub(super) fn is_assuming(&self) -> bool {
        self.state.lock().assumed.is_some()
    }

    /// Records so many more keys, if locks are being put off and there is room.
    fn record(&self, count: usize, add: impl FnOnce(&mut Assumed)) -> bool {
        let read_ts = self.read_ts();
        let mut state = self.state.lock();
        let has_room = |assumed: &&mut Assumed| {
            assumed.free.len() + assumed.parents.len() + assumed.rows.len() + count <= KEYS_MAX
        };
        let Some(assumed) = state.assumed.as_deref_mut().filter(has_room) else { return false };
        assumed.since = assumed.since.min(read_ts);
        add(assumed);
        true
    }

    fn may_put_off(&self, keys: &[Bytes]) -> bool {
        self.is_assuming() && keys.iter().all(|key| self.locks.may_try(key))
    }

    pub(super) fn assume_locked(&self, keys: &[Bytes], strength: LockStrength) -> bool {
        self.may_put_off(keys)
            && self.record(keys.len(), |assumed| {
                for key in keys {
                    let wanted = assumed.rows.entry(key.clone()).or_insert(strength);
                    *wanted = strength.max(*wanted);
                }
            })
    }

    /// Assumes that the keys which the transaction has not written are free.
    pub(super) fn assume_free(&self, keys: &[Bytes]) -> SqlResult<bool> {
        let keys = if self.is_assuming() { self.unwritten(keys)? } else { return Ok(false) };
        Ok(self.may_put_off(&keys) && self.record(keys.len(), |assumed| assumed.free.extend(keys)))
    }

    /// Whether each key has a row, assuming so for those that the transaction has not written.
    pub(super) fn assume_present(&self, keys: &[Bytes]) -> SqlResult<Option<Vec<bool>>> {
        let stored = if self.is_assuming() { self.unwritten(keys)? } else { return Ok(None) };
        if !self.record(stored.len(), |assumed| assumed.parents.extend(stored)) {
            return Ok(None);
        }
        let is_present = |key: &Bytes| Ok(self.written(|written| written.get(key))? != Some(None));
        keys.iter().map(is_present).collect::<SqlResult<_>>().map(Some)
    }

    /// Reads a row that the statement changes, together with those of the later statements.
    pub(super) async fn read_with_later_rows(&self, key: Bytes) -> SqlResult<Option<Bytes>> {
        let unread = self.state.lock().assumed.as_ref().map(|assumed| assumed.unread.clone());
        let unread = self.unwritten(&unread.unwrap_or_default())?;
        if unread.contains(&key) && self.record(0, |_| ()) {
            let values = self.get(unread.clone()).await?;
            self.record(0, |assumed| {
                assumed.unread.clear();
                assumed.read = unread.into_iter().zip(values).collect();
            });
        }
        let read =
            self.state.lock().assumed.as_ref().and_then(|assumed| assumed.read.get(&key).cloned());
        match self.written(|written| written.get(&key))?.or(read) {
            Some(value) => Ok(value),
            None => Ok(self.get(vec![key]).await?.pop().flatten()),
        }
    }

    /// Takes the locks that were put off, and returns whether all assumptions were right. If not,
    /// the caller undoes the statements and releases the locks since their start.
    pub async fn confirm_assumed(&self) -> bool {
        let Some(assumed) = self.state.lock().assumed.take() else { return false };
        let Assumed { since, read, free, parents, rows, .. } = *assumed;
        // Nothing shows that such a row is unchanged, so no statement may have seen a later state.
        let has_unlocked = read.keys().any(|key| !rows.contains_key(key) && !self.locks.holds(key));
        // A parent whose row is locked for an update has been read.
        let parents = parents.into_iter().filter(|key| !rows.contains_key(key));
        let (parents, held): (Vec<_>, Vec<_>) = parents.partition(|key| self.locks.may_try(key));
        let (removed, updated): (Vec<_>, Vec<_>) =
            rows.keys().cloned().partition(|key| rows[key] == LockStrength::Update);
        let free = Vec::from_iter(free);
        let wanted = |strength, purpose| Wanted {
            purpose,
            ..self.wanted(RowLock::of_write(strength), since)
        };
        let sets = vec![
            (&parents[..], wanted(LockStrength::KeyShare, LockPurpose::Referencing)),
            (&free[..], wanted(LockStrength::Update, LockPurpose::Adding)),
            (&updated[..], wanted(LockStrength::NoKeyUpdate, LockPurpose::Rows)),
            (&removed[..], wanted(LockStrength::Update, LockPurpose::Rows)),
        ];
        // A later statement may have written such a key, and so hide that it was missing.
        if self.unwritten(&held).is_ok_and(|stored| stored.len() < held.len())
            || self.snapshot.may_be_read().await.is_err()
        {
            return false;
        }
        self.counters.rpc_rounds.fetch_add(1, Ordering::Relaxed);
        let (locked, values) = futures::join!(self.locks.try_lock_all(sets), self.get(held));
        let (Some([present, others @ ..]), Ok(values)) = (locked.as_deref(), values) else {
            return false;
        };
        if others.iter().any(|locked| locked.has_queued) {
            self.note_grant();
        }
        let takes_latest = self.isolation() == IsolationLevel::ReadCommitted;
        values.iter().all(Option::is_some)
            && others.iter().all(|locked| locked.newest.is_zero())
            && (present.newest.is_zero() || takes_latest && !has_unlocked)
            && (takes_latest
                || free.is_empty()
                || self.remember(since, |reads| reads.add_keys(free)))
    }
}
