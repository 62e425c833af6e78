//! Tables of `pg_catalog` about what Quorate does not have: their columns, and never a row.

use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

use quorate_catalog::CatalogSnapshot;

use super::{About, Relation, layout, made, queries};

static EMPTY: LazyLock<HashSet<&'static str>> = LazyLock::new(|| {
    let catalog = Arc::new(CatalogSnapshot::default());
    let about = About { catalog: &catalog, database: "", path: &[], only: None };
    let has_rows = |name: &str| {
        name == "pg_timezone_names"
            || queries::defines("pg_catalog", name)
            || made(name, &about).is_some()
    };
    layout::all().map(|(name, _)| name).filter(|name| !has_rows(name)).collect()
});

/// Whether a table of `pg_catalog` never has a row.
pub fn is_empty(name: &str) -> bool {
    EMPTY.contains(name)
}

pub(super) fn relation(name: &str) -> Option<Relation> {
    is_empty(name).then(|| Relation::new(&[]))
}
