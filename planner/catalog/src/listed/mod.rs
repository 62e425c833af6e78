//! The kinds of definitions of which a database has few, so that they are found in one list: text
//! search objects, event triggers, publications, extensions, operators and casts. They have an
//! owner, but no privileges.

pub mod events;
mod lookup;
pub mod operators;
pub mod publications;
pub mod search;

use quorate_types::fulltext::config::Mapping;
use quorate_types::fulltext::dictionary::Dictionary;
use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

use crate::extensions::home::Home;
use crate::ids::ObjectId;

/// A kind of listed object. Each kind has its own names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ListedKind {
    /// `TEXT SEARCH CONFIGURATION`
    Configuration,
    /// `TEXT SEARCH DICTIONARY`
    Dictionary,
    /// `EVENT TRIGGER`. It has no schema, and is named in `pg_catalog`.
    EventTrigger,
    /// `PUBLICATION`. It is named like an event trigger.
    Publication,
    /// `EXTENSION`. It is named like an event trigger, and has a schema for its members.
    Extension,
    /// `OPERATOR`
    Operator,
    /// `CAST`. It is named like an event trigger.
    Cast,
}

impl ListedKind {
    /// All kinds.
    pub const ALL: [Self; 7] = [
        Self::Configuration,
        Self::Dictionary,
        Self::EventTrigger,
        Self::Publication,
        Self::Extension,
        Self::Operator,
        Self::Cast,
    ];

    /// Whether objects of the kind are in schemas.
    pub fn has_schema(self) -> bool {
        matches!(self, Self::Configuration | Self::Dictionary | Self::Operator)
    }

    /// The kind's name in statements and messages.
    pub fn words(self) -> &'static str {
        match self {
            Self::Configuration => "text search configuration",
            Self::Dictionary => "text search dictionary",
            Self::EventTrigger => "event trigger",
            Self::Publication => "publication",
            Self::Extension => "extension",
            Self::Operator => "operator",
            Self::Cast => "cast",
        }
    }

    /// The system table of the kind.
    pub fn table(self) -> &'static str {
        match self {
            Self::Configuration => "pg_ts_config",
            Self::Dictionary => "pg_ts_dict",
            Self::EventTrigger => "pg_event_trigger",
            Self::Publication => "pg_publication",
            Self::Extension => "pg_extension",
            Self::Operator => "pg_operator",
            Self::Cast => "pg_cast",
        }
    }
}

/// What a listed object is.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Listed {
    /// A text search configuration. A built-in dictionary is named in `pg_catalog`.
    Configuration(Box<Mapping<QualifiedName>>),
    /// A text search dictionary, with its options as they were given.
    Dictionary(Dictionary, Vec<(String, String)>),
    /// An event trigger.
    EventTrigger(events::EventTrigger),
    /// A publication.
    Publication(Box<publications::Publication>),
    /// An extension, with the schema of its members.
    Extension(Home),
    /// An operator.
    Operator(Box<operators::Operator>),
    /// A cast.
    Cast(Box<operators::Cast>),
}

/// A listed object.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ListedDef {
    /// The id.
    pub id: ObjectId,
    /// The oid, which a copy of the database keeps.
    pub oid: u32,
    /// The name.
    pub name: QualifiedName,
    /// The comment.
    pub comment: Option<String>,
    /// The definition.
    pub body: Listed,
}

impl ListedDef {
    /// The kind.
    pub fn kind(&self) -> ListedKind {
        match self.body {
            Listed::Configuration(_) => ListedKind::Configuration,
            Listed::Dictionary(..) => ListedKind::Dictionary,
            Listed::EventTrigger(_) => ListedKind::EventTrigger,
            Listed::Publication(_) => ListedKind::Publication,
            Listed::Extension(_) => ListedKind::Extension,
            Listed::Operator(_) => ListedKind::Operator,
            Listed::Cast(_) => ListedKind::Cast,
        }
    }

    /// The object as messages name it.
    pub fn described(&self) -> String {
        if let Listed::Operator(operator) = &self.body {
            return format!("operator {}.{}", self.name.schema(), operator.symbol);
        }
        let name = self.name.without_database().sql();
        format!("{} {}", self.kind().words(), name.trim_start_matches("pg_catalog."))
    }
}
