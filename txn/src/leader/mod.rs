//! What the leader of a range keeps in memory to order reads and writes, as pure state: the lock
//! table, the greatest read timestamp, and when each coordinator last sent a message.
//!
//! * [`intent_table`]: writes in flight and replicated locks, by key (P1).
//! * [`admission`]: prepare and one-range commit, from request to command (P1, P9, P13).
//! * [`reading`]: reads and checks against the table (P1, P9, R2).
//! * [`commit_hints`]: locks known to be committed before their verdict is replicated (P10).
//! * [`liveness`]: which coordinators are considered dead (P11).
//! * [`row_locks`]: row locks and their queues; [`row_lock_requests`]: requests for them;
//!   `lock_modes`: their modes; `span_locks`: those that are escalated.
//! * [`recent`]: the recent writers of keys, to name them in conflict errors.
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
pub mod intent_table;
pub mod liveness;
mod lock_modes;
pub mod reading;
pub mod recent;
pub mod row_lock_requests;
pub mod row_locks;
mod span_locks;

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb, pb::range_error::Kind};

use crate::apply::Mutation;
use crate::config::LOCK_TTL;
use crate::injected_bugs::Bug;
use crate::state::{Lock, Record, TxnMeta};
pub use admission::Admission;
use catalog_events::CatalogEvents;
pub use commit_hints::DecidedLock;
use intent_table::LockTable;
use liveness::CoordinatorLiveness;
pub use reading::{ReadSet, ReadStart, Window};
use recent::RecentWriters;
use row_locks::RowLocks;

/// The keys of one request in the lock table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

/// What a request must wait for before it is tried again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitOn {
    /// A proposal that will be applied, or lost with the leader.
    InFlight(TxnId),
    /// A replicated lock of a younger transaction. After a while ask for its verdict (P11).
    Lock(Box<TxnMeta>, Timestamp),
    /// A replicated lock of a transaction that is known to be committed (P10); its resolve is on
    /// its way.
    Resolve(Box<TxnMeta>, Timestamp),
}

/// Where and for what a request waits; it holds nothing meanwhile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiting {
    /// The key in the way.
    pub key: Bytes,
    /// What holds the key.
    pub on: WaitOn,
}

impl Waiting {
    /// What to answer when waiting took too long: the holder to ask about, or "try again".
    pub fn give_up(&self) -> pb::RangeError {
        match &self.on {
            WaitOn::Lock(txn, min_commit_ts) | WaitOn::Resolve(txn, min_commit_ts) => {
                locked(&self.key, txn, *min_commit_ts)
            }
            WaitOn::InFlight(id) => unavailable(format!("a write of {id} is being replicated")),
        }
    }

    /// Whether the wait ends regardless of any waiter. Even a request that may not wait for other
    /// transactions waits for this.
    pub fn ends_by_itself(&self) -> bool {
        !matches!(self.on, WaitOn::Lock(..))
    }
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = crate::keys::Pretty(&self.key);
        match &self.on {
            WaitOn::InFlight(id) => write!(f, "wait at {key} for {id} in flight"),
            WaitOn::Lock(txn, min) => write!(f, "wait at {key} for lock of {} min={min}", txn.id),
            WaitOn::Resolve(txn, _) => write!(f, "wait at {key} for the resolve of {}", txn.id),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The lease of an earlier leader may still run.
    Waiting,
    Serving,
    /// The lease was given up for the rest of the term.
    GaveUp,
}

/// The approximate byte limit of the row locks that are handed to the next leader.
const ROW_LOCKS_BYTES_MAX: usize = 256 << 10;

/// The leader's memory of one range and term. See the module for its invariants.
#[derive(Debug)]
pub struct LeaderState {
    term: u64,
    phase: Phase,
    max_read_ts: Timestamp,
    /// No event timestamped by an earlier leader's clock has a later local time.
    others_upto: Timestamp,
    table: LockTable,
    /// Row locks. They only decide which request waits; correctness does not depend on them.
    pub rows: RowLocks,
    /// Until this time, advisory locks go only to owners that held them under the previous leader.
    advisory_from: Duration,
    recent: RecentWriters,
    /// The recent changes of the catalog, if this range has it.
    pub catalog: CatalogEvents,
    liveness: CoordinatorLiveness,
    next_ticket: u64,
}

pub(crate) fn locked(key: &Bytes, txn: &TxnMeta, min_commit_ts: Timestamp) -> pb::RangeError {
    pb::RangeError::new(
        Kind::Locked(pb::Locked {
            key: key.clone(),
            txn: Some(txn.to_pb()),
            min_commit_ts: min_commit_ts.0,
        }),
        format!("key {} is locked by transaction {}", crate::keys::Pretty(key), txn.id),
    )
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

pub(crate) fn unavailable(why: impl Into<String>) -> pb::RangeError {
    let retry_after_ms = u32::try_from(crate::config::RETRY_PAUSE_MIN.as_millis()).unwrap_or(1);
    pb::RangeError::new(Kind::Unavailable(pb::Unavailable { retry_after_ms }), why)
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
            table: LockTable::default(),
            rows: RowLocks::default(),
            advisory_from: Duration::ZERO,
            recent: RecentWriters::default(),
            catalog: CatalogEvents::default(),
            liveness: CoordinatorLiveness::new(began),
            next_ticket: 1,
        }
    }

    /// Takes the range's replicated locks into the table, after the first entry of the own term
    /// was applied (L2). Replaces what was there.
    pub fn rebuild(&mut self, locks: impl IntoIterator<Item = (Bytes, Lock)>) {
        assert!(self.phase == Phase::Waiting, "the table is rebuilt before the leader is ready");
        self.table = LockTable::default();
        for (key, lock) in locks {
            self.table.hold(key, &lock);
        }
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

    /// Records that the previous leader handed over no row locks, perhaps because it died. Nothing
    /// checks advisory locks at a commit, so a former holder must be able to request its lock again
    /// before others do.
    pub fn row_locks_are_lost(&mut self, now: Duration) {
        self.advisory_from = now + LOCK_TTL;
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

    /// A batch has become visible: `ticket` is what it was admitted with, if it was admitted here.
    /// To be called for every applied command, with its mutations. Waiting requests then retry.
    /// Returns the owners that were granted row locks as a result.
    pub fn applied(
        &mut self,
        ticket: Option<Ticket>,
        mutations: &[Mutation],
        now: Duration,
    ) -> Vec<TxnId> {
        for mutation in mutations {
            self.catalog.note(mutation);
            match mutation {
                Mutation::PutLock { key, lock } => {
                    self.table.hold(key.clone(), lock);
                }
                Mutation::RemoveLock { key } => {
                    self.table.let_go(key);
                }
                Mutation::PutRecord { id, record, .. } => {
                    if record.verdict().is_some() {
                        self.liveness.forget(*id);
                    }
                }
                Mutation::PutLatest { .. }
                | Mutation::RemoveLatest { .. }
                | Mutation::PutInterval { .. }
                | Mutation::RemoveRecord { .. }
                | Mutation::RaiseDeleteWatermark(_)
                | Mutation::RaiseSafePoint(_)
                | Mutation::RaiseTxnFloor(_) => {}
            }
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
        self.table.release(ticket)
    }

    /// Forgets the keys at or above `key`, which left by a split. Returns their row locks.
    pub fn split_off(&mut self, key: &[u8]) -> RowLocks {
        self.table.truncate(key);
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
            self.table.hold(key, &lock);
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

    /// Answers a look-up at the anchor from its record as applied now (P11).
    ///
    /// # Errors
    /// Not ready.
    pub fn lookup(
        &mut self,
        txn: &TxnMeta,
        record: Option<&Record>,
        now: Duration,
    ) -> Result<pb::LookupResponse, pb::RangeError> {
        self.check_serves()?;
        let missing = || pb::TxnStatus { state: Some(pb::txn_status::State::Missing(true)) };
        let decided = record.is_some_and(|r| r.verdict().is_some());
        let expired = !decided && self.liveness.expired(txn.id, now);
        let status = if expired { Record::status } else { Record::status_alone };
        Ok(pb::LookupResponse { status: Some(record.map_or_else(missing, status)), expired })
    }

    /// When the look-up of `id` has to be answered again because it expires.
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
