//! Reads an index that is spread over the buckets of a shard group in the order of its columns.
//!
//! # Invariants
//! * Every entry that has not been returned follows all those that have, in the scan's order.

use std::cmp::Ordering;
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

    /// The next entries of one plain span: at least `rows_max`, or all that are left of it.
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
        let (wanted, mut page) =
            (rows_max.unwrap_or(WAITING_MAX).clamp(1, WAITING_MAX / 2), ScanPage::default());
        while (page.rows.len() as u64) < wanted && !self.lanes.is_empty() {
            let depths = self.depths(wanted - page.rows.len() as u64);
            page.rows_read += self.refill(txn, &depths).await?;
            page.rows.extend(self.take_certain());
        }
        Ok(Some(page))
    }

    fn order(reverse: bool, a: &Pair, b: &Pair) -> Ordering {
        match reverse {
            true => plain(&b.0).cmp(plain(&a.0)),
            false => plain(&a.0).cmp(plain(&b.0)),
        }
    }

    /// The lanes that may have unread entries among the next `missing` ones, each with the number
    /// of entries to read. Entries are spread evenly over the buckets, or come in runs that have
    /// one shard key. If the n-th lane is needed, runs are at most an n-th of the missing entries.
    fn depths(&self, missing: u64) -> Vec<(usize, u64)> {
        let even = (2 * missing / self.lanes.len() as u64 + SPARE).min(missing);
        let open = || self.lanes.iter().enumerate().filter(|(_, lane)| lane.unread.is_some());
        let empty = Vec::from_iter(open().filter(|(_, lane)| lane.entries.is_empty()));
        if empty.len() > 1 {
            return empty.into_iter().map(|(place, _)| (place, even)).collect();
        }
        // Each waiting entry, with its lane if unread ones follow it.
        let waiting = self.lanes.iter().enumerate().flat_map(|(place, lane)| {
            let last = lane.unread.as_ref().map(|_| lane.entries.len());
            let numbered = lane.entries.iter().zip(1..);
            numbered.map(move |(entry, number)| (entry, (Some(number) == last).then_some(place)))
        });
        let mut waiting = Vec::from_iter(waiting);
        waiting.sort_by(|a, b| Self::order(self.scan.reverse, a.0, b.0));
        let room = WAITING_MAX.saturating_sub(waiting.len() as u64);
        let ends =
            waiting.iter().zip(1..missing).filter_map(|(entry, rank)| Some((entry.1?, rank)));
        let needed = empty.iter().map(|(place, _)| (*place, 0)).chain(ends);
        let depth = |((place, rank), turn): ((usize, u64), u64)| {
            (place, even.max((missing - rank).min(room).div_ceil(turn)))
        };
        needed.zip(1..).map(depth).collect()
    }

    /// Reads on in some lanes. Returns the number of new entries.
    async fn refill(&mut self, txn: &Arc<dyn KvTxn>, depths: &[(usize, u64)]) -> SqlResult<u64> {
        let (reverse, mut rows_read) = (self.scan.reverse, 0);
        for round in depths.chunks(SPANS_PER_ROUND) {
            let request = |(place, depth): &(usize, u64)| {
                let span = self.lanes[*place].unread.take()?;
                Some(ScanRequest { span, reverse, rows_max: Some(*depth), program: None })
            };
            let scans = round.iter().filter_map(request).collect();
            for ((place, _), page) in round.iter().zip(Arc::clone(txn).scan_each(scans).await) {
                let (page, lane) = (page?, &mut self.lanes[*place]);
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
        let order = |a: &Pair, b: &Pair| Self::order(reverse, a, b);
        let open = self.lanes.iter().filter(|lane| lane.unread.is_some());
        let Some(lasts) = open.map(|lane| lane.entries.back()).collect::<Option<Vec<_>>>() else {
            return Vec::new();
        };
        let (limit, mut rows) = (lasts.into_iter().min_by(|a, b| order(a, b)).cloned(), Vec::new());
        for Lane { entries, .. } in &mut self.lanes {
            let is_certain =
                |entry: &Pair| limit.as_ref().is_none_or(|last| order(entry, last).is_le());
            rows.extend(entries.drain(..entries.partition_point(is_certain)));
        }
        self.lanes.retain(|lane| lane.unread.is_some() || !lane.entries.is_empty());
        rows.sort_by(order);
        rows
    }
}
