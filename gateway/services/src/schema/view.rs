//! The catalog as one transaction sees it: a committed copy, with the rows that the transaction has
//! written laid over it. The copy is replaced by newer ones while the transaction runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::runtime;
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::catalog::store::impact::schema_changed;
use quorate_planner::catalog::{CatalogSnapshot, IndexId, ObjectId};
use quorate_planner::error::SqlError;

use super::reading::Committed;

/// Above every version of a stored catalog.
const PRIVATE_VERSION: u64 = 1 << 62;

/// Rows of the catalog; `None` for one that is deleted.
pub type Rows = BTreeMap<Bytes, Option<Bytes>>;

/// A catalog after some rows were written.
pub fn with_rows<'a>(
    catalog: &CatalogSnapshot,
    rows: impl IntoIterator<Item = (&'a Bytes, &'a Option<Bytes>)>,
) -> Result<Arc<CatalogSnapshot>, SqlError> {
    catalog
        .with_rows(rows.into_iter().map(|(key, value)| (&key[..], value.as_deref())))
        .map(Arc::new)
}

/// The catalog of a transaction.
#[derive(Debug, Clone)]
pub struct CatalogView {
    /// The committed copy.
    pub base: Committed,
    /// The rows that the transaction has written.
    written: Option<Arc<Rows>>,
    /// The copy with those rows.
    pub(super) whole: Arc<CatalogSnapshot>,
    /// Indexes whose entries the transaction's snapshot may lack, so it does not read through them.
    pub unread: Vec<(ObjectId, IndexId)>,
    /// The catalog that statements use: the part for the session's database, without those indexes.
    pub catalog: Arc<CatalogSnapshot>,
}

impl CatalogView {
    /// The view of a transaction that has changed nothing.
    pub fn new(base: Committed, home: &DatabaseName) -> Self {
        let whole = base.catalog.clone();
        let catalog = base.catalog.of(home);
        Self { base, written: None, whole, unread: Vec::new(), catalog }
    }

    /// The rows that the transaction has written.
    pub(super) fn written(&self) -> impl Iterator<Item = (&Bytes, &Option<Bytes>)> {
        self.written.iter().flat_map(|rows| rows.iter())
    }

    /// The catalog of the session's database, as schema changes see it.
    pub(super) fn of_home(&self) -> Arc<CatalogSnapshot> {
        self.whole.of(self.catalog.home())
    }

    fn derive_catalog(&mut self) {
        self.catalog = self.of_home();
        if !Arc::ptr_eq(&self.whole, &self.base.catalog) || !self.unread.is_empty() {
            // Plans on system tables are valid for one version, which others must not share.
            let version =
                PRIVATE_VERSION | u64::try_from(runtime::random_u128() >> 66).unwrap_or_default();
            self.catalog =
                Arc::new(self.catalog.as_version(version).without_reading_by(&self.unread));
        }
    }

    /// Adds rows that the transaction writes.
    pub(super) fn write(&mut self, rows: &Rows) -> Result<(), SqlError> {
        self.whole = with_rows(&self.whole, rows)?;
        Arc::make_mut(self.written.get_or_insert_default()).extend(rows.clone());
        self.derive_catalog();
        Ok(())
    }

    /// Keeps statements from reading through these indexes.
    pub fn hide(&mut self, indexes: impl IntoIterator<Item = (ObjectId, IndexId)>) {
        self.unread.extend(indexes);
        self.derive_catalog();
    }

    /// Moves to a newer copy. `unheld` has the rows of the tables that the transaction holds, as
    /// they were before: it does not see its own holds.
    ///
    /// # Errors
    /// `40001` if the copy has a name that the transaction has given to another object, or if
    /// its database was dropped or renamed.
    pub(super) fn follow(&mut self, newest: Committed, unheld: &Rows) -> Result<(), SqlError> {
        let is_written =
            |key: &Bytes| self.written.as_ref().is_some_and(|written| written.contains_key(key));
        let whole = match newest.writes_since(&self.base) {
            _ if self.written.is_none() && unheld.is_empty() => Ok(newest.catalog.clone()),
            Some(writes) => {
                let others = writes.filter(|(key, _)| !is_written(key));
                with_rows(
                    &self.whole,
                    others.map(|(key, value)| (key, unheld.get(key).unwrap_or(value))),
                )
            }
            None => with_rows(&newest.catalog, unheld.iter().chain(self.written())),
        };
        let whole = whole.map_err(|_| schema_changed())?;
        let home = self.catalog.home().as_deref();
        if home.is_some() && whole.database_id(home) != self.whole.database_id(home) {
            return Err(schema_changed());
        }
        (self.whole, self.base) = (whole, newest);
        self.derive_catalog();
        Ok(())
    }
}
