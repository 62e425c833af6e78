//! The end of a restore: one transaction makes all of its tables visible.

use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_kvclient::retry::retrying_idempotent;
use quorate_planner::catalog::databases::copies::Definitions;
use quorate_planner::catalog::store::codec;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::KvTxn;
use quorate_planner::names::QualifiedName;
use quorate_services::config::ANNOUNCE_TIMEOUT;
use quorate_services::schema::reading::{check_writes, read};

use super::import::Restores;
use super::markers::RestoreMarker;
use super::pausing::final_settings;

/// Fails if the name of a table or of one of its indexes is taken.
///
/// # Errors
/// `42P07`
pub fn check_names(catalog: &CatalogSnapshot, tables: &[TableDef]) -> Result<(), SqlError> {
    let indexes = |table: &TableDef| table.indexes.iter().map(|index| index.name.clone()).collect();
    for table in tables {
        let names: Vec<QualifiedName> = indexes(table);
        let taken = std::iter::once(&table.name).chain(&names).find(|name| catalog.is_taken(name));
        if let Some(name) = taken {
            let message = format!("relation \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message)
                .with_detail(format!("Table \"{}\" cannot be restored beside it.", table.name))
                .with_hint("Drop it first, or write RESTORE TABLE … AS another name."));
        }
    }
    Ok(())
}

impl Restores {
    /// Makes the restored tables visible. Returns `40003` if some nodes may not know them yet.
    ///
    /// # Errors
    /// `42P07` if a name was taken meanwhile, `55000` if the restore was given up.
    pub async fn reveal(
        self: Arc<Self>,
        marker: RestoreMarker,
        tables: Vec<TableDef>,
        others: Definitions,
    ) -> Result<Option<SqlError>, SqlError> {
        self.markers.check(&marker).await?;
        // An attempt sees whether an earlier one was committed.
        let version = retrying_idempotent(|| self.try_reveal(&marker, &tables, &others)).await?;
        Ok(self.schema.announce(Some(version), Vec::new(), ANNOUNCE_TIMEOUT).await.err())
    }

    async fn try_reveal(
        &self,
        marker: &RestoreMarker,
        tables: &[TableDef],
        others: &Definitions,
    ) -> Result<u64, SqlError> {
        let txn = Txn::begin(self.kv.clone(), true);
        let catalog = read(&txn).await?;
        if catalog.table_by_id(ObjectId(marker.first).unmarked()).is_some() {
            return Ok(catalog.version());
        }
        check_names(&catalog, tables)?;
        others.check_names(&catalog)?;
        marker.reveal(&txn).await?;
        // The tables' storage exists from this commit on.
        let storage_since = self.kv.clock().now();
        let put = |table: &TableDef| codec::put_table(&TableDef { storage_since, ..table.clone() });
        let mut writes = tables.iter().map(put).collect::<Result<Vec<_>, _>>()?;
        let system = final_settings(&others.system, &catalog.access().system);
        writes.extend(Definitions { system, ..others.clone() }.writes()?);
        writes.extend(self.schema.first_level(&catalog).await?);
        check_writes(&catalog, &writes)?;
        writes.into_iter().try_for_each(|write| txn.write(write))?;
        let version = catalog.version() + 1;
        txn.write(codec::put_version(version))?;
        txn.commit_writes().await?;
        Ok(version)
    }
}
