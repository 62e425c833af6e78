//! The reads, writes and locks that plans make through a transaction, and the retries of reads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use quorate_catalog::kv::{
    Addition, KvStats, KvTxn, LockStrength, Mark, RowLock, ScanPage, ScanRequest, SharedSnapshot,
    Span, WriteOp,
};
use quorate_proto::Timestamp;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{self, range_request, range_response};
use quorate_txn::keys::next_key;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::simple::transactions;
use tokio_util::task::AbortOnDropHandle;

use super::Txn;
use crate::config::{READ_RETRY_PAUSE, READ_ROUND_BYTES, READ_TIMEOUT};
use crate::costs::Costs;
use crate::errors::{self, Change};
use crate::meter::Meter;
use crate::pages::{Past, progress};
use crate::reads::ReadSet;
use crate::runtime;
use crate::sender::{Failure, Outgoing};

/// How many of the first keys fit into a round, judged by the values that have been read.
fn fitting(values: &[Option<Option<Bytes>>]) -> usize {
    let known = values.iter().take_while(|value| value.is_some()).count();
    let bytes: usize = values.iter().flatten().flatten().map(Bytes::len).sum();
    let estimate = values.iter().flatten().count().saturating_mul(READ_ROUND_BYTES) / bytes.max(1);
    estimate.max(known).max(1).min(values.len())
}

impl Txn {
    /// Resolves the cause of a failed read, so that the read can be retried.
    pub(crate) async fn handle_failure(&self, failure: Failure) -> Result<(), SqlError> {
        match failure {
            Failure::Range(pb::RangeError { kind: Some(Kind::Uncertain(event)), .. }) => {
                let change = Change { key: event.key, writer: event.writer };
                self.refresh_to(Timestamp(event.event_ts), &change).await
            }
            Failure::Range(pb::RangeError { kind: Some(Kind::Locked(locked)), .. }) => {
                self.get_past(&locked, self.read_ts()).await
            }
            failure if failure.curable() => {
                tracing::debug!(why = %failure, "a read is tried again");
                runtime::pause(READ_RETRY_PAUSE).await;
                Ok(())
            }
            failure => {
                if matches!(&failure, Failure::Range(e) if matches!(e.kind, Some(Kind::TooOld(_))))
                {
                    // The versions are gone, so stop holding back garbage collection.
                    self.state.lock().reader = None;
                }
                Err(self.kv.read_error(failure))
            }
        }
    }

    pub(crate) fn check_timeout(&self, started: Duration, doing: &str) -> Result<(), SqlError> {
        let waited = self.kv.clock().monotonic() - started;
        if let Some(silent) = self.kv.sender().health.missing_majority(waited) {
            return Err(errors::no_majority(&silent, doing));
        }
        if waited < READ_TIMEOUT {
            return Ok(());
        }
        let seconds = READ_TIMEOUT.as_secs();
        Err(SqlError::new(
            SqlState::CANNOT_CONNECT_NOW,
            format!("no leader answered within {seconds} s while {doing}"),
        ))
    }

    /// Records reads made at `read_ts`. Returns `false` if the timestamp has moved and they must be
    /// repeated.
    pub(crate) fn remember(&self, read_ts: Timestamp, add: impl FnOnce(&mut ReadSet)) -> bool {
        let mut times = self.snapshot.times.lock();
        let current = times.read_ts == read_ts;
        if current {
            // A restart forgets the reads of the newest statement, and must not forget a cursor's
            // or those of a statement around it.
            let is_newest = times.statements == self.current.number;
            add(if is_newest { &mut times.reads } else { &mut times.earlier });
        }
        current
    }

    fn has_buffered_rows(&self, req: &ScanRequest) -> SqlResult<bool> {
        self.written(|written| written.touches(&req.span))
    }

    /// The program to send with a scan. One that must see buffered writes runs here instead.
    pub(crate) fn travelling_program(&self, req: &ScanRequest) -> SqlResult<Bytes> {
        Ok(match &req.program {
            Some(program) if !self.has_buffered_rows(req)? => program.bytes().clone(),
            Some(_) | None => Bytes::new(),
        })
    }

    /// Records a page that was read from storage, and lays the buffered writes over it. Returns
    /// `None` if the read timestamp has moved and the page must be read again.
    pub(crate) fn accept_page(
        &self,
        req: &ScanRequest,
        (page, clipped, read_ts): (pb::ScanResponse, Span, Timestamp),
    ) -> Result<Option<ScanPage>, SqlError> {
        let (covered, mut resume) = progress(req, &clipped, &page);
        if !self.remember(read_ts, |reads| reads.add_span(covered.clone())) {
            return Ok(None);
        }
        self.current.behind.lock().keep(page.behind, read_ts);
        let rows_read = page.rows_read;
        self.counters.rows_read.fetch_add(rows_read, Ordering::Relaxed);
        let rows = page.rows.into_iter().map(|row| (row.key, row.value)).collect();
        if !self.has_buffered_rows(req)? {
            let output = req.program.is_some().then_some(page.output);
            let rows_cached = page.rows_cached;
            return Ok(Some(ScanPage { rows, output, resume, rows_read, rows_cached }));
        }
        let rows_max = req.rows_max.and_then(|rows| usize::try_from(rows).ok());
        let order_and_limit = (req.reverse, rows_max.unwrap_or(usize::MAX).max(1));
        let (rows, is_cut) =
            self.written(|written| written.overlay(rows, &covered, order_and_limit))?;
        if let Some((last, _)) = rows.last().filter(|_| is_cut) {
            resume = Some(match req.reverse {
                true => Span::new(req.span.start.clone(), last.clone()),
                false => Span::new(next_key(last), req.span.end.clone()),
            });
        }
        self.with_program(req, ScanPage { rows, resume, rows_read, ..Default::default() }).map(Some)
    }

    /// Runs a scan's program, if it has one, over a page of rows.
    pub(crate) fn with_program(&self, req: &ScanRequest, page: ScanPage) -> SqlResult<ScanPage> {
        let Some(program) = &req.program else { return Ok(page) };
        let (output, go_on) = self.kv.sql.run_program(program, &page.rows)?;
        let resume = page.resume.filter(|_| go_on);
        Ok(ScanPage { rows: Vec::new(), output: Some(output), resume, ..page })
    }

    /// [`Self::stored_values`] for one key, boxed because such a read may itself need it.
    pub(crate) fn stored_value(
        &self,
        key: Bytes,
    ) -> BoxFuture<'_, Result<Option<Bytes>, SqlError>> {
        Box::pin(async move { Ok(self.stored_values(&[key]).await?.pop().flatten()) })
    }

    /// The request for some keys of the range that holds `first`.
    pub(super) fn read_request(
        &self,
        first: &Bytes,
        keys: Vec<Bytes>,
        (read_ts, uncertain_upto): (Timestamp, Timestamp),
    ) -> Outgoing {
        let read = pb::ReadRequest {
            txn_id: self.id.to_bytes(),
            read_ts: read_ts.0,
            uncertain_upto: uncertain_upto.0,
            keys,
            pushed: self.pushed_beyond(read_ts),
            entry_layout: self.current.behind.lock().layout_of(first),
            ..pb::ReadRequest::default()
        };
        Outgoing { key: first.clone(), body: range_request::Body::Read(read) }
    }

    /// Reads keys that are not in the buffer, all at one timestamp, and records the reads.
    pub(super) async fn stored_values(&self, keys: &[Bytes]) -> SqlResult<Vec<Option<Bytes>>> {
        self.first_stored_values(keys, false).await
    }

    /// With `may_stop`, the last keys are left out if the rows are too large for one round.
    async fn first_stored_values(
        &self,
        mut keys: &[Bytes],
        may_stop: bool,
    ) -> SqlResult<Vec<Option<Bytes>>> {
        self.snapshot.may_be_read().await?;
        let mut started = self.kv.clock().monotonic();
        let mut values: Vec<Option<Option<Bytes>>> = vec![None; keys.len()];
        keys.iter().for_each(|key| self.counters.sample.note(key));
        let mut changed = Vec::new();
        let mut read_at = Timestamp::ZERO;
        let mut meter = Meter::default();
        loop {
            let (read_ts, uncertain_upto) = self.timestamps();
            if read_at != read_ts {
                // What was read at an older timestamp is not shown unchanged: read it again.
                changed.clear();
                let mut behind = self.current.behind.lock();
                for (key, value) in keys.iter().zip(&mut values) {
                    let row = behind.take(key, read_ts);
                    changed.extend(row.as_ref().filter(|row| row.changed).map(|_| key.clone()));
                    *value = row.map(|row| row.present.then_some(row.value));
                }
                read_at = read_ts;
            }
            let missing: Vec<usize> =
                values.iter().enumerate().filter(|(_, v)| v.is_none()).map(|(i, _)| i).collect();
            if missing.is_empty() {
                if self.remember(read_ts, |reads| reads.add_keys(keys.iter().cloned())) {
                    self.snapshot.times.lock().changed.extend(changed);
                    return Ok(values.into_iter().map(Option::flatten).collect());
                }
                continue;
            }
            let bytes_for_key = READ_ROUND_BYTES.div_ceil(missing.len());
            let groups = self.kv.group_keys(keys, missing).await?;
            let request = |(first, members): &(Bytes, Vec<usize>)| {
                let keys = members.iter().map(|i| keys[*i].clone()).collect();
                let mut request = self.read_request(first, keys, (read_ts, uncertain_upto));
                if let range_request::Body::Read(read) = &mut request.body {
                    read.bytes_max = (bytes_for_key * members.len()) as u64;
                }
                request
            };
            let answers = self.read_round(groups.iter().map(request).collect()).await?;
            let mut is_cut = false;
            let bytes_before = meter.bytes;
            let mut failures = Vec::new();
            for ((_, members), answer) in groups.into_iter().zip(answers) {
                match answer {
                    Ok(range_response::Body::Read(read))
                        if (1..=members.len()).contains(&read.values.len()) =>
                    {
                        is_cut |= read.values.len() < members.len();
                        self.current.behind.lock().keep(read.behind, read_ts);
                        for (i, mut value) in members.into_iter().zip(read.values) {
                            meter.charge(&mut value.value)?;
                            if value.changed {
                                changed.push(keys[i].clone());
                            }
                            values[i] = Some(value.present.then_some(value.value));
                        }
                    }
                    Ok(_) => return Err(SqlError::internal("a read was answered wrongly")),
                    Err(failure) => failures.push(failure),
                }
            }
            if is_cut || meter.bytes - bytes_before > READ_ROUND_BYTES {
                started = self.kv.clock().monotonic();
                // A node refuses what does not fit into its reply, which needs no pause.
                failures.retain(|failure| !failure.curable());
                if may_stop && values.contains(&None) {
                    values.truncate(fitting(&values));
                    keys = &keys[..values.len()];
                }
            }
            for failure in failures {
                Box::pin(self.handle_failure(failure)).await?;
            }
            self.check_timeout(started, "reading")?;
        }
    }

    /// What the transaction has written to some keys, or with `may_stop` to the first of them.
    fn buffered_values(
        &self,
        keys: &[Bytes],
        may_stop: bool,
    ) -> SqlResult<Vec<Option<Option<Bytes>>>> {
        self.written(|written| {
            let mut values = Vec::with_capacity(keys.len());
            let mut meter = Meter::default();
            for key in keys {
                let mut value = written.get(key)?;
                if let Some(Some(row)) = &mut value {
                    meter.charge(row)?;
                }
                values.push(value);
                if may_stop && meter.bytes >= READ_ROUND_BYTES {
                    break;
                }
            }
            Ok(values)
        })
    }

    /// [`KvTxn::get`], or with `may_stop` [`KvTxn::get_first`].
    async fn values_of(&self, keys: Vec<Bytes>, may_stop: bool) -> SqlResult<Vec<Option<Bytes>>> {
        let mut values = Vec::new();
        if keys.is_empty() || self.try_get(&keys, &mut values) {
            return Ok(values);
        }
        let mut buffered = self.buffered_values(&keys, may_stop)?;
        for (key, value) in keys.iter().zip(&mut buffered) {
            if value.is_none() && self.locks.is_unshared(key) {
                *value = Some(None);
            }
        }
        let stored: Vec<Bytes> = keys
            .iter()
            .zip(&buffered)
            .filter(|(_, buffered)| buffered.is_none())
            .map(|(k, _)| k.clone())
            .collect();
        if !stored.is_empty() {
            let values = Box::pin(self.first_stored_values(&stored, may_stop)).await?;
            self.counters.rows_read.fetch_add(values.len() as u64, Ordering::Relaxed);
            for (slot, value) in buffered.iter_mut().filter(|slot| slot.is_none()).zip(values) {
                *slot = Some(value);
            }
        }
        Ok(buffered.into_iter().map_while(|slot| slot).collect())
    }
}

#[async_trait]
impl KvTxn for Txn {
    async fn transaction_id(&self, assigns: bool) -> SqlResult<Option<u64>> {
        match assigns || self.has_writes() {
            true => self.id_for_sql().await.map(Some),
            false => Ok(self.assigned_id()),
        }
    }

    async fn ended_transactions(&self) -> SqlResult<transactions::Snapshot> {
        self.snapshot_of_ids().await
    }

    async fn exported_timestamp(&self) -> SqlResult<u64> {
        self.fix_snapshot().await?;
        Ok(self.read_ts().0)
    }

    async fn transaction_status(&self, id: u64) -> SqlResult<Option<&'static str>> {
        Ok(self.status_of_id(id).await?.map(crate::tokens::TokenStatus::word))
    }

    fn try_get(&self, keys: &[Bytes], values: &mut Vec<Option<Bytes>>) -> bool {
        let count = values.len();
        let is_copied = keys.first().is_some_and(|key| self.is_copied(key));
        let read = if is_copied { Self::get_copied } else { Self::get_locally };
        let is_read = !self.is_assuming() && read(self, keys, values).is_some();
        values.truncate(if is_read { usize::MAX } else { count });
        is_read
    }

    async fn get(&self, keys: Vec<Bytes>) -> Result<Vec<Option<Bytes>>, SqlError> {
        self.values_of(keys, false).await
    }

    async fn get_first(&self, keys: Vec<Bytes>) -> SqlResult<Vec<Option<Bytes>>> {
        self.values_of(keys, true).await
    }

    async fn get_constants(&self, keys: Vec<Bytes>) -> SqlResult<Vec<Option<Bytes>>> {
        let values = Self::begin(self.kv.clone(), true).get(keys.clone()).await?;
        // They may have been dropped since the snapshot.
        if values.contains(&None) { self.get(keys).await } else { Ok(values) }
    }

    fn expect_rows(&self, key: &Bytes, entry_layout: &dyn Fn() -> Bytes) {
        if self.is_remote(key) {
            self.current.behind.lock().expect(key, entry_layout);
        }
    }

    fn try_get_locked(&self, key: &Bytes, how: RowLock) -> Option<Option<Bytes>> {
        self.read_and_lock_locally(key, how)
    }

    fn try_scan(&self, req: &ScanRequest) -> Option<ScanPage> {
        if req.span.is_empty() {
            return Some(ScanPage::default());
        }
        self.scan_copy(req).ok()?.or_else(|| self.scan_locally(req))
    }

    async fn scan(&self, req: ScanRequest) -> Result<ScanPage, SqlError> {
        if req.span.is_empty() {
            return Ok(ScanPage::default());
        }
        if let Some(page) = self.scan_copy(&req)? {
            return Ok(page);
        }
        let program = self.travelling_program(&req)?;
        let started = self.kv.clock().monotonic();
        loop {
            if let Some(stored) = self.stored_page(&req, program.clone(), Past::default()).await?
                && let Some(page) = self.accept_page(&req, stored)?
            {
                return Ok(page);
            }
            self.check_timeout(started, "scanning")?;
        }
    }

    async fn scan_each(self: Arc<Self>, scans: Vec<ScanRequest>) -> Vec<SqlResult<ScanPage>> {
        if scans.iter().all(|scan| self.is_copied(&scan.span.start)) {
            return futures::future::join_all(scans.into_iter().map(|request| self.scan(request)))
                .await;
        }
        if scans.iter().any(|scan| scan.rows_max.is_none()) {
            return self.scan_in_parallel(scans).await;
        }
        let count = scans.len();
        match self.scan_in_one_round(scans).await {
            Ok(pages) => pages.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error); count],
        }
    }

    fn cores_for(&self, key: &Bytes) -> usize {
        if self.is_remote(key) { 1 } else { runtime::cores() }
    }

    fn on_any_core(&self, reads: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        let task = AbortOnDropHandle::new(runtime::spawn_in_trace(reads));
        Box::pin(async move { drop(task.await) })
    }

    async fn shares_of(
        &self,
        span: Span,
        reverse: bool,
        most: usize,
    ) -> SqlResult<(Vec<Span>, Option<Span>)> {
        self.kv.shares_of(span, reverse, most).await
    }

    async fn share(&self, spans: &[Span]) -> SqlResult<Option<SharedSnapshot>> {
        self.share_spans(spans).await
    }

    fn accept_shared(&self, spans: &[Span], read_ts: Timestamp) -> SqlResult<bool> {
        self.accept_spans(spans, read_ts)
    }

    async fn pass_uncertainty(&self) -> SqlResult<bool> {
        Ok(self.snapshot.past.is_none() && self.move_to_now().await?)
    }

    fn count_shared_rows(&self, rows: u64) {
        self.counters.rows_read.fetch_add(rows, Ordering::Relaxed);
    }

    fn write(&self, op: WriteOp) -> Result<(), SqlError> {
        self.write_all(&mut std::iter::once(op))
    }

    fn write_all(&self, ops: &mut dyn Iterator<Item = WriteOp>) -> Result<(), SqlError> {
        let mut state = self.state.lock();
        match state.is_loading() {
            true => self.write_run(&mut state, ops.collect()),
            false => self.write_each(&mut state, ops),
        }
    }

    fn mark(&self) -> Mark {
        let mut state = self.state.lock();
        Mark { command: state.buffer.mark(), checks: state.locked.count() }
    }

    /// The reads since the mark remain tracked.
    fn roll_back(&self, mark: Mark) {
        let mut state = self.state.lock();
        state.buffer.roll_back(mark.command);
        state.locked.truncate(mark.checks);
    }

    fn release(&self, mark: Mark) {
        self.state.lock().buffer.release(mark.command);
    }

    fn view(&self) -> Arc<dyn KvTxn> {
        Arc::new(self.snapshot_of_writes())
    }

    fn live(&self) -> Arc<dyn KvTxn> {
        Arc::new(self.duplicate())
    }

    async fn expect_cursor(&self) -> SqlResult<()> {
        // A forwarded statement is given back when it opens a cursor.
        match self.takes_snapshot() && !self.locks.is_borrowed() {
            true => self.prepare_certain_snapshot().await,
            false => Ok(()),
        }
    }

    fn nested(&self) -> Arc<dyn KvTxn> {
        self.keep_all_locks();
        self.state.lock().grants.iter().for_each(|grants| grants.include_writes());
        Arc::new(self.statement(self.current.info.clone()))
    }

    fn restarted(&self) -> Option<Arc<dyn KvTxn>> {
        Some(Arc::new(self.again()?))
    }

    fn inserted_value(&self, key: &[u8]) -> SqlResult<Option<Bytes>> {
        let is_new = self.state.lock().buffer.is_new(key)?;
        if is_new { self.written_value(key) } else { Ok(None) }
    }

    fn has_deleted(&self, key: &[u8]) -> SqlResult<bool> {
        let state = self.state.lock();
        Ok(state.buffer.written().get(key)? == Some(None) && !state.buffer.is_new(key)?)
    }

    fn last_written_key(&self, span: &Span) -> SqlResult<Option<Bytes>> {
        self.state.lock().buffer.written().last_key(span)
    }

    fn written_value(&self, key: &[u8]) -> SqlResult<Option<Bytes>> {
        Ok(self.state.lock().buffer.written().get(key)?.flatten())
    }

    fn is_written_since(&self, key: &[u8]) -> SqlResult<bool> {
        let is_written = |view| self.state.lock().buffer.is_written_since(key, view);
        self.frozen.as_ref().map_or(Ok(false), is_written)
    }

    fn will_write(&self, bytes: usize) -> Result<(), SqlError> {
        self.state.lock().charge(bytes)
    }

    async fn lock(&self, keys: Vec<Bytes>, how: RowLock) -> Result<BTreeSet<Bytes>, SqlError> {
        let read_at = self.read_ts();
        let keys: Vec<Bytes> = {
            let state = self.state.lock();
            // No other transaction can lock a row that this one has inserted.
            let stored =
                keys.into_iter().map(|key| Ok((!state.buffer.is_new(&key)?).then_some(key)));
            stored.filter_map(SqlResult::transpose).collect::<SqlResult<_>>()?
        };
        if how.for_write && self.assume_locked(&keys, how.strength) {
            return Ok(BTreeSet::new());
        }
        let is_reference = how.strength == LockStrength::KeyShare;
        // READ COMMITTED reads a changed row again, because it may no longer match.
        let purpose = match is_reference && !self.takes_snapshot() {
            true => pb::LockPurpose::Referencing,
            false => pb::LockPurpose::Rows,
        };
        let (locked, waited) = self.lock_for(&keys, how, (purpose, read_at)).await?;
        self.current.note_locked(keys.iter().cloned());
        if let Some(row) = &locked.changed {
            Box::pin(self.overtaken(locked.newest, row, waited)).await?;
        }
        if !how.for_write {
            let mut state = self.state.lock();
            let kept = keys.into_iter().filter(|key| !locked.skipped.contains(key));
            // Only a session's locks may guard other rows than their own.
            let owner = Some(self.locks.id()).filter(|_| state.grants.is_some());
            kept.for_each(|key| match owner {
                _ if is_reference => state.locked.add_present(key, read_at),
                Some(owner) => state.locked.add_held(key, read_at, owner),
                None => state.locked.add(key, read_at),
            });
            state.charge(0)?;
        }
        if how.for_write {
            self.note_write();
        } else if !is_reference {
            self.note_grant();
        }
        Ok(locked.skipped)
    }

    async fn claim(&self, keys: Vec<Bytes>, addition: Addition) -> SqlResult<Vec<Option<Bytes>>> {
        if addition == Addition::Insert
            && (self.assume_free(&keys)?
                || self.count_as_load(&keys) && Box::pin(self.are_not_stored(&keys)).await?)
        {
            // The end of the pipeline or the commit tests these keys.
            let values = self.buffered_values(&keys, false)?;
            return Ok(values.into_iter().map(Option::flatten).collect());
        }
        match self.locks_before_writing() && !keys.is_empty() {
            true => self.claim_keys(keys, addition).await,
            false => self.get(keys).await,
        }
    }

    async fn get_to_lock(&self, key: Bytes, how: RowLock) -> SqlResult<Option<Bytes>> {
        match self.is_assuming() {
            true => Box::pin(self.read_with_later_rows(key)).await,
            false => self.read_and_lock(key, how).await,
        }
    }

    async fn claim_with_parents(&self, keys: &[Bytes], parents: &[Bytes]) -> SqlResult<bool> {
        let parents: Vec<Bytes> =
            parents.iter().filter(|parent| !self.is_copied(parent)).cloned().collect();
        Ok(!self.is_assuming() && self.lock_with_parents(keys, &parents).await?)
    }

    async fn reference(&self, keys: Vec<Bytes>) -> SqlResult<Vec<bool>> {
        // A parent in a frozen table needs no lock. The commit still checks it (rule K1).
        let mut copied = Vec::new();
        if self.get_copied(&keys, &mut copied).is_some() {
            return Ok(copied.iter().map(Option::is_some).collect());
        }
        match self.assume_present(&keys)? {
            Some(present) => Ok(present),
            None => self.reference_keys(keys).await,
        }
    }

    fn latest(&self) -> Option<Arc<dyn KvTxn>> {
        let is_later = self.takes_snapshot() && self.locks_before_writing() && !self.sees_now;
        is_later.then(|| {
            let current = self.current.clone();
            Arc::new(Self { current, sees_now: false, ..self.seeing_now() }) as Arc<dyn KvTxn>
        })
    }

    fn keep(&self, span: Span) -> Result<(), SqlError> {
        let read_at = self.read_ts();
        let mut state = self.state.lock();
        state.locked.add_span(span.start, span.end, read_at);
        state.charge(0)
    }

    fn keep_present(&self, key: Bytes) -> Result<(), SqlError> {
        let read_at = self.read_ts();
        let mut state = self.state.lock();
        if state.locked.count() < state.checks_in_memory {
            state.locked.add_present(key, read_at);
        } else if state.buffer.written().get(&key)?.is_none() {
            // A key that is written is tested anyway (rule P14), and may have no committed row.
            let in_memory = state.checks_in_memory;
            state.locked.add_parent(key, read_at, in_memory)?;
        }
        state.charge(0)
    }

    fn locks_before_writing(&self) -> bool {
        self.state.lock().locking
    }

    fn lock_before_writing(&self) {
        self.state.lock().locking = true;
    }

    fn read_ts(&self) -> Timestamp {
        self.snapshot.times.lock().read_ts
    }

    fn checks_at_commit(&self) -> bool {
        let state = self.state.lock();
        !state.in_block && state.buffer.is_empty()
    }

    fn stats(&self) -> KvStats {
        let Costs { ranges, rpc_rounds, consensus_rounds, rows_read, .. } = self.counters.costs();
        KvStats { ranges, rpc_rounds, consensus_rounds, rows_read }
    }
}
