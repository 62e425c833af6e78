//! [`RaftHandle`]: what the rest of a node asks of its workers.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use quorate_proto::{Feature, NodeId, PeerId, RangeId, pb};
use quorate_txn::clock::NodeClock;
use quorate_txn::liveness::Rounds;
use tokio::sync::{mpsc, oneshot};

use super::before_epochs::notices::BusyNotices;
use super::bounds::Bounds;
use super::config::{EMPTY_SNAPSHOT_BYTES_MAX, UNCOMMITTED_BYTES_MAX, bucket_of};
use super::held::{Proposal, Urgency};
use super::liveness::Liveness;
use super::machine::{
    ChangeError, GroupStatus, Handover, LeaseState, MachineFactory, ProposeError, ReplicaChange,
};
use super::promises::Promises;
use super::shared::{GroupShared, RaftMetrics};
use super::watched::{Moment, WatchedWorker};
use crate::disk::{DiskGuard, DiskState, DiskView, RESUME_PERCENT, floor_of};
use crate::engine::Engine;
use crate::incarnations::Incarnations;
use crate::log::LogStore;
use crate::transport::{RaftTransport, SnapshotFile};

/// A range, and the nodes of its lagging voters.
pub(crate) type Lagging = (RangeId, Vec<NodeId>);

/// What distinguishes one node's driver from another's.
#[derive(Debug, Clone)]
pub struct RaftConfig {
    /// This node.
    pub node: NodeId,
    /// 16 bytes; frames of other clusters are refused.
    pub cluster_id: Bytes,
    /// Worker loops.
    pub workers: usize,
    /// Election timeouts are drawn from it (rule X1).
    pub seed: u64,
    /// Where snapshots are put together; its contents do not outlive what names them.
    pub snapshot_dir: std::path::PathBuf,
}

/// Runs jobs that take long (building a snapshot) beside the workers.
pub trait Background: Send + Sync {
    /// Runs the job at some time, on another thread or at once.
    fn run(&self, job: Box<dyn FnOnce() + Send>);
}

/// What the driver works with.
#[derive(Clone)]
pub struct RaftDeps {
    /// The node's rows.
    pub engine: Arc<dyn Engine>,
    /// The node's Raft logs.
    pub log: Arc<dyn LogStore>,
    /// The node's clock.
    pub clock: Arc<NodeClock>,
    /// The way to other nodes.
    pub transport: Arc<dyn RaftTransport>,
    /// Makes state machines.
    pub factory: Arc<dyn MachineFactory>,
    /// For jobs that take long.
    pub background: Arc<dyn Background>,
    /// If set, replicas that peers know participate only once they are admitted (rule N1);
    /// otherwise at once.
    pub incarnations: Option<Arc<Incarnations>>,
}

/// A message to a worker.
pub(crate) enum Input {
    /// Time has passed; the worker looks at the clock itself.
    Tick,
    /// Proposals that were held, and one that follows them.
    Propose(Vec<Proposal>, Option<Proposal>),
    Frame {
        from: NodeId,
        messages: Vec<pb::RaftMessage>,
        heartbeat: Option<pb::PairHeartbeat>,
    },
    SnapshotArrived {
        message: Box<pb::RaftMessage>,
        files: Vec<SnapshotFile>,
    },
    SnapshotSent {
        range: RangeId,
        peer: PeerId,
        ok: bool,
    },
    Unreachable {
        node: NodeId,
    },
    Transfer {
        range: RangeId,
        to: NodeId,
        answer: Answer<()>,
    },
    Change {
        range: RangeId,
        change: ReplicaChange,
        answer: Answer<pb::RangeDescriptor>,
    },
    Create {
        state: Box<pb::RangeState>,
        answer: Answer<()>,
    },
    SplitOff {
        state: Box<pb::RangeState>,
        handover: Option<Handover>,
        campaign: bool,
    },
    Pinned {
        range: RangeId,
    },
    /// This replica is obsolete: another range has its keys, or other replicas have replaced it.
    Remove {
        range: RangeId,
        peer: PeerId,
    },
    /// The range was merged, so whichever replica it has here is obsolete.
    RemoveMerged {
        range: RangeId,
        /// The future descriptor of the range that takes the keys and waits for the removal.
        awaited_by: pb::RangeDescriptor,
    },
    /// Like `Remove`, if this newer range has the replica's first key: the versions along a key
    /// only rise.
    RemoveIfEnded {
        range: RangeId,
        newer: Box<pb::RangeDescriptor>,
    },
    /// What an entry waited for may have happened.
    Resume {
        range: RangeId,
    },
    /// A reader waits for the entries up to this index (rule S8).
    CatchUp {
        range: RangeId,
        index: u64,
    },
    /// A request has come to a replica that does not lead.
    Wanted {
        range: RangeId,
    },
    /// Rule U1.
    CommitLog {
        range: RangeId,
    },
    Status {
        range: Option<RangeId>,
        answer: oneshot::Sender<Vec<GroupStatus>>,
    },
    Stop,
}

/// The channel for the outcome of a change.
pub(crate) type Answer<T> = oneshot::Sender<Result<T, ChangeError>>;

/// Everything the workers of a node share.
pub(crate) struct NodeShared {
    pub config: RaftConfig,
    pub deps: RaftDeps,
    pub metrics: RaftMetrics,
    pub groups: RwLock<HashMap<RangeId, Arc<GroupShared>>>,
    pub bounds: Mutex<Bounds>,
    pub may_lead: AtomicBool,
    /// The format of the node's folder, which decides the releases that are accepted (rule N6).
    pub folder_format: AtomicU32,
    /// Replicas that start now wait until they are admitted (rule N1).
    pub outside: AtomicBool,
    pub snapshots_sending: Mutex<usize>,
    pub last_flush: Mutex<Duration>,
    pub flushing: AtomicBool,
    /// For each worker, the ranges that it leads and that have lagging voters.
    pub lagging: Mutex<BTreeMap<usize, Vec<Lagging>>>,
    /// This node's disk, if it is watched (rule S5).
    pub disk: OnceLock<Arc<DiskGuard>>,
    pub disks: RwLock<Arc<DiskView>>,
    /// For each worker, its request to be woken when postponed messages are due.
    pub timers: Vec<tokio::sync::Notify>,
    /// For each worker on a thread, where it is given the readers of connections.
    pub pollers: OnceLock<Vec<mpsc::Sender<BoxFuture<'static, ()>>>>,
    /// For each worker, the proposals that it has not been sent yet.
    pub held: Vec<Mutex<Vec<Proposal>>>,
    /// For each worker, the groups that are awake or were not long ago.
    pub active: Vec<Mutex<Vec<RangeId>>>,
    /// For each worker, what its pass is doing.
    pub watched: Vec<WatchedWorker>,
    pub busy_notices: BusyNotices,
    /// When the node started, or when a replica was last admitted (rule N1).
    pub admitted_at: Moment,
    /// The short promises. Nothing is sent while this is locked.
    pub rounds: Mutex<Rounds>,
    /// Locked before `rounds`.
    pub promises: Promises,
    pub liveness: Liveness,
    inboxes: Vec<mpsc::UnboundedSender<Input>>,
}

impl NodeShared {
    pub fn new(
        config: RaftConfig,
        deps: RaftDeps,
    ) -> (Arc<Self>, Vec<mpsc::UnboundedReceiver<Input>>) {
        let workers = config.workers.max(1);
        let (inboxes, receivers) = (0..workers).map(|_| mpsc::unbounded_channel()).unzip();
        let outside = AtomicBool::new(deps.incarnations.is_some());
        let life = deps.incarnations.as_ref().map(|incarnations| incarnations.current().nonce);
        let life = life.unwrap_or_else(|| deps.clock.now().0);
        let rounds = Mutex::new(Rounds::new(config.node, life, deps.clock.monotonic()));
        let shared = Self {
            config,
            deps,
            metrics: RaftMetrics::default(),
            groups: RwLock::default(),
            bounds: Mutex::default(),
            may_lead: AtomicBool::new(true),
            folder_format: AtomicU32::new(0),
            outside,
            snapshots_sending: Mutex::new(0),
            last_flush: Mutex::default(),
            flushing: AtomicBool::new(false),
            lagging: Mutex::default(),
            disk: OnceLock::new(),
            disks: RwLock::default(),
            timers: (0..workers).map(|_| tokio::sync::Notify::new()).collect(),
            pollers: OnceLock::new(),
            held: (0..workers).map(|_| Mutex::default()).collect(),
            active: (0..workers).map(|_| Mutex::default()).collect(),
            watched: (0..workers).map(|_| WatchedWorker::default()).collect(),
            busy_notices: BusyNotices::default(),
            admitted_at: Moment::default(),
            rounds,
            promises: Promises::default(),
            liveness: Liveness::default(),
            inboxes,
        };
        shared.admitted_at.set(shared.deps.clock.monotonic());
        (Arc::new(shared), receivers)
    }

    /// Whether the folder has a format with epochs. It has that before any range does (rule N3).
    pub fn folder_has_epochs(&self) -> bool {
        Feature::Epochs.is_in(self.folder_format.load(Ordering::SeqCst))
    }

    /// Whether a peer says that it is well, however busy it may be (rule L9).
    pub fn hears(&self, peer: NodeId) -> bool {
        self.rounds.lock().hears(peer) || self.busy_notices.is_busy(peer)
    }

    /// The worker that owns a bucket. A split takes ids for the range and its three replicas, so
    /// ranges often fill only every fourth bucket.
    pub fn worker_of_bucket(&self, bucket: usize) -> usize {
        (bucket + bucket / 4) % self.inboxes.len()
    }

    pub fn has_stopped(&self, worker: usize) -> bool {
        self.inboxes[worker].is_closed()
    }

    pub fn worker_of(&self, range: RangeId) -> usize {
        self.worker_of_bucket(bucket_of(range))
    }

    /// Puts the input into the inbox of the range's worker; `false` once that has stopped.
    pub fn post(&self, range: RangeId, input: Input) -> bool {
        self.inboxes[self.worker_of(range)].send(input).is_ok()
    }

    pub fn wake(&self, worker: usize) {
        self.release(worker);
        // A stopped worker needs no message.
        let _ = self.inboxes[worker].send(Input::Tick);
    }

    pub fn post_to_all(&self, mut make: impl FnMut() -> Input) {
        for inbox in &self.inboxes {
            // A stopped worker needs no message.
            let _ = inbox.send(make());
        }
    }
}

/// A node's replication driver, as its other parts see it. Cheap to clone.
#[derive(Clone)]
pub struct RaftHandle {
    pub(crate) shared: Arc<NodeShared>,
}

impl std::fmt::Debug for RaftHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RaftHandle({})", self.shared.config.node)
    }
}

impl RaftHandle {
    /// Puts a command on its way into the log, if this node leads the range in exactly this term
    /// and serves (rules L2–L4). `Ok` means that `RangeMachine::proposed` or `rejected` follows
    /// with this token, in the order of the calls; the outcome comes through `apply`.
    ///
    /// # Errors
    /// The command certainly did not enter the log.
    pub fn propose(
        &self,
        range: RangeId,
        term: u64,
        token: u64,
        data: Vec<u8>,
        urgency: Urgency,
    ) -> Result<(), ProposeError> {
        let group = self.group(range).ok_or(ProposeError::NoReplica)?;
        let lease = group.lease();
        if !lease.leader || lease.term != term {
            return Err(ProposeError::NotLeader { leader: lease.leader_node });
        }
        if !lease.serving || self.shared.deps.clock.physical() <= lease.propose_after {
            return Err(ProposeError::NotYet);
        }
        let bytes = data.len() as u64;
        if !group.reserve(bytes, UNCOMMITTED_BYTES_MAX) {
            return Err(ProposeError::Busy);
        }
        if !self.shared.submit(Proposal { range, term, token, data }, urgency) {
            group.release(bytes);
            return Err(ProposeError::Stopped);
        }
        Ok(())
    }

    /// The replica of this range on this node; keep it to read the lease without a look-up.
    pub fn group(&self, range: RangeId) -> Option<Arc<GroupShared>> {
        self.shared.groups.read().get(&range).cloned()
    }

    /// Whether the replica here, if any, votes, appends and leads.
    pub fn takes_part(&self, range: RangeId) -> bool {
        self.group(range).is_none_or(|group| group.takes_part())
    }

    /// Whether the local replica has replayed up to the state that it knew before it stopped.
    pub fn knows_its_range(&self, range: RangeId) -> bool {
        self.group(range).is_none_or(|group| group.has_replayed())
    }

    /// Whether replicas that start take part at once.
    pub fn inside(&self) -> bool {
        !self.shared.outside.load(Ordering::SeqCst)
    }

    /// Records that all replicas were admitted: those created from now on need not wait.
    pub fn enter(&self) {
        self.shared.outside.store(false, Ordering::SeqCst);
    }

    /// Admits the local replica: most peers know no later incarnation of this node (rule N1).
    pub fn let_in(&self, range: RangeId) {
        if let Some(group) = self.group(range) {
            self.shared.admitted_at.set(self.shared.deps.clock.monotonic());
            group.let_in();
        }
    }

    /// Role, term and lease of the replica here.
    pub fn lease(&self, range: RangeId) -> Option<LeaseState> {
        Some(self.group(range)?.lease())
    }

    /// The ranges with an initialised replica here.
    pub fn ranges(&self) -> Vec<RangeId> {
        let mut ranges: Vec<_> = self.shared.groups.read().keys().copied().collect();
        ranges.sort_unstable();
        ranges
    }

    /// Transfers leadership to the replica on that node (rule L2): gives up the lease for the rest
    /// of the term, replicates the hand-over, then asks Raft for the transfer. Returns when this
    /// node no longer leads that term.
    ///
    /// # Errors
    /// [`ChangeError`]; after `NotNow` nothing has changed.
    pub async fn transfer(&self, range: RangeId, to: NodeId) -> Result<(), ChangeError> {
        self.ask(range, |answer| Input::Transfer { range, to, answer }).await
    }

    /// Changes the replicas by one step; returns the new descriptor once it is applied here.
    ///
    /// # Errors
    /// [`ChangeError`]; after `NotNow` and `Invalid` nothing has changed.
    pub async fn change_replicas(
        &self,
        range: RangeId,
        change: ReplicaChange,
    ) -> Result<pb::RangeDescriptor, ChangeError> {
        self.ask(range, |answer| Input::Change { range, change, answer }).await
    }

    /// Bootstrap: starts a range that exists nowhere yet, with this node's replica among those of
    /// its descriptor. Durable on return. Splits do this themselves.
    ///
    /// # Errors
    /// `Invalid` if there is one already, or the bounds overlap another.
    pub async fn create_group(&self, state: pb::RangeState) -> Result<(), ChangeError> {
        let range = RangeId(state.descriptor.as_ref().map_or(0, |d| d.range_id));
        let state = Box::new(state);
        self.ask(range, |answer| Input::Create { state, answer }).await
    }

    /// Permanently removes a replica that is certainly no member of its range any more, or whose
    /// range has ended. A later replica of the range on this node stays (rule L7).
    pub fn remove(&self, range: RangeId, peer: PeerId) {
        self.shared.post(range, Input::Remove { range, peer });
    }

    /// Has a replica whose range has lost its majority apply its whole log (rule U1).
    pub fn commit_log(&self, range: RangeId) {
        self.shared.post(range, Input::CommitLog { range });
    }

    async fn ask<T>(
        &self,
        range: RangeId,
        make: impl FnOnce(Answer<T>) -> Input,
    ) -> Result<T, ChangeError> {
        let (answer, outcome) = oneshot::channel();
        if !self.shared.post(range, make(answer)) {
            return Err(ChangeError::Unknown);
        }
        outcome.await.unwrap_or(Err(ChangeError::Unknown))
    }

    /// Tells a follower that a request needs its range. If its leader is silent, the range then
    /// holds its election before those that nobody asks for.
    pub fn want(&self, range: RangeId) {
        self.shared.post(range, Input::Wanted { range });
    }

    /// The ranges that are not quiet, or were not in the last seconds. The list may be half a
    /// second old.
    pub fn active(&self) -> BTreeSet<RangeId> {
        self.shared.active.iter().flat_map(|ranges| ranges.lock().clone()).collect()
    }

    /// One replica in detail.
    pub async fn status(&self, range: RangeId) -> Option<GroupStatus> {
        let (answer, outcome) = oneshot::channel();
        self.shared.post(range, Input::Status { range: Some(range), answer });
        outcome.await.ok()?.into_iter().next()
    }

    /// All initialised replicas of this node in detail, by range id.
    pub async fn status_all(&self) -> Vec<GroupStatus> {
        let mut waiting = Vec::new();
        self.shared.post_to_all(|| {
            let (answer, outcome) = oneshot::channel();
            waiting.push(outcome);
            Input::Status { range: None, answer }
        });
        let mut all = Vec::new();
        for outcome in waiting {
            all.extend(outcome.await.unwrap_or_default());
        }
        all.sort_by_key(|status| status.state.descriptor.as_ref().map_or(0, |d| d.range_id));
        all
    }

    /// Rule T3: a node whose clock is off from the majority's must not lead. `false` gives up all
    /// leases at once, steps down and starts no election until it is `true` again.
    pub fn set_may_lead(&self, may: bool) {
        self.shared.may_lead.store(may, Ordering::SeqCst);
        self.shared.post_to_all(|| Input::Tick);
    }

    /// Rule S5: replicas here accept entries and snapshots only while this disk has room.
    pub fn watch_disk(&self, disk: Arc<DiskGuard>) {
        // A node has one disk.
        let _ = self.shared.disk.set(disk);
    }

    /// Whether this node's disk stays above its reserve with `more` bytes of a snapshot, besides
    /// those that are `stored`. That of an empty range may use the reserve, because it frees space.
    /// So may one that begins on a full disk: leaders send it only if their range needs this node.
    pub fn has_room_for_snapshot(&self, stored: u64, more: u64) -> bool {
        self.shared.disk.get().is_none_or(|disk| {
            let is_above = disk.state_before_writing(more) == DiskState::Ok;
            let room = disk.room(more);
            let unflushed = || self.shared.deps.engine.metrics().unflushed_bytes;
            let full_upto = room.reserve + room.reserve / 100 * RESUME_PERCENT;
            let was_full = !is_above && room.free + stored + more <= full_upto;
            is_above && room.free > room.reserve
                || was_full && room.free > floor_of(room.reserve) / 2 * 3 + stored + unflushed()
                || stored + more <= EMPTY_SNAPSHOT_BYTES_MAX
                    && room.free > floor_of(room.reserve) + unflushed()
        })
    }

    /// Replaces what the leaders here know of all disks.
    pub fn set_disks(&self, disks: DiskView) {
        *self.shared.disks.write() = Arc::new(disks);
    }

    /// What the leaders here know of all disks.
    pub fn disks(&self) -> Arc<DiskView> {
        self.shared.disks.read().clone()
    }

    /// Records the format that the node's folder has now.
    pub fn note_folder_format(&self, format: u32) {
        self.shared.folder_format.fetch_max(format, Ordering::SeqCst);
    }

    /// The format of the node's folder.
    pub fn folder_format(&self) -> u32 {
        self.shared.folder_format.load(Ordering::SeqCst)
    }

    /// Whether a sender that reports this `known_format` runs a release that is accepted (rule N6).
    pub fn admits_release(&self, known_format: u32) -> bool {
        use quorate_proto::{JUMP_FORMAT, MIXED_FORMAT_MIN};
        let may_mix = (MIXED_FORMAT_MIN..JUMP_FORMAT).contains(&self.folder_format());
        known_format >= if may_mix { MIXED_FORMAT_MIN } else { JUMP_FORMAT }
    }

    /// A frame from another node: refused if it is of another cluster or its clock is too far
    /// ahead (rule T3). Never blocks.
    pub fn receive(&self, frame: pb::RaftFrame) {
        let shared = &self.shared;
        if frame.cluster_id != shared.config.cluster_id {
            tracing::warn!(from = frame.from_node, "a Raft frame of another cluster was refused");
            return;
        }
        let from = NodeId(frame.from_node);
        if !self.admits_release(frame.known_format) {
            tracing::debug!(%from, "a Raft frame was refused: its release is too old");
            return;
        }
        if let Some(incarnations) = &shared.deps.incarnations
            && !incarnations.observe_frame(from, frame.life)
        {
            tracing::debug!(%from, "a Raft frame was refused: it is of another life of the node");
            return;
        }
        if let Err(error) = shared.deps.clock.observe(quorate_proto::Timestamp(frame.clock)) {
            // Frames are many, so this is only counted; the pinger logs it once.
            tracing::debug!(%from, %error, "a Raft frame was refused");
            return;
        }
        shared.rounds.lock().add_peer(from);
        if let Some(message) = frame.liveness {
            shared.receive_liveness(from, message);
            return;
        }
        if frame.is_busy {
            shared.busy_notices.note(from);
        }
        let workers = shared.inboxes.len();
        let mut parts: Vec<Vec<pb::RaftMessage>> = vec![Vec::new(); workers];
        RaftMetrics::add(&shared.metrics.messages_received, frame.messages.len() as u64);
        for message in frame.messages {
            parts[shared.worker_of(RangeId(message.range_id))].push(message);
        }
        for (inbox, messages) in shared.inboxes.iter().zip(parts) {
            let heartbeat = frame.heartbeat.clone();
            if !messages.is_empty() || heartbeat.is_some() {
                // A worker that has stopped takes no messages: they are lost, as on the way.
                let _ = inbox.send(Input::Frame { from, messages, heartbeat });
            }
        }
    }

    /// A whole snapshot was received: its `MsgSnapshot` and files, complete and checked. The
    /// driver owns the files from now on.
    pub fn receive_snapshot(&self, message: pb::RaftMessage, files: Vec<SnapshotFile>) {
        let range = RangeId(message.range_id);
        self.shared.post(range, Input::SnapshotArrived { message: Box::new(message), files });
    }

    /// Reports that a node is unreachable: leaders probe it instead of streaming entries.
    pub fn unreachable(&self, node: NodeId) {
        self.shared.post_to_all(|| Input::Unreachable { node });
    }

    /// Whether a peer says that it is well. If it does not reply in time, it or this node is busy.
    pub fn hears(&self, peer: NodeId) -> bool {
        self.shared.hears(peer)
    }

    /// Whether the worker of a range hangs, so that its role and leader here may be outdated.
    pub fn is_hung(&self, range: RangeId) -> bool {
        let worker = &self.shared.watched[self.shared.worker_of(range)];
        worker.is_hung(self.shared.deps.clock.monotonic())
    }

    /// The nodes whose voters lacked data a moment ago, by the ranges led here (rule N10).
    pub fn lagging(&self) -> BTreeMap<RangeId, Vec<NodeId>> {
        self.shared.lagging.lock().values().flatten().cloned().collect()
    }

    /// Counters since the start.
    pub fn metrics(&self) -> &RaftMetrics {
        &self.shared.metrics
    }

    /// This node.
    pub fn node(&self) -> NodeId {
        self.shared.config.node
    }

    /// The cluster.
    pub fn cluster_id(&self) -> &Bytes {
        &self.shared.config.cluster_id
    }

    /// Where received snapshots are put together.
    pub fn snapshot_dir(&self) -> &std::path::Path {
        &self.shared.config.snapshot_dir
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_overlap_as_half_open_intervals() {
        let mut bounds = Bounds::default();
        bounds.set(RangeId(1), b"", b"m");
        bounds.set(RangeId(2), b"m", b"");
        assert_eq!(bounds.overlapping(b"a", b"b", RangeId(9)), Some(RangeId(1)));
        assert_eq!(bounds.overlapping(b"a", b"b", RangeId(1)), None);
        assert_eq!(bounds.overlapping(b"z", b"", RangeId(1)), Some(RangeId(2)));
        bounds.set(RangeId(2), b"t", b"");
        assert_eq!(bounds.overlapping(b"m", b"t", RangeId(9)), None);
        bounds.remove(RangeId(1));
        assert_eq!(bounds.overlapping(b"", b"t", RangeId(9)), None);
    }
}
