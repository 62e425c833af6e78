//! A machine: its clock and disk, and the node on it, which is started again after each crash.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_gateway::Gateway;
use quorate_gateway::duties::Duties;
use quorate_planner::program::ProgramEngine;
use quorate_proto::Timestamp;
use quorate_shard::disk::{Reserve, SetSpace};
use quorate_shard::node::config::NodeConfig;
use quorate_shard::node::{MemoryDisk, Network, Node, Start, Storage};
use quorate_txn::config::SAFE_POINT_LAG;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::clock::SimClock;
use super::disk::{self, Habits, Life};
use super::net::Net;
use super::runtime;
use super::trace::Trace;

/// How long a machine stays down at least and at most.
const DOWN_MIN_MS: u64 = 20;
const DOWN_MAX_MS: u64 = 4_000;
/// How long a machine stays down after a planned restart, at most.
const DRAINED_MAX_MS: u64 = 200;

/// How often the simulator checks whether a node on an older copy was admitted.
const LOOK_AT_COPY_EVERY: Duration = Duration::from_millis(10);

/// A node that serves.
#[derive(Clone)]
pub struct Up {
    /// The node's incarnation.
    pub life: Arc<Life>,
    /// The node's storage.
    pub node: Arc<Node>,
    /// Where sessions are opened.
    pub gateway: Arc<Gateway>,
    /// The format that this incarnation holds the cluster at.
    pub format_max: Option<u32>,
}

/// A machine.
///
/// # Invariants
/// * One incarnation at a time.
pub struct Machine {
    /// Counted from 1; the node on it has the same number.
    pub number: usize,
    /// The machine's clock.
    pub clock: Arc<SimClock>,
    /// The free space of its disk, in runs where disks fill up.
    pub space: Option<Arc<SetSpace>>,
    net: Arc<Net>,
    trace: Arc<Trace>,
    habits: Habits,
    state: Mutex<State>,
}

struct State {
    disk: MemoryDisk,
    rng: StdRng,
    life: Option<Arc<Life>>,
    up: Option<Up>,
    last_reading: Timestamp,
    /// An older copy of the disk, which the next incarnation gets.
    copy: Option<MemoryDisk>,
    /// The number of the machine whose address this one has.
    address: usize,
    /// The machine's node has left the cluster, and is not started again.
    has_left: bool,
    /// The node is not started again while this is set.
    is_kept_down: bool,
}

impl Machine {
    /// A machine with an empty disk; nothing runs on it.
    pub fn new(
        number: usize,
        seed: u64,
        habits: Habits,
        clock: SimClock,
        dir: &Path,
        net: &Arc<Net>,
        trace: &Arc<Trace>,
    ) -> Arc<Self> {
        let state = State {
            disk: MemoryDisk::new(dir.join(format!("m{number}"))),
            rng: StdRng::seed_from_u64(seed),
            life: None,
            up: None,
            last_reading: Timestamp::ZERO,
            copy: None,
            address: number,
            has_left: false,
            is_kept_down: false,
        };
        Arc::new(Self {
            number,
            clock: Arc::new(clock),
            space: habits.fills_up.then(Arc::default),
            net: net.clone(),
            trace: trace.clone(),
            habits,
            state: Mutex::new(state),
        })
    }

    /// The node on it, if it serves.
    pub fn up(&self) -> Option<Up> {
        self.state.lock().up.clone().filter(|up| !up.life.is_over())
    }

    /// Whether its node has left the cluster.
    pub fn has_left(&self) -> bool {
        self.state.lock().has_left
    }

    /// The incarnation that runs, serving or starting.
    pub fn life(&self) -> Option<Arc<Life>> {
        self.state.lock().life.clone().filter(|life| !life.is_over())
    }

    /// The last reading of the hybrid clock of the node, over all its incarnations; a checker's
    /// memory.
    pub fn swap_last_reading(&self, reading: Timestamp) -> Timestamp {
        std::mem::replace(&mut self.state.lock().last_reading, reading)
    }

    /// Keeps a node running here: starts it, and starts it again after each crash.
    pub async fn keep_running(self: Arc<Self>, first: Start) {
        let mut how = first;
        while !self.has_left() {
            let copy = self.state.lock().copy.take();
            if let Some(copy) = copy {
                self.live_unwanted(copy, "an older copy").await;
            }
            let life = self.begin_life();
            self.live(&life, how).await;
            how = Start::Restart;
            match life.left() {
                Ok(Some(left)) => self.state.lock().disk = left,
                Ok(None) => return,
                Err(error) => self.trace.violation(format_args!("m{}: {error}", self.number)),
            }
            let down_ms = {
                let mut state = self.state.lock();
                (state.up, state.life) = (None, None);
                let most = if life.leave.is_cancelled() { DRAINED_MAX_MS } else { DOWN_MAX_MS };
                state.rng.random_range(DOWN_MIN_MS..most)
            };
            runtime::pause(Duration::from_millis(down_ms)).await;
            while self.is_kept_down() {
                runtime::pause(Duration::from_millis(DOWN_MAX_MS)).await;
            }
        }
    }

    /// While this is set, a node that has ended is not started again.
    pub fn keep_down(&self, is_kept_down: bool) {
        self.state.lock().is_kept_down = is_kept_down;
    }

    fn is_kept_down(&self) -> bool {
        self.state.lock().is_kept_down
    }

    fn begin_life(&self) -> Arc<Life> {
        let mut state = self.state.lock();
        let seed = state.rng.random();
        let life = Life::new(self.number, state.disk.clone(), self.habits, seed);
        state.life = Some(life.clone());
        life
    }

    /// The next incarnation begins on an older copy of the disk; the one after that on the disk
    /// again.
    pub fn put_back(&self, copy: MemoryDisk) {
        self.state.lock().copy = Some(copy);
    }

    /// Whether the incarnation on the older copy has ended.
    pub fn is_on_its_own_disk(&self) -> bool {
        let has_copy = self.state.lock().copy.is_some();
        self.has_left() || !has_copy && self.up().is_some()
    }

    /// Crashes the machine, and does not start it again.
    pub fn lose(&self) {
        self.state.lock().has_left = true;
        self.life().inspect(|life| life.end(&self.trace, "for good"));
    }

    /// Takes the address of a machine that is lost.
    pub fn succeed(&self, lost: &Self) {
        self.state.lock().address = lost.number;
    }

    /// Starts a machine that a recovery has declared lost.
    pub async fn come_back(&self) {
        let disk = self.state.lock().disk.clone();
        self.live_unwanted(disk, "the disk of a lost node").await;
    }

    /// Rules N1 and U1: the cluster has gone on, so the node must stop before it participates.
    async fn live_unwanted(&self, copy: MemoryDisk, what: &str) {
        let disk = std::mem::replace(&mut self.state.lock().disk, copy);
        let life = self.begin_life();
        self.trace.event(format_args!("m{} starts from {what}", self.number));
        match Node::open(self.config(&life, Start::Restart)).await {
            Ok(node) => {
                let let_in = async {
                    while !node.raft().inside() {
                        runtime::pause(LOOK_AT_COPY_EVERY).await;
                    }
                };
                match runtime::unless(let_in, node.failed()).await {
                    Some(why) => self.trace.event(format_args!("m{}: {why}", self.number)),
                    None => {
                        let number = self.number;
                        self.trace.violation(format_args!("m{number} was let in with {what}"));
                    }
                }
                node.kill().await;
            }
            Err(error) => self.trace.violation(format_args!("m{}: {error}", self.number)),
        }
        life.end(&self.trace, "on the older copy");
        let mut state = self.state.lock();
        (state.disk, state.life) = (disk, None);
    }

    /// From the start of a node to its crash.
    async fn live(&self, life: &Arc<Life>, how: Start) {
        self.trace.event(format_args!("m{} starts", self.number));
        let holds_format = self.habits.keeps_format || how != Start::Restart;
        let format_max = self.habits.format_max.filter(|_| holds_format);
        let opening = Node::open(NodeConfig { format_max, ..self.config(life, how) });
        let node = match runtime::unless(life.over.cancelled(), opening).await {
            None => return,
            Some(Ok(node)) => node,
            Some(Err(error)) => {
                self.trace.violation(format_args!("m{} cannot start: {error}", self.number));
                return;
            }
        };
        // Longer than the ranges' GC window: the ranges themselves must refuse reads of collected
        // versions (rule R4).
        let gateway = quorate_wiring::attach_gateway(&node, SAFE_POINT_LAG);
        gateway.kv().large.set_limits(self.habits.limits);
        gateway.kv().followers.ask_for(self.habits.follower_read_age);
        let mut duties = Some(Duties::start(&gateway));
        let up =
            Up { life: life.clone(), node: node.clone(), gateway: gateway.clone(), format_max };
        self.state.lock().up = Some(up);
        self.trace.event(format_args!("m{} serves", self.number));
        let leaves = async {
            let planned = runtime::unless(life.leave.cancelled(), node.emptied());
            let Some(emptied) = runtime::unless(node.restarts(), planned).await else { return };
            // Clients are not sent away here, so their transactions meet rule N12.
            gateway.end_sessions(async {}).await;
            duties = None;
            Box::pin(gateway.give_up_leases()).await;
            if emptied.is_none() {
                return;
            }
            self.state.lock().up = None;
            if runtime::unless(life.leave.cancelled(), node.allow_removal()).await == Some(true) {
                self.trace.event(format_args!("m{} has left the cluster", self.number));
                self.state.lock().has_left = true;
            }
        };
        let serving = runtime::unless(leaves, node.failed());
        match runtime::unless(life.over.cancelled(), serving).await {
            Some(Some(why)) if !life.is_over() => {
                self.trace.violation(format_args!("m{} stopped by itself: {why}", self.number));
            }
            Some(None) => {
                self.trace.event(format_args!("m{} drains", self.number));
                if runtime::unless(life.over.cancelled(), node.shutdown()).await.is_some() {
                    life.end(&self.trace, "after its drain");
                }
            }
            _ => {}
        }
        self.state.lock().up = None;
        drop(duties);
        node.kill().await;
    }

    fn config(&self, life: &Arc<Life>, how: Start) -> NodeConfig {
        let disk = disk::open(life, &self.trace);
        let programs = Arc::new(ProgramEngine);
        let address = self.state.lock().address;
        let mut config = NodeConfig::new(
            Storage::Open(disk),
            how,
            format!("m{address}"),
            self.clock.clone(),
            programs,
        );
        config.network = Network::InProcess(self.net.endpoint(life.clone()));
        config.seed = Some(self.state.lock().rng.random());
        config.replication_factor = self.habits.copies;
        config.gc_window = self.habits.gc_window;
        config.free_space = self.space.clone().map(|space| space as _);
        if let Some(space) = life.space.clone() {
            config.free_space = Some(space);
            config.reserve = Reserve::Bytes(super::small_disk::RESERVE_BYTES);
        }
        if self.habits.has_locality {
            config.locality = super::regions::locality(self.number);
        }
        let ending = life.clone();
        let trace = self.trace.clone();
        config.on_lost_disk = Some(Arc::new(move || ending.end(&trace, "as its disk hangs")));
        config.workers = 2;
        config.workers_as_tasks = true;
        config
    }
}
