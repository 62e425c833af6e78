//! What a transaction tells the stream of changes besides its rows (rule O5).
//!
//! A record is a system row that commits with the transaction. The stream reads it from the
//! versions, so a sweep may delete it at any time.

use bytes::{Buf as _, Bytes};
use quorate_txn::keys::{SystemClass, system_key, system_prefix};

use crate::ids::ObjectId;
use crate::kv::{Span, WriteOp};

/// A record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamRecord {
    /// A row that the transaction has inserted and deleted again, which leaves no version.
    PassingRow {
        /// The row's key.
        key: Bytes,
        /// The row's last value.
        value: Bytes,
    },
    /// `pg_logical_emit_message`
    Message {
        /// Whether the message belongs to its sender's transaction.
        is_transactional: bool,
        /// The name by which consumers choose their messages.
        prefix: Bytes,
        /// The content.
        content: Bytes,
    },
    /// The transaction has copied this table into new storage, and has changed none of its rows.
    Rewritten(ObjectId),
}

/// The keys of all records.
pub fn all_records() -> Span {
    Span::of_prefix(system_prefix(SystemClass::StreamRecords))
}

/// The keys of the records of a database.
pub fn records_of(database: ObjectId) -> Span {
    Span::of_prefix(system_key(SystemClass::StreamRecords, &database.0.to_be_bytes()))
}

impl StreamRecord {
    /// The write of the record. The ids of one transaction's records are unique and ascend.
    pub fn put(&self, database: ObjectId, id: &[u8]) -> WriteOp {
        let pair = |tag: u8, first: &[u8], second: &[u8]| {
            [&[tag][..], &(first.len() as u64).to_be_bytes(), first, second].concat()
        };
        let value = match self {
            Self::PassingRow { key, value } => pair(0, key, value),
            Self::Message { is_transactional, prefix, content } => {
                pair(1 + u8::from(*is_transactional), prefix, content)
            }
            Self::Rewritten(table) => [&[3][..], &table.0.to_be_bytes()].concat(),
        };
        WriteOp::put([&records_of(database).start[..], id].concat(), value)
    }

    /// The record in a stored value.
    pub fn decode(mut value: Bytes) -> Option<Self> {
        let tag = value.try_get_u8().ok()?;
        let number = value.try_get_u64().ok()?;
        if tag == 3 {
            return Some(Self::Rewritten(ObjectId(number)));
        }
        let first = value.split_to(usize::try_from(number).ok().filter(|at| *at <= value.len())?);
        match tag {
            0 => Some(Self::PassingRow { key: first, value }),
            1 | 2 => {
                Some(Self::Message { is_transactional: tag == 2, prefix: first, content: value })
            }
            _ => None,
        }
    }
}
