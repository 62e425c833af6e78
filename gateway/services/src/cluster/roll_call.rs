//! Asks every gateway whose sessions can still act, and names those that do not answer.

use std::pin::pin;
use std::time::Duration;

use futures::future::{join_all, select};
use quorate_kvclient::{KvClient, runtime};
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{node_request, node_response};
use quorate_proto::{CallError, NodeId};

use crate::before_epochs::ROLL_CALL_FENCE_INTERVAL;
use crate::config::{ROLL_CALL_FENCE_GRACE, ROLL_CALL_RETRY_PAUSE};

/// When a roll call does without a silent node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Excuse {
    /// Once its epoch has ended, so that its sessions begin nothing (rule E7).
    Fenced,
    /// Also while the cluster counts it as down, though its sessions may resume (rule L10).
    Down,
}

/// The outcome of a roll call. A node whose process has ended, or that is excused, is in neither
/// list.
pub struct RollCall {
    /// The answers.
    pub answers: Vec<node_response::Body>,
    /// The nodes that may be running, but have not answered in time.
    pub silent: Vec<NodeId>,
}

impl RollCall {
    /// Sends each node its request, which may arrive more than once.
    pub async fn take(
        kv: &KvClient,
        requests: Vec<(NodeId, node_request::Body)>,
        excuse: Excuse,
        patience: Duration,
    ) -> Self {
        let mut asked = Vec::new();
        for (node, request) in &requests {
            let answer = Box::pin(answer_of(kv, *node, request, patience));
            let excused = Box::pin(excused(kv, *node, excuse));
            asked.push(runtime::within(patience, select(answer, excused)));
        }
        let mut call = Self { answers: Vec::new(), silent: Vec::new() };
        for ((node, _), outcome) in requests.iter().zip(join_all(asked).await) {
            match outcome {
                Some(outcome) => call.answers.extend(outcome.factor_first().0),
                None => call.silent.push(*node),
            }
        }
        call
    }

    /// `57P03` if a node is silent.
    pub fn gap(&self) -> Option<SqlError> {
        let ids = Vec::from_iter(self.silent.iter().map(|node| node.0.to_string()));
        let message = match &ids[..] {
            [] => return None,
            [id] => format!("node {id} does not answer"),
            _ => format!("nodes {} do not answer", ids.join(", ")),
        };
        Some(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message))
    }
}

/// Asks a node until it answers; `None` if its process has ended, or it has no use for the request.
async fn answer_of(
    kv: &KvClient,
    node: NodeId,
    request: &node_request::Body,
    patience: Duration,
) -> Option<node_response::Body> {
    loop {
        match kv.sender().call(node, Vec::new(), Some(request.clone()), patience).await {
            Ok(reply) => match reply.node.and_then(|node| node.body) {
                Some(node_response::Body::Error(error)) => {
                    if matches!(error.kind, Some(Kind::Invalid(_))) {
                        return None;
                    }
                }
                Some(answer) => return Some(answer),
                None => {}
            },
            Err(CallError::Gone { .. }) => return None,
            Err(_) => {}
        }
        runtime::pause(ROLL_CALL_RETRY_PAUSE).await;
    }
}

/// Returns, without an answer, once a node is excused.
async fn excused(kv: &KvClient, node: NodeId, excuse: Excuse) -> Option<node_response::Body> {
    match excuse {
        Excuse::Fenced => fenced(kv, node).await,
        Excuse::Down => _ = select(pin!(fenced(kv, node)), pin!(down(kv, node))).await,
    }
    None
}

async fn down(kv: &KvClient, node: NodeId) {
    runtime::pause(ROLL_CALL_FENCE_GRACE).await;
    while !kv.sender().connector().is_down(node) {
        runtime::pause(ROLL_CALL_RETRY_PAUSE).await;
    }
}

/// What is known here only tells when to look. The node may have begun another epoch.
async fn fenced(kv: &KvClient, node: NodeId) {
    let mut was_unfenced = kv.table_locks.was_unfenced(node);
    loop {
        match kv.epochs().state(node).and_then(|state| state.live()) {
            Some(epoch) => kv.epochs().ended(epoch).await,
            None if was_unfenced && kv.epochs().newest().is_none() => {
                runtime::pause(ROLL_CALL_FENCE_INTERVAL).await;
            }
            None => runtime::pause(ROLL_CALL_FENCE_GRACE).await,
        }
        if kv.table_locks.is_fenced_off(node).await {
            return;
        }
        was_unfenced = true;
        runtime::pause(ROLL_CALL_RETRY_PAUSE).await;
    }
}
