//! A schema as extensions and publications refer to it.

use serde::{Deserialize, Serialize};

use crate::ids::ObjectId;

/// A schema. `public` and `pg_catalog` have no ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Home {
    /// `public`
    Public,
    /// `pg_catalog`
    Catalog,
    /// One that a user made.
    Schema(ObjectId),
}
