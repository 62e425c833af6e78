//! Recovery from the loss of a majority (rule U1), as the operator's command drives it.
//!
//! 1. [`Recovery::survey`] asks every node for its replicas.
//! 2. [`Recovery::carry_out`] has each survivor ban the lost nodes.
//! 3. The chosen replicas apply all that is in their logs. That may split or merge ranges, so the
//!    choice is made again until nothing changes.
//! 4. Every survivor stores the plan. Only then is any of them told that it is decided.
//! 5. Each survivor restarts, and applies its part before its replicas start. No gateway keeps
//!    anything that the cluster has lost.
//!
//! A command that is interrupted finds the stored plan when it is repeated.

mod plan;
mod spans;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use quorate_proto::NodeService;
use quorate_proto::pb::recovery_plan::Stage;
use quorate_proto::pb::recovery_request::Step;
use quorate_proto::pb::{self, node_request, node_response};

/// How long a node may take for a step, which can include a flush.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// A node that does not answer within this time counts as silent.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(250);
/// A log that has not advanced in this many rounds never will: it waits for a lost replica.
const IDLE_ROUNDS_MAX: u32 = 12;
/// How often the survivors are asked whether they have finished.
const FINISH_POLLS_MAX: u32 = 1_200;

/// Gives a connection to a node; `None` if there is none now.
pub type Dial = dyn Fn(&pb::NodeInfo) -> Option<Arc<dyn NodeService>> + Send + Sync;

/// The answers of the surviving nodes, by node id.
type Surveys = BTreeMap<u64, pb::RecoveryResponse>;

/// Why a recovery has stopped. The command can always be repeated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    /// A node cannot be reached.
    #[error("{0}")]
    Silent(String),
    /// A node has answered with an error.
    #[error("the node at {addr} refused: {why}")]
    Refused {
        /// The node's RPC address.
        addr: String,
        /// The node's message.
        why: String,
    },
    /// The operator has named a node that runs.
    #[error("node {0} answers, so it is not lost")]
    NotLost(u64),
    /// The operator has named a node that the cluster does not have.
    #[error("the cluster has no node {0}")]
    Unknown(u64),
    /// A silent node was not named.
    #[error("node {0} does not answer: bring it back, or name it as lost too")]
    NotNamed(u64),
    /// The survivors are still at work.
    #[error("the plan is decided, but these nodes have not finished: {0:?}; see their logs")]
    Unfinished(Vec<u64>),
}

/// A cluster as its surviving nodes describe it.
pub struct Recovery {
    dial: Arc<Dial>,
    surveys: Surveys,
    silent: BTreeSet<u64>,
}

async fn call(
    dial: &Dial,
    node: &pb::NodeInfo,
    (body, cluster_id): (node_request::Body, bytes::Bytes),
    timeout: Duration,
) -> Result<node_response::Body, RecoveryError> {
    let addr = node.rpc_addr.clone();
    let silent = |why: &str| RecoveryError::Silent(format!("{addr} does not answer: {why}"));
    let call = pb::Call {
        cluster_id,
        timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
        node: Some(pb::NodeRequest { body: Some(body) }),
        known_format: quorate_proto::NEWEST_FORMAT,
        ..pb::Call::default()
    };
    let service = dial(node).ok_or_else(|| silent("it is not running"))?;
    let reply = service.call(call).await.map_err(|error| silent(&error.to_string()))?;
    let is_other_cluster =
        |error: &pb::RangeError| matches!(error.kind, Some(pb::range_error::Kind::WrongCluster(_)));
    if reply.error.as_ref().is_some_and(is_other_cluster)
        || ![0, node.node_id].contains(&reply.node_id) && node.node_id != 0
    {
        return Err(silent("another node has the address"));
    }
    match (reply.node.and_then(|node| node.body), reply.error) {
        (Some(node_response::Body::Error(error)), _) | (None, Some(error)) => {
            Err(RecoveryError::Refused { addr, why: error.message })
        }
        (Some(body), _) => Ok(body),
        (None, None) => Err(silent("its answer is empty")),
    }
}

async fn ask(
    dial: &Dial,
    (node, cluster_id): (&pb::NodeInfo, &bytes::Bytes),
    step: Option<Step>,
) -> Result<pb::RecoveryResponse, RecoveryError> {
    let timeout = if step.is_some() { STEP_TIMEOUT } else { SURVEY_TIMEOUT };
    let body = node_request::Body::Recovery(pb::RecoveryRequest { step });
    match call(dial, node, (body, cluster_id.clone()), timeout).await? {
        node_response::Body::Recovery(response) => Ok(response),
        _ => Err(RecoveryError::Silent(format!("{} gave another answer", node.rpc_addr))),
    }
}

fn stage_of(survey: &pb::RecoveryResponse, plan: &pb::RecoveryPlan) -> Option<Stage> {
    survey.plan.as_ref().filter(|stored| stored.id == plan.id).map(pb::RecoveryPlan::stage)
}

impl Recovery {
    /// Asks one node, and then all that it or the others know. Changes nothing.
    ///
    /// # Errors
    /// The first node does not answer, or any node refuses.
    pub async fn survey(first: &pb::NodeInfo, dial: Arc<Dial>) -> Result<Self, RecoveryError> {
        let mut survey = ask(&*dial, (first, &bytes::Bytes::new()), None).await?;
        let (node, cluster_id) = (survey.node.get_or_insert_default(), survey.cluster_id.clone());
        // The operator's address works from here, whatever the node advertises.
        node.rpc_addr.clone_from(&first.rpc_addr);
        let mut surveys = Surveys::from([(node.node_id, survey)]);
        let mut tried = BTreeSet::new();
        loop {
            let known = surveys.values().flat_map(|survey| &survey.nodes);
            let unasked = known.filter(|node| !surveys.contains_key(&node.node_id));
            let is_new = |node: &&pb::NodeInfo| tried.insert((node.node_id, node.rpc_addr.clone()));
            let unasked: Vec<_> = unasked.filter(is_new).cloned().collect();
            if unasked.is_empty() {
                break;
            }
            let asked = unasked.iter().map(|node| ask(&*dial, (node, &cluster_id), None));
            for (node, answer) in unasked.iter().zip(join_all(asked).await) {
                match answer {
                    Ok(survey) => drop(surveys.insert(node.node_id, survey)),
                    Err(RecoveryError::Silent(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        let replicas = surveys.values().flat_map(|survey| &survey.replicas);
        let members = replicas.filter_map(|replica| replica.descriptor.as_ref());
        let members = members.flat_map(|range| &range.replicas).map(|replica| replica.node_id);
        let known = tried.into_iter().map(|(node, _)| node).chain(members);
        let silent = known.filter(|node| !surveys.contains_key(node)).collect();
        Ok(Self { dial, surveys, silent })
    }

    /// The nodes that answer.
    pub fn survivors(&self) -> Vec<u64> {
        self.surveys.keys().copied().collect()
    }

    /// The spans of the tables, from the first node that still knows the catalog.
    pub async fn table_spans(&self) -> Vec<pb::TableSpan> {
        for survey in self.surveys.values() {
            let request = pb::SessionsRequest { table_spans: true, ..Default::default() };
            let body = (node_request::Body::Sessions(request), survey.cluster_id.clone());
            let node = survey.node.clone().unwrap_or_default();
            // The system's span is always there.
            if let Ok(node_response::Body::Sessions(answer)) =
                call(&*self.dial, &node, body, STEP_TIMEOUT).await
                && answer.table_spans.len() > 1
            {
                return answer.table_spans;
            }
        }
        Vec::new()
    }

    /// The nodes that do not answer.
    pub fn silent(&self) -> Vec<u64> {
        self.silent.iter().copied().collect()
    }

    /// The plan of an earlier command that has not come to its end with these survivors.
    fn interrupted(&self) -> Option<&pb::RecoveryPlan> {
        let plans = self.surveys.values().filter_map(|survey| survey.plan.as_ref());
        let mut open = plans.filter(|plan| plan.stage() != Stage::Finished);
        open.find(|plan| {
            let is_applied = |survey| stage_of(survey, plan) >= Some(Stage::Applied);
            // A range that lacks its majority after the plan was applied needs a new one.
            plan.survivors == self.survivors()
                && (!self.surveys.values().all(is_applied) || self.planned(0).ranges.is_empty())
        })
    }

    fn planned(&self, first_id: u64) -> pb::RecoveryPlan {
        let mut plan = plan::make(&self.surveys, first_id);
        plan.doubtful = transactions::doubtful(&self.surveys, &plan);
        pb::RecoveryPlan { lost: self.silent(), survivors: self.survivors(), ..plan }
    }

    /// What [`Self::carry_out`] would do now. The plan has no ranges if all have their majority.
    pub fn preview(&self) -> pb::RecoveryPlan {
        self.interrupted().cloned().unwrap_or_else(|| self.planned(plan::unused_id(&self.surveys)))
    }

    /// Checks that the operator has confirmed the loss of exactly the silent nodes.
    fn check_confirmed(&self, lost: &[u64]) -> Result<(), RecoveryError> {
        let is_banned =
            |node: &u64| self.surveys.values().any(|response| response.banned.contains(node));
        if let Some(node) = lost.iter().find(|node| self.surveys.contains_key(node)) {
            return Err(RecoveryError::NotLost(*node));
        }
        if let Some(node) = lost.iter().find(|node| !self.silent.contains(node) && !is_banned(node))
        {
            return Err(RecoveryError::Unknown(*node));
        }
        let unnamed = self.silent.iter().find(|node| !lost.contains(node) && !is_banned(node));
        unnamed.map_or(Ok(()), |node| Err(RecoveryError::NotNamed(*node)))
    }

    /// Recovers the cluster without the lost nodes, and returns the plan that was carried out.
    ///
    /// # Errors
    /// [`RecoveryError`]
    pub async fn carry_out(mut self, lost: &[u64]) -> Result<pb::RecoveryPlan, RecoveryError> {
        self.check_confirmed(lost)?;
        let mut plan = self.preview();
        if plan.ranges.is_empty() {
            return Ok(plan);
        }
        if self.interrupted().is_none() {
            let ids = self.silent();
            self.ask_all(|_| Step::Ban(pb::Ids { ids: ids.clone() })).await?;
            self.commit_logs().await?;
            plan = self.planned(self.first_id().await?);
        }
        // One after the other: of two commands, only one passes the first node.
        for survey in self.surveys.values().filter(|survey| stage_of(survey, &plan).is_none()) {
            let stored = pb::RecoveryPlan { stage: Stage::Stored.into(), ..plan.clone() };
            self.ask(survey, Some(Step::Store(stored))).await?;
        }
        self.decide(&plan).await.map(|()| plan)
    }

    async fn ask(
        &self,
        survey: &pb::RecoveryResponse,
        step: Option<Step>,
    ) -> Result<pb::RecoveryResponse, RecoveryError> {
        let node = survey.node.clone().unwrap_or_default();
        let answer = ask(&*self.dial, (&node, &survey.cluster_id), step).await?;
        Ok(pb::RecoveryResponse { node: Some(node), ..answer })
    }

    async fn ask_all(&mut self, step: impl Fn(u64) -> Step) -> Result<(), RecoveryError> {
        let asked = self.surveys.iter().map(|(node, survey)| self.ask(survey, Some(step(*node))));
        let answers = try_join_all(asked).await?;
        self.surveys = self.survivors().into_iter().zip(answers).collect();
        Ok(())
    }

    /// Has the chosen replicas apply their whole logs. Ends with a survey that is durable.
    async fn commit_logs(&mut self) -> Result<(), RecoveryError> {
        let (mut before, mut idle_rounds) = (None, 0);
        loop {
            let behind = plan::behind(&self.surveys);
            let of_node = |node| {
                behind.iter().filter(move |replica| replica.0 == node).map(|replica| replica.1)
            };
            self.ask_all(|node| Step::CommitLogs(pb::Ids { ids: of_node(node).collect() })).await?;
            let after = plan::behind(&self.surveys);
            idle_rounds = if before.as_ref() == Some(&after) { idle_rounds + 1 } else { 0 };
            // The right half of a split that was just applied appears a moment later.
            if idle_rounds >= if after.is_empty() { 1 } else { IDLE_ROUNDS_MAX } {
                return Ok(());
            }
            before = Some(after);
            tokio::time::sleep(POLL).await;
        }
    }

    /// The first of the ids that the plan may give to new ranges and replicas.
    async fn first_id(&self) -> Result<u64, RecoveryError> {
        let draft = plan::make(&self.surveys, 0);
        let is_meta = |range: &pb::RecoveredRange| {
            range
                .descriptor
                .as_ref()
                .is_some_and(|descriptor| descriptor.range_id == plan::META_RANGE)
        };
        let first = self.surveys.values().next();
        let Some(survey) = first.filter(|_| !draft.ranges.iter().any(is_meta)) else {
            return Ok(plan::unused_id(&self.surveys));
        };
        let body = node_request::Body::Allocate(pb::AllocateRequest { count: draft.next_id });
        let node = survey.node.clone().unwrap_or_default();
        match call(&*self.dial, &node, (body, survey.cluster_id.clone()), STEP_TIMEOUT).await? {
            node_response::Body::Allocate(ids) => Ok(ids.first),
            _ => Err(RecoveryError::Silent(format!("{} gave another answer", node.rpc_addr))),
        }
    }

    /// Tells the survivors that all have the plan, until each has restarted and finished.
    async fn decide(&self, plan: &pb::RecoveryPlan) -> Result<(), RecoveryError> {
        let mut waiting = self.survivors();
        for _ in 0..FINISH_POLLS_MAX {
            let step = || Some(Step::Decide(plan.id));
            let asked = waiting.iter().map(|node| self.ask(&self.surveys[node], step()));
            let mut answers = join_all(asked).await.into_iter();
            waiting.retain(|_| {
                let answer = answers.next().and_then(Result::ok);
                answer.and_then(|survey| stage_of(&survey, plan)) != Some(Stage::Finished)
            });
            if waiting.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
        Err(RecoveryError::Unfinished(waiting))
    }
}
