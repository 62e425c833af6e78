//! A serving node: starts and stops its storage, gateway and listeners.

use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use futures::FutureExt as _;
use quorate_gateway::Gateway;
use quorate_gateway::duties::Duties;
use quorate_planner::catalog::roles::FIRST_NAME;
use quorate_proto::tls::CertError;
use quorate_proto::tls::incoming::Guests;
use quorate_proto::tls::link::keep_alive;
use quorate_shard::node::config::NodeConfig;
use quorate_shard::node::{Node, OpenError, Storage, server};
use quorate_wiring::attach_gateway;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::process;

/// Why a node does not serve. Each is one line that says what to do.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// A port is taken or an address is not ours.
    #[error("cannot listen on {addr} ({what}): {why}")]
    Listen {
        /// SQL, RPC or HTTP.
        what: &'static str,
        /// The address asked for.
        addr: String,
        /// The operating system's error.
        why: std::io::Error,
    },
    /// Other machines could reach a node that has no certificates.
    #[error(
        "{addr} ({what}) is no loopback address, and the node has no certificates. Secure it with \
         --certs-dir, or pass --insecure (QUORATE_INSECURE=true) to give everybody who reaches \
         it full access"
    )]
    Exposed {
        /// SQL, RPC or HTTP.
        what: &'static str,
        /// The address asked for.
        addr: String,
    },
    /// The certificates cannot be used.
    #[error("{0}")]
    Certs(#[from] CertError),
    /// The first user's password cannot be read.
    #[error("{path}: {why}")]
    Password {
        /// The password file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The first user's password cannot be set.
    #[error("the first user has no password: {0}")]
    NotSet(String),
    /// The audit log cannot be written.
    #[error("the audit log {0} cannot be written: {1}")]
    Audit(PathBuf, std::io::Error),
    /// The data folder or the cluster refuses.
    #[error("{0}")]
    Open(#[from] OpenError),
    /// The system refuses something else.
    #[error("{0}")]
    System(#[from] std::io::Error),
    /// The node stopped by itself.
    #[error("the node has stopped: {0}")]
    Failed(String),
}

/// Listens with TCP keepalive for all connections. The error names the address.
///
/// # Errors
/// [`ServeError::Listen`]
pub async fn listen(what: &'static str, addr: &str) -> Result<TcpListener, ServeError> {
    let failed = |why| ServeError::Listen { what, addr: addr.to_string(), why };
    let listener = TcpListener::bind(addr).await.map_err(failed)?;
    keep_alive(&listener).map_err(failed)?;
    Ok(listener)
}

/// The listeners of a node, open before anything else so that a taken port loses nothing.
pub struct Listeners {
    /// For clients.
    pub sql: TcpListener,
    /// For other nodes; none in a cluster within one process.
    pub rpc: Option<TcpListener>,
    /// For health, metrics and the console.
    pub http: Option<TcpListener>,
    /// The settings of the console, if there is one.
    pub console: Option<quorate_console::Config>,
    /// The verifier of the one password that admits clients, in place of all roles' credentials.
    pub sole_verifier: Option<Arc<str>>,
}

/// Where in the data folder queries and transactions put what does not fit into memory.
const SPILL: &str = "spill";

/// A serving node.
///
/// # Invariants
/// * Dropping it stops nothing: call [`Serving::retire`] or [`Serving::end_sessions`], then
///   [`Serving::shut_down`].
pub struct Serving {
    /// The node's storage.
    pub node: Arc<Node>,
    /// Where clients connect.
    pub sql_addr: SocketAddr,
    sessions: JoinHandle<()>,
    /// The node's SQL side.
    pub gateway: Arc<Gateway>,
    rpc: Option<(JoinHandle<()>, oneshot::Sender<()>)>,
    duties: Option<Duties>,
    others: Vec<JoinHandle<()>>,
}

/// Opens a node. While it has no cluster, it says so to other nodes and to clients.
async fn open(
    config: NodeConfig,
    sql: &TcpListener,
    rpc: Option<&TcpListener>,
) -> Result<Arc<Node>, ServeError> {
    let Some((newcomer, rpc)) = config.newcomer.clone().zip(rpc) else {
        return Ok(Node::open(config).await?);
    };
    let mut opening = Box::pin(Node::open(config));
    tokio::select! {
        opened = &mut opening => return Ok(opened?),
        () = newcomer.waits() => {}
    }
    let rpc = TcpListener::from_std(rpc.as_fd().try_clone_to_owned()?.into())?;
    let (stop, stopped) = oneshot::channel::<()>();
    let guests = Guests::NodesAnd(FIRST_NAME.to_owned());
    let stopped = async { drop(stopped.await) };
    let server = process::spawn(server::serve_newcomer(rpc, newcomer, guests, stopped));
    let opened = tokio::select! {
        opened = &mut opening => opened,
        () = quorate_gateway::pg::refuse_all(sql) => opening.await,
    };
    drop(stop);
    if let Ok(Err(error)) = server.await {
        tracing::error!(%error, "the RPC server ended");
    }
    Ok(opened?)
}

/// Sends the clients away whenever the node is drained or decommissioned.
async fn follow_standing(node: Arc<Node>, gateway: Arc<Gateway>) {
    loop {
        node.withdrawn().await;
        tokio::select! {
            () = gateway.drain() => node.reinstated().await,
            () = node.reinstated() => {}
        }
        gateway.undrain();
    }
}

impl Serving {
    /// Opens a node and serves on these listeners.
    ///
    /// # Errors
    /// [`ServeError`]; nothing runs then.
    pub async fn start(config: NodeConfig, listeners: Listeners) -> Result<Self, ServeError> {
        let sql_addr = listeners.sql.local_addr()?;
        let gc_window = config.gc_window;
        let spill = match &config.storage {
            Storage::Folder(folder) => Some(folder.join(SPILL)),
            _ => None,
        };
        let routes = Arc::new(OnceLock::new());
        let console = listeners.console;
        let http = listeners.http.map(|http| quorate_gateway::http::serve(http, routes.clone()));
        let http = http.map(process::spawn);
        let config = NodeConfig { commit: crate::release::COMMIT, ..config };
        let opened = open(config, &listeners.sql, listeners.rpc.as_ref()).await;
        let node = opened.inspect_err(|_| http.iter().for_each(JoinHandle::abort))?;
        if let Some(folder) = &spill {
            quorate_gateway::guard_backups(folder.clone());
        }
        // The folder is this process's now: another node cannot be using its files.
        if let Some(Err(error)) = spill.map(quorate_planner::memory::spill_into) {
            tracing::warn!(%error, "queries spill into the system's temporary folder");
        }
        if let Some(disk) = node.disk() {
            let id = node.id();
            quorate_gateway::large::guard_disk(move |bytes| {
                disk.state_before_writing(bytes).shortage(id)
            });
        }
        crate::traces::name_node(node.id());
        let gateway = attach_gateway(&node, gc_window);
        let watched = Arc::downgrade(&node);
        gateway.watch_disk(move || watched.upgrade().is_some_and(|node| node.is_disk_hung()));
        let rpc = listeners.rpc.map(|listener| {
            let (stop, stopped) = oneshot::channel::<()>();
            let node = node.clone();
            let guests = Guests::NodesAnd(FIRST_NAME.to_owned());
            let stages = gateway.stage_service(crate::release::VERSION);
            let task = process::spawn(async move {
                let stopped = async {
                    // Also when the sender is gone.
                    let _ = stopped.await;
                };
                if let Err(e) = server::serve(listener, node, guests, stages, stopped).await {
                    tracing::error!(error = %e, "the RPC server ended");
                }
            });
            (task, stop)
        });
        let serve =
            quorate_gateway::pg::serve(gateway.clone(), listeners.sql, listeners.sole_verifier);
        let sessions = process::spawn(serve);
        let duties = Some(Duties::start(&gateway));
        let mut others =
            vec![process::spawn(quorate_gateway::monitor::rates::sample(gateway.clone()))];
        others.push(process::spawn(follow_standing(node.clone(), gateway.clone())));
        if let Some(http) = http {
            let console = console.map(|config| quorate_console::routes(gateway.clone(), config));
            let probed = node.clone();
            let why_not_ready = move || probed.why_not_ready();
            let asked = node.clone();
            let until_spare = move || {
                let node = asked.clone();
                async move { node.until_spare().await }.boxed()
            };
            let health = quorate_gateway::http::routes(
                gateway.clone(),
                node.clone(),
                why_not_ready,
                until_spare,
            );
            routes.get_or_init(|| health.merge(console.unwrap_or_default()));
            others.push(http);
        }
        Ok(Self { node, sql_addr, sessions, gateway, rpc, duties, others })
    }

    /// Whether the node takes connections without TLS.
    pub fn is_open(&self) -> bool {
        self.gateway.is_open()
    }

    /// Sets the first user's password unless there is one. Returns whether it was set.
    ///
    /// # Errors
    /// [`ServeError::NotSet`]
    pub async fn begin_with_password(&self, password: &str) -> Result<bool, ServeError> {
        let set = async {
            self.gateway.until_ready().await?;
            self.gateway.schema.begin_with_password(password).await
        };
        set.await.map_err(|e| ServeError::NotSet(e.to_string()))
    }

    /// What clients connect to.
    pub fn url(&self) -> String {
        format!("postgres://quorate@{}/{}", self.sql_addr, quorate_gateway::DATABASE)
    }

    /// Ends all sessions, and leaves nothing of their transactions for others to wait for. Then
    /// ends the background tasks, which would fail once the node or its peers have no epoch.
    pub async fn end_sessions(&mut self) {
        let sessions = &mut self.sessions;
        // A task that panicked has ended, too.
        let ended = async { drop(sessions.await) };
        self.gateway.end_sessions(ended).await;
        self.duties = None;
    }

    /// Leaves a cluster that goes on, so that no client and no other node is held up: waits for the
    /// load balancers, ends the sessions, and then gives up the leases (rule N12).
    pub async fn retire(&mut self) {
        self.gateway.announce_stop().await;
        self.end_sessions().await;
        self.gateway.give_up_leases().await;
    }

    /// Stops once its sessions have ended: leaders move away, everything is flushed.
    pub async fn shut_down(self) {
        self.node.shutdown().await;
        for task in self.others {
            task.abort();
        }
        if let Some((task, stop)) = self.rpc {
            // The server may have ended by itself.
            let _ = stop.send(());
            if let Err(e) = task.await {
                tracing::warn!(error = %e, "the RPC server did not end well");
            }
        }
    }
}
