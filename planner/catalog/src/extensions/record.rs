//! The stored form of an extension.

use serde::{Deserialize, Serialize};

use crate::ids::ObjectId;

/// The schema of an extension.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Home {
    /// `public`
    Public,
    /// `pg_catalog`
    Catalog,
    /// One that a user made.
    Schema(ObjectId),
}

/// What `CREATE EXTENSION` records in the [`AccessDef`](crate::roles::AccessDef) of a database.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ExtensionDef {
    /// The name.
    pub name: String,
    /// The schema.
    pub home: Home,
    /// The role that has created it. The database's owner follows a role that is dropped.
    pub owner: Option<ObjectId>,
    /// The comment.
    pub comment: Option<String>,
}
