//! A node: storage, replication and ranges put together, and its maintenance tasks.
//!
//! ```text
//! let node = Node::open(NodeConfig::new(storage, start, rpc_addr, clock, programs)).await?;
//! node.set_gateway(hook);                         // optional: handles barriers
//! node::server::serve(listener, node.clone(), guests, routes, shutdown).await?; // over a network
//! node.connector();                               // for the gateway: this node first
//! node.shutdown().await;
//! ```
//!
//! # The life of a node
//! 1. [`Node::open`] opens the folder, loads its identity (or bootstraps, or joins), waits until
//!    the clock has passed the bound of its previous incarnation (T3), and starts replication.
//! 2. [`Node`] answers calls (`service`); requests to the meta range find its leader
//!    (`meta_client`).
//! 3. Maintenance (`maintenance`, `pinger`, `timekeeper`): the clock's bound, reports to the meta
//!    range, comparing clocks, placement, spreading leaders, floors, splits by size.
//! 4. [`Node::shutdown`] drains: leaders move away, no new calls, flush.

#![expect(
    clippy::result_large_err,
    reason = "errors carry their cure, are rare, and leave the node as they are"
)]

mod before_epochs;
pub mod clock;
mod compactions;
pub mod config;
pub mod connector;
mod data_dir;
mod disks;
mod doubles;
mod epochs;
mod floors;
mod formats;
pub mod identity;
mod inquiries;
mod leads;
mod lock_list;
mod maintenance;
mod membership;
mod merges;
mod meta_client;
mod mover;
mod newcomer;
mod offsets;
mod open;
mod open_error;
mod outages;
mod pinger;
mod placement;
mod reach;
mod readiness;
mod recovery;
mod rejoin;
mod releases;
mod reporter;
mod runtime;
pub mod server;
mod service;
mod steady_clock;
mod steering;
mod succession;
#[cfg(test)]
mod tests;
mod timekeeper;
mod watchdog;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
pub use clock::SystemClock;
pub use config::{MemoryDisk, Network, OpenDisk, Start, Storage};
pub use connector::{Fabric, LocalNetwork};
pub use newcomer::Newcomer;
pub use open_error::OpenError;
use parking_lot::Mutex;
use quorate_proto::{Connector, NodeId, Placements, RangeId, Timestamp, pb};
use quorate_txn::clock::NodeClock;
use quorate_txn::recovery::AbandonedTxn;
use tokio::sync::{Notify, watch};

use self::config::NodeConfig;
use self::connector::NodeConnector;
use self::identity::Identity;
use crate::disk::DiskGuard;
use crate::engine::KeySpan;
use crate::incarnations::Incarnations;
use crate::log::LogStore;
use crate::raft::{RaftHandle, Running};
use crate::range::{RangeEvents, Ranges};

/// Handles the requests that concern the SQL side of a node.
#[async_trait::async_trait]
pub trait GatewayHook: Send + Sync {
    /// Adopts the catalog of at least this version. Returns the adopted version once no transaction
    /// that writes with an older one is in flight.
    async fn barrier(&self, catalog_version: u64) -> u64;

    /// Adopts a committed change of the catalog, if it follows this gateway's copy.
    fn adopt_delta(&self, delta: &pb::CatalogDelta) {
        let _ = delta;
    }

    /// Reads a change of the catalog that has kept its version.
    async fn read_catalog(&self) {}

    /// Discards cached sequence values that were not handed out yet.
    fn forget_sequences(&self, ids: &[u64]) {
        let _ = ids;
    }

    /// Reads pending notifications for the sessions that listen.
    async fn poll_notifications(&self) {}

    /// The tables whose indexes are being built by this node's gateway.
    fn building_tables(&self) -> Vec<u64> {
        Vec::new()
    }

    /// Applies the request's state change to one job, if any, and returns the jobs of this node's
    /// gateway.
    fn jobs(&self, request: &pb::JobsRequest) -> Vec<pb::Job> {
        let _ = request;
        Vec::new()
    }

    /// The sessions of this node's gateway that a request names. They get the request's signal.
    fn sessions(&self, request: &pb::SessionsRequest) -> pb::SessionsResponse {
        let _ = request;
        pb::SessionsResponse::default()
    }

    /// Looks for what another node has written into a directory for backups.
    async fn probe(&self, request: &pb::ProbeRequest) -> pb::ProbeResponse {
        let _ = request;
        pb::ProbeResponse::default()
    }

    /// Serves a request for the table locks of a session on another node.
    async fn lock_tables(&self, request: &pb::TableLocksRequest) -> pb::TableLocksResponse {
        let _ = request;
        pb::TableLocksResponse::default()
    }

    /// Runs a statement for a session on another node.
    async fn run_statement(&self, request: pb::StatementRequest) -> pb::StatementResponse {
        let _ = request;
        pb::StatementResponse::default()
    }

    /// The table locks that are awaited at this node's gateway, followed by those that are held.
    fn table_locks(&self, waiting_only: bool) -> Vec<pb::RowLock> {
        let _ = waiting_only;
        Vec::new()
    }

    /// The advisory locks that the sessions of this node's gateway may claim from a new leader.
    fn advisory_locks(&self) -> Vec<pb::ClaimedLocks> {
        Vec::new()
    }

    /// Whether a commit of the node's previous incarnation may still be admitted.
    fn awaits_earlier_commits(&self) -> bool {
        true
    }

    /// Returns when this node's sessions hold no advisory lock from before epochs any more.
    async fn switch_to_epochs(&self) {}

    /// The oldest read timestamp of the running transactions of this node's gateway.
    fn oldest_read(&self) -> Option<Timestamp> {
        None
    }

    /// What the replication slots need; `None` if the gateway serves none.
    fn stream_hold(&self) -> Option<crate::range::StreamHold> {
        None
    }

    /// Spans whose old versions stay readable for another time than the node's setting says, in the
    /// order of their keys; `None` while that is not known.
    fn gc_windows(&self) -> Option<Vec<(KeySpan, Duration)>> {
        Some(Vec::new())
    }

    /// The placement of all keys; `None` while that is not known.
    fn placements(&self) -> Option<Arc<Placements>> {
        Some(Arc::default())
    }

    /// Moves ids and sequences past the commits that these spans may have lost (rule U1).
    async fn finish_recovery(&self, spans: Vec<KeySpan>) -> Result<(), String> {
        drop(spans);
        Ok(())
    }

    /// Finishes what coordinators that died have left in ranges led here.
    async fn clean_up(&self, leftovers: Vec<AbandonedTxn>) {
        drop(leftovers);
    }
}

/// Where the ranges report to.
#[derive(Debug)]
pub(crate) struct Events {
    pub routes: Notify,
    pub failed: watch::Sender<Option<String>>,
}

impl RangeEvents for Events {
    fn routes_changed(&self) {
        self.routes.notify_one();
    }

    fn failed(&self, range: Option<RangeId>, why: &str) {
        let what = range.map_or_else(|| String::from("the node"), |range| range.to_string());
        tracing::error!(%what, why, "cannot go on");
        self.failed.send_modify(|failed| {
            failed.get_or_insert_with(|| format!("{what} cannot go on: {why}"));
        });
    }
}

/// A node.
///
/// # Invariants
/// * After `stopping` is set no call is accepted.
/// * The clock's bound on disk is above every reading this node served with (T3).
pub struct Node {
    pub(crate) config: NodeConfig,
    pub(crate) identity: Identity,
    pub(crate) ranges: Arc<Ranges>,
    pub(crate) raft: RaftHandle,
    pub(crate) log: Arc<dyn LogStore>,
    pub(crate) disk: Option<Arc<DiskGuard>>,
    disk_hangs: AtomicBool,
    time: timekeeper::Timekeeper,
    pub(crate) connector: Arc<NodeConnector>,
    pub(crate) events: Arc<Events>,
    pub(crate) gateway: OnceLock<Arc<dyn GatewayHook>>,
    pub(crate) seen: Mutex<HashMap<NodeId, offsets::Seen>>,
    /// The incarnations of this node and its peers (N1).
    pub(crate) incarnations: Arc<Incarnations>,
    /// Which peers have admitted this incarnation.
    rejoin: rejoin::Rejoin,
    pub(crate) loads: Mutex<Vec<pb::NodeLoad>>,
    /// Replicas on their way, at the leader of the meta range.
    moves: Mutex<mover::Moves>,
    membership: membership::Membership,
    pub(crate) meta_leader: AtomicU64,
    /// The cluster's format (N3), as the leader of the meta range reported it.
    format: AtomicU32,
    /// The format that the cluster has jumped from, or 0. It is stored before `format`.
    origin_format: AtomicU32,
    pub(crate) started: Duration,
    /// The node had an earlier incarnation.
    pub(crate) restarted: bool,
    /// Rounds of cleaning up everything that coordinators left.
    pub(crate) sweeping: maintenance::Rounds,
    /// Rounds of cleaning up old locks only.
    pub(crate) asking: maintenance::Rounds,
    pub(crate) stopping: AtomicBool,
    /// The node is about to stop and must get no more leadership.
    pub(crate) leaving: AtomicBool,
    pub(crate) in_flight: AtomicUsize,
    pub(crate) idle: Notify,
    running: Mutex<Option<Running>>,
    tasks: Mutex<Vec<tokio::task::JoinHandle<()>>>,
    restart: Notify,
    /// Held while addresses or a recovery are persisted: the newest are written last.
    saving: tokio::sync::Mutex<()>,
    readiness: readiness::Readiness,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({})", self.identity.node_id)
    }
}

impl Node {
    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.identity.node_id
    }

    /// The cluster's 16 bytes.
    pub fn cluster_id(&self) -> Bytes {
        Bytes::copy_from_slice(&self.identity.cluster_id)
    }

    /// The node's hybrid clock, shared with its gateway.
    pub fn clock(&self) -> Arc<NodeClock> {
        self.ranges.clock.clone()
    }

    /// The connector to all nodes, this one first.
    pub fn connector(&self) -> Arc<dyn Connector> {
        self.connector.clone()
    }

    /// The driver, for the servers of Raft traffic.
    pub fn raft(&self) -> &RaftHandle {
        &self.raft
    }

    /// The node's replicas.
    pub fn ranges(&self) -> &Arc<Ranges> {
        &self.ranges
    }

    /// The incarnations of this node and its peers.
    pub fn incarnations(&self) -> &Incarnations {
        &self.incarnations
    }

    /// Sets the gateway that handles barriers; only the first call has an effect.
    pub fn set_gateway(&self, hook: Arc<dyn GatewayHook>) {
        // The first one stays.
        let _ = self.gateway.set(hook);
    }

    /// Waits until the node has failed, and returns the reason.
    pub async fn failed(&self) -> String {
        let mut failed = self.events.failed.subscribe();
        loop {
            if let Some(why) = failed.borrow_and_update().clone() {
                return why;
            }
            if failed.changed().await.is_err() {
                return String::from("the node is gone");
            }
        }
    }

    /// The information that the node advertises.
    pub fn info(&self) -> pb::NodeInfo {
        pb::NodeInfo {
            node_id: self.identity.node_id.0,
            rpc_addr: self.config.rpc_addr.clone(),
            sql_addr: self.config.sql_addr.clone(),
            http_addr: self.config.http_addr.clone(),
            locality: self.config.locality.to_string(),
            standing: pb::NodeStanding::Member as i32,
        }
    }

    /// The guard of the reserve on the node's disk (rule S5); `None` without a disk.
    pub fn disk(&self) -> Option<Arc<DiskGuard>> {
        self.disk.clone()
    }

    /// Whether the node must get no more leadership: it is stopping, is drained, or its disk is
    /// full or hangs.
    pub(crate) fn leaves(&self) -> bool {
        self.leaving.load(Ordering::SeqCst)
            || !self.membership.takes_leads()
            || self.disk_is_full()
            || self.is_disk_hung()
    }

    /// Stops at once, as if the process were killed: nothing is flushed or handed over.
    pub async fn kill(&self) {
        self.stopping.store(true, Ordering::SeqCst);
        self.leave();
        self.stop_workers().await;
    }

    /// Drains and stops: leaders move away, no new calls, everything is flushed. The next start
    /// has nothing to redo and nothing to wait for.
    pub async fn shutdown(&self) {
        if self.leaving.swap(true, Ordering::SeqCst) {
            return;
        }
        // Calls are accepted until other nodes lead, so that a refused caller has a leader to go
        // to.
        let ends = tokio::time::Instant::now() + config::DRAIN_TIMEOUT;
        // A gateway that has settled its commits has said so by now.
        self.epochs().retire(self.gateway.get().is_none());
        futures::join!(self.end_epoch(), self.hand_leads_on(ends));
        self.stopping.store(true, Ordering::SeqCst);
        self.drain(ends).await;
        self.leave();
        self.stop_workers().await;
        let ranges = self.ranges.clone();
        let flushed =
            runtime::blocking(self.config.workers_as_tasks, move || ranges.engine.flush()).await;
        if let Some(Err(error)) = flushed {
            tracing::error!(%error, "the last flush failed");
        }
        self.write_last_clock_bound().await;
    }

    fn leave(&self) {
        if let config::Network::InProcess(local) = &self.config.network {
            local.remove(self.id());
        }
        for task in self.tasks.lock().drain(..) {
            task.abort();
        }
    }

    async fn stop_workers(&self) {
        let running = self.running.lock().take();
        if let Some(running) = running {
            runtime::blocking(self.config.workers_as_tasks, move || running.stop()).await;
        }
    }
}
