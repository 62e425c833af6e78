//! `SHOW JOBS`, and `PAUSE`, `RESUME` and `CANCEL JOB`.

use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::JobAction;
use quorate_proto::pb::job::State;
use quorate_proto::{Timestamp, pb};

use super::Admin;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::rows::{int8, timestamptz};

/// The id of the cluster-wide job that moves replicas, listed while it has work or is paused.
const MOVES_JOB: u64 = 1;

fn word(state: State) -> String {
    state.as_str_name().to_lowercase()
}

fn moves_job(moves: &pb::MovesResponse) -> Option<pb::Job> {
    let running =
        moves.moves.iter().filter(|m| m.state() == pb::range_move::State::Running).count();
    let what = if moves.rebalancing { "REBALANCE" } else { "moves" };
    (running > 0 || moves.paused || moves.rebalancing).then(|| pb::Job {
        job_id: MOVES_JOB,
        description: format!("{what}: {running} under way (SHOW MOVES)"),
        state: if moves.paused { State::Paused } else { State::Running }.into(),
        ..pb::Job::default()
    })
}

fn row(job: pb::Job) -> Vec<Datum<'static>> {
    let of_node = |n| if job.node_id == 0 { Datum::Null } else { int8(n) };
    vec![
        int8(job.job_id),
        of_node(job.node_id),
        job.description.clone().into(),
        if job.is_task { String::from("active") } else { word(job.state()) }.into(),
        of_node(job.rows),
        timestamptz(Some(Timestamp(job.began)).filter(|began| !began.is_zero())),
        job.error.clone().into(),
        job.phase.clone().into(),
    ]
}

impl Admin<'_> {
    pub(crate) async fn job_rows(&self) -> Result<Vec<Vec<Datum<'static>>>, SqlError> {
        let moves = self.gateway.cluster.moves(pb::MovesRequest::default()).await?;
        let mut jobs =
            self.gateway.jobs.list(pb::JobsRequest { tasks: true, ..Default::default() }).await?;
        // An error may quote a row.
        let is_superuser = self.privileges().is_superuser();
        for job in jobs.iter_mut().filter(|job| !is_superuser && !job.error.is_empty()) {
            job.error = String::from("<insufficient privilege>");
        }
        Ok(moves_job(&moves).into_iter().chain(jobs).map(row).collect())
    }

    pub(crate) async fn control_job(
        &self,
        action: JobAction,
        job_id: u64,
    ) -> Result<Outcome, SqlError> {
        let (verb, wanted) = match action {
            JobAction::Pause => ("PAUSE", State::Paused),
            JobAction::Resume => ("RESUME", State::Running),
            JobAction::Cancel => ("CANCEL", State::Canceled),
        };
        self.may_change_the_cluster(verb)?;
        if job_id == MOVES_JOB {
            if action != JobAction::Cancel {
                return self.pause_moves(action == JobAction::Pause).await;
            }
            self.gateway
                .cluster
                .moves(pb::MovesRequest { cancel: true, ..Default::default() })
                .await?;
            return Ok(tag(verb));
        }
        let request = pb::JobsRequest { job_id, wanted: wanted.into(), tasks: true };
        match self.gateway.jobs.list(request).await?.iter().find(|job| job.job_id == job_id) {
            Some(job) if job.state() == wanted && !job.is_task => Ok(tag(verb)),
            Some(job) => {
                let message = match job.is_task {
                    true => format!("job {job_id} is a background task, which always runs"),
                    false => format!("job {job_id} is over: {}", word(job.state())),
                };
                Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
            }
            None => {
                let message = format!("job {job_id} does not exist, or its node does not answer");
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
            }
        }
    }
}
