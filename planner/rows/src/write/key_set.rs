//! A set of keys that needs neither hashing nor memory for the one key of a short statement.

use std::collections::HashSet;

use bytes::Bytes;

#[derive(Debug, Default)]
pub(super) struct Keys {
    first: Option<Bytes>,
    others: HashSet<Bytes, foldhash::fast::RandomState>,
}

impl Keys {
    /// Returns whether the key is new.
    pub fn insert(&mut self, key: Bytes) -> bool {
        match &self.first {
            Some(first) => *first != key && self.others.insert(key),
            None => self.first.replace(key).is_none(),
        }
    }

    pub fn contains(&self, key: &Bytes) -> bool {
        self.first.as_ref().is_some_and(|first| first == key || self.others.contains(key))
    }

    pub fn count(&self) -> usize {
        usize::from(self.first.is_some()) + self.others.len()
    }

    /// Removes the keys, in no order.
    pub fn drain(&mut self) -> impl Iterator<Item = Bytes> {
        self.first.take().into_iter().chain(self.others.drain())
    }
}

impl Extend<Bytes> for Keys {
    fn extend<I: IntoIterator<Item = Bytes>>(&mut self, keys: I) {
        keys.into_iter().for_each(|key| _ = self.insert(key));
    }
}
