//! The migration: lifts a catalog that an earlier release has stored to the definitions that all
//! other code expects. Nothing here does I/O, and no other crate knows the old forms.
//!
//! A catalog without a level means what it means to the release that has written it. Each reader of
//! one calls [`lift`], which is deterministic and idempotent, and whose rows mean the same to that
//! release. Once the cluster has the format of [`LEVEL`], one commit stores the rows of
//! [`complete`], and with them the level (rule D10).
//!
//! A definition that cannot be lifted stays as it is, with a warning. A table or a domain then
//! remains without `resolved`, and a view without `uses`.

pub mod backups;
mod defaults;
mod entries;
mod hidden;
pub mod meanings;
mod old_bodies;
pub mod regrouped;
mod respell;
mod review;
mod subscripts;
mod written;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_bind::SystemTables;
use quorate_catalog::databases::DatabaseName;
use quorate_catalog::databases::scopes::kept_in;
use quorate_catalog::kv::WriteOp;
use quorate_catalog::meanings::CURRENT;
use quorate_catalog::roles::AccessDef;
use quorate_catalog::store::change::after;
use quorate_catalog::store::codec::{self, Definition};
use quorate_catalog::{CatalogChange, CatalogSnapshot, TableDef, table_key};
use quorate_proto::{Feature, MIXED_FORMAT_MIN};
use quorate_txn::injected_bugs::Bug;
use quorate_types::error::{SqlError, SqlResult, SqlState};

pub use self::respell::FOLDING_SETTING;

/// The level of a catalog whose stored rows are lifted.
pub const LEVEL: u32 = Feature::CatalogLevel.format();

/// A whole catalog after some steps of the migration.
#[derive(Debug, Clone)]
pub struct Lifted {
    /// The result. It is the given pointer if nothing has changed, and has the same version.
    pub catalog: Arc<CatalogSnapshot>,
    /// The rows that differ from those of the given catalog, in the order of their keys.
    pub writes: Vec<WriteOp>,
    /// What the operator should know, such as the definitions that stay as they were.
    pub warnings: Vec<SqlError>,
}

/// Lifts a whole catalog that has no level. `origin` is the format that its cluster has jumped
/// from, or that of its backup, or else 45. Tables keep their versions.
pub fn lift(stored: &Arc<CatalogSnapshot>, origin: u32, system: &dyn SystemTables) -> Lifted {
    migrate(stored, |lifting| lifting.lift(origin, system))
}

/// Like [`lift`], with the steps that only a cluster of the newest format may store, and with the
/// level. Each table that changes gets its next version.
pub fn complete(stored: &Arc<CatalogSnapshot>, origin: u32, system: &dyn SystemTables) -> Lifted {
    migrate(stored, |lifting| {
        lifting.lift(origin, system);
        lifting.in_each_database(|catalog, change| review::review(catalog, CURRENT, change));
        if Bug::LevelWithoutRows.is_injected() {
            *lifting = Lifting::new(stored);
        }
        let mut changed = Vec::from_iter(lifting.catalog.tables().cloned());
        changed.retain(|table| lifting.rows.contains_key(&table_key(table.id)));
        let next = |table: &TableDef| TableDef { version: table.version + 1, ..table.clone() };
        lifting.put_tables(changed.iter().map(|table| next(table)));
        if stored.level().is_none() {
            lifting.step(None, forget_folding);
            lifting.add(Ok(vec![codec::put_level(LEVEL)]));
        }
    })
}

/// Whether lifting moves objects between rows. A schema change would store only one side of such a
/// move, so none may run until the level is stored.
pub fn moves_objects(stored: &CatalogSnapshot) -> bool {
    stored.access().objects().any(|row| entries::are_in(row))
        || stored.access().roles().any(|role| defaults::are_in(role))
}

fn warning(message: String) -> SqlError {
    SqlError::new(SqlState::WARNING, message)
}

/// Removes the setting by which 0.13.1 folds all letters of names. The texts are respelled by now.
fn forget_folding(whole: &CatalogSnapshot, change: &mut CatalogChange) -> SqlResult<()> {
    for row in whole.access().objects() {
        if row.settings.iter().any(|setting| setting.name == FOLDING_SETTING) {
            let mut row = AccessDef::clone(row);
            row.settings.retain(|setting| setting.name != FOLDING_SETTING);
            change.writes.push(codec::put_access(&row)?);
        }
    }
    Ok(())
}

/// Runs steps that know nothing of alterations. A table that is being altered has two definitions,
/// so the steps run once with each. All other objects are lifted beside the one before.
fn migrate(stored: &Arc<CatalogSnapshot>, steps: impl Fn(&mut Lifting)) -> Lifted {
    let altered = Vec::from_iter(stored.tables().filter(|table| table.before.is_some()));
    let mut lifting = Lifting::new(stored);
    lifting.put_tables(altered.iter().filter_map(|table| table.before.as_deref().cloned()));
    steps(&mut lifting);
    if !altered.is_empty() {
        let mut later = Lifting::new(stored);
        later.put_tables(
            altered.iter().map(|table| TableDef { before: None, ..TableDef::clone(table) }),
        );
        steps(&mut later);
        let joined = Vec::from_iter(altered.iter().filter_map(|table| {
            let version = table.before.as_ref()?.version;
            let before = TableDef::clone(lifting.catalog.table_by_id(table.id)?);
            let before = Some(Box::new(TableDef { version, ..before }));
            let new = TableDef::clone(later.catalog.table_by_id(table.id)?);
            Some(TableDef { before, version: table.version, ..new })
        }));
        lifting.put_tables(joined.into_iter());
        for table in altered {
            if lifting.catalog.table_by_id(table.id) == Some(table) {
                lifting.rows.remove(&table_key(table.id));
            }
        }
    }
    let Lifting { catalog, rows, warnings } = lifting;
    let catalog = if rows.is_empty() { Arc::clone(stored) } else { catalog };
    Lifted { catalog, writes: rows.into_values().collect(), warnings }
}

/// A whole catalog between two steps.
struct Lifting {
    catalog: Arc<CatalogSnapshot>,
    /// The last write of each row so far.
    rows: BTreeMap<Bytes, WriteOp>,
    warnings: Vec<SqlError>,
}

impl Lifting {
    fn new(stored: &Arc<CatalogSnapshot>) -> Self {
        Self { catalog: Arc::clone(stored), rows: BTreeMap::new(), warnings: Vec::new() }
    }

    /// The steps whose results mean the same to 0.13.1, in their order.
    fn lift(&mut self, origin: u32, system: &dyn SystemTables) {
        if self.catalog.level().is_some() || origin >= LEVEL {
            return;
        }
        self.step(None, entries::give_rows);
        self.step(None, defaults::move_to_databases);
        self.in_each_database(old_bodies::restore);
        self.in_each_database(|catalog, change| respell::words(catalog, origin, change));
        self.in_each_database(|catalog, change| respell::refused(catalog, system, change));
        for step in [written::domains, written::tables, written::views] {
            self.in_each_database(|catalog, change| written::run(step, catalog, system, change));
        }
        self.in_each_database(old_bodies::convert);
        self.in_each_database(|catalog, change| subscripts::qualify(catalog, system, change));
        self.in_each_database(|catalog, change| review::review(catalog, MIXED_FORMAT_MIN, change));
        self.in_each_database(|catalog, change| respell::moments(catalog, system, change));
    }

    fn in_each_database(
        &mut self,
        step: impl Fn(&CatalogSnapshot, &mut CatalogChange) -> SqlResult<()>,
    ) {
        let others = Vec::from_iter(self.catalog.databases().map(|name| Some(Arc::from(name))));
        for home in std::iter::once(None).chain(others) {
            self.step(Some(&home), &step);
        }
    }

    /// Takes a step in one database, or without one in the whole catalog.
    fn step(
        &mut self,
        home: Option<&DatabaseName>,
        step: impl Fn(&CatalogSnapshot, &mut CatalogChange) -> SqlResult<()>,
    ) {
        let catalog = home.map_or_else(|| Arc::clone(&self.catalog), |home| self.catalog.of(home));
        let mut change = CatalogChange::default();
        let done = step(&catalog, &mut change);
        let place = catalog.home().as_ref().map(|name| format!("database \"{name}\": "));
        for mut notice in change.notices {
            notice.message.insert_str(0, place.as_deref().unwrap_or_default());
            // Two reviews may find the same word.
            if !self.warnings.contains(&notice) {
                self.warnings.push(notice);
            }
        }
        let unversioned = |write: WriteOp| match codec::definition_in(&write)? {
            Some(Definition::Table(table)) if let Some(known) = catalog.table_by_id(table.id) => {
                codec::put_table(&TableDef { version: known.version, ..*table })
            }
            _ => Ok(write),
        };
        let writes = done.and_then(|()| change.writes.into_iter().map(unversioned).collect());
        self.add(writes.and_then(|writes| kept_in(catalog.home(), writes)));
    }

    fn put_tables(&mut self, tables: impl Iterator<Item = TableDef>) {
        self.add(tables.map(|table| codec::put_table(&table)).collect());
    }

    /// Adds the writes of a step. One that has failed is left out, since a node must still start.
    fn add(&mut self, writes: SqlResult<Vec<WriteOp>>) {
        let added = writes.and_then(|writes| {
            let change = CatalogChange { writes, ..CatalogChange::default() };
            if !change.writes.is_empty() {
                self.catalog = Arc::new(after(&self.catalog, &change)?);
            }
            self.rows.extend(change.writes.into_iter().map(|write| (write.key.clone(), write)));
            Ok(())
        });
        if let Err(error) = added {
            let message = format!("some definitions cannot be converted: {}", error.message);
            self.warnings.push(warning(message));
        }
    }
}
