//! [`Partners`]: which other range is written together with a range.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

/// The anchor of one in this many prepares is sampled.
const SAMPLE_EVERY: u64 = 4;
/// The number of newest samples that are kept.
const SAMPLES: u64 = 64;
/// With fewer samples, a range has no partner.
const SAMPLES_MIN: usize = 16;

/// The recent commits of a range.
#[derive(Debug, Default)]
pub(crate) struct Partners {
    alone: AtomicU64,
    prepares: AtomicU64,
    anchors: Mutex<Vec<Bytes>>,
}

/// The anchors of a range's transactions.
#[derive(Debug)]
pub(crate) struct Anchors {
    sorted: Vec<Bytes>,
    /// The percentage of its commits that were over several ranges.
    percent: u64,
}

impl Partners {
    /// Counts a commit in this range alone.
    pub fn note_commit(&self) {
        self.alone.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a prepare.
    pub fn note_prepare(&self, anchor: &[u8]) {
        let number = self.prepares.fetch_add(1, Ordering::Relaxed);
        if number.is_multiple_of(SAMPLE_EVERY) {
            let (anchor, mut anchors) = (Bytes::copy_from_slice(anchor), self.anchors.lock());
            match anchors.get_mut((number / SAMPLE_EVERY % SAMPLES) as usize) {
                Some(sample) => *sample = anchor,
                None => anchors.push(anchor),
            }
        }
    }

    /// The sample, if it is large enough. Older commits count less with each call.
    pub fn take(&self) -> Option<Anchors> {
        let halve = |count: &AtomicU64| {
            count.fetch_sub(count.load(Ordering::Relaxed).div_ceil(2), Ordering::Relaxed)
        };
        let (alone, prepares) = (halve(&self.alone), halve(&self.prepares));
        let mut anchors = self.anchors.lock();
        if prepares == 0 {
            *anchors = Vec::new();
        }
        (anchors.len() >= SAMPLES_MIN && prepares >= SAMPLE_EVERY).then(|| {
            let mut sorted = anchors.clone();
            sorted.sort_unstable();
            Anchors { sorted, percent: prepares * 100 / (prepares + alone) }
        })
    }
}

impl Anchors {
    /// Keys of which one lies in each range that has over a third of the anchors.
    pub fn candidates(&self) -> [&Bytes; 2] {
        [1, 2].map(|third| &self.sorted[self.sorted.len() * third / 3])
    }

    /// Whether the range that starts at `start` should be led with the one of these bounds. Of two
    /// ranges that anchor each other's transactions, only one follows the other.
    pub fn draw_to(&self, start: &[u8], (from, to): (&[u8], &[u8])) -> bool {
        let is_there = |key: &&Bytes| from <= &key[..] && (to.is_empty() || &key[..] < to);
        let there = self.sorted.iter().filter(is_there).count() as u64;
        let share = there * self.percent / self.sorted.len() as u64;
        from != start && (share > 66 || share > 33 && from < start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn anchors(keys: &[&str], alone: usize) -> Option<Anchors> {
        let partners = Partners::default();
        let prepares = keys.iter().flat_map(|key| [key; SAMPLE_EVERY as usize]);
        prepares.cycle().take(240).for_each(|key| partners.note_prepare(key.as_bytes()));
        (0..alone).for_each(|_| partners.note_commit());
        partners.take()
    }

    #[test]
    fn a_range_follows_the_one_with_most_of_its_anchors() {
        let (a, b) = ((&b"a"[..], &b"b"[..]), (&b"b"[..], &b""[..]));
        let mutual = anchors(&["a1", "b1"], 0).expect("sampled");
        assert!(mutual.draw_to(b"b", a) && !mutual.draw_to(b"a", b) && !mutual.draw_to(b"a", a));
        assert!(anchors(&["b1"], 0).expect("sampled").draw_to(b"a", b));
        assert!(!anchors(&["a1"], 1_000).expect("sampled").draw_to(b"b", a));
        assert!(!anchors(&["a1", "b1", "c1", "d1"], 0).expect("sampled").draw_to(b"b", a));
        assert!(anchors(&[], 5).is_none());
    }
}
