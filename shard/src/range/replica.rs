//! [`Replica`]: what the state machine of a replica and the request tasks share; [`Ranges`]: all
//! replicas of a node and what they work with.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use quorate_proto::pb::range_response::Body;
use quorate_proto::{
    Epochs, NodeId, OLDEST_FORMAT, PeerId, RangeId, Timestamp, child_span, pb, trace,
};
use quorate_txn::apply::{Floors, Mutation};
use quorate_txn::clock::NodeClock;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys;
use quorate_txn::leader::{LeaderState, Ticket};
use tokio::sync::{Notify, oneshot};

use super::cluster::Cluster;
use super::config::DESCRIPTORS_MAX;
use super::load::Load;
use super::locks::Parked;
use super::{ScanEngine, errors};
use crate::disk::DiskGuard;
use crate::engine::{Engine, KeySpan};
use crate::mvcc::RecentDeletes;
use crate::raft::config::ENTRY_BYTES_MAX;
use crate::raft::{GroupShared, ProposeError, RaftHandle};

/// A request that waits for an entry of the log.
pub(crate) struct Waiter {
    pub ticket: Option<Ticket>,
    /// The entry is a split or a freeze: reads of the keys that leave wait for its end (rule L5).
    pub split: bool,
    pub answer: oneshot::Sender<Body>,
    /// Lasts from the proposal until the answer.
    pub _span: trace::Span,
}

/// The part of a replica behind its mutex.
///
/// # Invariants
/// * `state` is what the engine shows, or older: never newer.
/// * `leader` is set exactly while this replica leads a term.
/// * Every token in `by_index` is in `waiters`.
pub(crate) struct Core {
    pub state: pb::RangeState,
    pub leader: Option<LeaderState>,
    /// Rule L5: keys at or above it are about to leave; no lease reads of them.
    pub splitting: Option<Bytes>,
    pub waiters: HashMap<u64, Waiter>,
    pub by_index: BTreeMap<u64, (u64, u64)>,
    pub parked: Parked,
}

/// Requests of clients by the node whose gateway sent them.
#[derive(Debug, Default)]
pub(crate) struct Uses(Mutex<BTreeMap<NodeId, u64>>);

impl Uses {
    pub fn note(&self, node: NodeId) {
        *self.0.lock().entry(node).or_default() += 1;
    }

    /// Attributes requests that one node has made for a session of another node to that one.
    pub fn pass_on(&self, from: NodeId, to: NodeId, count: u64) {
        let mut uses = self.0.lock();
        uses.entry(from).and_modify(|used| *used = used.saturating_sub(count));
        *uses.entry(to).or_default() += count;
    }

    /// How many there were, the older ones counting less with each call.
    pub fn take(&self) -> BTreeMap<NodeId, u64> {
        let mut uses = self.0.lock();
        let seen = uses.clone();
        uses.retain(|_, count| {
            *count /= 2;
            *count > 0
        });
        seen
    }
}

/// One replica of a range on this node.
pub struct Replica {
    /// The range's id.
    pub range: RangeId,
    pub(crate) group: Arc<GroupShared>,
    pub(crate) core: Mutex<Core>,
    /// Something that requests wait for may have happened.
    pub(crate) changed: Notify,
    pub(crate) refusals: AtomicUsize,
    /// Raised before the batch that raises it is written: never older than a snapshot taken before
    /// it is loaded (rules R4, R5).
    delete_watermark: AtomicU64,
    /// The safe point, raised in the same way.
    safe_point: AtomicU64,
    /// The last deletes, recorded in the same way.
    pub(crate) deletes: Mutex<RecentDeletes>,
    /// The newest write that this replica has applied since the node started.
    newest_write: AtomicU64,
    pub(super) newest_events: super::newest_events::NewestEvents,
    pub(super) unindexed: super::index_coverage::Unindexed,
    /// How often its rows were about to leave, or back; odd: they are not there.
    rows: AtomicU64,
    /// Whether the range is frozen, and whether it is merging another. For callers that must not
    /// wait for the mutex, which is held while many keys are checked.
    frozen: AtomicBool,
    taking: AtomicBool,
    pub(crate) node: Arc<Ranges>,
    next_token: AtomicU64,
    /// The gateways that have used the range recently.
    pub(crate) uses: Uses,
    pub(crate) partners: super::partners::Partners,
    pub(crate) commit_spans: super::commit_spans::CommitSpans,
    /// The last checksums, the oldest first (rule C1).
    pub(super) checksums: Mutex<std::collections::VecDeque<pb::Checksum>>,
    /// The term of a leadership that a command placed here. Balancing does not move it.
    pub(super) placed_term: AtomicU64,
    /// The requests that wait for another transaction.
    pub(super) waiting: AtomicUsize,
    /// The range's request load.
    pub(crate) load: Load,
    /// Held while its replicas are changed step by step.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// Held while the range merges another.
    pub(crate) merging: tokio::sync::Mutex<()>,
    /// Held by the check that is done in pieces (rule L9).
    pub(super) long_check: tokio::sync::Mutex<()>,
    /// Held while values of a sequence are reserved.
    pub(super) reserving: tokio::sync::Mutex<()>,
}

/// The floors of a range.
pub(crate) fn floors_of(state: &pb::RangeState) -> Floors {
    Floors {
        safe_point: Timestamp(state.safe_point),
        txn_floor: Timestamp(state.txn_floor),
        delete_watermark: Timestamp(state.delete_watermark),
    }
}

/// The format in which the range is written and read (rule N3).
pub(crate) fn format_of(state: &pb::RangeState) -> u32 {
    state.format.max(OLDEST_FORMAT)
}

/// Rule N3: whether a command must wait until the range has risen. The others lead to the rise, or
/// end a merge, because a frozen range does not rise.
fn awaits_rise(state: &pb::RangeState, command: &pb::Command) -> bool {
    use pb::command::Body::{
        Allocate, EndMerge, MetaReport, RaiseFormat, RegisterNode, SetStanding, Thaw,
    };
    let is_exempt = |body: &pb::command::Body| {
        matches!(body, RaiseFormat(_) | EndMerge(_) | Thaw(_))
            || matches!(body, Allocate(_) | MetaReport(_) | RegisterNode(_) | SetStanding(_))
    };
    quorate_proto::must_rise(state.format)
        && !command.body.as_ref().is_some_and(is_exempt)
        && !Bug::WrittenBeforeRise.is_injected()
}

/// The number that every change of bounds raises.
pub(crate) fn version_of(descriptor: &pb::RangeDescriptor) -> u64 {
    descriptor.epoch.map_or(0, |epoch| epoch.version)
}

/// The bounds of a range.
pub(crate) fn span_of(descriptor: &pb::RangeDescriptor) -> KeySpan {
    KeySpan::new(descriptor.start.clone(), descriptor.end.clone())
}

/// Whether two spans have a key in common; an empty end is beyond every key.
pub(crate) fn overlap(a: (&[u8], &[u8]), b: (&[u8], &[u8])) -> bool {
    (b.1.is_empty() || a.0 < b.1) && (a.1.is_empty() || b.0 < a.1)
}

impl Core {
    pub fn descriptor(&self) -> pb::RangeDescriptor {
        self.state.descriptor.clone().unwrap_or_default()
    }

    pub fn span(&self) -> KeySpan {
        self.state.descriptor.as_ref().map(span_of).unwrap_or_default()
    }

    /// Whether this is the range's epoch, and the keys are its own.
    pub fn has_keys<'k>(
        &self,
        epoch: Option<pb::Epoch>,
        mut keys: impl Iterator<Item = &'k Bytes>,
    ) -> bool {
        self.state.descriptor.as_ref().is_some_and(|range| {
            epoch.map_or(0, |epoch| epoch.version) == version_of(range)
                && keys.all(|key| *key >= range.start && (range.end.is_empty() || *key < range.end))
        })
    }

    pub fn version(&self) -> u64 {
        self.state.descriptor.as_ref().map_or(0, version_of)
    }

    /// Whether this is the range of the meta keyspace, which no transaction may touch.
    pub fn is_meta(&self) -> bool {
        self.state.descriptor.as_ref().is_some_and(|d| d.start.as_ref() < keys::DB_START)
    }

    /// Whether a key is about to leave (rule L5).
    pub fn leaving(&self, key: &[u8]) -> bool {
        self.splitting().is_some_and(|at| key >= at.as_ref())
    }

    /// Whether keys of a span are about to leave.
    pub fn leaving_below(&self, end: &[u8]) -> bool {
        self.splitting().is_some_and(|at| end.is_empty() || end > at.as_ref())
    }

    /// Whether any keys are about to leave.
    pub fn any_leaving(&self) -> bool {
        self.splitting.is_some() || self.state.frozen.is_some()
    }

    /// All keys at or above this one.
    fn splitting(&self) -> Option<&Bytes> {
        let stopped = self.state.frozen.as_ref().and(self.state.descriptor.as_ref());
        let stopped = stopped.map(|descriptor| &descriptor.start);
        let leaving = stopped.or(self.splitting.as_ref());
        leaving.filter(|_| !Bug::LeavingKeysServed.is_injected())
    }
}

impl Replica {
    pub(crate) fn new(
        node: Arc<Ranges>,
        group: Arc<GroupShared>,
        state: &pb::RangeState,
    ) -> Arc<Self> {
        let core = Core {
            state: state.clone(),
            leader: None,
            splitting: None,
            waiters: HashMap::new(),
            by_index: BTreeMap::new(),
            parked: Parked::default(),
        };
        Arc::new(Self {
            range: group.range(),
            group,
            core: Mutex::new(core),
            changed: Notify::new(),
            refusals: AtomicUsize::new(0),
            delete_watermark: AtomicU64::new(state.delete_watermark),
            safe_point: AtomicU64::new(state.safe_point),
            deletes: Mutex::new(RecentDeletes::new(Timestamp(state.delete_watermark))),
            newest_write: AtomicU64::new(0),
            newest_events: super::newest_events::NewestEvents::of_stored_rows(&node.clock),
            unindexed: super::index_coverage::Unindexed::of_stored_rows(&node.clock),
            rows: AtomicU64::new(0),
            frozen: AtomicBool::new(state.frozen.is_some()),
            taking: AtomicBool::new(state.taking.is_some()),
            node,
            next_token: AtomicU64::new(1),
            uses: Uses::default(),
            partners: Default::default(),
            commit_spans: Default::default(),
            checksums: Default::default(),
            placed_term: AtomicU64::new(0),
            waiting: AtomicUsize::new(0),
            load: Load::default(),
            changing: tokio::sync::Mutex::default(),
            merging: tokio::sync::Mutex::default(),
            long_check: tokio::sync::Mutex::default(),
            reserving: tokio::sync::Mutex::default(),
        })
    }

    /// What the engine shows from now on.
    pub(crate) fn adopt(&self, core: &mut Core, state: &pb::RangeState) {
        core.state.clone_from(state);
        self.frozen.store(state.frozen.is_some(), Ordering::SeqCst);
        self.taking.store(state.taking.is_some(), Ordering::SeqCst);
    }

    /// Whether the range is in a merge, as the right or the left range.
    pub(crate) fn is_merging(&self) -> bool {
        self.frozen.load(Ordering::SeqCst) || self.taking.load(Ordering::SeqCst)
    }

    /// What `apply` is about to write.
    pub(crate) fn raise_marks(&self, state: &pb::RangeState) {
        self.delete_watermark.fetch_max(state.delete_watermark, Ordering::SeqCst);
        self.safe_point.fetch_max(state.safe_point, Ordering::SeqCst);
    }

    /// Like [`Self::raise_marks`], for the changes of a command.
    pub(crate) fn note_changes(&self, state: &pb::RangeState, mutations: &[Mutation]) {
        self.raise_marks(state);
        let mut newest = Timestamp::ZERO;
        for mutation in mutations {
            match mutation {
                Mutation::PutLatest { key, version } => {
                    newest = newest.max(version.commit_ts);
                    self.newest_events.note(key, version.commit_ts);
                }
                Mutation::RemoveLatest { key } => {
                    self.newest_events.note(key, Timestamp(state.delete_watermark));
                    newest = newest.max(Timestamp(state.delete_watermark));
                    self.deletes.lock().add(key, Timestamp(state.delete_watermark));
                }
                Mutation::RaiseTxnFloor(floor) => self.deletes.lock().forget_upto(*floor),
                _ => {}
            }
        }
        self.note_write(newest);
    }

    pub(super) fn note_write(&self, commit_ts: Timestamp) {
        self.newest_write.fetch_max(commit_ts.0, Ordering::SeqCst);
    }

    /// Like [`Self::raise_marks`], for rows that come from another range or node.
    pub(crate) fn note_foreign_rows(&self, state: &pb::RangeState) {
        self.raise_marks(state);
        *self.deletes.lock() = RecentDeletes::new(Timestamp(state.delete_watermark));
        self.unindexed.note_foreign_rows(&self.node.clock);
        self.newest_events.note_foreign_rows(&self.node.clock);
    }

    /// The newest write that this replica has applied since the node started.
    pub(crate) fn newest_write(&self) -> Timestamp {
        Timestamp(self.newest_write.load(Ordering::SeqCst))
    }

    /// The index of the last entry that was applied here.
    pub(crate) fn applied_index(&self) -> u64 {
        self.core.lock().state.applied_index
    }

    /// The range's bounds.
    pub(crate) fn span(&self) -> KeySpan {
        self.core.lock().span()
    }

    /// Not older than any snapshot of the engine taken before.
    pub(crate) fn delete_watermark(&self) -> Timestamp {
        Timestamp(self.delete_watermark.load(Ordering::SeqCst))
    }

    /// Not older than what any snapshot of the engine taken before shows.
    pub(crate) fn safe_point(&self) -> Timestamp {
        Timestamp(self.safe_point.load(Ordering::SeqCst))
    }

    /// Before the rows are deleted: a snapshot of the engine without them is taken later.
    pub(crate) fn rows_leave(&self) {
        self.rows.fetch_or(1, Ordering::SeqCst);
    }

    /// Records that the rows match the range's state again. Only the range's worker calls this and
    /// [`Replica::rows_leave`].
    pub(crate) fn rows_are_back(&self) {
        let rows = self.rows.load(Ordering::SeqCst);
        self.rows.store(rows + rows % 2, Ordering::SeqCst);
    }

    /// The generation of the rows, if they are present. The same number before and after an engine
    /// snapshot proves that the snapshot has them.
    pub(crate) fn rows(&self) -> Result<u64, pb::RangeError> {
        match self.rows.load(Ordering::SeqCst) {
            rows if rows % 2 == 0 => Ok(rows),
            _ => Err(errors::unavailable("the replica's rows are being replaced")),
        }
    }

    /// The replica's peer id.
    pub(crate) fn peer(&self) -> PeerId {
        self.group.peer()
    }

    /// The descriptor as applied here.
    pub fn descriptor(&self) -> pb::RangeDescriptor {
        self.core.lock().descriptor()
    }

    /// The format in which the range is written and read (rule N3).
    pub fn format(&self) -> u32 {
        format_of(&self.core.lock().state)
    }

    /// The whole state as applied here.
    pub fn state(&self) -> pb::RangeState {
        self.core.lock().state.clone()
    }

    /// Returns the term if the replica leads and holds a valid lease now (rule L1).
    pub(crate) fn lead(&self) -> Result<u64, pb::RangeError> {
        let lease = self.group.lease();
        if !lease.leader {
            self.node.raft.get().inspect(|raft| raft.want(self.range));
            return Err(self.not_leader());
        }
        if !lease.valid_at(self.node.clock.monotonic()) {
            // A worker that hangs cannot step down, and the caller would ask here for ever (L9).
            let is_hung = self.node.raft.get().is_some_and(|raft| raft.is_hung(self.range));
            return Err(if is_hung { self.not_leader() } else { errors::no_lease(self.range) });
        }
        self.node.check_clock()?;
        Ok(lease.term)
    }

    /// Checks that the replica still holds the lease in the same term; call it *after* a read (rule
    /// L1).
    pub(crate) fn still_leads(&self, term: u64) -> Result<(), pb::RangeError> {
        match self.lead()? == term {
            true => Ok(()),
            false => Err(errors::no_lease(self.range)),
        }
    }

    pub(crate) fn not_leader(&self) -> pb::RangeError {
        let leader = self.group.lease().leader_node.filter(|node| *node != self.node.id());
        errors::not_leader(self.range, leader, Some(self.descriptor()))
    }

    /// Checks that the epoch and keys are this range's. The error carries the known routes of the
    /// keys.
    pub(crate) fn check_route<'a>(
        &self,
        core: &Core,
        epoch: Option<pb::Epoch>,
        mut asked: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone,
    ) -> Result<(), pb::RangeError> {
        let descriptor = core.state.descriptor.as_ref();
        let Some(descriptor) = descriptor else {
            return Err(errors::unavailable("the replica has no state yet"));
        };
        let inside = |(start, end): (&[u8], &[u8])| {
            start >= descriptor.start.as_ref()
                && match descriptor.end.is_empty() {
                    true => true,
                    false => !end.is_empty() && end <= descriptor.end.as_ref(),
                }
        };
        let version = epoch.map_or(0, |epoch| epoch.version);
        // The range's own descriptor covers the keys that are in it.
        let elsewhere = asked.clone().filter(|span| !inside(*span));
        if version == version_of(descriptor) && asked.all(inside) {
            return Ok(());
        }
        let mut known = vec![descriptor.clone()];
        for (start, end) in elsewhere.take(DESCRIPTORS_MAX) {
            self.node.known(start, end, &mut known);
        }
        Err(errors::stale_route(self.range, known))
    }

    /// Registers a waiter and proposes the command. An error means that it certainly did not enter
    /// the log; the ticket is free again then.
    pub(crate) fn propose(
        &self,
        core: &mut Core,
        term: u64,
        ticket: Option<Ticket>,
        body: pb::command::Body,
    ) -> Result<oneshot::Receiver<Body>, pb::RangeError> {
        let command = pb::Command { term, body: Some(body), ..pb::Command::default() };
        self.propose_command(core, ticket, command)
    }

    /// Like [`Self::propose`]. The command gets the range's version.
    pub(super) fn propose_command(
        &self,
        core: &mut Core,
        ticket: Option<Ticket>,
        mut command: pb::Command,
    ) -> Result<oneshot::Receiver<Body>, pb::RangeError> {
        use pb::command::Body::{Freeze, Split};
        let (term, split) = (command.term, matches!(command.body, Some(Split(_) | Freeze(_))));
        let urgency = super::urgency::urgency_of(&command, core.leader.as_ref());
        command.epoch_version = core.version();
        let token = self.next_token.fetch_add(1, Ordering::Relaxed);
        let (answer, outcome) = oneshot::channel();
        let parent = trace::traceparent(&trace::current());
        let span = child_span!(&parent, "raft", node = self.node.id().0, range = self.range.0);
        command.traceparent = trace::traceparent(&span);
        core.waiters.insert(token, Waiter { ticket, split, answer, _span: span });
        let data = command.encode_to_vec();
        let proposed = match self.node.raft() {
            _ if awaits_rise(&core.state, &command) => Err(ProposeError::OldFormat),
            // A sole replica sends no entry: a later follower begins with a snapshot above it.
            _ if data.len() > ENTRY_BYTES_MAX && core.descriptor().replicas.len() > 1 => {
                Err(ProposeError::TooLarge)
            }
            Some(raft) => raft.propose(self.range, term, token, data, urgency),
            None => Err(ProposeError::Stopped),
        };
        if let Err(why) = proposed {
            core.waiters.remove(&token);
            if let (Some(leader), Some(ticket)) = (core.leader.as_mut(), ticket) {
                leader.release(ticket);
            }
            return Err(match why {
                ProposeError::NotLeader { .. } | ProposeError::NoReplica => {
                    let leader = self.group.lease().leader_node;
                    errors::not_leader(self.range, leader, Some(core.descriptor()))
                }
                other => errors::not_proposed(self.range, other),
            });
        }
        if urgency == crate::raft::Urgency::Later && self.waiting.load(Ordering::SeqCst) > 0 {
            self.hurry();
        }
        Ok(outcome)
    }
}

/// Where the ranges of a node report what the node must know or do.
pub trait RangeEvents: Send + Sync {
    /// Descriptors or leaders changed: the meta range needs a report.
    fn routes_changed(&self);
    /// A range, or the whole node, has failed.
    fn failed(&self, range: Option<RangeId>, why: &str);
}

/// The replicas of a node, and what they work with.
pub struct Ranges {
    /// The node's rows.
    pub engine: Arc<dyn Engine>,
    /// The node's clock.
    pub clock: Arc<NodeClock>,
    /// The liveness epochs of this process and of all nodes.
    pub epochs: Arc<Epochs>,
    /// Runs scan programs.
    pub programs: Arc<dyn ScanEngine>,
    /// The reserve of rule S5; none where there is no disk.
    pub disk: Option<Arc<DiskGuard>>,
    /// Counters.
    pub metrics: super::metrics::RangeMetrics,
    pub(crate) events: Arc<dyn RangeEvents>,
    pub(crate) split_locks: super::locks::SplitLocks,
    pub(crate) charges: super::charges::Charges,
    /// A leader here waits for the holders of advisory locks (rule W9).
    pub(crate) grace_began: Notify,
    /// A leader here may have row locks (rule E10).
    pub(crate) may_have_row_locks: AtomicBool,
    pub(super) change_index: super::index_coverage::ChangeIndex,
    node: NodeId,
    raft: OnceLock<RaftHandle>,
    cluster: OnceLock<Weak<dyn Cluster>>,
    replicas: RwLock<BTreeMap<RangeId, Arc<Replica>>>,
    descriptors: RwLock<BTreeMap<RangeId, pb::RangeDescriptor>>,
    /// Rule T3: nothing is served above the persisted bound; 0 is no limit.
    clock_bound: AtomicU64,
}

impl Ranges {
    /// Creates the replica set of a node.
    pub fn new(
        node: NodeId,
        engine: Arc<dyn Engine>,
        clock: Arc<NodeClock>,
        programs: Arc<dyn ScanEngine>,
        disk: Option<Arc<DiskGuard>>,
        events: Arc<dyn RangeEvents>,
    ) -> Arc<Self> {
        let timer = clock.clone();
        // Rule T5: a monotonic clock that may have stood still proves no lease.
        let now = move || if timer.may_have_slept() { Duration::MAX } else { timer.monotonic() };
        Arc::new(Self {
            engine,
            clock,
            epochs: Epochs::new(node, now),
            programs,
            disk,
            metrics: super::metrics::RangeMetrics::default(),
            events,
            node,
            split_locks: Default::default(),
            charges: Default::default(),
            grace_began: Notify::new(),
            may_have_row_locks: AtomicBool::new(false),
            change_index: Default::default(),
            raft: OnceLock::new(),
            cluster: OnceLock::new(),
            replicas: RwLock::default(),
            descriptors: RwLock::default(),
            clock_bound: AtomicU64::new(0),
        })
    }

    /// This node.
    pub fn id(&self) -> NodeId {
        self.node
    }

    /// Connects the driver, once.
    pub fn attach(&self, raft: RaftHandle) {
        raft.set_epochs(self.epochs.clone());
        // Attached once by contract; a second handle would be of the same driver.
        let _ = self.raft.set(raft);
    }

    /// The driver, once it is there.
    pub fn raft(&self) -> Option<&RaftHandle> {
        self.raft.get()
    }

    /// Connects the rest of the cluster, once.
    pub fn set_cluster(&self, cluster: Weak<dyn Cluster>) {
        // Set once by contract.
        let _ = self.cluster.set(cluster);
    }

    /// The replica of a range here.
    pub fn replica(&self, range: RangeId) -> Option<Arc<Replica>> {
        self.replicas.read().get(&range).cloned()
    }

    /// All replicas here, by range.
    pub fn replicas(&self) -> Vec<Arc<Replica>> {
        self.replicas.read().values().cloned().collect()
    }

    /// The replicas that serve as leaders now.
    pub fn led(&self) -> Vec<Arc<Replica>> {
        self.replicas.read().values().filter(|replica| replica.serves()).cloned().collect()
    }

    /// The number of replicas.
    pub fn replica_count(&self) -> usize {
        self.replicas.read().len()
    }

    pub(crate) fn add(&self, replica: &Arc<Replica>) {
        self.describe(replica.range, Some(replica.descriptor()));
        self.replicas.write().insert(replica.range, replica.clone());
    }

    pub(crate) fn remove(&self, replica: &Arc<Replica>) {
        let mut replicas = self.replicas.write();
        if replicas.get(&replica.range).is_some_and(|known| Arc::ptr_eq(known, replica)) {
            replicas.remove(&replica.range);
            drop(replicas);
            self.describe(replica.range, None);
        }
    }

    /// Notes a descriptor. Taken inside a replica's mutex, never the other way round.
    pub(crate) fn describe(&self, range: RangeId, descriptor: Option<pb::RangeDescriptor>) {
        let mut descriptors = self.descriptors.write();
        match descriptor {
            Some(descriptor) => descriptors.insert(range, descriptor),
            None => descriptors.remove(&range),
        };
    }

    /// Adds the descriptors of replicas here that overlap the span.
    pub(crate) fn known(&self, start: &[u8], end: &[u8], found: &mut Vec<pb::RangeDescriptor>) {
        for descriptor in self.descriptors.read().values() {
            if found.len() >= DESCRIPTORS_MAX {
                return;
            }
            let there = overlap((start, end), (&descriptor.start, &descriptor.end));
            if there && found.iter().all(|d| d.range_id != descriptor.range_id) {
                found.push(descriptor.clone());
            }
        }
    }

    /// Rule T3: the clock may be used up to here.
    pub fn set_clock_bound(&self, bound: Timestamp) {
        self.clock_bound.store(bound.0, Ordering::SeqCst);
    }

    /// Rule T3: the persisted clock bound. Nothing is served from this timestamp on.
    pub fn clock_bound(&self) -> Timestamp {
        match self.clock_bound.load(Ordering::SeqCst) {
            0 => Timestamp::MAX,
            bound => Timestamp(bound),
        }
    }

    pub(crate) fn check_clock(&self) -> Result<(), pb::RangeError> {
        // Rule T5: after a suspension, a lease may have ended without the monotonic clock.
        if self.clock.may_have_slept() {
            return Err(errors::unavailable("the node's clock has just jumped"));
        }
        let bound = self.clock_bound.load(Ordering::SeqCst);
        if bound != 0 && self.clock.last().0 >= bound {
            return Err(errors::unavailable(
                "the node's clock has passed the bound it has written down",
            ));
        }
        Ok(())
    }
}

impl Replica {
    /// Whether the replica leads with a valid lease now, and is not frozen.
    pub fn serves(&self) -> bool {
        // The first test spares a follower the error of the second.
        self.group.lease().leader && self.lead().is_ok() && !self.frozen.load(Ordering::SeqCst)
    }

    /// The rest of the cluster.
    pub(crate) fn cluster(&self) -> Result<Arc<dyn Cluster>, pb::RangeError> {
        let cluster = self.node.cluster.get().and_then(Weak::upgrade);
        cluster.ok_or_else(|| errors::unavailable("the node is starting"))
    }
}
