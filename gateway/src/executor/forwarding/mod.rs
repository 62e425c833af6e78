//! Sends a statement that is a transaction of its own to the node that leads its shard key (rule
//! G3). If it does not commit there, it runs here as if it had not been sent.
//!
//! * `guest`: the other node's side.
//! * `messages`: values and notices as they are sent.

mod guest;
mod messages;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use prost::Message as _;
use quorate_kvclient::errors;
use quorate_planner::error::SqlError;
use quorate_planner::parse::StatementKind;
use quorate_planner::plan::Prepared;
use quorate_planner::plan::home::{Call, Course};
use quorate_planner::session::nested::NoticeSink as _;
use quorate_planner::syntax::fingerprint::Literal;
use quorate_proto::pb::statement_response::Outcome as Remote;
use quorate_proto::pb::{node_request, node_response};
use quorate_proto::{NodeId, pb};
use quorate_txn::injected_bugs::Bug;

use super::{Executor, Outcome, Params, PreparedStatement, RowSource, SessionSettings};
use crate::config::{FORWARDED_RUN_MAX, FORWARDING_TIMEOUT};

/// The most bytes of a statement with its parameters, and of its result.
const MESSAGE_BYTES_MAX: usize = 256 << 10;

/// What a session keeps for forwarding.
#[derive(Default)]
pub(super) struct Forwarding {
    /// The encoded session, and the settings that it has.
    described: Option<(SessionSettings, Bytes)>,
    /// The running statement, if its keys are observed.
    observed: Option<Observed>,
}

/// An execution whose keys will show its shard key.
struct Observed {
    plan: Arc<Prepared>,
    params: Params,
    lifted: Vec<Literal>,
    call: Option<Call>,
}

impl Forwarding {
    /// Whether the keys of the running statement are wanted.
    pub fn observes(&self) -> bool {
        self.observed.is_some()
    }
}

impl Executor {
    /// Whether a statement that is a transaction of its own could run on another node.
    pub fn may_forward(&mut self, prepared: &PreparedStatement) -> bool {
        self.forwarding.observed = None;
        self.txn.is_idle()
            && (self.gateway.catalog().has_groups() || self.settings.cached().rehearses_forwarding)
            && prepared.statement.kind == StatementKind::Plan
            && prepared.args.is_none()
            && prepared.statement.as_of.is_none()
            && self.can_travel()
            && self.settings.cached().forwards_statements
    }

    /// Runs and commits a statement on the node that leads its shard key. `None` if it has to run
    /// here. The caller must not interrupt this, because the commit is part of it.
    ///
    /// # Errors
    /// `40003` if the statement may have been committed.
    pub async fn forward(
        &mut self,
        prepared: &PreparedStatement,
        params: &Params,
    ) -> Result<Option<Outcome>, SqlError> {
        let statement = &prepared.statement;
        self.update_plan_settings(statement);
        let plan = self.planner().current_plan(prepared).await?;
        let call = self.gateway.calls.find(&plan, &statement.text);
        let leader = match plan.course((params, &statement.lifted, call.as_ref())) {
            _ if self.settings.cached().rehearses_forwarding && !plan.has_to_stay() => {
                let route = self.gateway.kv().sender().route_before(&[u8::MAX]).await.ok();
                route.map(|route| (route.range.range_id, NodeId(route.leader_node_id)))
            }
            Course::Go(key) => self.gateway.kv().sender().remote_leader(&key),
            Course::Stay => None,
            Course::Observe => {
                let (params, lifted) = (params.clone(), statement.lifted.clone());
                self.forwarding.observed = Some(Observed { plan, params, lifted, call });
                return Ok(None);
            }
        };
        let Some((range_id, node)) = leader else { return Ok(None) };
        let Some(request) = self.request(prepared, &plan, params) else { return Ok(None) };
        self.advisory.check()?;
        self.gateway.check_clock()?;
        self.releases.done().await;
        // The other node takes its own locks, and may queue behind a session that waits for these.
        self.txn.locks.back_to(0);
        let (began, clock) = (self.recorder.now(), self.gateway.kv().clock());
        self.client.activity.set_active(&statement.text, clock.physical().to_micros());
        let response = self.send(node, pb::StatementRequest { range_id, ..request }).await;
        let metrics = &self.gateway.metrics;
        let may_write = plan.writes_by().is_some() || plan.may_call_routines();
        match response.outcome() {
            Remote::Done => {
                metrics.forwarded.fetch_add(1, Ordering::Relaxed);
                self.recorder.forwarded(began, statement, node);
                return self.outcome_of(&plan, response).map(Some);
            }
            Remote::Unknown if may_write && !Bug::ForwardedTwice.is_injected() => {
                self.gateway.kv().commits.unknown.fetch_add(1, Ordering::Relaxed);
                return Err(errors::unknown(
                    "the node that ran the statement has not confirmed it",
                ));
            }
            Remote::Unsuited => plan.forget_home(call.as_ref()),
            Remote::Unknown | Remote::Failed => {}
        }
        metrics.returned.fetch_add(1, Ordering::Relaxed);
        Ok(None)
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
        Some(pb::StatementRequest {
            text: prepared.statement.text.to_string(),
            declared_types: declared.iter().map(|ty| ty.map_or(0, |ty| ty.oid())).collect(),
            parameters: params.iter().map(messages::value).collect(),
            types,
            limit_ms: u32::try_from(limit.min(FORWARDED_RUN_MAX).as_millis()).ok()?,
            pid: self.client.backend_pid,
            sent_at: sender.clock().now().0,
            from_node: sender.connector().own()?.0,
            range_id: 0,
            session: self.described_session(),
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
        match self.gateway.kv().sender().call(node, Vec::new(), body, FORWARDING_TIMEOUT).await {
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
        self.has_committed = true;
        self.sequences.absorb(&response.sequences);
        for notice in response.notices {
            self.notices.raise(messages::notice_of(notice)?);
        }
        let values = |row: pb::SqlRow| row.values.into_iter().map(messages::datum_of).collect();
        let rows = response.rows.into_iter().map(values).collect::<Result<Vec<Params>, _>>()?;
        let rows = plan.columns.clone().map(|columns| RowSource::of_rows(columns, rows));
        Ok(match (response.tag, rows) {
            (None, Some(rows)) => Outcome::Rows(rows),
            (tag, rows) => Outcome::Command { tag: tag.unwrap_or_default(), rows },
        })
    }

    /// Gives the keys of an observed statement to its plan.
    pub(super) fn learn_from(&mut self, keys: &[Bytes]) {
        let observed = self.forwarding.observed.take().zip(self.txn.open());
        if let Some((Observed { plan, params, lifted, call }, open)) = observed {
            let rounds = open.txn.costs().rpc_rounds + u64::from(open.txn.has_writes());
            plan.learn(open.catalog(), (&params, &lifted, call.as_ref()), keys, rounds);
        }
    }
}
