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

use super::row_locks::{Asked, Mode};
use super::{LeaderState, Waiting, busy, unavailable};
use crate::apply::{StateView, ViewError, invalid};
use crate::keys;

/// The most blockers that are reported to a waiter.
const BLOCKERS_REPORTED_MAX: usize = 4;

/// How far a request has come.
#[derive(Debug, Default)]
pub struct Progress {
    next: usize,
    skipped: BTreeSet<Bytes>,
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
        let advisory = |key: &Bytes| keys::advisory_lock(key).is_some();
        if now < self.advisory_from && !request.held_before && request.keys.iter().any(advisory) {
            let why = "a new leader waits for those who hold advisory locks";
            return Ok(Locking::Refuse(unavailable(why)));
        }
        let (mode, wait) = (Mode::from_pb(request.mode()), request.wait());
        let block = wait == pb::LockWait::Block;
        while let Some(key) = request.keys.get(progress.next) {
            // Another transaction may be committing the row right now; only a blocking request
            // waits for that.
            let committing = !block && self.table.in_writers_way(key, TxnId::default()).is_some();
            let mut blockers = Vec::new();
            let taken = committing || {
                let owner = (id, who, request.sequence);
                match self.rows.ask(key, owner, mode, block, now, woken) {
                    Asked::Held => false,
                    Asked::Busy(ids) => {
                        let reported = ids.iter().take(BLOCKERS_REPORTED_MAX);
                        blockers = reported.filter_map(|id| self.rows.who(*id)).cloned().collect();
                        true
                    }
                }
            };
            match (taken, wait) {
                (false, _) => {}
                (true, pb::LockWait::Block) => {
                    return Ok(Locking::Queued { key: key.clone(), blockers });
                }
                (true, pb::LockWait::Nowait) => {
                    return Ok(Locking::Refuse(busy(key, std::mem::take(&mut blockers))));
                }
                (true, pb::LockWait::SkipLocked) => {
                    progress.skipped.insert(key.clone());
                }
            }
            progress.next += 1;
        }
        self.look_at_locked(request, progress, view)
    }

    /// Everything is locked: what changed since it was read?
    fn look_at_locked(
        &self,
        request: &pb::LockRequest,
        progress: &mut Progress,
        view: &dyn StateView,
    ) -> Result<Locking, ViewError> {
        let mut done = pb::LockResponse::default();
        let mut newest = Timestamp::ZERO;
        for key in request.keys.iter().filter(|key| !progress.skipped.contains(*key)) {
            match self.table.in_writers_way(key, TxnId::default()) {
                None => {}
                Some(waiting) if waiting.ends_by_itself() => {
                    return Ok(Locking::Wait(waiting));
                }
                Some(waiting) => return Ok(Locking::Refuse(waiting.give_up())),
            }
            let event = match view.latest(key)? {
                Some(version) => Some(version.commit_ts),
                None => view.newest_end(key)?,
            };
            if let Some(event) = event.filter(|event| event.0 > request.read_at) {
                newest = newest.max(event);
                if done.changed.is_empty() {
                    done.writer = self.writer_of(key, event).cloned();
                }
                done.changed.push(key.clone());
            }
        }
        done.newest = newest.0;
        done.skipped = std::mem::take(&mut progress.skipped).into_iter().collect();
        Ok(Locking::Done(done))
    }
}
