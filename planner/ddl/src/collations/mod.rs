//! Collations: `CREATE` and `DROP`.

mod change;
mod rights;
pub mod syntax;

use quorate_types::names::QualifiedName;

use crate::names::Name;

/// What `CREATE COLLATION` says.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum NewCollation {
    /// A locale of ICU or none, and whether the collation is deterministic.
    Of(Option<String>, bool),
    /// `FROM`
    Like(QualifiedName),
}

/// A statement on collations.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum CollationOp {
    /// `CREATE COLLATION`
    Create {
        /// The collation's name.
        name: QualifiedName,
        /// `IF NOT EXISTS`
        if_not_exists: bool,
        /// The definition.
        new: NewCollation,
    },
    /// `DROP COLLATION`
    Drop {
        /// Names of the collations.
        names: Vec<QualifiedName>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`: the columns with the collation go with it.
        cascade: bool,
    },
}

impl CollationOp {
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        match self {
            Self::Create { name, new: NewCollation::Like(other), .. } => {
                vec![Name::New(name), Name::Collation { name: other, if_exists: false }]
            }
            Self::Create { name, .. } => vec![Name::New(name)],
            Self::Drop { names, if_exists, .. } => names
                .iter_mut()
                .map(|name| Name::Collation { name, if_exists: *if_exists })
                .collect(),
        }
    }

    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE COLLATION",
            Self::Drop { .. } => "DROP COLLATION",
        }
    }
}
