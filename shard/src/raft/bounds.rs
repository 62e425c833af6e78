//! The keys that the replicas of a node have.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use quorate_proto::{RangeId, pb};

/// The bounds of the replicas on this node, so that none is made over another.
///
/// # Invariants
/// * No two entries overlap.
#[derive(Debug, Default)]
pub(crate) struct Bounds {
    by_start: BTreeMap<Vec<u8>, (Vec<u8>, RangeId)>,
    starts: HashMap<RangeId, Vec<u8>>,
}

impl Bounds {
    /// A range here that overlaps `[start, end)` and is not `except`; an empty end is infinite.
    pub fn overlapping(&self, start: &[u8], end: &[u8], except: RangeId) -> Option<RangeId> {
        let at_start =
            self.by_start.range::<[u8], _>((Bound::Unbounded, Bound::Included(start))).next_back();
        let at_start =
            at_start.filter(|(_, (other_end, _))| other_end.is_empty() || start < &other_end[..]);
        let later = self.by_start.range::<[u8], _>((Bound::Excluded(start), Bound::Unbounded));
        let inside = at_start
            .into_iter()
            .chain(later)
            .take_while(|(other_start, _)| end.is_empty() || &other_start[..] < end);
        inside.map(|(_, (_, range))| *range).find(|range| *range != except)
    }

    /// Whether the range has a replica here, or is about to.
    pub fn has(&self, range: RangeId) -> bool {
        self.starts.contains_key(&range)
    }

    /// The range has these bounds now.
    pub fn set(&mut self, range: RangeId, start: &[u8], end: &[u8]) {
        self.remove(range);
        assert!(self.overlapping(start, end, range).is_none(), "no two entries overlap");
        self.by_start.insert(start.to_vec(), (end.to_vec(), range));
        self.starts.insert(range, start.to_vec());
    }

    /// Reserves what a range is about to have.
    ///
    /// # Errors
    /// Another range still has some of the keys.
    pub fn grow(&mut self, to: &pb::RangeDescriptor) -> Result<(), RangeId> {
        let range = RangeId(to.range_id);
        match self.overlapping(&to.start, &to.end, range) {
            Some(other) => Err(other),
            None => {
                self.set(range, &to.start, &to.end);
                Ok(())
            }
        }
    }

    /// The range is gone.
    pub fn remove(&mut self, range: RangeId) {
        if let Some(start) = self.starts.remove(&range) {
            self.by_start.remove(&start);
        }
    }
}
