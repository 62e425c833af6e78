//! A cluster that the verification starts on this machine, and the faults that it injects there.

mod process;

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::ValueEnum;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng as _, SeedableRng as _};
use rustix::process::Signal;

use self::process::{Node, quorate};
use super::clients::Shared;
use crate::db::connect;
use crate::error::BenchError;
use crate::runtime::{now, pause};
use crate::server::Server;

/// How long the ranges may take to get their replicas, while no fault is injected.
const REPAIR_LIMIT: Duration = Duration::from_secs(300);
/// How often the cluster is looked at.
const POLL: Duration = Duration::from_millis(250);
/// The seconds for which a node is down or paused. They lie on both sides of its leases.
const SHORT_S: [u64; 4] = [3, 6, 12, 25];
/// The seconds of a long pause. The longest outlasts every timeout but that of a dead node.
const LONG_S: [u64; 3] = [35, 70, 130];

/// What happens to the nodes.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A node is killed, and starts again after up to 25 s
    Kill,
    /// A node pauses for up to 25 s
    Pause,
    /// A node pauses for up to 130 s
    LongPause,
    /// A node is stopped gracefully, and starts again
    Restart,
    /// All nodes are killed at once, and start again
    KillAll,
    /// A node pauses, and another is killed just before it resumes
    PauseAndKill,
    /// A node is killed, and starts again with an empty directory
    Empty,
    /// Nothing happens
    None,
}

/// The nodes, with a new folder for their data and their logs.
pub struct Nodes {
    /// Declared first, so that the processes end before the folder is removed.
    nodes: Vec<Node>,
    folder: tempfile::TempDir,
    servers: Vec<Server>,
    /// The `--join` of all nodes.
    join: String,
    findings: Vec<String>,
}

fn failed(error: io::Error) -> BenchError {
    BenchError::Usage(format!("cannot run the nodes: {error}"))
}

impl Nodes {
    /// Starts a cluster, and waits until it is whole. Its folder is made in `parent`.
    pub async fn start(count: u32, parent: Option<&Path>) -> Result<Self, BenchError> {
        let parent = parent.map_or_else(std::env::temp_dir, PathBuf::from);
        let mut cluster = Self::create(count, &parent).map_err(failed)?;
        cluster.keep_folder(true);
        eprintln!("the nodes have their data and their logs in {}", cluster.folder().display());
        let mut init = quorate().map_err(failed)?;
        init.args(["init", "--rpc-addr", cluster.nodes[0].rpc_addr()]);
        let init = tokio::process::Command::from(init).kill_on_drop(true).output().await;
        let init = init.map_err(failed)?;
        if init.status.success() {
            cluster.wait_until_whole().await;
        } else {
            cluster.findings.push(String::from_utf8_lossy(&init.stderr).trim().to_owned());
        }
        if cluster.findings.is_empty() {
            return Ok(cluster);
        }
        Err(failed(io::Error::other(cluster.findings.join("; "))))
    }

    fn create(count: u32, parent: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(parent)?;
        let parent = parent.canonicalize()?;
        let folder = tempfile::Builder::new().prefix("quorate-verify-").tempdir_in(parent)?;
        let nodes = (1..=count).map(|number| Node::new(folder.path(), number));
        let mut nodes = nodes.collect::<io::Result<Vec<_>>>()?;
        let join = Vec::from_iter(nodes.iter().map(Node::rpc_addr)).join(",");
        let servers = nodes.iter().map(|node| Server::unencrypted(&node.url()));
        let servers = servers.collect::<Result<_, _>>().map_err(io::Error::other)?;
        nodes.iter_mut().try_for_each(|node| node.start(&join))?;
        Ok(Self { nodes, folder, servers, join, findings: Vec::new() })
    }

    /// The folder with the data and the logs.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Decides whether the folder stays when the nodes are dropped.
    pub fn keep_folder(&mut self, keeps: bool) {
        self.folder.disable_cleanup(keeps);
    }

    /// The nodes as their clients see them.
    pub fn servers(&self) -> Vec<Server> {
        self.servers.clone()
    }

    /// What the nodes must not have done: ended by themselves, panicked, or not recovered.
    pub fn findings(&mut self) -> Vec<String> {
        self.note_ends();
        let panic = |node: &Node| Some(format!("{} {}", node.name, node.panic()?));
        self.findings.iter().cloned().chain(self.nodes.iter().filter_map(panic)).collect()
    }

    fn note_ends(&mut self) {
        for node in &mut self.nodes {
            if let Some(status) = node.take_own_end() {
                self.findings.push(format!("{} has ended by itself ({status})", node.name));
            }
        }
    }

    /// Waits until all nodes serve and every range has its replicas, or records why not.
    async fn wait_until_whole(&mut self) {
        const IS_WHOLE: &str = "SELECT bool_and(state = 'ok' AND replicas LIKE '%,%,%')
            FROM (SHOW RANGES)";
        let is_whole_at = async |server: &Server| {
            let Ok(client) = connect(server).await else { return false };
            let row = client.query_one(IS_WHOLE, &[]).await;
            row.is_ok_and(|row| row.try_get::<_, bool>(0).unwrap_or(false))
        };
        let ends = now() + REPAIR_LIMIT;
        loop {
            self.note_ends();
            let all = futures::future::join_all(self.servers.iter().map(&is_whole_at));
            let answers = tokio::time::timeout_at(ends.into(), all).await;
            if !self.findings.is_empty() || answers.is_ok_and(|all| !all.contains(&false)) {
                return;
            } else if now() >= ends {
                let limit = REPAIR_LIMIT.as_secs();
                self.findings.push(format!("the cluster is not whole after {limit} s of calm"));
            }
            pause(POLL).await;
        }
    }

    /// Injects faults until the clients stop, at least one, and then waits for the cluster to
    /// recover. Each kind occurs once before any occurs again. Ends early at a finding.
    pub async fn disturb(
        &mut self,
        faults: &[Fault],
        seed: u64,
        clients: &Shared,
    ) -> Result<(), BenchError> {
        let began = now();
        let mut rng = StdRng::seed_from_u64(seed);
        let mut coming = Vec::new();
        let mut is_first = true;
        while self.findings.is_empty() {
            let ends = now() + Duration::from_secs(rng.random_range(8..=30));
            while now() < ends && !clients.stopped() {
                pause(POLL).await;
            }
            self.note_ends();
            let is_over = !std::mem::take(&mut is_first) && clients.stopped();
            if is_over || clients.has_found() || !self.findings.is_empty() {
                break;
            }
            if coming.is_empty() {
                coming = faults.to_vec();
                coming.shuffle(&mut rng);
            }
            let fault = coming.pop().unwrap_or(Fault::None);
            self.inject(fault, &mut rng, began).await.map_err(failed)?;
        }
        self.wait_until_whole().await;
        Ok(())
    }

    async fn inject(&mut self, fault: Fault, rng: &mut StdRng, began: Instant) -> io::Result<()> {
        let count = self.nodes.len();
        let victim = rng.random_range(0..count);
        let other = (victim + rng.random_range(1..count)) % count;
        let lengths = if fault == Fault::LongPause { &LONG_S[..] } else { &SHORT_S[..] };
        let seconds = lengths.choose(rng).copied().unwrap_or_default();
        let length = Duration::from_secs(seconds);
        let say = |text: &str| eprintln!("{:>4} s: {text}", (now() - began).as_secs());
        let name = self.nodes[victim].name.clone();
        match fault {
            Fault::None => {}
            Fault::Kill => {
                say(&format!("{name} is killed for {seconds} s"));
                self.nodes[victim].kill();
                pause(length).await;
                self.nodes[victim].start(&self.join)?;
            }
            Fault::Pause | Fault::LongPause | Fault::PauseAndKill => {
                say(&format!("{name} pauses for {seconds} s"));
                self.nodes[victim].signal(Signal::STOP)?;
                pause(length).await;
                if fault == Fault::PauseAndKill {
                    self.note_ends();
                    say(&format!("{} is killed for {} s", self.nodes[other].name, SHORT_S[0]));
                    self.nodes[other].kill();
                }
                self.nodes[victim].signal(Signal::CONT)?;
                if fault == Fault::PauseAndKill {
                    pause(Duration::from_secs(SHORT_S[0])).await;
                    self.nodes[other].start(&self.join)?;
                }
            }
            Fault::Restart => {
                say(&format!("{name} restarts"));
                if !self.nodes[victim].stop().await? {
                    self.findings.push(format!("{name} does not stop cleanly after SIGTERM"));
                }
                self.nodes[victim].start(&self.join)?;
            }
            Fault::KillAll => {
                say("all nodes are killed");
                self.nodes.iter_mut().for_each(Node::kill);
                self.nodes.iter_mut().try_for_each(|node| node.start(&self.join))?;
            }
            Fault::Empty => {
                // Otherwise a range could lose its majority for good.
                self.wait_until_whole().await;
                if self.findings.is_empty() {
                    say(&format!("{name} is emptied"));
                    self.nodes[victim].kill();
                    self.nodes[victim].empty()?;
                    self.nodes[victim].start(&self.join)?;
                    self.wait_until_whole().await;
                }
            }
        }
        Ok(())
    }
}
