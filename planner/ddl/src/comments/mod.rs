//! `COMMENT ON` for relations and their parts.

pub(crate) mod change;
mod rights;
pub mod syntax;

use quorate_types::names::QualifiedName;

/// What a `COMMENT` is on.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Commented {
    /// A table.
    Table(QualifiedName),
    /// A column of a table.
    Column(QualifiedName, String),
    /// An index.
    Index(QualifiedName),
    /// A constraint of a table.
    Constraint(String, QualifiedName),
    /// A kind of object whose comments are not kept, and the object if its owner must be checked.
    /// The name of a role or a database is unqualified.
    Other(String, Option<QualifiedName>),
}
