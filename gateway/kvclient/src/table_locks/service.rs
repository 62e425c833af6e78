//! The lock table of a gateway, with the requests that wait at it. The locks of a session on
//! another node end when that node has been silent for [`TABLE_LOCK_TTL`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_catalog::ObjectId;
use quorate_proto::pb::{self, TableLockWait};
use quorate_syntax::table_modes::{TableMode, TableModes};
use quorate_txn::clock::NodeClock;
use tokio::sync::Notify;

use super::TableLock;
use super::queues::{Queues, Request};
use crate::config::{TABLE_LOCK_POLL, TABLE_LOCK_TTL};
use crate::runtime;

/// A session of another node. It is remembered after its last lock, so that its late requests are
/// recognized.
#[derive(Debug, Default)]
struct Remote {
    sequence: u64,
    heard_at: Duration,
    /// The locks that it may hold or wait for here, each with the sequence number of its request.
    locks: BTreeMap<TableLock, u64>,
}

#[derive(Debug, Default)]
struct State {
    queues: Queues,
    remote: BTreeMap<u64, Remote>,
}

impl State {
    fn remove_all(&mut self, session: u64, locks: impl IntoIterator<Item = TableLock>) -> bool {
        locks.into_iter().fold(false, |is_news, lock| self.queues.remove(session, lock) | is_news)
    }

    fn expire(&mut self, now: Duration) -> bool {
        let is_silent = |_: &u64, it: &mut Remote| now.saturating_sub(it.heard_at) > TABLE_LOCK_TTL;
        let silent: Vec<_> = self.remote.extract_if(.., is_silent).collect();
        silent.into_iter().fold(false, |is_news, (session, it)| {
            self.remove_all(session, it.locks.into_keys()) | is_news
        })
    }
}

/// The table locks at a gateway.
pub struct LockService {
    clock: Arc<NodeClock>,
    state: Mutex<State>,
    changed: Notify,
}

impl fmt::Debug for LockService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LockService")
    }
}

fn lock_of(lock: &pb::TableLock) -> Option<TableLock> {
    Some((ObjectId(lock.tag), TableMode::of_number(lock.mode)?))
}

impl LockService {
    pub(crate) fn new(clock: Arc<NodeClock>) -> Self {
        Self { clock, state: Mutex::default(), changed: Notify::new() }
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
        mut requests: &[Request],
        (wait, who): (TableLockWait, &pb::LockOwner),
        limit: Duration,
        sequence: Option<u64>,
    ) -> Option<ObjectId> {
        let ends = self.clock.monotonic() + limit;
        loop {
            let (changed, now) = (self.changed.notified(), self.clock.monotonic());
            {
                let mut state = self.state.lock();
                if state.expire(now) {
                    self.changed.notify_waiters();
                }
                let latest = state.remote.get(&who.session).map(|it| it.sequence);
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

    /// Serves the request of a session on another node.
    pub async fn answer(&self, request: &pb::TableLocksRequest) -> pb::TableLocksResponse {
        let who = request.owner.clone().unwrap_or_default();
        self.note(who.session, request);
        let of = |lock: &pb::TableLock| {
            let ((tag, mode), held) =
                (lock_of(lock)?, TableModes(lock.held_modes.try_into().ok()?));
            Some(Request { session: who.session, tag, mode, held })
        };
        let wanted: Vec<Request> = request.wanted.iter().filter_map(of).collect();
        let limit = Duration::from_millis(request.wait_ms.into()).min(TABLE_LOCK_POLL);
        let busy = self.serve(&wanted, (request.wait(), &who), limit, Some(request.sequence)).await;
        pb::TableLocksResponse { busy: busy.map(|tag| tag.0) }
    }

    /// Records which locks a session of another node has, unless the request is outdated.
    fn note(&self, session: u64, request: &pb::TableLocksRequest) {
        let mut state = self.state.lock();
        let remote = state.remote.entry(session).or_default();
        if request.sequence < remote.sequence {
            return;
        }
        (remote.sequence, remote.heard_at) = (request.sequence, self.clock.monotonic());
        let set =
            |locks: &[pb::TableLock]| -> BTreeSet<_> { locks.iter().filter_map(lock_of).collect() };
        let (wanted, held, pending) =
            (set(&request.wanted), set(&request.held), set(&request.pending));
        // A new request may overtake the withdrawal of an earlier one for the same lock.
        let is_gone = |lock: &TableLock, sequence: &mut u64| match wanted.contains(lock)
            || pending.contains(lock)
        {
            true => *sequence != request.sequence,
            false => request.is_complete && !held.contains(lock),
        };
        let gone: Vec<TableLock> =
            remote.locks.extract_if(.., is_gone).map(|(lock, _)| lock).collect();
        remote.locks.extend(wanted.iter().chain(&held).map(|lock| (*lock, request.sequence)));
        let is_news = state.remove_all(session, gone);
        held.into_iter().for_each(|lock| state.queues.force(session, lock));
        if is_news {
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
