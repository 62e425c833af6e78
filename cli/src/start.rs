//! `quorate start`: one node.

use std::path::Path;
use std::sync::Arc;

use quorate_planner::catalog::roles::FIRST_NAME;
use quorate_proto::tls::{self, Certs};
use quorate_shard::disk::Reserve;
use quorate_shard::engine::BlockCache;
use quorate_shard::node::config::NodeConfig;
use quorate_shard::node::{Newcomer, Node, Start, Storage};
use tokio::net::TcpListener;

use crate::clock;
use crate::config::StartConfig;
use crate::output::say;
use crate::process::{self, stop_signal, survive_hangups};
use crate::serving::{Listeners, ServeError, Serving, listen};

/// The variable in which a process that restarts passes its SQL, RPC and HTTP addresses on.
const BOUND_ADDRESSES: &str = "QUORATE_BOUND_ADDRESSES";

/// The exit code of a node whose disk hangs: `EX_IOERR` of `sysexits.h`.
const DISK_LOST: u8 = 74;

fn announce(serving: &Serving, rpc_addr: &str, http_addr: Option<&str>) {
    if serving.is_open() {
        say!("open: everybody who can connect may do everything (see --certs-dir)");
    }
    say!("node: {}", serving.node.id().0);
    say!("sql: {}", serving.url());
    say!("rpc: {rpc_addr}");
    if let Some(addr) = http_addr {
        let scheme = if tls::node_certs().is_none() { "http" } else { "https" };
        say!("http: {scheme}://{addr}/");
    }
}

/// Gives the first user of a new cluster a password, if it has none.
async fn first_password(serving: &Serving, file: Option<&Path>) -> Result<(), ServeError> {
    let password = match file {
        Some(path) => {
            let text = std::fs::read_to_string(path).map_err(|why| ServeError::Password {
                path: path.to_owned(),
                why: why.to_string(),
            })?;
            let text = text.trim_end_matches(['\r', '\n']).to_owned();
            if text.is_empty() {
                let why = String::from("there is no password in it");
                return Err(ServeError::Password { path: path.to_owned(), why });
            }
            text
        }
        None => process::random_word(),
    };
    if serving.begin_with_password(&password).await? && file.is_none() {
        say!("password of {FIRST_NAME}, told this once: {password}");
    }
    Ok(())
}

/// Listens at an address. Without certificates, any other than loopback needs `--insecure`.
async fn listen_safely(
    config: &StartConfig,
    what: &'static str,
    addr: &str,
) -> Result<TcpListener, ServeError> {
    let listener = listen(what, addr).await?;
    let is_local = listener.local_addr()?.ip().to_canonical().is_loopback();
    match is_local || config.certs_dir.is_some() || config.insecure {
        true => Ok(listener),
        false => Err(ServeError::Exposed { what, addr: addr.to_owned() }),
    }
}

/// Serves until SIGTERM or SIGINT, then drains.
///
/// # Errors
/// [`ServeError`], also if the node stops by itself.
pub async fn run(mut config: StartConfig) -> Result<(), ServeError> {
    survive_hangups()?;
    let console = config.console();
    keep_addresses(&mut config);
    if let Some(dir) = &config.certs_dir {
        let certs = Arc::new(Certs::of_node(dir)?.open_to_others(config.still_open));
        tls::identify(certs.clone());
        process::spawn(tls::expiry::watch(certs));
    }
    if let Some(path) = &config.audit_log {
        quorate_gateway::audit::write_to(path).map_err(|e| ServeError::Audit(path.clone(), e))?;
    }
    let sql = listen_safely(&config, "SQL", &config.sql_addr).await?;
    let rpc = listen_safely(&config, "RPC", &config.rpc_addr).await?;
    let http = match &config.http_addr {
        Some(addr) => Some(listen_safely(&config, "HTTP", addr).await?),
        None => None,
    };
    let sql_addr = sql.local_addr()?.to_string();
    let rpc_addr = rpc.local_addr()?.to_string();
    let http_addr = http.as_ref().map(|l| l.local_addr()).transpose()?.map(|a| a.to_string());
    let node = node_config(&config, [&sql_addr, &rpc_addr], http_addr.as_deref());
    let newcomer = node.newcomer.clone();
    let mut stopped = Box::pin(stop_signal());
    // The first process of a container ignores a signal for which it has no handler.
    let stopped_waiting = async {
        match &newcomer {
            Some(newcomer) => newcomer.waits().await,
            None => std::future::pending().await,
        }
        (&mut stopped).await
    };
    let listeners = Listeners { sql, rpc: Some(rpc), http, console, sole_verifier: None };
    let serving = tokio::select! {
        serving = Serving::start(node, listeners) => serving?,
        stopped = stopped_waiting => return Ok(stopped?),
    };
    // After `quorate init` no password is made up: nobody may be reading this node's output.
    let has_created = newcomer.is_some_and(|newcomer| newcomer.has_created());
    let sets_password = config.bootstrap || has_created && config.password_file.is_some();
    if sets_password && config.certs_dir.is_some() {
        first_password(&serving, config.password_file.as_deref()).await?;
    }
    announce(&serving, &rpc_addr, http_addr.as_deref());
    if serve_until_stopped(serving, stopped).await? {
        let addresses = [sql_addr, rpc_addr, http_addr.unwrap_or_default()].join(" ");
        return Err(process::restart((BOUND_ADDRESSES, &addresses)).into());
    }
    Ok(())
}

/// The settings of a node that listens at these addresses.
fn node_config(
    config: &StartConfig,
    [sql_addr, rpc_addr]: [&str; 2],
    http_addr: Option<&str>,
) -> NodeConfig {
    let start = if config.bootstrap {
        Start::Bootstrap
    } else if config.join.is_empty() {
        Start::Restart
    } else {
        Start::Join(config.join.clone())
    };
    let advertised = config.advertise_rpc_addr.clone().unwrap_or_else(|| rpc_addr.to_owned());
    let mut node = NodeConfig::new(
        Storage::Folder(config.data_dir.clone()),
        start,
        advertised,
        clock::of_this_process(),
        Arc::new(quorate_planner::program::ProgramEngine),
    );
    node.sql_addr = config.advertise_sql_addr.clone().unwrap_or_else(|| sql_addr.to_owned());
    node.http_addr = http_addr.unwrap_or_default().to_owned();
    node.newcomer = (!config.join.is_empty()).then(|| Newcomer::new(&config.join));
    node.replication_factor = config.replicas;
    node.locality = config.locality.clone();
    node.replace_after = config.replace_after;
    quorate_planner::memory::limit_memory(config.sql_memory_bytes, config.query_memory_bytes);
    quorate_planner::rows::plan::expect_column_cache(config.cache_bytes / 2);
    node.cache = Some(BlockCache::new(config.cache_bytes));
    node.gc_window = config.gc_window;
    node.range_bytes_max = config.range_bytes_max;
    node.postpones_splits = config.postpones_splits;
    node.range_requests_max = config.range_requests_max;
    node.postpones_load_splits = config.postpones_load_splits;
    node.max_clock_offset = config.max_clock_offset;
    node.format_max = config.max_format;
    node.on_lost_disk = Some(Arc::new(|| {
        process::end_at_once(DISK_LOST);
    }));
    if let Some(bytes) = config.disk_reserve {
        node.reserve = Reserve::Bytes(bytes);
    }
    node
}

/// After a restart the node listens where it did before, also if the system had chosen its ports.
fn keep_addresses(config: &mut StartConfig) {
    let bound = std::env::var(BOUND_ADDRESSES).unwrap_or_default();
    if let [sql, rpc, http] = bound.split(' ').collect::<Vec<_>>()[..] {
        (config.sql_addr, config.rpc_addr) = (sql.to_owned(), rpc.to_owned());
        config.http_addr = (!http.is_empty()).then(|| http.to_owned());
    }
}

/// Returns whether the process must start again.
async fn serve_until_stopped(
    mut serving: Serving,
    stopped: impl Future<Output = std::io::Result<()>>,
) -> Result<bool, ServeError> {
    let node = serving.node.clone();
    let mut stopped = std::pin::pin!(stopped);
    let outcome = tokio::select! {
        signal = &mut stopped => {
            signal?;
            serving.retire().await;
            Ok(false)
        }
        why = node.failed() => {
            serving.end_sessions().await;
            Err(ServeError::Failed(why))
        }
        () = node.restarts() => {
            say!("node {} restarts, for a recovery or a corrected clock", node.id().0);
            serving.end_sessions().await;
            Ok(true)
        }
        () = node.emptied() => {
            serving.retire().await;
            tokio::select! {
                restarts = await_removal(&node) => Ok(restarts),
                signal = &mut stopped => signal.map(|()| false).map_err(ServeError::from),
                why = node.failed() => Err(ServeError::Failed(why)),
            }
        }
    };
    serving.shut_down().await;
    outcome
}

/// Waits until the cluster has removed a node that has retired. Returns whether the process must
/// start again instead.
async fn await_removal(node: &Node) -> bool {
    let id = node.id().0;
    let has_left = node.allow_removal().await;
    if has_left {
        say!(
            "node {id} has left the cluster. To use the machine again, start it with an empty \
             folder and --join."
        );
    } else {
        say!("node {id} restarts, because it was recommissioned");
    }
    !has_left
}
