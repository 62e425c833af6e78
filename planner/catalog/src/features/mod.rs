//! The [`Feature`] of the storage format that a change of the catalog needs.
//!
//! It is derived from what is stored, not from the statement. The patterns here name every field
//! and every variant, so a new one does not compile until someone has decided what it needs. A
//! field that is bound to `_` needs nothing: all nodes read it, or ignore it without harm.

mod functions;
mod objects;
mod tables;
mod types;

pub use quorate_proto::Feature;
use quorate_types::error::SqlResult;

use crate::meanings;
use crate::store::change::CatalogChange;
use crate::store::codec::{self, Definition, RowChange, catalog_span};
use crate::store::objects::Object;
use crate::store::snapshot::CatalogSnapshot;

/// The newest feature that something needs; `None` if every cluster that serves has it all.
type Needed = Option<Feature>;

fn newest<T>(all: impl IntoIterator<Item = T>, needed: impl Fn(T) -> Needed) -> Needed {
    all.into_iter().filter_map(needed).max()
}

fn row(row: &RowChange) -> Needed {
    match row {
        RowChange::Version(_) | RowChange::Placement(..) | RowChange::System(_) => None,
        RowChange::Level(level) => level.map(|_| Feature::CatalogLevel),
        RowChange::Role(_, role) => objects::role(role.as_ref()?),
        RowChange::Rights(_, access) => objects::access(access.as_ref()?),
        RowChange::Object(_, object) => match object.as_ref()? {
            Object::Table(def) => tables::table(def),
            Object::Type(def) => objects::user_type(def),
            Object::Collation(def) => objects::collation(def),
            Object::Sequence(def) => objects::sequence(def),
            Object::View(def) => objects::view(def),
            Object::Schema(def) => objects::schema(def),
            Object::Routine(def) => objects::routine(def),
            Object::Listed(def) => objects::listed(def),
        },
    }
}

impl CatalogChange {
    /// The newest feature among the definitions that the change stores in a catalog.
    ///
    /// # Errors
    /// `XX001` for a malformed definition.
    pub fn needs(&self, catalog: &CatalogSnapshot) -> SqlResult<Option<Feature>> {
        let span = catalog_span();
        let mut needed = None;
        for write in self.writes.iter().filter(|write| span.contains(&write.key)) {
            needed = needed.max(row(&RowChange::of(catalog, &write.key, write.value.as_deref())?));
        }
        Ok(needed)
    }

    /// Records that the nodes of a cluster's format compute the change's expressions.
    ///
    /// # Errors
    /// `XX001` for a malformed definition.
    pub fn record_format(&mut self, format: u32) -> SqlResult<()> {
        for write in self.writes.iter_mut().filter(|_| format < meanings::CURRENT) {
            if let Some(Definition::Table(mut table)) = codec::definition_in(write)? {
                table.recorded_formats().for_each(|recorded| *recorded = format.min(*recorded));
                *write = codec::put_table(&table)?;
            }
        }
        Ok(())
    }
}
