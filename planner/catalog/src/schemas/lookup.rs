//! Finds schemas.

use std::sync::Arc;

use quorate_types::names::PUBLIC;

use super::{SYSTEM_SCHEMAS, SchemaDef};
use crate::ids::ObjectId;
use crate::store::snapshot::{CatalogSnapshot, all, by_id};

/// The marker of a catalog whose schema `public` was dropped: a hidden schema.
pub const NO_PUBLIC: &str = "pg_no_public";

impl CatalogSnapshot {
    /// The schemas that users made, by id.
    pub fn schemas(&self) -> impl Iterator<Item = &Arc<SchemaDef>> {
        self.kept_schemas().filter(|def| def.name.local != NO_PUBLIC)
    }

    /// All stored schemas, including the markers of databases whose schema `public` was dropped.
    pub fn kept_schemas(&self) -> impl Iterator<Item = &Arc<SchemaDef>> {
        all(&self.schemas)
    }

    /// A schema that a user made, by the stored form of its name.
    pub fn schema(&self, name: &str) -> Option<&Arc<SchemaDef>> {
        by_id(&self.schemas, self.schema_id(name)?)
    }

    /// Whether there is a schema of this name.
    pub fn has_schema(&self, name: &str) -> bool {
        match name {
            PUBLIC => self.schema(NO_PUBLIC).is_none(),
            NO_PUBLIC => false,
            name => SYSTEM_SCHEMAS.contains(&name) || self.schema(name).is_some(),
        }
    }

    /// A schema that a user made, by id.
    pub fn schema_by_id(&self, id: ObjectId) -> Option<&Arc<SchemaDef>> {
        by_id(&self.schemas, id).filter(|def| def.name.local != NO_PUBLIC)
    }
}
