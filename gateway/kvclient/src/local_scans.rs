//! Short scans of a range that this node leads, as function calls (rule R11). Whatever has to
//! wait, or fails, is left to an ordinary scan.

use std::sync::atomic::Ordering;

use quorate_catalog::kv::{ScanPage, ScanRequest, Span};
use quorate_proto::pb::{self, range_request, range_response};

use crate::KvClient;
use crate::local::LocalRange;
use crate::pages::{clip, progress, rows_request};
use crate::table_locks::TableLock;
use crate::txn::Txn;

/// The approximate size limit of the page of a short scan.
const SHORT_PAGE_BYTES: u64 = 256 << 10;

impl KvClient {
    /// The first page of a scan, and the range's share of the span, for which `request` builds the
    /// request.
    fn local_page(
        &self,
        local: &LocalRange,
        scan: &ScanRequest,
        request: impl FnOnce(&Span) -> pb::ScanRequest,
    ) -> Option<(pb::ScanResponse, Span)> {
        let clipped = clip(&scan.span, local.descriptor());
        if scan.program.is_some() || scan.reverse && clipped.end != scan.span.end {
            return None;
        }
        let observed_node = self.sender().connector().this_node()?.0;
        let request = pb::ScanRequest { observed_node, ..request(&clipped) };
        match local.answer(&range_request::Body::Scan(request))? {
            range_response::Body::Scan(page) => Some((page, clipped)),
            _ => None,
        }
    }

    /// Like [`Self::read_alone`] for the first page of a scan, whose span is not empty.
    pub fn scan_alone(&self, scan: &ScanRequest, tables: &[TableLock]) -> Option<ScanPage> {
        let (page, clipped) = self.alone(&scan.span.start, tables, |local, times| {
            let request = |span: &Span| pb::ScanRequest {
                observed: times.0.0,
                ..rows_request(scan, span, times, SHORT_PAGE_BYTES)
            };
            self.local_page(local, scan, request)
        })?;
        let (_, resume) = progress(scan, &clipped, &page);
        let rows = page.rows.into_iter().map(|row| (row.key, row.value)).collect();
        Some(ScanPage { rows, resume, rows_read: page.rows_read, ..ScanPage::default() })
    }
}

impl Txn {
    /// Reads and records the first page of a scan, whose span is not empty.
    pub(crate) fn scan_locally(&self, scan: &ScanRequest) -> Option<ScanPage> {
        if self.snapshot.past.is_some() || !self.snapshot.is_readable() {
            return None;
        }
        let local = self.kv.sender().local_range(&scan.span.start)?;
        let (read_ts, uncertain_upto) = self.timestamps();
        let request = |span: &Span| pb::ScanRequest {
            txn_id: self.id.to_bytes(),
            observed: self.snapshot.observed.of_this_node().0,
            pushed: self.pushed_beyond(read_ts),
            ..rows_request(scan, span, (read_ts, uncertain_upto), SHORT_PAGE_BYTES)
        };
        let (page, clipped) = self.kv.local_page(&local, scan, request)?;
        self.check_clock().ok()?;
        self.counters.sample.note(&clipped.start);
        self.counters.ranges.fetch_add(1, Ordering::Relaxed);
        self.counters.rpc_rounds.fetch_add(1, Ordering::Relaxed);
        self.accept_page(scan, (page, clipped, read_ts)).ok()?
    }
}
