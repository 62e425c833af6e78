//! Escalated row locks (rule W3). An owner with many locks in an index has one span for them, with
//! a hash of each key. Without the hashes, it is an over-estimate: it blocks other owners from all
//! its keys, and gives none of them to its own.
//!
//! A span has no queue. Waiters queue at their row in [`RowLocks`](super::row_locks::RowLocks).

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher as _};

use bytes::Bytes;
use quorate_proto::{TxnId, pb};

use super::lock_modes::Mode;
use crate::keys::before_columns;

/// The most hashes of one span.
const HASHES_MAX: usize = 1 << 20;

fn hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}

/// A key below this one. Only keys with a long run of `0xff` lie between the two; their locks count
/// as lost.
fn just_before(key: &[u8]) -> Bytes {
    match key {
        [start @ .., last @ 1..=u8::MAX] => [start, &[last - 1], &[u8::MAX; 64]].concat().into(),
        [start @ .., 0] => Bytes::copy_from_slice(start),
        [] => Bytes::new(),
    }
}

/// The locks of one owner in one mode and index.
#[derive(Debug, Clone)]
pub(super) struct SpanLock {
    pub owner: TxnId,
    pub mode: Mode,
    /// Of the last request that has added to it.
    pub sequence: u64,
    /// Of the first one. The owner has lost no lock of the span since then (rule W7).
    pub first_sequence: u64,
    pub first: Bytes,
    pub last: Bytes,
    /// Whether the gateway has asked for the span. Otherwise a handover has made it of single rows.
    pub is_escalated: bool,
    /// Whether the span takes no more keys.
    is_sealed: bool,
    hashes: Option<BTreeSet<u64>>,
}

impl SpanLock {
    fn spans(&self, key: &[u8]) -> bool {
        self.first <= key && key <= &self.last[..]
    }

    /// Whether the owner has lost none of the span's locks since the request of this number.
    /// The rows that a handover has made a span of may have been taken before and after a loss.
    pub fn is_unbroken_since(&self, sequence: u64) -> bool {
        self.is_escalated && self.first_sequence <= sequence
    }

    fn covers(&self, key: &[u8]) -> bool {
        self.spans(key) && self.hashes.as_ref().is_none_or(|all| all.contains(&hash(key)))
    }

    pub fn to_pb(&self, with_hashes: bool) -> pb::HeldSpanLock {
        pb::HeldSpanLock {
            first: self.first.clone(),
            last: self.last.clone(),
            mode: i32::from(self.mode.to_pb()),
            sequence: self.sequence,
            first_sequence: self.first_sequence,
            is_escalated: self.is_escalated,
            hashes: self.hashes.iter().filter(|_| with_hashes).flatten().copied().collect(),
        }
    }
}

/// The spans of a range.
#[derive(Debug, Clone, Default)]
pub(super) struct SpanLocks(Vec<SpanLock>);

impl SpanLocks {
    pub fn iter(&self) -> impl Iterator<Item = &SpanLock> {
        self.0.iter()
    }

    pub fn of(&self, owner: TxnId) -> impl Iterator<Item = &SpanLock> {
        self.0.iter().filter(move |span| span.owner == owner)
    }

    /// The spans that have a lock on a key, or may have one.
    pub fn covering(&self, key: &[u8]) -> impl Iterator<Item = &SpanLock> {
        self.0.iter().filter(move |span| span.covers(key))
    }

    /// The other owners whose spans cover a key in a conflicting mode.
    pub fn against(&self, key: &[u8], owner: TxnId, mode: Mode) -> impl Iterator<Item = TxnId> {
        let conflicts = move |span: &&SpanLock| span.owner != owner && span.mode.conflicts(mode);
        self.0.iter().filter(conflicts).filter(move |span| span.covers(key)).map(|span| span.owner)
    }

    /// Whether a span of an owner covers a key.
    pub fn may_hold(&self, key: &[u8], owner: TxnId) -> bool {
        self.of(owner).any(|span| span.covers(key))
    }

    /// Whether the hashes show that an owner holds a key in this mode or a stronger one.
    pub fn has_lock(&self, key: &[u8], owner: TxnId, mode: Mode) -> bool {
        self.of(owner).any(|span| span.mode >= mode && span.hashes.is_some() && span.covers(key))
    }

    pub fn add(&mut self, key: &Bytes, owner: TxnId, mode: Mode, sequence: u64) {
        let is_for_it = |span: &SpanLock| {
            (span.owner, span.mode) == (owner, mode)
                && !span.is_sealed
                && before_columns(&span.first) == before_columns(key)
        };
        let place = self.0.iter().position(is_for_it).unwrap_or_else(|| {
            self.0.push(SpanLock {
                owner,
                mode,
                sequence,
                first_sequence: sequence,
                first: key.clone(),
                last: key.clone(),
                is_escalated: true,
                is_sealed: false,
                hashes: Some(BTreeSet::new()),
            });
            self.0.len() - 1
        });
        let span = &mut self.0[place];
        span.sequence = span.sequence.max(sequence);
        if *key < span.first {
            span.first = key.clone();
        } else if *key > span.last {
            span.last = key.clone();
        }
        span.hashes.iter_mut().for_each(|hashes| _ = hashes.insert(hash(key)));
        span.hashes.take_if(|hashes| hashes.len() > HASHES_MAX);
    }

    /// Lets later locks begin new spans. The range gains keys, whose locks may have been lost.
    pub fn seal(&mut self) {
        self.0.iter_mut().for_each(|span| span.is_sealed = true);
    }

    /// Adds a span that another leader had.
    pub fn adopt(&mut self, owner: TxnId, span: &pb::HeldSpanLock) {
        self.0.push(SpanLock {
            owner,
            mode: Mode::from_pb(span.mode()),
            sequence: span.sequence,
            first_sequence: span.first_sequence,
            first: span.first.clone(),
            last: span.last.clone(),
            is_escalated: span.is_escalated,
            is_sealed: true,
            hashes: (!span.hashes.is_empty()).then(|| span.hashes.iter().copied().collect()),
        });
    }

    /// Removes the spans that a test picks, and returns them.
    pub fn remove(&mut self, which: impl Fn(&SpanLock) -> bool) -> Vec<SpanLock> {
        self.0.extract_if(.., |span| which(span)).collect()
    }

    /// Removes the spans of an owner from before `sequence` that stand for these keys. Its gateway
    /// knows them as single rows, because a change of the leader has escalated them.
    pub fn give_up(&mut self, owner: TxnId, keys: &[Bytes], sequence: u64) -> Vec<SpanLock> {
        self.remove(|span| {
            let is_coarse = span.owner == owner && !span.is_escalated && span.hashes.is_none();
            is_coarse && span.sequence < sequence && keys.iter().any(|key| span.spans(key))
        })
    }

    /// Cuts the spans at a key, and returns the parts from there on.
    pub fn split_off(&mut self, bound: &[u8]) -> Self {
        let mut right: Vec<_> = self.0.iter().filter(|lock| lock.last >= bound).cloned().collect();
        let bound = Bytes::copy_from_slice(bound);
        right.iter_mut().for_each(|span| span.first = span.first.clone().max(bound.clone()));
        self.0.retain(|span| span.first < bound);
        // A merge may bring the bound back without its lock, so no span here may cover it.
        for span in self.0.iter_mut().filter(|span| span.last >= bound) {
            span.last = just_before(&bound).max(span.first.clone());
        }
        Self(right)
    }
}
