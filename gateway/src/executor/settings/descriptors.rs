//! The descriptors of large objects. They are local settings, but one that was open at a savepoint
//! does not return to its state of then.

use std::ops::Bound;

use super::{Name, Saved, SessionSettings};

/// What the name of a descriptor has before its number.
const PREFIX: &str = "large_objects.d";

impl SessionSettings {
    /// Restores the settings of a savepoint, which closes the descriptors opened since.
    pub fn back_to_savepoint(&mut self, saved: &Saved) {
        let from = saved.values.range::<str, _>((Bound::Included(PREFIX), Bound::Unbounded));
        let kept: Vec<(Name, String)> = from
            .take_while(|(name, _)| name.starts_with(PREFIX))
            .filter(|(_, state)| !state.is_empty())
            .filter_map(|(name, _)| Some((name.clone(), self.values.get(name)?.clone())))
            .collect();
        if self.back_to(saved) && !kept.is_empty() {
            self.values_mut().extend(kept);
        }
    }
}
