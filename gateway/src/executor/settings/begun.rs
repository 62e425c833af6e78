//! Remembers what `BEGIN` made of the settings. Most sessions begin every block alike and set
//! nothing in it, so both ends of a block only exchange pointers.

use std::sync::Arc;

use quorate_planner::parse::TxnModes;

use super::SessionSettings;

/// The settings before and after a `BEGIN` with these modes.
#[derive(Debug)]
pub(super) struct Begun {
    modes: TxnModes,
    before: SessionSettings,
    after: SessionSettings,
}

impl SessionSettings {
    /// A change of shared values copies them, so equal pointers mean equal settings.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.values, &other.values)
            && Arc::ptr_eq(&self.at_start, &other.at_start)
            && Arc::ptr_eq(&self.custom, &other.custom)
            && Arc::ptr_eq(&self.undo, &other.undo)
            && Arc::ptr_eq(&self.local, &other.local)
    }

    fn take_values_of(&mut self, other: &Self) {
        (self.values, self.cached) = (other.values.clone(), other.cached.clone());
        (self.undo, self.local) = (other.undo.clone(), other.local.clone());
    }

    /// Records the effect of a `BEGIN` outside a transaction.
    pub fn remember_begin(&mut self, modes: &TxnModes, before: Self) {
        if before.undo.is_empty() {
            let [before, after] =
                [before, self.clone()].map(|settings| Self { begun: None, ..settings });
            // Both get their parsed values now, so that no later block computes them.
            before.cached();
            after.cached();
            self.begun = Some(Arc::new(Begun { modes: modes.clone(), before, after }));
        }
    }

    /// Repeats the recorded `BEGIN`, if it applies. Returns whether it did.
    pub fn repeat_begin(&mut self, modes: &TxnModes) -> bool {
        let begun =
            self.begun.clone().filter(|begun| begun.modes == *modes && self.is_same(&begun.before));
        begun.inspect(|begun| self.take_values_of(&begun.after)).is_some()
    }

    /// Undoes the recorded `BEGIN`, if nothing was set since. Returns whether it did.
    pub(super) fn undo_begin(&mut self) -> bool {
        let begun = self.begun.clone().filter(|begun| self.is_same(&begun.after));
        begun.inspect(|begun| self.take_values_of(&begun.before)).is_some()
    }
}
