//! The leader builds the file of an ingestion, and the log entry carries it (rule I10).

use std::sync::Arc;

use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{Timestamp, pb};
use quorate_txn::leader::Ticket;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::errors::{self, Outcome};
use super::ingest::versions_of;
use super::replica::Replica;
use super::requests::now;
use crate::engine::{Cf, Engine, EngineError, KeySpan};
use crate::mvcc::commit_ts_of;

/// The most bytes of a file with its bounds. It has a large key several times, and would outgrow a
/// log entry before its rows do.
const FILE_BYTES_MAX: usize = 16 << 20;

/// An ingestion that is in flight and not yet proposed. Dropping it frees its span.
pub(super) struct Admitted {
    pub replica: Arc<Replica>,
    pub term: u64,
    /// The range's bounds at the admission.
    pub version: u64,
    pub ticket: Option<Ticket>,
    pub command: pb::IngestCommand,
}

/// The file of some rows, if they are worth one.
pub(super) fn build(
    engine: &dyn Engine,
    command: &pb::IngestCommand,
) -> Result<Option<pb::SortedFile>, EngineError> {
    if command.rows.len() > FILE_BYTES_MAX {
        return Ok(None);
    }
    let (rows, row_bytes) = versions_of(command);
    let Some(KeySpan { start, end }) =
        rows.span_of_sorted().filter(|_| engine.is_worth_a_file(&rows))
    else {
        return Ok(None);
    };
    let content = engine.build_file(&rows)?;
    if content.len() + start.len() + end.len() > FILE_BYTES_MAX {
        return Ok(None);
    }
    let crc32 = crc32fast::hash(&content);
    Ok(Some(pb::SortedFile { content, crc32, start, end, rows: rows.len() as u64, row_bytes }))
}

impl Admitted {
    /// Builds the file, proposes it, and waits until it is applied.
    pub async fn replicate(mut self, deadline: Instant) -> Outcome {
        let engine = self.replica.node.engine.clone();
        let command = self.command.clone();
        let (sender, built) = oneshot::channel();
        // The caller may have stopped waiting.
        let work = move || drop(sender.send(build(&*engine, &command)));
        self.replica.cluster()?.compute(Box::new(work)).await;
        match built.await.map_err(|_| errors::unavailable("the build of a file panicked"))? {
            Ok(Some(file)) => (self.command.rows, self.command.file) = ([][..].into(), Some(file)),
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "each replica has to build a file of a load"),
        }
        let waiter = self.propose(deadline)?;
        self.replica.applied(waiter, deadline).await
    }

    /// The admission holds for one term and one version of the range (rule L4).
    fn propose(&mut self, deadline: Instant) -> Result<oneshot::Receiver<Answer>, pb::RangeError> {
        let replica = &self.replica;
        replica.still_leads(self.term)?;
        if now() >= deadline {
            return Err(errors::unavailable("the sender no longer waits for this write"));
        }
        let mut core = replica.core.lock();
        if !replica.leader(&mut core, self.term)?.serves() {
            return Err(errors::no_lease(replica.range));
        }
        if core.version() != self.version || core.any_leaving() {
            return Err(errors::unavailable(format!("{} changes its bounds", replica.range)));
        }
        let command = Command::Ingest(std::mem::take(&mut self.command));
        replica.propose(&mut core, self.term, self.ticket.take(), command)
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket else { return };
        let mut core = self.replica.core.lock();
        if let Some(leader) = core.leader.as_mut().filter(|leader| leader.term() == self.term) {
            leader.release(ticket);
        }
        drop(core);
        self.replica.changed.notify_waiters();
    }
}

/// Passes the keys of a file's rows that the engine has to `take`. Nothing else in its span has
/// its timestamp.
pub(super) fn stored_keys(
    engine: &dyn Engine,
    (file, commit_ts): (&pb::SortedFile, Timestamp),
    mut take: impl FnMut(&[u8]),
) -> Result<(), EngineError> {
    let snapshot = engine.snapshot();
    let mut stored = snapshot.iter(Cf::Latest, &file.start, &file.end);
    stored.seek_first();
    while let Some((key, version)) = stored.item() {
        if commit_ts_of(version).map_err(|e| EngineError::Damaged(e.to_string()))? == commit_ts {
            take(key);
        }
        stored.next();
    }
    stored.status()
}

impl Replica {
    /// Like [`Self::apply_ingest`], for a file.
    pub(super) fn apply_file(
        &self,
        file: &pb::SortedFile,
        commit_ts: Timestamp,
    ) -> Result<u64, EngineError> {
        if crc32fast::hash(&file.content) != file.crc32 {
            return Err(EngineError::Damaged(String::from("the file of a log entry")));
        }
        let span = KeySpan::new(file.start.clone(), file.end.clone());
        self.note_write(commit_ts);
        self.newest_events.note_file(Some(&span), commit_ts);
        let mut stored = 0;
        stored_keys(&*self.node.engine, (file, commit_ts), |_| stored += 1)?;
        if stored != file.rows {
            self.node.engine.ingest_file(&span, &file.content)?;
        }
        Ok(file.row_bytes)
    }
}
