//! The definitions of tables and their foreign keys.

pub(crate) mod columns;
pub mod deferrals;
pub mod empty;
pub mod expiry;
pub mod foreign_keys;
mod inheritance;
mod key_order;
pub mod key_types;
mod numbers;
pub mod options;
mod place_checks;
pub mod places;
pub mod recorded;
pub(crate) mod rules;

use std::sync::Arc;

use quorate_functions::terms::Scheme;
use quorate_proto::Timestamp;
use quorate_types::PgType;
use quorate_types::collation::Collated;
use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

use self::columns::{CheckDef, ColumnDef};
use self::expiry::Expiry;
use self::places::Places;
use self::recorded::RecordedTable;
use self::rules::Rules;
use crate::ids::{ColumnId, IndexId, ObjectId};
use crate::indexes::{INDEX_OIDS, IndexColumn, IndexDef};
use crate::partitions::{PartitionOf, Partitioning};
use crate::sharding::{Reference, Sharding};
use crate::store::stand_in::Damage;
use crate::views::Materialized;

/// The referential action when a referenced row is deleted or its key changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Action {
    /// The statement fails, unless the key is there again at its end.
    #[default]
    NoAction,
    /// The statement fails, as with `NoAction`.
    Restrict,
    /// Referencing rows are deleted or updated too.
    Cascade,
    /// Referencing columns are set to NULL.
    SetNull,
    /// Referencing columns are set to their defaults.
    SetDefault,
}

/// A foreign key.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ForeignKeyDef {
    /// The constraint's name.
    pub name: String,
    /// The order of creation among the keys that reference the parent, in which their actions run.
    /// It is 0 if it was not recorded.
    #[serde(default)]
    pub position: u32,
    /// The columns that refer.
    pub columns: Vec<ColumnId>,
    /// The table that is referred to.
    pub parent: ObjectId,
    /// The referenced columns, in the order of `columns`.
    pub parent_columns: Vec<ColumnId>,
    /// `ON DELETE`
    pub on_delete: Action,
    /// The places in `columns` of those that `ON DELETE` sets; none: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_on_delete: Vec<usize>,
    /// `ON UPDATE`
    pub on_update: Action,
    /// `MATCH FULL`: all columns are NULL or none.
    pub full: bool,
    /// Whether all rows satisfy the constraint, not only those written since it was added.
    pub valid: bool,
    /// `DEFERRABLE`
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deferrable: bool,
    /// `INITIALLY DEFERRED`
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deferred: bool,
    /// `COMMENT ON CONSTRAINT`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

impl ForeignKeyDef {
    /// The columns that `ON DELETE SET …` names.
    pub fn columns_set_on_delete(&self) -> impl Iterator<Item = ColumnId> {
        self.set_on_delete.iter().filter_map(|place| self.columns.get(*place).copied())
    }
}

/// A table.
///
/// # Invariants
///
/// * Column ids and names are unique; index ids and names are unique.
/// * `indexes[0]` is the primary key: its columns are NOT NULL, and include the shard key.
/// * Every index column is a column of the table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TableDef {
    /// The table's id: what `pg_class.oid` is derived from.
    pub id: ObjectId,
    /// The table's name.
    pub name: QualifiedName,
    /// Raised by every change of the definition.
    pub version: u64,
    /// The id its keys carry; a new one with each `TRUNCATE`.
    pub storage_id: ObjectId,
    /// The columns, hidden ones last.
    pub columns: Vec<ColumnDef>,
    /// The primary key, then the others in the order they were made.
    pub indexes: Vec<IndexDef>,
    /// The id the next column gets.
    pub next_column_id: u32,
    /// The id the next index gets.
    pub next_index_id: u32,
    /// Comments on CHECK and the like are not kept: the description PostgreSQL shows for it.
    pub comment: Option<String>,
    /// How many seconds old versions of its rows stay readable; `None`: as long as the cluster's.
    #[serde(default)]
    pub gc_window_s: Option<u64>,
    /// How many replicas its ranges have; `None`: as many as the cluster's.
    #[serde(default)]
    pub replicas: Option<u32>,
    /// Placement constraints for the replicas; `None`: anywhere.
    #[serde(default)]
    pub constraints: Option<String>,
    /// Where its leaders and its tenants belong.
    #[serde(default, skip_serializing_if = "recorded::is_empty")]
    pub places: Places,
    /// The timestamp at which the table got its storage. Earlier contents are not under its keys.
    /// Zero in definitions that lack the field.
    #[serde(default)]
    pub storage_since: Timestamp,
    /// CHECK constraints, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<CheckDef>,
    /// Foreign keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub foreign_keys: Vec<ForeignKeyDef>,
    /// The expressions that indexes use, as columns whose `generated` holds the SQL.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub computed: Vec<ColumnDef>,
    /// Set if the table is a materialized view.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub materialized: Option<Materialized>,
    /// The definition before an alteration that scans the rows. It is restored if the alteration
    /// fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<Box<TableDef>>,
    /// Columns that become NOT NULL when the pending alteration completes. Until then they may hold
    /// NULL.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_null_then: Vec<ColumnId>,
    /// Constraints that become valid when the pending alteration completes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub valid_then: Vec<String>,
    /// Columns whose values the alteration computes from the rows before, with the expression.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fills: Vec<(ColumnId, String)>,
    /// Whether a transaction block is altering the table, which blocks all other writers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub held: bool,
    /// Set if the table is partitioned: its rows are then in its partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitioning: Option<Partitioning>,
    /// Set if the table is a partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_of: Option<PartitionOf>,
    /// `INHERITS`: the tables whose queries also return this table's rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parents: Vec<ObjectId>,
    /// Whether its expressions have their stored form. If not, the migration could not lift them.
    #[serde(default)]
    pub resolved: bool,
    /// Set if the table is in a shard group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sharding: Option<Sharding>,
    /// Set if the table is or has been a reference table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<Reference>,
    /// The triggers and policies.
    #[serde(default, skip_serializing_if = "Rules::is_empty")]
    pub rules: Rules,
    /// The collation of the database in which it was created, which orders the texts in its keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locale: Option<Collated>,
    /// Set if its rows expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiry: Option<Box<Expiry>>,
    /// What is only shown.
    #[serde(default, skip_serializing_if = "recorded::is_empty")]
    pub recorded: RecordedTable,
    /// Set if this only stands in for a definition that cannot be used (rule D8).
    #[serde(skip)]
    pub damage: Option<Arc<Damage>>,
}

impl TableDef {
    /// A column, or a computed part of an index.
    pub fn part(&self, id: ColumnId) -> Option<&ColumnDef> {
        self.column(id).or_else(|| self.computed.iter().find(|part| part.id == id))
    }

    /// How a column of an inverted index is cut into terms, and its type.
    pub fn scheme(&self, column: &IndexColumn) -> Option<(Scheme, PgType)> {
        let ty = self.part(column.column)?.ty;
        Some((Scheme::of(ty, column.class.as_deref())?, ty))
    }

    /// The place of a part in a row that has the computed ones after its columns.
    pub fn part_place(&self, id: ColumnId) -> Option<usize> {
        let computed = || self.computed.iter().position(|part| part.id == id);
        self.position(id).or_else(|| computed().map(|at| self.columns.len() + at))
    }

    /// The definition by which its rows are read: while an alteration copies them, the one before.
    pub fn readable(table: &Arc<Self>) -> Arc<Self> {
        match &table.before {
            Some(before) if before.storage_id != table.storage_id => Arc::new(Self::clone(before)),
            _ => Arc::clone(table),
        }
    }

    /// The table's number in `Reads`.
    pub fn size_for_reads(&self) -> u32 {
        let count = || u32::try_from(self.visible_columns().count()).unwrap_or(u32::MAX);
        if self.partitioning.is_some() { count() } else { self.next_column_id }
    }

    /// The id from which on columns are younger than a query with this number in its `Reads`.
    pub fn first_unknown_column(&self, size: u32) -> u32 {
        match self.partitioning {
            Some(_) => {
                self.visible_columns().nth(size as usize).map_or(u32::MAX, |column| column.id.0)
            }
            None => size,
        }
    }

    /// The alteration that is under way, if there is one.
    pub fn alteration(&self) -> Option<crate::Work> {
        self.before.as_ref().map(|before| crate::Work::Table(self.id, before.version))
    }

    /// Whether an alteration is copying its rows.
    pub fn is_copied(&self) -> bool {
        self.before.as_ref().is_some_and(|before| before.storage_id != self.storage_id)
    }

    /// Removes computed parts that no index uses any more.
    pub fn forget_unused_parts(&mut self) {
        self.computed.retain(|part| self.indexes.iter().any(|index| index.uses_part(part.id)));
    }

    /// The primary key.
    pub fn primary(&self) -> &IndexDef {
        &self.indexes[0]
    }

    /// A column by id.
    pub fn column(&self, id: ColumnId) -> Option<&ColumnDef> {
        self.columns.iter().find(|c| c.id == id)
    }

    /// A visible column by name.
    pub fn column_named(&self, name: &str) -> Option<&ColumnDef> {
        self.columns.iter().find(|c| !c.hidden && c.name == name)
    }

    /// The place of a column in [`TableDef::columns`].
    pub fn position(&self, id: ColumnId) -> Option<usize> {
        self.columns.iter().position(|c| c.id == id)
    }

    /// The columns a client sees.
    pub fn visible_columns(&self) -> impl Iterator<Item = &ColumnDef> {
        self.columns.iter().filter(|c| !c.hidden)
    }

    /// `pg_class.oid` of an index.
    pub fn index_oid(&self, index: &IndexDef) -> u32 {
        const FIRST: u32 = 1 << 31;
        let base = u32::try_from(self.id.0).unwrap_or(u32::MAX).saturating_mul(INDEX_OIDS);
        FIRST.saturating_add(base).saturating_add(index.number())
    }

    /// An index by id.
    pub fn index(&self, id: IndexId) -> Option<&IndexDef> {
        self.indexes.iter().find(|i| i.id == id)
    }

    /// An index by its name without the schema.
    pub fn index_named(&self, name: &str) -> Option<&IndexDef> {
        self.indexes.iter().find(|i| i.name.local() == name)
    }

    /// Whether an index is the primary key that clients see.
    pub fn is_primary_key(&self, index: &IndexDef) -> bool {
        index.primary || (index.id == IndexId::PRIMARY && !self.has_internal_key())
    }

    /// Whether the table has a hidden row id instead of a primary key.
    pub fn has_hidden_key(&self) -> bool {
        self.columns.iter().any(|c| c.hidden)
    }

    /// The columns of an index's key after the index's own: the primary key columns that are not
    /// among them. Empty for the primary key.
    pub fn key_suffix(&self, index: &IndexDef) -> Vec<ColumnId> {
        if index.id == IndexId::PRIMARY {
            return Vec::new();
        }
        let is_indexed = |id: ColumnId| index.columns.iter().any(|c| c.column == id);
        self.primary().columns.iter().map(|c| c.column).filter(|id| !is_indexed(*id)).collect()
    }

    /// Every plain key of the table's rows and indexes starts with this.
    pub fn prefix(&self) -> bytes::Bytes {
        quorate_txn::keys::table_prefix(self.storage_id.0)
    }

    /// Every plain key of an index starts with this. [`Self::index_spans`] tells where they are.
    pub fn index_prefix(&self, index: IndexId) -> bytes::Bytes {
        quorate_txn::keys::index_prefix(self.storage_id.0, index.0)
    }

    /// Checks the invariants; a definition that breaks them is not taken into a snapshot.
    pub fn check(&self) -> Result<(), String> {
        let unique = |what: &str, mut names: Vec<&str>| {
            let count = names.len();
            names.sort_unstable();
            names.dedup();
            if names.len() == count { Ok(()) } else { Err(format!("{what} are not unique")) }
        };
        unique("column names", self.columns.iter().map(|c| c.name.as_str()).collect())?;
        unique("index names", self.indexes.iter().map(|i| i.name.local()).collect())?;
        let mut ids: Vec<_> = self.columns.iter().map(|c| c.id).collect();
        ids.sort_unstable();
        ids.dedup();
        if ids.len() != self.columns.len() {
            return Err("column ids are not unique".into());
        }
        let Some(primary) = self.indexes.first() else {
            return Err("there is no primary key".into());
        };
        if primary.id != IndexId::PRIMARY {
            return Err("the first index is not the primary key".into());
        }
        if self.sharding.is_some() && self.group_of(IndexId::PRIMARY).is_none() {
            return Err("the key of the rows lacks the shard key".into());
        }
        for index in &self.indexes {
            for column in &index.columns {
                let Some(def) = self.part(column.column) else {
                    return Err(format!("index {} has an unknown column", index.name));
                };
                if index.id == IndexId::PRIMARY && def.nullable {
                    return Err(format!("primary key column {} may be NULL", def.name));
                }
            }
        }
        Ok(())
    }
}
