//! The table locks at one gateway, as a pure data structure.
//!
//! # Invariants
//! * A request is granted only if no other session has a conflicting mode, and none has queued for
//!   one earlier.
//! * A mode that conflicts with one that the requester already holds does not count. Its session
//!   cannot have it at all gateways, so it is waiting for the requester.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_catalog::ObjectId;
use quorate_proto::TxnId;
use quorate_proto::pb::{self, TableLockWait};
use quorate_syntax::table_modes::{TableMode, TableModes};

use crate::advisory_keys::row_of_table;

/// A request for one lock.
#[derive(Debug, Clone, Copy)]
pub struct Request {
    pub session: u64,
    pub tag: ObjectId,
    pub mode: TableMode,
    /// The modes in which the session holds the tag at all gateways.
    pub held: TableModes,
}

#[derive(Debug)]
struct Waiter {
    request: Request,
    who: pb::LockOwner,
    since: Duration,
    /// For a request that only drains: the sessions that it still waits for.
    awaited: Option<Vec<u64>>,
}

#[derive(Debug, Default)]
struct Queue {
    holders: BTreeMap<u64, TableModes>,
    /// The number of holders of each mode, so that a free lock is granted in constant time.
    counts: [u32; TableMode::ALL.len()],
    waiters: Vec<Waiter>,
}

impl Queue {
    fn modes_in_use(&self) -> impl Iterator<Item = TableMode> {
        TableMode::ALL.into_iter().filter(|mode| self.counts[*mode as usize] > 0)
    }

    fn place_of(&self, request: &Request) -> Option<usize> {
        let is_it = |waiter: &Waiter| {
            (waiter.request.session, waiter.request.mode) == (request.session, request.mode)
        };
        self.waiters.iter().position(is_it)
    }

    /// The other sessions that hold a mode for which the request must wait.
    fn holders_against(&self, request: Request) -> impl Iterator<Item = u64> {
        let blocks = move |mode| {
            TableModes::of(mode).conflict_with(request.mode) && !request.held.conflict_with(mode)
        };
        let holders =
            self.modes_in_use().any(blocks).then_some(&self.holders).into_iter().flatten();
        holders
            .filter(move |(session, modes)| {
                **session != request.session && modes.iter().any(blocks)
            })
            .map(|(session, _)| *session)
    }

    /// The sessions that are ahead of the request in the queue. It passes a request that waits for
    /// its session, and all behind that.
    fn waiters_against(&self, request: Request) -> impl Iterator<Item = u64> {
        let waits_for_it = |(session, modes): (&u64, &TableModes)| {
            *session != request.session && modes.iter().any(|mode| request.held.conflict_with(mode))
        };
        let is_first = !self.waiters.is_empty()
            && self.modes_in_use().any(|mode| request.held.conflict_with(mode))
            && self.holders.iter().any(waits_for_it);
        let queued = self
            .waiters
            .iter()
            .filter(|waiter| waiter.awaited.is_none())
            .map(|waiter| waiter.request);
        queued
            .take_while(move |ahead| {
                !is_first
                    && ahead.session != request.session
                    && !request.held.conflict_with(ahead.mode)
            })
            .filter(move |ahead| TableModes::of(ahead.mode).conflict_with(request.mode))
            .map(|request| request.session)
    }

    fn blockers(&self, request: Request) -> impl Iterator<Item = u64> {
        self.holders_against(request).chain(self.waiters_against(request))
    }

    fn grant(&mut self, session: u64, mode: TableMode) {
        let modes = self.holders.entry(session).or_default();
        self.counts[mode as usize] += u32::from(!modes.has(mode));
        modes.insert(mode);
    }

    fn is_empty(&self) -> bool {
        self.holders.is_empty() && self.waiters.is_empty()
    }
}

/// The table locks at one gateway.
#[derive(Debug, Default)]
pub struct Queues {
    by_tag: BTreeMap<ObjectId, Queue>,
    /// An empty queue whose memory the next one takes.
    spare: Queue,
    /// How often a strong lock has been granted or released.
    pub strong_changes: u64,
}

fn owner_of(session: u64) -> pb::LockOwner {
    pb::LockOwner { id: TxnId(session.into()).to_bytes(), session, ..pb::LockOwner::default() }
}

impl Queues {
    /// Grants a request if nothing is in its way.
    pub fn try_lock(&mut self, request: Request) -> bool {
        let queue =
            self.by_tag.entry(request.tag).or_insert_with(|| std::mem::take(&mut self.spare));
        let is_held =
            queue.holders.get(&request.session).is_some_and(|modes| modes.has(request.mode));
        if !is_held && queue.blockers(request).next().is_some() {
            return false;
        }
        queue.place_of(&request).map(|place| queue.waiters.remove(place));
        queue.grant(request.session, request.mode);
        self.strong_changes += u64::from(!request.mode.is_weak());
        true
    }

    /// Whether no session holds or awaits a mode that conflicts with a lock.
    pub fn is_free(&self, (tag, mode): super::TableLock) -> bool {
        self.by_tag.get(&tag).is_none_or(|queue| {
            let awaited = queue.waiters.iter().map(|waiter| waiter.request.mode);
            let mut others = queue.modes_in_use().chain(awaited);
            !others.any(|other| TableModes::of(other).conflict_with(mode))
        })
    }

    /// Whether a request is satisfied. If not, it keeps or gets a place in the queue.
    pub fn ask(
        &mut self,
        request: Request,
        wait: TableLockWait,
        who: &pb::LockOwner,
        now: Duration,
    ) -> bool {
        if wait != TableLockWait::Drain && self.try_lock(request) {
            return true;
        }
        let Some(queue) = self.by_tag.get_mut(&request.tag) else { return true };
        if wait == TableLockWait::Try {
            return false;
        }
        let place = queue.place_of(&request).unwrap_or_else(|| {
            let awaited =
                (wait == TableLockWait::Drain).then(|| queue.holders_against(request).collect());
            queue.waiters.push(Waiter { request, who: who.clone(), since: now, awaited });
            queue.waiters.len() - 1
        });
        let is_drained = queue.waiters[place].awaited.as_ref().is_some_and(Vec::is_empty);
        if is_drained {
            self.remove(request.session, (request.tag, request.mode));
        }
        is_drained && wait == TableLockWait::Drain
    }

    /// Records a lock that the other gateways have granted.
    pub fn force(&mut self, session: u64, (tag, mode): super::TableLock) {
        let queue = self.by_tag.entry(tag).or_default();
        queue
            .waiters
            .retain(|waiter| (waiter.request.session, waiter.request.mode) != (session, mode));
        queue.grant(session, mode);
        self.strong_changes += u64::from(!mode.is_weak());
    }

    /// Removes a lock, whether it is held or awaited. Returns whether a waiter may go on.
    pub fn remove(&mut self, session: u64, (tag, mode): super::TableLock) -> bool {
        let Some(queue) = self.by_tag.get_mut(&tag) else { return false };
        let waiters = queue.waiters.len();
        queue
            .waiters
            .retain(|waiter| (waiter.request.session, waiter.request.mode) != (session, mode));
        let mut is_news = queue.waiters.len() < waiters;
        if let Some(modes) = queue.holders.get_mut(&session).filter(|modes| modes.has(mode)) {
            modes.remove(mode);
            let left = *modes;
            if left.is_empty() {
                queue.holders.remove(&session);
            }
            queue.counts[mode as usize] -= 1;
            self.strong_changes += u64::from(!mode.is_weak());
            // The last holder may be a waiter itself.
            is_news |= queue.counts[mode as usize] <= 1;
            for Waiter { request, awaited, .. } in &mut queue.waiters {
                if let Some(awaited) =
                    awaited.as_mut().filter(|_| !left.conflict_with(request.mode))
                {
                    awaited.retain(|other| *other != session);
                    is_news |= awaited.is_empty();
                }
            }
        }
        let has_waiters = !queue.waiters.is_empty();
        if queue.is_empty() {
            self.spare = self.by_tag.remove(&tag).unwrap_or_default();
        }
        is_news && has_waiters
    }

    /// The waits, followed by the held locks unless `waiting_only` is set.
    pub fn list(&self, waiting_only: bool, now: Duration) -> Vec<pb::RowLock> {
        let mut all = Vec::new();
        for (tag, queue) in &self.by_tag {
            all.extend(queue.waiters.iter().map(|Waiter { request, who, since, awaited }| {
                let blockers =
                    awaited.clone().unwrap_or_else(|| queue.blockers(*request).collect());
                pb::RowLock {
                    key: row_of_table(*tag),
                    owner: Some(who.clone()),
                    age_ms: u64::try_from(now.saturating_sub(*since).as_millis())
                        .unwrap_or(u64::MAX),
                    blockers: blockers.into_iter().map(owner_of).collect(),
                    table_mode: request.mode.number(),
                    held_modes: request.held.0.into(),
                    ..pb::RowLock::default()
                }
            }));
        }
        for (tag, queue) in self.by_tag.iter().filter(|_| !waiting_only) {
            for (session, modes) in &queue.holders {
                all.extend(modes.iter().map(|mode| pb::RowLock {
                    key: row_of_table(*tag),
                    owner: Some(owner_of(*session)),
                    granted: true,
                    table_mode: mode.number(),
                    ..pb::RowLock::default()
                }));
            }
        }
        all
    }
}
