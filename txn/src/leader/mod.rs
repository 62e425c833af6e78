//! What the leader of a range keeps in memory to order reads and writes, as pure state: the lock
//! table and the greatest read timestamp.
//!
//! * [`intent_table`]: writes in flight and replicated locks, by key (P1).
//! * [`admission`]: prepare and one-range commit, from request to command (P1, P9, P13).
//! * `part_locks`, `part_admission`: the same two for the parts of large transactions (B2).
//! * `prepared`: the transactions that clients prepare (P17 to P19).
//! * [`reading`]: reads and checks against the table (P1, P9, R2).
//! * [`commit_hints`]: locks known to be committed before their verdict is replicated (P10).
//! * [`row_locks`]: row locks and their queues; [`row_lock_requests`]: requests for them;
//!   `lock_modes`: their modes; `span_locks`: those that are escalated.
//! * [`recent`]: the recent writers of keys, to name them in conflict errors.
//! * `past_holders`: the rows whose lock holders have committed recently (R7).
//! * [`catalog_events`]: the recent changes of the catalog (D6).
//!
//! The owner calls every method under one lock (or on one worker) and, per request, in this order:
//! lease check, method, engine, lease check (L1).
//!
//! # Invariants
//! * *A key enters the table before a timestamp is chosen for it and leaves it only when the
//!   applied batch is visible* (P1).
//! * *A chosen timestamp is above `max_read_ts` and above every event of its keys*, and is a
//!   reading of the clock: if the clock is not there yet, the caller waits for it (T1).
//! * *A read raises `max_read_ts` before it looks at the table* (P1).
//! * *One write in flight a key*: others wait for it, which ends by itself.
//! * *A transaction that waits for a replicated lock is older than its holder* (P13), or the holder
//!   is decided and waits for nothing (P10), so waiting has no cycle.
//! * *Nothing is answered before the leader is ready* (L2): not even a look-up.

pub mod admission;
pub mod catalog_events;
pub mod commit_hints;
pub mod counters;
pub mod ingestion;
pub mod intent_table;
mod lock_modes;
mod part_admission;
mod part_locks;
mod past_holders;
mod prepared;
pub mod reading;
pub mod recent;
pub mod row_lock_requests;
pub mod row_locks;
mod span_locks;
mod waiting;
mod window;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

pub use admission::Admission;
use bytes::Bytes;
use catalog_events::CatalogEvents;
pub use commit_hints::DecidedLock;
use intent_table::LockTable;
use part_locks::PartLocks;
use past_holders::PastHolders;
pub use prepared::prepared_lock_bytes;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::{NodeEpoch, Timestamp, TxnId, pb};
pub use reading::{ReadSet, ReadStart};
use recent::RecentWriters;
use row_locks::RowLocks;
pub(crate) use waiting::unavailable;
pub use waiting::{Ticket, WaitOn, Waiting};
pub use window::Window;

use crate::apply::{Mutation, StateView, ViewError};
use crate::before_epochs::heartbeats::CoordinatorLiveness;
use crate::injected_bugs::Bug;
use crate::keys::KeySpan;
use crate::state::{Lock, Record, TxnMeta};

/// The most transactions that are known to ingest. Those that still do say so again.
const INGESTING_MAX: usize = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The lease of an earlier leader may still run.
    Waiting,
    Serving,
    /// The lease was given up for the rest of the term.
    GaveUp,
}

/// The approximate byte limit of the row locks that are handed to the next leader. It has room for
/// about 200,000 single rows, or a million hashes.
const ROW_LOCKS_BYTES_MAX: usize = 8 << 20;

/// The leader's memory of one range and term. See the module for its invariants.
#[derive(Debug)]
pub struct LeaderState {
    term: u64,
    phase: Phase,
    max_read_ts: Timestamp,
    /// No event timestamped by an earlier leader's clock has a later local time.
    others_upto: Timestamp,
    /// No prepared transaction whose lock was resolved in this term has committed later.
    prepared_upto: Timestamp,
    table: LockTable,
    parts: PartLocks,
    /// Row locks. A transaction that relies on a lost one does not commit (P14, W7).
    pub rows: RowLocks,
    /// The counters of sequences.
    pub counters: counters::Counters,
    /// Until this time, advisory locks go only to owners that held them under the previous leader.
    pub(crate) grace_end: Duration,
    recent: RecentWriters,
    past_holders: PastHolders,
    /// The recent changes of the catalog, if this range has it.
    pub catalog: CatalogEvents,
    liveness: CoordinatorLiveness,
    /// The transactions that send the files of their reservations (I6).
    ingesting: BTreeSet<TxnId>,
    next_ticket: u64,
}

/// The error for a commit that may have preceded the reader (rule R2), naming the writer if known.
pub fn uncertain(key: &[u8], event: Timestamp, writer: Option<pb::LockOwner>) -> pb::RangeError {
    pb::RangeError::new(
        Kind::Uncertain(pb::Uncertain {
            key: Bytes::copy_from_slice(key),
            event_ts: event.0,
            writer,
        }),
        format!(
            "key {} changed at {event}, perhaps before this read began",
            crate::keys::Pretty(key)
        ),
    )
}

/// Row locks are in the way.
pub fn busy(key: &Bytes, blockers: Vec<pb::LockOwner>) -> pb::RangeError {
    pb::RangeError::new(
        Kind::Busy(pb::Busy { key: key.clone(), blockers }),
        format!("row {} is locked", crate::keys::Pretty(key)),
    )
}

impl LeaderState {
    /// A leader that won `term` at monotonic time `began`. It serves nothing until it is
    /// [`LeaderState::ready`] (L2).
    pub fn new(term: u64, began: Duration) -> Self {
        Self {
            term,
            phase: Phase::Waiting,
            max_read_ts: Timestamp::ZERO,
            others_upto: Timestamp::MAX,
            prepared_upto: Timestamp::ZERO,
            table: LockTable::default(),
            parts: PartLocks::default(),
            rows: RowLocks::default(),
            counters: counters::Counters::default(),
            grace_end: Duration::ZERO,
            recent: RecentWriters::default(),
            past_holders: PastHolders::default(),
            catalog: CatalogEvents::default(),
            liveness: CoordinatorLiveness::new(began),
            ingesting: BTreeSet::new(),
            next_ticket: 1,
        }
    }

    /// Takes the range's replicated locks into the table, after the first entry of the own term
    /// was applied (L2). Replaces what was there.
    pub fn rebuild(&mut self, locks: impl IntoIterator<Item = (Bytes, Lock)>) {
        assert!(self.phase == Phase::Waiting, "the table is rebuilt before the leader is ready");
        (self.table, self.parts) = Default::default();
        for (key, lock) in locks {
            self.hold(&key, &lock);
        }
    }

    /// Mirrors a replicated lock.
    fn hold(&mut self, key: &Bytes, lock: &Lock) {
        match &lock.part {
            Some(part) => self.parts.hold(key, lock, part),
            None => self.table.hold(key.clone(), lock),
        }
    }

    /// What a writer meets at a key: any flight, or a lock or part of another transaction.
    fn in_writers_way(
        &self,
        key: &Bytes,
        writer: TxnId,
        view: &dyn StateView,
    ) -> Result<Option<Waiting>, ViewError> {
        match self.table.in_writers_way(key, writer) {
            Some(waiting) => Ok(Some(waiting)),
            None => self.parts.in_writers_way(key, writer, view),
        }
    }

    /// What a check meets. `ignored` has the checker, and then the transactions that it has pushed.
    fn in_checkers_way(
        &self,
        check: &pb::ReadCheck,
        ignored: &[TxnId],
        view: &dyn StateView,
    ) -> Result<Option<Waiting>, ViewError> {
        let waiting = self.table.in_checkers_way(check, ignored);
        if waiting.is_some() || self.parts.is_empty() {
            return Ok(waiting);
        }
        let counts = |write: &pb::LoggedWrite| !check.present || write.delete;
        self.parts.with_write_in(&KeySpan::of_check(check), ignored, view, &counts)
    }

    /// The refusal for checks that rely on a lock which their owner has lost (W7). It names no
    /// blocker.
    fn lost_lock(&self, checks: &[pb::ReadCheck]) -> Option<pb::RangeError> {
        let is_lost = |check: &&pb::ReadCheck| {
            check.held.as_ref().is_some_and(|lock| {
                let owner = TxnId::from_bytes(&lock.owner_id).unwrap_or_default();
                !self.rows.holds_since(&check.start, owner, lock.sequence)
            })
        };
        let lost = checks.iter().find(is_lost).filter(|_| !Bug::HeldLocksUnchecked.is_injected());
        lost.map(|check| busy(&check.start, Vec::new()))
    }

    /// Locks of transactions that began to commit before a timestamp.
    pub fn old_locks(&self, before: Timestamp) -> impl Iterator<Item = (&Bytes, &TxnMeta)> {
        let locks = self.parts.first_locks().chain(self.table.locks());
        locks.filter(move |(_, txn)| txn.commit_start < before)
    }

    /// Whether a large transaction has parts in the range.
    pub fn has_parts(&self) -> bool {
        !self.parts.is_empty()
    }

    /// Whether the lock of a part stands at a key.
    pub fn has_part_at(&self, key: &[u8]) -> bool {
        self.parts.starts_at(key)
    }

    /// Whether a replicated lock of any kind stands at a key.
    pub fn has_lock_at(&self, key: &[u8]) -> bool {
        self.parts.starts_at(key) || self.table.held(key).is_some()
    }

    /// Whether a split before this key would cut a part in two (B2).
    pub fn is_inside_part(&self, key: &Bytes) -> bool {
        self.parts.is_inside(key)
    }

    /// The wait is over and the table is rebuilt: serves from now on. `max_read_ts` is the
    /// physical clock now plus the greatest offset (L3), or what the leader of the preceding term
    /// handed over (L2), with that leader's clock then. Nothing is proposed until the clock has
    /// passed it.
    ///
    /// No earlier leader gave an event a later time than the greater of the two (R3). Without a
    /// hand-over: every event of theirs was chosen before we were elected, by a clock that a
    /// majority's did not refuse as further ahead than the greatest offset, and we have waited for
    /// a lease since. With one: its own events are before the clock it handed; and it had proposed
    /// nothing before its own clock had passed its own bound, which its `max_read_ts` is not below.
    /// Ranges that were taken over count with both ([`LeaderState::take_over`]).
    pub fn ready(&mut self, max_read_ts: Timestamp, handed_clock: Option<Timestamp>) {
        if !Bug::ReadsForgotten.is_injected() {
            self.max_read_ts = self.max_read_ts.max(max_read_ts);
        }
        self.others_upto = max_read_ts.max(handed_clock.unwrap_or(Timestamp::ZERO));
        if self.phase == Phase::Waiting {
            self.phase = Phase::Serving;
        }
    }

    /// Gives up serving for the rest of the term and returns what the next leader must know (L2).
    pub fn give_up(&mut self) -> Timestamp {
        self.phase = Phase::GaveUp;
        self.max_read_ts
    }

    /// The row locks that the next leader takes over: all except those that end with a command
    /// already in the log, identified by its ticket.
    pub fn hand_over_row_locks(
        &self,
        logged: impl Iterator<Item = Ticket>,
        now: Duration,
    ) -> Vec<pb::OwnerRowLocks> {
        let ending = logged.filter_map(|ticket| self.table.row_locks_end(ticket)).collect();
        self.rows.hand_over(ROW_LOCKS_BYTES_MAX, &ending, now)
    }

    /// Releases row locks, and returns the owners that were granted rows as a result.
    ///
    /// # Errors
    /// The leader is not serving. It may have handed the locks over already, so the request must go
    /// to the next leader.
    pub fn unlock(
        &mut self,
        owner: TxnId,
        request: &pb::UnlockRequest,
        now: Duration,
    ) -> Result<Vec<TxnId>, pb::RangeError> {
        self.check_serves()?;
        Ok(match request.all_upto.is_empty() {
            true => self.rows.give_up(owner, &request.keys, request.sequence, now),
            false => self.rows.give_up_all(owner, request.sequence, now),
        })
    }

    /// The term this memory belongs to.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Whether the leader is ready.
    pub fn serves(&self) -> bool {
        self.phase == Phase::Serving
    }

    /// No write will be committed at or below this timestamp.
    pub fn max_read_ts(&self) -> Timestamp {
        self.max_read_ts
    }

    /// The least timestamp that was chosen and is not applied yet, if any.
    pub fn least_in_flight(&self) -> Option<Timestamp> {
        self.table.least_in_flight()
    }

    /// The writer of a key's event, if still known.
    pub fn writer_of(&self, key: &[u8], event: Timestamp) -> Option<&pb::LockOwner> {
        self.recent.writer(key, event)
    }

    /// Adds the writer that caused a conflict to the error.
    fn named(&self, mut error: pb::RangeError) -> pb::RangeError {
        if let Some(Kind::Conflict(conflict)) = &mut error.kind {
            let event = Timestamp(conflict.event_ts);
            conflict.writer = self.recent.writer(&conflict.key, event).cloned();
        }
        error
    }

    pub(crate) fn check_serves(&self) -> Result<(), pb::RangeError> {
        match self.phase {
            Phase::Serving => Ok(()),
            Phase::Waiting => Err(unavailable("a new leader waits for the lease of the old one")),
            Phase::GaveUp => Err(unavailable("the leader has given up its lease")),
        }
    }

    /// A one-range commit is answered before its batch is visible (rule P16). Its row locks end,
    /// and its keys stay in the table. Returns the owners that were granted row locks as a result.
    pub fn answered(&mut self, ticket: Ticket, now: Duration) -> Vec<TxnId> {
        self.table.answered(ticket).map(|owner| self.rows.release(owner, now)).unwrap_or_default()
    }

    /// A batch has become visible: `ticket` is what it was admitted with, if it was admitted here.
    /// To be called for every applied command, with its mutations. Waiting requests then retry.
    /// Returns the owners that were granted row locks as a result.
    pub fn applied(
        &mut self,
        ticket: Option<Ticket>,
        mutations: &[Mutation],
        now: Duration,
    ) -> Vec<TxnId> {
        let mut ends_prepared = false;
        for mutation in mutations {
            self.catalog.note(mutation);
            match mutation {
                Mutation::PutLock { key, lock } => self.hold(key, lock),
                Mutation::RemoveLock { key } => {
                    ends_prepared |= self.table.let_go(key);
                    self.parts.let_go(key);
                }
                Mutation::PutRecord { id, record, .. } => {
                    if record.verdict().is_some() {
                        self.liveness.forget(*id);
                        self.ingesting.remove(id);
                    }
                }
                Mutation::PutLatest { .. }
                | Mutation::RemoveLatest { .. }
                | Mutation::ClearReserved { .. }
                | Mutation::PutInterval { .. }
                | Mutation::RemoveRecord { .. }
                | Mutation::RaiseDeleteWatermark(_)
                | Mutation::RaiseSafePoint(_)
                | Mutation::RaiseTxnFloor(_) => {}
            }
        }
        if ends_prepared {
            self.note_prepared_commit(mutations);
        }
        let Some(ticket) = ticket else { return Vec::new() };
        let owner = self.table.row_locks_end(ticket);
        self.release(ticket);
        // Apply may have refused it: then nothing has ended.
        let ended = owner.filter(|_| !mutations.is_empty());
        ended.map(|owner| self.rows.release(owner, now)).unwrap_or_default()
    }

    /// The proposal was not made, or is known to be lost: its keys are free again. Never call it
    /// for a proposal that may still be applied. Returns whether the ticket held anything.
    pub fn release(&mut self, ticket: Ticket) -> bool {
        self.parts.release(ticket);
        self.table.release(ticket)
    }

    /// Forgets the keys at or above `key`, which left by a split. Returns their row locks.
    pub fn split_off(&mut self, key: &[u8]) -> RowLocks {
        self.table.truncate(key);
        self.parts.truncate(key);
        self.rows.split_off(key)
    }

    /// Adds the keys of a merged range (L5), with their locks. That range was read up to
    /// `read_upto`, and its leader's clock was `clock` after that. Earlier observations of this
    /// node's clock do not apply to those keys (R3), so from here on they apply to no key.
    pub fn take_over(
        &mut self,
        locks: impl IntoIterator<Item = (Bytes, Lock)>,
        read_upto: Timestamp,
        clock: Timestamp,
    ) {
        for (key, lock) in locks {
            self.hold(&key, &lock);
        }
        self.catalog = CatalogEvents::default();
        if !Bug::MergedReadsForgotten.is_injected() {
            self.max_read_ts = self.max_read_ts.max(read_upto);
        }
        self.others_upto = self.others_upto.max(read_upto).max(clock);
    }

    /// The coordinator of `id` is alive (P11).
    ///
    /// # Errors
    /// Not ready.
    pub fn heartbeat(&mut self, id: TxnId, now: Duration) -> Result<(), pb::RangeError> {
        self.check_serves()?;
        self.liveness.touch(id, now);
        Ok(())
    }

    /// Like [`Self::heartbeat`], with what else the request says (I6).
    ///
    /// # Errors
    /// Not ready, or the request names no transaction.
    pub fn hear(
        &mut self,
        beat: &pb::HeartbeatRequest,
        now: Duration,
    ) -> Result<(), pb::RangeError> {
        let id = crate::apply::id_of(&beat.txn_id)?;
        self.heartbeat(id, now)?;
        if beat.is_ingesting {
            if self.ingesting.len() >= INGESTING_MAX {
                self.ingesting.clear();
            }
            self.ingesting.insert(id);
        }
        Ok(())
    }

    /// Answers a look-up at the anchor from its record as applied now (P11). `is_gone` says whether
    /// a coordinator with this epoch is known to run no more.
    ///
    /// # Errors
    /// Not ready.
    pub fn lookup(
        &mut self,
        txn: &TxnMeta,
        record: Option<&Record>,
        now: Duration,
        is_gone: impl FnOnce(NodeEpoch) -> bool,
    ) -> Result<pb::LookupResponse, pb::RangeError> {
        self.check_serves()?;
        let missing = || pb::TxnStatus { state: Some(pb::txn_status::State::Missing(true)) };
        let may_expire = record.is_none_or(|r| r.verdict().is_none() && !r.is_prepared());
        let expired = may_expire
            && match txn.coordinator(record) {
                _ if Bug::LivingExpired.is_injected() => true,
                NodeEpoch::NONE => self.liveness.expired(txn.id, now),
                epoch => is_gone(epoch),
            };
        let status = if expired { Record::status } else { Record::status_alone };
        let status = Some(record.map_or_else(missing, status));
        let is_ingesting = self.ingesting.contains(&txn.id);
        Ok(pb::LookupResponse { status, expired, is_pushed: false, is_ingesting })
    }

    /// Makes a live, open transaction or a prepared one commit after `read_ts` (B4, P19), and notes
    /// that in the answer to a look-up. `record` was read under the same lock as this is called
    /// with.
    pub fn push(
        &mut self,
        (txn, record): (&TxnMeta, Option<&Record>),
        read_ts: Timestamp,
        answer: &mut pb::LookupResponse,
    ) {
        let is_undecided = |record: &Record| record.verdict().is_none();
        let is_open = if Bug::SealUnheeded.is_injected() { is_undecided } else { Record::is_open };
        let is_pushable = |record: &Record| match record.is_prepared() {
            true => !self.table.has_flight(&txn.anchor) || Bug::FinishUnheeded.is_injected(),
            false => is_open(record),
        };
        answer.is_pushed = !read_ts.is_zero() && !answer.expired && record.is_some_and(is_pushable);
        if answer.is_pushed {
            self.max_read_ts = self.max_read_ts.max(read_ts);
        }
    }

    /// When a coordinator without an epoch expires.
    pub fn expires_at(&self, id: TxnId) -> Duration {
        self.liveness.expires_at(id)
    }
}

/// One line: term, phase, greatest read, table.
impl fmt::Display for LeaderState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let phase = match self.phase {
            Phase::Waiting => "waiting",
            Phase::Serving => "serving",
            Phase::GaveUp => "gave-up",
        };
        let (table, rows) = (&self.table, &self.rows);
        write!(f, "term={} {phase} max-read={}{table}{rows}", self.term, self.max_read_ts)
    }
}

#[cfg(test)]
mod tests;
