//! One range of the fake node: serves requests with the real leader and state machine.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_catalog::kv::ScanProgram;
use quorate_proto::pb::range_response::Body;
use quorate_proto::pb::{self, range_error, range_request};
use quorate_proto::{Epochs, NodeEpoch, Timestamp, TxnId};
use quorate_txn::apply::StateView;
use quorate_txn::clock::NodeClock;
use quorate_txn::config::LOCK_WAIT;
use quorate_txn::keys::KeySpan;
use quorate_txn::leader::counters::Drawing;
use quorate_txn::leader::ingestion::ingested;
use quorate_txn::leader::row_lock_requests::{Locking, Progress};
use quorate_txn::leader::{Admission, DecidedLock, LeaderState, ReadSet, ReadStart, Window};
use quorate_txn::liveness::inquiry;
use quorate_txn::sorted_rows;
use quorate_txn::state::{TxnMeta, Version};
use quorate_txn::testing::MemView;

use super::invalid;
use crate::SqlSide;

/// A range without replication.
pub(super) struct Range {
    pub descriptor: pb::RangeDescriptor,
    pub view: MemView,
    pub leader: LeaderState,
}

/// What a leader finds out by an inquiry (rule E10).
fn is_gone(epochs: &Epochs, epoch: NodeEpoch, id: TxnId) -> bool {
    epochs.has_ended(epoch) || epochs.answer(&inquiry::about(epoch, &[id])).running.is_empty()
}

fn floors_command(raise: &pb::RaiseSafePointRequest) -> pb::command::Body {
    let &pb::RaiseSafePointRequest { safe_point, txn_floor } = raise;
    pb::command::Body::RaiseFloors(pb::RaiseFloorsCommand { safe_point, txn_floor })
}

impl Range {
    pub(super) fn serve(
        &mut self,
        body: &range_request::Body,
        clock: &NodeClock,
        epochs: &Epochs,
        sql: &dyn SqlSide,
    ) -> Result<Body, pb::RangeError> {
        use pb::command::Body as C;
        use range_request::Body as B;
        match body {
            B::Read(read) => self.read(read),
            B::Scan(scan) => self.scan(scan, sql),
            B::Prepare(prepare) => self.prepare(prepare, clock),
            B::Commit(commit) => self.commit(commit, clock),
            B::Verdict(v) => self.apply(&C::Verdict(pb::VerdictCommand {
                txn: v.txn.clone(),
                verdict: v.verdict,
                resolve: v.resolve.clone(),
            })),
            B::Ingest(ingest) => self.ingest(ingest, clock),
            B::Seal(seal) => self.seal(seal, clock),
            B::StoreRowLocks(locks) => self.apply(&C::StoreRowLocks(locks.clone())),
            B::Promise(promise) => self.apply(&C::Promise(promise.clone())),
            B::Finish(finish) => {
                let admission = self.leader.admit_finish(finish, &self.view, &mut || clock.now());
                self.admitted(admission.map_err(|e| invalid(&e.to_string()))?)
            }
            B::ListPrepared(list) => {
                let list = self.leader.list_prepared(list, &self.view);
                list.map_err(|e| invalid(&e.to_string()))?.map(Body::ListPrepared)
            }
            B::Close(c) => self.apply(&C::Close(pb::CloseCommand {
                txn: c.txn.clone(),
                key: c.key.clone(),
                record: c.record,
            })),
            B::Resolve(r) => self.apply(&C::Resolve(pb::ResolveCommand {
                txn_id: r.txn_id.clone(),
                keys: r.keys.clone(),
                verdict: r.verdict,
                ingests: r.ingests,
            })),
            B::DropRecord(d) => self.apply(&C::DropRecord(pb::DropRecordCommand {
                txn_id: d.txn_id.clone(),
                anchor: d.anchor.clone(),
            })),
            B::Lookup(lookup) => self.lookup(lookup, clock, epochs),
            B::Check(check) => {
                let floors = self.view.floors;
                let start = self.leader.check(check, &floors, &self.view);
                clear(start.map_err(|e| invalid(&e.to_string()))?)?;
                Ok(Body::Check(pb::CheckResponse {}))
            }
            B::Heartbeat(beat) => {
                self.leader.hear(beat, clock.monotonic())?;
                Ok(Body::Heartbeat(pb::HeartbeatResponse {}))
            }
            B::Hint(hint) => {
                self.leader.hint(hint)?;
                Ok(Body::Hint(pb::HintResponse {}))
            }
            B::Lock(lock) => self.lock(lock, clock, epochs),
            B::Draw(draw) => self.draw(draw, clock),
            B::Unlock(unlock) => {
                let id = TxnId::from_bytes(&unlock.owner_id).ok_or_else(|| invalid("id"))?;
                let (keys, now) = (&unlock.keys, clock.monotonic());
                match unlock.all_upto.is_empty() {
                    true => self.leader.rows.give_up(id, keys, unlock.sequence, now),
                    false => self.leader.rows.give_up_all(id, unlock.sequence, now),
                };
                Ok(Body::Unlock(pb::UnlockResponse {}))
            }
            B::RaiseSafePoint(raise) => self.apply(&floors_command(raise)),
            B::Split(_)
            | B::Merge(_)
            | B::Freeze(_)
            | B::IsTaking(_)
            | B::KeepApart(_)
            | B::ClearSpan(_)
            | B::Checksum(_)
            | B::Changes(_)
            | B::TransferLeader(_)
            | B::ChangeReplicas(_)
            | B::CloseTimestamp(_) => Err(invalid("not here")),
        }
    }

    fn seal(&mut self, seal: &pb::SealRequest, clock: &NodeClock) -> Result<Body, pb::RangeError> {
        let (txn, keys, sealed_at) = (seal.txn.clone(), seal.keys.clone(), clock.now().0);
        let max_read_ts = self.leader.max_read_ts().0;
        Ok(
            match self.apply(&pb::command::Body::Seal(pb::SealCommand { txn, keys, sealed_at }))? {
                Body::Seal(_) => Body::Seal(pb::SealResponse { max_read_ts }),
                refusal => refusal,
            },
        )
    }

    fn ingest(
        &mut self,
        ingest: &pb::IngestRequest,
        clock: &NodeClock,
    ) -> Result<Body, pb::RangeError> {
        let span = sorted_rows::span_of(&ingest.rows).ok_or_else(|| invalid("unsorted"))?;
        let floors = self.view.floors;
        let admission =
            self.leader.admit_ingest(ingest, &span, &floors, &self.view, &mut || clock.now());
        match admission.map_err(|e| invalid(&e.to_string()))? {
            Admission::Propose { ticket, body: pb::command::Body::Ingest(command) } => {
                let commit_ts = Timestamp(command.commit_ts);
                for (key, value) in sorted_rows::Rows(&command.rows) {
                    let version = Version {
                        commit_ts,
                        local_ts: commit_ts,
                        value: Bytes::copy_from_slice(value),
                    };
                    self.view.latest.insert(Bytes::copy_from_slice(key), version);
                }
                self.leader.release(ticket);
                Ok(ingested(commit_ts))
            }
            other => self.admitted(other),
        }
    }

    fn prepare(
        &mut self,
        prepare: &pb::PrepareRequest,
        clock: &NodeClock,
    ) -> Result<Body, pb::RangeError> {
        let mut now = || clock.now();
        let floors = self.view.floors;
        let admission =
            self.leader.admit_prepare(prepare, &floors, &self.view, &mut now, clock.monotonic());
        self.admitted(admission.map_err(|e| invalid(&e.to_string()))?)
    }

    fn commit(
        &mut self,
        commit: &pb::CommitRequest,
        clock: &NodeClock,
    ) -> Result<Body, pb::RangeError> {
        let mut now = || clock.now();
        let floors = self.view.floors;
        let admission = self.leader.admit_commit(commit, &floors, &self.view, &mut now);
        self.admitted(admission.map_err(|e| invalid(&e.to_string()))?)
    }

    fn draw(&mut self, draw: &pb::DrawRequest, clock: &NodeClock) -> Result<Body, pb::RangeError> {
        let drawing = self.leader.draw(draw, &self.view, (clock.now(), clock.monotonic()));
        let (commit, counter) = match drawing.map_err(|e| invalid(&e.to_string()))? {
            Drawing::Done(drawn) => return Ok(Body::Draw(drawn)),
            Drawing::Wait(waiting) => return Err(waiting.give_up()),
            Drawing::Refuse(error) => return Err(error),
            Drawing::Reserve(reservation) => *reservation,
        };
        match self.commit(&commit, clock)? {
            Body::Commit(_) => {
                let stored_at = self.view.latest.get(&draw.key).map(|version| version.commit_ts);
                let key = draw.key.clone();
                self.leader.counters.reserved(key, counter, stored_at.unwrap_or_default());
                self.draw(draw, clock)
            }
            _ => Err(waits()),
        }
    }

    /// Nothing blocks here: a request that would have to wait gets an error and must retry.
    fn lock(
        &mut self,
        lock: &pb::LockRequest,
        clock: &NodeClock,
        epochs: &Epochs,
    ) -> Result<Body, pb::RangeError> {
        let mut progress = Progress::default();
        let (view, now) = (&self.view, clock.monotonic());
        let is_left = |id: TxnId, epoch: NodeEpoch, last_seen: Duration| {
            last_seen + LOCK_WAIT <= now && is_gone(epochs, epoch, id)
        };
        self.leader.rows.drop_gone(is_left, now);
        let step = self.leader.lock(lock, &mut progress, view, now, &mut Vec::new());
        match step.map_err(|e| invalid(&e.to_string()))? {
            Locking::Done(done) => Ok(Body::Lock(done)),
            Locking::Queued { key, blockers } => Err(quorate_txn::leader::busy(&key, blockers)),
            Locking::Wait(waiting) => Err(waiting.give_up()),
            Locking::Refuse(error) => Err(error),
        }
    }

    fn apply(&mut self, command: &pb::command::Body) -> Result<Body, pb::RangeError> {
        let applied = self.view.run(command).map_err(|e| invalid(&e.to_string()))?;
        self.leader.applied(None, &applied.mutations, Duration::ZERO);
        Ok(applied.answer)
    }

    fn admitted(&mut self, admission: Admission) -> Result<Body, pb::RangeError> {
        match admission {
            Admission::Propose { ticket, body } => {
                let applied = self.view.run(&body).map_err(|e| invalid(&e.to_string()))?;
                self.leader.applied(Some(ticket), &applied.mutations, Duration::ZERO);
                Ok(applied.answer)
            }
            Admission::Answer(body) => Ok(body),
            Admission::Wait(waiting) => Err(waiting.give_up()),
            Admission::ClockBehind { .. } => Err(waits()),
        }
    }

    fn lookup(
        &mut self,
        lookup: &pb::LookupRequest,
        clock: &NodeClock,
        epochs: &Epochs,
    ) -> Result<Body, pb::RangeError> {
        let meta = lookup.txn.as_ref().and_then(TxnMeta::from_pb);
        let meta = meta.ok_or_else(|| invalid("no transaction"))?;
        let record =
            self.view.record(&meta.anchor, meta.id).map_err(|e| invalid(&e.to_string()))?;
        let is_gone = |epoch| is_gone(epochs, epoch, meta.id);
        let mut answer = self.leader.lookup(&meta, record.as_ref(), clock.monotonic(), is_gone)?;
        self.leader.push((&meta, record.as_ref()), Timestamp(lookup.push_to), &mut answer);
        Ok(Body::Lookup(answer))
    }

    fn begin(
        &mut self,
        what: ReadSet<'_>,
        asked: Window,
        (reader, pushed): (&[u8], &[Bytes]),
    ) -> Result<Vec<DecidedLock>, pb::RangeError> {
        let floor = self.view.floors.safe_point;
        if asked.read_ts < floor {
            let kind = range_error::Kind::TooOld(pb::TooOld { floor: floor.0 });
            return Err(pb::RangeError::new(kind, "below the safe point"));
        }
        clear(self.leader.begin_read_past(what, asked, TxnId::from_bytes(reader), pushed))
    }

    /// Checks for uncertain events. A row's local time here equals its commit timestamp.
    fn certain(&self, span: &KeySpan, asked: Window) -> Result<(), pb::RangeError> {
        let window = self.leader.window(asked);
        let upto = window.upto.min(window.observed);
        let event = self.view.first_event_after(span, window.read_ts, upto);
        match event.map_err(|e| invalid(&e.to_string()))? {
            None => Ok(()),
            Some(event) => Err(pb::RangeError::new(
                range_error::Kind::Uncertain(pb::Uncertain {
                    writer: self.leader.writer_of(&event.key, event.ts).cloned(),
                    key: event.key,
                    event_ts: event.ts.0,
                }),
                "uncertain",
            )),
        }
    }

    fn read(&mut self, read: &pb::ReadRequest) -> Result<Body, pb::RangeError> {
        let what = ReadSet::Keys(&read.keys);
        let asked = Window::asked(
            read.read_ts,
            read.uncertain_upto,
            if read.observed_node == 1 { read.observed } else { 0 },
        );
        let decided = self.begin(what, asked, (&read.txn_id, &read.pushed))?;
        let mut values = Vec::new();
        for key in &read.keys {
            self.certain(&KeySpan::key(key), asked)?;
            let value = self.view.read_through(key, Timestamp(read.read_ts), &decided);
            let (span, read_ts) = (KeySpan::key(key), Timestamp(read.read_ts));
            let event = self.view.first_event_after(&span, read_ts, Timestamp::MAX);
            let event = event.map_err(|e| invalid(&e.to_string()))?;
            values.push(pb::ReadValue {
                present: value.is_some(),
                value: value.unwrap_or_default(),
                commit_ts: 0,
                changed: event.is_some(),
            });
        }
        let mut bytes = 0;
        let fits = |value: &&pb::ReadValue| {
            bytes += value.value.len() as u64;
            read.bytes_max == 0 || bytes <= read.bytes_max
        };
        let count = values.iter().take_while(fits).count();
        values.truncate(count.max(1));
        Ok(Body::Read(pb::ReadResponse { values, behind: Vec::new() }))
    }

    fn scan(&mut self, scan: &pb::ScanRequest, sql: &dyn SqlSide) -> Result<Body, pb::RangeError> {
        let mut body = self.page(scan, sql)?;
        if let Body::Scan(page) = &mut body
            && scan.history_after > 0
        {
            let end = if page.done { scan.end.clone() } else { page.resume.clone() };
            let span = KeySpan { start: scan.start.clone(), end };
            let since = Timestamp(scan.history_after).max(self.view.floors.safe_point);
            page.events = self.events(&span, since, Timestamp(scan.read_ts));
            page.history_since = since.0;
        }
        Ok(body)
    }

    /// The versions of unlocked keys between two timestamps.
    fn events(&self, span: &KeySpan, since: Timestamp, upto: Timestamp) -> Vec<pb::RowEvent> {
        let current = self.view.latest.iter().map(|(key, version)| (key, version.commit_ts));
        let old = self.view.history.iter();
        let old = old.flat_map(|((key, end), old)| [(key, old.start), (key, *end)]);
        let within = |(key, ts): &(&Bytes, Timestamp)| span.contains(key) && *ts <= upto;
        let all: BTreeSet<(&Bytes, Timestamp)> = current.chain(old).filter(within).collect();
        let changed = |key: &Bytes| all.iter().any(|(other, ts)| *other == key && *ts > since);
        let event = |(key, ts): &(&Bytes, Timestamp)| {
            let value = self.view.read(key, *ts);
            let (key, present) = (Bytes::clone(key), value.is_some());
            pb::RowEvent { key, ts: ts.0, present, value: value.unwrap_or_default() }
        };
        all.iter().filter(|(key, _)| changed(key)).map(event).collect()
    }

    fn page(&mut self, scan: &pb::ScanRequest, sql: &dyn SqlSide) -> Result<Body, pb::RangeError> {
        let span = KeySpan { start: scan.start.clone(), end: scan.end.clone() };
        let asked = Window::asked(scan.read_ts, scan.uncertain_upto, scan.observed);
        let decided = self.begin(ReadSet::Span(&span), asked, (&scan.txn_id, &scan.pushed))?;
        self.certain(&span, asked)?;
        let old = self.view.history.keys().map(|(key, _)| key.clone());
        let locked = decided.iter().map(|lock| lock.key.clone());
        let mut keys: Vec<Bytes> =
            self.view.latest.keys().cloned().chain(old).chain(locked).collect();
        keys.retain(|key| span.contains(key));
        keys.sort();
        keys.dedup();
        if scan.reverse {
            keys.reverse();
        }
        let ts = Timestamp(scan.read_ts);
        // Small pages, so that resuming is exercised.
        let limit = if scan.rows_max == 0 { 7 } else { scan.rows_max.min(7) };
        let after = Timestamp(scan.changed_after);
        if !after.is_zero() && self.view.floors.safe_point <= after {
            let mut response = pb::ScanResponse { only_changes: true, ..Default::default() };
            for key in keys {
                if response.rows_read == limit {
                    response.resume = key;
                    return Ok(Body::Scan(response));
                }
                let value = self.view.read_through(&key, ts, &decided);
                if value == self.view.read_through(&key, after, &decided) {
                    continue;
                }
                response.rows_read += 1;
                match value {
                    Some(value) => response.rows.push(pb::KeyValue { key, value }),
                    None => response.deleted.push(key),
                }
            }
            response.done = true;
            return Ok(Body::Scan(response));
        }
        let visible = keys.into_iter().filter_map(|key| {
            let value = self.view.read_through(&key, ts, &decided)?;
            Some(pb::KeyValue { key, value })
        });
        let mut rows: Vec<pb::KeyValue> =
            visible.take(usize::try_from(limit).unwrap_or(7) + 1).collect();
        let done = rows.len() as u64 <= limit;
        let mut resume = Bytes::new();
        if !done {
            let next = rows.pop().map(|row| row.key).unwrap_or_default();
            let last = rows.last().map(|row| row.key.clone()).unwrap_or_default();
            resume = if scan.reverse { last } else { next };
        }
        let rows_read = rows.len() as u64;
        let mut response = pb::ScanResponse { rows, rows_read, done, resume, ..Default::default() };
        if !scan.program.is_empty() {
            let pairs: Vec<(Bytes, Bytes)> =
                response.rows.drain(..).map(|row| (row.key, row.value)).collect();
            let program = ScanProgram::from_bytes(scan.program.clone());
            let (output, go_on) =
                sql.run_program(&program, &pairs).map_err(|e| invalid(&e.to_string()))?;
            response.output = output;
            response.done |= !go_on;
        }
        Ok(Body::Scan(response))
    }
}

pub(super) fn new_leader() -> LeaderState {
    let mut leader = LeaderState::new(1, Duration::ZERO);
    leader.rebuild([]);
    leader.ready(Timestamp::ZERO, None);
    leader
}

fn waits() -> pb::RangeError {
    let kind = range_error::Kind::Unavailable(pb::Unavailable { retry_after_ms: 1 });
    pb::RangeError::new(kind, "something is in the way")
}

fn clear(start: ReadStart) -> Result<Vec<DecidedLock>, pb::RangeError> {
    match start {
        ReadStart::Clear(decided) => Ok(decided),
        ReadStart::Wait(_) => Err(waits()),
        ReadStart::Refuse(error) => Err(error),
    }
}
