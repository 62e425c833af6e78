//! The pages of a scan, in its order. A long scan reads several parts of its span at a time,
//! and a scan of many small ranges asks each node once for many of them.
//!
//! The distribution of rows in a span is unknown. The keys that the last page covered predict how
//! far the next ones reach; a wrong guess costs time and changes no row.
//!
//! # Invariants
//! * The pages returned, and the parts after it, cover the spans once, without gaps and in order.
//! * Nothing is read between two calls: an idle scan does not touch its transaction.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::kv::{KvTxn, ScanPage, ScanRequest, Span};
use quorate_types::error::SqlResult;

use super::distance::Distance;
use super::reads::SPANS_PER_ROUND;
use crate::plan::Scan;

/// The rows that are read at first of each span among many.
const FIRST_ROWS: u64 = Scan::FIRST_ROWS_MAX;

/// Rows from which on a scan is long.
pub(super) const LONG: u64 = if cfg!(test) { 150 } else { 40_000 };

/// Parts that are read concurrently.
const PARTS: usize = 4;
/// No further parts are read while this many wait for an earlier one.
const PARTS_MAX: usize = 3 * PARTS;

/// A page with fewer rows is short, unless it has all that were asked for.
const SHORT_ROWS: u64 = 2_000;
/// After so many short pages, a scan reads several ranges at a time.
const SHORT_PAGES_MIN: u64 = 3;
/// The most rows of one round over many ranges.
const ROUND_ROWS: u64 = 32_000;

enum Part {
    /// A span of which nothing has been read.
    New(Span),
    /// The rest of a span.
    Unread(Span),
    /// A page that was read. An error is returned only when its rows are needed.
    Read(SqlResult<ScanPage>),
}

/// What is left of a scan.
pub struct Pages {
    parts: VecDeque<Part>,
    rows_read: u64,
    /// How far the last full page has reached, a little less.
    stride: Option<Distance>,
    /// The pages since the last one that was not short, and their rows.
    short: (u64, u64),
}

impl Pages {
    /// The pages of these spans, in order.
    pub fn new(spans: Vec<Span>) -> Self {
        Self {
            parts: spans.into_iter().map(Part::New).collect(),
            rows_read: 0,
            stride: None,
            short: (0, 0),
        }
    }

    /// Whether a page may follow.
    pub fn has_more(&self) -> bool {
        !self.parts.is_empty()
    }

    /// The next page; `None` at the end. `request` builds the request for a span. With `ahead`,
    /// rows after the page may be read too.
    pub async fn next(
        &mut self,
        txn: &Arc<dyn KvTxn>,
        request: impl Fn(Span) -> ScanRequest,
        ahead: bool,
    ) -> SqlResult<Option<ScanPage>> {
        if let (Some(Part::New(_)), Some(Part::New(_))) = (self.parts.front(), self.parts.get(1)) {
            Box::pin(self.begin_many(txn, &request)).await;
        }
        let span = match self.parts.pop_front() {
            None => return Ok(None),
            Some(Part::Read(page)) => return page.map(|page| Some(self.with_following(page))),
            Some(Part::Unread(span)) if self.short.0 >= SHORT_PAGES_MIN => {
                match Box::pin(self.over_ranges(txn, request(span.clone()))).await? {
                    Some(page) => return Ok(Some(self.with_following(page))),
                    None => span,
                }
            }
            Some(Part::New(span) | Part::Unread(span)) => span,
        };
        let cuts = ahead && self.rows_read >= LONG && self.parts.len() < PARTS_MAX;
        if let Some(stride) = self.stride.as_ref().filter(|_| cuts) {
            let scans = cut(span, stride).into_iter().map(request).collect();
            return Box::pin(self.side_by_side(txn, scans)).await;
        }
        let start = span.start.clone();
        let scan = request(span);
        let rows_max = scan.rows_max.unwrap_or(u64::MAX);
        let mut page = txn.scan(scan).await?;
        self.count_short(&page, rows_max);
        self.note(ahead.then_some(&start), &mut page);
        Ok(Some(page))
    }

    /// Counts a page that has probably ended with its range.
    fn count_short(&mut self, page: &ScanPage, rows_max: u64) {
        let (pages, rows) = self.short;
        self.short = match page.rows_read < rows_max.min(SHORT_ROWS) {
            true => (pages + 1, rows + page.rows_read),
            false => (0, 0),
        };
    }

    /// Reads a page of each of the next ranges in one round, and returns the first; `None` if the
    /// span is in one range. A round at most quadruples the ranges that were short.
    async fn over_ranges(
        &mut self,
        txn: &Arc<dyn KvTxn>,
        scan: ScanRequest,
    ) -> SqlResult<Option<ScanPage>> {
        let (pages, rows) = self.short;
        let rows_max = (4 * rows / pages).max(FIRST_ROWS).min(scan.rows_max.unwrap_or(u64::MAX));
        let most = (3 * pages).min(ROUND_ROWS / rows_max.max(1)).clamp(1, SPANS_PER_ROUND as u64);
        let (shares, rest) = txn.shares_of(scan.span.clone(), scan.reverse, most as usize).await?;
        if shares.len() < 2 {
            return Ok(None);
        }
        let request = |span| ScanRequest { span, rows_max: Some(rows_max), ..scan.clone() };
        let read = Arc::clone(txn).scan_each(shares.into_iter().map(request).collect()).await;
        read.iter().flatten().for_each(|page| self.count_short(page, rows_max));
        rest.into_iter().for_each(|rest| self.parts.push_front(Part::Unread(rest)));
        for mut page in read.into_iter().rev() {
            page.iter_mut().for_each(|page| self.note(None, page));
            self.parts.push_front(Part::Read(page));
        }
        self.first_read()
    }

    /// Reads the first rows of many new spans in one round.
    async fn begin_many(&mut self, txn: &Arc<dyn KvTxn>, request: &impl Fn(Span) -> ScanRequest) {
        let (mut scans, mut most) = (Vec::new(), SPANS_PER_ROUND as u64);
        while (scans.len() as u64) < most
            && let Some(Part::New(span)) =
                self.parts.pop_front_if(|part| matches!(part, Part::New(_)))
        {
            let scan = request(span);
            let rows = scan.rows_max.unwrap_or(u64::MAX);
            most = most.min(rows);
            scans.push(ScanRequest { rows_max: Some(rows.min(FIRST_ROWS)), ..scan });
        }
        for mut page in Arc::clone(txn).scan_each(scans).await.into_iter().rev() {
            page.iter_mut().for_each(|page| self.note(None, page));
            self.parts.push_front(Part::Read(page));
        }
    }

    /// A short page of rows together with those that have been read after it.
    fn with_following(&mut self, mut page: ScanPage) -> ScanPage {
        let is_short = |page: &ScanPage| page.output.is_none() && page.rows_read <= FIRST_ROWS;
        let joins = is_short(&page);
        while let Some(Part::Read(Ok(next))) = self
            .parts
            .pop_front_if(|part| joins && matches!(part, Part::Read(Ok(read)) if is_short(read)))
        {
            page.rows.extend(next.rows);
            page.rows_read += next.rows_read;
        }
        page
    }

    /// Reads a page of each part, and returns the first.
    async fn side_by_side(
        &mut self,
        txn: &Arc<dyn KvTxn>,
        scans: Vec<ScanRequest>,
    ) -> SqlResult<Option<ScanPage>> {
        let starts: Vec<Bytes> = scans.iter().map(|scan| scan.span.start.clone()).collect();
        let pages = Arc::clone(txn).scan_each(scans).await;
        for (start, mut page) in starts.iter().zip(pages).rev() {
            if let Ok(page) = &mut page {
                self.note(Some(start), page);
            }
            self.parts.push_front(Part::Read(page));
        }
        self.first_read()
    }

    /// Takes the page that has just been put first.
    fn first_read(&mut self) -> SqlResult<Option<ScanPage>> {
        match self.parts.pop_front() {
            Some(Part::Read(page)) => page.map(Some),
            Some(Part::New(_) | Part::Unread(_)) | None => {
                unreachable!("a span has a part at least")
            }
        }
    }

    /// Queues the rest of a page's span. A page that began at a known key also updates the stride.
    fn note(&mut self, start: Option<&Bytes>, page: &mut ScanPage) {
        self.rows_read += page.rows_read;
        let Some(rest) = page.resume.take().filter(|rest| !rest.is_empty()) else { return };
        if let Some(start) = start.filter(|_| self.rows_read >= LONG) {
            self.stride = Some(Distance::between(start, &rest.start).shortened());
        }
        self.parts.push_front(Part::Unread(rest));
    }
}

/// The parts of a span: all but the last reach as far as `stride`.
fn cut(span: Span, stride: &Distance) -> Vec<Span> {
    let Span { mut start, end } = span;
    let mut parts = Vec::with_capacity(PARTS);
    while parts.len() + 1 < PARTS
        && let Some(next) = stride.after(&start).filter(|next| start < *next && *next < end)
    {
        parts.push(Span { start: std::mem::replace(&mut start, next.clone()), end: next });
    }
    parts.push(Span { start, end });
    parts
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use futures::executor::block_on;
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;
    use quorate_catalog::kv::{Mark, RowLock, WriteOp};

    use super::*;

    /// Keys that can only be scanned, a hundred at a time.
    #[derive(Debug)]
    struct Keys(BTreeSet<Bytes>);

    #[async_trait::async_trait]
    impl KvTxn for Keys {
        async fn scan(&self, ScanRequest { span, .. }: ScanRequest) -> SqlResult<ScanPage> {
            let mut keys = self.0.range(span.start..span.end.clone()).cloned();
            let rows: Vec<_> = keys.by_ref().take(100).map(|key| (key, Bytes::new())).collect();
            let resume = keys.next().map(|start| Span { start, end: span.end });
            Ok(ScanPage { rows_read: rows.len() as u64, rows, resume, ..Default::default() })
        }

        async fn get(&self, _: Vec<Bytes>) -> SqlResult<Vec<Option<Bytes>>> {
            unreachable!("pages are scanned")
        }

        fn write(&self, _: WriteOp) -> SqlResult<()> {
            unreachable!("pages are scanned")
        }

        async fn lock(&self, _: Vec<Bytes>, _: RowLock) -> SqlResult<BTreeSet<Bytes>> {
            unreachable!("pages are scanned")
        }

        fn mark(&self) -> Mark {
            unreachable!("pages are scanned")
        }

        fn roll_back(&self, _: Mark) {
            unreachable!("pages are scanned")
        }

        fn release(&self, _: Mark) {
            unreachable!("pages are scanned")
        }

        fn live(&self) -> Arc<dyn KvTxn> {
            self.view()
        }

        fn is_written_since(&self, _: &[u8]) -> SqlResult<bool> {
            Ok(false)
        }

        fn view(&self) -> Arc<dyn KvTxn> {
            unreachable!("pages are scanned")
        }

        fn read_ts(&self) -> quorate_proto::Timestamp {
            quorate_proto::Timestamp::ZERO
        }
    }

    #[test]
    fn parts_reach_a_little_less_far_than_a_page_did() {
        let stride = Distance::between(&[1, 0xF0], &[2, 0x90]).shortened();
        let parts = cut(Span::new(vec![2, 0x90], vec![4]), &stride);
        let starts: Vec<&[u8]> = parts.iter().map(|part| &part.start[..]).collect();
        assert_eq!(starts, [[2, 0x90], [3, 0x26], [3, 0xBC]]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn each_row_comes_once_and_in_order_however_keys_lie(
            keys in btree_set(vec(prop_oneof![0u8..4, any::<u8>()], 1..5), 0..1_200),
        ) {
            let stored = keys.iter().cloned().map(Bytes::from).collect();
            let txn: Arc<dyn KvTxn> = Arc::new(Keys(stored));
            let mut pages = Pages::new(vec![Span::new("", vec![0xFF; 5])]);
            let mut read = Vec::new();
            while let Some(page) = block_on(pages.next(&txn, ScanRequest::all, true)).unwrap() {
                read.extend(page.rows.into_iter().map(|(key, _)| key.to_vec()));
                prop_assert!(pages.parts.len() < PARTS_MAX + 2 * PARTS);
            }
            prop_assert_eq!(read, Vec::from_iter(keys));
        }
    }
}
