//! Listed objects as formats before 36 store them: as entries in the row of their database.

use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

use super::Listed;
use crate::extensions::home::Home;
use crate::ids::ObjectId;

/// A text search object, an event trigger or a publication.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Entry {
    pub oid: u32,
    pub name: QualifiedName,
    /// The database's owner stands in for a role that is missing.
    pub owner: Option<ObjectId>,
    pub comment: Option<String>,
    pub body: Listed,
}

/// An extension.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ExtensionEntry {
    pub name: String,
    pub home: Home,
    /// The database's owner stands in for a role that is missing.
    pub owner: Option<ObjectId>,
    pub comment: Option<String>,
}
