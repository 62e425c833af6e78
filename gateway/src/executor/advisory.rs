//! The advisory locks of a session. They are row locks on keys without data, held by a lock owner
//! that belongs to the session rather than to a transaction.
//!
//! A statement that runs again after a conflict gets the results of its earlier calls from memory,
//! so that it holds each lock once.
//!
//! # Invariants
//! * *At most one session holds an exclusive lock.* Leaders keep locks in memory. A leader that
//!   lacks its predecessor's state grants locks only to their previous holders, for as long as a
//!   gateway may claim them; meanwhile every gateway does so for its sessions (rules W8 and W9).
//! * A session that has lost a lock anyway, because its gateway was cut off for longer, commits no
//!   write (rule W7), and is terminated.
//! * A key is held at its leader as long as it is counted here.

use std::collections::BTreeMap;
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
use quorate_txn::config::LOCK_KEEP_INTERVAL;

use quorate_kvclient::KvClient;
use quorate_kvclient::advisory_keys::{row_of, row_of_table};
use quorate_kvclient::grants::Grants;
use quorate_kvclient::locks::{Locks, Wanted};
use quorate_kvclient::runtime;
use quorate_kvclient::statement_info::StatementInfo;

/// The ways in which a session holds a lock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Count {
    exclusive: u32,
    shared: u32,
    /// The lock is held until the transaction ends.
    in_txn: bool,
}

impl Count {
    fn is_none(self) -> bool {
        self.exclusive == 0 && self.shared == 0 && !self.in_txn
    }
}

#[derive(Debug, Default)]
struct State {
    counts: BTreeMap<Bytes, Count>,
    info: StatementInfo,
    /// The calls that the running statement has made, with their results.
    done: Vec<(Call, bool)>,
    /// The number of those calls replayed in the current attempt.
    repeated: usize,
    /// The number of the last request before the running transaction.
    sequence_before: u64,
    /// The statement has changed the session's locks.
    changed: bool,
    /// A task is reconfirming the held locks.
    watched: bool,
    /// A lock that was lost to another session.
    lost: Option<Bytes>,
}

/// The advisory locks of a session.
pub struct Advisory {
    kv: Arc<KvClient>,
    locks: Locks,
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
    pub fn new(kv: &Arc<KvClient>) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            kv: kv.clone(),
            locks: Locks::new(kv),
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
            state.sequence_before = self.locks.sequence();
        }
        OfTransaction(self.clone())
    }

    /// The checks that the session has held its locks throughout the transaction, or since it
    /// acquired them (rule W7).
    pub fn commit_checks(&self) -> Vec<pb::ReadCheck> {
        let state = self.state.lock();
        let check = |row| self.locks.held_throughout(row, state.sequence_before);
        state.counts.keys().map(check).collect()
    }

    /// Whether the session holds a lock.
    pub fn holds_any(&self) -> bool {
        !self.state.lock().counts.is_empty()
    }

    /// Counts a lock that was just granted.
    fn count(&self, row: Bytes, add: impl FnOnce(&mut Count)) {
        add(self.state.lock().counts.entry(row).or_default());
        self.note_grant();
        self.watch();
    }

    /// Starts a statement that requests locks, or restarts it as a whole if `again` is set.
    pub fn begins(&self, info: StatementInfo, again: bool) {
        let mut state = self.state.lock();
        (state.info, state.repeated) = (info, 0);
        if !again {
            state.done.clear();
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
        self.count(row, |count| count.in_txn = true);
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

    /// Whether the session's locks have changed since the last call.
    pub fn take_changed(&self) -> bool {
        std::mem::take(&mut self.state.lock().changed)
    }

    /// Releases the transaction-level locks.
    pub fn transaction_ends(&self) {
        let mut state = self.state.lock();
        if state.counts.is_empty() && self.locks.owner().is_none() {
            return;
        }
        if state.done.iter().any(|(call, _)| matches!(call, Call::Lock(_, asked) if asked.in_txn)) {
            state.done.clear();
        }
        state.counts.values_mut().for_each(|count| count.in_txn = false);
        state.counts.retain(|_, count| !count.is_none());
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
        runtime::within(LOCK_KEEP_INTERVAL, self.kv.releases.done()).await;
    }

    async fn ask(
        &self,
        row: Bytes,
        strength: LockStrength,
        wait: LockWait,
    ) -> Result<(), SqlError> {
        // A canceled call may have left a lock that no leader has confirmed.
        if !self.state.lock().counts.contains_key(&row) && self.locks.is_granted(&row) {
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
        self.locks.lock_advisory(&row, &wanted).await
    }

    /// Reconfirms the held locks periodically, for as long as there are any.
    fn watch(&self) {
        if std::mem::replace(&mut self.state.lock().watched, true) {
            return;
        }
        let this = self.this.clone();
        runtime::spawn_if_running(async move {
            loop {
                runtime::pause(LOCK_KEEP_INTERVAL).await;
                let Some(this) = this.upgrade() else { return };
                let info = {
                    let mut state = this.state.lock();
                    if state.counts.is_empty() {
                        state.watched = false;
                        return;
                    }
                    state.info.clone()
                };
                let who = this.kv.who(this.kv.clock().physical(), &info);
                let Some(lost) = this.locks.confirm(&who).await else { continue };
                let mut state = this.state.lock();
                // The session may only be about to get the lock.
                if state.counts.contains_key(&lost) {
                    state.lost = Some(lost);
                    return;
                }
            }
        });
    }

    /// The recorded result of a call made before the statement stopped.
    fn repeated(&self, call: Call) -> Option<bool> {
        let mut state = self.state.lock();
        let (before, answer) = *state.done.get(state.repeated)?;
        if before == call {
            state.repeated += 1;
            return Some(answer);
        }
        let repeated = state.repeated;
        state.done.truncate(repeated);
        None
    }

    fn note(&self, call: Call, answer: bool) -> bool {
        let mut state = self.state.lock();
        if state.done.len() < CALLS_MAX {
            state.done.push((call, answer));
            state.repeated = state.done.len();
        }
        state.changed |= match call {
            Call::Lock(_, asked) => !asked.in_txn,
            Call::Unlock(..) | Call::UnlockAll => true,
            Call::Sleep(_) => false,
        };
        answer
    }
}

/// The most calls recorded for one statement.
const CALLS_MAX: usize = 10_000;

impl AdvisoryAccess for Advisory {
    fn call(self: Arc<Self>, call: Call) -> BoxFuture<'static, Result<bool, SqlError>> {
        Box::pin(async move {
            if let Some(answer) = self.repeated(call) {
                return Ok(answer);
            }
            let mut answer = true;
            match call {
                Call::Lock(key, asked) => answer = self.lock(key, asked).await?,
                Call::Unlock(key, shared) => answer = self.unlock(key, shared).await,
                Call::UnlockAll => self.unlock_all().await,
                Call::Sleep(micros) => {
                    runtime::pause(Duration::from_micros(u64::try_from(micros).unwrap_or(0))).await
                }
            }
            Ok(self.note(call, answer))
        })
    }
}

impl Advisory {
    async fn lock(&self, key: AdvisoryKey, asked: Asked) -> Result<bool, SqlError> {
        let row = row_of(key);
        let strength = if asked.shared { LockStrength::Share } else { LockStrength::Update };
        let wait = if asked.waits { LockWait::Block } else { LockWait::NoWait };
        match self.ask(row.clone(), strength, wait).await {
            Err(e) if e.sqlstate == SqlState::LOCK_NOT_AVAILABLE && !asked.waits => {
                return Ok(false);
            }
            other => other?,
        }
        self.count(row, |count| match (asked.in_txn, asked.shared) {
            (true, _) => count.in_txn = true,
            (false, true) => count.shared += 1,
            (false, false) => count.exclusive += 1,
        });
        Ok(true)
    }

    async fn unlock(&self, key: AdvisoryKey, shared: bool) -> bool {
        let row = row_of(key);
        let (had, free) = {
            let mut state = self.state.lock();
            let count = state.counts.entry(row.clone()).or_default();
            let which = if shared { &mut count.shared } else { &mut count.exclusive };
            let had = *which > 0;
            *which = which.saturating_sub(1);
            let free = count.is_none();
            if free {
                state.counts.remove(&row);
            }
            (had, free && had)
        };
        if free {
            self.release_keys(&[row]).await;
        }
        had
    }

    /// Releases all locks that outlast a transaction.
    pub async fn unlock_all(&self) {
        let rows: Vec<Bytes> = {
            let mut state = self.state.lock();
            for count in state.counts.values_mut() {
                (count.exclusive, count.shared) = (0, 0);
            }
            let gone = state.counts.extract_if(.., |_, count| count.is_none());
            gone.map(|(row, _)| row).collect()
        };
        if !rows.is_empty() {
            self.release_keys(&rows).await;
        }
    }
}

/// Releases the transaction-level locks when dropped.
pub struct OfTransaction(Arc<Advisory>);

impl Drop for OfTransaction {
    fn drop(&mut self) {
        self.0.transaction_ends();
    }
}
