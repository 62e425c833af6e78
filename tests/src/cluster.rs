//! A cluster of real `quorate start` processes on loopback, and ways to inject faults.
//!
//! The system chooses the ports at the first start, and a restart keeps them. The output of the
//! processes goes to files, whose ends are printed if the test fails. Nothing outlives a
//! [`Cluster`].
//!
//! A cluster starts with its moves paused, so that no test races with the balancer. One in which no
//! node fails also has long leases, so that a busy machine cannot change the results of SQL.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use quorate_proto::{NodeService, RemoteNode, pb};
use quorate_txn::long_leases;
use tokio::net::TcpSocket;

use crate::process::{pause, signal, wait_until_async};

/// How long a node of a debug build may take to serve.
pub const START_LIMIT: Duration = Duration::from_secs(90);

/// How long a node may drain after SIGTERM.
pub const STOP_LIMIT: Duration = Duration::from_secs(30);

/// Replicas of a range unless the arguments say otherwise.
const REPLICAS_DEFAULT: usize = 3;

/// How far replicas may lie apart, in entries, while clients write.
const ENTRIES_APART_MAX: u64 = 200;

/// The disk reserve of a node. The default, 5 % of the disk, may be more than is free.
const RESERVE_BYTES: &str = "268435456";

/// Lines of each log that a failed test prints.
const LOG_LINES_SHOWN: usize = 80;

/// The `quorate` binary: `QUORATE_BIN`, or built now, next to this test.
pub fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| match std::env::var_os("QUORATE_BIN") {
        Some(path) => {
            let path = PathBuf::from(path);
            assert!(path.exists(), "QUORATE_BIN={} does not exist", path.display());
            path
        }
        None => build(),
    })
}

/// Builds the binary with the features the tests were built with, so that nothing is built twice.
fn build() -> PathBuf {
    let program = std::env::current_exe().expect("a running program has a path");
    // target/debug/compare and target/debug/deps/all-123 → target/debug
    let folder = program.parent().expect("programs lie in a folder");
    let profile = if folder.ends_with("deps") { folder.parent() } else { Some(folder) };
    let profile = profile.expect("tests lie below the profile's folder");
    let target = profile.parent().expect("the profile's folder lies in the target folder");
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["build", "--workspace", "--bins"]).current_dir(crate::root());
    command.env("CARGO_TARGET_DIR", target);
    // Build scripts watch these variables of a test, so all dependencies would be compiled again.
    command.env_remove("RUSTC_BOOTSTRAP").env_remove("CARGO_MANIFEST_DIR");
    if profile.ends_with("release") {
        command.arg("--release");
    }
    let status = command.status().expect("cargo can be run");
    assert!(status.success(), "building quorate failed");
    profile.join("quorate")
}

/// What a cluster is made of.
#[derive(Clone, Debug)]
pub struct Options {
    /// How many nodes.
    pub nodes: usize,
    /// Further arguments of `quorate start`, for every node.
    pub args: Vec<String>,
    /// Environment of every node.
    pub env: Vec<(String, String)>,
    /// The working directory of every node; that of the test by default.
    pub directory: Option<PathBuf>,
    /// Where the temporary folder is made; the system's place by default.
    pub base: Option<PathBuf>,
    /// Whether replicas and leaders are balanced, and ranges merged.
    pub balances: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            nodes: 3,
            args: Vec::new(),
            env: Vec::new(),
            directory: None,
            base: None,
            balances: false,
        }
    }
}

impl Options {
    /// A cluster of `nodes` nodes with `replicas` replicas of each range.
    pub fn replicated(nodes: usize, replicas: usize) -> Options {
        let args = vec!["--replicas".to_owned(), replicas.to_string()];
        Options { nodes, args, ..Options::default() }
    }

    /// For a test of SQL in which no node fails.
    pub fn steady(mut self) -> Options {
        self.env.push((long_leases::VARIABLE.to_owned(), String::from("1")));
        self
    }

    /// For a test of balancing, or of work beside it.
    pub fn balancing(self) -> Options {
        Options { balances: true, ..self }
    }

    /// The replication factor that the arguments set.
    fn replicas(&self) -> usize {
        let flag = self.args.iter().position(|arg| arg == "--replicas");
        let value = flag.and_then(|at| self.args.get(at + 1)?.parse().ok());
        value.unwrap_or(REPLICAS_DEFAULT)
    }
}

/// One `quorate start` process, running or stopped.
pub struct Node {
    name: String,
    folder: PathBuf,
    args: Vec<String>,
    env: Vec<(String, String)>,
    directory: Option<PathBuf>,
    child: Option<Child>,
    sql: String,
    rpc: String,
    /// Sockets that keep the ports of a stopped node for its restart.
    reserved: Vec<TcpSocket>,
}

/// Nodes in temporary folders; killed when dropped.
pub struct Cluster {
    nodes: Vec<Node>,
    folder: tempfile::TempDir,
    replicas: usize,
}

impl Cluster {
    /// Three nodes, serving and fully replicated.
    pub async fn three() -> Cluster {
        Cluster::start(Options::default()).await
    }

    /// Three nodes for a test of SQL in which none fails.
    pub async fn steady() -> Cluster {
        Cluster::start(Options::default().steady()).await
    }

    /// Three nodes whose moves are not paused.
    pub async fn balancing() -> Cluster {
        Cluster::start(Options::default().balancing()).await
    }

    /// Starts the nodes one after the other and waits until every range has all its replicas.
    pub async fn start(options: Options) -> Cluster {
        let mut cluster = Cluster::without_nodes(&options);
        for _ in 0..options.nodes {
            if cluster.add_node(&options) == 0 && !options.balances {
                cluster.pause_moves().await;
            }
        }
        cluster.wait_until_replicated(START_LIMIT).await;
        cluster
    }

    async fn pause_moves(&self) {
        let pause = pb::moves_request::Pause::Pause.into();
        let request = pb::MovesRequest { pause, ..pb::MovesRequest::default() };
        wait_until_async("moves are paused", START_LIMIT, async || {
            let answer =
                ask(self.rpc_addr(0), pb::node_request::Body::Moves(request.clone())).await;
            matches!(answer, Ok(pb::node_response::Body::Moves(moves)) if moves.paused)
        })
        .await;
    }

    fn without_nodes(options: &Options) -> Cluster {
        let base = options.base.clone().unwrap_or_else(std::env::temp_dir);
        let folder = tempfile::Builder::new().prefix("quorate-e2e-").tempdir_in(base);
        let folder = folder.expect("a temporary folder can be made");
        Cluster { nodes: Vec::new(), folder, replicas: options.replicas() }
    }

    /// Nodes that have the same `--join`, which names them all. None of them runs yet.
    pub fn of_equals(options: &Options) -> Cluster {
        let mut cluster = Cluster::without_nodes(options);
        for _ in 0..options.nodes {
            let mut node = cluster.next_node(options);
            node.reserve_ports();
            let port = |at: usize| node.reserved[at].local_addr().expect("bound").to_string();
            [node.sql, node.rpc] = [0, 1].map(port);
            cluster.nodes.push(node);
        }
        let seeds = Vec::from_iter(cluster.nodes.iter().map(|node| node.rpc.clone())).join(",");
        for node in &mut cluster.nodes {
            node.args.extend([String::from("--join"), seeds.clone()]);
        }
        cluster
    }

    /// Starts a node that is stopped, and does not wait until it serves.
    pub fn spawn(&mut self, index: usize) {
        self.nodes[index].spawn(&[]).unwrap_or_else(|error| panic!("node {}: {error}", index + 1));
    }

    fn next_node(&self, options: &Options) -> Node {
        Node {
            name: format!("node{}", self.nodes.len() + 1),
            folder: self.folder.path().to_owned(),
            args: options.args.clone(),
            env: options.env.clone(),
            directory: options.directory.clone(),
            child: None,
            sql: "127.0.0.1:0".into(),
            rpc: "127.0.0.1:0".into(),
            reserved: Vec::new(),
        }
    }

    /// Starts one more node, which joins the first; returns its index.
    pub fn add_node(&mut self, options: &Options) -> usize {
        let index = self.nodes.len();
        let mut node = self.next_node(options);
        let role = match self.nodes.first() {
            None => vec!["--bootstrap".to_owned()],
            Some(first) => vec!["--join".to_owned(), first.rpc.clone()],
        };
        let started = node.start(&role);
        self.nodes.push(node);
        started.unwrap_or_else(|error| panic!("node {} does not start: {error}", index + 1));
        index
    }

    /// Connection URL of a node.
    pub fn url(&self, index: usize) -> String {
        self.database_url(index, "quorate")
    }

    /// Connection URL of a database at a node.
    pub fn database_url(&self, index: usize, database: &str) -> String {
        format!("postgres://quorate@{}/{database}", self.nodes[index].sql)
    }

    /// Connection URLs of all nodes.
    pub fn urls(&self) -> Vec<String> {
        (0..self.nodes.len()).map(|index| self.url(index)).collect()
    }

    /// Address where a node serves other nodes and `quorate admin`.
    pub fn rpc_addr(&self, index: usize) -> &str {
        &self.nodes[index].rpc
    }

    /// Data folder of a node.
    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.nodes[index].data_dir()
    }

    /// The output of a node, across restarts.
    pub fn said(&self, index: usize) -> String {
        std::fs::read_to_string(self.nodes[index].log()).unwrap_or_default()
    }

    /// Process id of a running node.
    pub fn pid(&self, index: usize) -> u32 {
        let child = self.nodes[index].child.as_ref();
        child.unwrap_or_else(|| panic!("node {} is not running", index + 1)).id()
    }

    /// Kills a node with SIGKILL and waits until it is gone.
    pub fn kill(&mut self, index: usize) {
        self.nodes[index].kill();
        self.nodes[index].reserve_ports();
    }

    /// Starts a node again in the same folder, on the same ports.
    pub fn restart(&mut self, index: usize) {
        let started = self.nodes[index].start(&[]);
        started.unwrap_or_else(|error| panic!("node {} does not restart: {error}", index + 1));
    }

    /// Starts a node again, and waits until it has stopped by itself with these words.
    pub async fn restart_failing(&mut self, index: usize, words: &str) {
        let node = &mut self.nodes[index];
        node.spawn(&[]).unwrap_or_else(|error| panic!("node {}: {error}", index + 1));
        let has_said = async || self.said(index).contains(words);
        wait_until_async(words, START_LIMIT, has_said).await;
        self.kill(index);
    }

    /// Restarts a node with other arguments.
    pub fn restart_with(&mut self, index: usize, args: Vec<String>) {
        self.nodes[index].args = args;
        self.restart(index);
    }

    /// Starts several nodes at once, as after a power cut, then waits for all of them: a single
    /// node may be unable to serve without the others.
    pub fn restart_together(&mut self, indexes: &[usize]) {
        self.spawn_together(indexes, |_| Vec::new());
    }

    /// Restarts all nodes at new addresses; each gets the address of the next in `--join`.
    pub fn restart_elsewhere(&mut self) {
        for node in &mut self.nodes {
            node.sql = String::from("127.0.0.2:0");
            node.rpc = node.rpc.replace("127.0.0.1", "127.0.0.2");
        }
        let all: Vec<usize> = (0..self.nodes.len()).collect();
        let named: Vec<String> = self.nodes.iter().map(|node| node.rpc.clone()).collect();
        let next = |index: usize| named[(index + 1) % named.len()].clone();
        self.spawn_together(&all, |index| vec![String::from("--join"), next(index)]);
    }

    fn spawn_together(&mut self, indexes: &[usize], role: impl Fn(usize) -> Vec<String>) {
        let mut offsets = Vec::new();
        for index in indexes {
            let offset = self.nodes[*index].spawn(&role(*index));
            offsets.push(offset.unwrap_or_else(|error| panic!("node {}: {error}", index + 1)));
        }
        for (index, offset) in indexes.iter().zip(offsets) {
            let serving = self.nodes[*index].wait_until_serving(offset);
            serving.unwrap_or_else(|error| panic!("node {}: {error}", index + 1));
        }
    }

    /// Suspends a node's process (SIGSTOP).
    pub fn freeze(&self, index: usize) {
        assert!(signal(self.pid(index), "STOP"), "node {} is gone", index + 1);
    }

    /// Lets a frozen process go on (SIGCONT).
    pub fn thaw(&self, index: usize) {
        assert!(signal(self.pid(index), "CONT"), "node {} is gone", index + 1);
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn terminate(&mut self, index: usize) -> ExitStatus {
        let pid = self.pid(index);
        assert!(signal(pid, "TERM"), "node {} is gone", index + 1);
        let mut child = self.nodes[index].child.take().expect("it has a pid, so it runs");
        let status = wait_for_exit(&mut child, STOP_LIMIT);
        self.nodes[index].child = Some(child);
        // Ends a node that hangs; in any case it reserves the ports.
        self.kill(index);
        status.unwrap_or_else(|| panic!("node {} did not exit within {STOP_LIMIT:?}", index + 1))
    }

    /// Indexes of the nodes that run.
    pub fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|index| self.nodes[*index].child.is_some()).collect()
    }

    /// The status of a node and of its replicas.
    pub async fn status(&self, index: usize) -> Result<pb::StatusResponse, String> {
        status(&self.nodes[index].rpc).await
    }

    /// Waits until every range has as many replicas as it should, all of them having applied the
    /// same entries, and a leader that holds its lease.
    pub async fn wait_until_replicated(&self, limit: Duration) {
        self.wait_for_replicas(limit, 0).await;
    }

    /// Like [`Cluster::wait_until_replicated`], but lets replicas lag a little while clients write.
    pub async fn wait_until_replicated_under_load(&self, limit: Duration) {
        self.wait_for_replicas(limit, ENTRIES_APART_MAX).await;
    }

    async fn wait_for_replicas(&self, limit: Duration, apart_max: u64) {
        let wanted = self.nodes.len().min(self.replicas);
        wait_until_async("every range is fully replicated", limit, async || {
            let mut ranges = std::collections::BTreeMap::<u64, Vec<pb::RangeStatus>>::new();
            let running = self.running();
            for index in &running {
                let Ok(status) = self.status(*index).await else {
                    return false;
                };
                for range in status.ranges {
                    let id = range.descriptor.as_ref().map_or(0, |found| found.range_id);
                    ranges.entry(id).or_default().push(range);
                }
            }
            let wanted = wanted.min(running.len());
            !ranges.is_empty()
                && ranges.values().all(|replicas| is_whole(replicas, wanted, apart_max))
        })
        .await;
    }

    /// The running node that leads the range with the most applied entries.
    pub async fn leader_of_the_busiest_range(&self) -> usize {
        let mut best = (0, 0);
        for index in self.running() {
            let Ok(status) = self.status(index).await else {
                continue;
            };
            for range in status.ranges.iter().filter(|range| range.leader) {
                best = best.max((range.applied, index));
            }
        }
        best.1
    }

    /// Prints the end of each node's log.
    pub fn print_logs(&self) {
        for node in &self.nodes {
            print_tail(&node.name, &node.log());
        }
    }

    /// Resident memory of a node, in bytes.
    pub fn resident_bytes(&self, index: usize) -> u64 {
        resident_bytes(self.pid(index))
    }
}

fn is_whole(replicas: &[pb::RangeStatus], wanted: usize, apart_max: u64) -> bool {
    let furthest = replicas.iter().map(|range| range.applied).max().unwrap_or(0);
    let members = replicas.iter().filter_map(|range| range.descriptor.as_ref());
    // A learner is no part of a majority yet.
    let votes = |replica: &&pb::Replica| replica.role() == pb::ReplicaRole::Voter;
    replicas.len() >= wanted
        && replicas.iter().all(|range| range.applied + apart_max >= furthest)
        && replicas.iter().filter(|range| range.leader && range.lease).count() == 1
        && members.map(|range| range.replicas.iter().filter(votes).count()).max() >= Some(wanted)
}

/// Asks the node at `rpc_addr` for its status.
pub async fn status(rpc_addr: &str) -> Result<pb::StatusResponse, String> {
    let request = pb::node_request::Body::Status(pb::StatusRequest { ranges: true });
    match ask(rpc_addr, request).await? {
        pb::node_response::Body::Status(status) => Ok(status),
        _ => Err(String::from("no status in the reply")),
    }
}

/// Sends a request to the node at `rpc_addr`.
pub async fn ask(
    rpc_addr: &str,
    request: pb::node_request::Body,
) -> Result<pb::node_response::Body, String> {
    let call = pb::Call {
        node: Some(pb::NodeRequest { body: Some(request) }),
        timeout_ms: 5_000,
        known_format: quorate_proto::NEWEST_FORMAT,
        ..pb::Call::default()
    };
    let reply = RemoteNode::new(rpc_addr).call(call).await.map_err(|error| error.to_string())?;
    match reply.node.and_then(|node| node.body) {
        Some(pb::node_response::Body::Error(error)) => Err(error.message),
        Some(answer) => Ok(answer),
        None => Err(reply.error.map_or("the reply is empty".into(), |error| error.message)),
    }
}

/// Resident memory of a process, in bytes; 0 if it is gone.
pub fn resident_bytes(pid: u32) -> u64 {
    memory_bytes(pid, "VmRSS:")
}

/// Makes the allocations of a process fail beyond so many bytes, so that a fault in it does not
/// take the machine's memory.
pub fn cap_address_space(pid: u32, bytes: u64) {
    cap(pid, libc::RLIMIT_AS, bytes);
}

/// Lowers the limit of open files of a running process.
pub fn cap_open_files(pid: u32, files: u64) {
    cap(pid, libc::RLIMIT_NOFILE, files);
}

fn cap(pid: u32, resource: libc::__rlimit_resource_t, most: u64) {
    let limit = libc::rlimit { rlim_cur: most, rlim_max: most };
    #[expect(unsafe_code, reason = "the standard library cannot limit another process")]
    // SAFETY: the pointer is valid for the call, and the old limit is not asked for.
    let failed =
        unsafe { libc::prlimit(pid.cast_signed(), resource, &limit, std::ptr::null_mut()) };
    assert_eq!(failed, 0, "the limit is set");
}

/// Peak resident memory of a process, in bytes.
pub fn peak_resident_bytes(pid: u32) -> u64 {
    memory_bytes(pid, "VmHWM:")
}

fn memory_bytes(pid: u32, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap_or_default();
    line.split_whitespace().next().and_then(|kib| kib.parse::<u64>().ok()).unwrap_or(0) * 1024
}

/// Waits for an exit; `None` after the limit.
pub fn wait_for_exit(child: &mut Child, limit: Duration) -> Option<ExitStatus> {
    let began = Instant::now();
    while began.elapsed() < limit {
        if let Ok(Some(status)) = child.try_wait() {
            return Some(status);
        }
        pause();
    }
    None
}

impl Node {
    fn data_dir(&self) -> PathBuf {
        self.folder.join(&self.name)
    }

    fn log(&self) -> PathBuf {
        self.folder.join(format!("{}.log", self.name))
    }

    fn start(&mut self, role: &[String]) -> io::Result<()> {
        let offset = self.spawn(role)?;
        self.wait_until_serving(offset)
    }

    /// Starts the process; returns the offset in the log at which its output begins.
    fn spawn(&mut self, role: &[String]) -> io::Result<usize> {
        let log = OpenOptions::new().create(true).append(true).open(self.log())?;
        let offset = log.metadata()?.len() as usize;
        let mut command = Command::new(binary());
        command.arg("start").arg("--data-dir").arg(self.data_dir());
        command.args(["--sql-addr", &self.sql, "--rpc-addr", &self.rpc]);
        command.args(role).args(&self.args);
        command.env("QUORATE_DISK_RESERVE", RESERVE_BYTES).envs(self.env.iter().cloned());
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.child = Some(command.spawn()?);
        Ok(offset)
    }

    fn wait_until_serving(&mut self, offset: usize) -> io::Result<()> {
        let began = Instant::now();
        loop {
            let text = std::fs::read_to_string(self.log())?;
            let said = text.get(offset..).unwrap_or_default();
            if let (Some(sql), Some(rpc)) = (announced(said, "sql: "), announced(said, "rpc: ")) {
                self.sql = host_and_port(&sql);
                self.rpc = host_and_port(&rpc);
                return Ok(());
            }
            let child = self.child.as_mut().ok_or_else(|| io::Error::other("not started"))?;
            if let Some(status) = child.try_wait()? {
                self.child = None;
                return Err(io::Error::other(format!("it exited ({status}), saying:\n{said}")));
            }
            if began.elapsed() > START_LIMIT {
                let message = format!("it does not serve after {START_LIMIT:?}, saying:\n{said}");
                return Err(io::Error::other(message));
            }
            pause();
        }
    }

    /// Keeps the system from giving the ports to another test. The sockets do not listen, so
    /// connections are refused, and with `SO_REUSEADDR` the restarted node can bind beside them.
    fn reserve_ports(&mut self) {
        let reserve = |addr: &String| {
            let socket = TcpSocket::new_v4().ok()?;
            socket.set_reuseaddr(true).ok()?;
            socket.bind(addr.parse().ok()?).ok()?;
            Some(socket)
        };
        self.reserved = [&self.sql, &self.rpc].into_iter().filter_map(reserve).collect();
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().ok();
            child.wait().ok();
        }
    }
}

/// What follows the label on a whole line of its own.
fn announced(text: &str, label: &str) -> Option<String> {
    let end = text.rfind('\n')?;
    text[..end].lines().find_map(|line| line.strip_prefix(label)).map(|rest| rest.trim().to_owned())
}

/// `127.0.0.1:1` out of `127.0.0.1:1` or `postgres://user@127.0.0.1:1/database`.
fn host_and_port(address: &str) -> String {
    let rest = address.split("://").last().unwrap_or_default();
    let rest = rest.split('/').next().unwrap_or_default();
    rest.rsplit('@').next().unwrap_or_default().to_owned()
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            node.kill();
        }
        if std::thread::panicking() {
            self.print_logs();
        }
    }
}

fn print_tail(name: &str, log: &Path) {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let first = lines.len().saturating_sub(LOG_LINES_SHOWN);
    eprintln!("---- the end of {name}'s log ({} lines)", lines.len());
    for line in &lines[first..] {
        eprintln!("{line}");
    }
}

/// `quorate demo --no-shell`: a whole cluster in one process.
pub struct Demo {
    child: Child,
    url: String,
    folder: tempfile::TempDir,
}

impl Demo {
    /// Starts the demo for a test of SQL: with further arguments, long leases and paused moves.
    pub fn start(args: &[&str]) -> io::Result<Demo> {
        let demo = Demo::spawn(args, Some((long_leases::VARIABLE, "1")))?;
        let mut shell = Command::new(binary());
        let paused = shell.args(["sql", "-c", "PAUSE MOVES", demo.url()]).output()?;
        match paused.status.success() {
            true => Ok(demo),
            false => Err(io::Error::other(String::from_utf8_lossy(&paused.stderr))),
        }
    }

    /// Starts the demo as a user does.
    pub fn plain(args: &[&str]) -> io::Result<Demo> {
        Demo::spawn(args, None)
    }

    /// Starts the process, and waits for its connection URL.
    fn spawn(args: &[&str], variable: Option<(&str, &str)>) -> io::Result<Demo> {
        let folder = tempfile::Builder::new().prefix("quorate-demo-").tempdir()?;
        let log_path = folder.path().join("log");
        let log = File::create(&log_path)?;
        let mut command = Command::new(binary());
        // A demo that is killed cannot remove its data, so the data goes with the folder.
        command.args(["demo", "--no-shell"]).args(args).env("TMPDIR", folder.path()).envs(variable);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let mut demo = Demo { child: command.spawn()?, url: String::new(), folder };
        let began = Instant::now();
        loop {
            let said = demo.log();
            if let Some(rest) = announced(&said, "postgres://") {
                demo.url = format!("postgres://{rest}");
                return Ok(demo);
            }
            if let Some(status) = demo.child.try_wait()? {
                return Err(io::Error::other(format!("demo exited ({status}), saying:\n{said}")));
            }
            if began.elapsed() > START_LIMIT {
                return Err(io::Error::other(format!("demo does not serve, saying:\n{said}")));
            }
            pause();
        }
    }

    /// The connection URL that the demo printed.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The output of the demo.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn terminate(&mut self) -> ExitStatus {
        assert!(signal(self.child.id(), "TERM"), "the demo is gone");
        wait_for_exit(&mut self.child, STOP_LIMIT)
            .unwrap_or_else(|| panic!("the demo did not exit within {STOP_LIMIT:?}"))
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
        if std::thread::panicking() {
            print_tail("the demo", &self.folder.path().join("log"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_from_whole_lines_only() {
        let text = "noise\nsql: postgres://quorate@127.0.0.1:7/quorate\nrpc: 127.0.0.1:8";
        let sql = announced(text, "sql: ").unwrap();
        assert_eq!(host_and_port(&sql), "127.0.0.1:7");
        assert_eq!(announced(text, "rpc: "), None);
        assert_eq!(host_and_port("127.0.0.1:8"), "127.0.0.1:8");
    }

    #[test]
    fn a_range_is_whole_when_its_replicas_agree_and_one_leads() {
        let replica = |applied, leader| pb::RangeStatus {
            descriptor: Some(pb::RangeDescriptor {
                replicas: vec![pb::Replica::default(); 3],
                ..pb::RangeDescriptor::default()
            }),
            leader,
            lease: leader,
            applied,
            ..pb::RangeStatus::default()
        };
        let whole = [replica(5, false), replica(5, true), replica(5, false)];
        assert!(is_whole(&whole, 3, 0));
        assert!(!is_whole(&whole[..2], 3, 0));
        assert!(!is_whole(&[replica(5, false), replica(5, true), replica(4, false)], 3, 0));
        assert!(!is_whole(&[replica(5, false), replica(5, false), replica(5, false)], 3, 0));
        assert!(!is_whole(&[replica(5, true), replica(5, true), replica(5, false)], 3, 0));
    }

    #[test]
    fn our_own_memory_can_be_read() {
        assert!(resident_bytes(std::process::id()) > 100_000);
    }
}
