//! Pages of scans: which part of a span a range can answer, and what is left after a page.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use parking_lot::Mutex;
use quorate_catalog::kv::{KvTxn as _, ScanPage, ScanRequest, Span};
use quorate_proto::pb::range_error::Kind;
use quorate_proto::pb::{range_request, range_response};
use quorate_proto::{Timestamp, pb};
use quorate_txn::keys::next_key;
use quorate_types::error::{SqlError, SqlState};
use tokio_util::task::AbortOnDropHandle;

use super::sender::{Failure, Outgoing};
use super::txn::Txn;
use crate::meter::Meter;
use crate::prepared::names::holder_of;
use crate::{KvClient, runtime};

/// The approximate size limit of a page.
const PAGE_BYTES: u64 = 1 << 20;
/// The same for all pages that are read in one round.
const ROUND_BYTES: u64 = 4 << 20;
/// So many scans of a round are repeated at once. After elections, thousands may have to be.
const REPEATED_AT_ONCE: usize = 32;

/// Charges the rows of a page. Each page of a round has a row, however large that is.
fn metered(mut page: ScanPage, meter: &Mutex<Meter>) -> Result<ScanPage, SqlError> {
    let mut meter = meter.lock();
    page.rows.iter_mut().try_for_each(|(_, row)| meter.charge(row))?;
    Ok(page)
}

/// The history that a page includes, for backups; none if both timestamps are zero.
#[derive(Debug, Clone, Copy, Default)]
pub struct Past {
    /// Rows unchanged since this timestamp may be omitted, and deleted keys are listed.
    pub changes_after: Timestamp,
    /// All versions since this timestamp are included.
    pub history_after: Timestamp,
}

/// The part of the span that lies in the range.
pub fn clip(span: &Span, range: &pb::RangeDescriptor) -> Span {
    let start = span.start.clone().max(range.start.clone());
    let ends_later = !range.end.is_empty() && range.end < span.end;
    let end = if ends_later { range.end.clone() } else { span.end.clone() };
    Span { start, end }
}

/// The span that a page covers, and the rest of the whole span.
pub fn progress(
    req: &ScanRequest,
    clipped: &Span,
    page: &pb::ScanResponse,
) -> (Span, Option<Span>) {
    let whole = &req.span;
    let (covered, left) = match (req.reverse, page.done) {
        (false, true) => (clipped.clone(), Span::new(clipped.end.clone(), whole.end.clone())),
        (false, false) => (
            Span::new(clipped.start.clone(), page.resume.clone()),
            Span::new(page.resume.clone(), whole.end.clone()),
        ),
        (true, true) => (clipped.clone(), Span::new(whole.start.clone(), clipped.start.clone())),
        (true, false) => (
            Span::new(page.resume.clone(), clipped.end.clone()),
            Span::new(whole.start.clone(), page.resume.clone()),
        ),
    };
    let left = (!left.is_empty()).then_some(left);
    (covered, left)
}

/// The request for the rows of a part of a scan's span, by no transaction.
pub fn rows_request(
    req: &ScanRequest,
    clipped: &Span,
    (read_ts, uncertain_upto): (Timestamp, Timestamp),
    bytes_max: u64,
) -> pb::ScanRequest {
    pb::ScanRequest {
        read_ts: read_ts.0,
        uncertain_upto: uncertain_upto.0,
        start: clipped.start.clone(),
        end: clipped.end.clone(),
        reverse: req.reverse,
        rows_max: req.rows_max.unwrap_or(0),
        bytes_max,
        ..pb::ScanRequest::default()
    }
}

impl KvClient {
    /// The shares that the first `most` ranges have of a span, or the last with `reverse`, and the
    /// rest of the span.
    ///
    /// # Errors
    /// A range cannot be located.
    pub async fn shares_of(
        &self,
        mut rest: Span,
        reverse: bool,
        most: usize,
    ) -> Result<(Vec<Span>, Option<Span>), SqlError> {
        let (sender, mut shares) = (self.sender(), Vec::new());
        while shares.len() < most && !rest.is_empty() {
            let route = match reverse {
                true => sender.route_before(&rest.end).await,
                false => sender.route(&rest.start).await,
            };
            let share = clip(&rest, &route.map_err(|e| self.read_error(e))?.range);
            match reverse {
                true => rest.end = share.start.clone(),
                false => rest.start = share.end.clone(),
            }
            shares.push(share);
        }
        Ok((shares, Some(rest).filter(|rest| !rest.is_empty())))
    }
}

impl Txn {
    /// Reads a page of each scan, each in its own task. No task outlives the call.
    pub(super) async fn scan_in_parallel(
        self: Arc<Self>,
        scans: Vec<ScanRequest>,
    ) -> Vec<Result<ScanPage, SqlError>> {
        let tasks = scans.into_iter().map(|scan| {
            let txn = Arc::clone(&self);
            AbortOnDropHandle::new(runtime::spawn_in_trace(async move {
                // Let the runtime poll sockets before all threads are busy.
                tokio::task::yield_now().await;
                txn.scan(scan).await
            }))
        });
        let broke = |error| Err(SqlError::internal(format!("a scan broke down: {error}")));
        join_all(tasks).await.into_iter().map(|page| page.unwrap_or_else(broke)).collect()
    }

    /// Reads a short page of each scan in one round, which makes one call to each node. A scan that
    /// meets an obstacle is repeated alone.
    pub(super) async fn scan_in_one_round(
        &self,
        scans: Vec<ScanRequest>,
    ) -> Result<Vec<ScanPage>, SqlError> {
        let bytes_max = (ROUND_BYTES / scans.len().max(1) as u64).min(PAGE_BYTES);
        let (mut requests, mut asked) = (Vec::new(), Vec::new());
        for scan in &scans {
            if scan.span.is_empty() {
                asked.push(None);
                continue;
            }
            let program = self.travelling_program(scan)?;
            let (request, clipped, read_ts) =
                self.page_request(scan, program, Past::default(), bytes_max).await?;
            requests.push(request);
            asked.push(Some((clipped, read_ts)));
        }
        let answers =
            if requests.is_empty() { Vec::new() } else { self.read_round(requests).await? };
        let (mut answers, mut pages) = (answers.into_iter(), Vec::with_capacity(scans.len()));
        let mut obstructed = Vec::new();
        let meter = Mutex::new(Meter::default());
        for (scan, asked) in scans.into_iter().zip(asked) {
            let page = match asked.and_then(|question| Some((question, answers.next()?))) {
                Some(((clipped, read_ts), Ok(range_response::Body::Scan(page)))) => {
                    self.accept_page(&scan, (page, clipped, read_ts))?
                }
                _ => None,
            };
            if page.is_none() {
                obstructed.push((pages.len(), scan));
            }
            pages.push(page.map(|page| metered(page, &meter)).transpose()?);
        }
        for some in obstructed.chunks(REPEATED_AT_ONCE) {
            let repeats =
                Vec::from_iter(some.iter().map(|(_, scan)| self.scan_metered(scan, &meter)));
            for (page, (place, _)) in try_join_all(repeats).await?.into_iter().zip(some) {
                pages[*place] = Some(page);
            }
        }
        Ok(pages.into_iter().flatten().collect())
    }

    async fn scan_metered(
        &self,
        scan: &ScanRequest,
        meter: &Mutex<Meter>,
    ) -> Result<ScanPage, SqlError> {
        let page = self.scan(scan.clone()).await?;
        metered(page, meter)
    }

    /// Reads a page in ascending order. A row that a prepared transaction has committed without
    /// room to write it (rule S10) is no error: it ends the page, with an empty value.
    ///
    /// # Errors
    /// As for any read.
    pub async fn scan_upto_unwritten(&self, req: ScanRequest) -> Result<ScanPage, SqlError> {
        let refusal = match self.scan(req.clone()).await {
            Err(error) if error.sqlstate == SqlState::DISK_FULL => error,
            page => return page,
        };
        let (request, ..) =
            self.page_request(&req, Bytes::new(), Past::default(), PAGE_BYTES).await?;
        let key = match self.read_round(vec![request]).await?.pop() {
            Some(Err(Failure::Range(pb::RangeError {
                kind: Some(Kind::Locked(lock)), ..
            }))) if holder_of(&lock).is_some() => lock.key,
            _ => return Err(refusal),
        };
        let end = req.span.end.clone();
        let span = Span::new(req.span.start.clone(), key.clone());
        let mut page = self.scan(ScanRequest { span, ..req }).await?;
        let rest = match page.resume.take() {
            Some(rest) => rest.start,
            None if page.rows.is_empty() => {
                page.rows.push((key.clone(), Bytes::new()));
                next_key(&key)
            }
            None => key,
        };
        Ok(ScanPage { resume: Some(Span::new(rest, end)), ..page })
    }

    /// Reads one page of raw rows or program output from storage, and returns it with its read
    /// timestamp. `Ok(None)` asks the caller to restart the page.
    pub(super) async fn stored_page(
        &self,
        req: &ScanRequest,
        program: Bytes,
        past: Past,
    ) -> Result<Option<(pb::ScanResponse, Span, Timestamp)>, SqlError> {
        let (request, clipped, read_ts) = self.page_request(req, program, past, PAGE_BYTES).await?;
        match self.read_round(vec![request]).await?.pop() {
            Some(Ok(range_response::Body::Scan(page))) => Ok(Some((page, clipped, read_ts))),
            Some(Ok(_)) | None => {
                Err(SqlError::internal("a scan was answered with something else"))
            }
            Some(Err(failure)) => {
                Box::pin(self.handle_failure(failure)).await?;
                Ok(None)
            }
        }
    }

    /// The request for the next page of a scan, the span that it asks for, and its read timestamp.
    async fn page_request(
        &self,
        req: &ScanRequest,
        program: Bytes,
        past: Past,
        bytes_max: u64,
    ) -> Result<(Outgoing, Span, Timestamp), SqlError> {
        self.snapshot.may_be_read().await?;
        let (read_ts, uncertain_upto) = self.timestamps();
        let sender = self.kv().sender();
        let route = if req.reverse {
            sender.route_before(&req.span.end).await
        } else {
            sender.route(&req.span.start).await
        };
        let route = route.map_err(|e| self.kv().read_error(e))?;
        let range = route.range;
        let clipped = clip(&req.span, &range);
        self.counters.sample.note(&clipped.start);
        let scan = pb::ScanRequest {
            txn_id: self.id.to_bytes(),
            program,
            changed_after: past.changes_after.0,
            history_after: past.history_after.0,
            pushed: self.pushed_beyond(read_ts),
            entry_layout: self.current.behind.lock().layout_of(&clipped.start),
            ..rows_request(req, &clipped, (read_ts, uncertain_upto), bytes_max)
        };
        let key = if req.reverse { range.start.clone() } else { clipped.start.clone() };
        Ok((Outgoing { key, body: range_request::Body::Scan(scan) }, clipped, read_ts))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn request(reverse: bool) -> ScanRequest {
        ScanRequest { reverse, ..ScanRequest::all(Span::new("b", "y")) }
    }

    fn page(done: bool, resume: &'static str) -> pb::ScanResponse {
        pb::ScanResponse { done, resume: Bytes::from(resume), ..Default::default() }
    }

    #[test]
    fn a_page_covers_what_it_read_and_leaves_the_rest() {
        let range = pb::RangeDescriptor {
            start: Bytes::from("a"),
            end: Bytes::from("m"),
            ..Default::default()
        };
        let clipped = clip(&request(false).span, &range);
        assert_eq!(clipped, Span::new("b", "m"));
        let (covered, left) = progress(&request(false), &clipped, &page(true, ""));
        assert_eq!((covered, left), (Span::new("b", "m"), Some(Span::new("m", "y"))));
        let (covered, left) = progress(&request(false), &clipped, &page(false, "f"));
        assert_eq!((covered, left), (Span::new("b", "f"), Some(Span::new("f", "y"))));
        let (covered, left) = progress(&request(true), &clipped, &page(true, ""));
        assert_eq!((covered, left), (Span::new("b", "m"), None));
        let (covered, left) = progress(&request(true), &clipped, &page(false, "f"));
        assert_eq!((covered, left), (Span::new("f", "m"), Some(Span::new("b", "f"))));
    }
}
