//! The advisory locks of one session (rules W7 to W9).
//!
//! A lock is held when its grant is stored (`grant`). A row lock on the same key only makes
//! contenders queue, and shows them in `pg_locks` and to the deadlock check. While some gateway has
//! no epoch, that row lock is also timed and claimed in the old way (`locks::before_epochs`).

mod grant;
mod rows;
#[cfg(test)]
mod tests;
mod void;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use quorate_catalog::kv::{LockStrength, LockWait};
use quorate_proto::epochs::NotValid;
use quorate_proto::{NodeEpoch, pb};
use quorate_txn::config::LOCK_WAIT;
use quorate_txn::injected_bugs::Bug;
use quorate_types::error::SqlResult;
use tokio_util::task::task_tracker::TaskTrackerToken;

use self::grant::{Grant, Removals, Stored};
pub use self::void::ADVISORY_LOCK_GRACE;
use crate::config::LOCK_OWNER_TICK;
use crate::locks::{Locks, Wanted};
use crate::{KvClient, errors, runtime};

/// The most grants that a session moves into a new epoch concurrently.
const MOVED_AT_ONCE: usize = 32;

#[derive(Debug, Clone)]
struct Held {
    grant: Arc<Grant>,
    strength: LockStrength,
    /// The epoch under which the grant is stored; none if it is not stored.
    epoch: NodeEpoch,
    /// Keeps the node from reporting its switch, while only the old way protects the lock.
    unswitched: Option<TaskTrackerToken>,
}

/// The advisory locks of one session.
///
/// # Invariants
/// * No other session removes a grant while the epoch under which it is stored is valid.
/// * A grant that was removed is never stored again.
#[derive(Debug)]
pub struct SessionLocks {
    kv: Arc<KvClient>,
    queue: Locks,
    held: Mutex<BTreeMap<Bytes, Held>>,
    /// The number of an epoch under which all stored grants are, or 0. Changed under `held`.
    settled_in: AtomicU64,
    /// A reading of the monotonic clock after which the gateway has had a valid epoch.
    valid_at: Mutex<Duration>,
    removals: Arc<Removals>,
}

impl KvClient {
    /// Returns when every advisory lock from before this gateway's first epoch is stored, released
    /// or lost. The sessions do that when they next confirm their locks.
    pub async fn switch_advisory_locks(&self) {
        self.unswitched_locks.close();
        self.unswitched_locks.wait().await;
    }
}

impl SessionLocks {
    /// Creates the state of a session that holds no locks.
    pub fn new(kv: &Arc<KvClient>) -> Self {
        Self {
            kv: kv.clone(),
            queue: Locks::new(kv),
            held: Mutex::default(),
            settled_in: AtomicU64::new(0),
            valid_at: Mutex::default(),
            removals: Arc::default(),
        }
    }

    /// Takes a lock, or a stronger mode of it.
    ///
    /// # Errors
    /// As for [`Locks::lock`], and any error of a commit.
    pub async fn lock(&self, key: &Bytes, wanted: &Wanted) -> SqlResult<()> {
        let began = self.kv.clock().monotonic();
        let waited = || self.kv.clock().monotonic().saturating_sub(began);
        loop {
            let timeout = wanted.timeout.map(|limit| limit.saturating_sub(waited()));
            let Some(holder) = self.try_lock(key, &Wanted { timeout, ..wanted.clone() }).await?
            else {
                return Ok(());
            };
            // The holder has lost its row lock, and gets it back once this session has let go.
            self.queue.release_keys(std::slice::from_ref(key));
            let weaker = self.held.lock().get(key).map(|held| held.strength);
            if let Some(weaker) = weaker {
                // At once, or two sessions that both want the stronger mode never see the deadlock.
                self.queue.assume_held(key, weaker);
                self.queue.retake(&wanted.who).await;
            }
            let is_late = wanted.timeout.is_some_and(|limit| waited() >= limit);
            if wanted.wait != LockWait::Block || is_late {
                let busy = pb::Busy { key: key.clone(), blockers: vec![holder] };
                return Err(errors::not_available(&self.kv, &busy, is_late.then(waited)));
            }
            runtime::pause(LOCK_OWNER_TICK * 2).await;
        }
    }

    /// Returns the holder of a conflicting grant that the queue does not know.
    async fn try_lock(&self, key: &Bytes, wanted: &Wanted) -> SqlResult<Option<pb::LockOwner>> {
        match self.has_old_holders() {
            true => self.queue.lock_advisory(key, wanted).await?,
            false => drop(self.queue.lock(std::slice::from_ref(key), wanted).await?),
        }
        // Before the epoch is read, so that the switch waits for a lock that is not stored.
        let unswitched = self.kv.unswitched_locks.token();
        if !self.has_old_holders() {
            self.kv.epochs().lost(NodeEpoch::NONE).await;
        }
        let epoch = self.valid_epoch().await?;
        let before = self.held.lock().get(key).cloned();
        let mut held = before.unwrap_or_else(|| Held {
            grant: Arc::new(Grant::new(&self.kv, key, &self.removals)),
            strength: wanted.strength,
            epoch: NodeEpoch::NONE,
            unswitched: epoch.is_none().then_some(unswitched),
        });
        held.strength = held.strength.max(wanted.strength);
        if !epoch.is_none() {
            match held.grant.store(epoch, held.strength, &wanted.who).await? {
                Stored::Done => held.epoch = epoch,
                Stored::Busy(holder) => return Ok(Some(holder)),
                Stored::Lost => return Err(errors::retryable("an advisory lock was lost")),
            }
        }
        let mut all = self.held.lock();
        self.settled_in.fetch_min(epoch.number, Ordering::Relaxed);
        all.insert(key.clone(), held);
        Ok(None)
    }

    async fn valid_epoch(&self) -> SqlResult<NodeEpoch> {
        let before = self.kv.clock().monotonic();
        let epoch = self.kv.valid_epoch().await?;
        *self.valid_at.lock() = before;
        Ok(epoch)
    }

    /// The epoch whose grants nobody removes now. One that has lapsed ends no earlier than it was
    /// last valid, so its grace is running at worst (rule W8).
    fn safe_epoch(&self) -> Option<NodeEpoch> {
        let epochs = self.kv.epochs();
        let clock = self.kv.clock();
        epochs.current().or_else(|| {
            let newest = epochs.newest();
            let safe_until = *self.valid_at.lock() + ADVISORY_LOCK_GRACE / 10 * 9;
            let is_in_grace = clock.monotonic() < safe_until && !clock.may_have_slept();
            (is_in_grace && epochs.admit_until(newest) != Err(NotValid::Ended)).then_some(newest)
        })
    }

    /// Once no gateway needs the old way, forgets what that has timed.
    fn has_old_holders(&self) -> bool {
        let has_old_holders = self.kv.epochs().has_old_holders();
        if !has_old_holders {
            self.queue.forget_grants();
        }
        has_old_holders
    }

    /// Whether the session has a lock.
    pub fn is_granted(&self, key: &Bytes) -> bool {
        self.held.lock().contains_key(key)
    }

    /// Whether it has the lock in at least this strength.
    pub fn is_granted_with(&self, key: &Bytes, strength: LockStrength) -> bool {
        self.held.lock().get(key).is_some_and(|held| held.strength >= strength)
    }

    /// Whether nothing is held or left over from a canceled request.
    pub fn is_empty(&self) -> bool {
        self.queue.owner().is_none()
    }

    /// The keys that are held, or left over from a canceled request.
    pub fn keys(&self) -> Vec<Bytes> {
        self.queue.keys()
    }

    /// Releases these locks in the background.
    pub fn release_keys(&self, keys: &[Bytes]) {
        let mut held = self.held.lock();
        keys.iter().for_each(|key| drop(held.remove(key)));
        self.queue.release_keys(keys);
    }

    /// Waits briefly until the released locks are free for sessions on any node.
    pub async fn released(&self) {
        let both = futures::future::join(self.kv.releases.done(), self.removals.running.done());
        runtime::within(LOCK_WAIT, both).await;
    }

    /// A mark for [`Self::checks`], taken when a transaction begins.
    pub fn mark(&self) -> u64 {
        self.queue.sequence()
    }

    /// The checks that a lock has been held without a break since a mark, or since it was acquired
    /// (rule W7).
    pub fn checks(&self, key: &Bytes, mark: u64) -> impl Iterator<Item = pb::ReadCheck> + use<> {
        let is_old = self.has_old_holders() && self.queue.is_granted(key);
        let held = self.held.lock();
        let stored = held.get(key).filter(|held| !held.epoch.is_none());
        let is_old = is_old || stored.is_none_or(|held| held.unswitched.is_some());
        let old = is_old.then(|| self.queue.held_throughout(key, mark));
        let stored = stored.filter(|_| !Bug::AdvisoryRowUnchecked.is_injected());
        stored.map(|held| held.grant.check()).into_iter().chain(old)
    }

    /// Whether another session may have one of the locks (rule W8).
    pub fn is_in_doubt(&self) -> bool {
        if self.forfeited().is_some() {
            return true;
        }
        let all = self.held.lock();
        let current = self.safe_epoch().unwrap_or_default();
        if current.is_none() || self.settled_in.load(Ordering::Relaxed) != current.number {
            if all.values().any(|held| !held.epoch.is_none() && held.epoch != current) {
                return true;
            }
            self.settled_in.store(current.number, Ordering::Relaxed);
        }
        self.is_old_lock_in_doubt()
    }

    /// A lock from before epochs that the cluster has stopped waiting for (rule W9).
    fn forfeited(&self) -> Option<Bytes> {
        if self.kv.unswitched_locks.is_empty() || self.has_old_holders() {
            return None;
        }
        let all = self.held.lock();
        all.iter().find(|(_, held)| held.unswitched.is_some()).map(|(key, _)| key.clone())
    }

    fn is_old_lock_in_doubt(&self) -> bool {
        self.has_old_holders()
            && self.queue.safe_until().is_some_and(|end| self.kv.clock().monotonic() >= end)
    }

    /// Moves the grants into the present epoch, and renews their row locks. Returns a lock that
    /// another session may have had in the meantime, and gives it up.
    pub async fn confirm(&self, who: &pb::LockOwner) -> Option<Bytes> {
        let epoch = self.valid_epoch().await.ok()?;
        let lost = match self.move_grants(epoch, who).await.or_else(|| self.forfeited()) {
            None if self.has_old_holders() => self.confirm_old_locks(who).await,
            None => {
                self.queue.retake(who).await;
                None
            }
            lost => lost,
        };
        lost.inspect(|key| self.release_keys(std::slice::from_ref(key)))
    }

    /// Returns a lock that is lost.
    async fn move_grants(&self, epoch: NodeEpoch, who: &pb::LockOwner) -> Option<Bytes> {
        let stale = {
            let all = self.held.lock();
            let stale = all.iter().filter(|(_, held)| held.epoch < epoch);
            Vec::from_iter(stale.map(|(key, _)| key.clone()))
        };
        for keys in stale.chunks(MOVED_AT_ONCE) {
            let moves = Vec::from_iter(keys.iter().map(|key| self.move_grant(key, epoch, who)));
            if let Some(lost) = join_all(moves).await.into_iter().flatten().next() {
                return Some(lost);
            }
        }
        None
    }

    async fn move_grant(
        &self,
        key: &Bytes,
        epoch: NodeEpoch,
        who: &pb::LockOwner,
    ) -> Option<Bytes> {
        let moved = self.held.lock().get(key).cloned()?;
        let stored = moved.grant.store(epoch, moved.strength, who).await.ok()?;
        let mut all = self.held.lock();
        let held = all.get_mut(key).filter(|held| Arc::ptr_eq(&held.grant, &moved.grant))?;
        let Stored::Done = stored else { return Some(key.clone()) };
        held.epoch = held.epoch.max(epoch);
        self.settled_in.fetch_min(epoch.number, Ordering::Relaxed);
        None
    }

    /// A lock that is still safe after its grant was stored has had no other holder in between.
    async fn confirm_old_locks(&self, who: &pb::LockOwner) -> Option<Bytes> {
        let is_stored = |held: &Held| !held.epoch.is_none();
        if let Some(lost) = self.queue.confirm(who).await {
            let is_outdated = !self.has_old_holders();
            let held = self.held.lock().get(&lost).cloned()?;
            if !is_outdated || !is_stored(&held) {
                return Some(lost);
            }
            self.queue.assume_held(&lost, held.strength);
        }
        if !self.is_old_lock_in_doubt() {
            let mut all = self.held.lock();
            let is_switched = |held: &&mut Held| is_stored(held);
            all.values_mut().filter(is_switched).for_each(|held| held.unswitched = None);
        }
        None
    }

    /// Lets the switch go on without a session that has lost a lock, and so commits nothing more.
    pub fn abandon_switch(&self) {
        self.held.lock().values_mut().for_each(|held| held.unswitched = None);
    }
}
