//! The rows that a large transaction references, and that must still exist at its commit (rule K1).
//! They go to disk when there are many (rule B3).
//!
//! The record of a key is the number of its check and its read timestamp, 8 bytes each.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::ops::Range;

use bytes::{Buf as _, Bytes};
use quorate_proto::{Timestamp, pb};
use quorate_spill::Spill;
use quorate_txn::keys::{KeySpan, before_columns};
use quorate_types::error::SqlResult;

/// Keys, each with the number of its first check and the timestamp at which it was found.
#[derive(Debug, Default, Clone)]
pub struct Parents {
    recent: BTreeMap<Bytes, (usize, Timestamp)>,
    spilled: Spill,
    /// The numbers of the checks that were rolled back, ascending.
    undone: Vec<Range<usize>>,
}

impl Parents {
    /// Adds a key unless it is known.
    pub(crate) fn add(&mut self, key: Bytes, number: usize, read_at: Timestamp) {
        self.recent.entry(key).or_insert((number, read_at));
    }

    /// Moves the keys to disk if more than so many are in memory.
    pub(crate) fn spill_beyond(&mut self, most: usize) -> SqlResult<()> {
        if self.recent.len() > most {
            let mut run = self.spilled.writer(0, &[])?;
            for (key, (number, read_at)) in &self.recent {
                run.push(key, &[(*number as u64).to_be_bytes(), read_at.0.to_be_bytes()].concat())?;
            }
            self.spilled.add(run)?;
            self.recent.clear();
        }
        Ok(())
    }

    /// Drops the checks with the last numbers. Those are not used again.
    pub(crate) fn undo(&mut self, numbers: Range<usize>) {
        self.recent.retain(|_, (number, _)| !numbers.contains(number));
        self.undone.retain(|earlier| earlier.start < numbers.start);
        self.undone.push(numbers);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.recent.is_empty() && self.spilled.is_empty()
    }

    /// The read timestamp in the first record that counts.
    fn found_at(&self, mut records: Bytes) -> Option<Timestamp> {
        while records.has_remaining() {
            let number = records.get_u64() as usize;
            let read_at = records.get_u64();
            let next = self.undone.get(self.undone.partition_point(|undone| undone.end <= number));
            if !next.is_some_and(|undone| undone.contains(&number)) {
                return Some(Timestamp(read_at));
            }
        }
        None
    }

    /// The checks for the first keys of a span: up to `most`, and all of one index.
    pub(crate) fn checks_in(&self, span: &KeySpan, most: usize) -> SqlResult<Vec<pb::ReadCheck>> {
        let recent = self.recent.range::<[u8], _>((Included(&span.start[..]), Unbounded));
        let recent = recent.take_while(|(key, _)| span.contains(key)).take(most);
        let mut found = BTreeMap::from_iter(recent.map(|(key, check)| (key.clone(), check.1)));
        let end = Some(&span.end[..]).filter(|end| !end.is_empty());
        let counting = self.spilled.entries(&span.start, end, false).filter_map(|entry| {
            entry.map(|(key, records)| Some((key, self.found_at(records)?))).transpose()
        });
        for entry in counting.take(most) {
            found.extend([entry?]);
        }
        let first = found.keys().next().cloned().unwrap_or_default();
        let is_of_index = |key: &Bytes| before_columns(key) == before_columns(&first);
        let check = |(start, read_at): (Bytes, Timestamp)| pb::ReadCheck {
            start,
            read_at: read_at.0,
            present: true,
            ..pb::ReadCheck::default()
        };
        Ok(found
            .into_iter()
            .take(most)
            .take_while(|(key, _)| is_of_index(key))
            .map(check)
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_that_count_come_in_order_from_memory_and_disk() {
        let mut parents = Parents::default();
        for (number, key) in ["e", "a", "c", "x", "a", "y", "z"].into_iter().enumerate() {
            parents.add(key.into(), number, Timestamp(1));
            parents.spill_beyond(1).unwrap();
        }
        parents.undo(3..7);
        parents.add("y".into(), 7, Timestamp(2));
        let keys = |span, most| {
            let checks = parents.checks_in(&span, most).unwrap();
            String::from_iter(checks.iter().map(|check| char::from(check.start[0])))
        };
        assert_eq!(keys(KeySpan::default(), 9), "acey");
        assert_eq!(keys(KeySpan::default(), 2), "ac");
        assert_eq!(keys(KeySpan::new("b", "y"), 9), "ce");
    }
}
