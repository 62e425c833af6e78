//! A survivor's part in the recovery from a lost majority (rule U1). `quorate-recovery` drives the
//! steps.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::recovery_plan::Stage;
use quorate_proto::pb::recovery_request::Step;
use quorate_proto::{NodeId, RangeId, pb};
use quorate_txn::state::{Lock, Record, RecordState, decode_record_key, record_key};
use tokio::time::Instant;

use super::config::{REJOIN_EVERY, SETTLE_EVERY, STEP_TIMEOUT};
use super::{Node, OpenError};
use crate::engine::{Cf, Engine, EngineSnapshot};
use crate::log::{LogBatch, LogStore};
use crate::range::{Cluster as _, META_RANGE, errors, meta, span_of};

const PLAN_KEY: &[u8] = b"node/recovery";
const REPLAY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(8);

type Failure = Box<dyn std::error::Error + Send + Sync>;

fn load_plan(log: &dyn LogStore) -> Result<Option<pb::RecoveryPlan>, Failure> {
    Ok(log.meta(PLAN_KEY).map(pb::RecoveryPlan::decode).transpose()?)
}

fn store_plan(log: &dyn LogStore, plan: &pb::RecoveryPlan, stage: Stage) -> Result<(), Failure> {
    let mut batch = LogBatch::new();
    let plan = pb::RecoveryPlan { stage: stage.into(), ..plan.clone() };
    batch.put_meta(PLAN_KEY, plan.encode_to_vec());
    Ok(log.append(&mut batch)?)
}

/// Applies a plan that is decided, before the node's replicas start.
pub(super) fn apply_decided(
    (engine, log): (&dyn Engine, &dyn LogStore),
    node: NodeId,
) -> Result<(), OpenError> {
    let apply = || {
        let decided = load_plan(log)?.filter(|plan| plan.stage() == Stage::Decided);
        let Some(plan) = decided else { return Ok(()) };
        crate::raft::apply_plan((engine, log), node, &plan)?;
        tracing::warn!(lost = ?plan.lost, "goes on without the lost nodes");
        // The first survivor does what is left for the whole cluster.
        let finishes = plan.survivors.first() == Some(&node.0);
        store_plan(log, &plan, if finishes { Stage::Applied } else { Stage::Finished })
    };
    apply().map_err(|why: Failure| OpenError::Damaged(format!("the recovery: {why}")))
}

/// Lists which locks and records the open transactions have here, and which they must have.
fn list_transactions(
    view: &dyn EngineSnapshot,
    survey: &mut pb::RecoveryResponse,
) -> Result<(), Failure> {
    let at = |id: quorate_proto::TxnId, key: &[u8]| pb::TransactionKey {
        txn_id: id.to_bytes(),
        key: Bytes::copy_from_slice(key),
    };
    for family in [Cf::Locks, Cf::Txns] {
        let mut rows = view.iter(family, &[], &[]);
        rows.seek_first();
        while let Some((key, value)) = rows.item() {
            if family == Cf::Locks {
                let txn = Lock::decode(value)?.txn;
                // The anchor's own lock must not stand in for the record.
                let has_record = view.get(Cf::Txns, &record_key(&txn.anchor, txn.id))?.is_some();
                survey.present.extend((key != txn.anchor).then(|| at(txn.id, key)));
                survey.present.extend(has_record.then(|| at(txn.id, &txn.anchor)));
                survey.expected.push(at(txn.id, &txn.anchor));
            } else {
                let (key, id) = decode_record_key(key)?;
                match Record::decode(value)?.state {
                    RecordState::Staging { keys }
                    | RecordState::Preparing { keys }
                    | RecordState::Prepared { keys, .. } => {
                        survey.present.push(at(id, &key));
                        survey.expected.extend(keys.iter().map(|key| at(id, key)));
                    }
                    RecordState::RowLock { .. } => survey.present.push(at(id, &key)),
                    RecordState::Committed { .. } | RecordState::Aborted | RecordState::Refused => {
                    }
                }
            }
            rows.next();
        }
        rows.status()?;
    }
    Ok(())
}

impl Node {
    /// Waits until the node must be stopped and opened again: to apply a recovery, or to forget the
    /// readings of a clock that was ahead at its start (rule T5).
    pub async fn restarts(&self) {
        self.restart.notified().await;
    }

    /// Takes one step of a recovery.
    pub(super) async fn recover(
        &self,
        request: pb::RecoveryRequest,
    ) -> Result<pb::RecoveryResponse, pb::RangeError> {
        self.take_step(request.step).await.map_err(|why| errors::invalid(why.to_string()))
    }

    async fn take_step(&self, step: Option<Step>) -> Result<pb::RecoveryResponse, Failure> {
        let _one_at_a_time = self.saving.lock().await;
        let stored = load_plan(&*self.log)?;
        match &step {
            None => {}
            Some(Step::Ban(nodes)) => self.incarnations.ban(&*self.log, &nodes.ids)?,
            Some(Step::CommitLogs(ranges)) => {
                ranges.ids.iter().for_each(|range| self.raft.commit_log(RangeId(*range)));
            }
            Some(Step::Store(plan)) => {
                // A plan for the same survivors may be decided at another of them.
                let is_open = |stored: &&pb::RecoveryPlan| match stored.stage() {
                    Stage::Stored => stored.survivors == plan.survivors && stored.id != plan.id,
                    stage => stage == Stage::Decided || stored.id == plan.id,
                };
                if stored.as_ref().filter(is_open).is_some() {
                    return Err("another command has stored a plan: repeat this one".into());
                }
                store_plan(&*self.log, plan, Stage::Stored)?;
            }
            Some(Step::Decide(id)) => {
                let plan = stored.filter(|plan| plan.id == *id).ok_or("the plan is not here")?;
                if plan.stage() == Stage::Stored {
                    store_plan(&*self.log, &plan, Stage::Decided)?;
                    self.restart.notify_one();
                }
            }
        }
        let mut survey = pb::RecoveryResponse {
            node: Some(self.info()),
            cluster_id: self.cluster_id(),
            nodes: self.connector.book(),
            banned: self.incarnations.banned(),
            plan: load_plan(&*self.log)?,
            ..Default::default()
        };
        if !matches!(step, Some(Step::Decide(_))) {
            self.survey_replicas(&mut survey).await?;
        }
        if matches!(step, Some(Step::CommitLogs(_))) {
            // The plan is made from this answer, and must find its replicas after a crash too.
            self.flush().await.map_err(|error| error.message)?;
        }
        Ok(survey)
    }

    async fn survey_replicas(&self, survey: &mut pb::RecoveryResponse) -> Result<(), Failure> {
        // A node that has just started has older descriptors until it has replayed its logs.
        let ends = Instant::now() + REPLAY_TIMEOUT;
        while !self.ranges.replicas().iter().all(|replica| self.raft.knows_its_range(replica.range))
        {
            if Instant::now() >= ends {
                return Err("it is still replaying its log: repeat the command".into());
            }
            tokio::time::sleep(REJOIN_EVERY).await;
        }
        for group in self.raft.status_all().await {
            survey.replicas.push(pb::SurveyedReplica {
                peer_id: group.peer.0,
                applied_index: group.state.applied_index,
                last_index: group.last_index,
                last_term: group.last_term,
                bytes: group.state.bytes,
                format: group.state.format,
                origin_format: group.state.origin_format,
                is_frozen: group.state.frozen.is_some(),
                descriptor: group.state.descriptor,
            });
        }
        let view = self.ranges.engine.snapshot();
        if self.ranges.replica(META_RANGE).is_some() {
            let routes = meta::routes(&*view, b"", b"", usize::MAX)?;
            survey.routes = routes.into_iter().filter_map(|route| route.descriptor).collect();
            survey.next_id = meta::next_id(&*view)?;
        }
        list_transactions(&*view, survey)
    }

    /// The task that finishes an applied plan, if there is one.
    pub(super) fn finishing(self: &Arc<Self>) -> Option<impl Future<Output = ()> + use<>> {
        let plan = load_plan(&*self.log).ok()?.filter(|plan| plan.stage() == Stage::Applied)?;
        let node = self.clone();
        Some(async move {
            while let Err(why) = node.finish(&plan).await {
                tracing::info!(%why, "the recovery is not finished yet");
                tokio::time::sleep(SETTLE_EVERY).await;
            }
        })
    }

    async fn finish(&self, plan: &pb::RecoveryPlan) -> Result<(), Failure> {
        let gateway = self.gateway.get().ok_or("the node has no gateway")?;
        // Until the lost nodes are removed, no gateway searches for leaked storage (rule I3).
        let ranges = plan.ranges.iter().filter_map(|range| range.descriptor.as_ref());
        gateway.finish_recovery(ranges.map(span_of).collect()).await?;
        for node_id in plan.lost.iter().copied() {
            let request = pb::StandingRequest { node_id, is_lost: true, ..Default::default() };
            let changed =
                self.at_meta(Ask::Standing(request), false, Instant::now() + STEP_TIMEOUT);
            changed.await.map_err(|error| error.message)?;
        }
        let _one_at_a_time = self.saving.lock().await;
        match load_plan(&*self.log)?.is_some_and(|stored| stored.id == plan.id) {
            true => store_plan(&*self.log, plan, Stage::Finished),
            false => Ok(()),
        }
    }
}
