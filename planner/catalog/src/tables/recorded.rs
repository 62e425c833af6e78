//! What statements declare about the storage of tables, columns and indexes without an effect on
//! their rows. It is kept for the system tables, dumps and the stream of changes.

use serde::{Deserialize, Serialize};

use crate::ids::ObjectId;

/// Storage parameters with their values, in the order in which they were set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Parameters(pub Vec<(String, String)>);

impl Parameters {
    /// Sets a parameter, or resets it.
    pub fn set(&mut self, name: &str, value: Option<&str>) {
        self.0.retain(|(known, _)| known != name);
        self.0.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    }

    /// The parameters as `pg_class.reloptions` has them.
    pub fn shown(&self) -> Vec<String> {
        self.0.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }
}

/// `REPLICA IDENTITY`
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReplicaIdentity {
    /// The primary key.
    #[default]
    Default,
    /// No columns.
    Nothing,
    /// All columns.
    Full,
    /// The index that has [`RecordedIndex::is_replica_identity`].
    Index,
}

/// What is recorded of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct RecordedTable {
    /// PostgreSQL's storage parameters.
    pub parameters: Parameters,
    /// `UNLOGGED`
    pub is_unlogged: bool,
    /// `REPLICA IDENTITY`
    pub replica_identity: ReplicaIdentity,
    /// How often the table was truncated. The stream of changes tells that from a rewrite by it.
    #[serde(skip_serializing_if = "is_empty")]
    pub truncations: u64,
    /// The numbers that dropped columns had, in ascending order. No other column gets them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dropped_columns: Vec<i16>,
}

/// What is recorded of a column.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct RecordedColumn {
    /// A collation that orders by bytes. It has an effect in a database with a locale.
    pub collation: Option<String>,
    /// `SET STATISTICS`
    pub statistics: Option<u16>,
    /// `SET STORAGE`, as `pg_attribute.attstorage` has it.
    pub storage: Option<char>,
    /// `SET COMPRESSION`, as `pg_attribute.attcompression` has it.
    pub compression: Option<char>,
    /// `SET (…)`
    pub parameters: Parameters,
    /// Whether only parents have declared the column, so that it goes when they drop it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_only_inherited: bool,
    /// For a column of a domain: the default is the column's, even if it equals the domain's.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_own_default: bool,
}

/// What is recorded of an index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct RecordedIndex {
    /// `WITH (…)`
    pub parameters: Parameters,
    /// `CLUSTER ON`
    pub is_clustered: bool,
    /// `REPLICA IDENTITY USING INDEX`
    pub is_replica_identity: bool,
    /// The comment on the index's constraint; empty for none. If it is missing, the constraint
    /// shares the index's comment.
    pub constraint_comment: Option<String>,
    /// The keys that are written a second time, in their order. The index stores each once.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub repeated_keys: Vec<RepeatedKey>,
    /// After `ON ONLY`: the partitions for which `ALTER INDEX … ATTACH PARTITION` is still to come.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unattached: Vec<ObjectId>,
}

/// A key of an index that has the column or expression of an earlier one.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RepeatedKey {
    /// The place among the written keys.
    pub place: usize,
    /// The place of the earlier one among them.
    pub original: usize,
    /// `DESC`
    pub descending: bool,
    /// `NULLS FIRST`, `NULLS LAST`
    pub nulls_first: Option<bool>,
    /// An operator class.
    pub class: Option<String>,
    /// A collation that orders by bytes.
    pub collation: Option<String>,
}

impl RecordedIndex {
    /// What a copy of the index takes over.
    #[must_use]
    pub fn for_copy(&self) -> Self {
        let repeated_keys = self.repeated_keys.clone();
        Self { parameters: self.parameters.clone(), repeated_keys, ..Self::default() }
    }
}

/// Whether nothing is recorded.
pub(crate) fn is_empty<T: Default + PartialEq>(recorded: &T) -> bool {
    *recorded == T::default()
}
