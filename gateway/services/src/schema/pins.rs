//! A transaction's pin: its right to take snapshots and to commit with the definitions of the
//! relations that it uses (rule D4). The module `pin_table` has the rules.
//!
//! An existing snapshot stays readable with its catalog, because the data it sees is still stored.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_kvclient::intent::Hold;
use quorate_kvclient::snapshot::ReadRight;
use quorate_kvclient::table_locks::TableLock;
use quorate_planner::catalog::store::impact::schema_changed;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::TableMode;
use quorate_proto::{NodeEpoch, Timestamp};

use super::catalog::CatalogStore;
use super::pin_table::{PinState, PinTable};
use super::reading::Committed;

/// The most changed tables that are listed in the error of a transaction that they aborted.
const CHANGES_REPORTED_MAX: usize = 3;

const LOST_TRACK: &str = "this node lost track of schema changes while the transaction was running";

/// A transaction's pin; it ends when this and every [`Pin::hold`] are dropped.
pub struct Pin(Arc<Pinned>);

struct Pinned(PinRight);

impl Drop for Pinned {
    fn drop(&mut self) {
        let PinRight { store, id, .. } = &self.0;
        store.pins.lock().unpin(*id);
        store.unpinned.notify_waiters();
    }
}

impl CatalogStore {
    /// Opens the pin of a transaction, which uses no relation yet.
    pub fn pin(self: &Arc<Self>) -> Pin {
        let id = self.pins.lock().pin();
        Pin(Arc::new(Pinned(PinRight { store: self.clone(), id, epoch: 0 })))
    }
}

/// `40001`, with the used relations that have changed as detail.
fn overtaken(table: &PinTable, pin: &PinState) -> SqlError {
    let old = &table.catalog_of(pin).catalog;
    let new = &table.current.catalog;
    let change = |used: &TableLock| {
        let name = old.name_by_id(used.0)?.without_database();
        let what = if new.name_by_id(used.0).is_some() { "changed" } else { "dropped" };
        pin.is_disturbed((old, new), [used]).then(|| format!("\"{name}\" was {what}"))
    };
    let mut changes: Vec<String> =
        pin.uses.iter().filter_map(change).take(CHANGES_REPORTED_MAX).collect();
    changes.dedup();
    match changes.is_empty() {
        true if pin.has_lapsed => {
            let mut error = schema_changed();
            error.message = String::from(LOST_TRACK);
            error.with_detail("It could not read the catalog in time. No table need have changed.")
        }
        true => schema_changed(),
        false => schema_changed().with_detail(format!("Table {}.", changes.join(", table "))),
    }
}

impl Pin {
    /// Changes the pin's state.
    fn update<T>(&self, change: impl FnOnce(&mut PinState, &Committed) -> T) -> Option<T> {
        let PinRight { store, id, .. } = &self.0.0;
        let PinTable { open, current, .. } = &mut *store.pins.lock();
        open.get_mut(id).map(|pin| change(pin, current))
    }

    /// The right that the snapshots from now on need.
    pub fn right(&self) -> PinRight {
        PinRight { epoch: self.update(|pin, _| pin.epoch).unwrap_or_default(), ..self.0.0.clone() }
    }

    /// The newest catalog that the transaction may use.
    pub(crate) fn latest(&self) -> Committed {
        self.0.0.latest()
    }

    /// The version of that catalog.
    pub fn catalog_version(&self) -> u64 {
        self.latest().catalog.version()
    }

    /// Keeps the pin open beyond this handle.
    pub fn hold(&self) -> Hold {
        self.0.clone()
    }

    /// The relations that the transaction uses.
    pub fn uses(&self) -> Vec<TableLock> {
        self.update(|pin, _| pin.uses.iter().copied().collect()).unwrap_or_default()
    }

    /// Forgets uses whose work has been rolled back.
    pub fn forget(&self, uses: &[TableLock]) {
        self.update(|pin, _| uses.iter().for_each(|used| _ = pin.uses.remove(used)));
    }

    /// Frees a pin that is stuck only because of plain reads, which are over. Returns whether it
    /// was; the earlier rights then end.
    pub fn forget_reads(&self) -> bool {
        let PinRight { store, id, .. } = &self.0.0;
        store.pins.lock().forget_reads(*id)
    }

    /// Declares that the next hold of a table is the transaction's own.
    pub(super) fn will_hold(&self, table: ObjectId) {
        self.update(|pin, _| pin.holds.push(table));
    }

    /// Makes the pin stick when one of these reference tables is frozen or thawed. Returns `false`
    /// if `seen` is no longer the newest catalog.
    pub(super) fn watch(
        &self,
        tables: impl IntoIterator<Item = ObjectId>,
        seen: &CatalogSnapshot,
    ) -> bool {
        let watch = |pin: &mut PinState, current: &Committed| {
            (current.catalog.version() == seen.version()).then(|| pin.watched.extend(tables))
        };
        self.update(watch).flatten().is_some()
    }

    /// Gives up the right to commit, because a hold may have been another transaction's.
    pub(super) fn revoke(&self) {
        self.update(|pin, current| {
            pin.holds.clear();
            pin.stuck.get_or_insert_with(|| current.clone());
            (pin.is_revoked, pin.has_lapsed) = (true, true);
        });
    }

    /// Claims the right to commit writes and returns the commit's start (rule P6) and epoch (rule
    /// E8). From here on a barrier waits for the pin to end.
    ///
    /// # Errors
    /// `40001` if a newer version has revoked the right, `57P03` if the copy could not be refreshed
    /// in time.
    pub fn begin_commit(&self) -> Result<(Timestamp, NodeEpoch), SqlError> {
        let PinRight { store, id, .. } = &self.0.0;
        // Read before the checks: a process that is suspended after them continues with an old
        // start, which the ranges refuse once a barrier has raised their floors.
        let start = store.kv.clock().now();
        // Check under the lock that a barrier revokes with, so that one of the two sees the other.
        let mut table = store.pins.lock();
        let pin = table.open.get(id).ok_or_else(schema_changed)?;
        let lease = table.lease_of(table.catalog_of(pin));
        let is_good = lease.is_valid(&store.kv);
        if pin.is_revoked || pin.stuck.is_some() && !is_good {
            return Err(overtaken(&table, pin));
        }
        if !is_good {
            return Err(SqlError::new(
                SqlState::CANNOT_CONNECT_NOW,
                "this node cannot reach the catalog",
            )
            .with_detail("Without it, it cannot know whether tables have been changed."));
        }
        table.open.entry(*id).and_modify(|pin| pin.committing = Some(lease.epoch));
        Ok((start, lease.epoch))
    }
}

/// The right to take snapshots under a pin. It does not hold the pin open, and ends with it.
#[derive(Clone)]
pub struct PinRight {
    store: Arc<CatalogStore>,
    id: u64,
    epoch: u32,
}

impl PinRight {
    /// The store that the pin belongs to.
    pub fn store(&self) -> &Arc<CatalogStore> {
        &self.store
    }

    /// The relations that the transaction uses.
    pub fn uses(&self) -> Vec<TableLock> {
        let table = self.store.pins.lock();
        table.open.get(&self.id).map(|pin| pin.uses.iter().copied().collect()).unwrap_or_default()
    }

    /// Whether the pin has not ended.
    pub fn is_open(&self) -> bool {
        self.store.pins.lock().open.contains_key(&self.id)
    }

    /// The newest catalog that the transaction may use.
    pub(crate) fn latest(&self) -> Committed {
        let table = self.store.pins.lock();
        table.open.get(&self.id).map_or(&table.current, |pin| table.catalog_of(pin)).clone()
    }

    /// Adds the relations of a statement that was planned with the catalog `base`. Returns `false`
    /// if one of them has changed since.
    pub fn add_uses(&self, base: &Committed, uses: &[TableLock]) -> bool {
        let PinTable { open, current, .. } = &mut *self.store.pins.lock();
        let Some(pin) = open.get_mut(&self.id) else { return false };
        let latest = pin.stuck.as_ref().unwrap_or(current);
        // The change that a stuck pin has missed may have released its locks before its barrier.
        let is_outdated_write = |used: &TableLock| {
            used.1 == TableMode::RowExclusive
                && pin.is_disturbed((&base.catalog, &current.catalog), [used])
        };
        let is_usable = !(pin.is_disturbed((&base.catalog, &latest.catalog), uses)
            || pin.stuck.is_some() && uses.iter().any(is_outdated_write));
        pin.uses.extend(uses.iter().filter(|_| is_usable));
        is_usable
    }

    /// The error for a transaction that cannot go on with this right.
    pub fn refusal(&self) -> SqlError {
        let table = self.store.pins.lock();
        table.open.get(&self.id).map_or_else(schema_changed, |pin| overtaken(&table, pin))
    }
}

impl ReadRight for PinRight {
    fn is_valid(&self) -> bool {
        let table = self.store.pins.lock();
        let pin = table.open.get(&self.id).filter(|pin| pin.epoch == self.epoch && !pin.is_revoked);
        pin.is_some_and(|pin| table.lease_of(table.catalog_of(pin)).is_valid(&self.store.kv))
    }

    fn renew(&self) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async {
            if !self.store.is_fresh() {
                // The copy is stale, perhaps only because this node is busy.
                self.store.refresh().await?;
            }
            if self.is_valid() { Ok(()) } else { Err(self.refusal()) }
        })
    }
}

impl fmt::Debug for PinRight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PinRight({})", self.id)
    }
}
