//! Background tasks: duties that a gateway does in rounds, with a pause between them.
//!
//! A task runs on every node, or on the one that has its [`Claim`]. Any node takes over the claims
//! of a liveness epoch that has ended. Their owner may still run, but its commits then fail (rule
//! J1).

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_kvclient::claims::{self, Claim};
use quorate_kvclient::retry::retrying;
use quorate_kvclient::{KvClient, Txn, runtime};
use quorate_planner::error::{SqlError, SqlResult};
use quorate_proto::epochs::NotValid;
use quorate_proto::{NodeId, pb};
use tokio::sync::watch;

use crate::before_epochs;
use crate::cluster::Cluster;
use crate::jobs::{CURRENT, Jobs};

/// The log has a warning when a task has failed so many times in a row.
const FAILURES_WARNED: u32 = 3;

/// One round of a task. Its state starts anew with each claim.
pub type Round<C, S> = for<'a> fn(&'a Arc<C>, &'a mut S) -> BoxFuture<'a, SqlResult<()>>;

/// Where a task runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// For work on what a node has in memory.
    EveryNode,
    /// For work on behalf of the cluster.
    OneNode,
}

/// A background task.
#[derive(Debug, Clone, Copy)]
pub struct Task {
    /// The number in `SHOW JOBS`.
    pub id: u64,
    /// The description in `SHOW JOBS`, and the name of its claim.
    pub name: &'static str,
    /// Where it runs.
    pub place: Place,
    /// The pause between two rounds. It ends early when an epoch begins or ends.
    pub interval: Duration,
}

/// The tasks that this node owns.
type Owned = BTreeMap<&'static str, Claim>;

/// Runs the tasks of one gateway.
pub struct Tasks {
    kv: Arc<KvClient>,
    cluster: Arc<Cluster>,
    jobs: Arc<Jobs>,
    /// The tasks that need a claim.
    wanted: Mutex<Vec<&'static str>>,
    owned: watch::Sender<Owned>,
}

impl Tasks {
    /// Creates the service of one gateway.
    pub fn new(kv: &Arc<KvClient>, cluster: &Arc<Cluster>, jobs: &Arc<Jobs>) -> Self {
        let (wanted, owned) = Default::default();
        Self { kv: kv.clone(), cluster: cluster.clone(), jobs: jobs.clone(), wanted, owned }
    }

    fn node(&self) -> NodeId {
        self.cluster.connector().this_node().unwrap_or(NodeId(1))
    }

    /// Learns which tasks this node still owns, and takes those without a live owner.
    pub async fn claim(&self) -> SqlResult<()> {
        let epochs = self.kv.epochs();
        let is_kept = |claim: &Claim| {
            claim.holder.is_none() || epochs.admit_until(claim.holder) != Err(NotValid::Ended)
        };
        self.owned.send_modify(|owned| owned.retain(|_, claim| is_kept(claim)));
        if epochs.current().is_none() {
            return Ok(());
        }
        let names = &self.wanted.lock().clone();
        let owned = retrying(|| self.take_free(names)).await?;
        self.owned.send_replace(owned);
        Ok(())
    }

    async fn take_free(&self, names: &[&'static str]) -> SqlResult<Owned> {
        let txn = Txn::begin(self.kv.clone(), true);
        let stored = Claim::all(&txn).await?;
        let mut owned = Owned::new();
        let before = self.owned.borrow().clone();
        for (name, claim) in before {
            if let Some(row) = stored.get(name).filter(|row| row.epoch == claim.epoch) {
                // Rule E11: a claim from before epochs moves into the first one.
                let moves = row.holder.is_none() && !self.kv.epochs().newest().is_none();
                owned.insert(name, if moves { row.store(&txn)? } else { row.clone() });
            }
        }
        let node = self.node();
        let is_old = |name: &&str| stored.get(*name).is_some_and(|last| last.holder.is_none());
        let loads = match names.iter().any(is_old) {
            true => self.cluster.report().await?.loads,
            false => Vec::new(),
        };
        let is_free = |last: &Claim| match last.holder.is_none() {
            // It is from before a restart, or its commit had an unknown outcome.
            _ if last.node == node => true,
            true => before_epochs::may_take_task(&loads, node, last.node),
            false => self.kv.epochs().has_ended(last.holder),
        };
        for name in names {
            let last = stored.get(*name);
            if last.is_none_or(is_free) && !owned.contains_key(name) {
                owned.insert(name, Claim::take(&txn, name, last, node)?);
            }
        }
        txn.commit_writes().await.map(|()| owned)
    }

    /// Makes the rounds of a task whenever it belongs here. Never returns.
    pub async fn keep<C, S: Default>(&self, task: Task, context: &Arc<C>, round: Round<C, S>) {
        let Task { id: job_id, name, place, interval } = task;
        let is_shared = place == Place::EveryNode;
        self.wanted.lock().extend((!is_shared).then_some(name));
        let mut owned = self.owned.subscribe();
        let mut changes = self.kv.epochs().changes();
        loop {
            drop(owned.wait_for(|owned| is_shared || owned.contains_key(name)).await);
            let claim = owned.borrow().get(name).cloned();
            let owner = if is_shared { 0 } else { self.node().0 };
            let listed = pb::Job { job_id, description: name.into(), ..pb::Job::default() };
            let job = self.jobs.add_task(pb::Job { node_id: owner, ..listed });
            let mut state = S::default();
            let mut failures = 0;
            let is_same = |of: &Claim| claim.as_ref().is_some_and(|claim| claim.epoch == of.epoch);
            while is_shared || owned.borrow().get(name).is_some_and(is_same) {
                changes.mark_unchanged();
                let work = claims::under(claim.clone(), round(context, &mut state));
                let done = AssertUnwindSafe(CURRENT.scope(job.clone(), work)).catch_unwind().await;
                let error = done.unwrap_or_else(|_| Err(SqlError::internal("it panicked"))).err();
                failures = if error.is_some() { failures + 1 } else { 0 };
                if let Some(error) = error.as_ref().filter(|_| failures == FAILURES_WARNED) {
                    let code = error.sqlstate.code();
                    tracing::warn!(task = name, code, "a task keeps failing; see SHOW JOBS");
                }
                job.send_modify(|job| {
                    job.node_id = if error.is_some() { self.node().0 } else { owner };
                    job.error = error.map(|error| error.message.clone()).unwrap_or_default();
                    job.phase.clear();
                });
                runtime::within(interval, changes.changed()).await;
            }
        }
    }
}
