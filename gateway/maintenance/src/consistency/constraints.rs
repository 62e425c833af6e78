//! Checks the rows of a table against the constraints that no index enforces by itself.

use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_planner::catalog::tables::ForeignKeyDef;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef, partitions};
use quorate_planner::error::{SqlResult, SqlState};
use quorate_planner::plan::Planner;
use quorate_planner::stored_rows::validate::Violation;
use quorate_services::jobs;

use super::findings::{Finding, KEYS_MAX, Pace};

/// The check of one table at one snapshot.
pub(super) struct ConstraintCheck<'a> {
    pub planner: &'a Planner,
    pub table: &'a Arc<TableDef>,
    pub catalog: &'a Arc<CatalogSnapshot>,
    pub txn: &'a Arc<Txn>,
    pub pace: &'a Pace,
}

impl ConstraintCheck<'_> {
    /// Checks all constraints. The tables in `checked` get a check of their own.
    pub async fn run(&self, checked: &[ObjectId]) -> SqlResult<Vec<Finding>> {
        let table = self.table;
        let mut findings = Vec::new();
        for key in &self.foreign_keys(checked) {
            let Some(referenced) = self.catalog.table_by_id(key.parent) else { continue };
            let problem = format!("table \"{}\" has no such key", referenced.name.dotted());
            findings.extend(self.seek(Violation::Orphan(key), &key.name, &problem).await?);
        }
        for parent in self.catalog.ancestors(table).take(1) {
            let problem = format!("the partition lacks this key of \"{}\"", parent.name.dotted());
            let missing = partitions::keys::missing(table, parent).into_iter();
            let missing = missing.filter(|key| !key.is_being_built());
            findings.extend(
                missing.map(|key| Finding::difference(None, &problem).in_part(&key.name.dotted())),
            );
        }
        // Each partition has the remaining constraints itself.
        if table.partitioning.is_some() {
            return Ok(findings);
        }
        for check in table.checks.iter().filter(|check| check.valid) {
            let problem = "the row violates the check constraint";
            findings.extend(self.seek(Violation::Check(&check.sql), &check.name, problem).await?);
        }
        for index in table.indexes.iter().filter(|index| !index.is_being_built()) {
            let (sought, problem) = match index.searched_exclusion() {
                Some(_) => (Violation::Conflict(index), "rows violate the exclusion constraint"),
                None if index.deferred.is_some() => {
                    (Violation::Duplicate(index), "several rows have this key")
                }
                None => continue,
            };
            findings.extend(self.seek(sought, &index.name.dotted(), problem).await?);
        }
        if table.partition_of.is_some() {
            let problem = "the row does not belong into this partition";
            findings.extend(self.seek(Violation::Bound, table.name.local(), problem).await?);
        }
        Ok(findings)
    }

    /// The valid foreign keys of the table and its ancestors that no other check covers.
    fn foreign_keys(&self, checked: &[ObjectId]) -> Vec<ForeignKeyDef> {
        let mut keys = self.table.foreign_keys.clone();
        for ancestor in self.catalog.ancestors(self.table) {
            for key in self.catalog.foreign_keys_like(&ancestor.name, self.table) {
                if checked.contains(&ancestor.id) {
                    keys.retain(|known| known.name != key.name);
                } else if keys.iter().all(|known| known.name != key.name) {
                    keys.push(key);
                }
            }
        }
        keys.retain(|key| key.valid);
        keys
    }

    async fn seek(
        &self,
        sought: Violation<'_>,
        name: &str,
        problem: &str,
    ) -> SqlResult<Vec<Finding>> {
        let keys =
            self.planner.violations((self.table, sought), self.catalog, self.txn.clone(), KEYS_MAX);
        let findings = match jobs::unless_canceled(keys).await {
            Ok(keys) => keys.into_iter().map(|key| Finding::difference(key, problem)).collect(),
            Err(error) if error.sqlstate == SqlState::QUERY_CANCELED => return Err(error),
            Err(error) => vec![Finding::unchecked(&error.message)],
        };
        self.pace.step(0).await?;
        Ok(findings.into_iter().map(|finding| finding.in_part(name)).collect())
    }
}
