//! Reads an index that is spread over the buckets of a shard group in the order of its columns.
//!
//! # Invariants
//! * Every entry that has not been returned follows all those that have, in the scan's order.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_catalog::kv::{KvTxn, ScanPage, ScanRequest, Span};
use quorate_txn::keys::plain;
use quorate_types::error::SqlResult;

use super::reads::{Pair, SPANS_PER_ROUND};
use crate::plan::Scan;

/// About the most entries that wait for those of other buckets.
const WAITING_MAX: u64 = 16_384;
/// The entries that a bucket is asked for beyond its even share.
const SPARE: u64 = 4;

/// What is left of one bucket.
struct Lane {
    entries: VecDeque<Pair>,
    unread: Option<Span>,
}

/// What is left of a merged scan.
pub(super) struct MergedPages {
    scan: Arc<Scan>,
    /// The plain spans after the one that `lanes` read.
    spans: VecDeque<Span>,
    lanes: Vec<Lane>,
}

impl MergedPages {
    /// For plain spans in the scan's order.
    pub fn new(scan: &Arc<Scan>, spans: Vec<Span>) -> Self {
        Self { scan: Arc::clone(scan), spans: spans.into(), lanes: Vec::new() }
    }

    pub fn has_more(&self) -> bool {
        !self.spans.is_empty() || !self.lanes.is_empty()
    }

    /// The next entries, which may be none.
    pub async fn next(
        &mut self,
        txn: &Arc<dyn KvTxn>,
        rows_max: Option<u64>,
    ) -> SqlResult<Option<ScanPage>> {
        if self.lanes.is_empty() {
            let Some(span) = self.spans.pop_front() else { return Ok(None) };
            let spans = self.scan.table.def.stored_spans(self.scan.access.index, span);
            let lane = |span| Lane { entries: VecDeque::new(), unread: Some(span) };
            self.lanes = spans.into_iter().map(lane).collect();
        }
        let rows_read = self.refill(txn, rows_max.unwrap_or(WAITING_MAX)).await?;
        Ok(Some(ScanPage { rows: self.take_certain(), rows_read, ..ScanPage::default() }))
    }

    /// Reads on in the buckets that have few entries waiting. Returns the number of new entries.
    async fn refill(&mut self, txn: &Arc<dyn KvTxn>, wanted: u64) -> SqlResult<u64> {
        let share = 2 * wanted.min(WAITING_MAX / 2) / self.lanes.len().max(1) as u64;
        let (depth, reverse) = ((share + SPARE).min(wanted.max(1)), self.scan.reverse);
        let is_low =
            |lane: &&mut Lane| lane.unread.is_some() && lane.entries.len() as u64 <= depth / 2;
        let (mut low, mut rows_read) = (Vec::from_iter(self.lanes.iter_mut().filter(is_low)), 0);
        for lanes in low.chunks_mut(SPANS_PER_ROUND) {
            let request =
                |span| ScanRequest { span, reverse, rows_max: Some(depth), program: None };
            let scans =
                lanes.iter_mut().filter_map(|lane| lane.unread.take()).map(request).collect();
            for (lane, page) in lanes.iter_mut().zip(Arc::clone(txn).scan_each(scans).await) {
                let page = page?;
                rows_read += page.rows_read;
                lane.entries.extend(page.rows);
                lane.unread = page.resume.filter(|rest| !rest.is_empty());
            }
        }
        Ok(rows_read)
    }

    /// Takes the entries that no unread one can precede, in order.
    fn take_certain(&mut self) -> Vec<Pair> {
        let reverse = self.scan.reverse;
        let order = |a: &Pair, b: &Pair| match reverse {
            true => plain(&b.0).cmp(plain(&a.0)),
            false => plain(&a.0).cmp(plain(&b.0)),
        };
        let open = self.lanes.iter().filter(|lane| lane.unread.is_some());
        let Some(lasts) = open.map(|lane| lane.entries.back()).collect::<Option<Vec<_>>>() else {
            return Vec::new();
        };
        let (limit, mut rows) = (lasts.into_iter().min_by(|a, b| order(a, b)).cloned(), Vec::new());
        for Lane { entries, .. } in &mut self.lanes {
            let is_certain =
                |entry: &Pair| limit.as_ref().is_none_or(|it| order(entry, it).is_le());
            rows.extend(entries.drain(..entries.partition_point(is_certain)));
        }
        self.lanes.retain(|lane| lane.unread.is_some() || !lane.entries.is_empty());
        rows.sort_by(order);
        rows
    }
}
