//! What a replica remembers so that it can apply commands without look-ups (rule P15). Forgetting
//! is always safe: the look-ups give the same result.

use std::collections::VecDeque;

use quorate_proto::pb::command::Body as Command;
use quorate_proto::{TxnId, pb};
use quorate_txn::apply::{Mutation, tested};
use quorate_txn::injected_bugs::Bug;

use crate::mvcc::Prepared;

/// The most decisions that are remembered.
const DECISIONS_MAX: usize = 256;
/// The most locks that are remembered, and the most bytes of a remembered prepare.
const PREPARED_MAX: usize = 1_024;
const PREPARE_BYTES_MAX: usize = 16 << 10;

/// See the module.
///
/// # Invariants
/// * `decisions` has every verdict and close with an index above `complete_after`.
/// * Each of `prepared` is a lock that stands, with the current version of its key.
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
                // Each write of a tested prepare has become a lock, or none has.
                for (write, change) in prepare.writes.iter().zip(changes) {
                    if let Mutation::PutLock { key, lock } = change
                        && self.prepared.len() < PREPARED_MAX
                    {
                        self.prepared.insert(key.clone(), (lock.clone(), tested::replaced(write)));
                    }
                }
                return;
            }
            _ => {}
        }
        if self.prepared.is_empty() {
            return;
        }
        for change in changes {
            if let Mutation::RemoveLock { key }
            | Mutation::PutLock { key, .. }
            | Mutation::PutLatest { key, .. }
            | Mutation::RemoveLatest { key } = change
            {
                self.prepared.remove(key);
            }
        }
    }
}
