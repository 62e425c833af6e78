//! What a statement does before it uses its relations: it waits for their table locks (rule W2),
//! adds them to the transaction's pin, and checks that its snapshot can be read by their
//! definitions (rule D4).

use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::statement_info::StatementInfo;
use quorate_kvclient::table_locks::{TableLock, TableLocks};
use quorate_kvclient::{Txn, runtime};
use quorate_planner::catalog::store::impact::{AtOldSnapshot, at_old_snapshot, schema_changed};
use quorate_planner::catalog::{
    CatalogSnapshot, IndexId, IndexState, Link, ObjectId, TableDef, decode_table, table_key,
};
use quorate_planner::ddl::messages;
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn, ScanRequest, TableMode, Unread};
use quorate_services::schema::catalog::CatalogStore;
use quorate_services::schema::pins::PinRight;
use quorate_services::schema::view::CatalogView;

use crate::config::{UNLOCKED_CHANGE_POLL_MAX, UNLOCKED_CHANGE_TIMEOUT};
use crate::executor::advisory::Advisory;

/// Whether a schema change keeps writers away from a table.
pub(crate) fn is_closed(table: &TableDef) -> bool {
    table.before.is_some()
        || table.held
        || table.indexes.iter().any(|index| index.state == IndexState::Building)
}

/// Whether [`Usage::take`] has nothing to do for some relations but to lock and pin them.
pub(crate) fn are_ordinary(catalog: &CatalogSnapshot, relations: &[TableLock]) -> bool {
    relations.iter().all(|(id, mode)| {
        catalog.table_by_id(*id).is_none_or(|table| {
            let must_wait = *mode == TableMode::RowExclusive && is_closed(table);
            table.check_usable().is_ok() && table.partitioning.is_none() && !must_wait
        })
    })
}

/// Waits for a change of a table that no lock stands for: its gateway has died, or the change is
/// being rolled back.
///
/// # Errors
/// As for a table lock; `55006` if the change goes on for too long.
pub(crate) async fn wait_for_change(
    (store, locks): (&CatalogStore, &TableLocks),
    table: &TableDef,
    goes_on: fn(&TableDef) -> bool,
    info: &StatementInfo,
) -> Result<(), SqlError> {
    let poll = async {
        let mut pause = Duration::from_millis(2);
        while store.refresh().await?.table_by_id(table.id).is_some_and(|table| goes_on(table)) {
            runtime::pause(pause).await;
            pause = (pause * 2).min(UNLOCKED_CHANGE_POLL_MAX);
        }
        Ok(())
    };
    let ended = locks.limited(info, runtime::within(UNLOCKED_CHANGE_TIMEOUT, poll)).await?;
    ended.unwrap_or_else(|| Err(messages::under_way(&table.name)))
}

/// Whether a statement can run as it was planned.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Entered {
    /// The plan is good.
    Ready,
    /// The statement must be planned again with a newer catalog.
    Outdated,
    /// The same without these indexes, which are newer than its snapshot.
    Without(Vec<(ObjectId, IndexId)>),
}

/// The locks and the pin of a transaction.
#[derive(Debug, Clone)]
pub(crate) struct Usage {
    pub locks: Arc<TableLocks>,
    pub advisory: Arc<Advisory>,
    pub pin: PinRight,
    /// The committed catalog when the transaction took its first snapshot.
    pub first_catalog: Arc<CatalogSnapshot>,
}

async fn is_empty(txn: &dyn KvTxn, table: &TableDef) -> Result<bool, SqlError> {
    let mut left = Unread::new(table.spans());
    while let Some(span) = left.pop() {
        let page = txn.scan(ScanRequest { rows_max: Some(1), ..ScanRequest::all(span) }).await?;
        if !page.rows.is_empty() {
            return Ok(false);
        }
        left.resume(page.resume);
    }
    Ok(true)
}

/// Whether the rows that are written under a later definition can be read with an earlier one.
fn keeps_columns(earlier: &Arc<TableDef>, later: &Arc<TableDef>) -> bool {
    let later = TableDef::readable(later);
    TableDef::readable(earlier).columns.iter().all(|column| {
        later.column(column.id).is_some_and(|kept| {
            (&kept.name, kept.ty, kept.hidden) == (&column.name, column.ty, column.hidden)
                && (column.nullable || !kept.nullable)
        })
    })
}

impl Usage {
    /// Whether the view is still the newest catalog here.
    pub fn is_newest(&self, view: &CatalogView) -> bool {
        self.pin.store().is_current(&view.base)
    }

    /// Whether a statement that has its locks would read rows whose columns are newer than its
    /// view. Such a change disturbs no pin, because the lock of an earlier use keeps it away.
    /// `snapshot` is `None` if the statement is about to take one.
    pub async fn misses_columns(
        &self,
        view: &CatalogView,
        relations: &[TableLock],
        snapshot: Option<&dyn KvTxn>,
    ) -> Result<bool, SqlError> {
        let newest = self.pin.store().current();
        for (id, _) in relations {
            let tables = view.base.catalog.table_by_id(*id).zip(newest.table_by_id(*id));
            let Some((known, _)) = tables.filter(|(known, new)| !keeps_columns(known, new)) else {
                continue;
            };
            let Some(snapshot) = snapshot else { return Ok(true) };
            // This read also keeps the snapshot from moving past the change.
            if let Some(row) = snapshot.get(vec![table_key(*id)]).await?.pop().flatten()
                && let seen = Arc::new(decode_table(&row)?)
                && seen.version > known.version
                && !keeps_columns(known, &seen)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Locks and pins the relations of a statement that was planned in a view. Returns `false` if
    /// one of them has changed since.
    pub async fn take(
        &self,
        view: &CatalogView,
        relations: &[TableLock],
        (info, is_read_only): (impl Fn() -> StatementInfo, bool),
    ) -> Result<bool, SqlError> {
        if !self.locks.try_lock(relations) {
            Box::pin(self.locks.lock(relations, &info())).await?;
            // A read-only block keeps its certain snapshot (rule R10).
            if !is_read_only {
                self.advisory.note_grant();
            }
        }
        let catalog = &view.catalog;
        for table in relations.iter().filter_map(|(id, _)| catalog.table_by_id(*id)) {
            table.check_usable()?;
            if table.partitioning.is_some() && catalog.damaged().next().is_some() {
                catalog.with_partitions(table).iter().try_for_each(|table| table.check_usable())?;
            }
        }
        let may_be_closed = |table: &&Arc<TableDef>| {
            (is_closed(table) || table.partitioning.is_some())
                && catalog.linked(Link::Unfinished).next().is_some()
        };
        let written = relations.iter().filter(|(_, mode)| *mode == TableMode::RowExclusive);
        let written = written.filter_map(|(id, _)| catalog.table_by_id(*id)).filter(may_be_closed);
        let closed =
            written.flat_map(|table| catalog.with_partitions(table)).find(|table| is_closed(table));
        if let Some(table) = &closed {
            Box::pin(wait_for_change((self.pin.store(), &self.locks), table, is_closed, &info()))
                .await?;
            return Ok(false);
        }
        Ok(self.pin.add_uses(&view.base, relations))
    }

    /// Checks that a snapshot which is older than the view can be read with its definitions. If it
    /// cannot, the snapshot of `txn` moves to the present; another one cannot.
    ///
    /// # Errors
    /// `40001` if the snapshot cannot move.
    pub async fn check_snapshot(
        &self,
        view: &CatalogView,
        relations: &[TableLock],
        (txn, snapshot): (&Txn, &dyn KvTxn),
        may_hide: bool,
    ) -> Result<Entered, SqlError> {
        txn.heed_grants();
        let base = &view.base;
        let of = |(id, mode): &TableLock| {
            Some((base.catalog.with_partitions(base.catalog.table_by_id(*id)?), *mode))
        };
        let tables = relations
            .iter()
            .filter_map(of)
            .flat_map(|(all, mode)| all.into_iter().map(move |table| (table, mode)));
        let mut hidden = Vec::new();
        for (table, mode) in tables.collect::<Vec<_>>() {
            let (is_readable, should_move) = match at_old_snapshot(&self.first_catalog, &table) {
                AtOldSnapshot::Without(indexes) => {
                    // Constraints are checked through indexes whether or not queries avoid them.
                    let checks = mode != TableMode::AccessShare && !indexes.is_empty();
                    let has_key = indexes
                        .iter()
                        .filter_map(|id| table.index(*id))
                        .any(|index| index.is_declared_unique());
                    let new = indexes.into_iter().map(|index| (table.id, index));
                    hidden.extend(new.filter(|index| !view.unread.contains(index)));
                    ((may_hide || hidden.is_empty()) && !(checks && has_key), checks)
                }
                AtOldSnapshot::Absent => (is_empty(snapshot, &table).await?, false),
                AtOldSnapshot::Unreadable => (false, true),
            };
            if (should_move || !is_readable)
                && snapshot.read_ts() < base.changed_at
                && !txn.takes_snapshot()
            {
                txn.move_to_now().await?;
            }
            if snapshot.read_ts() >= base.changed_at {
                return Ok(Entered::Ready);
            }
            if !is_readable {
                let name = table.name.without_database();
                return Err(schema_changed().with_detail(format!("Table \"{name}\" was changed.")));
            }
        }
        Ok(if hidden.is_empty() { Entered::Ready } else { Entered::Without(hidden) })
    }
}

/// What the statements inside a statement need to use their relations.
#[derive(Debug, Clone)]
pub(crate) struct NestedUsage {
    pub usage: Usage,
    pub view: CatalogView,
    pub txn: Arc<Txn>,
    pub info: StatementInfo,
    pub is_read_only: bool,
}

impl NestedUsage {
    /// Whether the catalog has changed, and a new snapshot or a lock must show that (rule R7). The
    /// statements that are running keep their catalog if one of their tables has changed.
    pub fn needs_newer_catalog(&self) -> bool {
        let Self { usage, view, txn, .. } = self;
        if usage.is_newest(view)
            || !(txn.takes_snapshot() || txn.heeded_grant() > Some(view.base.read_at))
        {
            return false;
        }
        let newest = usage.pin.store().current();
        let is_same =
            |(id, _): &TableLock| view.base.catalog.table_by_id(*id) == newest.table_by_id(*id);
        usage.pin.is_open() && usage.pin.uses().iter().all(is_same)
    }

    /// Returns `false` if the statement must be planned again. `outer` is given if it reads the
    /// snapshot of the statement around it.
    pub async fn enter(
        &self,
        relations: &[TableLock],
        outer: Option<&dyn KvTxn>,
    ) -> Result<bool, SqlError> {
        let Self { usage, view, txn, info, is_read_only } = self;
        // A cursor or a large load may outlast its transaction.
        if txn.as_of().is_some() || !usage.pin.is_open() {
            return Ok(true);
        }
        txn.refuse_to_wait(|| !usage.locks.try_lock(relations))?;
        if !usage.take(view, relations, (|| info.clone(), *is_read_only)).await? {
            return Ok(false);
        }
        let snapshot = outer.or_else(|| (!txn.takes_snapshot()).then_some(&**txn as &dyn KvTxn));
        if !usage.is_newest(view)
            && Box::pin(usage.misses_columns(view, relations, snapshot)).await?
        {
            return Ok(false);
        }
        if let Some(snapshot) =
            snapshot.filter(|snapshot| snapshot.read_ts() < view.base.changed_at)
        {
            usage.check_snapshot(view, relations, (txn, snapshot), false).await?;
        }
        Ok(true)
    }
}

/// Releases the session's table locks when it is dropped.
pub(crate) struct LocksOfTransaction(pub Arc<TableLocks>);

impl Drop for LocksOfTransaction {
    fn drop(&mut self) {
        self.0.release();
    }
}
