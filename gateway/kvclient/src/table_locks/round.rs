//! One attempt to get locks from all gateways (rule W6).

use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use quorate_catalog::ObjectId;
use quorate_proto::pb::{self, TableLockWait};
use quorate_proto::{NodeEpoch, NodeId};
use quorate_txn::injected_bugs::Bug;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::owner::{Owner, send, to_pb};
use super::queues::Request;
use super::{Grantors, LockHost};
use crate::config::{
    LOCK_LIST_TIMEOUT_UNRESPONSIVE, SILENT_GRANTOR_POLL, SILENT_GRANTOR_TIMEOUT,
    TABLE_LOCK_CALL_MARGIN, TABLE_LOCK_POLL,
};
use crate::{KvClient, errors, runtime};

/// Why an attempt has not got its locks.
pub(super) enum Obstacle {
    /// The tag is locked, and the requests do not wait.
    Busy(ObjectId),
    /// A gateway whose consent is needed does not answer, or has an epoch that lacks its fence.
    Silent(NodeId),
    /// The lease or the gateways are not those that an attempt at all gateways at once expected.
    Unexpected,
    Failed(SqlError),
}

impl From<SqlError> for Obstacle {
    fn from(error: SqlError) -> Self {
        Self::Failed(error)
    }
}

/// The requests of one attempt.
pub(super) struct Round<'a> {
    pub owner: &'a std::sync::Arc<Owner>,
    pub requests: Vec<Request>,
    pub wait: TableLockWait,
    pub who: &'a pb::LockOwner,
    pub sequence: u64,
    /// The locks last with a lease, and every gateway must grant them or be fenced off.
    pub is_guarded: bool,
    /// All gateways are asked at once. Such requests never queue, so they need no order.
    pub is_at_once: bool,
}

impl Round<'_> {
    /// Asks the gateways until each has satisfied the requests.
    pub async fn run(&self) -> Result<(), Obstacle> {
        if self.requests.iter().all(|request| request.mode.is_weak()) {
            return self.ask(None, &[]).await.map(drop);
        }
        self.owner.keep();
        if self.is_at_once {
            return self.run_at_once().await;
        }
        let kv = &self.owner.kv;
        let (this_node, known) =
            (kv.sender().connector().this_node(), kv.sender().connector().nodes());
        let (mut nodes, listed) = match kv.table_locks.host().filter(|_| self.is_guarded) {
            Some(host) => {
                let grantors = self.grantors(&*host).await?;
                if let Some(node) = awaited_fence(&grantors).filter(|_| self.needs_consent()) {
                    return Err(Obstacle::Silent(node));
                }
                let Grantors { members, missed, epochs, .. } = grantors;
                if !missed.is_empty() {
                    let strong = self.requests.iter().filter(|request| !request.mode.is_weak());
                    let tables = Vec::from_iter(strong.map(|request| request.tag));
                    host.fence_missed(&missed, &tables).await?;
                }
                (members, epochs)
            }
            None => (known.into_iter().collect(), Vec::new()),
        };
        nodes.extend(this_node);
        // `None` stands for this gateway.
        let gateways = nodes.into_iter().map(|node| Some(node).filter(|id| Some(*id) != this_node));
        let mut gateways = gateways.chain(this_node.is_none().then_some(None));
        while let Some(first) = gateways.next()
            && !self.ask(first, &listed).await?
        {}
        try_join_all(gateways.map(|gateway| self.ask(gateway, &listed))).await.map(drop)
    }

    /// Asks the gateways that were the grantors last time, and checks meanwhile that they still
    /// are, and that the lease exists.
    async fn run_at_once(&self) -> Result<(), Obstacle> {
        let (owner, kv) = (self.owner, &self.owner.kv);
        let Some(host) = kv.table_locks.host().filter(|_| self.is_guarded) else {
            return self.ask_all(kv.sender().connector().nodes(), &[]).await;
        };
        let (expected, in_use) = (host.last_members(), owner.state.lock().lease.clone());
        let is_member =
            kv.sender().connector().this_node().is_none_or(|node| expected.contains(&node));
        let lease = in_use.clone().or_else(|| kv.table_locks.leases.written(kv.epochs().newest()));
        let lease = lease.filter(|_| is_member).ok_or(Obstacle::Unexpected)?;
        owner.use_lease(lease.clone());
        let known = kv.epochs().states();
        let confirmed = async {
            let (exists, grantors) = futures::try_join!(kv.has_lease(&lease), host.grantors())?;
            let is_settled = awaited_fence(&grantors).is_none() && grantors.missed.is_empty();
            let is_same = |node: &NodeId| begun(&known, *node) == begun(&grantors.epochs, *node);
            let is_expected = exists
                && grantors.members == expected
                && expected.iter().all(is_same)
                && is_settled;
            is_expected.then_some(()).ok_or(Obstacle::Unexpected)
        };
        let granted = futures::try_join!(self.ask_all(expected.iter().copied(), &known), confirmed);
        if granted.is_err() && in_use.is_none() {
            owner.leave_lease(&mut owner.state.lock());
        }
        granted.map(drop)
    }

    /// Asks this gateway, which needs no call, and then those of these nodes together.
    async fn ask_all(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
        listed: &[pb::EpochState],
    ) -> Result<(), Obstacle> {
        let this_node = self.owner.kv.sender().connector().this_node();
        let mut others = Vec::from_iter(nodes);
        others.retain(|node| Some(*node) != this_node);
        self.ask(None, listed).await?;
        try_join_all(others.into_iter().map(|node| self.ask(Some(node), listed))).await.map(drop)
    }

    fn needs_consent(&self) -> bool {
        self.is_guarded && !Bug::SilenceTakenForConsent.is_injected()
    }

    /// Gives the session a lease, and lists the gateways when its row is written. One that starts
    /// or returns later finds that row.
    async fn grantors(&self, host: &dyn LockHost) -> SqlResult<Grantors> {
        let (owner, kv) = (self.owner, &self.owner.kv);
        let in_use = owner.state.lock().lease.clone();
        let mut lease =
            in_use.clone().or_else(|| kv.table_locks.leases.written(kv.epochs().newest()));
        let (lease, grantors) = loop {
            if let Some(known) = &lease {
                let (exists, grantors) = futures::try_join!(kv.has_lease(known), host.grantors())?;
                match (exists, &in_use) {
                    (true, _) => break (known.clone(), grantors),
                    (false, Some(_)) => return Err(errors::table_lock_lost()),
                    (false, None) => {}
                }
            }
            lease = Some(kv.replace_lease(lease.as_ref()).await?);
        };
        owner.use_lease(lease);
        Ok(grantors)
    }

    /// Asks one gateway. Returns whether it has answered. Its consent counts only for the epoch
    /// that is `listed`: the process of another one may not know the commits of that one.
    async fn ask(
        &self,
        gateway: Option<NodeId>,
        listed: &[pb::EpochState],
    ) -> Result<bool, Obstacle> {
        let (Self { requests, wait, who, .. }, service) = (self, &self.owner.kv.table_locks);
        loop {
            let busy = match gateway {
                None => service.serve(requests, (*wait, who), TABLE_LOCK_POLL, None).await,
                Some(node) => match Box::pin(self.ask_node(node)).await {
                    Some(answer) if self.needs_consent() && !speaks_for(&answer, listed, node) => {
                        return Err(Obstacle::Silent(node));
                    }
                    Some(answer) => answer.busy.map(ObjectId),
                    None if self.needs_consent() => return Err(Obstacle::Silent(node)),
                    None => return Ok(false),
                },
            };
            match busy {
                None => return Ok(true),
                Some(tag) if *wait == TableLockWait::Try => return Err(Obstacle::Busy(tag)),
                Some(_) => {}
            }
        }
    }

    async fn ask_node(&self, node: NodeId) -> Option<pb::TableLocksResponse> {
        let kv = &self.owner.kv;
        let silent = &kv.lock_owners.silent;
        let (poll, margin) = match silent.is(node) && !self.needs_consent() {
            true => (Duration::ZERO, LOCK_LIST_TIMEOUT_UNRESPONSIVE),
            false => (TABLE_LOCK_POLL, TABLE_LOCK_CALL_MARGIN),
        };
        let strong = self.requests.iter().filter(|request| !request.mode.is_weak());
        let lease: Option<Bytes> = self.owner.state.lock().lease.clone();
        let request = pb::TableLocksRequest {
            owner: Some(self.owner.in_epoch(self.who.clone())),
            sequence: self.sequence,
            wanted: strong
                .map(|request| to_pb((request.tag, request.mode), request.held))
                .collect(),
            wait: self.wait.into(),
            wait_ms: u32::try_from(poll.as_millis()).unwrap_or(u32::MAX),
            lease: lease.unwrap_or_default(),
            catalog_version: kv.table_locks.catalog_version(),
            ..pb::TableLocksRequest::default()
        };
        let answer = send(kv, node, request, poll + margin).await;
        match answer {
            Some(_) => silent.ended(node, true),
            None => silent.note(node),
        }
        // The transactions of an epoch that has ended are not waited for, although their node
        // still answers, as with a hung disk.
        answer.filter(|answer| !kv.epochs().has_ended(NodeEpoch::new(node, answer.epoch)))
    }
}

fn row_of(rows: &[pb::EpochState], node: NodeId) -> Option<&pb::EpochState> {
    rows.iter().find(|row| row.node_id == node.0)
}

/// The number of a node's last epoch; 0 before its first.
fn begun(rows: &[pb::EpochState], node: NodeId) -> u64 {
    row_of(rows, node).map_or(0, |row| row.begun)
}

/// Whether an answer is that of the listed epoch of a node.
fn speaks_for(answer: &pb::TableLocksResponse, listed: &[pb::EpochState], node: NodeId) -> bool {
    answer.epoch == begun(listed, node) || Bug::EarlierEpochUnfenced.is_injected()
}

/// A node with commits that may still be applied, and that no gateway answers for.
fn awaited_fence(grantors: &Grantors) -> Option<NodeId> {
    let ended = grantors.epochs.iter().find(|row| row.needs_fence());
    let ended = ended.filter(|_| !Bug::EarlierEpochUnfenced.is_injected());
    ended.map(|row| NodeId(row.node_id)).or(grantors.removed.first().copied())
}

/// Begins to fence off a silent gateway that has no epoch. An epoch ends by itself.
pub(super) fn give_up_on(kv: &KvClient, node: NodeId) {
    let has_no_epoch = kv.epochs().state(node).is_none_or(|row| row.is_before_epochs());
    kv.table_locks
        .host()
        .filter(|_| has_no_epoch)
        .into_iter()
        .for_each(|host| host.begin_fence(node));
}

/// Waits until a gateway answers for its epoch or has none any more, and its earlier ones are
/// fenced.
///
/// # Errors
/// `57P03` if that does not happen in time.
pub(super) async fn wait_for_grantor(kv: &KvClient, node: NodeId) -> SqlResult<()> {
    let Some(host) = kv.table_locks.host() else { return Ok(()) };
    let ends = kv.clock().monotonic() + SILENT_GRANTOR_TIMEOUT;
    let mut changes = kv.epochs().changes();
    while kv.clock().monotonic() < ends {
        runtime::within(SILENT_GRANTOR_POLL, changes.changed()).await;
        let Grantors { members, removed, epochs, .. } = host.grantors().await?;
        if row_of(&epochs, node).is_some_and(pb::EpochState::needs_fence) {
            return host.fence(node).await;
        }
        let probe = pb::TableLocksRequest::default();
        let is_over = match members.contains(&node) {
            true => {
                let answer = send(kv, node, probe, TABLE_LOCK_POLL).await;
                answer.is_some_and(|answer| speaks_for(&answer, &epochs, node))
            }
            false => !removed.contains(&node),
        };
        if is_over {
            return Ok(());
        }
        give_up_on(kv, node);
    }
    let message = format!("node {} does not answer, and cannot be fenced off", node.0);
    Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message)
        .with_detail("Its sessions may still write the table.")
        .with_hint("Repair its connection to this node, or stop it."))
}
