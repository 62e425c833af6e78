//! Row locks at the leader (see `quorate_txn::leader::row_locks`): requests that wait for their
//! turn are parked, and woken one by one when they get a row.
//!
//! # Invariants
//! * A waiter is parked before the mutex under which it was queued is released, so a grant in
//!   between wakes it.
//! * When the replica no longer leads, or rows leave by a split, all parked requests are woken and
//!   check again.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{NodeEpoch, TxnId, pb};
use quorate_txn::before_epochs::ADVISORY_LOCK_LIFETIME;
use quorate_txn::keys::advisory_lock;
use quorate_txn::leader::row_lock_requests::{Locking, Progress};
use quorate_txn::leader::row_locks::RowLocks;
use quorate_txn::leader::{LeaderState, ReadSet, busy};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::errors::{self, Outcome};
use super::metrics::RangeMetrics;
use super::replica::{Core, Replica, span_of};
use super::requests::{Attempt, now};
use crate::mvcc::EngineView;

/// Requests that wait for row locks, by owner.
#[derive(Default)]
pub(crate) struct Parked(HashMap<TxnId, Vec<Arc<Waiter>>>);

/// A parked request.
struct Waiter {
    notify: Notify,
    sequence: u64,
    /// The owner has cancelled the request.
    given_up: AtomicBool,
}

impl Parked {
    fn park(&mut self, owner: TxnId, sequence: u64) -> Arc<Waiter> {
        let given_up = AtomicBool::new(false);
        let waiter = Arc::new(Waiter { notify: Notify::new(), sequence, given_up });
        self.0.entry(owner).or_default().push(waiter.clone());
        waiter
    }

    fn leave(&mut self, owner: TxnId, waiter: &Arc<Waiter>) {
        if let Some(all) = self.0.get_mut(&owner) {
            all.retain(|parked| !Arc::ptr_eq(parked, waiter));
            if all.is_empty() {
                self.0.remove(&owner);
            }
        }
    }

    /// Wakes the owners that were granted rows.
    pub fn wake(&self, owners: &[TxnId]) {
        for parked in owners.iter().filter_map(|owner| self.0.get(owner)).flatten() {
            parked.notify.notify_one();
        }
    }

    /// Cancels an owner's requests from before `sequence`.
    fn give_up(&self, owner: TxnId, sequence: u64) {
        let all = self.0.get(&owner).into_iter().flatten();
        for waiter in all.filter(|waiter| waiter.sequence < sequence) {
            waiter.given_up.store(true, Ordering::Relaxed);
            waiter.notify.notify_one();
        }
    }

    /// Wakes all requests, so that they check again.
    pub fn wake_all(&self) {
        self.0.values().flatten().for_each(|parked| parked.notify.notify_one());
    }
}

/// The row locks of ranges that have just been split off here, by their first keys. Each waits for
/// this node to lead its range, which the leader of the left half asks for at once.
#[derive(Default)]
pub(crate) struct SplitLocks(parking_lot::Mutex<Vec<SplitOff>>);

struct SplitOff {
    start: Bytes,
    locks: RowLocks,
    at: Duration,
    /// What was left of the left half's grace (rule W9).
    grace: Duration,
}

impl SplitLocks {
    pub fn put(&self, start: Bytes, (locks, grace): (RowLocks, Duration), now: Duration) {
        let mut all = self.0.lock();
        all.retain(|split| now < split.at + ADVISORY_LOCK_LIFETIME);
        let is_needed = !locks.is_empty() || !grace.is_zero();
        all.extend(is_needed.then_some(SplitOff { start, locks, at: now, grace }));
    }

    /// Renews these owners. Followers that are behind may keep a new range waiting for seconds.
    pub fn keep(&self, owners: &[TxnId], now: Duration) {
        for split in self.0.lock().iter_mut() {
            owners.iter().for_each(|owner| split.locks.touch(*owner, now));
        }
    }

    /// The locks of a range, and the length of its grace.
    pub fn take(&self, start: &[u8], now: Duration) -> (Vec<pb::OwnerRowLocks>, Duration) {
        let mut locks = Vec::new();
        let mut grace = Duration::ZERO;
        for split in self.0.lock().extract_if(.., |split| split.start == start) {
            locks.extend(split.locks.hand_over(usize::MAX, &BTreeSet::new(), now));
            grace = grace.max(split.grace);
        }
        (locks, grace)
    }
}

/// A place among the parked, left when the request ends or is dropped.
struct Place<'a> {
    replica: &'a Replica,
    owner: TxnId,
    waiter: Arc<Waiter>,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.replica.core.lock().parked.leave(self.owner, &self.waiter);
    }
}

/// One step of a request.
enum Step<'a> {
    Known(Attempt),
    Park(Place<'a>, pb::RangeError),
}

impl Replica {
    pub(crate) async fn lock(
        &self,
        epoch: Option<pb::Epoch>,
        request: &pb::LockRequest,
        deadline: Instant,
    ) -> Outcome {
        let wait = Duration::from_millis(u64::from(request.wait_ms));
        let until = deadline.min(now() + wait);
        // A blocking request applies the same time limit to all its other waits.
        let wait_until = if request.wait() == pb::LockWait::Block { until } else { deadline };
        // Locks taken in another term are lost.
        let mut progress = (0, Progress::default());
        loop {
            let mut park = None;
            let outcome = self
                .retry(wait_until, || match self.lock_step(epoch, request, &mut progress)? {
                    Step::Known(attempt) => Ok(attempt),
                    Step::Park(place, error) => {
                        park = Some((place, error));
                        Ok(Attempt::Done(Answer::Unlock(pb::UnlockResponse {})))
                    }
                })
                .await;
            let Some((place, error)) = park else { return outcome };
            RangeMetrics::inc(&self.node.metrics.lock_waits);
            let _waiter = self.begin_wait();
            let woken = tokio::time::timeout_at(until, place.waiter.notify.notified()).await;
            if woken.is_err() || place.waiter.given_up.load(Ordering::Relaxed) {
                return Err(error);
            }
        }
    }

    /// The first attempt at a request. One that would wait keeps its place in the queue.
    pub(super) fn try_lock(
        &self,
        epoch: Option<pb::Epoch>,
        request: &pb::LockRequest,
    ) -> Option<Attempt> {
        match self.lock_step(epoch, request, &mut (0, Progress::default())).ok()? {
            Step::Known(attempt) => Some(attempt),
            Step::Park(..) => None,
        }
    }

    fn lock_step(
        &self,
        epoch: Option<pb::Epoch>,
        request: &pb::LockRequest,
        (locked_in, progress): &mut (u64, Progress),
    ) -> Result<Step<'_>, pb::RangeError> {
        let term = self.lead()?;
        // Rule W9: a gateway that has missed the switch would not store its lock.
        if request.owner.as_ref().is_some_and(|who| who.epoch.is_none())
            && request.keys.iter().any(|key| advisory_lock(key).is_some())
            && !self.node.epochs.has_old_holders()
        {
            return Err(errors::unavailable("an advisory lock needs a liveness epoch"));
        }
        if std::mem::replace(locked_in, term) != term {
            *progress = Progress::default();
        }
        let step = {
            let mut core = self.core.lock();
            if let Some(wait) = self.enter(&core, epoch, ReadSet::Keys(&request.keys))? {
                return Ok(Step::Known(wait));
            }
            let node = &self.node;
            // Under the mutex: a key that left the lock table is visible in it (rule P1).
            let rows = node.engine.current();
            let view = EngineView::new(&*rows, core.span()).with_deletes(&self.deletes);
            let view = view.with_refusals(self.refusals.load(Ordering::Acquire) > 0);
            let mut woken = Vec::new();
            let leader = self.leader(&mut core, term)?;
            let now = node.clock.monotonic();
            let step = leader.lock(request, progress, &view, now, &mut woken);
            core.parked.wake(&woken);
            if !node.may_have_row_locks.load(Ordering::Relaxed) {
                node.may_have_row_locks.store(true, Ordering::Relaxed);
            }
            match step.map_err(|e| self.broken(&e))? {
                Locking::Queued { key, blockers } => {
                    let owner = request.owner.as_ref().and_then(|who| TxnId::from_bytes(&who.id));
                    let owner = owner.unwrap_or_default();
                    let waiter = core.parked.park(owner, request.sequence);
                    let place = Place { replica: self, owner, waiter };
                    return Ok(Step::Park(place, busy(&key, blockers)));
                }
                step => step,
            }
        };
        Ok(match step {
            Locking::Done(done) => {
                self.still_leads(term)?;
                Step::Known(Attempt::Done(Answer::Lock(done)))
            }
            Locking::Wait(waiting) => Step::Known(Attempt::Wait(waiting)),
            Locking::Refuse(error) => return Err(error),
            Locking::Queued { .. } => return Err(errors::invalid("it is parked already")),
        })
    }

    /// Releases what is held here in any case. The sender gets an error if some locks are elsewhere
    /// or on their way there (rule W3).
    pub(crate) fn unlock(&self, request: &pb::UnlockRequest) -> Outcome {
        let owner = TxnId::from_bytes(&request.owner_id);
        let owner = owner.ok_or_else(|| errors::invalid("a lock has an owner"))?;
        // A former leader has forgotten the locks; the sender must find the current one.
        let term = self.lead()?;
        let now = self.node.clock.monotonic();
        let (descriptor, is_frozen) = {
            let mut core = self.core.lock();
            let woken = self.leader(&mut core, term)?.unlock(owner, request, now)?;
            core.parked.give_up(owner, request.sequence);
            core.parked.wake(&woken);
            (core.descriptor(), core.state.frozen.is_some())
        };
        // Commits wait for them, too.
        self.changed.notify_waiters();
        let bounds = span_of(&descriptor);
        let ends_early = !bounds.end.is_empty() && bounds.end < request.all_upto;
        if ends_early || !request.keys.iter().all(|key| bounds.contains(key)) {
            return Err(errors::stale_route(self.range, vec![descriptor]));
        } else if is_frozen {
            return Err(errors::unavailable("the range is being merged"));
        }
        Ok(Answer::Unlock(pb::UnlockResponse {}))
    }

    /// Drops the owners that `is_gone` picks by their ids, epochs and last requests, and returns
    /// the others that name an epoch (rule E10).
    pub(crate) fn drop_gone_owners(
        &self,
        is_gone: &dyn Fn(TxnId, NodeEpoch, Duration) -> bool,
    ) -> Vec<(TxnId, NodeEpoch, Duration)> {
        let mut core = self.core.lock();
        let Some(leader) = core.leader.as_mut().filter(|leader| !leader.rows.is_empty()) else {
            return Vec::new();
        };
        let woken = leader.rows.drop_gone(is_gone, self.node.clock.monotonic());
        let left = Vec::from_iter(leader.rows.owners_with_epochs());
        core.parked.wake(&woken);
        drop(core);
        // Commits wait for them, too.
        self.changed.notify_waiters();
        left
    }

    /// The row locks held and waited for here.
    pub(crate) fn list_locks(&self, request: pb::ListLocksRequest) -> Vec<pb::RowLock> {
        let limit = usize::try_from(request.limit).unwrap_or(usize::MAX);
        let now = self.node.clock.monotonic();
        let core = self.core.lock();
        let leader = core.leader.as_ref();
        let list = |leader: &LeaderState| match request.waiting_only {
            true => leader.rows.list_waits(limit, now),
            false => leader.rows.list(limit, now),
        };
        leader.map(list).unwrap_or_default()
    }
}

impl Core {
    /// What a request waits for may never happen now, so all of them check again.
    pub(crate) fn forget_leader(&mut self) {
        self.leader = None;
        self.parked.wake_all();
    }
}
