//! An open transaction as SQL sees it: reads at one timestamp through the [`Sender`], writes into
//! the [`WriteBuffer`], and the read timestamp moved forward past uncertain events when that is
//! safe (rule R2, DESIGN §6).
//!
//! [`Sender`]: super::sender::Sender

mod access;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{KvTxn, LockStrength, RowLock, Span};
use quorate_planner::memory::{Charge, Ledger};
use quorate_planner::parse::IsolationLevel;
use quorate_proto::{Timestamp, TxnId};

use super::active_readers::Reader;
use super::buffer::{Mark, WriteBuffer, Written, check_size};
use super::costs::{Costs, Counters};
use super::intent::{Intent, since_first_read};
use super::locks::{Locks, Wanted};
use super::reads::LockedRows;
use super::snapshot::Snapshot;
use super::statement_info::StatementInfo;
use super::{KvClient, errors};
use crate::runtime;
use crate::schema::catalog::ReadRight;

/// An open transaction. Reads of one statement may run in parallel.
///
/// Each statement has a handle of its own ([`Txn::statement`]): they share everything, but under
/// READ COMMITTED each has its own [`Snapshot`].
///
/// # Invariants
/// * Nothing of it is at any shard before commit, but row locks.
pub struct Txn {
    pub(super) kv: Arc<KvClient>,
    pub(super) id: TxnId,
    pub(super) begun: Timestamp,
    /// How often the node's clock had been off when it began.
    pub(super) times_off: u64,
    pub(super) own: Arc<Mutex<Own>>,
    pub(super) locks: Arc<Locks>,
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) current: Arc<Current>,
    pub(super) counters: Arc<Counters>,
    /// What this handle sees of the transaction's own writes, if that is not what there is now.
    pub(super) frozen: Option<Arc<Written>>,
    /// It sees what is committed now.
    pub(super) sees_now: bool,
}

/// The current statement.
#[derive(Debug, Default)]
pub(super) struct Current {
    pub(super) terms: StatementInfo,
    /// It shall be begun once more, at a later time: a row it has locked was changed before.
    pub(super) overtaken: AtomicBool,
    /// Some of what it gives was given out: it cannot be begun once more.
    pub(super) given: AtomicBool,
    /// How many row locks there were before its first attempt.
    row_locks_before: usize,
    /// The rows this attempt has locked.
    locked_rows: Mutex<BTreeSet<Bytes>>,
    /// How often it has moved the read timestamp.
    pub(super) moves: AtomicU64,
}

/// What the transaction did, whatever it read.
pub(super) struct Own {
    pub(super) isolation: IsolationLevel,
    /// Statements lock the rows they change.
    locking: bool,
    /// It is a block, perhaps only by now: what a statement says of what is stored is told at once.
    in_block: bool,
    /// How many keys were locked before the current statement.
    pub(super) locked_before: usize,
    /// A statement has begun: the level is settled.
    pub(super) begun: bool,
    /// The moment of the past it reads.
    pub(super) as_of: Option<Timestamp>,
    /// What may have been committed before it lies below this: it has waited for that.
    pub(super) deferred: Option<Timestamp>,
    pub(super) buffer: WriteBuffer,
    /// The last statement that has written.
    writer: Option<Arc<Current>>,
    pub(super) locked: LockedRows,
    /// By which catalog the snapshots to come are read.
    pub(super) right: Option<Arc<ReadRight>>,
    /// From its first statement on: what that one read is kept.
    reader: Option<Reader>,
    /// Keys that nobody else knows, whose rows were committed already: they are read as of now.
    pub(super) private: Vec<Span>,
    charge: Charge,
}

impl Own {
    /// Whether it may hold what it does, and `more` bytes that may replace some of that.
    fn check_size(&mut self, more: usize) -> Result<(), SqlError> {
        let bytes = self.buffer.bytes() + self.locked.bytes();
        check_size(bytes.max(more))?;
        self.charge.set(bytes + more)
    }
}

/// A moment of a transaction that its writes and locks can go back to.
#[derive(Debug, Clone)]
pub struct TxnMark {
    buffer: Mark,
    locked: usize,
    row_locks: usize,
}

impl fmt::Debug for Txn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Txn({} read {})", self.id, self.read_ts())
    }
}

impl Txn {
    /// Begins at the node's clock now, at REPEATABLE READ.
    pub fn begin(kv: Arc<KvClient>, explicit: bool) -> Self {
        Self::begin_at(kv, explicit, IsolationLevel::RepeatableRead)
    }

    /// Begins at the node's clock now.
    pub fn begin_at(kv: Arc<KvClient>, explicit: bool, isolation: IsolationLevel) -> Self {
        // Before the clock is read: what is found meanwhile concerns this reading, too.
        let times_off = kv.clock().times_off();
        let snapshot = Snapshot::now(kv.clock(), kv.sender().connector().own());
        let begun = kv.clock().physical();
        let own = Own {
            isolation,
            locking: explicit,
            in_block: explicit,
            locked_before: 0,
            begun: false,
            as_of: None,
            deferred: None,
            buffer: WriteBuffer::default(),
            writer: None,
            locked: LockedRows::default(),
            right: None,
            reader: None,
            private: Vec::new(),
            charge: Ledger::shared().charge(),
        };
        Self {
            id: TxnId(runtime::random_u128()),
            begun,
            times_off,
            own: Arc::new(Mutex::new(own)),
            locks: Arc::new(Locks::new(&kv)),
            snapshot: Arc::new(snapshot),
            current: Arc::default(),
            counters: Arc::default(),
            frozen: None,
            sees_now: false,
            kv,
        }
    }

    /// From now on, statements lock the rows they change also if each is a transaction of its own.
    pub fn lock_before_writing(&self) {
        self.own.lock().locking = true;
    }

    /// It becomes a block, with what it did before.
    pub fn becomes_block(&self) {
        let mut own = self.own.lock();
        (own.locking, own.in_block) = (true, true);
    }

    /// The handle of its next statement: the first has a snapshot of now, and under READ COMMITTED
    /// each.
    #[must_use]
    pub fn statement(&self, terms: StatementInfo) -> Self {
        // Before the clock is read, as at its beginning.
        let times_off = self.kv.clock().times_off();
        let mut own = self.own.lock();
        own.locked_before = own.locked.count();
        let first = !std::mem::replace(&mut own.begun, true);
        let each = own.isolation == IsolationLevel::ReadCommitted && own.as_of.is_none();
        let snapshot = if first || each {
            let snapshot = match own.as_of {
                Some(moment) => Snapshot::of_the_past(moment, self.kv.clock()),
                None => Snapshot::now(self.kv.clock(), self.kv.sender().connector().own()),
            };
            Arc::new(snapshot.read_by(own.right.clone()))
        } else {
            self.snapshot.times.lock().next_statement();
            self.snapshot.clone()
        };
        if let Some(all_before) = own.deferred.filter(|_| first) {
            snapshot.has_seen(all_before);
        }
        // The past is held when it is read: most statements in it may read nothing.
        if first && own.as_of.is_none() {
            own.reader = Some(self.kv.running.enter(snapshot.times.lock().read_ts));
        }
        Self {
            kv: self.kv.clone(),
            own: self.own.clone(),
            locks: self.locks.clone(),
            snapshot,
            current: Arc::new(Current {
                terms,
                row_locks_before: self.locks.mark(),
                ..Current::default()
            }),
            counters: self.counters.clone(),
            frozen: None,
            times_off: if first { times_off } else { self.times_off },
            ..*self
        }
    }

    /// The same handle for something that is no statement.
    #[must_use]
    pub fn saying(&self, terms: StatementInfo) -> Self {
        Self {
            kv: self.kv.clone(),
            own: self.own.clone(),
            locks: self.locks.clone(),
            snapshot: self.snapshot.clone(),
            current: Arc::new(Current { terms, ..Current::default() }),
            counters: self.counters.clone(),
            frozen: None,
            ..*self
        }
    }

    /// Whether its next statement has a snapshot of its own.
    pub fn takes_snapshot(&self) -> bool {
        let own = self.own.lock();
        !own.begun || own.isolation == IsolationLevel::ReadCommitted && own.as_of.is_none()
    }

    /// Snapshots from now on are read by another catalog.
    pub fn use_catalog(&self, right: ReadRight) {
        self.own.lock().right = Some(Arc::new(right));
    }

    /// The handle of the same statement once more, if it was overtaken: a row that it has locked
    /// was changed after it was read. What it locked stays locked, so each time it comes further.
    pub fn again(&self) -> Option<Self> {
        let overtaken = self.current.overtaken.load(Ordering::Relaxed);
        overtaken.then(|| {
            self.counters.begun_again.fetch_add(1, Ordering::Relaxed);
            let mut again = self.statement(self.current.terms.clone());
            if let Some(current) = Arc::get_mut(&mut again.current) {
                current.row_locks_before = self.current.row_locks_before;
            }
            again
        })
    }

    /// The statement gives out what it has: it cannot be begun once more. What attempts before this
    /// one have locked and it has not is let go.
    pub fn gives_out(&self) {
        self.current.given.store(true, Ordering::Relaxed);
        let kept = std::mem::take(&mut *self.current.locked_rows.lock());
        self.locks.keep_since(self.current.row_locks_before, &kept);
    }

    /// It is over: its row locks are others'.
    pub fn end(&self) {
        self.locks.release();
    }

    /// Locks what it has written so far: from now on it cannot be run again by itself.
    ///
    /// # Errors
    /// As for any lock; `40001` if a row was changed since it was read.
    pub async fn lock_written(&self) -> Result<(), SqlError> {
        let keys = self.own.lock().buffer.changed_keys();
        self.lock_before_writing();
        if keys.is_empty() {
            return Ok(());
        }
        let how = RowLock::of_write(LockStrength::Update);
        let locked = self.locks.lock(&keys, &self.wanted(how, self.read_ts())).await?;
        match locked.changed {
            Some(row) => Err(errors::conflict(&self.kv, &row.key)),
            None => Ok(()),
        }
    }

    /// Locks a key that was not read.
    ///
    /// # Errors
    /// As for any lock.
    pub(super) async fn lock_key(&self, key: Bytes, how: RowLock) -> Result<(), SqlError> {
        self.locks.lock(&[key], &self.wanted(how, Timestamp::MAX)).await.map(drop)
    }

    fn wanted(&self, how: RowLock, read_at: Timestamp) -> Wanted {
        let terms = &self.current.terms;
        Wanted {
            strength: how.strength,
            wait: how.wait,
            timeout: terms.lock_timeout,
            read_at,
            who: self.kv.who(self.begun, terms),
            held_before: false,
        }
    }

    /// A transaction to take the place of this one: of its level and its `now()`, with an id and a
    /// snapshot of its own. It keeps the row locks, so that it comes further than this one; but not
    /// if they were part of a deadlock.
    #[must_use]
    pub fn anew(&self, keep_locks: bool) -> Self {
        let (isolation, as_of, in_block) = {
            let own = self.own.lock();
            (own.isolation, own.as_of, own.in_block)
        };
        let anew = Self::begin_at(self.kv.clone(), in_block, isolation);
        anew.own.lock().as_of = as_of;
        match keep_locks {
            true => self.locks.doubt(),
            false => self.locks.release(),
        }
        Self { begun: self.begun, locks: self.locks.clone(), ..anew }
    }

    /// Sets the level of a transaction that has not run a statement.
    ///
    /// # Errors
    /// `25001` if it has.
    pub fn set_isolation(&self, isolation: IsolationLevel) -> Result<(), SqlError> {
        let mut own = self.own.lock();
        if own.begun && own.isolation != isolation {
            let message = "SET TRANSACTION ISOLATION LEVEL must be called before any query";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        own.isolation = isolation;
        Ok(())
    }

    /// Its level.
    pub fn isolation(&self) -> IsolationLevel {
        self.own.lock().isolation
    }

    /// Whether it has run a statement.
    pub fn has_begun(&self) -> bool {
        self.own.lock().begun
    }

    /// It reads this moment of the past, and cannot write.
    ///
    /// # Errors
    /// `25001` if it has run a statement.
    pub fn set_as_of(&self, moment: Timestamp) -> Result<(), SqlError> {
        let mut own = self.own.lock();
        if own.begun && own.as_of != Some(moment) {
            let message = "AS OF SYSTEM TIME must be set before any query of the transaction";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        own.as_of = Some(moment);
        Ok(())
    }

    /// The moment of the past it reads, if it does.
    pub fn as_of(&self) -> Option<Timestamp> {
        self.own.lock().as_of
    }

    /// A savepoint.
    pub fn mark(&self) -> TxnMark {
        let mut own = self.own.lock();
        let (locked, row_locks) = (own.locked.count(), self.locks.mark());
        TxnMark { buffer: own.buffer.mark(), locked, row_locks }
    }

    /// Takes back what was written and locked since a savepoint. What was read since stays read.
    pub fn back_to(&self, mark: &TxnMark) {
        let mut own = self.own.lock();
        own.buffer.back_to(&mark.buffer);
        own.locked.truncate(mark.locked);
        drop(own);
        self.release_since(mark);
    }

    /// Gives up the row locks got since a savepoint: what they were for is to be taken back.
    pub fn release_since(&self, mark: &TxnMark) {
        self.locks.back_to(mark.row_locks);
    }

    /// A statement was interrupted, perhaps while it waited for a row.
    pub fn cut_off(&self, error: SqlError) -> SqlError {
        match self.locks.cut_off() {
            Some(wait) if error.sqlstate == SqlState::QUERY_CANCELED => {
                errors::waited_for(&self.kv, error, &wait)
            }
            _ => error,
        }
    }

    /// It was committed by one command at the range of its anchor: that has ended the row locks
    /// there.
    pub async fn committed_in_one_range(&self, anchor: &Bytes) {
        self.locks.ended_at(anchor).await;
    }

    /// There is no savepoint any more.
    pub fn forget_marks(&self) {
        self.own.lock().buffer.forget_marks();
    }

    /// The way to the data.
    pub fn kv(&self) -> &Arc<KvClient> {
        &self.kv
    }

    /// What it has cost so far.
    pub fn costs(&self) -> Costs {
        self.counters.costs()
    }

    /// Its id.
    pub fn id(&self) -> TxnId {
        self.id
    }

    /// The physical clock when it began: what `now()` answers.
    pub fn begun_at(&self) -> Timestamp {
        self.begun
    }

    /// Whether rows are locked for others to see that are not written.
    pub fn has_locked(&self) -> bool {
        self.own.lock().locked.count() > 0
    }

    /// Whether a commit has anything to do.
    pub fn has_writes(&self) -> bool {
        !self.own.lock().buffer.is_empty()
    }

    /// What the commit sends; `None` if nothing was written. (Rows that were only locked or read
    /// need no check then: a transaction that wrote nothing is its snapshot.)
    pub fn intent(&self) -> Option<Intent> {
        let own = self.own.lock();
        let anchor = own.buffer.anchor()?.clone();
        let mut checks = own.locked.checks();
        if own.isolation == IsolationLevel::Serializable {
            // Everything it read must be the same at its commit: it is as if it ran then.
            let times = self.snapshot.times.lock();
            checks.extend(times.checks());
        }
        let mut writes = own.buffer.to_writes();
        since_first_read(&mut writes, &mut checks);
        Some(Intent {
            id: self.id,
            anchor,
            writes,
            checks,
            start: None,
            lock_owner: self.locks.owner(),
            who: own.writer.as_ref().and_then(|statement| {
                let terms = &statement.terms;
                (!terms.statement.is_empty()).then(|| self.kv.who(self.begun, terms))
            }),
            times_off: self.times_off,
            counters: self.counters.clone(),
            hold: None,
        })
    }

    /// Rule T3: a node's clock that was off may have given this transaction a time that had not
    /// come yet. What others have written since lies before it, and it has not seen it.
    ///
    /// # Errors
    /// `40001` if it was found to be off since the transaction began.
    pub(crate) fn check_clock(&self) -> Result<(), SqlError> {
        match self.kv.clock().times_off() == self.times_off {
            true => Ok(()),
            false => Err(errors::clock_was_off()),
        }
    }

    /// From now on versions of this moment are kept, if there are any.
    pub(super) fn hold_versions(&self, moment: Timestamp) {
        let mut own = self.own.lock();
        if own.reader.is_none() {
            own.reader = Some(self.kv.running.enter(moment));
        }
    }

    pub(super) fn timestamps(&self) -> (Timestamp, Timestamp) {
        let times = self.snapshot.times.lock();
        (times.read_ts, times.uncertain_upto)
    }
}
