//! The statistics of one table.

use std::collections::BTreeMap;

use quorate_catalog::ColumnId;

/// Figures that differ by less than this factor give the same plans, more or less.
const ALIKE: f64 = 1.1;

/// The statistics of a column, estimated from a sample.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ColumnStatistics {
    /// Different values, one at least.
    pub distinct: f64,
    /// The share of NULLs.
    pub nulls: f64,
}

/// What is known of the rows of a table.
#[derive(Debug, Clone, PartialEq)]
pub struct TableStatistics {
    /// The number of rows when the statistics were gathered.
    pub rows: f64,
    /// The columns.
    pub columns: BTreeMap<ColumnId, ColumnStatistics>,
}

impl TableStatistics {
    /// Whether two sets of statistics are so similar that plans need not be rebuilt.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let near = |a: f64, b: f64| a.max(b) <= a.min(b) * ALIKE;
        let alike = |(a, b): (&ColumnStatistics, &ColumnStatistics)| {
            near(a.distinct, b.distinct) && near(1.0 + a.nulls, 1.0 + b.nulls)
        };
        near(self.rows, other.rows)
            && self.columns.keys().eq(other.columns.keys())
            && self.columns.values().zip(other.columns.values()).all(alike)
    }
}
