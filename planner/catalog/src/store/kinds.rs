//! The kinds of definitions.

use super::codec::Definition;
use crate::listed::ListedKind;
use crate::roles::Sort;

/// What a [`Definition`] defines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefinitionKind {
    /// A table or a materialized view.
    Table,
    /// A type.
    Type,
    /// A collation.
    Collation,
    /// A sequence.
    Sequence,
    /// A view.
    View,
    /// A schema.
    Schema,
    /// A function, an aggregate or a procedure.
    Routine,
    /// A listed object.
    Listed(ListedKind),
}

impl DefinitionKind {
    /// All kinds. The generator of rights must cover each.
    pub fn all() -> impl Iterator<Item = Self> {
        use DefinitionKind::{Collation, Routine, Schema, Sequence, Table, Type, View};
        let listed = ListedKind::ALL.map(Self::Listed);
        [Table, Type, Collation, Sequence, View, Schema, Routine].into_iter().chain(listed)
    }

    /// The kind's name.
    pub fn words(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::Type => "type",
            Self::Collation => "collation",
            Self::Sequence => "sequence",
            Self::View => "view",
            Self::Schema => "schema",
            Self::Routine => "routine",
            Self::Listed(kind) => kind.words(),
        }
    }

    /// The sort whose privileges the kind has; `None` if it has only an owner.
    pub fn sort(self) -> Option<Sort> {
        match self {
            Self::Table | Self::View => Some(Sort::Table),
            Self::Type => Some(Sort::Type),
            Self::Sequence => Some(Sort::Sequence),
            Self::Schema => Some(Sort::Schema),
            Self::Routine => Some(Sort::Routine),
            Self::Collation | Self::Listed(_) => None,
        }
    }
}

impl Definition {
    /// The kind. A new one also belongs in [`DefinitionKind::all`].
    pub fn kind(&self) -> DefinitionKind {
        match self {
            Self::Table(_) => DefinitionKind::Table,
            Self::Type(_) => DefinitionKind::Type,
            Self::Collation(_) => DefinitionKind::Collation,
            Self::Sequence(_) => DefinitionKind::Sequence,
            Self::View(_) => DefinitionKind::View,
            Self::Schema(_) => DefinitionKind::Schema,
            Self::Routine(_) => DefinitionKind::Routine,
            Self::Listed(def) => DefinitionKind::Listed(def.kind()),
        }
    }
}
