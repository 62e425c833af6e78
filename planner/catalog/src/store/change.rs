//! A change of the catalog, and the snapshot after it.

use quorate_types::error::{SqlError, SqlResult};
use serde::{Deserialize, Serialize};

use super::codec;
use super::codec::catalog_span;
use super::snapshot::CatalogSnapshot;
use crate::ids::{IndexId, ObjectId};
use crate::indexes::INDEX_OIDS;
use crate::kv::{Span, WriteOp};
use crate::tables::TableDef;

/// A scan of a table's rows that must finish before a change is complete. The table's writers wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Work {
    /// `CREATE INDEX`
    Index(ObjectId, IndexId),
    /// `ALTER TABLE`, with the version of the table before it. A builder that has paused must not
    /// take a later alteration for its own.
    Table(ObjectId, u64),
    /// An index build or alteration in a transaction block.
    Held(ObjectId),
}

impl Work {
    /// The table.
    pub fn table(self) -> ObjectId {
        match self {
            Self::Index(table, _) | Self::Table(table, _) | Self::Held(table) => table,
        }
    }
}

/// What a statement does to the catalog.
#[derive(Debug, Clone, Default)]
pub struct CatalogChange {
    /// The catalog's version after the change; unchanged if nothing changes.
    pub version: u64,
    /// Rows of the system keyspace to write. Empty if nothing changes.
    pub writes: Vec<WriteOp>,
    /// Keys that are no longer referenced, to be deleted after the commit.
    pub garbage: Vec<Span>,
    /// What must be done with the table's rows before the change is complete.
    pub work: Option<Work>,
    /// Sequences that restart at another value.
    pub sequences: Vec<ObjectId>,
    /// Tables that are written, dropped or changed.
    pub tables: Vec<ObjectId>,
    /// `NOTICE`s for the client.
    pub notices: Vec<SqlError>,
}

/// Adds the next version of a table to a change.
pub fn changed(
    mut table: TableDef,
    change: &mut CatalogChange,
) -> quorate_types::error::SqlResult<()> {
    // Ids are never reused, but oids must stay below those of the next table.
    for place in 0..table.indexes.len() {
        let is_free = |number: &u32| table.indexes.iter().all(|index| index.number() != *number);
        if table.indexes[place].number() >= INDEX_OIDS {
            table.indexes[place].oid_number = (IndexId::PRIMARY.0 + 1..INDEX_OIDS).rfind(is_free);
        }
    }
    table.version += 1;
    change.tables.push(table.id);
    change.writes.push(codec::put_table(&table)?);
    Ok(())
}

/// The catalog after a change of it.
pub fn after(catalog: &CatalogSnapshot, change: &CatalogChange) -> SqlResult<CatalogSnapshot> {
    let span = catalog_span();
    let writes = change.writes.iter().filter(|write| span.contains(&write.key));
    catalog.with_rows(writes.map(|write| (&write.key[..], write.value.as_deref())))
}
