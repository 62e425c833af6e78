//! The lock table of a gateway, with the requests that wait at it. The locks of a session on
//! another node end when it releases them, when its gateway denies them, or with its epoch.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_catalog::ObjectId;
use quorate_proto::pb::{self, TableLockWait};
use quorate_proto::{Epochs, NodeEpoch, NodeId};
use quorate_syntax::table_modes::{TableMode, TableModes};
use quorate_txn::clock::NodeClock;
use quorate_txn::long_leases;
use quorate_types::error::SqlResult;
use tokio::sync::Notify;

use super::leases::Leases;
use super::queues::{Queues, Request};
use super::{LockHost, TableLock, excludes_writers};
use crate::before_epochs::TABLE_LOCK_TTL;
use crate::config::{SETTLING_POLL_INTERVAL, TABLE_LOCK_POLL};
use crate::runtime;

/// A session of another node. It is remembered after its last lock, so that its late requests are
/// recognized.
#[derive(Debug, Default)]
struct Remote {
    sequence: u64,
    heard_at: Duration,
    /// The locks that it may hold or wait for here, each with the sequence number of its request.
    locks: BTreeMap<TableLock, u64>,
    /// The lease that they last with; empty if there is none.
    lease: Bytes,
    /// The newest epoch that its messages have named.
    epoch: NodeEpoch,
}

/// Sessions, each with the lease of its locks, by their epochs.
pub(super) type Doubted = BTreeMap<NodeEpoch, BTreeMap<u64, Bytes>>;

impl Remote {
    /// Whether its list is overdue. That is only a reason to ask, unless it has no epoch.
    fn is_silent(&self, now: Duration) -> bool {
        let silence = now.saturating_sub(self.heard_at);
        match self.epoch.is_none() {
            true => silence > long_leases::lease(TABLE_LOCK_TTL),
            false => silence > 2 * TABLE_LOCK_POLL,
        }
    }

    /// Whether it has locks that silence alone does not end.
    fn is_watched(&self) -> bool {
        let is_expiring = self.lease.is_empty() && self.epoch.is_none();
        !is_expiring && !self.locks.is_empty()
    }

    /// Which of its locks a message ends.
    fn ended_by(&self, request: &pb::TableLocksRequest) -> Vec<TableLock> {
        let asked = &set_of(&request.wanted) | &set_of(&request.pending);
        let held = set_of(&request.held);
        // A new request may overtake the withdrawal of an earlier one for the same lock.
        let is_gone = |(lock, sequence): &(&TableLock, &u64)| match asked.contains(lock) {
            true => **sequence != request.sequence,
            false => request.is_complete && !held.contains(lock),
        };
        self.locks.iter().filter(is_gone).map(|(lock, _)| *lock).collect()
    }
}

#[derive(Debug, Default)]
struct State {
    queues: Queues,
    remote: BTreeMap<u64, Remote>,
    /// A task looks after the sessions of other nodes.
    is_watched: bool,
    /// Until then a commit of the node's previous incarnation may be admitted.
    settled_from: Duration,
}

impl State {
    fn remove_all(&mut self, session: u64, locks: impl IntoIterator<Item = TableLock>) -> bool {
        locks.into_iter().fold(false, |is_news, lock| self.queues.remove(session, lock) | is_news)
    }

    fn remove_sessions(&mut self, goes: impl Fn(u64, &Remote) -> bool) -> bool {
        let gone: Vec<_> =
            self.remote.extract_if(.., |session, remote| goes(*session, remote)).collect();
        gone.into_iter().fold(false, |is_news, (session, remote)| {
            self.remove_all(session, remote.locks.into_keys()) | is_news
        })
    }

    fn expire(&mut self, now: Duration) -> bool {
        self.remove_sessions(|_, remote| remote.is_silent(now) && !remote.is_watched())
    }
}

/// The table locks at a gateway.
pub struct LockService {
    clock: Arc<NodeClock>,
    epochs: Arc<Epochs>,
    state: Mutex<State>,
    changed: Notify,
    host: OnceLock<Weak<dyn LockHost>>,
    /// Raised when the locks that this gateway has granted to its own sessions no longer count.
    epoch: AtomicU64,
    pub(super) leases: Leases,
}

impl fmt::Debug for LockService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LockService")
    }
}

fn lock_of(lock: &pb::TableLock) -> Option<TableLock> {
    Some((ObjectId(lock.tag), TableMode::of_number(lock.mode)?))
}

/// The locks in a message; `None` if a mode is not known.
pub fn locks_from_pb(locks: &[pb::TableLock]) -> Option<Vec<TableLock>> {
    locks.iter().map(lock_of).collect()
}

fn set_of(locks: &[pb::TableLock]) -> BTreeSet<TableLock> {
    locks.iter().filter_map(lock_of).collect()
}

fn session_of(request: &pb::TableLocksRequest) -> u64 {
    request.owner.as_ref().map_or(0, |who| who.session)
}

impl LockService {
    pub(crate) fn new(clock: Arc<NodeClock>, epochs: Arc<Epochs>) -> Self {
        let (state, changed, host, epoch, leases) = Default::default();
        Self { clock, epochs, state, changed, host, epoch, leases }
    }

    /// Connects the gateway's catalog and barriers, once.
    pub fn set_host(&self, host: Weak<dyn LockHost>) {
        // The first one stays.
        let _ = self.host.set(host);
    }

    pub(crate) fn host(&self) -> Option<Arc<dyn LockHost>> {
        self.host.get()?.upgrade()
    }

    pub(super) fn catalog_version(&self) -> u64 {
        self.host().map_or(0, |host| host.catalog_version())
    }

    pub(super) async fn refresh(&self) -> SqlResult<()> {
        match self.host() {
            Some(host) => host.refresh_catalog().await,
            None => Ok(()),
        }
    }

    /// Grants no lock that excludes writers for a while, because the node has restarted.
    pub fn wait_for_earlier_commits(&self, time: Duration) {
        self.state.lock().settled_from = self.clock.monotonic() + time;
    }

    /// Whether a commit of the node's previous incarnation may still be admitted, and no fence
    /// covers it. Once the node has an epoch, the time before needs a fence.
    pub fn awaits_earlier_commits(&self) -> bool {
        self.epochs.newest().is_none() && self.clock.monotonic() < self.state.lock().settled_from
    }

    /// Whether a node's gateway is known to be fenced off, or to have left the cluster.
    pub async fn is_fenced_off(&self, node: NodeId) -> bool {
        let Some(host) = self.host() else { return false };
        host.grantors().await.is_ok_and(|grantors| !grantors.members.contains(&node))
    }

    /// Whether a node was a member and not fenced off when this gateway last listed them.
    pub fn was_unfenced(&self, node: NodeId) -> bool {
        self.host().is_some_and(|host| host.last_members().contains(&node))
    }

    /// Keeps the sessions that have locks now from committing: while this gateway was fenced off,
    /// others have taken locks without asking it.
    pub fn invalidate(&self) {
        self.epoch.fetch_add(1, Ordering::SeqCst);
    }

    /// How often this gateway has returned from a fence.
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    /// A number that grows whenever a session may have got or released a strong lock (rule G5).
    pub fn exclusions(&self) -> u64 {
        self.state.lock().queues.strong_changes + self.epoch()
    }

    /// [`Self::exclusions`], if these weak locks would be granted at once. Until the number
    /// changes, no session has a lock that conflicts with them (rule R11).
    pub(crate) fn exclusions_if_free(&self, locks: &[TableLock]) -> Option<u64> {
        let queues = &self.state.lock().queues;
        locks.iter().all(|lock| queues.is_free(*lock)).then(|| queues.strong_changes + self.epoch())
    }

    /// Grants a request if nothing is in its way.
    pub(super) fn try_lock(&self, request: Request) -> bool {
        self.state.lock().queues.try_lock(request)
    }

    /// Removes locks of a session, whether they are held or awaited.
    pub(super) fn remove(&self, session: u64, locks: impl IntoIterator<Item = TableLock>) {
        if self.state.lock().remove_all(session, locks) {
            self.changed.notify_waiters();
        }
    }

    /// Serves requests in order for at most `limit`. Returns the tag of the first that is not
    /// satisfied. A request of another node gives its sequence number, and ends with a later one.
    pub(super) async fn serve(
        &self,
        requests: &[Request],
        (wait, who): (TableLockWait, &pb::LockOwner),
        limit: Duration,
        sequence: Option<u64>,
    ) -> Option<ObjectId> {
        let ends = self.clock.monotonic() + limit;
        let busy = self.queue(requests, (wait, who), ends, sequence).await;
        if busy.is_some() || wait == TableLockWait::Drain {
            return busy;
        }
        // Rule W6: a commit may outlive the locks of its session.
        while let Some((tag, _)) = self.unsettled(requests) {
            if self.clock.monotonic() >= ends {
                return Some(tag);
            }
            runtime::pause(SETTLING_POLL_INTERVAL).await;
        }
        None
    }

    /// A requested lock whose table a commit of this node may still write.
    fn unsettled(&self, requests: &[Request]) -> Option<TableLock> {
        let locks = requests.iter().map(|request| (request.tag, request.mode));
        locks.filter(excludes_writers).find(|lock| {
            self.host().is_some_and(|host| host.has_unsettled_commit(*lock))
                || self.awaits_earlier_commits()
        })
    }

    async fn queue(
        &self,
        mut requests: &[Request],
        (wait, who): (TableLockWait, &pb::LockOwner),
        ends: Duration,
        sequence: Option<u64>,
    ) -> Option<ObjectId> {
        loop {
            let (changed, now) = (self.changed.notified(), self.clock.monotonic());
            {
                let mut state = self.state.lock();
                if state.expire(now) {
                    self.changed.notify_waiters();
                }
                let latest = state.remote.get(&who.session).map(|remote| remote.sequence);
                let is_current = sequence.is_none() || sequence == latest;
                while let [first, rest @ ..] = requests
                    && is_current
                    && state.queues.ask(*first, wait, who, now)
                {
                    requests = rest;
                }
                if requests.is_empty() || !is_current || wait == TableLockWait::Try || now >= ends {
                    return requests.first().map(|request| request.tag);
                }
            }
            runtime::within(ends - now, changed).await;
        }
    }

    /// Serves the request of a session on another node, after it was noted.
    pub(super) async fn answer(&self, request: &pb::TableLocksRequest) -> pb::TableLocksResponse {
        let who = request.owner.clone().unwrap_or_default();
        let of = |lock: &pb::TableLock| {
            let ((tag, mode), held) =
                (lock_of(lock)?, TableModes(lock.held_modes.try_into().ok()?));
            Some(Request { session: who.session, tag, mode, held })
        };
        let wanted: Vec<Request> = request.wanted.iter().filter_map(of).collect();
        let limit = Duration::from_millis(request.wait_ms.into()).min(TABLE_LOCK_POLL);
        let busy = self.serve(&wanted, (request.wait(), &who), limit, Some(request.sequence)).await;
        pb::TableLocksResponse { busy: busy.map(|tag| tag.0), ..Default::default() }
    }

    /// Whether a message ends a lock that excludes writers.
    pub(super) fn may_admit_writers(&self, request: &pb::TableLocksRequest) -> bool {
        let state = self.state.lock();
        let remote = state.remote.get(&session_of(request));
        remote.is_some_and(|remote| remote.ended_by(request).iter().any(excludes_writers))
    }

    /// Records which locks a session of another node has, unless the request is outdated.
    pub(super) fn note(&self, request: &pb::TableLocksRequest) {
        let (mut state, session) = (self.state.lock(), session_of(request));
        let remote = state.remote.entry(session).or_default();
        if request.sequence < remote.sequence {
            return;
        }
        (remote.sequence, remote.heard_at) = (request.sequence, self.clock.monotonic());
        let named = NodeEpoch::from_pb(request.owner.as_ref().and_then(|who| who.epoch));
        remote.epoch = remote.epoch.max(named);
        if !request.lease.is_empty() || request.is_complete && request.pending.is_empty() {
            remote.lease = Bytes::copy_from_slice(&request.lease);
        }
        let (gone, wanted, held) =
            (remote.ended_by(request), set_of(&request.wanted), set_of(&request.held));
        gone.iter().for_each(|lock| _ = remote.locks.remove(lock));
        remote.locks.extend(wanted.iter().chain(&held).map(|lock| (*lock, request.sequence)));
        let is_news = state.remove_all(session, gone);
        held.into_iter().for_each(|lock| state.queues.force(session, lock));
        if is_news {
            self.changed.notify_waiters();
        }
    }

    /// Whether the caller must start the task that looks after the sessions of other nodes.
    pub(super) fn begins_to_watch(&self) -> bool {
        let mut state = self.state.lock();
        state.remote.values().any(Remote::is_watched)
            && !std::mem::replace(&mut state.is_watched, true)
    }

    /// The sessions that are silent, or whose epoch has ended. `None` ends the task.
    pub(super) fn doubted(&self) -> Option<Doubted> {
        let (mut state, now) = (self.state.lock(), self.clock.monotonic());
        state.is_watched = state.remote.values().any(Remote::is_watched);
        let mut doubted = Doubted::new();
        for (session, remote) in state.remote.iter().filter(|(_, remote)| remote.is_watched()) {
            if remote.is_silent(now) || self.epochs.has_ended(remote.epoch) {
                doubted.entry(remote.epoch).or_default().insert(*session, remote.lease.clone());
            }
        }
        state.is_watched.then_some(doubted)
    }

    /// Drops the locks of those of these sessions that nothing was heard of since a time.
    pub(super) fn drop_unheard(&self, sessions: &BTreeMap<u64, Bytes>, since: Duration) {
        let goes = |session: u64, remote: &Remote| {
            sessions.get(&session) == Some(&remote.lease) && remote.heard_at < since
        };
        if self.state.lock().remove_sessions(goes) {
            self.changed.notify_waiters();
        }
    }

    /// The waits, followed by the held locks unless `waiting_only` is set.
    pub fn list(&self, waiting_only: bool) -> Vec<pb::RowLock> {
        let (mut state, now) = (self.state.lock(), self.clock.monotonic());
        if state.expire(now) {
            self.changed.notify_waiters();
        }
        state.queues.list(waiting_only, now)
    }
}
