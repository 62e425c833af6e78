//! The ids of objects, indexes and columns.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A table, role, type or other object. Never reused; `TRUNCATE` gives the same table new storage.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize,
)]
pub struct ObjectId(pub u64);

/// An index of a table; the primary key is index [`IndexId::PRIMARY`].
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize,
)]
pub struct IndexId(pub u32);

/// A column of a table; never reused, so that old rows stay readable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ColumnId(pub u32);

impl IndexId {
    /// The index that holds the rows themselves.
    pub const PRIMARY: Self = Self(quorate_txn::keys::PRIMARY_INDEX);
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
