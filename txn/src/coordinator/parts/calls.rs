//! The requests of a commit in parts. Each is repeated until its range gives a final answer.

use std::time::Duration;

use bytes::Bytes;
use quorate_proto::pb::prepare_response::Outcome as Prepared;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::range_request::Body as Request;
use quorate_proto::pb::range_response::Body as Reply;
use quorate_proto::{Timestamp, TxnId, pb};

use super::checking::is_summary;
use super::plan::Piece;
use super::preparing::leading;
use super::{PartsCoordinator, Phase};
use crate::config::{LOOKUP_WAIT, RETRY_PAUSE_MAX};
use crate::coordinator::{AbortReason, may_wait};
use crate::keys::KeySpan;
use crate::sorted_rows::Rows;
use crate::state::{TxnMeta, Verdict};
use crate::step::{Action, CallId, GatewayTask, Group, TimerId, repeat_after};

#[derive(Debug)]
pub(super) enum Work {
    /// Finds out whether a new part begins in the range of a key.
    Locate(Bytes, Piece),
    /// Tries once to start a range at a key, and then sends the part. If that fails, the range
    /// splits later by its size.
    Split(Bytes, Piece),
    /// Has the gateway read the rows of a span, to cut them at the bound of a range or into parts.
    Read {
        span: KeySpan,
        may_reserve: bool,
    },
    /// Locks a piece. The others follow, the last first.
    Prepare {
        piece: Piece,
        rest: Vec<Piece>,
    },
    Seal,
    Check(Vec<pb::ReadCheck>, Timestamp),
    /// Stores the rows of a reserved span.
    Ingest(Bytes, Timestamp),
    /// Finds out whether a waiter has aborted the transaction. Its record may be dropped before the
    /// last file is stored, and the verdict would then be unknown.
    Probe,
    Verdict(Verdict),
    Resolve(Vec<Bytes>, Verdict),
}

#[derive(Debug)]
pub(super) struct Call {
    pub work: Work,
    pub since: Duration,
    /// The error that has named a lock in the way, while that is cleared.
    pub blocked_by: Option<pb::RangeError>,
}

impl PartsCoordinator {
    fn call(&self, work: Work) -> Call {
        Call { work, since: self.now, blocked_by: None }
    }

    pub(super) fn begin(&mut self, work: Work) {
        let call = self.calls.add(self.call(work));
        self.attempt(call);
    }

    /// Begins the work when it is its turn.
    pub(super) fn queue(&mut self, work: Work) {
        self.calls.wait(self.call(work));
    }

    pub(super) fn attempt(&mut self, call: CallId) {
        let Some(Call { work, .. }) = self.calls.get(call) else { return };
        let route = |keys, checks| Action::Route { call, keys, checks };
        let send = |key: &Bytes, body| Action::Send { call, key: key.clone(), body };
        let txn = &self.plan.txn;
        self.actions.push(match work {
            Work::Locate(key, part) => route(vec![key.clone(), part.writes[0].key.clone()], vec![]),
            Work::Read { span, .. } => Action::Gateway(GatewayTask::ReadSpan(call, span.clone())),
            Work::Prepare { piece, .. } => {
                route(piece.writes.iter().map(|write| write.key.clone()).collect(), Vec::new())
            }
            Work::Check(checks, _) => route(Vec::new(), checks.clone()),
            Work::Split(key, _) => {
                let split = pb::SplitRequest { key: Bytes::copy_from_slice(key), by_itself: true };
                send(key, Request::Split(split))
            }
            Work::Seal => {
                let keys = self.first_keys.iter().cloned().collect();
                send(
                    &txn.anchor,
                    Request::Seal(pb::SealRequest { txn: Some(txn.to_pb()), keys, admit_until: 0 }),
                )
            }
            Work::Ingest(rows, commit_ts) => {
                let first = Rows(rows).next().map(|(key, _)| Bytes::copy_from_slice(key));
                let request = pb::IngestRequest {
                    rows: rows.clone(),
                    begun_at: 0,
                    txn_id: txn.id.to_bytes(),
                    commit_ts: commit_ts.0,
                };
                send(&first.unwrap_or_default(), Request::Ingest(request))
            }
            Work::Probe => {
                let lookup = pb::LookupRequest { txn: Some(txn.to_pb()), wait_ms: 0, push_to: 0 };
                send(&txn.anchor, Request::Lookup(lookup))
            }
            Work::Verdict(verdict) => {
                let verdict = Some(verdict.to_pb());
                let request =
                    pb::VerdictRequest { txn: Some(txn.to_pb()), verdict, resolve: vec![] };
                send(&txn.anchor, Request::Verdict(request))
            }
            Work::Resolve(keys, _) => route(keys.clone(), Vec::new()),
        });
    }

    pub(super) fn routed(&mut self, call: CallId, groups: Vec<Group>) {
        match self.calls.get_mut(call).map(|open| &mut open.work) {
            Some(_) if groups.is_empty() => self.pause(call),
            Some(Work::Locate(_, part)) => {
                let part = std::mem::take(part);
                self.calls.remove(call);
                self.located(part, &groups);
            }
            Some(Work::Prepare { piece, .. })
                if piece.unread_bytes.is_some() && groups.len() > 1 =>
            {
                let span = piece.span();
                self.calls.remove(call);
                self.begin(Work::Read { span, may_reserve: true });
            }
            Some(Work::Prepare { piece, rest }) => {
                let writes = piece.writes.split_off(leading(&piece.writes, &groups));
                rest.extend((!writes.is_empty()).then_some(Piece { writes, ..*piece }));
                let request = match piece.reserves {
                    true => (piece.bounds(), piece.bytes()),
                    false => (piece.writes.clone(), 0),
                };
                self.send_prepare(call, request);
            }
            Some(Work::Check(checks, upto)) if groups.len() == 1 => {
                let key = checks[0].start.clone();
                let request = pb::CheckRequest {
                    txn_id: self.plan.txn.id.to_bytes(),
                    upto: upto.0,
                    checks: checks.clone(),
                    pushed: Vec::new(),
                    purpose: pb::CheckPurpose::Commit.into(),
                };
                self.actions.push(Action::Send { call, key, body: Request::Check(request) });
            }
            Some(&mut Work::Check(_, upto)) => {
                self.calls.remove(call);
                groups.into_iter().for_each(|group| self.queue(Work::Check(group.checks, upto)));
            }
            Some(&mut Work::Resolve(ref keys, verdict)) if groups.len() == 1 => {
                let request = pb::ResolveRequest {
                    txn_id: self.plan.txn.id.to_bytes(),
                    keys: keys.clone(),
                    verdict: Some(verdict.to_pb()),
                    ingests: self.plan.parts_per_file.is_some() && verdict != Verdict::Aborted,
                };
                let key = keys[0].clone();
                let body = Request::Resolve(request);
                self.actions.push(Action::Send { call, key, body });
            }
            Some(&mut Work::Resolve(_, verdict)) => {
                self.calls.remove(call);
                groups.into_iter().for_each(|group| self.queue(Work::Resolve(group.keys, verdict)));
            }
            Some(_) | None => {}
        }
    }

    fn send_prepare(&mut self, call: CallId, (writes, reserved_bytes): (Vec<pb::Write>, usize)) {
        self.has_reserved |= reserved_bytes > 0;
        let key = Bytes::copy_from_slice(&writes[0].key);
        self.first_keys.insert(key.clone());
        let has_record = key == self.plan.txn.anchor;
        let record = if has_record { pb::RecordKind::Preparing } else { pb::RecordKind::NoRecord };
        let request = pb::PrepareRequest {
            txn: Some(self.plan.txn.to_pb()),
            writes,
            record: i32::from(record),
            keys: Vec::new(),
            lock_owner: self.plan.lock_owner.map(TxnId::to_bytes).unwrap_or_default(),
            who: self.plan.who.clone(),
            is_part: true,
            reserved_bytes: reserved_bytes as u64,
            is_pushable: false,
            admit_until: 0,
        };
        self.actions.push(Action::Send { call, key, body: Request::Prepare(request) });
    }

    pub(super) fn replied(&mut self, call: CallId, reply: Reply) {
        if let Reply::Error(error) = reply {
            return self.refused(call, error);
        }
        let Some(Call { work, .. }) = self.calls.remove(call) else { return };
        match (work, reply) {
            (Work::Split(_, part), _) => self.send_part(part, true),
            (
                Work::Prepare { piece, rest },
                Reply::Prepare(pb::PrepareResponse { outcome: Some(Prepared::MinCommitTs(ts)) }),
            ) => {
                self.prepared(&piece, Timestamp(ts));
                self.send_pieces(rest);
            }
            (Work::Ingest(..), Reply::Ingest(_)) => self.begin(Work::Probe),
            (Work::Probe, Reply::Lookup(pb::LookupResponse { status: Some(status), .. }))
                if matches!(status.state, Some(pb::txn_status::State::Preparing(_))) => {}
            (Work::Seal, Reply::Seal(sealed)) => self.sealed(Timestamp(sealed.max_read_ts)),
            (Work::Check(..), Reply::Check(_)) => {}
            (
                Work::Verdict(_),
                Reply::Verdict(pb::VerdictResponse { verdict: Some(stands), .. }),
            ) => {
                self.decided(Verdict::from_pb(&stands));
            }
            (Work::Resolve(_, verdict), Reply::Resolve(_)) => self.end_if_resolved(verdict),
            // A prepare has met a verdict, and nothing but an abort can have decided.
            _ => self.fail(AbortReason::Recovered),
        }
    }

    fn refused(&mut self, call: CallId, error: pb::RangeError) {
        let Some(open) = self.calls.get_mut(call) else { return };
        match (&open.work, &error.kind) {
            (Work::Prepare { piece, .. }, Some(Kind::Conflict(_))) if piece.reserves => {
                self.send_as_parts(call);
            }
            (Work::Check(checks, upto), Some(Kind::Conflict(_) | Kind::Locked(_)))
                if is_summary(&checks[0]) =>
            {
                let summaries = checks.clone();
                let upto = *upto;
                self.calls.remove(call);
                self.doubt(summaries, upto);
            }
            // A reservation that was given up has come late, and stands in the way of its parts.
            (Work::Prepare { .. }, Some(Kind::Invalid(_))) if self.has_reserved => {
                self.fail(AbortReason::Recovered);
            }
            (work @ (Work::Prepare { .. } | Work::Check(..)), Some(Kind::Locked(lock)))
                if lock.is_reservation || matches!(work, Work::Prepare { .. }) =>
            {
                let wait = may_wait(&self.plan.txn, lock);
                self.actions.push(Action::Clear { call, lock: lock.clone(), wait });
                open.blocked_by = Some(error);
            }
            (Work::Split(..), _) => self.pause(call),
            _ if repeat_after(&error).is_some() => self.pause(call),
            (_, Some(Kind::Refused(_))) => self.fail(AbortReason::Recovered),
            _ => self.fail(AbortReason::Error(Box::new(error))),
        }
    }

    /// The span of a piece cannot be reserved.
    fn send_as_parts(&mut self, call: CallId) {
        if let Some(Call { work: Work::Prepare { piece, mut rest }, .. }) = self.calls.remove(call)
        {
            if piece.unread_bytes.is_some() {
                return self.begin(Work::Read { span: piece.span(), may_reserve: false });
            }
            rest.extend(self.plan.parts_of(piece.writes));
            self.send_pieces(rest);
        }
    }

    /// An attempt has had no final answer.
    pub(super) fn pause(&mut self, call: CallId) {
        if let Some(Call { work: Work::Split(_, part), .. }) = self.calls.get_mut(call) {
            let part = std::mem::take(part);
            self.calls.remove(call);
            return self.send_part(part, true);
        }
        self.actions.extend(self.calls.pause(call, self.now));
    }

    pub(super) fn cleared(&mut self, call: CallId, verdict: Option<Verdict>) {
        let Some(open) = self.calls.get_mut(call) else { return };
        let Some(error) = open.blocked_by.take() else { return };
        open.since = self.now;
        match &error.kind {
            _ if verdict.is_some() => self.attempt(call),
            Some(Kind::Locked(lock)) if may_wait(&self.plan.txn, lock) => {
                self.set_timer(TimerId::Retry(call), self.now + RETRY_PAUSE_MAX);
            }
            _ => self.fail(AbortReason::Error(Box::new(error))),
        }
    }

    /// Says that the transaction ingests (I6), and keeps it alive if it has no epoch (P11). A
    /// heartbeat that is lost is followed by the next one.
    pub(super) fn heartbeat(&mut self) {
        if !self.is_undecided() {
            return;
        }
        let TxnMeta { id, anchor, epoch, .. } = &self.plan.txn;
        let is_ingesting = matches!(self.phase, Phase::Ingesting(_));
        if is_ingesting || epoch.is_none() {
            let request = pb::HeartbeatRequest {
                txn_id: id.to_bytes(),
                anchor: anchor.clone(),
                is_ingesting,
            };
            let body = Request::Heartbeat(request);
            self.actions.push(Action::Send { call: self.calls.id(), key: anchor.clone(), body });
        }
        self.plan_heartbeat();
    }

    /// There is one for each look-up of a waiter.
    pub(super) fn plan_heartbeat(&mut self) {
        self.set_timer(TimerId::Heartbeat, self.now + LOOKUP_WAIT);
    }
}
