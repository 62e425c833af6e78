//! The definitions of schemas.

pub mod lookup;

use quorate_types::locale::Locale;
use quorate_types::names::{PUBLIC, SchemaName};
use serde::{Deserialize, Serialize};

use crate::ids::ObjectId;

/// A schema that a user made.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SchemaDef {
    /// The schema's id.
    pub id: ObjectId,
    /// The schema's name.
    pub name: SchemaName,
    /// `COMMENT ON SCHEMA`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// For the schema `public`, which stands for its database: that one's locale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locale: Option<Locale>,
}

impl SchemaDef {
    /// A new schema.
    pub fn new(id: ObjectId, name: SchemaName) -> Self {
        Self { id, name, comment: None, locale: None }
    }
}

/// Schemas of the system.
pub const SYSTEM_SCHEMAS: [&str; 2] = ["pg_catalog", "information_schema"];

/// The schema of the system's tables.
pub const PG_CATALOG: &str = "pg_catalog";

/// The schema of the SQL standard's views.
pub const INFORMATION_SCHEMA: &str = "information_schema";

/// The oid of `pg_catalog`.
pub const PG_CATALOG_OID: u32 = 11;

/// The oid of `public`.
pub const PUBLIC_OID: u32 = 2200;

/// The schemas that have no definition, with their oids.
pub const FIXED: [(u32, &str); 3] =
    [(PG_CATALOG_OID, PG_CATALOG), (PUBLIC_OID, PUBLIC), (13_000, INFORMATION_SCHEMA)];
