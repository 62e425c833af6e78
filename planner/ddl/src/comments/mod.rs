//! `COMMENT ON`. Schemas, routines, triggers and policies have statements of their own for it.

pub(crate) mod change;
mod rights;
pub mod syntax;

use quorate_catalog::roles::Sort;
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
    /// A constraint of a domain.
    DomainConstraint(String, QualifiedName),
    /// A sequence, a type, a collation or a database, whose name is unqualified.
    Owned(Sort, QualifiedName),
    /// A role.
    Role(String),
    /// A kind of object whose comments are not kept.
    Other(String),
}

impl Commented {
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        match self {
            Self::Owned(Sort::Database, _) | Self::Role(_) | Self::Other(_) => Vec::new(),
            Self::Owned(Sort::Collation, name) => vec![Name::Collation { name, if_exists: false }],
            Self::Table(name)
            | Self::Column(name, _)
            | Self::Index(name)
            | Self::Constraint(_, name)
            | Self::DomainConstraint(_, name)
            | Self::Owned(_, name) => vec![Name::required(name)],
        }
    }
}
