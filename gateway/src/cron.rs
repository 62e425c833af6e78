//! Runs the jobs of `pg_cron`, each in a session of its role, and records their runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_kvclient::runtime;
use quorate_planner::catalog::extensions::cron::LAUNCH_SETTING;
use quorate_planner::catalog::roles::FIRST_NAME;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::functions::time::crontab::is_job_due;
use quorate_planner::print::literal;
use quorate_planner::types::Zone;
use quorate_services::timetable::{Entry, Timetable, Window};
use tokio::sync::Semaphore;

use crate::Gateway;
use crate::executor::{Hello, cron_settings, system_flag};
use crate::monitor::cancel::Registration;
use crate::session::local::LocalSession;

/// The most jobs that run at a time, as by default in `pg_cron`.
const RUNNING_MAX: usize = 32;
const JOBS: &str =
    "SELECT jobid, schedule, command, database, username, nodename FROM cron.job WHERE active";
const END_INTERRUPTED: &str = "UPDATE cron.job_run_details
    SET status = 'failed', return_message = 'server restarted'
    WHERE runid IN (SELECT runid FROM cron.job_run_details
        WHERE status IN ('starting', 'running') FOR UPDATE SKIP LOCKED)";

/// The state of the task.
#[derive(Default)]
pub(crate) struct Runs {
    timetable: Timetable,
    /// Whether the runs of earlier owners are marked as failed.
    has_ended_earlier: bool,
    running: Arc<Running>,
}

struct Running {
    seats: Semaphore,
    /// The process id of each job that runs.
    sessions: Mutex<BTreeMap<u64, i32>>,
}

impl Default for Running {
    fn default() -> Self {
        Self { seats: Semaphore::new(RUNNING_MAX), sessions: Mutex::default() }
    }
}

struct Job {
    id: u64,
    schedule: String,
    zone: Zone,
    command: String,
    database: String,
    user: String,
    host: String,
}

impl Job {
    fn of(row: Vec<Option<String>>, zone: Zone) -> Option<Self> {
        let texts = row.into_iter().collect::<Option<Vec<_>>>()?;
        let [id, schedule, command, database, user, host] = texts.try_into().ok()?;
        let id = id.parse::<i64>().ok()?.cast_unsigned();
        Some(Self { id, schedule, zone, command, database, user, host })
    }
}

impl Entry for Job {
    fn id(&self) -> u64 {
        self.id
    }

    fn is_due(&self, window: Window) -> bool {
        is_job_due(&self.schedule, (window.since, window.until), self.zone).unwrap_or(false)
    }
}

/// Runs a statement on the extension's tables.
async fn query(
    gateway: &Arc<Gateway>,
    home: &str,
    sql: &str,
) -> SqlResult<Vec<Vec<Option<String>>>> {
    let mut session =
        LocalSession::of_task(gateway, (FIRST_NAME, home), &[("lock_timeout", "5s")])?;
    match session.catalog().has_cron_jobs() {
        true => Ok(session.query(sql).await?.rows),
        false => {
            let message = "the tables and sequences of pg_cron must belong to a superuser";
            Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
        }
    }
}

/// Starts the jobs that are due, and cancels those that are no longer scheduled.
pub(crate) async fn start_due(gateway: &Arc<Gateway>, runs: &mut Runs) -> SqlResult<()> {
    let whole = gateway.catalog.current();
    let (home, zone) = cron_settings(&whole);
    let mut jobs = Vec::new();
    let name: Arc<str> = home.clone().unwrap_or_else(|| gateway.database().into());
    let is_on = system_flag(&whole, LAUNCH_SETTING) && !gateway.stop.has_begun();
    if is_on && whole.of(&home).cron_relations().next().is_some() {
        if !runs.has_ended_earlier {
            query(gateway, &name, END_INTERRUPTED).await?;
            runs.has_ended_earlier = true;
        }
        let rows = query(gateway, &name, JOBS).await?;
        jobs.extend(rows.into_iter().filter_map(|row| Job::of(row, zone)));
    }
    let running = &runs.running;
    for (id, pid) in running.sessions.lock().iter() {
        if !gateway.stop.has_begun() && jobs.iter().all(|job| job.id != *id) {
            gateway.cancels.interrupt(*pid, false);
        }
    }
    let run = |job| run(gateway.clone(), name.clone(), job, running.clone());
    runs.timetable.start_due((&gateway.kv, "pg_cron"), jobs, run).await
}

async fn run(gateway: Arc<Gateway>, home: Arc<str>, job: Job, running: Arc<Running>) {
    let _seat = running.seats.acquire().await;
    let registration = gateway.cancels.register(runtime::random_i32());
    running.sessions.lock().insert(job.id, registration.pid);
    if let Err(error) = run_recorded(&gateway, &home, &job, &registration).await {
        let code = error.sqlstate.code();
        tracing::warn!(job = job.id, code, "the run of a job of pg_cron is not recorded");
    }
    running.sessions.lock().remove(&job.id);
}

/// Runs a job unless it has changed since it became due.
async fn run_recorded(
    gateway: &Arc<Gateway>,
    home: &str,
    job: &Job,
    registration: &Registration,
) -> SqlResult<()> {
    let begin = format!(
        "INSERT INTO cron.job_run_details
            (jobid, job_pid, database, username, command, status, start_time)
        SELECT jobid, {}, database, username, command, 'running', pg_catalog.now() FROM cron.job
        WHERE jobid = {} AND active AND (database, username, command) = ({}) RETURNING runid",
        registration.pid,
        job.id.cast_signed(),
        [&job.database, &job.user, &job.command].map(|text| literal(text)).join(", ")
    );
    let begun = query(gateway, home, &begin).await?;
    let Some(run) = begun.into_iter().flatten().flatten().next() else { return Ok(()) };
    let (status, message) = match run_command(gateway, job, registration).await {
        Ok(tag) => match tag.strip_prefix("SELECT ") {
            Some("1") => ("succeeded", String::from("1 row")),
            Some(count) => ("succeeded", format!("{count} rows")),
            None => ("succeeded", tag),
        },
        Err(error) => ("failed", format!("ERROR:  {}", error.message)),
    };
    let end = format!(
        "UPDATE cron.job_run_details
        SET status = '{status}', return_message = {}, end_time = pg_catalog.now() WHERE runid = {}",
        literal(&message),
        literal(&run)
    );
    query(gateway, home, &end).await.map(drop)
}

async fn run_command(
    gateway: &Arc<Gateway>,
    job: &Job,
    registration: &Registration,
) -> SqlResult<String> {
    if !["", "localhost", "127.0.0.1", "::1"].contains(&&*job.host) && !job.host.starts_with('/') {
        return Err(SqlError::unsupported("a job on another host"));
    }
    let catalog = gateway.catalog.current();
    if !catalog.access().role_named(&job.user).is_some_and(|role| role.can.login) {
        let message = format!("role \"{}\" is not permitted to log in", job.user);
        return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION, message));
    }
    let settings = vec![(String::from("application_name"), String::from("pg_cron"))];
    let hello = Hello { user: job.user.clone(), database: job.database.clone(), settings };
    LocalSession::run_registered(gateway, (hello, registration), &job.command).await
}
