//! An in-memory cluster for tests of the gateway: ranges without replication, with the real state
//! machine and leader of `quorate-txn`, behind the same trait as a node. Tests can make it lose
//! requests and answers, delay answers, and split ranges.

mod client;
mod clock;
mod range;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
pub use client::{Names, cluster, cluster_before_epochs, cluster_of, node_clock};
pub use clock::TestClock;
use parking_lot::Mutex;
use quorate_proto::pb::node_request::Body::{Checksums, Init, Recovery, Relay};
use quorate_proto::pb::range_response::Body;
use quorate_proto::pb::{self, node_request, node_response, range_error, range_request};
use quorate_proto::{CallError, Connector, Epochs, NodeEpoch, NodeId, NodeService, Timestamp};
use quorate_txn::clock::NodeClock;
use quorate_txn::leader::LeaderState;
use quorate_txn::recovery::AbandonedTxn;
use quorate_txn::testing::MemView;
use range::{Range, new_leader};

use crate::ranges::covers;
use crate::{SqlSide, runtime};

/// The number of the epoch that a node has at first.
pub const FIRST_EPOCH: u64 = 5;

/// Decides the fault for each request.
pub type Fault = Box<dyn FnMut(&range_request::Body) -> FaultKind + Send>;

/// Picks requests whose answers are held back.
pub type Held = Box<dyn FnMut(&range_request::Body) -> bool + Send>;

/// A fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// No fault.
    Pass,
    /// The request is lost.
    LoseRequest,
    /// The request is executed and its answer is lost.
    LoseAnswer,
}

/// One node that leads every range.
pub struct FakeNode {
    clock: Arc<NodeClock>,
    sql: Arc<dyn SqlSide>,
    ranges: Mutex<Vec<Range>>,
    fault: Mutex<Option<Fault>>,
    held: Mutex<Option<Held>>,
    released: tokio::sync::Notify,
    /// The nodes that the meta range has registered.
    pub registered: Mutex<Vec<u64>>,
    /// The rows of the epochs, as the meta range reports them.
    pub epoch_states: Mutex<Vec<pb::EpochState>>,
    /// The epochs of this node, which its gateways share. None lapses by itself.
    pub epochs: Arc<Epochs>,
    id: NodeId,
    /// The keys that a fence here covers.
    pub fenced_spans: Mutex<Vec<pb::Span>>,
    /// The latest deadline that each fence here has covered.
    pub fences: Mutex<Vec<Timestamp>>,
    /// Catalog versions of the barriers that were asked for here.
    pub barriers: Mutex<Vec<u64>>,
    /// The changes that came with them.
    pub deltas: Mutex<Vec<pb::CatalogDelta>>,
    /// The tables that this node's gateway reports as being built.
    pub building: Mutex<Vec<u64>>,
    /// Whether the node answers barriers.
    pub answers_barriers: std::sync::atomic::AtomicBool,
    /// The number of range requests in each call that had any.
    pub calls: Mutex<Vec<usize>>,
    /// The names of the executed requests, in order.
    pub log: Mutex<Vec<&'static str>>,
    /// A stale route that the meta range returns for the keys it covers.
    pub old_route: Mutex<Option<pb::RangeRoute>>,
    /// The format of the cluster.
    pub format: std::sync::atomic::AtomicU32,
    /// The format that the cluster has jumped from, or 0.
    pub origin_format: std::sync::atomic::AtomicU32,
    /// The newest format that the node's release knows, if that is above the cluster's.
    pub release_format: std::sync::atomic::AtomicU32,
    next_id: Mutex<u64>,
}

impl FakeNode {
    /// Creates a node with a liveness epoch, and one range for all keys.
    pub fn new(clock: Arc<NodeClock>, sql: Arc<dyn SqlSide>) -> Arc<Self> {
        let node = Self::before_epochs(NodeId(1), clock, sql);
        node.begin_next_epoch();
        node
    }

    /// Gives the node its first epoch, or another one. The earlier ones are fenced.
    pub fn begin_next_epoch(&self) -> NodeEpoch {
        let ended = self.epochs.newest().number;
        let begun = FIRST_EPOCH.max(ended + 1);
        let row = pb::EpochState { node_id: self.id.0, has_switched: true, ..Default::default() };
        self.set_epoch_state(pb::EpochState { begun, ended, fenced: ended, ..row });
        self.epochs.begin(begun);
        self.epochs.renew(begun, Duration::MAX, Timestamp::MAX);
        self.epochs.newest()
    }

    /// Replaces the row of any node at the meta range, and lets the gateways here learn it.
    pub fn set_epoch_state(&self, state: pb::EpochState) {
        let mut states = self.epoch_states.lock();
        states.retain(|row| row.node_id != state.node_id);
        states.push(state);
        self.epochs.learn(&states);
    }

    /// Like [`Self::new`], for a node that has no epoch yet.
    pub fn before_epochs(id: NodeId, clock: Arc<NodeClock>, sql: Arc<dyn SqlSide>) -> Arc<Self> {
        let descriptor = pb::RangeDescriptor {
            range_id: 1,
            epoch: Some(pb::Epoch { conf: 1, version: 1 }),
            replicas: vec![pb::Replica { node_id: 1, peer_id: 1, role: 0 }],
            ..Default::default()
        };
        let range = Range { descriptor, view: MemView::default(), leader: new_leader() };
        Arc::new(Self {
            clock,
            sql,
            ranges: Mutex::new(vec![range]),
            fault: Mutex::new(None),
            held: Mutex::new(None),
            released: tokio::sync::Notify::new(),
            registered: Mutex::new(vec![1]),
            epoch_states: Mutex::default(),
            epochs: Epochs::new(id, || Duration::ZERO),
            id,
            fenced_spans: Mutex::new(vec![pb::Span::default()]),
            fences: Mutex::default(),
            barriers: Mutex::new(Vec::new()),
            deltas: Mutex::new(Vec::new()),
            building: Mutex::new(Vec::new()),
            answers_barriers: std::sync::atomic::AtomicBool::new(true),
            calls: Mutex::new(Vec::new()),
            log: Mutex::new(Vec::new()),
            old_route: Mutex::new(None),
            format: quorate_proto::NEWEST_FORMAT.into(),
            origin_format: 0.into(),
            release_format: 0.into(),
            next_id: Mutex::new(100),
        })
    }

    /// Splits the range that holds `key` there.
    pub fn split(&self, key: &[u8]) {
        let mut ranges = self.ranges.lock();
        let i = find(&ranges, key).expect("ranges tile the keyspace");
        let key = Bytes::copy_from_slice(key);
        if ranges[i].descriptor.start == key {
            return;
        }
        let clock = self.clock.now();
        let left = &mut ranges[i];
        let epoch = left.descriptor.epoch.get_or_insert_default();
        epoch.version += 1;
        let mut descriptor = left.descriptor.clone();
        descriptor.start = key.clone();
        left.descriptor.end = key.clone();
        let view = left.view.split_off(&key);
        left.leader.split_off(&key);
        let mut leader = LeaderState::new(1, Duration::ZERO);
        leader.rebuild(view.locks.clone());
        leader.ready(left.leader.max_read_ts(), Some(clock));
        let id = ranges.len() as u64 + 1;
        descriptor.range_id = id;
        ranges.push(Range { descriptor, view, leader });
    }

    /// Sets the faults for future requests.
    pub fn set_fault(&self, fault: Option<Fault>) {
        *self.fault.lock() = fault;
    }

    /// Holds back the answers to what the filter picks, until [`FakeNode::release`].
    pub fn hold_answers(&self, held: Held) {
        *self.held.lock() = Some(held);
    }

    /// Releases the held answers, and stops holding new ones.
    pub fn release(&self) {
        *self.held.lock() = None;
        self.released.notify_waiters();
    }

    /// When the current version of a key was committed.
    pub fn committed_at(&self, key: &[u8]) -> Option<Timestamp> {
        let ranges = self.ranges.lock();
        ranges.iter().find_map(|r| r.view.latest.get(key)).map(|version| version.commit_ts)
    }

    /// The abandoned transactions that a sweep would find now.
    pub fn leftovers(&self) -> Vec<AbandonedTxn> {
        let mut found = Vec::new();
        for range in &*self.ranges.lock() {
            for ((anchor, id), record) in &range.view.records {
                found.extend(AbandonedTxn::of_record(anchor, *id, record, Timestamp::MAX));
            }
            for (key, lock) in &range.view.locks {
                found.extend(AbandonedTxn::of_lock(key, lock, Timestamp::MAX));
            }
        }
        found
    }

    /// The number of locks in all ranges.
    pub fn locks(&self) -> usize {
        self.ranges.lock().iter().map(|r| r.view.locks.len()).sum()
    }

    /// Discards all row locks, as a leader change does.
    pub fn lose_row_locks(&self) {
        for range in self.ranges.lock().iter_mut() {
            range.leader.rows = quorate_txn::leader::row_locks::RowLocks::default();
        }
    }

    fn answer(&self, request: &pb::RangeRequest) -> Result<Body, pb::RangeError> {
        let body = request.body.as_ref().ok_or_else(|| invalid("empty"))?;
        let reference = request.range.ok_or_else(|| invalid("no range"))?;
        let mut ranges = self.ranges.lock();
        let known: Vec<pb::RangeDescriptor> = ranges.iter().map(|r| r.descriptor.clone()).collect();
        let range = ranges
            .iter_mut()
            .find(|r| r.descriptor.range_id == reference.range_id)
            .ok_or_else(|| invalid("no such range"))?;
        let (asked, now) = (reference.epoch, range.descriptor.epoch);
        let keys = match body {
            range_request::Body::Read(read) => &read.keys[..],
            _ => &[],
        };
        let elsewhere = keys.iter().find(|key| !covers(&range.descriptor, key));
        if asked.map(|e| e.version) != now.map(|e| e.version) || elsewhere.is_some() {
            // Like a real node, return this range and those that hold the first keys.
            let is_relevant = |d: &pb::RangeDescriptor| {
                d.range_id == reference.range_id || keys.first().is_none_or(|key| covers(d, key))
            };
            let descriptors = known.into_iter().filter(is_relevant).collect();
            let stale = pb::StaleRoute { descriptors };
            return Err(pb::RangeError::new(range_error::Kind::StaleRoute(stale), "stale epoch"));
        }
        self.log.lock().push(name(body));
        range.serve(body, &self.clock, &self.epochs, self.sql.as_ref())
    }
}

fn find(ranges: &[Range], key: &[u8]) -> Option<usize> {
    ranges.iter().position(|r| covers(&r.descriptor, key))
}

fn invalid(why: &str) -> pb::RangeError {
    quorate_txn::apply::invalid(why)
}

fn name(body: &range_request::Body) -> &'static str {
    use range_request::Body as B;
    match body {
        B::Read(_) => "read",
        B::Scan(_) => "scan",
        B::Prepare(_) => "prepare",
        B::Commit(_) => "commit",
        B::Seal(_) => "seal",
        B::StoreRowLocks(_) => "store_row_locks",
        B::Promise(_) => "promise",
        B::Finish(_) => "finish",
        B::ListPrepared(_) => "list_prepared",
        B::Verdict(_) => "verdict",
        B::Close(_) => "close",
        B::Resolve(_) => "resolve",
        B::Lookup(_) => "lookup",
        B::Check(_) => "check",
        B::DropRecord(_) => "drop_record",
        B::Heartbeat(_) => "heartbeat",
        B::Hint(_) => "hint",
        B::Split(_) => "split",
        B::Merge(_) => "merge",
        B::Freeze(_) => "freeze",
        B::IsTaking(_) => "is_taking",
        B::KeepApart(_) => "keep_apart",
        B::Ingest(_) => "ingest",
        B::ClearSpan(_) => "clear_span",
        B::Checksum(_) => "checksum",
        B::Draw(_) => "draw",
        B::Changes(_) => "changes",
        B::Lock(_) => "lock",
        B::Unlock(_) => "unlock",
        B::CloseTimestamp(_) => "close_timestamp",
        B::TransferLeader(_) | B::ChangeReplicas(_) | B::RaiseSafePoint(_) => "admin",
    }
}

#[async_trait]
impl NodeService for FakeNode {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        let lost = || CallError::Broken { node: String::from("n1") };
        let mut reply = pb::Reply { clock: self.clock.now().0, node_id: 1, ..Default::default() };
        if !call.requests.is_empty() {
            self.calls.lock().push(call.requests.len());
        }
        for request in &call.requests {
            let mut kind = FaultKind::Pass;
            if let (Some(fault), Some(body)) = (self.fault.lock().as_mut(), &request.body) {
                kind = fault(body);
            }
            if kind == FaultKind::LoseRequest {
                return Err(lost());
            }
            let held = match (self.held.lock().as_mut(), &request.body) {
                (Some(held), Some(body)) => held(body),
                _ => false,
            };
            // Subscribe before the answer exists, so that a release is not missed.
            let released = self.released.notified();
            let body = self.answer(request).unwrap_or_else(Body::Error);
            if held {
                released.await;
            }
            let undecided = matches!(&body, Body::Lookup(l) if !decided(l));
            if undecided {
                runtime::pause(Duration::from_millis(20)).await;
            }
            // A real leader holds such a request back, so the lock's release gets its turn.
            if matches!(&body, Body::Error(e) if matches!(e.kind, Some(range_error::Kind::Busy(_))))
            {
                tokio::task::yield_now().await;
            }
            if kind == FaultKind::LoseAnswer {
                return Err(lost());
            }
            reply.responses.push(pb::RangeResponse { body: Some(body) });
        }
        if let Some(body) = call.node.and_then(|n| n.body) {
            let barrier = matches!(body, node_request::Body::Barrier(_));
            if barrier && !self.answers_barriers.load(Ordering::SeqCst) {
                return Err(lost());
            }
            reply.node = Some(pb::NodeResponse { body: Some(self.node_answer(&body)) });
        }
        Ok(reply)
    }
}

fn decided(lookup: &pb::LookupResponse) -> bool {
    let state = lookup.status.as_ref().and_then(|s| s.state.as_ref());
    lookup.expired || matches!(state, Some(pb::txn_status::State::Verdict(_)))
}

impl FakeNode {
    fn status(&self) -> pb::StatusResponse {
        let format = self.format.load(std::sync::atomic::Ordering::Relaxed);
        let newest_format =
            format.max(self.release_format.load(std::sync::atomic::Ordering::Relaxed));
        pb::StatusResponse { newest_format, ..Default::default() }
    }

    fn barrier(&self, request: &pb::BarrierRequest) -> node_response::Body {
        let (catalog_version, building_tables) =
            (request.catalog_version, self.building.lock().clone());
        self.barriers.lock().push(catalog_version);
        self.deltas.lock().extend(request.delta.clone());
        node_response::Body::Barrier(pb::BarrierResponse {
            catalog_version,
            building_tables,
            epoch: self.epochs.newest().number,
        })
    }

    fn fence(&self, request: &pb::FenceRequest) -> node_response::Body {
        self.fences.lock().push(self.clock.now().min(Timestamp(request.after)));
        node_response::Body::Fence(pb::FenceResponse { spans: self.fenced_spans.lock().clone() })
    }

    fn report(&self) -> pb::ReportResponse {
        let node = |id: &u64| pb::NodeInfo { node_id: *id, ..Default::default() };
        pb::ReportResponse {
            nodes: self.registered.lock().iter().map(node).collect(),
            format: self.format.load(Ordering::Relaxed),
            origin_format: self.origin_format.load(Ordering::Relaxed),
            epochs: self.epoch_states.lock().clone(),
            ..Default::default()
        }
    }

    fn step_epoch(&self, request: &pb::EpochRequest) -> node_response::Body {
        let mut states = self.epoch_states.lock();
        if let Some(pb::epoch_request::Step::Fenced(fenced)) = request.step
            && let Some(state) = states.iter_mut().find(|row| row.node_id == request.node_id)
        {
            state.fenced = fenced;
        }
        node_response::Body::Epoch(pb::EpochResponse { states: states.clone() })
    }

    fn node_answer(&self, body: &node_request::Body) -> node_response::Body {
        match body {
            node_request::Body::Locate(locate) => {
                let ranges = self.ranges.lock();
                let i = find(&ranges, &locate.start).expect("ranges tile the keyspace");
                let route = pb::RangeRoute {
                    descriptor: Some(ranges[i].descriptor.clone()),
                    leader_node_id: 1,
                };
                let old = self.old_route.lock().clone().filter(|old| {
                    old.descriptor.as_ref().is_some_and(|old| covers(old, &locate.start))
                });
                let routes = vec![old.unwrap_or(route)];
                node_response::Body::Locate(pb::LocateResponse { routes, nodes: Vec::new() })
            }
            node_request::Body::Allocate(allocate) => {
                let mut next = self.next_id.lock();
                let first = *next;
                *next += allocate.count;
                node_response::Body::Allocate(pb::AllocateResponse { first })
            }
            node_request::Body::Barrier(request) => self.barrier(request),
            node_request::Body::Report(_) => node_response::Body::Report(self.report()),
            node_request::Body::Epoch(request) => self.step_epoch(request),
            node_request::Body::Fence(request) => self.fence(request),
            node_request::Body::Inquire(ids) => {
                node_response::Body::Inquire(self.epochs.answer(ids))
            }
            node_request::Body::Status(_) => node_response::Body::Status(self.status()),
            node_request::Body::WriteFormat(_) => {
                node_response::Body::WriteFormat(pb::WriteFormatResponse {})
            }
            Checksums(_) | Recovery(_) | Init(_) | Relay(_) => {
                node_response::Body::Checksums(Default::default())
            }
            node_request::Body::Statement(_) => {
                node_response::Body::Statement(pb::StatementResponse::default())
            }
            node_request::Body::TableLocks(_) => {
                let epoch = self.epochs.newest().number;
                node_response::Body::TableLocks(pb::TableLocksResponse {
                    epoch,
                    ..Default::default()
                })
            }
            node_request::Body::KeepLocks(_) => {
                node_response::Body::KeepLocks(pb::KeepLocksResponse {})
            }
            node_request::Body::ListLocks(list) => {
                let ranges = self.ranges.lock();
                let of = |range: &Range| {
                    let limit = list.limit as usize;
                    let now = self.clock.monotonic();
                    match list.waiting_only {
                        true => range.leader.rows.list_waits(limit, now),
                        false => range.leader.rows.list(limit, now),
                    }
                };
                let locks = ranges.iter().flat_map(of).collect();
                node_response::Body::ListLocks(pb::ListLocksResponse { locks, is_cut: false })
            }
            node_request::Body::Join(_)
            | node_request::Body::Standing(_)
            | node_request::Body::Jobs(_)
            | node_request::Body::Probe(_)
            | node_request::Body::Sessions(_)
            | node_request::Body::Moves(_)
            | node_request::Body::AdvisoryLocks(_)
            | node_request::Body::Ping(_) => node_response::Body::Error(invalid("not here")),
        }
    }
}

/// A connector to a single node.
pub struct OneNode(pub Arc<FakeNode>);

impl Connector for OneNode {
    fn node(&self, _: NodeId) -> Option<Arc<dyn NodeService>> {
        Some(self.0.clone())
    }

    fn nodes(&self) -> Vec<NodeId> {
        vec![NodeId(1)]
    }

    fn are_ranges_open(&self) -> bool {
        !quorate_proto::must_rise(self.0.format.load(std::sync::atomic::Ordering::Relaxed))
    }

    fn epochs(&self) -> &Arc<Epochs> {
        &self.0.epochs
    }

    fn learn(&self, _: &[pb::NodeInfo]) {}
}

/// An address book of several nodes, some of which it has to learn first.
pub struct Book {
    /// The node that owns the book.
    pub this_node: Option<NodeId>,
    /// All nodes.
    pub nodes: BTreeMap<NodeId, Arc<FakeNode>>,
    /// The nodes that the book knows.
    pub known: Mutex<BTreeSet<NodeId>>,
    /// The epochs of that node, which a test begins and renews.
    pub epochs: Arc<Epochs>,
}

impl Connector for Book {
    fn this_node(&self) -> Option<NodeId> {
        self.this_node
    }

    fn node(&self, node: NodeId) -> Option<Arc<dyn NodeService>> {
        let known = self.known.lock().contains(&node);
        let node = self.nodes.get(&node).filter(|_| known)?;
        Some(node.clone())
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.known.lock().iter().copied().collect()
    }

    fn epochs(&self) -> &Arc<Epochs> {
        &self.epochs
    }

    fn learn(&self, nodes: &[pb::NodeInfo]) {
        self.known.lock().extend(nodes.iter().map(|node| NodeId(node.node_id)));
    }
}
