//! The private counters of the sequences that an open transaction has restarted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_kvclient::Txn;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, SequenceDef, SequenceState};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn as _, WriteOp};

use super::sequence_state;

/// The position of a sequence since one restart; `None` while it is the one that the restart wrote.
#[derive(Debug, Default)]
pub(super) struct Counter(Mutex<Option<SequenceState>>);

impl Counter {
    pub async fn position(&self, txn: &Txn, def: &SequenceDef) -> Result<SequenceState, SqlError> {
        let known = *self.0.lock();
        match known {
            Some(state) => Ok(state),
            None => sequence_state(txn, def).await,
        }
    }

    pub async fn next(&self, txn: &Txn, def: &SequenceDef) -> Result<i64, SqlError> {
        let earlier = self.position(txn, def).await?;
        let mut position = self.0.lock();
        let (run, after) = def.take(position.unwrap_or(earlier), 1)?;
        *position = Some(after);
        Ok(run.first)
    }

    pub fn set(&self, state: SequenceState) {
        *self.0.lock() = Some(state);
    }
}

/// The counter of each sequence's last restart. A savepoint keeps a clone, which shares the
/// counters. So `ROLLBACK TO` undoes a restart, but gives no values back.
#[derive(Debug, Clone, Default)]
pub struct Restarted {
    counters: Vec<(ObjectId, Arc<Counter>)>,
    /// Whether the commit has taken the positions. The clones since the first restart share it.
    is_written: Option<Arc<AtomicBool>>,
}

impl Restarted {
    /// Whether no sequence was restarted.
    pub fn is_empty(&self) -> bool {
        self.counters.is_empty()
    }

    /// Notes that the transaction has written a new position for a sequence.
    pub(crate) fn add(&mut self, id: ObjectId) {
        self.counters.retain(|(known, _)| *known != id);
        self.counters.push((id, Arc::default()));
        self.is_written.get_or_insert_default();
    }

    /// There is none after the commit: a cursor `WITH HOLD` goes on with the shared sequence.
    pub(super) fn counter(&self, id: ObjectId) -> Option<&Counter> {
        if self.is_written.as_ref()?.load(Ordering::Relaxed) {
            return None;
        }
        self.counters.iter().find(|(known, _)| *known == id).map(|(_, counter)| &**counter)
    }

    /// Adds the positions to the writes of a transaction that is about to commit.
    pub fn write(&self, txn: &Txn, catalog: &CatalogSnapshot) -> Result<(), SqlError> {
        if let Some(is_written) = &self.is_written {
            is_written.store(true, Ordering::Relaxed);
        }
        for (id, counter) in &self.counters {
            let position = *counter.0.lock();
            if let (Some(def), Some(state)) = (catalog.sequence_by_id(*id), position) {
                txn.write(WriteOp::put(def.key(), state.encode()))?;
            }
        }
        Ok(())
    }
}
