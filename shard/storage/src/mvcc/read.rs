//! [`get`]: one key at a timestamp; and the look into `history` that scans share.

use bytes::{Bytes, BytesMut};
use quorate_proto::Timestamp;
use quorate_txn::apply::ViewError;
use quorate_txn::keys;
use quorate_txn::leader::DecidedLock;
use quorate_txn::state::{Interval, Lock, cf_bound, decode_history_key, history_key};

use super::version::{VersionRef, read_version};
use super::{Blocked, Locks, Read, ReadAt, damaged, difference, engine_failed};
use crate::engine::{Cf, EngineIter, EngineSnapshot};

/// Reads `key` at `at`.
///
/// # Errors
/// [`ViewError`]: stop the node.
pub fn get(view: &dyn EngineSnapshot, key: &[u8], at: &ReadAt) -> Result<Read, ViewError> {
    let mut current = None;
    view.read(Cf::Latest, key, &mut |bytes| {
        current = Some(Current::of(bytes, at, Bytes::copy_from_slice))
    })
    .map_err(engine_failed)?;
    decide(view, key, at, current.transpose()?)
}

/// The current value of a key, or its absence. `None` if the version starts after the timestamp, or
/// cannot be read.
pub fn visible_version(
    view: &dyn EngineSnapshot,
    key: &[u8],
    read_ts: Timestamp,
) -> Option<Option<Bytes>> {
    let mut visible = Some(None);
    let mut take = |bytes: &[u8]| {
        let copy = |version: VersionRef<'_>| {
            (version.commit_ts <= read_ts).then(|| Some(Bytes::copy_from_slice(version.value)))
        };
        visible = read_version(bytes, copy).ok().flatten();
    };
    view.read(Cf::Latest, key, &mut take).ok()?;
    visible
}

/// Copies about so many values. Short ones share their allocations.
fn shared_copies(count: usize) -> impl FnMut(&[u8]) -> Bytes {
    let mut buffer = BytesMut::new();
    move |value| {
        if buffer.capacity() < value.len() {
            buffer = BytesMut::with_capacity(value.len().max(64 * count.min(64)));
        }
        buffer.extend_from_slice(value);
        buffer.split().freeze()
    }
}

/// Like [`visible_version`], for many keys. `None` if that is the result for any of them.
pub fn visible_versions(
    view: &dyn EngineSnapshot,
    keys: &[Bytes],
    read_ts: Timestamp,
) -> Option<Vec<Option<Bytes>>> {
    if let [key] = keys {
        return Some(vec![visible_version(view, key, read_ts)?]);
    }
    let mut all = vec![None; keys.len()];
    let mut copy = shared_copies(keys.len());
    let mut are_visible = true;
    let mut take = |place: usize, bytes: &[u8]| {
        let visible =
            |version: VersionRef<'_>| (version.commit_ts <= read_ts).then(|| copy(version.value));
        all[place] = read_version(bytes, visible).ok().flatten();
        are_visible &= all[place].is_some();
    };
    view.read_each(Cf::Latest, keys, &mut take).ok()?;
    are_visible.then_some(all)
}

/// Reads many keys at `at`, and passes each with its result to `take` until that returns false.
///
/// # Errors
/// [`ViewError`]: stop the node.
pub fn get_each<'k>(
    view: &dyn EngineSnapshot,
    keys: &'k [Bytes],
    at: &ReadAt,
    mut take: impl FnMut(&'k Bytes, Read) -> bool,
) -> Result<(), ViewError> {
    if let [key] = keys {
        take(key, get(view, key, at)?);
        return Ok(());
    }
    let mut all = Vec::from_iter(keys.iter().map(|_| None));
    let mut copy = shared_copies(keys.len());
    view.read_each(Cf::Latest, keys, &mut |place, bytes| {
        all[place] = Some(Current::of(bytes, at, &mut copy))
    })
    .map_err(engine_failed)?;
    for (key, current) in keys.iter().zip(all) {
        if !take(key, decide(view, key, at, current.transpose()?)?) {
            break;
        }
    }
    Ok(())
}

/// The result for a key whose row in `latest` has been read.
fn decide(
    view: &dyn EngineSnapshot,
    key: &[u8],
    at: &ReadAt,
    current: Option<Current>,
) -> Result<Read, ViewError> {
    match &at.locks {
        Locks::InSnapshot(_) => {
            if let Some(lock) = lock_at(view, key)?
                && at.blocked_by(&lock)
            {
                return Ok(Read::Blocked(Blocked::Locked(Box::new(lock))));
            }
        }
        Locks::Asked(decided) => {
            if let Some(decided) = decided.iter().find(|decided| decided.key == key)
                && let Some(value) = value_of(view, decided)?
            {
                return Ok(Read::Value(value));
            }
        }
    }
    match current {
        Some(Current::Seen(value)) => Ok(Read::Value(Some(value))),
        Some(Current::Later(start, local)) => {
            let found = first_interval_after(view, key, at.read_ts())?;
            Ok(judge(at, found, Some((start, local))))
        }
        None if at.read_ts() >= at.delete_watermark => Ok(Read::Value(None)),
        None => Ok(judge(at, first_interval_after(view, key, at.read_ts())?, None)),
    }
}

fn lock_at(view: &dyn EngineSnapshot, key: &[u8]) -> Result<Option<Lock>, ViewError> {
    let lock = view.get(Cf::Locks, key).map_err(engine_failed)?;
    lock.map(|lock| Lock::decode(&lock).map_err(damaged("locks"))).transpose()
}

/// The row that a decided lock stands for (rule P10), or its absence. `None` if the lock was
/// resolved before the snapshot; the row is then read as usual.
pub(super) fn value_of(
    view: &dyn EngineSnapshot,
    decided: &DecidedLock,
) -> Result<Option<Option<Bytes>>, ViewError> {
    let lock = lock_at(view, &decided.key)?;
    Ok(lock.filter(|lock| lock.txn.id == decided.txn).map(|lock| lock.value))
}

enum Current {
    Seen(Bytes),
    /// The version starts after the read timestamp: its start and local time.
    Later(Timestamp, Timestamp),
}

impl Current {
    fn of(bytes: &[u8], at: &ReadAt, copy: impl FnOnce(&[u8]) -> Bytes) -> Result<Self, ViewError> {
        read_version(bytes, |version| {
            if version.commit_ts <= at.read_ts() {
                // Nothing happened to the key since.
                Self::Seen(copy(version.value))
            } else {
                Self::Later(version.commit_ts, version.local_ts)
            }
        })
    }
}

/// Reads a key whose current version, if any, starts after the read timestamp; `first` is its
/// interval with the least end after the read timestamp.
pub(super) fn judge(
    at: &ReadAt,
    first: Option<Interval>,
    current: Option<(Timestamp, Timestamp)>,
) -> Read {
    // Lifetimes do not overlap, so the first event after read_ts is the start of the first
    // interval if it begins later, else its end, and without an interval the current start.
    let event = match &first {
        Some(interval) if interval.start > at.read_ts() => {
            Some((interval.start, interval.start_local))
        }
        Some(interval) => Some((interval.end, interval.end_local)),
        None => current,
    };
    if let Some((event_ts, local_ts)) = event
        && at.window.is_uncertain(event_ts, local_ts)
    {
        return Read::Blocked(Blocked::Uncertain { event_ts, local_ts });
    }
    let visible = first.filter(|interval| interval.visible_at(at.read_ts()));
    let value = visible.map(|interval| interval.value);
    if event.is_some() { Read::Older(value) } else { Read::Value(value) }
}

/// The interval of the key with the least end above `ts`.
pub(super) fn first_interval_after(
    view: &dyn EngineSnapshot,
    key: &[u8],
    ts: Timestamp,
) -> Result<Option<Interval>, ViewError> {
    let (from, upto) = (history_key(key, ts.next()), cf_bound(&keys::next_key(key)));
    let mut iter = view.iter(Cf::History, &from, &upto);
    iter.seek_first();
    let Some((_, first)) = interval_at(&*iter)? else { return Ok(None) };
    if !first.is_difference {
        return Ok(Some(first));
    }
    // Rule S7: a successor can only be missing below the safe point, where the read is refused.
    let (mut differences, mut end) = (vec![first.value.clone()], first.end);
    let (start, whole) = loop {
        iter.next();
        match interval_at(&*iter)? {
            Some((_, next)) if next.is_difference && next.start == end => {
                differences.push(next.value);
                end = next.end;
            }
            Some((_, next)) => break (next.start, next.value),
            None => {
                let Some(latest) = view.get(Cf::Latest, key).map_err(engine_failed)? else {
                    return Ok(None);
                };
                break read_version(&latest, |version| {
                    (version.commit_ts, latest.slice_ref(version.value))
                })?;
            }
        }
    };
    if start != end {
        return Ok(None);
    }
    let value = differences.iter().try_rfold(whole, |row, step| difference::applied(step, &row));
    let value =
        value.ok_or_else(|| ViewError::Engine("a difference does not fit its row".into()))?;
    Ok(Some(Interval { value, is_difference: false, ..first }))
}

/// The interval of the key with the greatest end, as it is stored.
pub(super) fn last_interval(
    view: &dyn EngineSnapshot,
    key: &[u8],
) -> Result<Option<Interval>, ViewError> {
    let upto = cf_bound(&keys::next_key(key));
    let mut iter = view.iter(Cf::History, &history_key(key, Timestamp::ZERO), &upto);
    iter.seek_last();
    interval_at(&*iter).map(|found| found.map(|(_, interval)| interval))
}

/// The user key and the stored interval at the position of an iterator over `history`.
pub(super) fn interval_at(iter: &dyn EngineIter) -> Result<Option<(Bytes, Interval)>, ViewError> {
    let Some((key, value)) = iter.item() else {
        iter.status().map_err(engine_failed)?;
        return Ok(None);
    };
    let (key, end) = decode_history_key(key).map_err(damaged("history"))?;
    let interval = Interval::decode(end, value).map_err(damaged("history"))?;
    Ok(Some((key, interval)))
}
