//! Locking rows at the leader: one after the other, each when those before in its queue are done,
//! then what was committed meanwhile is looked for.
//!
//! # Invariants
//! * A row is looked at only while its lock is held and nothing else is in flight on it: what is
//!   reported unchanged stays so for as long as the lock does.
//! * Only a request with `BLOCK` waits for row locks, or for a replicated lock to be resolved.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb};

use super::prepared::stored_row_lock;
use super::row_locks::{Asked, Mode};
use super::{LeaderState, WaitOn, Waiting, busy};
use crate::apply::{StateView, ViewError, invalid};
use crate::injected_bugs::Bug;

/// The most blockers that are reported to a waiter.
const BLOCKERS_REPORTED_MAX: usize = 4;

/// How far a request has come.
#[derive(Debug, Default)]
pub struct Progress {
    next: usize,
    skipped: BTreeSet<Bytes>,
    /// For a request with a purpose: what is known of the keys so far.
    found: pb::LockResponse,
}

/// The result of a step.
#[derive(Debug, Clone, PartialEq)]
pub enum Locking {
    /// All rows are locked, but those it skipped.
    Done(pb::LockResponse),
    /// Other owners hold this row or are ahead in its queue: continue when the owner is woken, or
    /// return Busy.
    Queued {
        /// The row.
        key: Bytes,
        /// The blocking owners.
        blockers: Vec<pb::LockOwner>,
    },
    /// A write is being replicated or resolved: continue when anything was applied.
    Wait(Waiting),
    /// The answer.
    Refuse(pb::RangeError),
}

impl LeaderState {
    /// Continues locking the rows of a request. Owners that were granted the rows of dead owners
    /// are added to `woken`.
    ///
    /// # Errors
    /// [`ViewError`].
    pub fn lock(
        &mut self,
        request: &pb::LockRequest,
        progress: &mut Progress,
        view: &dyn StateView,
        now: Duration,
        woken: &mut Vec<TxnId>,
    ) -> Result<Locking, ViewError> {
        if let Err(error) = self.check_serves() {
            return Ok(Locking::Refuse(error));
        }
        let who = request.owner.as_ref();
        let Some((id, who)) = who.and_then(|who| Some((TxnId::from_bytes(&who.id)?, who))) else {
            return Ok(Locking::Refuse(invalid("a lock has an owner")));
        };
        if let Some(refusal) = self.refuse_advisory(request, id, now) {
            return Ok(Locking::Refuse(refusal));
        }
        while let Some(key) = request.keys.get(progress.next) {
            let purpose = request.purpose();
            let waits_first = match request.wait() {
                pb::LockWait::Block => purpose != pb::LockPurpose::Rows,
                // A row is not busy because of a transaction that has ended.
                _ => self.table.is_answered(key) && !Bug::AnsweredLooksBusy.is_injected(),
            };
            // The rows of a reserved span are not committed.
            let waits_first = waits_first || self.parts.is_reserved(key);
            if waits_first && let Some(wait) = self.wait_for_writer(key, request, view)? {
                return Ok(wait);
            }
            let seen = (purpose != pb::LockPurpose::Rows).then(|| newest_event(key, request, view));
            let (is_present, event) = seen.transpose()?.unwrap_or_default();
            let (is_needed, is_awaited) = self.need_of(key, (id, purpose), is_present);
            // Another transaction may be committing the row right now; only a blocking request
            // waits for that.
            let is_busy = is_awaited
                && request.wait() != pb::LockWait::Block
                && self.in_lockers_way(key, request, view)?.is_some();
            let blockers = is_awaited.then(|| match is_busy {
                true => Some(Vec::new()),
                false => self.ask_for(key, (id, who), request, now, woken),
            });
            match (blockers.flatten(), request.wait()) {
                (None, _) => {
                    if !is_needed {
                        woken.extend(self.rows.withdraw(key, id, now));
                        progress.found.unneeded.push(key.clone());
                    }
                    self.note_change(request, key, event, &mut progress.found);
                }
                (Some(blockers), pb::LockWait::Block) => {
                    progress.found.has_queued = true;
                    return Ok(Locking::Queued { key: key.clone(), blockers });
                }
                (Some(blockers), pb::LockWait::Nowait) => {
                    return Ok(Locking::Refuse(busy(key, blockers)));
                }
                (Some(_), pb::LockWait::SkipLocked) => _ = progress.skipped.insert(key.clone()),
            }
            progress.next += 1;
        }
        let mut done = self.look_at_locked(request, progress, view)?;
        if request.held_before
            && let Locking::Done(done) = &mut done
        {
            let since = |key: &Bytes| self.rows.first_request(key, id).unwrap_or_default();
            done.held_since = request.keys.iter().map(since).collect();
        }
        if request.escalates && matches!(done, Locking::Done(_)) {
            request.keys.iter().for_each(|key| self.rows.escalate(key, id, now));
        }
        Ok(done)
    }

    /// Whether a request keeps the lock of a key, and whether it waits for that lock.
    fn need_of(
        &self,
        key: &Bytes,
        (id, purpose): (TxnId, pb::LockPurpose),
        is_present: bool,
    ) -> (bool, bool) {
        match purpose {
            pb::LockPurpose::Rows => (true, true),
            pb::LockPurpose::Referencing => (is_present, is_present),
            pb::LockPurpose::Adding if Bug::KeysUnclaimed.is_injected() => (!is_present, false),
            // The row may be about to be deleted.
            pb::LockPurpose::Adding => {
                let deleter = self.rows.against_write(key, Some(id), Mode::KeyShare);
                (!is_present, !is_present || deleter.is_some())
            }
        }
    }

    /// Asks for one key of a request. Returns some of the owners in the way, unless it is locked.
    fn ask_for(
        &mut self,
        key: &Bytes,
        (id, who): (TxnId, &pb::LockOwner),
        request: &pb::LockRequest,
        now: Duration,
        woken: &mut Vec<TxnId>,
    ) -> Option<Vec<pb::LockOwner>> {
        let (mode, block) = (Mode::from_pb(request.mode()), request.wait() == pb::LockWait::Block);
        let owner = (id, who, request.sequence);
        let Asked::Busy(ids) = self.rows.ask(key, owner, mode, block, now, woken) else {
            return None;
        };
        let reported = ids.iter().take(BLOCKERS_REPORTED_MAX);
        Some(reported.filter_map(|id| self.rows.who(*id)).cloned().collect())
    }

    /// The write under way, or the stored row lock, that is in the way of a request. As in
    /// PostgreSQL, a prepared update that keeps its row's key is not in the way of a child.
    fn in_lockers_way(
        &self,
        key: &Bytes,
        request: &pb::LockRequest,
        view: &dyn StateView,
    ) -> Result<Option<Waiting>, ViewError> {
        let mode = Mode::from_pb(request.mode());
        let is_harmless = |waiting: &Waiting| {
            matches!(waiting.on, WaitOn::Pushable(..))
                && mode == Mode::KeyShare
                && !self.table.deletes(key)
        };
        match self.in_writers_way(key, TxnId::default(), view)? {
            Some(waiting) if !is_harmless(&waiting) => Ok(Some(waiting)),
            // A key that has a row cannot be added, so its locks do not matter.
            _ if !view.refusals_stand()
                || request.purpose() == pb::LockPurpose::Adding
                    && view.latest_start(key)?.is_some() =>
            {
                Ok(None)
            }
            _ => stored_row_lock(key, (TxnId::default(), mode), view),
        }
    }

    /// What a request must do about that.
    fn wait_for_writer(
        &self,
        key: &Bytes,
        request: &pb::LockRequest,
        view: &dyn StateView,
    ) -> Result<Option<Locking>, ViewError> {
        Ok(self.in_lockers_way(key, request, view)?.map(|waiting| match waiting.ends_by_itself() {
            true => Locking::Wait(waiting),
            false => Locking::Refuse(waiting.give_up()),
        }))
    }

    /// Adds a key to the changed ones if its newest event came after it was read.
    fn note_change(
        &self,
        request: &pb::LockRequest,
        key: &Bytes,
        event: Option<Timestamp>,
        found: &mut pb::LockResponse,
    ) {
        let Some(event) = event.filter(|event| event.0 > request.read_at) else { return };
        found.newest = found.newest.max(event.0);
        if found.changed.is_empty() {
            found.writer = self.writer_of(key, event).cloned();
        }
        found.changed.push(key.clone());
    }

    /// Whether an earlier holder of a row's lock may have committed since the request's read (R7).
    /// The holders that earlier leaders have validated are not known.
    fn follows_holder(&self, key: &Bytes, request: &pb::LockRequest) -> bool {
        let read_at = Timestamp(request.read_at);
        request.mode() != pb::LockMode::KeyShare
            && (read_at < self.others_upto || self.past_holders.has_commit_after(key, read_at))
    }

    /// Everything is locked: what changed since it was read?
    fn look_at_locked(
        &self,
        request: &pb::LockRequest,
        progress: &mut Progress,
        view: &dyn StateView,
    ) -> Result<Locking, ViewError> {
        let mut done = std::mem::take(&mut progress.found);
        let unseen = request.keys.iter().filter(|_| request.purpose() == pb::LockPurpose::Rows);
        for key in unseen.filter(|key| !progress.skipped.contains(*key)) {
            if let Some(wait) = self.wait_for_writer(key, request, view)? {
                return Ok(wait);
            }
            self.note_change(request, key, newest_event(key, request, view)?.1, &mut done);
            done.has_queued |= self.follows_holder(key, request);
        }
        done.skipped = std::mem::take(&mut progress.skipped).into_iter().collect();
        Ok(Locking::Done(pb::LockResponse { is_heeded: true, ..done }))
    }
}

/// Whether a key has a row, and when it was last written, or deleted since the request's read.
fn newest_event(
    key: &Bytes,
    request: &pb::LockRequest,
    view: &dyn StateView,
) -> Result<(bool, Option<Timestamp>), ViewError> {
    Ok(match view.latest_start(key)? {
        Some(start) => (true, Some(start)),
        None if !view.may_be_deleted_after(key, Timestamp(request.read_at)) => (false, None),
        None => (false, view.newest_end(key)?),
    })
}
