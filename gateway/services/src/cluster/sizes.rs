//! The size of spans of keys, for `pg_table_size` and related functions.

use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_kvclient::Txn;
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn as _, ScanRequest, Span};
use quorate_planner::session::node::NodeAccess;

use super::Cluster;

/// If a span has more than this in a range that it shares, the whole range counts.
const SCANNED_BYTES_MAX: u64 = 16 << 20;

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Cluster")
    }
}

impl NodeAccess for Cluster {
    fn now_us(&self) -> i64 {
        self.kv.clock().physical().to_micros()
    }

    fn bytes_in(self: Arc<Self>, spans: Vec<Span>) -> BoxFuture<'static, Result<u64, SqlError>> {
        Box::pin(async move {
            let mut bytes = 0;
            for span in spans {
                bytes += self.bytes_of(span).await?;
            }
            Ok(bytes)
        })
    }

    fn stream_position(self: Arc<Self>) -> BoxFuture<'static, u64> {
        /// Keeps positions positive as signed numbers after 2038.
        const BIAS: u64 = 1 << 62;
        Box::pin(async move {
            // Another node's clock may be ahead of this one.
            tokio::time::sleep(self.kv.clock().max_offset()).await;
            (self.kv.clock().now().0 & !0xFF).saturating_sub(BIAS) + 2
        })
    }
}

impl Cluster {
    /// A range within the span reports its size. The part of any other range is scanned.
    async fn bytes_of(&self, span: Span) -> Result<u64, SqlError> {
        if let Some(bytes) = self.scanned(span.clone(), 1 << 20).await? {
            return Ok(bytes);
        }
        let mut bytes = 0;
        for range in self.placed_ranges(&span.start, &span.end).await? {
            let (start, end) = (range.descriptor.start, range.descriptor.end);
            let is_within = start >= span.start && !end.is_empty() && end <= span.end;
            let end = if end.is_empty() { span.end.clone() } else { end.min(span.end.clone()) };
            let part = Span::new(start.max(span.start.clone()), end);
            let scanned =
                if is_within { None } else { self.scanned(part, SCANNED_BYTES_MAX).await? };
            bytes += scanned.unwrap_or(range.bytes);
        }
        Ok(bytes)
    }

    /// The bytes of the current rows in a span; `None` if they exceed a limit.
    async fn scanned(&self, span: Span, limit: u64) -> Result<Option<u64>, SqlError> {
        let (txn, mut rest, mut bytes) = (Txn::begin(self.kv.clone(), false), Some(span), 0);
        while let Some(span) = rest.take().filter(|_| bytes <= limit) {
            let page = txn.scan(ScanRequest::all(span)).await?;
            bytes +=
                page.rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum::<u64>();
            rest = page.resume;
        }
        Ok((bytes <= limit).then_some(bytes))
    }
}
