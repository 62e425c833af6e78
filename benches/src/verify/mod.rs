//! `quorate verify`: clients run workloads while the servers may fail.
//! Afterwards their observations are checked against the guarantees of the isolation level.
//!
//! # The life of a verification
//! 1. [`schema`] makes the tables.
//! 2. Clients (`clients`) run transactions on [`lists`], `bank`, [`constraints`] or [`migrations`],
//!    each over a [`session`] that moves to the next server when one fails. Their outcomes are
//!    recorded.
//!    The `mixed` workload has clients of its own beside them. With `--nodes`, the verification
//!    starts the servers itself and injects faults (`nodes`).
//! 3. At the end everything is read once more through every server, and the tables are checked to
//!    be still those of step 1.
//! 4. [`history`](mod@crate::history) checks the lists, `bank` the balances; [`Verdict`] reports
//!    the findings and the result ([`Conclusion`]).

mod bank;
mod clients;
pub mod constraints;
pub mod lists;
mod manager;
pub mod migrations;
mod mixed;
mod nodes;
pub mod schema;
pub mod session;
mod tally;
#[cfg(test)]
mod tests;
mod verdict;

pub use nodes::Fault;
pub use verdict::{Conclusion, Verdict};

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use futures::future::OptionFuture;
use tokio::signal::unix::{SignalKind, signal};

use crate::args::{DEFAULT_URL, Isolation, parse_duration, servers};
use crate::error::BenchError;
use crate::history::{self, Promise, Transaction};
use crate::output::Output;
use crate::runtime::{drawn_once, now, spawn};
use crate::server::Server;
use crate::timeline;

use clients::{FINAL_READ_TIMEOUT, Shared};
use mixed::Mixed;
use nodes::Nodes;

/// How far the clocks of Quorate's nodes may lie apart (`max_clock_offset`).
const QUORATE_CLOCK_OFFSET: Duration = Duration::from_millis(250);

/// The transactions that clients run.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// Appends to lists, and transfers between accounts
    Isolation,
    /// Cascades, unique keys, indexes, upserts and savepoints
    Constraints,
    /// Both
    All,
    /// Writes beside schema changes that move their rows, copies of the database, locks and
    /// sequences
    Migrations,
    /// Lists and transfers beside loads, large updates, index builds, changes of buckets, cached
    /// reports, backups and restores; needs Quorate
    Mixed,
    /// Lists and transfers in two phases, with a transaction manager that crashes between them
    Prepared,
}

impl Workload {
    fn has_constraints(self) -> bool {
        matches!(self, Self::Constraints | Self::All)
    }
}

/// Arguments of `quorate verify`.
#[derive(Args, Clone, Debug)]
pub struct VerifyArgs {
    /// Server to test, as postgres://user@host:port/database; may be repeated: clients are spread
    /// over the servers and move to the next one when a server fails
    #[arg(long = "url", value_name = "URL", default_value = DEFAULT_URL)]
    pub urls: Vec<String>,

    /// Directory with ca.crt and the user's certificate, for a secure cluster [default:
    /// QUORATE_CERTS_DIR, for servers that offer TLS]
    #[arg(long, value_name = "FOLDER")]
    pub certs_dir: Option<PathBuf>,

    /// How long to run: seconds, or with a unit (90s, 5m, 1h)
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = parse_duration)]
    pub duration: Duration,

    /// Stop early after this many acknowledged transactions
    #[arg(long, value_name = "N")]
    pub transactions: Option<u64>,

    /// Clients, each with a connection of its own
    #[arg(
        long,
        value_name = "N",
        default_value_t = 8,
        value_parser = clap::value_parser!(u32).range(1..=1_000)
    )]
    pub clients: u32,

    /// Isolation level of every transaction, with spaces or dashes
    /// [default: repeatable read; with --check that of the history]
    #[arg(long, value_name = "LEVEL", value_enum, ignore_case = true)]
    pub level: Option<Isolation>,

    /// The transactions that clients run
    #[arg(long, value_name = "NAME", value_enum, default_value_t = Workload::Isolation)]
    pub workload: Workload,

    /// Start a cluster of this many nodes on this machine, and inject faults into it
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(3..=7),
        conflicts_with_all = ["urls", "certs_dir", "check"]
    )]
    pub nodes: Option<u32>,

    /// With --nodes: the faults, separated by commas [default: all]
    #[arg(long, value_name = "LIST", value_enum, value_delimiter = ',', requires = "nodes")]
    pub faults: Vec<Fault>,

    /// With --nodes: where a new folder for their data and logs is made; it stays unless the run is
    /// clean [default: the system's temporary folder]
    #[arg(long, value_name = "FOLDER", requires = "nodes")]
    pub nodes_dir: Option<PathBuf>,

    /// With --workload migrations or mixed: also back the cluster up to this URL, which every
    /// server must reach, and audit the restored backups [default: none; with --nodes their folder]
    #[arg(long, value_name = "URL")]
    pub backup_url: Option<String>,

    /// Seed of the clients' random choices, and of the faults
    #[arg(long, default_value_t = 1)]
    pub seed: u64,

    /// Write the history to this file as JSON lines, replacing its content
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,

    /// Write the acknowledged transactions of each second to this file, as lines of JSON
    #[arg(long, value_name = "FILE")]
    pub timeline: Option<PathBuf>,

    /// Only check the history in this file
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with_all = ["history", "timeline", "reset", "split"]
    )]
    pub check: Option<PathBuf>,

    /// Drop the tables of an earlier run
    #[arg(long)]
    pub reset: bool,

    /// Split the tables into several ranges, if the server is Quorate
    #[arg(long)]
    pub split: bool,

    /// Maximum offset between the servers' clocks [default: 250ms for Quorate, 0 for others]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub clock_offset: Option<Duration>,
}

/// Runs a verification according to the arguments.
///
/// # Errors
/// The verification could not run; this says nothing about the servers.
pub async fn run(args: VerifyArgs) -> Result<Verdict, BenchError> {
    match &args.check {
        Some(file) => {
            let (mut promise, transactions) = history::file::read(file)?;
            promise.level = args.level.unwrap_or(promise.level);
            if let Some(offset) = args.clock_offset {
                promise.clock_offset_ns_max = nanos(offset);
            }
            Ok(Verdict::of_history(promise, &transactions, Some(file.clone())))
        }
        None => match args.nodes {
            Some(count) => unless_stopped(Box::pin(work_on_own_nodes(args, count))).await,
            None => {
                let servers = servers(&args.urls, args.certs_dir.as_deref())?;
                Box::pin(work(args, servers, None)).await
            }
        },
    }
}

/// Drops the work at a signal that would end the process, so that no node stays behind.
async fn unless_stopped(
    work: impl Future<Output = Result<Verdict, BenchError>>,
) -> Result<Verdict, BenchError> {
    let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
    let signals: Result<Vec<_>, _> = kinds.into_iter().map(signal).collect();
    let mut signals = signals.map_err(|error| BenchError::Usage(error.to_string()))?;
    let first = futures::future::select_all(signals.iter_mut().map(|one| Box::pin(one.recv())));
    tokio::select! {
        biased;
        _ = first => Err(BenchError::Usage(String::from("stopped by a signal"))),
        verdict = work => verdict,
    }
}

async fn work_on_own_nodes(mut args: VerifyArgs, count: u32) -> Result<Verdict, BenchError> {
    let mut nodes = Nodes::start(count, args.nodes_dir.as_deref()).await?;
    let folder = nodes.folder().to_owned();
    args.backup_url.get_or_insert_with(|| format!("file://{}/backups", folder.display()));
    if args.faults.is_empty() {
        args.faults.extend(Fault::value_variants().iter().filter(|fault| **fault != Fault::None));
    }
    let verdict = work(args, nodes.servers(), Some(&mut nodes)).await;
    let is_clean = verdict.as_ref().is_ok_and(|verdict| verdict.conclusion() == Conclusion::Clean);
    if !is_clean {
        eprintln!("the data and the logs of the nodes stay in {}", folder.display());
    }
    nodes.keep_folder(!is_clean);
    verdict
}

fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

/// Runs the clients of the lists and the bank. Returns how long they have worked, and whether one
/// has panicked.
async fn run_clients(shared: &Arc<Shared>, count: u32) -> (Duration, bool) {
    let began = now();
    let mut tasks: Vec<_> =
        (0..count).map(|number| spawn(clients::work(shared.clone(), number))).collect();
    tasks.push(spawn(clients::audit_on(shared.clone(), count)));
    clients::watch(shared, &tasks).await;
    shared.stop();
    let mut panicked = false;
    for task in tasks {
        panicked |= task.await.is_err();
    }
    (now() - began, panicked)
}

async fn work(
    args: VerifyArgs,
    servers: Vec<Server>,
    mut nodes: Option<&mut Nodes>,
) -> Result<Verdict, BenchError> {
    let level = args.level.unwrap_or(Isolation::RepeatableRead);
    if args.workload == Workload::Prepared && level == Isolation::Serializable {
        return Err(BenchError::Usage(String::from(
            "serializable transactions cannot be prepared",
        )));
    }
    // Before tables are dropped: a path that is refused costs nothing.
    let history = Output::open_if_asked(args.history.as_ref())?;
    let seconds = Output::open_if_asked(args.timeline.as_ref())?;
    // Two runs with the same seed still get different marks.
    let mark = format!("{}-{:016x}", args.seed, drawn_once());
    let setting = schema::prepare(&servers, &args, &mark).await?;
    let offset = match (args.clock_offset, setting.is_quorate) {
        (Some(offset), _) => offset,
        (None, true) => QUORATE_CLOCK_OFFSET,
        (None, false) => Duration::ZERO,
    };
    let promise = Promise { level, clock_offset_ns_max: nanos(offset) };
    // Fault injection scripts measure time from this line.
    eprintln!("   0 s: {} clients begin", args.clients);
    let shared = Arc::new(Shared::new(servers.clone(), level, &args, mark, now()).knowing(setting));
    let faults = async {
        let Some(nodes) = &mut nodes else { return Ok(()) };
        let disturbed = nodes.disturb(&args.faults, args.seed, &shared).await;
        shared.stop();
        disturbed
    };
    let clients_and_faults = async {
        let ends = tokio::join!(run_clients(&shared, args.clients), faults);
        shared.mixed.iter().for_each(Mixed::calm);
        ends
    };
    let mixed = shared.mixed.as_ref().map(|mixed| mixed.work(&servers, args.seed));
    let (((worked, panicked), disturbed), _) =
        tokio::join!(clients_and_faults, OptionFuture::from(mixed));
    disturbed?;
    let mut unwritten = Vec::new();
    if let Some(output) = seconds {
        let counts = timeline::per_second(&shared.tally().commits_us, worked);
        unwritten.extend(timeline::write(output, &counts).err());
    }
    let mut was_read =
        !shared.is_taken() && clients::read_at_the_end(&shared, FINAL_READ_TIMEOUT).await;
    if let Some(mixed) = shared.mixed.as_ref().filter(|_| was_read) {
        was_read = mixed.read_at_the_end(&servers, FINAL_READ_TIMEOUT).await;
    }

    let transactions = shared.transactions();
    if panicked {
        // That client's history is missing, so reads of its writes would look like anomalies.
        if let Some(output) = history {
            history::file::write_to(output, promise, &transactions)?;
        }
        return Err(BenchError::Task("client"));
    }
    let verdict = Verdict::of_run(promise, &transactions, &shared, worked, was_read);
    let verdict = verdict.with_findings_of_nodes(nodes.map(Nodes::findings).unwrap_or_default());
    let kept = keep(history, &verdict, args.seed, promise, &transactions);
    let kept = kept.unwrap_or_else(|error| {
        unwritten.push(error);
        None
    });
    Ok(verdict.with_files(kept, &unwritten))
}

/// Writes the history to the requested file. If there is or may be a finding, writes it even
/// without a request. Returns its path.
fn keep(
    asked: Option<Output>,
    verdict: &Verdict,
    seed: u64,
    promise: Promise,
    transactions: &[Transaction],
) -> Result<Option<PathBuf>, BenchError> {
    let output = match (asked, verdict.conclusion()) {
        (Some(output), _) => output,
        (None, Conclusion::Violation | Conclusion::EndNotRead | Conclusion::TablesTaken) => {
            Output::open(&PathBuf::from(format!("quorate-verify-{seed}.jsonl")))?
        }
        (None, _) => return Ok(None),
    };
    history::file::write_to(output, promise, transactions).map(Some)
}
