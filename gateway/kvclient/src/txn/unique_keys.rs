//! Locks the unique keys that a statement adds or references, and learns in the same call whether
//! they have a row (rule W1 in docs/protocol.md).

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::kv::{Addition, KvTxn as _, LockStrength, RowLock, ScanRequest, Span};
use quorate_proto::{Timestamp, pb};
use quorate_syntax::locking::IsolationLevel;
use quorate_txn::keys::{before_columns, next_key};
use quorate_types::error::{SqlError, SqlResult};

use super::Txn;
use crate::costs::add_micros;
use crate::errors;
use crate::locks::{Locked, Seen, Wanted};
use crate::pages::{Past, progress};

/// A transaction that has added so many unique keys is a load.
const LOAD_KEYS: usize = 16_384;
/// The least keys of a request that a load does not lock.
const LOAD_BATCH_KEYS: usize = 128;
/// The rows from which a load estimates how many lie between its keys.
const SAMPLED_ROWS: u64 = 16;
/// A scan of so many rows costs about as much as a look-up.
const SCANNED_ROWS_PER_KEY: usize = 4;

impl Txn {
    /// Counts keys that a statement adds, and returns whether they are a batch of a load.
    pub(super) fn count_as_load(&self, keys: &[Bytes]) -> bool {
        let added = &mut self.state.lock().added_keys;
        *added += keys.len();
        *added > LOAD_KEYS && keys.len() >= LOAD_BATCH_KEYS
    }

    /// Whether none of the keys of a load has a stored row. Such keys are not worth a lock each.
    pub(super) async fn are_not_stored(&self, keys: &[Bytes]) -> SqlResult<bool> {
        self.snapshot.may_be_read().await?;
        let mut sorted = keys.to_vec();
        sorted.sort();
        for keys in sorted.chunk_by(|a, b| before_columns(a) == before_columns(b)) {
            let Some(unseen) = self.scan_between(keys).await? else { return Ok(false) };
            let unseen = self.unwritten(unseen)?;
            if self.map_values(unseen, |value| value.is_some()).await?.contains(&true) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads the stored rows between ascending keys, for as long as that costs less than a look-up
    /// of each. Returns the keys that it has not reached, or `None` if one has a row.
    async fn scan_between<'k>(&self, keys: &'k [Bytes]) -> SqlResult<Option<&'k [Bytes]>> {
        let mut left = Some(Span::new(keys[0].clone(), next_key(&keys[keys.len() - 1])));
        let mut rows = 0;
        let mut passed = 0;
        while let Some(span) = left.take_if(|_| rows <= SCANNED_ROWS_PER_KEY * passed) {
            let rows_max = if rows == 0 { SAMPLED_ROWS } else { keys.len() as u64 };
            let request = ScanRequest { rows_max: Some(rows_max), ..ScanRequest::all(span) };
            let page = self.stored_page(&request, Bytes::new(), Past::default()).await?;
            let Some((page, clipped, _)) = page else { return Ok(None) };
            if page.rows.iter().any(|row| keys.binary_search(&row.key).is_ok()) {
                return Ok(None);
            }
            rows += page.rows.len();
            left = progress(&request, &clipped, &page).1;
            passed = keys.partition_point(|key| left.as_ref().is_none_or(|left| *key < left.start));
        }
        Ok(Some(&keys[passed..]))
    }

    /// Makes a lock request, and returns its result with the time that it took.
    pub(super) async fn lock_for(
        &self,
        keys: &[Bytes],
        how: RowLock,
        (purpose, read_at): (pb::LockPurpose, Timestamp),
    ) -> SqlResult<(Locked, Duration)> {
        let (clock, wanted) = (self.kv.clock(), Wanted { purpose, ..self.wanted(how, read_at) });
        if self.is_assuming() && !self.locks.missing(keys, &wanted).is_empty() {
            // Rule W4: this lock would come before those of earlier statements.
            return Err(SqlError::internal("a lock cannot be put off"));
        }
        let since = clock.monotonic();
        let locked = self.locks.lock(keys, &wanted).await;
        let waited = clock.monotonic().saturating_sub(since);
        add_micros(&self.counters.locking_us, waited);
        let locked = locked?;
        if locked.has_queued {
            self.note_grant();
        }
        self.counters.rpc_rounds.fetch_add(locked.rounds, Ordering::Relaxed);
        Ok((locked, waited))
    }

    /// The keys that the transaction has not written.
    pub(super) fn unwritten(&self, keys: &[Bytes]) -> SqlResult<Vec<Bytes>> {
        let is_unwritten =
            |key: &Bytes| self.written(|written| written.get(key)).map(|written| written.is_none());
        let kept = keys.iter().map(|key| Ok(is_unwritten(key)?.then(|| key.clone())));
        kept.filter_map(Result::transpose).collect()
    }

    /// What `of_value` makes of the value of each key. Large rows are read a few at a time.
    async fn map_values<T>(
        &self,
        keys: Vec<Bytes>,
        of_value: impl Fn(Option<Bytes>) -> T,
    ) -> SqlResult<Vec<T>> {
        let mut results = Vec::with_capacity(keys.len());
        while results.len() < keys.len() {
            let rest = keys[results.len()..].to_vec();
            let values = self.get_first(rest).await?;
            results.extend(values.into_iter().map(&of_value));
        }
        Ok(results)
    }

    /// A result for each key: the one that is `known`, or else what `of_value` makes of its value.
    async fn completed<T>(
        &self,
        keys: &[Bytes],
        known: impl Fn(&Bytes) -> Option<T>,
        of_value: impl Fn(Option<Bytes>) -> T,
    ) -> SqlResult<Vec<T>> {
        let unknown: Vec<Bytes> = keys.iter().filter(|key| known(key).is_none()).cloned().collect();
        let mut read = self.map_values(unknown, of_value).await?.into_iter();
        Ok(keys.iter().filter_map(|key| known(key).or_else(|| read.next())).collect())
    }

    pub(super) async fn claim_keys(
        &self,
        keys: Vec<Bytes>,
        addition: Addition,
    ) -> SqlResult<Vec<Option<Bytes>>> {
        if addition == Addition::Insert && self.claim_locally(&keys).is_some() {
            return Ok(vec![None; keys.len()]);
        }
        self.snapshot.may_be_read().await?;
        let (stored, read_at) = (self.unwritten(&keys)?, self.read_ts());
        let how = RowLock::of_write(LockStrength::Update);
        let (locked, waited) =
            self.lock_for(&stored, how, (pb::LockPurpose::Adding, read_at)).await?;
        let is_taken = |key: &Bytes| locked.seen.get(key).is_some_and(|seen| seen.is_present);
        self.current.note_locked(stored.into_iter().filter(|key| !is_taken(key)));
        if let Some(change) = &locked.changed {
            let is_read_committed = self.isolation() == IsolationLevel::ReadCommitted;
            // A transaction that has read the key may have seen it without a row.
            let is_duplicate = |(key, seen): &(&Bytes, &Seen)| {
                seen.is_present
                    && seen.is_changed
                    && (is_read_committed || !self.snapshot.times.lock().may_hold(key))
            };
            if let Some((key, _)) = locked.seen.iter().find(is_duplicate)
                && addition == Addition::Insert
            {
                // The error reveals a row that the snapshot lacks. Later reads must find it (R7).
                self.note_grant();
                return Err(errors::already_exists(&self.kv, key));
            }
            Box::pin(self.overtaken(locked.newest, change, waited)).await?;
        }
        let free = locked.seen.iter().filter(|(_, seen)| !seen.is_present).map(|(key, _)| key);
        let is_current = self.remember(read_at, |reads| reads.add_keys(free.cloned()));
        let known = |key: &Bytes| {
            locked.seen.get(key).filter(|seen| is_current && !seen.is_present).map(|_| None)
        };
        self.completed(&keys, known, |value| value).await
    }

    async fn lock_referenced(&self, keys: &[Bytes]) -> SqlResult<Locked> {
        let (how, purpose) =
            (RowLock::of_write(LockStrength::KeyShare), pb::LockPurpose::Referencing);
        Ok(self.lock_for(&self.unwritten(keys)?, how, (purpose, self.read_ts())).await?.0)
    }

    pub(super) async fn reference_keys(&self, keys: Vec<Bytes>) -> SqlResult<Vec<bool>> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        self.snapshot.may_be_read().await?;
        let locked = self.lock_referenced(&keys).await?;
        self.current.note_locked(keys.iter().cloned());
        // At the higher levels, a row that has changed must also be in the snapshot.
        let takes_latest = self.isolation() == IsolationLevel::ReadCommitted;
        let present = self.take_locked_parents()?;
        let known = |key: &Bytes| {
            if present.contains(key) {
                return Some(true);
            }
            let seen = locked.seen.get(key).filter(|seen| takes_latest || !seen.is_changed)?;
            // That a parent is missing may be shown to the client, so it counts as a read.
            (takes_latest || seen.is_present).then_some(seen.is_present)
        };
        let found = self.completed(&keys, known, |value| value.is_some()).await?;
        let is_gone = |key: &Bytes| locked.seen.get(key).is_some_and(|seen| !seen.is_present);
        match keys.iter().zip(&found).find(|(key, is_found)| **is_found && is_gone(key)) {
            Some((key, _)) => Err(errors::conflict(&self.kv, key)),
            None => Ok(found),
        }
    }
}
