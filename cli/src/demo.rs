//! `quorate demo`: a whole cluster in this process, with the shell.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use quorate_cli::shell::{self, ShellOptions};
use quorate_proto::{NodeService, pb};
use quorate_shard::disk::Reserve;
use quorate_shard::engine::BlockCache;
use quorate_shard::node::config::NodeConfig;
use quorate_shard::node::{LocalNetwork, Network, OpenError, Start, Storage};
use quorate_txn::clock::PhysicalClock;
use quorate_txn::config::check_max_clock_offset;

use crate::args::DemoArgs;
use crate::clock;
use crate::output::say;
use crate::private_folder::PrivateFolder;
use crate::process::{random_word, stop_signal};
use crate::serving::{Listeners, ServeError, Serving, listen};

/// Block cache of all nodes together.
const CACHE_BYTES: usize = 64 << 20;
/// Kept free by each node.
const BALLAST_BYTES: u64 = 16 << 20;
/// How long the demo waits for the replicas of its ranges before it serves all the same.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the demo checks the replicas.
const REPLICATION_POLL: Duration = Duration::from_millis(20);

/// A cluster in this process.
pub struct Cluster {
    folder: PathBuf,
    nodes: Vec<Serving>,
    /// The URL of the first node's console, if it has one.
    console: Option<String>,
    /// The password without which no client gets in, if there is one.
    password: Option<String>,
    /// Whether the folder had no data at the start.
    is_new: bool,
    _removed_at_the_end: Option<PrivateFolder>,
}

/// Serves with the shell, or until SIGTERM or SIGINT. Returns the exit code.
///
/// # Errors
/// [`ServeError`]
pub async fn run(args: DemoArgs) -> Result<u8, ServeError> {
    let cluster = Cluster::start(&args, None).await?;
    cluster.wait_until_ready().await;
    let code = serve(&args, &cluster).await;
    cluster.end().await;
    code
}

impl Cluster {
    /// The SQL URL of the first node, with the password if there is one.
    pub fn url(&self) -> String {
        let url = self.nodes[0].url();
        match &self.password {
            Some(password) => url.replacen('@', &format!(":{password}@"), 1),
            None => url,
        }
    }

    /// Starts a temporary cluster that only this process can use. It has no console, and a random
    /// password that holds whatever roles and rules are loaded into it.
    ///
    /// # Errors
    /// [`ServeError`]
    pub async fn private(nodes: u32) -> Result<Self, ServeError> {
        let args = DemoArgs {
            nodes,
            data_dir: None,
            sql_port: 0,
            http_port: 0,
            max_clock_offset: None,
            no_shell: true,
        };
        Self::start(&args, Some(random_word())).await
    }

    async fn start(args: &DemoArgs, password: Option<String>) -> Result<Self, ServeError> {
        let verifier = password.as_deref().map(quorate_gateway::pg::login::verifier_of).transpose();
        let verifier = verifier.map_err(|error| ServeError::NotSet(error.to_string()))?;
        if let Some(offset) = args.max_clock_offset {
            check_max_clock_offset(offset).map_err(OpenError::ClockOffset)?;
        }
        let clock = clock::of_this_process();
        let (folder, temporary) = match &args.data_dir {
            Some(folder) => (folder.clone(), None),
            None => {
                let temporary = PrivateFolder::create("quorate-demo-", &std::env::temp_dir())?;
                (temporary.path().to_path_buf(), Some(temporary))
            }
        };
        quorate_planner::memory::limit_memory(crate::config::sql_memory_bytes(None), None);
        let is_new = !folder.join("node1").exists();
        let network = LocalNetwork::new();
        quorate_planner::rows::plan::expect_column_cache(CACHE_BYTES / 2);
        let cache = BlockCache::new(CACHE_BYTES);
        let (mut nodes, mut http, mut console) = (Vec::new(), None, None);
        if password.is_none() {
            let listener = listen("HTTP", &format!("127.0.0.1:{}", args.http_port)).await?;
            console = Some(format!("http://{}/", listener.local_addr()?));
            http = Some(listener);
        }
        for number in 1..=args.nodes {
            let port = if number == 1 { args.sql_port } else { 0 };
            let sql = listen("SQL", &format!("127.0.0.1:{port}")).await?;
            let mut config = node_config(&folder, number, &network, clock.clone())?;
            config.max_clock_offset = args.max_clock_offset;
            config.cache = Some(cache.clone());
            config.sql_addr = sql.local_addr()?.to_string();
            config.replication_factor = replication_factor(args.nodes as usize);
            let console = Some(quorate_console::Config::default());
            let sole_verifier = verifier.as_deref().map(Arc::from);
            let listeners = Listeners { sql, rpc: None, http: http.take(), console, sole_verifier };
            nodes.push(Serving::start(config, listeners).await?);
        }
        Ok(Self { folder, nodes, console, password, is_new, _removed_at_the_end: temporary })
    }

    /// Waits until every range has a leader and all its replicas, and every node runs statements.
    /// A new cluster begins with one replica on the first node. Kept data may ask for more nodes
    /// than there are, or need an upgrade.
    async fn wait_until_ready(&self) {
        let waiting = async {
            while !self.is_replicated().await {
                tokio::time::sleep(REPLICATION_POLL).await;
            }
        };
        if tokio::time::timeout(REPLICATION_TIMEOUT, waiting).await.is_err() {
            eprintln!("quorate: some ranges still lack replicas or a leader; see SHOW RANGES");
            return;
        }
        let ready = try_join_all(self.nodes.iter().map(|node| node.gateway.until_ready()));
        if let Err(error) = ready.await {
            eprintln!("quorate: {}", error.message);
        }
    }

    async fn is_replicated(&self) -> bool {
        // For each range, whether its leader sees enough voters.
        let mut ranges = BTreeMap::new();
        for serving in &self.nodes {
            let Some(status) = status(&*serving.node).await else { return false };
            let is_short = status.metrics.get("ranges_short").is_some_and(|count| *count > 0.0);
            for range in status.ranges {
                let descriptor = range.descriptor.unwrap_or_default();
                let is_voter = |replica: &&pb::Replica| replica.role() == pb::ReplicaRole::Voter;
                let voters = descriptor.replicas.iter().filter(is_voter).count();
                // A table of kept data may ask for fewer replicas than the default.
                let is_enough =
                    voters >= replication_factor(self.nodes.len()) || !(self.is_new || is_short);
                *ranges.entry(descriptor.range_id).or_default() |= range.lease && is_enough;
            }
        }
        !ranges.is_empty() && ranges.into_values().all(|is_whole: bool| is_whole)
    }

    /// Stops the nodes.
    pub async fn end(mut self) {
        // All at the same time: transactions need a majority to end.
        join_all(self.nodes.iter_mut().map(Serving::end_sessions)).await;
        for node in self.nodes {
            node.shut_down().await;
        }
    }
}

fn replication_factor(nodes: usize) -> usize {
    if nodes >= 3 { 3 } else { 1 }
}

async fn status(node: &dyn NodeService) -> Option<pb::StatusResponse> {
    let body = Some(pb::node_request::Body::Status(pb::StatusRequest { ranges: true }));
    let call = pb::Call { node: Some(pb::NodeRequest { body }), ..Default::default() };
    match node.call(call).await.ok()?.node?.body? {
        pb::node_response::Body::Status(status) => Some(status),
        _ => None,
    }
}

fn node_config(
    folder: &Path,
    number: u32,
    network: &Arc<LocalNetwork>,
    clock: Arc<dyn PhysicalClock>,
) -> Result<NodeConfig, ServeError> {
    let node_folder = folder.join(format!("node{number}"));
    std::fs::create_dir_all(&node_folder)?;
    // The start mode matters only for an empty directory.
    let start = if number == 1 { Start::Bootstrap } else { Start::Join(Vec::new()) };
    let mut config = NodeConfig::new(
        Storage::Folder(node_folder.clone()),
        start,
        format!("in-process:{number}"),
        clock,
        Arc::new(quorate_planner::program::ProgramEngine),
    );
    config.network = Network::InProcess(network.clone());
    config.reserve = Reserve::Ballast { path: node_folder.join("ballast"), bytes: BALLAST_BYTES };
    config.workers = 1;
    Ok(config)
}

async fn serve(args: &DemoArgs, cluster: &Cluster) -> Result<u8, ServeError> {
    let Cluster { folder, nodes, console, .. } = cluster;
    let first = &nodes[0];
    say!("Quorate {}: {} nodes in this process", env!("CARGO_PKG_VERSION"), nodes.len());
    match &args.data_dir {
        Some(_) => say!("data: {}", folder.display()),
        None => say!("data: {} (removed at the end)", folder.display()),
    }
    console.iter().for_each(|url| say!("console: {url}"));
    for (number, node) in nodes.iter().enumerate().skip(1) {
        say!("node {}: {}", number + 1, node.url());
    }
    say!("{}", first.url());
    let failed = async {
        let all = nodes.iter().map(|n| Box::pin(n.node.failed()));
        futures::future::select_all(all).await.0
    };
    if args.no_shell {
        return tokio::select! {
            stopped = stop_signal() => { stopped?; Ok(0) }
            why = failed => Err(ServeError::Failed(why)),
        };
    }
    let options = ShellOptions { url: first.url(), ..ShellOptions::default() };
    match shell::run(options).await {
        Ok(code) => Ok(code),
        Err(e) => {
            eprintln!("{e}");
            Ok(e.exit_code())
        }
    }
}
