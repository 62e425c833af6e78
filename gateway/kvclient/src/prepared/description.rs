//! What the record of a prepared transaction says about it.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_catalog::ObjectId;
use quorate_proto::{Timestamp, pb};
use quorate_syntax::table_modes::{TableMode, TableModes};
use quorate_txn::state::TxnMeta;

use super::names::name_of;

/// A transaction that waits for its client's decision.
#[derive(Debug, Clone)]
pub struct Prepared {
    /// The name that the client has given it.
    pub name: String,
    /// The role that has prepared it.
    pub owner: ObjectId,
    /// The database in which it was prepared.
    pub database: ObjectId,
    /// When that happened.
    pub prepared_at: Timestamp,
    /// The table locks, which are all weak.
    pub tables: Vec<(ObjectId, TableMode)>,
    /// The version of the catalog whose definitions it has written under.
    pub catalog_version: u64,
    /// The id that SQL has asked for, or zero.
    sql_id: u64,
    pub(crate) txn: TxnMeta,
}

impl Prepared {
    pub(super) fn from_pb(listed: pb::PreparedTxn) -> Option<Self> {
        let txn = TxnMeta::from_pb(listed.txn.as_ref()?)?;
        let description = pb::PreparedDescription::decode(listed.description).ok()?;
        let lock =
            |lock: &pb::TableLock| Some((ObjectId(lock.tag), TableMode::of_number(lock.mode)?));
        Some(Self {
            name: name_of(&txn.anchor)?,
            owner: ObjectId(description.owner),
            database: ObjectId(description.database),
            prepared_at: Timestamp(description.prepared_at),
            tables: description.tables.iter().map(lock).collect::<Option<_>>()?,
            catalog_version: description.catalog_version,
            sql_id: description.sql_id,
            txn,
        })
    }

    /// The number that the system views show as its `xid`.
    pub fn xid(&self) -> u32 {
        if self.sql_id == 0 { self.txn.id.0 as u32 } else { self.sql_id as u32 }
    }

    /// The id by which ranges know it.
    pub fn id(&self) -> Bytes {
        self.txn.id.to_bytes()
    }

    /// How long it has been prepared.
    pub fn age(&self, now: Timestamp) -> Duration {
        now.to_duration().saturating_sub(self.prepared_at.to_duration())
    }

    /// Whether one of its table locks keeps a session from getting this one.
    pub fn excludes(&self, (table, wanted): (ObjectId, TableMode)) -> bool {
        self.tables
            .iter()
            .any(|(id, mode)| *id == table && TableModes::of(*mode).conflict_with(wanted))
    }

    /// Whether it may have written a table.
    pub fn writes(&self, table: ObjectId) -> bool {
        self.tables.contains(&(table, TableMode::RowExclusive))
    }
}
