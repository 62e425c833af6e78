//! [`SpanIter`]: an iterator over a span of one index that reads the [`SpanCache`] as far as that
//! goes, and only then asks RocksDB. What a short scan has read there may be cached when it ends.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_txn::keys::{before_columns, next_key, prefix_end};

use super::rocks_iter::{JumpingIter, Rows};
use super::segment::{Segment, SortedRows};
use super::span_cache::{SpanCache, Visible, fits};
use super::{EngineError, EngineIter};

/// A scan that reads more from RocksDB leaves nothing in the cache.
const SCAN_BYTES_MAX: usize = 32 << 10;
/// The room that is made for the rows of a scan at first, and for their bytes.
const FIRST_ROWS: usize = 32;
const FIRST_BYTES: usize = 4 << 10;

/// One snapshot of `latest`, in RocksDB and in the cache.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a> {
    pub rows: Rows<'a>,
    pub cache: &'a SpanCache,
    pub visible: Visible,
    /// Counts the iterators of RocksDB.
    pub reads: &'a AtomicU64,
}

impl<'a> Sources<'a> {
    /// An iterator over a span that has an end and is not empty.
    pub fn iter(self, lower: &[u8], upper: &[u8]) -> Box<dyn EngineIter + 'a> {
        let has_all = |index: &&[u8]| upper.starts_with(index) || prefix_end(index) == upper;
        let Some(index) = before_columns(lower).filter(has_all) else {
            return Box::new(self.stored(lower, upper));
        };
        let keys = [lower, upper].concat();
        let bounds = Bounds { keys, index_bytes: index.len(), lower_bytes: lower.len() };
        Box::new(SpanIter {
            sources: self,
            bounds,
            place: Place::Nowhere,
            stored: None,
            seen: None,
        })
    }

    fn stored(self, lower: &[u8], upper: &[u8]) -> JumpingIter<'a> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        JumpingIter::new(self.rows, lower, upper)
    }
}

/// The lower bound, which begins with the prefix of the index, and the upper one.
struct Bounds {
    keys: Vec<u8>,
    index_bytes: usize,
    lower_bytes: usize,
}

impl Bounds {
    fn index(&self) -> &[u8] {
        &self.keys[..self.index_bytes]
    }

    fn both(&self) -> (&[u8], &[u8]) {
        self.keys.split_at(self.lower_bytes)
    }

    /// Whether a move in this direction that has come to a key is still within the bounds.
    fn admit(&self, key: &[u8], reverse: bool) -> bool {
        let (lower, upper) = self.both();
        if reverse { key >= lower } else { key < upper }
    }
}

enum Place {
    Nowhere,
    Cached(Arc<Segment>, usize),
    /// Where RocksDB's iterator is.
    Stored,
}

/// All rows that RocksDB's iterator has come to since its only seek.
struct Seen {
    from: Vec<u8>,
    reverse: bool,
    rows: SortedRows,
}

struct SpanIter<'a> {
    sources: Sources<'a>,
    bounds: Bounds,
    place: Place,
    stored: Option<JumpingIter<'a>>,
    seen: Option<Seen>,
}

impl SpanIter<'_> {
    /// Moves to the first row at or above a key, or with `reverse` to the last one below it.
    fn search(&mut self, from: &[u8], reverse: bool) {
        self.seen = None;
        let (lower, upper) = self.bounds.both();
        let Sources { cache, visible, .. } = self.sources;
        let mut passed: Option<Arc<Segment>> = None;
        self.place = loop {
            let from = passed.as_ref().map_or(from, |segment| segment.exit(reverse));
            let from = from.clamp(lower, upper);
            if from == if reverse { lower } else { upper } {
                break Place::Nowhere;
            }
            let Some(segment) = cache.segment(self.bounds.index(), (from, reverse), visible) else {
                let stored = self.stored.get_or_insert_with(|| {
                    if cache.admits(lower) {
                        let rows = SortedRows::with_capacity(FIRST_ROWS, FIRST_BYTES);
                        self.seen = Some(Seen { from: from.to_vec(), reverse, rows });
                    }
                    self.sources.stored(lower, upper)
                });
                if reverse {
                    stored.seek_before(from);
                } else {
                    stored.seek(from);
                }
                break Place::Stored;
            };
            let above = segment.rows.search(from).unwrap_or_else(|at| at);
            let at = above.wrapping_sub(usize::from(reverse));
            match segment.rows.get(at).map(|(key, _)| self.bounds.admit(key, reverse)) {
                Some(true) => break Place::Cached(segment, at),
                Some(false) => break Place::Nowhere,
                None => passed = Some(segment),
            }
        };
        self.note_row(reverse);
    }

    fn step(&mut self, reverse: bool) {
        match (&mut self.place, &mut self.stored) {
            (Place::Cached(segment, at), _) => {
                *at = if reverse { at.wrapping_sub(1) } else { *at + 1 };
                match segment.rows.get(*at).map(|(key, _)| self.bounds.admit(key, reverse)) {
                    Some(true) => {}
                    Some(false) => self.place = Place::Nowhere,
                    None => {
                        let passed = segment.clone();
                        self.search(passed.exit(reverse), reverse);
                    }
                }
            }
            (Place::Stored, Some(stored)) => {
                if reverse {
                    stored.prev();
                } else {
                    stored.next();
                }
                self.note_row(reverse);
            }
            (Place::Stored | Place::Nowhere, _) => {}
        }
    }

    /// Keeps the row that RocksDB's iterator has come to, as long as this is a short scan.
    fn note_row(&mut self, reverse: bool) {
        let (Some(seen), Some(stored)) = (&mut self.seen, &self.stored) else { return };
        match stored.item() {
            _ if seen.reverse != reverse => self.seen = None,
            Some(row) if fits(row) && seen.rows.bytes() < SCAN_BYTES_MAX => seen.rows.push(row),
            Some(_) => self.seen = None,
            None => {}
        }
    }
}

impl Drop for SpanIter<'_> {
    fn drop(&mut self) {
        let (Some(seen), Some(stored)) = (&mut self.seen, &self.stored) else { return };
        if stored.status().is_err() {
            return;
        }
        let (lower, upper) = self.bounds.both();
        let last = stored.item().map(|(key, _)| key);
        let after_last;
        let span = if seen.reverse {
            seen.rows.reverse();
            (last.unwrap_or(lower), &seen.from[..])
        } else {
            after_last = last.map(next_key);
            (&seen.from[..], after_last.as_deref().unwrap_or(upper))
        };
        self.sources.cache.fill(self.bounds.index(), span, &seen.rows, self.sources.visible);
    }
}

impl EngineIter for SpanIter<'_> {
    fn seek(&mut self, key: &[u8]) {
        self.search(key, false);
    }

    fn seek_before(&mut self, key: &[u8]) {
        self.search(key, true);
    }

    fn seek_first(&mut self) {
        self.search(&[], false);
    }

    fn seek_last(&mut self) {
        // The keys of an index begin with a small tag.
        self.search(&[u8::MAX], true);
    }

    fn next(&mut self) {
        self.step(false);
    }

    fn prev(&mut self) {
        self.step(true);
    }

    fn item(&self) -> Option<(&[u8], &[u8])> {
        match &self.place {
            Place::Nowhere => None,
            Place::Cached(segment, at) => segment.rows.get(*at),
            Place::Stored => self.stored.as_ref()?.item(),
        }
    }

    fn status(&self) -> Result<(), EngineError> {
        match (&self.place, &self.stored) {
            (Place::Stored, Some(stored)) => stored.status(),
            _ => Ok(()),
        }
    }
}
