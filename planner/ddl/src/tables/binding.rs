//! The default of `binding_constraints`: a table's first constraints bind, until its last ones go.

use std::collections::BTreeSet;

use quorate_catalog::tables::places::Places;
use quorate_catalog::{CatalogSnapshot, TableDef};

use super::TableOp;
use super::options::TableOptions;
use crate::statement::DdlOp;
use crate::views::ViewOp;

/// The constraints of a table and of its tenants.
fn localities<'a>(of_table: Option<&'a String>, places: &'a Places) -> BTreeSet<&'a String> {
    places.tenants.values().filter_map(|at| at.constraints.as_ref()).chain(of_table).collect()
}

impl TableOptions {
    /// Fills in the default. Returns the constraints that come to bind.
    fn default_binding(&mut self, before: Option<&TableDef>) -> Vec<String> {
        let old_places = before.map(|table| table.places.clone()).unwrap_or_default();
        let old_constraints = before.and_then(|table| table.constraints.as_ref());
        let old = localities(old_constraints, &old_places);
        let mut places = old_places.clone();
        self.places.apply(&mut places);
        let new =
            localities(self.constraints.as_ref().map_or(old_constraints, Option::as_ref), &places);
        if old.is_empty() != new.is_empty() {
            self.places.is_binding.get_or_insert(old.is_empty());
        }
        let binds = self.places.is_binding.unwrap_or(old_places.is_binding);
        let is_new = |at: &&String| binds && !(old_places.is_binding && old.contains(at));
        new.into_iter().filter(is_new).cloned().collect()
    }
}

/// A statement that places a table.
pub struct Placing {
    /// The statement, with the default of `binding_constraints` filled in.
    pub op: DdlOp,
    /// The constraints that come to bind.
    pub bound: Vec<String>,
    /// Whether the statement itself has said that they bind.
    pub is_explicit: bool,
    /// The table's number of replicas, unless it is the cluster's.
    pub replicas: Option<u32>,
}

impl DdlOp {
    /// Fills in the default of `binding_constraints`, if the statement places a table.
    pub fn placing(&self, catalog: &CatalogSnapshot) -> Option<Placing> {
        let mut op = matches!(self, Self::Table(_) | Self::View(_)).then(|| self.clone())?;
        let (options, before) = match &mut op {
            Self::Table(TableOp::Create { name, options, .. }) if !catalog.is_taken(name) => {
                (options, None)
            }
            Self::Table(TableOp::SetOptions { table, options, .. }) => {
                (options, Some(&**catalog.table(table)?))
            }
            Self::View(ViewOp::Create(relation)) => (&mut relation.storage, None),
            _ => return None,
        };
        let is_explicit = options.places.is_binding.is_some();
        let replicas = options.replicas.unwrap_or_else(|| catalog.replicas_of(before?));
        let bound = options.changes_placement().then(|| options.default_binding(before))?;
        Some(Placing { op, bound, is_explicit, replicas })
    }
}
