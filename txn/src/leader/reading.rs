//! Reads and checks at the leader: raise `max_read_ts`, then look at the lock table (P1); the
//! caller takes its snapshot after that.

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb};

use super::commit_hints::DecidedLock;
use super::intent_table::{InTheWay, Reader};
use super::part_locks::Met;
use super::{LeaderState, Waiting, Window, uncertain};
use crate::apply::{Floors, StateView, ViewError, checks, id_of};
use crate::injected_bugs::Bug;
use crate::keys::KeySpan;

/// What is read.
#[derive(Debug, Clone, Copy)]
pub enum ReadSet<'a> {
    /// Single keys.
    Keys(&'a [Bytes]),
    /// A span.
    Span(&'a KeySpan),
}

/// Whether a read may take its snapshot.
#[derive(Debug, Clone, PartialEq)]
pub enum ReadStart {
    /// Yes, now; and it sees through these locks, which are in the order it asked.
    Clear(Vec<DecidedLock>),
    /// A write in flight may be visible to it: begin again when it is applied.
    Wait(Waiting),
    /// A lock whose verdict is needed, or not ready: the answer.
    Refuse(pb::RangeError),
}

impl LeaderState {
    /// The window of a reader here. Its observation counts only if it is from after this leader
    /// began: before, another clock timestamped the events (R3).
    pub fn window(&self, asked: Window) -> Window {
        let upto = asked.upto.max(asked.read_ts);
        let counts = !asked.observed.is_zero()
            && (asked.observed >= self.others_upto || Bug::ObservedTooEarly.is_injected());
        let observed = if counts { asked.observed } else { Timestamp::MAX };
        Window { upto, observed, ..asked }
    }

    /// Begins a read that has pushed no transaction.
    pub fn begin_read(
        &mut self,
        what: ReadSet<'_>,
        asked: Window,
        reader: Option<TxnId>,
    ) -> ReadStart {
        self.begin_read_past(what, asked, reader, &[])
    }

    /// The part that a reader has to wait for, or to push.
    fn part_in_readers_way(
        &self,
        what: ReadSet<'_>,
        window: &Window,
        pushed: &[Bytes],
    ) -> Option<Met> {
        match what {
            _ if self.parts.is_empty() => None,
            ReadSet::Keys(keys) => keys
                .iter()
                .find_map(|key| self.parts.in_readers_way(&KeySpan::key(key), window, pushed)),
            ReadSet::Span(span) => self.parts.in_readers_way(span, window, pushed),
        }
    }

    /// Begins a read in its [`LeaderState::window`]. The reader's locks are not in the way, nor are
    /// the parts and locks of the transactions that it has `pushed` (B4, P19).
    pub fn begin_read_past(
        &mut self,
        what: ReadSet<'_>,
        asked: Window,
        reader: Option<TxnId>,
        pushed: &[Bytes],
    ) -> ReadStart {
        if let Err(error) = self.check_serves() {
            return ReadStart::Refuse(error);
        }
        let window = self.window(asked);
        self.max_read_ts = self.max_read_ts.max(window.read_ts);
        match self.part_in_readers_way(what, &window, pushed) {
            Some(Met::Flight(waiting)) => return ReadStart::Wait(waiting),
            Some(Met::Part(error)) => return ReadStart::Refuse(error),
            None => {}
        }
        let reader = Reader { id: reader.unwrap_or_default(), pushed };
        let (mut through, table) = (Vec::new(), &self.table);
        let found = match what {
            ReadSet::Keys(keys) => {
                keys.iter().find_map(|key| table.in_readers_way(key, &window, reader, &mut through))
            }
            ReadSet::Span(span) => table.in_scans_way(span, &window, reader, &mut through),
        };
        match found {
            None => ReadStart::Clear(through),
            Some(InTheWay::Flight(waiting)) => ReadStart::Wait(waiting),
            Some(InTheWay::Lock(waiting)) => ReadStart::Refuse(waiting.give_up()),
            Some(InTheWay::Uncertain(key, event)) => {
                let writer = self.writer_of(&key, event).cloned();
                ReadStart::Refuse(uncertain(&key, event, writer))
            }
        }
    }

    /// Closes the range at a past timestamp (rule R6): `false` while a write with a timestamp at or
    /// below it is in flight. Once it is `true`, every such version or its lock is applied here,
    /// and nothing that is proposed later has such a timestamp.
    ///
    /// # Errors
    /// The leader is not serving, or a part may be committed at or below the timestamp: a follower
    /// would know only its first key.
    pub fn close_at(&mut self, ts: Timestamp) -> Result<bool, pb::RangeError> {
        self.check_serves()?;
        if Bug::ClosedTooEarly.is_injected() {
            return Ok(true);
        }
        if self.parts.least_commit_ts().is_some_and(|least| least <= ts) {
            return Err(super::unavailable("a large transaction commits in the range"));
        }
        self.max_read_ts = self.max_read_ts.max(ts);
        Ok(self.table.least_in_flight().is_none_or(|least| least > ts))
    }

    /// The check of P9 for a prepared transaction: raises `max_read_ts` to the chosen timestamp,
    /// then looks for foreign writes in flight or on their way from a lock (wait), for other
    /// foreign locks and events (refused).
    ///
    /// # Errors
    /// [`ViewError`].
    pub fn check(
        &mut self,
        request: &pb::CheckRequest,
        floors: &Floors,
        view: &dyn StateView,
    ) -> Result<ReadStart, ViewError> {
        let checker = match self.check_serves().and_then(|()| id_of(&request.txn_id)) {
            Ok(checker) => checker,
            Err(error) => return Ok(ReadStart::Refuse(error)),
        };
        let upto = Timestamp(request.upto);
        self.max_read_ts = self.max_read_ts.max(upto);
        if let Some(error) = self.lost_lock(&request.checks) {
            return Ok(ReadStart::Refuse(error));
        }
        let pushed = request.pushed.iter().filter_map(|id| TxnId::from_bytes(id));
        let ignored: Vec<TxnId> = std::iter::once(checker).chain(pushed).collect();
        for check in &request.checks {
            match self.in_checkers_way(check, &ignored, view)? {
                Some(waiting) if waiting.ends_by_itself() => {
                    return Ok(ReadStart::Wait(waiting));
                }
                Some(waiting) => return Ok(ReadStart::Refuse(waiting.give_up())),
                None => {}
            }
        }
        if let Some(error) = checks::below_safe_point(std::iter::empty(), &request.checks, floors) {
            return Ok(ReadStart::Refuse(error));
        }
        let is_promise = request.purpose() == pb::CheckPurpose::Promise;
        let commit_ts = if is_promise { Timestamp::MAX } else { upto };
        let upto = self.last_checked(request);
        for unproven in request.checks.split(|check| self.catalog.proves(check)) {
            let tested = match request.pushed.is_empty() {
                true => checks::test_reads(checker, unproven, upto, view)?,
                // The table has shown that all stored locks in the way are pushed ones.
                false => checks::test_events(unproven, upto, view)?,
            };
            if let Err(error) = tested {
                return Ok(ReadStart::Refuse(self.named(error)));
            }
        }
        self.past_holders.note(&request.checks, commit_ts);
        Ok(ReadStart::Clear(Vec::new()))
    }
}
