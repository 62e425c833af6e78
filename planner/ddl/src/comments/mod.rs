//! `COMMENT ON` for relations and their parts.

pub(crate) mod change;
mod rights;
pub mod syntax;

/// What a `COMMENT` is on.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Commented {
    /// A table.
    Table(String),
    /// A column of a table.
    Column(String, String),
    /// An index.
    Index(String),
    /// A constraint of a table.
    Constraint(String, String),
    /// A kind of object whose comments are not kept, and the object if its owner must be checked.
    Other(String, Option<String>),
}
