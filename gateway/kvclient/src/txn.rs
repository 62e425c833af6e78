//! An open transaction as SQL sees it: it reads at one timestamp through the [`Sender`], writes
//! into the [`WriteBuffer`], and advances its read timestamp past uncertain events when that is
//! safe (rule R2 in docs/protocol.md).
//!
//! [`Sender`]: super::sender::Sender

mod access;
mod assumed;
mod behind;
mod history;
mod lending;
mod local_locks;
mod lock_check;
mod reuse;
mod sharing;
mod together;
mod unique_keys;
mod writing;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
pub use lending::{Borrowed, Loan};
use parking_lot::Mutex;
use quorate_catalog::kv::{KvTxn, LockStrength, RowLock, Span};
use quorate_proto::{Timestamp, TxnId, pb};
use quorate_syntax::locking::IsolationLevel;
use quorate_types::error::{SqlError, SqlState};
use quorate_types::memory::{Charge, Ledger};
use quorate_types::simple::transactions;
pub use reuse::Ended;
use reuse::renew;

use super::active_readers::Reader;
use super::buffer::{SpilledWrites, View, WriteBuffer};
use super::costs::{Costs, Counters, Sample};
use super::grants::Grants;
use super::intent::Intent;
use super::locks::{Locks, ROWS_LOCKED_MAX, Wanted};
use super::reads::LockedRows;
use super::snapshot::{ReadRight, Snapshot};
use super::statement_info::StatementInfo;
use super::{KvClient, errors};
use crate::runtime;

/// Referenced rows spill as if each took so much of the write buffer.
const PARENT_BYTES: usize = 512;
/// A statement leaves the next one room for so many locked rows.
const LOCKED_ROWS_KEPT: usize = 16;

/// An open transaction. Reads of one statement may run in parallel.
///
/// Each statement has its own handle ([`Txn::statement`]). Handles share all state, except that
/// under READ COMMITTED each has its own [`Snapshot`].
///
/// # Invariants
/// * Before the commit, shards hold nothing of the transaction except row locks.
pub struct Txn {
    pub(super) kv: Arc<KvClient>,
    pub(super) id: TxnId,
    pub(super) begun: Timestamp,
    /// How often the node's clock had been off when the transaction began.
    pub(super) times_off: u64,
    pub(super) state: Arc<Mutex<Own>>,
    pub(super) locks: Arc<Locks>,
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) current: Arc<Current>,
    pub(super) counters: Arc<Counters>,
    /// The snapshot of the transaction's writes that this handle sees, if not the current ones.
    pub(super) frozen: Option<View>,
    /// This handle reads the latest committed data.
    pub(super) sees_now: bool,
}

/// The current statement.
#[derive(Debug, Default)]
pub(super) struct Current {
    pub(super) info: StatementInfo,
    /// The statement must be restarted at a later timestamp, because a row changed before it was
    /// locked.
    pub(super) overtaken: AtomicBool,
    /// The statement has returned results, so it cannot be restarted.
    pub(super) given: AtomicBool,
    /// The number of row locks before the statement's first attempt.
    row_locks_before: usize,
    /// The rows this attempt has locked.
    locked_rows: Mutex<Vec<Bytes>>,
    /// The parents that it has locked with its unique keys, until it checks them.
    locked_parents: Mutex<Vec<Bytes>>,
    pub(super) behind: Mutex<behind::RowsBehind>,
    /// How often the statement has advanced the read timestamp.
    pub(super) moves: AtomicU64,
    /// The number of earlier statements that have used the snapshot.
    number: u64,
    /// All locks must stay: other statements have run inside this one, or it has very many.
    keeps_all_locks: AtomicBool,
}

/// The state of the transaction that does not depend on its snapshot.
pub(super) struct Own {
    pub(super) isolation: IsolationLevel,
    /// A statement or a setting has named that level.
    pub(super) is_level_chosen: bool,
    /// The explicit locks of the session, if there is one.
    pub(super) grants: Option<Arc<Grants>>,
    /// Statements lock the rows they change.
    locking: bool,
    /// The transaction is, or has become, a block: a statement's violations against stored rows are
    /// reported at once.
    in_block: bool,
    /// How many keys were locked before the current statement.
    pub(super) locked_before: usize,
    /// A statement has begun, so the isolation level is fixed.
    pub(super) begun: bool,
    /// The historical timestamp that the transaction reads.
    pub(super) as_of: Option<Timestamp>,
    /// All commits before the next statement are below this timestamp (rule R10).
    pub(super) deferred: Option<Timestamp>,
    pub(super) buffer: WriteBuffer,
    /// The rows of the storage that the transaction has created are in the ranges (rule I5).
    pub(super) has_ingested: bool,
    /// The last statement that has written.
    writer: Option<StatementInfo>,
    pub(super) locked: LockedRows,
    /// The right for the catalog with which future snapshots are read.
    pub(super) right: Option<Arc<dyn ReadRight>>,
    /// Holds back garbage collection from the first statement's timestamp on.
    reader: Option<Reader>,
    /// The memory at which the buffer spills.
    buffer_bytes_max: usize,
    /// The number of checks beyond which those of referenced rows spill.
    checks_in_memory: usize,
    /// How many new unique keys the statements have asked for.
    added_keys: usize,
    /// The locks that a pipeline takes later.
    assumed: Option<Box<assumed::Assumed>>,
    /// What the commit of a forwarded statement stores.
    receipt: Option<Box<crate::tickets::Receipt>>,
    /// The id that SQL has asked for.
    pub(super) assigned: Option<Box<Assigned>>,
    /// The last snapshot of such ids, with its timestamp.
    pub(super) ids: Option<Box<(Timestamp, transactions::Snapshot)>>,
    charge: Charge,
}

impl Own {
    fn new(kv: &KvClient, explicit: bool, isolation: IsolationLevel) -> Self {
        let limits = kv.large.limits();
        Self {
            added_keys: 0,
            assumed: None,
            receipt: None,
            assigned: None,
            ids: None,
            isolation,
            is_level_chosen: false,
            grants: None,
            locking: explicit,
            in_block: explicit,
            locked_before: 0,
            begun: false,
            as_of: None,
            deferred: None,
            buffer: WriteBuffer::default(),
            has_ingested: false,
            writer: None,
            locked: LockedRows::default(),
            right: None,
            reader: None,
            buffer_bytes_max: limits.buffer_bytes,
            checks_in_memory: limits.buffer_bytes / PARENT_BYTES + 1,
            charge: Ledger::shared().charge(),
        }
    }

    /// The approximate size of all writes and checks.
    fn bytes(&self) -> usize {
        let spilled = usize::try_from(self.buffer.spilled_bytes()).unwrap_or(usize::MAX);
        spilled.saturating_add(self.buffer.bytes() + self.locked.bytes())
    }

    /// Charges the memory of the current state plus `more` bytes.
    fn charge(&mut self, more: usize) -> Result<(), SqlError> {
        self.charge.set(self.buffer.bytes() + self.locked.bytes() + more)
    }
}

impl Current {
    fn new(info: StatementInfo, number: u64, row_locks_before: usize) -> Self {
        let (overtaken, given, locked_rows, moves, keeps_all_locks) = Default::default();
        Self {
            info,
            number,
            row_locks_before,
            overtaken,
            given,
            locked_rows,
            locked_parents: Mutex::default(),
            behind: Mutex::default(),
            moves,
            keeps_all_locks,
        }
    }

    /// Notes rows that this attempt has locked. Beyond a limit, all locks are kept instead.
    fn note_locked(&self, keys: impl Iterator<Item = Bytes>) {
        let mut rows = self.locked_rows.lock();
        match rows.len() < ROWS_LOCKED_MAX {
            true => rows.extend(keys),
            false => self.keeps_all_locks.store(true, Ordering::Relaxed),
        }
    }
}

impl fmt::Debug for Txn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Txn({} read {})", self.id, self.read_ts())
    }
}

impl Txn {
    /// Begins a REPEATABLE READ transaction at the node's current time.
    pub fn begin(kv: Arc<KvClient>, explicit: bool) -> Self {
        Self::begin_at(kv, explicit, IsolationLevel::RepeatableRead)
    }

    /// Begins a transaction at the node's current time.
    pub fn begin_at(kv: Arc<KvClient>, explicit: bool, isolation: IsolationLevel) -> Self {
        // Read before the clock, so that a fault detected in between also covers this reading.
        let times_off = kv.clock().times_off();
        let snapshot = Snapshot::now(kv.clock(), kv.sender().connector().this_node());
        let begun = kv.clock().physical();
        let state = Own::new(&kv, explicit, isolation);
        Self {
            id: TxnId(runtime::random_u128()),
            begun,
            times_off,
            state: Arc::new(Mutex::new(state)),
            locks: Arc::new(Locks::new(&kv)),
            snapshot: Arc::new(snapshot),
            current: Arc::default(),
            counters: Arc::default(),
            frozen: None,
            sees_now: false,
            kv,
        }
    }

    /// Turns the transaction into a block that includes its earlier work.
    pub fn becomes_block(&self) {
        let mut state = self.state.lock();
        (state.locking, state.in_block) = (true, true);
    }

    /// The handle for the next statement. The first statement takes a new snapshot, and under READ
    /// COMMITTED every statement does.
    #[must_use]
    pub fn statement(&self, info: StatementInfo) -> Self {
        let mut next = self.duplicate();
        next.advance(info);
        next
    }

    /// Like [`Self::statement`], in place if nothing else refers to the handle.
    pub fn begin_statement(self: &mut Arc<Self>, info: StatementInfo) {
        match Arc::get_mut(self) {
            Some(txn) => txn.advance(info),
            None => *self = Arc::new(self.statement(info)),
        }
    }

    fn advance(&mut self, info: StatementInfo) {
        let clock = self.kv.clock();
        // Read before the clock, as when the transaction begins.
        let times_off = clock.times_off();
        let mut state = self.state.lock();
        state.locked_before = state.locked.count();
        let first = !std::mem::replace(&mut state.begun, true);
        let each = state.isolation == IsolationLevel::ReadCommitted && state.as_of.is_none();
        if first || each {
            let snapshot = match state.as_of {
                Some(timestamp) => Snapshot::historical(timestamp, clock),
                None => Snapshot::now(clock, self.kv.sender().connector().this_node()),
            };
            renew(&mut self.snapshot, snapshot.read_by(state.right.clone()));
        } else {
            self.snapshot.times.lock().next_statement();
            self.heed_grants_of(&state);
        }
        if let Some(all_before) = state.deferred.take().filter(|_| first || each) {
            self.snapshot.has_seen(all_before);
        }
        let times = self.snapshot.times.lock();
        // Historical versions are held only when they are read, since many statements read nothing.
        if first && state.as_of.is_none() {
            state.reader = Some(self.kv.running.enter(times.read_ts));
        }
        let number = times.statements;
        let row_locks_before = self.locks.mark();
        let mut current = Current::new(info, number, row_locks_before);
        if let Some(last) = Arc::get_mut(&mut self.current) {
            last.locked_rows.get_mut().clear();
            std::mem::swap(&mut last.locked_rows, &mut current.locked_rows);
        }
        renew(&mut self.current, current);
        self.frozen = None;
        if first {
            self.times_off = times_off;
        }
    }

    /// Another handle of the same statement.
    pub(super) fn duplicate(&self) -> Self {
        Self {
            kv: self.kv.clone(),
            state: self.state.clone(),
            locks: self.locks.clone(),
            snapshot: self.snapshot.clone(),
            current: self.current.clone(),
            counters: self.counters.clone(),
            frozen: None,
            ..*self
        }
    }

    /// A copy of this handle with another description, for work that is not a statement.
    #[must_use]
    pub fn with_info(&self, info: StatementInfo) -> Self {
        Self { current: Arc::new(Current::new(info, 0, 0)), ..self.duplicate() }
    }

    /// Whether the next statement takes a new snapshot.
    pub fn takes_snapshot(&self) -> bool {
        let state = self.state.lock();
        !state.begun || state.isolation == IsolationLevel::ReadCommitted && state.as_of.is_none()
    }

    /// Makes future snapshots use the catalog of this right.
    pub fn use_catalog(&self, right: impl ReadRight + 'static) {
        self.state.lock().right = Some(Arc::new(right));
    }

    /// The handle for restarting the statement, if a row changed between its read and its lock. The
    /// acquired locks are kept, so each attempt makes progress.
    pub fn again(&self) -> Option<Self> {
        let overtaken = self.current.overtaken.load(Ordering::Relaxed);
        overtaken.then(|| self.next_attempt())
    }

    /// The handle for another attempt at the statement.
    #[must_use]
    pub fn next_attempt(&self) -> Self {
        self.counters.begun_again.fetch_add(1, Ordering::Relaxed);
        let mut again = self.statement(self.current.info.clone());
        if let Some(current) = Arc::get_mut(&mut again.current) {
            current.row_locks_before = self.current.row_locks_before;
        }
        // The window of uncertainty keeps its end, so that restarts for it come to an end.
        let first_end = self.snapshot.times.lock().uncertain_upto;
        let mut times = again.snapshot.times.lock();
        times.uncertain_upto = times.uncertain_upto.min(first_end.max(times.read_ts));
        drop(times);
        again
    }

    /// Marks the statement as having returned results, so it cannot be restarted. Releases the
    /// locks that only earlier attempts needed.
    pub fn mark_returned(&self) {
        self.current.given.store(true, Ordering::Relaxed);
        let mut kept = self.current.locked_rows.lock();
        if !self.current.keeps_all_locks.load(Ordering::Relaxed) {
            kept.sort_unstable();
            self.locks.keep_since(self.current.row_locks_before, &kept);
        }
        kept.clear();
        kept.shrink_to(LOCKED_ROWS_KEPT);
    }

    /// Makes the statement keep the locks that statements inside it acquire.
    pub fn keep_all_locks(&self) {
        self.current.keeps_all_locks.store(true, Ordering::Relaxed);
    }

    /// Ends the transaction and releases its row locks.
    pub fn end(&self) {
        self.locks.release();
        self.state.lock().assigned.iter().for_each(|assigned| assigned.holder.end());
    }

    /// Locks the rows written so far, because the transaction can no longer be retried
    /// automatically.
    ///
    /// # Errors
    /// As for any lock; `40001` if a row was changed since it was read.
    pub async fn lock_written(&self) -> Result<(), SqlError> {
        let mut writes = {
            let state = self.state.lock();
            SpilledWrites::merged(state.buffer.spilled_writes(), state.buffer.to_writes())
        };
        self.lock_before_writing();
        let wanted = self.wanted(RowLock::of_write(LockStrength::Update), self.read_ts());
        loop {
            let some: Vec<_> = writes.by_ref().take(ROWS_LOCKED_MAX).collect::<Result<_, _>>()?;
            if some.is_empty() {
                return Ok(());
            }
            let changed = some.into_iter().filter(|write| !write.must_be_absent);
            let keys: Vec<Bytes> = changed.map(|write| write.key).collect();
            let locked = self.locks.lock(&keys, &wanted).await?;
            if locked.has_queued {
                self.note_grant();
            }
            if let Some(row) = locked.changed {
                return Err(errors::conflict(&self.kv, &row.key));
            }
        }
    }

    /// Locks a key that was not read.
    ///
    /// # Errors
    /// As for any lock.
    pub async fn lock_key(&self, key: Bytes, how: RowLock) -> Result<(), SqlError> {
        self.locks.lock(&[key], &self.wanted(how, Timestamp::MAX)).await.map(drop)
    }

    fn wanted(&self, how: RowLock, read_at: Timestamp) -> Wanted {
        let info = &self.current.info;
        Wanted {
            strength: how.strength,
            wait: how.wait,
            timeout: info.lock_timeout,
            read_at,
            who: self.locks.who(self.begun, info),
            held_before: false,
            purpose: pb::LockPurpose::Rows,
        }
    }

    /// Creates a replacement transaction with the same level and `now()`, but a new id and
    /// snapshot. It inherits the row locks so that it makes progress, unless they were part of a
    /// deadlock.
    #[must_use]
    pub fn replacement(&self, keep_locks: bool) -> Self {
        let (isolation, as_of, in_block) = {
            let state = self.state.lock();
            (state.isolation, state.as_of, state.in_block)
        };
        let replacement = Self::begin_at(self.kv.clone(), in_block, isolation);
        replacement.state.lock().as_of = as_of;
        replacement.set_level_chosen(self.is_level_chosen());
        match keep_locks {
            true => self.locks.doubt(),
            false => self.locks.release(),
        }
        Self { begun: self.begun, locks: self.locks.clone(), ..replacement }
    }

    /// Sets the level of a transaction that has not run a statement.
    ///
    /// # Errors
    /// `25001` if a statement has already run.
    pub fn set_isolation(&self, isolation: IsolationLevel) -> Result<(), SqlError> {
        let mut state = self.state.lock();
        if state.begun && state.isolation != isolation {
            let message = "SET TRANSACTION ISOLATION LEVEL must be called before any query";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        state.isolation = isolation;
        Ok(())
    }

    /// The isolation level.
    pub fn isolation(&self) -> IsolationLevel {
        self.state.lock().isolation
    }

    /// Whether this is a block for which somebody has chosen REPEATABLE READ or SERIALIZABLE.
    pub(crate) fn has_chosen_one_snapshot(&self) -> bool {
        let state = self.state.lock();
        state.in_block && state.is_level_chosen && state.isolation != IsolationLevel::ReadCommitted
    }

    /// Whether the transaction has run a statement.
    pub fn has_begun(&self) -> bool {
        self.state.lock().begun
    }

    /// Makes the transaction read this historical timestamp; it cannot write afterwards.
    ///
    /// # Errors
    /// `25001` if a statement has already run.
    pub fn set_as_of(&self, timestamp: Timestamp) -> Result<(), SqlError> {
        let mut state = self.state.lock();
        if state.begun && state.as_of != Some(timestamp) {
            let message = "AS OF SYSTEM TIME must be set before any query of the transaction";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        state.as_of = Some(timestamp);
        Ok(())
    }

    /// The historical timestamp that the transaction reads, if any.
    pub fn as_of(&self) -> Option<Timestamp> {
        self.state.lock().as_of
    }

    /// The number of row locks acquired so far, for [`Self::unlock_since`].
    pub fn row_lock_count(&self) -> usize {
        self.locks.mark()
    }

    /// Releases the row locks acquired since a savepoint, whose work is undone.
    pub fn unlock_since(&self, row_lock_count: usize) {
        self.locks.back_to(row_lock_count);
    }

    /// Adds to the error of an interrupted statement the row it was waiting for, if any.
    pub fn cut_off(&self, error: SqlError) -> SqlError {
        match self.locks.cut_off() {
            Some(wait) if error.sqlstate == SqlState::QUERY_CANCELED => {
                errors::waited_for(&self.kv, error, &wait)
            }
            _ => error,
        }
    }

    /// Records a commit by one command at the anchor's range, which released the row locks there.
    pub async fn committed_in_one_range(&self, anchor: &Bytes) {
        self.locks.ended_at(anchor).await;
    }

    /// The key-value client.
    pub fn kv(&self) -> &Arc<KvClient> {
        &self.kv
    }

    /// The costs so far.
    pub fn costs(&self) -> Costs {
        self.counters.costs()
    }

    /// The keys of the running statement.
    pub fn sample(&self) -> &Sample {
        &self.counters.sample
    }

    /// The transaction id.
    pub fn id(&self) -> TxnId {
        self.id
    }

    /// The physical time at which the transaction began, which `now()` returns.
    pub fn begun_at(&self) -> Timestamp {
        self.begun
    }

    /// Whether a commit has anything to do.
    pub fn has_writes(&self) -> bool {
        !self.state.lock().buffer.is_empty()
    }

    /// Whether the transaction has written to a span.
    ///
    /// # Errors
    /// Its spilled writes cannot be read.
    pub fn has_written(&self, span: &Span) -> Result<bool, SqlError> {
        self.state.lock().buffer.written().touches(span)
    }

    /// The approximate size of the commit.
    pub fn written_bytes(&self) -> usize {
        self.state.lock().bytes()
    }

    /// The input of the commit; `None` if nothing was written. Rows that were only read then need
    /// no check, because a read-only transaction serializes at its snapshot.
    pub fn intent(&self) -> Option<Intent> {
        Some(self.intent_at(self.first_written()?))
    }

    /// The same with any anchor.
    pub(crate) fn intent_at(&self, anchor: Bytes) -> Intent {
        let state = self.state.lock();
        let mut checks = state.locked.checks();
        // A lock that the transaction has released again, for example at a savepoint, is not lost.
        for check in checks.iter_mut().filter(|check| check.held.is_some()) {
            let held = check.held.take().zip(self.locks.unbroken_since(&check.start));
            check.held = held.map(|(held, sequence)| pb::HeldLock { sequence, ..held });
        }
        if state.isolation == IsolationLevel::Serializable {
            // All reads must be unchanged at commit, so that the transaction serializes there.
            let times = self.snapshot.times.lock();
            checks.extend(times.checks());
        }
        if state.has_ingested {
            checks.retain(|check| !self.checks_only_created(check));
        }
        let mut writes = state.buffer.to_writes();
        let mut spilled = state.buffer.spilled_writes();
        if state.grants.is_some() && self.locks.owner().is_some() {
            // The session may have checked other rows under the lock of a write (rule W7).
            for write in writes.iter_mut().filter(|write| !write.must_be_absent) {
                if let Some(sequence) = self.locks.unbroken_since(&write.key) {
                    crate::intent::require_lock(write, sequence);
                }
            }
            if let Some(spilled) = &mut spilled {
                spilled.require_locks(self.locks.all_unbroken_since());
            }
        }
        Intent {
            id: self.id,
            anchor,
            writes,
            spilled,
            bytes: state.bytes(),
            checks,
            parents: state.locked.parents.clone(),
            start: None,
            epoch: None,
            lock_owner: self.locks.owner(),
            who: state.writer.as_ref().and_then(|info| {
                (!info.statement.is_empty()).then(|| self.kv.who(self.begun, info))
            }),
            times_off: self.times_off,
            counters: self.counters.clone(),
            hold: None,
            right: None,
            receipt: state.receipt.clone(),
        }
    }

    /// Makes the commit store a receipt (rule G4).
    pub fn commit_with(&self, receipt: crate::tickets::Receipt) {
        self.state.lock().receipt = Some(Box::new(receipt));
    }

    /// The first key that the transaction has written.
    pub fn first_written(&self) -> Option<Bytes> {
        self.state.lock().buffer.anchor().cloned()
    }

    /// Rule T3: a clock that was off may have given this transaction a future timestamp. Later
    /// writes of other transactions are then below that timestamp without having been seen.
    ///
    /// # Errors
    /// `40001` if the clock was found to be off since the transaction began.
    pub fn check_clock(&self) -> Result<(), SqlError> {
        match self.kv.clock().times_off() == self.times_off {
            true => Ok(()),
            false => Err(errors::clock_was_off()),
        }
    }

    /// Retains the versions at this timestamp from now on, if they still exist.
    pub(super) fn hold_versions(&self, timestamp: Timestamp) {
        let mut state = self.state.lock();
        if state.reader.is_none() {
            state.reader = Some(self.kv.running.enter(timestamp));
        }
    }

    pub(super) fn timestamps(&self) -> (Timestamp, Timestamp) {
        let times = self.snapshot.times.lock();
        (times.read_ts, times.uncertain_upto)
    }
}

/// The id of a transaction.
pub(crate) struct Assigned {
    pub(crate) id: u64,
    /// Holds the lock on the id's sign of life.
    pub(crate) holder: Txn,
}
