//! Writing at the leader: from the request to the applied command.
//!
//! # The order of a prepare or one-range commit
//! 1. The room on the disks (S5, S10).
//! 2. Under the range's mutex: route, lock table, state, timestamp (P1, P14, P9), proposal.
//! 3. The applied and visible command's own answer.
//!
//! Once proposed, an answer that does not come in time is *unknown*, never a failure: the entry
//! may still be applied.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{Timestamp, TxnId, pb};
use quorate_txn::apply::{Floors, StateView, ViewError};
use quorate_txn::keys;
use quorate_txn::leader::{Admission, LeaderState};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::built_files::Admitted;
use super::errors::{self, Outcome};
use super::fences::AdmitUntil;
use super::replica::{Core, Replica, floors_of, span_of};
use super::requests::{Attempt, now};
use crate::engine::View;
use crate::mvcc::EngineView;

/// What is known of an attempt to propose.
#[expect(clippy::large_enum_variant, reason = "made once a request and taken apart at once")]
enum Proposed {
    Waiting(oneshot::Receiver<Answer>),
    /// The file of an ingestion is built first.
    Admitted(Box<Admitted>),
    Known(Attempt),
}

type Admit<'a> = dyn Fn(
        &mut LeaderState,
        &Floors,
        &dyn StateView,
        &mut dyn FnMut() -> Timestamp,
    ) -> Result<Admission, ViewError>
    + Send
    + Sync
    + 'a;

/// The keys and the checks of a write, and whether testing them takes only a few look-ups.
type Touched<'a> = (&'a [&'a Bytes], &'a [pb::ReadCheck], bool);

/// The most keys of a write that is tested without a snapshot, and so through the row cache.
const SHORT_KEYS_MAX: usize = 512;

impl Replica {
    pub(crate) async fn prepare(
        self: &Arc<Self>,
        epoch: Option<pb::Epoch>,
        request: pb::PrepareRequest,
        deadline: Instant,
    ) -> Outcome {
        let _charged = self.admit_to_disks(&request.writes, request.is_part)?;
        let mut keys: Vec<&Bytes> = request.writes.iter().map(|w| &w.key).collect();
        if request.is_part {
            // Admission checks that the other keys lie between these two.
            keys = keys.first().into_iter().chain(keys.last()).copied().collect();
        }
        if request.record() != pb::RecordKind::NoRecord {
            // The record is kept where the anchor is.
            keys.extend(request.txn.as_ref().map(|txn| &txn.anchor));
        }
        let admitted_at = self.node.clock.monotonic();
        let admit = |leader: &mut LeaderState,
                     floors: &Floors,
                     view: &dyn StateView,
                     clock: &mut dyn FnMut() -> Timestamp| {
            let admission = leader.admit_prepare(&request, floors, view, clock, admitted_at)?;
            let until = AdmitUntil::of(request.txn.as_ref(), request.admit_until);
            Ok(self.unless_late(admission, leader, until))
        };
        let is_short = request.writes.len() <= SHORT_KEYS_MAX;
        self.write(epoch, (&keys, &[], is_short), &admit, deadline).await
    }

    pub(crate) async fn commit(
        self: &Arc<Self>,
        epoch: Option<pb::Epoch>,
        request: pb::CommitRequest,
        deadline: Instant,
    ) -> Outcome {
        if let Some(declined) = self.decline_if_long(&request)? {
            return Ok(declined);
        }
        let _charged = self.admit_to_disks(&request.writes, false)?;
        let mut keys: Vec<&Bytes> = request.writes.iter().map(|w| &w.key).collect();
        keys.extend(request.txn.as_ref().map(|txn| &txn.anchor));
        let admit = |leader: &mut LeaderState,
                     floors: &Floors,
                     view: &dyn StateView,
                     clock: &mut dyn FnMut() -> Timestamp| {
            let admission = leader.admit_commit(&request, floors, view, clock)?;
            let until = AdmitUntil::of(request.txn.as_ref(), request.admit_until);
            Ok(self.unless_late(admission, leader, until))
        };
        let is_short = request.writes.len() + request.checks.len() <= SHORT_KEYS_MAX
            && request.checks.iter().all(|check| check.end.is_empty());
        self.write(epoch, (&keys, &request.checks, is_short), &admit, deadline).await
    }

    pub(super) async fn write(
        self: &Arc<Self>,
        epoch: Option<pb::Epoch>,
        touched: Touched<'_>,
        admit: &Admit<'_>,
        deadline: Instant,
    ) -> Outcome {
        let mut proposed = None;
        let known = self
            .retry(deadline, || match self.try_write(epoch, touched, admit, deadline)? {
                Proposed::Known(attempt) => Ok(attempt),
                taken => {
                    proposed = Some(taken);
                    // The answer comes from apply; this placeholder is discarded.
                    Ok(Attempt::Done(Answer::Heartbeat(pb::HeartbeatResponse {})))
                }
            })
            .await;
        match proposed {
            Some(Proposed::Waiting(waiter)) => self.applied(waiter, deadline).await,
            Some(Proposed::Admitted(file)) => Box::pin(file.replicate(deadline)).await,
            Some(Proposed::Known(_)) | None => known,
        }
    }

    fn try_write(
        self: &Arc<Self>,
        epoch: Option<pb::Epoch>,
        (keys, checks, is_short): Touched<'_>,
        admit: &Admit<'_>,
        deadline: Instant,
    ) -> Result<Proposed, pb::RangeError> {
        let term = self.lead()?;
        if now() >= deadline {
            return Err(errors::unavailable("the sender no longer waits for this write"));
        }
        let mut core = self.core.lock();
        if let Some(wait) = self.enter_write(&core, epoch, keys, checks)? {
            return Ok(Proposed::Known(wait));
        }
        let floors = floors_of(&core.state);
        let (node, bounds) = (&self.node, core.span());
        let leader = self.leader(&mut core, term)?;
        let refusals = self.refusals.load(Ordering::Acquire) > 0;
        let last_key = keys.iter().max().map(|key| &key[..]);
        // Under the mutex: a key that left the lock table is visible in it, and one that is not in
        // the table does not change (rule P1).
        let rows =
            if is_short { node.engine.current() } else { View::Snapshot(node.engine.snapshot()) };
        let view = EngineView::new(&*rows, bounds).with_deletes(&self.deletes);
        let view = view.with_refusals(refusals).up_to(last_key);
        let mut clock = || node.clock.now();
        let admission = admit(leader, &floors, &view, &mut clock).map_err(|e| self.broken(&e))?;
        match admission {
            Admission::Propose { ticket, body: Command::Ingest(command) } => {
                let replica = self.clone();
                let version = core.version();
                let admitted = Admitted { replica, term, version, ticket: Some(ticket), command };
                Ok(Proposed::Admitted(Box::new(admitted)))
            }
            Admission::Propose { ticket, mut body } => {
                if let Command::Commit(pb::CommitCommand { tested_at: Some(index), .. })
                | Command::Prepare(pb::PrepareCommand { tested_at: Some(index), .. }) = &mut body
                {
                    *index = core.state.applied_index;
                }
                let waiter = self.propose(&mut core, term, Some(ticket), body)?;
                Ok(Proposed::Waiting(waiter))
            }
            Admission::Answer(answer) => {
                drop(core);
                self.still_leads(term)?;
                Ok(Proposed::Known(Attempt::Done(answer)))
            }
            Admission::Wait(waiting) => Ok(Proposed::Known(Attempt::Wait(waiting))),
            Admission::ClockBehind { above } => {
                let pause = node.clock.wait_until_passed(above);
                Ok(Proposed::Known(Attempt::Pause(pause)))
            }
        }
    }

    /// The route of a write, and whether a key of it is about to leave: its command would only
    /// queue behind the split to be refused (rule L4).
    fn enter_write(
        &self,
        core: &Core,
        epoch: Option<pb::Epoch>,
        asked: &[&Bytes],
        checks: &[pb::ReadCheck],
    ) -> Result<Option<Attempt>, pb::RangeError> {
        if checks.is_empty() && !core.any_leaving() && core.has_keys(epoch, asked.iter().copied()) {
            return Ok(None);
        }
        let ends: Vec<Bytes> = asked.iter().map(|key| keys::next_key(key)).collect();
        let spans: Vec<_> = checks.iter().map(quorate_txn::keys::KeySpan::of_check).collect();
        let keys = asked.iter().zip(&ends).map(|(key, end)| (&key[..], &end[..]));
        let checked = spans.iter().map(|span| (&span.start[..], &span.end[..]));
        self.check_route(core, epoch, keys.chain(checked))?;
        let leaving = asked.iter().any(|key| core.leaving(key))
            || spans.iter().any(|span| core.leaving_below(&span.end));
        let error = || errors::unavailable(format!("{} is being split", self.range));
        Ok(leaving.then(|| Attempt::Changed(error())))
    }

    /// Waits for an entry that is on its way into the log.
    pub(crate) async fn applied(
        &self,
        waiter: oneshot::Receiver<Answer>,
        deadline: Instant,
    ) -> Outcome {
        match tokio::time::timeout_at(deadline, waiter).await {
            Ok(Ok(Answer::Error(error))) => Err(error),
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(_)) => Err(errors::unknown("the replica stopped before the entry was applied")),
            Err(_) => {
                Err(errors::unknown(format!("{}: the entry was not applied in time", self.range)))
            }
        }
    }

    /// Replicates a command that needs no admission, for keys of this range.
    pub(super) async fn replicate(
        &self,
        epoch: Option<pb::Epoch>,
        keys: &[&Bytes],
        body: Command,
        deadline: Instant,
    ) -> Outcome {
        self.replicate_until(epoch, keys, body, AdmitUntil::ANY_TIME, deadline).await
    }

    /// Like [`Self::replicate`], for a step of a commit that has a deadline (rule E8).
    pub(super) async fn replicate_until(
        &self,
        epoch: Option<pb::Epoch>,
        keys: &[&Bytes],
        body: Command,
        admit_until: AdmitUntil,
        deadline: Instant,
    ) -> Outcome {
        let mut proposed = None;
        let mut body = Some(body);
        let known = self
            .retry(deadline, || {
                let term = self.lead()?;
                let mut core = self.core.lock();
                if let Some(wait) = self.enter_write(&core, epoch, keys, &[])? {
                    return Ok(wait);
                }
                // Not ready: no answer of the range counts yet (rule L2).
                let leader = self.leader(&mut core, term)?;
                if !leader.serves() {
                    return Err(errors::no_lease(self.range));
                }
                // Rule L3. A refusal would only lengthen the sender's pauses.
                let pause = self.node.clock.wait_until_passed(self.group.lease().propose_after);
                if !pause.is_zero() {
                    return Ok(Attempt::Pause(pause));
                }
                self.check_deadline(leader, admit_until)?;
                if let Some(body) = body.take() {
                    proposed = Some(self.propose(&mut core, term, None, body)?);
                }
                Ok(Attempt::Done(Answer::Heartbeat(pb::HeartbeatResponse {})))
            })
            .await;
        match proposed {
            Some(waiter) => self.applied(waiter, deadline).await,
            None => known,
        }
    }

    /// Rule B4. Every push that found the record open has raised `max_read_ts`, here or at an
    /// earlier leader (L2, L3).
    pub(crate) async fn seal(
        &self,
        epoch: Option<pb::Epoch>,
        request: pb::SealRequest,
        deadline: Instant,
    ) -> Outcome {
        let anchor = request.txn.as_ref().map(|txn| txn.anchor.clone()).unwrap_or_default();
        let sealed_at = self.node.clock.now().0;
        let until = AdmitUntil::of(request.txn.as_ref(), request.admit_until);
        let seal = pb::SealCommand { txn: request.txn, keys: request.keys, sealed_at };
        self.replicate_until(epoch, &[&anchor], Command::Seal(seal), until, deadline).await?;
        let term = self.lead()?;
        let mut core = self.core.lock();
        match self.leader(&mut core, term)? {
            leader if leader.serves() => {
                Ok(Answer::Seal(pb::SealResponse { max_read_ts: leader.max_read_ts().0 }))
            }
            _ => Err(errors::no_lease(self.range)),
        }
    }

    pub(crate) async fn verdict(
        &self,
        epoch: Option<pb::Epoch>,
        request: pb::VerdictRequest,
        deadline: Instant,
    ) -> Outcome {
        let anchor = request.txn.as_ref().map(|txn| txn.anchor.clone()).unwrap_or_default();
        let resolve = request.resolve.clone();
        let keys: Vec<&Bytes> = std::iter::once(&anchor).chain(&resolve).collect();
        let body = Command::Verdict(pb::VerdictCommand {
            txn: request.txn,
            verdict: request.verdict,
            resolve: request.resolve,
        });
        self.replicate(epoch, &keys, body, deadline).await
    }

    pub(crate) async fn close(
        &self,
        epoch: Option<pb::Epoch>,
        request: pb::CloseRequest,
        deadline: Instant,
    ) -> Outcome {
        let anchor = request.txn.as_ref().map(|txn| txn.anchor.clone()).unwrap_or_default();
        let key = if request.record { anchor } else { request.key.clone() };
        let body = Command::Close(pb::CloseCommand {
            txn: request.txn,
            key: request.key,
            record: request.record,
        });
        self.replicate(epoch, &[&key], body, deadline).await
    }

    /// The sender vouches for the verdict being replicated at the anchor (rule P4).
    pub(crate) async fn resolve(
        &self,
        epoch: Option<pb::Epoch>,
        request: pb::ResolveRequest,
        deadline: Instant,
    ) -> Outcome {
        let pb::ResolveRequest { txn_id, mut keys, verdict, ingests } = request;
        let resolve = async |keys: Vec<Bytes>| {
            let command =
                pb::ResolveCommand { txn_id: txn_id.clone(), keys: keys.clone(), verdict, ingests };
            self.replicate(epoch, &Vec::from_iter(&keys), Command::Resolve(command), deadline).await
        };
        if ingests {
            keys.sort_unstable();
            keys.dedup();
            return resolve(keys).await;
        }
        if let ([key], Some(id)) = (&keys[..], TxnId::from_bytes(&txn_id)) {
            let core = self.core.lock();
            let behind = core.leader.as_ref().map(|leader| leader.locks_behind(key, id));
            keys.extend(behind.into_iter().flatten());
        }
        let commits = verdict.is_some_and(|verdict| verdict.committed_ts != 0);
        let _charged = if commits { self.admit_resolve(&keys)? } else { Vec::new() };
        // Each part gets a command of its own, or one entry would occupy the range for long.
        let (parts, others): (Vec<_>, Vec<_>) = match &self.core.lock().leader {
            Some(leader) if keys.len() > 1 && leader.has_parts() => {
                keys.into_iter().partition(|key| leader.has_part_at(key))
            }
            _ => (Vec::new(), keys),
        };
        for first_key in parts {
            resolve(vec![first_key]).await?;
        }
        resolve(others).await
    }

    pub(crate) async fn drop_record(
        &self,
        epoch: Option<pb::Epoch>,
        request: pb::DropRecordRequest,
        deadline: Instant,
    ) -> Outcome {
        let anchor = request.anchor.clone();
        let body = Command::DropRecord(pb::DropRecordCommand {
            txn_id: request.txn_id,
            anchor: request.anchor,
        });
        self.replicate(epoch, &[&anchor], body, deadline).await
    }

    /// Replicates a command of the range itself: floors, splits, the meta range's own.
    pub(crate) async fn replicate_own(&self, body: Command, deadline: Instant) -> Outcome {
        self.replicate_in(self.lead()?, body, deadline).await
    }

    /// Like [`Self::replicate_own`], for a command that was decided in this term.
    pub(crate) async fn replicate_in(
        &self,
        term: u64,
        body: Command,
        deadline: Instant,
    ) -> Outcome {
        let waiter = {
            let mut core = self.core.lock();
            self.propose(&mut core, term, None, body)?
        };
        self.applied(waiter, deadline).await
    }

    /// Counts the records below the transaction floor up to a limit, if it rose to this timestamp.
    pub(crate) fn droppable_records(&self, raised_to: Timestamp, limit: usize) -> usize {
        let (floor, bounds) = {
            let core = self.core.lock();
            (floors_of(&core.state).txn_floor.max(raised_to), span_of(&core.descriptor()))
        };
        let snapshot = self.node.engine.snapshot();
        let found = EngineView::new(&*snapshot, bounds).droppable_records(floor, limit);
        match found {
            Ok(found) => found.len(),
            Err(error) => {
                tracing::warn!(%error, "records cannot be read");
                0
            }
        }
    }

    /// Rules S1 and P6.
    pub(crate) async fn raise_floors(
        &self,
        safe_point: Timestamp,
        txn_floor: Timestamp,
        deadline: Instant,
    ) -> Outcome {
        let body = Command::RaiseFloors(pb::RaiseFloorsCommand {
            safe_point: safe_point.0,
            txn_floor: txn_floor.0,
        });
        self.replicate_own(body, deadline).await
    }
}
