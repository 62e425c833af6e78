//! The page of a program that reads through the column cache (rule S9).

use bytes::Bytes;
use quorate_proto::programs::ColumnReader;
use quorate_proto::{Timestamp, pb};
use quorate_txn::leader::ReadSet;

use super::errors;
use super::metrics::RangeMetrics;
use super::reads::{Begun, limits};
use super::replica::Replica;
use crate::engine::KeySpan;
use crate::mvcc::{self, CachedScanError, RangeRead, ReadAt};

/// A read that has begun at a replica.
struct Reading<'a> {
    replica: &'a Replica,
    epoch: Option<pb::Epoch>,
    begun: &'a Begun,
}

impl RangeRead for Reading<'_> {
    fn at(&self) -> ReadAt {
        self.replica.at(self.begun)
    }

    fn deleted(&self, after: Timestamp, span: &KeySpan) -> Option<Vec<Bytes>> {
        self.replica.deletes.lock().after(after, span)
    }

    fn has(&self, span: &KeySpan) -> bool {
        matches!(self.replica.end(self.begun, self.epoch, ReadSet::Span(span)), Ok(None))
    }
}

impl Replica {
    /// Passes the rows of a page to a program. The page that it returns lacks the output.
    pub(super) fn cached_page(
        &self,
        epoch: Option<pb::Epoch>,
        request: &pb::ScanRequest,
        span: &KeySpan,
        begun: &Begun,
        reader: &mut dyn ColumnReader,
    ) -> Result<pb::ScanResponse, pb::RangeError> {
        let reading = Reading { replica: self, epoch, begun };
        let scanned =
            mvcc::scan_cached(&*self.node.engine, &reading, span, limits(request), reader);
        let (ended, counts) = scanned.map_err(|error| match error {
            CachedScanError::Storage(error) => self.broken(&error),
            CachedScanError::Program(why) => errors::invalid(why),
        })?;
        let metrics = &self.node.metrics;
        RangeMetrics::add(&metrics.scan_rows_cached, counts.rows_cached);
        RangeMetrics::add(&metrics.column_blocks_filled, counts.blocks_filled);
        RangeMetrics::add(&metrics.column_blocks_merged, counts.blocks_merged);
        RangeMetrics::add(&metrics.column_blocks_skipped, counts.blocks_skipped);
        let page = pb::ScanResponse {
            rows_read: counts.rows,
            rows_cached: counts.rows_cached,
            ..Default::default()
        };
        self.ended_page(page, ended, request, begun)
    }
}
