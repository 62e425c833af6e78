//! The gateway's copy of the catalog, and the barrier that keeps schema changes and running
//! transactions apart.
//!
//! Every transaction is pinned to the newest catalog version known when its snapshot was taken.
//! Some schema changes must not overlap with older transactions: an old writer would not maintain a
//! new index. Such a change asks every gateway for a *barrier*: adopt the newer version, and answer
//! when no transaction pinned to an older one can commit writes or take another snapshot. An
//! unreachable gateway loses those rights on its own, because a version is only valid for
//! [`CATALOG_LEASE`] after it was last read as the newest.
//!
//! An existing snapshot stays readable with its catalog, because the data it sees is still stored.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use quorate_kvclient::errors::check_own_clock;
use quorate_kvclient::intent::Hold;
use quorate_kvclient::runtime;
use quorate_kvclient::snapshot::ReadRight;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::catalog::{
    CatalogSnapshot, Link, ObjectId, TableDef, catalog_span, decode_version, version_key,
};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{KvTxn, Span, WriteOp};
use quorate_proto::{Locality, NodeId, Timestamp};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::SystemClass;
use tokio::sync::Notify;

use super::reading::Committed;
use crate::config::{
    BARRIER_GRACE, BARRIER_POLL_INTERVAL, CATALOG_LEASE, CATALOG_REFRESH_INTERVAL,
};

/// The most schema changes listed in the error of a transaction that they aborted.
const CHANGES_REPORTED_MAX: usize = 3;

/// The replica placement that a table requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    /// The number of replicas, if the table sets it.
    pub replicas: Option<u32>,
    /// The locality that the replicas' nodes must be in.
    pub within: Locality,
}

/// The catalog as this gateway knows it.
///
/// # Invariants
/// * The version never decreases.
/// * A pin with an older version than a finished barrier's commits nothing.
/// * A snapshot is read with a catalog that has every schema change acknowledged before it.
/// * A commit begins only while its own version's lease is valid: reading a newer version extends
///   nothing.
/// * A pin whose commit has begun is open until no copy of that commit can be admitted.
pub struct CatalogStore {
    kv: Arc<KvClient>,
    gc_window: Duration,
    current: RwLock<Committed>,
    pins: Mutex<Pins>,
    unpinned: Notify,
    refreshing: tokio::sync::Mutex<Refreshed>,
}

/// The last refresh.
#[derive(Default)]
struct Refreshed {
    /// The start of the refresh.
    began: Duration,
    failed: Option<SqlError>,
}

#[derive(Default)]
struct Pins {
    next: u64,
    open: BTreeMap<u64, (u64, Arc<PinState>)>,
    /// The end of each version's lease for commits.
    good_until: BTreeMap<u64, Duration>,
}

impl Pins {
    /// Extends the lease of a version that was just read as the newest.
    fn renew(&mut self, version: u64, good_until: Duration) {
        let known = self.good_until.entry(version).or_default();
        *known = (*known).max(good_until);
        let oldest = self.open.values().map(|(pinned, _)| *pinned).min().unwrap_or(version);
        let oldest = oldest.min(version);
        self.good_until.retain(|version, _| *version >= oldest);
    }

    fn is_good(&self, version: u64, now: Duration) -> bool {
        self.good_until.get(&version).is_some_and(|until| now <= *until)
    }
}

#[derive(Default)]
struct PinState {
    revoked: AtomicBool,
    committing: AtomicBool,
}

/// A transaction's hold on a catalog version; ends when it and every [`Pin::hold`] are dropped.
pub struct Pin(Arc<Pinned>);

struct Pinned {
    store: Arc<CatalogStore>,
    id: u64,
    /// The copy that `catalog` is part of.
    committed: Committed,
    catalog: Arc<CatalogSnapshot>,
    state: Arc<PinState>,
}

impl Pin {
    /// The catalog that the transaction uses.
    pub fn catalog(&self) -> &Arc<CatalogSnapshot> {
        &self.0.catalog
    }

    /// The copy of the whole catalog at the pinned version.
    pub(super) fn committed(&self) -> &Committed {
        &self.0.committed
    }

    /// The right that a snapshot needs to be read with this catalog.
    pub fn right(&self) -> PinRight {
        let Pinned { store, catalog, state, .. } = &*self.0;
        PinRight { store: store.clone(), catalog: catalog.clone(), state: state.clone() }
    }

    /// Keeps the version pinned beyond the pin itself.
    pub fn hold(&self) -> Hold {
        self.0.clone()
    }

    /// Claims the right to commit writes and returns the commit's start (rule P6). From here on a
    /// barrier waits for the pin to end.
    ///
    /// # Errors
    /// `40001` if a newer version has revoked the right, `57P03` if the copy could not be refreshed
    /// in time.
    pub fn begin_commit(&self) -> Result<Timestamp, SqlError> {
        let Pinned { store, catalog, state, .. } = &*self.0;
        // Read before the checks: a process that is suspended after them continues with an old
        // start, which the ranges refuse once a barrier has raised their floors.
        let start = store.kv.clock().now();
        // Check under the lock that a barrier revokes with, so that one of the two sees the other.
        let pins = store.pins.lock();
        let good = pins.is_good(catalog.version(), store.kv.clock().monotonic());
        let overtaken = catalog.version() < store.current.read().catalog.version();
        if state.revoked.load(Ordering::Relaxed) || (overtaken && !good) {
            drop(pins);
            return Err(overtaken_by(&store.current(), catalog));
        }
        if !good {
            return Err(SqlError::new(
                SqlState::CANNOT_CONNECT_NOW,
                "this node cannot reach the catalog",
            )
            .with_detail("Without it, it cannot know whether tables have been changed."));
        }
        state.committing.store(true, Ordering::Relaxed);
        Ok(start)
    }
}

/// The right to take snapshots that are read with a pin's catalog. It does not hold the pin open,
/// and ends with it.
pub struct PinRight {
    store: Arc<CatalogStore>,
    catalog: Arc<CatalogSnapshot>,
    state: Arc<PinState>,
}

impl PinRight {
    fn is_revoked(&self) -> bool {
        self.state.revoked.load(Ordering::Relaxed)
    }
}

impl ReadRight for PinRight {
    fn is_valid(&self) -> bool {
        let now = self.store.kv.clock().monotonic();
        self.store.pins.lock().is_good(self.catalog.version(), now) && !self.is_revoked()
    }

    fn renew(&self) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async {
            if !self.is_revoked() && self.store.current().version() == self.catalog.version() {
                // The copy is stale, perhaps only because this node is busy.
                self.store.refresh().await?;
            }
            match self.is_valid() {
                true => Ok(()),
                false => Err(overtaken_by(&self.store.current(), &self.catalog)),
            }
        })
    }
}

impl fmt::Debug for PinRight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PinRight(catalog {})", self.catalog.version())
    }
}

/// `40001` for a transaction whose catalog was changed by others.
pub fn overtaken() -> SqlError {
    let message = "a table was changed by a schema change while the transaction was running";
    SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
        .with_hint("The transaction might succeed if retried.")
}

/// [`overtaken`], with the changed tables as detail.
fn overtaken_by(newer: &Arc<CatalogSnapshot>, older: &CatalogSnapshot) -> SqlError {
    let error = overtaken();
    let tables = |catalog: &CatalogSnapshot| -> BTreeMap<ObjectId, (u64, String)> {
        let version = |table: &Arc<TableDef>| (table.id, (table.version, table.name.clone()));
        catalog.tables().map(version).collect()
    };
    let (before, after) = (tables(older), tables(&newer.of(older.home())));
    let gone = before.iter().filter(|(id, _)| !after.contains_key(id));
    let gone = gone.map(|(_, (_, name))| format!("\"{name}\" was dropped"));
    let other = after.iter().filter_map(|(id, (version, name))| match before.get(id) {
        None => Some(format!("\"{name}\" was created")),
        Some((old, _)) if old != version => Some(format!("\"{name}\" was changed")),
        Some(_) => None,
    });
    let changes: Vec<String> = gone.chain(other).take(CHANGES_REPORTED_MAX).collect();
    match changes.is_empty() {
        true => error,
        false => error.with_detail(format!("Table {}.", changes.join(", table "))),
    }
}

impl Drop for Pinned {
    fn drop(&mut self) {
        // A barrier does not track a `PinRight` without its pin, so revoke it here.
        self.state.revoked.store(true, Ordering::Relaxed);
        self.store.pins.lock().open.remove(&self.id);
        self.store.unpinned.notify_waiters();
    }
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
            pins: Mutex::new(Pins::default()),
            unpinned: Notify::new(),
            refreshing: tokio::sync::Mutex::default(),
        })
    }

    /// The newest catalog known here.
    pub fn current(&self) -> Arc<CatalogSnapshot> {
        self.current.read().catalog.clone()
    }

    /// The same with the time when it was read.
    pub(super) fn committed(&self) -> Committed {
        self.current.read().clone()
    }

    /// Pins a transaction to the newest catalog known here.
    pub fn pin(self: &Arc<Self>) -> Pin {
        self.pin_of(&None)
    }

    /// Like [`Self::pin`], for a transaction in the given database.
    pub fn pin_of(self: &Arc<Self>, home: &DatabaseName) -> Pin {
        let mut pins = self.pins.lock();
        let committed = self.committed();
        let catalog = committed.catalog.of(home);
        let id = pins.next;
        pins.next += 1;
        let state = Arc::new(PinState::default());
        pins.open.insert(id, (catalog.version(), state.clone()));
        drop(pins);
        Pin(Arc::new(Pinned { store: self.clone(), id, committed, catalog, state }))
    }

    /// Adopts a catalog unless a newer one is known. Within one version, the copy read last has the
    /// current storage parameters.
    fn adopt(&self, copy: Committed) {
        let mut current = self.current.write();
        if copy.catalog.version() >= current.catalog.version() {
            *current = copy;
        }
    }

    /// Reads the stored catalog and renews its lease, counted from before the read. Callers that
    /// arrive during a read share the result of the next one, including its failure.
    pub async fn refresh(&self) -> Result<Arc<CatalogSnapshot>, SqlError> {
        let asked = self.kv.clock().monotonic();
        let mut last = self.refreshing.lock().await;
        if last.began <= asked {
            let began = self.kv.clock().monotonic();
            let failed = self.reload(began).await.err();
            *last = Refreshed { began, failed };
        }
        last.failed.clone().map_or_else(|| Ok(self.current()), Err)
    }

    async fn reload(&self, asked: Duration) -> Result<(), SqlError> {
        let mut copy = self.committed();
        loop {
            let txn = Txn::begin(self.kv.clone(), true);
            copy = copy.updated(&txn).await?;
            let node = self.kv.sender().connector().own();
            let mark = node.filter(|_| !Bug::AbsenceUnheeded.is_injected()).map(mark_key);
            let values = txn.get([version_key()].into_iter().chain(mark.clone()).collect()).await?;
            if decode_version(values[0].as_deref())? != copy.catalog.version() {
                // A clock beyond its bound can put a commit below an earlier read.
                copy = Committed::read(&txn).await?;
            }
            // Rule N5: while its mark exists, this gateway is not asked for barriers.
            let Some(mark) = mark.filter(|_| values[1].is_some()) else { break };
            txn.write(WriteOp::delete(mark))?;
            txn.commit_writes().await?;
        }
        let version = copy.catalog.version();
        self.adopt(copy);
        self.pins.lock().renew(version, asked + CATALOG_LEASE);
        Ok(())
    }

    /// Waits for the first refresh. Until then the store knows no table, which must not look like
    /// an empty database.
    ///
    /// # Errors
    /// The stored catalog could not be read.
    pub async fn loaded(&self) -> Result<(), SqlError> {
        if self.pins.lock().good_until.is_empty() {
            self.refresh().await?;
        }
        Ok(())
    }

    /// Whether transactions may commit with this copy now.
    pub fn is_fresh(&self) -> bool {
        let version = self.current().version();
        self.pins.lock().is_good(version, self.kv.clock().monotonic())
    }

    /// The spans whose retention differs from the cluster's window, in key order and with their
    /// windows; `None` while the copy is stale. The catalog is retained as long as any table,
    /// because it records which storage a table had.
    pub fn gc_windows(&self) -> Option<Vec<(Span, Duration)>> {
        if !self.is_fresh() {
            return None;
        }
        let catalog = self.current();
        let spans = catalog.linked_tables(Link::Placed).filter_map(|table| {
            let prefix = table.prefix();
            let end = quorate_txn::keys::prefix_end(&prefix);
            Some((Span::new(prefix, end), Duration::from_secs(table.gc_window_s?)))
        });
        let mut spans: Vec<_> = spans.collect();
        if let Some(longest) = spans.iter().map(|(_, window)| *window).max() {
            spans.push((catalog_span(), longest.max(self.gc_window)));
        }
        spans.sort_by(|(a, _), (b, _)| a.start.cmp(&b.start));
        Some(spans)
    }

    /// The spans whose replica placement differs from the cluster's settings, in key order; `None`
    /// while the copy is stale.
    pub fn placements(&self) -> Option<Vec<(Span, Placement)>> {
        if !self.is_fresh() {
            return None;
        }
        let catalog = self.current();
        let spans = catalog.linked_tables(Link::Placed);
        let spans = spans.filter(|t| t.replicas.is_some() || t.constraints.is_some());
        let mut spans: Vec<_> = spans
            .map(|table| {
                let prefix = table.prefix();
                let end = quorate_txn::keys::prefix_end(&prefix);
                let within = table.constraints.as_ref().and_then(|places| places.parse().ok());
                let within = within.unwrap_or_default();
                (Span::new(prefix, end), Placement { replicas: table.replicas, within })
            })
            .collect();
        spans.sort_by(|(a, _), (b, _)| a.start.cmp(&b.start));
        Some(spans)
    }

    /// Refreshes the copy periodically until the caller holds the last reference to the store.
    pub async fn keep_fresh(self: Arc<Self>) {
        while Arc::strong_count(&self) > 1 {
            // While the node's clock is off every refresh would fail, and that was already logged.
            if check_own_clock(self.kv.clock()).is_ok()
                && let Err(e) = self.refresh().await
            {
                tracing::warn!(error = %e, "cannot refresh the catalog");
            }
            runtime::pause(CATALOG_REFRESH_INTERVAL).await;
        }
    }

    /// Adopts at least `version` and returns when no older transaction can commit any more.
    pub async fn barrier(&self, version: u64) -> Result<u64, SqlError> {
        if self.current().version() < version {
            self.refresh().await?;
        }
        let started = self.kv.clock().monotonic();
        loop {
            let unpinned = self.unpinned.notified();
            let waited = self.kv.clock().monotonic() - started;
            if !self.older_may_commit(version, waited >= BARRIER_GRACE) {
                return Ok(self.current().version());
            }
            runtime::within(BARRIER_POLL_INTERVAL, unpinned).await;
        }
    }

    /// Whether an older transaction may still commit. With `revoke`, revokes those that have not
    /// begun to.
    fn older_may_commit(&self, version: u64, revoke: bool) -> bool {
        let pins = self.pins.lock();
        let mut may = false;
        for (pinned, state) in pins.open.values().filter(|(pinned, _)| *pinned < version) {
            debug_assert!(*pinned < version);
            if revoke && !state.committing.load(Ordering::Relaxed) {
                state.revoked.store(true, Ordering::Relaxed);
            }
            may |= !state.revoked.load(Ordering::Relaxed);
        }
        may
    }
}

/// The key of a gateway's absence mark.
pub(crate) fn mark_key(node: NodeId) -> bytes::Bytes {
    quorate_txn::keys::system_key(SystemClass::AbsentGateways, &node.0.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_kvclient::internal::write_all;
    use quorate_kvclient::statement_info::StatementInfo;
    use quorate_kvclient::testing::{TestClock, cluster_of, node_clock};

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
}
