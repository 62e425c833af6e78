//! A node that has no cluster yet. It waits for one among its seeds, or creates it on request
//! (rule N7).
//!
//! # Invariants
//! * A node creates a cluster only if it is one of its own seeds, and if every other seed has said,
//!   since this node was taken, that it has the same seeds, no cluster, and is not taken.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use parking_lot::Mutex;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::{CallError, NEWEST_FORMAT, NodeService, RemoteNode, pb};
use tokio::sync::watch;
use tokio::time::Instant;

use super::config::{JOIN_TIMEOUT, LIVE_FOR, SEEDS_ASKED_EVERY};
use super::open_error::OpenError;
use super::{data_dir, runtime};
use crate::range::errors;

/// How long a seed may take to answer, with the connection.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);

/// How a node gets its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Entry {
    Join,
    Create,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// The folder has not been looked at, or belongs to a node.
    Unused,
    Waiting,
    /// The node asks its seeds whether it may create the cluster.
    Claiming,
    Decided(Entry),
}

/// What a seed says about itself.
enum Seed {
    Member,
    Newcomer(pb::Newcomer),
    Silent(String),
}

/// The part of a process that answers other nodes until it has a cluster.
pub struct Newcomer {
    process: u64,
    /// Sorted by address.
    seeds: Vec<(String, Arc<dyn NodeService>)>,
    state: watch::Sender<State>,
    /// When a node of some cluster last called.
    called_at: Mutex<Option<Instant>>,
}

/// Ends a claim that was not decided, also if its caller has gone.
struct Claim<'a>(&'a Newcomer);

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.change(State::Claiming, State::Waiting);
    }
}

async fn probe(seed: &dyn NodeService) -> Seed {
    let reply = tokio::time::timeout(ASK_TIMEOUT, data_dir::ask(seed)).await;
    match reply.unwrap_or_else(|_| Err(String::from("no answer in time"))) {
        Ok(pb::Reply {
            node: Some(pb::NodeResponse { body: Some(Answer::Newcomer(newcomer)) }),
            ..
        }) => Seed::Newcomer(newcomer),
        Ok(_) => Seed::Member,
        Err(why) => Seed::Silent(why),
    }
}

impl Newcomer {
    /// For a node with these addresses in `--join`.
    pub fn new(seeds: &[String]) -> Arc<Self> {
        let reach = |addr: &String| (addr.clone(), Arc::new(RemoteNode::new(addr.clone())) as _);
        Self::among(runtime::seed(None), seeds.iter().map(reach).collect())
    }

    pub(super) fn among(process: u64, mut seeds: Vec<(String, Arc<dyn NodeService>)>) -> Arc<Self> {
        seeds.sort_by(|one, other| one.0.cmp(&other.0));
        seeds.dedup_by(|one, other| one.0 == other.0);
        let state = watch::Sender::new(State::Unused);
        Arc::new(Self { process, seeds, state, called_at: Mutex::default() })
    }

    /// Completes when the node has found its folder empty.
    pub async fn waits(&self) {
        // The sender lives as long as `self`.
        let _ = self.state.subscribe().wait_for(|state| *state != State::Unused).await;
    }

    /// Whether this process has created its cluster.
    pub fn has_created(&self) -> bool {
        *self.state.borrow() == State::Decided(Entry::Create)
    }

    fn change(&self, from: State, to: State) -> bool {
        self.state.send_if_modified(|state| {
            let is_due = *state == from;
            if is_due {
                *state = to;
            }
            is_due
        })
    }

    async fn probe_all(&self) -> Vec<(&str, Seed)> {
        join_all(self.seeds.iter().map(async |(addr, seed)| (&**addr, probe(&**seed).await))).await
    }

    /// Waits until a seed has a cluster, or this node shall create one.
    ///
    /// # Errors
    /// [`OpenError::NotJoined`] if no seed answers for a while: the addresses may be wrong.
    pub(super) async fn entry(&self) -> Result<Entry, OpenError> {
        self.change(State::Unused, State::Waiting);
        let mut answered_at = Instant::now();
        let mut has_logged = false;
        let mut has_logged_silence = false;
        loop {
            if let State::Decided(entry) = *self.state.borrow() {
                return Ok(entry);
            }
            let mut whys = Vec::new();
            let mut has_member = false;
            for (addr, seed) in self.probe_all().await {
                match seed {
                    Seed::Member => has_member = true,
                    Seed::Newcomer(_) => answered_at = Instant::now(),
                    Seed::Silent(why) => whys.push(format!("{addr}: {why}")),
                }
            }
            if has_member && self.change(State::Waiting, State::Decided(Entry::Join)) {
                continue;
            }
            if whys.len() == self.seeds.len() && answered_at.elapsed() >= JOIN_TIMEOUT {
                return Err(OpenError::NotJoined(whys.join("; ")));
            }
            if whys.len() == self.seeds.len() && !std::mem::replace(&mut has_logged_silence, true) {
                tracing::warn!(why = %whys.join("; "), "waits until a node of --join answers");
            }
            if whys.len() < self.seeds.len() && !std::mem::replace(&mut has_logged, true) {
                tracing::warn!("no node of --join has a cluster yet; `quorate init` creates one");
            }
            tokio::time::sleep(SEEDS_ASKED_EVERY).await;
        }
    }

    fn describe(&self) -> pb::Newcomer {
        pb::Newcomer {
            process: self.process,
            seeds: self.seeds.iter().map(|(addr, _)| addr.clone()).collect(),
            is_taken: *self.state.borrow() != State::Waiting,
            is_called: self.called_at.lock().is_some_and(|at| at.elapsed() < LIVE_FOR),
        }
    }

    /// Decides to create the cluster. Returns `false` if this node is none of its seeds.
    async fn claim(&self) -> Result<bool, String> {
        if !self.change(State::Waiting, State::Claiming) {
            return Err(String::from("the node is creating or joining a cluster"));
        }
        let _claim = Claim(self);
        let seeds = self.describe().seeds;
        let mut is_seed = false;
        for (addr, seed) in self.probe_all().await {
            let why = match seed {
                Seed::Member => String::from("has a cluster already"),
                Seed::Silent(why) => format!("does not answer, and may have a cluster ({why})"),
                Seed::Newcomer(other) if other.is_called => {
                    String::from("is being called by a node that has a cluster")
                }
                Seed::Newcomer(other) if other.process == self.process => {
                    is_seed = true;
                    continue;
                }
                Seed::Newcomer(other) if other.seeds != seeds => {
                    String::from("has another --join; give all nodes the same")
                }
                Seed::Newcomer(other) if other.is_taken => {
                    String::from("is creating or joining a cluster")
                }
                Seed::Newcomer(_) => continue,
            };
            return Err(format!("the node at {addr} {why}"));
        }
        Ok(is_seed && self.change(State::Claiming, State::Decided(Entry::Create)))
    }

    /// Creates the cluster, or passes the request on to a seed.
    async fn init(&self, call: pb::Call) -> Result<pb::Reply, String> {
        if self.claim().await? {
            return Ok(reply(Some(self.describe()), None));
        }
        match self.seeds.first().filter(|_| !call.direct) {
            Some((_, seed)) => {
                let passed_on = seed.call(pb::Call { direct: true, ..call }).await;
                passed_on.map_err(|error| error.to_string())
            }
            None => Err(String::from("--join does not lead to the nodes that it names")),
        }
    }
}

fn reply(newcomer: Option<pb::Newcomer>, refusal: Option<String>) -> pb::Reply {
    pb::Reply {
        node: newcomer.map(|newcomer| pb::NodeResponse { body: Some(Answer::Newcomer(newcomer)) }),
        error: refusal.map(errors::unavailable),
        known_format: NEWEST_FORMAT,
        ..pb::Reply::default()
    }
}

#[async_trait]
impl NodeService for Newcomer {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        if !call.cluster_id.is_empty() {
            *self.called_at.lock() = Some(Instant::now());
        }
        let refusal = Some(String::from("it has no cluster yet; `quorate init` creates one"));
        Ok(match call.node.as_ref().and_then(|request| request.body.as_ref()) {
            Some(Ask::Init(_)) => {
                self.init(call).await.unwrap_or_else(|why| reply(None, Some(why)))
            }
            Some(Ask::Status(_)) => reply(Some(self.describe()), refusal),
            _ => reply(None, refusal),
        })
    }
}
