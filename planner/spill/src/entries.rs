//! Reads several runs as one, in either direction.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::error::SqlResult;

use crate::run::{Block, Run};

/// A position in a run.
#[derive(Debug, Clone)]
struct Cursor {
    run: Arc<Run>,
    number: usize,
    block: Arc<Block>,
    /// The place between two entries of the block. The next entry is the one after it, or in
    /// reverse the one before it.
    gap: usize,
}

impl Cursor {
    /// A cursor between the keys below `bound` and the others, or after all keys.
    fn at(run: Arc<Run>, bound: Option<&[u8]>) -> SqlResult<Self> {
        let number = bound.map_or(run.blocks(), |key| run.blocks_upto(key)).saturating_sub(1);
        let block = if run.blocks() == 0 { Arc::default() } else { run.block(number)? };
        let gap = bound.map_or(block.len(), |key| block.below(key));
        Ok(Self { run, number, block, gap })
    }

    /// Moves to the next block if this one is used up. Returns whether there is a next entry.
    fn refill(&mut self, reverse: bool) -> SqlResult<bool> {
        let number = match reverse {
            false if self.gap == self.block.len() => Some(self.number + 1),
            true if self.gap == 0 => self.number.checked_sub(1),
            _ => return Ok(true),
        };
        let Some(number) = number.filter(|number| *number < self.run.blocks()) else {
            return Ok(false);
        };
        (self.number, self.block) = (number, self.run.block(number)?);
        self.gap = if reverse { self.block.len() } else { 0 };
        Ok(true)
    }

    fn key(&self, reverse: bool) -> &[u8] {
        self.block.key(self.gap - usize::from(reverse))
    }

    fn take(&mut self, reverse: bool) -> (Bytes, Bytes) {
        let place = self.gap - usize::from(reverse);
        self.gap = if reverse { place } else { place + 1 };
        self.block.entry(place)
    }
}

/// The keys of a span in order, each with its records from all runs.
#[derive(Debug, Clone)]
pub struct Entries {
    /// The runs before the first read.
    unopened: Vec<Arc<Run>>,
    /// The oldest run first; each has a next entry.
    cursors: Vec<Cursor>,
    start: Vec<u8>,
    end: Option<Vec<u8>>,
    reverse: bool,
    /// The cursors that have the next key.
    leading: Vec<usize>,
}

impl Entries {
    pub(crate) fn new<'a>(
        runs: impl Iterator<Item = &'a Arc<Run>>,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
    ) -> Self {
        let (start, end) = (start.to_vec(), end.map(<[u8]>::to_vec));
        let (cursors, leading) = Default::default();
        Self { unopened: runs.cloned().collect(), cursors, start, end, reverse, leading }
    }

    fn read(&mut self) -> SqlResult<Option<(Bytes, Bytes)>> {
        let Self { unopened, cursors, start, end, reverse, leading } = self;
        let reverse = *reverse;
        for run in unopened.drain(..) {
            let mut cursor = Cursor::at(run, if reverse { end.as_deref() } else { Some(start) })?;
            if cursor.refill(reverse)? {
                cursors.push(cursor);
            }
        }
        leading.clear();
        for (place, cursor) in cursors.iter().enumerate() {
            let order =
                leading.first().map(|best| cursor.key(reverse).cmp(cursors[*best].key(reverse)));
            match order.map(|order| if reverse { order.reverse() } else { order }) {
                Some(Ordering::Greater) => continue,
                Some(Ordering::Less) => leading.clear(),
                Some(Ordering::Equal) | None => {}
            }
            leading.push(place);
        }
        let Some((first, others)) = leading.split_first() else { return Ok(None) };
        let (key, mut records) = cursors[*first].take(reverse);
        if key[..] < start[..] || end.as_ref().is_some_and(|end| key[..] >= end[..]) {
            cursors.clear();
            return Ok(None);
        }
        if !others.is_empty() {
            let mut joined = records.to_vec();
            others.iter().for_each(|place| joined.extend(cursors[*place].take(reverse).1));
            records = joined.into();
        }
        for place in leading.iter().rev() {
            if !cursors[*place].refill(reverse)? {
                cursors.remove(*place);
            }
        }
        Ok(Some((key, records)))
    }
}

impl Iterator for Entries {
    type Item = SqlResult<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().inspect_err(|_| self.cursors.clear()).transpose()
    }
}
