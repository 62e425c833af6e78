//! The plan of a commit in parts, which cuts its writes into the requests that lock them.

use quorate_proto::{TxnId, pb};

use crate::keys::{KeySpan, next_key, table_and_index};
use crate::state::TxnMeta;

/// What a commit in parts knows when it begins.
#[derive(Debug, Clone)]
pub struct PartsPlan {
    /// The transaction. Its anchor is the first key of its first part.
    pub txn: TxnMeta,
    /// The owner of the transaction's row locks, if it may have any.
    pub lock_owner: Option<TxnId>,
    /// The writer, for diagnostics.
    pub who: Option<pb::LockOwner>,
    /// A range is split before the next part when it has got so many bytes.
    pub split_bytes: usize,
    /// The most keys of a part.
    pub part_keys: usize,
    /// A part of this size gets no more keys.
    pub part_bytes: usize,
    /// The least size of the new rows for which a span is reserved, if any is (I6).
    pub reserved_bytes_min: Option<usize>,
    /// The number of parts whose rows become one file at their resolve, if any do (I7).
    pub parts_per_file: Option<usize>,
}

/// Ascending writes that get one lock, unless the bound of a range cuts them.
#[derive(Debug, Default)]
pub(super) struct Piece {
    pub writes: Vec<pb::Write>,
    /// The lock only reserves the span, and the rows follow as a file (rule I6).
    pub reserves: bool,
    /// The size of the rows, if the writes are only the bounds of their span.
    pub unread_bytes: Option<usize>,
}

fn bytes_of(writes: &[pb::Write]) -> usize {
    writes.iter().map(|write| write.key.len() + write.value.len()).sum()
}

impl Piece {
    pub fn of(writes: Vec<pb::Write>) -> Self {
        Self { writes, ..Self::default() }
    }

    pub fn bytes(&self) -> usize {
        self.unread_bytes.unwrap_or_else(|| bytes_of(&self.writes))
    }

    pub fn span(&self) -> KeySpan {
        let last = &self.writes[self.writes.len() - 1];
        KeySpan::new(bytes::Bytes::copy_from_slice(&self.writes[0].key), next_key(&last.key))
    }

    /// The first and the last key, which stand for all writes of a reservation. They carry the
    /// earliest read, which must not be below the safe point (rule S1).
    pub fn bounds(&self) -> Vec<pb::Write> {
        let reads = self.writes.iter().map(|write| write.read_at).filter(|read_at| *read_at > 0);
        let read_at = reads.min().unwrap_or_default();
        let bound = |write: &pb::Write| pb::Write {
            key: write.key.clone(),
            read_at,
            must_be_absent: true,
            ..pb::Write::default()
        };
        self.writes.first().into_iter().chain(self.writes[1..].last()).map(bound).collect()
    }
}

impl PartsPlan {
    /// The pieces of some writes of one index, the last first.
    pub(super) fn pieces_of(&self, writes: Vec<pb::Write>) -> Vec<Piece> {
        let is_worth_a_file = self.reserved_bytes_min.is_some_and(|min| bytes_of(&writes) >= min)
            && table_and_index(&writes[0].key).is_some()
            && writes.iter().all(|write| !write.delete);
        match is_worth_a_file {
            true => vec![Piece { reserves: true, ..Piece::of(writes) }],
            false => self.parts_of(writes),
        }
    }

    /// Like [`Self::pieces_of`], without a reservation.
    pub(super) fn parts_of(&self, writes: Vec<pb::Write>) -> Vec<Piece> {
        let mut pieces = Vec::<Piece>::new();
        let mut bytes = 0;
        for write in writes {
            let size = write.key.len() + write.value.len();
            match pieces.last_mut() {
                Some(part) if part.writes.len() < self.part_keys && bytes < self.part_bytes => {
                    bytes += size;
                    part.writes.push(write);
                }
                _ => {
                    bytes = size;
                    pieces.push(Piece::of(vec![write]));
                }
            }
        }
        pieces.reverse();
        pieces
    }
}
