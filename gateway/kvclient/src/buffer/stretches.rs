//! Summaries of the spilled writes, from which a commit reserves spans without reading their rows
//! (rule I6).

use bytes::Bytes;
use quorate_catalog::kv::CommandId;
use quorate_proto::{Timestamp, pb};
use quorate_txn::keys::{before_columns, table_and_index};

use super::Buffered;

/// A stretch of this size gets no more keys.
const STRETCH_BYTES: usize = 256 << 10;

/// Consecutive keys of a run that are of one index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stretch {
    /// The first key.
    pub first: Bytes,
    /// The last key.
    pub last: Bytes,
    /// The number of keys.
    pub keys: usize,
    /// The size of the keys and of their last values.
    pub bytes: usize,
    /// The earliest read of a key, if any was read.
    pub read_at: Option<Timestamp>,
    /// Whether each key is of a table and gets a row. A rollback ends that.
    pub(super) has_only_rows: bool,
    /// No write has a later command.
    pub(super) newest: CommandId,
}

impl Stretch {
    /// The stretches of a run.
    pub(super) fn all_of<'a>(
        run: impl Iterator<Item = (&'a Bytes, &'a Buffered)>,
        newest: CommandId,
    ) -> Vec<Self> {
        let mut all = Vec::new();
        let mut run = run.peekable();
        while let Some(&(first, _)) = run.peek() {
            let index = before_columns(first);
            let has_only_rows = table_and_index(first).is_some();
            let mut last = first;
            let first = Bytes::copy_from_slice(first);
            let (keys, bytes, read_at) = Default::default();
            let mut next =
                Self { first, last: Bytes::new(), keys, bytes, read_at, has_only_rows, newest };
            let belongs = |key: &[u8]| match index {
                Some(prefix) => key.starts_with(prefix),
                None => before_columns(key).is_none(),
            };
            while let Some((key, written)) =
                run.next_if(|(key, _)| next.bytes < STRETCH_BYTES && belongs(key))
            {
                last = key;
                next.keys += 1;
                next.bytes += key.len() + written.last.value.as_ref().map_or(0, Bytes::len);
                next.has_only_rows &= written.last.value.is_some();
                next.note_read(Some(written.read_at).filter(|read_at| !read_at.is_zero()));
            }
            all.push(Self { last: Bytes::copy_from_slice(last), ..next });
        }
        all
    }

    fn note_read(&mut self, read_at: Option<Timestamp>) {
        self.read_at = self.read_at.into_iter().chain(read_at).min();
    }

    /// Ascending stretches of rows that have all keys of their spans, joined up to a number of keys
    /// or a size. `later` has the ascending writes that were not spilled.
    pub(super) fn joined(
        all: &[Self],
        later: &[pb::Write],
        (keys_max, bytes_max): (usize, usize),
    ) -> Vec<Self> {
        let has_later = |first: &Bytes, last: &Bytes| {
            let next = later.get(later.partition_point(|write| write.key < *first));
            next.is_some_and(|write| write.key <= *last)
        };
        let mut all = Vec::from_iter(all);
        all.sort_by(|a, b| a.first.cmp(&b.first));
        let mut joined = Vec::<Self>::new();
        // The greatest key of the earlier stretches.
        let mut reach = None;
        for (place, next) in all.iter().enumerate() {
            let before = reach;
            reach = reach.max(Some(&next.last));
            let is_alone = before < Some(&next.first)
                && all.get(place + 1).is_none_or(|after| next.last < after.first)
                && !has_later(&next.first, &next.last);
            if !is_alone || !next.has_only_rows || next.bytes > bytes_max {
                continue;
            }
            let has_room = |open: &&mut Self| {
                before == Some(&open.last)
                    && open.keys < keys_max
                    && open.bytes < bytes_max
                    && before_columns(&open.last) == before_columns(&next.first)
                    && !has_later(&open.last, &next.first)
            };
            if let Some(open) = joined.last_mut().filter(has_room) {
                open.last = next.last.clone();
                open.keys += next.keys;
                open.bytes += next.bytes;
                open.note_read(next.read_at);
            } else {
                joined.push((*next).clone());
            }
        }
        joined
    }
}
