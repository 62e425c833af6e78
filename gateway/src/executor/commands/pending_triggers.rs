//! Refuses the schema changes that PostgreSQL refuses on a table whose deferred triggers have not
//! run. Their rows would no longer exist, or no longer fit the table.

use std::collections::BTreeSet;

use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::tables::{Alteration, TableOp};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::names::QualifiedName;

use crate::executor::transaction::Open;

fn in_use(command: &str, table: &QualifiedName) -> SqlError {
    let table = table.local();
    let message = format!("cannot {command} \"{table}\" because it has pending trigger events");
    SqlError::new(SqlState::OBJECT_IN_USE, message)
        .with_hint("Fire them first with SET CONSTRAINTS ALL IMMEDIATE.")
}

/// Whether an alteration leaves the rows of its table alone, in PostgreSQL's view.
fn is_allowed(alteration: &Alteration) -> bool {
    matches!(
        alteration,
        Alteration::Rename(_)
            | Alteration::RenameColumn(..)
            | Alteration::RenameConstraint(..)
            | Alteration::SetSchema(_)
            | Alteration::Attach(..)
            | Alteration::Detach(_)
            | Alteration::AttachIndex(_)
            | Alteration::Only
            | Alteration::Descendants(_)
    )
}

/// The table that an `ALTER TABLE` or a `CREATE INDEX` needs to itself.
fn subject(op: &DdlOp) -> Option<QualifiedName> {
    match op {
        DdlOp::Table(TableOp::Alter { table, alterations, .. }) => {
            (!alterations.iter().all(is_allowed)).then(|| table.clone())
        }
        _ if matches!(op.tag(), "ALTER TABLE" | "CREATE INDEX") => op.existing_names().pop(),
        _ => None,
    }
}

/// The tables with deferred triggers that had not run when a statement began.
pub(super) struct PendingTriggers(BTreeSet<ObjectId>);

impl PendingTriggers {
    pub fn of(open: Option<&Open>) -> Self {
        Self(open.map(|open| open.deferred.tables_with_triggers()).unwrap_or_default())
    }

    /// Fails if a statement with these parts alters one of the tables, or its ancestor and so it.
    pub fn refuse_altered(
        &self,
        op: &DdlOp,
        parts: &[DdlOp],
        catalog: &CatalogSnapshot,
    ) -> Result<(), SqlError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let Some(root) = subject(op).and_then(|name| catalog.table(&name)) else { return Ok(()) };
        let altered = Vec::from_iter(parts.iter().filter_map(subject));
        let mut family = catalog.with_descendants(root).into_iter();
        let found = family.find(|table| {
            self.0.contains(&table.id) && (table.id == root.id || altered.contains(&table.name))
        });
        found.map_or(Ok(()), |table| Err(in_use(op.tag(), &table.name)))
    }

    /// Fails if one of the tables was truncated between two catalogs.
    pub fn refuse_truncated(&self, catalogs: [&CatalogSnapshot; 2]) -> Result<(), SqlError> {
        for id in &self.0 {
            if let [Some(old), Some(new)] = catalogs.map(|catalog| catalog.table_by_id(*id))
                && old.storage_id != new.storage_id
            {
                return Err(in_use("TRUNCATE", &old.name));
            }
        }
        Ok(())
    }
}
