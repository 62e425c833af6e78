//! Since which request a commit needs the locks of an owner (rule W7).

use bytes::Bytes;

use super::{Locks, State};
use crate::unbroken::Unbroken;

impl State {
    /// Dates the single rows, so that no span which begins later can stand in for a lost one.
    pub(super) fn note_escalation(&mut self) {
        if self.strengthened.len() < self.held.len() {
            for key in self.held.keys() {
                self.strengthened.entry(key.clone()).or_insert(self.sequence);
            }
        }
    }

    fn held_row_since(&self, key: &Bytes) -> u64 {
        self.strengthened.get(key).copied().unwrap_or(u64::MAX)
    }
}

impl Locks {
    /// The number of the request since which a row must have been locked, if it is. `u64::MAX`
    /// accepts any. An escalated row has a number, because each use asks for its lock again.
    pub(crate) fn unbroken_since(&self, key: &Bytes) -> Option<u64> {
        let state = self.owner.state.lock();
        let of_row = state.held.contains_key(key).then(|| state.held_row_since(key));
        of_row.into_iter().chain(state.escalated.since(key)).min()
    }

    /// The same for each locked row.
    pub(crate) fn all_unbroken_since(&self) -> Unbroken {
        let state = self.owner.state.lock();
        let held = state.held.keys().map(|key| (key.clone(), state.held_row_since(key))).collect();
        Unbroken { held, escalated: state.escalated.clone() }
    }
}
