//! Prints partition keys.

use quorate_catalog::partitions::Partitioning;

use crate::print::Shown;

impl Shown<'_> {
    /// `RANGE (a, b)`
    pub fn partition_key(&self, by: &Partitioning) -> String {
        let keys: Vec<String> = by.keys.iter().map(|key| self.key(key)).collect();
        format!("{} ({})", by.strategy.word(), keys.join(", "))
    }
}
