//! The prepare of a part at the leader (rule B2). It follows the order of [`super::admission`].
//!
//! Apply tests only the first key of a part. The leader vouches for the others: its table is
//! complete in its term, and a command counts in no other term (L4).

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb};

use super::admission::{Admission, Candidate, error, logged, wait_or_refuse};
use super::prepared::stored_row_lock_of;
use super::{LeaderState, Ticket, Waiting};
use crate::apply::checks::{self, Standing};
use crate::apply::{Floors, StateView, ViewError, invalid};
use crate::keys::{KeySpan, next_key};
use crate::part;

fn answer(outcome: pb::prepare_response::Outcome) -> Admission {
    let response = pb::PrepareResponse { outcome: Some(outcome) };
    Admission::Answer(pb::range_response::Body::Prepare(response))
}

impl LeaderState {
    pub(super) fn admit_part(
        &mut self,
        (candidate, request): (&Candidate<'_>, &pb::PrepareRequest),
        floors: &Floors,
        view: &dyn StateView,
        clock: &mut dyn FnMut() -> Timestamp,
    ) -> Result<Admission, ViewError> {
        let (txn, writes) = (&candidate.txn, candidate.writes);
        let (first, last) = (&writes[0], &writes[writes.len() - 1]);
        let span = KeySpan::new(first.key.clone(), next_key(&last.key));
        let reserves = request.reserved_bytes > 0;
        if let Some(admission) = self.stored_answer(candidate, (&span, reserves), view)? {
            return Ok(admission);
        }
        let tested = if reserves {
            let last_key = last.key.clone();
            let reserved_bytes = request.reserved_bytes;
            let part = pb::Part { last_key, writes: Bytes::new(), reserved_bytes };
            self.test_reservation(candidate, &span, floors, view)?.map(|()| (part, Timestamp::ZERO))
        } else if let Some(waiting) = self.other_writer(writes, &span, txn.id, view)? {
            return Ok(wait_or_refuse(candidate, waiting));
        } else if let Some(waiting) = stored_row_lock_of(writes, txn.id, view)? {
            Err(waiting.give_up())
        } else if let Some(busy) = self.row_in_the_way(candidate) {
            Err(busy)
        } else {
            test_part(writes, (&span, self.max_read_ts), floors, view)?
        };
        let (part, newest) = match tested {
            Ok(passed) => passed,
            Err(why) => return Ok(error(self.named(why))),
        };
        let (above, ts) = (self.max_read_ts.max(newest), clock());
        if ts <= above {
            return Ok(Admission::ClockBehind { above });
        }
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        // The table times the flight, and the parts keep others out of its span.
        self.table.take(ticket, txn.id, &[], None);
        self.table.choose(ticket, ts);
        self.parts.take(ticket, txn.id, span);
        let body = pb::command::Body::Prepare(pb::PrepareCommand {
            txn: Some(txn.to_pb()),
            writes: vec![pb::LoggedWrite { value: Bytes::new(), ..logged(first) }],
            record: request.record,
            keys: Vec::new(),
            min_commit_ts: ts.0,
            local_ts: ts.0,
            part: Some(part),
            tested_at: None,
            is_pushable: false,
        });
        Ok(Admission::Propose { ticket, body })
    }

    /// What answers or delays a part before it is compared with other transactions.
    fn stored_answer(
        &self,
        candidate: &Candidate<'_>,
        (span, reserves): (&KeySpan, bool),
        view: &dyn StateView,
    ) -> Result<Option<Admission>, ViewError> {
        use pb::prepare_response::Outcome;
        let (txn, writes) = (&candidate.txn, candidate.writes);
        if let Err(why) = self.check_serves() {
            return Ok(Some(error(why)));
        }
        if !writes.is_sorted_by(|a, b| a.key < b.key) {
            return Ok(Some(error(invalid("the keys of a part ascend"))));
        }
        match checks::standing(txn, std::iter::once(&span.start), view)? {
            Standing::Decided(verdict) => {
                return Ok(Some(answer(Outcome::Verdict(verdict.to_pb()))));
            }
            Standing::Refused(key) => return Ok(Some(error(checks::refused(&key)))),
            Standing::None | Standing::Undecided(_) => {}
        }
        if let Some(waiting) = self.parts.in_flight(span) {
            return Ok(Some(Admission::Wait(waiting)));
        }
        if let Some((first, held)) = self.parts.of_txn(txn.id, span) {
            // The coordinator only ever cuts a part into smaller ones, so a request that goes
            // beyond a stored part is a late copy. So is the reservation in the way of a part.
            let is_covered = held.covers(first, span) && held.is_reservation == reserves;
            return Ok(Some(match is_covered {
                true => answer(Outcome::MinCommitTs(held.min_commit_ts.0)),
                false => error(invalid("other parts have taken the place of this one")),
            }));
        }
        Ok(None)
    }

    /// Rule I6: only a span that has never had a row, and that nobody wants, is reserved. After a
    /// conflict the coordinator sends the writes as parts.
    fn test_reservation(
        &self,
        candidate: &Candidate<'_>,
        span: &KeySpan,
        floors: &Floors,
        view: &dyn StateView,
    ) -> Result<Result<(), pb::RangeError>, ViewError> {
        let first = logged(&candidate.writes[0]);
        if let Some(too_old) = checks::below_safe_point([&first].into_iter(), &[], floors) {
            return Ok(Err(too_old));
        }
        let is_free = !self.has_writer_in(span, view)?
            && !self.rows.has_others_in(span, candidate.lock_owner)
            && view.first_event_after(span, Timestamp::ZERO, Timestamp::MAX)?.is_none();
        let taken = || checks::conflict(&span.start, Timestamp::ZERO, Timestamp::ZERO);
        Ok(if is_free { Ok(()) } else { Err(taken()) })
    }

    /// Whether a flight, a lock or a part has a key of a span.
    pub(super) fn has_writer_in(
        &self,
        span: &KeySpan,
        view: &dyn StateView,
    ) -> Result<bool, ViewError> {
        Ok(self.table.keys_in(span).next().is_some()
            || self.parts.with_write_in(span, &[], view, &|_| true)?.is_some())
    }

    /// Another transaction's flight, lock or part at one of the keys.
    fn other_writer(
        &self,
        writes: &[pb::Write],
        span: &KeySpan,
        writer: TxnId,
        view: &dyn StateView,
    ) -> Result<Option<Waiting>, ViewError> {
        let is_written = |key: &Bytes| writes.binary_search_by(|write| write.key.cmp(key)).is_ok();
        let mut busy = self.table.keys_in(span).filter(|key| is_written(key));
        match busy.find_map(|key| self.table.in_writers_way(key, writer)) {
            Some(waiting) => Ok(Some(waiting)),
            None => {
                self.parts.with_write_in(span, &[writer], view, &|write| is_written(&write.key))
            }
        }
    }
}

/// Tests the writes of a part against the rows (P14). Returns the part, with
/// the newest event of their keys if that is above `max_read_ts`.
fn test_part(
    writes: &[pb::Write],
    (span, max_read_ts): (&KeySpan, Timestamp),
    floors: &Floors,
    view: &dyn StateView,
) -> Result<Result<(pb::Part, Timestamp), pb::RangeError>, ViewError> {
    let mut packed: Vec<pb::LoggedWrite> = writes.iter().map(logged).collect();
    if let Some(too_old) = checks::below_safe_point(packed.iter(), &[], floors) {
        return Ok(Err(too_old));
    }
    // A load into new storage needs no look-up of single keys.
    let is_untouched = view.first_event_after(span, Timestamp::ZERO, Timestamp::MAX)?.is_none();
    let mut newest = Timestamp::ZERO;
    let keys = writes.iter().filter(|_| !is_untouched).map(|write| write.key.clone());
    let mut versions = view.latest_of(&Vec::from_iter(keys))?.into_iter();
    // An earlier delete neither conflicts nor moves the timestamp, so `history` is not searched.
    let reads = writes.iter().map(|write| Timestamp(write.read_at)).filter(|ts| !ts.is_zero());
    let lacks_deletes = !view.may_have_deletes(span, reads.fold(max_read_ts, Timestamp::min));
    for write in &mut packed {
        write.known_absent |= lacks_deletes;
        let has_row = !is_untouched
            && match checks::test_write_over(write, versions.next().flatten(), view)? {
                Err(refusal) => return Ok(Err(refusal)),
                Ok(found) => {
                    newest = newest.max(found.newest);
                    found.latest.is_some()
                }
            };
        (write.known_absent, write.must_be_absent, write.read_at) = (!has_row, false, 0);
    }
    Ok(Ok((part::pack(packed), newest)))
}
