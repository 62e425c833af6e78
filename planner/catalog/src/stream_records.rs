//! What a transaction tells the stream of changes besides its rows (rule O5).
//!
//! A record is a system row that commits with the transaction. The stream reads it from the
//! versions, so a sweep may delete it at any time.
//!
//! A record is a tag and a number of 8 bytes, and then its parts.

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_txn::keys::{SystemClass, system_key, system_prefix};

use crate::ids::ObjectId;
use crate::kv::{Span, WriteOp};

/// The writes of a transaction between two changes of the schema. Its numbers ascend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Step(pub u64);

impl Step {
    /// The step that has the catalog which the commit leaves.
    pub const LAST: Self = Self(u64::MAX);
}

/// Where a change of a row is sent among the others of its step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// The change is the net effect of the whole step on its key.
    Net,
    /// In the order of the records' ids.
    InTurn,
    /// Before the earlier changes of its statement, one of which takes a value that this row had.
    /// The number is the id of the statement's first record.
    Early(u128),
}

/// A change of a row that the versions of a commit do not show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowRecord {
    /// The step, whose catalog describes the row.
    pub step: Step,
    /// The place in the step.
    pub order: Order,
    /// The key before the change; `None` for an insert. A net effect always has it.
    pub old_key: Option<Bytes>,
    /// The value before. Only a net effect has one that the transaction has not written itself.
    pub old: Option<Bytes>,
    /// The key and the value afterwards; `None` for a delete.
    pub new: Option<(Bytes, Bytes)>,
}

/// A record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamRecord {
    /// A row that the transaction has inserted and deleted again. It is only read, never written.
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
    /// The rows in the new storage of this table are not sent: they are copies, or have records.
    Rewritten(ObjectId),
    /// A change of a row.
    Row(RowRecord),
    /// A row of the catalog as it is from a step on.
    Definition {
        /// The step.
        step: Step,
        /// The row's key.
        key: Bytes,
        /// The row's value; `None` if it is deleted.
        value: Option<Bytes>,
    },
    /// The catalog that the commit leaves describes all of its published rows that have no step.
    Described,
}

/// The keys of all records.
pub fn all_records() -> Span {
    Span::of_prefix(system_prefix(SystemClass::StreamRecords))
}

/// The keys of the records of a database.
pub fn records_of(database: ObjectId) -> Span {
    Span::of_prefix(system_key(SystemClass::StreamRecords, &database.0.to_be_bytes()))
}

/// The id at the end of the key of a [`RowRecord`].
pub fn id_in(key: &[u8]) -> u128 {
    key.last_chunk().map_or(0, |id| u128::from_be_bytes(*id))
}

/// Appends parts, each with its length plus one, or with 0 if it is absent.
fn with_parts(mut out: Vec<u8>, parts: &[Option<&Bytes>]) -> Vec<u8> {
    for part in parts {
        out.put_u32(part.map_or(0, |part| part.len() as u32 + 1));
        out.extend_from_slice(part.map_or(&[][..], |part| &part[..]));
    }
    out
}

fn parts<const N: usize>(mut value: Bytes) -> Option<[Option<Bytes>; N]> {
    let mut all = [const { None }; N];
    for part in &mut all {
        if let Some(length) = (value.try_get_u32().ok()? as usize).checked_sub(1) {
            *part = Some(value.split_to(Some(length).filter(|at| *at <= value.len())?));
        }
    }
    Some(all)
}

impl RowRecord {
    /// A key of the row.
    pub fn key(&self) -> &[u8] {
        self.old_key.as_ref().or(self.new.as_ref().map(|(key, _)| key)).map_or(&[], |key| key)
    }

    fn encode(&self, mut out: Vec<u8>) -> Vec<u8> {
        let (kind, statement) = match self.order {
            Order::Net => (0, None),
            Order::InTurn => (1, None),
            Order::Early(statement) => (2, Some(statement)),
        };
        out.push(kind);
        statement.into_iter().for_each(|statement| out.put_u128(statement));
        let (key, value) = self.new.as_ref().map(|(key, value)| (key, value)).unzip();
        with_parts(out, &[self.old_key.as_ref(), self.old.as_ref(), key, value])
    }

    fn decode(step: Step, mut value: Bytes) -> Option<Self> {
        let order = match value.try_get_u8().ok()? {
            0 => Order::Net,
            1 => Order::InTurn,
            2 => Order::Early(value.try_get_u128().ok()?),
            _ => return None,
        };
        let [old_key, old, key, value] = parts(value)?;
        Some(Self { step, order, old_key, old, new: key.zip(value) })
    }
}

impl StreamRecord {
    /// The stored value.
    pub fn encode(&self) -> Vec<u8> {
        let head = |tag: u8, number: u64| [&[tag][..], &number.to_be_bytes()].concat();
        let pair = |tag: u8, first: &[u8], second: &[u8]| {
            [&head(tag, first.len() as u64), first, second].concat()
        };
        match self {
            Self::PassingRow { key, value } => pair(0, key, value),
            Self::Message { is_transactional, prefix, content } => {
                pair(1 + u8::from(*is_transactional), prefix, content)
            }
            Self::Rewritten(table) => head(3, table.0),
            Self::Row(row) => row.encode(head(4, row.step.0)),
            Self::Definition { step, key, value } => {
                with_parts(head(5, step.0), &[Some(key), value.as_ref()])
            }
            Self::Described => head(6, 0),
        }
    }

    /// The write of the record. The ids of one transaction's records are unique and ascend.
    pub fn put(&self, database: ObjectId, id: &[u8]) -> WriteOp {
        WriteOp::put([&records_of(database).start[..], id].concat(), self.encode())
    }

    /// The record in a stored value.
    pub fn decode(mut value: Bytes) -> Option<Self> {
        let tag = value.try_get_u8().ok()?;
        let number = value.try_get_u64().ok()?;
        let mut first =
            || Some(value.split_to(usize::try_from(number).ok().filter(|at| *at <= value.len())?));
        Some(match tag {
            0 => Self::PassingRow { key: first()?, value },
            1 | 2 => Self::Message { is_transactional: tag == 2, prefix: first()?, content: value },
            3 => Self::Rewritten(ObjectId(number)),
            4 => Self::Row(RowRecord::decode(Step(number), value)?),
            5 => {
                let [key, value] = parts(value)?;
                Self::Definition { step: Step(number), key: key?, value }
            }
            6 => Self::Described,
            _ => return None,
        })
    }
}
