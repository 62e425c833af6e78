//! `quorate admin export`: writes the rows of a stopped node as a backup. It recovers a copy of the
//! folder as a cluster of one node, which has no network, and backs that up.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use futures::FutureExt as _;
use quorate_gateway::Gateway;
use quorate_gateway::duties::Duties;
use quorate_gateway::session::local::LocalSession;
use quorate_planner::catalog::catalog_span;
use quorate_planner::error::SqlError;
use quorate_planner::row::table_spans::table_spans;
use quorate_proto::pb::node_request::Body;
use quorate_proto::{NodeId, NodeService as _, must_rise, pb};
use quorate_recovery::{Dial, Recovery, RecoveryError};
use quorate_shard::engine::{RocksConfig, RocksEngine};
use quorate_shard::log::{LogConfig, RaftEngineLog};
use quorate_shard::node::config::NodeConfig;
use quorate_shard::node::identity::Identity;
use quorate_shard::node::{LocalNetwork, Network, Node, OpenDisk, OpenError, Start, Storage};
use quorate_wiring::attach_gateway;
use rustix::fs::{FlockOperation, fcntl_lock};

use crate::args::ExportArgs;
use crate::output::say;
use crate::private_folder::PrivateFolder;
use crate::process::StopSignals;
use crate::{clock, output, process, recover};

/// How often the other members are given up, until the copy of an old folder has jumped.
const GIVE_UP_INTERVAL: Duration = Duration::from_millis(50);

/// Why nothing was exported.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The folder is no stopped node's, or is damaged.
    #[error("{0}")]
    Open(#[from] OpenError),
    /// The copy cannot be made.
    #[error("the data folder cannot be copied: {0}")]
    Copy(#[from] io::Error),
    /// The copy cannot be recovered.
    #[error("{0}")]
    Recovery(#[from] RecoveryError),
    /// The backup has failed.
    #[error("{}{}", .0.message, detail_of(.0))]
    Backup(#[from] SqlError),
    /// The node has only a part of the cluster's rows.
    #[error("the node has no replica of some ranges; --partial exports the others")]
    Partial,
    /// A backup cannot hold this table.
    #[error("table {0} is damaged; --partial exports the others")]
    Damaged(String),
    /// The node has rows, but not the catalog that describes them.
    #[error("the node has no replica of the definitions, so its rows cannot be exported")]
    NoDefinitions,
    /// SIGTERM or SIGINT has ended it.
    #[error("interrupted")]
    Interrupted,
}

fn detail_of(error: &SqlError) -> String {
    error.detail.as_ref().map(|detail| format!(": {detail}")).unwrap_or_default()
}

/// Copies a folder. RocksDB never changes its tables, so they are linked where that is possible.
fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let source = from.join(&name);
        let target = to.join(&name);
        let is_table = source.extension().is_some_and(|extension| extension == "sst");
        if source.is_dir() {
            copy_folder(&source, &target)?;
        } else if name != "LOCK" && !(is_table && fs::hard_link(&source, &target).is_ok()) {
            fs::copy(&source, &target)?;
        }
    }
    Ok(())
}

/// Copies a stopped node, and gives the copy a cluster id of its own, so that no later backup of
/// the real cluster builds on the export.
fn copy_node(from: &Path, to: &Path) -> Result<(NodeId, OpenDisk), ExportError> {
    let lock = fs::OpenOptions::new().write(true).open(from.join("rows/LOCK"));
    let lock = lock.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => io::Error::other(format!("{} holds no node", from.display())),
        _ => error,
    })?;
    fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive)
        .map_err(|_| OpenError::Locked(from.to_owned()))?;
    for part in ["rows", "raft", "snapshots"] {
        copy_folder(&from.join(part), &to.join(part))?;
    }
    let log =
        RaftEngineLog::open(&to.join("raft"), LogConfig::default()).map_err(OpenError::Log)?;
    let identity = Identity::load(&log)?;
    let identity = identity.ok_or_else(|| OpenError::NoNode(from.display().to_string()))?;
    let renamed = Identity { cluster_id: process::random_id(), ..identity };
    renamed.store(&log).map_err(OpenError::Log)?;
    let engine = RocksEngine::open(&to.join("rows"), RocksConfig::default());
    let engine = Arc::new(engine.map_err(OpenError::Engine)?);
    let dir = to.join("snapshots");
    Ok((renamed.node_id, OpenDisk { engine, log: Arc::new(log), dir }))
}

async fn reopen(node: Arc<Node>, config: &NodeConfig) -> Result<Arc<Node>, OpenError> {
    node.restarts().await;
    node.shutdown().await;
    Node::open(config.clone()).await
}

/// Gives up the other members, which would hold the jump of an old copy back.
async fn give_up(node: &Node, others: &[u64]) {
    while must_rise(node.format()) {
        for &node_id in others {
            let standing = pb::NodeStanding::Leaving.into();
            let request = pb::StandingRequest { node_id, standing, ..Default::default() };
            let call = pb::Call {
                cluster_id: node.cluster_id(),
                timeout_ms: 1_000,
                node: Some(pb::NodeRequest { body: Some(Body::Standing(request)) }),
                known_format: quorate_proto::NEWEST_FORMAT,
                ..Default::default()
            };
            // It is refused until the meta range has its leader, and after a recovery.
            let _ = node.call(call).await;
        }
        tokio::time::sleep(GIVE_UP_INTERVAL).await;
    }
}

/// Refuses damaged tables, which no backup can hold, or names them and lets the backup skip them.
async fn leave_out_damaged(gateway: &Gateway, is_allowed: bool) -> Result<(), ExportError> {
    for (table, _) in gateway.catalog().refresh().await?.damaged() {
        if !is_allowed {
            return Err(ExportError::Damaged(table.name.dotted()));
        }
        say!("{} is damaged, and is left out", table.name.dotted());
        gateway.skip_damaged_in_backups();
    }
    Ok(())
}

/// Exports a folder, which stays unchanged.
///
/// # Errors
/// [`ExportError`]
pub async fn run(args: ExportArgs) -> Result<(), ExportError> {
    let signals = StopSignals::catch()?;
    let parent = args.work_dir.clone().unwrap_or_else(std::env::temp_dir);
    let copy = PrivateFolder::create("quorate-export-", &parent)?;
    Box::pin(export(&args, copy.path(), signals)).await
}

async fn export(args: &ExportArgs, copy: &Path, signals: StopSignals) -> Result<(), ExportError> {
    let (id, disk) = copy_node(&args.data_dir, copy)?;
    let storage = Storage::Open(disk);
    let network = LocalNetwork::new();
    let clock = clock::of_this_process();
    let programs = Arc::new(quorate_planner::program::ProgramEngine);
    let mut config = NodeConfig::new(storage, Start::Restart, "export", clock, programs);
    config.network = Network::InProcess(network.clone());
    let node = Node::open(config.clone()).await?;
    let dial: Arc<Dial> = Arc::new(move |node: &pb::NodeInfo| network.node(NodeId(node.node_id)));
    let recovery = Recovery::survey(&pb::NodeInfo { node_id: id.0, ..node.info() }, dial).await?;
    let preview = recovery.preview();
    let lost = recovery.silent();
    let is_missing = |range: &pb::RecoveredRange| {
        range.source.is_none()
            && range.descriptor.as_ref().is_some_and(|descriptor| !descriptor.start.is_empty())
    };
    let catalog = catalog_span();
    let has_definitions = |range: &pb::RecoveredRange| {
        let mut all = range.descriptor.iter();
        all.any(|descriptor| {
            descriptor.start < catalog.end
                && (descriptor.end.is_empty() || catalog.start < descriptor.end)
        })
    };
    let mut missing = preview.ranges.iter().filter(|range| is_missing(range));
    let refusal = match missing.clone().any(has_definitions) {
        true => Some(ExportError::NoDefinitions),
        false => missing.next().filter(|_| !args.partial).map(|_| ExportError::Partial),
    };
    if let Some(refusal) = refusal {
        output::print(format_args!("{}", recover::describe(&preview, &[])));
        node.kill().await;
        return Err(refusal);
    }
    let serving = async {
        let node = if preview.ranges.is_empty() { node } else { reopen(node, &config).await? };
        let gateway = attach_gateway(&node, config.gc_window);
        Ok::<_, ExportError>((node, Duties::of_reader(&gateway), gateway))
    };
    let recovered = async { Ok::<_, ExportError>(recovery.carry_out(&lost).await?) };
    let ((node, _duties, gateway), plan) = futures::try_join!(serving, recovered)?;
    let statement = format!("BACKUP INTO '{}'", args.url.replace('\'', "''"));
    let done = async {
        futures::try_join!(gateway.until_ready(), give_up(&node, &lost).map(Ok::<(), SqlError>))?;
        leave_out_damaged(&gateway, args.partial).await?;
        let mut session = LocalSession::of_first_user(&gateway, gateway.database())?;
        Ok::<_, ExportError>(session.query(&statement).await?)
    };
    // Signals have waited until here: a node that is still opening would create its folders again.
    let done = signals.unless_stopped(done).await;
    node.kill().await;
    let done = done.ok_or(ExportError::Interrupted)??;
    if !plan.ranges.is_empty() {
        say!("{}", recover::describe(&plan, &table_spans(&gateway.catalog().current())));
    }
    let rows = done.rows.into_iter().map(|row| row.into_iter().flatten().collect());
    let columns: Vec<&str> = done.columns.iter().map(String::as_str).collect();
    output::print(format_args!("{}", output::table(&columns, rows.collect())));
    Ok(())
}
