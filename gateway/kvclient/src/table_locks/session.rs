//! The table locks of a session.
//!
//! # Invariants
//! * Every lock that the session may hold or wait for at a gateway is in `held` or `pending`, so
//!   all are released wherever a statement is interrupted.
//! * Each change of the strong locks has a new sequence number. While there are any, the other
//!   gateways get the complete list at intervals.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use parking_lot::Mutex;
use quorate_catalog::ObjectId;
use quorate_proto::NodeId;
use quorate_proto::pb::{self, TableLockWait, node_request, node_response};
use quorate_syntax::table_modes::{TableMode, TableModes};
use quorate_txn::config::LOCK_KEEP_INTERVAL;
use quorate_txn::injected_bugs::Bug;
use quorate_types::error::{SqlError, SqlState};
use quorate_types::watchdog::Interrupt;

use super::TableLock;
use super::queues::Request;
use crate::advisory_keys::row_of_table;
use crate::config::{
    LOCK_LIST_TIMEOUT_UNRESPONSIVE, LOCK_RELEASE_TIMEOUT, POLITE_ATTEMPT_MAX, POLITE_ATTEMPT_MIN,
    TABLE_LOCK_CALL_MARGIN, TABLE_LOCK_INTERRUPT_INTERVAL, TABLE_LOCK_POLL, TABLE_LOCK_YIELD,
};
use crate::deadlocks::can_yield;
use crate::locks::{Locks, until};
use crate::releases::Releases;
use crate::statement_info::StatementInfo;
use crate::{KvClient, errors, runtime};

#[derive(Debug, Default)]
struct State {
    held: BTreeMap<ObjectId, TableModes>,
    /// The held locks in order of acquisition, for rolling back to a savepoint.
    order: Vec<TableLock>,
    /// The locks that are being acquired.
    pending: Vec<TableLock>,
    sequence: u64,
    /// A task is sending the list of locks.
    is_kept: bool,
}

impl State {
    fn modes(&self, tag: ObjectId) -> TableModes {
        self.held.get(&tag).copied().unwrap_or_default()
    }

    fn add(&mut self, (tag, mode): TableLock) {
        self.held.entry(tag).or_default().insert(mode);
        self.order.push((tag, mode));
    }
}

fn to_pb((tag, mode): TableLock, held: TableModes) -> pb::TableLock {
    pb::TableLock { tag: tag.0, mode: mode.number(), held_modes: held.0.into() }
}

fn strong(locks: &[TableLock]) -> Vec<pb::TableLock> {
    let strong = locks.iter().filter(|(_, mode)| !mode.is_weak());
    strong.map(|lock| to_pb(*lock, TableModes::default())).collect()
}

/// Withdraws the requests that are still pending when it is dropped.
struct Pending<'a>(&'a TableLocks);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let pending = std::mem::take(&mut self.0.state.lock().pending);
        self.0.give_up(&pending);
    }
}

/// The requests of one attempt.
struct Attempt<'a> {
    requests: Vec<Request>,
    wait: TableLockWait,
    who: &'a pb::LockOwner,
    sequence: u64,
}

/// The table locks of a session.
pub struct TableLocks {
    kv: Arc<KvClient>,
    session: u64,
    interrupt: Option<Arc<dyn Interrupt>>,
    /// Stands for the session in deadlock detection.
    waiter: Locks,
    state: Mutex<State>,
    releases: Arc<Releases>,
    this: Weak<Self>,
}

impl fmt::Debug for TableLocks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TableLocks")
    }
}

impl Drop for TableLocks {
    fn drop(&mut self) {
        self.back_to(0);
    }
}

impl TableLocks {
    /// Creates the empty set of a session, whose waits end if it is interrupted.
    pub fn new(
        kv: &Arc<KvClient>,
        session: u64,
        interrupt: Option<Arc<dyn Interrupt>>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            kv: kv.clone(),
            session,
            interrupt,
            waiter: Locks::new(kv),
            state: Mutex::default(),
            releases: Arc::default(),
            this: this.clone(),
        })
    }

    /// The id by which the owners of locks name the session.
    pub fn session(&self) -> u64 {
        self.session
    }

    /// Creates an empty set for work that has no session.
    pub fn in_background(kv: &Arc<KvClient>) -> Arc<Self> {
        Self::new(kv, u64::try_from(runtime::random_u128() >> 64).unwrap_or_default().max(1), None)
    }

    /// Takes locks in order as long as they need neither a call nor a wait. Returns whether the
    /// session has them all.
    pub fn try_lock(&self, wanted: &[TableLock]) -> bool {
        let mut state = self.state.lock();
        Bug::TablesUnlocked.is_injected()
            || wanted.iter().all(|&(tag, mode)| {
                let request = Request { session: self.session, tag, mode, held: state.modes(tag) };
                let is_new = !request.held.has(mode);
                let is_granted = is_new && mode.is_weak() && self.kv.table_locks.try_lock(request);
                if is_granted {
                    state.add((tag, mode));
                }
                is_granted || !is_new
            })
    }

    /// Takes locks, and waits for them.
    ///
    /// # Errors
    /// `55P03` after `lock_timeout`, `40P01` for a deadlock, or the session's interrupt.
    pub async fn lock(&self, wanted: &[TableLock], info: &StatementInfo) -> Result<(), SqlError> {
        match self.try_lock(wanted) {
            true => Ok(()),
            false => self.limited(info, self.acquire(wanted, TableLockWait::Queue, info)).await?,
        }
    }

    /// Takes locks that are free.
    ///
    /// # Errors
    /// `55P03` if one is not.
    pub async fn lock_without_waiting(
        &self,
        wanted: &[TableLock],
        info: &StatementInfo,
    ) -> Result<(), SqlError> {
        // A transaction that has ended here may still be releasing its locks.
        runtime::within(LOCK_RELEASE_TIMEOUT, self.kv.releases.done()).await;
        match self.try_lock(wanted) {
            true => Ok(()),
            false => self.acquire(wanted, TableLockWait::Try, info).await,
        }
    }

    /// Takes locks without keeping other statements waiting behind a long transaction: it first
    /// waits for the present holders, and then queues only for a short time.
    ///
    /// # Errors
    /// As for [`Self::lock`].
    pub async fn lock_politely(
        &self,
        wanted: &[TableLock],
        info: &StatementInfo,
    ) -> Result<(), SqlError> {
        let attempts = async {
            let mut limit = POLITE_ATTEMPT_MIN;
            while !self.try_lock(wanted) {
                self.acquire(wanted, TableLockWait::Drain, info).await?;
                runtime::within(limit, self.acquire(wanted, TableLockWait::Queue, info))
                    .await
                    .transpose()?;
                limit = (limit * 2).min(POLITE_ATTEMPT_MAX);
            }
            Ok(())
        };
        self.limited(info, attempts).await?
    }

    /// Runs a wait until `lock_timeout` or an interrupt ends it.
    ///
    /// # Errors
    /// `55P03`, or the session's interrupt.
    pub async fn limited<T>(
        &self,
        info: &StatementInfo,
        wait: impl Future<Output = T>,
    ) -> Result<T, SqlError> {
        let interrupted = async {
            loop {
                runtime::pause(TABLE_LOCK_INTERRUPT_INTERVAL).await;
                if let Some(Err(error)) = self.interrupt.as_ref().map(|it| it.check(true)) {
                    break error;
                }
            }
        };
        let mut wait = std::pin::pin!(wait);
        let error = tokio::select! {
            biased;
            done = &mut wait => return Ok(done),
            error = interrupted => error,
            () = until(info.lock_timeout, Duration::ZERO) => {
                let message = "canceling statement due to lock timeout";
                SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message)
            }
        };
        let names = self.state.lock().pending.first().map(|(tag, _)| row_of_table(*tag));
        Err(match names {
            Some(key) => error.with_detail(format!("{} was to be locked.", self.kv.name(&key))),
            None => error,
        })
    }

    /// Requests the locks that the session lacks. In a deadlock that only the order of a queue has
    /// caused, the requests step back and are made again.
    async fn acquire(
        &self,
        wanted: &[TableLock],
        wait: TableLockWait,
        info: &StatementInfo,
    ) -> Result<(), SqlError> {
        let (id, session) = (self.waiter.id().to_bytes(), self.session);
        let who = pb::LockOwner { id, session, ..self.kv.who(self.kv.clock().physical(), info) };
        let since = self.kv.clock().monotonic();
        loop {
            let (attempt, pending) = (self.begin(wanted, wait, &who), Pending(self));
            match self.waiter.watched(Box::pin(self.ask_all(&attempt))).await {
                Ok(Ok(())) => {
                    let mut state = self.state.lock();
                    let granted = std::mem::take(&mut state.pending);
                    granted
                        .into_iter()
                        .filter(|_| wait != TableLockWait::Drain)
                        .for_each(|it| state.add(it));
                    return Ok(());
                }
                Ok(Err(busy)) => {
                    let name = self.kv.name(&row_of_table(busy));
                    let message =
                        format!("could not obtain lock on {}", name.replacen('R', "r", 1));
                    return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message));
                }
                Err(cycle) if can_yield(&cycle, 0) => drop(pending),
                Err(cycle) => return Err(errors::deadlock(&self.kv, &cycle)),
            }
            // Of several requests that step back together, the earliest returns first.
            let waited = self.kv.clock().monotonic().saturating_sub(since);
            let delay = TABLE_LOCK_YIELD.div_f64(1.0 + waited.as_secs_f64());
            runtime::pause(TABLE_LOCK_YIELD + delay).await;
        }
    }

    fn begin<'a>(
        &self,
        wanted: &[TableLock],
        wait: TableLockWait,
        who: &'a pb::LockOwner,
    ) -> Attempt<'a> {
        let mut state = self.state.lock();
        let request = |&(tag, mode): &TableLock| Request {
            session: self.session,
            tag,
            mode,
            held: state.modes(tag),
        };
        let requests: Vec<Request> =
            wanted.iter().map(request).filter(|it| !it.held.has(it.mode)).collect();
        state.pending = requests.iter().map(|request| (request.tag, request.mode)).collect();
        state.sequence += 1;
        Attempt { requests, wait, who, sequence: state.sequence }
    }

    /// The nodes in the order in which they are asked; `None` stands for this gateway.
    fn gateways(&self) -> Vec<Option<NodeId>> {
        let connector = self.kv.sender().connector();
        let mut nodes = connector.nodes();
        nodes.extend(connector.own());
        nodes.sort_unstable();
        nodes.dedup();
        let others =
            nodes.into_iter().map(|node| Some(node).filter(|it| Some(*it) != connector.own()));
        others.chain(connector.own().is_none().then_some(None)).collect()
    }

    /// Asks the gateways until each has satisfied the requests or is silent. Fails with the tag
    /// that is busy if the requests do not wait.
    async fn ask_all(&self, attempt: &Attempt<'_>) -> Result<(), ObjectId> {
        if attempt.requests.iter().all(|request| request.mode.is_weak()) {
            return self.ask(None, attempt).await.map(drop);
        }
        self.keep();
        let mut gateways = self.gateways().into_iter();
        while let Some(first) = gateways.next()
            && !self.ask(first, attempt).await?
        {}
        try_join_all(gateways.map(|gateway| self.ask(gateway, attempt))).await.map(drop)
    }

    /// Asks one gateway. Returns whether it has answered.
    async fn ask(&self, gateway: Option<NodeId>, attempt: &Attempt<'_>) -> Result<bool, ObjectId> {
        let Attempt { requests, wait, who, .. } = attempt;
        loop {
            let busy = match gateway {
                None => {
                    self.kv.table_locks.serve(requests, (*wait, who), TABLE_LOCK_POLL, None).await
                }
                Some(node) => match Box::pin(self.ask_node(node, attempt)).await {
                    Some(answer) => answer.busy.map(ObjectId),
                    None => return Ok(false),
                },
            };
            match busy {
                None => return Ok(true),
                Some(tag) if *wait == TableLockWait::Try => return Err(tag),
                Some(_) => {}
            }
        }
    }

    async fn ask_node(
        &self,
        node: NodeId,
        attempt: &Attempt<'_>,
    ) -> Option<pb::TableLocksResponse> {
        let silent = &self.kv.lock_owners.silent;
        let (poll, margin) = match silent.is(node) {
            true => (Duration::ZERO, LOCK_LIST_TIMEOUT_UNRESPONSIVE),
            false => (TABLE_LOCK_POLL, TABLE_LOCK_CALL_MARGIN),
        };
        let strong = attempt.requests.iter().filter(|request| !request.mode.is_weak());
        let request = pb::TableLocksRequest {
            owner: Some(attempt.who.clone()),
            sequence: attempt.sequence,
            wanted: strong.map(|it| to_pb((it.tag, it.mode), it.held)).collect(),
            wait: attempt.wait.into(),
            wait_ms: u32::try_from(poll.as_millis()).unwrap_or(u32::MAX),
            ..pb::TableLocksRequest::default()
        };
        let Some(answer) = send(&self.kv, node, request, poll + margin).await else {
            silent.note(node);
            return None;
        };
        silent.ended(node, true);
        match answer {
            node_response::Body::TableLocks(answer) => Some(answer),
            _ => None,
        }
    }

    /// Sends the strong locks to the other gateways at intervals, for as long as there are any.
    fn keep(&self) {
        if std::mem::replace(&mut self.state.lock().is_kept, true) {
            return;
        }
        let this = self.this.clone();
        runtime::spawn_if_running(async move {
            loop {
                runtime::pause(LOCK_KEEP_INTERVAL).await;
                let Some(locks) = this.upgrade() else { return };
                let mut state = locks.state.lock();
                state.is_kept =
                    state.order.iter().chain(&state.pending).any(|(_, mode)| !mode.is_weak());
                if !state.is_kept {
                    return;
                }
                locks.send_list(&state, ());
            }
        });
    }

    /// Sends the complete list in the background. `guard` is dropped when the nodes have answered.
    fn send_list(&self, state: &State, guard: impl Send + 'static) {
        let nodes: Vec<NodeId> = self.gateways().into_iter().flatten().collect();
        if nodes.is_empty() {
            return;
        }
        let request = pb::TableLocksRequest {
            owner: Some(pb::LockOwner { session: self.session, ..pb::LockOwner::default() }),
            sequence: state.sequence,
            is_complete: true,
            held: strong(&state.order),
            pending: strong(&state.pending),
            ..pb::TableLocksRequest::default()
        };
        let kv = self.kv.clone();
        runtime::spawn_if_running(async move {
            let (silent, others): (Vec<_>, Vec<_>) =
                nodes.into_iter().partition(|node| kv.lock_owners.silent.is(*node));
            let send = |nodes: Vec<NodeId>| {
                join_all(
                    nodes
                        .into_iter()
                        .map(|node| send(&kv, node, request.clone(), TABLE_LOCK_CALL_MARGIN)),
                )
            };
            let answered = async {
                send(others).await;
                drop(guard);
            };
            futures::join!(answered, send(silent));
        });
    }

    /// Releases locks that are no longer in the state.
    fn give_up(&self, locks: &[TableLock]) {
        if locks.is_empty() {
            return;
        }
        self.kv.table_locks.remove(self.session, locks.iter().copied());
        if locks.iter().any(|(_, mode)| !mode.is_weak()) {
            let mut state = self.state.lock();
            state.sequence += 1;
            self.send_list(&state, (self.releases.begin(), self.kv.releases.begin()));
        }
    }

    /// Waits briefly until the released locks are free for sessions on any node.
    pub async fn released(&self) {
        if self.releases.is_any() {
            Box::pin(runtime::within(LOCK_RELEASE_TIMEOUT, self.releases.done())).await;
        }
    }

    /// A mark to roll back to.
    pub fn mark(&self) -> usize {
        self.state.lock().order.len()
    }

    /// Releases the locks acquired since a mark, and returns them.
    pub fn back_to(&self, mark: usize) -> Vec<TableLock> {
        self.release_if(mark, |_| true)
    }

    /// Releases all locks.
    pub fn release(&self) {
        let mut state = self.state.lock();
        if state.order.iter().all(|(_, mode)| mode.is_weak()) {
            let State { order, held, .. } = &mut *state;
            order.iter().for_each(|(tag, _)| _ = held.remove(tag));
            self.kv.table_locks.remove(self.session, order.drain(..));
        } else {
            drop(state);
            self.back_to(0);
        }
    }

    fn release_if(&self, mark: usize, goes: impl Fn(TableMode) -> bool) -> Vec<TableLock> {
        let mut state = self.state.lock();
        let mark = mark.min(state.order.len());
        let gone: Vec<TableLock> =
            state.order.extract_if(mark.., |(_, mode)| goes(*mode)).collect();
        for (tag, mode) in &gone {
            let modes = state.held.entry(*tag).or_default();
            modes.remove(*mode);
            if modes.is_empty() {
                state.held.remove(tag);
            }
        }
        drop(state);
        self.give_up(&gone);
        gone
    }

    /// Replaces the session's `ACCESS EXCLUSIVE` locks by `EXCLUSIVE` ones, which admit queries.
    ///
    /// # Errors
    /// As for [`Self::lock`], if a lock has been lost.
    pub async fn admit_queries(&self, info: &StatementInfo) -> Result<(), SqlError> {
        let is_total = |mode| mode == TableMode::AccessExclusive;
        let order = self.state.lock().order.clone();
        let total = order.into_iter().filter(|(_, mode)| is_total(*mode));
        self.lock(&total.map(|(tag, _)| (tag, TableMode::Exclusive)).collect::<Vec<_>>(), info)
            .await?;
        self.release_if(0, is_total);
        Ok(())
    }
}

async fn send(
    kv: &KvClient,
    node: NodeId,
    request: pb::TableLocksRequest,
    limit: Duration,
) -> Option<node_response::Body> {
    let call = kv.sender().try_call(
        node,
        Vec::new(),
        Some(node_request::Body::TableLocks(request)),
        limit,
    );
    // Connecting has its own timeout, so the whole call is bounded here.
    runtime::within(limit, call).await?.ok()?.node?.body
}
