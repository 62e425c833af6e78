//! Tables of `pg_catalog` about what Quorate does not have: their columns, and never a row.

use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

use quorate_catalog::CatalogSnapshot;

use super::{About, Relation, layout, made};

static EMPTY: LazyLock<HashSet<&'static str>> = LazyLock::new(|| {
    let catalog = Arc::new(CatalogSnapshot::default());
    let about = About { catalog: &catalog, database: "", path: &[] };
    layout::all().map(|(name, _)| name).filter(|name| made(name, &about).is_none()).collect()
});

/// Whether a table of `pg_catalog` never has a row.
pub fn is_empty(name: &str) -> bool {
    EMPTY.contains(name)
}

pub(super) fn relation(name: &str) -> Option<Relation> {
    is_empty(name).then(|| Relation::new(&[]))
}
