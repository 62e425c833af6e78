//! The gateway's copy of the catalog, and its side of the barrier that keeps schema changes and
//! running transactions apart.
//!
//! Some schema changes must not overlap with older transactions: an old writer would not maintain a
//! new index. Such a change asks every gateway for a *barrier*: adopt the newer version, and answer
//! when no transaction that is [pinned](super::pins) to an older one can commit writes or take
//! another snapshot. An unreachable gateway loses those rights on its own, because a version is
//! only valid with the liveness epoch in which it was read (rule E7).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use quorate_kvclient::copies::{Lease, TableCopy};
use quorate_kvclient::retry::retrying;
use quorate_kvclient::{KvClient, Txn, runtime};
use quorate_planner::catalog::{
    CatalogSnapshot, Link, TableDef, catalog_span, decode_version, version_key,
};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{KvTxn, Span};
use quorate_proto::{NodeEpoch, Placements, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::table_prefix;
use tokio::sync::Notify;

use super::before_epochs;
use super::past::PastCopies;
use super::pin_table::PinTable;
use super::reading::Committed;
use crate::config::{
    BARRIER_GRACE, BARRIER_POLL_INTERVAL, FORMAT_POLL_INTERVAL, REPAIR_WINDOW, UPGRADE_WAIT,
};

/// The catalog as this gateway knows it.
///
/// # Invariants
/// * The version never decreases.
/// * A pin with an older version than a finished barrier's commits nothing.
/// * A snapshot is read with a catalog that has every schema change acknowledged before it.
/// * A commit begins only while the lease of its pin's version is valid.
/// * A pin whose commit has begun is open until no copy of that commit can be admitted.
pub struct CatalogStore {
    pub(super) kv: Arc<KvClient>,
    pub(super) gc_window: Duration,
    /// The same copy as in `pins`, for readers that need no pin.
    current: RwLock<Committed>,
    pub(super) past: PastCopies,
    has_groups: AtomicBool,
    has_references: AtomicBool,
    /// The placements, and the stamp of their catalog. Storage parameters raise no version.
    placements: Mutex<((u64, u64), Arc<Placements>)>,
    pub(super) pins: Mutex<PinTable>,
    pub(super) unpinned: Notify,
    /// The last change that this gateway has committed, for its barrier.
    pub(super) last_delta: Mutex<Option<pb::CatalogDelta>>,
    refreshing: tokio::sync::Mutex<Refreshed>,
}

/// The last refresh.
#[derive(Default)]
struct Refreshed {
    /// The start of the refresh.
    began: Duration,
    failed: Option<SqlError>,
    /// The epoch in which the gateway has learnt the table locks of the others.
    knows_locks: Option<NodeEpoch>,
}

/// Whether the copy of a table is valid in a catalog.
fn is_valid(copy: &TableCopy, catalog: &CatalogSnapshot) -> bool {
    let identity = |table: &TableDef| (table.version, table.storage_id, table.reference);
    catalog.table_by_id(copy.table.id).is_some_and(|table| identity(table) == identity(&copy.table))
}

impl CatalogStore {
    /// Creates a store that knows no table until its first refresh.
    ///
    /// Tables without a window of their own keep old versions readable for `gc_window`.
    pub fn new(kv: Arc<KvClient>, gc_window: Duration) -> Arc<Self> {
        Arc::new(Self {
            kv,
            gc_window,
            current: RwLock::default(),
            past: PastCopies::default(),
            has_groups: AtomicBool::new(false),
            has_references: AtomicBool::new(false),
            placements: Mutex::default(),
            pins: Mutex::default(),
            unpinned: Notify::new(),
            last_delta: Mutex::default(),
            refreshing: tokio::sync::Mutex::default(),
        })
    }

    /// The newest catalog known here.
    pub fn current(&self) -> Arc<CatalogSnapshot> {
        self.current.read().catalog.clone()
    }

    /// Whether that catalog has a table in a shard group.
    pub fn has_groups(&self) -> bool {
        self.has_groups.load(Ordering::SeqCst)
    }

    /// Whether that catalog has a reference table.
    pub fn has_references(&self) -> bool {
        self.has_references.load(Ordering::SeqCst)
    }

    /// The newest catalog with the time when it was read.
    pub fn committed(&self) -> Committed {
        self.current.read().clone()
    }

    /// Whether a copy is the newest known here.
    pub fn is_current(&self, copy: &Committed) -> bool {
        Arc::ptr_eq(&self.current.read().catalog, &copy.catalog)
    }

    /// Whether a catalog is the newest known here, and has its lease (rule R11).
    pub fn is_valid(&self, catalog: &Arc<CatalogSnapshot>) -> bool {
        let pins = self.pins.lock();
        Arc::ptr_eq(&pins.current.catalog, catalog) && pins.lease().is_valid(&self.kv)
    }

    /// Adopts a newer version that was not read. It inherits the lease: any change after it is
    /// also later than the read that has given the lease.
    pub(super) fn adopt_successor(&self, copy: Committed) {
        let mut pins = self.pins.lock();
        let lease = pins.lease();
        if copy.catalog.version() > pins.current.catalog.version() && lease.is_valid(&self.kv) {
            self.adopt(&mut pins, copy, lease);
        }
    }

    /// Adopts a catalog unless a newer one is known, and renews its lease. Within one version, the
    /// copy read last has the current storage parameters.
    fn adopt(&self, pins: &mut PinTable, copy: Committed, lease: Lease) {
        let is_fresh = pins.lease().is_valid(&self.kv);
        if pins.adopt(&copy, is_fresh, lease) {
            self.kv.copies.renew(|table_copy| is_valid(table_copy, &copy.catalog), pins.lease());
            let has = |link| copy.catalog.linked(link).next().is_some();
            self.has_groups.store(has(Link::Sharded), Ordering::SeqCst);
            self.has_references.store(has(Link::Reference), Ordering::SeqCst);
            let known = std::mem::replace(&mut *self.current.write(), copy.clone()).catalog;
            for (table, damage) in copy.catalog.damaged() {
                if known.table_by_id(table.id).is_none_or(|known| known.damage != table.damage) {
                    let table = table.name.dotted();
                    let reason = &damage.reason;
                    tracing::error!(table, reason, "a table is damaged, and cannot be used");
                }
            }
        }
    }

    /// Serves the copy of a reference table, unless the table has changed since it was read.
    pub(super) fn serve(&self, copy: TableCopy) {
        let pins = self.pins.lock();
        if is_valid(&copy, &pins.current.catalog) {
            self.kv.copies.insert(copy);
        }
    }

    /// Reads the stored catalog and renews its lease, counted from before the read. Callers that
    /// arrive during a read share the result of the next one, including its failure.
    pub async fn refresh(&self) -> Result<Arc<CatalogSnapshot>, SqlError> {
        let asked = self.kv.clock().monotonic();
        let mut last = self.refreshing.lock().await;
        if last.began <= asked {
            let began = self.kv.clock().monotonic();
            // A schema change that commits between the reads makes them conflict.
            let knows_locks = tokio::sync::Mutex::new(&mut last.knows_locks);
            let reload = || async { self.reload(&mut **knows_locks.lock().await).await };
            let failed = retrying(reload).await.err();
            (last.began, last.failed) = (began, failed);
        }
        last.failed.clone().map_or_else(|| Ok(self.current()), Err)
    }

    /// Returns when no statement begins with a copy from before the call: it is read again, or its
    /// lease is ended.
    pub async fn read_or_end_lease(&self) {
        if self.refresh().await.is_err() {
            self.end_leases(&mut self.pins.lock());
        }
    }

    fn end_leases(&self, pins: &mut PinTable) {
        pins.end_leases();
        self.kv.copies.renew(|_| true, pins.lease());
    }

    /// The epoch of the next lease. A gateway that stops still reads for barriers, but gets none.
    async fn epoch(&self) -> Result<NodeEpoch, SqlError> {
        match self.is_given_up() {
            true => Ok(self.kv.epochs().newest()),
            false => self.kv.valid_epoch().await,
        }
    }

    fn is_given_up(&self) -> bool {
        self.pins.lock().is_given_up
    }

    async fn reload(&self, knows_locks: &mut Option<NodeEpoch>) -> Result<(), SqlError> {
        loop {
            let epoch = self.epoch().await?;
            let lease = Lease { epoch, until: before_epochs::end_of_lease(&self.kv, epoch) };
            let known = self.committed();
            let version_before = known.catalog.version();
            let mut copy = self.read_in(epoch, known, knows_locks).await?;
            // This waits out a lapse, which would cost the pins their move.
            if self.epoch().await? != epoch {
                continue;
            }
            let mut pins = self.pins.lock();
            // A delta may have overtaken the read. Its version inherits this lease too.
            if (version_before..pins.current.catalog.version()).contains(&copy.catalog.version()) {
                copy = pins.current.clone();
            }
            self.adopt(&mut pins, copy, lease);
            return Ok(());
        }
    }

    /// Brings a copy up to date, with all that a lease of this epoch needs.
    async fn read_in(
        &self,
        epoch: NodeEpoch,
        mut copy: Committed,
        knows_locks: &mut Option<NodeEpoch>,
    ) -> Result<Committed, SqlError> {
        loop {
            let txn = Txn::begin(self.kv.clone(), true);
            copy = copy.updated(&txn).await?;
            let mark = before_epochs::own_mark(&self.kv, epoch);
            let values = txn.get([version_key()].into_iter().chain(mark.clone()).collect()).await?;
            if decode_version(values[0].as_deref())? != copy.catalog.version() {
                // A clock beyond its bound can put a commit below an earlier read.
                copy = Committed::read(&txn).await?;
            }
            // Rule N12: this follows the read, so a gateway never removes the mark of its own stop.
            if self.is_given_up() {
                return Ok(copy);
            }
            if let Some((mark, value)) = mark.zip(values.last().cloned().flatten()) {
                knows_locks.take_if(|_| value == before_epochs::FENCED);
                Box::pin(before_epochs::remove_mark(&txn, mark, value)).await?;
            } else if *knows_locks != Some(epoch) {
                // Rule W6: the owners have not asked it for their table locks either.
                let last = self.pins.lock().lease();
                let has_gap = !before_epochs::is_continued(&self.kv, last, epoch);
                Box::pin(self.kv.learn_table_locks()).await?;
                if has_gap && self.is_loaded() {
                    self.kv.table_locks.invalidate();
                }
                *knows_locks = Some(epoch);
            } else {
                return Ok(copy);
            }
        }
    }

    /// Ends the lease for good. Returns when no commit that began under it can be admitted any more
    /// (rule N12).
    pub async fn give_up_lease(&self) {
        {
            let mut pins = self.pins.lock();
            pins.is_given_up = true;
            self.end_leases(&mut pins);
        }
        let epoch = self.kv.epochs().newest();
        while self.pins.lock().has_commit(epoch) && !Bug::FencedBeforeSettled.is_injected() {
            runtime::pause(BARRIER_POLL_INTERVAL).await;
        }
    }

    /// Waits for the refresh that is running.
    pub(super) async fn refreshed(&self) {
        drop(self.refreshing.lock().await);
    }

    /// Whether the catalog has been read at least once.
    pub fn is_loaded(&self) -> bool {
        self.pins.lock().is_loaded()
    }

    /// Waits for the first refresh. Until then the store knows no table, which must not look like
    /// an empty database.
    ///
    /// # Errors
    /// The stored catalog could not be read.
    pub async fn first_read(&self) -> Result<(), SqlError> {
        if !self.is_loaded() {
            self.refresh().await?;
        }
        Ok(())
    }

    /// Like [`Self::first_read`], and waits a little for a level that statements need (rule D10).
    ///
    /// # Errors
    /// The stored catalog could not be read; `57P03` while it lacks that level.
    pub async fn loaded(&self) -> Result<(), SqlError> {
        self.first_read().await?;
        if self.check_open().is_err() {
            let opened = async {
                while self.check_open().is_err() {
                    runtime::pause(FORMAT_POLL_INTERVAL).await;
                }
            };
            Box::pin(runtime::within(UPGRADE_WAIT, opened)).await;
        }
        self.check_open()
    }

    /// Refuses a statement while the catalog lacks a level that it needs.
    ///
    /// # Errors
    /// `57P03`
    pub fn check_open(&self) -> Result<(), SqlError> {
        if self.current.read().is_closed {
            let error =
                SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the catalog is being upgraded");
            return Err(error.with_hint("Try again in a few seconds."));
        }
        Ok(())
    }

    /// Whether transactions may commit with this copy now.
    pub fn is_fresh(&self) -> bool {
        self.pins.lock().lease().is_valid(&self.kv)
    }

    /// The spans whose retention differs from the cluster's window, in key order and with their
    /// windows; `None` while the copy is stale. The catalog is retained as long as any table,
    /// because it records which storage a table had.
    pub fn gc_windows(&self) -> Option<Vec<(Span, Duration)>> {
        if !self.is_fresh() {
            return None;
        }
        let catalog = self.current();
        let spans = catalog.tables_with_gc_windows().into_iter().flat_map(|(table, seconds)| {
            let sequences = catalog.linked(Link::OwnedBy(table.id));
            let sequences = sequences.map(|id| Span::of_prefix(table_prefix(id.0)));
            let spans = table.spans().into_iter().chain(sequences);
            spans.map(move |span| (span, Duration::from_secs(seconds)))
        });
        let mut spans: Vec<_> = spans.collect();
        let needs_history =
            catalog.level().is_none() && catalog.damaged().any(|(_, damage)| damage.is_overwritten);
        let windows = spans.iter().map(|(_, window)| *window);
        if let Some(longest) = windows.chain(needs_history.then_some(REPAIR_WINDOW)).max() {
            spans.push((catalog_span(), longest.max(self.gc_window)));
        }
        spans.sort_by(|(a, _), (b, _)| a.start.cmp(&b.start));
        Some(spans)
    }

    /// The placement of all keys; `None` while the copy is stale.
    pub fn placements(&self) -> Option<Arc<Placements>> {
        if !self.is_fresh() {
            return None;
        }
        let catalog = self.current();
        let mut known = self.placements.lock();
        if known.0 != catalog.stamp() {
            let derived = catalog.placements();
            // The nodes look for ranges to split when they get another pointer.
            *known = (
                catalog.stamp(),
                if derived == *known.1 { known.1.clone() } else { Arc::new(derived) },
            );
        }
        Some(known.1.clone())
    }

    /// Adopts at least `version` and returns when no older transaction can commit any more, except
    /// in the epochs that had ended at the call.
    pub async fn barrier(&self, version: u64) -> Result<u64, SqlError> {
        let epoch = self.kv.epochs().newest();
        if self.current().version() < version {
            self.refresh().await?;
        }
        let started = self.kv.clock().monotonic();
        loop {
            let unpinned = self.unpinned.notified();
            let waited = self.kv.clock().monotonic() - started;
            if !self.pins.lock().older_may_commit(version, epoch, waited >= BARRIER_GRACE) {
                return Ok(self.current().version());
            }
            runtime::within(BARRIER_POLL_INTERVAL, unpinned).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_kvclient::internal::write_all;
    use quorate_kvclient::statement_info::StatementInfo;
    use quorate_kvclient::testing::{TestClock, cluster_of, node_clock};
    use quorate_planner::error::SqlState;
    use quorate_planner::kv::WriteOp;

    use super::*;

    /// A snapshot from before a schema change stays readable, but cannot advance past the change:
    /// the rows after it may be in another storage.
    #[tokio::test]
    async fn a_snapshot_does_not_move_past_a_schema_change() {
        let physical = TestClock::new();
        let nodes = node_clock(physical.ahead(Duration::from_millis(100)));
        let (_, kv) = cluster_of(node_clock(physical), nodes);
        write_all(&kv, vec![WriteOp::put("a", "1"), WriteOp::put("b", "1")]).await.unwrap();
        let store = CatalogStore::new(kv.clone(), Duration::from_secs(60));
        store.refresh().await.unwrap();
        let pins = [store.pin(), store.pin()];
        let [beside, before] = pins.each_ref().map(|pin| {
            let txn = Txn::begin(kv.clone(), true);
            txn.use_catalog(pin.right());
            txn.statement(StatementInfo::default())
        });
        let get = async |txn: &Txn, key: &'static str| txn.get(vec![Bytes::from(key)]).await;
        write_all(&kv, vec![WriteOp::put("b", "2")]).await.unwrap();
        for txn in [&beside, &before] {
            get(txn, "a").await.unwrap();
        }
        get(&beside, "b").await.unwrap();
        // Simulate the barrier of a schema change without changing anything.
        store.barrier(1).await.unwrap();
        get(&before, "a").await.unwrap();
        let error = get(&before, "b").await.unwrap_err();
        assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE, "{error}");
        assert!(error.message.contains("schema change"), "{error}");
    }

    #[tokio::test]
    async fn a_lapsed_lease_is_not_reported_as_a_changed_table() {
        use quorate_planner::catalog::ObjectId;
        use quorate_planner::catalog::store::codec::put_version;
        use quorate_planner::kv::TableMode;

        let physical = TestClock::new();
        let (node, kv) = cluster_of(node_clock(physical.clone()), node_clock(physical));
        let store = CatalogStore::new(kv.clone(), Duration::from_secs(60));
        store.refresh().await.unwrap();
        let pin = store.pin();
        assert!(
            pin.right().add_uses(&store.committed(), &[(ObjectId(7), TableMode::RowExclusive)])
        );
        write_all(&kv, vec![put_version(1)]).await.unwrap();
        node.begin_next_epoch();
        store.refresh().await.unwrap();
        let error = pin.right().refusal();
        assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
        assert!(error.message.contains("lost track of schema changes"), "{error}");
    }
}
