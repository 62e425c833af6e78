//! The rows that a part of a plan is expected to return.

use datafusion::common::JoinType;

/// The share of rows that a condition keeps if nothing is known of it.
pub(super) const SOME: f64 = 1.0 / 3.0;

/// Values that an expression is taken to have if nothing is known of it.
const VALUES_GUESSED: f64 = 200.0;

/// An estimated row count, with the number of distinct values in each column.
#[derive(Debug, Clone, PartialEq)]
pub struct Estimate {
    /// The number of rows, at least one.
    pub rows: f64,
    distinct: Vec<Option<f64>>,
}

impl Estimate {
    /// An estimate from a row count and the distinct values of each column.
    pub fn new(rows: f64, distinct: impl IntoIterator<Item = Option<f64>>) -> Self {
        Self { rows: rows.max(1.0), distinct: distinct.into_iter().collect() }
    }

    fn distinct(&self, place: Option<usize>) -> Option<f64> {
        *self.distinct.get(place?)?
    }

    /// Projects the estimate to these columns; `None` is one that is computed.
    #[must_use]
    pub fn projected(&self, places: impl IntoIterator<Item = Option<usize>>) -> Self {
        Self::new(self.rows, places.into_iter().map(|place| self.distinct(place)))
    }

    /// The estimate after a condition of which nothing is known.
    #[must_use]
    pub fn filtered(self) -> Self {
        Self::new(self.rows * SOME, self.distinct)
    }

    /// The estimate after a limit.
    #[must_use]
    pub fn at_most(self, limit: Option<usize>) -> Self {
        Self::new(limit.map_or(self.rows, |limit| self.rows.min(limit as f64)), self.distinct)
    }

    /// The groups that these columns make.
    pub fn grouped(&self, places: impl IntoIterator<Item = Option<usize>>) -> f64 {
        let each = places.into_iter().map(|place| self.distinct(place).unwrap_or(VALUES_GUESSED));
        each.product::<f64>().min(self.rows)
    }

    /// Joined with other rows where these pairs of columns are equal.
    #[must_use]
    pub fn joined(
        &self,
        right: &Self,
        keys: impl IntoIterator<Item = (Option<usize>, Option<usize>)>,
        kind: JoinType,
    ) -> Self {
        let (mut combinations, mut most) = (1.0, self.rows.max(right.rows));
        for (own, other) in keys {
            let own = self.distinct(own).unwrap_or(self.rows);
            let values = own.max(right.distinct(other).unwrap_or(right.rows));
            combinations *= values;
            // The columns of one key are seldom independent.
            most = most.max(values);
        }
        let pairs = self.rows * right.rows / most.min(combinations);
        let both = || self.distinct.iter().chain(&right.distinct).copied();
        let only = |side: &Self, rows: f64| Self::new(rows, side.distinct.iter().copied());
        match kind {
            JoinType::Inner => Self::new(pairs, both()),
            JoinType::Left => Self::new(pairs.max(self.rows), both()),
            JoinType::Right => Self::new(pairs.max(right.rows), both()),
            JoinType::Full => Self::new(pairs.max(self.rows).max(right.rows), both()),
            JoinType::LeftSemi => only(self, pairs.min(self.rows)),
            JoinType::RightSemi => only(right, pairs.min(right.rows)),
            JoinType::LeftAnti | JoinType::LeftMark => only(self, self.rows),
            JoinType::RightAnti | JoinType::RightMark => only(right, right.rows),
        }
    }
}
