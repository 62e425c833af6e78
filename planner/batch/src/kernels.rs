//! Arithmetic on whole arrays, for the types where Arrow's is PostgreSQL's.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, Datum as ArrowDatum, Scalar};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::Decimal128Type;
use datafusion::arrow::error::ArrowError;
use quorate_types::PgType;
use quorate_types::numeric::DECIMAL_NAN;

type Kernel = fn(&dyn ArrowDatum, &dyn ArrowDatum) -> Result<ArrayRef, ArrowError>;

/// The kernel of a function.
pub fn named(name: &str) -> Option<Kernel> {
    match name {
        "pg_add" => Some(numeric::add),
        "pg_sub" => Some(numeric::sub),
        "pg_mul" => Some(numeric::mul),
        _ => None,
    }
}

/// A sum, difference or product of exact numbers. `None` for all else, and after an overflow, which
/// the function itself then reports.
pub fn vectorized(name: &str, arrays: &[ArrayRef], ret: PgType, rows: usize) -> Option<ArrayRef> {
    let (kernel, [a, b]) = (named(name)?, arrays) else { return None };
    let is_exact = |array: &ArrayRef| match array.as_primitive_opt::<Decimal128Type>() {
        Some(decimals) => !decimals.values().contains(&DECIMAL_NAN),
        None => array.data_type().is_signed_integer(),
    };
    let done = match (a.len() == rows, b.len() == rows) {
        _ if !is_exact(a) || !is_exact(b) => return None,
        (true, true) => kernel(a, b),
        (true, false) => kernel(a, &Scalar::new(Arc::clone(b))),
        (false, true) => kernel(&Scalar::new(Arc::clone(a)), b),
        (false, false) => return None,
    };
    match (done.ok()?, ret) {
        (done, PgType::Numeric(Some((precision, scale)))) => {
            let decimals =
                done.as_primitive_opt::<Decimal128Type>().filter(|array| array.scale() == scale)?;
            let decimals = decimals.clone().with_precision_and_scale(precision, scale).ok()?;
            decimals.validate_decimal_precision(precision).ok()?;
            Some(Arc::new(decimals))
        }
        (done, _) => (*done.data_type() == ret.arrow()).then_some(done),
    }
}
