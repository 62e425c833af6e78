//! Reading at the leader: reads, scans, checks and hints. (Without its lease:
//! [`super::closed`].)
//!
//! # The order of a read (rules L1, P1, R1, R4)
//! 1. The lease.
//! 2. Under the range's mutex: route, `max_read_ts`, lock table, safe point.
//! 3. One snapshot of the engine, the rows.
//! 4. Route, safe point and lease again.
//!
//! Without step 4 a process that slept in step 3 answers from the past, a split in between reads
//! keys that left, and garbage collection may have taken what was to be read.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{KeyRead, Timestamp, TxnId, pb};
use quorate_txn::apply::{StateView as _, ViewError, checks};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys;
use quorate_txn::leader::{DecidedLock, LeaderState, ReadSet, ReadStart, Window, uncertain};

use super::ScanRun;
use super::config::{
    FIRST_KEYS_READ, HISTORY_BYTES_MAX, PAGE_CHUNK_BYTES, PAGE_CHUNK_ROWS, PROGRAM_BYTES_MAX,
    PROGRAM_ROWS_MAX, SCAN_BYTES_DEFAULT, SCAN_BYTES_MAX,
};
use super::errors::{self, Outcome};
use super::metrics::RangeMetrics;
use super::replica::{Core, Replica, floors_of, span_of};
use super::requests::Attempt;
use crate::engine::{EngineSnapshot, KeySpan};
use crate::mvcc::{self, Blocked, EngineView, Locks, Read, ReadAt, ScanEnd, ScanLimits};

pub(super) type Tried = Result<Attempt, pb::RangeError>;
/// `Ok(Err(attempt))`: a read cannot begin yet.
pub(super) type Begins = Result<Result<Begun, Attempt>, pb::RangeError>;

/// What entitles a replica to serve a read.
pub(super) enum Leave {
    /// The lease of this term.
    Lease { term: u64 },
    /// A closed timestamp ([`super::closed`]), and the rows that are there.
    Closed { rows: u64 },
}

/// What a read found out before its snapshot.
pub(super) struct Begun {
    pub leave: Leave,
    pub window: Window,
    /// Rule P10.
    pub decided: Vec<DecidedLock>,
}

/// The reading transaction, and a closed timestamp if the read needs no lease.
pub(super) struct By<'a> {
    pub txn: Option<TxnId>,
    /// Rule B4.
    pub pushed: &'a [Bytes],
    pub closed: Option<pb::Closed>,
}

fn owner(id: &[u8]) -> Result<Option<TxnId>, pb::RangeError> {
    if id.is_empty() {
        return Ok(None);
    }
    let id = TxnId::from_bytes(id);
    id.map(Some).ok_or_else(|| errors::invalid("a transaction id has 16 bytes"))
}

impl Replica {
    /// The leader's memory, for requests of transactions.
    pub(crate) fn leader<'a>(
        &self,
        core: &'a mut Core,
        term: u64,
    ) -> Result<&'a mut LeaderState, pb::RangeError> {
        if core.is_meta() {
            return Err(errors::invalid("the meta range holds no rows of transactions"));
        }
        match core.leader.as_mut() {
            Some(leader) if leader.term() == term => Ok(leader),
            Some(_) | None => Err(errors::no_lease(self.range)),
        }
    }

    /// The engine's state cannot be read: the node must stop.
    pub(crate) fn broken(&self, error: &ViewError) -> pb::RangeError {
        self.node.events.failed(None, &error.to_string());
        errors::unavailable(format!("{}: {error}", self.range))
    }

    /// A timestamp above this node's clock would stop writers for as long as it is ahead.
    pub(super) fn check_read_ts(&self, read_ts: Timestamp) -> Result<(), pb::RangeError> {
        let clock = &self.node.clock;
        let limit = clock.physical().bound_after(clock.max_offset());
        if read_ts <= limit.max(clock.last()) {
            return Ok(());
        }
        let ahead = read_ts.to_duration().saturating_sub(clock.physical().to_duration());
        let offset_us = i64::try_from(ahead.as_micros()).unwrap_or(i64::MAX);
        let kind = Kind::ClockSkew(pb::ClockSkew { offset_us });
        Err(pb::RangeError::new(kind, format!("the timestamp {read_ts} is in the future")))
    }

    /// Steps 1 and 2.
    pub(super) fn begin(
        &self,
        epoch: Option<pb::Epoch>,
        what: ReadSet<'_>,
        asked: Window,
        by: &By<'_>,
    ) -> Begins {
        self.check_read_ts(asked.read_ts)?;
        if let Some(closed) = by.closed {
            return self.begin_closed(epoch, what, asked, closed);
        }
        let term = self.lead()?;
        let mut core = self.core.lock();
        if let Some(wait) = self.enter(&core, epoch, what)? {
            return Ok(Err(wait));
        }
        let leader = self.leader(&mut core, term)?;
        let decided = match leader.begin_read_past(what, asked, by.txn, by.pushed) {
            ReadStart::Clear(decided) => decided,
            ReadStart::Wait(waiting) => return Ok(Err(Attempt::Wait(waiting))),
            ReadStart::Refuse(error) => return Err(error),
        };
        let window = leader.window(asked);
        self.check_safe_point(window.read_ts)?;
        RangeMetrics::add(&self.node.metrics.seen_through, decided.len() as u64);
        Ok(Ok(Begun { leave: Leave::Lease { term }, window, decided }))
    }

    /// An observation of another node's clock is ignored (rule R3): an address may have been wrong.
    fn observed_here(&self, observed: u64, node: u64) -> u64 {
        let here = node == self.node.id().0 || Bug::ObservedElsewhere.is_injected();
        if here { observed } else { 0 }
    }

    /// Rule R4.
    pub(super) fn check_safe_point(&self, read_ts: Timestamp) -> Result<(), pb::RangeError> {
        let safe_point = self.safe_point();
        match mvcc::below_safe_point(read_ts, safe_point) {
            true if Bug::SafePointUnheeded.is_injected() => Ok(()),
            true => Err(errors::too_old(read_ts, safe_point)),
            false => Ok(()),
        }
    }

    /// To be called after the snapshot was taken: the watermark is then not older than it (R5).
    pub(super) fn at(&self, begun: &Begun) -> ReadAt {
        ReadAt {
            window: begun.window,
            locks: match begun.leave {
                Leave::Lease { .. } => Locks::Asked(begun.decided.clone()),
                Leave::Closed { .. } => Locks::InSnapshot(None),
            },
            delete_watermark: match Bug::WatermarkUnheeded.is_injected() {
                true => Timestamp::ZERO,
                false => self.delete_watermark(),
            },
        }
    }

    /// The route, and whether the keys are about to leave (rule L5).
    pub(crate) fn enter(
        &self,
        core: &Core,
        epoch: Option<pb::Epoch>,
        what: ReadSet<'_>,
    ) -> Result<Option<Attempt>, pb::RangeError> {
        let leaving = match what {
            ReadSet::Keys(asked) if core.has_keys(epoch, asked.iter()) => {
                asked.iter().any(|key| core.leaving(key))
            }
            ReadSet::Keys(asked) => {
                // The key after each one is that key and a zero.
                let mut ends = Vec::with_capacity(asked.iter().map(|key| key.len() + 1).sum());
                asked.iter().for_each(|key| ends.extend(key.iter().chain(&[0])));
                let spans = asked
                    .iter()
                    .scan(&ends[..], |rest, key| Some((&key[..], rest.split_off(..=key.len())?)));
                self.check_route(core, epoch, spans)?;
                asked.iter().any(|key| core.leaving(key))
            }
            ReadSet::Span(span) => {
                let asked = std::iter::once((&span.start[..], &span.end[..]));
                self.check_route(core, epoch, asked)?;
                core.leaving_below(&span.end)
            }
        };
        let error = || errors::unavailable(format!("{} is being split", self.range));
        Ok(leaving.then(|| Attempt::Changed(error())))
    }

    /// Step 4. What was read is thrown away if it fails.
    pub(super) fn end(
        &self,
        begun: &Begun,
        epoch: Option<pb::Epoch>,
        what: ReadSet<'_>,
    ) -> Result<Option<Attempt>, pb::RangeError> {
        {
            let core = self.core.lock();
            if let Some(wait) = self.enter(&core, epoch, what)? {
                return Ok(Some(wait));
            }
        }
        self.check_safe_point(begun.window.read_ts)?;
        self.still_may(begun)?;
        Ok(None)
    }

    fn still_may(&self, begun: &Begun) -> Result<(), pb::RangeError> {
        match begun.leave {
            Leave::Lease { term } => self.still_leads(term),
            Leave::Closed { rows } => self.still_has(rows),
        }
    }

    fn blocked(&self, key: &Bytes, why: Blocked) -> pb::RangeError {
        match why {
            Blocked::Locked(lock) => checks::locked(key, &lock),
            Blocked::Uncertain { event_ts, .. } => {
                let core = self.core.lock();
                let leader = core.leader.as_ref();
                let writer = leader.and_then(|leader| leader.writer_of(key, event_ts)).cloned();
                uncertain(key, event_ts, writer)
            }
        }
    }

    pub(crate) fn read(&self, epoch: Option<pb::Epoch>, request: &pb::ReadRequest) -> Tried {
        let what = ReadSet::Keys(&request.keys);
        let by =
            By { txn: owner(&request.txn_id)?, pushed: &request.pushed, closed: request.closed };
        let observed = self.observed_here(request.observed, request.observed_node);
        let asked = Window::asked(request.read_ts, request.uncertain_upto, observed);
        let begun = match self.begin(epoch, what, asked, &by)? {
            Ok(begun) => begun,
            Err(wait) => return Ok(wait),
        };
        let values = match request.bytes_max {
            0 => self.values_of(&request.keys, &begun)?,
            bytes_max => self.first_values(&request.keys, bytes_max, &begun)?,
        };
        if let Some(wait) = self.end(&begun, epoch, what)? {
            return Ok(wait);
        }
        let mut behind = Vec::new();
        if !request.entry_layout.is_empty() {
            let found = request.keys.iter().zip(&values).filter(|(_, entry)| entry.present);
            let entries = found.map(|(key, entry)| (&key[..], &entry.value[..]));
            behind = self.rows_behind(epoch, request, entries);
        }
        Ok(Attempt::Done(Answer::Read(pb::ReadResponse { values, behind })))
    }

    fn values_of(
        &self,
        keys: &[Bytes],
        begun: &Begun,
    ) -> Result<Vec<pb::ReadValue>, pb::RangeError> {
        self.current_values(keys, begun).map_or_else(|| self.values_in_snapshot(keys, begun), Ok)
    }

    /// The values of the first key, and of as many others as fit into some bytes.
    fn first_values(
        &self,
        mut keys: &[Bytes],
        bytes_max: u64,
        begun: &Begun,
    ) -> Result<Vec<pb::ReadValue>, pb::RangeError> {
        let mut values = Vec::with_capacity(keys.len());
        let mut count = FIRST_KEYS_READ;
        let mut bytes = 0;
        while !keys.is_empty() {
            let (some, rest) = keys.split_at(count.min(keys.len()));
            for value in self.values_of(some, begun)? {
                bytes += value.value.len() as u64;
                if bytes > bytes_max && !values.is_empty() {
                    return Ok(values);
                }
                values.push(value);
            }
            let fitting = bytes_max.saturating_sub(bytes) / (bytes / values.len() as u64 + 1);
            count = usize::try_from(fitting).unwrap_or(usize::MAX).max(1);
            keys = rest;
        }
        Ok(values)
    }

    /// Reads keys whose current versions all answer the read, through the row cache.
    fn current_values(&self, keys: &[Bytes], begun: &Begun) -> Option<Vec<pb::ReadValue>> {
        (matches!(begun.leave, Leave::Lease { .. }) && begun.decided.is_empty()).then_some(())?;
        let read_ts = begun.window.read_ts;
        let values = mvcc::visible_versions(&*self.node.engine.current(), keys, read_ts)?;
        // Rule R5. The watermark is loaded after the look-ups.
        (!values.contains(&None) || read_ts >= self.at(begun).delete_watermark)
            .then(|| values.into_iter().map(|value| read_value(value, false)).collect())
    }

    fn values_in_snapshot(
        &self,
        keys: &[Bytes],
        begun: &Begun,
    ) -> Result<Vec<pb::ReadValue>, pb::RangeError> {
        let mut values = Vec::with_capacity(keys.len());
        let snapshot = self.node.engine.snapshot();
        let at = self.at(begun);
        let mut obstacle = None;
        let take = |key, read| {
            match read {
                Read::Value(value) => values.push(read_value(value, false)),
                Read::Older(value) => values.push(read_value(value, true)),
                Read::Blocked(why) => obstacle = Some((key, why)),
            }
            obstacle.is_none()
        };
        mvcc::get_each(&*snapshot, keys, &at, take).map_err(|e| self.broken(&e))?;
        drop(snapshot);
        let Some((key, why)) = obstacle else { return Ok(values) };
        self.still_may(begun)?;
        Err(self.blocked(key, why))
    }

    /// Reads a key whose current version answers the read. One look-up needs no snapshot.
    pub(super) fn read_current(&self, read: &KeyRead<'_>) -> Option<Option<Bytes>> {
        let (epoch, what) = (read.range.epoch, ReadSet::Keys(std::slice::from_ref(read.key)));
        let by = By { txn: Some(read.txn), pushed: &[], closed: None };
        let asked = Window::asked(read.read_ts.0, read.uncertain_upto.0, read.observed.0);
        let begun = self.begin(epoch, what, asked, &by).ok()?.ok()?;
        if !begun.decided.is_empty() {
            return None;
        }
        let value = mvcc::visible_version(&*self.node.engine.current(), read.key, read.read_ts)?;
        // Rule R5. The watermark is loaded after the look-up.
        if value.is_none() && read.read_ts < self.delete_watermark() {
            return None;
        }
        self.end(&begun, epoch, what).ok()?.is_none().then_some(value)
    }

    pub(crate) fn scan(&self, epoch: Option<pb::Epoch>, request: &pb::ScanRequest) -> Tried {
        let end = match request.end.is_empty() {
            true => self.core.lock().descriptor().end,
            false => request.end.clone(),
        };
        let span = KeySpan { start: request.start.clone(), end };
        let what = ReadSet::Span(&span);
        let by =
            By { txn: owner(&request.txn_id)?, pushed: &request.pushed, closed: request.closed };
        let observed = self.observed_here(request.observed, request.observed_node);
        let asked = Window::asked(request.read_ts, request.uncertain_upto, observed);
        let begun = match self.begin(epoch, what, asked, &by)? {
            Ok(begun) => begun,
            Err(wait) => return Ok(wait),
        };
        let changes = match self.changed_catalog_keys(request, &span, &begun)? {
            Some(keys) => Some(self.rows_of(request, keys, &begun)?),
            None => self.changes(request, &span, &begun)?,
        };
        let mut page = match changes {
            Some(changes) => changes,
            None => self.whole_page(epoch, request, &span, &begun)?,
        };
        if request.history_after > 0 {
            self.add_history(request, &span, &begun, &mut page)?;
        }
        if let Some(wait) = self.end(&begun, epoch, what)? {
            return Ok(wait);
        }
        if !request.entry_layout.is_empty() {
            page.behind = self.rows_behind_page(epoch, request, &page.rows);
        }
        RangeMetrics::add(&self.node.metrics.scan_rows, page.rows_read);
        Ok(Attempt::Done(Answer::Scan(page)))
    }

    /// The keys that may have changed, if the request asks for the changes of the catalog and the
    /// leader remembers them all (rule D6).
    fn changed_catalog_keys(
        &self,
        request: &pb::ScanRequest,
        span: &KeySpan,
        begun: &Begun,
    ) -> Result<Option<BTreeSet<Bytes>>, pb::RangeError> {
        let is_plain = request.history_after == 0 && request.program.is_empty() && !request.reverse;
        let (Leave::Lease { term }, true) = (&begun.leave, is_plain && request.changed_after > 0)
        else {
            return Ok(None);
        };
        let mut core = self.core.lock();
        let bounds = span_of(&core.descriptor());
        let events = &mut self.leader(&mut core, *term)?.catalog;
        let catalog = KeySpan::new(events.prefix().clone(), keys::prefix_end(events.prefix()));
        if *span != catalog {
            return Ok(None);
        }
        if !events.has_inherited() {
            // Earlier leaders' clocks may have been ahead, so the rows themselves give the bound.
            let (snapshot, now) = (self.node.engine.snapshot(), begun.window.read_ts);
            let view = EngineView::new(&*snapshot, bounds);
            let later = view.first_event_after(span, now, Timestamp::MAX);
            if later.map_err(|e| self.broken(&e))?.is_none() {
                events.inherit(now);
            }
        }
        let decided = begun.decided.iter().map(|lock| &lock.key).filter(|key| span.contains(key));
        let applied = events.keys_after(Timestamp(request.changed_after));
        Ok(applied.map(|keys| keys.chain(decided).cloned().collect()))
    }

    /// Some keys as changes: each has a row, or counts as deleted.
    fn rows_of(
        &self,
        request: &pb::ScanRequest,
        keys: BTreeSet<Bytes>,
        begun: &Begun,
    ) -> Result<pb::ScanResponse, pb::RangeError> {
        let mut all = pb::ScanResponse { done: true, only_changes: true, ..Default::default() };
        let one = pb::ScanRequest { rows_max: 1, ..request.clone() };
        let mut bytes = 0;
        for key in keys {
            if bytes >= limits(request).bytes {
                (all.done, all.resume) = (false, key);
                break;
            }
            let span = KeySpan::key(&key);
            match self.page(&one, &span, begun, Timestamp::ZERO, None)?.0.rows.pop() {
                Some(row) => {
                    bytes += row.value.len() as u64;
                    all.rows.push(row);
                }
                None if Bug::DropsUnreported.is_injected() => {}
                None => all.deleted.push(key),
            }
            all.rows_read += 1;
        }
        Ok(all)
    }

    /// The changes after a timestamp, if all deletes since then are still known (rule Z2).
    fn changes(
        &self,
        request: &pb::ScanRequest,
        span: &KeySpan,
        begun: &Begun,
    ) -> Result<Option<pb::ScanResponse>, pb::RangeError> {
        let after = Timestamp(request.changed_after);
        // Without a delete since, nothing of `history` is needed.
        let forgotten = || self.delete_watermark() > after && self.safe_point() > after;
        let fits = !after.is_zero() && request.program.is_empty() && !request.reverse;
        if !fits || forgotten() {
            return Ok(None);
        }
        // A follower learns of locks only from the scan.
        let has_no_locks = matches!(begun.leave, Leave::Lease { .. }) && begun.decided.is_empty();
        if has_no_locks && self.newest_events.is_unchanged(span, after, &self.node.clock) {
            let nothing = pb::ScanResponse { done: true, only_changes: true, ..Default::default() };
            return Ok(Some(nothing));
        }
        let (mut page, snapshot) = self.page(request, span, begun, after, None)?;
        let end = if page.done { span.end.clone() } else { page.resume.clone() };
        let mut covered = KeySpan::new(span.start.clone(), end);
        if self.delete_watermark() > after {
            let moments = (after, begun.window.read_ts);
            let found = mvcc::ended(&*snapshot, &covered, moments, HISTORY_BYTES_MAX);
            let (ended, rest) = found.map_err(|e| self.broken(&e))?;
            page.deleted = ended;
            if let Some(rest) = rest {
                page.rows.retain(|row| row.key < rest);
                covered.end = rest.clone();
                (page.done, page.resume) = (false, rest);
            }
        }
        drop(snapshot);
        // A delete that is still a lock.
        let decided = begun.decided.iter().map(|lock| lock.key.clone());
        page.deleted.extend(decided.filter(|key| covered.contains(key)));
        let given: BTreeSet<&Bytes> = page.rows.iter().map(|row| &row.key).collect();
        page.deleted.retain(|key| !given.contains(key));
        page.deleted.sort_unstable();
        page.deleted.dedup();
        page.only_changes = true;
        // Garbage collection may have come before the look into `history`.
        Ok((!forgotten()).then_some(page))
    }

    /// Adds the history of a page's rows before the read timestamp.
    fn add_history(
        &self,
        request: &pb::ScanRequest,
        span: &KeySpan,
        begun: &Begun,
        page: &mut pb::ScanResponse,
    ) -> Result<(), pb::RangeError> {
        let end = if page.done { &span.end } else { &page.resume };
        let covered = KeySpan::new(span.start.clone(), end.clone());
        let since = self.safe_point().max(Timestamp(request.history_after));
        let moments = (since, begun.window.read_ts);
        let snapshot = self.node.engine.snapshot();
        let found = mvcc::history(&*snapshot, &covered, moments, &begun.decided, HISTORY_BYTES_MAX)
            .map_err(|e| self.broken(&e))?;
        drop(snapshot);
        if let Some(rest) = found.rest {
            page.rows.retain(|row| row.key < rest);
            page.deleted.retain(|key| *key < rest);
            (page.done, page.resume) = (false, rest);
        }
        let event = |event: mvcc::Event| pb::RowEvent {
            key: event.key,
            ts: event.ts.0,
            present: event.value.is_some(),
            value: event.value.unwrap_or_default(),
        };
        page.events = found.events.into_iter().map(event).collect();
        // Garbage collection may have come in between: it leaves what the safe point needs.
        page.history_since = found.since.max(self.safe_point()).0;
        Ok(())
    }

    /// A page of all rows, or what the request's program makes of them.
    fn whole_page(
        &self,
        epoch: Option<pb::Epoch>,
        request: &pb::ScanRequest,
        span: &KeySpan,
        begun: &Begun,
    ) -> Result<pb::ScanResponse, pb::RangeError> {
        if request.program.is_empty() {
            return Ok(self.page(request, span, begun, Timestamp::ZERO, None)?.0);
        }
        let mut run = self.node.programs.start(&request.program).map_err(errors::invalid)?;
        let mut page = match run.column_reader() {
            Some(reader) if !request.reverse && !span.end.is_empty() => {
                self.cached_page(epoch, request, span, begun, reader)?
            }
            _ => self.page(request, span, begun, Timestamp::ZERO, Some(&mut *run))?.0,
        };
        page.output = run.output().map_err(errors::invalid)?;
        Ok(page)
    }

    /// A page of rows, and the snapshot they are of. A run takes the rows instead of the page.
    fn page(
        &self,
        request: &pb::ScanRequest,
        span: &KeySpan,
        begun: &Begun,
        after: Timestamp,
        mut run: Option<&mut dyn ScanRun>,
    ) -> Result<(pb::ScanResponse, Box<dyn EngineSnapshot + '_>), pb::RangeError> {
        let mut page = pb::ScanResponse::default();
        let mut failed = None;
        let snapshot = self.node.engine.snapshot();
        let at = self.at(begun);
        let read_ts = Some(at.window.read_ts).filter(|ts| *ts < at.delete_watermark);
        let scan = mvcc::ScanRequest {
            span: span.clone(),
            reverse: request.reverse,
            deleted: read_ts.and_then(|ts| self.deletes.lock().after(ts, span)),
            at,
            after,
            limits: limits(request),
        };
        let mut chunk = BytesMut::new();
        let ended = mvcc::scan(&*snapshot, &scan, &mut |key, value| {
            page.rows_read += 1;
            let Some(run) = &mut run else {
                append_row(&mut page.rows, &mut chunk, (key, value), scan.limits);
                return true;
            };
            match run.row(key, value) {
                Ok(go_on) => go_on,
                Err(why) => {
                    failed = Some(why);
                    false
                }
            }
        })
        .map_err(|e| self.broken(&e))?;
        if let Some(why) = failed {
            return Err(errors::invalid(why));
        }
        Ok((self.ended_page(page, ended, request, begun)?, snapshot))
    }

    /// Says in a page where its scan goes on.
    pub(super) fn ended_page(
        &self,
        mut page: pb::ScanResponse,
        ended: ScanEnd,
        request: &pb::ScanRequest,
        begun: &Begun,
    ) -> Result<pb::ScanResponse, pb::RangeError> {
        let rest = match ended {
            ScanEnd::Done => None,
            ScanEnd::More(rest) => Some(rest),
            // The rows before the blocking one are correct, so they are returned.
            ScanEnd::Blocked { rest, .. } if page.rows_read > 0 => Some(rest),
            ScanEnd::Blocked { key, why, .. } => {
                self.still_may(begun)?;
                return Err(self.blocked(&key, why));
            }
        };
        page.done = rest.is_none();
        page.resume = match (rest, request.reverse) {
            (None, _) => Bytes::new(),
            (Some(rest), false) => rest.start,
            (Some(rest), true) => rest.end,
        };
        Ok(page)
    }

    /// Rule P9.
    pub(crate) fn check(&self, epoch: Option<pb::Epoch>, request: &pb::CheckRequest) -> Tried {
        self.check_read_ts(Timestamp(request.upto))?;
        let term = self.lead()?;
        let spans: Vec<KeySpan> = request.checks.iter().map(KeySpan::of_check).collect();
        {
            let mut core = self.core.lock();
            for span in &spans {
                if let Some(wait) = self.enter(&core, epoch, ReadSet::Span(span))? {
                    return Ok(wait);
                }
            }
            let floors = floors_of(&core.state);
            let bounds = span_of(&core.descriptor());
            let leader = self.leader(&mut core, term)?;
            let snapshot = self.node.engine.snapshot();
            let view = EngineView::new(&*snapshot, bounds).with_deletes(&self.deletes);
            match leader.check(request, &floors, &view).map_err(|e| self.broken(&e))? {
                ReadStart::Clear(_) => {}
                ReadStart::Wait(waiting) => return Ok(Attempt::Wait(waiting)),
                ReadStart::Refuse(error) => return Err(error),
            }
        }
        self.still_leads(term)?;
        Ok(Attempt::Done(Answer::Check(pb::CheckResponse {})))
    }

    /// Rule P10. A hint that fails is harmless: a reader that runs into the lock asks the anchor.
    pub(crate) fn hint(&self, epoch: Option<pb::Epoch>, request: &pb::HintRequest) -> Outcome {
        let term = self.lead()?;
        let mut core = self.core.lock();
        if let Some(wait) = self.enter(&core, epoch, ReadSet::Keys(&request.keys))? {
            return match wait {
                Attempt::Changed(error) => Err(error),
                _ => Err(errors::no_lease(self.range)),
            };
        }
        self.leader(&mut core, term)?.hint(request)?;
        RangeMetrics::inc(&self.node.metrics.hints);
        Ok(Answer::Hint(pb::HintResponse {}))
    }
}

/// Copies a row into the chunk that is being filled, so that it needs no allocation of its own.
fn append_row(
    rows: &mut Vec<pb::KeyValue>,
    chunk: &mut BytesMut,
    (key, value): (&[u8], &[u8]),
    limits: ScanLimits,
) {
    let bytes = key.len() + value.len();
    if chunk.capacity() < bytes {
        let rows_max = if limits.rows == 0 { u64::MAX } else { limits.rows };
        let fitting = PAGE_CHUNK_BYTES.min(limits.bytes) / bytes as u64;
        let count = fitting.min(rows_max).clamp(1, PAGE_CHUNK_ROWS) as usize;
        *chunk = BytesMut::with_capacity(count * bytes);
        rows.reserve(count);
    }
    let mut copy = |piece: &[u8]| {
        chunk.extend_from_slice(piece);
        chunk.split().freeze()
    };
    rows.push(pb::KeyValue { key: copy(key), value: copy(value) });
}

fn read_value(value: Option<Bytes>, changed: bool) -> pb::ReadValue {
    let (present, value) = (value.is_some(), value.unwrap_or_default());
    pb::ReadValue { present, value, commit_ts: 0, changed }
}

pub(super) fn limits(request: &pb::ScanRequest) -> ScanLimits {
    let bytes = match request.bytes_max {
        0 => SCAN_BYTES_DEFAULT,
        bytes => bytes.min(SCAN_BYTES_MAX),
    };
    if request.program.is_empty() && request.changed_after == 0 {
        return ScanLimits { rows: request.rows_max, bytes };
    }
    let rows = match request.rows_max {
        0 => PROGRAM_ROWS_MAX,
        rows => rows.min(PROGRAM_ROWS_MAX),
    };
    let bytes = if request.program.is_empty() { bytes } else { PROGRAM_BYTES_MAX };
    ScanLimits { rows, bytes }
}
