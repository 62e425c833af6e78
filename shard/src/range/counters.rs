//! Values of sequences at the leader (see `quorate_txn::leader::counters`, rule Q1).

use std::sync::Arc;

use quorate_proto::pb;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_txn::leader::ReadSet;
use quorate_txn::leader::counters::{Counter, Drawing};
use quorate_txn::state::Verdict;
use tokio::time::Instant;

use super::errors::{self, Outcome};
use super::replica::Replica;
use super::requests::Attempt;
use crate::mvcc::EngineView;

/// A reservation that is to be committed in a term.
type Reservation = (u64, Box<(pb::CommitRequest, Counter)>);

impl Replica {
    pub(crate) async fn draw(
        self: &Arc<Self>,
        epoch: Option<pb::Epoch>,
        request: &pb::DrawRequest,
        deadline: Instant,
    ) -> Outcome {
        // Requests that find no value take turns, so that they share one reservation.
        let mut turn = None;
        loop {
            let mut reservation = None;
            let attempt = || self.try_draw(epoch, request, &mut reservation);
            let outcome = self.retry(deadline, attempt).await;
            match reservation {
                None => return outcome,
                Some(_) if turn.is_none() => turn = Some(self.reserving.lock().await),
                Some(reservation) => self.reserve(epoch, reservation, deadline).await?,
            }
        }
    }

    /// One attempt. Its result does not count if it asks for a reservation.
    pub(super) fn try_draw(
        &self,
        epoch: Option<pb::Epoch>,
        request: &pb::DrawRequest,
        reservation: &mut Option<Reservation>,
    ) -> Result<Attempt, pb::RangeError> {
        let term = self.lead()?;
        let drawing = {
            let mut core = self.core.lock();
            let keys = ReadSet::Keys(std::slice::from_ref(&request.key));
            if let Some(wait) = self.enter(&core, epoch, keys)? {
                return Ok(wait);
            }
            // Under the mutex: a key that left the lock table is visible in it (rule P1).
            let (rows, clock) = (self.node.engine.current(), &self.node.clock);
            let view = EngineView::new(&*rows, core.span()).with_deletes(&self.deletes);
            let times = (clock.now(), clock.monotonic());
            self.leader(&mut core, term)?
                .draw(request, &view, times)
                .map_err(|e| self.broken(&e))?
        };
        match drawing {
            Drawing::Done(drawn) => {
                self.still_leads(term).map(|()| Attempt::Done(Answer::Draw(drawn)))
            }
            Drawing::Wait(waiting) => Ok(Attempt::Wait(waiting)),
            Drawing::Refuse(error) => Err(error),
            Drawing::Reserve(planned) => {
                *reservation = Some((term, planned));
                Err(errors::unavailable("no value is reserved"))
            }
        }
    }

    /// Commits a reservation. One that another write has overtaken has no effect.
    async fn reserve(
        self: &Arc<Self>,
        epoch: Option<pb::Epoch>,
        (term, planned): Reservation,
        deadline: Instant,
    ) -> Result<(), pb::RangeError> {
        let (commit, counter) = *planned;
        let key = commit.writes.first().map(|write| write.key.clone()).unwrap_or_default();
        let verdict = match self.commit(epoch, commit, deadline).await {
            Ok(Answer::Commit(answer)) => answer.verdict.as_ref().map(Verdict::from_pb),
            Ok(Answer::Error(error)) | Err(error)
                if !matches!(error.kind, Some(Kind::Conflict(_))) =>
            {
                return Err(error);
            }
            _ => None,
        };
        if let Some(Verdict::Committed(commit_ts)) = verdict {
            self.leader(&mut self.core.lock(), term)?.counters.reserved(key, counter, commit_ts);
        }
        Ok(())
    }
}
