//! Requests that the leader of the meta range answers: found by hints, one node after the other.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use quorate_proto::epochs::Silence;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::{
    Connector as _, NEWEST_FORMAT, NodeEpoch, NodeId, Timestamp, TxnId, must_rise, pb, trace,
};
use tokio::time::Instant;

use super::config::{META_RETRY, RANGES_AT_ONCE, STEP_TIMEOUT};
use super::merges::located_at;
use super::{Node, runtime};
use crate::engine::KeySpan;
use crate::range::{Cluster, META_RANGE, Replica, errors, format_of, meta};

/// How long one node may take over a forwarded request before the next is asked.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(3);
/// In a simulation, long work takes this time, so that other things happen meanwhile.
const SIMULATED_WORK: Duration = Duration::from_millis(20);

#[async_trait]
impl Cluster for Node {
    async fn allocate(&self, count: u64) -> Result<u64, pb::RangeError> {
        let request = Ask::Allocate(pb::AllocateRequest { count });
        match self.at_meta(request, false, Instant::now() + STEP_TIMEOUT).await? {
            Answer::Allocate(answer) => Ok(answer.first),
            _ => Err(other_answer()),
        }
    }

    async fn owner(&self, key: &Bytes) -> Result<pb::RangeRoute, pb::RangeError> {
        let request = Ask::Locate(located_at(key));
        match self.at_meta(request, false, Instant::now() + STEP_TIMEOUT).await? {
            Answer::Locate(found) => found.routes.into_iter().next().ok_or_else(other_answer),
            _ => Err(other_answer()),
        }
    }

    async fn report(&self, route: pb::RangeRoute) -> Result<(), pb::RangeError> {
        let report = pb::ReportRequest { routes: vec![route], ..pb::ReportRequest::default() };
        self.at_meta(Ask::Report(report), false, Instant::now() + STEP_TIMEOUT).await.map(drop)
    }

    async fn ask(&self, node: NodeId, request: pb::RangeRequest) -> errors::Outcome {
        self.ask_leader(node, request).await
    }

    async fn inquire(&self, epoch: NodeEpoch, ids: &[TxnId]) -> Vec<TxnId> {
        self.denied_by(epoch, ids).await.unwrap_or_default()
    }

    async fn flush(&self) -> Result<(), pb::RangeError> {
        let ranges = self.ranges.clone();
        let flushed =
            runtime::blocking(self.config.workers_as_tasks, move || ranges.engine.flush()).await;
        match flushed {
            Some(Ok(())) => Ok(()),
            Some(Err(error)) => Err(errors::unavailable(error.to_string())),
            None => Err(errors::unavailable("the flush panicked")),
        }
    }

    async fn compute(&self, work: Box<dyn FnOnce() + Send>) {
        if self.config.workers_as_tasks {
            tokio::time::sleep(SIMULATED_WORK).await;
        }
        runtime::blocking(self.config.workers_as_tasks, work).await;
    }

    fn safe_point_max(&self, span: &KeySpan) -> Timestamp {
        self.safe_point_for(span)
    }
}

fn other_answer() -> pb::RangeError {
    errors::unavailable("the meta range gave another answer")
}

impl Node {
    /// Sends a request to the leader of the meta range. With `direct`, only if that is this node.
    pub(super) async fn at_meta(
        &self,
        request: Ask,
        direct: bool,
        deadline: Instant,
    ) -> Result<Answer, pb::RangeError> {
        if direct {
            return match self.meta_leader_here() {
                Some(replica) => self.as_meta_leader(&replica, request, deadline).await,
                None => Err(errors::not_leader(META_RANGE, self.meta_leader_hint(), None)),
            };
        }
        loop {
            let last = match self.try_meta(&request, deadline).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            if !passes(&last) || Instant::now() + META_RETRY >= deadline {
                return Err(last);
            }
            tokio::time::sleep(META_RETRY).await;
        }
    }

    /// Tries this node if it leads the meta range, then the hinted nodes, then all nodes.
    async fn try_meta(&self, request: &Ask, deadline: Instant) -> Result<Answer, pb::RangeError> {
        if let Some(replica) = self.meta_leader_here() {
            return self.as_meta_leader(&replica, request.clone(), deadline).await;
        }
        let mut last = errors::unavailable("the leader of the meta range was not found");
        let mut asked = vec![self.id()];
        let mut others = self.others_not_down().into_iter();
        loop {
            let hint = self.meta_leader_hint().filter(|node| !asked.contains(node));
            let Some(node) = hint.or_else(|| others.find(|node| !asked.contains(node))) else {
                return Err(last);
            };
            asked.push(node);
            match self.forward(node, request.clone(), deadline).await {
                Ok(answer) => {
                    self.meta_leader.store(node.0, Ordering::Relaxed);
                    return Ok(answer);
                }
                Err(error) => {
                    let hint = match &error.kind {
                        Some(Kind::NotLeader(other)) => other.leader_node_id,
                        _ => 0,
                    };
                    self.meta_leader.store(hint, Ordering::Relaxed);
                    // A refusal by the leader is final.
                    if passes(&last) {
                        last = error;
                    }
                }
            }
        }
    }

    /// Sends the request to any other node that can answer it.
    pub(super) async fn ask_others(
        &self,
        request: Ask,
        deadline: Instant,
    ) -> Result<Answer, pb::RangeError> {
        let mut last = errors::unavailable("no other node answers");
        for node in self.others_not_down() {
            match self.forward(node, request.clone(), deadline).await {
                Ok(answer) => return Ok(answer),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    fn others_not_down(&self) -> Vec<NodeId> {
        let mut nodes = self.connector.nodes();
        nodes.retain(|node| *node != self.id() && !self.connector.is_down(*node));
        nodes
    }

    async fn forward(
        &self,
        node: NodeId,
        request: Ask,
        deadline: Instant,
    ) -> Result<Answer, pb::RangeError> {
        let left = deadline.saturating_duration_since(Instant::now()).min(FORWARD_TIMEOUT);
        let reply = self.epochs().while_reached(node, self.ask(node, Some(request), left)).await;
        let reply = reply.ok_or_else(|| errors::unknown(format!("{node} has turned silent")))??;
        let answer = reply.node.and_then(|node| node.body);
        if let Some(
            Answer::Report(pb::ReportResponse { epochs: states, .. })
            | Answer::Epoch(pb::EpochResponse { states }),
        ) = &answer
        {
            self.epochs().learn(states);
        }
        match answer {
            Some(Answer::Error(error)) => Err(error),
            Some(answer) => Ok(answer),
            None => Err(errors::unavailable(format!("{node} gave no answer"))),
        }
    }

    /// One request to the leader of a range.
    pub(super) async fn ask_range(
        &self,
        node: NodeId,
        request: pb::RangeRequest,
        timeout: Duration,
    ) -> Result<pb::range_response::Body, pb::RangeError> {
        let call = pb::Call { requests: vec![request], ..self.call_of(None, timeout) };
        let reply = self.send_call(node, call, timeout).await?;
        if let Some(error) = reply.error {
            return Err(error);
        }
        self.ranges.clock.observe(Timestamp(reply.clock)).map_err(|e| e.to_range_error())?;
        match reply.responses.into_iter().next().and_then(|response| response.body) {
            Some(pb::range_response::Body::Error(error)) => Err(error),
            Some(answer) => Ok(answer),
            None => Err(errors::unavailable(format!("{node} gave no answer"))),
        }
    }

    pub(super) fn call_of(&self, request: Option<Ask>, timeout: Duration) -> pb::Call {
        pb::Call {
            clock: self.ranges.clock.now().0,
            cluster_id: self.cluster_id(),
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1),
            node: request.map(|body| pb::NodeRequest { body: Some(body) }),
            direct: true,
            known_format: NEWEST_FORMAT,
            traceparent: trace::traceparent(&trace::current()),
            ..pb::Call::default()
        }
    }

    /// One direct call to another node, which must not forward it.
    pub(super) async fn ask(
        &self,
        node: NodeId,
        request: Option<Ask>,
        timeout: Duration,
    ) -> Result<pb::Reply, pb::RangeError> {
        let reply = self.call_node(node, request, timeout).await?;
        if let Some(error) = reply.error {
            if matches!(error.kind, Some(Kind::ClockSkew(_))) {
                self.ranges.clock.note_refusal();
            }
            return Err(error);
        }
        self.ranges.clock.observe(Timestamp(reply.clock)).map_err(|e| e.to_range_error())?;
        Ok(reply)
    }

    /// Like `ask`, but returns the raw reply: it may be a refusal, and its clock is not checked.
    pub(super) async fn call_node(
        &self,
        node: NodeId,
        request: Option<Ask>,
        timeout: Duration,
    ) -> Result<pb::Reply, pb::RangeError> {
        self.send_call(node, self.call_of(request, timeout), timeout).await
    }

    async fn send_call(
        &self,
        node: NodeId,
        call: pb::Call,
        timeout: Duration,
    ) -> Result<pb::Reply, pb::RangeError> {
        let service = self.connector_node(node)?;
        let answered = tokio::time::timeout(timeout, service.call(call)).await;
        answered.map_err(|_| errors::unknown(format!("{node} did not answer in time")))?.map_err(
            |e| match e.unsent() {
                true => errors::unavailable(e.to_string()),
                false => errors::unknown(e.to_string()),
            },
        )
    }

    fn connector_node(
        &self,
        node: NodeId,
    ) -> Result<Arc<dyn quorate_proto::NodeService>, pb::RangeError> {
        let service = self.connector.node(node);
        service.ok_or_else(|| errors::unavailable(format!("the address of {node} is not known")))
    }

    fn meta_leader_hint(&self) -> Option<NodeId> {
        let lease = self.raft.lease(META_RANGE);
        let by_raft = lease.and_then(|lease| lease.leader_node).filter(|node| *node != self.id());
        let remembered = NodeId(self.meta_leader.load(Ordering::Relaxed));
        let may_answer = |node: &NodeId| self.epochs().silence(*node) != Some(Silence::Down);
        by_raft.into_iter().chain([remembered]).find(may_answer).filter(|node| node.0 != 0)
    }

    pub(super) fn meta_leader_here(&self) -> Option<Arc<Replica>> {
        self.ranges.replica(META_RANGE).filter(|replica| replica.serves())
    }

    async fn as_meta_leader(
        &self,
        replica: &Arc<Replica>,
        request: Ask,
        deadline: Instant,
    ) -> Result<Answer, pb::RangeError> {
        match request {
            Ask::Allocate(request) => {
                let count = request.count;
                let command = Command::Allocate(pb::AllocateCommand { count });
                let first = number(replica, command, deadline).await?;
                Ok(Answer::Allocate(pb::AllocateResponse { first }))
            }
            Ask::Join(request) => {
                let newest_format = request.newest_format;
                let format = format_of(&replica.state());
                if newest_format < format {
                    return Err(errors::too_old_a_release(format, newest_format));
                }
                let node_id = self.register(replica, request.node, newest_format, deadline).await?;
                self.moves.lock().record_join(NodeId(node_id), self.ranges.clock.monotonic());
                // Not the stored ones alone: this node may not have registered itself yet, and a
                // node that cannot reach the meta range's leader would never learn its address.
                let nodes = self.connector.book();
                let cluster_id = self.cluster_id();
                let max_clock_offset_us = self.identity.max_clock_offset_us;
                Ok(Answer::Join(pb::JoinResponse {
                    cluster_id,
                    node_id,
                    nodes,
                    max_clock_offset_us,
                    format: format_of(&replica.state()),
                }))
            }
            Ask::Report(request) => self.take_report(replica, request, deadline).await,
            Ask::Standing(request) if request.is_lost => {
                self.give_up(replica, request.node_id).await
            }
            Ask::Standing(request) if must_rise(replica.format()) => {
                self.give_up_for_jump(replica, &request).await
            }
            Ask::Standing(request) => self.change_standing(replica, &request).await,
            Ask::Moves(request) => self.list_moves(replica, &request).await,
            Ask::Locate(request) => self.locate_exactly(replica, &request).map(Answer::Locate),
            Ask::Epoch(request) => self.step_epoch(replica, request, deadline).await,
            Ask::Status(_)
            | Ask::Barrier(_)
            | Ask::Ping(_)
            | Ask::KeepLocks(_)
            | Ask::Jobs(_)
            | Ask::Probe(_)
            | Ask::Sessions(_)
            | Ask::TableLocks(_)
            | Ask::Statement(_)
            | Ask::Checksums(_)
            | Ask::Recovery(_)
            | Ask::Init(_)
            | Ask::Relay(_)
            | Ask::Inquire(_)
            | Ask::Fence(_)
            | Ask::ListLocks(_)
            | Ask::AdvisoryLocks(_)
            | Ask::WriteFormat(_) => Err(errors::invalid("not a request to the meta range")),
        }
    }

    /// Locates from the current rows: no newer descriptor was stored before this request.
    fn locate_exactly(
        &self,
        replica: &Arc<Replica>,
        request: &pb::LocateRequest,
    ) -> Result<pb::LocateResponse, pb::RangeError> {
        let term = replica.lead()?;
        let limit = usize::try_from(request.limit.max(1)).unwrap_or(usize::MAX);
        let snapshot = self.ranges.engine.snapshot();
        let routes = meta::routes(&*snapshot, &request.start, &request.end, limit);
        let routes = routes.map_err(errors::unavailable)?;
        replica.still_leads(term)?;
        Ok(pb::LocateResponse { routes, nodes: Vec::new() })
    }

    /// Whether the stored row of a node matches what the node reports.
    fn is_registered(&self, reported: &pb::NodeInfo) -> Result<bool, pb::RangeError> {
        let mut reported = reported.clone();
        Ok(self.stored_nodes()?.iter().any(|stored| {
            reported.standing = stored.standing;
            *stored == reported
        }))
    }

    /// Stores a range's route if it has changed.
    pub(super) async fn write_route(
        &self,
        replica: &Arc<Replica>,
        route: pb::RangeRoute,
        deadline: Instant,
    ) -> Result<(), pb::RangeError> {
        let news = meta::is_news(&route, &*self.ranges.engine.snapshot());
        if news.map_err(errors::unavailable)? {
            let route = Some(route);
            let command = Command::MetaReport(pb::MetaReportCommand { route });
            replica.replicate_own(command, deadline).await?;
        }
        Ok(())
    }

    async fn register(
        &self,
        replica: &Arc<Replica>,
        node: Option<pb::NodeInfo>,
        newest_format: u32,
        deadline: Instant,
    ) -> Result<u64, pb::RangeError> {
        let is_new = node.as_ref().is_none_or(|node| node.node_id == 0);
        let command = Command::RegisterNode(pb::RegisterNodeCommand { node, newest_format });
        loop {
            let id = number(replica, command.clone(), deadline).await?;
            let nodes = self.stored_nodes()?;
            let shares_pids = |other: &pb::NodeInfo| {
                other.node_id != id
                    && other.standing() != pb::NodeStanding::Removed
                    && NodeId(other.node_id).in_pids() == NodeId(id).in_pids()
            };
            if !is_new || !nodes.iter().any(shares_pids) {
                self.learn(&nodes).await;
                return Ok(id);
            }
            // A signal could reach a session of the wrong node, so this id is skipped.
            self.write_standing(replica, id, pb::NodeStanding::Removed).await?;
        }
    }

    pub(super) fn stored_nodes(&self) -> Result<Vec<pb::NodeInfo>, pb::RangeError> {
        meta::nodes(&*self.ranges.engine.snapshot()).map_err(errors::unavailable)
    }

    /// Stores what is new in a report; nothing is proposed for what is known. The response lists
    /// the nodes registered by now, not those that a former leader knew.
    async fn take_report(
        &self,
        replica: &Arc<Replica>,
        request: pb::ReportRequest,
        deadline: Instant,
    ) -> Result<Answer, pb::RangeError> {
        let reporter = request.node.as_ref().map_or(0, |node| node.node_id);
        self.moves.lock().add_past(request.past_moves);
        if let Some(node) = request.node.filter(|node| node.node_id != 0) {
            let now = self.ranges.clock.monotonic();
            let full_at = request.disk_full.then_some(now);
            let delays_at = request.delays_removal.then_some(now);
            self.moves.lock().record_delay(NodeId(node.node_id), delays_at);
            self.moves.lock().record_report(NodeId(node.node_id), &request.sizes, full_at);
            if !self.is_registered(&node)? {
                // The node already has a folder that its release can open.
                self.register(replica, Some(node), u32::MAX, deadline).await?;
            }
        }
        for routes in request.routes.chunks(RANGES_AT_ONCE) {
            let writes =
                routes.iter().map(|route| self.write_route(replica, route.clone(), deadline));
            futures::future::join_all(writes).await.into_iter().collect::<Result<(), _>>()?;
        }
        let term = replica.lead()?;
        let nodes = self.stored_nodes()?;
        let loads = self.node_loads()?;
        // In this order, a report with the format of epochs has the rows of its rise.
        let state = replica.state();
        let (_, epochs) = self.load_epochs(replica)?;
        replica.still_leads(term)?;
        let replication_factor = self.config.replication_factor as u64;
        let led_digest = self.moves.lock().led_digest(reporter);
        Ok(Answer::Report(pb::ReportResponse {
            nodes,
            loads,
            format: format_of(&state),
            origin_format: state.origin_format,
            replication_factor,
            led_digest,
            epochs,
        }))
    }
}

/// Whether the error is transient.
fn passes(error: &pb::RangeError) -> bool {
    matches!(
        error.kind,
        Some(Kind::NotLeader(_) | Kind::Unavailable(_) | Kind::Unknown(_) | Kind::StaleRoute(_))
    )
}

async fn number(
    replica: &Arc<Replica>,
    command: Command,
    deadline: Instant,
) -> Result<u64, pb::RangeError> {
    let answer = replica.replicate_own(command, deadline).await?;
    meta::allocated_in(&answer)
        .ok_or_else(|| errors::unavailable("the meta range gave another answer"))
}
