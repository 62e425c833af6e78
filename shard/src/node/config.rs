//! What a node is opened with, and every tunable of its maintenance tasks.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_proto::{Locality, NEWEST_FORMAT};
use quorate_txn::clock::PhysicalClock;
use quorate_txn::config::{
    ABORT_RETRY_GRACE, CLOCK_BOUND_INTERVAL, COMMIT_RETRY_DEADLINE, FINISH_DEADLINE,
    SAFE_POINT_LAG, TXN_FLOOR_LAG,
};

use super::connector::Fabric;
use super::newcomer::Newcomer;
use crate::disk::{FreeSpace, Reserve};
use crate::engine::{BlockCache, Engine, MemEngine};
use crate::log::{LogStore, MemLog};
use crate::range::ScanEngine;
use crate::range::config::CALL_TIMEOUT_MAX;

/// How often a node reports the ranges it leads to the meta range's leader, if nothing changed.
pub const REPORT_EVERY: Duration = Duration::from_secs(2);
/// How often a report includes all routes while the meta range disagrees about them.
pub const REPORT_ALL_EVERY: Duration = Duration::from_secs(10);
/// With up to so many ranges, the frequent tasks look at all of them.
pub const FEW_RANGES: usize = 500;
/// A task that has looked at all ranges in vain pauses this long for each, up to a limit.
pub const IDLE_PAUSE_PER_RANGE: Duration = Duration::from_micros(1_500);
/// The limit of that pause.
pub const IDLE_PAUSE_MAX: Duration = Duration::from_secs(15);
/// For how long the loads of nodes are not computed again if only sizes have changed.
pub const LOADS_KEPT: Duration = Duration::from_secs(1);
/// The least delay before a change is reported, so that several changes share a report.
pub const REPORT_AFTER: Duration = Duration::from_millis(20);
/// The same for each replica, because such a report looks at all of them.
pub const REPORT_AFTER_PER_RANGE: Duration = Duration::from_micros(100);
/// How often nodes ping each other to compare clocks.
pub const PING_EVERY: Duration = Duration::from_secs(1);
/// The timeout of one ping.
pub const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay of the next ping after a clock reading was refused.
pub const PING_AGAIN: Duration = Duration::from_millis(500);
/// How long a forward jump of most wall clocks must last until the nodes follow it (rule T5).
pub const CLOCK_JUMP_LASTS: Duration = Duration::from_secs(15);
/// How long a node whose clock is off tries to transfer its leadership before it steps down.
pub const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);
/// A node that has not responded for this long gets no replicas and no leadership.
pub const LIVE_FOR: Duration = Duration::from_secs(5);
/// How often replica placement is checked.
pub const PLACE_EVERY: Duration = Duration::from_millis(500);
/// How often one leader may move for balance.
pub const SPREAD_EVERY: Duration = Duration::from_secs(3);
/// The leaderships that may move in one round.
pub const LEADS_AT_ONCE: usize = 8;
/// A node with many leaderships may move one in so many.
pub const LEADS_SHARE: usize = 4;
/// How long a round waits to learn whether moves are paused. Without an answer it balances nothing.
pub const PAUSE_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// The rounds for which a new leadership is not moved.
pub const LEAD_SETTLES: u32 = 2;
/// A range with fewer requests between two rounds has no preferred node.
pub const USES_MIN: u64 = 30;
/// A range also has no preferred node unless one node makes this percentage of its requests.
pub const USES_CLEAR_PERCENT: u64 = 70;
/// How often floors of busy ranges rise.
pub const FLOORS_EVERY: Duration = Duration::from_secs(10);
/// Commands by which a range drops records each time: some 3,000 transactions a second. Each
/// command looks at all records of the last seconds once more.
pub const DROPS_MAX: usize = 8;
/// Fewer records than these are worth no entry. They go when the safe point rises.
pub const DROPPED_RECORDS_MIN: usize = 64;
/// How long a node's report of its running transactions stays valid: a frozen or partitioned node
/// may come back.
pub const READERS_REMEMBERED: Duration = Duration::from_secs(60);
/// The most row locks in one response.
pub const LISTED_LOCKS_MAX: usize = 10_000;
/// The approximate byte limit of those locks: far below the message limit.
pub const LISTED_LOCKS_BYTES_MAX: usize = 8 << 20;
/// How often a range is swept for what dead coordinators have left.
pub const SWEEP_EVERY: Duration = Duration::from_secs(10);
/// Transactions that began to commit this long ago are swept: their coordinators have given up.
pub const SWEEP_AGE: Duration = Duration::from_secs(45);
/// How often a leader asks about locks that have stood for [`LOCKS_ASKED_AGE`].
pub const LOCKS_ASKED_EVERY: Duration = Duration::from_secs(1);
/// Locks of transactions that began to commit this long ago are looked up; most locks last
/// milliseconds. A transaction with a live coordinator is left alone (P11).
pub const LOCKS_ASKED_AGE: Duration = Duration::from_secs(1);
/// How often a node checks whether the cluster's format can be raised.
pub const FORMATS_EVERY: Duration = Duration::from_secs(2);
/// How often range sizes are checked.
pub const SIZES_EVERY: Duration = Duration::from_secs(10);
/// A range whose split would slow its commits down grows this much larger than others. That is
/// always so within one bucket of a shard group.
pub(super) const POSTPONED_SIZE_FACTOR: u64 = 8;
/// The greatest percentage of a range's commits that may cross a split which is not postponed.
pub(super) const CROSSED_PERCENT_MAX: usize = 20;
/// A commit over two ranges costs about as much as so many requests. A split by load is not
/// postponed for commits that would cost less than the range's requests.
pub(super) const CROSSED_COMMIT_REQUESTS: u64 = 200;
/// A range is split for load only after it was overloaded in this many checks.
pub const BUSY_LOOKS: u32 = 3;
/// How often small neighbouring ranges are searched for.
pub const MERGES_EVERY: Duration = Duration::from_secs(2);
/// The most merges started by one search.
pub const MERGES_AT_ONCE: usize = 4;
/// The delay before a failed merge is retried.
pub const MERGE_AGAIN: Duration = Duration::from_secs(60);
/// How often frozen ranges check the outcome of their merge.
pub const SETTLE_EVERY: Duration = Duration::from_secs(1);
/// A replica that has had no leader for this long checks whether it is still a member.
pub const LONELY_AFTER: Duration = Duration::from_secs(10);
/// How often the node looks for spans that a compaction would shrink.
pub const COMPACTIONS_EVERY: Duration = Duration::from_secs(10);
/// A range with fewer bytes of old versions is not compacted for them.
pub const ENDED_BYTES_MIN: u64 = 1 << 20;
/// Nor is a range whose files are more than so many times as large as its old versions.
pub const ENDED_SHARE: u64 = 10;
/// A range with more entries between two flushes leaves its compactions to RocksDB.
pub const BUSY_ENTRIES: u64 = 1_000;
/// The ranges that one maintenance task changes together, so that they share log writes.
pub const RANGES_AT_ONCE: usize = 256;
/// How often the disk is polled.
pub const DISK_EVERY: Duration = Duration::from_secs(1);
/// A node ends when its disk has hung for this long. Linux retries a command after 30 s.
pub const DISK_LOST_AFTER: Duration = Duration::from_secs(60);
/// The timeout of one maintenance step.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node tries to join before it reports that no seed responds.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a node without a cluster asks its seeds, and a successor looks after its predecessor.
pub const SEEDS_ASKED_EVERY: Duration = Duration::from_millis(250);
/// Between attempts to reach the meta range's leader.
pub const META_RETRY: Duration = Duration::from_millis(100);
/// How often a starting node checks whether its peers have admitted it.
pub const REJOIN_EVERY: Duration = Duration::from_millis(20);
/// How often a starting node pings its peers until then.
pub const REJOIN_PING_EVERY: Duration = Duration::from_millis(100);
/// How long a starting node waits for peers that do not respond.
pub const REJOIN_TIMEOUT: Duration = Duration::from_secs(2);
/// How many times a stopping node tries to transfer its leaderships.
pub const HAND_ON_TRIES: usize = 5;
/// The pause after a refused transfer.
pub const HAND_ON_PAUSE: Duration = Duration::from_millis(100);
/// How long a drain waits for calls under way and for leaders to move.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the server waits for streams after the node has stopped.
pub const SERVER_GRACE: Duration = Duration::from_millis(500);
/// The mover pauses for this multiple of the time it worked.
pub const MOVES_SHARE: u32 = 20;
/// The same while no replica moves.
pub const IDLE_MOVES_SHARE: u32 = 200;
/// The longest pause by [`IDLE_MOVES_SHARE`].
pub const IDLE_MOVES_PAUSE_MAX: Duration = Duration::from_secs(5);
/// How long one move of a replica may take.
pub const MOVE_TIMEOUT: Duration = CALL_TIMEOUT_MAX;
/// Replicas that a node gets at a time.
pub const MOVES_PER_NODE: usize = 2;
/// After copying a replica from a leaving node, a node pauses for this multiple of the copy time.
pub const LEAVING_REST: u32 = 3;
/// The upper limit of that pause.
pub const LEAVING_REST_MAX: Duration = Duration::from_secs(10);
/// The number of finished moves that are remembered.
pub const MOVED_REMEMBERED: usize = 1_000;
/// The most moves in one response.
pub const MOVES_LISTED_MAX: usize = 2_000;
/// Replicas of a node that has not responded for this long are replaced.
pub const REPLACE_AFTER_DEFAULT: Duration = Duration::from_secs(300);
/// Ranges above this are split.
pub const RANGE_BYTES_MAX_DEFAULT: u64 = 256 << 20;
/// Ranges with more client requests per second are split.
pub const RANGE_REQUESTS_MAX_DEFAULT: u64 = 10_000;
/// Replicas of a range.
pub const REPLICATION_FACTOR_DEFAULT: usize = 3;

const _: () = assert!(
    LIVE_FOR.as_millis() > 2 * (PING_EVERY.as_millis() + PING_TIMEOUT.as_millis()),
    "one lost answer does not make a node look dead"
);
const _: () = assert!(
    SWEEP_AGE.as_millis()
        > COMMIT_RETRY_DEADLINE.as_millis()
            + ABORT_RETRY_GRACE.as_millis()
            + FINISH_DEADLINE.as_millis(),
    "what a living coordinator works on is not swept"
);
const _: () = assert!(CLOCK_BOUND_INTERVAL.as_millis() >= 1000, "a bound costs a sync of the log");
const _: () = assert!(
    SAFE_POINT_LAG.as_millis() > TXN_FLOOR_LAG.as_millis(),
    "the default window is above the least one"
);

/// A disk in memory: an in-memory engine and log. It outlives the node that is opened on it.
#[derive(Debug, Clone)]
pub struct MemoryDisk {
    /// The rows.
    pub engine: Arc<MemEngine>,
    /// The logs.
    pub log: Arc<MemLog>,
    /// The folder for assembling snapshots; it holds nothing else.
    pub dir: PathBuf,
}

impl MemoryDisk {
    /// An empty disk.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { engine: Arc::new(MemEngine::new()), log: Arc::new(MemLog::new()), dir: dir.into() }
    }

    /// Loses what was not flushed or synced (rule X2). The node on it must have been killed.
    pub fn crash(&self) {
        self.engine.crash();
        self.log.crash();
    }

    /// Returns, as a separate disk, what a crash now would leave (rule X2). The node may keep
    /// running for a while; its later writes are never seen.
    pub fn after_crash(&self) -> Self {
        Self {
            engine: Arc::new(self.engine.after_crash()),
            log: Arc::new(self.log.after_crash()),
            dir: self.dir.clone(),
        }
    }
}

/// An engine and a log that are open already: a simulator's, which wrap the in-memory ones.
#[derive(Debug, Clone)]
pub struct OpenDisk {
    /// The rows.
    pub engine: Arc<dyn Engine>,
    /// The logs.
    pub log: Arc<dyn LogStore>,
    /// The folder for assembling snapshots; it holds nothing else.
    pub dir: PathBuf,
}

/// Where a node keeps its data.
#[derive(Debug, Clone)]
pub enum Storage {
    /// A folder of its own.
    Folder(PathBuf),
    /// In memory, for tests and simulations.
    Memory(MemoryDisk),
    /// Given from outside.
    Open(OpenDisk),
}

/// What to do with an empty folder. A folder that belongs to a node restarts as that node in every
/// mode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// The folder must already belong to a node.
    Restart,
    /// Create a cluster.
    Bootstrap,
    /// Join the cluster of these nodes (`host:port` of their RPC servers).
    Join(Vec<String>),
}

/// How nodes reach each other.
#[derive(Clone)]
pub enum Network {
    /// Over TCP, by the addresses they advertise.
    Tcp,
    /// All in this process.
    InProcess(Arc<dyn Fabric>),
}

/// What a node is opened with.
#[derive(Clone)]
pub struct NodeConfig {
    /// Where the node's data is.
    pub storage: Storage,
    /// What to do if there is no data.
    pub start: Start,
    /// If set, a joining node waits until a cluster exists, or creates one on `quorate init`.
    pub newcomer: Option<Arc<Newcomer>>,
    /// How nodes reach each other.
    pub network: Network,
    /// Advertised `host:port` of the RPC server.
    pub rpc_addr: String,
    /// Advertised `host:port` of the SQL port; may be empty.
    pub sql_addr: String,
    /// Advertised `host:port` of the HTTP port; may be empty.
    pub http_addr: String,
    /// The node's physical clock.
    pub clock: Arc<dyn PhysicalClock>,
    /// Runs scan programs.
    pub programs: Arc<dyn ScanEngine>,
    /// The maximum clock offset; `None` uses the cluster's. Another value than the cluster's is
    /// refused.
    pub max_clock_offset: Option<Duration>,
    /// Replicas of a range.
    pub replication_factor: usize,
    /// Replicas of a node that has not responded for this long are replaced.
    pub replace_after: Duration,
    /// The node's location, from the widest place to the narrowest.
    pub locality: Locality,
    /// How long ended versions can be read.
    pub gc_window: Duration,
    /// A range above this is split.
    pub range_bytes_max: u64,
    /// Whether a range may grow beyond that while many of its commits would cross the split.
    pub postpones_splits: bool,
    /// Ranges with more client requests per second are split.
    pub range_requests_max: u64,
    /// Whether such a range stays whole while many of its commits would cross the split.
    pub postpones_load_splits: bool,
    /// How much of the disk stays free (rule S5).
    pub reserve: Reserve,
    /// The free space of a storage that is no folder; `None`: it never runs out.
    pub free_space: Option<Arc<dyn FreeSpace>>,
    /// Ends the node when its disk is lost (rule S11); `None`: the node waits for the disk.
    pub on_lost_disk: Option<Arc<dyn Fn() + Send + Sync>>,
    /// Threads of the replication driver.
    pub workers: usize,
    /// For election timeouts and the cluster id; `None`: from the system.
    pub seed: Option<u64>,
    /// Shared by the nodes of a process; `None`: one of its own.
    pub cache: Option<BlockCache>,
    /// Run the replication driver as tasks of the runtime, not on threads: for simulations.
    pub workers_as_tasks: bool,
    /// The newest format that the node knows; less than its release does in tests alone.
    pub newest_format: u32,
    /// The operator holds the cluster at this format or below, so that a release can be taken back.
    pub format_max: Option<u32>,
    /// The commit that the program was built from, for the node's status.
    pub commit: &'static str,
}

impl NodeConfig {
    /// Defaults for the rest.
    pub fn new(
        storage: Storage,
        start: Start,
        rpc_addr: impl Into<String>,
        clock: Arc<dyn PhysicalClock>,
        programs: Arc<dyn ScanEngine>,
    ) -> Self {
        Self {
            storage,
            start,
            newcomer: None,
            network: Network::Tcp,
            rpc_addr: rpc_addr.into(),
            sql_addr: String::new(),
            http_addr: String::new(),
            clock,
            programs,
            max_clock_offset: None,
            replication_factor: REPLICATION_FACTOR_DEFAULT,
            replace_after: REPLACE_AFTER_DEFAULT,
            locality: Locality::default(),
            gc_window: SAFE_POINT_LAG,
            range_bytes_max: RANGE_BYTES_MAX_DEFAULT,
            postpones_splits: true,
            range_requests_max: RANGE_REQUESTS_MAX_DEFAULT,
            postpones_load_splits: true,
            reserve: Reserve::Default,
            free_space: None,
            on_lost_disk: None,
            workers: crate::raft::config::workers_default(),
            seed: None,
            cache: None,
            workers_as_tasks: false,
            newest_format: NEWEST_FORMAT,
            format_max: None,
            commit: "",
        }
    }

    /// The newest format that the node lets the cluster take.
    pub fn accepted_format(&self) -> u32 {
        self.newest_format.min(self.format_max.unwrap_or(u32::MAX))
    }
}
