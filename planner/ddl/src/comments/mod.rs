//! `COMMENT ON` for relations and their parts.

pub(crate) mod change;
mod rights;
pub mod syntax;

use quorate_types::names::QualifiedName;

use crate::names::Name;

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

impl Commented {
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        match self {
            Self::Other(kind, _) if kind == "role" || kind == "database" => Vec::new(),
            Self::Table(name)
            | Self::Column(name, _)
            | Self::Index(name)
            | Self::Constraint(_, name)
            | Self::Other(_, Some(name)) => vec![Name::required(name)],
            Self::Other(_, None) => Vec::new(),
        }
    }
}
