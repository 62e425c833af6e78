//! The index of changes: which keys have an event at which timestamp (rule O2).
//!
//! The index is derived data in [`Cf::Local`]. An entry only names keys, and a poll reads their
//! rows from the versions, so an entry too many is harmless. A key is `tag / slab / range /
//! timestamp / first row key`. A *slab* is about a minute, so that one range deletion trims the
//! entries of all ranges. A value lists row keys, each after its sides and its length.

use bytes::{Buf as _, Bytes};
use prost::encoding::{decode_varint, encode_varint};
use quorate_proto::{RangeId, Timestamp};
use quorate_txn::apply::{Mutation, ViewError};
use quorate_txn::keys::{PRIMARY_INDEX, is_streamed_system_key, table_and_index};

use super::engine_failed;
use crate::engine::local::CHANGE_ENTRIES;
use crate::engine::{Batch, Cf, EngineSnapshot};

/// The most keys in one entry.
const KEYS_MAX: usize = 256;
/// The bits of a timestamp below its slab.
const SLAB_SHIFT: u32 = 38;
/// The length of an entry's key up to its timestamp.
const RANGE_PREFIX_BYTES: usize = 13;

/// Which versions of a key an event concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sides(u8);

impl Sides {
    /// A version ends.
    pub const OLD: Self = Self(1);
    /// A version begins.
    pub const NEW: Self = Self(2);
    /// One version replaces another.
    pub const BOTH: Self = Self(3);

    /// Whether a side is among these.
    pub fn has(self, side: Self) -> bool {
        self.0 & side.0 != 0
    }

    /// Whether a stream may need such an event of a key. Of a secondary index it needs only the
    /// entries that pass from one row to another.
    pub fn are_streamed(self, key: &[u8]) -> bool {
        match table_and_index(key) {
            Some((_, index)) => index == PRIMARY_INDEX || self == Self::BOTH,
            None => is_streamed_system_key(key),
        }
    }
}

fn slab_of(ts: Timestamp) -> u32 {
    (ts.0 >> SLAB_SHIFT) as u32
}

fn slab_key(slab: u32) -> Vec<u8> {
    [&[CHANGE_ENTRIES][..], &slab.to_be_bytes()].concat()
}

fn entry_key(range: RangeId, ts: Timestamp, first: &[u8]) -> Vec<u8> {
    [&slab_key(slab_of(ts))[..], &range.0.to_be_bytes(), &ts.0.to_be_bytes(), first].concat()
}

/// Adds entries for events that are ordered by their timestamps, and then by their keys.
pub fn add_events(range: RangeId, events: &[(Timestamp, &[u8], Sides)], batch: &mut Batch) {
    for events in events.chunk_by(|a, b| a.0 == b.0).flat_map(|same| same.chunks(KEYS_MAX)) {
        let (ts, first, _) = events[0];
        batch.put_with(Cf::Local, &entry_key(range, ts, first), |value| {
            for (_, key, sides) in events {
                value.push(sides.0);
                encode_varint(key.len() as u64, value);
                value.extend_from_slice(key);
            }
        });
    }
}

/// Adds entries for the changes of a command.
pub fn add_mutations(range: RangeId, mutations: &[Mutation], batch: &mut Batch) {
    let mut events = Vec::from_iter(mutations.iter().filter_map(|mutation| match mutation {
        Mutation::PutInterval { key, interval } => Some((interval.end, &key[..], Sides::OLD)),
        Mutation::PutLatest { key, version } => Some((version.commit_ts, &key[..], Sides::NEW)),
        _ => None,
    }));
    events.sort();
    events.dedup_by(|later, kept| {
        let is_same = (later.0, later.1) == (kept.0, kept.1);
        if is_same {
            kept.2.0 |= later.2.0;
        }
        is_same
    });
    events.retain(|(_, key, sides)| sides.are_streamed(key));
    add_events(range, &events, batch);
}

/// The end of the entries that [`trim`] may remove when no poll begins before a timestamp.
pub fn trimmed_upto(oldest: Timestamp) -> Timestamp {
    Timestamp(u64::from(slab_of(oldest)) << SLAB_SHIFT)
}

/// Removes the entries before [`trimmed_upto`], if there are any.
///
/// # Errors
/// [`ViewError`]: stop the node.
pub fn trim(
    view: &dyn EngineSnapshot,
    oldest: Timestamp,
    batch: &mut Batch,
) -> Result<(), ViewError> {
    let end = slab_key(slab_of(oldest));
    let mut entries = view.iter(Cf::Local, &[CHANGE_ENTRIES], &end);
    entries.seek_first();
    if entries.item().is_some() {
        batch.delete_range(Cf::Local, &[CHANGE_ENTRIES], &end);
    }
    entries.status().map_err(engine_failed)
}

/// A place among the entries of a range. It is the same on all replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place {
    /// The key of an entry.
    pub entry: Bytes,
    /// The number of its keys that come before the place.
    pub skipped: u32,
}

impl Place {
    /// The place of the first event after a timestamp.
    pub fn after(range: RangeId, after: Timestamp) -> Self {
        Self { entry: entry_key(range, after.next(), &[]).into(), skipped: 0 }
    }

    /// The place's range and timestamp.
    pub fn parts(&self) -> Option<(RangeId, Timestamp)> {
        parts_of(&self.entry)
    }
}

fn parts_of(entry: &[u8]) -> Option<(RangeId, Timestamp)> {
    let mut rest = entry.get(RANGE_PREFIX_BYTES - size_of::<RangeId>()..)?;
    Some((RangeId(rest.try_get_u64().ok()?), Timestamp(rest.try_get_u64().ok()?)))
}

fn take_key<'a>(value: &mut &'a [u8]) -> Option<(Sides, &'a [u8])> {
    let sides = Sides(value.try_get_u8().ok()?);
    let length = usize::try_from(decode_varint(value).ok()?).ok()?;
    Some((sides, value.split_off(..length)?))
}

/// Passes the events of a range from a place on to `take`, up to a timestamp or until `take`
/// declines one. Returns the place of that one.
pub(super) fn read(
    view: &dyn EngineSnapshot,
    from: &Place,
    upto: Timestamp,
    mut take: impl FnMut(Timestamp, &[u8], Sides) -> Result<bool, ViewError>,
) -> Result<Option<Place>, ViewError> {
    let damaged = || ViewError::Engine(String::from("the index of changes does not decode"));
    let (range, first) = from.parts().ok_or_else(damaged)?;
    for slab in slab_of(first)..=slab_of(upto) {
        let start = Timestamp(u64::from(slab) << SLAB_SHIFT);
        let lower = entry_key(range, start, &[]).max(from.entry.to_vec());
        let upper = [&lower[..RANGE_PREFIX_BYTES], &upto.next().0.to_be_bytes()].concat();
        if lower >= upper {
            continue;
        }
        let mut entries = view.iter(Cf::Local, &lower, &upper);
        entries.seek_first();
        while let Some((entry, mut value)) = entries.item() {
            let (_, ts) = parts_of(entry).ok_or_else(damaged)?;
            let skipped = if from.entry == entry { from.skipped } else { 0 };
            let mut number = 0;
            while !value.is_empty() {
                let (sides, key) = take_key(&mut value).ok_or_else(damaged)?;
                if number >= skipped && !take(ts, key, sides)? {
                    return Ok(Some(Place {
                        entry: Bytes::copy_from_slice(entry),
                        skipped: number,
                    }));
                }
                number += 1;
            }
            entries.next();
        }
        entries.status().map_err(engine_failed)?;
    }
    Ok(None)
}
