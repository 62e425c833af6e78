//! What a statement does to the catalog.

use quorate_types::error::SqlError;
use serde::{Deserialize, Serialize};

use crate::defs::{IndexId, ObjectId};
use crate::kv::{Span, WriteOp};

/// A scan of a table's rows that must finish before a change is complete. The table's writers wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Work {
    /// `CREATE INDEX`
    Index(ObjectId, IndexId),
    /// `ALTER TABLE`
    Table(ObjectId),
    /// An index build or alteration in a transaction block.
    Held(ObjectId),
}

impl Work {
    /// The table.
    pub fn table(self) -> ObjectId {
        match self {
            Self::Index(table, _) | Self::Table(table) | Self::Held(table) => table,
        }
    }
}

/// What a [`DdlOp`](crate::DdlOp) does.
#[derive(Debug, Clone, Default)]
pub struct CatalogChange {
    /// The catalog's version after the change; unchanged if nothing changes.
    pub version: u64,
    /// Rows of the system keyspace to write. Empty if nothing changes.
    pub writes: Vec<WriteOp>,
    /// Keys that are no longer referenced, to be deleted after the commit.
    pub garbage: Vec<Span>,
    /// What must be done with the table's rows before [`DdlOp::Finish`](crate::DdlOp::Finish).
    pub work: Option<Work>,
    /// Sequences that restart at another value.
    pub sequences: Vec<ObjectId>,
    /// Tables that are written, dropped or changed.
    pub tables: Vec<ObjectId>,
    /// `NOTICE`s for the client.
    pub notices: Vec<SqlError>,
}
