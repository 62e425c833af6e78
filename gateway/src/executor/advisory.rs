//! The advisory locks of a session. This module counts the session's calls; [`SessionLocks`] holds
//! the locks.
//!
//! A statement that runs again after a conflict starts with the counts that it had at first, and
//! makes all its calls anew. The keys that it has locked stay locked in between. A statement that
//! has released an earlier lock does not run again.
//!
//! # Invariants
//! * *At most one session holds an exclusive lock.* Each grant is stored, and outlasts the epoch of
//!   its gateway by a grace (rule W9).
//! * A session that has lost a lock anyway, because its gateway was cut off for longer, commits no
//!   write (rule W7), and is terminated. While it may have lost one, it runs no query (rule W8).
//! * Each database has its own locks (rule W10).
//! * A key is held as long as it is counted here, and in the counted mode.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{LockStrength, LockWait};
use quorate_planner::session::advisory::AdvisoryCall as Call;
use quorate_planner::session::advisory::{AdvisoryAccess, AdvisoryKey, Asked};
use quorate_proto::{Timestamp, pb};
use quorate_services::schema::step_locks::AdvisoryLocks;
use quorate_txn::config::LOCK_WAIT;
use quorate_txn::injected_bugs::Bug;

use quorate_kvclient::KvClient;
use quorate_kvclient::advisory::SessionLocks;
use quorate_kvclient::advisory_keys::{row_of, row_of_table};
use quorate_kvclient::grants::Grants;
use quorate_kvclient::locks::Wanted;
use quorate_kvclient::runtime;
use quorate_kvclient::statement_info::StatementInfo;

/// The ways in which a session holds a lock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Count {
    exclusive: u32,
    shared: u32,
    /// The lock is held for the transaction, which had taken so many such locks before.
    in_txn: Option<u64>,
}

impl Count {
    fn is_none(self) -> bool {
        self.exclusive == 0 && self.shared == 0 && self.in_txn.is_none()
    }

    /// The mode in which the lock is held beyond the transaction.
    fn lasting_strength(self) -> Option<LockStrength> {
        match (self.exclusive, self.shared) {
            (0, 0) => None,
            (0, _) => Some(LockStrength::Share),
            _ => Some(LockStrength::Update),
        }
    }
}

/// The counts of a session's locks at a checkpoint.
#[derive(Debug)]
pub struct SavedCounts(Arc<BTreeMap<Bytes, Count>>);

#[derive(Debug, Default)]
struct State {
    /// Shared with checkpoints until it changes.
    counts: Arc<BTreeMap<Bytes, Count>>,
    /// The keys that only an undone attempt of the statement has locked.
    kept: BTreeSet<Bytes>,
    info: StatementInfo,
    /// The sleeps of the running statement, which another attempt skips.
    sleeps: Vec<Call>,
    /// The number of those that the current attempt has passed.
    slept: usize,
    /// The number of the last request before the running transaction.
    sequence_before: u64,
    /// The number of the locks that the session has taken for its transactions.
    taken_in_txn: u64,
    /// The statement has changed the session's locks.
    changed: bool,
    /// A task is reconfirming the held locks.
    watched: bool,
    /// A lock that was lost to another session.
    lost: Option<Bytes>,
}

impl State {
    fn counts_mut(&mut self) -> &mut BTreeMap<Bytes, Count> {
        Arc::make_mut(&mut self.counts)
    }
}

/// The advisory locks of a session.
pub struct Advisory {
    kv: Arc<KvClient>,
    database: ObjectId,
    locks: SessionLocks,
    session: u64,
    /// The session's last lock of any kind.
    pub grants: Arc<Grants>,
    state: Mutex<State>,
    this: Weak<Self>,
}

impl fmt::Debug for Advisory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Advisory")
    }
}

impl Advisory {
    /// Creates the state of a session that holds no locks.
    pub fn new(kv: &Arc<KvClient>, database: ObjectId) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            kv: kv.clone(),
            database,
            locks: SessionLocks::new(kv),
            session: u64::try_from(runtime::random_u128() >> 64).unwrap_or_default().max(1),
            grants: Arc::default(),
            state: Mutex::default(),
            this: this.clone(),
        })
    }

    /// The id by which lock listings identify the session.
    pub fn session(&self) -> u64 {
        self.session
    }

    /// Records that the session has just got a lock (rule R7).
    pub fn note_grant(&self) {
        self.grants.note(self.kv.clock());
    }

    /// Begins a transaction, which ends when the result is dropped.
    pub fn begin_transaction(self: &Arc<Self>) -> OfTransaction {
        let mut state = self.state.lock();
        if !state.counts.is_empty() {
            state.sequence_before = self.locks.mark();
        }
        OfTransaction(self.clone())
    }

    /// The checks that the session has held its locks throughout the transaction, or since it
    /// acquired them (rule W7).
    pub fn commit_checks(&self) -> Vec<pb::ReadCheck> {
        let state = self.state.lock();
        state.counts.keys().flat_map(|row| self.locks.checks(row, state.sequence_before)).collect()
    }

    /// Whether the session holds a lock.
    pub fn holds_any(&self) -> bool {
        !self.state.lock().counts.is_empty()
    }

    /// Whether the session holds a lock for its transaction.
    pub fn holds_any_in_txn(&self) -> bool {
        self.state.lock().counts.values().any(|count| count.in_txn.is_some())
    }

    /// Counts a lock that was just granted.
    fn count(&self, row: Bytes, add: impl FnOnce(&mut Count)) {
        let mut state = self.state.lock();
        state.kept.remove(&row);
        add(state.counts_mut().entry(row).or_default());
        drop(state);
        self.watch();
    }

    /// Counts a lock that was just granted for the transaction.
    fn count_in_txn(&self, row: Bytes) {
        let mut state = self.state.lock();
        let number = state.taken_in_txn;
        state.taken_in_txn += 1;
        drop(state);
        self.count(row, |count| count.in_txn = count.in_txn.or(Some(number)));
    }

    /// Starts a statement that requests locks, or restarts it as a whole if `again` is set.
    pub fn begins(&self, info: StatementInfo, again: bool) {
        let mut state = self.state.lock();
        (state.info, state.slept) = (info, 0);
        if !again {
            state.sleeps.clear();
        }
    }

    /// The counts now.
    pub fn saved(&self) -> SavedCounts {
        SavedCounts(self.state.lock().counts.clone())
    }

    /// Whether the session still holds all locks that it had then.
    pub fn can_return_to(&self, saved: &SavedCounts) -> bool {
        saved.0.iter().all(|(row, count)| self.is_held(row, *count))
    }

    /// Whether a key is locked as strongly as a count needs it beyond the transaction.
    fn is_held(&self, row: &Bytes, count: Count) -> bool {
        count.lasting_strength().is_none_or(|strength| self.locks.is_granted_with(row, strength))
    }

    /// Undoes the calls since then, except those for the transaction. Their keys stay locked until
    /// [`Self::release_kept`] or the end of the transaction, so the next attempt need not wait.
    pub fn back_to(&self, saved: &SavedCounts) {
        let State { counts, kept, .. } = &mut *self.state.lock();
        if Arc::ptr_eq(counts, &saved.0) {
            return;
        }
        let counts = Arc::make_mut(counts);
        for row in saved.0.keys().filter(|row| self.locks.is_granted(row)) {
            counts.entry(row.clone()).or_default();
        }
        let undone = counts.extract_if(.., |row, count| {
            let before = saved.0.get(row).copied().unwrap_or_default();
            if self.is_held(row, before) {
                *count = Count { in_txn: count.in_txn, ..before };
            }
            count.is_none()
        });
        kept.extend(undone.map(|(row, _)| row));
    }

    /// Releases the keys that the last attempt of a statement has not locked again.
    pub fn release_kept(&self) {
        let kept = Vec::from_iter(std::mem::take(&mut self.state.lock().kept));
        if !kept.is_empty() {
            self.locks.release_keys(&kept);
        }
    }

    /// Locks a table against other `LOCK TABLE` statements until the transaction ends.
    ///
    /// # Errors
    /// As for any lock.
    pub async fn lock_table(
        &self,
        table: ObjectId,
        info: StatementInfo,
        nowait: bool,
    ) -> Result<(), SqlError> {
        self.begins(info, false);
        let row = row_of_table(table);
        let wait = if nowait { LockWait::NoWait } else { LockWait::Block };
        self.ask(row.clone(), LockStrength::Update, wait).await?;
        self.count_in_txn(row);
        Ok(())
    }

    /// Checks that the session still holds its locks.
    ///
    /// # Errors
    /// `57P01` if a lock is lost.
    pub fn check(&self) -> Result<(), SqlError> {
        let lost = self.state.lock().lost.clone();
        lost.map_or(Ok(()), |row| {
            let message = "terminating connection because an advisory lock was lost";
            Err(SqlError::new(SqlState::ADMIN_SHUTDOWN, message)
                .with_detail(format!(
                    "{} may have been given to another session while this node was cut off.",
                    self.kv.name(&row)
                ))
                .with_hint("Connect again, and look what the other session has done."))
        })
    }

    /// Whether another session may have one of the locks.
    pub fn is_in_doubt(&self) -> bool {
        let state = self.state.lock();
        let is_untimed = Bug::HeldLocksUnchecked.is_injected()
            || Bug::StaleLocksClaimed.is_injected()
            || Bug::AdvisoryRowUnchecked.is_injected();
        !state.counts.is_empty()
            && !is_untimed
            && (state.lost.is_some() || self.locks.is_in_doubt())
    }

    /// Confirms the locks that are in doubt. A client that gets an answer to its query takes it
    /// that it still has them.
    ///
    /// # Errors
    /// `57P01` if a lock is lost, `57P03` if no leader answers.
    pub async fn settle_doubt(&self) -> Result<(), SqlError> {
        self.confirm().await;
        self.check()?;
        if !self.is_in_doubt() {
            return Ok(());
        }
        let message = "the advisory locks of this session cannot be confirmed";
        Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message)
            .with_detail("Their leader does not answer, and may have given them to others.")
            .with_hint("Stop the work that they protect. Try again, or connect to another node."))
    }

    /// Renews the locks, and notes one that is lost.
    async fn confirm(&self) {
        let info = self.state.lock().info.clone();
        let who = self.kv.who(self.kv.clock().physical(), &info);
        let Some(lost) = self.locks.confirm(&who).await else { return };
        let mut state = self.state.lock();
        // The session may only be about to get the lock.
        if state.counts.contains_key(&lost) {
            state.lost = Some(lost);
            self.locks.abandon_switch();
        }
    }

    /// Whether the session's locks have changed since the last call.
    pub fn take_changed(&self) -> bool {
        std::mem::take(&mut self.state.lock().changed)
    }

    /// Releases the transaction-level locks.
    pub fn transaction_ends(&self) {
        let mut state = self.state.lock();
        if state.counts.is_empty() && self.locks.is_empty() {
            return;
        }
        state.kept.clear();
        if state.counts.values().any(|count| count.in_txn.is_some()) {
            state.sleeps.clear();
            state.counts_mut().values_mut().for_each(|count| count.in_txn = None);
            state.counts_mut().retain(|_, count| !count.is_none());
        }
        drop(state);
        self.give_up_uncounted();
    }

    fn give_up_uncounted(&self) {
        let state = self.state.lock();
        let mut held = self.locks.keys();
        held.retain(|key| !state.counts.contains_key(key));
        drop(state);
        self.locks.release_keys(&held);
    }

    /// Releases locks, and waits briefly until they are free for sessions on any node.
    async fn release_keys(&self, rows: &[Bytes]) {
        self.locks.release_keys(rows);
        self.locks.released().await;
    }

    async fn ask(
        &self,
        row: Bytes,
        strength: LockStrength,
        wait: LockWait,
    ) -> Result<(), SqlError> {
        let is_known = {
            let state = self.state.lock();
            state.counts.contains_key(&row) || state.kept.contains(&row)
        };
        if is_known && self.locks.is_granted_with(&row, strength) {
            return Ok(());
        }
        // A canceled call may have left a lock that no leader has confirmed.
        if !is_known && self.locks.is_granted(&row) {
            self.locks.release_keys(std::slice::from_ref(&row));
        }
        let info = self.state.lock().info.clone();
        let wanted = Wanted {
            purpose: Default::default(),
            strength,
            wait,
            timeout: info.lock_timeout,
            read_at: Timestamp::MAX,
            who: self.kv.who(self.kv.clock().physical(), &info),
            held_before: false,
        };
        self.locks.lock(&row, &wanted).await?;
        self.note_grant();
        Ok(())
    }

    /// Reconfirms the held locks periodically, for as long as there are any.
    fn watch(&self) {
        if std::mem::replace(&mut self.state.lock().watched, true) {
            return;
        }
        let this = self.this.clone();
        runtime::spawn_if_running(async move {
            loop {
                runtime::pause(LOCK_WAIT).await;
                let Some(this) = this.upgrade() else { return };
                {
                    let mut state = this.state.lock();
                    if state.counts.is_empty() && state.kept.is_empty() {
                        state.watched = false;
                        return;
                    }
                }
                this.confirm().await;
                if this.state.lock().lost.is_some() {
                    return;
                }
            }
        });
    }

    /// Sleeps, unless an earlier attempt of the statement has done so.
    async fn sleep(&self, call: Call, time: Duration) {
        {
            let State { sleeps, slept, .. } = &mut *self.state.lock();
            if sleeps.get(*slept) == Some(&call) {
                *slept += 1;
                return;
            }
            sleeps.truncate(*slept);
        }
        runtime::pause(time).await;
        let State { sleeps, slept, .. } = &mut *self.state.lock();
        if sleeps.len() < SLEEPS_MAX {
            sleeps.push(call);
            *slept = sleeps.len();
        }
    }
}

/// The most sleeps recorded for one statement.
const SLEEPS_MAX: usize = 10_000;

impl AdvisoryAccess for Advisory {
    fn call(self: Arc<Self>, call: Call) -> BoxFuture<'static, Result<bool, SqlError>> {
        Box::pin(async move {
            let mut answer = true;
            match call {
                Call::Lock(key, asked) => answer = self.lock(key, asked).await?,
                Call::Unlock(key, shared) => answer = self.unlock(key, shared).await,
                Call::UnlockAll => self.unlock_all().await,
                Call::Sleep(micros) => {
                    let time = Duration::from_micros(u64::try_from(micros).unwrap_or(0));
                    self.sleep(call, time).await;
                }
            }
            self.state.lock().changed |= match call {
                Call::Lock(_, asked) => !asked.in_txn,
                Call::Unlock(..) | Call::UnlockAll => true,
                Call::Sleep(_) => false,
            };
            Ok(answer)
        })
    }
}

impl AdvisoryLocks for Advisory {
    fn checks(&self) -> Result<Vec<pb::ReadCheck>, SqlError> {
        let counts = self.state.lock().counts.clone();
        let mark = self.locks.mark();
        let checks = counts.keys().flat_map(|row| self.locks.checks(row, mark)).collect();
        self.check().map(|()| checks)
    }
}

impl Advisory {
    async fn lock(&self, key: AdvisoryKey, asked: Asked) -> Result<bool, SqlError> {
        let strength = if asked.shared { LockStrength::Share } else { LockStrength::Update };
        let wait = if asked.waits { LockWait::Block } else { LockWait::NoWait };
        let row = row_of(self.database, key);
        match self.ask(row.clone(), strength, wait).await {
            Err(e) if e.sqlstate == SqlState::LOCK_NOT_AVAILABLE && !asked.waits => {
                return Ok(false);
            }
            other => other?,
        }
        match (asked.in_txn, asked.shared) {
            (true, _) => self.count_in_txn(row),
            (false, true) => self.count(row, |count| count.shared += 1),
            (false, false) => self.count(row, |count| count.exclusive += 1),
        }
        Ok(true)
    }

    async fn unlock(&self, key: AdvisoryKey, shared: bool) -> bool {
        let row = row_of(self.database, key);
        let had;
        {
            let mut state = self.state.lock();
            let Some(count) = state.counts_mut().get_mut(&row) else { return false };
            let which = if shared { &mut count.shared } else { &mut count.exclusive };
            had = *which > 0;
            *which = which.saturating_sub(1);
            if !count.is_none() {
                return had;
            }
            state.counts_mut().remove(&row);
        }
        self.release_keys(&[row]).await;
        had
    }

    /// Releases all locks that outlast a transaction.
    pub async fn unlock_all(&self) {
        let rows: Vec<Bytes> = {
            let mut state = self.state.lock();
            for count in state.counts_mut().values_mut() {
                (count.exclusive, count.shared) = (0, 0);
            }
            let gone = state.counts_mut().extract_if(.., |_, count| count.is_none());
            gone.map(|(row, _)| row).collect()
        };
        if !rows.is_empty() {
            self.release_keys(&rows).await;
        }
    }
}

/// Releases the transaction-level locks when dropped.
pub struct OfTransaction(Arc<Advisory>);

impl OfTransaction {
    /// The place of a savepoint among the locks of the transaction.
    pub fn mark(&self) -> u64 {
        self.0.state.lock().taken_in_txn
    }

    /// Releases the locks that the transaction has first taken after a mark.
    pub fn release_since(&self, mark: u64) {
        let mut state = self.0.state.lock();
        if state.taken_in_txn == mark {
            return;
        }
        let free = state.counts_mut().extract_if(.., |_, count| {
            count.in_txn.take_if(|number| *number >= mark);
            count.is_none()
        });
        let free = Vec::from_iter(free.map(|(row, _)| row));
        drop(state);
        if !free.is_empty() {
            self.0.locks.release_keys(&free);
        }
    }
}

impl Drop for OfTransaction {
    fn drop(&mut self) {
        self.0.transaction_ends();
    }
}
