//! The mark of a table that stands in for a damaged definition (rule D8).

use bytes::Bytes;

/// Why a table only stands in for a definition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Damage {
    /// The row of the definition.
    pub key: Bytes,
    /// What is wrong, as a clause.
    pub reason: String,
    /// The definition of a copy was written over the right one.
    pub is_overwritten: bool,
}
