//! Sends requests to the leaders of ranges, and corrects routes from the replies.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{self, node_request, node_response, range_request, range_response};
use quorate_proto::{
    CallError, Connector, Epochs, NodeEpoch, NodeId, RetryClass, TxnId, child_span, trace,
};
use quorate_txn::clock::{NodeClock, Standing};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_txn::liveness::inquiry;

use super::health::NodeHealth;
use super::observed::Observed;
use super::ranges::{RangeCache, Route};
use crate::config::{SEND_RETRY_PAUSE_MAX, SEND_RETRY_PAUSE_MIN};
use crate::runtime;

/// Why a request was not answered.
#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "most failures are errors of a range")]
pub enum Failure {
    /// The range answered with an error that the sender cannot handle.
    Range(pb::RangeError),
    /// No answer; with `sent`, the work may have been done.
    Lost {
        /// Whether the request may have reached the node.
        sent: bool,
        /// The last error.
        why: String,
    },
}

/// Counters of one gateway, shown by `admin status` and in `EXPLAIN ANALYZE` differences.
#[derive(Debug, Default)]
pub struct SenderMetrics {
    /// Rounds of calls (calls sent in parallel are one).
    pub rounds: AtomicU64,
    /// Calls to nodes.
    pub calls: AtomicU64,
    /// The calls that went to another node.
    pub remote_calls: AtomicU64,
    /// Requests that had to be sent again with a better route.
    pub rerouted: AtomicU64,
}

/// A request with the key that routes it.
#[derive(Debug, Clone)]
pub struct Outgoing {
    /// A key of the target range.
    pub key: Bytes,
    /// The request.
    pub body: range_request::Body,
}

/// Routes requests.
pub struct Sender {
    connector: Arc<dyn Connector>,
    clock: Arc<NodeClock>,
    cluster_id: Bytes,
    cache: Mutex<RangeCache>,
    pub(super) health: NodeHealth,
    /// Counters.
    pub metrics: SenderMetrics,
}

impl Sender {
    /// A sender with an empty range cache.
    pub fn new(connector: Arc<dyn Connector>, clock: Arc<NodeClock>, cluster_id: Bytes) -> Self {
        Self {
            health: NodeHealth::new(clock.clone(), connector.clone()),
            connector,
            clock,
            cluster_id,
            cache: Mutex::new(RangeCache::default()),

            metrics: SenderMetrics::default(),
        }
    }

    /// The cluster id that every call carries.
    pub fn cluster_id(&self) -> &Bytes {
        &self.cluster_id
    }

    /// The node's clock.
    pub fn clock(&self) -> &Arc<NodeClock> {
        &self.clock
    }

    /// The connector to other nodes.
    pub fn connector(&self) -> &Arc<dyn Connector> {
        &self.connector
    }

    /// The liveness epochs of this process and of all nodes.
    pub fn epochs(&self) -> &Arc<Epochs> {
        self.connector.epochs()
    }

    /// Makes one call, which carries this clock and observes the reply's (rule T2). A node that
    /// does not answer is avoided for a while if another can be used.
    pub async fn call(
        &self,
        node: NodeId,
        requests: Vec<pb::RangeRequest>,
        to_node: Option<node_request::Body>,
        timeout: Duration,
    ) -> Result<pb::Reply, CallError> {
        self.send(node, self.call_of(requests, to_node, timeout)).await
    }

    /// Asks a node for something that the caller can do without. A node that is down is not waited
    /// for (rule L10).
    pub async fn ask_unless_down(
        &self,
        node: NodeId,
        request: node_request::Body,
        timeout: Duration,
    ) -> Option<node_response::Body> {
        let mut changes = self.epochs().changes();
        let down =
            async { while !self.connector.is_down(node) && changes.changed().await.is_ok() {} };
        tokio::select! {
            biased;
            () = down => None,
            reply = self.call(node, Vec::new(), Some(request), timeout) => reply.ok()?.node?.body,
        }
    }

    /// The nodes whose gateways may have sessions, as far as that is known here.
    pub fn gateways(&self) -> impl Iterator<Item = NodeId> {
        self.connector.nodes().into_iter().filter(|node| !self.health.has_stopped(*node))
    }

    /// The ids of which the holder of an epoch says that they run no more (rule E10). Without an
    /// answer before the epoch ends there are none.
    pub async fn inquire(&self, epoch: NodeEpoch, ids: &[TxnId]) -> Vec<TxnId> {
        let request = node_request::Body::Inquire(inquiry::about(epoch, ids));
        let call = self.ask_unless_down(epoch.node, request, ATTEMPT_TIMEOUT);
        let answer = tokio::select! {
            biased;
            answer = self.epochs().while_reached(epoch.node, call) => answer.flatten(),
            () = self.epochs().ended(epoch) => None,
        };
        match answer {
            Some(node_response::Body::Inquire(answer)) => inquiry::denied(ids, &answer),
            _ => Vec::new(),
        }
    }

    async fn send(&self, node: NodeId, call: pb::Call) -> Result<pb::Reply, CallError> {
        let known = self.connector.node(node).is_some() && self.connector.are_ranges_open();
        let reply = self.try_send(node, call).await;
        if known && reply.is_err() {
            self.health.call_failed(node);
        }
        reply
    }

    /// Like [`Self::call`], for requests that another node can also answer. The timeout may be
    /// short, so a missing answer does not make the node suspect.
    pub(super) async fn try_call(
        &self,
        node: NodeId,
        requests: Vec<pb::RangeRequest>,
        to_node: Option<node_request::Body>,
        timeout: Duration,
    ) -> Result<pb::Reply, CallError> {
        self.try_send(node, self.call_of(requests, to_node, timeout)).await
    }

    fn call_of(
        &self,
        requests: Vec<pb::RangeRequest>,
        to_node: Option<node_request::Body>,
        timeout: Duration,
    ) -> pb::Call {
        pb::Call {
            clock: self.clock.now().0,
            cluster_id: self.cluster_id.clone(),
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            requests,
            node: to_node.map(|body| pb::NodeRequest { body: Some(body) }),
            direct: false,
            from_node: self.connector.this_node().map_or(0, |node| node.0),
            relay: false,
            traceparent: String::new(),
            known_format: quorate_proto::NEWEST_FORMAT,
            to_node: 0,
        }
    }

    async fn try_send(&self, node: NodeId, mut call: pb::Call) -> Result<pb::Reply, CallError> {
        if !call.requests.is_empty() && !self.connector.are_ranges_open() {
            let why = String::from("the cluster's format has not risen yet");
            return Err(CallError::Unreachable { node: node.to_string(), why });
        }
        let service = self.connector.node(node).ok_or_else(|| CallError::Unreachable {
            node: node.to_string(),
            why: String::from("its address is not known"),
        })?;
        self.metrics.calls.fetch_add(1, Ordering::Relaxed);
        if self.connector().this_node() != Some(node) {
            self.metrics.remote_calls.fetch_add(1, Ordering::Relaxed);
        }
        let span = child_span!(
            &trace::traceparent(&trace::current()),
            "call",
            otel.kind = "client",
            node = call.from_node,
            to = node.0,
            ranges = call.requests.len(),
        );
        call.traceparent = trace::traceparent(&span);
        let reply = if is_repeated_elsewhere(&call) {
            let reply = self.epochs().while_reached(node, service.call(call)).await;
            reply.ok_or_else(|| CallError::Broken { node: node.to_string() })??
        } else {
            service.call(call).await?
        };
        drop(span);
        if let Some(error) = reply.absence(&self.cluster_id) {
            let why = error.message.clone();
            return Err(CallError::Unreachable { node: node.to_string(), why });
        }
        self.health.answered(node);
        self.compare(node, reply)
    }

    /// Rule T3: if either side refuses the other's clock, one clock is wrong and the data may be
    /// stale. A node whose clock agrees with most others treats the other node as silent and asks
    /// its successor as leader. Otherwise the refusal is the answer.
    fn compare(&self, node: NodeId, reply: pb::Reply) -> Result<pb::Reply, CallError> {
        let whole = reply.error.as_ref();
        let (error, unsent) = match whole.filter(|e| matches!(e.kind, Some(Kind::ClockSkew(_)))) {
            Some(error) => {
                self.clock.note_refusal();
                (error.clone(), true)
            }
            None => match self.clock.observe(quorate_proto::Timestamp(reply.clock)) {
                Err(e) => (e.to_range_error(), false),
                Ok(()) => return Ok(reply),
            },
        };
        tracing::debug!(%node, why = error.message, "a clock was refused");
        if self.clock.standing() != Standing::Agrees {
            return Ok(pb::Reply { error: Some(error), ..pb::Reply::default() });
        }
        let node = node.to_string();
        Err(match unsent {
            true => CallError::Unreachable { node, why: error.message },
            false => CallError::Broken { node },
        })
    }

    /// Rule T3: a node whose clock is off sends nothing, since every node would refuse it.
    fn refuse_if_off(&self) -> Result<(), Failure> {
        let standing = self.clock.standing();
        if !matches!(standing, Standing::Off { .. }) {
            return Ok(());
        }
        let offset_us = standing.ahead_us().unwrap_or_default();
        let kind = Kind::ClockSkew(pb::ClockSkew { offset_us });
        let limit = self.clock.max_offset();
        let message = format!("this node's clock is {standing} (limit {limit:?})");
        Err(Failure::Range(pb::RangeError::new(kind, message)))
    }

    /// The route of the range that holds `key`, from the cache or from the meta range.
    pub async fn route(&self, key: &[u8]) -> Result<Route, Failure> {
        let cached = self.cache.lock().find(key);
        match cached {
            Some(route) => Ok(route),
            None => Box::pin(self.locate(key)).await,
        }
    }

    /// The cached route of the range that holds `key`.
    pub fn cached_route(&self, key: &[u8]) -> Option<Route> {
        self.cache.lock().find(key)
    }

    /// Caches a descriptor that a range has returned, and its leader if known.
    pub fn adopt(&self, descriptor: pb::RangeDescriptor, leader_node_id: u64) {
        self.cache.lock().insert(pb::RangeRoute { descriptor: Some(descriptor), leader_node_id });
    }

    /// The cached leader of a key's range, unless that node is suspect.
    pub(super) fn known_leader(&self, key: &[u8]) -> Option<NodeId> {
        let leader = self.cache.lock().find(key)?.leader_node_id;
        (leader != 0).then_some(NodeId(leader)).filter(|node| !self.health.is_suspect(*node))
    }

    /// The cached route of a key, if its leader is another node and not suspect.
    pub fn remote_route(&self, key: &[u8]) -> Option<Route> {
        let route = self.cached_route(key)?;
        let leader = NodeId(route.leader_node_id);
        let is_remote = leader.0 != 0 && Some(leader) != self.connector.this_node();
        (is_remote && !self.health.is_suspect(leader)).then_some(route)
    }

    /// The node that leads all ranges of a span, according to the cache.
    pub fn common_leader(&self, start: &[u8], end: &[u8]) -> Option<NodeId> {
        self.cache.lock().common_leader(start, end)
    }

    /// Drops a cached route that a node has reported as stale.
    pub fn forget(&self, range: &pb::RangeDescriptor) {
        self.cache.lock().forget(&range.start);
    }

    /// The route of the range that holds the keys just below `end`.
    pub async fn route_before(&self, end: &[u8]) -> Result<Route, Failure> {
        let cached = self.cache.lock().find_before(end);
        match cached {
            Some(route) => Ok(route),
            None => Box::pin(self.locate_before(end)).await,
        }
    }

    async fn locate_before(&self, end: &[u8]) -> Result<Route, Failure> {
        // Ranges tile the keyspace: walking from the least key ends at the one that reaches `end`.
        let mut start = Bytes::new();
        loop {
            let route = self.route(&start).await?;
            if let Some(found) = self.cache.lock().find_before(end) {
                return Ok(found);
            }
            let known_end = route.range.end.clone();
            if known_end.is_empty() || known_end <= start {
                return Err(lost(false, "no range reaches the end of the scan"));
            }
            start = known_end;
        }
    }

    async fn locate(&self, key: &[u8]) -> Result<Route, Failure> {
        let mut why = String::from("no node is known");
        for attempt in 0..LOCATE_ATTEMPTS {
            self.refuse_if_off()?;
            let (suspects, sure): (Vec<_>, Vec<_>) =
                self.connector.nodes().into_iter().partition(|node| self.health.is_suspect(*node));
            for node in sure.into_iter().chain(suspects) {
                self.health.claim_probe(node);
                let body = node_request::Body::Locate(pb::LocateRequest {
                    start: Bytes::copy_from_slice(key),
                    end: Bytes::new(),
                    limit: LOCATE_RANGES,
                    exact: false,
                });
                match self.call(node, Vec::new(), Some(body), ATTEMPT_TIMEOUT).await {
                    Ok(reply) => match reply.node.and_then(|n| n.body) {
                        Some(node_response::Body::Locate(located)) => {
                            self.connector.learn(&located.nodes);
                            let mut cache = self.cache.lock();
                            for route in located.routes {
                                cache.insert(route);
                            }
                            if let Some(route) = cache.find(key) {
                                return Ok(route);
                            }
                            why = String::from("the meta range does not know it yet");
                        }
                        Some(node_response::Body::Error(e)) => why = e.message,
                        _ => why = reply.error.map_or_else(String::new, |e| e.message),
                    },
                    Err(e) => why = e.to_string(),
                }
            }
            runtime::pause(backoff(attempt)).await;
        }
        Err(lost(false, format!("no range found for a key: {why}")))
    }

    /// Sends every request to its range's leader once, those for one node in one call and all
    /// calls in parallel: one round. Answers in the order of the requests.
    pub async fn round(
        &self,
        requests: Vec<Outgoing>,
        timeout: Duration,
    ) -> Vec<Result<range_response::Body, Failure>> {
        self.round_of(None, requests, timeout).await
    }

    /// Like [`Self::round`] for a transaction, which sends its observed clock readings to the nodes
    /// and records new ones (rule R3).
    pub async fn round_of(
        &self,
        observed: Option<&Observed>,
        mut requests: Vec<Outgoing>,
        timeout: Duration,
    ) -> Vec<Result<range_response::Body, Failure>> {
        if let [only] = &mut requests[..]
            && let Some(answer) = self.answer_locally(observed, only)
        {
            return vec![Ok(answer)];
        }
        Box::pin(self.send_round(observed, requests, timeout)).await
    }

    /// The answer to a read or a scan that needs no call.
    fn answer_locally(
        &self,
        observed: Option<&Observed>,
        request: &mut Outgoing,
    ) -> Option<range_response::Body> {
        let observed = observed?;
        let local = self.local_range(&request.key)?;
        observed.put_into(self.connector.this_node()?, &mut request.body);
        local.answer(&request.body)
    }

    async fn send_round(
        &self,
        observed: Option<&Observed>,
        mut requests: Vec<Outgoing>,
        timeout: Duration,
    ) -> Vec<Result<range_response::Body, Failure>> {
        if let Err(refused) = self.refuse_if_off() {
            return requests.iter().map(|_| Err(refused.clone())).collect();
        }
        self.metrics.rounds.fetch_add(1, Ordering::Relaxed);
        if let [_] = requests[..] {
            return match self.address(observed, requests.remove(0)).await {
                Ok((node, request, route)) => {
                    self.send_batch(observed, (node, vec![request], &[route]), timeout).await
                }
                Err(failure) => vec![Err(failure)],
            };
        }
        let mut answers = Vec::with_capacity(requests.len());
        let mut calls: BTreeMap<NodeId, (Vec<usize>, Vec<_>, Vec<_>)> = BTreeMap::new();
        for request in requests {
            answers.push(Err(match self.address(observed, request).await {
                Ok((node, request, route)) => {
                    let (places, requests, routes) = calls.entry(node).or_default();
                    places.push(answers.len());
                    requests.push(request);
                    routes.push(route);
                    Failure::Lost { sent: true, why: String::new() }
                }
                Err(failure) => failure,
            }));
        }
        let sent = calls.into_iter().map(async |(node, (places, requests, routes))| {
            (places, self.send_batch(observed, (node, requests, &routes), timeout).await)
        });
        for (places, batch) in futures::future::join_all(sent).await {
            places.into_iter().zip(batch).for_each(|(place, answer)| answers[place] = answer);
        }
        answers
    }

    /// The node to ask, the request as it is sent there, and its route.
    async fn address(
        &self,
        observed: Option<&Observed>,
        mut request: Outgoing,
    ) -> Result<(NodeId, pb::RangeRequest, Route), Failure> {
        let route = self.route(&request.key).await?;
        let node = self.target(&route).ok_or_else(|| lost(false, "the range has no replica"))?;
        if let Some(observed) = observed {
            observed.put_into(node, &mut request.body);
        }
        Ok((node, addressed(&route, request.body), route))
    }

    /// Makes one call, and returns an answer for each route.
    async fn send_batch(
        &self,
        observed: Option<&Observed>,
        (node, requests, routes): (NodeId, Vec<pb::RangeRequest>, &[Route]),
        timeout: Duration,
    ) -> Vec<Result<range_response::Body, Failure>> {
        // A replica that is asked instead of an unresponsive leader may be able to reach it.
        let relay = routes.iter().any(|route| ![0, node.0].contains(&route.leader_node_id));
        let mut call = pb::Call { relay, ..self.call_of(requests, None, timeout) };
        if crate::deadlines::stamp(&*self.connector, self.clock(), &mut call).is_err() {
            routes.iter().for_each(|route| self.health.count_silent(route));
            return vec![Err(lost(false, "this node's epoch is not valid")); routes.len()];
        }
        match self.send(node, call).await {
            Ok(reply) => {
                let whole = reply.error;
                if let Some(observed) = observed.filter(|_| whole.is_none()) {
                    observed.note(NodeId(reply.node_id), quorate_proto::Timestamp(reply.clock));
                }
                let mut responses = reply.responses.into_iter();
                let answer = |route: &Route| {
                    let body = responses.next().and_then(|r| r.body);
                    let body = match (&whole, body) {
                        (Some(e), _) => Err(Failure::Range(e.clone())),
                        (None, Some(range_response::Body::Error(e))) => Err(Failure::Range(e)),
                        (None, Some(body)) => Ok(body),
                        (None, None) => Err(lost(true, "an empty answer")),
                    };
                    if let Err(Failure::Range(e)) = &body {
                        if matches!(e.retry_class(), RetryClass::Here | RetryClass::There) {
                            self.health.count_silent(route);
                        }
                        self.heal(route, node, e);
                    } else if body.is_ok() && route.leader_node_id == 0 && !relay {
                        // No error will name the leader, because the guess was right.
                        self.cache.lock().set_leader(&route.range, Some(node));
                    }
                    body
                };
                routes.iter().map(answer).collect()
            }
            Err(e) => {
                tracing::debug!(%node, error = %e, "no answer");
                let failure = lost(!e.unsent(), e.to_string());
                let answer = |route: &Route| {
                    self.health.count_silent(route);
                    self.suspect(route, node);
                    Err(failure.clone())
                };
                routes.iter().map(answer).collect()
            }
        }
    }

    /// Like [`Sender::round`] for one request, retried until it is answered, fails for a reason
    /// that a better route does not fix, or `timeout` expires. Only for idempotent requests.
    pub async fn settle(
        &self,
        request: Outgoing,
        timeout: Duration,
    ) -> Result<range_response::Body, Failure> {
        let started = self.clock.monotonic();
        let mut attempt = 0;
        loop {
            let mut answers = self.round(vec![request.clone()], ATTEMPT_TIMEOUT).await;
            let failure = match answers.pop() {
                Some(Ok(body)) => return Ok(body),
                Some(Err(failure)) => failure,
                None => lost(false, "no request"),
            };
            if !failure.curable() || self.clock.monotonic() - started > timeout {
                return Err(failure);
            }
            self.metrics.rerouted.fetch_add(1, Ordering::Relaxed);
            runtime::pause(backoff(attempt)).await;
            attempt += 1;
        }
    }

    /// The node to ask: the leader, or any replica while the leader is unknown or unresponsive.
    fn target(&self, route: &Route) -> Option<NodeId> {
        let leader = (route.leader_node_id != 0).then_some(NodeId(route.leader_node_id));
        if let Some(leader) = leader.filter(|leader| !self.health.claim_probe(*leader)) {
            return Some(leader);
        }
        let replicas = &route.range.replicas;
        let nodes = || replicas.iter().map(|replica| NodeId(replica.node_id));
        let mut sure: Vec<NodeId> = nodes().filter(|node| !self.health.is_suspect(*node)).collect();
        if sure.is_empty() {
            sure = leader.map_or_else(|| nodes().collect(), |leader| vec![leader]);
        }
        let turn = usize::try_from(self.metrics.calls.load(Ordering::Relaxed)).unwrap_or(0);
        let chosen = *sure.get(turn.checked_rem(sure.len())?)?;
        // A claim makes other requests avoid the node, so only the one that is called is claimed.
        self.health.claim_probe(chosen);
        Some(chosen)
    }

    /// Corrects the cache from an error.
    fn heal(&self, route: &Route, asked: NodeId, error: &pb::RangeError) {
        let mut cache = self.cache.lock();
        match &error.kind {
            // The node no longer has a replica, and the other nodes of this route may have none
            // either.
            Some(Kind::NotLeader(pb::NotLeader { leader_node_id: 0, descriptor: None })) => {
                cache.forget(&route.range.start);
            }
            Some(Kind::NotLeader(hint)) => {
                if let Some(newer) = &hint.descriptor {
                    cache.insert(pb::RangeRoute {
                        descriptor: Some(newer.clone()),
                        leader_node_id: hint.leader_node_id,
                    });
                }
                let leader = hint.leader_node_id;
                let known = leader != 0 && NodeId(leader) != asked;
                cache.set_leader(&route.range, known.then_some(NodeId(leader)));
            }
            Some(Kind::StaleRoute(stale)) => {
                cache.forget(&route.range.start);
                for newer in &stale.descriptors {
                    // The node that answers for a range most likely leads both of its halves.
                    cache.insert(pb::RangeRoute {
                        descriptor: Some(newer.clone()),
                        leader_node_id: route.leader_node_id,
                    });
                }
            }
            _ => {}
        }
    }

    /// A node that does not answer may no longer lead. If it was only tried because the leader is
    /// unknown, the route may be so old that all its replicas have moved, so it is looked up again.
    fn suspect(&self, route: &Route, node: NodeId) {
        let mut cache = self.cache.lock();
        match route.leader_node_id {
            0 => cache.forget(&route.range.start),
            leader if leader == node.0 => cache.set_leader(&route.range, None),
            _ => {}
        }
    }
}

/// The number of rounds over all nodes before locating a range fails.
const LOCATE_ATTEMPTS: u32 = 40;
/// The number of routes per lookup.
const LOCATE_RANGES: u32 = 64;

/// Whether a call is one attempt of work that another node may take over (rule E4).
fn is_repeated_elsewhere(call: &pb::Call) -> bool {
    use node_request::Body::{Locate, Statement};
    match &call.node {
        Some(request) => matches!(request.body, Some(Locate(_) | Statement(_))),
        None => u128::from(call.timeout_ms) <= ATTEMPT_TIMEOUT.as_millis(),
    }
}

fn backoff(attempt: u32) -> Duration {
    SEND_RETRY_PAUSE_MIN.saturating_mul(1 << attempt.min(10)).min(SEND_RETRY_PAUSE_MAX)
}

fn lost(sent: bool, why: impl Into<String>) -> Failure {
    Failure::Lost { sent, why: why.into() }
}

/// A request to the range of a route.
pub(super) fn addressed(route: &Route, body: range_request::Body) -> pb::RangeRequest {
    let range = pb::RangeRef { range_id: route.range.range_id, epoch: route.range.epoch };
    pb::RangeRequest { range: Some(range), body: Some(body) }
}

impl Failure {
    /// Whether an idempotent request can be resent, perhaps to another node.
    pub fn curable(&self) -> bool {
        match self {
            Self::Lost { .. } => true,
            Self::Range(e) => matches!(
                e.retry_class(),
                RetryClass::Here | RetryClass::There | RetryClass::Unknown
            ),
        }
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Range(e) => f.write_str(&e.message),
            Self::Lost { why, .. } => f.write_str(why),
        }
    }
}
