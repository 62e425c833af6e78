//! [`RecentDeletes`]: the keys that a range has deleted last. A read just below the last-delete
//! watermark takes them from here, and need not walk through all of `history` (rule R5).

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_proto::Timestamp;

use crate::engine::KeySpan;

/// The memory that the keys of one range may take.
const BYTES_MAX: usize = 256 << 10;
/// Searching more deletes for one key costs more than a look into `history`.
const SEARCHED_MAX: usize = 128;
/// The memory of an entry besides its key.
const ENTRY_BYTES: usize = 64;

/// The last deletes of a range, each recorded before it is written.
///
/// # Invariants
/// * Every key that was deleted after `complete_after` is listed, with a timestamp that is not
///   below its deletion.
/// * The timestamps rise.
#[derive(Debug)]
pub struct RecentDeletes {
    deletes: VecDeque<(Timestamp, Bytes)>,
    complete_after: Timestamp,
    bytes: usize,
}

impl RecentDeletes {
    /// An empty list for a range with this last-delete watermark.
    pub fn new(watermark: Timestamp) -> Self {
        Self { deletes: VecDeque::new(), complete_after: watermark, bytes: 0 }
    }

    /// Records a delete, with the range's watermark after it.
    pub fn add(&mut self, key: &[u8], watermark: Timestamp) {
        // A copy: the key is a part of its whole command.
        self.deletes.push_back((watermark, Bytes::copy_from_slice(key)));
        self.bytes += key.len() + ENTRY_BYTES;
        while self.bytes > BYTES_MAX {
            self.forget_oldest();
        }
    }

    /// Forgets the deletes up to a timestamp.
    pub fn forget_upto(&mut self, upto: Timestamp) {
        while self.deletes.front().is_some_and(|(ts, _)| *ts <= upto) {
            self.forget_oldest();
        }
        if self.deletes.is_empty() {
            self.deletes.shrink_to_fit();
        }
    }

    fn forget_oldest(&mut self) {
        if let Some((ts, key)) = self.deletes.pop_front() {
            self.complete_after = self.complete_after.max(ts);
            self.bytes -= key.len() + ENTRY_BYTES;
        }
    }

    /// Whether a key may have been deleted after a timestamp. Only the newest deletes are searched.
    pub fn may_have(&self, key: &[u8], after: Timestamp) -> bool {
        let mut later = self.deletes.iter().rev().take_while(|(ts, _)| *ts > after).enumerate();
        after < self.complete_after
            || later.any(|(place, delete)| place == SEARCHED_MAX || delete.1 == key)
    }

    /// The keys of a span that may have been deleted after a timestamp, in order. `None` if the
    /// list does not go back that far. The answer covers snapshots that were taken before the call.
    pub fn after(&self, after: Timestamp, span: &KeySpan) -> Option<Vec<Bytes>> {
        if after < self.complete_after {
            return None;
        }
        let later = self.deletes.iter().rev().take_while(|(ts, _)| *ts > after);
        let inside = later.map(|(_, key)| key).filter(|key| span.contains(key));
        let mut keys: Vec<Bytes> = inside.cloned().collect();
        keys.sort_unstable();
        keys.dedup();
        Some(keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_answers_only_for_what_it_remembers() {
        let (mut recent, all) = (RecentDeletes::new(Timestamp(10)), KeySpan::default());
        for (key, ts) in [("c", 11), ("a", 12), ("c", 13)] {
            recent.add(key.as_bytes(), Timestamp(ts));
        }
        assert_eq!(recent.after(Timestamp(9), &all), None);
        assert_eq!(recent.after(Timestamp(10), &all), Some(vec!["a".into(), "c".into()]));
        assert_eq!(recent.after(Timestamp(12), &KeySpan::new("a", "c")), Some(vec![]));
        recent.forget_upto(Timestamp(12));
        assert_eq!(recent.after(Timestamp(11), &all), None);
        (0..10_000u32).for_each(|key| recent.add(&key.to_be_bytes(), Timestamp(20)));
        assert!(recent.bytes <= BYTES_MAX);
        assert_eq!(recent.after(Timestamp(19), &all), None, "a part of one command is gone");
    }
}
