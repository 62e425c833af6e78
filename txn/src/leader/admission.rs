//! Prepare and one-range commit at the leader: from the request to the command that is proposed.
//!
//! 1. The keys enter the lock table, all or none; what is in the way is waited for or refused (P1,
//!    P13). A row lock in the way is never waited for here, where the wait could not be reported: a
//!    refused transaction retries and requests its own locks.
//! 2. The state is checked in the order apply keeps: what stands under the id, floors, events. An
//!    answer that apply could only repeat is given at once; absence is vouched for (R5).
//! 3. The clock is read; the timestamp must be above `max_read_ts` and the keys' events.
//! 4. What was read and not written is checked up to it, after `max_read_ts` was raised (P9).

use std::time::Duration;

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb};

use super::prepared::stored_row_lock_of;
use super::row_locks::Mode;
use super::{LeaderState, Ticket, WaitOn, Waiting, busy};
use crate::apply::checks::{self, Standing};
use crate::apply::{Floors, StateView, ViewError, invalid, meta_of};
use crate::config::MAX_CLOCK_OFFSET;
use crate::injected_bugs::Bug;
use crate::state::{TxnMeta, Version};

/// What becomes of a prepare or one-range commit.
#[derive(Debug, Clone, PartialEq)]
pub enum Admission {
    /// Propose this. The keys are in the table until [`LeaderState::applied`] or
    /// [`LeaderState::release`] gets the ticket.
    Propose {
        /// The command's place in the table.
        ticket: Ticket,
        /// The command. The caller sets the index of a test (rule P15).
        body: pb::command::Body,
    },
    /// Known without a proposal: check the lease and answer.
    Answer(pb::range_response::Body),
    /// Holds nothing; admit it again when this is gone, or answer [`Waiting::give_up`].
    Wait(Waiting),
    /// Holds nothing; admit it again when the clock reads above this (L3).
    ClockBehind {
        /// Exclusive.
        above: Timestamp,
    },
}

/// Both kinds of request, as admission sees them.
pub(super) struct Candidate<'a> {
    pub txn: TxnMeta,
    pub writes: &'a [pb::Write],
    checks: &'a [pb::ReadCheck],
    pub lock_owner: Option<TxnId>,
    who: Option<&'a pb::LockOwner>,
    /// The request is a prepare: the transaction has keys in other ranges too.
    prepares: bool,
    /// Apply may trust the leader's test (rule P15).
    may_be_trusted: bool,
}

/// What the state let pass.
struct Passed {
    writes: Vec<pb::LoggedWrite>,
    newest: Timestamp,
    /// The writes have the versions that they replace, and apply need not test them (rule P15).
    is_tested: bool,
}

/// The most bytes of replaced versions that a command carries.
const REPLACED_BYTES_MAX: usize = 1 << 20;

pub(super) fn error(error: pb::RangeError) -> Admission {
    Admission::Answer(pb::range_response::Body::Error(error))
}

fn candidate<'a>(
    meta: Option<&pb::TxnMeta>,
    writes: &'a [pb::Write],
    checks: &'a [pb::ReadCheck],
    (lock_owner, who): (&[u8], Option<&'a pb::LockOwner>),
    prepares: bool,
) -> Result<Candidate<'a>, pb::RangeError> {
    let txn = meta_of(meta)?;
    if writes.is_empty() {
        return Err(invalid("a transaction that commits writes something"));
    }
    let mut keys: Vec<&Bytes> = writes.iter().map(|w| &w.key).collect();
    keys.sort_unstable();
    if keys.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(invalid("a key is written once in a transaction"));
    }
    let lock_owner = TxnId::from_bytes(lock_owner);
    Ok(Candidate { txn, writes, checks, lock_owner, who, prepares, may_be_trusted: true })
}

impl LeaderState {
    /// Admits a prepare. `clock` reads the node's hybrid clock; `now` is monotonic.
    ///
    /// # Errors
    /// [`ViewError`].
    pub fn admit_prepare(
        &mut self,
        request: &pb::PrepareRequest,
        floors: &Floors,
        view: &dyn StateView,
        clock: &mut dyn FnMut() -> Timestamp,
        now: Duration,
    ) -> Result<Admission, ViewError> {
        let txn = request.txn.as_ref();
        let owner = (&request.lock_owner[..], request.who.as_ref());
        let candidate = match candidate(txn, &request.writes, &[], owner, true) {
            // Its resolve also looks for stored row locks, so no replica may do that from memory.
            Ok(candidate) => Candidate { may_be_trusted: !request.is_pushable, ..candidate },
            Err(why) => return Ok(error(why)),
        };
        let has_record = request.record != i32::from(pb::RecordKind::NoRecord);
        if has_record && candidate.txn.epoch.is_none() && self.serves() {
            self.liveness.touch(candidate.txn.id, now);
        }
        if request.is_part {
            return self.admit_part((&candidate, request), floors, view, clock);
        }
        self.admit(
            &candidate,
            floors,
            view,
            clock,
            &|verdict| {
                pb::range_response::Body::Prepare(pb::PrepareResponse {
                    outcome: Some(pb::prepare_response::Outcome::Verdict(verdict)),
                })
            },
            &|passed, ts| {
                pb::command::Body::Prepare(pb::PrepareCommand {
                    txn: request.txn.clone(),
                    tested_at: passed.is_tested.then_some(0),
                    writes: passed.writes,
                    record: request.record,
                    keys: request.keys.clone(),
                    min_commit_ts: ts.0,
                    local_ts: ts.0,
                    part: None,
                    is_pushable: request.is_pushable,
                })
            },
        )
    }

    /// Admits a one-range commit.
    ///
    /// # Errors
    /// [`ViewError`].
    pub fn admit_commit(
        &mut self,
        request: &pb::CommitRequest,
        floors: &Floors,
        view: &dyn StateView,
        clock: &mut dyn FnMut() -> Timestamp,
    ) -> Result<Admission, ViewError> {
        let txn = request.txn.as_ref();
        let owner = (&request.lock_owner[..], request.who.as_ref());
        let candidate = match candidate(txn, &request.writes, &request.checks, owner, false) {
            Ok(candidate) => candidate,
            Err(why) => return Ok(error(why)),
        };
        self.admit(
            &candidate,
            floors,
            view,
            clock,
            &|verdict| {
                pb::range_response::Body::Commit(pb::CommitResponse {
                    verdict: Some(verdict),
                    is_declined: false,
                })
            },
            &|passed, ts| {
                pb::command::Body::Commit(pb::CommitCommand {
                    txn: request.txn.clone(),
                    tested_at: passed.is_tested.then_some(0),
                    writes: passed.writes,
                    checks: request.checks.iter().map(logged_check).collect(),
                    commit_ts: ts.0,
                    local_ts: ts.0,
                })
            },
        )
    }

    fn admit(
        &mut self,
        candidate: &Candidate<'_>,
        floors: &Floors,
        view: &dyn StateView,
        clock: &mut dyn FnMut() -> Timestamp,
        decided: &dyn Fn(pb::Verdict) -> pb::range_response::Body,
        command: &dyn Fn(Passed, Timestamp) -> pb::command::Body,
    ) -> Result<Admission, ViewError> {
        if let Err(why) = self.check_serves() {
            return Ok(error(why));
        }
        let keys = candidate.writes.iter().map(|w| &w.key);
        // Before waiting: a retry whose verdict is known does not wait.
        let standing = checks::standing(&candidate.txn, keys, view)?;
        let is_first = standing == Standing::None;
        match standing {
            Standing::Decided(_) if !candidate.prepares && Bug::VerdictOverlooked.is_injected() => {
            }
            Standing::Decided(verdict) => return Ok(Admission::Answer(decided(verdict.to_pb()))),
            Standing::Refused(key) => return Ok(error(checks::refused(&key))),
            Standing::None | Standing::Undecided(_) => {}
        }
        if let Some(waiting) = self.in_the_way(candidate, view)? {
            return Ok(wait_or_refuse(candidate, waiting));
        }
        if let Some(busy) = self.row_in_the_way(candidate).or(self.lost_lock(candidate.checks)) {
            return Ok(error(busy));
        }
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;

        // The row locks of a transaction end with its one-range commit.
        let row_locks_end = candidate.lock_owner.filter(|_| !candidate.prepares);
        let has_locks = self.table.take(ticket, candidate.txn.id, candidate.writes, row_locks_end);
        let admission =
            self.propose((ticket, has_locks), candidate, floors, view, clock, &|passed, ts| {
                command(Passed { is_tested: passed.is_tested && is_first, ..passed }, ts)
            });
        if !matches!(admission, Ok(Admission::Propose { .. })) {
            self.release(ticket);
        }
        admission
    }

    fn in_the_way(
        &self,
        candidate: &Candidate<'_>,
        view: &dyn StateView,
    ) -> Result<Option<Waiting>, ViewError> {
        let id = candidate.txn.id;
        let writes = candidate.writes.iter().map(|write| self.in_writers_way(&write.key, id, view));
        let checks = candidate.checks.iter().map(|check| self.in_checkers_way(check, &[id], view));
        let stored = std::iter::once_with(|| stored_row_lock_of(candidate.writes, id, view));
        writes.chain(checks).chain(stored).find_map(Result::transpose).transpose()
    }

    /// The row lock that blocks a write, unless the write was prepared before: a prepare is not
    /// taken back. A new row yields only to an owner that adds the key or may delete it (W1). A
    /// write that relies on a lost lock is refused without a blocker (W7).
    pub(super) fn row_in_the_way(&self, candidate: &Candidate<'_>) -> Option<pb::RangeError> {
        let owner = candidate.lock_owner.unwrap_or_default();
        candidate.writes.iter().find_map(|write| {
            let since = if write.held_since == 0 { u64::MAX } else { write.held_since };
            if write.is_held
                && !self.rows.holds_since(&write.key, owner, since)
                && self.table.held(&write.key).is_none()
                && !Bug::HeldLocksUnchecked.is_injected()
            {
                return Some(busy(&write.key, Vec::new()));
            }
            let mode = if write.must_be_absent { Mode::KeyShare } else { Mode::of_write(write) };
            let other = self.rows.against_write(&write.key, candidate.lock_owner, mode)?;
            if self.table.held(&write.key).is_some() {
                return None;
            }
            Some(busy(&write.key, vec![self.rows.who(other)?.clone()]))
        })
    }

    /// The keys are in the table: no other transaction's write can be applied to them any more.
    fn propose(
        &mut self,
        (ticket, has_locks): (Ticket, bool),
        candidate: &Candidate<'_>,
        floors: &Floors,
        view: &dyn StateView,
        clock: &mut dyn FnMut() -> Timestamp,
        command: &dyn Fn(Passed, Timestamp) -> pb::command::Body,
    ) -> Result<Admission, ViewError> {
        let passed = match self.look((candidate, has_locks), floors, view)? {
            Ok(passed) => passed,
            Err(why) => return Ok(error(self.named(why))),
        };
        let above = self.max_read_ts.max(passed.newest);
        let mut ts = clock();
        if Bug::TimestampInvented.is_injected() {
            ts = ts.bound_after(2 * MAX_CLOCK_OFFSET);
        }
        if ts <= above {
            return Ok(Admission::ClockBehind { above });
        }
        self.table.choose(ticket, ts);
        if !candidate.checks.is_empty() {
            self.max_read_ts = self.max_read_ts.max(ts);
        }
        for unproven in candidate.checks.split(|check| self.catalog.proves(check)) {
            // The table has shown that no lock is in their way.
            if let Err(why) = checks::test_versions(unproven, ts, view)? {
                return Ok(error(self.named(why)));
            }
        }
        self.past_holders.note(candidate.checks, ts);
        let owner = || candidate.lock_owner.and_then(|owner| self.rows.who(owner));
        let who = candidate.who.or_else(owner);
        self.recent.note(who, candidate.writes.iter().map(|write| &write.key), ts);
        Ok(Admission::Propose { ticket, body: command(passed, ts) })
    }

    /// Runs the checks of apply in advance. Keys that hold the transaction's own lock are not
    /// checked again (P2).
    fn look(
        &self,
        (candidate, has_locks): (&Candidate<'_>, bool),
        floors: &Floors,
        view: &dyn StateView,
    ) -> Result<Result<Passed, pb::RangeError>, ViewError> {
        let mut passed = Passed {
            writes: candidate.writes.iter().map(logged).collect(),
            newest: Timestamp::ZERO,
            is_tested: candidate.may_be_trusted,
        };
        let is_prepared = |key: &[u8]| {
            has_locks && self.table.held(key).is_some_and(|(txn, _)| txn.id == candidate.txn.id)
        };
        let new = || passed.writes.iter().filter(|w| !is_prepared(&w.key));
        if new().next().is_some()
            && let Some(error) = checks::below_txn_floor(&candidate.txn, floors)
                .or_else(|| checks::below_safe_point(new(), candidate.checks, floors))
        {
            return Ok(Err(error));
        }
        let mut replaced_bytes = 0;
        for write in &mut passed.writes {
            if is_prepared(&write.key) {
                passed.is_tested = false;
                continue;
            }
            // Without a delete since the read, the watermark stands in for the key's history.
            let read_at =
                if checks::was_read(write) { Timestamp(write.read_at) } else { Timestamp::MAX };
            let skips_history = !view.may_be_deleted_after(&write.key, read_at);
            write.known_absent = skips_history;
            let found = match checks::test_write(write, view)? {
                Err(error) => return Ok(Err(error)),
                Ok(found) => found,
            };
            write.known_absent = found.latest.is_none() && found.newest.is_zero();
            passed.newest = passed.newest.max(found.newest);
            let Some(Version { commit_ts, local_ts, value }) = found.latest else {
                passed.newest = passed.newest.max(if skips_history {
                    floors.delete_watermark
                } else {
                    found.newest
                });
                continue;
            };
            replaced_bytes += value.len();
            passed.is_tested &= replaced_bytes <= REPLACED_BYTES_MAX;
            let replaced = pb::Replaced { commit_ts: commit_ts.0, local_ts: local_ts.0, value };
            write.replaced = passed.is_tested.then_some(replaced);
        }
        Ok(Ok(passed))
    }
}

/// P13: only the older of two waits for the lock of the other. A write in flight and the lock of a
/// decided transaction end by themselves and every transaction waits for them.
pub(super) fn wait_or_refuse(candidate: &Candidate<'_>, waiting: Waiting) -> Admission {
    match &waiting.on {
        WaitOn::Lock(holder, _) | WaitOn::Part(holder, _)
            if holder.age() < candidate.txn.age() && !Bug::CommittersWait.is_injected() =>
        {
            error(waiting.give_up())
        }
        // The gateway waits for it, and then aborts its transaction (I6).
        WaitOn::Reservation(..) => error(waiting.give_up()),
        // Its client may never decide it (P18).
        WaitOn::Pushable(..) => error(waiting.give_up()),
        WaitOn::Lock(..) | WaitOn::Part(..) | WaitOn::Resolve(..) | WaitOn::InFlight(_) => {
            Admission::Wait(waiting)
        }
    }
}

/// Only the leader knows row locks.
fn logged_check(check: &pb::ReadCheck) -> pb::ReadCheck {
    pb::ReadCheck { held: None, ..check.clone() }
}

pub(super) fn logged(write: &pb::Write) -> pb::LoggedWrite {
    pb::LoggedWrite {
        key: write.key.clone(),
        delete: write.delete,
        value: write.value.clone(),
        read_at: write.read_at,
        known_absent: false,
        must_be_absent: write.must_be_absent,
        replaced: None,
    }
}
