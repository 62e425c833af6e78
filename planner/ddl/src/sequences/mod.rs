//! Sequences: `CREATE`, `ALTER` and `DROP`.

pub mod change;
mod rights;
pub mod syntax;

use quorate_types::PgType;
use quorate_types::names::QualifiedName;

use crate::names::Name;

/// The sequence options of a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct SequenceOptions {
    /// `AS`
    pub ty: Option<PgType>,
    /// `INCREMENT BY`
    pub increment: Option<i64>,
    /// `MINVALUE`, `NO MINVALUE`
    pub min: Option<Option<i64>>,
    /// `MAXVALUE`, `NO MAXVALUE`
    pub max: Option<Option<i64>>,
    /// `START WITH`
    pub start: Option<i64>,
    /// `RESTART`, `RESTART WITH`
    pub restart: Option<Option<i64>>,
    /// `CACHE`
    pub cache: Option<i64>,
    /// `CYCLE`, `NO CYCLE`
    pub cycle: Option<bool>,
    /// `OWNED BY`: table and column, or `NONE`.
    pub owner: Option<Option<(QualifiedName, String)>>,
    /// `SEQUENCE NAME`
    pub name: Option<QualifiedName>,
}

/// A statement on sequences.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum SequenceOp {
    /// `CREATE SEQUENCE`
    Create {
        /// The sequence's name.
        name: QualifiedName,
        /// `IF NOT EXISTS`
        if_not_exists: bool,
        /// The sequence's options.
        options: SequenceOptions,
    },
    /// `ALTER SEQUENCE`
    Alter {
        /// The sequence's name.
        name: QualifiedName,
        /// `IF EXISTS`
        if_exists: bool,
        /// The sequence's new options.
        options: SequenceOptions,
    },
    /// `DROP SEQUENCE`
    Drop {
        /// Names of the sequences.
        names: Vec<QualifiedName>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
    },
}

impl SequenceOp {
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        let (name, options) = match self {
            Self::Create { name, options, .. } => (Name::New(name), options),
            Self::Alter { name, if_exists, options } => {
                (Name::Existing { name, if_exists: *if_exists }, options)
            }
            Self::Drop { names, if_exists, .. } => return Name::each(names, *if_exists),
        };
        std::iter::once(name).chain(options.names()).collect()
    }

    /// The command's tag.
    pub fn tag(&self) -> &str {
        match self {
            Self::Create { .. } => "CREATE SEQUENCE",
            Self::Alter { .. } => "ALTER SEQUENCE",
            Self::Drop { .. } => "DROP SEQUENCE",
        }
    }
}

impl SequenceOptions {
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        let owner = self.owner.iter_mut().flatten().map(|(table, _)| Name::required(table));
        self.name.iter_mut().map(Name::New).chain(owner).collect()
    }
}
