//! What plans cost. The unit is reading one row in a long scan of a table.

use std::ops::Add;

use quorate_bind::tree::SortKey;

/// A round of calls to ranges.
pub(super) const CALL: f64 = 50.0;
/// Starting a span, among many in a call.
pub(super) const SEEK: f64 = 12.0;
/// Reading one row by its key, among many in a call.
pub(super) const GET: f64 = 5.0;
/// Reading one entry of an index, which is decoded in the gateway.
pub(super) const ENTRY: f64 = 1.5;
/// Putting a row into a hash table.
pub(super) const BUILD: f64 = 1.0;
/// Evaluating expressions for a row, or finding it in a hash table.
pub(super) const WORK: f64 = 0.2;
/// The outer rows whose look-ups share a call.
pub(super) const BATCH: f64 = 100.0;

/// The estimated cost of a plan.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cost {
    /// What is paid once, however often the plan runs.
    pub once: f64,
    /// What each run pays before its first row.
    pub startup: f64,
    /// What each run pays for all its rows, with the startup.
    pub total: f64,
}

impl Cost {
    /// Work that is spread over the rows.
    pub(super) fn spread(total: f64) -> Self {
        Self { total, ..Self::default() }
    }

    /// Work that is done before the first row.
    pub(super) fn first(startup: f64) -> Self {
        Self { once: 0.0, startup, total: startup }
    }

    /// The same work, all of it before the first row.
    pub(super) fn blocking(self) -> Self {
        Self { startup: self.total, ..self }
    }

    /// The same work, with so much more of it before the first row.
    pub(super) fn starting_later(self, work: f64) -> Self {
        Self { startup: self.total.min(self.startup + work), ..self }
    }

    /// So many times the work.
    pub(super) fn times(self, factor: f64) -> Self {
        Self {
            once: self.once * factor,
            startup: self.startup * factor,
            total: self.total * factor,
        }
    }

    /// What a run pays for a fraction of its rows.
    pub(super) fn of(self, fraction: f64) -> f64 {
        self.startup + (self.total - self.startup) * fraction.min(1.0)
    }
}

impl Add for Cost {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            once: self.once + other.once,
            startup: self.startup + other.startup,
            total: self.total + other.total,
        }
    }
}

/// What the reader of a relation would like: an order, and that it needs only so many rows.
#[derive(Debug, Default, Clone)]
pub(super) struct Want {
    pub order: Vec<SortKey>,
    pub rows: Option<f64>,
}

impl Want {
    /// So many rows in any order.
    pub fn rows(rows: Option<f64>) -> Self {
        Self { order: Vec::new(), rows }
    }

    /// The same below an operator that keeps a share of its rows.
    pub fn before(&self, share: f64) -> Self {
        Self { order: self.order.clone(), rows: self.rows.map(|rows| rows / share.max(1e-9)) }
    }

    /// The number of leading keys that an order has in common with the wanted one.
    pub fn met_by(&self, order: &[SortKey]) -> usize {
        self.order.iter().zip(order).take_while(|(a, b)| a == b).count()
    }
}

/// The cost of sorting so many rows, of which only the first `kept` are needed.
pub(super) fn sorting(rows: f64, kept: Option<f64>) -> f64 {
    let kept = kept.map_or(rows, |count| count.min(rows));
    rows * 0.5 + kept * (0.5 + 0.05 * kept.max(2.0).log2())
}
