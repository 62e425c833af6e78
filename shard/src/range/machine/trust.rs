//! What a replica remembers so that it can apply commands without look-ups (rule P15). Forgetting
//! is always safe: the look-ups give the same result.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::{TxnId, pb};
use quorate_txn::apply::{Mutation, tested};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::state::RecordState;

use crate::mvcc::Prepared;

/// The most decisions that are remembered.
const DECISIONS_MAX: usize = 256;
/// The most locks that are remembered, and the most bytes of a remembered prepare.
const PREPARED_MAX: usize = 1_024;
const PREPARE_BYTES_MAX: usize = 16 << 10;
/// The most records that are remembered.
const RECORDS_MAX: usize = 256;

/// See the module.
///
/// # Invariants
/// * `decisions` has every verdict and close with an index above `complete_after`.
/// * Each lock in `prepared` stands, and has the current version of its key. Each record there is
///   the stored one.
#[derive(Debug, Default)]
pub(super) struct Trust {
    decisions: VecDeque<(u64, TxnId)>,
    complete_after: u64,
    pub prepared: Prepared,
}

impl Trust {
    /// The memory of a replica that knows nothing of the entries up to this index.
    pub fn after(index: u64) -> Self {
        Self { complete_after: index, ..Self::default() }
    }

    /// Whether a command is tested, and no entry since its test can have changed the result.
    pub fn holds_for(&self, command: &Command) -> bool {
        tested::test_of(command).is_some_and(|(txn, tested_at)| {
            let mut since = self.decisions.iter().rev().take_while(|(index, _)| *index > tested_at);
            tested_at >= self.complete_after
                && (since.all(|(_, id)| *id != txn) || Bug::DecisionsOverlooked.is_injected())
        })
    }

    /// Whether all that a verdict, a resolve or the drop of a record looks up is in `prepared`.
    pub fn knows_all(&self, command: &Command) -> bool {
        let has_lock =
            |key: &Bytes| self.prepared.locks.get(key).is_some_and(|(lock, _)| lock.part.is_none());
        let has_record = |anchor: &[u8], id: &[u8]| {
            TxnId::from_bytes(id).and_then(|id| self.prepared.record(anchor, id)).is_some()
        };
        match command {
            Command::Resolve(resolve) => resolve.keys.iter().all(has_lock),
            Command::Verdict(pb::VerdictCommand { txn: Some(txn), resolve, .. }) => {
                has_record(&txn.anchor, &txn.txn_id)
                    && has_lock(&txn.anchor)
                    && resolve.iter().all(has_lock)
            }
            Command::DropRecord(drop) => has_record(&drop.anchor, &drop.txn_id),
            _ => false,
        }
    }

    /// Notes an applied command of a transaction. `entry` is its index and its size.
    pub fn note(&mut self, command: &Command, (index, bytes): (u64, usize), changes: &[Mutation]) {
        match command {
            Command::Verdict(pb::VerdictCommand { txn, .. })
            | Command::Close(pb::CloseCommand { txn, .. }) => {
                let id = txn.as_ref().and_then(|txn| TxnId::from_bytes(&txn.txn_id));
                self.decisions.extend(id.map(|id| (index, id)));
                if self.decisions.len() > DECISIONS_MAX {
                    self.complete_after = self.decisions.pop_front().map_or(index, |first| first.0);
                }
            }
            Command::Prepare(prepare) if bytes <= PREPARE_BYTES_MAX && self.holds_for(command) => {
                return self.note_prepared(prepare, changes);
            }
            _ => {}
        }
        if !self.prepared.locks.is_empty() || !self.prepared.records.is_empty() {
            changes.iter().for_each(|change| self.note_change(change));
        }
    }

    fn note_prepared(&mut self, prepare: &pb::PrepareCommand, changes: &[Mutation]) {
        let Prepared { locks, records } = &mut self.prepared;
        // Each write of a tested prepare has become a lock, or none has.
        for (write, change) in prepare.writes.iter().zip(changes) {
            if let Mutation::PutLock { key, lock } = change
                && locks.len() < PREPARED_MAX
            {
                locks.insert(key.clone(), (lock.clone(), tested::replaced(write)));
            }
        }
        if let Some(Mutation::PutRecord { key, id, record }) = changes.last() {
            records.remove(id);
            if records.len() < RECORDS_MAX {
                records.insert(*id, (key.clone(), record.clone()));
            }
        }
    }

    fn note_change(&mut self, change: &Mutation) {
        let Prepared { locks, records } = &mut self.prepared;
        match change {
            Mutation::RemoveLock { key }
            | Mutation::PutLock { key, .. }
            | Mutation::PutLatest { key, .. }
            | Mutation::RemoveLatest { key } => drop(locks.remove(key)),
            Mutation::PutRecord { .. } if Bug::StaleRecordRemembered.is_injected() => {}
            // Only a commit with locks is followed by another command that reads its record.
            Mutation::PutRecord { key, id, record } => {
                let has_locks =
                    matches!(record.state, RecordState::Committed { one_range: false, .. });
                if records.remove(id).is_some() && has_locks {
                    records.insert(*id, (key.clone(), record.clone()));
                }
            }
            Mutation::RemoveRecord { id, .. } => drop(records.remove(id)),
            _ => {}
        }
    }
}
