//! The level of the definitions that a backup takes, and that a restore brings.
//!
//! Until a cluster's format has the level, a backup has the definitions as they are stored, so all
//! nodes can restore it. A restore lifts them before its tables are visible.

use std::sync::Arc;

use quorate_planner::catalog::meanings::has_word;
use quorate_planner::catalog::{CatalogSnapshot, TableDef};
use quorate_planner::error::SqlError;
use quorate_planner::infoschema::System;
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::Restored;
use quorate_planner::types::enums::name_domain;
use quorate_planner::upgrade::backups::{Source, bind_queries, lift_backup};
use quorate_planner::upgrade::{LEVEL, complete};

use super::manifest::Manifest;

/// The formats of a cluster that takes a backup.
#[derive(Debug, Clone, Copy)]
pub(super) struct Formats {
    /// The cluster's format.
    pub present: u32,
    /// The format of its catalogs that have no level.
    pub origin: u32,
}

impl Formats {
    /// A stored catalog as a backup has it.
    pub fn saved(self, stored: Arc<CatalogSnapshot>) -> Arc<CatalogSnapshot> {
        match self.present >= LEVEL && stored.level().is_none() {
            true => complete(&stored, self.origin, &System).catalog,
            false => stored,
        }
    }
}

/// Lifts a manifest's definitions, which have the format `origin`, for a target with its format.
/// Returns the warnings about all of them.
pub(super) fn lift(
    manifest: &mut Manifest,
    origin: u32,
    (target, format): (&CatalogSnapshot, u32),
) -> Result<Vec<SqlError>, SqlError> {
    let Manifest { tables, definitions, folding, .. } = manifest;
    let tables = Vec::from_iter(tables.iter_mut().map(|table| &mut table.definition));
    let source = Source { format: origin, folding };
    let warnings = lift_backup(tables, definitions, source, format, &System);
    // The backup's domains may have the oids of the target's.
    for def in target.types().filter(|def| def.domain().is_some()) {
        name_domain(def.id.oid(), &def.name.without_database());
    }
    warnings
}

fn is_unbound(table: &TableDef) -> bool {
    table.materialized.as_ref().is_some_and(|query| query.uses.is_none())
}

/// The names of some tables, and of their indexes.
fn names_of<'t>(tables: impl Iterator<Item = &'t TableDef>) -> Vec<&'t QualifiedName> {
    let with_indexes =
        |table: &'t TableDef| table.indexes.iter().map(|index| &index.name).chain([&table.name]);
    tables.flat_map(with_indexes).collect()
}

/// Keeps the warnings that have one of these names as a word.
fn keep_about(warnings: &mut Vec<SqlError>, names: &[&QualifiedName]) {
    warnings.retain(|warning| names.iter().any(|name| has_word(&warning.message, name.local())));
}

/// The warnings of [`lift`] that concern what is left in a manifest. `saved` has its tables under
/// the names of the backup.
pub(super) fn selected_warnings(
    mut warnings: Vec<SqlError>,
    (manifest, saved): (&Manifest, &[TableDef]),
    wanted: &Restored,
) -> Vec<SqlError> {
    if matches!(wanted, Restored::All) && !saved.iter().any(is_unbound) {
        return warnings;
    }
    let is_selected = |id| manifest.tables.iter().any(|table| table.definition.id == id);
    // `bind_restored` warns of the unbound ones.
    let mut names = names_of(saved.iter().filter(|of| !is_unbound(of) && is_selected(of.id)));
    let others = &manifest.definitions;
    names.extend(others.views.iter().map(|def| &def.name));
    names.extend(others.types.iter().map(|def| &def.name));
    names.extend(others.routines.iter().map(|def| &def.name));
    keep_about(&mut warnings, &names);
    warnings
}

/// Binds the restored materialized views that are unbound in the whole catalog that has them.
/// Returns a warning for each that cannot be bound.
pub(super) fn bind_restored(
    whole: &CatalogSnapshot,
    tables: &mut [TableDef],
) -> Result<Vec<SqlError>, SqlError> {
    if !tables.iter().any(is_unbound) {
        return Ok(Vec::new());
    }
    let mut warnings = bind_queries(whole, tables, &System)?;
    keep_about(&mut warnings, &names_of(tables.iter().filter(|table| is_unbound(table))));
    Ok(warnings)
}
