//! Answering calls.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use prost::Message as _;
use quorate_proto::Placements;
use quorate_proto::client::MESSAGE_BYTES_MAX;
use quorate_proto::health::{RangeHealth, Replication};
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::range_response::Body as RangeAnswer;
use quorate_proto::trace::Instrument as _;
use quorate_proto::{
    CallError, KeyRead, Locality, NEWEST_FORMAT, NodeId, NodeService, Timestamp, child_span, pb,
};
use quorate_txn::before_epochs::OLD_CALLS_LIVE;
use quorate_txn::clock::NodeClock;
use tokio::time::Instant;

use super::config::FEW_RANGES;
use super::config::Storage;
use super::{Node, runtime};
use crate::disk::{FolderSpace, FreeSpace as _};
use crate::range::config::{CALL_TIMEOUT_DEFAULT, CALL_TIMEOUT_MAX};
use crate::range::{META_RANGE, Replica, errors, meta};

/// The answers to the reads of a call end at about so many bytes.
const READ_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 4 * 3;
/// The most bytes of a page of changes, which leaves room for the rest of its reply.
const CHANGES_BYTES_MAX: usize = MESSAGE_BYTES_MAX - (512 << 10);

/// A call under way, counted so that a drain can wait for it.
struct InFlight<'a>(&'a Node);

impl<'a> InFlight<'a> {
    /// `None` once the node is stopping.
    fn begin(node: &'a Node) -> Option<Self> {
        node.in_flight.fetch_add(1, Ordering::SeqCst);
        let guard = Self(node);
        (!node.stopping.load(Ordering::SeqCst)).then_some(guard)
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        if self.0.in_flight.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.idle.notify_waiters();
        }
    }
}

fn is_step_of_commit(request: &pb::RangeRequest) -> bool {
    use pb::range_request::Body::{DropRecord, Hint, Prepare, Resolve, Verdict};
    matches!(request.body, Some(Prepare(_) | Hint(_) | Verdict(_) | Resolve(_) | DropRecord(_)))
}

/// Refuses the reads whose answers do not fit into the reply, which would break its connection.
/// Their sender repeats them.
fn fit_into_message(responses: &mut [pb::RangeResponse]) {
    use pb::range_response::Body::{Changes, Read, Scan};
    let mut bytes = 0;
    for response in responses {
        if matches!(response.body, Some(Read(_) | Scan(_) | Changes(_))) {
            let size = response.encoded_len();
            if bytes > 0 && bytes + size > READ_BYTES_MAX {
                response.body = Some(RangeAnswer::Error(errors::unavailable("the reply is full")));
            } else {
                bytes += size;
            }
        }
    }
}

/// Refuses a page of changes that no message can carry. If an update is the cause, the sender asks
/// for its two rows separately. Otherwise the page shrinks once its locks are resolved.
fn refuse_large_changes(response: &mut pb::RangeResponse) {
    let Some(RangeAnswer::Changes(page)) = &response.body else { return };
    if page.encoded_len() <= CHANGES_BYTES_MAX {
        return;
    }
    let is_large_update = |change: &pb::RowChange| {
        change.old.is_some() && change.new.is_some() && change.encoded_len() > READ_BYTES_MAX
    };
    let error = match page.changes.iter().any(is_large_update) {
        true => pb::RangeError::new(
            Kind::Invalid(pb::Invalid { is_too_large: true }),
            "the old and the new row of an update are too large for a message between nodes",
        ),
        false => errors::unavailable("the reply is full"),
    };
    response.body = Some(RangeAnswer::Error(error));
}

/// The time at which the caller stops waiting. For a write it counts from the sending, so that none
/// is admitted later than [`OLD_CALLS_LIVE`] after that (rule W6).
fn deadline_of(call: &pb::Call, clock: &NodeClock) -> Instant {
    use pb::range_request::Body::{Commit, Prepare};
    let timeout = match call.timeout_ms {
        0 => CALL_TIMEOUT_DEFAULT,
        ms => Duration::from_millis(u64::from(ms)).min(CALL_TIMEOUT_MAX),
    };
    let writes =
        call.requests.iter().any(|request| matches!(request.body, Some(Prepare(_) | Commit(_))));
    if !writes || call.clock == 0 {
        return Instant::now() + timeout;
    }
    let sent = Timestamp(call.clock).to_duration() + clock.max_offset();
    Instant::now() + timeout.saturating_sub(clock.physical().to_duration().saturating_sub(sent))
}

#[async_trait]
impl NodeService for Node {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        let guard = InFlight::begin(self);
        let refused = match &guard {
            Some(_) => self.refuse(&call),
            None => Some(errors::unavailable("the node is stopping")),
        };
        let mut reply =
            pb::Reply { node_id: self.id().0, known_format: NEWEST_FORMAT, ..pb::Reply::default() };
        if refused.is_some() {
            // Rule T3: a node whose clock is off learns that from the clocks in the refusals.
            let skewed = matches!(&refused, Some(e) if matches!(e.kind, Some(Kind::ClockSkew(_))));
            if let Some(pb::NodeRequest { body: Some(Ask::Ping(_)) }) = &call.node
                && skewed
            {
                reply.node =
                    Some(pb::NodeResponse { body: Some(self.ping_answer(Vec::new(), None)) });
            }
            reply.error = refused;
            reply.clock = self.ranges.clock.now().0;
            return Ok(reply);
        }
        self.ranges.metrics.calls.fetch_add(1, Ordering::Relaxed);
        let span =
            child_span!(&call.traceparent, "serve", otel.kind = "server", node = self.id().0);
        let deadline = deadline_of(&call, &self.ranges.clock);
        let direct = call.direct;
        let is_remote = call.from_node != self.id().0;
        let mut requests = call.requests;
        self.ranges.note_uses(&requests, call.from_node);
        let node = async {
            let body = call.node?.body;
            // Boxed like all rare cases, to keep the future of every call small.
            Some(Box::pin(self.node_request(body, direct, deadline)).await)
        };
        let responses = async {
            match requests.len() {
                0 => Vec::new(),
                _ if call.relay => {
                    join_all(requests.into_iter().map(|r| self.serve_or_pass_on(r, deadline))).await
                }
                1 => match requests.pop() {
                    Some(request) => vec![self.ranges.serve(request, deadline).await],
                    None => Vec::new(),
                },
                // All are admitted before any waits: their entries share a log write (P10).
                _ if requests.iter().all(is_step_of_commit) => {
                    let serve = |request| self.ranges.serve(request, deadline);
                    self.raft.gather(join_all(requests.into_iter().map(serve))).await
                }
                _ => {
                    let read = AtomicUsize::new(0);
                    let serve = |request| self.serve_if_room(request, &read, deadline);
                    join_all(requests.into_iter().map(serve)).await
                }
            }
        };
        (reply.responses, reply.node) =
            futures::join!(responses.instrument(span.clone()), node.instrument(span));
        if is_remote {
            reply.responses.iter_mut().for_each(refuse_large_changes);
        }
        if reply.responses.len() > 1 {
            fit_into_message(&mut reply.responses);
        }
        reply.clock = self.ranges.clock.now().0;
        Ok(reply)
    }

    fn read_now(&self, read: &KeyRead<'_>) -> Option<Option<Bytes>> {
        let _guard = self.admit_gateway()?;
        Some(self.ranges.read_now(read, None)?.0)
    }

    fn read_and_lock_now(
        &self,
        read: &KeyRead<'_>,
        lock: &pb::LockRequest,
    ) -> Option<(Option<Bytes>, Option<pb::LockResponse>)> {
        let _guard = self.admit_gateway()?;
        self.ranges.read_now(read, Some(lock))
    }

    fn answer_now(
        &self,
        range: pb::RangeRef,
        request: &pb::range_request::Body,
    ) -> Option<RangeAnswer> {
        let _guard = self.admit_gateway()?;
        self.ranges.answer_now(range, request)
    }
}

impl Node {
    /// Admits a request of this node's gateway, unless a call of it would be refused.
    fn admit_gateway(&self) -> Option<InFlight<'_>> {
        InFlight::begin(self).filter(|_| !self.membership.is_removed(self.id()))
    }

    /// Serves one of a call's requests, whose reads have `read` bytes so far. A read that would not
    /// fit into the reply is refused before it loads its rows.
    async fn serve_if_room(
        &self,
        request: pb::RangeRequest,
        read: &AtomicUsize,
        deadline: Instant,
    ) -> pb::RangeResponse {
        use pb::range_request::Body::{Changes, Read, Scan};
        let is_read = matches!(request.body, Some(Read(_) | Scan(_) | Changes(_)));
        if is_read && read.load(Ordering::Relaxed) > READ_BYTES_MAX {
            return errors::response(Err(errors::unavailable("the reply is full")));
        }
        let response = self.ranges.serve(request, deadline).await;
        if is_read {
            read.fetch_add(response.encoded_len(), Ordering::Relaxed);
        }
        response
    }

    /// For a gateway that cannot reach the leader: serves the request or forwards it to the leader.
    /// The clock that the gateway observed is this node's, so the leader ignores it (R3).
    async fn serve_or_pass_on(
        &self,
        request: pb::RangeRequest,
        deadline: Instant,
    ) -> pb::RangeResponse {
        let response = self.ranges.serve(request.clone(), deadline).await;
        let leader = match &response.body {
            Some(RangeAnswer::Error(pb::RangeError {
                kind: Some(Kind::NotLeader(hint)), ..
            })) => NodeId(hint.leader_node_id),
            _ => return response,
        };
        // A leader that this node does not reach either has most likely lost leadership.
        if leader.0 == 0 || leader == self.id() || !self.connector.may_reach(leader) {
            return response;
        }
        let left = deadline.saturating_duration_since(Instant::now());
        let asked =
            self.epochs().while_reached(leader, self.ask_range(leader, request, left)).await;
        match asked.unwrap_or_else(|| Err(errors::unknown(format!("{leader} has turned silent")))) {
            Ok(answer) => pb::RangeResponse { body: Some(answer) },
            Err(error) if matches!(error.kind, Some(Kind::Unavailable(_))) => response,
            Err(error) => pb::RangeResponse { body: Some(RangeAnswer::Error(error)) },
        }
    }

    /// Whether the whole call is refused: another node or cluster, a release that is not accepted
    /// (N6), or a clock too far ahead (T3).
    fn refuse(&self, call: &pb::Call) -> Option<pb::RangeError> {
        if ![0, self.id().0].contains(&call.to_node) {
            return Some(errors::unavailable("another node has this address"));
        }
        let cluster_id = &self.identity.cluster_id;
        let stranger = call.cluster_id.is_empty() && call.requests.is_empty();
        if !stranger && call.cluster_id != cluster_id[..] {
            let kind = Kind::WrongCluster(pb::WrongCluster { cluster_id: self.cluster_id() });
            return Some(pb::RangeError::new(kind, "the node belongs to another cluster"));
        }
        if let Some(refusal) = self.refuse_release(call) {
            return Some(refusal);
        }
        let from = NodeId(call.from_node);
        if self.membership.is_removed(from) || self.incarnations.is_banned(from) {
            // A removed node's gateway uses a catalog that no barrier invalidates any more.
            let kind = Kind::WrongCluster(pb::WrongCluster { cluster_id: self.cluster_id() });
            return Some(pb::RangeError::new(kind, format!("{from} has left the cluster")));
        }
        let observed = self.ranges.clock.observe(Timestamp(call.clock));
        observed.err().map(quorate_txn::clock::ClockError::to_range_error)
    }

    async fn node_request(
        &self,
        body: Option<Ask>,
        direct: bool,
        deadline: Instant,
    ) -> pb::NodeResponse {
        let outcome = match body {
            Some(Ask::Locate(request)) => self.locate(request, direct, deadline).await,
            Some(Ask::Join(request)) if self.differs(&request) => {
                // Check before assigning an id: an unused id would count as a silent node.
                let max_clock_offset_us = self.identity.max_clock_offset_us;
                Ok(Answer::Join(pb::JoinResponse { max_clock_offset_us, ..Default::default() }))
            }
            Some(Ask::Join(request)) => self.at_meta(Ask::Join(request), direct, deadline).await,
            Some(Ask::Allocate(request)) => {
                self.at_meta(Ask::Allocate(request), direct, deadline).await
            }
            Some(Ask::Report(request)) => {
                self.at_meta(Ask::Report(request), direct, deadline).await
            }
            Some(request @ (Ask::Standing(_) | Ask::Moves(_) | Ask::Epoch(_))) => {
                self.at_meta(request, direct, deadline).await
            }
            Some(Ask::Status(request)) => Ok(Answer::Status(self.status(request.ranges).await)),
            Some(Ask::Barrier(request)) => Ok(Answer::Barrier(self.barrier(&request).await)),
            Some(Ask::Jobs(request)) => {
                let jobs = self.gateway.get().map(|gateway| gateway.jobs(&request));
                Ok(Answer::Jobs(pb::JobsResponse { jobs: jobs.unwrap_or_default() }))
            }
            Some(Ask::Sessions(request)) => {
                let sessions = self.gateway.get().map(|gateway| gateway.sessions(&request));
                Ok(Answer::Sessions(sessions.unwrap_or_default()))
            }
            Some(Ask::Probe(request)) => match self.gateway.get() {
                Some(gateway) => Ok(Answer::Probe(gateway.probe(&request).await)),
                None => Err(errors::unavailable("the gateway has not started")),
            },
            Some(Ask::TableLocks(request)) => Ok(self.lock_tables(&request).await),
            Some(Ask::Statement(request)) => {
                Ok(Answer::Statement(self.run_statement(request).await))
            }
            Some(Ask::Checksums(request)) => Ok(self.checksums(&request, deadline).await),
            Some(Ask::Recovery(request)) => self.recover(request).await.map(Answer::Recovery),
            Some(Ask::KeepLocks(request)) => Ok(self.keep_locks(&request)),
            Some(Ask::AdvisoryLocks(_)) => Ok(Answer::AdvisoryLocks(self.advisory_locks())),
            Some(Ask::ListLocks(request)) => Ok(Answer::ListLocks(self.list_locks(request))),
            Some(Ask::WriteFormat(request)) => {
                let written = self.write_format(request.format).await;
                written.map(|()| Answer::WriteFormat(pb::WriteFormatResponse {}))
            }
            Some(Ask::Ping(request)) => {
                let lives = request.lives.unwrap_or_default();
                let refusal = match &request.node {
                    Some(asking) => self.check_asking_peer(asking, &lives).await,
                    None => None,
                };
                if refusal.is_none() {
                    if let Some(asking) = &request.node {
                        self.connector.note_ping_from(NodeId(asking.node_id));
                    }
                    self.learn(request.node.as_slice()).await;
                }
                Ok(self.ping_answer(self.connector.book(), refusal))
            }
            Some(Ask::Relay(request)) => {
                let to = self.connector.direct(NodeId(request.to_node));
                Ok(Answer::Relay(quorate_proto::relay::pass_on(request, to).await))
            }
            Some(Ask::Inquire(request)) => Ok(Answer::Inquire(self.epochs().answer(&request))),
            Some(Ask::Init(_)) => Err(errors::unavailable("the node has a cluster already")),
            Some(Ask::Fence(request)) => {
                let spans = Box::pin(self.ranges.fence(Timestamp(request.after))).await;
                Ok(Answer::Fence(pb::FenceResponse { spans }))
            }
            None => Err(errors::invalid("a request this release does not know")),
        };
        pb::NodeResponse { body: Some(outcome.unwrap_or_else(Answer::Error)) }
    }

    /// How much longer other nodes may admit the writes of this node's previous incarnation.
    /// Once the node has an epoch, a fence covers them instead.
    pub fn earlier_calls_live_for(&self) -> Duration {
        let alive = self.ranges.clock.monotonic().saturating_sub(self.started);
        let is_settled = self.gateway.get().is_some_and(|hook| !hook.awaits_earlier_commits());
        if self.restarted && !is_settled && self.epochs().newest().is_none() {
            OLD_CALLS_LIVE.saturating_sub(alive)
        } else {
            Duration::ZERO
        }
    }

    async fn lock_tables(&self, request: &pb::TableLocksRequest) -> Answer {
        if let Some(gateway) = self.gateway.get() {
            request.delta.iter().for_each(|delta| gateway.adopt_delta(delta));
            return Answer::TableLocks(gateway.lock_tables(request).await);
        }
        // A gateway asks the owners for their locks when it starts (rule W6).
        let wait = self.earlier_calls_live_for();
        let epoch = self.epochs().newest().number;
        let busy = request.wanted.first().map(|lock| lock.tag).filter(|_| !wait.is_zero());
        tokio::time::sleep(wait.min(Duration::from_millis(request.wait_ms.into()))).await;
        Answer::TableLocks(pb::TableLocksResponse { busy, epoch, ..Default::default() })
    }

    async fn run_statement(&self, request: pb::StatementRequest) -> pb::StatementResponse {
        // An earlier incarnation may have run a copy of the request.
        let Some(gateway) = self.gateway.get() else { return pb::StatementResponse::unknown() };
        let replica = self.ranges.replica(quorate_proto::RangeId(request.range_id));
        let (origin, version) = (NodeId(request.from_node), request.range_version);
        let response = gateway.run_statement(request).await;
        let Some(replica) = replica else {
            return pb::StatementResponse { is_misrouted: true, ..response };
        };
        let range = replica.descriptor();
        // The ranges of a shard group stay spread over the nodes. Others follow their clients.
        if quorate_txn::keys::Bucket::of(&range.start).is_some() {
            replica.uses.note(super::leads::FORWARDED);
        } else if let Some(costs) = &response.costs {
            replica.uses.pass_on(self.id(), origin, costs.ranges + u64::from(costs.has_writes));
        }
        let is_misrouted =
            !replica.group.lease().leader || version != crate::range::version_of(&range);
        pb::StatementResponse { is_misrouted, ..response }
    }

    async fn checksums(&self, request: &pb::ChecksumsRequest, deadline: Instant) -> Answer {
        let checksums = match self.ranges.replica(quorate_proto::RangeId(request.range_id)) {
            Some(replica) => replica.checksums_at(&request.indexes, deadline).await,
            None => Vec::new(),
        };
        Answer::Checksums(pb::ChecksumsResponse { checksums })
    }

    /// Whether the joining node has another `max_clock_offset` than the cluster.
    fn differs(&self, request: &pb::JoinRequest) -> bool {
        let asked = request.max_clock_offset_us;
        asked != 0 && asked != self.identity.max_clock_offset_us
    }

    /// Returns when no transaction of this node that uses an older catalog can commit any more:
    /// neither of its gateway, nor of an earlier incarnation whose calls may still be processed
    /// elsewhere.
    async fn barrier(&self, request: &pb::BarrierRequest) -> pb::BarrierResponse {
        let epoch = self.epochs().newest().number;
        let wait = self.earlier_calls_live_for();
        if request.catalog_version != 0 && !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        let Some(gateway) = self.gateway.get() else {
            // No session yet: the first one begins with a catalog that is newer.
            let catalog_version = request.catalog_version;
            return pb::BarrierResponse { catalog_version, building_tables: Vec::new(), epoch };
        };
        request.delta.iter().for_each(|delta| gateway.adopt_delta(delta));
        gateway.forget_sequences(&request.forgotten_sequences);
        if request.reads_catalog {
            gateway.read_catalog().await;
        }
        if request.notified {
            gateway.poll_notifications().await;
        }
        let adopted = gateway.barrier(request.catalog_version).await;
        // A later epoch has not waited for the commits of this one (rule E9).
        let catalog_version = if self.epochs().newest().number == epoch { adopted } else { 0 };
        pb::BarrierResponse { catalog_version, building_tables: gateway.building_tables(), epoch }
    }

    /// Locates from the local meta replica, corrected by what this node knows better; else asks
    /// another node.
    pub(super) async fn locate(
        &self,
        request: pb::LocateRequest,
        direct: bool,
        deadline: Instant,
    ) -> Result<Answer, pb::RangeError> {
        if request.exact {
            return self.at_meta(Ask::Locate(request), direct, deadline).await;
        }
        if self.ranges.replica(META_RANGE).is_some() {
            return self.locate_here(&request).map(Answer::Locate);
        }
        if direct {
            return Err(errors::unavailable("no replica of the meta range is here"));
        }
        self.ask_others(Ask::Locate(request), deadline).await
    }

    fn locate_here(
        &self,
        request: &pb::LocateRequest,
    ) -> Result<pb::LocateResponse, pb::RangeError> {
        let limit = usize::try_from(request.limit.max(1)).unwrap_or(usize::MAX);
        let snapshot = self.ranges.engine.snapshot();
        let stored = meta::routes(&*snapshot, &request.start, &request.end, limit);
        let mut routes = stored.map_err(errors::unavailable)?;
        drop(snapshot);
        for route in &mut routes {
            self.freshen(route);
        }
        Ok(pb::LocateResponse { routes, nodes: self.connector.book() })
    }

    /// A replica here often knows its leader better than the meta range.
    fn freshen(&self, route: &mut pb::RangeRoute) {
        let Some(stored) = &route.descriptor else { return };
        let id = quorate_proto::RangeId(stored.range_id);
        let Some(replica) = self.ranges.replica(id) else { return };
        let local = replica.descriptor();
        let same_bounds = local.start == stored.start && local.end == stored.end;
        if same_bounds
            && local.epoch.map(|e| (e.version, e.conf)) >= stored.epoch.map(|e| (e.version, e.conf))
        {
            route.descriptor = Some(local);
        }
        if let Some(leader) = self.raft.lease(id).and_then(|lease| lease.leader_node) {
            route.leader_node_id = leader.0;
        }
    }

    pub(super) async fn status(&self, with_ranges: bool) -> pb::StatusResponse {
        let mut ranges = Vec::new();
        if with_ranges {
            let now = self.ranges.clock.monotonic();
            let placements = self.placements();
            let nodes = self.connector.book().len();
            for group in self.raft.status_all().await {
                let range = group.state.descriptor.as_ref().map_or(0, |d| d.range_id);
                let replica = self.ranges.replica(quorate_proto::RangeId(range));
                let known = group.state.descriptor.as_ref().zip(placements.as_deref());
                let expected = known.map_or(0, |(of, all)| self.expected_copies(of, all, nodes));
                ranges.push(pb::RangeStatus {
                    lagging_nodes: group.lagging.iter().map(|node| node.0).collect(),
                    expected_replicas: expected as u64,
                    requests: replica.map_or(0, |replica| replica.load.a_second(now)),
                    apart: group.state.apart,
                    leader: group.lease.leader,
                    lease: group.lease.valid_at(now),
                    leader_node_id: group.lease.leader_node.map_or(0, |node| node.0),
                    term: group.lease.term,
                    applied: group.state.applied_index,
                    bytes: group.state.bytes,
                    quiet: group.quiet,
                    descriptor: group.state.descriptor,
                });
            }
        }
        let (disk_used, disk_free) = self.disk_space().await;
        let described = self.described((disk_used, disk_free));
        let lagging = BTreeSet::from_iter(self.raft.lagging().into_values().flatten());
        let uptime = self.ranges.clock.monotonic().saturating_sub(self.started);
        pb::StatusResponse {
            node: Some(self.info()),
            cluster_id: self.cluster_id(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: self.config.commit.to_owned(),
            uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX),
            disk_used,
            disk_free,
            ranges,
            nodes: self.connector.book(),
            metrics: described.iter().map(|m| (m.name.clone(), m.value)).collect(),
            described,
            clock: Some(self.clock_state()),
            clock_offsets: self.clock_offsets(),
            format: self.format(),
            newest_format: self.config.newest_format,
            format_max: self.config.format_max.unwrap_or_default(),
            lagging_nodes: lagging.into_iter().map(|node| node.0).collect(),
        }
    }

    async fn disk_space(&self) -> (u64, u64) {
        let used: u64 = self.ranges.engine.metrics().file_bytes.iter().sum();
        let used = used + self.log.used_bytes();
        let Storage::Folder(dir) = self.config.storage.clone() else { return (used, 0) };
        if let Some(disk) = self.disk.as_ref().filter(|_| self.is_disk_hung()) {
            return (used, disk.room(0).free);
        }
        let space = runtime::blocking(self.config.workers_as_tasks, move || {
            FolderSpace::new(&dir).space().ok()
        })
        .await;
        (used, space.flatten().map_or(0, |space| space.free))
    }

    /// The node's metrics, with their descriptions.
    fn described(&self, (disk_used, disk_free): (u64, u64)) -> Vec<pb::Metric> {
        let raft = self.raft.metrics().snapshot();
        let counters = raft.into_iter().chain(self.ranges.metrics.snapshot());
        let counters = counters.map(|(name, value, help)| metric(name, value, help, true));
        let engine = self.ranges.engine.metrics();
        let placements = self.placements().unwrap_or_default();
        let (mut leaderless, mut short, mut misplaced) = (0, 0, 0);
        let nodes = self.connector.book();
        let lagging = self.raft.lagging();
        let followers = lagging.values().map(Vec::len).sum::<usize>() as u64;
        let is_short = |replica: &Replica| {
            let range = replica.descriptor();
            let lags = lagging.get(&replica.range).map_or(&[][..], Vec::as_slice);
            let replication = Replication::of(&range, |node| !lags.contains(&NodeId(node)));
            let expected = self.expected_copies(&range, &placements, nodes.len());
            replication.health(expected) != RangeHealth::Ok
        };
        for replica in self.ranges.replicas() {
            leaderless += u64::from(!self.has_leader(replica.range));
            short += u64::from(replica.serves() && is_short(&replica));
            misplaced += u64::from(replica.serves() && is_misplaced(&replica, &placements, &nodes));
        }
        let clock = self.clock_state();
        let [total, now] = [true, false];
        let others = [
            ("engine_unflushed_bytes", engine.unflushed_bytes, "Rows in memory alone.", now),
            ("engine_cache_bytes", engine.cache_bytes, "Rows and blocks in the caches.", now),
            ("column_cache_bytes", engine.column_bytes, "Decoded columns in the caches.", now),
            ("engine_reader_bytes", engine.reader_bytes, "Indexes of open files.", now),
            ("engine_writes_all", engine.writes, "Batches written to RocksDB.", total),
            ("engine_reads_all", engine.reads, "Look-ups and iterators of RocksDB.", total),
            ("engine_changes_all", engine.changes, "Keys put or deleted in RocksDB.", total),
            ("engine_flushes_all", engine.flushes, "Flushes of RocksDB.", total),
            ("engine_compactions", engine.compactions, "Compactions that run now.", now),
            ("engine_compaction_debt_bytes", engine.compaction_debt, "Yet to be compacted.", now),
            ("engine_stalled", engine.is_stalled.into(), "1 if writes await compactions.", now),
            ("replicas_lagging", followers, "Voters that are silent or lack data.", now),
            ("log_used_bytes", self.log.used_bytes(), "The Raft log on disk.", now),
            ("disk_used_bytes", disk_used, "All data of the node on disk.", now),
            ("disk_free_bytes", disk_free, "What is free on its disk.", now),
            ("disk_below_reserve", self.disk_is_full().into(), "1 if the disk is full.", now),
            ("disk_hung", self.is_disk_hung().into(), "1 if the disk does not answer.", now),
            ("ranges_misplaced", misplaced, "Ranges led here that break their constraints.", now),
            ("ranges_here", self.ranges.replica_count() as u64, "Replicas here.", now),
            ("ranges_led", self.led().len() as u64, "Ranges that this node leads.", now),
            ("ranges_without_leader", leaderless, "Replicas here that know no leader.", now),
            ("ranges_short", short, "Ranges led here that are under-replicated.", now),
            ("format", u64::from(self.format()), "The cluster's format.", now),
            ("newest_format", self.config.newest_format.into(), "The newest known here.", now),
            ("clock_off", clock.off.into(), "1 if most other clocks disagree with this one.", now),
            ("clock_refusals", self.ranges.clock.refusals(), "Readings too far ahead.", total),
            ("max_clock_offset_us", clock.max_offset_us, "How far clocks may be apart.", now),
        ];
        let others = others.map(|(name, value, help, counter)| metric(name, value, help, counter));
        let mut all: Vec<pb::Metric> = counters.chain(others).collect();
        let ahead = metric("clock_ahead_us", 0, "How far this clock is ahead of most.", false);
        all.push(pb::Metric { value: clock.ahead_us as f64, ..ahead });
        let wall = metric("clock_wall_ahead_us", 0, "The wall clock minus the node's time.", false);
        all.push(pb::Metric { value: self.time.time().wall_ahead_us as f64, ..wall });
        all
    }

    /// The number of replicas below which a range is under-replicated.
    fn expected_copies(&self, range: &pb::RangeDescriptor, of: &Placements, nodes: usize) -> usize {
        of.expected_copies(range, self.config.replication_factor, self.format(), nodes)
    }

    /// Whether this node serves a range as its leader.
    pub(super) fn leads(&self, range: quorate_proto::RangeId) -> bool {
        self.ranges.replica(range).is_some_and(|replica| replica.serves())
    }

    /// The replicas that lead with a valid lease now.
    pub(super) fn led(&self) -> Vec<Arc<crate::range::Replica>> {
        self.ranges.led()
    }

    /// All replicas if there are few. Of many, only those that have changed in the last seconds.
    pub(super) fn active(&self) -> Vec<Arc<Replica>> {
        match self.ranges.replica_count() <= FEW_RANGES {
            true => self.ranges.replicas(),
            false => {
                self.raft.active().into_iter().filter_map(|id| self.ranges.replica(id)).collect()
            }
        }
    }
}

/// Whether a replica of the range is on a node that does not meet its table's constraints.
fn is_misplaced(replica: &Replica, placements: &Placements, nodes: &[pb::NodeInfo]) -> bool {
    let range = replica.descriptor();
    let within = &placements.of(&range.start, &range.end).within;
    let holds = |node: &&pb::NodeInfo| range.replicas.iter().any(|r| r.node_id == node.node_id);
    let mut places = nodes.iter().filter(holds).filter_map(|n| n.locality.parse::<Locality>().ok());
    places.any(|locality| !locality.is_within(within))
}

fn metric(name: &str, value: u64, help: &str, counter: bool) -> pb::Metric {
    pb::Metric { name: name.to_owned(), value: value as f64, help: help.to_owned(), counter }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The kind of error for a page of updates whose old and new rows have so many MiB.
    fn refusal(sizes: &[usize]) -> Option<Kind> {
        let change = |size: &usize| {
            let row = Some(Bytes::from(vec![0_u8; *size << 20]));
            pb::RowChange { existed: true, old: row.clone(), new: row, ..Default::default() }
        };
        let changes = sizes.iter().map(change).collect();
        let page = pb::ChangesResponse { changes, ..Default::default() };
        let mut response = errors::response(Ok(RangeAnswer::Changes(page)));
        refuse_large_changes(&mut response);
        let Some(RangeAnswer::Error(error)) = response.body else { return None };
        error.kind
    }

    #[test]
    fn no_page_of_changes_exceeds_a_message() {
        assert_eq!(refusal(&[31]), None);
        assert_eq!(refusal(&[33]), Some(Kind::Invalid(pb::Invalid { is_too_large: true })));
        assert!(matches!(refusal(&[20, 20]), Some(Kind::Unavailable(_))));
    }
}
