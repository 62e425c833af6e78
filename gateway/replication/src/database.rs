//! The database of a slot.

use std::sync::Arc;

use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::{SqlError, SqlResult, SqlState};

/// The catalog of a database, given its id.
pub(crate) fn catalog_of(
    whole: &Arc<CatalogSnapshot>,
    database: ObjectId,
) -> SqlResult<Arc<CatalogSnapshot>> {
    if database == ObjectId(0) {
        return Ok(whole.of(&None));
    }
    match whole.schema_by_id(database).and_then(|public| public.name.database.as_deref()) {
        Some(name) => Ok(whole.of(&Some(Arc::from(name)))),
        None => Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, "the slot's database is gone")),
    }
}
