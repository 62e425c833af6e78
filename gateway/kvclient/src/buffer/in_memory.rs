//! The writes of a buffer that are in memory, in the order of their keys.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::Buffered;

/// Fewer keys all go into the tree. It is small in tests, so that they have runs.
const TREE_KEYS_MIN: usize = if cfg!(test) { 1 } else { 256 };

/// The ascending keys of a load are appended to a run, which needs no search.
///
/// # Invariants
/// * The keys of the run ascend, and lie above those of the tree.
#[derive(Debug, Default)]
pub(super) struct InMemory {
    tree: BTreeMap<Bytes, Buffered>,
    run: Vec<(Bytes, Buffered)>,
}

impl InMemory {
    pub fn len(&self) -> usize {
        self.tree.len() + self.run.len()
    }

    /// Whether a key may be [appended](Self::append).
    pub fn continues_with(&self, key: &[u8]) -> bool {
        let last = || self.run.last().map(|(key, _)| key).or_else(|| self.tree.keys().next_back());
        self.len() >= TREE_KEYS_MIN && last().is_some_and(|last| &last[..] < key)
    }

    pub fn append(&mut self, key: Bytes, buffered: Buffered) {
        self.run.push((key, buffered));
    }

    /// The tree, for a change of one key. The run moves there if the key is not below it.
    pub fn tree_for(&mut self, key: &[u8]) -> &mut BTreeMap<Bytes, Buffered> {
        if self.run.first().is_some_and(|(first, _)| &first[..] <= key) {
            self.tree.extend(self.run.drain(..));
        }
        &mut self.tree
    }

    /// The number of keys in the run that are below a key.
    fn below(&self, key: &[u8]) -> usize {
        self.run.partition_point(|(other, _)| &other[..] < key)
    }

    pub fn get(&self, key: &[u8]) -> Option<&Buffered> {
        match self.run.get(self.below(key)) {
            Some((found, buffered)) if found == key => Some(buffered),
            Some(_) | None => self.tree.get(key),
        }
    }

    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut Buffered> {
        let place = self.below(key);
        match self.run.get_mut(place) {
            Some((found, buffered)) if &found[..] == key => Some(buffered),
            Some(_) | None => self.tree.get_mut(key),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, &Buffered)> + Clone {
        self.tree.iter().chain(self.run.iter().map(|(key, buffered)| (key, buffered)))
    }

    /// The keys from `start` up to `end`, which is exclusive and not below it.
    pub fn between(
        &self,
        start: &[u8],
        end: &[u8],
    ) -> impl DoubleEndedIterator<Item = (&Bytes, &Buffered)> + use<'_> {
        let run = self.run[self.below(start)..self.below(end)].iter();
        let tree = self.tree.range::<[u8], _>((Bound::Included(start), Bound::Excluded(end)));
        tree.chain(run.map(|(key, buffered)| (key, buffered)))
    }

    #[cfg(test)]
    pub fn keys_in_tree(&self) -> usize {
        self.tree.len()
    }
}
