//! Bounds the validation that runs under a range's mutex (rule L9). A long check is done in pieces,
//! and a one-range commit that has one is declined.

use bytes::Bytes;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{Timestamp, pb};
use quorate_txn::keys::SYSTEM_TAG;
use quorate_txn::state::decode_history_key;
use tokio::time::Instant;

use super::errors::{self, Outcome};
use super::replica::Replica;
use super::requests::now;
use crate::engine::{Cf, EngineError, EngineSnapshot, KeySpan};

/// What one piece may cost: its bytes, and [`ROW_COST`] for each row.
const PIECE_COST_MAX: usize = 16 << 20;
const ROW_COST: usize = 256;

/// Whether a check reads all rows of a span. The leader answers those of the catalog from memory.
fn scans(check: &pb::ReadCheck) -> bool {
    !check.end.is_empty() && !check.present && check.start.first() != Some(&SYSTEM_TAG)
}

/// The first key of a span after those that use up the budget.
fn first_beyond(
    rows: &dyn EngineSnapshot,
    (cf, span): (Cf, &KeySpan),
    budget: &mut usize,
) -> Result<Option<Bytes>, EngineError> {
    let mut iter = rows.iter(cf, &cf.bound(&span.start), &cf.bound(&span.end));
    iter.seek_first();
    while let Some((stored, value)) = iter.item() {
        if *budget == 0 {
            let key = match cf {
                Cf::History => decode_history_key(stored).map(|(key, _)| key).unwrap_or_default(),
                _ => Bytes::copy_from_slice(stored),
            };
            // A piece has at least one key, with all its versions.
            if key > span.start {
                return Ok(Some(key));
            }
        }
        *budget = budget.saturating_sub(ROW_COST + value.len());
        iter.next();
    }
    iter.status().map(|()| None)
}

impl Replica {
    /// Where the first piece of some checks ends: the place of a check, and a key within it. `None`
    /// if they are one piece.
    fn end_of_piece(
        &self,
        checks: &[pb::ReadCheck],
    ) -> Result<Option<(usize, Bytes)>, pb::RangeError> {
        let failed = |error: EngineError| errors::unavailable(error.to_string());
        let mut rows = None;
        let mut for_latest = PIECE_COST_MAX;
        let mut for_history = PIECE_COST_MAX;
        for (place, check) in checks.iter().enumerate().filter(|(_, check)| scans(check)) {
            let rows = &**rows.get_or_insert_with(|| self.node.engine.snapshot());
            let mut span = KeySpan::of_check(check);
            let mut end =
                first_beyond(rows, (Cf::Latest, &span), &mut for_latest).map_err(failed)?;
            span.end = end.clone().unwrap_or(span.end);
            // The old versions are read only if the recent deletes do not go back far enough.
            if self.deletes.lock().after(Timestamp(check.read_at), &span).is_none() {
                let early = first_beyond(rows, (Cf::History, &span), &mut for_history);
                end = early.map_err(failed)?.or(end);
            }
            if let Some(end) = end {
                return Ok(Some((place, end)));
            }
        }
        Ok(None)
    }

    /// The answer to a one-range commit whose checks are more than one piece.
    pub(super) fn decline_if_long(
        &self,
        request: &pb::CommitRequest,
    ) -> Result<Option<Answer>, pb::RangeError> {
        let is_long = request.may_decline && self.end_of_piece(&request.checks)?.is_some();
        Ok(is_long
            .then_some(Answer::Commit(pb::CommitResponse { verdict: None, is_declined: true })))
    }

    /// Rule P9. Each piece is a check of its own at the same timestamp.
    pub(super) async fn check_in_pieces(
        &self,
        epoch: Option<pb::Epoch>,
        mut request: pb::CheckRequest,
        deadline: Instant,
    ) -> Outcome {
        let mut turn = None;
        while let Some((place, end)) = self.end_of_piece(&request.checks)? {
            // Side by side, all long checks would miss their deadlines together.
            if turn.is_none() {
                turn = Some(self.long_check.lock().await);
            }
            if now() >= deadline {
                return Err(errors::unavailable("the sender no longer waits for this check"));
            }
            let mut rest = request.checks.split_off(place);
            request.checks.push(pb::ReadCheck { end: end.clone(), ..rest[0].clone() });
            rest[0].start = end;
            self.retry(deadline, || self.check(epoch, &request)).await?;
            request.checks = rest;
            tokio::task::yield_now().await;
        }
        self.retry(deadline, || self.check(epoch, &request)).await
    }
}
