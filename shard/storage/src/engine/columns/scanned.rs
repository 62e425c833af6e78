//! [`Scanned`]: when spans that are not cached were last scanned.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;

use crate::engine::KeySpan;

/// At this number of spans, the older half is forgotten.
const SPANS_MAX: usize = 8192;

/// Spans that do not overlap, by their starts, each with its end and its time.
#[derive(Debug, Default)]
pub(super) struct Scanned(BTreeMap<Bytes, (Bytes, u64)>);

impl Scanned {
    /// The time of a key's last scan; 0 if none is known.
    pub fn time_of(&self, key: &[u8]) -> u64 {
        let nearest = self.0.range::<[u8], _>((Unbounded, Included(key))).next_back();
        nearest.filter(|(_, (end, _))| key < &end[..]).map_or(0, |(_, (_, time))| *time)
    }

    pub fn note(&mut self, span: &KeySpan, time: u64) {
        if self.0.len() >= SPANS_MAX {
            let mut times = Vec::from_iter(self.0.values().map(|(_, time)| *time));
            let median = *times.select_nth_unstable(SPANS_MAX / 2).1;
            self.0.retain(|_, (_, time)| *time > median);
        }
        let [start, end] = [&span.start, &span.end].map(|key| Bytes::copy_from_slice(key));
        self.split_at(&start);
        self.split_at(&end);
        self.0.extract_if(start.clone()..end.clone(), |_, _| true).for_each(drop);
        self.0.insert(start, (end, time));
    }

    fn split_at(&mut self, key: &Bytes) {
        let nearest = self.0.range_mut::<[u8], _>((Unbounded, Excluded(&key[..]))).next_back();
        if let Some((_, (end, time))) = nearest.filter(|(_, (end, _))| key < end) {
            let rest = (std::mem::replace(end, key.clone()), *time);
            self.0.insert(key.clone(), rest);
        }
    }
}
