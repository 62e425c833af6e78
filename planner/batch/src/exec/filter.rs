//! A condition over a batch of rows.

use std::sync::Arc;

use datafusion::arrow::array::{Array, BooleanArray, RecordBatch};
use datafusion::arrow::compute::{and_kleene, is_not_null};
use datafusion::common::cast::as_boolean_array;
use datafusion::physical_expr::PhysicalExpr;
use quorate_types::error::SqlResult;

use crate::error::OrSql as _;

/// The rows a filter keeps; NULL counts as no.
pub fn evaluate_filter(
    filter: &Arc<dyn PhysicalExpr>,
    batch: &RecordBatch,
) -> SqlResult<BooleanArray> {
    let array = filter.evaluate(batch).or_sql()?.into_array(batch.num_rows()).or_sql()?;
    let mask = as_boolean_array(&array).or_sql()?;
    Ok(if mask.null_count() > 0 { and_kleene(mask, &is_not_null(mask)?)? } else { mask.clone() })
}
