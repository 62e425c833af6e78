//! Opening a node: folder, identity, clock, join or bootstrap, replication.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_proto::pb::{node_request, node_response};
use quorate_proto::{NEWEST_FORMAT, NodeId, NodeService, OLDEST_FORMAT, RemoteNode, Timestamp, pb};
use quorate_txn::clock::NodeClock;
use quorate_txn::config::{CLOCK_BOUND_AHEAD, MAX_CLOCK_OFFSET, check_max_clock_offset};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys;
use tokio::sync::{Notify, watch};

use super::config::{JOIN_TIMEOUT, META_RETRY, Network, NodeConfig, Start, Storage};
use super::connector::NodeConnector;
use super::identity::{self, Identity};
use super::maintenance::Rounds;
use super::membership::Membership;
use super::newcomer::Entry;
use super::timekeeper::{Timekeeper, wait_for_bound};
use super::{Events, Node, OpenError, data_dir, doubles, releases, runtime, succession};
use crate::disk::{DiskGuard, FolderSpace};
use crate::engine::{Engine, EngineError, RocksConfig, RocksEngine};
use crate::incarnations::Incarnations;
use crate::log::store::{LogConfig, RaftEngineLog};
use crate::log::{LogError, LogStore};
use crate::raft::{
    Background, Driver, InlineBackground, RaftConfig, RaftDeps, Running, ThreadBackground,
};
use crate::range::{BOOTSTRAP_NODE, FIRST_DB_RANGE, Factory, META_RANGE, Ranges, meta};
use crate::transport::RaftTransport;
use crate::transport::remote::RemoteTransport;

/// What is opened first.
struct Opened {
    engine: Arc<dyn Engine>,
    log: Arc<dyn LogStore>,
    disk: Option<Arc<DiskGuard>>,
    snapshot_dir: PathBuf,
    name: String,
}

fn locked(dir: &Path, why: &str) -> Option<OpenError> {
    let why = why.to_lowercase();
    let held = why.contains("lock") && (why.contains("hold") || why.contains("unavailable"));
    held.then(|| OpenError::Locked(dir.to_owned()))
}

/// The guard of a storage that is no folder.
fn given_disk(config: &NodeConfig) -> Result<Option<Arc<DiskGuard>>, OpenError> {
    let Some(space) = config.free_space.clone() else { return Ok(None) };
    let guard = DiskGuard::new(space, config.reserve.clone());
    Ok(Some(Arc::new(guard.map_err(|error| OpenError::System(error.to_string()))?)))
}

fn open_storage(config: &NodeConfig) -> Result<Opened, OpenError> {
    let dir = match &config.storage {
        Storage::Memory(disk) => {
            return Ok(Opened {
                engine: disk.engine.clone(),
                log: disk.log.clone(),
                disk: given_disk(config)?,
                snapshot_dir: disk.dir.clone(),
                name: String::from("in memory"),
            });
        }
        Storage::Open(disk) => {
            return Ok(Opened {
                engine: disk.engine.clone(),
                log: disk.log.clone(),
                disk: given_disk(config)?,
                snapshot_dir: disk.dir.clone(),
                name: String::from("given"),
            });
        }
        Storage::Folder(dir) => dir,
    };
    let system = |e: std::io::Error| OpenError::System(format!("{}: {e}", dir.display()));
    let rocks = config.cache.clone().map_or_else(RocksConfig::default, RocksConfig::with_cache);
    let engine =
        RocksEngine::open(&dir.join(data_dir::ROWS), rocks).map_err(|error| match &error {
            EngineError::Storage(why) => locked(dir, why).unwrap_or(OpenError::Engine(error)),
            EngineError::NewerFormat { found, known } => {
                OpenError::NewerFormat { found: *found, known: *known }
            }
            _ => OpenError::Engine(error),
        })?;
    let log =
        RaftEngineLog::open(&dir.join(data_dir::RAFT), LogConfig::default()).map_err(|error| {
            match &error {
                LogError::Failed(why) => locked(dir, why).unwrap_or(OpenError::Log(error)),
                _ => OpenError::Log(error),
            }
        })?;
    let disk = DiskGuard::new(Arc::new(FolderSpace::new(dir)), config.reserve.clone());
    Ok(Opened {
        engine: Arc::new(engine),
        log: Arc::new(log),
        disk: Some(Arc::new(disk.map_err(system)?)),
        snapshot_dir: dir.join(data_dir::SNAPSHOTS),
        name: dir.display().to_string(),
    })
}

impl Node {
    /// Opens a node and starts it. It takes calls from now on (others reach it when the server
    /// runs); ranges serve as soon as they have leaders.
    ///
    /// # Errors
    /// [`OpenError`]; nothing runs then.
    pub async fn open(config: NodeConfig) -> Result<Arc<Self>, OpenError> {
        if let Some(asked) = config.max_clock_offset {
            // Before anything is made.
            check_max_clock_offset(asked).map_err(OpenError::ClockOffset)?;
        }
        if let Storage::Folder(dir) = &config.storage
            && data_dir::is_new(dir, &config.start)?
        {
            if let Start::Join(_) = &config.start {
                // Wrong addresses of seeds leave no folder behind.
                entry(&config).await?;
            }
            data_dir::make(dir)?;
        }
        if let Storage::Folder(dir) = &config.storage {
            data_dir::keep_secure(dir)?;
        }
        let early = config.clone();
        let opened = runtime::blocking(config.workers_as_tasks, move || open_storage(&early)).await;
        let opened = opened.ok_or_else(|| OpenError::System("opening panicked".into()))??;
        let log = opened.log.clone();
        let known = Identity::open(&*log, config.newest_format)?;
        if let Some(found) = known.as_ref().map(|identity| identity.format) {
            if found > config.accepted_format() {
                return Err(OpenError::FormatPassed { found, held: config.accepted_format() });
            }
            releases::check_hold(&config, found)?;
        }
        // Rule T3: what was served before the restart is below this bound.
        let floor = match Bug::ClockBoundForgotten.is_injected() {
            true => Timestamp::ZERO,
            false => identity::load_clock_bound(&*log),
        };
        let max_offset = clock_offset(&config, known.as_ref())?;
        let clock = NodeClock::new(config.clock.clone(), floor, max_offset);
        wait_for_bound(&clock).await;
        let restarted = known.is_some();
        let (identity, floor) = match known {
            Some(identity) => {
                if let Start::Join(seeds) = &config.start {
                    let seeds = seed_nodes(&config, seeds).into_iter().map(|(_, node)| node);
                    data_dir::check_cluster(&opened.name, &identity.cluster_id, seeds).await?;
                }
                if matches!(config.network, Network::Tcp) {
                    let known = identity::load_addresses(&*opened.log);
                    doubles::check(&identity, &config.rpc_addr, &known).await?;
                }
                (identity, floor)
            }
            None => begin(&config, &opened, &clock).await?,
        };
        // A node that has just joined adopts the cluster's limit and its time.
        let time = Timekeeper::new(config.clock.clone(), floor, identity.max_clock_offset());
        let incarnation =
            begin_incarnation(&config, &opened, &identity, restarted, &time.1).await?;
        super::recovery::apply_decided((&*opened.engine, &*opened.log), identity.node_id)?;
        let node = Self::start(config, opened, identity, restarted, time, incarnation)?;
        if node.identity.bootstrapping {
            node.bootstrap().await?;
        }
        Ok(node)
    }

    fn start(
        config: NodeConfig,
        opened: Opened,
        identity: Identity,
        restarted: bool,
        (time, clock): (Timekeeper, Arc<NodeClock>),
        (incarnations, bound): (Arc<Incarnations>, Timestamp),
    ) -> Result<Arc<Self>, OpenError> {
        let local = match &config.network {
            Network::Tcp => None,
            Network::InProcess(local) => Some(local.clone()),
        };
        let events = Arc::new(Events { routes: Notify::new(), failed: watch::channel(None).0 });
        let ranges = Ranges::new(
            identity.node_id,
            opened.engine.clone(),
            clock.clone(),
            config.programs.clone(),
            opened.disk.clone(),
            events.clone(),
        );
        if quorate_proto::Feature::Epochs.is_in(identity.format) {
            // An earlier incarnation may have had an epoch, and then nobody waits for old leases.
            ranges.epochs.lapse();
        }
        let connector = NodeConnector::new(identity.node_id, local, ranges.epochs.clone());
        connector.adopt(&identity::load_addresses(&*opened.log));
        ranges.set_clock_bound(bound);
        let running =
            start_driver(&config, &opened, &identity, &ranges, &connector, &incarnations)?;
        ranges.attach(running.handle());
        if let Ok(nodes) = meta::nodes(&*opened.engine.snapshot()) {
            connector.adopt(&nodes);
        }
        let node = Arc::new(Self {
            started: clock.monotonic(),
            restarted,
            config,
            identity,
            ranges,
            raft: running.handle(),
            log: opened.log,
            disk: opened.disk,
            disk_hangs: AtomicBool::new(false),
            time,
            connector,
            events,
            gateway: OnceLock::new(),
            seen: Mutex::new(HashMap::new()),
            incarnations,
            rejoin: super::rejoin::Rejoin::default(),
            loads: Mutex::new(Vec::new()),
            moves: Mutex::default(),
            membership: Membership::default(),
            meta_leader: AtomicU64::new(0),
            format: AtomicU32::new(OLDEST_FORMAT),
            origin_format: AtomicU32::new(0),
            sweeping: Rounds::default(),
            asking: Rounds::default(),
            stopping: AtomicBool::new(false),
            leaving: AtomicBool::new(false),
            in_flight: AtomicUsize::new(0),
            idle: Notify::new(),
            running: Mutex::new(Some(running)),
            tasks: Mutex::new(Vec::new()),
            restart: Notify::new(),
            saving: tokio::sync::Mutex::default(),
            readiness: Default::default(),
        });
        node.folder_has_format(node.identity.format);
        node.connector.adopt(&[node.info()]);
        let weak: Weak<Self> = Arc::downgrade(&node);
        node.connector.set_own(weak.clone());
        node.ranges.set_cluster(weak.clone());
        if let Network::InProcess(local) = &node.config.network {
            local.add(node.id(), weak);
        }
        *node.tasks.lock() = node.start_house_keeping();
        node.tasks.lock().extend(node.start_watchdog());
        Ok(node)
    }

    /// Makes the first two ranges, with this node's replica alone; others are added when there
    /// are other nodes.
    async fn bootstrap(&self) -> Result<(), OpenError> {
        let split = keys::DB_START;
        for (range, start, end) in [(META_RANGE, &b""[..], split), (FIRST_DB_RANGE, split, b"")] {
            // A crash in the middle left the first one.
            if self.ranges.replica(range).is_some() {
                continue;
            }
            let replica = pb::Replica {
                node_id: self.id().0,
                peer_id: range.0,
                role: pb::ReplicaRole::Voter as i32,
            };
            let descriptor = pb::RangeDescriptor {
                range_id: range.0,
                start: Bytes::copy_from_slice(start),
                end: Bytes::copy_from_slice(end),
                epoch: Some(pb::Epoch { conf: 1, version: 1 }),
                replicas: vec![replica],
            };
            let state = pb::RangeState {
                descriptor: Some(descriptor),
                format: self.config.accepted_format(),
                ..pb::RangeState::default()
            };
            let created = self.raft.create_group(state).await;
            created.map_err(|e| OpenError::System(format!("bootstrap of {range}: {e}")))?;
        }
        let done = Identity { bootstrapping: false, ..self.identity.clone() };
        Ok(done.store(&*self.log)?)
    }
}

/// Persists the folder's new incarnation (N1), and returns it with its clock bound (T3). A node
/// that knows others keeps its old bound until they have accepted its time (T5).
async fn begin_incarnation(
    config: &NodeConfig,
    opened: &Opened,
    identity: &Identity,
    restarted: bool,
    clock: &NodeClock,
) -> Result<(Arc<Incarnations>, Timestamp), OpenError> {
    let floor = clock.last();
    let now = clock.now();
    let nonce = runtime::seed(config.seed) ^ now.0.reverse_bits();
    let log = opened.log.clone();
    let is_other = |node: &pb::NodeInfo| node.node_id != identity.node_id.0;
    let is_kept =
        restarted && !floor.is_zero() && identity::load_addresses(&*log).iter().any(is_other);
    let bound = if is_kept { floor } else { now.bound_after(CLOCK_BOUND_AHEAD) };
    let begun = runtime::blocking(config.workers_as_tasks, move || {
        let incarnations = Arc::new(Incarnations::begin(&*log, nonce)?);
        identity::store_clock_bound(&*log, &incarnations, bound)?;
        Ok::<_, OpenError>((incarnations, bound))
    });
    begun.await.ok_or_else(|| OpenError::System("beginning an incarnation panicked".into()))?
}

fn start_driver(
    config: &NodeConfig,
    opened: &Opened,
    identity: &Identity,
    ranges: &Arc<Ranges>,
    connector: &Arc<NodeConnector>,
    incarnations: &Arc<Incarnations>,
) -> Result<Running, OpenError> {
    let runtime = tokio::runtime::Handle::current();
    let transport: Arc<dyn RaftTransport> = match &config.network {
        Network::Tcp => RemoteTransport::new(runtime.clone(), connector.clone())
            .map_err(|e| OpenError::System(e.to_string()))?,
        Network::InProcess(local) => local.transport(identity.node_id),
    };
    let background: Arc<dyn Background> = match config.workers_as_tasks {
        true => Arc::new(InlineBackground),
        false => Arc::new(ThreadBackground),
    };
    let raft_config = RaftConfig {
        node: identity.node_id,
        cluster_id: Bytes::copy_from_slice(&identity.cluster_id),
        workers: config.workers,
        seed: runtime::seed(config.seed) ^ identity.node_id.0,
        snapshot_dir: opened.snapshot_dir.clone(),
    };
    let deps = RaftDeps {
        engine: opened.engine.clone(),
        log: opened.log.clone(),
        clock: ranges.clock.clone(),
        transport,
        factory: Arc::new(Factory(Arc::downgrade(ranges))),
        background,
        incarnations: Some(incarnations.clone()),
    };
    let driver = Driver::open(raft_config, deps).map_err(OpenError::Damaged)?;
    let running = match config.workers_as_tasks {
        true => driver.run_as_tasks(),
        false => driver.run_on_threads(&runtime).map_err(|e| OpenError::System(e.to_string()))?,
    };
    if let Some(disk) = &opened.disk {
        running.handle().watch_disk(disk.clone());
    }
    Ok(running)
}

/// The maximum clock offset: the one stored in the folder, else the configured one. A joining node
/// uses the default until it receives the cluster's.
fn clock_offset(config: &NodeConfig, known: Option<&Identity>) -> Result<Duration, OpenError> {
    match known {
        Some(identity) => agreed(config, identity.max_clock_offset()),
        None => Ok(config.max_clock_offset.unwrap_or(MAX_CLOCK_OFFSET)),
    }
}

/// Returns the cluster's offset, unless the node was started with another.
fn agreed(config: &NodeConfig, cluster: Duration) -> Result<Duration, OpenError> {
    match config.max_clock_offset {
        Some(asked) if asked != cluster => Err(OpenError::OtherClockOffset { asked, cluster }),
        _ => check_max_clock_offset(cluster).map(|()| cluster).map_err(OpenError::ClockOffset),
    }
}

/// Gives an empty folder an identity. Returns it with a reading of the cluster's clock, if any.
async fn begin(
    config: &NodeConfig,
    opened: &Opened,
    clock: &NodeClock,
) -> Result<(Identity, Timestamp), OpenError> {
    let mut floor = Timestamp::ZERO;
    let identity = match &config.start {
        Start::Restart => return Err(OpenError::NoNode(opened.name.clone())),
        Start::Join(seeds) if entry(config).await? == Entry::Join => {
            let (joined, reading) = join(config, seeds, clock).await?;
            floor = reading;
            identity::store_addresses(&*opened.log, joined.nodes.clone())?;
            succession::store(&*opened.log, succession::predecessors(&joined, &config.rpc_addr))?;
            let max_offset = Duration::from_micros(joined.max_clock_offset_us);
            agreed(config, max_offset)?;
            let node = NodeId(joined.node_id);
            Identity::new(joined.format, &joined.cluster_id, node, false, max_offset)
        }
        Start::Bootstrap | Start::Join(_) => {
            let cluster_id = runtime::cluster_id(config.seed);
            let format = config.accepted_format();
            Identity::new(format, &cluster_id, BOOTSTRAP_NODE, true, clock.max_offset())
        }
    };
    identity.store(&*opened.log)?;
    Ok((identity, floor))
}

pub(super) fn seed_nodes(
    config: &NodeConfig,
    seeds: &[String],
) -> Vec<(String, Arc<dyn NodeService>)> {
    match &config.network {
        Network::InProcess(local) => {
            let nodes = local.nodes().into_iter();
            nodes.filter_map(|id| Some((id.to_string(), local.node(id)?))).collect()
        }
        Network::Tcp => seeds
            .iter()
            // Often all nodes are given the same list.
            .filter(|addr| **addr != config.rpc_addr)
            .map(|addr| {
                let node: Arc<dyn NodeService> = Arc::new(RemoteNode::new(addr.clone()));
                (addr.clone(), node)
            })
            .collect(),
    }
}

/// How a node with an empty folder and seeds gets its cluster.
async fn entry(config: &NodeConfig) -> Result<Entry, OpenError> {
    match &config.newcomer {
        Some(newcomer) => newcomer.entry().await,
        None => Ok(Entry::Join),
    }
}

/// After all seeds were asked in vain.
async fn try_again(in_time: bool, whys: &[String]) -> Result<(), OpenError> {
    match (in_time, whys) {
        (true, _) => tokio::time::sleep(META_RETRY).await,
        (false, []) => return Err(OpenError::NotJoined(String::from("no seed is known"))),
        (false, whys) => return Err(OpenError::NotJoined(whys.join("; "))),
    }
    Ok(())
}

async fn join(
    config: &NodeConfig,
    seeds: &[String],
    clock: &NodeClock,
) -> Result<(pb::JoinResponse, Timestamp), OpenError> {
    let info = pb::NodeInfo {
        node_id: 0,
        rpc_addr: config.rpc_addr.clone(),
        sql_addr: config.sql_addr.clone(),
        http_addr: config.http_addr.clone(),
        locality: config.locality.to_string(),
        standing: pb::NodeStanding::Member as i32,
    };
    let ends = clock.monotonic() + JOIN_TIMEOUT;
    let mut has_logged = false;
    loop {
        let mut whys = Vec::new();
        for (name, node) in seed_nodes(config, seeds) {
            if let Err(why) = releases::check_seed(config, &name, &*node).await? {
                whys.push(format!("{name}: {why}"));
                continue;
            }
            match ask_to_join(config, &*node, &info, clock).await {
                Ok(joined) if joined.0.node_id != 0 => return Ok(joined),
                Ok((refused, _)) => {
                    agreed(config, Duration::from_micros(refused.max_clock_offset_us))?;
                    whys.push(format!("{name}: it gave no number"));
                }
                Err(why) => whys.push(format!("{name}: {why}")),
            }
        }
        if !std::mem::replace(&mut has_logged, true) {
            tracing::warn!(why = %whys.join("; "), "waits until a node of --join admits it");
        }
        try_again(clock.monotonic() < ends, &whys).await?;
    }
}

async fn ask_to_join(
    config: &NodeConfig,
    node: &dyn NodeService,
    info: &pb::NodeInfo,
    clock: &NodeClock,
) -> Result<(pb::JoinResponse, Timestamp), String> {
    let request = pb::JoinRequest {
        node: Some(info.clone()),
        newest_format: config.accepted_format(),
        max_clock_offset_us: config.max_clock_offset.map_or(0, identity::clock_offset_us),
    };
    let call = pb::Call {
        // Not the hybrid clock, which would stay ahead after a correction.
        clock: clock.physical().0,
        timeout_ms: u32::try_from(JOIN_TIMEOUT.as_millis() / 3).unwrap_or(u32::MAX),
        node: Some(pb::NodeRequest { body: Some(node_request::Body::Join(request)) }),
        known_format: NEWEST_FORMAT,
        ..pb::Call::default()
    };
    let reply = node.call(call).await.map_err(|e| e.to_string())?;
    if let Some(error) = reply.error {
        return Err(error.message);
    }
    match reply.node.and_then(|node| node.body) {
        Some(node_response::Body::Join(joined)) => Ok((joined, Timestamp(reply.clock))),
        Some(node_response::Body::Error(error)) => Err(error.message),
        _ => Err(String::from("it gave no answer to the request to join")),
    }
}
