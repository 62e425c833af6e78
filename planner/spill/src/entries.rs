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
///
/// A key costs one comparison while its run stays ahead of the others, as runs do that do not
/// overlap. Otherwise it costs a binary search among the runs.
#[derive(Debug, Clone)]
pub struct Entries {
    /// The runs before the first read.
    unopened: Vec<Arc<Run>>,
    /// The oldest run first.
    cursors: Vec<Cursor>,
    /// The places of the cursors that have a next entry. The one that is read next comes last.
    queue: Vec<usize>,
    start: Vec<u8>,
    end: Option<Vec<u8>>,
    reverse: bool,
}

impl Entries {
    pub(crate) fn new<'a>(
        runs: impl Iterator<Item = &'a Arc<Run>>,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
    ) -> Self {
        Self {
            unopened: runs.cloned().collect(),
            cursors: Vec::new(),
            queue: Vec::new(),
            start: start.to_vec(),
            end: end.map(<[u8]>::to_vec),
            reverse,
        }
    }

    /// A new reader of the same runs, for the keys from `start` up to `end`.
    pub fn within(&self, start: &[u8], end: Option<&[u8]>) -> Self {
        let runs = self.unopened.iter().chain(self.cursors.iter().map(|cursor| &cursor.run));
        Self::new(runs, start, end, self.reverse)
    }

    fn open(&mut self) -> SqlResult<()> {
        for run in std::mem::take(&mut self.unopened) {
            let bound = if self.reverse { self.end.as_deref() } else { Some(&self.start[..]) };
            self.cursors.push(Cursor::at(run, bound)?);
            self.enqueue(self.cursors.len() - 1)?;
        }
        Ok(())
    }

    /// Whether one cursor is read before another. Of equal keys, the older run's comes first.
    fn precedes(&self, one: usize, other: usize) -> bool {
        #[cfg(test)]
        crate::tests::COMPARISONS.set(crate::tests::COMPARISONS.get() + 1);
        let key = |place: usize| self.cursors[place].key(self.reverse);
        match key(one).cmp(key(other)) {
            Ordering::Equal => one < other,
            order => order.is_gt() == self.reverse,
        }
    }

    /// Gives a cursor its place in the queue, unless its run is used up.
    fn enqueue(&mut self, cursor: usize) -> SqlResult<()> {
        if self.cursors[cursor].refill(self.reverse)? {
            let place = match self.queue.split_last() {
                Some((next, later)) if self.precedes(*next, cursor) => {
                    later.partition_point(|other| self.precedes(cursor, *other))
                }
                Some(_) | None => self.queue.len(),
            };
            self.queue.insert(place, cursor);
        }
        Ok(())
    }

    fn read(&mut self) -> SqlResult<Option<(Bytes, Bytes)>> {
        if !self.unopened.is_empty() {
            self.open()?;
        }
        let Some(first) = self.queue.pop() else { return Ok(None) };
        let (key, records) = self.cursors[first].take(self.reverse);
        if key[..] < self.start[..] || self.end.as_ref().is_some_and(|end| key[..] >= end[..]) {
            self.queue.clear();
            return Ok(None);
        }
        self.enqueue(first)?;
        let mut joined: Option<Vec<u8>> = None;
        while let Some(same) = self
            .queue
            .pop_if(|next| *next != first && self.cursors[*next].key(self.reverse) == &key[..])
        {
            let more = self.cursors[same].take(self.reverse).1;
            joined.get_or_insert_with(|| records.to_vec()).extend_from_slice(&more);
            self.enqueue(same)?;
        }
        Ok(Some((key, joined.map_or(records, Bytes::from))))
    }
}

impl Iterator for Entries {
    type Item = SqlResult<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().inspect_err(|_| self.queue.clear()).transpose()
    }
}
