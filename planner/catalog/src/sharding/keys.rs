//! Where the keys of a table are stored.
//!
//! A *plain* key begins with the prefix of its index. It is stored as it is, unless the index lies
//! in a group: then the prefix of its bucket comes first. The functions that read keys accept both.

use bytes::Bytes;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{Bucket, plain, prefix_end, split_table_key};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc;

use super::ShardGroup;
use super::group::storage_spans;
use crate::ids::IndexId;
use crate::indexes::IndexDef;
use crate::kv::Span;
use crate::tables::TableDef;

fn within(bucket: Bucket, span: &Span) -> Span {
    Span::new(bucket.key(&span.start), bucket.key(&span.end))
}

impl TableDef {
    /// The group that an index lies in, and the place of the shard key among its columns.
    pub fn group_of(&self, index: IndexId) -> Option<(&ShardGroup, usize)> {
        let sharding = self.sharding.as_ref()?;
        let index = self.index(index)?;
        if index.inverted.is_some() {
            return index.is_for_vectors().then_some((&sharding.group, 0));
        }
        let place = index.columns.iter().position(|part| part.column == sharding.key)?;
        // The rows that may conflict must be adjacent.
        let is_spread =
            index.exclusion.as_ref().is_some_and(|exclusion| place >= exclusion.equal());
        (!is_spread).then_some((&sharding.group, place))
    }

    /// The bucket of a plain key, and the key up to the end of its shard key. `None` if the key
    /// ends earlier or the index lies in no group.
    pub fn bucket_in<'k>(&self, index: IndexId, key: &'k [u8]) -> Option<(Bucket, &'k [u8])> {
        let (group, place) = self.group_of(index)?;
        let (.., columns) = split_table_key(key)?;
        let index = self.index(index)?;
        let ty = |place: usize| Some(self.key_type(index, self.part(index.columns[place].column)?));
        let skip = |rest, place| Some(keyenc::decode(rest, ty(place)?).ok()?.1);
        let from = (0..place).try_fold(columns, skip)?;
        let ty = if index.is_for_vectors() { self.shard_key()?.ty } else { ty(place)? };
        let (value, rest) = keyenc::decode(from, ty).ok()?;
        let bucket = group.bucket_of_column(&value, ty, &from[..from.len() - rest.len()]);
        Some((bucket, &key[..key.len() - rest.len()]))
    }

    /// The stored form of a plain key that has the columns of its index.
    ///
    /// # Errors
    /// `XX000` if the key lacks the shard key.
    pub fn stored_key(&self, index: IndexId, key: Bytes) -> SqlResult<Bytes> {
        if self.group_of(index).is_none() {
            return Ok(key);
        }
        let bucket = self.bucket_in(index, &key).map(|(bucket, _)| bucket.key(&key));
        bucket.ok_or_else(|| SqlError::internal("a key without its shard key"))
    }

    /// The stored spans that hold the keys of a plain span of an index, ascending.
    pub fn stored_spans(&self, index: IndexId, span: Span) -> Vec<Span> {
        let Some((group, place)) = self.group_of(index) else { return vec![span] };
        let first = self.bucket_in(index, &span.start);
        if let Some((bucket, _)) = first.filter(|(_, prefix)| span.end <= prefix_end(prefix)) {
            return vec![within(bucket, &span)];
        }
        let number = |found: Option<(Bucket, _)>| {
            found.filter(|_| place == 0 && group.is_ordered()).map(|(bucket, _)| bucket.number)
        };
        let last = number(self.bucket_in(index, &span.end)).unwrap_or(group.count() - 1);
        let last = last.saturating_sub(u16::from(Bug::BucketsOverlooked.is_injected()));
        (number(first).unwrap_or(0)..=last)
            .map(|number| within(group.bucket(number), &span))
            .collect()
    }

    /// The stored spans of an index, ascending.
    pub fn index_spans(&self, index: IndexId) -> Vec<Span> {
        self.stored_spans(index, Span::of_prefix(self.index_prefix(index)))
    }

    /// The stored spans of the rows, ascending.
    pub fn row_spans(&self) -> Vec<Span> {
        self.index_spans(IndexId::PRIMARY)
    }

    /// The stored spans of the rows and of every index that the storage may have, ascending.
    pub fn spans(&self) -> Vec<Span> {
        storage_spans(self.storage_id, self.group())
    }

    /// The key in this table's storage for a stored key of a copy that has other ids. The start of
    /// a bucket stays one.
    pub fn adopted_key(&self, key: &[u8]) -> Bytes {
        let tail = split_table_key(key).map(|(.., columns)| columns.len() + size_of::<IndexId>());
        let tail = tail.map(|length| [&self.prefix()[..], &key[key.len() - length..]].concat());
        let tail = tail.unwrap_or_default();
        match (Bucket::of(key), &self.sharding) {
            (Some(bucket), Some(sharding)) => sharding.group.bucket(bucket.number).key(&tail),
            _ => tail.into(),
        }
    }

    /// Whether a stored key belongs to the table.
    pub fn has_key(&self, key: &[u8]) -> bool {
        plain(key).starts_with(&self.prefix())
    }

    /// The primary key that clients see, if it is not the key that rows are stored by.
    pub fn separate_primary_key(&self) -> Option<&IndexDef> {
        self.indexes.iter().find(|index| index.primary)
    }

    /// Whether clients do not see the index that holds the rows.
    pub fn has_internal_key(&self) -> bool {
        self.has_hidden_key() || self.separate_primary_key().is_some()
    }
}
