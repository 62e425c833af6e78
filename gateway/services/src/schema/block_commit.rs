//! The commit of a block's schema changes (rule D5). A change is a pure function of its statement
//! and a catalog. So the block applies its statements again to the newest catalog, and commits if
//! they give the same rows. It conflicts only with changes that would have altered its result.

use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::Txn;
use quorate_kvclient::statement_info::StatementInfo;
use quorate_kvclient::table_locks::TableLocks;
use quorate_planner::catalog::listed::publications::{self, partly_published};
use quorate_planner::catalog::store::codec::{level_key, object_in, put_table, put_version};
use quorate_planner::catalog::store::impact::{destroys, is_of_session, is_reshaped};
use quorate_planner::catalog::stream_records::StreamRecord;
use quorate_planner::catalog::{
    CatalogChange, CatalogSnapshot, ObjectId, TableDef, catalog_span, version_key,
};
use quorate_planner::ddl::DdlOp;
use quorate_planner::error::{Cause, SqlError, SqlState};
use quorate_planner::kv::{KvTxn as _, LockStrength, RowLock, WriteOp};
use quorate_planner::names::QualifiedName;
use quorate_planner::syntax::table_modes::TableMode;
use quorate_txn::injected_bugs::Bug;

use super::changer::SchemaChanger;
use super::holds::Holds;
use super::in_block::PendingSchema;
use super::operation::{Inputs, Operation};
use super::reading::{Committed, check_writes};
use super::view::{CatalogView, Rows, with_rows};

/// One change of a block, with all that is needed to compute it again.
#[derive(Debug)]
pub(super) struct Recorded {
    operation: Operation,
    /// Whether its role was in the catalog. An open cluster has sessions without one.
    has_role: bool,
    inputs: Inputs,
    /// The rows that it writes, without the version.
    pub rows: Rows,
}

/// The rows of the catalog that a change writes, without the version and the level.
pub(super) fn rows_of(change: &CatalogChange) -> Rows {
    let span = catalog_span();
    let marks = [version_key(), level_key()];
    let writes = change
        .writes
        .iter()
        .filter(|write| span.contains(&write.key) && !marks.contains(&write.key));
    writes.map(|write| (write.key.clone(), write.value.clone())).collect()
}

impl Recorded {
    /// Records an operation that has made a change of a catalog.
    pub fn new(
        operation: Operation,
        catalog: &CatalogSnapshot,
        inputs: Inputs,
        change: &CatalogChange,
    ) -> Self {
        let has_role = catalog.access().role(operation.role()).is_some();
        Self { operation, has_role, inputs, rows: rows_of(change) }
    }
}

pub(super) fn conflict(detail: String) -> SqlError {
    let message = "could not serialize access due to a concurrent schema change";
    SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
        .with_detail(detail)
        .caused_by(Cause::ConcurrentChange)
        .with_hint("The transaction might succeed if retried.")
}

/// Checks that a block's changes have the same result in the newest catalog.
fn replay(
    pending: &PendingSchema,
    holds: &Holds,
    newest: &CatalogSnapshot,
) -> Result<(), SqlError> {
    let changed = |name: &str| conflict(format!("\"{name}\" was changed by another transaction."));
    if let Some(table) =
        holds.tables().find(|table| newest.table_by_id(table.id).map(Arc::as_ref) != Some(table))
    {
        return Err(changed(table.name.local()));
    }
    let mut whole = with_rows(newest, &holds.unheld)?;
    if let Some((id, then)) =
        pending.dependencies.iter().find(|(id, then)| is_reshaped(then, &whole, **id))
    {
        return Err(changed(then.name_by_id(*id).map_or("a schema", QualifiedName::local)));
    }
    for recorded in &pending.changes {
        let Recorded { operation, has_role, inputs, rows } = &**recorded;
        let catalog = operation.scope(&whole);
        let tag = operation.op().map_or("The work on existing rows", DdlOp::tag);
        if *has_role && catalog.access().role(operation.role()).is_none() {
            return Err(conflict(format!("The role of {tag} was dropped.")));
        }
        match operation.apply(&catalog, *inputs) {
            Ok((change, _)) if rows_of(&change) == *rows => whole = with_rows(&whole, rows)?,
            Ok(_) => return Err(conflict(format!("{tag} would now have another result."))),
            Err(error) => {
                return Err(conflict(format!("{tag} would now fail: {}.", error.message)));
            }
        }
    }
    Ok(())
}

/// Makes the commit validate what a block has read of the tables whose values it destroys (rule
/// D7). `first_catalog` is that of its first snapshot.
///
/// # Errors
/// `40001` if it destroys a partition or a child that its reads of the parent may have missed.
pub fn keep_reads_of_destroyed(
    txn: &Txn,
    (pending, first_catalog): (&PendingSchema, &CatalogSnapshot),
    locks: &TableLocks,
) -> Result<(), SqlError> {
    let CatalogView { base, whole, .. } = &pending.view;
    let written = pending.view.written().filter_map(|(key, _)| object_in(key));
    for table in written.filter_map(|id| base.catalog.table_by_id(id)) {
        if destroys(table, whole.table_by_id(table.id))
            && !is_of_session(&base.catalog, table.id)
            && !Bug::UnseenDestroyed.is_injected()
        {
            let was_attached = |table: &Arc<TableDef>| {
                first_catalog.table_by_id(table.id).is_some_and(|then| {
                    then.partition_of == table.partition_of && then.parents == table.parents
                })
            };
            let is_below = |of: &TableDef| of.partition_of.is_some() || !of.parents.is_empty();
            let line = base.catalog.with_parents(table).into_iter();
            let mut line = line.chain(base.catalog.ancestors(table));
            if !txn.takes_snapshot() && line.any(|table| is_below(table) && !was_attached(table)) {
                let name = table.name.without_database();
                let kind = if table.parents.is_empty() { "Partition" } else { "Child table" };
                return Err(conflict(format!("{kind} \"{name}\" is newer than the snapshot.")));
            }
            txn.keep_reads_in(table.spans(), locks.excludes_writers_since(table.id))?;
        }
    }
    Ok(())
}

/// Tells the stream of changes which tables a block has copied into new storage without writing to
/// them (rule O5). Every write locks its table, or an ancestor of that. `newest` is the catalog
/// that the commit follows. The writes to a table that `is_described` have records instead.
///
/// # Errors
/// `0A000` if a publication could not send the rows of another such table anew.
pub(super) fn record_rewrites(
    txn: &Txn,
    (pending, newest): (&PendingSchema, &Arc<CatalogSnapshot>),
    locks: &TableLocks,
    is_described: impl Fn(ObjectId) -> bool,
) -> Result<(), SqlError> {
    let CatalogView { base, whole, .. } = &pending.view;
    let held = locks.held();
    for id in pending.view.written().filter_map(|(key, _)| object_in(key)) {
        let Some((old, new)) = base.catalog.table_by_id(id).zip(whole.table_by_id(id)) else {
            continue;
        };
        let is_copy = old.storage_id != new.storage_id
            && old.recorded.truncations == new.recorded.truncations;
        if !is_copy || !new.is_publishable() {
            continue;
        }
        let mut line =
            std::iter::once(old).chain(base.catalog.ancestors(old)).chain(whole.ancestors(new));
        let is_partial = |catalog: &Arc<CatalogSnapshot>| {
            let catalog = catalog.of(&new.name.database().map(Arc::from));
            let needed = [publications::Operation::Insert, publications::Operation::Delete];
            catalog.table_by_id(id).is_some_and(|table| catalog.publishes_without(table, &needed))
        };
        if is_described(id)
            || !line.any(|table| held.contains(&(table.id, TableMode::RowExclusive)))
        {
            let database = whole.database_id(new.name.database());
            txn.write(StreamRecord::Rewritten(id).put(database, &new.storage_id.0.to_be_bytes()))?;
        } else if is_partial(whole) || is_partial(newest) {
            return Err(partly_published("a rewrite together with a change of rows", new));
        }
    }
    Ok(())
}

/// Waits for the turn to change the catalog. Returns a handle of the transaction that sees all
/// earlier changes. The lock only makes committers queue: each also writes the row.
pub(super) async fn take_turn(txn: &Txn, session: u64) -> Result<Txn, SqlError> {
    let txn = txn.with_info(StatementInfo { session, ..StatementInfo::default() });
    txn.lock_key(version_key(), RowLock::of_write(LockStrength::Update)).await?;
    Ok(txn.seeing_now())
}

impl SchemaChanger {
    /// Adds a block's schema changes to its writes, right before its commit. Returns the catalog
    /// that they follow, whose version they raise by one.
    ///
    /// # Errors
    /// `40001` if a concurrent change conflicts with them.
    pub async fn write_changes(
        &self,
        (txn, session): (&Txn, u64),
        pending: &PendingSchema,
        holds: &Holds,
    ) -> Result<Committed, SqlError> {
        let copy = self.catalog.committed();
        let txn = take_turn(txn, session).await?;
        let base = copy.updated(&txn).await?;
        let newest = &base.catalog;
        let is_first = !pending.is_rebased
            && holds.count() == 0
            && Arc::ptr_eq(newest, &pending.view.base.catalog);
        if !is_first && !Bug::ChangesUnreplayed.is_injected() {
            replay(pending, holds, newest)?;
        }
        let write = |(key, value): (&Bytes, &Option<Bytes>)| WriteOp {
            key: key.clone(),
            value: value.clone(),
            must_be_absent: false,
        };
        let writes = Vec::from_iter(pending.view.written().map(write));
        check_writes(newest, &writes)?;
        writes.into_iter().try_for_each(|write| txn.write(write))?;
        for held in holds.tables() {
            // The block has not seen the version that its hold took.
            if let Some(table) = pending.view.whole.table_by_id(held.id) {
                let version = table.version.max(held.version + 1);
                txn.write(put_table(&TableDef { version, ..TableDef::clone(table) })?)?;
            }
        }
        if let Some(level) = self.first_level(newest).await? {
            txn.write(level)?;
        }
        txn.write(put_version(newest.version() + 1))?;
        Ok(base)
    }
}
