//! [`Batch`]: changes to the engine that become visible together.

use bytes::Bytes;
use quorate_txn::keys::next_key;

use super::{Cf, KeySpan};

/// One change, borrowed from its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchOp<'a> {
    /// Sets a value.
    Put {
        /// The column family.
        cf: Cf,
        /// The key.
        key: &'a [u8],
        /// The new value.
        value: &'a [u8],
    },
    /// Removes a key, which need not exist.
    Delete {
        /// The column family.
        cf: Cf,
        /// The key.
        key: &'a [u8],
    },
    /// Removes all keys of `[start, end)`.
    DeleteRange {
        /// The column family.
        cf: Cf,
        /// Inclusive.
        start: &'a [u8],
        /// Exclusive; empty: unbounded.
        end: &'a [u8],
    },
}

impl<'a> BatchOp<'a> {
    /// The family, and the first key that the change concerns.
    pub fn place(&self) -> (Cf, &'a [u8]) {
        match *self {
            Self::Put { cf, key, .. }
            | Self::Delete { cf, key }
            | Self::DeleteRange { cf, start: key, .. } => (cf, key),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Put,
    /// A put of a key that does not exist.
    Insert,
    Delete,
    DeleteRange,
}

#[derive(Debug, Clone, Copy)]
struct Header {
    kind: Kind,
    cf: Cf,
    first_len: usize,
    second_len: usize,
}

/// Changes in order; all their bytes lie in one buffer.
///
/// # Invariants
/// * The lengths of all operations add up to the buffer's length.
#[derive(Debug, Clone, Default)]
pub struct Batch {
    headers: Vec<Header>,
    data: Vec<u8>,
}

impl Batch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty batch with room for so many bytes of keys and values.
    pub fn with_capacity(bytes: usize) -> Self {
        Self { headers: Vec::new(), data: Vec::with_capacity(bytes) }
    }

    /// Sets a value.
    pub fn put(&mut self, cf: Cf, key: &[u8], value: &[u8]) {
        self.push(Kind::Put, cf, key, value);
    }

    /// Like [`Self::put`], for a key that neither the engine nor the earlier changes leave there.
    /// If the batch removes the key again, the engine need not write it at all.
    pub fn insert(&mut self, cf: Cf, key: &[u8], value: &[u8]) {
        self.push(Kind::Insert, cf, key, value);
    }

    /// Sets a value, which is encoded straight into the batch.
    pub fn put_message(&mut self, cf: Cf, key: &[u8], value: &impl prost::Message) {
        self.put_with(cf, key, |out| value.encode(out).expect("a vector has room for any message"));
    }

    /// Sets the value that `encode` appends.
    pub fn put_with(&mut self, cf: Cf, key: &[u8], encode: impl FnOnce(&mut Vec<u8>)) {
        self.data.extend_from_slice(key);
        let start = self.data.len();
        encode(&mut self.data);
        let (first_len, second_len) = (key.len(), self.data.len() - start);
        self.headers.push(Header { kind: Kind::Put, cf, first_len, second_len });
    }

    /// Removes a key, which need not exist.
    pub fn delete(&mut self, cf: Cf, key: &[u8]) {
        self.push(Kind::Delete, cf, key, &[]);
    }

    /// Removes all keys of `[start, end)` of one family; an empty `end` is unbounded.
    pub fn delete_range(&mut self, cf: Cf, start: &[u8], end: &[u8]) {
        self.push(Kind::DeleteRange, cf, start, end);
    }

    /// Removes all rows of a span of user keys from all data families.
    pub fn delete_span(&mut self, span: &KeySpan) {
        for cf in Cf::DATA {
            self.delete_range(cf, &cf.bound(&span.start), &cf.bound(&span.end));
        }
    }

    fn push(&mut self, kind: Kind, cf: Cf, first: &[u8], second: &[u8]) {
        self.headers.push(Header { kind, cf, first_len: first.len(), second_len: second.len() });
        self.data.extend_from_slice(first);
        self.data.extend_from_slice(second);
    }

    /// The changes in the order they were added.
    pub fn ops(&self) -> impl Iterator<Item = BatchOp<'_>> {
        let mut at = 0;
        self.headers.iter().map(move |h| {
            let first = &self.data[at..at + h.first_len];
            let second = &self.data[at + h.first_len..at + h.first_len + h.second_len];
            at += h.first_len + h.second_len;
            let cf = h.cf;
            match h.kind {
                Kind::Put | Kind::Insert => BatchOp::Put { cf, key: first, value: second },
                Kind::Delete => BatchOp::Delete { cf, key: first },
                Kind::DeleteRange => BatchOp::DeleteRange { cf, start: first, end: second },
            }
        })
    }

    /// The keys and values of the puts, in the order they were added.
    pub fn puts(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.ops().filter_map(|op| match op {
            BatchOp::Put { key, value, .. } => Some((key, value)),
            BatchOp::Delete { .. } | BatchOp::DeleteRange { .. } => None,
        })
    }

    /// The span of a batch that only puts ascending keys; `None` if it is empty.
    pub fn span_of_sorted(&self) -> Option<KeySpan> {
        let (first, last) = self.headers.first().zip(self.headers.last())?;
        let last_end = self.data.len() - last.second_len;
        Some(KeySpan {
            start: Bytes::copy_from_slice(&self.data[..first.first_len]),
            end: next_key(&self.data[last_end - last.first_len..last_end]),
        })
    }

    /// Whether a delete may take back an [`Self::insert`].
    pub fn may_undo_inserts(&self) -> bool {
        let mut headers = self.headers.iter();
        let first = headers.find(|header| header.kind == Kind::Insert);
        first.is_some() && headers.any(|header| header.kind == Kind::Delete)
    }

    /// The last change of each key, sorted by family and key, except for keys that exist neither
    /// before nor after the batch. `None` if the batch removes a span, whose place among the other
    /// changes matters.
    pub fn net_ops(&self) -> Option<Vec<BatchOp<'_>>> {
        if self.headers.iter().any(|header| header.kind == Kind::DeleteRange) {
            return None;
        }
        let mut families: [Vec<(BatchOp<'_>, Kind)>; Cf::ALL.len()] = Default::default();
        for (op, header) in self.ops().zip(&self.headers) {
            families[header.cf.number()].push((op, header.kind));
        }
        let mut all = Vec::with_capacity(self.len());
        for mut ops in families {
            // The sort is stable, and takes advantage of the order within each command.
            ops.sort_by(|a, b| a.0.place().1.cmp(b.0.place().1));
            for of_one_key in ops.chunk_by(|a, b| a.0.place().1 == b.0.place().1) {
                if !matches!(of_one_key, [(_, Kind::Insert), .., (_, Kind::Delete)]) {
                    all.extend(of_one_key.last().map(|(op, _)| *op));
                }
            }
        }
        Some(all)
    }

    /// Appends another batch's changes.
    pub fn extend(&mut self, other: &Self) {
        self.headers.extend_from_slice(&other.headers);
        self.data.extend_from_slice(&other.data);
    }

    /// A mark to go back to with [`truncate`](Self::truncate).
    pub fn mark(&self) -> BatchMark {
        BatchMark { ops: self.headers.len(), bytes: self.data.len() }
    }

    /// Takes back every change added after the mark was taken.
    pub fn truncate(&mut self, mark: BatchMark) {
        self.headers.truncate(mark.ops);
        self.data.truncate(mark.bytes);
        assert_eq!(
            self.headers.iter().map(|h| h.first_len + h.second_len).sum::<usize>(),
            self.data.len(),
            "the lengths of all operations add up to the buffer's length"
        );
    }

    /// Drops all changes and keeps the memory.
    pub fn clear(&mut self) {
        self.headers.clear();
        self.data.clear();
    }

    /// How many changes.
    pub fn len(&self) -> usize {
        self.headers.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.headers.is_empty()
    }

    /// Bytes of all keys and values.
    pub fn bytes(&self) -> usize {
        self.data.len()
    }
}

/// A place in a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchMark {
    ops: usize,
    bytes: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_net_changes_are_the_last_of_each_key_in_order() {
        let mut batch = Batch::new();
        batch.put(Cf::Locks, b"a", b"lock");
        batch.put(Cf::Latest, b"b", b"1");
        batch.delete(Cf::Latest, b"a");
        batch.put(Cf::Latest, b"b", b"2");
        batch.put(Cf::Latest, b"a", b"3");
        batch.delete(Cf::Locks, b"a");
        let expected = vec![
            BatchOp::Put { cf: Cf::Latest, key: b"a", value: b"3" },
            BatchOp::Put { cf: Cf::Latest, key: b"b", value: b"2" },
            BatchOp::Delete { cf: Cf::Locks, key: b"a" },
        ];
        assert_eq!(batch.net_ops(), Some(expected));
        batch.delete_range(Cf::Latest, b"a", b"b");
        assert_eq!(batch.net_ops(), None);
    }

    #[test]
    fn truncate_takes_back_what_came_after_the_mark() {
        let mut batch = Batch::new();
        batch.put(Cf::Latest, b"a", b"1");
        let mark = batch.mark();
        batch.delete(Cf::Locks, b"bb");
        batch.delete_range(Cf::Txns, b"c", b"d");
        assert_eq!(batch.len(), 3);
        batch.truncate(mark);
        let ops: Vec<_> = batch.ops().collect();
        assert_eq!(ops, [BatchOp::Put { cf: Cf::Latest, key: b"a", value: b"1" }]);
        assert_eq!(batch.bytes(), 2);
    }
}
