//! Applies a change to a catalog snapshot.

use quorate_proto::Timestamp;
use quorate_types::error::SqlResult;

use crate::change::{CatalogChange, Work};
use crate::codec::catalog_span;
use crate::operations::DdlOp;
use crate::snapshot::CatalogSnapshot;

/// The catalog after a change of it.
pub fn after(catalog: &CatalogSnapshot, change: &CatalogChange) -> SqlResult<CatalogSnapshot> {
    let span = catalog_span();
    let writes = change.writes.iter().filter(|write| span.contains(&write.key));
    catalog.with_rows(writes.map(|write| (&write.key[..], write.value.as_deref())))
}

/// The catalog as it will be when pending work is complete.
///
/// # Errors
/// The change is no longer under way.
pub fn finished(
    catalog: &CatalogSnapshot,
    work: Work,
    now: Timestamp,
) -> SqlResult<CatalogSnapshot> {
    let change = DdlOp::Finish(work).apply(catalog, &mut || 0, now)?;
    after(catalog, &change)
}
