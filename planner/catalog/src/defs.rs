//! Definitions of tables, columns and indexes.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use quorate_functions::terms::Scheme;
use quorate_proto::Timestamp;
use quorate_types::PgType;
use quorate_types::full_name::local;
use serde::{Deserialize, Serialize};

use crate::bounds::{Bound, KeySpan, Partitioning};
use crate::rules::Rules;
use crate::stand_in::Damage;

/// A table, role, type or other object. Never reused; `TRUNCATE` gives the same table new storage.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize,
)]
pub struct ObjectId(pub u64);

/// An index of a table; the primary key is index [`IndexId::PRIMARY`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IndexId(pub u32);

/// A column of a table; never reused, so that old rows stay readable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ColumnId(pub u32);

impl IndexId {
    /// The index that holds the rows themselves.
    pub const PRIMARY: Self = Self(1);
}

impl ObjectId {
    const FIRST_OID: u32 = 16_384;
    /// `pg_class.oid` of a table, and the oid of whatever else has such an id: above PostgreSQL's.
    pub fn oid(self) -> u32 {
        Self::FIRST_OID.saturating_add(u32::try_from(self.0).unwrap_or(u32::MAX))
    }

    /// The id for an object. A new id may carry the mark of short keys, which is for storage only.
    #[must_use]
    pub fn unmarked(self) -> Self {
        Self(self.0 & !quorate_txn::keys::SHORT_KEYS)
    }

    /// The id that has an oid.
    pub fn of_oid(oid: u32) -> Option<Self> {
        oid.checked_sub(Self::FIRST_OID).map(|id| Self(id.into()))
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// How far an index has come; only a public one is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum IndexState {
    /// The index is being backfilled, and writers are blocked.
    Building,
    /// Writers ignore the index while one transaction writes the entries of a snapshot (rule I2).
    Loading,
    /// Like `DeleteOnly`, for an index that has been loaded and may have stale entries.
    Loaded,
    /// Writers delete the index's entries and add none (rule D1).
    DeleteOnly,
    /// Writers maintain the index, but readers do not use it: it is being backfilled concurrently.
    WriteOnly,
    /// Complete.
    Public,
    /// Complete for all but the transaction that makes it, whose snapshot may be older. Not stored.
    Unread,
    /// Writers still maintain the index, but readers no longer use it: it is being dropped.
    Withdrawn,
}

impl IndexState {
    /// Whether writers add entries to the index, unless they are blocked.
    pub fn gets_entries(self) -> bool {
        !matches!(self, Self::Loading | Self::Loaded | Self::DeleteOnly)
    }
}

/// A column's DEFAULT, as SQL text: it is parsed when an INSERT is planned.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DefaultExpr {
    /// An expression without columns.
    pub sql: String,
}

/// A CHECK constraint.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CheckDef {
    /// The constraint's name, unique among the constraints of the table or domain.
    pub name: String,
    /// The condition as SQL text, with the names of columns; of a domain, with `VALUE`.
    pub sql: String,
    /// Whether all rows satisfy the constraint, not only those written since it was added.
    pub valid: bool,
    /// `COMMENT ON CONSTRAINT`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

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
    /// It is 0 for a key of an earlier release.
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

/// A column's domain, with the constraints that its values must satisfy.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DomainUse {
    /// The domain's oid.
    pub oid: u32,
    /// The domain's name.
    pub name: String,
    /// Whether values may be NULL.
    pub nullable: bool,
    /// The domain's CHECK constraints.
    pub checks: Vec<CheckDef>,
    /// The domain that this one is made of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<Box<DomainUse>>,
    /// Whether the values are arrays, whose elements belong to the domain.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_array: bool,
}

/// A column.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ColumnDef {
    /// The column's id, from 1, in the order the columns were added.
    pub id: ColumnId,
    /// The column's name.
    pub name: String,
    /// The column's type.
    pub ty: PgType,
    /// Whether the column may hold NULL.
    pub nullable: bool,
    /// The value for an INSERT that omits the column; without it, NULL.
    pub default: Option<DefaultExpr>,
    /// A row id of a table without a primary key: not shown, not named, filled by the system.
    pub hidden: bool,
    /// The column's domain; `ty` is then its base type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<DomainUse>,
    /// The stored value of rows that were written before the column was added; without it, NULL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<Vec<u8>>,
    /// `GENERATED … AS IDENTITY`; `true`: `ALWAYS`. The column's default calls the sequence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<bool>,
    /// `COMMENT ON COLUMN`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// `GENERATED ALWAYS AS`: the expression that its values are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generated: Option<String>,
}

impl ColumnDef {
    /// A column that may be NULL.
    pub fn of(id: ColumnId, name: String, ty: PgType) -> Self {
        Self {
            id,
            name,
            ty,
            nullable: true,
            default: None,
            hidden: false,
            domain: None,
            missing: None,
            identity: None,
            comment: None,
            generated: None,
        }
    }
}

/// A column of an index, in the index's order.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IndexColumn {
    /// The column, or one of [`TableDef::computed`].
    pub column: ColumnId,
    /// `DESC`. Kept for the catalog's sake: keys are stored ascending and read backwards.
    pub descending: bool,
    /// `NULLS FIRST`, `NULLS LAST`. Kept for the catalog's sake.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nulls_first: Option<bool>,
    /// An operator class. Kept for the catalog's sake: all text is ordered by its bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
}

impl IndexColumn {
    /// A column in ascending order.
    pub fn of(column: ColumnId) -> Self {
        Self { column, descending: false, nulls_first: None, class: None }
    }
}

/// The access method that an inverted index was created with. Both are stored alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Method {
    /// `USING gin`
    Gin,
    /// `USING gist`
    Gist,
}

/// An index that is only recorded: it is shown, and has no entries.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Noted {
    /// What follows the table's name where it was made.
    pub sql: String,
    /// The columns that it names.
    pub columns: Vec<ColumnId>,
}

/// An index. Its keys are its columns followed, unless it is unique and none is NULL, by those
/// primary key columns that are not among them.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IndexDef {
    /// The index's id within the table.
    pub id: IndexId,
    /// The index's name, unique among the tables and indexes of the schema.
    pub name: String,
    /// The columns.
    pub columns: Vec<IndexColumn>,
    /// Whether two rows may share the columns' values (NULLs never count as equal).
    pub unique: bool,
    /// Whether the index stands for a PRIMARY KEY or UNIQUE constraint of the same name.
    pub constraint: bool,
    /// Whether the index is complete.
    pub state: IndexState,
    /// Whether this is the primary key of a table whose rows are stored under another key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub primary: bool,
    /// `COMMENT ON INDEX`, `COMMENT ON CONSTRAINT`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// `WHERE`: the one of [`TableDef::computed`] that is true for rows that have an entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub predicate: Option<ColumnId>,
    /// `INCLUDE`: columns that are shown with it, and read from the rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub include: Vec<ColumnId>,
    /// `NULLS NOT DISTINCT`: two rows may not share NULLs either.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub nulls_equal: bool,
    /// For a `UNIQUE … DEFERRABLE`: whether it is `INITIALLY DEFERRED`. The entries are those of an
    /// index that is not unique (rule K3).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deferred: Option<bool>,
    /// `USING hash`. Kept for the catalog's sake.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hash: bool,
    /// Set for an index that is only recorded, and while `REINDEX` builds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub noted: Option<Noted>,
    /// Set for an index whose entries are those of [`crate::row::inverted`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inverted: Option<Method>,
    /// Set for the copy that `REINDEX` builds: the index whose place it takes. It is also set for
    /// that index afterwards, until it is dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<IndexId>,
    /// What the index's oid is derived from, if that is not its id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oid_number: Option<u32>,
    /// An earlier release may have computed other entries. No query reads it until it is rebuilt.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale: bool,
    /// Set for an exclusion constraint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exclusion: Option<crate::rules::Exclusion>,
}

/// The oids that are reserved for the indexes of a table.
pub(crate) const INDEX_OIDS: u32 = 64;

impl IndexDef {
    /// Whether the index is in the middle of being built or dropped.
    pub fn is_being_built(&self) -> bool {
        !matches!(self.state, IndexState::Public | IndexState::Unread)
    }

    /// Whether no two rows have the same values in it once a transaction has committed.
    pub fn is_declared_unique(&self) -> bool {
        (self.unique || self.deferred.is_some()) && self.exclusion.is_none()
    }

    /// A complete index that rows may share values in.
    pub fn of(id: IndexId, name: String, columns: Vec<IndexColumn>) -> Self {
        Self {
            id,
            name,
            columns,
            unique: false,
            constraint: false,
            state: IndexState::Public,
            primary: false,
            comment: None,
            predicate: None,
            include: Vec::new(),
            nulls_equal: false,
            deferred: None,
            hash: false,
            noted: None,
            inverted: None,
            replaces: None,
            oid_number: None,
            stale: false,
            exclusion: None,
        }
    }

    /// The place of the index's oid among those of its table.
    pub(crate) fn number(&self) -> u32 {
        self.oid_number.unwrap_or(self.id.0)
    }

    /// Whether the index has an entry for every row, by which rows are found.
    pub fn is_complete(&self) -> bool {
        self.state == IndexState::Public
            && self.predicate.is_none()
            && self.noted.is_none()
            && self.inverted.is_none()
    }

    /// Whether writers keep entries in the index.
    pub fn has_entries(&self) -> bool {
        self.noted.is_none() || self.inverted.is_some()
    }

    /// For an index that `REINDEX` is building: the index as it was recorded before.
    pub fn as_recorded(&self) -> Option<Self> {
        let (noted, comment) = (Some(self.noted.clone()?), self.comment.clone());
        Some(Self { noted, comment, ..Self::of(self.id, self.name.clone(), Vec::new()) })
    }

    /// The name of the access method.
    pub fn method(&self) -> &str {
        match (self.inverted, &self.noted) {
            (Some(Method::Gin), _) => "gin",
            (Some(Method::Gist), _) => "gist",
            (None, Some(noted)) => noted.sql.split(' ').nth(1).unwrap_or_default(),
            _ if let Some(exclusion) = &self.exclusion => &exclusion.method,
            (None, None) if self.hash => "hash",
            (None, None) => "btree",
        }
    }
}

/// The tables and views that a query reads; a table with the id its next column would have had, a
/// view or a partitioned table with the number of its columns.
pub type Reads = Vec<(ObjectId, u32)>;

/// What a query needs of the relations that it reads.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Uses {
    /// Their columns.
    pub columns: BTreeSet<(ObjectId, ColumnId)>,
    /// The tables whose primary key lets it read columns that it does not group by.
    pub keys: BTreeSet<ObjectId>,
}

/// A view.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ViewDef {
    /// The view's id.
    pub id: ObjectId,
    /// The view's name.
    pub name: String,
    /// The view's columns.
    pub columns: Vec<ColumnDef>,
    /// The view's query.
    pub sql: String,
    /// The relations that the query reads.
    pub reads: Reads,
    /// What the query needs of them; `None` if it has not been resolved yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uses: Option<Uses>,
    /// `COMMENT ON VIEW`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// Whether the query runs with the privileges of the statement's role instead of the view's
    /// owner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub security_invoker: bool,
    /// Whether a statement's own conditions must not see the rows that the view leaves out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub security_barrier: bool,
    /// `WITH CHECK OPTION`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_option: Option<crate::rules::CheckOption>,
    /// The triggers.
    #[serde(default, skip_serializing_if = "Rules::is_empty")]
    pub rules: Rules,
}

/// Which rows of which table a partition has.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartitionOf {
    /// The table.
    pub parent: ObjectId,
    /// The rows.
    pub bound: Bound,
    /// The bound's key spans, in the encoding of indexes; none for the default partition.
    pub spans: Vec<KeySpan>,
    /// The columns of the partition that the keys are made of; none if expressions are among them.
    pub columns: Vec<ColumnId>,
}

/// What the first database is called.
pub const MAIN: &str = "quorate";

/// The database of a session; `None`: the first.
pub type DatabaseName = Option<std::sync::Arc<str>>;

/// What a materialized view is made of.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Materialized {
    /// The view's query.
    pub sql: String,
    /// The relations that the query reads.
    pub reads: Reads,
    /// As [`ViewDef::uses`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uses: Option<Uses>,
    /// Whether the view has been populated.
    pub populated: bool,
}

/// A table.
///
/// # Invariants
///
/// * Column ids and names are unique; index ids and names are unique.
/// * `indexes[0]` is the primary key: its columns are NOT NULL, and include the shard key.
/// * Every index column is a column of the table.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TableDef {
    /// The table's id: what `pg_class.oid` is derived from.
    pub id: ObjectId,
    /// The table's name.
    pub name: String,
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
    /// Whether its expressions have their stored form. Formats before 17 kept them as written.
    #[serde(default)]
    pub resolved: bool,
    /// Set if the table is in a shard group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sharding: Option<crate::sharding::Sharding>,
    /// Set if the table is or has been a reference table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<crate::sharding::Reference>,
    /// The triggers and policies.
    #[serde(default, skip_serializing_if = "Rules::is_empty")]
    pub rules: Rules,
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

    /// The table's number in [`Reads`].
    pub fn size_for_reads(&self) -> u32 {
        let count = || u32::try_from(self.visible_columns().count()).unwrap_or(u32::MAX);
        if self.partitioning.is_some() { count() } else { self.next_column_id }
    }

    /// The id from which on columns are younger than a query with this number in its [`Reads`].
    pub fn first_unknown_column(&self, size: u32) -> u32 {
        match self.partitioning {
            Some(_) => self.visible_columns().nth(size as usize).map_or(u32::MAX, |own| own.id.0),
            None => size,
        }
    }

    /// Whether an alteration is copying its rows.
    pub fn is_copied(&self) -> bool {
        self.before.as_ref().is_some_and(|before| before.storage_id != self.storage_id)
    }

    /// Removes computed parts that no index uses any more.
    pub fn forget_unused_parts(&mut self) {
        let used = |id: ColumnId| {
            let of = |index: &IndexDef| {
                index.predicate == Some(id) || index.columns.iter().any(|part| part.column == id)
            };
            self.indexes.iter().any(of)
        };
        let used: Vec<ColumnId> =
            self.computed.iter().map(|part| part.id).filter(|id| used(*id)).collect();
        self.computed.retain(|part| used.contains(&part.id));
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

    /// `pg_attribute.attnum` of a column; 0 for a hidden one.
    pub fn column_number(&self, column: &ColumnDef) -> i16 {
        let place = self.visible_columns().position(|own| own.id == column.id);
        place.and_then(|place| i16::try_from(place + 1).ok()).unwrap_or(0)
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

    /// An index by name, with its schema or without.
    pub fn index_named(&self, name: &str) -> Option<&IndexDef> {
        self.indexes.iter().find(|i| i.name == name || local(&i.name) == name)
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
        let own = |id: ColumnId| index.columns.iter().any(|c| c.column == id);
        self.primary().columns.iter().map(|c| c.column).filter(|id| !own(*id)).collect()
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
        unique("index names", self.indexes.iter().map(|i| i.name.as_str()).collect())?;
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

/// A schema that a user made.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SchemaDef {
    /// The schema's id.
    pub id: ObjectId,
    /// The schema's name.
    pub name: String,
    /// `COMMENT ON SCHEMA`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

/// Schemas of the system.
pub const SYSTEM_SCHEMAS: [&str; 2] = ["pg_catalog", "information_schema"];

/// A sequence.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SequenceDef {
    /// The sequence's id, of the same kind as a table's.
    pub id: ObjectId,
    /// The sequence's name, distinct from those of tables and indexes.
    pub name: String,
    /// The type of its values.
    pub ty: PgType,
    /// The first value.
    pub start: i64,
    /// The step from one value to the next.
    pub increment: i64,
    /// The least value.
    pub min: i64,
    /// The greatest value.
    pub max: i64,
    /// Whether the sequence wraps around after its last value.
    pub cycle: bool,
    /// How many values a gateway takes at once; 1: all gateways share a counter (rule Q1).
    pub cache: i64,
    /// The column that owns the sequence.
    pub owner: Option<(ObjectId, ColumnId)>,
}
