//! Keeps definitions bound to the same objects when these are renamed.

use std::sync::Arc;

use quorate_catalog::databases::kept_in;
use quorate_catalog::named::public_alone;
use quorate_catalog::references::{self, Text};
use quorate_catalog::{CatalogChange, CatalogSnapshot, DdlOp, defs::MAIN};
use quorate_proto::Timestamp;
use quorate_types::error::SqlResult;

use super::Build;

/// The whole effect of a statement on a catalog: [`DdlOp::apply`], and the definitions that name
/// what it renames.
pub fn apply(
    op: &DdlOp,
    catalog: &CatalogSnapshot,
    ids: &mut dyn FnMut() -> u64,
    now: Timestamp,
) -> SqlResult<CatalogChange> {
    let mut change = op.apply(catalog, ids, now)?;
    match op {
        // Queries see the columns of a table that is copied only when the copy is complete.
        DdlOp::Finish(work)
            if catalog.table_by_id(work.table()).is_some_and(|own| own.is_copied()) =>
        {
            let seen = Arc::new(catalog.clone()).around(work.table());
            let mut own = op.apply(&seen, ids, now)?;
            let known = own.writes.len();
            follow(&seen, &mut own)?;
            let home = seen.home().clone().filter(|_| catalog.home().is_none());
            change.writes.extend(kept_in(&home, own.writes.split_off(known))?);
        }
        _ if op.is_of_all() => {}
        _ => follow(catalog, &mut change)?,
    }
    Ok(change)
}

/// Adds to a change the definitions that name what it renames.
pub(super) fn follow(catalog: &CatalogSnapshot, change: &mut CatalogChange) -> SqlResult<()> {
    let (path, database) = (&public_alone(), catalog.home().as_deref().unwrap_or(MAIN));
    let find = |catalog: &Arc<CatalogSnapshot>, sql: &str, text: Text<'_>| {
        Build { catalog, path, database }.plain().references(sql, text).ok()
    };
    references::follow(catalog, change, &find)
}
