//! Polls for changes, and the upkeep of the index that answers them (rules O1 and O2).

use std::sync::atomic::Ordering;

use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{Timestamp, pb};
use quorate_txn::apply::Mutation;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::leader::{ReadSet, Window};
use quorate_txn::sorted_rows::{self, Rows};

use super::config::SCAN_BYTES_MAX;
use super::metrics::RangeMetrics;
use super::reads::{Begun, By, Tried};
use super::replica::{Ranges, Replica};
use super::requests::Attempt;
use super::{built_files, errors};
use crate::engine::{Batch, EngineError, KeySpan};
use crate::mvcc::change_index::{self, Sides};
use crate::mvcc::{self, ChangeSource};

/// What the replication slots ask of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamHold {
    /// No slot, not even one that the node has yet to see, needs the changes up to this timestamp.
    pub oldest: Timestamp,
    /// Whether the node has seen a slot.
    pub has_slots: bool,
}

impl Ranges {
    /// Turns the index on or off, and removes the entries that no slot needs.
    ///
    /// # Errors
    /// The engine has failed.
    pub(crate) fn follow_slots(&self, hold: StreamHold) -> Result<(), String> {
        self.change_index.is_on.store(hold.has_slots, Ordering::SeqCst);
        let upto = change_index::trimmed_upto(hold.oldest);
        if self.change_index.trimmed.fetch_max(upto.0, Ordering::SeqCst) >= upto.0 {
            return Ok(());
        }
        let mut batch = Batch::new();
        let found = change_index::trim(&*self.engine.snapshot(), hold.oldest, &mut batch);
        found.map_err(|error| error.to_string())?;
        match batch.is_empty() {
            true => Ok(()),
            false => self.engine.write(&batch).map_err(|error| error.to_string()),
        }
    }
}

impl Replica {
    /// Adds the entries for a command's changes to its batch. The changes have been noted.
    pub(crate) fn index_changes(&self, mutations: &[Mutation], batch: &mut Batch) {
        match self.node.change_index.is_on.load(Ordering::Relaxed) {
            true => change_index::add_mutations(self.range, mutations, batch),
            false => self.unindexed.note(self.newest_write()),
        }
    }

    /// Stores the rows of an ingestion, and does the same for them. Returns their size.
    pub(crate) fn ingest_and_index(
        &self,
        command: &pb::IngestCommand,
        batch: &mut Batch,
    ) -> Result<u64, EngineError> {
        let ts = Timestamp(command.commit_ts);
        if !self.node.change_index.is_on.load(Ordering::Relaxed) {
            self.unindexed.note(ts);
            return self.apply_ingest(command);
        }
        let bytes = self.apply_ingest(command)?;
        let mut of_file = Vec::new();
        if let Some(file) = &command.file {
            built_files::stored_keys(&*self.node.engine, (file, ts), |key| {
                sorted_rows::push(&mut of_file, key, &[]);
            })?;
        }
        let keys = Rows(&command.rows).chain(Rows(&of_file)).map(|(key, _)| key);
        let keys = keys.filter(|key| Sides::NEW.are_streamed(key));
        let events = Vec::from_iter(keys.map(|key| (ts, key, Sides::NEW)));
        change_index::add_events(self.range, &events, batch);
        Ok(bytes)
    }

    /// A page of changes. It is a read at `upto`, so no later commit lands at or below that.
    pub(crate) fn poll(&self, epoch: Option<pb::Epoch>, request: &pb::ChangesRequest) -> Tried {
        let is_empty = |span: &pb::Span| span.start >= span.end;
        let ascends = request.spans.is_sorted_by(|a, b| a.end <= b.start);
        let (Some(first), Some(last)) = (request.spans.first(), request.spans.last()) else {
            return Err(errors::invalid("a poll has no span"));
        };
        if !ascends || request.spans.iter().any(is_empty) || request.after >= request.upto {
            return Err(errors::invalid("a poll has ascending spans and timestamps"));
        }
        self.node.change_index.is_on.store(true, Ordering::Relaxed);
        let after = Timestamp(request.after);
        let by = By { txn: None, pushed: &request.pushed, closed: None };
        let read_ts = if Bug::PollUnnoted.is_injected() { request.after } else { request.upto };
        let asked = Window::asked(read_ts, read_ts, 0);
        let mut all: Vec<Begun> = Vec::new();
        for span in &request.spans {
            let span = KeySpan::new(span.start.clone(), span.end.clone());
            match self.begin(epoch, ReadSet::Span(&span), asked, &by)? {
                Ok(begun) => all.push(begun),
                Err(wait) => return Ok(wait),
            }
        }
        let decided = Vec::from_iter(all.iter_mut().flat_map(|begun| begun.decided.drain(..)));
        self.check_safe_point(after)?;
        let snapshot = self.node.engine.snapshot();
        // These marks are raised before a batch is written, so they are read after the snapshot.
        let unindexed = self.unindexed.newest(&self.node.clock);
        let trimmed = Timestamp(self.node.change_index.trimmed.load(Ordering::SeqCst));
        let source = match after {
            _ if request.scans => ChangeSource::Scan,
            _ if after >= unindexed.max(self.newest_write()) => ChangeSource::Nothing,
            _ if after >= unindexed.max(trimmed) => ChangeSource::Index(self.range),
            _ => ChangeSource::Scan,
        };
        let bytes_max = usize::try_from(request.bytes_max.min(SCAN_BYTES_MAX)).unwrap_or(1);
        let page = mvcc::changes(&*snapshot, request, source, &decided, bytes_max);
        let mut page = page.map_err(|error| self.broken(&error))?;
        drop(snapshot);
        // The first span was begun first, so its lease covers the others.
        let whole = KeySpan::new(first.start.clone(), last.end.clone());
        if let Some(wait) = self.end(&all[0], epoch, ReadSet::Span(&whole))? {
            return Ok(wait);
        }
        self.check_safe_point(after)?;
        if source == ChangeSource::Scan {
            page.indexed_after = unindexed.max(trimmed).0;
            RangeMetrics::add(&self.node.metrics.poll_rows_scanned, page.rows_read);
        }
        Ok(Attempt::Done(Answer::Changes(page)))
    }
}
