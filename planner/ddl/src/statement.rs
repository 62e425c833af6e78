//! A statement that changes the catalog.

use quorate_catalog::names::search_path::SearchPath;
use quorate_catalog::names::{Names, TEMPORARY, is_temporary};
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;

use crate::collations::CollationOp;
use crate::comments::Commented;
use crate::databases::DatabaseOp;
use crate::extensions::ExtensionOp;
use crate::grants::AccessOp;
use crate::indexes::IndexOp;
use crate::listed::{ListedAction, ListedOp};
use crate::names::Name;
use crate::policies::PolicyOp;
use crate::roles::{CURRENT, RoleOp, SESSION};
use crate::routines::RoutineOp;
use crate::schemas::SchemaOp;
use crate::sequences::{SequenceOp, SequenceOptions};
use crate::tables::options::OnCommit;
use crate::tables::{Alteration, NewColumn, TableOp};
use crate::triggers::TriggerOp;
use crate::types::TypeOp;
use crate::views::{RelationKind, ViewOp};

/// The table that gets a foreign key, and the one that the key refers to.
type Reference<'s> = (&'s QualifiedName, &'s mut QualifiedName);

/// A statement that changes the catalog.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum DdlOp {
    /// A statement on tables.
    Table(TableOp),
    /// A statement on indexes.
    Index(IndexOp),
    /// A statement on views.
    View(ViewOp),
    /// A statement on sequences.
    Sequence(SequenceOp),
    /// A statement on types.
    Type(TypeOp),
    /// A statement on collations.
    Collation(CollationOp),
    /// A statement on extensions.
    Extension(ExtensionOp),
    /// A statement on text search objects, event triggers or publications.
    Listed(ListedOp),
    /// `CREATE SCHEMA` and related statements
    Schema(SchemaOp),
    /// `CREATE FUNCTION` and related statements
    Routine(RoutineOp),
    /// A statement on triggers.
    Trigger(TriggerOp),
    /// A statement on row-level security.
    Policy(PolicyOp),
    /// `CREATE DATABASE`, `DROP DATABASE`
    Database(DatabaseOp),
    /// `CREATE ROLE` and related statements
    Role(RoleOp),
    /// `GRANT`, `REVOKE` and `OWNER TO`
    Access(AccessOp),
    /// `COMMENT ON`
    Comment {
        /// What is commented.
        on: Commented,
        /// The comment; without it, none.
        text: Option<String>,
    },
}

impl DdlOp {
    /// The names of objects in schemas that the statement has outside its SQL texts.
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        match self {
            Self::Table(op) => op.names(),
            Self::Index(op) => op.names(),
            Self::View(op) => op.names(),
            Self::Sequence(op) => op.names(),
            Self::Type(op) => op.names(),
            Self::Collation(op) => op.names(),
            Self::Routine(op) => op.names(),
            Self::Trigger(op) => op.names(),
            Self::Policy(op) => {
                vec![Name::Existing { name: &mut op.table, if_exists: op.if_exists }]
            }
            Self::Access(op) => op.names(),
            Self::Comment { on, .. } => on.names(),
            Self::Extension(_)
            | Self::Listed(_)
            | Self::Schema(_)
            | Self::Database(_)
            | Self::Role(_) => Vec::new(),
        }
    }

    /// Resolves the written names.
    ///
    /// # Errors
    /// `3F000` for a schema that does not exist; the errors of a type's name.
    pub fn resolve_names(&mut self, names: Names<'_>) -> SqlResult<()> {
        if let Self::Listed(op) = self {
            return op.resolve_names(names);
        }
        let has_schema = |(_, parent): Reference<'_>| !parent.is_unqualified();
        let have_schemas: Vec<bool> = self.references().into_iter().map(has_schema).collect();
        self.names().into_iter().try_for_each(|name| name.resolve(names))?;
        let Some(catalog) = names.catalog() else { return Ok(()) };
        let is_new = matches!(self, Self::Table(TableOp::Create { .. }));
        for ((table, parent), has_schema) in self.references().into_iter().zip(have_schemas) {
            // Only a name without a schema stands for the table that has the key.
            let is_namesake = parent.local() == table.local() && *parent != *table;
            if is_namesake && catalog.table(parent).is_none() {
                if !has_schema {
                    parent.clone_from(table);
                } else if catalog.is_taken(table) != is_new {
                    return Err(SqlError::undefined_relation(&*parent));
                }
            }
        }
        Ok(())
    }

    /// The new foreign keys.
    fn references(&mut self) -> Vec<Reference<'_>> {
        let mut all = Vec::new();
        match self {
            Self::Table(TableOp::Create { name, foreign_keys, .. }) => {
                for key in foreign_keys {
                    all.push((&*name, &mut key.parent));
                }
            }
            Self::Table(TableOp::Alter { table, alterations, .. }) => {
                for alteration in alterations {
                    if let Alteration::AddForeignKey(key, _) = alteration {
                        all.push((&*table, &mut key.parent));
                    }
                }
            }
            _ => {}
        }
        all
    }

    /// The objects that the statement names, without those that it creates. A routine has each name
    /// that it may stand for.
    pub fn existing_names(&self) -> Vec<QualifiedName> {
        let existing = |name: Name<'_>| match name {
            Name::Existing { name, .. } | Name::Collation { name, .. } => vec![name.clone()],
            Name::Routine { name, .. } => name.candidates.clone(),
            _ => Vec::new(),
        };
        let mut op = self.clone();
        op.names().into_iter().flat_map(existing).collect()
    }

    /// The temporary object that the statement creates, and its `ON COMMIT` action.
    pub fn temporary(&self) -> Option<(&QualifiedName, Option<OnCommit>)> {
        let (name, on_commit) = match self {
            Self::Table(TableOp::Create { name, options, .. }) => (name, options.on_commit),
            Self::View(ViewOp::Create(new)) => (&new.name, new.on_commit),
            Self::Sequence(SequenceOp::Create { name, .. })
            | Self::Type(TypeOp::Create { name, .. })
            | Self::Collation(CollationOp::Create { name, .. }) => (name, None),
            Self::Routine(RoutineOp::Create(new)) => (&new.name, None),
            _ => return None,
        };
        is_temporary(name.schema()).then_some((name, on_commit))
    }

    /// Makes the object that the statement creates temporary, if the path decides that.
    pub fn default_to_temporary(&mut self, path: &SearchPath) {
        let name = match self {
            Self::View(ViewOp::Create(new)) => &mut new.name,
            Self::Table(TableOp::Create { name, .. })
            | Self::Sequence(SequenceOp::Create { name, .. })
            | Self::Type(TypeOp::Create { name, .. })
            | Self::Collation(CollationOp::Create { name, .. }) => name,
            Self::Routine(RoutineOp::Create(new)) => &mut new.name,
            _ => return,
        };
        if name.is_unqualified() && path.creates_temporary() {
            *name = name.with_schema(TEMPORARY);
        }
    }

    /// The command tag: `CREATE TABLE`, ….
    pub fn tag(&self) -> &str {
        match self {
            DdlOp::Table(op) => op.tag(),
            DdlOp::Index(op) => op.tag(),
            DdlOp::View(op) => op.tag(),
            DdlOp::Sequence(op) => op.tag(),
            DdlOp::Type(op) => op.tag(),
            DdlOp::Collation(op) => op.tag(),
            DdlOp::Extension(op) => op.tag(),
            DdlOp::Listed(op) => op.tag(),
            DdlOp::Schema(op) => op.tag(),
            DdlOp::Routine(op) => op.tag(),
            DdlOp::Trigger(op) => op.tag(),
            DdlOp::Policy(op) => op.tag(),
            DdlOp::Database(op) => op.tag(),
            DdlOp::Role(op) => op.tag(),
            DdlOp::Access(op) => op.tag(),
            DdlOp::Comment { .. } => "COMMENT",
        }
    }

    /// Whether the statement applies to the whole catalog rather than to one database.
    pub fn is_of_all(&self) -> bool {
        matches!(self, Self::Database(_))
    }

    /// Whether transactions that use an older catalog would misbehave, and so must be fenced off.
    /// Storage parameters are read when they are needed.
    pub fn changes_meaning(&self) -> bool {
        match self {
            DdlOp::Table(TableOp::SetOptions { options, .. }) => {
                !options.recordings.is_empty() || !options.expiry.is_empty()
            }
            DdlOp::Comment { on, .. } => matches!(
                on,
                Commented::Owned(..) | Commented::Role(_) | Commented::DomainConstraint(..)
            ),
            _ => true,
        }
    }

    /// Replaces `CURRENT_USER` and `SESSION_USER` wherever the statement names a role.
    pub fn name_current(&mut self, current: &str, session: &str) {
        let named = match self {
            Self::Role(op) => op.roles(),
            Self::Access(op) => op.roles(),
            Self::Policy(op) => {
                op.clauses_mut().into_iter().flat_map(|clauses| &mut clauses.roles).collect()
            }
            Self::Schema(SchemaOp::Create { name, owner, .. }) => {
                std::iter::once(name).chain(owner).collect()
            }
            Self::Database(DatabaseOp::Create { owner, .. }) => owner.iter_mut().collect(),
            Self::Listed(ListedOp { action: ListedAction::Owner(role), .. }) => vec![role],
            _ => Vec::new(),
        };
        for name in named {
            match name.as_str() {
                CURRENT => current.clone_into(name),
                SESSION => session.clone_into(name),
                _ => {}
            }
        }
    }

    /// The owner that the statement names for the schema or database it creates.
    pub fn owner(&mut self) -> Option<&mut Option<String>> {
        match self {
            Self::Schema(SchemaOp::Create { owner, .. })
            | Self::Database(DatabaseOp::Create { owner, .. }) => Some(owner),
            _ => None,
        }
    }

    /// The owner of what the statement creates when role `by` executes it.
    ///
    /// # Errors
    /// `42704` if it names a role that does not exist.
    pub fn maker(&self, catalog: &CatalogSnapshot, by: ObjectId) -> SqlResult<ObjectId> {
        match self {
            Self::Schema(SchemaOp::Create { owner: Some(owner), .. })
            | Self::Database(DatabaseOp::Create { owner: Some(owner), .. }) => {
                Ok(catalog.access().expect_role(owner)?.id)
            }
            _ => Ok(by),
        }
    }

    /// The relation that the statement creates or refreshes and then fills from its query.
    pub fn fills(&self) -> Option<&QualifiedName> {
        match self {
            Self::View(ViewOp::Create(new)) if new.kind != RelationKind::View && new.with_data => {
                Some(&new.name)
            }
            Self::View(ViewOp::Refresh { name, with_data: true, .. }) => Some(name),
            _ => None,
        }
    }

    /// The sequence options of the identity columns, in textual order.
    pub fn identity_options(&mut self) -> Vec<&mut SequenceOptions> {
        match self {
            Self::Table(TableOp::Create { columns, .. }) => {
                columns.iter_mut().filter_map(of_column).collect()
            }
            Self::Table(TableOp::Alter { alterations, .. }) => {
                let options = alterations.iter_mut().filter_map(|alteration| match alteration {
                    Alteration::AddColumn { column, .. } => of_column(column),
                    Alteration::AddIdentity(_, sequence) => Some(&mut sequence.options),
                    _ => None,
                });
                options.collect()
            }
            _ => Vec::new(),
        }
    }

    /// Refuses `DEFERRABLE` on a constraint that would be checked at once.
    ///
    /// # Errors
    /// `0A000`
    pub fn check_deferral(&self) -> SqlResult<()> {
        let is_ignored = match self {
            Self::Table(TableOp::Create { primary_key: Some(key), .. }) => key.ignores_deferral,
            Self::Table(TableOp::Alter { alterations, .. }) => {
                alterations.iter().any(|alteration| match alteration {
                    Alteration::AddPrimaryKey(key) => key.ignores_deferral,
                    Alteration::UseIndex(key) => key.ignores_deferral,
                    _ => false,
                })
            }
            _ => false,
        };
        match is_ignored {
            true => Err(SqlError::unsupported("DEFERRABLE on a primary key or with USING INDEX")
                .with_hint("Leave it out, or declare the columns NOT NULL and UNIQUE DEFERRABLE.")),
            false => Ok(()),
        }
    }
}

fn of_column(column: &mut NewColumn) -> Option<&mut SequenceOptions> {
    let sequence = column.sequence.as_mut().filter(|sequence| sequence.identity.is_some());
    sequence.map(|sequence| &mut sequence.options)
}

/// What the parser makes of a statement.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is only returned")]
pub enum Parsed {
    /// A change of the catalog.
    Change(DdlOp),
    /// A statement on objects that Quorate lacks, with its tag and its notice.
    Skipped(&'static str, Option<SqlError>),
}
