//! Privileges and owners: `GRANT`, `REVOKE`, `OWNER TO`, `REASSIGN OWNED` and `DROP OWNED`.

mod built_in;
pub mod change;
pub(crate) mod defaults;
mod owned;
mod public;
mod rights;
pub mod syntax;

use quorate_catalog::ObjectId;
use quorate_catalog::roles::{Rights, Sort};
use quorate_catalog::routines::RoutineKind;
use quorate_catalog::routines::lookup::RoutineName;
use quorate_types::names::QualifiedName;

use crate::names::Name;

/// The role that executes a statement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Issuer {
    /// The role.
    pub role: Option<ObjectId>,
    /// Whether roles that do not exist are skipped. An open cluster does so, because dumps of other
    /// clusters name their own roles.
    pub skips_missing: bool,
}

/// Rights as a statement has them.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Named {
    /// `None`: `ALL`.
    pub rights: Option<Rights>,
    /// On these columns alone.
    pub columns: Vec<String>,
}

/// Objects as a statement has them.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Objects {
    /// By their names. Those of schemas and databases are unqualified.
    Named(Sort, Vec<QualifiedName>),
    /// Types that must be domains.
    Domains(Vec<QualifiedName>),
    /// `ALL TABLES IN SCHEMA`
    AllIn(Sort, Vec<String>),
    /// Routines by their names and arguments.
    Routines(Vec<RoutineName>),
    /// `ALL FUNCTIONS IN SCHEMA`; without a kind, `ALL ROUTINES`.
    RoutinesIn(Option<RoutineKind>, Vec<String>),
    /// Languages.
    Languages(Vec<String>),
    /// `ALTER DEFAULT PRIVILEGES`: objects that roles (by default the issuer) create later.
    Later {
        /// The kind of object.
        sort: Sort,
        /// `FOR ROLE`
        makers: Vec<String>,
        /// `IN SCHEMA`
        schemas: Vec<String>,
    },
}

/// A change of rights.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum AccessOp {
    /// `GRANT`, `REVOKE`
    Grant {
        /// The privileges.
        what: Vec<Named>,
        /// The objects.
        on: Objects,
        /// The grantees; `None`: `PUBLIC`.
        roles: Vec<Option<String>>,
        /// `REVOKE`
        revoke: bool,
        /// `CASCADE`: also revoke the grants that depend on this one.
        cascade: bool,
        /// `WITH GRANT OPTION`, `GRANT OPTION FOR`
        option: bool,
        /// `GRANTED BY`
        granted_by: Option<String>,
        /// The role that executes the statement.
        issuer: Issuer,
    },
    /// `ALTER … OWNER TO`
    Owner {
        /// The sort of the object.
        sort: Sort,
        /// The object's name.
        name: QualifiedName,
        /// For a routine: the name with its arguments.
        routine: Option<RoutineName>,
        /// `IF EXISTS`
        if_exists: bool,
        /// The role.
        to: String,
        /// The command's tag.
        tag: String,
        /// The role that executes the statement.
        issuer: Issuer,
    },
    /// `REASSIGN OWNED`
    Reassign {
        /// The current owners.
        from: Vec<String>,
        /// The new owner.
        to: String,
    },
    /// `DROP OWNED`
    DropOwned {
        /// The owners.
        roles: Vec<String>,
        /// `CASCADE`
        cascade: bool,
        /// The role that executes the statement.
        issuer: Issuer,
    },
}

impl AccessOp {
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        let routine = |name| Name::Routine { name, if_exists: false };
        match self {
            Self::Grant { on: Objects::Named(Sort::Schema | Sort::Database, _), .. }
            | Self::Owner { sort: Sort::Schema | Sort::Database, .. } => Vec::new(),
            Self::Grant { on: Objects::Named(_, names) | Objects::Domains(names), .. } => {
                Name::each(names, false)
            }
            Self::Grant { on: Objects::Routines(names), .. } => {
                names.iter_mut().map(routine).collect()
            }
            Self::Owner { routine: Some(name), .. } => vec![routine(name)],
            Self::Owner { sort: Sort::Collation, name, if_exists, .. } => {
                vec![Name::Collation { name, if_exists: *if_exists }]
            }
            Self::Owner { name, if_exists, .. } => {
                vec![Name::Existing { name, if_exists: *if_exists }]
            }
            Self::Grant { .. } | Self::Reassign { .. } | Self::DropOwned { .. } => Vec::new(),
        }
    }

    /// The command's tag.
    pub fn tag(&self) -> &str {
        match self {
            Self::Grant { on: Objects::Later { .. }, .. } => "ALTER DEFAULT PRIVILEGES",
            Self::Grant { revoke: true, .. } => "REVOKE",
            Self::Grant { .. } => "GRANT",
            Self::Owner { tag, .. } => tag,
            Self::Reassign { .. } => "REASSIGN OWNED",
            Self::DropOwned { .. } => "DROP OWNED",
        }
    }

    /// The roles that the statement names.
    pub(crate) fn roles(&mut self) -> Vec<&mut String> {
        match self {
            Self::Grant { roles, granted_by, on: Objects::Later { makers, .. }, .. } => {
                roles.iter_mut().flatten().chain(granted_by).chain(makers).collect()
            }
            Self::Grant { roles, granted_by, .. } => {
                roles.iter_mut().flatten().chain(granted_by).collect()
            }
            Self::Owner { to, .. } => vec![to],
            Self::Reassign { from, to } => from.iter_mut().chain([to]).collect(),
            Self::DropOwned { roles, .. } => roles.iter_mut().collect(),
        }
    }

    /// Sets the role that executes the statement.
    pub fn issued_by(&mut self, by: Issuer) {
        if let Self::Grant { issuer, .. }
        | Self::Owner { issuer, .. }
        | Self::DropOwned { issuer, .. } = self
        {
            *issuer = by;
        }
    }
}
