//! What was changed between two moments of the past: incremental backups (rule Z2).

use bytes::Bytes;
use quorate_planner::error::SqlError;
use quorate_planner::kv::{ScanRequest, Span};
use quorate_proto::{Timestamp, pb};

use super::Txn;
pub use super::pages::Past;
use super::pages::progress;

/// A page of changes.
#[derive(Debug, Clone)]
pub struct Changes {
    /// The keys it speaks for.
    pub covered: Span,
    /// Rows that were changed, or all there are.
    pub rows: Vec<(Bytes, Bytes)>,
    /// Keys that are gone.
    pub deleted: Vec<Bytes>,
    /// `rows` are all rows: what was deleted is not remembered.
    pub whole: bool,
    /// What happened to the keys before the moment that is read, by key and time. Keys that are
    /// not in it were as they are ever since `history_since`.
    pub events: Vec<Event>,
    /// From when on the events are known.
    pub history_since: Timestamp,
    /// What is left.
    pub resume: Option<Span>,
}

/// What a key was from a moment on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The key.
    pub key: Bytes,
    /// The moment; zero: since longer than is known.
    pub ts: Timestamp,
    /// Its value, if it had one.
    pub value: Option<Bytes>,
}

impl From<pb::RowEvent> for Event {
    fn from(event: pb::RowEvent) -> Self {
        let value = event.present.then_some(event.value);
        Self { key: event.key, ts: Timestamp(event.ts), value }
    }
}

impl Txn {
    /// A page of what differs between a moment and that which this transaction reads, or of all
    /// rows.
    ///
    /// # Errors
    /// Those of [`quorate_planner::kv::KvTxn::scan`].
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
                    // It was not asked for, or the node is of an older release.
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
