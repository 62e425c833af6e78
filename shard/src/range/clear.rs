//! Clears the storage of a dropped table or index from a range, with one command (rule I3).

use bytes::Bytes;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{Timestamp, TxnId, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{TABLE_TAG, plain};
use quorate_txn::state::Verdict;
use tokio::time::Instant;

use super::errors::{self, Outcome};
use super::replica::Replica;
use crate::engine::{Batch, Cf, EngineError, EngineSnapshot, KeySpan, local};

/// The families that a command clears. Locks and records stay for their transactions.
const CLEARED: [Cf; 2] = [Cf::Latest, Cf::History];

fn has_any(snapshot: &dyn EngineSnapshot, cf: Cf, span: &KeySpan) -> Result<bool, EngineError> {
    let mut iter = snapshot.iter(cf, &cf.bound(&span.start), &cf.bound(&span.end));
    iter.seek_first();
    iter.status().map(|()| iter.item().is_some())
}

/// Applies the command. The safe point rises with it, so that a read from before the drop is
/// refused and does not find an empty table.
pub(super) fn apply(command: &pb::ClearSpanCommand, state: &mut pb::RangeState, batch: &mut Batch) {
    if !Bug::ClearedUnderReaders.is_injected() {
        state.safe_point = state.safe_point.max(command.unused_since);
    }
    state.bytes = command.bytes_left;
    for cf in CLEARED {
        batch.delete_range(cf, &cf.bound(&command.start), &cf.bound(&command.end));
    }
    batch.put(Cf::Local, &local::cleared_key(&command.start, state.applied_index), &command.end);
}

impl Replica {
    /// Clears a span, if no reader may need it any more, or if the operator gives up its readers.
    pub(super) async fn clear_span(
        &self,
        epoch: Option<pb::Epoch>,
        request: pb::ClearSpanRequest,
        deadline: Instant,
    ) -> Outcome {
        let term = self.lead()?;
        let span = KeySpan::new(request.start.clone(), request.end.clone());
        if plain(&span.start).first() != Some(&TABLE_TAG) || span.end <= span.start {
            return Err(errors::invalid("only keys of tables are cleared"));
        }
        let asked = std::iter::once((&span.start[..], &span.end[..]));
        self.check_route(&self.core.lock(), epoch, asked)?;
        let answer = |is_clear| Ok(Answer::ClearSpan(pb::ClearSpanResponse { is_clear }));
        let is_due = self.cluster()?.safe_point_max(&self.span())
            >= Timestamp(request.unused_since)
            || Bug::ClearedUnderReaders.is_injected();
        if !(is_due || request.at_once) {
            return answer(false);
        }
        // No lock arrives after the drop's barrier. So without locks no row can follow either.
        let (mut has_locks, has_rows) = self.contents(term, &span)?;
        let has_prepared = self.first_prepared_in(term, &span)?.is_some();
        let clear = || self.clear_rows((term, epoch), &request, is_due, deadline);
        if (has_rows || has_prepared) && !clear().await? {
            return answer(false);
        }
        if has_prepared {
            // The safe point has risen, so no reader misses their rows (rule S10).
            while let Some((id, keys)) = self.first_prepared_in(term, &span)? {
                let txn_id = id.to_bytes();
                let verdict = Some(Verdict::Aborted.to_pb());
                let discard =
                    pb::ResolveCommand { txn_id, keys: keys.clone(), verdict, ingests: false };
                let command = Command::Resolve(discard);
                self.replicate(epoch, &Vec::from_iter(&keys), command, deadline).await?;
            }
            has_locks = self.contents(term, &span)?.0;
            // This takes the rows of resolves in between, and has the locks' files compacted.
            if !clear().await? {
                return answer(false);
            }
        }
        self.still_leads(term)?;
        answer(!has_locks)
    }

    /// Replicates the command, unless it is early and the range has other keys.
    async fn clear_rows(
        &self,
        (term, epoch): (u64, Option<pb::Epoch>),
        request: &pb::ClearSpanRequest,
        is_due: bool,
        deadline: Instant,
    ) -> Result<bool, pb::RangeError> {
        let pb::ClearSpanRequest { start, end, unused_since, .. } = request.clone();
        let span = KeySpan::new(start.clone(), end.clone());
        let (_, bytes_left) = self.divide_bytes(&span).map_err(|e| self.broken(&e))?;
        let command = pb::ClearSpanCommand { start, end, unused_since, bytes_left };
        let waiter = {
            let mut core = self.core.lock();
            self.check_route(&core, epoch, std::iter::once((&span.start[..], &span.end[..])))?;
            // The safe point of other keys must not rise early (rule S10).
            if !is_due && core.span() != span {
                return Ok(false);
            }
            self.propose(&mut core, term, None, Command::ClearSpan(command))?
        };
        self.applied(waiter, deadline).await.map(|_| true)
    }

    fn first_prepared_in(
        &self,
        term: u64,
        span: &KeySpan,
    ) -> Result<Option<(TxnId, Vec<Bytes>)>, pb::RangeError> {
        let mut core = self.core.lock();
        Ok(self.leader(&mut core, term)?.first_prepared_in(span))
    }

    /// Whether a span may hold locks, and whether it holds versions.
    fn contents(&self, term: u64, span: &KeySpan) -> Result<(bool, bool), pb::RangeError> {
        // A part is stored under its first key alone, so any part of the range counts.
        let has_parts = self.leader(&mut self.core.lock(), term)?.has_parts();
        let snapshot = self.node.engine.snapshot();
        let has =
            |cf| has_any(&*snapshot, cf, span).map_err(|e| errors::unavailable(e.to_string()));
        Ok((has_parts || has(Cf::Locks)?, has(Cf::Latest)? || has(Cf::History)?))
    }
}
