//! The objects that are listed in the row of their database, in the
//! [`AccessDef`](crate::roles::AccessDef). They are few, and nothing refers to one by an id.

pub mod events;
mod lookup;
pub mod publications;
pub mod search;

use quorate_types::fulltext::config::Mapping;
use quorate_types::fulltext::dictionary::Dictionary;
use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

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
}

impl ListedKind {
    /// All kinds.
    pub const ALL: [Self; 4] =
        [Self::Configuration, Self::Dictionary, Self::EventTrigger, Self::Publication];

    /// Whether objects of the kind are in schemas.
    pub fn has_schema(self) -> bool {
        matches!(self, Self::Configuration | Self::Dictionary)
    }

    /// The kind's name in statements and messages.
    pub fn words(self) -> &'static str {
        match self {
            Self::Configuration => "text search configuration",
            Self::Dictionary => "text search dictionary",
            Self::EventTrigger => "event trigger",
            Self::Publication => "publication",
        }
    }

    /// The system table of the kind.
    pub fn table(self) -> &'static str {
        match self {
            Self::Configuration => "pg_ts_config",
            Self::Dictionary => "pg_ts_dict",
            Self::EventTrigger => "pg_event_trigger",
            Self::Publication => "pg_publication",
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
}

/// A listed object.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ListedDef {
    /// The oid, which a copy of the database keeps.
    pub oid: u32,
    /// The name.
    pub name: QualifiedName,
    /// The owner. The database's owner follows a role that is dropped.
    pub owner: Option<ObjectId>,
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
        }
    }

    /// Whether the object has a kind and a name.
    pub fn is(&self, kind: ListedKind, name: &QualifiedName) -> bool {
        self.kind() == kind && self.name == *name
    }

    /// The object as messages name it.
    pub fn described(&self) -> String {
        format!("{} {}", self.kind().words(), self.name.sql().trim_start_matches("pg_catalog."))
    }
}
