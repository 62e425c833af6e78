//! The definitions of indexes.

pub mod exclusions;
pub mod training;
pub mod vectors;

use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

use self::training::Training;
use crate::ids::{ColumnId, IndexId};
use crate::tables::recorded::{self, RecordedIndex};

/// How far an index has come; only a public one is read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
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
    #[default]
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

/// A column of an index, in the index's order.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IndexColumn {
    /// The column, or one of `TableDef::computed`.
    pub column: ColumnId,
    /// `DESC`. Kept for the catalog's sake: keys are stored ascending and read backwards.
    pub descending: bool,
    /// `NULLS FIRST`, `NULLS LAST`. Kept for the catalog's sake.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nulls_first: Option<bool>,
    /// An operator class. Only those for patterns have an effect, in a database with a locale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// A collation that orders by bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collation: Option<String>,
}

impl IndexColumn {
    /// A column in ascending order.
    pub fn of(column: ColumnId) -> Self {
        Self { column, descending: false, nulls_first: None, class: None, collation: None }
    }
}

/// The access method that an index was created with, other than `btree` and `hash`. It does not say
/// how the index is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Method {
    /// `USING gin`
    Gin,
    /// `USING gist`
    Gist,
    /// `USING spgist`
    SpGist,
    /// `USING brin`
    Brin,
    /// `USING hnsw`
    Hnsw,
    /// `USING ivfflat`
    IvfFlat,
}

impl Method {
    /// Whether the method is one of pgvector's.
    pub fn is_for_vectors(self) -> bool {
        matches!(self, Self::Hnsw | Self::IvfFlat)
    }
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
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IndexDef {
    /// The index's id within the table.
    pub id: IndexId,
    /// The index's name, unique among the tables and indexes of the schema.
    pub name: QualifiedName,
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
    /// `COMMENT ON INDEX`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// `WHERE`: the one of `TableDef::computed` that is true for rows that have an entry.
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
    /// Set for an index whose entries are those of [`crate::row::inverted`], or of [`vectors`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inverted: Option<Method>,
    /// The lists of a vector index. [`crate::TableDef::vector_index`] tells whether they count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub training: Option<Training>,
    /// The method that an ordered index stands in for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordered_as: Option<Method>,
    /// Set for the copy that `REINDEX` builds: the index whose place it takes. It is also set for
    /// that index afterwards, until it is dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<IndexId>,
    /// What the index's oid is derived from, if that is not its id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oid_number: Option<u32>,
    /// Whether entries may differ from the expressions' results. No query reads such an index.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale: bool,
    /// A restore has computed the entries of this stale index, so it can check keys already.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_filled: bool,
    /// Set for an exclusion constraint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exclusion: Option<Exclusion>,
    /// What is only shown.
    #[serde(default, skip_serializing_if = "recorded::is_empty")]
    pub recorded: RecordedIndex,
}

/// The oids that are reserved for the indexes of a table.
pub(crate) const INDEX_OIDS: u32 = 64;

impl IndexDef {
    /// Whether a column or an expression of the table is among the keys, or is the predicate.
    pub fn uses_part(&self, id: ColumnId) -> bool {
        self.predicate == Some(id) || self.columns.iter().any(|part| part.column == id)
    }

    /// Whether the index is in the middle of being built or dropped.
    pub fn is_being_built(&self) -> bool {
        !matches!(self.state, IndexState::Public | IndexState::Unread)
    }

    /// Whether no two rows have the same values in it once a transaction has committed.
    pub fn is_declared_unique(&self) -> bool {
        (self.unique || self.deferred.is_some()) && self.exclusion.is_none()
    }

    /// A complete index that rows may share values in.
    pub fn of(id: IndexId, name: QualifiedName, columns: Vec<IndexColumn>) -> Self {
        Self { id, name, columns, ..Self::default() }
    }

    /// The place of the index's oid among those of its table.
    pub fn number(&self) -> u32 {
        self.oid_number.unwrap_or(self.id.0)
    }

    /// Whether the index has an entry for every row, by which rows are found.
    pub fn is_complete(&self) -> bool {
        self.state == IndexState::Public
            && self.predicate.is_none()
            && self.noted.is_none()
            && self.inverted.is_none()
    }

    /// Whether the index is built for one of pgvector's methods.
    pub fn is_for_vectors(&self) -> bool {
        self.inverted.is_some_and(Method::is_for_vectors)
    }

    /// Whether writers keep entries in the index.
    pub fn has_entries(&self) -> bool {
        self.noted.is_none() || self.inverted.or(self.ordered_as).is_some()
    }

    /// For an index that `REINDEX` is building: the index as it was recorded before.
    pub fn as_recorded(&self) -> Option<Self> {
        let noted = Some(self.noted.clone()?);
        let comment = self.comment.clone();
        let recorded = self.recorded.clone();
        Some(Self { noted, comment, recorded, ..Self::of(self.id, self.name.clone(), Vec::new()) })
    }

    /// The comment on the index's constraint.
    pub fn constraint_comment(&self) -> Option<&String> {
        let comment = self.recorded.constraint_comment.as_ref().or(self.comment.as_ref());
        comment.filter(|comment| !comment.is_empty())
    }

    /// The name of the access method.
    pub fn method(&self) -> &str {
        match (self.inverted.or(self.ordered_as), &self.noted) {
            (Some(Method::Gin), _) => "gin",
            (Some(Method::Gist), _) => "gist",
            (Some(Method::SpGist), _) => "spgist",
            (Some(Method::Brin), _) => "brin",
            (Some(Method::Hnsw), _) => "hnsw",
            (Some(Method::IvfFlat), _) => "ivfflat",
            (None, Some(noted)) => noted.sql.split(' ').nth(1).unwrap_or_default(),
            _ if let Some(exclusion) = &self.exclusion => &exclusion.method,
            (None, None) if self.hash => "hash",
            (None, None) => "btree",
        }
    }
}

/// What makes an index an exclusion constraint.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Exclusion {
    /// `USING`. Kept for the catalog's sake.
    pub method: String,
    /// For each column of the index: its operator, and its place in the written constraint.
    pub parts: Vec<(Operator, usize)>,
}

/// An operator under which two rows must not agree, in the order of the index's columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Operator {
    /// `=`
    Equal,
    /// `&&` of ranges or multiranges
    Overlaps,
    /// `<>`
    Differs,
    /// `-|-` of ranges or multiranges
    Adjacent,
}
