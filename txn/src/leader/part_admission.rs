//! The prepare of a part at the leader (rule B2). It follows the order of [`super::admission`].
//!
//! Apply tests only the first key of a part. The leader vouches for the others: its table is
//! complete in its term, and a command counts in no other term (L4).

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb};

use super::admission::{Admission, Candidate, error, logged, wait_or_refuse};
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
        (candidate, record): (&Candidate<'_>, pb::RecordKind),
        floors: &Floors,
        view: &dyn StateView,
        clock: &mut dyn FnMut() -> Timestamp,
    ) -> Result<Admission, ViewError> {
        let (txn, writes) = (&candidate.txn, candidate.writes);
        let (first, last) = (&writes[0], &writes[writes.len() - 1]);
        let span = KeySpan::new(first.key.clone(), next_key(&last.key));
        if let Some(admission) = self.part_obstacle(candidate, &span, view)? {
            return Ok(admission);
        }
        let (packed, newest) = match test_part(writes, &span, floors, view)? {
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
            record: i32::from(record),
            keys: Vec::new(),
            min_commit_ts: ts.0,
            local_ts: ts.0,
            part: Some(part::pack(packed)),
            tested_at: None,
        });
        Ok(Admission::Propose { ticket, body })
    }

    /// What answers or delays a part before its keys are tested against the rows.
    fn part_obstacle(
        &self,
        candidate: &Candidate<'_>,
        span: &KeySpan,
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
            // beyond a stored part is a late copy.
            let is_covered = *first <= span.start && next_key(&held.last_key) >= span.end;
            return Ok(Some(match is_covered {
                true => answer(Outcome::MinCommitTs(held.min_commit_ts.0)),
                false => error(invalid("smaller parts have taken the place of this one")),
            }));
        }
        if let Some(waiting) = self.other_writer(writes, span, txn.id, view)? {
            return Ok(Some(wait_or_refuse(candidate, waiting)));
        }
        Ok(self.row_in_the_way(candidate).map(error))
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

/// Tests the writes of a part against the rows (P14). Returns them as the part stores them, with
/// the newest event of their keys.
fn test_part(
    writes: &[pb::Write],
    span: &KeySpan,
    floors: &Floors,
    view: &dyn StateView,
) -> Result<Result<(Vec<pb::LoggedWrite>, Timestamp), pb::RangeError>, ViewError> {
    let mut packed: Vec<pb::LoggedWrite> = writes.iter().map(logged).collect();
    if let Some(too_old) = checks::below_safe_point(packed.iter(), &[], floors) {
        return Ok(Err(too_old));
    }
    // A load into new storage needs no look-up of single keys.
    let is_untouched = view.first_event_after(span, Timestamp::ZERO, Timestamp::MAX)?.is_none();
    let mut newest = Timestamp::ZERO;
    for write in &mut packed {
        let has_row = !is_untouched
            && match checks::test_write(write, view)? {
                Err(refusal) => return Ok(Err(refusal)),
                Ok(found) => {
                    newest = newest.max(found.newest);
                    found.latest.is_some()
                }
            };
        (write.known_absent, write.must_be_absent, write.read_at) = (!has_row, false, 0);
    }
    Ok(Ok((packed, newest)))
}
