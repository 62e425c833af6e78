//! Makes a catalog from its rows, or from an earlier catalog and the rows that have changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_types::error::SqlResult;

use crate::codec::RowChange;
use crate::snapshot::CatalogSnapshot;

/// The catalog from all rows of [`catalog_span`](crate::catalog_span).
pub fn decode_catalog<'a>(
    rows: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
) -> SqlResult<CatalogSnapshot> {
    CatalogSnapshot::default().with_rows(rows.into_iter().map(|(key, value)| (key, Some(value))))
}

impl CatalogSnapshot {
    /// The catalog after some rows were written or deleted. The last value of a key counts.
    ///
    /// # Errors
    /// `XX001` if a row is damaged, or if two objects have one name.
    pub fn with_rows<'a>(
        &self,
        rows: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> SqlResult<Self> {
        let (mut next, mut removed, mut added) = (self.clone(), Vec::new(), Vec::new());
        let mut last_values = BTreeMap::new();
        last_values.extend(rows);
        for (key, value) in last_values {
            match RowChange::of(self, key, value)? {
                RowChange::Version(version) => next.version = version,
                RowChange::Object(old, new) => {
                    removed.extend(old);
                    added.extend(new);
                }
                RowChange::Role(id, def) => Arc::make_mut(&mut next.access).set_role(id, def),
                RowChange::Rights(on, def) => Arc::make_mut(&mut next.access).set_rights(on, def),
                RowChange::System(settings) => Arc::make_mut(&mut next.access).system = settings,
            }
        }
        // Objects may exchange their names, so all are removed before any is added.
        removed.iter().for_each(|object| next.remove(object));
        added.iter().try_for_each(|object| next.insert(object.clone()))?;
        next.update_databases(&removed, &added)?;
        Ok(next)
    }
}
