//! The table locks that a session has, and their release.
//!
//! # Invariants
//! * Every lock that the session may hold or wait for at a gateway is in `order`, `pending` or
//!   `lingering`, or in a [`LocalLocks`], so all are released wherever a statement is interrupted.
//! * Each change of the strong locks has a new sequence number. While there are any, the other
//!   gateways get the complete list at intervals, and the session's id is registered.
//! * A lock under a lease is released only when the commit under it is settled, and this gateway's
//!   catalog has its changes (rule W5).

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use quorate_catalog::ObjectId;
use quorate_proto::epochs::Silence;
use quorate_proto::pb::{self, node_request, node_response};
use quorate_proto::{NodeId, Timestamp};
use quorate_syntax::table_modes::{TableMode, TableModes};

use super::{TableLock, excludes_writers};
use crate::config::{SETTLING_POLL_INTERVAL, TABLE_LOCK_CALL_MARGIN, TABLE_LOCK_POLL};
use crate::releases::{Release, Releases};
use crate::{KvClient, runtime};

/// A commit under the session's locks.
#[derive(Debug, Clone)]
pub(super) struct Commit {
    /// Alive for as long as a copy of the commit may be admitted.
    pub hold: Weak<()>,
    /// The version of the catalog that it writes; 0 if none.
    pub catalog_version: u64,
}

#[derive(Debug, Default)]
pub(super) struct State {
    held: BTreeMap<ObjectId, TableModes>,
    /// The held locks in order of acquisition, for rolling back to a savepoint.
    pub order: Vec<TableLock>,
    /// The locks that are being acquired.
    pub pending: Vec<TableLock>,
    /// The locks that are released when their commit is settled. No others are acquired meanwhile.
    pub lingering: Vec<TableLock>,
    /// The clock when the writers of a table were first excluded.
    pub excluded_since: BTreeMap<ObjectId, Timestamp>,
    pub sequence: u64,
    pub lease: Option<Bytes>,
    /// The epoch of this gateway's lock table when the first lock was requested.
    pub epoch: u64,
    pub commit: Option<Commit>,
    /// A task is sending the list of locks.
    is_kept: bool,
}

impl State {
    pub fn modes(&self, tag: ObjectId) -> TableModes {
        self.held.get(&tag).copied().unwrap_or_default()
    }

    pub fn add(&mut self, (tag, mode): TableLock) {
        self.held.entry(tag).or_default().insert(mode);
        self.order.push((tag, mode));
    }

    fn all(&self) -> impl Iterator<Item = &TableLock> {
        self.order.iter().chain(&self.pending).chain(&self.lingering)
    }
}

pub(super) fn to_pb((tag, mode): TableLock, held: TableModes) -> pb::TableLock {
    pb::TableLock { tag: tag.0, mode: mode.number(), held_modes: held.0.into() }
}

/// Locks as a message carries them.
pub fn locks_to_pb(locks: &[TableLock]) -> Vec<pb::TableLock> {
    locks.iter().map(|lock| to_pb(*lock, TableModes::default())).collect()
}

fn strong<'a>(locks: impl IntoIterator<Item = &'a TableLock>) -> Vec<pb::TableLock> {
    let strong = locks.into_iter().filter(|(_, mode)| !mode.is_weak());
    strong.map(|lock| to_pb(*lock, TableModes::default())).collect()
}

/// The part of a session's locks that may outlive the session.
pub(super) struct Owner {
    pub kv: Arc<KvClient>,
    pub session: u64,
    pub state: Mutex<State>,
    pub releases: Arc<Releases>,
}

/// Locks that only the session's gateway still has. They end when this is dropped.
pub struct LocalLocks {
    owner: Arc<Owner>,
    locks: Vec<TableLock>,
}

impl Drop for LocalLocks {
    fn drop(&mut self) {
        self.owner.kv.table_locks.remove(self.owner.session, self.locks.drain(..));
    }
}

impl Owner {
    /// Makes the session's locks last with a lease.
    pub fn use_lease(self: &Arc<Self>, lease: Bytes) {
        self.kv.table_locks.leases.add_owner(self.session, self);
        self.state.lock().lease = Some(lease);
    }

    pub fn leave_lease(&self, state: &mut State) {
        if state.lease.take().is_some() {
            self.kv.table_locks.leases.remove_owner(self.session);
        }
    }

    /// Names the session and the present epoch of its gateway in a message.
    pub fn in_epoch(&self, who: pb::LockOwner) -> pb::LockOwner {
        pb::LockOwner { session: self.session, epoch: self.kv.epochs().newest().to_pb(), ..who }
    }

    /// The complete list of the strong locks.
    pub fn list(&self) -> pb::TableLocksRequest {
        let state = self.state.lock();
        pb::TableLocksRequest {
            owner: Some(self.in_epoch(pb::LockOwner::default())),
            sequence: state.sequence,
            is_complete: true,
            held: strong(state.order.iter().chain(&state.lingering)),
            pending: strong(&state.pending),
            lease: state.lease.clone().unwrap_or_default(),
            catalog_version: self.kv.table_locks.catalog_version(),
            ..pb::TableLocksRequest::default()
        }
    }

    /// Sends the strong locks to the other gateways at intervals, for as long as there are any.
    /// That repairs lost messages. A gateway that misses the list asks whether the session runs.
    pub fn keep(self: &Arc<Self>) {
        if std::mem::replace(&mut self.state.lock().is_kept, true) {
            return;
        }
        let this = Arc::downgrade(self);
        let registered = self.kv.epochs().register(self.session.into());
        runtime::spawn_if_running(async move {
            let _registered = registered;
            loop {
                runtime::pause(TABLE_LOCK_POLL).await;
                let Some(owner) = this.upgrade() else { return };
                let mut state = owner.state.lock();
                let has_strong = state.all().any(|(_, mode)| !mode.is_weak());
                state.is_kept = has_strong;
                drop(state);
                if !has_strong {
                    return;
                }
                owner.send_list(None, ());
            }
        });
    }

    /// Sends the complete list in the background. `guard` is dropped when the nodes have answered.
    fn send_list(&self, delta: Option<pb::CatalogDelta>, guard: impl Send + 'static) {
        let connector = self.kv.sender().connector();
        let mut nodes = connector.nodes();
        nodes.retain(|node| Some(*node) != connector.this_node());
        if nodes.is_empty() {
            return;
        }
        let (kv, request) = (self.kv.clone(), pb::TableLocksRequest { delta, ..self.list() });
        runtime::spawn_if_running(async move {
            let is_silent = |node: &NodeId| {
                kv.lock_owners.silent.is(*node) || kv.sender().health.is_suspect(*node)
            };
            let (silent, others): (Vec<_>, Vec<_>) = nodes.into_iter().partition(is_silent);
            let send = |nodes: Vec<NodeId>| {
                let one = |node| send(&kv, node, request.clone(), TABLE_LOCK_CALL_MARGIN);
                join_all(nodes.into_iter().map(one))
            };
            let answered = async {
                send(others).await;
                drop(guard);
            };
            futures::join!(answered, send(silent));
        });
    }

    /// Releases locks that are no longer in the state.
    pub fn give_up(&self, locks: &[TableLock]) {
        if locks.is_empty() {
            return;
        }
        self.kv.table_locks.remove(self.session, locks.iter().copied());
        if locks.iter().any(|(_, mode)| !mode.is_weak()) {
            self.note_release(&mut self.state.lock());
            self.send_list(None, (self.releases.begin(), self.kv.releases.begin()));
        }
    }

    /// Releases all locks.
    pub fn release(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if state.order.iter().all(|(_, mode)| mode.is_weak()) {
            let State { order, held, .. } = &mut *state;
            order.iter().for_each(|(tag, _)| _ = held.remove(tag));
            self.kv.table_locks.remove(self.session, order.drain(..));
        } else {
            drop(state);
            self.release_if(0, |_| true);
        }
    }

    /// Releases some of the locks that were acquired since a mark, and returns them.
    pub fn release_if(
        self: &Arc<Self>,
        mark: usize,
        goes: impl Fn(TableMode) -> bool,
    ) -> Vec<TableLock> {
        let mut state = self.state.lock();
        let mark = mark.min(state.order.len());
        let gone: Vec<TableLock> =
            state.order.extract_if(mark.., |(_, mode)| goes(*mode)).collect();
        for (tag, mode) in &gone {
            let mut modes = state.held.remove(tag).unwrap_or_default();
            modes.remove(*mode);
            state.held.extend((!modes.is_empty()).then_some((*tag, modes)));
            if !modes.iter().any(|mode| excludes_writers(&(*tag, mode))) {
                state.excluded_since.remove(tag);
            }
        }
        let is_guarded = gone.iter().any(excludes_writers);
        match state.commit.clone().filter(|commit| is_guarded && self.is_open(commit)) {
            Some(commit) => {
                state.lingering.extend(&gone);
                let (owner, locks, release) = (self.clone(), gone.clone(), self.releases.begin());
                runtime::spawn_if_running(
                    async move { owner.linger(commit, locks, release).await },
                );
            }
            None => {
                state.commit.take_if(|_| is_guarded);
                drop(state);
                self.give_up(&gone);
            }
        }
        gone
    }

    /// Whether a commit may still be admitted, or this gateway's catalog lacks its changes.
    fn is_open(&self, commit: &Commit) -> bool {
        commit.hold.strong_count() > 0
            || commit.catalog_version > self.kv.table_locks.catalog_version()
    }

    /// See [`super::TableLocks::release_elsewhere`].
    pub fn release_elsewhere(self: &Arc<Self>, delta: pb::CatalogDelta) -> Option<LocalLocks> {
        let mut state = self.state.lock();
        if state.order.iter().all(|(_, mode)| mode.is_weak())
            || state.commit.as_ref().is_some_and(|commit| self.is_open(commit))
        {
            return None;
        }
        let locks = std::mem::take(&mut state.order);
        (state.held, state.excluded_since, state.commit) = Default::default();
        self.note_release(&mut state);
        drop(state);
        self.send_list(Some(delta), (self.releases.begin(), self.kv.releases.begin()));
        Some(LocalLocks { owner: self.clone(), locks })
    }

    /// Releases lingering locks once the outcome of their commit is in this gateway's catalog.
    async fn linger(&self, commit: Commit, locks: Vec<TableLock>, release: Release) {
        let mut pause = SETTLING_POLL_INTERVAL;
        while commit.hold.strong_count() > 0
            || commit.catalog_version > 0 && self.kv.table_locks.refresh().await.is_err()
        {
            runtime::pause(pause).await;
            pause = (pause * 2).min(TABLE_LOCK_POLL);
        }
        // The session may request the same locks as soon as they are no longer listed.
        self.kv.table_locks.remove(self.session, locks.iter().copied());
        let mut state = self.state.lock();
        state.lingering.retain(|lock| !locks.contains(lock));
        state.commit = None;
        self.note_release(&mut state);
        drop(state);
        self.send_list(None, (release, self.kv.releases.begin()));
    }

    /// Numbers a release of strong locks. The last one ends the use of the lease.
    fn note_release(&self, state: &mut State) {
        state.sequence += 1;
        if !state.all().any(excludes_writers) {
            self.leave_lease(state);
        }
    }
}

/// Calls the gateway of a node; `None` if it does not answer, is down, or turns silent meanwhile.
pub(super) async fn send(
    kv: &KvClient,
    node: NodeId,
    request: pb::TableLocksRequest,
    limit: Duration,
) -> Option<pb::TableLocksResponse> {
    if kv.epochs().silence(node) == Some(Silence::Down) {
        return None;
    }
    let body = Some(node_request::Body::TableLocks(request));
    // Connecting has its own timeout, so the whole call is bounded here.
    let reply = runtime::within(limit, kv.sender().try_call(node, Vec::new(), body, limit));
    match kv.epochs().while_reached(node, Box::pin(reply)).await??.ok()?.node?.body? {
        node_response::Body::TableLocks(answer) => Some(answer),
        _ => None,
    }
}
