//! The replicated state of a range as the transaction commands see it, over a snapshot of the
//! engine, and their changes as a batch for it.

use std::cell::RefCell;
use std::collections::HashMap;

use bytes::Bytes;
use foldhash::fast::RandomState;
use parking_lot::Mutex;
use quorate_proto::{Timestamp, TxnId};
use quorate_txn::apply::{Event, Mutation, StateView, ViewError};
use quorate_txn::keys;
use quorate_txn::leader::row_locks::Mode;
use quorate_txn::state::{
    Interval, Lock, Record, TxnMeta, Version, decode_record_key, history_key, record_key,
};

use super::read::{first_interval_after, interval_at, last_interval};
use super::version::{VersionRef, read_version};
use super::{RecentDeletes, damaged, difference, engine_failed};
use crate::engine::{Batch, Cf, EngineSnapshot, KeySpan};

/// After this many absent keys, a view looks up how far the gap in the family extends: a bulk load
/// reads thousands of absent keys.
const MISSES_BEFORE_GAP: usize = 32;
/// The threshold for the families whose filters detect an absent key quickly.
const FILTERED_MISSES_BEFORE_GAP: usize = 128;
/// The rows that an iterator steps over on its way to a key, before it seeks instead.
const STEPS_BEFORE_SEEK: usize = 8;
/// The first format that stores old versions as differences. A log is replayed under its range's
/// stored format, because replicas are compared by their bytes (rules N3, C1).
const DIFFERENCES_FORMAT: u32 = 21;

/// What a view has found of keys that a family does not have.
#[derive(Default)]
struct Gap {
    keys: Option<KeySpan>,
    misses: usize,
}

/// The state of one range in a snapshot (rule R1).
pub struct EngineView<'a> {
    snapshot: &'a dyn EngineSnapshot,
    span: KeySpan,
    refusals_stand: bool,
    /// No gap is followed further than this: `locks` may have countless deleted keys to step over.
    last_key: Option<&'a [u8]>,
    gaps: RefCell<[Gap; Cf::ALL.len()]>,
    deletes: Option<&'a Mutex<RecentDeletes>>,
    prepared: Option<&'a Prepared>,
}

/// What is known of prepared transactions without a look-up.
#[derive(Debug, Default)]
pub struct Prepared {
    /// Locks, each with the current version of its key.
    pub locks: HashMap<Bytes, (Lock, Option<Version>), RandomState>,
    /// Records, each with its key.
    pub records: HashMap<TxnId, (Bytes, Record), RandomState>,
}

impl Prepared {
    /// The record of a transaction under a key, if it is known.
    pub fn record(&self, key: &[u8], id: TxnId) -> Option<&Record> {
        self.records.get(&id).filter(|(anchor, _)| anchor == key).map(|(_, record)| record)
    }
}

impl<'a> EngineView<'a> {
    /// The range with these bounds.
    pub fn new(snapshot: &'a dyn EngineSnapshot, span: KeySpan) -> Self {
        Self {
            snapshot,
            span,
            refusals_stand: true,
            last_key: None,
            gaps: RefCell::default(),
            deletes: None,
            prepared: None,
        }
    }

    /// Lets checks of spans use the range's recent deletes instead of `history`.
    #[must_use]
    pub fn with_deletes(mut self, deletes: &'a Mutex<RecentDeletes>) -> Self {
        self.deletes = Some(deletes);
        self
    }

    /// Takes these locks, versions and records from memory.
    #[must_use]
    pub fn with_prepared(mut self, prepared: Option<&'a Prepared>) -> Self {
        self.prepared = prepared;
        self
    }

    /// Sets the greatest key of the command that reads this view.
    #[must_use]
    pub fn up_to(mut self, last_key: Option<&'a [u8]>) -> Self {
        self.last_key = last_key;
        self
    }

    /// Looks for what a family has of a user key, unless that lies in a known gap.
    fn outside_gap<T>(
        &self,
        cf: Cf,
        key: &[u8],
        look: impl FnOnce() -> Result<Option<T>, ViewError>,
    ) -> Result<Option<T>, ViewError> {
        let gap = &mut self.gaps.borrow_mut()[cf.number()];
        if gap.keys.as_ref().is_some_and(|keys| keys.contains(key)) {
            return Ok(None);
        }
        if let Some(found) = look()? {
            return Ok(Some(found));
        }
        gap.misses += 1;
        let enough = if cf == Cf::History { MISSES_BEFORE_GAP } else { FILTERED_MISSES_BEFORE_GAP };
        // Ever more rarely where it does not help.
        if gap.misses >= enough
            && gap.misses.is_power_of_two()
            && let Some(last) = self.last_key.filter(|last| key < *last)
        {
            let end = keys::next_key(last);
            let mut iter = self.snapshot.iter(cf, &cf.bound(key), &cf.bound(&end));
            iter.seek_first();
            let next = match cf {
                Cf::History => interval_at(&*iter)?.map(|(next, _)| next),
                _ => iter.item().map(|(next, _)| Bytes::copy_from_slice(next)),
            };
            iter.status().map_err(engine_failed)?;
            gap.keys = Some(KeySpan::new(Bytes::copy_from_slice(key), next.unwrap_or(end)));
        }
        Ok(None)
    }

    /// Sets, from the mirror in memory, whether the range has any refusal or stored row lock.
    #[must_use]
    pub fn with_refusals(mut self, stand: bool) -> Self {
        self.refusals_stand = stand;
        self
    }

    fn decoded<T>(
        &self,
        cf: Cf,
        key: &[u8],
        mut decode: impl FnMut(&[u8]) -> Result<T, ViewError>,
    ) -> Result<Option<T>, ViewError> {
        let mut found = None;
        self.snapshot
            .read(cf, key, &mut |bytes| found = Some(decode(bytes)))
            .map_err(engine_failed)?;
        found.transpose()
    }

    /// The record of a transaction, read again. What `known` has read before is decoded only if it
    /// has changed: the record of a large transaction is long.
    ///
    /// # Errors
    /// [`ViewError`]: the node must stop.
    pub fn record_again<'r>(
        &self,
        key: &[u8],
        id: TxnId,
        known: &'r mut Option<(Bytes, Record)>,
    ) -> Result<Option<&'r Record>, ViewError> {
        let read = |bytes: &[u8]| match known.take().filter(|(before, _)| *before == bytes) {
            Some(same) => Ok(same),
            None => {
                let record = Record::decode(bytes).map_err(damaged("txns"))?;
                Ok((Bytes::copy_from_slice(bytes), record))
            }
        };
        *known = self.decoded(Cf::Txns, &record_key(key, id), read)?;
        Ok(known.as_ref().map(|(_, record)| record))
    }

    /// The key's first event in `(after, upto]`.
    fn event_of_key(
        &self,
        key: &Bytes,
        after: Timestamp,
        upto: Timestamp,
    ) -> Result<Option<Event>, ViewError> {
        let started =
            self.decoded(Cf::Latest, key, |bytes| read_version(bytes, |v| v.commit_ts))?;
        // All its intervals ended before its version started (rule R5).
        if started.is_some_and(|ts| ts <= after) {
            return Ok(None);
        }
        let ts = match first_interval_after(self.snapshot, key, after)? {
            Some(interval) => interval_event(&interval, after, upto),
            None => started.filter(|ts| *ts <= upto),
        };
        Ok(ts.map(|ts| Event { key: key.clone(), ts }))
    }

    /// The least key with an event in `(after, upto]`. Such a key is among `deleted`, or has a
    /// version that started after `after`.
    fn first_changed(
        &self,
        span: &KeySpan,
        deleted: &[Bytes],
        (after, upto): (Timestamp, Timestamp),
    ) -> Result<Option<Event>, ViewError> {
        let mut events =
            deleted.iter().filter_map(|key| self.event_of_key(key, after, upto).transpose());
        let ended = events.next().transpose()?;
        let end =
            ended.as_ref().map_or_else(|| span.end.clone(), |event| keys::next_key(&event.key));
        let mut iter = self.snapshot.iter(Cf::Latest, &span.start, &end);
        iter.seek_first();
        while let Some((key, value)) = iter.item() {
            if read_version(value, |version| version.commit_ts)? > after
                && let Some(event) = self.event_of_key(&Bytes::copy_from_slice(key), after, upto)?
            {
                return Ok(Some(event));
            }
            iter.next();
        }
        iter.status().map_err(engine_failed)?;
        Ok(ended)
    }

    /// The least key in `latest` whose version starts in `(after, upto]`.
    fn first_start(
        &self,
        span: &KeySpan,
        after: Timestamp,
        upto: Timestamp,
    ) -> Result<Option<Event>, ViewError> {
        let mut iter = self.snapshot.iter(Cf::Latest, &span.start, &span.end);
        iter.seek_first();
        while let Some((key, value)) = iter.item() {
            let ts = read_version(value, |version| version.commit_ts)?;
            if after < ts && ts <= upto {
                let key = Bytes::copy_from_slice(key);
                return Ok(Some(Event { key, ts }));
            }
            iter.next();
        }
        iter.status().map_err(engine_failed)?;
        Ok(None)
    }

    /// The least key in `history`, below `end`, with an event in `(after, upto]`.
    fn first_ended(
        &self,
        start: &[u8],
        end: &[u8],
        after: Timestamp,
        upto: Timestamp,
    ) -> Result<Option<Event>, ViewError> {
        let (lower, upper) = (Cf::History.bound(start), Cf::History.bound(end));
        let mut iter = self.snapshot.iter(Cf::History, &lower, &upper);
        iter.seek_first();
        while let Some((key, interval)) = interval_at(&*iter)? {
            // Ends rise within a key: the first one above `after` holds its first event.
            if let Some(ts) = interval_event(&interval, after, upto) {
                return Ok(Some(Event { key, ts }));
            }
            iter.next();
        }
        Ok(None)
    }
}

/// The first event of an interval in `(after, upto]`.
fn interval_event(interval: &Interval, after: Timestamp, upto: Timestamp) -> Option<Timestamp> {
    [interval.start, interval.end].into_iter().find(|ts| after < *ts && *ts <= upto)
}

fn owned_version(bytes: &[u8]) -> Result<Version, ViewError> {
    read_version(bytes, |VersionRef { commit_ts, local_ts, value }| Version {
        commit_ts,
        local_ts,
        value: Bytes::copy_from_slice(value),
    })
}

impl StateView for EngineView<'_> {
    fn latest(&self, key: &[u8]) -> Result<Option<Version>, ViewError> {
        if let Some((_, version)) = self.prepared.and_then(|known| known.locks.get(key)) {
            return Ok(version.clone());
        }
        self.outside_gap(Cf::Latest, key, || self.decoded(Cf::Latest, key, owned_version))
    }

    fn latest_start(&self, key: &[u8]) -> Result<Option<Timestamp>, ViewError> {
        if let Some((_, version)) = self.prepared.and_then(|known| known.locks.get(key)) {
            return Ok(version.as_ref().map(|version| version.commit_ts));
        }
        let decode = |bytes: &[u8]| read_version(bytes, |version| version.commit_ts);
        self.outside_gap(Cf::Latest, key, || self.decoded(Cf::Latest, key, decode))
    }

    /// Neighbouring keys are read by stepping, which costs a fraction of a look-up.
    fn latest_of(&self, keys: &[Bytes]) -> Result<Vec<Option<Version>>, ViewError> {
        let mut versions = Vec::with_capacity(keys.len());
        let Some((first, last)) = keys.first().zip(keys.last()) else { return Ok(versions) };
        let mut iter = self.snapshot.iter(Cf::Latest, first, &keys::next_key(last));
        iter.seek_first();
        let mut seeks = 0;
        for key in keys {
            let mut steps = 0;
            while steps < STEPS_BEFORE_SEEK && iter.item().is_some_and(|(at, _)| at < key) {
                iter.next();
                steps += 1;
            }
            if iter.item().is_some_and(|(at, _)| at < key) {
                seeks += 1;
                if seeks > STEPS_BEFORE_SEEK + versions.len() / 4 {
                    break;
                }
                iter.seek(key);
            }
            let found = iter.item().filter(|(at, _)| at == key);
            versions.push(found.map(|(_, bytes)| owned_version(bytes)).transpose()?);
        }
        iter.status().map_err(engine_failed)?;
        for key in &keys[versions.len()..] {
            versions.push(self.latest(key)?);
        }
        Ok(versions)
    }

    fn had_version_at(&self, key: &[u8], ts: Timestamp) -> Result<bool, ViewError> {
        Ok(first_interval_after(self.snapshot, key, ts)?.is_some_and(|found| found.start <= ts))
    }

    fn newest_end(&self, key: &[u8]) -> Result<Option<Timestamp>, ViewError> {
        let last = self.outside_gap(Cf::History, key, || last_interval(self.snapshot, key))?;
        Ok(last.map(|interval| interval.end))
    }

    fn lock(&self, key: &[u8]) -> Result<Option<Lock>, ViewError> {
        if let Some((lock, _)) = self.prepared.and_then(|known| known.locks.get(key)) {
            return Ok(Some(lock.clone()));
        }
        let decode = |bytes: &[u8]| Lock::decode(bytes).map_err(damaged("locks"));
        self.outside_gap(Cf::Locks, key, || self.decoded(Cf::Locks, key, decode))
    }

    fn record(&self, key: &[u8], id: TxnId) -> Result<Option<Record>, ViewError> {
        if let Some(record) = self.prepared.and_then(|known| known.record(key, id)) {
            return Ok(Some(record.clone()));
        }
        self.decoded(Cf::Txns, &record_key(key, id), |bytes| {
            Record::decode(bytes).map_err(damaged("txns"))
        })
    }

    fn row_locks(&self, key: &[u8]) -> Result<Vec<(TxnMeta, Mode)>, ViewError> {
        let mut found = Vec::new();
        let end = Cf::Txns.bound(&keys::next_key(key));
        let mut iter = self.snapshot.iter(Cf::Txns, &record_key(key, TxnId(0)), &end);
        iter.seek_first();
        while let Some((stored, bytes)) = iter.item() {
            let (_, id) = decode_record_key(stored).map_err(damaged("txns"))?;
            found.extend(Record::decode(bytes).map_err(damaged("txns"))?.row_lock(id));
            iter.next();
        }
        iter.status().map_err(engine_failed)?;
        Ok(found)
    }

    fn first_event_after(
        &self,
        span: &KeySpan,
        after: Timestamp,
        upto: Timestamp,
    ) -> Result<Option<Event>, ViewError> {
        if span.end == keys::next_key(&span.start) {
            return self.event_of_key(&span.start, after, upto);
        }
        if let Some(deleted) = self.deletes.and_then(|deletes| deletes.lock().after(after, span)) {
            return self.first_changed(span, &deleted, (after, upto));
        }
        let started = self.first_start(span, after, upto)?;
        // History need not be searched beyond a key that is found already.
        let end = match &started {
            Some(event) => keys::next_key(&event.key),
            None => span.end.clone(),
        };
        let ended = self.first_ended(&span.start, &end, after, upto)?;
        Ok(match (started, ended) {
            (Some(started), Some(ended)) => {
                Some(if ended.key <= started.key { ended } else { started })
            }
            (started, ended) => started.or(ended),
        })
    }

    fn first_foreign_lock(
        &self,
        span: &KeySpan,
        txn: TxnId,
    ) -> Result<Option<(Bytes, Lock)>, ViewError> {
        if span.end == keys::next_key(&span.start) {
            let lock = self.lock(&span.start)?.filter(|lock| lock.txn.id != txn);
            return Ok(lock.map(|lock| (span.start.clone(), lock)));
        }
        let mut iter = self.snapshot.iter(Cf::Locks, &span.start, &span.end);
        iter.seek_first();
        while let Some((key, bytes)) = iter.item() {
            let lock = Lock::decode(bytes).map_err(damaged("locks"))?;
            if lock.txn.id != txn {
                return Ok(Some((Bytes::copy_from_slice(key), lock)));
            }
            iter.next();
        }
        iter.status().map_err(engine_failed)?;
        Ok(None)
    }

    fn droppable_records(
        &self,
        floor: Timestamp,
        limit: usize,
    ) -> Result<Vec<(Bytes, TxnId)>, ViewError> {
        let (lower, upper) = (Cf::Txns.bound(&self.span.start), Cf::Txns.bound(&self.span.end));
        let mut iter = self.snapshot.iter(Cf::Txns, &lower, &upper);
        let mut found = Vec::new();
        iter.seek_first();
        while let Some((key, bytes)) = iter.item() {
            if found.len() >= limit {
                break;
            }
            let record = Record::decode(bytes).map_err(damaged("txns"))?;
            if record.droppable_below(floor) {
                found.push(decode_record_key(key).map_err(damaged("txns"))?);
            }
            iter.next();
        }
        iter.status().map_err(engine_failed)?;
        Ok(found)
    }

    fn may_be_deleted_after(&self, key: &[u8], after: Timestamp) -> bool {
        self.deletes.is_none_or(|deletes| deletes.lock().may_have(key, after))
    }

    fn may_have_deletes(&self, span: &KeySpan, after: Timestamp) -> bool {
        let deleted = self.deletes.and_then(|deletes| deletes.lock().after(after, span));
        deleted.is_none_or(|keys| !keys.is_empty())
    }

    fn refusals_stand(&self) -> bool {
        self.refusals_stand
    }
}

/// Adds what the commands changed to a batch. Changes of the floors are the range state's:
/// `Floors::absorb`.
pub fn apply_mutations(mutations: &[Mutation], format: u32, batch: &mut Batch) {
    for (place, mutation) in mutations.iter().enumerate() {
        match mutation {
            Mutation::PutLatest { key, version } => {
                batch.put_message(Cf::Latest, key, &version.to_pb());
            }
            Mutation::RemoveLatest { key } => batch.delete(Cf::Latest, key),
            Mutation::ClearReserved { span, .. } => {
                batch.delete_range(Cf::Latest, &span.start, &span.end);
            }
            Mutation::PutInterval { key, interval } => {
                let shortened = match mutations.get(place + 1) {
                    Some(Mutation::PutLatest { key: next, version })
                        if format >= DIFFERENCES_FORMAT
                            && (next, version.commit_ts) == (key, interval.end) =>
                    {
                        difference::shortened(interval, &version.value)
                    }
                    _ => None,
                };
                let stored = shortened.as_ref().unwrap_or(interval).to_pb();
                batch.put_message(Cf::History, &history_key(key, interval.end), &stored);
            }
            // Rule P2: a lock is put only where there is none.
            Mutation::PutLock { key, lock } => batch.insert(Cf::Locks, key, &lock.encode()),
            Mutation::RemoveLock { key } => batch.delete(Cf::Locks, key),
            Mutation::PutRecord { key, id, record } => {
                batch.put(Cf::Txns, &record_key(key, *id), &record.encode());
            }
            Mutation::RemoveRecord { key, id } => batch.delete(Cf::Txns, &record_key(key, *id)),
            Mutation::RaiseDeleteWatermark(_)
            | Mutation::RaiseSafePoint(_)
            | Mutation::RaiseTxnFloor(_) => {}
        }
    }
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
