//! Ingests sorted rows as a file, without passing them through the memtable (rule I4).

use std::sync::Arc;

use quorate_proto::{Timestamp, pb};
use quorate_txn::apply::{Floors, StateView};
use quorate_txn::keys::{TABLE_TAG, plain};
use quorate_txn::leader::LeaderState;
use quorate_txn::sorted_rows::{self, Rows};
use tokio::time::Instant;

use super::errors::{self, Outcome};
use super::replica::Replica;
use crate::engine::{Batch, Cf, Engine, EngineError};
use crate::mvcc::encode_version;

/// Whether the engine has exactly these current rows between the first and the last of them. The
/// first row alone proves nothing, because a replayed entry may have cleared the others.
fn has_rows(engine: &dyn Engine, rows: &Batch) -> Result<bool, EngineError> {
    let Some((first, version)) = rows.puts().next() else { return Ok(true) };
    let snapshot = engine.snapshot();
    if snapshot.get(Cf::Latest, first)?.as_deref() != Some(version) {
        return Ok(false);
    }
    let mut stored = snapshot.iter(Cf::Latest, first, &[]);
    stored.seek_first();
    for row in rows.puts() {
        if stored.item() != Some(row) {
            return stored.status().map(|()| false);
        }
        stored.next();
    }
    Ok(true)
}

/// The rows of a command as they are stored, and what they add to the size of their range.
pub(super) fn versions_of(command: &pb::IngestCommand) -> (Batch, u64) {
    let commit_ts = Timestamp(command.commit_ts);
    let mut rows = Batch::with_capacity(command.rows.len() / 4 * 5);
    let mut bytes = 0;
    for (key, value) in Rows(&command.rows) {
        bytes += (key.len() + value.len()) as u64;
        rows.put_with(Cf::Latest, key, |out| encode_version(commit_ts, value, out));
    }
    (rows, bytes)
}

impl Replica {
    pub(super) async fn ingest(
        self: &Arc<Self>,
        epoch: Option<pb::Epoch>,
        request: pb::IngestRequest,
        deadline: Instant,
    ) -> Outcome {
        let is_of_table = |key: &[u8]| plain(key).first() == Some(&TABLE_TAG);
        let span = sorted_rows::span_of(&request.rows);
        let Some(span) = span.filter(|span| is_of_table(&span.start) && is_of_table(&span.end))
        else {
            return Err(errors::invalid("an ingestion has ascending keys of tables"));
        };
        self.check_room(request.rows.len() as u64)?;
        let admit = |leader: &mut LeaderState,
                     floors: &Floors,
                     view: &dyn StateView,
                     clock: &mut dyn FnMut() -> Timestamp| {
            leader.admit_ingest(&request, &span, floors, view, clock)
        };
        let last_key = span.end.slice(..span.end.len() - 1);
        self.write(epoch, (&[&span.start, &last_key], &[], false), &admit, deadline).await
    }

    /// Adds the rows to the engine at once, ahead of the batch with the applied index. After a
    /// crash they may be there already, and a second file would go to level 0. Returns their size.
    pub(super) fn apply_ingest(&self, command: &pb::IngestCommand) -> Result<u64, EngineError> {
        let commit_ts = Timestamp(command.commit_ts);
        if let Some(file) = &command.file {
            return self.apply_file(file, commit_ts);
        }
        let (rows, bytes) = versions_of(command);
        self.note_write(commit_ts);
        self.newest_events.note_file(rows.span_of_sorted().as_ref(), commit_ts);
        let engine = &self.node.engine;
        match engine.is_worth_a_file(&rows) {
            true if has_rows(&**engine, &rows)? => {}
            true => engine.ingest_sorted(Cf::Latest, &rows)?,
            false => engine.write(&rows)?,
        }
        Ok(bytes)
    }
}
