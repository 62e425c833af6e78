//! The mark of a table that stands in for a damaged definition (rule D8).

use bytes::Bytes;

/// Why a table only stands in for a definition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Damage {
    /// The row of the definition.
    pub key: Bytes,
    /// What is wrong, as a clause.
    pub reason: String,
    /// Release 0.1.0 has written the definition of a copy over the right one.
    pub is_overwritten: bool,
}
