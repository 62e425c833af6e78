//! The changes between two timestamps, for incremental backups (rule Z2) and for the copy of the
//! catalog (D6).

use bytes::Bytes;
use quorate_catalog::kv::{ScanRequest, Span};
use quorate_proto::{Timestamp, pb};
use quorate_types::error::SqlError;

use super::Txn;
pub use super::pages::Past;
use super::pages::progress;

/// A page of changes.
#[derive(Debug, Clone)]
pub struct Changes {
    /// The keys that the page covers.
    pub covered: Span,
    /// The changed rows, or all rows.
    pub rows: Vec<(Bytes, Bytes)>,
    /// The deleted keys.
    pub deleted: Vec<Bytes>,
    /// `rows` holds all rows, because deletions have been garbage-collected.
    pub whole: bool,
    /// The versions before the read timestamp, ordered by key and time. Keys without events are
    /// unchanged since `history_since`.
    pub events: Vec<Event>,
    /// The timestamp from which the events are complete.
    pub history_since: Timestamp,
    /// The rest of the span.
    pub resume: Option<Span>,
}

/// A version of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The key.
    pub key: Bytes,
    /// The timestamp of the version; zero if it is older than the known history.
    pub ts: Timestamp,
    /// The value; `None` for a deletion.
    pub value: Option<Bytes>,
}

impl From<pb::RowEvent> for Event {
    fn from(event: pb::RowEvent) -> Self {
        let value = event.present.then_some(event.value);
        Self { key: event.key, ts: Timestamp(event.ts), value }
    }
}

/// The keys of a span that were written, with their values; `None` for a delete.
pub type Writes = Vec<(Bytes, Option<Bytes>)>;

impl Txn {
    /// What was committed in a span between a timestamp and this transaction's snapshot; `None` if
    /// that is no longer known. The whole span counts as read.
    ///
    /// # Errors
    /// As for [`quorate_catalog::kv::KvTxn::scan`].
    pub async fn committed_since(
        &self,
        span: Span,
        after: Timestamp,
    ) -> Result<Option<Writes>, SqlError> {
        let past = Past { changes_after: after, history_after: Timestamp::ZERO };
        let (mut left, mut writes) = (Some(span), Vec::new());
        let started = self.kv().clock().monotonic();
        while let Some(req) = left.clone().map(ScanRequest::all) {
            if let Some((page, clipped, read_ts)) =
                self.stored_page(&req, Bytes::new(), past).await?
            {
                if !page.only_changes {
                    return Ok(None);
                }
                let (covered, resume) = progress(&req, &clipped, &page);
                if self.remember(read_ts, |reads| reads.add_span(covered)) {
                    writes.extend(page.rows.into_iter().map(|row| (row.key, Some(row.value))));
                    writes.extend(page.deleted.into_iter().map(|key| (key, None)));
                    left = resume;
                    continue;
                }
            }
            self.check_timeout(started, "scanning")?;
        }
        Ok(Some(writes))
    }

    /// Reads a page of the changes between a timestamp and this transaction's snapshot, or a page
    /// of all rows.
    ///
    /// # Errors
    /// As for [`quorate_catalog::kv::KvTxn::scan`].
    pub async fn changes(&self, span: Span, past: Past) -> Result<Changes, SqlError> {
        let req = ScanRequest::all(span);
        let started = self.kv().clock().monotonic();
        loop {
            if let Some((page, clipped, read_ts)) =
                self.stored_page(&req, Bytes::new(), past).await?
            {
                let (covered, resume) = progress(&req, &clipped, &page);
                let rows = page.rows.into_iter().map(|row| (row.key, row.value)).collect();
                let (deleted, whole) = (page.deleted, !page.only_changes);
                let events = page.events.into_iter().map(Event::from).collect();
                let history_since = match page.history_since {
                    // History was not requested.
                    0 => read_ts,
                    since => Timestamp(since),
                };
                return Ok(Changes {
                    covered,
                    rows,
                    deleted,
                    whole,
                    events,
                    history_since,
                    resume,
                });
            }
            self.check_timeout(started, "scanning")?;
        }
    }
}
