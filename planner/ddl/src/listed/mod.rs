//! Statements on listed objects: configurations and dictionaries of text search, event triggers,
//! publications, operators and casts. Those on extensions are in [`crate::extensions`].

pub(crate) mod change;
mod events;
pub(crate) mod operator_syntax;
mod operators;
mod publication_syntax;
pub(crate) mod publications;
mod rights;
mod search;
pub mod syntax;

use quorate_catalog::listed::ListedKind;
use quorate_catalog::names::{Names, Path};
use quorate_catalog::routines::lookup::WrittenType;
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::triggers::Enabled;
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;

/// Options with their values. One without a value is removed.
pub type Options = Vec<(String, Option<String>)>;

/// A change of a configuration's dictionaries.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Remapping {
    /// `ADD MAPPING`
    Add(Vec<QualifiedName>),
    /// `ALTER MAPPING … WITH`
    Alter(Vec<QualifiedName>),
    /// `ALTER MAPPING … REPLACE`
    Replace(QualifiedName, QualifiedName),
    /// `DROP MAPPING`
    Drop {
        /// `IF EXISTS`
        if_exists: bool,
    },
}

/// What a statement does with a listed object.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum ListedAction {
    /// `CREATE TEXT SEARCH CONFIGURATION`, with the one that it copies.
    CreateConfiguration(Option<QualifiedName>),
    /// `CREATE TEXT SEARCH DICTIONARY`, with its template.
    CreateDictionary(String, Options),
    /// `ALTER TEXT SEARCH CONFIGURATION`, for some types of tokens or else for all.
    Remap(Vec<String>, Remapping),
    /// `ALTER TEXT SEARCH DICTIONARY`
    SetOptions(Options),
    /// `CREATE EVENT TRIGGER`
    CreateEventTrigger(Box<events::NewEventTrigger>),
    /// `CREATE OPERATOR`
    CreateOperator(Box<operators::NewOperator>),
    /// `CREATE CAST`
    CreateCast(Box<operators::NewCast>),
    /// `ENABLE` and `DISABLE` of an event trigger
    Switch(Enabled),
    /// `CREATE PUBLICATION`, or a change of what one publishes.
    Publish(Box<publications::PublicationChange>),
    /// `RENAME TO` of an object without a schema
    Rename(String),
    /// `OWNER TO`
    Owner(String),
    /// `COMMENT`
    Comment(Option<String>),
    /// `DROP`
    Drop {
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
    },
}

impl ListedAction {
    /// The other configurations and dictionaries that the action names, as they were written.
    fn search_objects(&self) -> Vec<&QualifiedName> {
        match self {
            Self::CreateConfiguration(source) => source.iter().collect(),
            Self::Remap(_, Remapping::Add(names) | Remapping::Alter(names)) => {
                names.iter().collect()
            }
            Self::Remap(_, Remapping::Replace(old, new)) => vec![old, new],
            _ => Vec::new(),
        }
    }
}

/// A statement on listed objects.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ListedOp {
    /// The kind of the objects.
    pub kind: ListedKind,
    /// The objects' names. Only `DROP` has several.
    pub names: Vec<QualifiedName>,
    /// The types that follow each name of an operator or a cast.
    types: Vec<Vec<WrittenType>>,
    /// What is done.
    pub action: ListedAction,
    /// The search path, once the names are resolved.
    path: Path,
}

impl ListedOp {
    fn new(kind: ListedKind, mut names: Vec<QualifiedName>, action: ListedAction) -> Self {
        if !kind.has_schema() {
            names.iter_mut().for_each(|name| *name = QualifiedName::new(PG_CATALOG, name.local()));
        }
        Self { kind, names, types: Vec::new(), action, path: Path::default() }
    }

    /// A statement on operators or casts.
    pub(crate) fn with_types(
        kind: ListedKind,
        signatures: Vec<operator_syntax::Signature>,
        action: ListedAction,
    ) -> Self {
        let (names, types) = signatures.into_iter().unzip();
        Self { types, ..Self::new(kind, names, action) }
    }

    fn creates(&self) -> bool {
        use ListedAction::{CreateConfiguration, CreateDictionary, CreateEventTrigger};
        match &self.action {
            CreateConfiguration(_) | CreateDictionary(..) | CreateEventTrigger(_) => true,
            ListedAction::CreateOperator(_) | ListedAction::CreateCast(_) => true,
            ListedAction::Publish(change) => change.verb == publications::Verb::Create,
            _ => false,
        }
    }

    pub(crate) fn resolve_names(&mut self, names: Names<'_>) -> SqlResult<()> {
        self.path = names.path().into();
        self.types.iter_mut().flatten().try_for_each(|ty| ty.resolve_names(names))?;
        let function = match &mut self.action {
            ListedAction::CreateOperator(new) => Some(&mut new.function),
            ListedAction::CreateCast(new) => new.function.as_mut(),
            _ => None,
        };
        function.into_iter().try_for_each(|name| name.resolve_names(names, false))?;
        if let ListedAction::CreateEventTrigger(new) = &mut self.action {
            new.function.resolve_names(names, false)?;
        } else if let ListedAction::Publish(change) = &mut self.action {
            change.resolve_names(names)?;
        } else if self.creates() && self.kind.has_schema() {
            self.names[0] = names.created(&self.names[0])?;
        }
        Ok(())
    }

    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        let [create, alter, drop] = match self.kind {
            ListedKind::Configuration => [
                "CREATE TEXT SEARCH CONFIGURATION",
                "ALTER TEXT SEARCH CONFIGURATION",
                "DROP TEXT SEARCH CONFIGURATION",
            ],
            ListedKind::Dictionary => [
                "CREATE TEXT SEARCH DICTIONARY",
                "ALTER TEXT SEARCH DICTIONARY",
                "DROP TEXT SEARCH DICTIONARY",
            ],
            ListedKind::EventTrigger => {
                ["CREATE EVENT TRIGGER", "ALTER EVENT TRIGGER", "DROP EVENT TRIGGER"]
            }
            ListedKind::Publication => {
                ["CREATE PUBLICATION", "ALTER PUBLICATION", "DROP PUBLICATION"]
            }
            ListedKind::Extension => ["CREATE EXTENSION", "ALTER EXTENSION", "DROP EXTENSION"],
            ListedKind::Operator => ["CREATE OPERATOR", "ALTER OPERATOR", "DROP OPERATOR"],
            ListedKind::Cast => ["CREATE CAST", "ALTER CAST", "DROP CAST"],
        };
        match self.action {
            _ if self.creates() => create,
            ListedAction::Drop { .. } => drop,
            ListedAction::Comment(_) => "COMMENT",
            _ => alter,
        }
    }
}
