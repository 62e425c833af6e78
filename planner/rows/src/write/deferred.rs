//! Runs the deferred checks of a transaction (`DEFERRABLE`, rule K3).
//!
//! A statement that violates such a constraint queues a check. Only the state at the commit counts:
//! if the parent row is still missing, no row may reference it. The transaction may have changed
//! the tables since, so each check looks its constraint up again.

use std::collections::HashMap;
use std::sync::Arc;

use quorate_catalog::tables::ForeignKeyDef;
use quorate_catalog::{CatalogSnapshot, IndexDef, TableDef};
use quorate_types::error::SqlResult;

use super::actions::{ActionPlans, without_parents};
use super::events::{Referenced, UniqueValues};
use super::foreign::ForeignKey;
use super::queue::{Check, Deferred};
use super::unique;
use crate::Run;

/// Runs `all` queued checks, or those that are no longer deferred.
///
/// # Errors
/// `23503`, `23505`, and the errors of triggers.
pub async fn check(deferred: &Deferred, all: bool, run: &Run) -> SqlResult<()> {
    let is_due = |firing: &crate::Firing| all || !deferred.defers_trigger(firing);
    // A trigger may queue further triggers and checks, and may defer them again.
    while let firings = deferred.take_triggers(is_due)
        && !firings.is_empty()
    {
        for firing in firings {
            let table = run.catalog.table_by_id(firing.trigger.table.id);
            let all = table.map(|table| run.catalog.row_triggers(table)).unwrap_or_default();
            if all.iter().any(|(_, def)| def.function == firing.trigger.def.function) {
                firing.run(run).await?;
            }
        }
    }
    if all {
        deferred.set(&[], false);
    }
    // Under READ COMMITTED, the checks see what was committed since the last statement.
    let txn = run.txn.latest().unwrap_or_else(|| Arc::clone(&run.txn));
    let run = &Run { txn, ..run.clone() };
    let checks = deferred.checks();
    let mut current_keys = HashMap::new();
    let mut due = Vec::new();
    for check in &checks {
        match check {
            Check::Trigger(_) | Check::Fired(_) => {}
            Check::Unique(queued) => {
                if let Some(current) = current_unique(queued, &run.catalog) {
                    unique::check(&current, run).await?;
                }
            }
            Check::Foreign(Referenced { foreign_key: earlier, key, cause, .. }) => {
                let current = current_keys.entry(Arc::as_ptr(earlier).addr());
                let current = current.or_insert_with(|| current_key(earlier, &run.catalog));
                let Some(foreign_key) = current.clone()? else { continue };
                if run.session.deferred().is_none_or(|modes| !modes.waits(&foreign_key)) {
                    let key = foreign_key.key_of_earlier(earlier, key)?;
                    due.push(Referenced::new(foreign_key, key, *cause)?);
                }
            }
        }
    }
    let plans = ActionPlans::default();
    for missing in without_parents(due, run).await? {
        if plans.has_children(&missing.foreign_key, &missing.key, run).await? {
            return Err(missing.violation());
        }
    }
    Ok(())
}

/// A check for its constraint as the catalog has it now, perhaps rebuilt; `None` if that was
/// dropped, or if a rewrite has converted the values and checked them all.
fn current_unique(queued: &UniqueValues, catalog: &CatalogSnapshot) -> Option<UniqueValues> {
    let earlier = &queued.table;
    let table = catalog.table_by_id(queued.table.id)?;
    // A type that changes in place keeps the encoding of its keys.
    let is_rewritten = earlier.storage_id != table.storage_id;
    let identity = |table: &TableDef, index: &IndexDef| {
        let ty = |column| Some(table.part(column)?.ty).filter(|_| is_rewritten);
        let types = index.columns.iter().map(|part| (part.column, ty(part.column)));
        (table.index_oid(index), Vec::from_iter(types))
    };
    let wanted = identity(earlier, earlier.index(queued.index)?);
    let mut deferrable = table.indexes.iter().filter(|index| index.deferred.is_some());
    let index = deferrable.find(|index| identity(table, index) == wanted)?.id;
    Some(UniqueValues { table: Arc::clone(table), index, ..queued.clone() })
}

/// A foreign key as the catalog has it now, perhaps renamed; `None` if it was dropped.
fn current_key(
    earlier: &ForeignKey,
    catalog: &CatalogSnapshot,
) -> SqlResult<Option<Arc<ForeignKey>>> {
    let tables = catalog.table_by_id(earlier.child.id).zip(catalog.table_by_id(earlier.parent.id));
    let Some((child, parent)) = tables else { return Ok(None) };
    let is_same = |def: &&ForeignKeyDef| {
        (def.parent, def.position, &def.columns, &def.parent_columns)
            == (parent.id, earlier.def.position, &earlier.def.columns, &earlier.def.parent_columns)
    };
    let candidates = child.foreign_keys.iter().filter(is_same);
    let def = candidates.max_by_key(|def| def.name == earlier.def.name);
    def.map(|def| ForeignKey::new(catalog, def, child, parent)).transpose()
}
