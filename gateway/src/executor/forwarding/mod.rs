//! Sends a statement to the node that leads its rows. One that is a transaction of its own commits
//! there (rules G3 and G4); if it does not, it runs here as if it had not been sent.
//!
//! * `block`: the statements of transaction blocks, on both nodes.
//! * `destination`: the choice of that node.
//! * `guest`: the other node's side.
//! * `messages`: values and notices as they are sent.

mod block;
mod destination;
mod guest;
mod messages;

use std::sync::atomic::Ordering;

use bytes::Bytes;
use prost::Message as _;
use quorate_kvclient::errors;
use quorate_kvclient::ranges::Route;
use quorate_kvclient::tickets::{Fate, Ticket};
use quorate_planner::error::SqlError;
use quorate_planner::plan::Prepared;
use quorate_planner::session::nested::NoticeSink as _;
use quorate_proto::pb::statement_response::Outcome as Remote;
use quorate_proto::pb::{node_request, node_response};
use quorate_proto::{NodeId, Timestamp, pb};
use quorate_txn::config::ATTEMPT_TIMEOUT;
use quorate_txn::injected_bugs::Bug;

pub use self::destination::Destination;
use self::destination::{Measured, Observed};
pub(crate) use self::guest::Attempts;
use super::{Executor, Outcome, Params, PreparedStatement, RowSource, SessionSettings};
use crate::config::FORWARDED_RUN_MAX;

/// The most bytes of a statement with its parameters, and of its result.
const MESSAGE_BYTES_MAX: usize = 256 << 10;

/// What a session keeps for forwarding.
#[derive(Default)]
pub(super) struct Forwarding {
    /// The encoded session, and the settings that it has.
    described: Option<(SessionSettings, Bytes)>,
    /// The running statement, if its keys are observed.
    observed: Option<Observed>,
    /// The running statement, if its calls are counted.
    measured: Option<Measured>,
}

impl Forwarding {
    /// Whether the keys of the running statement are wanted.
    pub fn observes(&self) -> bool {
        self.observed.is_some()
    }
}

impl Executor {
    /// Runs and commits a statement on another node. `None` if it has to run here. The caller must
    /// not drop this future, because the commit is part of it. `interruption` ends the wait.
    ///
    /// # Errors
    /// That of the statement or of the interruption, or `40003` if it may have been committed.
    pub async fn forward(
        &mut self,
        prepared: &PreparedStatement,
        params: &Params,
        destination: Destination,
        interruption: impl Future<Output = SqlError>,
    ) -> Result<Option<Outcome>, SqlError> {
        let statement = &prepared.statement;
        self.update_plan_settings(statement);
        let plan = self.planner().current_plan(prepared).await?;
        let route = self.route_or_any(destination.route).await;
        // A row that the client's encoding cannot hold has to fail the statement before its commit.
        let converts =
            || plan.columns.is_some() && self.settings.builtin("client_encoding") != "UTF8";
        let may_write = plan.writes_by().is_some() || plan.can_nest();
        let stays = plan.has_to_stay() || may_write && converts();
        let Some(route) = route.filter(|_| !stays) else { return Ok(None) };
        self.advisory.check()?;
        self.gateway.check_clock()?;
        self.releases.done().await;
        let Some(request) = self.request(prepared, &plan, params) else { return Ok(None) };
        // The other node takes its own locks, and may queue behind a session that waits for these.
        self.txn.locks.back_to(0);
        let (began, clock) = (self.recorder.now(), self.gateway.kv().clock());
        self.client.activity.set_active(&statement.text, clock.physical().to_micros());
        let response = self.exchange(&route, request, may_write, interruption).await?;
        let call = destination.call.as_ref();
        if response.outcome() == Remote::Unsuited {
            destination.plan.was_unsuited(call);
        }
        if response.outcome() != Remote::Done && response.error.is_none() {
            self.gateway.metrics.returned.fetch_add(1, Ordering::Relaxed);
            return Ok(None);
        }
        self.gateway.metrics.forwarded.fetch_add(1, Ordering::Relaxed);
        if let Some(costs) = &response.costs {
            let others = u64::from(costs.has_writes) + u64::from(!response.sequences.is_empty());
            destination.plan.was_forwarded(call, costs.rpc_rounds + others);
        }
        let (session, node) = ((&self.client, &self.settings), NodeId(route.leader_node_id));
        self.recorder.forwarded(session, (began, statement), node, &response);
        self.has_committed = response.error.is_none();
        self.outcome_of(&plan, response).map(Some)
    }

    /// The route of a destination. A rehearsal has none, and takes the last range.
    async fn route_or_any(&self, route: Option<Route>) -> Option<Route> {
        match route {
            None => self.gateway.kv().sender().route_before(&[]).await.ok(),
            route => route,
        }
    }

    /// Sends a request to the leader of a range, and returns the statement's outcome.
    ///
    /// # Errors
    /// `40003` if that is not known; that of the interruption if it has committed nothing.
    async fn exchange(
        &self,
        route: &Route,
        mut request: pb::StatementRequest,
        may_write: bool,
        interruption: impl Future<Output = SqlError>,
    ) -> Result<pb::StatementResponse, SqlError> {
        let kv = self.gateway.kv();
        let ticket = may_write.then(|| Ticket::new(&route.range, Timestamp(request.sent_at)));
        request.ticket = ticket.as_ref().map(Ticket::to_pb);
        request.range_id = route.range.range_id;
        request.range_version = route.range.epoch.map_or(0, |epoch| epoch.version);
        let call = self.send(NodeId(route.leader_node_id), request);
        let unknown = pb::StatementResponse::unknown;
        let (response, interrupted) = tokio::select! {
            biased;
            response = call => (response, None),
            error = interruption => (unknown(), Some(error)),
        };
        if response.is_misrouted {
            kv.sender().forget(&route.range);
        }
        let is_unknown =
            response.outcome() == Remote::Unknown && !Bug::ForwardedTwice.is_injected();
        let Some(ticket) = ticket.filter(|_| is_unknown) else {
            return interrupted.map_or(Ok(response), Err);
        };
        let response = match kv.redeem(&ticket).await {
            Fate::Canceled => return interrupted.map_or(Ok(Default::default()), Err),
            Fate::Committed(receipt) => pb::StatementResponse::decode(receipt)
                .ok()
                .filter(|response| response.outcome() == Remote::Done),
            Fate::Unknown => None,
        };
        response.ok_or_else(|| {
            kv.commits.unknown.fetch_add(1, Ordering::Relaxed);
            errors::unknown("the node that ran the statement has not confirmed it")
        })
    }

    /// `None` if the statement is too large, or its plan is not the one that the client knows.
    fn request(
        &mut self,
        prepared: &PreparedStatement,
        plan: &Prepared,
        params: &Params,
    ) -> Option<pb::StatementRequest> {
        let types = messages::types_of(plan);
        let limit = self.client.interrupts.time_left().unwrap_or(FORWARDED_RUN_MAX);
        let (sender, declared) = (self.gateway.kv().sender(), &prepared.param_types);
        let bytes = params.iter().map(|value| value.length()).sum::<usize>() + prepared.text_len();
        if bytes > MESSAGE_BYTES_MAX || types != messages::types_of(prepared.plan.as_ref()?) {
            return None;
        }
        // The other node takes the types of the parameters from the text and its catalog.
        let is_retyped = prepared.latest.lock().as_ref().is_some_and(|latest| latest.is_retyped);
        if is_retyped || !prepared.has_fields_of(plan) {
            return None;
        }
        Some(pb::StatementRequest {
            text: prepared.statement.text.to_string(),
            declared_types: declared.iter().map(|ty| ty.map_or(0, |ty| ty.oid())).collect(),
            parameters: params.iter().map(messages::value).collect(),
            types,
            limit_ms: u32::try_from(limit.min(FORWARDED_RUN_MAX).as_millis()).ok()?,
            pid: self.client.backend_pid,
            sent_at: sender.clock().now().0,
            from_node: sender.connector().this_node()?.0,
            session: self.described_session(),
            ..pb::StatementRequest::default()
        })
    }

    fn described_session(&mut self) -> Bytes {
        match &self.forwarding.described {
            Some((settings, encoded)) if settings.is_same(&self.settings) => encoded.clone(),
            _ => {
                let (setting_names, setting_values) = self.settings.assigned().into_iter().unzip();
                let session = pb::ForwardingSession {
                    user: self.client.user.clone(),
                    role: self.client.role.map(|role| role.0),
                    database: self.client.home.as_deref().map(str::to_owned),
                    database_id: self.txn.database_id.map(|id| id.0),
                    setting_names,
                    setting_values,
                };
                let described = (self.settings.clone(), session.encode_to_vec().into());
                self.forwarding.described.insert(described).1.clone()
            }
        }
    }

    async fn send(&self, node: NodeId, request: pb::StatementRequest) -> pb::StatementResponse {
        let body = Some(node_request::Body::Statement(request));
        match self.gateway.kv().sender().call(node, Vec::new(), body, ATTEMPT_TIMEOUT).await {
            Ok(pb::Reply {
                node: Some(pb::NodeResponse { body: Some(node_response::Body::Statement(answer)) }),
                ..
            }) => answer,
            // The node has refused the whole call, unless it is its answer that was refused here.
            Ok(pb::Reply { error: Some(_), node_id: 1.., .. }) => pb::StatementResponse::default(),
            Err(error) if error.unsent() => pb::StatementResponse::default(),
            Ok(_) | Err(_) => pb::StatementResponse::unknown(),
        }
    }

    /// Takes over what a statement has done to the session, and returns its result.
    fn outcome_of(
        &mut self,
        plan: &Prepared,
        response: pb::StatementResponse,
    ) -> Result<Outcome, SqlError> {
        self.sequences.absorb(&response.sequences);
        for notice in response.notices {
            self.notices.raise(messages::notice_of(notice)?);
        }
        if let Some(error) = response.error {
            return Err(messages::error_of(error)?);
        }
        let values = |row: pb::SqlRow| row.values.into_iter().map(messages::datum_of).collect();
        let rows = response.rows.into_iter().map(values).collect::<Result<Vec<Vec<_>>, _>>()?;
        let rows = plan.columns.clone().map(|columns| RowSource::of_rows(columns, rows));
        Ok(match (response.tag, rows) {
            (None, Some(rows)) => Outcome::Rows(rows),
            (tag, rows) => Outcome::Command { tag: tag.unwrap_or_default(), rows },
        })
    }
}
