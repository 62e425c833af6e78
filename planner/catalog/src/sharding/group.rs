//! The buckets of a shard group, and the bucket of a value.

use bytes::Bytes;
use quorate_txn::keys::{Bucket, group_prefix};
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::{self, Datum};
use serde::{Deserialize, Serialize};

use crate::ids::ObjectId;
use crate::kv::Span;

/// A shard group.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ShardGroup {
    /// The id in its keys.
    pub id: u32,
    /// The name by which tables of the same database join it; `None` for a group of one table.
    pub name: Option<String>,
    /// How values are divided.
    pub buckets: Buckets,
}

/// All keys of a storage: those outside of its group, and then those in each bucket.
pub(crate) fn storage_spans(storage: ObjectId, group: Option<&ShardGroup>) -> Vec<Span> {
    let outside = Span::of_prefix(quorate_txn::keys::table_prefix(storage.0));
    let groups = group.into_iter();
    let buckets = groups.flat_map(|group| (0..group.count()).map(|number| group.bucket(number)));
    let inside =
        buckets.map(|bucket| Span::new(bucket.key(&outside.start), bucket.key(&outside.end)));
    std::iter::once(outside.clone()).chain(inside).collect()
}

/// How the values of a shard key are divided.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Buckets {
    /// By hash, into so many buckets.
    Hash(u16),
    /// By ranges of values. Each bound is the least value of a bucket after the first.
    Ranges {
        /// The bounds as the text of an array.
        text: String,
        /// The bounds in the form of `comparable`, ascending.
        keys: Vec<Vec<u8>>,
    },
}

/// The type that stands for all types whose values are placed alike.
pub fn family(ty: PgType) -> PgType {
    match ty.plain() {
        PgType::Int2 | PgType::Int4 => PgType::Int8,
        PgType::Varchar(_) | PgType::Char(_) | PgType::Name => PgType::Text,
        PgType::Numeric(Some((_, scale))) => PgType::Numeric(Some((38, scale))),
        other => other,
    }
}

/// A value as a key column, with integers of every width alike.
pub fn comparable(value: &Datum<'_>, ty: PgType) -> SqlResult<Vec<u8>> {
    let mut key = Vec::new();
    keyenc::encode(value, if ty.is_integer() { PgType::Int8 } else { ty }, &mut key).map(|()| key)
}

/// FNV-1a with the finalizer of SplitMix64. Stored keys depend on it, so it never changes.
fn hash(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = bytes.iter().fold(0xcbf2_9ce4_8422_2325, step);
    let hash = (hash ^ hash >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ hash >> 31
}

impl ShardGroup {
    /// The number of buckets.
    pub fn count(&self) -> u16 {
        match &self.buckets {
            Buckets::Hash(count) => *count,
            Buckets::Ranges { keys, .. } => keys.len() as u16 + 1,
        }
    }

    /// Whether the buckets are in the order of their values.
    pub fn is_ordered(&self) -> bool {
        matches!(self.buckets, Buckets::Ranges { .. })
    }

    /// A bucket by its number.
    pub fn bucket(&self, number: u16) -> Bucket {
        Bucket { group: self.id, number }
    }

    /// The bucket of a value.
    ///
    /// # Errors
    /// The value is not of the type.
    pub fn bucket_of(&self, value: &Datum<'_>, ty: PgType) -> SqlResult<Bucket> {
        Ok(self.bucket_of_comparable(&comparable(value, ty)?))
    }

    /// The bucket of a key column, which `bytes` is the encoding of.
    pub(super) fn bucket_of_column(&self, value: &Datum<'_>, ty: PgType, bytes: &[u8]) -> Bucket {
        match value {
            Datum::Int(number) if ty.is_integer() => {
                let mut wide = [keyenc::NOT_NULL; 9];
                wide[1..].copy_from_slice(&(*number as u64 ^ 1 << 63).to_be_bytes());
                self.bucket_of_comparable(&wide)
            }
            _ => self.bucket_of_comparable(bytes),
        }
    }

    fn bucket_of_comparable(&self, key: &[u8]) -> Bucket {
        self.bucket(match &self.buckets {
            Buckets::Hash(count) => (hash(key) % u64::from(*count)) as u16,
            Buckets::Ranges { keys, .. } => keys.partition_point(|bound| &bound[..] <= key) as u16,
        })
    }

    /// The keys of all members that lie in the group.
    pub fn span(&self) -> Span {
        Span::of_prefix(group_prefix(self.id))
    }

    /// The first keys of so many runs of buckets that are about equally long.
    pub fn cuts(&self, parts: u16) -> Vec<Bytes> {
        let start = |part: u16| u32::from(part) * u32::from(self.count()) / u32::from(parts);
        (0..parts).map(|part| self.bucket(start(part) as u16).start()).collect()
    }
}
