//! Enumerated types, composite types, ranges and domains: `CREATE`, `ALTER` and `DROP`.

pub(crate) mod alter;
pub(crate) mod bind;
pub(crate) mod change;
mod ranges;
pub(crate) mod reshaping;
mod rights;
pub mod syntax;

use quorate_catalog::{DefaultExpr, NewType};
use quorate_types::enums::Side;
use quorate_types::names::QualifiedName;

use crate::constraints::NewCheck;
use crate::names::Name;

/// What a `CREATE TYPE` or `CREATE DOMAIN` makes.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum NewKind {
    /// `ENUM`, with these labels.
    Enum(Vec<String>),

    /// A composite type with these fields.
    Composite(Vec<(String, NewType)>),
    /// A type of ranges, with that of its multiranges.
    Range(ranges::NewRange),
    /// A domain.
    Domain {
        /// The base type.
        ty: NewType,
        /// `NOT NULL`
        nullable: bool,
        /// `DEFAULT`
        default: Option<DefaultExpr>,
        /// `CHECK`
        checks: Vec<NewCheck>,
    },
}

/// What an `ALTER TYPE` does.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TypeAlteration {
    /// `ADD VALUE`
    AddLabel {
        /// The label.
        label: String,
        /// `IF NOT EXISTS`
        if_not_exists: bool,
        /// `BEFORE`, `AFTER`
        beside: Option<(String, Side)>,
    },
    /// `RENAME VALUE`
    RenameLabel(String, String),
    /// `RENAME TO`
    Rename(String),
    /// `SET SCHEMA`
    SetSchema(String),
    /// `SET DEFAULT`, `DROP DEFAULT`
    SetDefault(Option<DefaultExpr>),
    /// `SET NOT NULL`, `DROP NOT NULL`: whether it may be NULL.
    SetNullable(bool),
    /// `ADD CONSTRAINT`
    AddCheck(NewCheck),
    /// `DROP CONSTRAINT`; `true`: `IF EXISTS`.
    DropCheck(String, bool),
    /// `RENAME CONSTRAINT`
    RenameCheck(String, String),
    /// `RENAME ATTRIBUTE`
    RenameField(String, String),
    /// `ADD`, `DROP` and `ALTER ATTRIBUTE`
    Fields(Vec<FieldChange>),
}

/// A change of the fields of a composite type.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum FieldChange {
    /// `ADD ATTRIBUTE`
    Add(String, NewType),
    /// `DROP ATTRIBUTE`; `true`: `IF EXISTS`.
    Drop(String, bool),
    /// `ALTER ATTRIBUTE … TYPE`
    SetType(String, NewType),
}

/// How a `DROP TYPE` or `DROP DOMAIN` is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct DropMode {
    /// `IF EXISTS`
    pub if_exists: bool,
    /// `DROP DOMAIN`
    pub domain: bool,
    /// `CASCADE`: the columns of the type go with it.
    pub cascade: bool,
}

/// A statement on types.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum TypeOp {
    /// `CREATE TYPE`, `CREATE DOMAIN`
    Create {
        /// The type's name.
        name: QualifiedName,
        /// The kind of type, with its definition.
        kind: NewKind,
    },
    /// `ALTER TYPE`
    Alter {
        /// The type's name.
        name: QualifiedName,
        /// The alteration.
        alteration: TypeAlteration,
        /// `ALTER DOMAIN`
        domain: bool,
    },
    /// `DROP TYPE`, `DROP DOMAIN`
    Drop {
        /// Names of the types.
        names: Vec<QualifiedName>,
        /// The options of the drop.
        mode: DropMode,
    },
}

impl TypeOp {
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        let (name, types) = match self {
            Self::Create { name, kind: NewKind::Enum(_) } => (Name::New(name), Vec::new()),
            Self::Create { name, kind: NewKind::Domain { ty, .. } } => (Name::New(name), vec![ty]),
            Self::Create { name, kind: NewKind::Range(range) } => {
                (Name::New(name), vec![&mut range.subtype])
            }
            Self::Create { name, kind: NewKind::Composite(fields) } => {
                (Name::New(name), fields.iter_mut().map(|(_, ty)| ty).collect())
            }
            Self::Alter { name, alteration: TypeAlteration::Fields(changes), .. } => {
                let types = changes.iter_mut().filter_map(|change| match change {
                    FieldChange::Add(_, ty) | FieldChange::SetType(_, ty) => Some(ty),
                    FieldChange::Drop(..) => None,
                });
                (Name::required(name), types.collect())
            }
            Self::Alter { name, .. } => (Name::required(name), Vec::new()),
            Self::Drop { names, mode } => return Name::each(names, mode.if_exists),
        };
        std::iter::once(name).chain(types.into_iter().map(Name::Type)).collect()
    }

    /// The command's tag.
    pub fn tag(&self) -> &str {
        match self {
            Self::Create { kind: NewKind::Domain { .. }, .. } => "CREATE DOMAIN",

            Self::Create { .. } => "CREATE TYPE",
            Self::Alter { domain: true, .. } => "ALTER DOMAIN",
            Self::Alter { .. } => "ALTER TYPE",
            Self::Drop { mode: DropMode { domain: true, .. }, .. } => "DROP DOMAIN",

            Self::Drop { .. } => "DROP TYPE",
        }
    }
}
