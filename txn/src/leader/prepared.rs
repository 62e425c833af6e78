//! The transactions that clients prepare, at the leader (rules P17 to P19).

use bytes::Bytes;
use quorate_proto::{Timestamp, TxnId, pb};

use super::admission::{Admission, error};
use super::row_locks::Mode;
use super::{LeaderState, Ticket, WaitOn, Waiting};
use crate::apply::{Mutation, StateView, ViewError, meta_of, prepared};
use crate::config::PREPARED_LOCK_OVERHEAD;
use crate::injected_bugs::Bug;
use crate::keys::KeySpan;
use crate::state::{Record, RecordState};

/// About how much memory the locks of a prepared transaction take at their leaders.
pub fn prepared_lock_bytes<'a>(anchor: &[u8], keys: impl Iterator<Item = &'a Bytes>) -> u64 {
    keys.map(|key| (PREPARED_LOCK_OVERHEAD + anchor.len() + key.len()) as u64).sum()
}

/// Another transaction's stored row lock that conflicts with a mode.
pub(super) fn stored_row_lock(
    key: &Bytes,
    (asker, mode): (TxnId, Mode),
    view: &dyn StateView,
) -> Result<Option<Waiting>, ViewError> {
    if Bug::StoredRowLocksOverlooked.is_injected() {
        return Ok(None);
    }
    let mut stored = view.row_locks(key)?.into_iter();
    let found = stored.find(|(txn, held)| txn.id != asker && held.conflicts(mode));
    Ok(found.map(|(txn, _)| Waiting {
        key: key.clone(),
        on: WaitOn::Pushable(Box::new(txn), Timestamp::ZERO),
    }))
}

/// The first such lock in the way of some writes.
pub(super) fn stored_row_lock_of(
    writes: &[pb::Write],
    writer: TxnId,
    view: &dyn StateView,
) -> Result<Option<Waiting>, ViewError> {
    if !view.refusals_stand() {
        return Ok(None);
    }
    let of = |write: &pb::Write| stored_row_lock(&write.key, (writer, Mode::of_write(write)), view);
    writes.iter().map(of).find_map(Result::transpose).transpose()
}

impl LeaderState {
    /// Notes the timestamp of a resolve that has ended pushable locks.
    pub(super) fn note_prepared_commit(&mut self, mutations: &[Mutation]) {
        let events = mutations.iter().filter_map(|mutation| match mutation {
            Mutation::PutLatest { version, .. } => Some(version.commit_ts),
            Mutation::RaiseDeleteWatermark(ts) => Some(*ts),
            _ => None,
        });
        self.prepared_upto = events.fold(self.prepared_upto, Timestamp::max);
    }

    /// Whether a transaction that a client has prepared has a lock at a key.
    pub fn has_prepared_lock_at(&self, key: &[u8]) -> bool {
        self.table.is_pushable_at(key)
    }

    /// The further locks that are resolved with one that a request has met. A recovery knows only
    /// that key, and a reader would otherwise need a round of consensus for each of the others.
    pub fn locks_behind(&self, key: &Bytes, id: TxnId) -> Vec<Bytes> {
        self.table.pushable_behind(key, id)
    }

    /// The first prepared transaction with locks in a span, and those of them that fit into a
    /// command.
    pub fn first_prepared_in(&self, span: &KeySpan) -> Option<(TxnId, Vec<Bytes>)> {
        let first = self.table.keys_in(span).find(|key| self.table.is_pushable_at(key))?;
        let id = self.table.held(first)?.0.id;
        let behind = self.locks_behind(first, id).into_iter().filter(|key| span.contains(key));
        Some((id, std::iter::once(first.clone()).chain(behind).collect()))
    }

    /// The last timestamp whose events fail a check. A prepared transaction has validated long
    /// before its commit timestamp, so it may have missed a committer whose timestamp is lower.
    /// That committer has to find it.
    pub(super) fn last_checked(&self, request: &pb::CheckRequest) -> Timestamp {
        let upto = Timestamp(request.upto);
        match request.purpose() {
            pb::CheckPurpose::Read => upto,
            pb::CheckPurpose::Commit if Bug::LaterCommitOverlooked.is_injected() => upto,
            pb::CheckPurpose::Commit => upto.max(self.prepared_upto).max(self.others_upto),
            pb::CheckPurpose::Promise => Timestamp::MAX,
        }
    }

    /// Admits the decision on a prepared transaction. The anchor is in flight from the choice of
    /// the timestamp on, so no reader pushes the transaction meanwhile (P1).
    ///
    /// # Errors
    /// [`ViewError`].
    pub fn admit_finish(
        &mut self,
        request: &pb::FinishRequest,
        view: &dyn StateView,
        clock: &mut dyn FnMut() -> Timestamp,
    ) -> Result<Admission, ViewError> {
        let txn = match self.check_serves().and_then(|()| meta_of(request.txn.as_ref())) {
            Ok(txn) => txn,
            Err(why) => return Ok(error(why)),
        };
        if self.table.has_flight(&txn.anchor) {
            return Ok(Admission::Wait(Waiting { key: txn.anchor, on: WaitOn::InFlight(txn.id) }));
        }
        let least = match view.record(&txn.anchor, txn.id)? {
            Some(Record { state: RecordState::Prepared { least_commit_ts, .. }, .. }) => {
                least_commit_ts
            }
            other => return Ok(Admission::Answer(prepared::unprepared(other))),
        };
        let above = least.max(self.max_read_ts);
        let mut ts = clock();
        if ts <= above {
            return Ok(Admission::ClockBehind { above });
        }
        if Bug::FinishedBelowReads.is_injected() {
            ts = least;
        }
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        let anchor = pb::Write { key: txn.anchor, ..Default::default() };
        self.table.take(ticket, txn.id, &[anchor], None);
        self.table.choose(ticket, ts);
        let command =
            pb::FinishCommand { txn: request.txn.clone(), commits: request.commits, ts: ts.0 };
        Ok(Admission::Propose { ticket, body: pb::command::Body::Finish(command) })
    }

    /// Lists the prepared transactions by the locks at their anchors.
    ///
    /// # Errors
    /// The outer error is a [`ViewError`]; the inner one says that the leader is not ready.
    pub fn list_prepared(
        &self,
        request: &pb::ListPreparedRequest,
        view: &dyn StateView,
    ) -> Result<Result<pb::ListPreparedResponse, pb::RangeError>, ViewError> {
        if let Err(why) = self.check_serves() {
            return Ok(Err(why));
        }
        let span = KeySpan::new(request.start.clone(), request.end.clone());
        let mut list = pb::ListPreparedResponse::default();
        for (txn, _) in self.table.keys_in(&span).filter_map(|key| self.table.held(key)) {
            list.count += 1;
            if !request.only_counts
                && let Some(record) = view.record(&txn.anchor, txn.id)?
                && let RecordState::Prepared { description, keys, .. } = record.state
            {
                list.lock_bytes += prepared_lock_bytes(&txn.anchor, keys.iter());
                list.txns.push(pb::PreparedTxn { txn: Some(txn.to_pb()), description });
            }
        }
        Ok(Ok(list))
    }
}
