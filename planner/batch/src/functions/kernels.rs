//! Arithmetic on whole arrays, for the types where Arrow's is PostgreSQL's.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Datum as ArrowDatum, Scalar};
use datafusion::arrow::compute::kernels::numeric as kernels;
use datafusion::arrow::datatypes::{DataType, Decimal128Type};
use datafusion::arrow::error::ArrowError;
use datafusion::logical_expr::ColumnarValue;
use quorate_functions::operators::overflow;
use quorate_types::PgType;
use quorate_types::error::SqlResult;

/// Sums, differences and products of exact numbers a whole array at a time; `None` for all else.
pub(super) fn vectorized(
    name: &str,
    arrays: &[ArrayRef],
    ret: PgType,
    rows: usize,
) -> SqlResult<Option<ColumnarValue>> {
    let kernel: fn(&dyn ArrowDatum, &dyn ArrowDatum) -> Result<ArrayRef, ArrowError> = match name {
        "pg_add" => kernels::add,
        "pg_sub" => kernels::sub,
        "pg_mul" => kernels::mul,
        _ => return Ok(None),
    };
    let [a, b] = arrays else { return Ok(None) };
    let plain = |t: &DataType| {
        matches!(t, DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Decimal128(..))
    };
    if !plain(a.data_type()) || !plain(b.data_type()) || rows == 1 {
        return Ok(None);
    }
    let done = match (a.len() == rows, b.len() == rows) {
        (true, true) => kernel(a, b),
        (true, false) => kernel(a, &Scalar::new(Arc::clone(b))),
        (false, true) => kernel(&Scalar::new(Arc::clone(a)), b),
        (false, false) => return Ok(None),
    };
    let done = done.map_err(|_| overflow(ret))?;
    let PgType::Numeric(Some((p, s))) = ret else { return Ok(Some(ColumnarValue::Array(done))) };
    let decimals = done.as_primitive::<Decimal128Type>().clone();
    let decimals = decimals.with_precision_and_scale(p, s)?;
    decimals.validate_decimal_precision(p).map_err(|_| overflow(ret))?;
    Ok(Some(ColumnarValue::Array(Arc::new(decimals))))
}
