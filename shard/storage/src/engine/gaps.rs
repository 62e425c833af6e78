//! [`Gaps`]: spans of `latest` that are known to have no rows. An iterator jumps over them instead
//! of stepping through their tombstones, which RocksDB keeps until a compaction.
//!
//! A gap is first claimed while no write is under way, then searched with an iterator on the newest
//! state, and then confirmed. Each put takes its key out of the gaps, claimed or confirmed, before
//! it is written.
//!
//! # Invariants
//! * Gaps do not overlap.
//! * A confirmed gap has had no row since it was confirmed. So it is empty in every snapshot that
//!   was taken in the epoch of its confirmation or later.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use quorate_txn::keys::next_key;

use super::KeySpan;

/// At this number of gaps, the half that was used least recently is forgotten.
const GAPS_MAX: usize = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The claim with this number is being searched.
    Claimed(u64),
    /// The gap is empty from this epoch on.
    Confirmed(u64),
}

#[derive(Debug, Clone)]
struct Gap {
    end: Bytes,
    state: State,
    /// When an iterator last met the gap, by [`Table::uses`].
    used_at: u64,
    /// No iterator has met the gap since a put cut off its beginning.
    is_appended_to: bool,
}

#[derive(Debug, Default)]
struct Table {
    by_start: BTreeMap<Bytes, Gap>,
    /// Counts claims and lookups.
    uses: u64,
}

/// What is known of the keys next to an iterator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Knowledge {
    /// The iterator's snapshot has no row there.
    Empty,
    /// The keys are in a gap that is unconfirmed, or newer than the snapshot.
    TooNew,
    /// The keys are in no gap.
    Unknown,
}

/// A span that is being searched for its first or last row.
pub(super) struct Claim {
    number: u64,
    span: KeySpan,
}

/// The gaps of one engine. All spans here have an end.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    table: Mutex<Table>,
    /// Writes hold this lock shared, from before they cut gaps until they are visible.
    writing: RwLock<()>,
    epoch: AtomicU64,
}

impl Gaps {
    /// The current epoch, to be read before a snapshot is taken.
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    /// Takes keys out of the gaps. The caller holds the guard until the keys are written.
    pub fn fill<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) -> RwLockReadGuard<'_, ()> {
        let guard = self.writing.read();
        let mut table = self.table.lock();
        if !table.by_start.is_empty() {
            keys.for_each(|key| table.cut_at(key));
        }
        guard
    }

    /// Like [`Self::fill`], for the keys of a file: all from its first to its last one.
    pub fn fill_span(&self, span: &KeySpan) -> RwLockReadGuard<'_, ()> {
        let guard = self.writing.read();
        self.table.lock().cut_out(span);
        guard
    }

    /// Like [`Self::fill`], for keys that are not known.
    pub fn fill_all(&self) -> RwLockReadGuard<'_, ()> {
        let guard = self.writing.read();
        self.table.lock().by_start.clear();
        guard
    }

    /// The first stretch of a span, or the last with `reverse`, and what is known of it for a
    /// snapshot of this epoch.
    pub fn stretch(&self, span: &KeySpan, reverse: bool, epoch: u64) -> (KeySpan, Knowledge) {
        let mut table = self.table.lock();
        table.uses += 1;
        let uses = table.uses;
        let mut stretch = span.clone();
        let before = if reverse { Excluded(&span.end[..]) } else { Included(&span.start[..]) };
        let nearest = table.by_start.range_mut::<[u8], _>((Unbounded, before)).next_back();
        let gap = match nearest {
            Some((start, gap)) if reverse && gap.end >= span.end => {
                stretch.start = stretch.start.max(start.clone());
                gap
            }
            Some((_, gap)) if !reverse && gap.end > span.start => {
                stretch.end = stretch.end.min(gap.end.clone());
                gap
            }
            Some((_, gap)) if reverse => {
                stretch.start = stretch.start.max(gap.end.clone());
                return (stretch, Knowledge::Unknown);
            }
            Some(_) | None => {
                let inside = (Excluded(&span.start[..]), Excluded(&span.end[..]));
                if let Some((start, _)) = table.by_start.range::<[u8], _>(inside).next() {
                    stretch.end = start.clone();
                }
                return (stretch, Knowledge::Unknown);
            }
        };
        (gap.used_at, gap.is_appended_to) = (uses, false);
        match gap.state {
            State::Confirmed(since) if since <= epoch => (stretch, Knowledge::Empty),
            State::Confirmed(_) | State::Claimed(_) => (stretch, Knowledge::TooNew),
        }
    }

    /// Claims a span, unless a write is under way or the span meets a gap. Readers and writers
    /// do not wait for each other here.
    pub fn claim(&self, span: &KeySpan) -> Option<Claim> {
        let _no_write = self.writing.try_write()?;
        let mut table = self.table.lock();
        let mut below = table.by_start.range::<[u8], _>((Unbounded, Excluded(&span.end[..])));
        if below.next_back().is_some_and(|(_, gap)| gap.end > span.start) {
            return None;
        }
        table.join_around(span);
        table.uses += 1;
        let number = table.uses;
        let end = span.end.clone();
        let state = State::Claimed(number);
        table.add(span.start.clone(), Gap { end, state, used_at: number, is_appended_to: false });
        Some(Claim { number, span: span.clone() })
    }

    /// Ends a claim. An iterator that was made after the claim has found no row in `empty`.
    pub fn confirm(&self, claim: Claim, empty: &KeySpan) {
        let mut table = self.table.lock();
        let state = State::Confirmed(self.epoch.fetch_add(1, Ordering::SeqCst) + 1);
        let is_claimed = |_: &Bytes, gap: &mut Gap| gap.state == State::Claimed(claim.number);
        let KeySpan { start, end } = claim.span;
        let pieces: Vec<_> = table.by_start.extract_if(start..end, is_claimed).collect();
        for (start, gap) in pieces {
            let end = gap.end.clone().min(empty.end.clone());
            table.add(start.max(empty.start.clone()), Gap { end, state, ..gap });
        }
    }
}

impl Table {
    fn add(&mut self, start: Bytes, gap: Gap) {
        if start >= gap.end {
            return;
        }
        if self.by_start.len() >= GAPS_MAX {
            let mut uses: Vec<u64> = self.by_start.values().map(|gap| gap.used_at).collect();
            let median = *uses.select_nth_unstable(GAPS_MAX / 2).1;
            self.by_start.retain(|_, gap| gap.used_at > median);
        }
        self.by_start.insert(start, gap);
    }

    /// Takes one key out of its gap, if it is in one.
    fn cut_at(&mut self, key: &[u8]) {
        let mut below = self.by_start.range::<[u8], _>((Unbounded, Included(key)));
        let found = below.next_back().filter(|(_, gap)| key < &gap.end[..]);
        let Some((start, gap)) = found.map(|(start, gap)| (start.clone(), gap.clone())) else {
            return;
        };
        self.by_start.remove(&start);
        // The spaces between keys that arrive in order are not worth remembering.
        if !gap.is_appended_to {
            self.add(start, Gap { end: Bytes::copy_from_slice(key), ..gap.clone() });
        }
        self.add(next_key(key), Gap { is_appended_to: true, ..gap });
    }

    /// Takes a span out of all gaps that meet it.
    fn cut_out(&mut self, span: &KeySpan) {
        let below = self.by_start.range::<[u8], _>((Unbounded, Excluded(&span.end[..]))).rev();
        let met = below.take_while(|(_, gap)| gap.end > span.start);
        for (start, gap) in Vec::from_iter(met.map(|(start, gap)| (start.clone(), gap.clone()))) {
            self.by_start.remove(&start);
            // The bounds may be slices of a log entry with the whole file.
            self.add(start, Gap { end: Bytes::copy_from_slice(&span.start), ..gap.clone() });
            self.add(Bytes::copy_from_slice(&span.end), gap);
        }
    }

    /// Joins the adjacent gaps that precede a new span, and those that follow it. The newest gap
    /// stays apart until then: a joined gap has the later epoch, and running reads cannot use it.
    fn join_around(&mut self, span: &KeySpan) {
        let second_below = |table: &Self| {
            let below = table.by_start.range::<[u8], _>((Unbounded, Excluded(&span.start[..])));
            below.rev().nth(1).map(|(start, _)| start.clone())
        };
        while second_below(self).is_some_and(|start| self.join_with_next(&start)) {}
        while self.join_with_next(&span.end) {}
    }

    /// Joins the gap that starts at a key with the one at its end, if both are confirmed.
    fn join_with_next(&mut self, start: &Bytes) -> bool {
        let Some(first) = self.by_start.get(start).cloned() else { return false };
        let Some(second) = self.by_start.get(&first.end).cloned() else { return false };
        let (State::Confirmed(a), State::Confirmed(b)) = (first.state, second.state) else {
            return false;
        };
        self.by_start.remove(&first.end);
        let state = State::Confirmed(a.max(b));
        let used_at = first.used_at.max(second.used_at);
        self.by_start
            .insert(start.clone(), Gap { state, used_at, is_appended_to: false, ..second });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(start: &'static str, end: &'static str) -> KeySpan {
        KeySpan::new(start, end)
    }

    #[test]
    fn a_put_during_the_search_stays_out_of_the_gap() {
        let (gaps, whole) = (Gaps::default(), span("a", "z"));
        let claim = gaps.claim(&whole).expect("nothing is written");
        assert_eq!(gaps.stretch(&whole, false, 9), (whole.clone(), Knowledge::TooNew));
        drop(gaps.fill([&b"f"[..]].into_iter()));
        gaps.confirm(claim, &span("a", "p"));
        let epoch = gaps.epoch();
        assert_eq!(gaps.stretch(&whole, false, epoch), (span("a", "f"), Knowledge::Empty));
        assert_eq!(gaps.stretch(&whole, false, epoch - 1), (span("a", "f"), Knowledge::TooNew));
        assert_eq!(gaps.stretch(&whole, true, epoch), (span("p", "z"), Knowledge::Unknown));
        assert_eq!(
            gaps.stretch(&span("a", "p"), true, epoch),
            (span("f\0", "p"), Knowledge::Empty)
        );
    }

    #[test]
    fn a_file_leaves_only_the_gaps_around_it() {
        let gaps = Gaps::default();
        let learn = |span: KeySpan| gaps.confirm(gaps.claim(&span).expect("is free"), &span);
        [span("a", "d"), span("e", "g"), span("y", "z")].into_iter().for_each(learn);
        let claim = gaps.claim(&span("h", "x")).expect("is free");
        drop(gaps.fill_span(&span("c", "m")));
        gaps.confirm(claim, &span("h", "x"));
        let known = |key: u8| gaps.stretch(&KeySpan::key(&vec![key].into()), false, u64::MAX).1;
        let absent = (b'a'..=b'z').filter(|key| known(*key) == Knowledge::Empty).map(char::from);
        assert_eq!(String::from_iter(absent), "abmnopqrstuvwy");
        assert_eq!(gaps.table.lock().by_start.len(), 3);
    }

    #[test]
    fn the_gaps_around_a_file_do_not_keep_its_memory() {
        let gaps = Gaps::default();
        gaps.confirm(gaps.claim(&span("a", "z")).expect("is free"), &span("a", "z"));
        let entry = Bytes::from(b"cm and a file".to_vec());
        drop(gaps.fill_span(&KeySpan::new(entry.slice(..1), entry.slice(1..2))));
        assert_eq!(gaps.table.lock().by_start.len(), 2);
        assert!(entry.is_unique());
    }

    #[test]
    fn nothing_is_claimed_while_a_write_is_under_way() {
        let gaps = Gaps::default();
        let writing = gaps.fill([&b"f"[..]].into_iter());
        assert!(gaps.claim(&span("a", "z")).is_none());
        drop(writing);
        assert!(gaps.claim(&span("a", "z")).is_some());
    }

    #[test]
    fn the_gaps_before_the_head_of_a_queue_stay_few() {
        let gaps = Gaps::default();
        let key = |nth: u8| Bytes::from(vec![nth]);
        let learn = |span: KeySpan| gaps.confirm(gaps.claim(&span).expect("is free"), &span);
        // There is a gap after each row.
        (0..100).for_each(|nth| learn(KeySpan::new(next_key(&key(nth)), key(nth + 1))));
        (0..100).for_each(|nth| learn(KeySpan::new(key(nth), next_key(&key(nth)))));
        assert_eq!(gaps.table.lock().by_start.len(), 3);
    }
}
