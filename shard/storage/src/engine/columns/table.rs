//! [`Table`]: the entries of the column cache, by span and by their last use.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use quorate_proto::Timestamp;

use super::Block;
use super::scanned::Scanned;
use crate::engine::KeySpan;

/// The memory of an entry besides its block, and of a changed key besides its bytes.
const ENTRY_BYTES: usize = 512;
const CHANGE_BYTES: usize = 64;

/// A block, or the claim for one, with the keys for which it may be wrong.
#[derive(Debug, Default)]
pub(super) struct Entry {
    pub end: Bytes,
    /// `None` while the span is claimed.
    pub block: Option<Arc<Block>>,
    /// The block serves no read below this.
    pub floor: Timestamp,
    /// The keys whose current rows the block may lack, each with the time of its last write.
    pub changed: BTreeMap<Bytes, u64>,
    /// The keys whose rows in the block are right only from `merged_at` on.
    pub merged: Vec<Bytes>,
    pub merged_at: Timestamp,
    pub used_at: u64,
    /// What the table has counted for the entry.
    pub bytes: usize,
}

impl Entry {
    pub fn holds(&self, block: &Arc<Block>) -> bool {
        self.block.as_ref().is_some_and(|held| Arc::ptr_eq(held, block))
    }

    fn count_bytes(&self) -> usize {
        let keys = self.changed.keys().chain(&self.merged);
        let changes: usize = keys.map(|key| key.len() + CHANGE_BYTES).sum();
        ENTRY_BYTES + changes + self.block.as_ref().map_or(0, |block| block.bytes())
    }
}

/// Entries that do not overlap. Times are those of a counter.
#[derive(Debug, Default)]
pub(super) struct Table {
    by_start: BTreeMap<Bytes, Entry>,
    by_use: BTreeMap<u64, Bytes>,
    pub scanned: Scanned,
    pub bytes: usize,
    /// The size that the cache last reported to its lender.
    pub borrowed_bytes: usize,
    clock: u64,
}

impl Table {
    /// A time after all writes that have been noted, and before all others.
    pub fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    pub fn is_empty(&self) -> bool {
        self.by_start.is_empty()
    }

    /// Whether an entry has a key of a span with an end.
    pub fn meets(&self, span: &KeySpan) -> bool {
        let mut below = self.by_start.range::<[u8], _>((Unbounded, Excluded(&span.end[..])));
        below.next_back().is_some_and(|(_, entry)| span.start < entry.end)
    }

    /// The last entry that starts at or below a key.
    pub fn at_or_before(&self, key: &[u8]) -> Option<(&Bytes, &Entry)> {
        self.by_start.range::<[u8], _>((Unbounded, Included(key))).next_back()
    }

    /// The start of the first entry that starts above a key.
    pub fn next_start(&self, key: &[u8]) -> Option<&Bytes> {
        self.by_start.range::<[u8], _>((Excluded(key), Unbounded)).next().map(|(start, _)| start)
    }

    pub fn get(&self, start: &[u8]) -> Option<&Entry> {
        self.by_start.get(start)
    }

    pub fn oldest_use(&self) -> Option<u64> {
        self.by_use.keys().next().copied()
    }

    /// Adds an entry as the one that was used last, and returns the time of that use.
    pub fn insert(&mut self, start: Bytes, mut entry: Entry) -> u64 {
        entry.used_at = self.tick();
        entry.bytes = entry.count_bytes();
        self.bytes += entry.bytes;
        self.by_use.insert(entry.used_at, start.clone());
        self.by_start.insert(start, entry);
        self.clock
    }

    pub fn touch(&mut self, start: &[u8]) {
        let now = self.tick();
        if let Some(entry) = self.by_start.get_mut(start)
            && let Some(start) = self.by_use.remove(&std::mem::replace(&mut entry.used_at, now))
        {
            self.by_use.insert(now, start);
        }
    }

    pub fn remove(&mut self, start: &[u8]) -> Option<Entry> {
        let entry = self.by_start.remove(start)?;
        self.by_use.remove(&entry.used_at);
        self.bytes -= entry.bytes;
        Some(entry)
    }

    /// Removes the entries that meet a span, whose end may be empty.
    pub fn remove_span(&mut self, start: &[u8], end: &[u8]) {
        let upper = if end.is_empty() { Unbounded } else { Excluded(end) };
        let below = self.by_start.range::<[u8], _>((Unbounded, upper)).rev();
        let meeting = below.take_while(|(_, entry)| start < &entry.end[..]);
        for start in Vec::from_iter(meeting.map(|(start, _)| start.clone())) {
            self.remove(&start);
        }
    }

    /// Removes the entries that were used least recently, until the others fit.
    pub fn shrink_to(&mut self, bytes: usize) {
        while self.bytes > bytes
            && let Some(start) = self.by_use.values().next().cloned()
        {
            self.remove(&start);
        }
    }

    /// Notes the write of a key. An entry with too many changed keys is removed.
    pub fn note_write(&mut self, key: &[u8], changes_max: usize) {
        let nearest = self.by_start.range_mut::<[u8], _>((Unbounded, Included(key))).next_back();
        let Some((start, entry)) = nearest.filter(|(_, entry)| key < &entry.end[..]) else {
            return;
        };
        if let Some(written_at) = entry.changed.get_mut(key) {
            *written_at = self.clock;
        } else if entry.changed.len() < changes_max {
            entry.changed.insert(Bytes::copy_from_slice(key), self.clock);
            entry.bytes += key.len() + CHANGE_BYTES;
            self.bytes += key.len() + CHANGE_BYTES;
        } else {
            let start = start.clone();
            self.remove(&start);
        }
    }
}
