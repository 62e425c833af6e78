//! Reference tables (rule G2): gateways read them from memory while they are *frozen*.

use quorate_types::error::{SqlError, SqlResult};

use crate::tables::TableDef;

impl TableDef {
    /// Whether the table has the parameter `reference`.
    pub fn is_reference(&self) -> bool {
        self.reference.is_some_and(|reference| reference.is_wanted)
    }

    /// Whether gateways may keep copies of the table.
    pub fn is_frozen(&self) -> bool {
        self.reference.is_some_and(|reference| reference.is_frozen)
    }

    /// Prepares the end of a freeze, for a change that raises the version.
    pub fn thaw(&mut self) {
        if let Some(reference) = self.reference.as_mut().filter(|reference| reference.is_frozen) {
            (reference.is_frozen, reference.thawed_at) = (false, self.version + 1);
        }
    }

    /// Sets or resets the parameter. The state outlives it, because stale copies may too.
    pub fn set_reference(&mut self, is_wanted: bool) -> SqlResult<()> {
        if is_wanted && (self.partitioning.is_some() || self.materialized.is_some()) {
            return Err(SqlError::unsupported("a reference table of this kind"));
        }
        if !is_wanted {
            self.thaw();
        }
        if is_wanted || self.reference.is_some() {
            self.reference.get_or_insert_default().is_wanted = is_wanted;
        }
        Ok(())
    }
}
