//! Prepared transactions outlive the pins that a barrier waits for. A change that relies on the end
//! of older writers therefore also waits for those transactions (rule P20).

use std::collections::BTreeSet;

use quorate_kvclient::prepared::Prepared;
use quorate_kvclient::table_locks::LockHost as _;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::SqlResult;
use quorate_txn::injected_bugs::Bug;

use super::changer::SchemaChanger;
use super::step_locks::Locker;

impl SchemaChanger {
    /// The prepared transactions that have written some tables under a catalog before a version,
    /// each with such a table. After the barrier of that version, no more are prepared.
    pub(super) async fn prepared_writers(
        &self,
        tables: &[ObjectId],
        version: u64,
    ) -> SqlResult<Vec<(ObjectId, Prepared)>> {
        let catalog = self.catalog.current();
        let mut family = BTreeSet::from_iter(tables.iter().copied());
        for table in tables.iter().filter_map(|id| catalog.table_by_id(*id)) {
            family.extend(catalog.with_partitions(table).iter().map(|member| member.id));
            family.extend(catalog.ancestors(table).map(|member| member.id));
        }
        let is_older = |prepared: &Prepared| {
            prepared.catalog_version < version && !Bug::PreparedTablesOverlooked.is_injected()
        };
        let with_table = |prepared: Prepared| {
            Some((*family.iter().find(|table| prepared.writes(**table))?, prepared))
        };
        let all = self.barrier.prepared().await?;
        Ok(all.into_iter().filter(is_older).filter_map(with_table).collect())
    }

    /// Waits until those transactions are decided, within the session's limits.
    pub(super) async fn outwait_prepared(
        &self,
        (tables, version): (&[ObjectId], u64),
        locker: &Locker,
    ) -> SqlResult<()> {
        let wait = async {
            for (table, prepared) in self.prepared_writers(tables, version).await? {
                locker.locks.wait_for_prepared(table, &prepared).await?;
            }
            Ok(())
        };
        Box::pin(locker.locks.limited(&locker.info, wait)).await?
    }
}
