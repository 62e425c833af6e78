//! The admission of an ingestion (rule I4): a commit of many new rows into a span that has never
//! had any. Apply tests nothing; the leader vouches for the span, as it does for a part. A
//! transaction ingests its rows under a reservation instead (rule I6).

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb};

use super::admission::{Admission, error};
use super::{LeaderState, Ticket};
use crate::apply::{Floors, StateView, ViewError, checks};
use crate::injected_bugs::Bug;
use crate::keys::KeySpan;
use crate::sorted_rows::Rows;

/// The answer to an ingestion.
pub fn ingested(commit_ts: Timestamp) -> pb::range_response::Body {
    pb::range_response::Body::Ingest(pb::IngestResponse { commit_ts: commit_ts.0 })
}

/// The newest timestamp of some rows, if all of them are stored as they are.
fn stored_since(rows: Rows<'_>, view: &dyn StateView) -> Result<Option<Timestamp>, ViewError> {
    let mut newest = Timestamp::ZERO;
    for (key, value) in rows {
        match view.latest(key)? {
            Some(version) if version.value == value => newest = newest.max(version.commit_ts),
            _ => return Ok(None),
        }
    }
    Ok(Some(newest))
}

impl LeaderState {
    /// Admits an ingestion whose keys ascend and lie in `span`.
    ///
    /// # Errors
    /// The rows cannot be read.
    pub fn admit_ingest(
        &mut self,
        request: &pb::IngestRequest,
        span: &KeySpan,
        floors: &Floors,
        view: &dyn StateView,
        clock: &mut dyn FnMut() -> Timestamp,
    ) -> Result<Admission, ViewError> {
        if let Err(why) = self.check_serves() {
            return Ok(error(why));
        }
        if let Some(waiting) = self.parts.in_flight(span) {
            return Ok(Admission::Wait(waiting));
        }
        if let Some(txn) = TxnId::from_bytes(&request.txn_id) {
            return self.admit_reserved(txn, request, span, view);
        }
        // Rows that came and went since then would have left no trace.
        let begun_at = Timestamp(request.begun_at);
        if begun_at < floors.safe_point {
            return Ok(error(checks::too_old(floors.safe_point, "the load's start", begun_at)));
        }
        let taken = |key: &Bytes, event| error(checks::conflict(key, event, Timestamp::ZERO));
        // Rule I8: not every write leaves a row. The anchor of a ticket lies among them too.
        let everything = pb::ReadCheck {
            start: span.start.clone(),
            end: span.end.clone(),
            ..Default::default()
        };
        if let Some(waiting) = self.in_checkers_way(&everything, &[TxnId::default()], view)? {
            return Ok(Admission::Wait(waiting));
        }
        if let Some(event) = view.first_event_after(span, Timestamp::ZERO, Timestamp::MAX)?
            && !Bug::IngestedAgain.is_injected()
        {
            return Ok(match stored_since(Rows(&request.rows), view)? {
                Some(commit_ts) => Admission::Answer(ingested(commit_ts)),
                None => taken(&event.key, event.ts),
            });
        }
        let commit_ts = clock();
        if commit_ts <= self.max_read_ts {
            return Ok(Admission::ClockBehind { above: self.max_read_ts });
        }
        let rows = request.rows.clone();
        let commit_ts = commit_ts.0;
        let command = pb::IngestCommand { rows, commit_ts, ..Default::default() };
        // No transaction has id 0, so every reader and writer of the span waits for the flight.
        Ok(self.propose_file(TxnId::default(), span, command))
    }

    fn admit_reserved(
        &mut self,
        txn: TxnId,
        request: &pb::IngestRequest,
        span: &KeySpan,
        view: &dyn StateView,
    ) -> Result<Admission, ViewError> {
        let commit_ts = Timestamp(request.commit_ts);
        let reservation = self.parts.of_txn(txn, span).filter(|(first, held)| {
            held.is_reservation && held.covers(first, span) && held.min_commit_ts <= commit_ts
        });
        let Some((reserved_at, _)) = reservation else {
            return Ok(error(checks::refused(&span.start)));
        };
        // Only this file can have put a row there.
        if view.latest_start(&span.start)?.is_some() {
            return Ok(Admission::Answer(ingested(commit_ts)));
        }
        let command = pb::IngestCommand {
            rows: request.rows.clone(),
            commit_ts: commit_ts.0,
            txn_id: txn.to_bytes(),
            reserved_at: reserved_at.clone(),
            file: None,
        };
        Ok(self.propose_file(txn, span, command))
    }

    fn propose_file(&mut self, txn: TxnId, span: &KeySpan, file: pb::IngestCommand) -> Admission {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        self.table.take(ticket, txn, &[], None);
        self.table.choose(ticket, Timestamp(file.commit_ts));
        self.parts.take(ticket, txn, span.clone());
        Admission::Propose { ticket, body: pb::command::Body::Ingest(file) }
    }
}
