//! The reads of a transaction, kept so that its read timestamp can advance if they are unchanged
//! (rule R2), and so that locked rows are checked at commit (rule P9).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;
use quorate_catalog::kv::Span;
use quorate_proto::{Timestamp, TxnId, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::next_key;
use quorate_types::error::SqlResult;

use super::buffer::ENTRY_OVERHEAD;
use super::large::Parents;

/// The most keys and spans that are tracked. Beyond it neighbours are merged into spans whose gaps
/// count as read, which may cause needless failures but misses no conflict.
pub const READS_REMEMBERED_MAX: usize = 20_000;
/// The most bytes of tracked keys: they are sent along with the transaction's writes.
const READ_BYTES_MAX: usize = 4 << 20;
/// The number of neighbouring keys that are merged into one span.
const RUN: usize = 64;

/// Keys and spans a transaction has read, at its read timestamp.
#[derive(Debug, Default)]
pub struct ReadSet {
    keys: BTreeSet<Bytes>,
    /// Start and end of each span; no two spans touch.
    spans: BTreeMap<Bytes, Bytes>,
    /// The total size of the keys and spans.
    bytes: usize,
    count: u64,
}

impl ReadSet {
    /// Records point reads.
    pub fn add_keys(&mut self, keys: impl IntoIterator<Item = Bytes>) {
        self.count += 1;
        for key in keys {
            self.put_key(key);
        }
        self.bound();
    }

    /// Records the span that a page has covered; a continued scan extends its span.
    pub fn add_span(&mut self, span: Span) {
        self.count += 1;
        if !span.is_empty() {
            self.put_span(span);
            self.bound();
        }
    }

    /// Records the keys and spans that [`Self::checks`] has returned.
    pub fn add_checks(&mut self, checks: &[pb::ReadCheck]) {
        self.count += 1;
        for pb::ReadCheck { start, end, .. } in checks {
            match end.is_empty() {
                true => self.put_key(start.clone()),
                false => self.put_span(Span::new(start.clone(), end.clone())),
            }
        }
        self.bound();
    }

    /// The total size of the keys and spans.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn put_key(&mut self, key: Bytes) {
        let bytes = key.len();
        if self.keys.insert(key) {
            self.bytes += bytes;
        }
    }

    /// Adds a span, merged with those that it touches.
    fn put_span(&mut self, span: Span) {
        let Span { mut start, mut end } = span;
        let before = self.spans.range::<[u8], _>((Unbounded, Included(&start[..]))).next_back();
        if let Some((first, last)) = before.filter(|(_, last)| **last >= start) {
            (start, end) = (first.clone(), end.max(last.clone()));
            self.remove_span(&start.clone());
        }
        while let Some((next, last)) =
            self.spans.range::<[u8], _>((Included(&start[..]), Included(&end[..]))).next()
        {
            let next = next.clone();
            end = end.max(last.clone());
            self.remove_span(&next);
        }
        self.bytes += start.len() + end.len();
        self.spans.insert(start, end);
    }

    fn remove_span(&mut self, start: &Bytes) {
        if let Some(end) = self.spans.remove(start) {
            self.bytes -= start.len() + end.len();
        }
    }

    /// Takes the reads of another set with the same timestamp, which keeps its memory.
    pub fn absorb(&mut self, other: &mut Self) {
        self.count += std::mem::take(&mut other.count);
        other.bytes = 0;
        while let Some(key) = other.keys.pop_first() {
            self.put_key(key);
        }
        while let Some((start, end)) = other.spans.pop_first() {
            self.put_span(Span { start, end });
        }
        self.bound();
    }

    fn bound(&mut self) {
        loop {
            let count = self.keys.len() + self.spans.len();
            let fits = count <= READS_REMEMBERED_MAX && self.bytes <= READ_BYTES_MAX;
            if fits || count < 2 {
                return;
            }
            if self.keys.len() >= self.spans.len() {
                let keys: Vec<Bytes> = std::mem::take(&mut self.keys).into_iter().collect();
                self.bytes -= keys.iter().map(Bytes::len).sum::<usize>();
                for run in keys.chunks(RUN) {
                    if let (Some(first), Some(last)) = (run.first(), run.last()) {
                        self.put_span(Span::new(first.clone(), next_key(last)));
                    }
                }
            } else {
                let spans: Vec<_> = std::mem::take(&mut self.spans).into_iter().collect();
                self.spans.extend(
                    spans
                        .chunks(2)
                        .filter_map(|pair| Some((pair.first()?.0.clone(), pair.last()?.1.clone()))),
                );
                let keys: usize = self.keys.iter().map(Bytes::len).sum();
                let spans = self.spans.iter().map(|(start, end)| start.len() + end.len());
                self.bytes = keys + spans.sum::<usize>();
            }
        }
    }

    /// The number of reads added; a different count means that there are new reads.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether the key was read, or lies between keys that were.
    pub fn may_hold(&self, key: &Bytes) -> bool {
        let mut before = self.spans.range::<[u8], _>((Unbounded, Included(&key[..])));
        // The ascending keys of a load lie above all that were read singly.
        before.next_back().is_some_and(|(_, end)| key < end)
            || self.keys.last().is_some_and(|last| key <= last) && self.keys.contains(key)
    }

    /// The checks that show everything unchanged since `read_at`.
    pub fn checks(&self, read_at: Timestamp) -> Vec<pb::ReadCheck> {
        let check = |start: &Bytes, end: &Bytes| pb::ReadCheck {
            start: start.clone(),
            end: end.clone(),
            read_at: read_at.0,
            ..Default::default()
        };
        let keys = self.keys.iter().map(|key| check(key, &Bytes::new()));
        keys.chain(self.spans.iter().map(|(start, end)| check(start, end))).collect()
    }
}

/// Rows that were locked and perhaps not written, each with the timestamp of its first lock (rule
/// P14).
///
/// # Invariants
/// * A check is left out only if `checks` has the same one since that timestamp or an earlier one.
#[derive(Debug, Default)]
pub struct LockedRows {
    /// The checks, each with its number.
    checks: Vec<(usize, pb::ReadCheck)>,
    next_number: usize,
    /// The referenced rows that have come after many checks.
    pub parents: Option<Box<Parents>>,
    /// The earliest timestamp of each check.
    since: BTreeMap<Subject, u64>,
    bytes: usize,
}

/// The start and end of a check, whether it only requires existence, and whether it needs a lock.
type Subject = (Bytes, Bytes, bool, bool);

fn subject_of(check: &pb::ReadCheck) -> Subject {
    (check.start.clone(), check.end.clone(), check.present, check.held.is_some())
}

impl LockedRows {
    /// Adds a key unless it is tracked already: it must be unchanged since it was first added.
    pub fn add(&mut self, key: Bytes, read_at: Timestamp) {
        self.add_span(key, Bytes::new(), read_at);
    }

    /// Like [`Self::add`]. The owner must also still have its lock on the key (rule W7).
    pub fn add_held(&mut self, start: Bytes, read_at: Timestamp, owner: TxnId) {
        let held = Some(pb::HeldLock { owner_id: owner.to_bytes(), sequence: u64::MAX });
        self.push(pb::ReadCheck { start, read_at: read_at.0, held, ..Default::default() });
    }

    /// Like [`Self::add`] for all keys of a span, or for one key if `end` is empty.
    pub fn add_span(&mut self, start: Bytes, end: Bytes, read_at: Timestamp) {
        self.push(pb::ReadCheck { start, end, read_at: read_at.0, ..Default::default() });
    }

    /// Adds a key that only has to exist (rule K1).
    pub fn add_present(&mut self, start: Bytes, read_at: Timestamp) {
        if !Bug::ParentUnchecked.is_injected() {
            self.push(pb::ReadCheck {
                start,
                end: Bytes::new(),
                read_at: read_at.0,
                present: true,
                held: None,
            });
        }
    }

    /// Like [`Self::add_present`], and keeps no more than so many such keys in memory.
    pub fn add_parent(
        &mut self,
        key: Bytes,
        read_at: Timestamp,
        in_memory: usize,
    ) -> SqlResult<()> {
        if Bug::ParentUnchecked.is_injected() {
            return Ok(());
        }
        let parents = self.parents.get_or_insert_default();
        parents.add(key, self.next_number, read_at);
        self.next_number += 1;
        parents.spill_beyond(in_memory)
    }

    /// Adds a check, unless an earlier one covers it.
    pub fn push(&mut self, check: pb::ReadCheck) {
        let subject = subject_of(&check);
        if self.since.get(&subject).is_none_or(|since| check.read_at < *since) {
            self.since.insert(subject, check.read_at);
            self.bytes += check.start.len() + check.end.len() + ENTRY_OVERHEAD;
            self.checks.push((self.next_number, check));
            self.next_number += 1;
        }
    }

    /// The number of the next check.
    pub fn count(&self) -> usize {
        self.next_number
    }

    /// Drops the checks from a number on.
    pub fn truncate(&mut self, first: usize) {
        match &mut self.parents {
            Some(parents) if first < self.next_number => parents.undo(first..self.next_number),
            _ => self.next_number = self.next_number.min(first),
        }
        let kept = self.checks.partition_point(|(number, _)| *number < first);
        for (_, check) in self.checks.drain(kept..) {
            self.bytes -= check.start.len() + check.end.len() + ENTRY_OVERHEAD;
            self.since.remove(&subject_of(&check));
        }
    }

    /// The checks that show them unchanged.
    pub fn checks(&self) -> Vec<pb::ReadCheck> {
        self.checks.iter().map(|(_, check)| check.clone()).collect()
    }

    /// The memory of the checks.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_that_is_locked_again_is_checked_since_the_first_time() {
        let mut rows = LockedRows::default();
        rows.add(Bytes::from("a"), Timestamp(1));
        let one = rows.bytes();
        rows.add(Bytes::from("b"), Timestamp(2));
        for _ in 0..3 {
            rows.add(Bytes::from("a"), Timestamp(3));
        }
        assert_eq!((rows.count(), rows.bytes(), rows.checks()[0].read_at), (2, 2 * one, 1));
        rows.truncate(1);
        assert_eq!((rows.count(), rows.bytes()), (1, one));
        rows.add(Bytes::from("b"), Timestamp(4));
        assert_eq!(rows.checks()[1].read_at, 4);
        rows.add(Bytes::from("b"), Timestamp(3));
        assert_eq!(rows.checks()[2].read_at, 3, "an earlier read is checked too");
        rows.truncate(0);
        assert_eq!((rows.count(), rows.bytes()), (0, 0));
    }

    #[test]
    fn long_keys_become_spans_sooner() {
        let mut reads = ReadSet::default();
        let key = |n: usize| Bytes::from(format!("{n:060000}"));
        for n in 0..300 {
            reads.add_keys([key(2 * n)]);
            reads.add_span(Span::new(key(2 * n), key(2 * n + 1)));
        }
        let bytes: usize =
            reads.checks(Timestamp(1)).iter().map(|c| c.start.len() + c.end.len()).sum();
        assert!(bytes <= READ_BYTES_MAX && bytes == reads.bytes, "{bytes} {}", reads.bytes);
        assert!((0..300).all(|n| reads.may_hold(&key(2 * n))));
    }

    #[test]
    fn pages_of_one_scan_become_one_span_in_both_directions() {
        let mut reads = ReadSet::default();
        reads.add_span(Span::new("a", "c"));
        reads.add_span(Span::new("c", "f"));
        assert_eq!(reads.checks(Timestamp(1)).len(), 1);
        reads.add_span(Span::new("x", "z"));
        reads.add_span(Span::new("u", "x"));
        let checks = reads.checks(Timestamp(1));
        assert_eq!(checks.len(), 2);
        assert_eq!((checks[1].start.as_ref(), checks[1].end.as_ref()), (&b"u"[..], &b"z"[..]));
    }

    #[test]
    fn it_holds_what_was_read() {
        let mut reads = ReadSet::default();
        reads.add_keys([Bytes::from("k")]);
        reads.add_span(Span::new("p", "r"));
        let held = |key: &'static str| reads.may_hold(&Bytes::from(key));
        assert!(held("k") && held("p") && held("qq"));
        assert!(!held("j") && !held("kk") && !held("r"));
    }

    proptest::proptest! {
        #[test]
        fn spans_that_touch_become_one_and_hold_the_same(
            spans in proptest::collection::vec((0u8..40, 1u8..9), 0..20),
        ) {
            let mut reads = ReadSet::default();
            let key = |n: u8| Bytes::copy_from_slice(&[n]);
            for (start, length) in &spans {
                reads.add_span(Span::new(key(*start), key(start + length)));
            }
            for n in 0..60 {
                let holds = |(start, length): &(u8, u8)| (*start..start + length).contains(&n);
                let held = spans.iter().any(holds);
                proptest::prop_assert_eq!(reads.may_hold(&key(n)), held, "{}", n);
            }
            let checks = reads.checks(Timestamp(1));
            proptest::prop_assert!(checks.is_sorted_by(|a, b| a.end < b.start));
            let bytes: usize = checks.iter().map(|c| c.start.len() + c.end.len()).sum();
            proptest::prop_assert_eq!(reads.bytes, bytes);
        }
    }

    #[test]
    fn too_many_reads_become_spans_that_hold_them_all() {
        let mut reads = ReadSet::default();
        let key = |n: u32| Bytes::copy_from_slice(&(n * 2).to_be_bytes());
        let many = u32::try_from(READS_REMEMBERED_MAX).unwrap() * 3;
        reads.add_keys((0..many).map(key));
        for n in (0..many).step_by(5) {
            reads.add_span(Span::new(key(n), key(n + 1)));
        }
        assert!(reads.checks(Timestamp(1)).len() <= READS_REMEMBERED_MAX);
        assert!((0..many).step_by(997).all(|n| reads.may_hold(&key(n))));
        assert!(!reads.may_hold(&Bytes::from_static(b"never read")));
    }
}
