//! The part of a scan program that drops the rows which cannot be among those nearest to a vector.

use datafusion::arrow::array::{AsArray as _, BooleanArray, RecordBatch};
use quorate_functions::vectors::{Metric, NearestSoFar};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::simple::vector::Precision;
use serde::{Deserialize, Serialize};

/// What travels.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct NearestRows {
    /// The place of the vectors among the columns that the program puts out.
    pub column: usize,
    /// The place of the metric in [`Metric::ALL`].
    pub metric: usize,
    pub precision: Precision,
    /// The widened vector.
    pub query: Vec<u8>,
    pub count: usize,
}

/// That part at work on the rows of one page.
pub(super) struct NearestFilter {
    column: usize,
    precision: Precision,
    nearest: NearestSoFar,
}

fn damaged() -> SqlError {
    SqlError::corrupt("a scan program is damaged: its distance is unknown")
}

impl NearestFilter {
    pub fn new(rows: NearestRows) -> SqlResult<Self> {
        let NearestRows { column, metric, precision, query, count } = rows;
        let metric = *Metric::ALL.get(metric).ok_or_else(damaged)?;
        Ok(Self { column, precision, nearest: NearestSoFar::new(metric, query, count) })
    }

    /// Which rows of a batch can be among the nearest of the page.
    pub fn test(&mut self, rows: &RecordBatch) -> SqlResult<BooleanArray> {
        let vectors = rows.columns().get(self.column).and_then(|array| array.as_binary_view_opt());
        let vectors = vectors.ok_or_else(damaged)?.iter();
        let vectors = vectors.map(|vector| vector.map(|bytes| self.precision.widened(bytes)));
        let ranks = Vec::from_iter(vectors.map(|vector| self.nearest.offer(vector.as_deref())));
        let limit = self.nearest.limit();
        Ok(Vec::from_iter(ranks.into_iter().map(|rank| rank <= limit)).into())
    }
}
