//! Applies the commands whose rows become files (rules I4 and I6).
//!
//! A file is durable at once, so the entries that a crash replays see its rows. The replica
//! therefore flushes first, unless it knows that none of those entries looks at them.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::{Timestamp, TxnId, pb};
use quorate_txn::apply::{StateView as _, checks};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::leader::ingestion::ingested;

use super::Machine;
use super::commands::Work;
use crate::engine::KeySpan;
use crate::mvcc::EngineView;

/// The most transactions whose parts are told apart.
const TXNS_MAX: usize = 64;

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
    pub(super) fn flush_before_files(&mut self, txn_id: &Bytes) -> Result<(), String> {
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
    ) -> Result<Work, String> {
        let is_reserved = !command.txn_id.is_empty();
        // The resolve of an abort needs no admission, and may have overtaken the file.
        if is_reserved && !self.has_reservation(command)? {
            return Ok(Work::error(checks::refused(&command.reserved_at)));
        }
        self.flush_before_files(&command.txn_id)?;
        let bytes = self.replica.apply_ingest(command).map_err(|error| error.to_string())?;
        // The rows of a reservation count from its lock on.
        state.bytes += if is_reserved { 0 } else { bytes };
        Ok(Work::answer(ingested(Timestamp(command.commit_ts))))
    }

    fn has_reservation(&self, command: &pb::IngestCommand) -> Result<bool, String> {
        let snapshot = self.node().engine.snapshot();
        let lock = EngineView::new(&*snapshot, KeySpan::default()).lock(&command.reserved_at);
        let lock = lock.map_err(|error| error.to_string())?;
        Ok(lock
            .is_some_and(|lock| lock.is_reservation() && lock.txn.id.to_bytes() == command.txn_id))
    }
}
