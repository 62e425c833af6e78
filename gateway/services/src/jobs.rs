//! Jobs: work whose duration grows with table size, which operators can list, pause and cancel.
//!
//! A job runs in one task of one gateway. Between two pieces of work it calls `step`, where it
//! waits while it is paused and fails once it or its statement is canceled. Outside a transaction
//! block, it holds no row locks there.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quorate_kvclient::{KvClient, claims, runtime};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::session::activity::IndexProgress;
use quorate_planner::watchdog::Interrupt;
use quorate_proto::pb::job::State;
use quorate_proto::pb::{self, node_request, node_response};
use tokio::sync::watch;

use crate::cluster::Cluster;
use crate::config::{JOB_INTERRUPT_INTERVAL, JOB_LIST_TIMEOUT};

/// A job's id is its node's id times this factor, plus a counter.
const PER_NODE: u64 = 1_000_000;
/// The number of recent jobs that a node keeps; running ones are always kept.
const REMEMBERED: usize = 100;

pub(crate) type Job = Arc<watch::Sender<pb::Job>>;

tokio::task_local! {
    pub(crate) static CURRENT: Job;
    static INTERRUPT: Arc<dyn Interrupt>;
}

fn is_live(job: &pb::Job) -> bool {
    matches!(job.state(), State::Running | State::Paused)
}

fn set_state(job: &Job, wanted: State) {
    job.send_modify(|job| {
        if is_live(job) {
            job.set_state(wanted);
        }
    });
}

/// Marks its job as canceled if the statement is dropped.
struct Running(Job);

impl Drop for Running {
    fn drop(&mut self) {
        set_state(&self.0, State::Canceled);
    }
}

/// Runs a statement that must not be dropped, because it undoes its own changes when it fails. Its
/// jobs fail instead when its session is interrupted.
pub async fn obeying<T>(interrupt: Arc<dyn Interrupt>, statement: impl Future<Output = T>) -> T {
    INTERRUPT.scope(interrupt, statement).await
}

fn check_interrupt() -> Result<(), SqlError> {
    INTERRUPT.try_with(|interrupt| interrupt.check(true)).unwrap_or(Ok(()))
}

/// Waits until the session of the current task is interrupted, if it has one.
async fn interruption() -> SqlError {
    while INTERRUPT.try_with(|_| ()).is_ok() {
        runtime::pause(JOB_INTERRUPT_INTERVAL).await;
        if let Err(error) = check_interrupt() {
            return error;
        }
    }
    std::future::pending().await
}

/// Reports progress for the current task's job, if there is one, and waits while it is paused.
///
/// # Errors
/// `57014` if the job or its statement was canceled.
pub async fn step(rows: usize) -> Result<(), SqlError> {
    let Ok(job) = CURRENT.try_with(Arc::clone) else { return Ok(()) };
    job.send_modify(|job| job.rows += rows as u64);
    check_interrupt()?;
    let mut changes = job.subscribe();
    unless_canceled(async {
        let running = changes.wait_for(|job| job.state() == State::Running).await;
        running.map(drop).map_err(|_| canceled())
    })
    .await
}

/// Runs work that makes no steps, and drops it when the current job or its statement is canceled.
pub async fn unless_canceled<T>(
    work: impl Future<Output = Result<T, SqlError>>,
) -> Result<T, SqlError> {
    let Ok(mut changes) = CURRENT.try_with(|job| job.subscribe()) else { return work.await };
    tokio::select! {
        biased;
        done = work => done,
        _ = changes.wait_for(|job| !is_live(job)) => Err(canceled()),
        error = interruption() => Err(error),
    }
}

/// Makes work for another thread part of the current job, under the current claim.
pub fn carried<F: Future>(work: F) -> impl Future<Output = F::Output> {
    let work = claims::under(claims::held(), work);
    match CURRENT.try_with(Arc::clone) {
        Ok(job) => futures::future::Either::Left(CURRENT.scope(job, work)),
        Err(_) => futures::future::Either::Right(work),
    }
}

fn canceled() -> SqlError {
    SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to CANCEL JOB")
}

/// Names what the current task's job does from now on, if there is one.
pub fn phase(name: &str) {
    let _ = CURRENT.try_with(|job| job.send_modify(|job| name.clone_into(&mut job.phase)));
}

/// The jobs of this gateway, and access to those of other nodes.
pub struct Jobs {
    kv: Arc<KvClient>,
    cluster: Arc<Cluster>,
    /// Running and recent jobs, in the order of their start.
    known: Mutex<BTreeMap<u64, Job>>,
    /// The background tasks that run here.
    tasks: Mutex<Vec<Weak<watch::Sender<pb::Job>>>>,
    /// The running jobs that build an index.
    index_builds: Mutex<Vec<(Job, IndexProgress)>>,
}

impl Jobs {
    /// An empty list of jobs.
    pub fn new(kv: &Arc<KvClient>, cluster: &Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            cluster: cluster.clone(),
            known: Mutex::default(),
            tasks: Mutex::default(),
            index_builds: Mutex::default(),
        })
    }

    /// Applies the requested state change, if any, and returns all jobs of this gateway.
    pub fn answer(&self, request: &pb::JobsRequest) -> Vec<pb::Job> {
        let jobs = self.known.lock();
        if let Some(job) = jobs.values().find(|job| job.borrow().job_id == request.job_id) {
            set_state(job, request.wanted());
        }
        let tasks = Vec::from_iter(self.tasks.lock().iter().filter_map(Weak::upgrade));
        let tasks = tasks.iter().filter(|_| request.tasks);
        jobs.values().chain(tasks).map(|job| job.borrow().clone()).collect()
    }

    /// Lists a background task until the result is dropped.
    pub(crate) fn add_task(&self, task: pb::Job) -> Job {
        let began = self.kv.clock().physical().0;
        let job = Arc::new(watch::Sender::new(pb::Job { began, is_task: true, ..task }));
        let mut tasks = self.tasks.lock();
        tasks.retain(|task| task.strong_count() > 0);
        tasks.push(Arc::downgrade(&job));
        job
    }

    fn begin(&self, job: pb::Job) -> Running {
        let mut jobs = self.known.lock();
        let count = jobs.last_key_value().map_or(1, |(last, _)| last + 1);
        let job_id = job.node_id * PER_NODE + count % PER_NODE;
        let job = Arc::new(watch::Sender::new(pb::Job { job_id, ..job }));
        jobs.retain(|job_id, job| job_id + REMEMBERED as u64 > count || is_live(&job.borrow()));
        jobs.insert(count, job.clone());
        Running(job)
    }

    /// Lists the current task's job in `pg_stat_progress_create_index`.
    pub(crate) fn builds_index(&self, build: IndexProgress) {
        let mut builds = self.index_builds.lock();
        builds.retain(|(job, _)| is_live(&job.borrow()));
        builds.extend(CURRENT.try_with(|job| (job.clone(), build)));
    }

    /// The index builds that are under way here.
    pub fn index_builds(&self) -> Vec<IndexProgress> {
        let progress = |(job, build): &(Job, IndexProgress)| {
            let job = job.borrow();
            is_live(&job).then(|| IndexProgress {
                phase: job.phase.clone(),
                rows: job.rows,
                ..*build
            })
        };
        self.index_builds.lock().iter().filter_map(progress).collect()
    }

    /// Runs `work` as a job.
    pub async fn run<T>(
        &self,
        description: String,
        work: impl Future<Output = Result<T, SqlError>>,
    ) -> Result<T, SqlError> {
        let node_id = self.cluster.connector().this_node().map_or(1, |node| node.0);
        let began = self.kv.clock().physical().0;
        let running = self.begin(pb::Job { node_id, description, began, ..pb::Job::default() });
        let ended = CURRENT.scope(running.0.clone(), Box::pin(work)).await;
        running.0.send_modify(|job| match &ended {
            Ok(_) => {
                job.set_state(State::Done);
                job.phase.clear();
            }
            Err(error) if error.sqlstate == SqlState::QUERY_CANCELED => {}
            Err(error) => {
                job.set_state(State::Failed);
                job.error.clone_from(&error.message);
            }
        });
        ended
    }

    /// The jobs of all nodes that answer, the newest first. The tasks follow. One that runs on
    /// every node is listed once, or else for each node where it has failed.
    pub async fn list(&self, request: pb::JobsRequest) -> Result<Vec<pb::Job>, SqlError> {
        let sender = self.kv.sender();
        let ask = async |node| {
            let body = node_request::Body::Jobs(request);
            match sender.ask_unless_down(node, body, JOB_LIST_TIMEOUT).await? {
                node_response::Body::Jobs(answer) => Some(answer.jobs),
                _ => None,
            }
        };
        let answers =
            futures::future::join_all(self.cluster.members().await?.into_iter().map(ask)).await;
        let mut jobs: Vec<pb::Job> = answers.into_iter().flatten().flatten().collect();
        let task = |job: &pb::Job| job.is_task.then(|| (job.description.clone(), job.node_id == 0));
        jobs.sort_by_key(|job| (task(job), std::cmp::Reverse(job.began)));
        jobs.dedup_by(|job, before| job.node_id == 0 && job.description == before.description);
        Ok(jobs)
    }
}
