//! `ANALYZE` and `VACUUM`.

use std::sync::Arc;

use quorate_planner::catalog::roles::On;
use quorate_planner::catalog::{CatalogSnapshot, TableDef};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::Maintenance;

use super::Admin;
use crate::executor::outcome::{Outcome, tag};

impl Admin<'_> {
    /// Gathers and stores statistics. As in PostgreSQL, tables of other owners are skipped.
    pub(crate) async fn maintenance(&mut self, asked: &Maintenance) -> Result<Outcome, SqlError> {
        let done = if asked.vacuums { "VACUUM" } else { "ANALYZE" };
        if asked.vacuums {
            self.restrictions.outside_a_block(done)?;
        }
        if !asked.analyzes {
            return Ok(tag(done));
        }
        self.gateway.ready().await?;
        let catalog = self.txn.catalog();
        let access = catalog.access();
        let role = self.privileges().role;
        for table in tables_of(&catalog, &asked.tables)? {
            let owner = access.owner(On::Object(table.id));
            if access.is_superuser(role) || access.has_rights_of(role, owner) {
                let table = TableDef::readable(&table);
                let analyzer = &self.gateway.analyzer;
                let committed = self.gateway.catalog.current();
                match self.txn.running() {
                    Ok(open) if committed.table_of_storage(table.storage_id).is_none() => {
                        analyzer.analyze_new(&table, &catalog, &open.txn).await?
                    }
                    _ => analyzer.analyze(&table, &catalog, false).await?,
                };
            } else if !asked.tables.is_empty() {
                let name = table.name.local();
                let message = format!("skipping \"{name}\" --- only its owner can analyze it");
                self.notices.warn(SqlState::WARNING, message);
            }
        }
        Ok(tag(done))
    }
}

/// The named tables with their partitions; all tables if `names` is empty.
fn tables_of(
    catalog: &CatalogSnapshot,
    names: &[QualifiedName],
) -> Result<Vec<Arc<TableDef>>, SqlError> {
    for name in names {
        if !catalog.is_taken(name) && !name.local().starts_with("pg_") {
            catalog.expect_table(name)?;
        }
    }
    let is_named = |table: &&Arc<TableDef>| {
        let parent =
            |table: &&Arc<TableDef>| catalog.table_by_id(table.partition_of.as_ref()?.parent);
        let mut line = std::iter::successors(Some(*table), parent);
        names.is_empty() || line.any(|table| names.contains(&table.name))
    };
    Ok(catalog.tables().filter(is_named).cloned().collect())
}
