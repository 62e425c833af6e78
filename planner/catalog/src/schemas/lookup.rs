//! Finds schemas.

use std::sync::Arc;

use quorate_types::names::PUBLIC;

use super::{FIXED, SYSTEM_SCHEMAS, SchemaDef};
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

    /// The oid of any schema.
    pub fn schema_oid(&self, name: &str) -> Option<u32> {
        match FIXED.iter().find(|(_, fixed)| *fixed == name) {
            Some((oid, _)) => self.has_schema(name).then_some(*oid),
            None => self.schema(name).filter(|_| name != NO_PUBLIC).map(|def| def.id.oid()),
        }
    }

    /// The name of any schema.
    pub fn schema_name(&self, oid: u32) -> Option<&str> {
        match FIXED.iter().find(|(fixed, _)| *fixed == oid) {
            Some((_, name)) => Some(*name).filter(|name| self.has_schema(name)),
            None => Some(&self.schema_by_id(ObjectId::of_oid(oid)?)?.name.local),
        }
    }

    /// A schema that a user made, by id.
    pub fn schema_by_id(&self, id: ObjectId) -> Option<&Arc<SchemaDef>> {
        by_id(&self.schemas, id).filter(|def| def.name.local != NO_PUBLIC)
    }
}
