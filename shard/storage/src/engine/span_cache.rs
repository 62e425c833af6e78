//! [`SpanCache`]: short spans of `latest` with all their rows (rule S13). It lies between the hash
//! table of the row cache and RocksDB, and answers scans and the look-ups of rows and absent keys.
//!
//! A span enters when the check of an insert has found it empty, or when a short scan has read it
//! and [`SpanCache::admits`] it. From then on its [`Segment`]s follow every write, so the rows
//! that are appended there are cached. A replica that reads nothing has no segments.
//!
//! # Invariants
//! * Segments do not overlap. All segments of an index are in one shard.
//! * Each write has a number. Before it goes to RocksDB, it changes or drops the segments of its
//!   keys, and leaves its number on them and on their shards.
//! * A reader uses a segment, and fills a shard, only if all writes up to that number were visible
//!   before its snapshot. The segment and the snapshot then have the same writes.

use std::collections::BTreeMap;
use std::hash::BuildHasher as _;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use foldhash::fast::FixedState;
use parking_lot::{Mutex, MutexGuard};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{before_columns, prefix_end};

use super::row_cache::ROW_BYTES_MAX;
use super::segment::{Row, Segment, SortedRows};
use super::{BatchOp, Cf, EngineError, KeySpan};

const SHARDS: usize = 256;
/// Rows are packed into segments of this size. One that has grown to twice that is packed anew.
const SEGMENT_BYTES: usize = if cfg!(test) { 256 } else { 4 << 10 };
/// More consecutive changes of an index in one write are a load, whose rows are not kept.
const CHANGES_MAX: usize = 512;
/// A segment keeps no more rows after so many changes without a read, as on a former leader.
const UNREAD_MAX: usize = 2 * CHANGES_MAX;
/// After so many deletes in a segment, one scan goes to RocksDB and finds the gap of their
/// tombstones. Otherwise a scan that cannot use the segment would step over all of them.
const DELETES_MAX: usize = 1_024;
/// The most segments in use that an eviction passes over. This bounds the delay of a write.
const SPARED_MAX: usize = 64;
/// The place of one scan is remembered for so many bytes of the cache. Scans all over a much larger
/// table are therefore rarely kept.
const BYTES_PER_SCAN: usize = 16 << 10;
/// The cache has room while one in so many of its bytes is free.
const FREE_SHARE_MIN: usize = 8;

/// Whether a row is short enough to be cached.
pub(super) fn fits((key, value): Row<'_>) -> bool {
    key.len() + value.len() <= ROW_BYTES_MAX
}

fn shard_of(index: &[u8]) -> usize {
    FixedState::default().hash_one(index) as usize % SHARDS
}

/// RocksDB shows all writes up to this number.
#[derive(Debug, Clone, Copy)]
pub(super) struct Visible(u64);

#[derive(Debug, Clone, Copy)]
struct Marks {
    /// The newest write that may have changed the segment.
    written_by: u64,
    /// The newest write that may have removed one of its rows.
    deleted_by: u64,
    /// The changes since the last read.
    unread: usize,
    /// The deletes since a scan was last sent to RocksDB.
    deletes: usize,
    /// The segment is new, or has been read since the eviction last passed it.
    is_used: bool,
}

#[derive(Debug)]
struct Entry {
    /// A write copies a segment that a reader still has.
    segment: Arc<Segment>,
    marks: Marks,
}

impl Entry {
    fn read(&mut self) -> Arc<Segment> {
        self.marks = Marks { unread: 0, is_used: true, ..self.marks };
        self.segment.clone()
    }
}

#[derive(Debug, Default)]
struct Shard {
    by_end: BTreeMap<Arc<[u8]>, Entry>,
    /// The newest write to any of the shard's indexes.
    written_by: u64,
    bytes: usize,
}

impl Shard {
    /// The segment of a key, or with `reverse` that of the keys just below it.
    fn entry(&mut self, key: &[u8], reverse: bool) -> Option<&mut Entry> {
        let end = if reverse { Included(key) } else { Excluded(key) };
        let (_, entry) = self.by_end.range_mut::<[u8], _>((end, Unbounded)).next()?;
        let order = entry.segment.start[..].cmp(key);
        (order.is_lt() || (order.is_eq() && !reverse)).then_some(entry)
    }

    fn remove(&mut self, end: &[u8]) -> Option<Entry> {
        self.by_end.remove(end).inspect(|entry| self.bytes -= entry.segment.memory())
    }

    /// Removes the segments that overlap a span or adjoin it. An empty end is unbounded.
    fn take(&mut self, start: &[u8], end: &[u8]) -> Vec<Entry> {
        let above = self.by_end.range::<[u8], _>((Included(start), Unbounded));
        let segments = above.map(|(_, entry)| &entry.segment);
        let met = segments.take_while(|segment| end.is_empty() || segment.start[..] <= *end);
        let ends: Vec<_> = met.map(|segment| segment.end.clone()).collect();
        ends.iter().filter_map(|end| self.remove(end)).collect()
    }

    /// Stores all rows of a span that has no segments.
    fn pack<'r>(
        &mut self,
        mut start: &'r [u8],
        end: &'r [u8],
        mut rest: &[Row<'r>],
        mut marks: Marks,
    ) {
        while start < end {
            let mut bytes = 0;
            let mut count = 0;
            while bytes < SEGMENT_BYTES && count < rest.len() {
                bytes += rest[count].0.len() + rest[count].1.len();
                count += 1;
            }
            let mut rows = SortedRows::with_capacity(count, bytes);
            rest[..count].iter().for_each(|row| rows.push(*row));
            rest = &rest[count..];
            let next = rest.first().map_or(end, |row| row.0);
            let segment = Arc::new(Segment { start: start.to_vec(), end: next.into(), rows });
            self.bytes += segment.memory();
            self.by_end.insert(segment.end.clone(), Entry { segment, marks });
            start = next;
            marks.deletes = 0;
        }
    }

    /// Stores all rows of a span, and joins it with its neighbors. So the consumed part of a queue
    /// stays one segment.
    fn join(&mut self, start: &[u8], end: &[u8], rows: &SortedRows, unread: usize) {
        let met = self.take(start, end);
        let [first, last] = [met.first(), met.last()].map(|entry| Some(&*entry?.segment));
        let below = first.into_iter().flat_map(|first| first.rows.iter());
        let above = last.into_iter().flat_map(|last| last.rows.iter());
        let others: usize = met.iter().map(|entry| entry.segment.rows.count()).sum();
        let mut all = Vec::with_capacity(rows.count() + others);
        all.extend(below.take_while(|row| row.0 < start));
        all.extend(rows.iter());
        all.extend(above.skip_while(|row| row.0 < end));
        let start = first.map_or(start, |first| start.min(&first.start[..]));
        let end = last.map_or(end, |last| end.max(&last.end[..]));
        let written_by = self.written_by;
        let deletes = met.iter().map(|entry| entry.marks.deletes).sum();
        let marks = Marks { written_by, deleted_by: written_by, unread, deletes, is_used: true };
        self.pack(start, end, &all, marks);
    }

    /// Follows a change of the write with this number.
    fn note(&mut self, (key, value): Change<'_>, number: u64, is_load: bool) {
        let Some(Entry { segment, marks }) = self.entry(key, false) else { return };
        let before = segment.memory();
        let is_kept =
            !is_load && marks.unread < UNREAD_MAX && value.is_none_or(|value| fits((key, value)));
        if is_kept {
            Arc::make_mut(segment).rows.set(key, value);
            marks.unread += 1;
            marks.written_by = marks.written_by.max(number);
            if value.is_none() {
                marks.deleted_by = marks.written_by;
                marks.deletes += 1;
            }
        } else {
            // The rest still answers the checks of the keys that follow.
            Arc::make_mut(segment).start_after(key);
        }
        let segment = segment.clone();
        let marks = *marks;
        self.bytes = self.bytes + segment.memory() - before;
        let Segment { start, end, rows } = &*segment;
        if is_kept && rows.count() == 0 {
            self.join(start, end, rows, marks.unread);
        } else if rows.bytes() > 2 * SEGMENT_BYTES || start[..] == end[..] {
            self.remove(end);
            self.pack(start, end, &Vec::from_iter(rows.iter()), marks);
        }
    }
}

/// A key, and its new value unless it is deleted.
type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// What the cache knows of a key.
pub(super) struct Found {
    segment: Arc<Segment>,
    at: Result<usize, usize>,
}

impl Found {
    pub fn value(&self) -> Option<&[u8]> {
        Some(self.segment.rows.get(self.at.ok()?)?.1)
    }

    /// Whether the key would follow all rows of its segment.
    pub fn is_append(&self) -> bool {
        self.at == Err(self.segment.rows.count())
    }
}

/// The numbers of writes.
#[derive(Debug, Default)]
struct Writes {
    last: u64,
    /// In ascending order.
    running: Vec<u64>,
}

/// Where the eviction goes on, like the hand of a clock.
#[derive(Debug, Default)]
struct Hand {
    shard: usize,
    after: Arc<[u8]>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct SpanCache {
    shards: Box<[Mutex<Shard>]>,
    /// For each shard. A reader does not lock one that is empty.
    has_segments: Box<[AtomicBool]>,
    writes: Mutex<Writes>,
    visible: AtomicU64,
    /// The hashes of the places at which scans have missed the cache.
    scanned: Box<[AtomicU32]>,
    hand: Mutex<Hand>,
    bytes: AtomicUsize,
    bytes_max: usize,
}

impl SpanCache {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            has_segments: (0..SHARDS).map(|_| AtomicBool::new(false)).collect(),
            writes: Mutex::default(),
            visible: AtomicU64::new(0),
            scanned: (0..64 + bytes_max / BYTES_PER_SCAN).map(|_| AtomicU32::new(0)).collect(),
            hand: Mutex::default(),
            bytes: AtomicUsize::new(0),
            bytes_max,
        }
    }

    /// The memory in use.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// To be called before a snapshot is taken, or before a look-up without one.
    pub fn visible(&self) -> Visible {
        Visible(self.visible.load(Ordering::SeqCst))
    }

    fn segments_of(&self, index: &[u8]) -> Option<MutexGuard<'_, Shard>> {
        let number = shard_of(index);
        self.has_segments[number].load(Ordering::Relaxed).then(|| self.shards[number].lock())
    }

    fn change(&self, number: usize, change: impl FnOnce(&mut Shard)) {
        let mut shard = self.shards[number].lock();
        let before = shard.bytes;
        change(&mut shard);
        if shard.bytes != before {
            self.bytes.fetch_add(shard.bytes.wrapping_sub(before), Ordering::Relaxed);
            self.has_segments[number].store(shard.bytes > 0, Ordering::Relaxed);
        }
    }

    /// Looks a key up. The puts of other keys that are under way do not hide its absence.
    pub fn find(&self, key: &[u8], visible: Visible) -> Option<Found> {
        let mut shard = self.segments_of(before_columns(key)?)?;
        let entry = shard.entry(key, false)?;
        let at = entry.segment.rows.search(key);
        let changed_by = if at.is_ok() { entry.marks.written_by } else { entry.marks.deleted_by };
        (changed_by <= visible.0).then(|| Found { segment: entry.read(), at })
    }

    /// The segment in which a scan of an index goes on from a key.
    pub fn segment(
        &self,
        index: &[u8],
        (from, reverse): (&[u8], bool),
        visible: Visible,
    ) -> Option<Arc<Segment>> {
        let mut shard = self.segments_of(index)?;
        let entry = shard.entry(from, reverse)?;
        if entry.marks.deletes >= DELETES_MAX {
            entry.marks.deletes = 0;
            return None;
        }
        (entry.marks.written_by <= visible.0 || Bug::SegmentTooNew.is_injected())
            .then(|| entry.read())
    }

    /// Notes that a scan has missed the cache. Returns whether its rows are worth keeping: a recent
    /// miss had the same lower bound. While the cache has room, the last byte may differ.
    pub fn admits(&self, lower: &[u8]) -> bool {
        let has_room = self.bytes() < self.bytes_max - self.bytes_max / FREE_SHARE_MIN;
        let hash = FixedState::default().hash_one(&lower[..lower.len() - usize::from(has_room)]);
        let tag = (hash >> 32) as u32;
        self.scanned[hash as usize % self.scanned.len()].swap(tag, Ordering::Relaxed) == tag
    }

    /// The span from a key to the next segment of its index, if it may be filled.
    pub fn unknown_from(&self, index: &[u8], key: &[u8], visible: Visible) -> Option<KeySpan> {
        let shard = self.shards[shard_of(index)].lock();
        let next = shard.by_end.range::<[u8], _>((Excluded(key), Unbounded)).next();
        let index_end = prefix_end(index);
        let end = next.map_or(&index_end[..], |(_, next)| &next.segment.start[..]);
        let end = end.min(&index_end[..]);
        (key < end && shard.written_by <= visible.0)
            .then(|| KeySpan::new(Bytes::copy_from_slice(key), Bytes::copy_from_slice(end)))
    }

    /// Caches all rows that a snapshot has in a span of an index, unless it may lack a write.
    pub fn fill(
        &self,
        index: &[u8],
        (start, end): (&[u8], &[u8]),
        rows: &SortedRows,
        visible: Visible,
    ) {
        self.change(shard_of(index), |shard| {
            let has_all_writes =
                shard.written_by <= visible.0 || Bug::StaleSpanCached.is_injected();
            if start < end && has_all_writes {
                shard.join(start, end, rows, 0);
            }
        });
        self.evict();
    }

    /// Runs the write of some changes.
    pub fn write<'a>(
        &self,
        ops: impl Iterator<Item = BatchOp<'a>>,
        write: impl FnOnce() -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let number = {
            let Writes { last, running } = &mut *self.writes.lock();
            *last += 1;
            running.push(*last);
            *last
        };
        let mut changes = Vec::new();
        for op in ops {
            match op {
                BatchOp::Put { cf: Cf::Latest, key, value } => changes.push((key, Some(value))),
                BatchOp::Delete { cf: Cf::Latest, key } => changes.push((key, None)),
                // No segment is left there, so the order among the changes does not matter.
                BatchOp::DeleteRange { cf: Cf::Latest, start, end } => {
                    self.forget(start, end, number);
                }
                BatchOp::Put { .. } | BatchOp::Delete { .. } | BatchOp::DeleteRange { .. } => {}
            }
        }
        self.note(&changes, number);
        let written = write().inspect_err(|_| self.forget(&[], &[], number));
        let Writes { last, running } = &mut *self.writes.lock();
        running.retain(|other| *other != number);
        self.visible.store(running.first().map_or(*last, |first| first - 1), Ordering::SeqCst);
        written
    }

    /// Runs a write of unknown keys in a span, if there is one.
    pub fn write_within(
        &self,
        span: Option<&KeySpan>,
        write: impl FnOnce() -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let span = span.filter(|_| !Bug::SegmentOutlivesFile.is_injected());
        let op =
            span.map(|KeySpan { start, end }| BatchOp::DeleteRange { cf: Cf::Latest, start, end });
        self.write(op.into_iter(), write)
    }

    fn note(&self, mut changes: &[Change<'_>], number: u64) {
        while let Some((first, _)) = changes.first() {
            let Some(index) = before_columns(first) else {
                changes = &changes[1..];
                continue;
            };
            let count = changes.iter().take_while(|(key, _)| key.starts_with(index)).count();
            // Readers get their turn during a load.
            for some in changes[..count].chunks(CHANGES_MAX) {
                self.change(shard_of(index), |shard| {
                    shard.written_by = shard.written_by.max(number);
                    if !shard.by_end.is_empty() {
                        let is_load = count > CHANGES_MAX;
                        some.iter().for_each(|change| shard.note(*change, number, is_load));
                    }
                });
            }
            changes = &changes[count..];
        }
        self.evict();
    }

    fn forget(&self, start: &[u8], end: &[u8], number: u64) {
        for shard in 0..SHARDS {
            self.change(shard, |shard| {
                shard.written_by = shard.written_by.max(number);
                shard.take(start, end);
            });
        }
    }

    /// Drops segments until the others fit. One that is in use gets a second chance.
    fn evict(&self) {
        let mut spared = 0;
        while self.bytes() > self.bytes_max {
            let hand = &mut *self.hand.lock();
            self.change(hand.shard, |shard| {
                let ahead = (Excluded(&hand.after[..]), Unbounded);
                let Some((end, entry)) = shard.by_end.range_mut::<[u8], _>(ahead).next() else {
                    *hand = Hand { shard: (hand.shard + 1) % SHARDS, ..Hand::default() };
                    return;
                };
                hand.after = end.clone();
                if std::mem::take(&mut entry.marks.is_used) && spared < SPARED_MAX {
                    spared += 1;
                } else {
                    shard.remove(&hand.after);
                    spared = 0;
                }
            });
        }
    }
}
