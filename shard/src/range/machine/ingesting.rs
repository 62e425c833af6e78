//! Applies the commands whose rows become files (rules I4, I6 and I7).
//!
//! A file is durable at once, so the entries that a crash replays see its rows. The replica
//! therefore flushes first, unless it knows that none of those entries looks at them.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{Timestamp, TxnId, pb};
use quorate_txn::apply::{Mutation, StateView as _, checks};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::table_and_index;
use quorate_txn::leader::ingestion::ingested;
use quorate_txn::state::history_key;

use super::Machine;
use super::commands::Work;
use crate::engine::{Batch, Cf, KeySpan};
use crate::mvcc::{EngineView, apply_mutations};
use crate::raft::LogEntry;

/// The number of transactions with parts that a replica remembers.
const TXNS_MAX: usize = 64;
/// The files of a resolve are stored when they have this size, also before its end.
const FILES_BYTES_MAX: usize = 16 << 20;

/// The rows that some parts add to two families, each in the order of its keys.
#[derive(Default)]
struct Files {
    history: Batch,
    latest: Batch,
}

impl Files {
    /// Returns whether a change is such a row.
    fn add(&mut self, mutation: &Mutation) -> bool {
        match mutation {
            Mutation::PutLatest { key, version } => {
                self.latest.put_message(Cf::Latest, key, &version.to_pb());
            }
            // Not as a difference: its successor is stored later (rule S7).
            Mutation::PutInterval { key, interval } => {
                let key = history_key(key, interval.end);
                self.history.put_message(Cf::History, &key, &interval.to_pb());
            }
            _ => return false,
        }
        true
    }
}

/// What the replica has applied since it last flushed.
#[derive(Debug)]
pub(super) struct Unflushed {
    /// Something that may look at any row: a checksum, a merge, or what is not known.
    is_unknown: bool,
    /// The transactions that have locked parts. Only entries before a lock look at its rows.
    lockers: BTreeSet<TxnId>,
}

impl Unflushed {
    pub fn unknown() -> Self {
        Self { is_unknown: true, lockers: BTreeSet::new() }
    }

    pub fn note(&mut self, command: &pb::Command) {
        if let Some(Command::Prepare(pb::PrepareCommand {
            txn: Some(txn), part: Some(_), ..
        })) = &command.body
        {
            self.lockers.extend(TxnId::from_bytes(&txn.txn_id));
        }
        let is_merge = matches!(command.body, Some(Command::Merge(_)));
        if is_merge || command.checksum.is_some() || self.lockers.len() > TXNS_MAX {
            *self = Self::unknown();
        }
    }
}

impl Machine {
    /// Prepares the engine for the files of a transaction, or for those of a load without one.
    fn flush_before_files(&mut self, txn_id: &Bytes) -> Result<(), String> {
        let Unflushed { is_unknown, lockers } = &self.unflushed;
        let has_locked = TxnId::from_bytes(txn_id).is_some_and(|id| lockers.contains(&id));
        if (*is_unknown || has_locked) && !Bug::IngestedUnflushed.is_injected() {
            self.node().engine.flush().map_err(|error| error.to_string())?;
            self.unflushed = Unflushed { is_unknown: false, lockers: BTreeSet::new() };
        }
        Ok(())
    }

    pub(super) fn ingest(
        &mut self,
        command: &pb::IngestCommand,
        state: &mut pb::RangeState,
        batch: &mut Batch,
    ) -> Result<Work, String> {
        let is_reserved = !command.txn_id.is_empty();
        // The resolve of an abort needs no admission, and may have overtaken the file.
        if is_reserved && !self.has_reservation(command)? {
            return Ok(Work::error(checks::refused(&command.reserved_at)));
        }
        self.flush_before_files(&command.txn_id)?;
        let bytes = self.replica.ingest_and_index(command, batch).map_err(|e| e.to_string())?;
        // The rows of a reservation count from its lock on.
        state.bytes += if is_reserved { 0 } else { bytes };
        Ok(Work::answer(ingested(Timestamp(command.commit_ts))))
    }

    /// Rule I7. Only deletes and the removal of the locks pass through the batch.
    pub(super) fn resolve_as_files(
        &mut self,
        command: &pb::ResolveCommand,
        entry: LogEntry<'_>,
        state: &mut pb::RangeState,
        batch: &mut Batch,
    ) -> Result<Work, String> {
        let mut work = Work::answer(Answer::Resolve(pb::ResolveResponse {}));
        let mut files = Files::default();
        for key in &command.keys {
            let part = pb::ResolveCommand { keys: vec![key.clone()], ..command.clone() };
            let applied = self.changes_of(&Command::Resolve(part), entry, state)?;
            self.replica.index_changes(&applied.mutations, batch);
            work.answer = applied.answer;
            // The leader follows the changes of the catalog.
            let is_of_table = table_and_index(key).is_some();
            let others =
                applied.mutations.into_iter().filter(|next| !(is_of_table && files.add(next)));
            work.mutations.extend(others);
            if files.history.bytes() + files.latest.bytes() > FILES_BYTES_MAX {
                self.store(std::mem::take(&mut files), &command.txn_id)?;
            }
        }
        self.store(files, &command.txn_id)?;
        apply_mutations(&work.mutations, state.format, batch);
        Ok(work)
    }

    fn store(&mut self, files: Files, txn_id: &Bytes) -> Result<(), String> {
        let engine = self.node().engine.clone();
        // A version must be durable in `history` before it leaves `latest`. So both families get a
        // file, or neither.
        let families = [(Cf::History, files.history), (Cf::Latest, files.latest)];
        let are_files = families.iter().any(|(_, rows)| engine.is_worth_a_file(rows));
        if are_files {
            self.flush_before_files(txn_id)?;
        }
        for (cf, rows) in families.iter().filter(|(_, rows)| !rows.is_empty()) {
            let stored =
                if are_files { engine.ingest_sorted(*cf, rows) } else { engine.write(rows) };
            stored.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn has_reservation(&self, command: &pb::IngestCommand) -> Result<bool, String> {
        let snapshot = self.node().engine.snapshot();
        let lock = EngineView::new(&*snapshot, KeySpan::default()).lock(&command.reserved_at);
        let lock = lock.map_err(|error| error.to_string())?;
        Ok(lock
            .is_some_and(|lock| lock.is_reservation() && lock.txn.id.to_bytes() == command.txn_id))
    }
}
